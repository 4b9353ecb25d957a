/* A partition's transactional outbox: messages and records that are logged in the same batch as key changes,
 * and then delivered to their queues and topics exactly once (rule 15, intents).
 *
 *   1  Build a *draft*: route, validate and encode. This changes nothing; all rejections happen here.
 *   2  Add it under the partition lock, as one *intent* in each target's *lane* (backlog).
 *   3  A relay reads a lane's first intents as a batch, and delivers it once they are committed.
 *   4  After the target has committed them, they are removed from the lane.
 *
 * Lanes are keys in KV_DB_INTERNAL, so snapshots, replicas and backups include them and clients cannot access
 * them:
 *
 *   outbox:LANE    a list of intents, encoded like dead letters (queue/dead_letters.h);
 *                  LANE is be64 id | be32 index | uuid
 *   outbox:lanes   the set of every LANE that has intents
 *   outbox:full    the set of lanes that have reached the size limit
 *
 * Any thread. Functions that take a guard need that partition's lock; the guard's database does not
 * matter. */
#ifndef GM_PARTITION_OUTBOX_H
#define GM_PARTITION_OUTBOX_H

#include "base/features.h"
#include "partition/partition.h"
#include "stream/producers.h"

struct access_request;
struct topology;

/* The source id that targets see for an outbox instead of a queue id. Topology ids never get this high. */
#define OUTBOX_SOURCE(partition) (PRODUCER_OUTBOXES | (partition))

/* ---- drafts ---- */

/* The user to authorize. All zeros means the server itself, which has every permission. */
struct outbox_sender {
    bool (*may)(void *arg, struct access_request *q);
    void *arg;
    struct slice user;
};

/* Here and in outbox_message, all fields are borrowed for the call. */
struct outbox_record {
    struct slice topic;
    struct slice key, value;     /* data NULL: null */
    bool has_index;              /* else partition by key, like Kafka's Java client */
    uint32_t index;              /* the topic partition */
    const struct slice *headers; /* name, value, name, ... */
    uint32_t header_count;       /* of pairs */
    struct outbox_sender sender;
};

struct outbox_message {
    struct slice vhost, exchange, routing_key, body;
    const struct slice *headers;    /* name, value, name, ... */
    const struct slice *properties; /* the same, as text: "content-type"; delivery-mode defaults to 2 */
    uint32_t header_count, property_count; /* of pairs */
    struct outbox_sender sender;
};

struct outbox_lane {
    uint64_t id;      /* of a queue or a topic */
    uint32_t index;   /* the topic partition, or OUTBOX_QUEUE */
    uint8_t uuid[16]; /* of a topic */
};
#define OUTBOX_QUEUE UINT32_MAX

/* Zero-initialised. Reusable: each draft call clears it first. */
struct outbox_draft {
    uint32_t answer;              /* a record's topic partition, or a message's number of queues */
    struct buf why;               /* error message for the user */
    struct buf payloads, targets; /* private */
};
void outbox_draft_fini(struct outbox_draft *d);

/* The caller keeps the view alive for the call. ERR_NOT_FOUND: no such topic, exchange or vhost;
 * ERR_TOO_LARGE: above the target's limit; ERR_ACCESS; ERR_INVALID; ERR_LEVEL. */
int outbox_draft_record(struct partitions *ps, const struct topology *v, const struct outbox_record *r,
                        struct outbox_draft *d);
int outbox_draft_message(struct partitions *ps, const struct topology *v, const struct outbox_message *m,
                         struct outbox_draft *d);

/* ---- adding ---- */

/* Returns the most bytes that the draft adds to a batch. Compare it with partition_guard_room. */
size_t outbox_draft_bytes(const struct outbox_draft *d);
/* Whether none of the draft's lanes is full. */
bool outbox_has_room(const struct partition_guard *g, const struct outbox_draft *d);
/* Whether any lane to this topic is full. Usually a single lookup. */
bool outbox_is_full(const struct partition_guard *g, uint64_t topic_id);
bool outbox_has_full_lane(const struct partition_guard *g);
/* Adds the intents to the guard's batch and wakes the relay, without checking the size limit. Do not call it
 * from a keyspace callback such as kv_options.lapsed. */
void outbox_add(struct partition_guard *g, const struct outbox_draft *d);

/* ---- for the host that builds drafts and relays intents ---- */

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
/* Call before the partitions are recovered. The host must outlive all adds and role transitions. */
void outbox_set_host(struct partitions *ps, const struct outbox_host *host);
/* Sets the memory size at which a lane is full. */
void outbox_set_bound(struct partitions *ps, uint64_t bytes);

/* Routes d->payloads, from `from` to its end, to this lane. */
void outbox_draft_target(struct outbox_draft *d, struct outbox_lane lane, uint64_t filter, size_t from);

struct outbox_intent {
    int64_t offset, time_ms;
    uint64_t filter;
    struct slice payload;
};
bool outbox_intent_next(struct reader *message_batch,
                        struct outbox_intent *ret); /* false: the end, or `bad` */

/* Appends the lane's first intents (at least one) to `out` and rechecks its size limit. Returns false if it
 * is empty. */
bool outbox_batch_read(const struct partition_guard *g, struct outbox_lane lane, size_t max_bytes,
                       struct buf *out);
/* Removes the intents below `end`, which the target has committed; pass INT64_MAX if it was deleted. Returns
 * the number removed. */
uint64_t outbox_batch_done(struct partition_guard *g, struct outbox_lane lane, int64_t end);

struct outbox_backlog {
    struct outbox_lane lane;
    uint64_t intents, bytes;
    int64_t oldest_ms;
    bool full;
};
/* Whether the last scan found no lane and none was created since. Needs no lock. */
bool outbox_is_idle(const struct partition *p);
/* Whether this node leads the partition and has woken its relay. Needs no lock. */
bool outbox_is_relayed(const struct partition *p);
/* Scans the nonempty lanes incrementally. As with kv_scan, a lane may be reported twice. */
uint64_t outbox_scan(const struct partition_guard *g, uint64_t cursor,
                     void (*fn)(const struct outbox_backlog *b, void *arg), void *arg);
int64_t outbox_oldest_ms(const struct partition_guard *g); /* of all intents; INT64_MAX: none */

#endif
