/* Reads a batch of messages from a queue and republishes them to another AMQP server. After a call returns
 * false, the connection is unusable. Single-threaded. */
#ifndef GM_CTL_MIGRATE_RABBITMQ_MESSAGE_BATCH_H
#define GM_CTL_MIGRATE_RABBITMQ_MESSAGE_BATCH_H

#include "ctl/client/amqp.h"

/* GoMsg's deduplication header, and the prefix of the values that a migration puts in it. */
#define MOVED_ID_HEADER "x-deduplication-header"
#define MOVED_ID_PREFIX "gomsg-move-"

/* A deduplication id is the prefix followed by these three fields in hexadecimal. */
struct moved_message_id {
    uint64_t route; /* identifies the peer and the direction */
    uint64_t mark;  /* of the journal's page */
    uint64_t serial;
};

struct moved_message {
    struct buf key, exchange, body;
    struct buf properties; /* without headers added by delivery or an earlier migration */
    uint64_t tag;
    uint64_t hash;              /* of key, properties and body */
    int64_t offset;             /* in a stream; else -1 */
    struct moved_message_id id; /* from an earlier migration; else zeros */
    bool redelivered;
    bool own_id;      /* the application uses the header itself */
    bool has_cc;      /* has a CC or BCC header */
    bool task;        /* a Celery task, whose retries reuse the delivery's route; the hash omits the key */
    bool partitioned; /* of a topic with several partitions */
};

struct moved_batch {           /* zero-initialised */
    struct moved_message *all; /* owned array */
    size_t n, cap, dropped;
    uint64_t bytes;
    bool ended;        /* the consumer received nothing for quiet_ms */
    uint64_t last_tag; /* includes surplus stream messages that were dropped */
};

struct moved_batch_request {
    struct slice queue;
    size_t max;
    int quiet_ms;   /* idle timeout; for a stream, also the time limit after the first message */
    int64_t offset; /* where to read a stream; else -1 */
    bool by_get;    /* use basic.get: cancelling a consumer would delete an auto-delete queue */
};

/* Reads messages into the empty *p. They stay unacknowledged, and no consumer is left. */
bool moved_batch_read(struct moved_batch *p, struct amqp_link *l, const struct moved_batch_request *wish);
void moved_batch_fini(struct moved_batch *p); /* leaves it empty and reusable */

bool moved_headers_are_task(struct slice headers); /* see moved_message.task */

/* Appends a mandatory publish to l's output. If `id` is NULL, no deduplication id is added. */
void moved_message_put(const struct moved_message *m, struct amqp_link *l, const char *exchange,
                       struct slice key, const struct moved_message_id *id);

#endif
