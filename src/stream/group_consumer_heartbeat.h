/* Groups of the consumer protocol (KIP-848), in which the server assigns the partitions.
 *
 * Such a group is a struct group with `consumers` set, and its members are struct group_member with
 * `consumer` set; the requests in group.h work on both types. `generation` is the group epoch, and `state` is
 * Empty or Stable.
 *
 *   1. A change of members, subscriptions or topics raises the group epoch.
 *   2. The next heartbeat computes each member's target assignment (group_assignors.h).
 *   3. Each member reconciles during its own heartbeats. It first revokes its excess partitions and
 *      confirms that. It then gets the new epoch, and each target partition that is no longer held.
 *
 * A partition is held from its assignment until the member revokes it or is removed. Only free partitions are
 * assigned, so two members never own the same one.
 *
 * A share group (KIP-932) uses the same structures but holds nothing: members get their targets immediately
 * and may share partitions. It is never converted to or from another type.
 *
 * A Streams group (KIP-1071) extends these structures; see group_streams.h.
 *
 * The group may have classic members during an online migration (group_protocol_upgrade.c). For threading and time,
 * see group.h. */
#ifndef GM_STREAM_GROUP_CONSUMER_H
#define GM_STREAM_GROUP_CONSUMER_H

#include "stream/group.h"

enum {
    CONSUMER_EPOCH_JOIN = 0,
    CONSUMER_EPOCH_LEAVE = -1,
    CONSUMER_EPOCH_LEAVE_STATIC = -2, /* a static member leaves temporarily */
    CONSUMER_MEMBERS_MAX = 10000,
    CONSUMER_NAMES_MAX = 32768, /* of topics in a subscription */
    SHARE_BLOCK_MS = 30000,
};

enum consumer_assignor { ASSIGNOR_ANY, ASSIGNOR_UNIFORM, ASSIGNOR_RANGE };
const char *consumer_assignor_name(enum consumer_assignor a);

/* ---- sets of topic partitions: partition_set.c ---- */

#define TP_INDEX_BITS 20
static inline uint64_t tp_key(uint64_t topic_id, uint32_t index)
{
    return topic_id << TP_INDEX_BITS | index;
}
static inline uint64_t tp_topic(uint64_t share)
{
    return share >> TP_INDEX_BITS;
}
static inline uint32_t tp_index(uint64_t share)
{
    return share & ((1u << TP_INDEX_BITS) - 1);
}

struct tp_set {
    uint64_t *keys; /* owned; ascending, without repeats */
    uint32_t count, cap;
};
/* Appends a key. Call tp_set_sort afterwards if that broke the order. */
void tp_set_push(struct tp_set *s, uint64_t key);
void tp_set_sort(struct tp_set *s);
bool tp_set_has(const struct tp_set *s, uint64_t key);
uint32_t tp_set_common(const struct tp_set *a, const struct tp_set *b); /* how many */
bool tp_set_equal(const struct tp_set *a, const struct tp_set *b);
void tp_set_push_all(struct tp_set *s, const struct tp_set *more); /* as tp_set_push */
/* Moves the keys of `s` that are not in `keep` to the empty set `rest`. */
void tp_set_split(struct tp_set *s, const struct tp_set *keep, struct tp_set *rest);
/* Moves the keys of `from` to `to`, leaving `from` empty. Returns whether `to` changed. */
bool tp_set_replace(struct tp_set *to, struct tp_set *from);
void tp_set_fini(struct tp_set *s);

/* ---- topic metadata, provided by the front end ---- */

struct group_topic {
    uint64_t id;
    const uint8_t *uuid; /* like `name`, borrowed for the request */
    struct slice name;
    uint32_t partitions;
};

struct group_topics {
    uint64_t version; /* nonzero; changes whenever the results may */
    bool (*find)(void *arg, struct slice name, struct group_topic *ret);
    /* Returns the next topic name in order (the first for an empty name); data is NULL at the end. */
    struct slice (*after)(void *arg, struct slice name);
    bool (*may_see)(void *arg, struct slice name); /* for the requesting member */
    void *arg;
};

/* ---- state ---- */

struct consumer_topic {
    uint64_t id;
    uint8_t uuid[16];
    char *name; /* owned */
    uint32_t partitions;
    bool *held; /* owned; per partition */
    uint32_t held_count;
    bool subscribed; /* false: kept until its partitions are revoked */
};

/* Shared by members with identical subscriptions. Names are stored as sorted lslices. */
struct subscription {
    struct list node;
    uint32_t number; /* in the store */
    uint32_t members;
    uint32_t place; /* index during an assignment */
    struct buf names;
    char *regex;                   /* owned; NULL: none */
    struct topic_pattern *pattern; /* owned: the same, compiled when it is needed */
    struct buf matches;            /* the names that the regex matched ... */
    uint64_t matches_version;      /* ... at this version of the topics; 0: not known */
    /* With many topics, a regex search spans several heartbeats. */
    struct buf found, cursor;
    uint64_t search_version; /* 0: none is under way */
    struct tp_set topics;    /* the ids of the named and matched topics that exist ... */
    uint64_t topics_version; /* ... at this version; 0: not known */
    bool changed;            /* it must be stored */
};

struct consumer {
    int32_t epoch, previous_epoch;
    char *rack; /* owned; NULL */
    enum consumer_assignor assignor;
    struct subscription *subscription; /* a reference */
    struct streams_member *streams;    /* owned; NULL unless in a Streams group */
    struct tp_set target;
    struct tp_set assigned, revoking; /* it holds their union */
    uint64_t rebalance_deadline_ms;   /* removed unless it reconciles by then; 0: none */
    bool changed;                     /* it must be stored */
};

struct consumers {
    struct streams_group *streams;   /* owned; NULL unless it is a Streams group */
    bool sharing;                    /* a share group */
    uint64_t busy_until_ms;          /* share group: joins are blocked until then */
    int64_t busy_until_wall_ms;      /* the same as stored, in wall time; 0: not blocked */
    int32_t assignment_epoch;        /* of the targets */
    enum consumer_assignor assignor; /* that computed them */
    struct consumer_topic *topics;   /* owned; by ascending id */
    uint32_t topic_count;
    uint64_t topics_version;
    bool topics_changed; /* they must be stored */
    struct list subscriptions;
    uint32_t next_subscription;
    struct buf gone; /* lslices: stored fields of removed members and subscriptions */
};

/* Returns NULL if the group has no such topic. It has the topics of all its members' partitions. */
struct consumer_topic *consumer_topic_find(const struct consumers *cs, uint64_t id);
/* "Empty", "Assigning", "Reconciling", "Stable" or, for a Streams group, "NotReady". */
const char *consumers_state_name(const struct group *g);
static inline bool group_is_share(const struct group *g)
{
    return g != NULL && g->consumers != NULL && g->consumers->sharing;
}
static inline bool group_is_streams(const struct group *g)
{
    return g != NULL && g->consumers != NULL && g->consumers->streams != NULL;
}
/* "classic", "consumer", "share" or "streams". */
const char *group_type_name(const struct group *g);
/* Turns a never-used group into a share group. Returns whether it is a share group now. */
bool group_make_share(struct group *g);
/* Blocks joins to the share group for SHARE_BLOCK_MS, or until group_unblock_joins. */
void group_block_joins(struct group *g, uint64_t now_ms, int64_t wall_ms);
void group_unblock_joins(struct group *g);
bool consumers_subscribe(const struct group *g, struct slice topic);
static inline bool consumer_is_classic(const struct group_member *m)
{
    return m->protocol_count != 0;
}

/* ---- requests ---- */

/* A field that is NULL, -1 or ANY, or has data NULL, is unchanged since the member's last heartbeat. */
struct consumer_heartbeat {
    bool sharing;           /* to a share group */
    struct slice member_id; /* never empty */
    int32_t epoch;
    struct slice instance, rack, client_id, client_host;
    int32_t rebalance_timeout_ms, session_timeout_ms;
    struct slice names; /* from consumer_names */
    struct slice regex; /* valid for topic_pattern_new; empty: none */
    enum consumer_assignor assignor;
    const struct tp_set *owned;
    const struct streams_heartbeat *streams; /* NULL unless to a Streams group */
    const struct group_topics *topics;
};

struct consumer_response {
    int32_t epoch;
    const struct tp_set *assignment; /* borrowed from the member; NULL: the client knows it */
    bool searching;                  /* regex search unfinished: heartbeat again now */
    bool waiting;                    /* others still hold some of its target */
};

/* A join (epoch 0) turns a classic group into one of this type. */
enum group_error consumer_heartbeat(struct groups *gs, struct group *g, const struct consumer_heartbeat *h,
                                    uint64_t now_ms, struct consumer_response *ret);
/* Sorts `names` and encodes them as subscriptions store them. The result's data is never NULL. */
struct slice consumer_names(struct slice *names, size_t count, struct buf *out);
/* Validates the member id and epoch for OffsetCommit and OffsetFetch. */
enum group_error consumer_check_epoch(const struct group *g, struct slice member_id, int32_t epoch);

#endif
