/* Moves batches of messages between AMQP servers. The phases of a batch:
 *
 *   1. Read messages from the source, where they stay unacknowledged.
 *   2. Write their hashes and assigned ids to the journal.
 *   3. Publish them through an exchange bound only to their queue, so that routing keys are kept and
 *      CC headers have no effect. Republish if the target disconnects.
 *   4. Journal which messages were confirmed, and that the acks are about to be sent.
 *   5. Ack those at the source and requeue the others. The source's reply ends the batch.
 *
 * After a kill, the source redelivers the batch, and its messages are recognized by hash. Confirmed ones are
 * only acked; the others are republished with the same ids. A GoMsg queue drops duplicate ids, and a stream
 * is searched for them. Only a RabbitMQ queue can receive duplicates.
 *
 * From phase 4 on, the source may have dropped the confirmed messages, so a matching hash may be a different
 * message with the same content. Each batch therefore has a sentinel: an exchange at the source that is
 * deleted just before the acks. While it exists, the source has dropped nothing. If it is missing for any
 * reason, the confirmed messages are forgotten and counted as possible duplicates. */
#include "ctl/migrate/rabbitmq/shovel.h"

#include <inttypes.h>
#include <poll.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/hash.h"
#include "base/mem.h"
#include "base/rand.h"
#include "ctl/client/admin_client.h"

enum {
    CHANNEL = AMQP_LINK_CHANNEL,
    WINDOW_FIRST = 8,
    BATCH_BYTES = 4 << 20,
    BATCHES_PER_SECOND = 4, /* minimum when rate-limited */
    EXPECTED_MS = 3000,     /* wait for a message counted in the depth; it may have expired */
    STREAM_END_MS = 500,    /* wait for a message that may not exist */
    STREAM_PEEK_MS = 50,    /* the same, if the stream will be polled again */
    TRICKLE_BYTES = 64 << 10,
    TRICKLES_MAX = 10,
    STREAM_IDLE_US = 10000000,
    RETRY_MS = 100,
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

static void mark_stuck(struct shovel_queue *q, const char *why)
{
    shovel_set_note(q, why);
    q->stuck = true;
}

/* ---- connections ---- */

/* Each connection declares an exclusive queue as a lock. This prevents concurrent migrations and migrating a
 * server to itself, and makes a reconnect wait until the server has requeued the old connection's
 * messages. */
static bool open_conn(struct shovel *h, struct shovel_vhost *v, enum shovel_side side)
{
    struct amqp_link *l = &v->links[side];
    struct buf arguments = {0};

    if (!amqp_link_open(l, &h->endpoints[side], v->name))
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

    return mem_printf("%s: %s%s", h->endpoints[side].address, l->wire.why, hint);
}

/* Retry state of one operation. Zero-initialised. */
struct retry {
    uint64_t since_us;
};

/* Closes a failed connection. Returns true if the operation may be retried; otherwise sets *ret_why
 * (owned). */
static bool recover(struct shovel *h, struct shovel_vhost *v, enum shovel_side side, struct retry *p,
                    char **ret_why)
{
    int ms = h->endpoints[side].options->timeout_ms != 0 ? h->endpoints[side].options->timeout_ms : ANSWER_MS;
    bool may = amqp_link_may_recover(&v->links[side]), first = p->since_us == 0;
    char *why = reason_of(h, v, side), *shown = render_name(slice_str(why));

    amqp_link_close(&v->links[side]);
    if (first)
        p->since_us = clock_mono_us();
    h->aborted |= may && clock_mono_us() - p->since_us > (uint64_t)ms * 1000;
    if (may && (first || h->aborted))
        fprintf(stderr, "gomsgctl: %s; %s\n", shown, h->aborted ? "giving up" : "trying again");
    mem_free(shown);
    if (!may || h->aborted) {
        *ret_why = why;
        return false;
    }
    mem_free(why);
    (void)poll(NULL, 0, RETRY_MS);
    return true;
}

static bool connect_vhost(struct shovel *h, struct shovel_vhost *v, enum shovel_side side)
{
    struct retry retry = {0};

    while (v->refusal == NULL && !h->aborted)
        if (v->links[side].open || open_conn(h, v, side))
            return true;
        else
            (void)recover(h, v, side, &retry, &v->refusal);
    return false;
}

static bool connect_queue(struct shovel *h, struct shovel_queue *q, enum shovel_side side)
{
    if (connect_vhost(h, q->vhost, side))
        return true;
    mark_stuck(q, q->vhost->refusal != NULL ? q->vhost->refusal : "the migration was aborted");
    return false;
}

/* NOT_FOUND may be temporary; the definitions decide whether the queue was deleted. */
static bool try_again(struct shovel *h, struct shovel_queue *q, enum shovel_side side, struct retry *p)
{
    bool missing = link_of(q, side)->code == AMQP_NOT_FOUND;
    char *why = NULL;

    if (side == SHOVEL_TARGET)
        q->exchanges = 0; /* a restart may have dropped a transient queue's bindings */
    if (recover(h, q->vhost, side, p, &why))
        return true;
    shovel_set_note(q, why);
    q->stuck |= !missing;
    mem_free(why);
    return false;
}

/* ---- queue depth and read-back ---- */

static bool query_depth(struct shovel_queue *q, enum shovel_side side)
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

/* A RabbitMQ quorum queue still counts our own consumer until it has committed the ack. */
static bool may_count_us(const struct shovel_queue *q)
{
    return q->quorum && q->consumers[SHOVEL_SOURCE] != 0 && q->last_batch_us != 0 &&
           clock_mono_us() - q->last_batch_us < (uint64_t)EXPECTED_MS * 1000;
}

bool shovel_query(struct shovel *h, struct shovel_queue *q, enum shovel_side side)
{
    struct retry retry = {0};

    while (connect_queue(h, q, side)) {
        if (!query_depth(q, side)) {
            if (!try_again(h, q, side, &retry))
                break;
        } else if (side == SHOVEL_SOURCE && may_count_us(q)) {
            (void)poll(NULL, 0, 1);
        } else {
            return true;
        }
    }
    return false;
}

/* A RabbitMQ quorum queue reports depth 0 while it is recovering or slow to respond. */
bool shovel_probe_source(struct shovel *h, struct shovel_queue *q)
{
    const struct moved_batch_request req = {
        .queue = slice_str(q->name), .max = 1, .offset = -1, .by_get = true};
    struct retry retry = {0};

    while (shovel_query(h, q, SHOVEL_SOURCE)) {
        struct moved_batch p = {0};
        bool ok;

        if (!q->quorum || q->depth[SHOVEL_SOURCE] != 0 || q->consumers[SHOVEL_SOURCE] != 0)
            return true;
        ok = moved_batch_read(&p, link_of(q, SHOVEL_SOURCE), &req);
        q->depth[SHOVEL_SOURCE] = p.n;
        if (ok && p.n != 0)
            amqp_link_close(link_of(q, SHOVEL_SOURCE));
        moved_batch_fini(&p);
        if (ok)
            return true;
        if (!try_again(h, q, SHOVEL_SOURCE, &retry))
            break;
    }
    return false;
}

/* RabbitMQ streams store messages in another format, which is only guaranteed to preserve the body. */
static uint64_t summand(const struct shovel_queue *q, const struct moved_message *m)
{
    if (m->own_id) /* indistinguishable from other messages at the target */
        return 0;
    return !q->stream ? m->hash : m->body.len == 0 ? 1 : siphash13(m->body.data, m->body.len, 0, 0);
}

static void put_ack(struct amqp_link *l, const struct moved_batch *p)
{
    if (p->n != 0)
        amqp_put_basic_ack(&l->wire.out, CHANNEL, &(struct amqp_basic_ack){p->last_tag, true});
}

/* Reads the target from `offset`, or a queue's head, to the end, and calls `fn` for this migration's
 * messages. */
static bool read_target(struct shovel *h, struct shovel_queue *q, uint64_t offset,
                        void (*fn)(void *arg, const struct moved_message *m), void *arg)
{
    struct moved_batch_request req = {slice_str(q->name), WINDOW_FIRST, 0, q->stream ? (int64_t)offset : -1,
                                      !q->stream};
    const struct journal_page *page = journal_page(h->journal, q->key);
    struct amqp_link *l = link_of(q, SHOVEL_TARGET);
    bool ok = query_depth(q, SHOVEL_TARGET), more = true;

    while (ok && more) {
        struct moved_batch p = {0};
        int64_t promised = (int64_t)q->depth[SHOVEL_TARGET] - req.offset;

        if (q->stream && promised > 0)
            req.max = MIN_OF(req.max, (size_t)promised);
        req.quiet_ms = promised > 0 ? EXPECTED_MS : STREAM_END_MS;
        ok = moved_batch_read(&p, l, &req);
        for (size_t i = 0; ok && i < p.n; i++)
            if (p.all[i].id.mark == page->mark)
                fn(arg, &p.all[i]);
        more = p.n == req.max || (q->stream && promised > 0 && !p.ended);
        if (ok && q->stream && more) {
            more = p.all[p.n - 1].offset >= req.offset;
            req.offset = p.all[p.n - 1].offset + 1;
        }
        if (ok && q->stream)
            put_ack(l, &p);
        req.max = MAX_OF((size_t)1, MIN_OF((size_t)JOURNAL_BATCH_MAX, BATCH_BYTES * p.n / (p.bytes + 1)));
        moved_batch_fini(&p);
    }
    return ok;
}

struct summing {
    const struct shovel_queue *queue;
    uint64_t sum;
};

static void add_up(void *arg, const struct moved_message *m)
{
    struct summing *s = arg;

    s->sum += summand(s->queue, m);
}

bool shovel_read_back(struct shovel *h, struct shovel_queue *q, uint64_t *ret_sum)
{
    struct retry retry = {0};

    while (connect_queue(h, q, SHOVEL_TARGET)) {
        struct summing s = {q, 0};

        if (read_target(h, q, 0, add_up, &s)) {
            if (!q->stream) /* requeues them in order */
                amqp_link_close(link_of(q, SHOVEL_TARGET));
            *ret_sum = s.sum;
            return true;
        }
        if (!try_again(h, q, SHOVEL_TARGET, &retry))
            break;
    }
    return false;
}

/* ---- the sentinel exchange ---- */

static size_t count_confirmed(const struct journal_page *page)
{
    size_t n = 0;

    for (size_t i = 0; i < page->n; i++)
        n += page->in_flight[i].confirmed;
    return n;
}

static void forget_confirmed(struct journal_page *page)
{
    size_t kept = 0;

    for (size_t i = 0; i < page->n; i++)
        if (!page->in_flight[i].confirmed)
            page->in_flight[kept++] = page->in_flight[i];
    page->n = kept;
}

static void sentinel_name(const struct journal_page *page, char ret[EXCHANGE_TEXT])
{
    snprintf(ret, EXCHANGE_TEXT, SHOVEL_PREFIX "%016" PRIx64 ".seal", page->mark);
}

/* Durable only in GoMsg: a RabbitMQ that crashes may forget the deletion and keep the acknowledgement. */
static bool declare_sentinel(const struct shovel *h, struct amqp_link *l, const struct journal_page *page,
                             bool passive)
{
    char name[EXCHANGE_TEXT];

    sentinel_name(page, name);
    amqp_put_exchange_declare(&l->wire.out, CHANNEL,
                              &(struct amqp_exchange_declare){.exchange = slice_str(name),
                                                              .type = SLICE_LIT("fanout"),
                                                              .passive = passive,
                                                              .durable = h->durable_sentinel,
                                                              .internal = true});
    return amqp_link_expect(l, AMQP_ID_exchange_declare_ok, NULL);
}

/* The server completes the deletion before it handles later methods on the channel. */
static void put_sentinel_delete(struct amqp_link *l, const struct journal_page *page)
{
    char name[EXCHANGE_TEXT];

    sentinel_name(page, name);
    amqp_put_exchange_delete(&l->wire.out, CHANNEL,
                             &(struct amqp_exchange_delete){.exchange = slice_str(name), .nowait = true});
}

/* Recovers from an interruption in phase 4 or later. Returns false and sets q->note if the source cannot be
 * queried. */
static bool check_sentinel(struct shovel *h, struct shovel_queue *q, struct journal_page *page)
{
    struct amqp_link *l = link_of(q, SHOVEL_SOURCE);
    struct retry retry = {0};

    while (page->acking && connect_queue(h, q, SHOVEL_SOURCE)) {
        if (declare_sentinel(h, l, page, true)) {
            page->acking = false;
        } else if (l->code == AMQP_NOT_FOUND) {
            amqp_link_close(l);
            page->maybe_twice += count_confirmed(page);
            forget_confirmed(page);
            page->acking = false;
        } else if (!try_again(h, q, SHOVEL_SOURCE, &retry)) {
            break;
        }
    }
    return !page->acking && connect_queue(h, q, SHOVEL_SOURCE);
}

/* ---- one batch ---- */

struct batch {
    struct shovel *shovel;
    struct shovel_queue *queue;
    struct journal_page *page; /* entry i belongs to message i */
    struct moved_batch messages;
    bool requeued;                  /* requeued before any publish */
    bool unsure[JOURNAL_BATCH_MAX]; /* published, but the outcome is unknown */
};

static void confirm(struct batch *f, size_t i)
{
    if (f->page->in_flight[i].confirmed)
        return;
    f->page->in_flight[i].confirmed = true;
    f->page->moved++;
    f->page->bytes += f->messages.all[i].body.len;
    f->page->sum += summand(f->queue, &f->messages.all[i]);
    f->queue->moved++;
    f->shovel->moved++;
}

/* Finds the message's entry in the interrupted batch and marks it used. Returns NULL for a new message. */
static struct journal_entry *match_entry(struct batch *f, const struct moved_message *m, bool *used)
{
    struct journal_page *page = f->page;

    for (size_t i = 0; i < page->n && (m->redelivered || f->queue->stream); i++) {
        if (used[i] || page->in_flight[i].hash != m->hash)
            continue;
        used[i] = true;
        return &page->in_flight[i];
    }
    return NULL;
}

/* A RabbitMQ 3 quorum queue redelivers in any order. The journal has the original order. */
static void restore_order(struct batch *f)
{
    struct moved_message *all = f->messages.all;
    size_t placed = 0;

    for (size_t e = 0; e < f->page->n && !f->queue->stream; e++) {
        size_t i = placed;

        while (i < f->messages.n && !(all[i].redelivered && all[i].hash == f->page->in_flight[e].hash))
            i++;
        if (i == f->messages.n)
            continue;
        struct moved_message m = all[i];

        memmove(all + placed + 1, all + placed, (i - placed) * sizeof(m));
        all[placed++] = m;
    }
}

/* RabbitMQ counts the messages of a stream only every few seconds. */
static bool target_has_any(const struct batch *f)
{
    struct moved_batch_request req = {
        .queue = slice_str(f->queue->name), .max = 1, .quiet_ms = STREAM_END_MS};
    struct amqp_link *l = link_of(f->queue, SHOVEL_TARGET);
    struct moved_batch p = {0};
    bool any;

    if (f->queue->depth[SHOVEL_TARGET] != 0 || f->shovel->target_deduplicates)
        return f->queue->depth[SHOVEL_TARGET] != 0;
    if (moved_batch_read(&p, l, &req))
        put_ack(l, &p);
    else
        amqp_link_close(l);
    any = p.n != 0;
    moved_batch_fini(&p);
    return any;
}

/* Phase 2. */
static bool journal_batch(struct batch *f)
{
    struct journal_entry *entries = mem_calloc(f->messages.n, sizeof(entries[0]));
    bool used[JOURNAL_BATCH_MAX] = {false};
    struct journal_page *page = f->page;
    struct shovel_queue *q = f->queue;

    if (page->mark == 0) {
        rand_secure(&page->mark, sizeof(page->mark));
        page->mark |= 1;
        page->target_nonempty = q->stream && target_has_any(f);
    }
    if (page->n == 0)
        page->target_depth = q->depth[SHOVEL_TARGET];
    for (size_t i = 0; i < f->messages.n; i++) {
        const struct moved_message *m = &f->messages.all[i];
        const struct journal_entry *known = match_entry(f, m, used);
        /* A message from a reverse migration is still in its original stream, because reading removes
         * nothing. */
        bool came_from_there = q->stream && page->target_nonempty && m->id.route == f->shovel->reverse_route;

        entries[i] =
            known != NULL ? *known : (struct journal_entry){m->hash, f->shovel->serial++, came_from_there};
        f->unsure[i] = known != NULL && !known->confirmed;
    }
    /* Higher-priority messages may have overtaken the unmatched ones, which will not be recognized when they
     * arrive. */
    for (size_t i = 0; i < page->n; i++)
        page->maybe_twice += !used[i];
    page->acking = false;
    mem_free(page->in_flight);
    page->in_flight = entries;
    page->n = f->messages.n;
    return journal_write(f->shovel->journal, q->key, true);
}

static bool is_deduplicated(const struct batch *f, const struct moved_message *m)
{
    return f->shovel->target_deduplicates && !f->queue->stream && !m->own_id && !m->task;
}

/* Consumers see the exchange name, and some republish to it. The default exchange outlives the migration. */
static bool is_direct(const struct batch *f, const struct moved_message *m)
{
    return m->task || (!is_deduplicated(f, m) && !m->has_cc && m->exchange.len == 0 &&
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
        amqp_table_put_i32(&arguments, "x-cache-size", 2 * JOURNAL_BATCH_MAX);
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

    if (!connect_vhost(h, v, side))
        return;
    amqp_put_exchange_delete(&l->wire.out, CHANNEL,
                             &(struct amqp_exchange_delete){.exchange = slice_str(name)});
    if (!amqp_link_expect(l, AMQP_ID_exchange_delete_ok, NULL))
        amqp_link_close(l);
}

static void confirm_found(void *arg, const struct moved_message *m)
{
    struct batch *f = arg;

    for (size_t i = 0; i < f->page->n; i++)
        if (f->page->in_flight[i].id == m->id.serial)
            confirm(f, i);
}

/* A stream's depth never exceeds its end offset, so the batch starts at or after the depth recorded before
 * it. */
static bool find_unsure(struct batch *f)
{
    for (size_t i = 0; f->queue->stream && i < f->page->n; i++)
        if (f->unsure[i] && !f->page->in_flight[i].confirmed)
            return read_target(f->shovel, f->queue, f->page->target_depth, confirm_found, f);
    return true;
}

/* `sent` holds the indexes of the `n` publishes that end at vhost->published. */
static bool await_confirms(struct batch *f, const size_t *sent, size_t n)
{
    struct amqp_link *l = link_of(f->queue, SHOVEL_TARGET);
    uint64_t first = f->queue->vhost->published - n + 1;
    bool answered[JOURNAL_BATCH_MAX] = {false};
    struct amqp_received m;

    for (size_t open = n; open > 0;) {
        struct reader r;
        uint64_t tag;
        bool multiple;

        if (!amqp_link_recv(l, -1, &m))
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
            else /* a RabbitMQ nack means not stored; in GoMsg a failing leader may have stored it */
                f->unsure[sent[k]] = f->shovel->target_deduplicates;
        }
    }
    return true;
}

/* Publishes the unconfirmed messages and waits for the confirms. */
static bool publish(struct batch *f)
{
    struct shovel_queue *q = f->queue;
    size_t sent[JOURNAL_BATCH_MAX], n = 0;
    char exchanges[2][EXCHANGE_TEXT];

    if (!find_unsure(f))
        return false;
    for (size_t i = 0; i < f->page->n; i++) {
        if (f->page->in_flight[i].confirmed)
            continue;
        if (!is_direct(f, &f->messages.all[i]) &&
            !declare_exchange(q, is_deduplicated(f, &f->messages.all[i])))
            return false;
        sent[n++] = i;
    }
    name_exchange(q, false, exchanges[false]);
    name_exchange(q, true, exchanges[true]);
    for (size_t k = 0; k < n; k++) {
        const struct moved_message *m = &f->messages.all[sent[k]];
        struct moved_message_id id = {f->shovel->route, f->page->mark, f->page->in_flight[sent[k]].id};
        bool directly = is_direct(f, m);

        f->page->maybe_twice += f->unsure[sent[k]] && (q->stream ? m->own_id : !is_deduplicated(f, m));
        f->unsure[sent[k]] = true;
        moved_message_put(m, link_of(q, SHOVEL_TARGET), directly ? "" : exchanges[is_deduplicated(f, m)],
                          directly ? slice_str(q->name) : buf_slice(&m->key), m->own_id ? NULL : &id);
    }
    q->vhost->published += n;
    return await_confirms(f, sent, n);
}

/* Phase 3. Retries leave the source alone, because a requeue counts against a message's delivery limit. */
static void deliver(struct batch *f)
{
    struct shovel_queue *q = f->queue;
    struct retry retry = {0};
    unsigned refusals = 0;

    while (count_confirmed(f->page) < f->page->n && connect_queue(f->shovel, q, SHOVEL_TARGET)) {
        if (!publish(f)) {
            q->stuck = !try_again(f->shovel, q, SHOVEL_TARGET, &retry);
        } else if (count_confirmed(f->page) < f->page->n) {
            if (++refusals == REFUSALS_MAX)
                mark_stuck(q, "the target refuses messages: its queue may be full");
            (void)poll(NULL, 0, RETRY_MS);
        }
        if (q->stuck)
            return;
    }
}

/* Phase 5. For a stream, the ack only grants credit. */
static bool ack_source(struct batch *f)
{
    struct amqp_link *l = link_of(f->queue, SHOVEL_SOURCE);

    if (!f->queue->stream)
        put_sentinel_delete(l, f->page);
    if (f->queue->stream || count_confirmed(f->page) == f->page->n) {
        put_ack(l, &f->messages);
    } else {
        for (size_t i = 0; i < f->page->n; i++)
            if (f->page->in_flight[i].confirmed)
                amqp_put_basic_ack(&l->wire.out, CHANNEL,
                                   &(struct amqp_basic_ack){f->messages.all[i].tag, false});
    }
    return query_depth(f->queue, SHOVEL_SOURCE);
}

/* Keeps in the page only the entries that a later run must recognize. */
static void end_batch(struct batch *f)
{
    struct journal_page *page = f->page;

    page->acking = false;
    if (f->queue->stream && count_confirmed(page) < page->n)
        return;
    if (f->queue->stream)
        page->next_offset = (uint64_t)f->messages.all[page->n - 1].offset + 1;
    forget_confirmed(page);
}

/* The target's size in bytes is only an estimate. If it dropped messages on overflow, stop before it drops
 * more. */
static void watch_for_drops(struct batch *f, uint64_t expected)
{
    struct shovel_queue *q = f->queue;

    if (q->limits.bytes >= 0 && !q->stuck && q->consumers[SHOVEL_TARGET] == 0 &&
        shovel_query(f->shovel, q, SHOVEL_TARGET) && q->consumers[SHOVEL_TARGET] == 0 &&
        q->depth[SHOVEL_TARGET] < expected)
        mark_stuck(
            q, "messages disappeared from the target queue, which has no consumer: its length limit may be "
               "dropping them");
}

/* Phases 2 to 5. Returns false if the source connection failed. */
static bool move_batch(struct batch *f)
{
    struct shovel *h = f->shovel;
    struct shovel_queue *q = f->queue;
    bool acked = true, fresh = f->page->n == 0;

    restore_order(f);
    h->aborted |= !journal_batch(f);
    /* Declare the sentinel only now that the journal no longer refers to the previous batch's acks. */
    if (!h->aborted && !q->stream && !declare_sentinel(h, link_of(q, SHOVEL_SOURCE), f->page, false))
        return false;
    if (!h->aborted)
        deliver(f);
    if (!h->aborted && fresh)
        watch_for_drops(f, q->depth[SHOVEL_TARGET] + count_confirmed(f->page));
    f->page->acking = true;
    if (journal_write(h->journal, q->key, !q->stream)) {
        acked = ack_source(f);
        if (acked)
            end_batch(f);
        h->aborted |= !journal_write(h->journal, q->key, false);
    } else {
        h->aborted = true;
    }
    if (acked && f->page->n != 0) /* requeues the rest in place */
        amqp_link_close(link_of(q, SHOVEL_SOURCE));
    return acked;
}

/* ---- batch sizing ---- */

/* Estimates the target's free bytes from the average size of the migrated messages. */
static uint64_t bytes_free(const struct shovel_queue *q, const struct journal_page *page, uint64_t first_size)
{
    double each = page->moved == 0 ? (double)first_size : (double)page->bytes / (double)page->moved;
    double held = each * (double)q->depth[SHOVEL_TARGET] + 0.5;

    return held >= (double)q->limits.bytes ? 0 : (uint64_t)q->limits.bytes - (uint64_t)held;
}

/* Returns how many more messages fit before the target drops its oldest. */
static uint64_t capacity_of(const struct shovel_queue *q, const struct journal_page *page)
{
    uint64_t capacity = UINT64_MAX, bytes;

    if (q->limits.length >= 0)
        capacity = (uint64_t)q->limits.length - MIN_OF((uint64_t)q->limits.length, q->depth[SHOVEL_TARGET]);
    if (q->limits.bytes < 0)
        return capacity;
    bytes = bytes_free(q, page, q->too_large);
    if (bytes < q->too_large)
        return 0;
    if (page->moved == 0)
        return MIN_OF(capacity, (uint64_t)1);
    return MIN_OF(capacity, MAX_OF(bytes / (page->bytes / page->moved + 1), (uint64_t)1));
}

/* Whether the batch fits the target's byte limit. If not, shrinks the window for the next one. */
static bool fits(struct batch *f)
{
    struct shovel_queue *q = f->queue;
    uint64_t bytes = q->limits.bytes < 0 ? UINT64_MAX : bytes_free(q, f->page, f->messages.all[0].body.len);

    for (size_t i = 0; i < f->messages.n; i++) {
        if (f->messages.all[i].body.len > bytes) {
            q->window = MAX_OF(i, (size_t)1);
            q->too_large = i == 0 ? f->messages.all[0].body.len : 0;
            return false;
        }
        bytes -= f->messages.all[i].body.len;
    }
    q->too_large = 0;
    return true;
}

/* Returns how many messages to read now. If 0, q->note may have the reason. */
static size_t plan(struct shovel *h, struct shovel_queue *q, struct journal_page *page, uint64_t most,
                   bool last)
{
    uint64_t ready, capacity;

    if (!shovel_query(h, q, SHOVEL_SOURCE))
        return 0;
    shovel_set_note(q, q->consumers[SHOVEL_SOURCE] != 0 && !q->stream ? SHOVEL_IN_USE : NULL);
    ready = q->note != NULL ? 0 : q->depth[SHOVEL_SOURCE];
    if (q->stream && ready > page->next_offset && ready != q->read_depth)
        ready -= page->next_offset;
    else if (q->stream) /* retention lowers the depth, and RabbitMQ's count lags */
        ready = last || ready != q->read_depth || clock_mono_us() - q->read_us > STREAM_IDLE_US ? most : 0;
    if ((ready == 0 && !q->expires) || !shovel_query(h, q, SHOVEL_TARGET) || ready == 0)
        return 0;
    if (!q->stream && !check_sentinel(h, q, page))
        return 0;
    capacity = capacity_of(q, page);
    if (capacity == 0) {
        shovel_set_note(q, "the target queue is full");
        return 0;
    }
    ready = MIN_OF(ready, capacity);
    if (page->n != 0 && q->limits.bytes >= 0 && q->window != 0)
        ready = MIN_OF(ready, (uint64_t)q->window);
    if (page->n != 0)
        return q->stream ? page->n : (size_t)MIN_OF(ready, (uint64_t)page->n);
    return (size_t)MIN_OF(MIN_OF(ready, most), (uint64_t)(q->window != 0 ? q->window : WINDOW_FIRST));
}

static void fit_window(const struct shovel *h, struct shovel_queue *q, const struct moved_batch *p)
{
    uint64_t rate = (uint64_t)h->transfer->rate;
    uint64_t bytes = rate == 0 ? BATCH_BYTES : MIN_OF((uint64_t)BATCH_BYTES, rate / BATCHES_PER_SECOND);
    uint64_t most = MIN_OF(bytes * p->n / (p->bytes + 1), (uint64_t)JOURNAL_BATCH_MAX);

    q->window = (size_t)MAX_OF((uint64_t)1, MIN_OF(most, (uint64_t)MAX_OF(q->window, p->n) * 8));
}

static bool is_in_order(const struct batch *f)
{
    int64_t least = (int64_t)f->page->next_offset;

    for (size_t i = 0; f->queue->stream && i < f->messages.n; i++) {
        const struct moved_message *m = &f->messages.all[i];

        if (m->partitioned || m->offset < least)
            return amqp_link_fail(link_of(f->queue, SHOVEL_SOURCE),
                                  m->partitioned ? "its topic has several partitions: see export kafka"
                                                 : "the stream's offsets went backwards");
        least = m->offset + 1;
    }
    return true;
}

/* Returns false if the source connection failed. */
static bool read_and_move(struct batch *f, size_t count, bool last)
{
    struct shovel_queue *q = f->queue;
    uint64_t depth = q->depth[SHOVEL_SOURCE];
    bool promised = !q->stream || f->page->n != 0 || (depth > f->page->next_offset && depth != q->read_depth);
    struct moved_batch_request req = {slice_str(q->name), count,
                                      promised ? EXPECTED_MS
                                      : last   ? STREAM_END_MS
                                               : STREAM_PEEK_MS,
                                      q->stream ? (int64_t)f->page->next_offset : -1, q->auto_delete};

    if (!moved_batch_read(&f->messages, link_of(q, SHOVEL_SOURCE), &req) || !is_in_order(f)) {
        q->window = 1;
        return false;
    }
    /* A short stream batch means that the publishers are slower than the migration. */
    q->trickles += q->stream && last && !f->messages.ended && f->messages.n < MAX_OF(q->window, count) &&
                   f->messages.bytes < TRICKLE_BYTES;
    if (f->messages.ended) {
        q->read_depth = q->depth[SHOVEL_SOURCE];
        q->read_us = clock_mono_us();
    }
    if (f->messages.n == 0)
        return true;
    if (!fits(f)) {
        f->requeued = true;
        amqp_link_close(link_of(q, SHOVEL_SOURCE));
        return true;
    }
    fit_window(f->shovel, q, &f->messages);
    return move_batch(f);
}

size_t shovel_step(struct shovel *h, struct shovel_queue *q, uint64_t most, bool last)
{
    struct journal_page *page = journal_page(h->journal, q->key);
    struct retry retry = {0};
    size_t count;

    if (q->trickles >= TRICKLES_MAX)
        mark_stuck(q, "messages are still arriving at the source");
    while (!q->stuck && !h->aborted && (count = plan(h, q, page, most, last)) != 0) {
        struct batch f = {.shovel = h, .queue = q, .page = page};
        bool ok = read_and_move(&f, count, last);

        q->last_batch_us = clock_mono_us();
        count = f.messages.n;
        transfer_count(h->transfer, f.messages.bytes);
        moved_batch_fini(&f.messages);
        if (ok && !f.requeued)
            return count;
        if (!ok && !try_again(h, q, SHOVEL_SOURCE, &retry))
            break;
    }
    return 0;
}
