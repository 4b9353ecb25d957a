/* The delivery state of one topic partition's records in a share group (KIP-932).
 *
 *      start                                    end
 *   done | acquired | done | available | acquired | never delivered
 *
 * Offsets between start and end are stored as runs with equal state. A member holds a record's lock from
 * delivery until it acknowledges the record or the lock expires. A record is done if it was accepted, was
 * rejected, reached the delivery limit or is not deliverable.
 *
 * The state is stored in the internal database of the partition that hosts the topic partition. It thus
 * shares the records' leader and replicas, and is replicated and snapshotted like keys. It is loaded, changed
 * and saved as a whole under the partition lock; nothing is cached, and unsaved changes are discarded. The
 * hash "share:<group>" has one field per topic partition:
 *
 *   be64 topic id, be32 index, topic    version 2 | be64 term | epoch | start | runs: length, state,
 *                                       deliveries; if acquired, be64 member, deadline (uvarints)
 *
 * Locks are valid for one *term*: one leadership of one process, whose monotonic clock they expire by. */
#ifndef GM_STREAM_SHARE_STATE_H
#define GM_STREAM_SHARE_STATE_H

#include "kv/kv.h"

enum { SHARE_BATCH_SLACK = 2000 }; /* allowed above `max_open`, to avoid splitting a batch */
/* Without a delivery limit, a record that was delivered SHARE_FAILING_FROM times is *failing*. */
enum { SHARE_NO_DELIVERY_LIMIT = INT32_MAX, SHARE_FAILING_FROM = 5 };

enum share_run_state { SHARE_AVAILABLE, SHARE_ACQUIRED, SHARE_DONE };

struct share_run {
    int64_t first, end;
    enum share_run_state state;
    int16_t deliveries;
    uint64_t member, deadline_ms; /* while acquired */
};

struct share_key {
    struct slice group, topic;
    uint64_t topic_id;
    uint32_t index;
};

/* The acting member, the current time and the group's settings. */
struct share_actor {
    uint64_t member, term, now_ms;
    int32_t lock_ms, delivery_limit;
    int32_t max_open; /* records that were delivered and are not done */
};

struct share_state {
    int64_t start, end;
    struct share_run *runs; /* owned: they cover [start, end) */
    uint32_t count, cap;
    uint64_t term;
    int32_t epoch; /* the offsets are those of the log in this leader epoch; -1: unknown */
    bool changed;  /* it must be saved */
    bool freed;    /* a record has become available */
};

/* ---- the records: share_state.c; pure ---- */

void share_state_init(struct share_state *s, int64_t start);
void share_state_fini(struct share_state *s);
/* Merges equal adjacent runs, and advances the start past done records. */
void share_merge_runs(struct share_state *s);
/* Releases expired locks and those of another term. */
void share_expire(struct share_state *s, const struct share_actor *a);
void share_release_all(struct share_state *s, const struct share_actor *a);
/* Drops state outside the log's range. */
void share_clamp_to_log(struct share_state *s, int64_t log_start, int64_t log_end);
/* The first offset that may be delivered; -1 while too many records are held. */
int64_t share_next(const struct share_state *s, const struct share_actor *a);
/* As share_next, but failing records take turns with the others below `end`, so that neither starve.
 * *failing: in, whether it is their turn; out, whether the result is one. */
int64_t share_next_in_turn(const struct share_state *s, const struct share_actor *a, int64_t end,
                           bool *failing);
uint64_t share_next_deadline(const struct share_state *s); /* UINT64_MAX: no lock */
int64_t share_lag(const struct share_state *s, int64_t high_watermark);

/* Marks [first, end) as not deliverable. Does nothing if that would leave a gap after s->end. */
void share_skip(struct share_state *s, int64_t first, int64_t end);
/* Locks at most `most` records of the batch [first, end), and adds their runs to `taken`, an array
 * of struct share_run. Returns how many. */
int64_t share_acquire(struct share_state *s, const struct share_actor *a, int64_t first, int64_t end,
                      int64_t most, struct buf *taken);

enum share_ack_type { SHARE_GAP, SHARE_ACCEPT, SHARE_RELEASE, SHARE_REJECT, SHARE_RENEW };
struct share_ack {
    int64_t first, last;
    struct slice types; /* a byte for each offset, or one for all */
};
/* ERR_OFFSET_RANGE: never delivered. ERR_MISMATCH: not acquired by this member. Do not save the state after
 * an error. Offsets below the start are ignored, as in Kafka. */
int share_acknowledge(struct share_state *s, const struct share_actor *a, const struct share_ack *ack);

/* ---- the store: share_store.c; ctx->db is KV_DB_INTERNAL ---- */

/* May return ERR_NOT_FOUND or ERR_CORRUPT. Call share_state_fini on *ret in any case. */
int share_state_load(struct kv_ctx *c, const struct share_key *k, struct share_state *ret);
void share_state_save(struct kv_ctx *c, const struct share_key *k, struct share_state *s);
/* Erases the group's state for a topic in this partition; topic_id 0 means all topics. */
void share_state_erase(struct kv_ctx *c, struct slice group, uint64_t topic_id);

/* The coordinator lists the topics that may have state, from before it is created until it is erased, in a
 * hash "shared:<group>" with fields be64 topic id, be32 0, topic. */
void share_topic_add(struct kv_ctx *c, struct slice group, uint64_t topic_id, struct slice topic);
bool share_topic_is_known(struct kv_ctx *c, struct slice group, uint64_t topic_id, struct slice topic);
void share_topic_remove(struct kv_ctx *c, struct slice group, uint64_t topic_id); /* 0: all */
bool share_topic_any(struct kv_ctx *c, struct slice group);
typedef bool share_topic_fn(uint64_t topic_id, struct slice topic, void *arg);
/* Removes the topics for which `fn` returns true. */
void share_topic_each(struct kv_ctx *c, struct slice group, share_topic_fn *fn, void *arg);
/* Removes the topics for which `is_gone` returns true from both kinds of hash. */
void share_forget_topics(struct kv_ctx *c, share_topic_fn *is_gone, void *arg);
/* Appends the state of all groups in the selected topic partitions, as lslices: hash key, field, value. */
void share_state_export(struct kv_ctx *c, bool (*selects)(uint64_t topic_id, uint32_t index, const void *arg),
                        const void *arg, struct buf *out);

#endif
