/* Messages that were read from a queue, as they go from one AMQP server to another. Calls that return
 * false have failed the link. One thread. */
#ifndef GM_CTL_MIGRATE_RABBITMQ_MESSAGE_BATCH_H
#define GM_CTL_MIGRATE_RABBITMQ_MESSAGE_BATCH_H

#include "ctl/client/amqp.h"

/* The header by which GoMsg drops a repeat, and the beginning of the values that a move gives it. */
#define MESSAGE_BATCH_ID_HEADER "x-deduplication-header"
#define MESSAGE_BATCH_ID_PREFIX "gomsg-move-"

/* An id is the prefix and these three in hexadecimal. */
struct message_batch_id {
    uint64_t way;  /* the peer, and the direction */
    uint64_t mark; /* of the journal's page */
    uint64_t serial;
};

struct message_batch {
    struct buf key, exchange, body;
    struct buf properties; /* without the headers that a delivery or an earlier move added */
    uint64_t tag;
    uint64_t hash;              /* of key, properties and body */
    int64_t offset;             /* in a stream; else -1 */
    struct message_batch_id id; /* of an earlier move; else zeros */
    bool redelivered;
    bool own_id; /* the application uses the header itself */
    bool copies; /* its headers name more routing keys */
    bool task;   /* of Celery, which sends a retry where the delivery came from; the key is not in its hash */
    bool partitioned; /* of a topic with several partitions */
};

struct message_batches {       /* zero-initialised */
    struct message_batch *all; /* owned array */
    size_t n, cap, dropped;
    uint64_t bytes;
    bool ended;        /* the consumer, since nothing came for the time of the wish */
    uint64_t last_tag; /* also of those that a stream sent beyond the wish, which were dropped */
};

struct message_batches_wish {
    struct slice queue;
    size_t most;
    int quiet_ms; /* a consumer ends when nothing comes for so long; of a stream also that long after the first */
    int64_t offset; /* where to read a stream; else -1 */
    bool by_get;    /* without a consumer, whose end would delete an auto-delete queue */
};

/* Reads messages into the empty *p. They stay unacknowledged, and no consumer is left. */
bool message_batches_take(struct message_batches *p, struct amqp_link *l,
                          const struct message_batches_wish *wish);
void message_batches_fini(struct message_batches *p); /* it is empty and valid again */

/* Appends a mandatory publish to l's output. Without `id` the message has none but its own. */
void message_batch_put(const struct message_batch *m, struct amqp_link *l, const char *exchange,
                       struct slice key, const struct message_batch_id *id);

#endif
