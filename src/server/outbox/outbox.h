/* Relays deliver outbox messages (partition/outbox.h) and dead-lettered or delayed messages
 * (queue/dead_letters.h) to queues and topics. They use the AMQP front end for routing, whether or
 * not it has a listener. Call these functions on the main thread unless noted. */
#ifndef GM_SERVER_OUTBOX_H
#define GM_SERVER_OUTBOX_H

#include "partition/outbox.h"

struct amqp_front;

/* Before partition recovery and bus_start. Borrows the front end until relays_free. */
struct relays *relays_new(struct amqp_front *f);
void relays_start(struct relays *all); /* after recovery: resumes delivery from the outboxes */
void relays_stop(struct relays *all);  /* before the bus closes and the workers stop; accepts NULL */
void relays_free(struct relays *all);  /* after the workers have stopped; accepts NULL */
/* Implements queue_table_options.letters. Any thread. */
void relays_wake_queue(struct relays *all, uint32_t partition, uint64_t queue_id, uint64_t opened,
                       bool exclusive);

#endif
