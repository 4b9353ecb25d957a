/* What only some queues need: dead letters on their way, the sources of those that came, counts of returns,
 * times of expiry. A queue gets it with its first use and pays one pointer before. Followers and checkpoints
 * have all of it but what is marked as the leader's. Nothing of it exists below feature level 3. */
#ifndef GM_QUEUE_OPTIONAL_STATE_H
#define GM_QUEUE_OPTIONAL_STATE_H

#include "base/map.h"
#include "queue/internal.h"
#include "queue/dead_letters.h"
#include "queue/timers.h"

struct queue_lane {
    uint64_t target;
    struct ackmap intents; /* live: the target is not known to have it */
    bool adopted, stuck;   /* the leader's */
};

/* The last letter that came from a queue. */
struct queue_source {
    uint64_t id;
    int64_t offset, time_ms;
};

/* Of a message that came back. */
struct queue_returns {
    struct map_slot offset;
    uint32_t flags, size; /* of its handle */
    uint32_t returns, failures;
    int64_t ready_ms; /* when it may be delivered again */
};

struct queue_extra {
    /* dead_letter_pending.c: runs of offsets in the order of death; an entry's priority is the reason, its size the length */
    struct queue_ring dead;
    uint64_t dead_count;
    int64_t dead_low;       /* none of them lies below it */
    uint32_t dead_unlogged; /* the last entries, which go with the pending batch */
    uint32_t dead_waiting;  /* the leader's: so many of the first have no route ... */
    uint64_t routes;        /* ... in this version of the routes */
    const void *declared;   /* the leader's; borrowed: queue_letters_last_call */
    bool told;              /* the leader's: the host was called and has not come to rest */
    bool end_put_off;       /* the leader's: the queue's deletion waits for its letters */
    /* target_backlog.c: by target */
    struct queue_lane *lanes; /* owned */
    uint32_t lane_count, lane_cap;
    /* dead_letter_receive.c: by id */
    struct queue_source *sources; /* owned */
    uint32_t source_count, source_cap, sources_swept;
    /* delivery_count.c: queue_returns by offset; entries of settled messages go when the table is rebuilt */
    struct map returns;
    struct queue_timers retries; /* the leader's: offsets that wait, and count as unacked meanwhile */
    /* expiry.c */
    struct queue_timers spans;
    struct queue_timer open_span; /* `what` 0: none */
    uint64_t open_bytes;
    size_t spans_swept;
    /* compact_delayed.c; the leader's */
    int64_t gather_ms;     /* when it goes on; 0: it rests */
    int64_t gather_at;     /* how far the pass has come */
    int64_t gather_credit; /* bytes */
    bool gathered;         /* something, since it rested */
    /* ready.c */
    int64_t
        awaited_end; /* the leader's: consumers had room for the ready messages below it when the last came */
};

static inline bool queue_may_extend(const struct queue *q)
{
    return log_store_level(q->table->options.store) >= effect_kind_since(EFFECT_QUEUE_DEAD);
}

/* Intents and letters are messages, and a disk that is short takes none. But letters that fill it must reach
 * consumers, or no room is ever made: so they trickle through the first half of its reserve, a message batch at a
 * time, from a source whose lanes are empty to a target that is empty. */
static inline bool queue_letters_may_trickle(const struct queue *q)
{
    return log_store_may_copy(q->table->options.store, 0);
}
bool queue_may_route(const struct queue *q); /* target_backlog.c */

/* optional_state.c */
struct queue_extra *queue_extra(struct queue *q); /* made on demand */
void queue_extra_free(struct queue *q);
size_t queue_extra_memory(const struct queue *q);
int queue_extra_apply(struct queue *q, const struct effect *e, int64_t offset); /* a record of the log */
void queue_extra_encode(struct queue *q, struct buf *out);
int queue_extra_decode(struct queue *q, struct reader *r, int64_t end);
/* Forgets what lies outside of [start, end), which is all that the log has. */
void queue_extra_trim(struct queue *q, int64_t start, int64_t end);
/* The first offset that letters need, INT64_MAX when they need none; whether they may need one of these. */
int64_t queue_letters_start(const struct queue *q);
bool queue_letters_need(const struct queue *q, int64_t from, int64_t to);
uint64_t queue_letters_within(const struct queue *q, int64_t from, int64_t to); /* about how many */
void queue_extra_enter(struct queue *q);                                        /* the queue was opened */
int64_t queue_extra_due(const struct queue *q);                                 /* when it wants a tick */
/* A record that is no message joins the pending batch. */
void queue_log_note(struct queue *q, enum effect_kind kind, struct slice value);

/* dead_letter_pending.c */
void queue_add_dead(struct queue *q, int64_t offset, enum queue_death reason);
/* A message that was settled a moment ago is a dead letter, if the queue has any. */
static inline void queue_died(struct queue *q, int64_t offset, enum queue_death reason)
{
    if (GM_UNLIKELY(q->spec.dead_letters))
        queue_add_dead(q, offset, reason);
}
void queue_letters_tell(struct queue *q);
void queue_letters_left(struct queue *q); /* some have: an end that waited for them may come */
void queue_dead_log(struct queue *q);     /* the unlogged ones join the pending batch */
void queue_dead_encode(const struct queue_extra *x, uint32_t from, struct buf *out);
/* `batch`: the base of the record's batch, whose acknowledgements are not applied yet; 0 in a checkpoint. */
int queue_dead_decode(struct queue *q, struct slice runs, int64_t batch, int64_t end);
int queue_dead_apply_routed(struct queue *q, struct slice value);
bool queue_dead_move(const struct queue_extra *x); /* some are yet to be tried */
uint64_t queue_dead_within(const struct queue_extra *x, int64_t from, int64_t to); /* at most */
void queue_dead_purge(struct queue *q); /* those that wait for a route or for room */
void queue_dead_trim(struct queue_extra *x, int64_t start, int64_t end);

/* target_backlog.c */
struct queue_lane *queue_lane_get(struct queue *q, uint64_t target, int64_t first); /* made on demand */
int queue_lanes_apply_intent(struct queue *q, struct slice value, int64_t offset);
int queue_lanes_apply_done(struct queue *q, struct slice value);
uint64_t queue_letters_pending(const struct queue *q);
/* Drops those that cannot move on. Those in transit stay: RabbitMQ would have delivered them by now. */
void queue_letters_purge(struct queue *q);
void queue_lanes_trim(struct queue_extra *x, int64_t start, int64_t end);

/* dead_letter_receive.c */
int queue_sources_apply(struct queue *q, struct slice value);
void queue_source_encode(const struct queue_source *s, struct buf *out);

/* delivery_count.c */
enum queue_fate { QUEUE_FATE_READY, QUEUE_FATE_WAITS, QUEUE_FATE_DEAD };
enum queue_fate queue_count_return(struct queue *q, const struct queue_handle *h, enum queue_settle how);
void queue_tell_returns(const struct queue *q, struct queue_delivery *d);
int queue_returns_apply(struct queue *q, struct slice value);
void queue_returns_encode(const struct queue_returns *c, struct buf *out);
void queue_returns_sweep(struct queue *q);
void queue_retries_restore(struct queue *q);
void queue_retries_come_due(struct queue *q, int64_t now_ms);
uint64_t queue_retries_purge(struct queue *q);

/* compact_delayed.c */
void queue_gather_earn(struct queue *q, size_t size); /* a message with such a body has come due */
void queue_gather(struct queue *q, int64_t now_ms);   /* one step, if one is due */

/* expiry.c */
void queue_note_expiry(struct queue *q, int64_t offset, int64_t at_ms, size_t size);
void queue_review_expiry(struct queue *q);          /* any message may be due earlier than was noted */
void queue_expire(struct queue *q, int64_t now_ms); /* what is due, within a budget */

#endif
