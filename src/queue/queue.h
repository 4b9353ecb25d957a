/* The queue engine: the queues of one partition, each a log and a cursor over it (performance rule P24).
 *
 * A message is a record in its queue's log and costs no memory: ready messages are the log from the head
 * cursor on. What is settled is a bit an offset; what was delivered is known to the channel that holds its
 * 16-byte handle; what came back is in a small heap that is served before the cursor. A durable queue's log
 * is on disk and holds every message whatever its delivery mode; other queues use the same code on a log in
 * memory, whose backlog is paged to disk (log/pager.h).
 *
 * Life of a queue: declared in the topology -> opened on first use (queue_open: checkpoint, then replay of
 * what follows it; a log of some size on a background thread, without the lock: open.c) -> used -> closed with its table (checkpoint written), or deleted with its log.
 * When this node stops leading the partition, all its queues are closed at once (queue_table_close); the new leader opens them from
 * its own copy of the log and from what it kept of it while it followed (queue_follow: follow.c).
 *
 * The log of a durable queue in a partition with several replicas: what lies above its high watermark is not delivered yet. A consumer
 * gets news when it moves; basic.get waits with a commit (stalled) when only such messages are there.
 *
 * Life of a delivery: ready -> granted to a consumer in turn (a count only; news goes to it) -> taken under
 * the lock by the consumer's worker (queue_take) -> settled: acknowledged, discarded, or requeued, which
 * makes it ready again at its old position (but see orders_by_requeue).
 *
 * Threads: everything here runs under the lock of the partition that owns the table, unless it says
 * otherwise. Nothing blocks, reads a clock or posts mail: time comes in as now_ms (wall clock), news goes out
 * through callbacks that are called under the lock and may only post mail or link lists. Reads of data that
 * is not in the page cache come back as ERR_AGAIN with a span for a background thread (P16).
 *
 * How a front end uses it, in one acquisition of the partition (a guard of partition.h):
 *
 *     enter -> t = partition_queues(p) -> q = queue_find(t, id), else queue_open(t, &spec, &q); ERR_AGAIN: it is being opened, park until `opened` is called
 *           -> queue_publish ... / queue_settle ... / queue_take ...
 *           -> queue_table_flush(t, &commit)  to know about the commit (confirms, acks before a reply)
 *     leave (which flushes too) -> log_commit_arm(&commit)
 *
 * Pointers to queues are good until the lock is left; keep ids. Offsets count records, not messages: there
 * are gaps. */
#ifndef GM_QUEUE_QUEUE_H
#define GM_QUEUE_QUEUE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/list.h"
#include "base/slice.h"
#include "log/log.h"
#include "queue/message.h"

struct queue;
struct queue_table;
struct queue_job;

/* ---- the table: all queues of a partition ---------------------------------------------------- */

enum queue_end { QUEUE_END_AUTO_DELETE, QUEUE_END_EXPIRED, QUEUE_END_REPEATED };

struct queue_table_options {
    struct log_store *store;
    uint32_t partition;        /* its index, for the directory p-NNNN/queue/<id> */
    const char *data_dir;      /* where the checkpoints lie: data_dir/p-NNNN/queue/<id>/checkpoint */
    uint64_t segment_bytes;    /* of durable queue logs; default QUEUE_SEGMENT_BYTES */
    uint64_t checkpoint_bytes; /* log grown by this much starts a checkpoint; default 4 MiB: replaying it takes about 20 ms */
    uint64_t open_at_once_bytes; /* a longer log is opened in the background; default 64 KiB: replaying that takes about 0.5 ms under the lock */
    bool commit_at_end;        /* checkpoints wait for no sync, as with log.fsync: never */
    bool *stirred; /* borrowed; under the lock: set when queue_table_flush has something to do, which clears it. NULL: nobody looks */

    void *arg; /* borrowed, for the callbacks below */
    /* A queue without a user has reached its end (auto-delete, x-expires): propose its deletion to the
     * topology, which then ends in queue_delete. Called under the lock, and again after a while if the queue is still
     * closed (deletion.h); may only post mail. NULL: nobody cares. */
    void (*ended)(void *arg, uint64_t queue_id, enum queue_end reason);
    /* A deletion with if-empty is overdue. Returns true if that hold epoch has ended without it. Otherwise asks
     * for its end (deletion.h). Called under the lock. */
    bool (*end_hold_epoch)(void *arg, uint64_t queue_id, uint32_t hold_epoch);
    /* Runs job->run(job) on a background thread without any lock, then, under this partition's lock,
     * job->done(job); both exactly once. Called under the lock. NULL: run and done are called at once (tests,
     * small tools). */
    void (*background)(void *arg, struct queue_job *job);
    /* The high watermark of a queue passed what somebody waits for: have queue_table_hw_advanced called. Any thread, under locks of
     * the log; may only post. Once until it is called. */
    void (*hw_moved)(void *arg);
    /* An opening of a queue has ended, one way or the other, its claims were told, or its deletion
     * has progressed (deletion.h): who waits for one of these looks again. Under the lock; may only post. */
    void (*opened)(void *arg);
    /* A queue with a past was opened: clients of other nodes, or of this one, may hold deliveries of
     * its last leader. True: they are being asked, and queue_claims_told follows. Under the lock; may
     * only post. NULL: nobody can hold any. */
    bool (*ask_claims)(void *arg, uint64_t queue_id, uint64_t opened);
    /* A queue has dead letters to be routed or carried (dead_letters.h). Not again for this opening of it until
     * queue_relay_try_idle. Under the lock; may only post. */
    void (*letters)(void *arg, uint64_t queue_id, uint64_t opened, bool exclusive);
    /* queue_table_next_tick has come forward to this time. Under the lock; may only wake. NULL: nobody sleeps. */
    void (*tick_sooner)(void *arg, int64_t at_ms);
    int32_t (*epoch)(void *arg); /* of the partition. NULL: always 0 */
};

#define QUEUE_SEGMENT_BYTES (16u << 20) /* on a follower too: what is dead goes by whole segments */

struct queue_job {
    void (*run)(struct queue_job *job);
    void (*done)(struct queue_job *job);
    struct queue_job *next; /* for the host's list */
    void *host;             /* for the host */
};

struct queue_table *queue_table_new(const struct queue_table_options *options);
/* Writes checkpoints of what changed and closes the logs. No consumers, no jobs under way. NULL is fine. */
void queue_table_free(struct queue_table *t);

/* Leadership is lost: consumers are detached and told (c->lost), every queue's memory is dropped, nothing more is appended or
 * written; logs and checkpoints stay. Messages of queues in memory are kept until queue_shelf_clear; exclusive queues stay, they belong to this node (rule 18). Jobs under way may end later. */
void queue_table_close(struct queue_table *t);
/* Before a planned transfer, when nothing is taken any more: reservations are drawn back to what was delivered, so that the next leader's redelivered flags are exact (rule 8). Goes with the next flush. */
void queue_table_rest(struct queue_table *t);
/* Under the lock, before a flush: grants what high watermarks that moved made visible. The partition calls it by mail whenever
 * hw_moved was called. */
void queue_table_hw_advanced(struct queue_table *t);
/* The S of a queue's durable checkpoint file on this node, -1 when there is none or it cannot be read. For followers: a hole in the
 * leader's log that ends at or below it is explained by it (what was there is settled); above it, the leader's checkpoint has to be
 * fetched first, since acknowledgements of what was dropped may be gone too (rules 3, 7). Any thread, reads the disk. */
int64_t queue_checkpoint_covers(const char *data_dir, uint32_t partition, uint64_t queue_id);
/* For followers, whose segments are not their leader's: drops the sealed ones that lie wholly below the S of that checkpoint and hold nothing that was live there (rule 7). How many. Nobody appends meanwhile; background. */
unsigned queue_checkpoint_drop_dead(struct log *log, const char *data_dir, uint32_t partition, uint64_t queue_id);
/* After a power cut, when the queue's log was scanned, before anything is appended to it: no checkpoint speaks of more than
 * the log holds (rule 7, checkpoints). Opening a queue does so by itself; a follower appends without opening it. ERR_IO,
 * ERR_CORRUPT: nothing may be appended. Any thread, reads the disk. */
int queue_checkpoint_fit(struct queue_table *t, uint64_t queue_id, const struct log *log);
/* Before a follower's log is cut to `end` (or begins anew there): checkpoints beyond go first, since what is written there next is something else. True: there was one, and what the log does not tell by itself (the
 * acknowledgements in segments that were dropped) has to come from the leader again. ERR_IO: nothing may be cut. Background. */
int queue_checkpoint_cut(const char *data_dir, uint32_t partition, uint64_t queue_id, int64_t end, bool *ret_gone);

/* ---- following (follow.c) -------------------------------------------------------------------------------------------------
 * A follower keeps of a queue what a checkpoint holds, so that it can lead it at once: replays what arrived, up to the high watermark and at most about a mebibyte a call, and writes checkpoints with the
 * same rhythm as a leader. On a background thread and without the partition's lock, while this node follows; nothing else is done to this log meanwhile but appending. */
struct queue_followed {
    bool more;        /* there is more to replay: call again */
    bool waits;       /* a checkpoint waits until the log is durable: call again in a while */
    int64_t end;      /* replayed up to here */
    int64_t covers;   /* S of the durable checkpoint that was written now; -1: none was */
    unsigned dropped; /* segments without a live message that went */
};
/* `durable`: the checkpoint it writes is synced, whatever it is good for. 0, ERR_* (memory was let go; the next call begins from the files). */
int queue_follow(struct queue_table *t, uint64_t id, struct log *log, bool durable, struct queue_followed *ret);
/* Whether what this node appended to a queue's log as its leader at `epoch`, up to `end`, is committed, whoever leads it
 * now. Of a partition that has a copy here. Any thread. */
bool queue_is_committed(const struct queue_table *t, uint64_t id, int32_t epoch, int64_t end);
/* What was kept of this queue (0: of all) is let go: its log was cut, replaced, or rests. */
void queue_unfollow(struct queue_table *t, uint64_t id);
/* Whoever replaces checkpoints or cuts as a follower waits for one that is being written since this node led; those that were not begun will not be. Background. */
void queue_await_writers(struct queue_table *t);

/* The offset at which a queue in memory last started empty; differs between epochs. 0: not known. */
int64_t queue_began_at(const struct queue *q);
bool queue_was_handed_over(const struct queue *q); /* since then */

/* ---- carrying (transient_handover.c): queues in memory go along with a planned change of leader (rule 18) ------------
 * The leader's, under the lock: appends pieces of about `max` bytes of what the successor lacks. `first`: of
 * a new successor; `last`: nothing changes any more, so what is live goes, too. True: there is more. */
bool queue_carry(struct queue_table *t, bool first, bool last, size_t max, struct buf *out);
uint64_t queue_carry_left(struct queue_table *t); /* bytes of log that it lacks, roughly; under the lock */
/* The successor's: keeps them until their queues are opened. Any thread, without the lock. ERR_*: they make no sense. */
int queue_carried(struct queue_table *t, struct slice pieces);
/* Queues in memory that are not open are let go of: this one (0: all). Whoever does not lead next, or after
 * another one than who carried them. Any thread. */
void queue_shelf_clear(struct queue_table *t, uint64_t id);

/* Appends what each queue gathered since the last flush as one batch (all acks of a queue are one effect of
 * ranges), then sends the news. Called by partition_leave with NULL; before that by a front end with its
 * commit, to which the log of every queue flushed now is added (log_commit_add). Cheap when nothing is dirty.
 * ERR_NOSPACE, ERR_IO: messages published since the last flush to at least one queue are gone: refuse (nack)
 * what was published in this acquisition. Acks survive a full disk: they hold in memory and are written with
 * the next flush. */
int queue_table_flush(struct queue_table *t, struct log_commit *commit);
/* Directly after such an error: whether the message that got this offset is among those that are gone. */
bool queue_flush_lost(const struct queue *q, int64_t offset);
/* A checkpoint out of turn, in place of a file that is damaged: the next tick begins it. */
void queue_checkpoint_renew(struct queue *q);
/* Expiry of messages and queues, checkpoints, idle memory. Call when queue_table_next_tick says so, and at
 * least every few seconds. */
void queue_table_tick(struct queue_table *t, int64_t now_ms);
/* Forgets a time that it was told, if that is more than far_ms ahead of now_ms: the clock was wrong. */
void queue_table_limit_time(struct queue_table *t, int64_t now_ms, int64_t far_ms);
/* When the next tick is due; INT64_MAX: nothing waits. Any thread, no lock. */
int64_t queue_table_next_tick(const struct queue_table *t);
uint64_t queue_table_count(const struct queue_table *t); /* open queues */
/* Records replayed since the table was made: by openings in the background, by openings under the lock, and while following. Any thread. */
struct queue_replayed {
    uint64_t background, locked, followed;
};
struct queue_replayed queue_table_replayed(const struct queue_table *t);

/* ---- queues ---------------------------------------------------------------------------------- */

enum queue_overflow { QUEUE_DROP_HEAD, QUEUE_REJECT_PUBLISH };
enum { QUEUE_RETRY_FAILED = 1, QUEUE_RETRY_RETURNED = 2 };

struct queue_spec {
    uint64_t id; /* the topology's, never reused */
    /* x-message-deduplication: no two live messages have one key. False: it has none. Any thread. NULL: off */
    bool (*key_of)(struct slice properties, struct queue_key *ret);
    bool durable, exclusive,
        auto_delete;      /* exclusive queues live in memory whatever `durable` says (rule 18) */
    uint8_t ack_level;    /* enum log_ack_level: of its commits */
    bool single_active;   /* x-single-active-consumer */
    bool yields;          /* ... who gives way to one of a higher priority, once it has settled what it holds */
    uint8_t max_priority; /* x-max-priority; 0: not a priority queue */
    bool ranks_on_demand; /* ... of a durable one: not before a message has a priority (priority.c) */
    uint8_t (*priority_of)(struct slice properties); /* of a message whose record has none. Any thread. NULL: 0 */
    enum queue_overflow overflow;
    bool overshoots; /* QUEUE_REJECT_PUBLISH takes the message that crosses max_length_bytes: a quorum queue */
    bool transient;  /* declared as not durable, even if it is on disk */
    int64_t message_ttl_ms;   /* x-message-ttl; -1 none */
    int64_t expires_ms;       /* x-expires; -1 none */
    int64_t max_length;       /* x-max-length, ready messages; -1 none */
    int64_t max_length_bytes; /* x-max-length-bytes, bodies of ready messages; -1 none */
    bool dead_letters;         /* what is rejected, expires or is dropped goes on (dead_letters.h) */
    bool dead_letters_refused; /* and what QUEUE_REJECT_PUBLISH refuses */
    bool carries_failures;     /* with counts_returns: its dead letters keep their counts, and it shows those of others */
    bool orders_by_requeue;    /* with counts_returns: requeued messages do not return to their old position (settle.c) */
    bool implicit_limit;       /* delivery_limit is a default, which must not destroy a message */
    bool is_history;           /* it only holds copies of recent messages, so it ignores queue_message.keeps_head */
    bool counts_returns;       /* the next three need it */
    uint8_t retry;             /* QUEUE_RETRY_*: the returns that wait before they are ready again */
    int64_t retry_min_ms, retry_max_ms; /* above 0 with `retry` */
    int64_t delivery_limit;    /* x-delivery-limit; -1 none */
    /* Of a queue that only makes messages wait: for how long, in place of their expiration. Else NULL. */
    int64_t (*delay_of)(struct slice properties);
};
void queue_spec_init(struct queue_spec *s, uint64_t id); /* id, all limits none */
/* Its leader has to open it, though nobody asks for it. */
static inline bool queue_spec_acts_alone(const struct queue_spec *s)
{
    return s->expires_ms >= 0 || s->dead_letters;
}

struct queue *queue_find(const struct queue_table *t,
                         uint64_t id); /* NULL: not open (or does not exist: the topology knows) */
/* Has these queues fetched from memory side by side, for a caller that goes through very many. */
void queue_foresee(const struct queue_table *t, const uint64_t *ids, size_t count);
/* Opens, recovering from checkpoint and log if it has one. Already open: that queue, its spec unchanged.
 * ERR_AGAIN: its log is long, so it is being opened on a background thread; ask again when `opened` was called.
 * ERR_CORRUPT, ERR_IO, ERR_LEVEL (the reason in diag): no queue. */
int queue_open(struct queue_table *t, const struct queue_spec *spec, int64_t now_ms, struct queue **ret);
bool queue_is_opening(const struct queue_table *t, uint64_t id); /* on a background thread */
/* A policy has changed: other TTLs and limits, which also hold for the messages that are there. */
void queue_respec(struct queue *q, const struct queue_spec *spec, int64_t now_ms);
/* Ends the queue: consumers are detached and told (c->cancelled), the log goes. Also for one that was never
 * opened, whose directory then goes. Handles that channels still hold mean nothing from now on. True: it was
 * open. */
bool queue_delete(struct queue_table *t, uint64_t id);
/* Settles all ready messages (unacked ones stay); returns how many. Dead letters that cannot move on go, too. */
uint64_t queue_purge(struct queue *q);
/* Counts as a use for x-expires: declare, get. Consuming does by itself. */
void queue_touch(struct queue *q, int64_t now_ms);

struct queue_info {
    uint64_t id;
    uint64_t ready, unacked, consumers;
    uint64_t letters;                 /* dead letters that wait here, once for each target */
    uint64_t memory_bytes;            /* RAM of the engine for it */
    uint64_t ready_bytes;             /* bodies; exact only with x-max-length-bytes, else 0 */
    uint64_t published, delivered, redelivered, acked, expired, dropped; /* since opened */
    uint64_t taken[2][2]; /* `delivered` by [queue_get][no_ack] */
    bool durable;                                                        /* on disk */
    int failed;                                                          /* 0 or ERR_* that stopped it */
};
void queue_info(const struct queue *q, struct queue_info *ret);
uint64_t queue_id(const struct queue *q);
/* Differs each time a queue is opened: deliveries of a former opening mean nothing here and must be claimed (queue_claim). Never 0. */
uint64_t queue_opened(const struct queue *q);
uint64_t queue_ready(const struct queue *q);
/* Of the bodies of the ready messages. -1: only the log knows, until they have left. */
int64_t queue_ready_bytes(const struct queue *q);
uint64_t queue_unacked(const struct queue *q);
uint32_t queue_consumers(const struct queue *q);
bool queue_has_ended(const struct queue *q); /* it is closed for its deletion (deletion.h) */
int queue_failed(const struct queue *q); /* 0 or the ERR_* that stopped it */
/* Settled, and not in its log: the disk is full, and the tick tries again. */
bool queue_owes_settles(const struct queue *q);
struct log *queue_log(const struct queue *q);

/* ---- publishing ------------------------------------------------------------------------------ */
/* Adds a message. ERR_LIMIT: closed, or full and not allowed to drop (nack, or silence without confirms).
 * ERR_NOSPACE: the disk is nearly full. ERR_IO, ERR_CORRUPT: the queue has failed. On error nothing was
 * added. *ret_offset (may be NULL) is its offset; it is committed with the next queue_table_flush. A duplicate
 * (deduplication.c) counts as taken, and has no offset. */
int queue_publish(struct queue *q, const struct queue_message *m, int64_t now_ms, int64_t *ret_offset);
/* Deduplication (deduplication.c): whether this message (NULL: some message) brings a key for which there is no memory. Between a
 * begin and an end queue_publish does not ask; else it says ERR_NOMEM. */
bool queue_lacks_room_for_keys(const struct queue *q, const struct queue_message *m);
/* The sizes of the bodies of some messages. */
struct queue_bodies {
    uint64_t count, bytes, longest, last;
};
static inline void queue_bodies_add(struct queue_bodies *b, uint64_t size)
{
    *b = (struct queue_bodies){b->count + 1, b->bytes + size, size > b->longest ? size : b->longest, size};
}
/* Whether it would take all of these messages now: 0, or what queue_publish may say of one of them. Changes nothing. */
int queue_would_take(const struct queue *q, const struct queue_bodies *bodies);
/* What is published and settled in between is one batch in the log: all of it survives a crash, or nothing. Nothing else of this table in between. `room`: what the log may need for it, at most. Begin: 0, or
 * what queue_would_take says; then nothing was done. */
int queue_whole_begin(struct queue *q, const struct queue_bodies *bodies, size_t room);
void queue_whole_end(struct queue *q); /* an error is queue_table_flush's */

/* Batches that another node's front end numbers (rule 16): begin, queue_publish each message, end; nothing else of this table in between. Begin: 0; ERR_DUPLICATE: it came already (answer it when the log's end is
 * committed); ERR_OUT_OF_ORDER: *ret_expected is the number it must send next; ERR_FENCED: a later incarnation of the producer wrote already; or what queue_publish fails with as a whole. End: 0, or the error with which the
 * whole batch came to nothing and its number is free. */
int queue_forward_look(const struct queue *q, int64_t producer, int16_t epoch, int32_t sequence, int32_t *ret_expected); /* what begin would say of the number; changes nothing */
int queue_forward_begin(struct queue *q, int64_t producer, int16_t epoch, int32_t sequence, int32_t *ret_expected);
int queue_forward_end(struct queue *q, int64_t producer, int16_t epoch, int32_t sequence);
/* Of a repeat: how many messages of that batch, its first ones, are in the log; the others were refused. -1: not known any more. */
int32_t queue_forward_taken(const struct queue *q, int64_t producer, int32_t sequence);
/* Drops the entries of producers that are no more. */
void queue_producers_forget(struct queue *q, bool (*ended)(void *arg, int64_t id), void *arg);
uint32_t queue_producers(const struct queue *q);
bool queue_refuses_when_full(const struct queue *q); /* x-overflow: reject-publish */
bool queue_refuses_into_letters(const struct queue *q); /* ... reject-publish-dlx */

/* ---- consumers ------------------------------------------------------------------------------- */
/* Embedded in what the front end keeps for a consumer. Messages are granted in turn among those with credit,
 * the higher priority first; a consumer with grants gets news, its worker enters the partition and takes.
 *
 * News is at most one at a time: `told` is set with it and cleared by queue_take (or queue_consumer_remove).
 * A consumer's memory must stay while news is on its way: queue_consumer_remove says whether it is. */
struct queue_consumer {
    /* the front end's, set before queue_consumer_add */
    void (*news)(struct queue_consumer *c); /* under the partition's lock, from any thread; may only post a
                                               mail to (or link it to the turn list of) its worker */
    uint32_t prefetch;                      /* unsettled deliveries allowed; 0: any number */
    int32_t priority;                       /* x-priority */
    uint16_t shared_prefetch;               /* one that the front end keeps to; 0: none. May change under the lock */
    bool no_ack;                            /* deliveries are settled as they are taken */
    bool exclusive;
    /* the engine's, under the lock */
    struct list node;    /* of the queue's consumers */
    struct list turn;    /* of those that may be granted more */
    struct queue *queue; /* NULL: not attached */
    uint64_t queue_id;
    uint32_t unsettled; /* taken by it, not settled */
    uint32_t granted;   /* messages set aside for it, at most QUEUE_TAKE_MAX */
    bool told;          /* news is on its way */
    bool returned;      /* what it was granted last, since the bytes were being read for another: it is among the next */
    bool paused;        /* a deliver callback refused; see queue_consumer_resume */
    bool cancelled;     /* the queue was deleted under it: say basic.cancel */
    bool lost;          /* this node no longer leads the queue's partition: attach to who does */
};
#define QUEUE_TAKE_MAX 64

/* The queue must not be closed. ERR_LOCKED: consumed exclusively, or exclusive was asked for and there are others. One that was attached before keeps `told`: if it was, it must come and take. */
int queue_consumer_add(struct queue *q, struct queue_consumer *c, int64_t now_ms);
/* Detaches; its unsettled deliveries stay so until they are settled with c == NULL. Also for one already
 * detached by queue_delete. True: news was sent and not yet answered by queue_take, so the memory must stay
 * until that mail arrived. May end an auto-delete queue. */
bool queue_consumer_remove(struct queue_consumer *c, int64_t now_ms);
/* After a refused delivery (output full) or queue_consumer_pause: may be granted again. */
void queue_consumer_resume(struct queue_consumer *c);
/* Grants nothing more and gives back what it was granted (channel.flow, a client that does not read, a shared
 * prefetch that is used up). */
void queue_consumer_pause(struct queue_consumer *c);

/* What a channel keeps of an unsettled delivery. */
struct queue_handle {
    uint64_t offset_flags; /* offset << 16 | flags; see queue_handle_offset */
    uint32_t size;         /* of the body: keeps the byte counts exact without reading the message again */
    uint16_t consumer;     /* the channel's, the engine leaves both alone */
    uint16_t slot;
};
enum {
    QUEUE_HANDLE_REDELIVERED = 0x8000,
    QUEUE_HANDLE_COUNT = 0x7f00, /* deliveries before this one, saturating; shifted by 8 */
    QUEUE_HANDLE_PRIORITY = 0x00ff,
};
static inline int64_t queue_handle_offset(const struct queue_handle *h)
{
    return (int64_t)(h->offset_flags >> 16);
}

/* A large span or a shared body in memory, so that a delivery neither reads nor copies it. Reference-counted, on one
 * worker. */
#define QUEUE_LONG (1u << 20)
#define QUEUE_SHARED_BY_REFERENCE (16u << 10) /* a smaller shared body is copied into the output */
struct queue_copy;
struct queue_copy *queue_copy_new(const struct log_span *span); /* any thread; NULL: it is not long, or cannot be read */
/* Loads a shared body, with the errors of shared_body_load. The copy holds it. Any thread. */
int queue_copy_load(struct shared_body *body, bool may_wait, struct queue_copy **ret, struct slice *ret_bytes);
void queue_copy_ref(struct queue_copy *c);
void queue_copy_unref(struct queue_copy *c); /* NULL is fine */

struct queue_delivery {
    struct queue_handle handle;                           /* keep it (not for no_ack) */
    struct slice exchange, routing_key, properties, body; /* valid during the callback */
    struct queue_copy *copy; /* has a large body, which stays valid as long as it is counted; else NULL */
    struct body_ref shared;  /* with queue_take.wants_references; `body` then has only its length */
    uint32_t delivery_count; /* earlier deliveries, at most 127 counted; after a restart unknown (1 when
                                redelivered) */
    uint32_t returns, failures; /* with queue_spec.counts_returns: how often it came back, and as a failure */
    bool redelivered;
};

/* One taking. */
struct queue_take {
    uint32_t max;   /* at most QUEUE_TAKE_MAX; the front end lowers it by a shared prefetch */
    bool read_cold; /* read the disk if it must be: set after the span of an ERR_AGAIN was warmed */
    bool long_apart; /* ERR_AGAIN also for a long message, whose span goes to queue_copy_new */
    bool wants_references; /* shared bodies are not loaded */
    struct queue_copy *copy; /* that was made of the span of an ERR_AGAIN, borrowed; NULL: none */
    /* Encodes one delivery. False: not now (output full), it stays ready and the consumer is paused. */
    bool (*deliver)(void *arg, const struct queue_delivery *d);
    void *arg;
    struct log_commit *commit; /* see `commit_added`; NULL while it is armed */
    /* results */
    uint32_t count;       /* deliveries made */
    uint64_t ready;       /* messages ready after it */
    bool commit_added;    /* the reservation of rule 8 must be committed before (much) more is delivered: arm
                           * `commit` after leave and take again when it is done. May come with deliveries,
                           * when it is a reservation for those to come. */
    bool copy_left;       /* `copy` holds more than was taken */
    bool stalled;         /* ... and nothing more can be delivered until then */
    struct log_span cold; /* with ERR_AGAIN: hand it to a background thread: queue_warm, log_span_release;
                             then take again with read_cold */
};
/* Takes up to min(max, granted) messages for c; answers its news. 0, ERR_AGAIN (cold; count may still be
 * above 0), ERR_IO, ERR_CORRUPT. A consumer that is no longer attached takes nothing. */
int queue_take(struct queue_consumer *c, struct queue_take *take, int64_t now_ms);
/* basic.get: the next message, unless all are granted to consumers. count 0: empty (or cold, or stalled: see take; then it
 * is not known to be empty). ERR_LOCKED: a quorum queue with x-single-active-consumer. ERR_NOSPACE: the disk is full,
 * even for the reservation. */
int queue_get(struct queue *q, bool no_ack, struct queue_take *take, int64_t now_ms);
/* Shows the live messages, the oldest first, until fn returns false; takes nothing. ERR_AGAIN: as with queue_take, *cold is to be warmed; then from the start again. */
int queue_peek(struct queue *q, bool read_cold, struct log_span *cold, bool (*fn)(const struct queue_message_view *m, void *arg), void *arg);
/* Reads through a cold span. Any thread, no lock. */
int queue_warm(const struct log_span *span);

/* A delivery of a former leader that a client still holds: it is unacked again, as if c (NULL: nobody) had taken it here. False: it is settled, or somebody else has it. */
bool queue_claim(struct queue *q, struct queue_consumer *c, const struct queue_handle *h);

/* Until everybody who may hold deliveries of a former leader has claimed them (or is given up), what
 * is ready may be somebody's: nothing is dealt, dropped or expired, and counts are not to be believed.
 * Publishing and claiming go on. Who wants the rest waits as for an opening. */
bool queue_awaits_claims(const struct queue *q);
/* All claims are in. Does nothing when the queue was closed since. */
void queue_claims_told(struct queue_table *t, uint64_t id, uint64_t opened);

/* ---- settling -------------------------------------------------------------------------------- */
enum queue_settle {
    QUEUE_ACK,
    QUEUE_REQUEUE,
    QUEUE_DISCARD, /* reject, nack without requeue */
    QUEUE_RETURN,  /* nack with requeue: as QUEUE_REQUEUE, but no failure to delayed retries */
    QUEUE_REJECT,  /* reject with requeue, recover: as QUEUE_REQUEUE, but at the client's request */
    QUEUE_UNSEEN,  /* it never reached its client: as QUEUE_REQUEUE, but not counted. Not between nodes */
};
static inline bool queue_settle_keeps(enum queue_settle how)
{
    return how != QUEUE_ACK && how != QUEUE_DISCARD;
}
/* Settles n deliveries of this queue; c is the consumer that took them, NULL for basic.get or a consumer that
 * is gone. Requeued messages are ready again, redelivered. The caller asks once for a
 * delivery. */
void queue_settle(struct queue *q, struct queue_consumer *c, enum queue_settle how,
                  const struct queue_handle *handles, size_t n);

#endif
