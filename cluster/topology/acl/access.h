/* The one place that decides who may do what, for every protocol and the admin verbs.
 *
 * 1. A rule that denies it: no. Administrators are denied nothing by the table.
 * 2. A rule that allows it: yes.
 * 3. Else what holds for the kind of resource without a rule (docs/security/authorization.md), within the user's
 *    scope (user_scope.h).
 *
 * The rules of one user are gathered from a view into `rights`, which need that view no more and
 * hold until topology.rights_index changes. Rights and caches belong to one thread. */
#ifndef GM_CLUSTER_TOPOLOGY_ACL_ACCESS_H
#define GM_CLUSTER_TOPOLOGY_ACL_ACCESS_H

#include "cluster/topology/acl/rule.h"

/* Clients that have not logged in, by the names that their protocols have for them. */
#define ACCESS_NOBODY_OF_KAFKA SLICE_LIT("ANONYMOUS")
#define ACCESS_NOBODY_OF_REDIS SLICE_LIT("default")

struct access_rights;
/* Those of the table and of RabbitMQ's permissions; the user need not exist. `v` NULL: none. */
struct access_rights *access_rights_new(const struct topology *v, struct slice user);
void access_rights_free(struct access_rights *r); /* NULL is fine */
/* Adds a rule of Redis' line, which counts within its selector (from 1 on) only. */
void access_rights_give(struct access_rights *r, const struct topo_rule *rule, uint32_t selector);
bool access_rights_deny_some(const struct access_rights *r, enum rule_kind kind);

/* What a verb asks of a user for whom no rule exists. */
enum access_verb { ACCESS_LOOKS, ACCESS_CHANGES, ACCESS_GRANTS };

struct access_question {
    enum rule_kind kind;
    uint32_t operations; /* all of them */
    struct slice name, vhost, exchange;
    const uint8_t *host;   /* 16 bytes */
    bool local;            /* the client is on this machine, and that counts (login_is_local) */
    bool by_queue;         /* a topic is used as a stream queue, whose own rules were asked */
    bool by_redis;         /* the user's Redis ACL allows this very key or command */
    uint32_t selector;     /* of keys and channels */
    bool is_pattern;       /* the name is a glob, and all that it matches is meant */
    enum access_verb verb; /* of verbs */
};

struct access_verdict {
    bool allowed;
    const struct topo_rule *rule; /* that decided, borrowed from the rights; NULL: see `why` */
    const char *why;              /* static */
};

/* `v` is looked at for Kafka's kinds and exchanges only. */
struct access_verdict access_decide(const struct access_rights *r, const struct topology *v,
                                    const struct access_question *q);
/* The same for some resource of the kind, whatever its name. */
bool access_allows_some(const struct access_rights *r, const struct topology *v,
                        const struct access_question *q);
/* Topology events are for those who may run this verb, in every protocol. */
#define ACCESS_EVENTS_VERB SLICE_LIT("cluster.events")
bool access_allows_events(const struct access_rights *r, const uint8_t *host, bool local);
/* Whether the operation was given to the user, rather than being open to all. */
bool access_is_granted(const struct access_rights *r, const struct topology *v,
                       const struct access_question *q);
/* For an operation on a resource of Kafka's that arrives as an admin verb or a Redis command. The
 * user `default` may also do what a Kafka client without a login may. */
bool access_allows_as_in_kafka(const struct topology *v, struct slice user, const struct access_question *q);
/* Whether an option is Redis' own (resp.*, kv.*). All others are broker settings. */
bool access_is_redis_option(struct slice name);
const struct user_scope *access_scope(const struct access_rights *r);

/* What the rules for keys say by the beginning of a name alone: the usual question, answered in a few
 * comparisons. Denials stand first, and all are there; of what allows, some may be missing. */
struct access_digest {
    uint32_t count;
    struct access_beginning {
        struct slice text; /* borrowed from the rights */
        uint32_t operations;
        bool deny;
    } rows[16];
};
void access_digest_of_keys(const struct access_rights *r, uint32_t selector, struct access_digest *ret);

/* True: access_decide would allow it, from any host. False: it has to be asked. */
static inline bool access_digest_allows(const struct access_digest *d, uint32_t operations, struct slice name)
{
    for (const struct access_beginning *b = d->rows; b < d->rows + d->count; b++) {
        size_t same = 0;

        if (b->text.len > name.len || (b->deny ? !(b->operations & operations) : operations & ~b->operations))
            continue;
        while (same < b->text.len && b->text.data[same] == name.data[same])
            same++;
        if (same == b->text.len)
            return !b->deny;
    }
    return false;
}

/* The rights of the users that a worker has seen lately. Zeros are an empty one. */
struct access_cache {
    struct pmap users;
    uint64_t rights_index;
};
/* Valid until the next call. */
const struct access_rights *access_cache_get(struct access_cache *c, const struct topology *v,
                                             struct slice user);
void access_cache_fini(struct access_cache *c);

#endif
