/* What remote.c (publishes, the queue's state, timers) and attach.c (operations, attachments, deliveries) share. */
#ifndef GM_AMQP_REMOTE_PRIVATE_H
#define GM_AMQP_REMOTE_PRIVATE_H

#include "base/mem.h"
#include "cluster/bus/shards.h"
#include "cluster/rpc/body_fetch.h"
#include "protocols/amqp/forward.h"
#include "protocols/amqp/remote.h"

enum {
    REMOTE_TICK_MS = 50,
    REMOTE_RETRY_US = 20000,
    REMOTE_FIRST_RETRY_US = 2000,
    REMOTE_QUICK_RETRIES = 4, /* later ones wait for the tick */
    REMOTE_DOUBLINGS_MAX = 5, /* of that, for a batch that finds no room */
    REMOTE_CALL_MS = 30000, /* of a leader that stays one; another is asked as soon as the topology names it */
    REMOTE_ASK_US = 30000000, /* then the client is told */
    REMOTE_TURN_MAX = 500, /* queues whose leaders are asked in one turn of the worker */
    REMOTE_TICK_BUCKETS = 16, /* searched for unused entries in one tick */
    REMOTE_IDLE_US = 10000000,
    REMOTE_HOLD_US = 500000, /* what a channel's shared prefetch has no room for waits here for so long, then goes to other consumers */
    REMOTE_BATCH_BYTES = 512 << 10, /* a batch is closed at so much: the leader writes it as one (rule 16) */
    REMOTE_BATCH_COUNT = 1024,
    REMOTE_KEPT_MAX = 64 << 20, /* bytes of a worker that wait for leaders before its clients wait, too */
};

/* Confirms, or failures to be told, of a stretch of a batch. */
struct remote_part {
    struct list node;  /* of the batch */
    struct list round_node; /* of the round; unlinked: nobody waits */
    struct amqp_round *round;
    uint64_t conn_id, serial;
    uint16_t channel;
    uint32_t first, count; /* messages */
};

enum { REMOTE_MANDATORY = 1, REMOTE_ONE_TARGET = 2 };

struct remote_batch {
    struct list node;
    uint64_t seq;
    uint64_t after; /* it waits for the operations up to this one */
    struct buf messages;
    struct body_set bodies; /* that they refer to, which the leader may fetch */
    uint64_t body_weight;
    size_t bytes;         /* its part of amqp_remotes.bytes */
    struct backoff refusals; /* for a shortage */
    uint64_t resend_us;   /* not before */
    uint32_t count;
    bool commit;
    bool keeps_head; /* of all its messages */
    struct buf routing; /* for a queue, one byte per message: REMOTE_MANDATORY | REMOTE_ONE_TARGET */
    bool closed; /* takes no more */
    bool unsure; /* it was sent before, and may be in some leader's log */
    uint64_t *confirms; /* owned: publish numbers, 0: none */
    uint32_t confirm_cap;
    struct list parts;
};

struct remote_settle {
    uint64_t consumer;
    struct queue_handle handle;
    enum queue_settle how;
};

struct remote_op {
    struct list node;
    enum bus_type type;
    uint8_t flags;
    uint64_t seq;
    uint64_t after;             /* it waits for the batches up to this one */
    struct amqp_session *asker; /* NULL: nobody waits */
    uint64_t deadline_us;
    struct amqp_attachment *attachment; /* of DETACH and GET */
    uint8_t what;                       /* of CONTROL */
    uint32_t hold_epoch;                /* of FORWARD_CLOSE_IF */
    bool last;                          /* DETACH that frees the attachment */
    bool cancels;                       /* DETACH after which the consumer is cancelled */
    struct remote_settle *settles;      /* owned */
    uint32_t settle_count, settle_cap;
};

struct remote_wait {
    struct list node; /* of the remote */
    struct list round_node;
    struct amqp_round *round;
    uint64_t until;
};

/* A DELIVER on its way to the client. */
struct remote_delivery {
    struct mail mail;
    struct list node;
    struct amqp_worker *aw;
    struct bus_request *request;
    uint64_t consumer;
    uint32_t generation;
    bool gone; /* a GONE instead */
    uint8_t why;
    size_t len, at; /* at: of what was not written yet */
    uint64_t left;
    struct delivery_bodies *bodies; /* owned; NULL: it has no references */
    uint8_t payload[];
};

/* The shared bodies that a remote_delivery refers to. */
struct delivery_bodies {
    struct body_wait wait; /* has the body of each reference, in order */
    struct bg_job job;
    struct remote_delivery *delivery; /* borrowed; owns this */
    uint32_t count, loaded, delivered;
    struct {
        struct queue_copy *copy; /* counted */
        struct slice bytes;
    } all[];
};

struct amqp_attachment {
    struct list node; /* of the remote */
    struct list hash;
    struct amqp_remote *remote;
    uint64_t id;
    uint32_t generation;
    struct amqp_channel *channel; /* NULL: its source is gone */
    uint16_t source;
    struct amqp_consumer *consumer; /* NULL: holds deliveries only */
    struct amqp_session *asker;     /* waits for the first answer */
    uint64_t deadline_us;
    struct list unattached; /* in its remote's `reattaching` or `subscribing`; unlinked: it is attached at at_node */
    uint64_t last_settle;   /* the seq of its last SETTLE operation */
    bool as_holder; /* it was asked for that way last */
    bool changed;   /* its prefetch or `lent`, since it was asked for last */
    bool announced;
    bool cancelling; /* an operation with `cancels` is under way */
    uint64_t began_at; /* queue_began_at in the last answer */
    bool no_ack, exclusive;
    uint32_t prefetch;
    int32_t priority;
    struct buf left;  /* owned: the claims that its channel had at its end, if the queue counts returns */
    struct list held; /* deliveries that the client's connection has no room for */
    uint64_t full_us; /* since when the channel's shared prefetch keeps them here; 0: it does not */
    bool acks_may_be_lost; /* the next synchronous reply must not confirm them */
    bool lent;        /* they were given back, and the leader sends no more until there is room */
};

struct amqp_remote {
    struct list node; /* of the worker's bucket */
    struct list dirty;
    struct list active; /* in amqp_remotes.active or .attached */
    struct amqp_worker *aw;
    uint64_t queue_id;
    uint32_t partition, home;
    bool durable;
    bool only_attached; /* it had nothing under way at its last tick */
    bool deduplicates, acks_synced;
    bool unreachable;  /* its leader was, at the last tick */
    uint64_t retry_us; /* not before */
    struct backoff retries;
    struct list retrying;
    uint64_t used_us;
    /* publishes */
    int16_t incarnation;
    int32_t number; /* of the first kept batch */
    struct list batches;
    uint64_t batched; /* the last one's seq */
    int shortage;     /* why its leader refused a batch, until all are taken; else 0 */
    bool publishing;
    uint32_t publish_node; /* who was asked, as leader of that epoch */
    int32_t publish_epoch;
    struct bus_call publish_call;
    /* operations */
    struct list ops;
    bool op_running;
    struct amqp_attachment *attaching;
    uint32_t op_node; /* who was asked, as leader of that epoch */
    int32_t op_epoch;
    struct bus_call op_call;
    uint64_t issued;
    bool has_unsynced_acks; /* the last settlement was answered without an fsync */
    uint64_t unsynced_us; /* when a settlement was last sent with FORWARD_NO_FSYNC; 0: a later one covers it */
    uint64_t frees_keys; /* the last settlement, if it deduplicates: a publish that overtook it could be dropped */
    struct list waits;
    struct list attachments;
    struct list reattaching, subscribing; /* amqp_attachment.unattached; the latter have an `asker` */
    uint32_t at_node; /* where they are attached */
    int32_t at_epoch;
};

#define REMOTE_BUCKETS 4096

struct amqp_remotes {
    struct amqp_worker *aw;
    struct list buckets[REMOTE_BUCKETS];     /* amqp_remote.node, by queue */
    struct list attachments[REMOTE_BUCKETS]; /* amqp_attachment.hash, by id */
    uint32_t count;
    struct list dirty; /* to be looked at at the turn's end */
    struct list active; /* they have something under way, and are looked at in every tick */
    struct list attached; /* they only have attachments, and are looked at in turns */
    uintptr_t partitions_seen; /* the address of the partition table at the last tick */
    unsigned looked_at;
    struct list full;  /* amqp_session.remote_full */
    uint64_t bytes;
    uint64_t serial;
    struct io_timer retry_timer; /* for retries that are due long before the next tick */
    struct list retrying;        /* their queues, while the timer is active */
    struct io_timer timer;
};

/* remote_queue.c */
struct amqp_remotes *remotes_of(struct amqp_worker *aw); /* made on demand */
struct amqp_remote *remote_find(struct amqp_worker *aw, uint64_t queue_id); /* NULL: it has none */
struct amqp_remote *remote_get(struct amqp_worker *aw, uint64_t queue_id, uint32_t partition, uint32_t home, bool durable);
/* Node and epoch to ask now; 0: nobody leads. */
uint32_t remote_target(const struct amqp_remote *q, int32_t *ret_epoch);
void remote_needs_tick(struct amqp_worker *aw); /* the next tick comes within REMOTE_TICK_MS */
void remote_mark_dirty(struct amqp_remote *q);
void remote_put_head(const struct amqp_remote *q, struct buf *out, int32_t epoch, uint8_t flags);
void remote_retry_later(struct amqp_remote *q, int err);
bool remote_exists(const struct amqp_remote *q); /* in the topology */
struct queue_spec remote_spec(const struct amqp_remote *q); /* with its policies; zeros when it is gone */
void remote_round_step(struct amqp_round *r); /* one less to wait for */
/* remote.c */
/* One more publish is in the batch: who is to hear of it. */
void remote_batch_note(struct remote_batch *b, struct amqp_session *s, const struct amqp_publish *p, struct amqp_round *round);
/* Tells them; `refused` (may be NULL) has the indices of single ones. Frees what noting made. */
/* The first of these batches, of `size` bytes, found no room at its leader: sets when it is sent again. */
void remote_batches_stall(struct amqp_worker *aw, struct list *batches, size_t size);
void remote_batch_answer(struct amqp_worker *aw, struct remote_batch *b, int err, struct reader *refused);
void remote_let_clients_go_on(struct amqp_worker *aw); /* if little waits by now */
/* What clients of this worker hold of that queue was claimed at this leader; if not, that is hurried up. */
bool remote_is_attached(struct amqp_worker *aw, uint64_t queue_id, uint32_t node, int32_t epoch);
/* unreachable_leader.c */
bool remote_is_unreachable(const struct amqp_remote *q);
void remote_fail_if_unreachable(struct amqp_remote *q); /* before attach_tick, which answers the requests that it expires */
void remote_reject_publish(struct amqp_remote *q, struct amqp_session *s, struct amqp_round *round);
/* receive_deliveries.c */
void remote_delivery_next(struct remote_delivery *d, struct queue_delivery *ret);
void remote_delivery_free(struct remote_delivery *d);
/* attach.c */
void attach_run(struct amqp_remote *q); /* sends what is next, when nothing is under way */
void attach_tick(struct amqp_remote *q, uint64_t now_us);
void attach_queue_is_gone(struct amqp_remote *q);
bool attach_is_done(struct amqp_remote *q, uint32_t node, int32_t epoch);
void attach_take_delivery(struct worker *w, struct mail *m); /* both take a remote_delivery */
void attach_take_gone(struct worker *w, struct mail *m);
void attach_stop(struct amqp_remote *q);
void attach_fini(struct amqp_remote *q);

#endif
