#include "protocols/amqp/backpressure/body_memory.h"

#include "base/memory_budget.h"
#include "protocols/amqp/backpressure/block_publisher.h"
#include "protocols/amqp/remote.h"

enum {
    COPIES = 3,         /* of a body: as read, in a record batch, in a log or on the bus */
    STALL_US = 2000000, /* with less than BUDGET_LARGE received */
};

/* Near the limit, one message (or a few small ones) at a time may use the headroom reserved for requests. */
static bool has_memory(const struct amqp_session *s, uint64_t reserved, uint64_t size)
{
    if (budget_limit() == 0 || budget_used() + COPIES * (reserved + size) <= budget_data_limit())
        return true;
    return reserved <= (budget_limit() - budget_data_limit()) / 4 && !budget_is_exceeded() &&
           !amqp_remote_is_full(s->aw);
}

bool amqp_body_reserve(struct amqp_channel *ch)
{
    struct amqp_session *s = ch->session;
    uint64_t size = ch->content.body_size, reserved;
    /* Only further input completes a transaction, or a message of another channel. */
    bool may_wait = s->content_bytes - ch->content.held.len < BUDGET_LARGE && amqp_may_block(s, ERR_NOMEM);

    if (s->batch == NULL)
        amqp_body_release(s);
    reserved = __atomic_fetch_add(&s->front->reserved_bytes, size, __ATOMIC_RELAXED);
    if (may_wait && !has_memory(s, reserved, size)) {
        __atomic_sub_fetch(&s->front->reserved_bytes, size, __ATOMIC_RELAXED);
        return false;
    }
    amqp_body_release(s);
    s->room = (struct amqp_room){size, s->content_bytes, worker_now_us(s->aw->worker)};
    return true;
}

void amqp_body_release(struct amqp_session *s)
{
    if (s->room.bytes != 0)
        __atomic_sub_fetch(&s->front->reserved_bytes, s->room.bytes, __ATOMIC_RELAXED);
    s->room.bytes = 0;
}

void amqp_body_tick(struct amqp_session *s, uint64_t now_us)
{
    struct amqp_room *a = &s->room;

    if (s->batch != NULL || s->block.held != 0 || s->content_bytes >= a->received + BUDGET_LARGE) {
        a->received = s->content_bytes;
        a->progress_us = now_us;
    } else if (now_us > a->progress_us + STALL_US) {
        amqp_body_release(s);
    }
}
