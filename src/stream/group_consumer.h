/* Groups of the consumer protocol (KIP-848), in which the server assigns the partitions.
 *
 * Such a group is a struct group with `consumers`, and its members are struct group_member with
 * `consumer`; group.h's requests work on both types. The group's `generation` is its epoch, and its
 * `state` is Empty or Stable.
 *
 *   1. A change of members, subscriptions or topics raises the group's epoch.
 *   2. The next heartbeat computes each member's target for that epoch (group_assign.h).
 *   3. Each member moves towards its target at its own heartbeats. It first gives up what it has too
 *      much and says so; then it gets the new epoch, and each partition that nobody holds any more.
 *
 * A partition is held from when a member is told of it until that member has given it up or is out.
 * Only a partition that is not held is given, so no two members ever have the same one.
 *
 * A share group (KIP-932) is such a group in which nothing is held: each member has its target at
 * once, and several may have the same partition. It never turns into another type, nor out of one.
 *
 * Members of the classic protocol may be in the group while an application migrates
 * (group_migrate.c). Threads and time as in group.h. */
#ifndef GM_STREAM_GROUP_CONSUMER_H
#define GM_STREAM_GROUP_CONSUMER_H

#include "stream/group.h"

enum {
    CONSUMER_EPOCH_JOIN = 0,
    CONSUMER_EPOCH_LEAVE = -1,
    CONSUMER_EPOCH_AWAY = -2, /* a static member leaves and will be back */
    CONSUMER_MEMBERS_MAX = 10000,
    CONSUMER_NAMES_MAX = 32768, /* of topics in a subscription */
    SHARE_BAR_MS = 30000,
};

enum consumer_assignor { ASSIGNOR_ANY, ASSIGNOR_UNIFORM, ASSIGNOR_RANGE };
const char *consumer_assignor_name(enum consumer_assignor a);

/* ---- sets of topic partitions: partition_set.c ---- */

#define SHARE_INDEX_BITS 20
static inline uint64_t share_of(uint64_t topic_id, uint32_t index)
{
    return topic_id << SHARE_INDEX_BITS | index;
}
static inline uint64_t share_topic(uint64_t share)
{
    return share >> SHARE_INDEX_BITS;
}
static inline uint32_t share_index(uint64_t share)
{
    return share & ((1u << SHARE_INDEX_BITS) - 1);
}

struct shares {
    uint64_t *keys; /* owned; ascending, without repeats */
    uint32_t count, cap;
};
/* At the end; shares_sort restores the order if that broke it. */
void shares_push(struct shares *s, uint64_t key);
void shares_sort(struct shares *s);
bool shares_has(const struct shares *s, uint64_t key);
uint32_t shares_common(const struct shares *a, const struct shares *b); /* how many */
/* `to` takes the keys of `from`, which is empty then. Returns whether they differ from its own. */
bool shares_replace(struct shares *to, struct shares *from);
void shares_fini(struct shares *s);

/* ---- the topics that there are, as the front end shows them ---- */

struct group_topic {
    uint64_t id;
    const uint8_t *uuid; /* borrowed, as the name, for the request */
    struct slice name;
    uint32_t partitions;
};

struct group_topics {
    uint64_t version; /* not 0; another whenever the answers may be */
    bool (*find)(void *arg, struct slice name, struct group_topic *ret);
    /* The next name in order, the first after an empty one; data NULL: none. */
    struct slice (*after)(void *arg, struct slice name);
    bool (*may_see)(void *arg, struct slice name); /* the member that asks */
    void *arg;
};

/* ---- state ---- */

struct consumer_topic {
    uint64_t id;
    uint8_t uuid[16];
    char *name; /* owned */
    uint32_t partitions;
    bool *held; /* owned: of each partition */
    uint32_t held_count;
    bool subscribed; /* else it is here until its partitions are given up */
};

/* Members that subscribe alike share one. Names are kept as lslices, in order. */
struct subscription {
    struct list node;
    uint32_t number; /* in the store */
    uint32_t members;
    uint32_t place; /* during an assignment */
    struct buf names;
    char *regex;                   /* owned; NULL: none */
    struct topic_pattern *pattern; /* owned: the same, compiled when it is needed */
    struct buf matches;            /* the names that the regex matched ... */
    uint64_t matches_version;      /* ... at this version of the topics; 0: not known */
    /* A search for matches goes on over several heartbeats when there are many topics. */
    struct buf found, cursor;
    uint64_t search_version; /* 0: none is under way */
    struct shares topics;    /* the ids of the named and matched topics that exist ... */
    uint64_t topics_version; /* ... at this version; 0: not known */
    bool changed;            /* it must be stored */
};

struct consumer {
    int32_t epoch, previous_epoch;
    char *rack; /* owned; NULL */
    enum consumer_assignor assignor;
    struct subscription *subscription; /* counted */
    struct shares target;
    struct shares assigned, revoking; /* together what it holds */
    uint64_t rebalance_deadline_ms;   /* it is out unless it has done its step by then; 0: none */
    bool changed;                     /* it must be stored */
};

struct consumers {
    bool sharing;                    /* a share group */
    uint64_t busy_until_ms;          /* of that: nobody joins before ... */
    int64_t busy_until_wall_ms;      /* ... and the same as it is stored; 0: no bar */
    int32_t assignment_epoch;        /* of the targets */
    enum consumer_assignor assignor; /* which made them */
    struct consumer_topic *topics;   /* owned; by ascending id */
    uint32_t topic_count;
    uint64_t topics_version;
    bool topics_changed; /* they must be stored */
    struct list subscriptions;
    uint32_t next_subscription;
    struct buf gone; /* lslices: the store's fields of members and subscriptions that are no more */
};

/* NULL: the group has no such topic. It has the topic of every share of its members. */
struct consumer_topic *consumer_topic_find(const struct consumers *cs, uint64_t id);
/* "Empty", "Assigning", "Reconciling" or "Stable". */
const char *consumers_state_name(const struct group *g);
static inline bool group_is_share(const struct group *g)
{
    return g != NULL && g->consumers != NULL && g->consumers->sharing;
}
/* Makes a share group of one that has never been used. Returns whether it is one now. */
bool group_make_share(struct group *g);
/* Nobody joins the share group for SHARE_BAR_MS, or until the bar is lifted. */
void group_bar(struct group *g, uint64_t now_ms, int64_t wall_ms);
void group_lift_bar(struct group *g);
bool consumers_subscribe(const struct group *g, struct slice topic);
static inline bool consumer_is_classic(const struct group_member *m)
{
    return m->protocol_count != 0;
}

/* ---- requests ---- */

/* What has data NULL, or is NULL, -1 or ANY, is as it was at the member's last heartbeat. */
struct consumer_heartbeat {
    bool sharing;           /* to a share group */
    struct slice member_id; /* never empty */
    int32_t epoch;
    struct slice instance, rack, client_id, client_host;
    int32_t rebalance_timeout_ms, session_timeout_ms;
    struct slice names; /* from consumer_names */
    struct slice regex; /* topic_pattern_new takes it; empty: none */
    enum consumer_assignor assignor;
    const struct shares *owned;
    const struct group_topics *topics;
};

struct consumer_answer {
    int32_t epoch;
    const struct shares *assignment; /* borrowed from the member; NULL: the client knows it */
    bool searching;                  /* its regex has not met all topics: it should be back at once */
    bool waiting;                    /* others still hold some of its target */
};

/* A join (epoch 0) turns a classic group into one of this type. */
enum group_error consumer_heartbeat(struct groups *gs, struct group *g, const struct consumer_heartbeat *h,
                                    uint64_t now_ms, struct consumer_answer *ret);
/* Sorts `names` and writes them as subscriptions keep them. The result has data. */
struct slice consumer_names(struct slice *names, size_t count, struct buf *out);
/* Whether this is a member at this epoch, as committing and fetching offsets ask. */
enum group_error consumer_check_epoch(const struct group *g, struct slice member_id, int32_t epoch);

#endif
