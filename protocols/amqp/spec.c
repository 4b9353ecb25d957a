/* What a queue's arguments mean to the engine. */
#include "protocols/amqp/amqp.h"
#include "protocols/amqp/plugins.h"
#include "protocols/amqp/table.h"
#include "queue/queue.h"

static int64_t integer_arg(struct slice args, const char *name)
{
    struct amqp_value v;

    return amqp_table_find(args, name, &v) && amqp_value_is_integer(&v) ? v.i : -1;
}

void amqp_queue_spec(const struct topo_queue *q, struct queue_spec *ret)
{
    struct amqp_value v;
    int64_t priority = integer_arg(q->args, "x-max-priority");

    queue_spec_init(ret, q->id);
    ret->durable = q->durable;
    ret->exclusive = q->exclusive;
    ret->auto_delete = q->auto_delete;
    ret->single_active = amqp_table_find(q->args, "x-single-active-consumer", &v) && v.type == 't' && v.i;
    ret->yields = amqp_table_find(q->args, "x-queue-type", &v) && v.type == 'S' && slice_eq(v.bytes, SLICE_LIT("quorum"));
    ret->max_priority = priority > 0 && priority <= 255 ? (uint8_t)priority : 0;
    ret->overflow = amqp_table_find(q->args, "x-overflow", &v) && v.type == 'S' &&
                            slice_eq(v.bytes, SLICE_LIT("reject-publish"))
                        ? QUEUE_REJECT_PUBLISH
                        : QUEUE_DROP_HEAD;
    ret->message_ttl_ms = integer_arg(q->args, "x-message-ttl");
    ret->expires_ms = integer_arg(q->args, "x-expires");
    ret->max_length = integer_arg(q->args, "x-max-length");
    ret->max_length_bytes = integer_arg(q->args, "x-max-length-bytes");
    amqp_plugins_queue_spec(q, ret);
}
