/* Defers publishes for which a local queue lacks memory or disk space; they stay in their batch
 * (block_publisher.h). The rest of the batch still runs, in particular its acks, which may free space. Later
 * publishes are deferred too, so order is preserved, and no queue gets a message twice. */
#include "protocols/amqp/batch.h"
#include "protocols/amqp/backpressure/block_publisher.h"

void amqp_publish_refused(struct amqp_session *s, struct amqp_op *op, int err)
{
    struct amqp_batch *b = s->batch;

    if (err != b->shortage && !amqp_may_block(s, err)) {
        amqp_publish_failed(b, op, err);
        return;
    }
    op->kind = AMQP_OP_DEFERRED;
    b->shortage = err;
}

static void relink(struct amqp_batch *b, uint32_t index)
{
    struct amqp_op *op = &b->ops[index];
    struct amqp_batch_part *part = &b->parts[op->part];

    op->kind = AMQP_OP_PUBLISH;
    op->offset = INT64_MAX;
    op->next = 0;
    *(part->first == 0 ? &part->first : &b->ops[part->last].next) = index;
    part->last = index;
    part->grouped = false;
}

void amqp_batch_defer(struct amqp_session *s)
{
    struct amqp_batch *b = s->batch;
    int err = b->shortage;

    if (b->whole != 0) /* nothing of the transaction has run, and its one chain is intact */
        b->parts[0].first = 1;
    for (uint32_t i = 1; i < b->op_count; i++) {
        if (b->ops[i].kind == AMQP_OP_DEFERRED)
            relink(b, i);
    }
    b->done_parts = 0;
    b->shortage = 0;
    b->was_deferred = true;
    if (amqp_may_block(s, err))
        (void)amqp_block(s, err);
    else
        amqp_session_rest(s); /* the connection has ended meanwhile */
}
