/* State that only some queues need: outgoing dead letters, sources of received ones, requeue counts and
 * expiry times. It is allocated on first use and costs one pointer until then. Followers and checkpoints have
 * all fields except those marked "leader only". */
#ifndef GM_QUEUE_OPTIONAL_STATE_H
#define GM_QUEUE_OPTIONAL_STATE_H

#include "base/map.h"
#include "queue/internal.h"
#include "queue/dead_letters.h"
#include "queue/timer_heap.h"

struct queue_target_backlog {
    uint64_t target;
    struct ackmap intents; /* live: not yet confirmed by the target */
    bool adopted, stuck;   /* leader only */
};

/* The last dead letter received from a source queue. */
struct queue_source {
    uint64_t id;
    int64_t offset, time_ms;
};

/* Counters of a requeued message. */
struct queue_returns {
    struct map_slot offset;
    bool dead;         /* in the dead list: routing needs the counts */
    uint8_t abandoned; /* the returns by a closed channel; saturates */
    uint16_t flags;    /* of its handle, as the next */
    uint32_t size;
    uint32_t returns, failures;
    int64_t ready_ms; /* when it may be delivered again */
};

struct queue_extra {
    /* dead_letter_pending.c: offset runs in dead-lettering order. An entry's priority holds the reason, and
     * its size the run length. */
    struct queue_ring dead;
    uint64_t dead_count;
    int64_t dead_low;       /* lower bound of their offsets */
    uint32_t dead_unlogged; /* trailing entries that belong to the pending batch */
    uint32_t dead_waiting;  /* leader only: the first N have no route ... */
    uint64_t routes;        /* ... in this version of the routes */
    const void *declared;   /* leader only; borrowed: queue_relay_before_delete */
    bool notified;          /* leader only: the host was notified and is not idle yet */
    bool delete_deferred;   /* leader only: deletion waits for dead letters */
    /* deletion.c; leader only. While the queue is closed: the latest that guards a proposal; 0: one has no such
     * guard */
    uint32_t hold_epoch;
    /* dead_letter_backlog.c: by target */
    struct queue_target_backlog *backlogs; /* owned */
    uint32_t backlog_count, backlog_cap;
    /* dead_letter_target_dedup.c: by id */
    struct queue_source *sources; /* owned */
    uint32_t source_count, source_cap, sources_swept;
    /* delivery_count.c: queue_returns by offset; entries of settled messages go when the table is rebuilt */
    struct map returns;
    struct queue_timers retries; /* leader only: delayed offsets, counted as unacked */
    /* message_expiry.c */
    struct queue_timers spans;
    struct queue_timer open_span; /* `what` 0: none */
    uint64_t open_bytes;
    size_t spans_swept;
    /* compact_delayed.c; leader only */
    int64_t compact_ms;     /* time of the next step; 0: idle */
    int64_t compact_at;     /* offset that the pass has reached */
    int64_t compact_credit; /* bytes */
    bool compacted;         /* moved a message since it was last idle */
    /* ready.c */
    int64_t
        awaited_end; /* leader only: at the last publish, consumers had credit for ready messages below it */
};

/* Intents and dead letters are messages, so a nearly full disk rejects them. But dead letters that fill the
 * disk must reach consumers, or space is never freed. They may therefore use the first half of the reserve,
 * one message batch at a time, from a source with empty backlogs to an empty target. */
static inline bool queue_relay_may_use_reserve(const struct queue *q)
{
    return log_store_may_copy(q->table->options.store, 0);
}
bool queue_may_route(const struct queue *q); /* dead_letter_backlog.c */
/* Whether dead letters keep an auto-delete or expired queue. Unrouted ones keep only a durable queue. */
bool queue_relay_delays_deletion(const struct queue *q);

/* feature_state_checkpoint.c */
struct queue_extra *queue_extra(struct queue *q); /* allocated on demand */
void queue_extra_free(struct queue *q);
size_t queue_extra_memory(const struct queue *q);
int queue_extra_apply(struct queue *q, const struct effect *e, int64_t offset); /* applies a log record */
void queue_extra_encode(struct queue *q, struct buf *out);
int queue_extra_decode(struct queue *q, struct reader *r, int64_t end);
/* Drops state outside [start, end), the range that the log holds. */
void queue_extra_trim(struct queue *q, int64_t start, int64_t end);
/* The first offset that dead letters need (INT64_MAX: none), and whether they may need any in a range. */
int64_t queue_relay_first_offset(const struct queue *q);
bool queue_relay_needs(const struct queue *q, int64_t from, int64_t to);
uint64_t queue_relay_count_within(const struct queue *q, int64_t from, int64_t to); /* approximate count */
void queue_extra_enter(struct queue *q);                                            /* call after opening */
int64_t queue_extra_due(const struct queue *q); /* time of the next tick */
/* Adds a non-message record to the pending batch. */
void queue_log_effect(struct queue *q, enum effect_kind kind, struct slice value);

/* dead_letter_pending.c */
void queue_add_dead(struct queue *q, int64_t offset, enum queue_death reason);
/* Dead-letters a message that was just settled, if the queue has dead-lettering enabled. */
static inline void queue_died(struct queue *q, int64_t offset, enum queue_death reason)
{
    if (GM_UNLIKELY(q->spec.dead_letters))
        queue_add_dead(q, offset, reason);
}
void queue_relay_notify(struct queue *q);
void queue_relay_progressed(struct queue *q); /* some were sent: a deferred deletion may proceed */
void queue_dead_log(struct queue *q);         /* adds unlogged entries to the pending batch */
void queue_dead_encode(const struct queue_extra *x, uint32_t from, struct buf *out);
/* `batch`: base offset of the record's batch, whose acks are not applied yet; 0 in a checkpoint. */
int queue_dead_decode(struct queue *q, struct slice runs, int64_t batch, int64_t end);
int queue_dead_apply_routed(struct queue *q, struct slice value);
bool queue_dead_can_route(const struct queue_extra *x);                            /* some are untried */
uint64_t queue_dead_within(const struct queue_extra *x, int64_t from, int64_t to); /* upper bound */
void queue_dead_purge(struct queue *q); /* drops those waiting for a route or for space */
void queue_dead_trim(struct queue_extra *x, int64_t start, int64_t end);

/* dead_letter_backlog.c */
struct queue_target_backlog *queue_backlog_get(struct queue *q, uint64_t target,
                                               int64_t first); /* created on demand */
int queue_backlogs_apply_intent(struct queue *q, struct slice value, int64_t offset);
int queue_backlogs_apply_done(struct queue *q, struct slice value);
/* Routes the first intents of r->deleted_target until one has no route. *ret_end follows the last routed. */
int queue_backlog_reroute(struct queue *q, struct queue_routing *r, int64_t *ret_end);
/* Drops blocked dead letters. Those in transit stay, because RabbitMQ would have delivered them by now. */
void queue_relay_purge(struct queue *q);
void queue_backlogs_trim(struct queue_extra *x, int64_t start, int64_t end);

/* dead_letter_target_dedup.c */
int queue_sources_apply(struct queue *q, struct slice value);
void queue_source_encode(const struct queue_source *s, struct buf *out);

/* delivery_count.c */
enum queue_fate { QUEUE_FATE_READY, QUEUE_FATE_WAITS, QUEUE_FATE_DEAD };
/* Whether no delivery limit will remove this message: there is none, or it has passed an implicit one. */
bool queue_requeues_without_limit(const struct queue *q, int64_t offset);
enum queue_fate queue_count_return(struct queue *q, const struct queue_handle *h, enum queue_settle how);
void queue_set_delivery_count(const struct queue *q, struct queue_delivery *d);
/* The messages in [first, end) have entered or left the dead list. */
void queue_returns_set_dead(struct queue_extra *x, int64_t first, int64_t end, bool dead);
/* Adds the failures in this queue to those of a message in the dead list. */
void queue_add_failures(const struct queue *q, int64_t offset, enum queue_death reason, uint32_t *failures);
int queue_returns_apply(struct queue *q, struct slice value);
void queue_returns_encode(const struct queue_returns *c, struct buf *out);
void queue_returns_sweep(struct queue *q);
void queue_retries_restore(struct queue *q);
void queue_retries_come_due(struct queue *q, int64_t now_ms);
uint64_t queue_retries_purge(struct queue *q);

/* compact_delayed.c */
void queue_compact_earn(struct queue *q, size_t size); /* a message of this body size became due */
void queue_compact(struct queue *q, int64_t now_ms);   /* one step, if one is due */

/* message_expiry.c */
void queue_note_expiry(struct queue *q, int64_t offset, int64_t at_ms, size_t size);
void queue_review_expiry(struct queue *q);          /* messages may be due earlier than recorded */
void queue_expire(struct queue *q, int64_t now_ms); /* expires due messages, within a budget */

#endif
