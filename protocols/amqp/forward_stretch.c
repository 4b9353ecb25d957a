/* Hands the publishes of a batch to the leaders of their queues and stream queues. */
#include "protocols/amqp/batch.h"
#include "protocols/amqp/deleted_target.h"
#include "protocols/amqp/remote.h"
#include "protocols/amqp/streams/stream.h"

void amqp_forward_stretch(struct amqp_session *s, struct amqp_batch *b, const struct amqp_batch_part *part)
{
    for (uint32_t i = part->first; i != 0; i = b->ops[i].next) {
        struct amqp_op *op = &b->ops[i];

        if (op->kind == AMQP_OP_FORWARD) {
            const struct topo_queue *q = topo_queue_by_id(amqp_session_view(s), op->queue_id);
            const struct amqp_publish *p = &b->publishes[op->item];
            struct amqp_target target;
            struct amqp_round *round;

            op->kind = AMQP_OP_DONE;
            if (q == NULL) {
                amqp_op_missed(b, op);
                continue;
            }
            if ((p->confirm != 0 || b->transaction) && b->round == NULL)
                b->round = amqp_round_new(s);
            round = p->confirm != 0 || b->transaction ? b->round : NULL;
            target = amqp_target_of(q, op->filter);
            if (target.stream)
                amqp_stream_publish(s, p, target.queue_id, round);
            else
                amqp_remote_publish(s, p, &target, round);
        }
    }
}
