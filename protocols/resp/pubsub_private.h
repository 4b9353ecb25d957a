/* What pubsub.c, pubsub_delivery.c and pubsub_backlog.c share. */
#ifndef GM_RESP_PUBSUB_PRIVATE_H
#define GM_RESP_PUBSUB_PRIVATE_H

#include "protocols/resp/pattern_index.h"
#include "protocols/resp/pubsub.h"

enum { PUBSUB_STRIPES = 64, LOST_CHANNEL_BITS = 4096, LOST_PREFIX_MAX = 64 };

struct channel_stripe {
    struct mutex mu;
    struct strmap channels;
} __attribute__((aligned(64)));

/* The messages that some worker has not delivered yet. All members are atomic. */
struct backlog {
    uint64_t bytes;
    uint64_t weight;          /* the bytes, and an amount for each known receiver */
    uint64_t paused_until_us; /* another node has asked this one to delay PUBLISH */
    uint64_t asked_us;        /* when this node last asked the others */
};

struct pubsub {
    unsigned workers;
    struct channel_stripe stripes[PUBSUB_STRIPES], shards[PUBSUB_STRIPES];
    struct channel_stripe patterns;
    struct pattern_index pattern_index;                               /* under patterns.mu */
    uint64_t pattern_count, channel_count, shard_count, client_count; /* atomic */
    struct backlog backlog __attribute__((aligned(64)));
};

/* A channel or pattern of one worker. The name follows. */
struct topic {
    struct strnode node;
    struct list subscriptions; /* oldest first */
    enum pubsub_kind kind;
    struct pattern_entry pattern[]; /* one, for a pattern */
};

/* Its key follows: 8 bytes of connection id, 1 of kind, the name. */
struct subscription {
    struct strnode node;
    struct list peers;             /* in its topic; once ended, in round.ended */
    struct list mine;              /* in its session */
    struct topic *topic;           /* borrowed; NULL once it has ended */
    struct subscriber *subscriber; /* shared by the session's subscriptions; the last one frees it */
    uint64_t first_message;        /* inbox.count when it began */
};

struct subscriber {
    struct session *s;   /* borrowed */
    struct list waiting; /* in round.subscribers while it has matches */
    uint32_t first_match, last_match;
};

/* A published message, one for all workers and connections. */
struct message {
    uint32_t refs;        /* atomic: one for all deliveries, and one for each connection that refers to it */
    uint32_t undelivered; /* atomic: workers, and the publisher while it posts */
    struct resp_front *front;
    enum pubsub_kind kind; /* PUBSUB_CHANNEL (patterns too) or PUBSUB_SHARD */
    struct pubsub_event event;
    struct slice encoded; /* channel and payload as bulk strings, behind `deliveries` */
    struct slice channel, payload;
    uint64_t bytes, weight;      /* its share of the backlog */
    struct pending_reply *reply; /* owned; NULL unless PUBLISH waits for the number of receivers */
    struct delivery {
        struct delivery *next;
        struct message *message;
        bool to_channel, to_patterns;
    } deliveries[]; /* one for each worker */
};

struct pending_reply {
    struct mail mail;
    struct resp_worker *w;
    uint64_t conn_id;
    uint64_t receivers; /* atomic */
};

/* A queue; `end` is valid unless it is empty. */
struct deliveries {
    struct delivery *first, **end;
};

/* Whose messages were dropped because the backlog was full. */
struct losses {
    bool any, patterns;
    uint8_t prefix_len,
        prefix[LOST_PREFIX_MAX]; /* common to the channels that were not matched with patterns */
    uint64_t channels[LOST_CHANNEL_BITS / 64]; /* by the hash of the name */
};

/* Any thread, under `mu`. */
struct inbox {
    struct mutex mu;
    struct deliveries queue;
    uint64_t count; /* of all messages so far */
    struct losses losses;
    bool posted;
    struct mail mail;
};

/* See pubsub_delivery.c. */
struct round {
    struct deliveries taken;   /* from the inbox; the first one is being matched */
    struct deliveries matched; /* released when the round ends */
    uint64_t number;           /* of that first message */
    enum { MATCH_BEGIN, MATCH_CHANNEL, MATCH_PATTERNS } phase;
    struct pattern_search search;
    struct subscription *next; /* the next receiver within a matching topic, or NULL */
    struct match *matches;     /* owned */
    uint32_t match_count, match_cap;
    unsigned matching_turns;
    bool is_writing;
    struct list subscribers; /* that have matches */
    struct list ended;       /* owned: subscriptions that matches may refer to */
};

struct pubsub_worker {
    struct resp_worker *w;
    struct strmap topics[PUBSUB_KINDS];
    struct strmap sentinel_topics[PUBSUB_KINDS]; /* of Sentinel ports; publishing never searches them */
    struct strmap subscriptions;
    struct pattern_index pattern_index;
    bool has_patterns; /* atomic */
    struct inbox inbox;
    struct round round;
    struct buf scratch;
    uint64_t turn_us;       /* the loop iteration that ... */
    int64_t counting_steps; /* ... has this many steps left to count the receivers of PUBLISH */
    uint64_t *throttled;    /* owned: ids of connections whose input is paused */
    uint32_t throttled_count, throttled_cap;
    uint64_t throttled_us;
    struct io_timer throttle_timer;
};

/* ---- pubsub_delivery.c ---- */

void pubsub_delivery_init(struct pubsub_worker *pw);
void pubsub_delivery_fini(struct pubsub_worker *pw);
/* The caller sets to_channel and to_patterns of the deliveries. Any thread, as are the next two. */
struct message *pubsub_message_new(struct resp_front *f, enum pubsub_kind kind, struct slice channel,
                                   struct slice payload);
/* Queues the message for those workers. `receivers` is their number, as far as it is known. */
void pubsub_message_post(struct message *m, uint64_t receivers);
void pubsub_message_release(struct message *m); /* the publisher's last call */
uint64_t pubsub_delivery_next_number(struct pubsub_worker *pw);
/* Takes a subscription that ends out of its topic, and frees it now or when the round ends. */
void pubsub_delivery_retire(struct pubsub_worker *pw, struct subscription *sub);
/* Writes what precedes the channel in a message. */
void pubsub_delivery_write_head(struct reply *r, const struct topic *t);

/* ---- pubsub_backlog.c ---- */

void pubsub_backlog_worker_init(struct pubsub_worker *pw);
/* Returns false if the backlog is full. Pauses the client whose command runs on this thread if it is long. */
bool pubsub_backlog_add(struct message *m, uint64_t receivers);
void pubsub_backlog_remove(const struct message *m);
/* If the backlog is long, asks the other nodes to delay PUBLISH. On a worker or data thread. */
void pubsub_backlog_warn_nodes(struct resp_front *f);
void pubsub_backlog_heed_warning(struct resp_front *f);

/* The first byte of that request between nodes; in other messages it is an enum pubsub_kind. */
enum { PUBSUB_CAST_PAUSE = 128 };

#endif
