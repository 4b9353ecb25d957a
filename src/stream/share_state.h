/* What a share group (KIP-932) has done with the records of one topic partition.
 *
 *      start                            end
 *   done | held | done | available | held | never delivered
 *
 * Between start and end lie runs of offsets that are alike. A record is held by one member from its
 * delivery until that member acknowledges it or the lock's time is up. It is done when it was
 * accepted, rejected or delivered too often, and when it is nothing to deliver.
 *
 * The state lives in the internal database of the partition that owns the topic partition, so it
 * has the records' leader and replicas, and is replicated and snapshotted as keys are. It is
 * read, changed and written whole under that partition's lock: nothing else is kept in memory, and
 * a change that is not saved never happened. A hash "share:<group>" has a field for each:
 *
 *   be64 topic id, be32 index, topic    version 2 | be64 reign | epoch | start | runs: length, state,
 *                                       deliveries; if held, be64 member, deadline (uvarints)
 *
 * Locks hold for one reign: one leadership of one process, by whose monotonic clock they end. */
#ifndef GM_STREAM_SHARE_STATE_H
#define GM_STREAM_SHARE_STATE_H

#include "kv/kv.h"

enum { SHARE_BATCH_SLACK = 2000 }; /* records above `max_open`, so that a batch need not be cut */

enum share_run_state { SHARE_AVAILABLE, SHARE_HELD, SHARE_DONE };

struct share_run {
    int64_t first, end;
    enum share_run_state state;
    int16_t deliveries;
    uint64_t member, deadline_ms; /* while it is held */
};

struct share_key {
    struct slice group, topic;
    uint64_t topic_id;
    uint32_t index;
};

/* Who acts, when, and by which settings of the group. */
struct share_actor {
    uint64_t member, reign, now_ms;
    int32_t lock_ms, delivery_limit;
    int32_t max_open; /* records that were delivered and are not done */
};

struct share_state {
    int64_t start, end;
    struct share_run *runs; /* owned: they cover [start, end) */
    uint32_t count, cap;
    uint64_t reign;
    int32_t epoch; /* the offsets are those of the log in this leader epoch; -1: unknown */
    bool changed;  /* it must be saved */
    bool freed;    /* a record has become available */
};

/* ---- the records: share_state.c; pure ---- */

void share_state_init(struct share_state *s, int64_t start);
void share_state_fini(struct share_state *s);
/* Joins runs that are alike, and moves the start over what is done. */
void share_tidy(struct share_state *s);
/* Ends the locks whose time is up, and those of another reign. */
void share_expire(struct share_state *s, const struct share_actor *a);
void share_release_all(struct share_state *s, const struct share_actor *a);
/* Forgets what the log no longer has, at either end. */
void share_follow_log(struct share_state *s, int64_t log_start, int64_t log_end);
/* The first offset that may be delivered; -1 while too many records are held. */
int64_t share_next(const struct share_state *s, const struct share_actor *a);
uint64_t share_next_deadline(const struct share_state *s); /* UINT64_MAX: no lock */
int64_t share_lag(const struct share_state *s, int64_t high_watermark);

/* [first, end) has nothing to deliver. Nothing happens if that would leave a hole behind s->end. */
void share_skip(struct share_state *s, int64_t first, int64_t end);
/* Locks at most `most` records of the batch [first, end), and adds their runs to `taken`, an array
 * of struct share_run. Returns how many. */
int64_t share_acquire(struct share_state *s, const struct share_actor *a, int64_t first, int64_t end,
                      int64_t most, struct buf *taken);

enum share_verdict { SHARE_GAP, SHARE_ACCEPT, SHARE_RELEASE, SHARE_REJECT, SHARE_RENEW };
struct share_ack {
    int64_t first, last;
    struct slice verdicts; /* a byte for each offset, or one for all */
};
/* ERR_OFFSET_RANGE: never delivered; ERR_MISMATCH: not held by this member. The state must not be
 * saved then. Offsets below the start are passed over, as in Kafka. */
int share_acknowledge(struct share_state *s, const struct share_actor *a, const struct share_ack *ack);

/* ---- the store: share_store.c; ctx->db is KV_DB_INTERNAL ---- */

/* ERR_NOT_FOUND, ERR_CORRUPT; *ret is to be finished either way. */
int share_state_load(struct kv_ctx *c, const struct share_key *k, struct share_state *ret);
void share_state_save(struct kv_ctx *c, const struct share_key *k, struct share_state *s);
/* All that this partition has of the topic; 0: of all topics. */
void share_state_erase(struct kv_ctx *c, struct slice group, uint64_t topic_id);

/* A group's coordinator knows the topics of which there may be state, from before there is any
 * until it is erased: a hash "shared:<group>" with fields be64 topic id, be32 0, topic. */
void share_topic_add(struct kv_ctx *c, struct slice group, uint64_t topic_id, struct slice topic);
bool share_topic_is_known(struct kv_ctx *c, struct slice group, uint64_t topic_id, struct slice topic);
void share_topic_remove(struct kv_ctx *c, struct slice group, uint64_t topic_id); /* 0: all */
bool share_topic_any(struct kv_ctx *c, struct slice group);
typedef bool share_topic_fn(uint64_t topic_id, struct slice topic, void *arg);
/* Those for which `fn` says true are removed. */
void share_topic_each(struct kv_ctx *c, struct slice group, share_topic_fn *fn, void *arg);
/* Removes from both kinds of hashes what is of a topic for which `is_gone` says so. */
void share_forget_topics(struct kv_ctx *c, share_topic_fn *is_gone, void *arg);

#endif
