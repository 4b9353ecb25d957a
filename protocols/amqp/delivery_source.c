/* Tracks the consumers and basic.get queues that a channel's deliveries came from; see struct amqp_source. */
#include "base/mem.h"
#include "protocols/amqp/consumer.h"

#define SOURCES_MAX 65536 /* queue_handle.consumer has 16 bits */

static uint32_t first_free(struct amqp_channel *ch)
{
    while (ch->sources_taken < ch->source_cap && ch->sources[ch->sources_taken].used)
        ch->sources_taken++;
    return ch->sources_taken;
}

bool amqp_source_has_slot(struct amqp_channel *ch)
{
    if (first_free(ch) < SOURCES_MAX)
        return true;
    amqp_fail(ch, AMQP_PRECONDITION_FAILED,
              "reached maximum (%u) of consumers and queues with unacknowledged messages per channel",
              SOURCES_MAX);
    return false;
}

uint16_t amqp_source_new(struct amqp_channel *ch, const struct topo_queue *q, struct amqp_consumer *consumer,
                         uint64_t opened)
{
    uint32_t i;

    if (consumer == NULL) {
        for (i = 0; i < ch->source_cap; i++) {
            if (ch->sources[i].used && ch->sources[i].get && ch->sources[i].queue_id == q->id &&
                ch->sources[i].opened == opened && (opened == 0 || ch->sources[i].attachment == NULL))
                return (uint16_t)i;
        }
    }
    i = first_free(ch);
    if (i == ch->source_cap) {
        uint32_t cap = ch->source_cap == 0 ? 1 : ch->source_cap * 2;

        CHECK(cap <= SOURCES_MAX);
        ch->sources = mem_realloc(ch->sources, cap * sizeof(*ch->sources));
        memset(ch->sources + ch->source_cap, 0, (cap - ch->source_cap) * sizeof(*ch->sources));
        ch->source_cap = cap;
    }
    ch->sources[i] = (struct amqp_source){.queue_id = q->id,
                                          .partition = q->partition,
                                          .active_us = worker_now_us(ch->session->aw->worker),
                                          .consumer = consumer,
                                          .used = true,
                                          .get = consumer == NULL,
                                          .durable = topo_queue_is_on_disk(q),
                                          .home = q->exclusive,
                                          .opened = opened};
    return (uint16_t)i;
}

void amqp_source_release(struct amqp_channel *ch, uint16_t index)
{
    struct amqp_source *src = &ch->sources[index];

    if (src->consumer != NULL || src->outstanding != 0 || src->dirty)
        return;
    if (GM_UNLIKELY(src->attachment != NULL)) {
        if (src->get) /* kept for the next basic.get */
            return;
        src->end(ch, index);
    }
    src->used = false;
    ch->sources_taken = MIN_OF(ch->sources_taken, (uint32_t)index);
}

void amqp_source_settled(struct amqp_channel *ch, uint16_t index, uint32_t n, bool dirty)
{
    struct amqp_source *src = &ch->sources[index];

    CHECK(src->outstanding >= n);
    src->outstanding -= n;
    src->active_us = worker_now_us(ch->session->aw->worker);
    if (!src->get) {
        bool was_out = ch->prefetch_global != 0 && ch->global_outstanding >= ch->prefetch_global;

        ch->global_outstanding -= n;
        if (was_out && ch->global_outstanding < ch->prefetch_global)
            amqp_channel_wake(ch);
    }
    if (dirty && src->durable && !src->dirty) {
        src->dirty = true;
        ch->dirty_sources++;
    }
    if (src->outstanding == 0)
        amqp_source_release(ch, index);
}

void amqp_channel_wake(struct amqp_channel *ch)
{
    LIST_FOREACH (n, &ch->consumers) {
        struct amqp_consumer *c = LIST_ENTRY(n, struct amqp_consumer, node);

        if (c->shared_out)
            amqp_consumer_ready(c);
    }
}
