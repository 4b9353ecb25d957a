/* A partition's outbox: messages and records that are written in the batch of its keys, and then carried to
 * their queues and topics exactly once (rule 15, intents).
 *
 *   1  A *draft* is made: routed, checked and encoded. Nothing has changed, and all refusals are here.
 *   2  It is added under the partition's lock: an *intent* in the *lane* of each target.
 *   3  A relay reads the first intents of a lane as a message batch, and carries it once they are committed.
 *   4  When the target has committed them, the lane lets go.
 *
 * Lanes are keys of KV_DB_INTERNAL, so snapshots, replicas and backups have them, and no client reaches them:
 *
 *   outbox:LANE    a list of intents, each a letter (queue/dead_letters.h); LANE is be64 id | be32 index | uuid
 *   outbox:lanes   the set of every LANE that has intents
 *   outbox:full    the set of those that have reached the bound
 *
 * Any thread. Functions with a guard are called under that partition's lock, whatever its database. */
#ifndef GM_PARTITION_OUTBOX_H
#define GM_PARTITION_OUTBOX_H

#include "base/features.h"
#include "partition/partition.h"
#include "stream/producers.h"

struct access_question;
struct topology;

/* What targets know an outbox by, in place of a queue's id; no topology counts that far. */
#define OUTBOX_SOURCE(partition) (PRODUCER_OUTBOXES | (partition))

/* ---- drafts ---- */

/* On whose behalf. Zeros: the server's own, which may do everything. */
struct outbox_sender {
    bool (*may)(void *arg, struct access_question *q);
    void *arg;
    struct slice user;
};

/* Everything is borrowed for the call, as in the next. */
struct outbox_record {
    struct slice topic;
    struct slice key, value;     /* data NULL: null */
    bool has_index;              /* else by the key, as Kafka's Java client chooses */
    uint32_t index;              /* the topic partition */
    const struct slice *headers; /* name, value, name, ... */
    uint32_t header_count;       /* of pairs */
    struct outbox_sender sender;
};

struct outbox_message {
    struct slice vhost, exchange, routing_key, body;
    const struct slice *headers;    /* name, value, name, ... */
    const struct slice *properties; /* the same, as text: "content-type"; delivery-mode is 2 unless told */
    uint32_t header_count, property_count; /* of pairs */
    struct outbox_sender sender;
};

struct outbox_lane {
    uint64_t id;      /* of a queue or a topic */
    uint32_t index;   /* the topic partition, or OUTBOX_QUEUE */
    uint8_t uuid[16]; /* of a topic */
};
#define OUTBOX_QUEUE UINT32_MAX

/* Zeros at first. It may be used again: each drafting begins by emptying it. */
struct outbox_draft {
    uint32_t answer;            /* a record's topic partition; how many queues a message goes to */
    struct buf why;             /* after an error: a sentence for the user */
    struct buf payloads, stops; /* private */
};
void outbox_draft_fini(struct outbox_draft *d);

/* The caller keeps the view alive for the call. ERR_NOT_FOUND: no such topic, exchange or vhost;
 * ERR_TOO_LARGE: above the target's limit; ERR_ACCESS; ERR_INVALID; ERR_LEVEL. */
int outbox_draft_record(struct partitions *ps, const struct topology *v, const struct outbox_record *r,
                        struct outbox_draft *d);
int outbox_draft_message(struct partitions *ps, const struct topology *v, const struct outbox_message *m,
                         struct outbox_draft *d);

/* ---- adding ---- */

/* What it adds to a batch at most; to be held against partition_guard_room. */
size_t outbox_draft_bytes(const struct outbox_draft *d);
/* None of its lanes has reached the bound. */
bool outbox_has_room(const struct partition_guard *g, const struct outbox_draft *d);
/* Some lane to this topic has reached the bound. One look-up, as a rule. */
bool outbox_is_full(const struct partition_guard *g, uint64_t topic_id);
bool outbox_has_full_lane(const struct partition_guard *g);
/* Adds the intents to the guard's batch and wakes the relay. It does not look at the bound. Not from within
 * a call of the keyspace, such as kv_options.lapsed. */
void outbox_add(struct partition_guard *g, const struct outbox_draft *d);

/* ---- for whoever drafts and carries ---- */

struct outbox_host {
    int (*draft_record)(void *arg, const struct topology *v, const struct outbox_record *r,
                        struct outbox_draft *d);
    int (*draft_message)(void *arg, const struct topology *v, const struct outbox_message *m,
                         struct outbox_draft *d);
    /* A lane has its first intent; NULL: any may need a relay task, as when this node has begun to lead.
     * May only post. */
    void (*wake)(void *arg, uint32_t partition, const struct outbox_lane *lane);
    void *arg;
};
/* Before the partitions are recovered. The host is borrowed while anybody adds or steps roles. */
void outbox_set_host(struct partitions *ps, const struct outbox_host *host);
/* The bytes of memory at which a lane is full. */
void outbox_set_bound(struct partitions *ps, uint64_t bytes);

/* d->payloads, from `from` to its end, is to go to this lane. */
void outbox_draft_stop(struct outbox_draft *d, struct outbox_lane lane, uint64_t filter, size_t from);

struct outbox_intent {
    int64_t offset, time_ms;
    uint64_t filter;
    struct slice payload;
};
bool outbox_intent_next(struct reader *message_batch,
                        struct outbox_intent *ret); /* false: the end, or `bad` */

/* Appends the first intents, one at least, and holds the lane against the bound. False: it is empty. */
bool outbox_message_batch_read(const struct partition_guard *g, struct outbox_lane lane, size_t max_bytes,
                               struct buf *out);
/* The target has committed the intents below `end`. INT64_MAX: it was deleted. Returns how many went. */
uint64_t outbox_message_batch_done(struct partition_guard *g, struct outbox_lane lane, int64_t end);

struct outbox_backlog {
    struct outbox_lane lane;
    uint64_t intents, bytes;
    int64_t oldest_ms;
    bool full;
};
/* Without the lock: the last scan found no lane, and none was made since. */
bool outbox_is_idle(const struct partition *p);
/* Some of the lanes that have intents, as kv_scan: a lane may come twice. */
uint64_t outbox_scan(const struct partition_guard *g, uint64_t cursor,
                     void (*fn)(const struct outbox_backlog *b, void *arg), void *arg);

#endif
