/* AMQP transactions (class tx): the publishes and acks that a channel buffers until tx.commit. */
#ifndef GM_AMQP_TX_H
#define GM_AMQP_TX_H

#include "protocols/amqp/session.h"

struct tx_settle {
    uint64_t tag;
    struct queue_handle handle;
    enum queue_settle how;
};

struct amqp_tx {
    struct amqp_content *publishes; /* each owns its bytes */
    uint32_t publish_count, publish_cap;
    struct tx_settle *settles;
    uint32_t settle_count, settle_cap;
    enum { TX_OPEN, TX_PUBLISHING, TX_PUBLISHED } stage; /* of a commit */
    int err;                                             /* of its publishes */
    uint64_t local_copies; /* of a commit's messages, for queues that are led here */
    uint64_t whole;        /* id of the only queue involved, if local; otherwise 0 */
};

int amqp_tx_publish(struct amqp_channel *ch); /* buffers the completed message */
int amqp_tx_settle(struct amqp_channel *ch, enum queue_settle how, uint64_t tag,
                   const struct queue_handle *h);
/* The i-th delivery that the channel's transaction settles; NULL: no more, or there is none. */
const struct queue_handle *amqp_tx_settled(const struct amqp_channel *ch, uint32_t i);
/* Reports whether a commit's publishes reached ack level quorum (err 0), or some did not and may never. */
void amqp_tx_published(struct amqp_channel *ch, int err);
void amqp_tx_settlements_done(struct amqp_channel *ch); /* they were in the batch of the publishes */
void amqp_tx_rollback(struct amqp_channel *ch);         /* safe without a transaction */
void amqp_tx_free(struct amqp_channel *ch);
void amqp_tx_drop_publishes(struct amqp_channel *ch);

#endif
