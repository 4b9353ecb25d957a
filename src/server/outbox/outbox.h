/* The host of the partitions' outboxes (partition/outbox.h). It lives here because routing and the relays
 * of dead letters do; it serves whether or not AMQP has a listener.
 *
 *   outbox_draft   from a message or a record to the lanes and payloads of its targets
 *   relay        carries the lanes, as it does those of queues
 *
 * A payload for a queue is a message (queue/message.h) whose expiration is relative. One for a topic is
 *
 *   u8 1 has a key, 2 has a value | lslice key | lslice value | be32 count of headers | the headers as in a record
 *
 * Any thread. */
#ifndef GM_AMQP_OUTBOX_H
#define GM_AMQP_OUTBOX_H

#include "partition/outbox.h"

struct amqp_front;

/* The longest record batch of a topic that sets none. */
void amqp_outbox_set_record_max(struct amqp_front *f, uint64_t bytes);
/* The front becomes the host; before the partitions are recovered. */
void amqp_outbox_open(struct amqp_front *f);
/* They are recovered: what their outboxes hold is carried on. */
void amqp_outbox_start(struct amqp_front *f);

/* ---- within the front ---- */

/* Those of struct outbox_host, whose `arg` is the front. */
int amqp_outbox_draft_record(void *front, const struct topology *v, const struct outbox_record *r,
                             struct outbox_draft *d);
int amqp_outbox_draft_message(void *front, const struct topology *v, const struct outbox_message *m,
                              struct outbox_draft *d);

struct amqp_outbox_payload {
    struct slice key, value, headers; /* as stream_record_add_nullable takes them */
};
bool amqp_outbox_payload_read(struct slice bytes, struct amqp_outbox_payload *ret);

#endif
