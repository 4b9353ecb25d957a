/* The single authorization check for all protocols and admin subcommands (verbs).
 *
 *   1. A matching deny rule refuses. Deny rules in the table do not apply to administrators.
 *   2. A matching allow rule permits.
 *   3. Otherwise the resource kind's default applies (docs/security/authorization.md), within the
 *      user's scope (user_scope.h).
 *
 * One user's rules are copied from a view into `rights`, which are independent of the view and valid until
 * topology.rights_index changes. Rights and caches belong to one thread. */
#ifndef GM_CLUSTER_TOPOLOGY_ACL_ACCESS_H
#define GM_CLUSTER_TOPOLOGY_ACL_ACCESS_H

#include "cluster/topology/acl/rule.h"

/* Each protocol's user name for unauthenticated clients. */
#define ACCESS_KAFKA_ANONYMOUS SLICE_LIT("ANONYMOUS")
#define ACCESS_REDIS_ANONYMOUS SLICE_LIT("default")

struct access_rights;
/* Collects the user's table rules and RabbitMQ permissions; none if `v` is NULL. The user need not exist. */
struct access_rights *access_rights_new(const struct topology *v, struct slice user);
/* The rights of kafka.super_users: an administrator's, for Kafka's resources only. Any thread may use them. */
struct access_rights *access_rights_new_super_user(void);
void access_rights_free(struct access_rights *r); /* NULL is fine */
/* Adds a rule from the user's Redis ACL. It applies only within its selector (numbered from 1). */
void access_rights_add(struct access_rights *r, const struct topo_rule *rule, uint32_t selector);
bool access_rights_deny_some(const struct access_rights *r, enum rule_kind kind);

/* The privilege that a subcommand requires if the user has no rule. */
enum access_verb { ACCESS_READS, ACCESS_CHANGES, ACCESS_GRANTS };

struct access_request {
    enum rule_kind kind;
    uint32_t operations; /* all are required */
    struct slice name, vhost, exchange;
    const uint8_t *host;   /* 16 bytes */
    bool local;            /* trusted local client (login_is_local) */
    bool by_queue;         /* topic used as a stream queue, whose rules were checked */
    bool needs_rule;       /* a Kafka resource is denied even if no rule names it */
    bool only_acls_count;  /* as in Kafka, a resource is open again when its last ACL is deleted */
    bool by_redis;         /* the user's Redis ACL allows this very key or command */
    bool carried_keys;     /* the exchange counts as the target of a capture of all keys */
    uint32_t selector;     /* of keys and channels */
    bool is_pattern;       /* the name is a glob; all matches must be allowed */
    bool is_prefix;        /* all names that begin with it must be allowed */
    enum access_verb verb; /* of verbs */
};

struct access_verdict {
    bool allowed;
    const struct topo_rule *rule; /* the deciding rule, borrowed from the rights; NULL: see `why` */
    const char *why;              /* static */
};

/* `v` is used only for Kafka resource kinds and exchanges. */
struct access_verdict access_decide(const struct access_rights *r, const struct topology *v,
                                    const struct access_request *q);
/* The same for some resource of the kind, whatever its name. */
bool access_allows_some(const struct access_rights *r, const struct topology *v,
                        const struct access_request *q);
/* Whether every routing key is allowed on the exchange of `q`, whose name is ignored. */
bool access_allows_all_routing_keys(const struct access_rights *r, const struct access_request *q);
/* In every protocol, receiving topology events requires permission for this subcommand. */
#define ACCESS_EVENTS_VERB SLICE_LIT("cluster.events")
bool access_allows_events(const struct access_rights *r, const uint8_t *host, bool local);
/* Whether the operation was explicitly granted to the user, rather than open to everyone. */
bool access_is_granted(const struct access_rights *r, const struct topology *v,
                       const struct access_request *q);
/* For an operation on a resource of Kafka's that arrives as an admin verb or a Redis command. The
 * user `default` may also do what a Kafka client without a login may. */
bool access_allows_as_in_kafka(const struct topology *v, struct slice user, const struct access_request *q);
/* Whether an option is Redis' own (resp.*, kv.*). All others are broker settings. */
bool access_is_redis_option(struct slice name);
const struct user_scope *access_scope(const struct access_rights *r);

/* Whether the exchange carries or carried keys or topology events that this user could not bind a queue to. */
struct queue_source;
bool access_withholds_source(const struct access_rights *r, const struct topology *v,
                             const struct queue_source *source, const uint8_t *host, bool local);

/* A prefix-only summary of the key rules, which decides the common case in a few comparisons. Deny rules come
 * first and are complete; some allow rules may be missing. */
struct access_digest {
    uint32_t count;
    struct access_prefix {
        struct slice text; /* borrowed from the rights */
        uint32_t operations;
        bool deny;
    } rows[16];
};
void access_digest_of_keys(const struct access_rights *r, uint32_t selector, struct access_digest *ret);

/* True means that access_decide would allow it from any host. On false, call access_decide. */
static inline bool access_digest_allows(const struct access_digest *d, uint32_t operations, struct slice name)
{
    for (const struct access_prefix *b = d->rows; b < d->rows + d->count; b++) {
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

/* Caches the rights of a worker's recent users. A zeroed struct is empty. */
struct access_cache {
    struct pmap users;
    uint64_t rights_index;
};
/* Valid until the next call. */
const struct access_rights *access_cache_get(struct access_cache *c, const struct topology *v,
                                             struct slice user);
void access_cache_fini(struct access_cache *c);

#endif
