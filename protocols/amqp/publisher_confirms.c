/* Sends publisher confirms. A round is the part of a batch that waits for a commit; see batch.h. */
#include "base/mem.h"
#include "protocols/amqp/batch.h"

static void round_free(struct log_hold *h)
{
    struct amqp_round *r = CONTAINER_OF(h, struct amqp_round, hold);

    if (r->forget != NULL)
        r->forget(r);
    mem_free(r->parts);
    mem_free(r->nacks);
    mem_free(r);
}

static void put_ack(struct amqp_session *s, uint16_t channel, uint64_t number, bool multiple)
{
    amqp_put_basic_ack(conn_out(s->conn), channel, &(struct amqp_basic_ack){number, multiple});
}

static void put_nack(struct amqp_session *s, uint16_t channel, uint64_t number, bool multiple)
{
    /* requeue has no meaning towards a publisher; RabbitMQ sends false. */
    amqp_put_basic_nack(conn_out(s->conn), channel, &(struct amqp_basic_nack){number, multiple, false});
}

/* The first refused number of a part at or above `from`; last + 1 when there is none. */
static uint64_t next_nack(const struct amqp_round *r, const struct amqp_round_part *part, uint64_t from)
{
    uint64_t next = part->last + 1;

    for (uint32_t i = 0; i < r->nack_count; i++) {
        if (r->nacks[i].serial == part->serial && r->nacks[i].number >= from && r->nacks[i].number < next)
            next = r->nacks[i].number;
    }
    return next;
}

/* Sends the confirms of one part. Everything earlier on the channel is already confirmed, so one ack with
 * `multiple` covers a run of successes. */
static void confirm_part(struct amqp_session *s, const struct amqp_round *r,
                         const struct amqp_round_part *part)
{
    struct amqp_channel *ch = amqp_channel_find(s, part->channel);
    uint64_t from = part->first;

    if (r->err < 0) {
        put_nack(s, part->channel, part->last, part->last != part->first);
        amqp_count(&s->aw->count.nacked, part->last - part->first + 1);
        return;
    }
    while (from <= part->last) {
        uint64_t nack = next_nack(r, part, from);

        if (nack > from) {
            put_ack(s, part->channel, nack - 1, nack - 1 != from);
            if (ch != NULL)
                amqp_count_event(ch, AMQP_EVENT_CONFIRM, nack - from);
        }
        if (nack <= part->last) {
            put_nack(s, part->channel, nack, false);
            amqp_count(&s->aw->count.nacked, 1);
        }
        from = nack + 1;
    }
}

/* Confirms completed rounds, oldest first, up to the first incomplete one. Adjacent rounds of one channel
 * without failures share one ack. */
static void confirm_rounds(struct amqp_session *s)
{
    struct amqp_round_part pending = {0};
    const struct amqp_round none = {0};
    bool resume = false;

    while (!list_empty(&s->rounds)) {
        struct amqp_round *r = LIST_ENTRY(s->rounds.next, struct amqp_round, hold.node);

        if (!r->done || r->remote_left != 0)
            break;
        list_remove(&r->hold.node);
        for (uint32_t i = 0; i < r->part_count && s->conn != NULL; i++) {
            const struct amqp_round_part *part = &r->parts[i];
            struct amqp_channel *ch = amqp_channel_find(s, part->channel);

            if (ch == NULL || ch->serial != part->serial || ch->state != AMQP_CHANNEL_OPEN)
                continue;
            if (r->err == 0 && r->nack_count == 0 && pending.serial == part->serial &&
                pending.last + 1 == part->first) {
                pending.last = part->last;
                continue;
            }
            if (pending.serial != 0)
                confirm_part(s, &none, &pending);
            pending = *part;
            if (r->err < 0 || r->nack_count != 0) {
                confirm_part(s, r, part);
                pending.serial = 0;
            }
        }
        if (r->tx_serial != 0 && s->conn != NULL) {
            struct amqp_channel *ch = amqp_channel_find(s, r->tx_channel);

            if (ch != NULL && ch->serial == r->tx_serial)
                r->tx_published(ch, r->err);
            resume = s->tx_waits;
        }
        if (r->hold.held && s->conn != NULL) {
            if (pending.serial != 0)
                confirm_part(s, &none, &pending);
            pending.serial = 0;
            log_hold_release(&r->hold, r->err);
        }
        round_free(&r->hold);
    }
    if (pending.serial != 0 && s->conn != NULL)
        confirm_part(s, &none, &pending);
    if (list_empty(&s->rounds))
        amqp_burst_confirmed(s);
    if (resume) {
        s->tx_waits = false;
        amqp_session_continue(s);
    }
}

static void round_done(struct log_commit *c, int err)
{
    struct amqp_round *r = CONTAINER_OF(c, struct amqp_round, hold.commit);

    r->done = true;
    if (r->err == 0) /* a commit does not clear an earlier error */
        r->err = err;
    confirm_rounds(r->session);
}

struct amqp_round *amqp_round_new(struct amqp_session *s)
{
    struct amqp_round *r = mem_zalloc(sizeof(*r));

    r->session = s;
    list_init(&r->remote_parts);
    list_init(&r->remote_waits);
    r->hold.conn = s->conn;
    r->hold.release = round_free;
    log_commit_init(&r->hold.commit, s->aw->worker, round_done);
    return r;
}

void amqp_round_submit(struct amqp_round *r, bool waits)
{
    struct amqp_session *s = r->session;

    list_push_back(&s->rounds, &r->hold.node);
    r->done = !waits;
    if (!waits)
        confirm_rounds(s);
}

void amqp_round_discard(struct amqp_round *r)
{
    log_commit_cancel(&r->hold.commit);
    round_free(&r->hold);
}

/* A round that is not yet submitted still awaits the rest of its batch. */
void amqp_round_try(struct amqp_round *r)
{
    if (list_linked(&r->hold.node) && r->done)
        confirm_rounds(r->session);
}

void amqp_round_nack(struct amqp_round *r, uint64_t serial, uint64_t number)
{
    ARRAY_ROOM(r->nacks, r->nack_count, r->nack_cap);
    r->nacks[r->nack_count++] = (struct amqp_nack){serial, number};
}
