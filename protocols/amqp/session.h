/* Inside the AMQP front end: connections, channels, consumers, and what waits.
 *
 * A session belongs to one worker and is touched by it alone. Other threads reach it in three ways, all of
 * them mail: news for a consumer (queue.h), a finished commit (log.h), an answered proposal (topology.h).
 *
 * Order. Bytes are handled in the order they came. Publishes and acknowledgements of one read event gather in
 * a batch (batch.h), one lock acquisition a partition; any other method first flushes the batch. A handler
 * that must wait (a partition's lock, the topology, a cold read, a commit) returns AMQP_AGAIN: its frame
 * stays unconsumed, the connection stops reading, and when the wait is over the same frame is handled anew.
 * So a handler must have no effect before it waits; what it learnt meanwhile stands in session->wait.
 *
 * Life of a session: 1 HEADER, 2 STARTING, 3 TUNING, 4 OPENING, 5 RUNNING, 6 CLOSING (we sent
 * connection.close) or CLOSED, 7 dead: the connection is gone but unsettled deliveries are still being
 * requeued and exclusive queues deleted; then it is freed.
 *
 * This header has the data and what every file may call. The files form layers; each calls only those that
 * stand before it here (tests/docs/layers_test.py):
 *
 *     bytes      table policy no_effect codec link header_trim rates sample_history death_headers jms_selector plugins queue_arguments publish_counters stats forward ids hash_random route unacked
 *     session    alarm exchange_counters inbound_backlog session_suspend resource_names exceptions block_publisher access connection_limits consumer_timeout queue_type queue_locator channel_table exclusive_queues publish_buffer tx hint trace
 *     delivery   deleted_target publish_backpressure reply publish_burst_detect publisher_confirms consumer delivery_source remote_queue remote_delivery unreachable_leader attach receive_deliveries remote auto_delete_handoff keep_unacked_on_failover large_message_append
 *     streams    stream_message_convert stream_seek_and_filter stream_leader stream_leader_call stream_write stream_consumer stream_retention
 *     batches    body_memory shared_bodies broadcast_pacing forward_stretch batch deliver revoked_consumers firehose_publish recent_history event_exchange
 *     methods    channel_close bind_and_lookup queue_args stream_declare_consume publish ack queue queue_delete exchange consume get tx_commit channel connection
 *     letters    letter_route append_to_target
 *     node       session event_loop_flush served serve_bodies serve front internal_session client_list */
#ifndef GM_AMQP_SESSION_H
#define GM_AMQP_SESSION_H

#include <assert.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/backoff.h"
#include "base/check.h"
#include "base/list.h"
#include "base/map.h"
#include "cluster/topology/acl/access.h"
#include "log/replication_window.h"
#include "protocols/amqp/amqp.h"
#include "protocols/amqp/codec.h"
#include "protocols/amqp/deadletter/header_trim.h"
#include "protocols/amqp/ids.h"
#include "protocols/amqp/stats.h"
#include "queue/queue.h"

#define AMQP_AGAIN 1 /* a handler's answer: handle this frame again later */

#define SLICE_FMT(s) (int)(s).len, (const char *)(s).data

struct amqp_batch;
struct amqp_channel;
struct amqp_consumer;
struct amqp_reply_consumer;
struct amqp_route;
struct amqp_session;
struct amqp_stream_consumer;
struct amqp_stream_look;
struct amqp_tx;

/* ---- the front and its workers ------------------------------------------------------------------------- */

struct amqp_counters {
    uint64_t connections, channels, consumers;
    uint64_t nacked;
    uint64_t delivered; /* to clients, and to gateways */
    uint64_t channel_errors, connection_errors;
    uint64_t logins, login_failures;
};

/* Adds to a number that this worker alone writes and other threads read. */
static inline void amqp_count(uint64_t *number, uint64_t n)
{
    __atomic_store_n(number, *number + n, __ATOMIC_RELAXED);
}

/* Consumers and requests of other nodes that wait for a partition, or for a queue of it that is being opened. */
struct amqp_parks {
    struct list all; /* amqp_parked.node */
    struct amqp_parked *index[256]; /* hash chains of them */
    struct worker *worker;
    struct partitions *partitions;
    void (*retry)(struct worker *w, struct partition_park *park); /* frees the one, and goes on with those who waited */
};

struct amqp_parked {
    struct partition_park park;
    struct amqp_parks *parks;
    struct list node;
    struct amqp_parked *index_next;
    struct list consumers; /* their `ready` */
    struct list jobs;      /* serve.c */
    uint32_t partition;
    uint64_t queue_id; /* 0: for the partition */
};

/* What a worker keeps for all its sessions. Counters are written by it alone and read by anybody (torn reads
 * are impossible, stale ones fine). */
struct amqp_worker {
    struct amqp_front *front;
    struct worker *worker;
    struct worker_hook hook;  /* deliveries at the turn's end */
    struct list ready;        /* consumers to be served: amqp_consumer.ready */
    bool delivering;          /* they are being served, and so are those that join them */
    uint32_t bursts;          /* under way: publish_burst_detect.c */
    uint64_t burst_round;     /* the sync round that the end of any of them asks for */
    struct amqp_parks parks;  /* of consumers */
    struct list later;        /* consumers whose partition this node may not serve at the moment */
    struct io_timer later_timer;
    struct amqp_batch *spare; /* an empty batch */
    struct buf scratch;       /* valid until the next use */
    struct buf fitted;        /* the same: amqp_session_fit */
    struct access_cache rights;
    uint64_t serial; /* of channels */
    bool left_cluster;            /* nothing is sent to other nodes any more */
    struct amqp_remotes *remotes; /* queues that other nodes lead; NULL until there is one */
    struct amqp_streams *streams; /* stream queues; the same */
    struct map flows;             /* struct amqp_flow */
    bool has_flows;               /* atomic; any thread may read it */
    struct amqp_tracer *tracer;   /* owned; NULL until the firehose has something */
    struct list failing;          /* sessions whose failures are to be carried out: amqp_session.failing */
    struct list tellings;         /* leaders that ask what its clients hold: keep_unacked_on_failover.c */
    struct amqp_counters count;
    uint64_t events[AMQP_EVENTS];
    struct amqp_tally tally; /* of this read event */
    bool screens;             /* in this read event, some publishes may have to wait (block_publisher.h) */
    uint32_t stalled_queues, stalled_streams; /* whose leaders have no room for what was forwarded */
    uint64_t leads_looked_us; /* when that was looked at: */
    bool leads_any;           /* this node leads a partition */
};

/* An exception that was raised and is not carried out yet: exceptions.c. */
struct amqp_failure {
    uint16_t code;
    uint32_t method; /* class << 16 | method */
    uint8_t len;
    char text[255];
};

struct amqp_front {
    uint32_t magic;
#define AMQP_FRONT_MAGIC 0x414d5146u
    struct amqp_front_options o;
    struct amqp_limits limits; /* changed by any thread: read with AMQP_LIMIT */
    struct conn_ops ops;
    struct amqp_worker *workers;  /* one a worker, by index */
    struct buf server_properties; /* encoded once */
    struct amqp_ids exclusive;    /* queue id -> the connection that owns it */
    struct {
        struct mutex mutex; /* of `seen` */
        struct buf seen;    /* ids that belonged to nobody at the last look */
        uint64_t until_us;  /* atomic, as the next: looks end then */
        uint64_t next_us;
    } unowned; /* exclusive_queues.c */
    struct amqp_ids replies;      /* direct reply-to */
    struct amqp_usage *usage;     /* owned: connection_limits.h */
    struct amqp_serve *serve;     /* for the gateways of other nodes; NULL: a node alone */
    struct amqp_claims *claims;   /* the same */
    struct amqp_alarms *alarms;   /* the same */
    uint64_t blocked_bytes;         /* atomic: of unfinished messages that wait for memory */
    uint64_t reserved_bytes;        /* atomic: reserved for large messages */
    uint64_t record_max;            /* atomic: the longest record batch of a topic that sets none */
    struct amqp_stream_keeper *keeper; /* owned; retention of stream queues */
    bool (*relays_to)(void *relays, uint64_t queue_id); /* for inbound_backlog.h; any thread; may be NULL */
    void *relays;                                       /* borrowed */
    struct amqp_holds *holds;                           /* owned: inbound_backlog.h */
    void (*go_on)(struct amqp_session *s); /* amqp_session_continue */
};

#define AMQP_LIMIT(s, field) __atomic_load_n(&(s)->front->limits.field, __ATOMIC_RELAXED)

bool amqp_exclusive_is_mine(struct amqp_session *s, uint64_t queue_id);
void amqp_exclusive_drop(struct amqp_front *f, uint64_t queue_id);
/* The proposal that declares one was answered. */
void amqp_exclusive_declared(struct amqp_session *s, int err, uint64_t queue_id);
void amqp_exclusive_tick(struct amqp_front *f, uint64_t now_us); /* looks for those that belong to nobody */
static inline bool amqp_exclusive_is_unsure(const struct amqp_front *f, uint64_t now_us)
{
    return GM_UNLIKELY(__atomic_load_n(&f->unowned.until_us, __ATOMIC_RELAXED) > now_us);
}
/* Proposes the deletion of every exclusive queue of a session that ends. With `wait`, false: s->ending of
 * them are under way and amqp_session_continue follows. */
bool amqp_exclusive_delete_all(struct amqp_session *s, bool wait);

/* ---- sessions ------------------------------------------------------------------------------------------ */

enum amqp_state {
    AMQP_HEADER,
    AMQP_STARTING,
    AMQP_TUNING,
    AMQP_OPENING,
    AMQP_RUNNING,
    AMQP_CLOSING, /* connection.close sent, waiting for close-ok; everything else is ignored */
    AMQP_LINGERING, /* close-ok sent, waiting for the client to close the socket; as AMQP_CLOSING */
    AMQP_CLOSED,
};

enum { AMQP_CAP_AUTH_FAILURE_CLOSE = 1, AMQP_CAP_BLOCKED = 2, AMQP_CAP_CANCEL_NOTIFY = 4,
       AMQP_CAP_KEEP_HEAD = 8 /* its publishes set queue_message.keeps_head */ };

/* What a repeated handler finds. Allocated while something waits and dropped when the frame was consumed. */
struct amqp_wait {
    struct topology_proposal proposal;
    struct amqp_session *session;
    bool proposed, answered;  /* the proposal is under way; it was answered (err in proposal.err) */
    bool exclusive;           /* it declares an exclusive queue */
    struct log_commit commit; /* of a basic.get's reservation */
    bool committing;
    bool read_cold; /* the disk was read ahead: take it however cold */
    bool warming;
    struct queue_copy *copy; /* counted; of a long message */
    char name[64];  /* a generated queue name */
    uint64_t count; /* messages of a queue that is being deleted */
    uint64_t queue_id; /* that is being deleted */
    struct amqp_inbound *inbound; /* owned: inbound_backlog.h; may be NULL */
    uint64_t closed_opening; /* queue_opened of that queue if this session has closed it here; otherwise 0 */
    uint32_t hold_epoch;     /* guards a deletion with if-empty; otherwise 0 */
    bool asking, asked; /* a question to another node is under way; it was answered (remote.h) */
    uint64_t asked_queue; /* of the last request in attach.c */
    int ask_err;
    struct buf ask_answer;
    struct amqp_consumer *consumer; /* being attached there */
    struct amqp_stream_look *look;  /* owned: a question about a stream queue */
    void (*look_free)(struct amqp_stream_look *l);
};

enum amqp_secure { /* STARTING: what connection.secure has sent */
    AMQP_SECURE_NOTHING,
    AMQP_SECURE_CHALLENGE,
    AMQP_SECURE_OUTCOME, /* the server's own proof: the client has logged in, and only has to answer */
};

/* Publishes that share a sync round: publish_burst_detect.c. */
struct amqp_burst {
    struct worker_hook lull;
    bool open;
    bool steady;           /* the last one was long, as long as usual, and slow to arrive */
    uint8_t shorter;       /* bursts in a row that were not as long as usual */
    uint32_t count, usual; /* messages of this burst so far, and of those before */
    uint32_t turns;        /* that brought some of it, or napped for it */
    uint64_t turn_us;      /* the last of them */
};

/* A publisher that waits for memory or disk space: block_publisher.c. */
struct amqp_block {
    struct io_timer retry;
    int err;           /* ERR_NOMEM, ERR_NOSPACE; 0: it does not wait */
    struct backoff backoff;
    uint64_t last_us;  /* when it last had to wait */
    uint64_t held;     /* its part of amqp_front.blocked_bytes */
};

/* Room that is reserved for a large message: body_memory.c. */
struct amqp_room {
    uint64_t bytes;    /* its part of amqp_front.reserved_bytes */
    uint64_t received; /* amqp_session.content_bytes at `progress_us` */
    uint64_t progress_us;
};

struct amqp_session {
    uint32_t magic;
#define AMQP_SESSION_MAGIC 0x414d5153u
    enum amqp_state state : 8;
    uint8_t capabilities;
    bool blocked;      /* connection.blocked was sent */
    bool published;    /* has published: blocked concerns it */
    uint8_t alarms;    /* bit n: it has published to something that enum amqp_alarm n concerns */
    bool parked;       /* input is paused for a wait */
    bool resting;      /* `rest` is under way */
    bool unread;       /* input is paused: the client does not read what it asked for */
    bool tx_waits;     /* a tx.commit waits until its publishes are committed */
    bool broken;       /* the byte stream makes no sense any more: discard it */
    bool visit;        /* of the management API (internal_session.h), which takes frames of any size */
    bool all_rights;   /* an administrator's import (internal_session.h): no rule is asked */
    uint16_t channel_max, heartbeat_s;
    uint32_t frame_max;
    struct amqp_front *front;
    struct amqp_worker *aw;
    struct conn *conn; /* NULL once dead */
    uint64_t conn_id;
    struct login login;
    enum sasl_mechanism mechanism;  /* of the login */
    bool anonymous;                 /* else SASL_MECHANISMS stands for AMQPLAIN */
    enum amqp_secure secure;
    struct slice user, vhost;       /* owned */
    struct buf scoped;              /* owned: as login.scoped, also for internal sessions */
    uint64_t rights_index;          /* of the view by which its consumers were looked at last */
    struct buf client_properties;   /* as connection.start-ok had them; for people */
    uint8_t host[16];               /* the client's address, for rules */
    struct amqp_channel **channels; /* sorted by number; owned */
    uint32_t channel_count, channel_cap;
    struct amqp_channel *last;      /* of the last frame */
    struct amqp_channel *borrowing; /* whose content points into the input buffer */
    uint32_t method;                /* being handled, for close's class-id and method-id */
    struct amqp_batch *batch;       /* gathered, or parked; NULL: nothing */
    struct replication_window replication;
    struct list rounds;             /* amqp_round: confirms under way, oldest first */
    struct amqp_burst burst;
    struct amqp_block block;
    struct amqp_room room;
    struct partition_park park;
    struct mail rest; /* to its own worker */
    struct amqp_wait *wait;
    struct amqp_admission *admission; /* owned: connection_limits.h; NULL: it does not count */
    uint64_t ended_queue;   /* the last auto-delete queue that went with a channel; 0: none */
    uint32_t ending;        /* deletions of exclusive queues that a connection.close waits for */
    struct buf exclusive;   /* u64 ids of exclusive queues declared here; some may be gone */
    uint64_t content_bytes; /* held in assemblies */
    struct io_timer beat;     /* half a heartbeat interval */
    uint64_t last_sent_bytes; /* at its last turn */
    uint64_t taken_bytes, taken_us; /* what the client had taken at the last tick, and since when */
    uint64_t closing_since_us;
    struct amqp_samples *past;       /* owned: of its bytes in and out */
    struct list failing;          /* of the worker, while a failure of it or of a channel is to be carried out */
    struct amqp_failure *failure; /* owned; of the connection */
    struct list remote_full; /* among those of the worker that wait because much waits for other nodes */
};

/* ---- channels ------------------------------------------------------------------------------------------ */

enum amqp_channel_state {
    AMQP_CHANNEL_OPEN,
    AMQP_CHANNEL_CLOSING /* channel.close sent; only close and close-ok count */
};

/* Where deliveries of this channel come from; a handle's `consumer` is its index. Kept until nothing
 * unsettled refers to it. */
struct amqp_source {
    uint64_t queue_id;
    uint32_t partition;
    uint32_t outstanding;           /* unsettled deliveries */
    uint32_t timeout_ms;            /* its consumer's x-consumer-timeout; 0: none */
    uint64_t active_us;             /* when its consumer last subscribed, received or settled */
    struct amqp_consumer *consumer; /* NULL: basic.get, or it was cancelled */
    bool used;
    bool stream;  /* of a stream queue: settling is only credit */
    bool get;     /* of basic.get; kept for the next one */
    bool durable; /* the queue's log is on disk */
    bool dirty;   /* settled something since the last synchronous reply (rule 8) */
    int32_t settled_epoch; /* of this node's leadership when it last logged settlements ... */
    int64_t settled_end;   /* ... up to here in the queue's log; 0: none since the last synchronous reply */
    bool home;    /* an exclusive queue: entered whoever leads its partition (rule 18) */
    uint64_t opened; /* of which opening of the queue its deliveries are (queue_opened): those of a former one are claimed anew. 0: of a remote queue */
    struct amqp_attachment *attachment; /* its queue is led elsewhere; NULL: here */
    void (*end)(struct amqp_channel *ch, uint16_t index); /* with an attachment: gives it back */
};

/* Unsettled deliveries: a ring by tag - base; a tag that is settled before older ones leaves a hole. What
 * stays behind while many go by is moved to a sorted array, so that one forgotten delivery does not make the
 * ring grow for ever. */
struct amqp_unacked {
    struct queue_handle *ring; /* power of two; offset_flags UINT64_MAX: hole */
    uint32_t cap;
    uint64_t base, next; /* tags in [base, next) are in the ring */
    uint32_t live;       /* in the ring */
    struct amqp_old_delivery {
        uint64_t tag;
        struct queue_handle handle;
    } * old;
    uint32_t old_first, old_count, old_cap; /* those in [old_first, old_count) */
    struct amqp_ages *ages;                 /* owned: consumer_timeout.c; NULL: never looked at */
};

enum amqp_content_stage { AMQP_CONTENT_NONE, AMQP_CONTENT_HEADER, AMQP_CONTENT_BODY };

struct amqp_content {
    enum amqp_content_stage stage : 8;
    bool mandatory;
    bool borrowed; /* slices point into the input buffer */
    struct slice exchange, routing_key, properties;
    struct slice body; /* one frame's, when borrowed */
    uint64_t body_size, body_got;
    struct buf held; /* exchange, key, properties, then the body, once the input is gone */
};

#define AMQP_ROUTE_CACHE 32

struct amqp_channel {
    struct amqp_session *session;
    uint64_t serial; /* tells it from a later one of the same number */
    uint16_t number;
    enum amqp_channel_state state : 8;
    bool confirming;
    bool drained;                /* closing: everything was given back */
    uint16_t prefetch;           /* for consumers to come */
    uint16_t prefetch_global;    /* over all consumers; 0: none */
    uint32_t global_outstanding; /* deliveries to consumers that count against it */
    uint64_t published;          /* publishes since confirm.select */
    struct amqp_failure *failure; /* owned; to be carried out */
    struct amqp_content content;
    struct amqp_tx *tx;                /* owned; NULL: not transactional */
    struct amqp_reply_consumer *reply; /* owned; the consumer of direct replies, NULL: none */
    struct amqp_unacked unacked;
    struct amqp_source *sources;
    uint32_t source_cap;
    uint32_t sources_taken; /* while the channel is open, all below this index are used */
    uint32_t dirty_sources;
    struct list consumers; /* with a shared prefetch: whoever got nothing for longest first */
    uint32_t consumer_count;
    struct pmap consumers_by_tag;
    struct amqp_route *routes[AMQP_ROUTE_CACHE]; /* owned */
    struct slice last_queue;                     /* owned: most recently declared */
    uint64_t events[AMQP_EVENTS];
    struct amqp_samples *past; /* owned: of `events` */
};

static inline void amqp_count_event(struct amqp_channel *ch, enum amqp_event event, uint64_t n)
{
    ch->events[event] += n;
    amqp_count(&ch->session->aw->events[event], n);
}

static inline bool amqp_session_takes(const struct amqp_session *s, struct slice properties)
{
    return GM_LIKELY(properties.len + AMQP_HEADER_OVERHEAD <= s->frame_max) || s->visit;
}

/* The properties of a message as this client can take them; valid until the worker's next call. */
static inline struct slice amqp_session_fit(struct amqp_session *s, struct slice properties)
{
    return amqp_session_takes(s, properties) ? properties : amqp_trim_headers(properties, s->frame_max, &s->aw->fitted);
}

struct amqp_consumer {
    struct queue_consumer qc; /* first */
    struct amqp_worker *aw;
    struct amqp_channel *channel; /* NULL: cancelled, waiting for what is under way */
    struct list node;             /* of the channel */
    struct list ready;            /* of the worker */
    struct mail mail;
    struct log_commit commit; /* reservations (rule 8) */
    bool committing, stalled;
    bool warming, read_cold;
    bool revoked;    /* its user may no longer read the queue: it is cancelled when it is next served */
    bool full;       /* paused because the client does not read */
    bool shared_out; /* paused because the channel's shared prefetch is used up */
    bool mailed;     /* atomic: news is in the worker's mailbox */
    uint32_t pins;   /* jobs under way that refer to it */
    uint32_t partition;
    uint16_t source;
    bool home;                      /* of an exclusive queue */
    struct amqp_attachment *remote; /* of a queue led elsewhere: the engine's part is not used */
    struct amqp_stream_consumer *stream; /* owned; of a stream queue: neither */
    struct queue_copy *copy; /* counted: of long messages that come next; NULL: none */
    struct slice tag;  /* owned */
    struct buf prefix; /* the deliver frame up to the delivery tag */
};

/* It waits for the deletion of this queue: that is answered before its consumers hear that they are no more. */
static inline bool amqp_session_deletes(const struct amqp_session *s, uint64_t queue_id)
{
    return s->wait != NULL && s->wait->queue_id == queue_id;
}

/* ---- waiting (session_suspend.c) --------------------------------------------------------------------------------- */

/* Pauses the input until amqp_session_continue. */
void amqp_session_park(struct amqp_session *s);
void amqp_session_unpark(struct worker *w, struct partition_park *park); /* its park's `retry` */
/* Pauses the input until the worker's next turn. */
void amqp_session_rest(struct amqp_session *s);
/* Something that was waited for is there: finishes the batch and what is being closed, then handles the
 * waiting frame again. For whatever layer waited; session.c does it. */
static inline void amqp_session_continue(struct amqp_session *s)
{
    s->front->go_on(s);
}
void amqp_session_resume(struct amqp_session *s);
struct amqp_wait *amqp_session_wait(struct amqp_session *s); /* made on demand */
/* Messages that are not in the page cache, or long, are read on a background thread; then `done` runs on this worker and
 * takes the copy of long ones (NULL: there is none). */
void amqp_warm(const struct amqp_front *f, struct worker *reply_to, const struct log_span *span,
               void (*done)(void *arg, struct queue_copy *copy), void *arg);
int amqp_session_await_disk(struct amqp_session *s, const struct log_span *span); /* so for a handler: AMQP_AGAIN, then wait->read_cold is set */
void amqp_session_wait_drop(struct amqp_session *s);
/* Sends the wait's command to the topology; the handler returns AMQP_AGAIN and finds wait->answered. */
int amqp_propose(struct amqp_session *s);
/* Enters a partition with the session's park. ERR_PARKED: the session was parked. */
int amqp_session_enter(struct amqp_session *s, uint32_t partition, struct partition_guard *g);
/* The same whoever leads it: for an exclusive queue of this node, and to take out what this session left there. */
int amqp_session_enter_upkeep(struct amqp_session *s, uint32_t partition, struct partition_guard *g);
/* Unlocks and parks until queue_table_options.opened is called. Returns ERR_PARKED. */
int amqp_session_await_queue(struct amqp_session *s, struct partition_guard *g);
/* Under the partition's lock. Starts opening the queue in the background, and with `to_publish` creating its log.
 * ERR_AGAIN: wait for queue_table_options.opened. 0: amqp_queue_open returns it or its error without file I/O. */
int amqp_queue_prepare(const struct topology *v, struct queue_table *t, uint64_t queue_id, bool to_publish, int64_t now_ms);
/* Entered: whether a method must wait with amqp_session_await_queue, because the queue is being opened or deleted. */
bool amqp_session_must_await(struct amqp_session *s, struct queue_table *t, uint64_t queue_id, bool to_publish);
/* For this queue, which is open then unless it cannot be, and all who held something of it have told. */
int amqp_session_enter_queue(struct amqp_session *s, const struct topo_queue *q, struct partition_guard *g);
const struct topology *amqp_session_view(const struct amqp_session *s);

/* Enters, `upkeep` whoever leads. 0; ERR_PARKED: who waits is to be added to *ret; or why not. */
int amqp_parks_enter(struct amqp_parks *k, uint32_t partition, bool upkeep, struct partition_guard *g,
                     struct amqp_parked **ret);
struct amqp_parked *amqp_parks_find(const struct amqp_parks *k, uint32_t partition, uint64_t queue_id); /* or NULL */
struct amqp_parked *amqp_parks_add(struct amqp_parks *k, uint32_t partition, uint64_t queue_id);
void amqp_parked_unlist(struct amqp_parked *p); /* amqp_parks_find no longer finds it */
void amqp_parked_free(struct amqp_parked *p); /* nobody waits there any more */

/* ---- exceptions (exceptions.c) ------------------------------------------------------------------------------- */

/* Raises an exception of the connection: it is closed, and everything but the answer to that ignored. Returns 0. */
int amqp_connection_fail(struct amqp_session *s, unsigned code, const char *fmt, ...)
    __attribute__((cold, format(printf, 3, 4)));
/* Raises an exception: the channel's or, when the code says so, the connection's. Returns 0, for handlers to
 * return. */
int amqp_fail(struct amqp_channel *ch, unsigned code, const char *fmt, ...)
    __attribute__((cold, format(printf, 3, 4)));

/* ---- channels, names, permissions ---------------------------------------------------------------------- */

struct amqp_channel *amqp_channel_seek(struct amqp_session *s, uint16_t number);
static inline struct amqp_channel *amqp_channel_find(struct amqp_session *s, uint16_t number) /* NULL: none */
{
    return GM_LIKELY(s->last != NULL && s->last->number == number) ? s->last : amqp_channel_seek(s, number);
}
struct amqp_channel *amqp_channel_new(struct amqp_session *s, uint16_t number);
void amqp_channel_unlink(struct amqp_channel *ch); /* from its session */

/* Unacked deliveries (unacked.c). */
uint64_t amqp_unacked_push(struct amqp_unacked *u, const struct queue_handle *h); /* returns the tag */
uint64_t amqp_unacked_skip(struct amqp_unacked *u); /* a tag that needs no settling */
/* Takes one tag out; false: unknown. */
bool amqp_unacked_take(struct amqp_unacked *u, uint64_t tag, struct queue_handle *ret);
/* Takes out everything up to and including `tag` (UINT64_MAX: everything), oldest first, one call at a time;
 * false: no more. */
bool amqp_unacked_pop(struct amqp_unacked *u, uint64_t tag, uint64_t *ret_tag, struct queue_handle *ret);
/* The same for up to `max` that follow each other and came from one source. Returns how many; it may leave some. */
uint32_t amqp_unacked_pop_run(struct amqp_unacked *u, uint64_t tag, uint16_t source, struct queue_handle *ret, uint32_t max);
bool amqp_unacked_known(const struct amqp_unacked *u, uint64_t tag);
uint32_t amqp_unacked_count(const struct amqp_unacked *u);
const struct queue_handle *amqp_unacked_oldest(const struct amqp_unacked *u, uint64_t *ret_tag); /* NULL: none */
void amqp_unacked_fini(struct amqp_unacked *u);
/* The consumer timeout (consumer_timeout.c); once a second. */
void amqp_end_overdue_channels(struct amqp_session *s, uint64_t now_us);

/* Puts back what was taken. */
void amqp_unacked_restore(struct amqp_unacked *u, uint64_t tag, const struct queue_handle *h);

/* Opens the queue if it is not; NULL with the error, ERR_NOT_FOUND when the topology does not know it. Under the
 * partition's lock. */
struct queue *amqp_queue_open(const struct amqp_front *f, struct worker *w, struct queue_table *t, uint64_t queue_id,
                              int *ret_err);
static inline struct queue *amqp_queue_enter(struct amqp_session *s, struct queue_table *t, uint64_t queue_id,
                                             int *ret_err)
{
    return amqp_queue_open(s->front, s->aw->worker, t, queue_id, ret_err);
}

/* Names and permissions (access.c). */
enum amqp_permission { AMQP_CONFIGURE, AMQP_WRITE, AMQP_READ };
enum amqp_kind { AMQP_QUEUE, AMQP_EXCHANGE };
/* "queue 'x' in vhost '/'" into text, cut to size. */
#define AMQP_RS_MAX 600
#define AMQP_NAME_MAX 64
const char *amqp_rs(char text[AMQP_RS_MAX], enum amqp_kind kind, struct slice name, struct slice vhost);
/* True, or the channel was failed with 403. */
bool amqp_permitted(struct amqp_channel *ch, enum amqp_permission p, enum amqp_kind kind, struct slice name);
/* The same where any permission will do. */
bool amqp_any_permitted(struct amqp_channel *ch, enum amqp_kind kind, struct slice name);
/* The same for a routing key, and those of CC and BCC in `headers`; only topic exchanges ask. */
bool amqp_topic_permitted(struct amqp_channel *ch, enum amqp_permission p, struct slice exchange,
                          struct slice routing_key, struct slice headers);
/* The same for the key that a queue's dead letters get; their exchange may be declared later. */
bool amqp_letter_key_permitted(struct amqp_channel *ch, struct slice exchange, struct slice routing_key);
/* The same for Kafka's operation (MAY_*) on the topic of a stream queue. */
bool amqp_stream_permitted(struct amqp_channel *ch, uint32_t operation, const struct topo_queue *queue);
bool amqp_streams_permitted(struct amqp_channel *ch, const struct amqp_route *route); /* to write to all of its */
/* Cancels the consumers whose user may no longer read their queue. Call at least once a second. */
void amqp_end_denied_consumers(struct amqp_session *s);
bool amqp_letters_permitted(struct amqp_worker *aw, const struct topo_queue *target); /* into a stream */
bool amqp_may_enter(struct amqp_session *s, struct slice vhost);

#endif
