/* A running shovel or federation link. Its thread repeats these steps until it is stopped:
 *
 *   1. Connect the destination, then the source, and declare what they need.
 *   2. Publish each delivery, and acknowledge it when the destination has confirmed it.
 *   3. After a failure, wait for reconnect-delay.
 *
 * A function that returns false has stored the reason in the wire of the end that it used. */
#ifndef GM_SERVER_SHOVEL_TASK_H
#define GM_SERVER_SHOVEL_TASK_H

#include "base/backoff.h"
#include "base/list.h"
#include "base/mutex.h"
#include "protocols/amqp/client/link.h"
#include "server/shovel/plan.h"
#include "server/shovel/settings.h"
#include "server/shovel/uri.h"

enum shovel_stop { SHOVEL_CONTINUE, SHOVEL_STOP, SHOVEL_STOP_AND_CLEAN_UP };

struct shovel_end {
    struct amqp_link link;
    struct shovel_uri uri;
    size_t attempts;       /* selects the next URI */
    uint64_t heartbeat_us; /* when the next one is due */
    bool ready;
};

/* A delivery, which the task's kind turns into a publish. Slices are borrowed. */
struct shovel_message {
    struct slice exchange, routing_key;
    struct amqp_properties properties;
    struct buf headers; /* owned; holds properties.headers after an edit */
    bool redelivered, mandatory;
};

/* The messages that the source has delivered and the destination has not confirmed. */
struct shovel_window {
    struct list unsent, sent, rejected;
    size_t count, bytes;
    uint64_t sequence; /* of the last publish on this connection */
    uint64_t resend_us;
    struct backoff retry;
    size_t singly; /* this many are published one at a time */

    /* Confirmed messages that the stored count does not include yet. */
    struct buf unsaved_acks;
    size_t unsaved;
    uint64_t save_us;
};

struct shovel_task {
    /* Immutable. */
    struct server *server;
    const struct shovel_behavior *behavior;
    struct shovel_spec spec;
    struct shovel_owner owner;
    struct buf owner_bytes;

    /* The manager's. */
    struct list node;
    pthread_t thread;

    /* Atomic. */
    enum shovel_stop stop;
    bool ended;

    struct mutex lock;
    struct shovel_status {
        bool running, blocked;
        char error[400]; /* empty: none */
        int64_t changed_ms, forwarded, pending, remaining;
        size_t source_uri, destination_uri;
    } status GUARDED_BY(lock);

    /* The task's thread. */
    struct shovel_end source, destination, *failed;
    struct shovel_window window;
    struct buf queue, consumer_arguments; /* at the source */
    enum { SHOVEL_NOT_CONSUMING, SHOVEL_CONSUMING, SHOVEL_CANCELLING } consumer;
    bool paused, connecting;
    struct { /* a move reads with basic.get, so that it does not trigger the source's auto-delete */
        bool active, refused;
        unsigned outstanding;
        uint64_t next_us; /* after basic.get-empty; 0: the last one found a message */
    } gets;
    uint16_t prefetch;
    int64_t forwarded, remaining; /* remaining -1: no limit */
    uint64_t rights_index, give_up_us, delivered_us;
    struct { /* for exchange links */
        char cluster_name[URI_PART_SIZE];
        json_t *bindings; /* owned; those made upstream */
        uint64_t index, next_us;
    } exchange;
};

struct shovel_behavior {
    bool (*prepare_destination)(struct shovel_task *t); /* may be NULL */
    bool (*prepare_source)(struct shovel_task *t);      /* sets `queue` and `consumer_arguments` */
    bool (*convert)(struct shovel_task *t, struct shovel_message *m); /* false: drop it */
    void (*poll)(struct shovel_task *t);                              /* may be NULL */
    void (*clean_up)(struct shovel_task *t);                          /* may be NULL */
};
extern const struct shovel_behavior dynamic_shovel, federated_exchange, federated_queue;

/* ---- task.c ---- */

/* For the manager. Takes the members of `spec`. NULL: no thread could be started. */
struct shovel_task *shovel_task_start(struct server *s, struct shovel_spec *spec);
void shovel_task_free(struct shovel_task *t); /* waits for its thread */
/* Any thread. */
void shovel_task_stop(struct shovel_task *t, enum shovel_stop how);
bool shovel_task_is_stopping(const struct shovel_task *t);
json_t *shovel_task_report(struct shovel_task *t);

/* Whether it is a shovel that takes a limited number of messages from a queue. Such a task must not cause a
 * deletion at either end. */
bool shovel_is_move(const struct shovel_task *t);

/* Returns `ok`, and records which end has failed. */
static inline bool shovel_check(struct shovel_task *t, struct shovel_end *e, bool ok)
{
    if (!ok)
        t->failed = e;
    return ok;
}

/* ---- connect.c ---- */

/* `uris` NULL: the task's own vhost. */
bool shovel_connect(struct shovel_task *t, struct shovel_end *e, const json_t *uris);
bool shovel_is_still_allowed(struct shovel_task *t);
void shovel_send_heartbeat(struct shovel_end *e);
/* These declare an object only if it is missing, so an existing one may have other arguments. */
bool shovel_ensure_queue(struct amqp_link *l, struct amqp_queue_declare queue, uint32_t *ret_messages);
bool shovel_ensure_exchange(struct amqp_link *l, struct amqp_exchange_declare exchange);
/* Deletes the task's queue at the source, on a connection without deliveries. */
void shovel_delete_queue(struct shovel_task *t, bool if_empty);

/* ---- countdown.c ---- */

/* Sets `remaining` to the stored count, or to `limit` at the first start. */
bool shovel_countdown_claim(struct shovel_task *t, int64_t limit);
void shovel_countdown_add(struct shovel_task *t, uint64_t delivery_tag); /* a confirmed message */
/* Stores the count if that is due, and then acknowledges the added messages. */
bool shovel_countdown_save(struct shovel_task *t, bool at_once);
void shovel_countdown_finish(struct shovel_task *t); /* deletes the parameter */

/* ---- transfer.c ---- */

/* Waits at most WIRE_TICK_MS for input, and handles it. A stopping task only handles confirms. */
bool shovel_transfer(struct shovel_task *t);
void shovel_window_init(struct shovel_window *w);
void shovel_window_rewind(struct shovel_window *w); /* for a new destination connection */
void shovel_window_clear(struct shovel_window *w);

#endif
