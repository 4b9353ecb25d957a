/* What the files of src/queue share. Everything under the partition's lock.
 *
 * Invariants of a queue, `end` being the offset the next record will get:
 *   I1  acks.end <= end, and equal after a flush; offsets in [log_end, end) are in the pending batch.
 *   I2  acks.live == ready + unacked: a live message is ready, or held by a channel or for a delayed retry.
 *   I3  ready == heap.count + sum of rings + live offsets at or above head.
 *   I4  head <= end; a live message below head is in the heap, in a ring, or unacked.
 *   I5  granted == sum over consumers of c->granted.
 *   I6  on disk only: nothing at or above reserve_committed was ever delivered. */
#ifndef GM_QUEUE_INTERNAL_H
#define GM_QUEUE_INTERNAL_H

#include <stdatomic.h>

#include "base/check.h"
#include "base/err.h"
#include "base/map.h"
#include "base/mem.h"
#include "base/mutex.h"
#include "log/batch.h"
#include "log/effect.h"
#include "log/shared_body.h"
#include "queue/auto_delete_grace_period.h"
#include "queue/ackmap.h"
#include "queue/heap.h"
#include "queue/memory.h"
#include "queue/queue.h"

#define QUEUE_MAGIC 0x51c0de01u
#define QUEUE_TABLE_MAGIC 0x51c0de02u

#define QUEUE_RESERVE_AHEAD 1000      /* rule 8: reservations are this far ahead of the head ... */
#define QUEUE_RESERVE_AHEAD_MAX 16384 /* ... and doubled up to this when deliveries waited for one */
#define QUEUE_ZERO_TTL_GRACE_MS                                                                              \
    1000 /* a message with TTL 0 may live this long on its way to the consumer that had room for it */
#define QUEUE_END_AGAIN_S 10 /* the proposal may have failed; the server ignores the request if it is still pending */
#define QUEUE_LOG_DB 0

struct queue_range {
    int64_t first, count;
};

/* What a queue gathers between two flushes; taken from the table's pool while it is not empty. */
struct queue_pending {
    struct queue_pending *next; /* in the pool */
    struct batch_builder batch; /* messages and reservations */
    struct effects fx;          /* over batch */
    int64_t base;               /* offset of the batch's first record */
    uint32_t messages;
    uint64_t bytes;             /* of their bodies */
    uint64_t body_weight;       /* of the shared ones */
    bool reserved;              /* the batch holds a reservation */
    bool sorted;                /* ranges ascend */
    struct queue_range *ranges; /* settled since the last flush; owned */
    size_t range_count, range_cap;
};

/* Reads the messages of one log one after the other, forward. */
struct queue_reader {
    bool long_apart; /* as in struct queue_take, set by it */
    struct queue_copy *copy; /* borrowed */
    struct queue_copy *body; /* counted: the shared body that was loaded last */
    struct log_span span;
    bool open;
    const uint8_t *data; /* of the span, or a copy */
    bool copied;
    size_t len, at;      /* at: where the batch in hand ends */
    bool in_batch;
    struct batch_header header;
    struct record_iter records;
    int64_t next; /* offset of the next record */
};

struct queue_checkpoint_job;
struct queue_extra;
struct queue_frozen;

/* Since it was opened. */
enum queue_use {
    QUEUE_UNTOUCHED,
    QUEUE_HANDED_OFF, /* the same, and had_consumer is the word of the leader before (auto_delete_grace_period.h) */
    QUEUE_TOUCHED,    /* declared, consumed from or asked for a message */
};

enum queue_deletion {
    QUEUE_DELETION_NONE,
    QUEUE_DELETION_PROPOSED, /* closed; one proposal may be applied */
    QUEUE_DELETION_REPEATED, /* closed; several may */
};

struct queue {
    uint32_t magic;
    bool on_disk;
    bool dirty;   /* in table->dirty */
    bool timed;   /* in table->timed */
    bool has_ttl; /* some ready message may expire */
    bool ending;  /* it was closed, or its deletion was deferred, at ended_s */
    bool had_consumer;
    uint8_t use;        /* enum queue_use */
    bool lagging;       /* a consumer was paused since the queue was last empty */
    bool had_priority;  /* some message had one; followers and checkpoints know it, too */
    bool adjusting;     /* to new limits, by ticks: reconfigure.c */
    bool bytes_inexact; /* ready_bytes cannot be trusted */
    bool wrote;         /* appended since the last queue_table_flush */
    bool wait_cold;     /* waiter waits for a cold read, not for a reservation */
    bool tick_cold;     /* what the expiry tick wants was warmed */
    bool apart;         /* opened in the background, or followed: not in the table, and nobody holds the lock for it */
    bool followed : 1;  /* ... the latter */
    bool just_loaded : 1; /* ... and nobody has looked yet whether its log is sparse */
    bool written_lately : 1; /* since queue_reclaim last looked */
    uint8_t deletion : 2;      /* enum queue_deletion */
    bool deletion_overdue : 1; /* it has been closed for QUEUE_END_AGAIN_S */
    bool log_requested : 1;    /* the creation of its log was started (opening.h) */
    bool deletion_polls : 1;   /* the next tick wakes the callers of queue_close_if */
    _Atomic bool stop;  /* ... give up */
    bool unclaimed;     /* clients may hold deliveries of a former leader, and have not told yet */
    bool forwarding;    /* between queue_forward_begin and _end, or queue_whole_begin and _end: one batch, whatever its size */
    _Atomic bool hw_wanted; /* somebody waits for what lies above the high watermark */
    int failed;
    uint32_t spared_until_s; /* it does not end by itself before, by the steady clock (auto_delete_grace_period.h); 0: it may */
    struct queue_table *table;
    struct queue *hash_next;

    /* What queue_info reads stands before the id in `spec`: queue_foresee fetches no more. */
    struct ackmap acks;
    struct queue_extra *extra;     /* owned; NULL: it needs none (feature_state_checkpoint.h) */
    struct queue_heap heap;        /* requeued */
    struct queue_ring *rings; /* max_priority + 1 of them for a priority queue, whose cursor is always at the
                                 end; else NULL */
    uint64_t ready, unacked;
    uint64_t ready_bytes;
    uint32_t consumer_count;
    uint32_t reserve_ahead; /* of the reservations below; here it fills a hole */
    uint64_t opened; /* which opening of a queue of this process it is */
    uint64_t published, redelivered, acked, expired, dropped;
    uint64_t taken[2][2]; /* as in struct queue_info */
    struct queue_spec spec;

    struct list dirty_node, timed_node;
    struct list follow_node; /* in table->followed */
    struct log_watch hw_watch;   /* of its log: the high watermark moved */
    struct list hw_node;         /* in table->hw_news, under its mutex */
    struct log *log;
    struct queue_pending *pending; /* NULL: nothing gathered */

    int64_t head;                  /* the cursor: everything below was passed */
    int64_t cursor_batch;          /* base of the batch the cursor is in, -1: none; */
    uint32_t cursor_pos;           /* ... how far into its records, */
    int32_t cursor_left;           /* ... and how many are left there */
    struct log_place cursor_place; /* where the log is read next: that batch, or the one behind it */

    int64_t recount_at, recount_end; /* ready_bytes lacks the messages in between; an end of 0: none */
    uint32_t average_size; /* of a record, roughly */
    uint32_t ended_s;

    int64_t reserve_committed, reserve_logged; /* M that may be delivered below; M last written */
    int64_t reserve_end; /* log end that commits reserve_logged; 0: nothing outstanding */
    int64_t got_end;         /* log end that commits what basic.get took without acknowledgement */
    int64_t redeliver_below; /* may have been delivered before the last start */

    struct list consumers, turn;
    uint64_t granted;
    struct queue_consumer *active; /* of a single-active queue */
    struct queue_consumer *successor; /* ... who is next as soon as that one holds nothing; NULL: it stays */
    struct queue_consumer
        *waiter; /* will call queue_take when a reservation is committed or cold data is there */

    int64_t ttl_end;      /* no message at or above it expires, but by x-message-ttl */
    int64_t next_expiry;  /* when the head may expire; INT64_MAX none, 0 look */
    int64_t unused_since; /* for x-expires */

    int64_t checkpoint_end;                  /* log end of the last checkpoint */
    uint64_t bytes_since;                    /* appended since */
    uint64_t settled_since;                  /* messages settled since */
    struct queue_checkpoint_job *checkpoint; /* under way */
    struct queue_job *warm;                  /* a warming for the expiry tick is under way */

    struct buf own_window; /* of one that is `apart`: the table's is not its own */
    struct queue_frozen *frozen; /* owned; of one that is followed: a checkpoint that waits until the log is durable */
    struct queue_duplicates *duplicates; /* owned; NULL: it knows no keys */
    struct queue_producer *producers; /* owned; those who forward to it, rule 16 */
    uint32_t producer_count, producer_cap;
    int64_t began_at : 63; /* in memory: its first offset (open.c) */
    bool handed_over : 1;
    int64_t carry_from; /* in memory: the partition's next leader lacks the log from here on; INT64_MAX: it has all */
};

/* The ring of a message. */
static inline uint8_t queue_priority(const struct queue *q, uint8_t priority, struct slice properties)
{
    if (priority == 0 && q->spec.priority_of != NULL)
        priority = q->spec.priority_of(properties);
    return MIN_OF(priority, q->spec.max_priority);
}

/* Roughly what a message adds to log_bytes. */
static inline uint32_t queue_record_size(size_t body_size, struct body_ref shared)
{
    return (uint32_t)MIN_OF(shared.size != 0 ? body_ref_weight(shared) : body_size, 1u << 20) + 64;
}

/* Whether a consumer is about to take a message, or would be. */
static inline bool queue_has_taker(const struct queue *q)
{
    return q->granted != 0 || !list_empty(&q->turn);
}

/* Whether anything was ever appended to it. */
static inline bool queue_has_past(const struct queue *q)
{
    return log_end(q->log) > q->began_at;
}

/* The last batch of a producer of another node's front end. */
struct queue_producer {
    int64_t id;
    int32_t sequence;
    int16_t epoch; /* its incarnation */
    int32_t taken; /* messages of that batch that are in the log, the first of those it had; -1: not known */
};

struct queue_table {
    uint32_t magic;
    struct queue_table_options options;
    struct queue **buckets; /* by id; a power of two */
    uint32_t bucket_count;
    uint64_t count;
    struct list dirty; /* to flush, to grant */
    struct list timed; /* TTL, x-expires, checkpoints waiting */
    struct queue_pending *pool;
    uint32_t pool_count;
    struct buf window;  /* what was read from disk */
    struct buf scratch; /* encodings */
    int64_t now_ms;     /* the latest time anybody told us */
    uint32_t jobs;      /* under way */
    bool *stirred;      /* options.stirred, or unlooked */
    bool unlooked;
    int flush_error;    /* messages were lost since the last queue_table_flush */
    struct buf losses;  /* which ones (pending.c) */
    bool losses_told;   /* ... by a flush that has ended: the next loss begins a new list */
    _Atomic int64_t next_tick;
    queue_handoff_fn *handoff;       /* NULL: there is no other leader */
    void *handoff_arg;               /* borrowed */
    int64_t (*former_lease_ms)(void *arg); /* may be NULL */
    int32_t led_epoch;               /* in which its queues were opened */
    _Atomic uint32_t spared_until_s; /* no later than that of any queue; 0: none is spared */
    struct mutex hw_mutex; /* behind a log's own locks; a leaf */
    struct list hw_news;   /* queues whose high watermark moved */
    bool hw_told;          /* the host knows */
    struct list openings;  /* of struct queue_opening: under way, or failed a moment ago */
    struct queue_opening **opening_index; /* owned: hash chains of them; NULL while there is none */
    struct list openings_waiting;         /* of them: for the next batch */
    bool opens_batch;                     /* the job of a batch is under way */
    void (*create_log)(void *arg, struct log *l); /* may be NULL */
    struct mutex opening_mutex; /* a leaf: the states of openings */
    pthread_cond_t opening_ran;
    struct mutex follow_mutex; /* a leaf */
    struct mutex files_mutex;  /* a leaf, held over a sync: writing checkpoints, above all those that were begun while this node led */
    struct list followed;  /* of struct queue, by follow_node, under it */
    struct mutex shelf_mutex; /* before a log's own locks */
    struct map carried_bodies; /* ids of the shared bodies that the current handover has sent */
    struct list shelf;     /* of struct queue_shelved: queues in memory that are not open (transient_handover.c) */
    struct mutex compact_mutex;   /* before a log's own locks */
    struct list compactions;      /* requests (compact.c), under it */
    _Atomic int64_t reclaim_ms;   /* when idle queues are next looked for */
    _Atomic bool compaction_filed; /* a new one waits for the next tick */
    _Atomic bool reclaim_wanted;   /* a queue may shrink once it is idle */
    _Atomic uint64_t replayed_background, replayed_locked, replayed_followed; /* records */
};

/* table.c */
void queue_mark_dirty(struct queue *q);
void queue_tick_by(struct queue_table *t, int64_t at_ms); /* the next tick comes no later */
void queue_mark_timed(struct queue *q, int64_t at_ms);
void queue_table_hand_off(struct queue_table *t); /* before its queues are closed */
void queue_see_time(struct queue_table *t, int64_t now_ms);
void queue_free(struct queue *q); /* its log is closed */
struct queue *queue_new(struct queue_table *t, const struct queue_spec *spec);
void queue_enter(struct queue_table *t, struct queue *q); /* it is open from here on */
void queue_dir(const struct queue_table *t, uint64_t id, char *out,
               size_t size); /* relative to the data directory */
void queue_submit(struct queue_table *t, struct queue_job *job);

/* A log that lacks space, a file descriptor or a shared body is intact, and may have them later. Other errors stop the queue. */
static inline bool queue_may_pass(int err)
{
    return err == ERR_NOSPACE || err == ERR_NOFILE || err == ERR_NO_BODY;
}

struct queue_pending *queue_pending_open(struct queue *q);
void queue_pending_free(struct queue_pending *p);
void queue_note_settled(struct queue *q, int64_t first, int64_t count); /* an acknowledgement to be logged */
int queue_flush(struct queue *q);                                       /* appends; grants nothing */
/* 0, or why nothing may be added: no space on the disk, or no memory for a queue whose backlog needs some. What a
 * consumer awaits passes on at once and may, unless paging lags. */
int queue_lacks_room(const struct queue *q);
/* Where nothing is delivered any more: below it something may have been, here or before the last start. (Of a priority queue that is the end: its cursor is always there.) */
int64_t queue_reserve_exact(const struct queue *q);
void queue_reserve(struct queue *q); /* logs a reservation when the last one runs out */

/* refcounted_log_copy.c: the bytes when they are a copy of the span, else NULL */
const uint8_t *queue_copy_of(const struct queue_copy *c, const struct log_span *span);
bool queue_copy_is_body(const struct queue_copy *c, struct body_ref ref); /* accepts NULL */

/* reader.c */
void queue_reader_init(struct queue_reader *r);
void queue_reader_close(struct queue_reader *r);
/* Finds the record with this offset, which must exist and be flushed. 0; ERR_AGAIN: *cold is the span to
 * warm, the reader is closed; ERR_CORRUPT, ERR_IO. */
int queue_reader_find(struct queue_reader *r, struct queue *q, int64_t offset, size_t want_bytes,
                      bool read_cold, struct record *ret, struct log_span *cold);
/* Sets m->body if it is shared; it stays valid until the reader is used again. Results as above. */
int queue_reader_load_body(struct queue_reader *r, struct queue *q, struct queue_message_view *m, bool read_cold,
                           struct log_span *cold);
void queue_reader_save(struct queue_reader *r, struct queue *q); /* the cursor: where the next read resumes */

/* ready.c: which message is next */
struct queue_next {
    enum { QUEUE_FROM_NOWHERE, QUEUE_FROM_HEAP, QUEUE_FROM_RING, QUEUE_FROM_LOG } source;
    struct queue_entry entry;
};
struct queue_next queue_next_ready(struct queue *q, int64_t below); /* of those with offsets below */
/* What may be delivered lies below: the high watermark of a replicated log. INT64_MAX: anything. */
int64_t queue_visible_end(const struct queue *q);
uint64_t queue_visible_ready(const struct queue *q);
void queue_next_take(struct queue *q, const struct queue_next *n); /* it is no longer ready: passed */
bool queue_settle_one(struct queue *q, int64_t offset); /* live -> settled, noted for the log; false: it was not live */
void queue_drop_head(struct queue *q);
/* When this ready message expires; INT64_MAX: never. */
int64_t queue_expiry_of(const struct queue *q, const struct queue_entry *e, const struct record *r, const struct queue_message_view *m);
/* Settles what has expired at the head. */
void queue_expire_head(struct queue *q, int64_t now_ms);
void queue_expired(struct queue *q, int64_t offset); /* one that is no longer ready */
/* Reading for expiry has failed; with ERR_AGAIN the span is warmed. */
void queue_expiry_stopped(struct queue *q, int err, const struct log_span *cold);
/* Rebuilds what is ready from the live offsets, all of which are ready: after recovery. */
int queue_rebuild_ready(struct queue *q);

/* deduplication.c */
bool queue_drops_duplicate(struct queue *q, const struct queue_message *m); /* true: it is one, and counts as taken */
void queue_note_keys(struct queue *q, const struct queue_message *m, int64_t offset); /* it was added last */
void queue_note_live_key(struct queue *q, struct slice properties, int64_t offset); /* in order of offsets */
int queue_keys_apply(struct queue *q, const struct record *record, struct slice value);
void queue_keys_cut(struct queue *q, int64_t end); /* with ackmap_cut */
uint64_t queue_keys_count(const struct queue *q);  /* of those that a checkpoint holds */
void queue_keys_encode(const struct queue *q, struct buf *out);
int queue_keys_decode(struct queue *q, struct reader *r, int64_t end);
void queue_keys_free(struct queue *q);

/* forward.c */
struct queue_producer *queue_producer_find(const struct queue *q, int64_t id);
void queue_producer_note(struct queue *q, int64_t id, int16_t epoch, int32_t sequence, int32_t taken);

/* settle.c */
void queue_requeue(struct queue *q, const struct queue_handle *h, enum queue_settle how); /* it is ready again */

/* publish.c */
void queue_bound_length(struct queue *q); /* drops what is over x-max-length, once consumers have had their share */

/* priority.c */
void queue_rank(struct queue *q); /* gives it rings, if that is quick */

/* reconfigure.c */
void queue_adjust(struct queue *q); /* one step towards its limits; ticks do the rest */

/* consumer.c */
void queue_grant(struct queue *q);
void queue_turn_update(struct queue_consumer *c);
void queue_choose_successor(struct queue *q); /* after consumers came or went */
void queue_grants_return(struct queue_consumer *c); /* it could not take what it was granted: its next turn comes before those of others */
void queue_detach_all(struct queue *q, bool lost); /* the queue is going, or its leadership is */
bool queue_reserve_stalls(struct queue *q); /* the next message may not be delivered yet */

/* deletion.c */
void queue_end(struct queue *q, enum queue_end reason); /* closes it and asks for its deletion, unless dead letters defer that */
void queue_end_if_unused(struct queue *q);  /* an auto-delete queue whose last consumer went */
void queue_end_reconsider(struct queue *q); /* checks auto-delete and x-expires again, unless it is closed */
void queue_deletion_tick(struct queue *q, int64_t now_ms);
void queue_wake_waiters(struct queue_table *t);

/* checkpoint.c */
int queue_checkpoint_load(
    struct queue *q, bool *ret_found); /* fills acks, reserve_logged, counts; found false: there is none */
int queue_checkpoint_write_clean(struct queue *q); /* at a clean stop */
int queue_checkpoint_load_durable(struct queue *q); /* that file alone; background */
/* About so many bytes were settled since the last checkpoint. */
bool queue_has_settled(const struct queue *q, uint64_t bytes);
bool queue_checkpoint_due(const struct queue *q);
void queue_checkpoint_tick(struct queue *q);   /* starts one when due, submits one that became durable */
void queue_checkpoint_forget(struct queue *q); /* the queue goes while one is under way */
/* S is where the state of `acks` ends; nothing is pending. */
void queue_checkpoint_encode(struct queue *q, struct buf *out);
int queue_checkpoint_write(struct queue *q, bool durable); /* at once; background */
int queue_checkpoint_put(struct queue *q, struct slice bytes, int64_t end, bool durable); /* one that was encoded, with its S; background */
struct log_segment_info *queue_segments(const struct queue *q, size_t *ret_n); /* owned by the caller */
/* Bases of the sealed segments below S without a live message there; owned by the caller. */
int64_t *queue_checkpoint_dead(struct queue *q, size_t *ret_n);
void queue_chunks_encode(const struct ackmap *m, struct buf *out);
int queue_chunks_decode(struct ackmap *m, struct reader *r, uint64_t end); /* into an empty one that begins at 0 */
int queue_checkpoint_decode(struct queue *q, struct slice in);
void queue_drop_settled(struct queue *q); /* memory logs: give back what lies below the first live message */

/* compact.c */
bool queue_is_sparse(const struct queue *q);     /* compaction may pay behind a checkpoint of this state */
void queue_compact_later(const struct queue *q); /* that checkpoint is durable. Any thread */
void queue_compactions_tick(struct queue_table *t, int64_t now_ms);
int64_t queue_reclaim_due(const struct queue_table *t); /* INT64_MAX: not at all. Any thread */
bool queue_may_shrink(const struct queue *q); /* worth an early checkpoint, if it is idle and sparse */
void queue_reclaim(struct queue_table *t, int64_t now_ms);
void queue_compactions_free(struct queue_table *t);

/* recover.c */
int queue_recover(struct queue *q);
/* The newest checkpoint, and nothing if there is none. */
int queue_load_state(struct queue *q, bool *ret_found);
void queue_follow_start(struct queue *q);
void queue_settle_below(struct queue *q, int64_t start); /* the log begins at `start` */
/* Applies the records from acks.end on, and adds their number to *records. */
int queue_replay_batch(struct queue *q, const struct batch_header *h, struct slice bytes, uint64_t *records);
/* From acks.end on, whole batches below `to`, until `budget` bytes are read: 0, *ret_more when there are more; ERR_CANCELLED: told to stop. */
int queue_replay(struct queue *q, int64_t to, uint64_t budget, bool *ret_more);

/* open.c */
bool queue_opening_cancel(struct queue_table *t, uint64_t id); /* of this one; waits until its thread has let go. True: there was one */
void queue_openings_cancel(struct queue_table *t);
void queue_openings_tick(struct queue_table *t);
void queue_openings_free(struct queue_table *t);

/* transient_handover.c */
void queue_shelve(struct queue *q); /* a queue in memory closes: takes its log, unless it is empty */
int queue_unshelve(struct queue *q); /* ... is opened: gives it log and state. ERR_NOT_FOUND: there is none; another error: it is of no use */

/* follow.c */
struct queue *queue_followed_take(struct queue_table *t, uint64_t id); /* NULL: none; it is the caller's */
void queue_frozen_free(struct queue_frozen *f);

#endif
