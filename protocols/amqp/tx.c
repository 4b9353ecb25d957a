/* What a transactional channel keeps until its commit; see tx_commit.c. */
#include "base/memory_budget.h"
#include "base/mem.h"
#include "protocols/amqp/batch.h"
#include "protocols/amqp/content.h"
#include "protocols/amqp/tx.h"


#include "base/err.h"
#include "base/mem.h"

#define TX_SETTLES_MAX 1000000

int amqp_tx_publish(struct amqp_channel *ch)
{
    struct amqp_session *s = ch->session;
    struct amqp_tx *tx = ch->tx;

    amqp_content_own(ch);
    if (s->content_bytes > s->front->o.max_content_bytes)
        return amqp_fail(ch, AMQP_PRECONDITION_FAILED, "a transaction of more than %llu octets",
                         (unsigned long long)s->front->o.max_content_bytes);
    if (tx->publish_count == tx->publish_cap) {
        /* Short messages take far more than their bytes: a place here, and as much for a buffer. */
        size_t more = 2 * sizeof(*tx->publishes) * tx->publish_cap;

        if (more >= BUDGET_LARGE && !budget_claim(more))
            return amqp_fail(ch, AMQP_PRECONDITION_FAILED, "there is no memory for the transaction");
        tx->publish_cap = tx->publish_cap == 0 ? 8 : tx->publish_cap * 2;
        tx->publishes = mem_realloc(tx->publishes, tx->publish_cap * sizeof(*tx->publishes));
    }
    tx->publishes[tx->publish_count++] = ch->content;
    ch->content = (struct amqp_content){0};
    return 0;
}

int amqp_tx_settle(struct amqp_channel *ch, enum queue_settle how, uint64_t tag, const struct queue_handle *h)
{
    struct amqp_tx *tx = ch->tx;

    if (tx->settle_count == tx->settle_cap) {
        tx->settle_cap = tx->settle_cap == 0 ? 16 : tx->settle_cap * 2;
        tx->settles = mem_realloc(tx->settles, tx->settle_cap * sizeof(*tx->settles));
    }
    tx->settles[tx->settle_count++] = (struct tx_settle){tag, *h, how};
    if (tx->settle_count > TX_SETTLES_MAX)
        return amqp_fail(ch, AMQP_PRECONDITION_FAILED, "a transaction of more than %u acknowledgements",
                         TX_SETTLES_MAX);
    return 0;
}

void amqp_tx_drop_publishes(struct amqp_channel *ch)
{
    struct amqp_tx *tx = ch->tx;

    for (uint32_t i = 0; i < tx->publish_count; i++) {
        ch->session->content_bytes -= tx->publishes[i].held.len;
        buf_fini(&tx->publishes[i].held);
    }
    tx->publish_count = 0;
}

void amqp_tx_rollback(struct amqp_channel *ch)
{
    struct amqp_tx *tx = ch->tx;

    if (tx == NULL)
        return;
    amqp_tx_drop_publishes(ch);
    for (uint32_t i = 0; i < tx->settle_count; i++)
        amqp_unacked_restore(&ch->unacked, tx->settles[i].tag, &tx->settles[i].handle);
    tx->settle_count = 0;
}

void amqp_tx_free(struct amqp_channel *ch)
{
    if (ch->tx == NULL)
        return;
    amqp_tx_drop_publishes(ch);
    mem_free(ch->tx->publishes);
    mem_free(ch->tx->settles);
    mem_free(ch->tx);
    ch->tx = NULL;
}

const struct queue_handle *amqp_tx_settled(const struct amqp_channel *ch, uint32_t i)
{
    return ch->tx == NULL || i >= ch->tx->settle_count ? NULL : &ch->tx->settles[i].handle;
}

void amqp_tx_published(struct amqp_channel *ch, int err)
{
    ch->tx->stage = TX_PUBLISHED;
    ch->tx->err = err;
}

void amqp_tx_settlements_done(struct amqp_channel *ch)
{
    ch->tx->settle_count = 0;
}
