/* Routing: from (exchange, routing key, headers) to queues, over the topology's immutable view.
 *
 * What an exchange and a routing key lead to is remembered per channel with the topology's index, so that a
 * publish costs one comparison; a route that depends on a message's headers (headers exchanges, CC and BCC)
 * or on chance is computed each time. */
#ifndef GM_AMQP_ROUTE_H
#define GM_AMQP_ROUTE_H

#include "cluster/topology/topology.h"
#include "protocols/amqp/codec.h"

/* Keys, headers, bindings and exchanges multiply, so their work is counted in steps of a few nanoseconds. */
#define AMQP_ROUTE_STEPS_MAX 10000000 /* for one message of a client */
#define AMQP_TURN_STEPS 1000000       /* a caller with many messages lets others run after these */

extern _Thread_local uint64_t amqp_route_steps; /* all that this thread has taken */

struct amqp_target {
    uint64_t queue_id;
    uint32_t partition;
    uint32_t home; /* the node of an exclusive queue; 0: none */
    bool durable;
    bool stream;
    bool replicated_transient;
    uint64_t filter; /* the x-message-deduplication exchange on the way to it; 0: none */
};

static inline struct amqp_target amqp_target_of(const struct topo_queue *q, uint64_t filter)
{
    return (struct amqp_target){q->id, q->partition, q->exclusive ? q->owner_node : 0, topo_queue_is_on_disk(q), q->stream, q->replicated_transient, filter};
}

struct amqp_route {
    uint64_t index;                     /* of the topology it was made from */
    uint64_t exchange_id;
    struct slice exchange, routing_key; /* owned by the route */
    bool by_headers;                    /* looked at the headers, or by chance: good for one message only */
    bool any_key;                       /* fanout exchanges alone: good for every routing key */
    bool by_chance;                     /* the same message may go elsewhere next time */
    bool traced;                        /* the firehose of its virtual host is on */
    bool unroutable;                    /* to no queue but the history of an exchange */
    bool too_costly;                    /* it ran out of steps: unroutable, and without targets */
    bool replicated_transient;          /* some target is; confirms then wait for the commit in either delivery mode */
    bool to_quorum_queue;               /* some target is one; as in RabbitMQ, every message then counts as persistent */
    uint32_t count;
    struct amqp_target *targets;
};

/* Charges the copies of one message, also on a cached route. They are gathered before a batch runs, so a turn
 * gathers at most 32,000 operations or 8 MB of further copies, and those of one more message. */
static inline void amqp_route_charge_copies(const struct amqp_route *r, size_t message_bytes)
{
    enum { TARGET_STEPS = 32, BYTES_A_STEP = 8 };

    if (r->count != 0)
        amqp_route_steps += (uint64_t)r->count * TARGET_STEPS + (uint64_t)(r->count - 1) * (message_bytes / BYTES_A_STEP);
}

/* A message, as far as routing looks at it; all borrowed. */
struct amqp_routed {
    struct slice vhost, exchange, routing_key;
    const struct amqp_properties *properties;
    uint32_t node; /* where it is published */
    bool inside;   /* the server's own: it may enter an internal exchange */
    bool is_event; /* a topology event: nothing else enters the exchange of those */
};

/* 0; ERR_NOT_FOUND: no such exchange; ERR_ACCESS: the exchange is internal. CC and BCC in the headers count.
 * *ret is freed with amqp_route_free. */
int amqp_route_message(const struct topology *v, const struct amqp_routed *m, struct amqp_route **ret);
void amqp_route_free(struct amqp_route *r);
/* ERR_WRONG_TYPE when CC or BCC is no array, or has a string too long for a routing key: *ret_name says
 * which, *ret_type what it is. Elements that are no strings route nothing, as in RabbitMQ. */
int amqp_route_check_cc(struct slice headers, const char **ret_name, const char **ret_type);
/* Whether a headers binding's arguments match a message's headers. Pure. */
bool amqp_headers_match(struct slice binding_args, struct slice headers);
/* False: *ret is the offending x-match value. */
bool amqp_headers_args_check(struct slice binding_args, struct amqp_value *ret);

#endif
