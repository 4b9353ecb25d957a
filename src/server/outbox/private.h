/* An outbox payload for a queue is a message (queue/message.h) with a relative expiration. A payload
 * for a topic is:
 *
 *   u8 flags (1: key, 2: value) | lslice key | lslice value | be32 header count | record headers */
#ifndef GM_SERVER_OUTBOX_PRIVATE_H
#define GM_SERVER_OUTBOX_PRIVATE_H

#include "cluster/topology/stream_queue_topic_names.h"
#include "protocols/amqp/deadletter/letters.h"
#include "protocols/amqp/streams/stream_leader_call.h"
#include "protocols/amqp/streams/stream_message_convert.h"
#include "server/outbox/outbox.h"

struct relays {
    struct amqp_front *front; /* borrowed */
    struct amqp_arrivals arrivals;
    struct outbox_host outbox;
    uint64_t *terms;    /* owned, atomic: how often this node has become each partition's leader */
    struct relay *each; /* owned: one per client worker */
    unsigned count;
};

/* ---- validate_and_route.c: any thread ---- */

int relays_draft_record(void *relays, const struct topology *v, const struct outbox_record *r,
                        struct outbox_draft *d);
int relays_draft_message(void *relays, const struct topology *v, const struct outbox_message *m,
                         struct outbox_draft *d);

struct outbox_payload {
    struct slice key, value, headers; /* the arguments of stream_record_add_nullable */
};
bool outbox_payload_read(struct slice bytes, struct outbox_payload *ret);

/* ---- topic_append.c ---- */

/* Both build the call's request, and return the offset after its last message, or 0 if it is empty. */
int64_t topic_append_dead_letters(struct stream_call *c, struct amqp_worker *aw,
                                  const struct topo_queue *target, uint64_t source, struct slice letters);
int64_t topic_append_intents(struct stream_call *c, struct amqp_worker *aw, const struct topo_topic *t,
                             uint32_t index, uint64_t source, struct slice intents);

#endif
