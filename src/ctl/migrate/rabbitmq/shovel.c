/* The life of a flight:
 *
 *   1. Messages are taken from the source, which keeps them as unacknowledged.
 *   2. Their hashes and the ids that they get are written into the journal.
 *   3. They are published through an exchange that is bound to their queue alone, so that they keep their
 *      routing keys and a header CC leads nowhere. When the target goes away, they are published again.
 *   4. The journal notes which were confirmed, and that the source is about to be told.
 *   5. Those are acknowledged at the source, the others given back. When it has answered, the flight is over.
 *
 * After a kill the source delivers the flight again. Its messages are known by their hashes: the confirmed
 * ones are only acknowledged, and the others get their ids again. GoMsg drops an id that a queue has had; a
 * stream is read for them. Only a queue of RabbitMQ may get them twice.
 *
 * From phase 4 on the source may have dropped the confirmed ones, and what looks like one of them may be its
 * twin. So a flight has a seal: an exchange at the source, which is deleted right in front of the
 * acknowledgement. While it is there, the source has dropped nothing. Without it, for whatever reason, the
 * confirmed ones are forgotten, and counted as at risk of a repeat. */
#include "ctl/migrate/rabbitmq/shovel.h"

#include <inttypes.h>
#include <poll.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/hash.h"
#include "base/mem.h"
#include "base/rand.h"
#include "ctl/client/client.h"

enum {
    CHANNEL = AMQP_LINK_CHANNEL,
    WINDOW_FIRST = 8,
    FLIGHT_BYTES = 4 << 20,
    FLIGHTS_A_SECOND = 4, /* at least, under a rate */
    EXPECTED_MS = 3000,   /* for a message that the depth promises; it may have expired */
    STREAM_END_MS = 500,  /* for one that only may be there */
    STREAM_PEEK_MS = 50,  /* the same, when there will be another look */
    TRICKLE_BYTES = 64 << 10,
    TRICKLES_MAX = 10,
    STREAM_IDLE_US = 10000000,
    NAP_MS = 100,
    REFUSALS_MAX = 10,
    EXCHANGE_TEXT = 48
};

static struct amqp_link *link_of(struct shovel_queue *q, enum shovel_side side)
{
    return &q->vhost->links[side];
}

void shovel_set_note(struct shovel_queue *q, const char *text)
{
    mem_free(q->note);
    q->note = text == NULL ? NULL : render_name(slice_str(text));
}

static void stick(struct shovel_queue *q, const char *why)
{
    shovel_set_note(q, why);
    q->stuck = true;
}

/* ---- connections ---- */

/* An exclusive queue stands for the connection. So no two moves run at once, no server is moved into
 * itself, and a new connection waits until the server has taken back what the old one held. */
static bool enter(struct shovel *h, struct shovel_vhost *v, enum shovel_side side)
{
    struct amqp_link *l = &v->links[side];
    struct buf arguments = {0};

    if (!amqp_link_open(l, &h->doors[side], v->name))
        return false;
    amqp_table_put_str(&arguments, "x-queue-type", SLICE_LIT("classic"));
    amqp_put_queue_declare(&l->wire.out, CHANNEL,
                           &(struct amqp_queue_declare){.queue = SLICE_LIT(SHOVEL_PREFIX "lock"),
                                                        .exclusive = true,
                                                        .arguments = buf_slice(&arguments)});
    buf_fini(&arguments);
    if (!amqp_link_expect(l, AMQP_ID_queue_declare_ok, NULL))
        return false;
    if (side == SHOVEL_SOURCE)
        return true;
    v->published = 0;
    amqp_put_confirm_select(&l->wire.out, CHANNEL, &(struct amqp_confirm_select){0});
    return amqp_link_expect(l, AMQP_ID_confirm_select_ok, NULL);
}

static char *reason_of(const struct shovel *h, const struct shovel_vhost *v, enum shovel_side side)
{
    const struct amqp_link *l = &v->links[side];
    const char *hint = l->code == AMQP_RESOURCE_LOCKED && strstr(l->wire.why, SHOVEL_PREFIX) != NULL
                           ? "; another migration is running, or source and target are the same server"
                       : strstr(l->wire.why, "user_id property") != NULL
                           ? "; the user at the target needs the tag impersonator"
                           : "";

    return mem_printf("%s: %s%s", h->doors[side].address, l->wire.why, hint);
}

/* The failures of one piece of work. Zero-initialised. */
struct patience {
    uint64_t since_us;
};

/* Closes a link that has failed. True: the work may be tried again. Else *ret_why (owned) says why not. */
static bool recover(struct shovel *h, struct shovel_vhost *v, enum shovel_side side, struct patience *p,
                    char **ret_why)
{
    int ms = h->doors[side].options->timeout_ms != 0 ? h->doors[side].options->timeout_ms : ANSWER_MS;
    bool may = amqp_link_may_recover(&v->links[side]), first = p->since_us == 0;
    char *why = reason_of(h, v, side), *shown = render_name(slice_str(why));

    amqp_link_close(&v->links[side]);
    if (first)
        p->since_us = clock_mono_us();
    h->given_up |= may && clock_mono_us() - p->since_us > (uint64_t)ms * 1000;
    if (may && (first || h->given_up))
        fprintf(stderr, "gomsgctl: %s; %s\n", shown, h->given_up ? "giving up" : "trying again");
    mem_free(shown);
    if (!may || h->given_up) {
        *ret_why = why;
        return false;
    }
    mem_free(why);
    (void)poll(NULL, 0, NAP_MS);
    return true;
}

static bool reach(struct shovel *h, struct shovel_vhost *v, enum shovel_side side)
{
    struct patience patience = {0};

    while (v->refusal == NULL && !h->given_up)
        if (v->links[side].open || enter(h, v, side))
            return true;
        else
            (void)recover(h, v, side, &patience, &v->refusal);
    return false;
}

static bool reach_for(struct shovel *h, struct shovel_queue *q, enum shovel_side side)
{
    if (reach(h, q->vhost, side))
        return true;
    stick(q, q->vhost->refusal != NULL ? q->vhost->refusal : "the migration was aborted");
    return false;
}

/* A queue that is not found may be so only for a while: the definitions tell whether it is gone. */
static bool try_again(struct shovel *h, struct shovel_queue *q, enum shovel_side side, struct patience *p)
{
    bool missing = link_of(q, side)->code == AMQP_NOT_FOUND;
    char *why = NULL;

    if (side == SHOVEL_TARGET)
        q->exchanges = 0; /* a restart may have taken the bindings of a transient queue */
    if (recover(h, q->vhost, side, p, &why))
        return true;
    shovel_set_note(q, why);
    q->stuck |= !missing;
    mem_free(why);
    return false;
}

/* ---- looking ---- */

static bool ask_depth(struct shovel_queue *q, enum shovel_side side)
{
    struct amqp_link *l = link_of(q, side);
    struct amqp_queue_declare_ok ok;
    struct slice fields;

    amqp_put_queue_declare(&l->wire.out, CHANNEL,
                           &(struct amqp_queue_declare){.queue = slice_str(q->name), .passive = true});
    if (!amqp_link_expect(l, AMQP_ID_queue_declare_ok, &fields))
        return false;
    if (amqp_get_queue_declare_ok(fields, &ok) != 0)
        return amqp_link_fail(l, "queue.declare-ok is malformed");
    q->depth[side] = ok.message_count;
    q->consumers[side] = ok.consumer_count;
    q->consumed |= side == SHOVEL_TARGET && ok.consumer_count != 0;
    return true;
}

/* A quorum queue of RabbitMQ counts our own consumer until it has committed the acknowledgement. */
static bool may_count_us(const struct shovel_queue *q)
{
    return q->quorum && q->consumers[SHOVEL_SOURCE] != 0 && q->flown_us != 0 &&
           clock_mono_us() - q->flown_us < (uint64_t)EXPECTED_MS * 1000;
}

bool shovel_look(struct shovel *h, struct shovel_queue *q, enum shovel_side side)
{
    struct patience patience = {0};

    while (reach_for(h, q, side)) {
        if (!ask_depth(q, side)) {
            if (!try_again(h, q, side, &patience))
                break;
        } else if (side == SHOVEL_SOURCE && may_count_us(q)) {
            (void)poll(NULL, 0, 1);
        } else {
            return true;
        }
    }
    return false;
}

/* A quorum queue of RabbitMQ tells a depth of 0 while it recovers or is slow to answer. */
bool shovel_look_closely(struct shovel *h, struct shovel_queue *q)
{
    const struct message_batches_wish wish = {
        .queue = slice_str(q->name), .most = 1, .offset = -1, .by_get = true};
    struct patience patience = {0};

    while (shovel_look(h, q, SHOVEL_SOURCE)) {
        struct message_batches p = {0};
        bool ok;

        if (!q->quorum || q->depth[SHOVEL_SOURCE] != 0 || q->consumers[SHOVEL_SOURCE] != 0)
            return true;
        ok = message_batches_take(&p, link_of(q, SHOVEL_SOURCE), &wish);
        q->depth[SHOVEL_SOURCE] = p.n;
        if (ok && p.n != 0)
            amqp_link_close(link_of(q, SHOVEL_SOURCE));
        message_batches_fini(&p);
        if (ok)
            return true;
        if (!try_again(h, q, SHOVEL_SOURCE, &patience))
            break;
    }
    return false;
}

/* Streams of RabbitMQ keep messages in another form, in which only the body is sure to stay the same. */
static uint64_t summand(const struct shovel_queue *q, const struct message_batch *m)
{
    if (m->own_id) /* nothing tells it from others at the target */
        return 0;
    return !q->stream ? m->hash : m->body.len == 0 ? 1 : siphash13(m->body.data, m->body.len, 0, 0);
}

static void put_ack(struct amqp_link *l, const struct message_batches *p)
{
    if (p->n != 0)
        amqp_put_basic_ack(&l->wire.out, CHANNEL, &(struct amqp_basic_ack){p->last_tag, true});
}

/* Reads the target from `offset`, or a queue's head, to the end, and shows fn the messages of this move. */
static bool read_target(struct shovel *h, struct shovel_queue *q, uint64_t offset,
                        void (*fn)(void *arg, const struct message_batch *m), void *arg)
{
    struct message_batches_wish wish = {slice_str(q->name), WINDOW_FIRST, 0, q->stream ? (int64_t)offset : -1,
                                        !q->stream};
    const struct journal_page *page = journal_page(h->journal, q->key);
    struct amqp_link *l = link_of(q, SHOVEL_TARGET);
    bool ok = ask_depth(q, SHOVEL_TARGET), more = true;

    while (ok && more) {
        struct message_batches p = {0};
        int64_t promised = (int64_t)q->depth[SHOVEL_TARGET] - wish.offset;

        if (q->stream && promised > 0)
            wish.most = MIN_OF(wish.most, (size_t)promised);
        wish.quiet_ms = promised > 0 ? EXPECTED_MS : STREAM_END_MS;
        ok = message_batches_take(&p, l, &wish);
        for (size_t i = 0; ok && i < p.n; i++)
            if (p.all[i].id.mark == page->mark)
                fn(arg, &p.all[i]);
        more = p.n == wish.most || (q->stream && promised > 0 && !p.ended);
        if (ok && q->stream && more) {
            more = p.all[p.n - 1].offset >= wish.offset;
            wish.offset = p.all[p.n - 1].offset + 1;
        }
        if (ok && q->stream)
            put_ack(l, &p);
        wish.most = MAX_OF((size_t)1, MIN_OF((size_t)JOURNAL_FLIGHT_MAX, FLIGHT_BYTES * p.n / (p.bytes + 1)));
        message_batches_fini(&p);
    }
    return ok;
}

struct summing {
    const struct shovel_queue *queue;
    uint64_t sum;
};

static void add_up(void *arg, const struct message_batch *m)
{
    struct summing *s = arg;

    s->sum += summand(s->queue, m);
}

bool shovel_read_back(struct shovel *h, struct shovel_queue *q, uint64_t *ret_sum)
{
    struct patience patience = {0};

    while (reach_for(h, q, SHOVEL_TARGET)) {
        struct summing s = {q, 0};

        if (read_target(h, q, 0, add_up, &s)) {
            if (!q->stream) /* gives them back, in their order */
                amqp_link_close(link_of(q, SHOVEL_TARGET));
            *ret_sum = s.sum;
            return true;
        }
        if (!try_again(h, q, SHOVEL_TARGET, &patience))
            break;
    }
    return false;
}

/* ---- the seal ---- */

static size_t count_confirmed(const struct journal_page *page)
{
    size_t n = 0;

    for (size_t i = 0; i < page->n; i++)
        n += page->flight[i].confirmed;
    return n;
}

static void forget_confirmed(struct journal_page *page)
{
    size_t kept = 0;

    for (size_t i = 0; i < page->n; i++)
        if (!page->flight[i].confirmed)
            page->flight[kept++] = page->flight[i];
    page->n = kept;
}

static void name_seal(const struct journal_page *page, char ret[EXCHANGE_TEXT])
{
    snprintf(ret, EXCHANGE_TEXT, SHOVEL_PREFIX "%016" PRIx64 ".seal", page->mark);
}

/* Durable only in GoMsg: a RabbitMQ that crashes may forget the deletion and keep the acknowledgement. */
static bool ask_for_seal(const struct shovel *h, struct amqp_link *l, const struct journal_page *page,
                         bool passive)
{
    char name[EXCHANGE_TEXT];

    name_seal(page, name);
    amqp_put_exchange_declare(&l->wire.out, CHANNEL,
                              &(struct amqp_exchange_declare){.exchange = slice_str(name),
                                                              .type = SLICE_LIT("fanout"),
                                                              .passive = passive,
                                                              .durable = h->source_keeps_seals,
                                                              .internal = true});
    return amqp_link_expect(l, AMQP_ID_exchange_declare_ok, NULL);
}

/* The server has done this before it looks at what follows on the channel. */
static void put_seal_deletion(struct amqp_link *l, const struct journal_page *page)
{
    char name[EXCHANGE_TEXT];

    name_seal(page, name);
    amqp_put_exchange_delete(&l->wire.out, CHANNEL,
                             &(struct amqp_exchange_delete){.exchange = slice_str(name), .nowait = true});
}

/* After a break from phase 4 on. False: the source cannot be asked, and the note says why. */
static bool inspect_seal(struct shovel *h, struct shovel_queue *q, struct journal_page *page)
{
    struct amqp_link *l = link_of(q, SHOVEL_SOURCE);
    struct patience patience = {0};

    while (page->acking && reach_for(h, q, SHOVEL_SOURCE)) {
        if (ask_for_seal(h, l, page, true)) {
            page->acking = false;
        } else if (l->code == AMQP_NOT_FOUND) {
            amqp_link_close(l);
            page->maybe_twice += count_confirmed(page);
            forget_confirmed(page);
            page->acking = false;
        } else if (!try_again(h, q, SHOVEL_SOURCE, &patience)) {
            break;
        }
    }
    return !page->acking && reach_for(h, q, SHOVEL_SOURCE);
}

/* ---- a flight ---- */

struct flight {
    struct shovel *shovel;
    struct shovel_queue *queue;
    struct journal_page *page; /* entry i is of message batch i */
    struct message_batches message_batches;
    bool given_back;                 /* before it began */
    bool unsure[JOURNAL_FLIGHT_MAX]; /* it was published, and nobody knows whether it arrived */
};

static void confirm(struct flight *f, size_t i)
{
    if (f->page->flight[i].confirmed)
        return;
    f->page->flight[i].confirmed = true;
    f->page->moved++;
    f->page->bytes += f->message_batches.all[i].body.len;
    f->page->sum += summand(f->queue, &f->message_batches.all[i]);
    f->queue->moved++;
    f->shovel->moved++;
}

/* The entry that a message had in the flight that broke off, which it uses up; NULL: it is new. */
static struct journal_entry *known_as(struct flight *f, const struct message_batch *m, bool *used)
{
    struct journal_page *page = f->page;

    for (size_t i = 0; i < page->n && (m->redelivered || f->queue->stream); i++) {
        if (used[i] || page->flight[i].hash != m->hash)
            continue;
        used[i] = true;
        return &page->flight[i];
    }
    return NULL;
}

/* A quorum queue of RabbitMQ 3 delivers what came back to it in any order. The journal knows the first. */
static void restore_order(struct flight *f)
{
    struct message_batch *all = f->message_batches.all;
    size_t placed = 0;

    for (size_t e = 0; e < f->page->n && !f->queue->stream; e++) {
        size_t i = placed;

        while (i < f->message_batches.n && !(all[i].redelivered && all[i].hash == f->page->flight[e].hash))
            i++;
        if (i == f->message_batches.n)
            continue;
        struct message_batch m = all[i];

        memmove(all + placed + 1, all + placed, (i - placed) * sizeof(m));
        all[placed++] = m;
    }
}

/* RabbitMQ counts the messages of a stream only every few seconds. */
static bool target_has_any(const struct flight *f)
{
    struct message_batches_wish wish = {
        .queue = slice_str(f->queue->name), .most = 1, .quiet_ms = STREAM_END_MS};
    struct amqp_link *l = link_of(f->queue, SHOVEL_TARGET);
    struct message_batches p = {0};
    bool any;

    if (f->queue->depth[SHOVEL_TARGET] != 0 || f->shovel->target_deduplicates)
        return f->queue->depth[SHOVEL_TARGET] != 0;
    if (message_batches_take(&p, l, &wish))
        put_ack(l, &p);
    else
        amqp_link_close(l);
    any = p.n != 0;
    message_batches_fini(&p);
    return any;
}

/* Phase 2. */
static bool enlist(struct flight *f)
{
    struct journal_entry *entries = mem_calloc(f->message_batches.n, sizeof(entries[0]));
    bool used[JOURNAL_FLIGHT_MAX] = {false};
    struct journal_page *page = f->page;
    struct shovel_queue *q = f->queue;

    if (page->mark == 0) {
        rand_secure(&page->mark, sizeof(page->mark));
        page->mark |= 1;
        page->target_had = q->stream && target_has_any(f);
    }
    if (page->n == 0)
        page->target_depth = q->depth[SHOVEL_TARGET];
    for (size_t i = 0; i < f->message_batches.n; i++) {
        const struct message_batch *m = &f->message_batches.all[i];
        const struct journal_entry *known = known_as(f, m, used);
        /* Reading took nothing from the stream that it once came from. */
        bool came_from_there = q->stream && page->target_had && m->id.way == f->shovel->way_back;

        entries[i] =
            known != NULL ? *known : (struct journal_entry){m->hash, f->shovel->serial++, came_from_there};
        f->unsure[i] = known != NULL && !known->confirmed;
    }
    /* Higher priorities may have overtaken them: they come later, and nothing knows them then. */
    for (size_t i = 0; i < page->n; i++)
        page->maybe_twice += !used[i];
    page->acking = false;
    mem_free(page->flight);
    page->flight = entries;
    page->n = f->message_batches.n;
    return journal_write(f->shovel->journal, q->key, true);
}

static bool is_deduplicated(const struct flight *f, const struct message_batch *m)
{
    return f->shovel->target_deduplicates && !f->queue->stream && !m->own_id && !m->task;
}

/* Consumers see the name of the exchange, and some publish to it again. The default one outlasts the move. */
static bool goes_directly(const struct flight *f, const struct message_batch *m)
{
    return m->task || (!is_deduplicated(f, m) && !m->copies && m->exchange.len == 0 &&
                       slice_eq(buf_slice(&m->key), slice_str(f->queue->name)));
}

static void name_exchange(const struct shovel_queue *q, bool deduplicating, char ret[EXCHANGE_TEXT])
{
    snprintf(ret, EXCHANGE_TEXT, SHOVEL_PREFIX "%016" PRIx64 "%s", siphash13(q->name, strlen(q->name), 0, 0),
             deduplicating ? ".once" : "");
}

static bool declare_exchange(struct shovel_queue *q, bool deduplicating)
{
    struct amqp_link *l = link_of(q, SHOVEL_TARGET);
    struct buf arguments = {0};
    char name[EXCHANGE_TEXT];

    if (q->exchanges & 1U << deduplicating)
        return true;
    name_exchange(q, deduplicating, name);
    if (deduplicating)
        amqp_table_put_i32(&arguments, "x-cache-size", 2 * JOURNAL_FLIGHT_MAX);
    amqp_put_exchange_declare(&l->wire.out, CHANNEL,
                              &(struct amqp_exchange_declare){
                                  .exchange = slice_str(name),
                                  .type = slice_str(deduplicating ? "x-message-deduplication" : "fanout"),
                                  .durable = true,
                                  .arguments = buf_slice(&arguments)});
    buf_fini(&arguments);
    amqp_put_queue_bind(&l->wire.out, CHANNEL,
                        &(struct amqp_queue_bind){.queue = slice_str(q->name), .exchange = slice_str(name)});
    if (!amqp_link_expect(l, AMQP_ID_exchange_declare_ok, NULL) ||
        !amqp_link_expect(l, AMQP_ID_queue_bind_ok, NULL))
        return false;
    q->exchanges |= 1U << deduplicating;
    return true;
}

void shovel_delete_exchange(struct shovel *h, struct shovel_vhost *v, enum shovel_side side, const char *name)
{
    struct amqp_link *l = &v->links[side];

    if (!reach(h, v, side))
        return;
    amqp_put_exchange_delete(&l->wire.out, CHANNEL,
                             &(struct amqp_exchange_delete){.exchange = slice_str(name)});
    if (!amqp_link_expect(l, AMQP_ID_exchange_delete_ok, NULL))
        amqp_link_close(l);
}

static void note_arrived(void *arg, const struct message_batch *m)
{
    struct flight *f = arg;

    for (size_t i = 0; i < f->page->n; i++)
        if (f->page->flight[i].id == m->id.serial)
            confirm(f, i);
}

/* A stream's depth is never beyond its end, so the flight stands behind the depth from before it. */
static bool find_unsure(struct flight *f)
{
    for (size_t i = 0; f->queue->stream && i < f->page->n; i++)
        if (f->unsure[i] && !f->page->flight[i].confirmed)
            return read_target(f->shovel, f->queue, f->page->target_depth, note_arrived, f);
    return true;
}

/* `sent` holds the indexes of the `n` publishes that end at vhost->published. */
static bool hear_confirms(struct flight *f, const size_t *sent, size_t n)
{
    struct amqp_link *l = link_of(f->queue, SHOVEL_TARGET);
    uint64_t first = f->queue->vhost->published - n + 1;
    bool answered[JOURNAL_FLIGHT_MAX] = {false};
    struct amqp_heard m;

    for (size_t open = n; open > 0;) {
        struct reader r;
        uint64_t tag;
        bool multiple;

        if (!amqp_link_hear(l, -1, &m))
            return false;
        if (m.id == AMQP_ID_basic_return) /* its confirm would follow */
            return amqp_link_fail(l, "the target queue or its binding was deleted");
        r = reader_of(m.fields);
        tag = reader_be64(&r);
        multiple = reader_u8(&r) & 1;
        if ((m.id != AMQP_ID_basic_ack && m.id != AMQP_ID_basic_nack) || r.bad || tag < first ||
            tag - first >= n)
            return amqp_link_fail(l, "the answer is not a confirm of a published message");
        for (size_t k = multiple ? 0 : tag - first; k <= tag - first; k++) {
            if (answered[k])
                continue;
            answered[k] = true;
            open--;
            if (m.id == AMQP_ID_basic_ack)
                confirm(f, sent[k]);
            else /* RabbitMQ refuses what it has not taken; GoMsg also what a dying leader may have */
                f->unsure[sent[k]] = f->shovel->target_deduplicates;
        }
    }
    return true;
}

/* Publishes what is not confirmed, and waits for the answers. */
static bool publish(struct flight *f)
{
    struct shovel_queue *q = f->queue;
    size_t sent[JOURNAL_FLIGHT_MAX], n = 0;
    char exchanges[2][EXCHANGE_TEXT];

    if (!find_unsure(f))
        return false;
    for (size_t i = 0; i < f->page->n; i++) {
        if (f->page->flight[i].confirmed)
            continue;
        if (!goes_directly(f, &f->message_batches.all[i]) &&
            !declare_exchange(q, is_deduplicated(f, &f->message_batches.all[i])))
            return false;
        sent[n++] = i;
    }
    name_exchange(q, false, exchanges[false]);
    name_exchange(q, true, exchanges[true]);
    for (size_t k = 0; k < n; k++) {
        const struct message_batch *m = &f->message_batches.all[sent[k]];
        struct message_batch_id id = {f->shovel->way, f->page->mark, f->page->flight[sent[k]].id};
        bool directly = goes_directly(f, m);

        f->page->maybe_twice += f->unsure[sent[k]] && (q->stream ? m->own_id : !is_deduplicated(f, m));
        f->unsure[sent[k]] = true;
        message_batch_put(m, link_of(q, SHOVEL_TARGET), directly ? "" : exchanges[is_deduplicated(f, m)],
                          directly ? slice_str(q->name) : buf_slice(&m->key), m->own_id ? NULL : &id);
    }
    q->vhost->published += n;
    return hear_confirms(f, sent, n);
}

/* Phase 3. The source is not troubled meanwhile: giving a message back counts against its delivery limit. */
static void deliver(struct flight *f)
{
    struct shovel_queue *q = f->queue;
    struct patience patience = {0};
    unsigned refusals = 0;

    while (count_confirmed(f->page) < f->page->n && reach_for(f->shovel, q, SHOVEL_TARGET)) {
        if (!publish(f)) {
            q->stuck = !try_again(f->shovel, q, SHOVEL_TARGET, &patience);
        } else if (count_confirmed(f->page) < f->page->n) {
            if (++refusals == REFUSALS_MAX)
                stick(q, "the target refuses messages: its queue may be full");
            (void)poll(NULL, 0, NAP_MS);
        }
        if (q->stuck)
            return;
    }
}

/* Phase 5. A stream is only given credit. */
static bool tell_source(struct flight *f)
{
    struct amqp_link *l = link_of(f->queue, SHOVEL_SOURCE);

    if (!f->queue->stream)
        put_seal_deletion(l, f->page);
    if (f->queue->stream || count_confirmed(f->page) == f->page->n) {
        put_ack(l, &f->message_batches);
    } else {
        for (size_t i = 0; i < f->page->n; i++)
            if (f->page->flight[i].confirmed)
                amqp_put_basic_ack(&l->wire.out, CHANNEL,
                                   &(struct amqp_basic_ack){f->message_batches.all[i].tag, false});
    }
    return ask_depth(f->queue, SHOVEL_SOURCE);
}

/* Leaves in the page what a later run has to know again. */
static void end_flight(struct flight *f)
{
    struct journal_page *page = f->page;

    page->acking = false;
    if (f->queue->stream && count_confirmed(page) < page->n)
        return;
    if (f->queue->stream)
        page->next_offset = (uint64_t)f->message_batches.all[page->n - 1].offset + 1;
    forget_confirmed(page);
}

/* The bytes at the target are only estimated. If it has made room, it must not be made to again. */
static void watch_for_drops(struct flight *f, uint64_t expected)
{
    struct shovel_queue *q = f->queue;

    if (q->limits.bytes >= 0 && !q->stuck && q->consumers[SHOVEL_TARGET] == 0 &&
        shovel_look(f->shovel, q, SHOVEL_TARGET) && q->consumers[SHOVEL_TARGET] == 0 &&
        q->depth[SHOVEL_TARGET] < expected)
        stick(q, "messages disappeared from the target queue, which has no consumer: its length limit may be "
                 "dropping them");
}

/* Phases 2 to 5. False: the source's link has failed. */
static bool fly(struct flight *f)
{
    struct shovel *h = f->shovel;
    struct shovel_queue *q = f->queue;
    bool told = true, fresh = f->page->n == 0;

    restore_order(f);
    h->given_up |= !enlist(f);
    /* Only now: the journal no longer speaks of the former flight's acknowledgement. */
    if (!h->given_up && !q->stream && !ask_for_seal(h, link_of(q, SHOVEL_SOURCE), f->page, false))
        return false;
    if (!h->given_up)
        deliver(f);
    if (!h->given_up && fresh)
        watch_for_drops(f, q->depth[SHOVEL_TARGET] + count_confirmed(f->page));
    f->page->acking = true;
    if (journal_write(h->journal, q->key, !q->stream)) {
        told = tell_source(f);
        if (told)
            end_flight(f);
        h->given_up |= !journal_write(h->journal, q->key, false);
    } else {
        h->given_up = true;
    }
    if (told && f->page->n != 0) /* the rest goes back, to its place */
        amqp_link_close(link_of(q, SHOVEL_SOURCE));
    return told;
}

/* ---- a turn ---- */

/* The bytes that the target still takes, if its messages are as large as those that were moved. */
static uint64_t bytes_free(const struct shovel_queue *q, const struct journal_page *page, uint64_t first_size)
{
    double each = page->moved == 0 ? (double)first_size : (double)page->bytes / (double)page->moved;
    double held = each * (double)q->depth[SHOVEL_TARGET] + 0.5;

    return held >= (double)q->limits.bytes ? 0 : (uint64_t)q->limits.bytes - (uint64_t)held;
}

/* How many more the target takes before it drops its oldest. */
static uint64_t room_of(const struct shovel_queue *q, const struct journal_page *page)
{
    uint64_t room = UINT64_MAX, bytes;

    if (q->limits.length >= 0)
        room = (uint64_t)q->limits.length - MIN_OF((uint64_t)q->limits.length, q->depth[SHOVEL_TARGET]);
    if (q->limits.bytes < 0)
        return room;
    bytes = bytes_free(q, page, q->too_large);
    if (bytes < q->too_large)
        return 0;
    if (page->moved == 0)
        return MIN_OF(room, (uint64_t)1);
    return MIN_OF(room, MAX_OF(bytes / (page->bytes / page->moved + 1), (uint64_t)1));
}

/* Whether the flight is within the target's limit of bytes. Else the next one will be. */
static bool fits(struct flight *f)
{
    struct shovel_queue *q = f->queue;
    uint64_t bytes =
        q->limits.bytes < 0 ? UINT64_MAX : bytes_free(q, f->page, f->message_batches.all[0].body.len);

    for (size_t i = 0; i < f->message_batches.n; i++) {
        if (f->message_batches.all[i].body.len > bytes) {
            q->window = MAX_OF(i, (size_t)1);
            q->too_large = i == 0 ? f->message_batches.all[0].body.len : 0;
            return false;
        }
        bytes -= f->message_batches.all[i].body.len;
    }
    q->too_large = 0;
    return true;
}

/* How many to take now; 0: none, and the note may say why. */
static size_t plan(struct shovel *h, struct shovel_queue *q, struct journal_page *page, uint64_t most,
                   bool last)
{
    uint64_t ready, room;

    if (!shovel_look(h, q, SHOVEL_SOURCE))
        return 0;
    shovel_set_note(q, q->consumers[SHOVEL_SOURCE] != 0 && !q->stream ? SHOVEL_IN_USE : NULL);
    ready = q->note != NULL ? 0 : q->depth[SHOVEL_SOURCE];
    if (q->stream && ready > page->next_offset && ready != q->read_depth)
        ready -= page->next_offset;
    else if (q->stream) /* retention lowers the depth, and RabbitMQ's is late */
        ready = last || ready != q->read_depth || clock_mono_us() - q->read_us > STREAM_IDLE_US ? most : 0;
    if ((ready == 0 && !q->expires) || !shovel_look(h, q, SHOVEL_TARGET) || ready == 0)
        return 0;
    if (!q->stream && !inspect_seal(h, q, page))
        return 0;
    room = room_of(q, page);
    if (room == 0) {
        shovel_set_note(q, "the target queue is full");
        return 0;
    }
    ready = MIN_OF(ready, room);
    if (page->n != 0 && q->limits.bytes >= 0 && q->window != 0)
        ready = MIN_OF(ready, (uint64_t)q->window);
    if (page->n != 0)
        return q->stream ? page->n : (size_t)MIN_OF(ready, (uint64_t)page->n);
    return (size_t)MIN_OF(MIN_OF(ready, most), (uint64_t)(q->window != 0 ? q->window : WINDOW_FIRST));
}

static void fit_window(const struct shovel *h, struct shovel_queue *q, const struct message_batches *p)
{
    uint64_t rate = (uint64_t)h->transfer->rate;
    uint64_t bytes = rate == 0 ? FLIGHT_BYTES : MIN_OF((uint64_t)FLIGHT_BYTES, rate / FLIGHTS_A_SECOND);
    uint64_t most = MIN_OF(bytes * p->n / (p->bytes + 1), (uint64_t)JOURNAL_FLIGHT_MAX);

    q->window = (size_t)MAX_OF((uint64_t)1, MIN_OF(most, (uint64_t)MAX_OF(q->window, p->n) * 8));
}

static bool is_in_order(const struct flight *f)
{
    int64_t least = (int64_t)f->page->next_offset;

    for (size_t i = 0; f->queue->stream && i < f->message_batches.n; i++) {
        const struct message_batch *m = &f->message_batches.all[i];

        if (m->partitioned || m->offset < least)
            return amqp_link_fail(link_of(f->queue, SHOVEL_SOURCE),
                                  m->partitioned ? "its topic has several partitions: see export kafka"
                                                 : "the stream's offsets went backwards");
        least = m->offset + 1;
    }
    return true;
}

/* False: the source's link has failed. */
static bool take_and_fly(struct flight *f, size_t count, bool last)
{
    struct shovel_queue *q = f->queue;
    uint64_t depth = q->depth[SHOVEL_SOURCE];
    bool promised = !q->stream || f->page->n != 0 || (depth > f->page->next_offset && depth != q->read_depth);
    struct message_batches_wish wish = {slice_str(q->name), count,
                                        promised ? EXPECTED_MS
                                        : last   ? STREAM_END_MS
                                                 : STREAM_PEEK_MS,
                                        q->stream ? (int64_t)f->page->next_offset : -1, q->auto_delete};

    if (!message_batches_take(&f->message_batches, link_of(q, SHOVEL_SOURCE), &wish) || !is_in_order(f)) {
        q->window = 1;
        return false;
    }
    /* A short flight of a stream means that its publishers are slower than the move. */
    q->trickles += q->stream && last && !f->message_batches.ended &&
                   f->message_batches.n < MAX_OF(q->window, count) &&
                   f->message_batches.bytes < TRICKLE_BYTES;
    if (f->message_batches.ended) {
        q->read_depth = q->depth[SHOVEL_SOURCE];
        q->read_us = clock_mono_us();
    }
    if (f->message_batches.n == 0)
        return true;
    if (!fits(f)) {
        f->given_back = true;
        amqp_link_close(link_of(q, SHOVEL_SOURCE));
        return true;
    }
    fit_window(f->shovel, q, &f->message_batches);
    return fly(f);
}

size_t shovel_turn(struct shovel *h, struct shovel_queue *q, uint64_t most, bool last)
{
    struct journal_page *page = journal_page(h->journal, q->key);
    struct patience patience = {0};
    size_t count;

    if (q->trickles >= TRICKLES_MAX)
        stick(q, "messages are still arriving at the source");
    while (!q->stuck && !h->given_up && (count = plan(h, q, page, most, last)) != 0) {
        struct flight f = {.shovel = h, .queue = q, .page = page};
        bool ok = take_and_fly(&f, count, last);

        q->flown_us = clock_mono_us();
        count = f.message_batches.n;
        transfer_count(h->transfer, f.message_batches.bytes);
        message_batches_fini(&f.message_batches);
        if (ok && !f.given_back)
            return count;
        if (!ok && !try_again(h, q, SHOVEL_SOURCE, &patience))
            break;
    }
    return 0;
}
