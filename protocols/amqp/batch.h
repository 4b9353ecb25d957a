/* A batch: the publishes and acknowledgements of one read event, grouped by partition so that each partition
 * is entered once and each queue's effects are one record batch.
 *
 * Slices borrow from the input buffer until the batch must wait; then everything is copied once (batch_own)
 * and the input may go. Order is kept within a channel and queue: operations of one queue run in the
 * order they were gathered.
 *
 * A long batch (a fan-out to thousands of queues) runs in stretches, and after a few milliseconds the rest
 * waits for the worker's next turn, so that its other connections are served in between.
 *
 * A round is what of a batch waits for a commit: the confirms of its channels, and the reply barrier of
 * rule 8. Rounds of a connection end in order. */
#ifndef GM_AMQP_BATCH_H
#define GM_AMQP_BATCH_H

#include "log/hold_replies_until_commit.h"
#include "log/shared_body.h"
#include "protocols/amqp/route.h"
#include "protocols/amqp/session.h"

/* Grows an array to hold one more. */
#define ARRAY_ROOM(array, count, cap)                                                                        \
    do {                                                                                                     \
        if ((count) == (cap)) {                                                                              \
            (cap) = (cap) == 0 ? 16 : (cap)*2;                                                               \
            (array) = mem_realloc((array), (cap) * sizeof((array)[0]));                                      \
        }                                                                                                    \
    } while (0)

/* One publish. */
struct amqp_publish {
    struct amqp_channel *channel;
    uint64_t confirm; /* its number, 0: not confirming */
    struct slice exchange, routing_key, properties, body;
    bool mandatory, has_one_target; /* for deleted_target.h */
    bool persistent; /* its confirm waits for the commit of each queue on disk */
    uint8_t priority;
    int64_t expiration_ms;
    int err; /* of its first queue that refused it */
    uint64_t err_queue;
    struct slice blind_keys; /* the array of BCC; the batch's own bytes */
    uint32_t sharers; /* the queues that refer to one copy of its body; 0: each gets its own. Set by the batch */
    struct shared_body *shared; /* held by the batch, once that copy is stored */
    bool held; /* its bytes are the batch's already, and not the input's */
};

#define AMQP_LONG_BODY (1u << 20) /* from here on a background thread writes it (large_message_append.c) */

static inline bool amqp_publish_is_long(const struct amqp_publish *p)
{
    return p->body.len >= AMQP_LONG_BODY && p->sharers == 0;
}

/* The bytes of its body that count for one of its queues. */
static inline size_t amqp_publish_share(const struct amqp_publish *p)
{
    return GM_LIKELY(p->sharers == 0) ? p->body.len : p->body.len / p->sharers;
}

static inline struct body_ref amqp_publish_body_ref(const struct amqp_publish *p)
{
    return p->shared == NULL ? (struct body_ref){0} : shared_body_ref(p->shared);
}

enum amqp_op_kind { AMQP_OP_PUBLISH, AMQP_OP_FORWARD /* a publish to another node or a stream queue */, AMQP_OP_SETTLE, AMQP_OP_DONE /* forwarded */,
                    AMQP_OP_DEFERRED /* a publish that waits for room */ };

struct amqp_op {
    uint32_t next; /* of the same partition; 0: last */
    enum amqp_op_kind kind : 8;
    enum queue_settle how : 8;
    bool is_long;    /* a publish of AMQP_LONG_BODY */
    uint16_t source; /* of a settle */
    uint64_t queue_id;
    uint64_t filter; /* of a publish, as in amqp_target */
    uint32_t item;  /* publish index, or the first handle */
    uint32_t count; /* handles */
    uint32_t part;  /* its index */
    int64_t offset; /* that a publish got; INT64_MAX: none */
    int err;        /* of a settle that its queue did not keep */
    struct amqp_channel *channel;
};

struct amqp_batch_part {
    uint32_t partition;
    uint32_t first, last; /* ops */
    uint32_t rest;        /* those behind the stretch in hand; 0: none */
    bool cut;             /* [first, rest) is in hand */
    bool mixed;           /* has ops of several queues */
    bool grouped;         /* the ops of each queue stand together */
    bool commit;          /* has a publish whose confirm waits for the disk */
    bool passed_on;       /* a stretch was forwarded after all: the later ones go the same way */
};

struct amqp_batch {
    struct amqp_publish *publishes;
    uint32_t publish_count, publish_cap;
    struct amqp_op *ops; /* [0] is unused: 0 ends a chain */
    uint32_t op_count, op_cap;
    struct queue_handle *handles;
    uint32_t handle_count, handle_cap;
    struct amqp_batch_part *parts;
    uint32_t part_count, part_cap;
    uint32_t done_parts; /* after a park: those before this are through */
    uint32_t last_part;  /* hint */
    bool confirming;
    bool settles_failed;
    bool refused; /* a publish without a confirm */
    bool was_deferred;
    int shortage; /* why publishes are deferred; all later ones are, too. 0: none is */
    bool has_long; /* publishes of AMQP_LONG_BODY */
    struct amqp_pacing *pacing; /* owned; NULL unless it is a broadcast (broadcast_pacing.h) */
    struct amqp_offload *aside; /* owned: what a background thread writes of it; NULL: nothing */
    bool shares;       /* has publishes with sharers */
    uint32_t unshared; /* of those, the ones whose bodies are yet to be stored */
    struct amqp_sharing *sharing; /* owned: the job that stores them; NULL: none */
    bool forwards; /* has AMQP_OP_FORWARD: whatever comes for other nodes goes behind those */
    const struct topology *view; /* says who leads while it is gathered; borrowed until it runs; NULL: not needed yet */
    struct amqp_channel *transaction; /* publishes of its tx.commit, which waits for what is persistent; else NULL */
    uint64_t whole;           /* all of the transaction concerns this queue, led here: one batch in its log; 0: several */
    struct amqp_round *round; /* of confirms, while the batch runs */
    struct buf owned;         /* what borrowed slices were copied to */
    struct buf *bodies;       /* assembled bodies that publishes point into; owned */
    uint32_t body_count, body_cap;
};

/* A confirmed stretch of one channel. */
struct amqp_round_part {
    uint64_t serial;
    uint16_t channel;
    uint64_t first, last; /* publish numbers */
};
struct amqp_nack {
    uint64_t serial, number;
};

struct amqp_round {
    struct log_hold hold; /* in the session's `rounds`; with rule 8 it holds replies back */
    struct amqp_session *session;
    bool done;
    int err;
    uint32_t remote_left; /* answers of other nodes to come */
    struct list remote_parts, remote_waits; /* private to remote.c */
    void (*forget)(struct amqp_round *r);   /* empties those; NULL: they are empty */
    uint64_t tx_serial; /* of the channel whose tx.commit waits for it; 0: none */
    uint16_t tx_channel;
    void (*tx_published)(struct amqp_channel *ch, int err);
    uint32_t part_count, part_cap;
    struct amqp_round_part *parts;
    uint32_t nack_count, nack_cap;
    struct amqp_nack *nacks; /* in order of gathering */
};

struct amqp_batch *amqp_batch_get(struct amqp_session *s); /* the session's, made on demand */
/* Makes room for this many more ops, so that gathering them does not copy the array at each doubling. */
void amqp_batch_reserve(struct amqp_batch *b, uint64_t ops);
/* Bytes that a publish points to, to be freed with the batch. */
void amqp_batch_keep(struct amqp_batch *b, struct buf *bytes);
/* Gathers a publish to these targets. The slices are borrowed; `body` (may be NULL) is taken over when they
 * lie in it. */
void amqp_batch_publish(struct amqp_session *s, const struct amqp_publish *p, const struct amqp_route *route,
                        struct buf *body);
/* Gathers the settling of one delivery. */
void amqp_batch_settle(struct amqp_channel *ch, enum queue_settle how, const struct queue_handle *h);
/* The same for all up to a tag. Returns how many they were. */
unsigned amqp_batch_settle_up_to(struct amqp_channel *ch, enum queue_settle how, uint64_t tag);
/* Runs it. 0, or ERR_PARKED: the session was parked and the batch owns what it needs; amqp_session_continue follows. */
int amqp_batch_flush(struct amqp_session *s);
void amqp_batch_free(struct amqp_batch *b);

/* A queue did not take a publish. */
static inline void amqp_publish_failed(struct amqp_batch *b, const struct amqp_op *op, int err)
{
    struct amqp_publish *p = &b->publishes[op->item];

    if (p->err != 0)
        return;
    p->err = err;
    p->err_queue = op->queue_id;
    b->refused |= p->confirm == 0;
}

/* Publishes that find no room wait in their batch (publish_backpressure.c). */
/* Defers it if `err` is a shortage that its session can wait out; else as amqp_publish_failed. */
void amqp_publish_refused(struct amqp_session *s, struct amqp_op *op, int err);
/* The batch has run: makes it one of what was deferred, to run again when the session continues. */
void amqp_batch_defer(struct amqp_session *s);
/* What was deferred has lost its connection. */
static inline bool amqp_batch_cannot_wait(const struct amqp_session *s)
{
    return s->batch->was_deferred && s->state != AMQP_RUNNING;
}

/* Long messages (large_message_append.c). Under the partition's lock, which is left: has a background thread write the stretch of `part` in
 * hand. ERR_PARKED: the session waits for it; 0: there was nothing to write. */
int amqp_offload_start(struct amqp_session *s, const struct amqp_batch_part *part, struct partition_guard *g);
/* False: it is under way. Else its publishes are marked as done, or, when it could do nothing, left as they were. */
bool amqp_offload_end(struct amqp_batch *b);
/* Waits for the partition's lock, but not for a handover. `upkeep`: as partition_enter_upkeep. */
int amqp_enter_in_background(struct partition *p, bool upkeep, struct partition_guard *g);

/* Forwards each AMQP_OP_FORWARD of the part's current stretch (forward_stretch.c). */
void amqp_forward_stretch(struct amqp_session *s, struct amqp_batch *b, const struct amqp_batch_part *part);

/* Shared bodies (shared_bodies.c). */
/* Whether copies for all targets take so much memory that they must be made a few at a time. */
bool amqp_is_large_fanout(const struct amqp_publish *p, uint32_t targets);
uint32_t amqp_sharers(const struct amqp_session *s, const struct amqp_publish *p, const struct amqp_route *route);
/* Stores the bodies of the session's batch, which must own its bytes. 0, or ERR_PARKED until that is done. */
int amqp_batch_share(struct amqp_session *s);
void amqp_batch_unshare(struct amqp_batch *b); /* releases them */

struct amqp_round *amqp_round_new(struct amqp_session *s);
/* The commit is armed, or was not needed (`waits` false): appended to the session's rounds, and those that
 * are done answered. */
void amqp_round_submit(struct amqp_round *r, bool waits);
/* log_commit_arm for the confirms of `count` publishes, before their round is submitted. */
bool amqp_burst_arm(struct amqp_session *s, struct log_commit *commit, uint32_t count);
/* log_commit_arm for a commit that may share the sync round of a burst under way on this worker. */
bool amqp_burst_arm_along(struct amqp_worker *aw, struct log_commit *commit);
void amqp_burst_confirmed(struct amqp_session *s); /* nothing is unconfirmed any more */
void amqp_burst_end(struct amqp_session *s); /* if one is under way */
void amqp_round_discard(struct amqp_round *r); /* it was not submitted */
void amqp_round_try(struct amqp_round *r); /* one thing it waited for is there */
void amqp_round_nack(struct amqp_round *r, uint64_t serial, uint64_t number);

#endif
