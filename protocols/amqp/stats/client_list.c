#include "protocols/amqp/stats/client_list.h"

#include "protocols/amqp/batch.h"
#include "protocols/amqp/stats/rates.h"
#include "protocols/amqp/session.h"
#include "protocols/amqp/tx.h"

enum { CONNS_PER_STEP = 256, ADDRESS_MAX = 128 };

struct walk {
    struct amqp_front *front;
    const struct amqp_conn_filter *which;
    void (*fn)(struct walk *w, struct amqp_session *s);
    struct buf ids; /* of the connections of one worker */
    struct reader left;
    char peer[ADDRESS_MAX], local[ADDRESS_MAX]; /* of the session that fn gets */
    /* for listing */
    enum amqp_client_list_depth depth;
    struct buf *out, record;
    /* for closing */
    struct slice reason;
    uint64_t closed;
};

static void note_id(struct conn *c, void *arg)
{
    struct walk *w = arg;

    if (c->ops == &w->front->ops)
        buf_put_be64(&w->ids, c->id);
}

static void note_ids(struct worker *worker, void *arg)
{
    worker_each_conn(worker, note_id, arg);
}

static bool is_chosen(struct walk *w, const struct amqp_session *s)
{
    char name[2 * ADDRESS_MAX + 4];

    if (s == NULL || s->state != AMQP_RUNNING ||
        (w->which->user.len != 0 && !slice_eq(w->which->user, s->user)))
        return false;
    conn_peer_text(s->conn, w->peer, sizeof(w->peer));
    /* All clients of a unix socket have one address. */
    if (strncmp(w->peer, "unix:", 5) == 0)
        snprintf(w->peer, sizeof(w->peer), "unix:%u.%llu", topology_node_id(w->front->o.topology),
                 (unsigned long long)s->conn_id);
    conn_local_text(s->conn, w->local, sizeof(w->local));
    snprintf(name, sizeof(name), "%s -> %s", w->peer, w->local);
    return w->which->name.len == 0 || slice_eq(w->which->name, slice_str(name));
}

static void walk_some(struct worker *worker, void *arg)
{
    struct walk *w = arg;

    for (unsigned i = 0; i < CONNS_PER_STEP && reader_left(&w->left) > 0; i++) {
        struct conn *c = worker_find_conn(worker, reader_be64(&w->left));

        if (c != NULL && is_chosen(w, c->session))
            w->fn(w, c->session);
    }
}

static void walk_all(struct walk *w)
{
    struct workers *workers = w->front->o.workers;

    for (unsigned i = 0; i < workers_client_count(workers); i++) {
        buf_clear(&w->ids);
        worker_run(workers_get(workers, i), note_ids, w);
        for (w->left = reader_of(buf_slice(&w->ids)); reader_left(&w->left) > 0;)
            worker_run(workers_get(workers, i), walk_some, w);
    }
    buf_fini(&w->ids);
    buf_fini(&w->record);
}

/* ---- listing ---- */

#define PUT_NUMBER(name) buf_put_varint(&w->record, info.name);
#define PUT_SLICE(name) buf_put_lslice(&w->record, info.name);

static void end_record(struct walk *w, enum amqp_client_list_depth kind)
{
    buf_put_u8(w->out, (uint8_t)kind);
    buf_put_lslice(w->out, buf_slice(&w->record));
    buf_clear(&w->record);
}

/* The engine fields read here were set before the consumer was attached. */
static void put_consumer(struct walk *w, const struct amqp_consumer *c)
{
    const struct amqp_source *src = &c->channel->sources[c->source];
    uint64_t now_us = worker_now_us(c->aw->worker);
    struct amqp_consumer_info info = {.tag = c->tag,
                                      .queue_id = (int64_t)src->queue_id,
                                      .prefetch = c->qc.prefetch,
                                      .priority = c->qc.priority,
                                      .no_ack = c->qc.no_ack,
                                      .exclusive = c->qc.exclusive,
                                      .own_timeout_ms = src->timeout_ms,
                                      .node_timeout_ms =
                                          AMQP_LIMIT(c->channel->session, consumer_timeout_ms)};

    info.unacked_plus_one = (int64_t)src->outstanding + 1;
    info.idle_ms = (int64_t)(now_us - MIN_OF(now_us, src->active_us)) / 1000;
    AMQP_SEEN_CONSUMER(PUT_NUMBER, PUT_SLICE)
    end_record(w, AMQP_CLIENT_LIST_CONSUMERS);
}

/* Publishes are confirmed in order: first those in rounds, then those in a waiting batch. */
static uint64_t unconfirmed(const struct amqp_channel *ch)
{
    const struct amqp_batch *b = ch->session->batch;

    if (!ch->confirming)
        return 0;
    LIST_FOREACH (n, &ch->session->rounds) {
        const struct amqp_round *r = LIST_ENTRY(n, struct amqp_round, hold.node);

        for (uint32_t i = 0; i < r->part_count; i++)
            if (r->parts[i].serial == ch->serial)
                return ch->published + 1 - r->parts[i].first;
    }
    for (uint32_t i = 0; b != NULL && i < b->publish_count; i++)
        if (b->publishes[i].channel == ch && b->publishes[i].confirm != 0)
            return ch->published + 1 - b->publishes[i].confirm;
    return 0;
}

static void put_channel(struct walk *w, struct amqp_channel *ch)
{
    struct amqp_channel_info info = {.number = ch->number,
                                     .closing = ch->state != AMQP_CHANNEL_OPEN,
                                     .confirming = ch->confirming,
                                     .transactional = ch->tx != NULL,
                                     .prefetch = ch->prefetch,
                                     .prefetch_global = ch->prefetch_global,
                                     .consumers = ch->consumer_count,
                                     .unacked = amqp_unacked_count(&ch->unacked),
                                     .tx_publishes = ch->tx == NULL ? 0 : ch->tx->publish_count,
                                     .tx_settles = ch->tx == NULL ? 0 : ch->tx->settle_count};
    uint64_t before[AMQP_EVENTS] = {0};
    uint8_t events[2 * AMQP_EVENTS * VARINT_MAX];
    size_t len = 0;

    info.span_ms =
        (int64_t)amqp_samples_get(ch->past, worker_now_us(ch->session->aw->worker), before, AMQP_EVENTS);
    for (size_t i = 0; i < AMQP_EVENTS; i++) {
        len += uvarint_put(events + len, ch->events[i]);
        len += uvarint_put(events + len, before[i]);
    }
    info.events = slice_of(events, len);
    info.unconfirmed_plus_one = (int64_t)unconfirmed(ch) + 1;
    AMQP_SEEN_CHANNEL(PUT_NUMBER, PUT_SLICE)
    end_record(w, AMQP_CLIENT_LIST_CHANNELS);
    if (w->depth < AMQP_CLIENT_LIST_CONSUMERS)
        return;
    LIST_FOREACH (n, &ch->consumers)
        put_consumer(w, LIST_ENTRY(n, struct amqp_consumer, node));
}

static void put_connection(struct walk *w, struct amqp_session *s)
{
    const struct conn *c = s->conn;
    uint64_t now_us = worker_now_us(c->worker);
    uint64_t before[2] = {0}, span_ms = amqp_samples_get(s->past, now_us, before, 2);
    char certificate[256];
    struct amqp_connection_info info = {
        .peer = slice_str(w->peer),
        .local = slice_str(w->local),
        .user = s->user,
        .vhost = s->vhost,
        .mechanism = slice_str(s->anonymous                      ? "ANONYMOUS"
                               : s->mechanism == SASL_MECHANISMS ? "AMQPLAIN"
                                                                 : sasl_name(s->mechanism)),
        .node = topology_node_id(w->front->o.topology),
        .tls = conn_is_tls(c),
        .blocked = s->blocked,
        .channels = s->channel_count,
        .channel_max = s->channel_max,
        .frame_max = s->frame_max,
        .heartbeat_s = s->heartbeat_s,
        .connected_ms = worker_wall_ms(c->worker) - (int64_t)(now_us - MIN_OF(now_us, c->opened_us)) / 1000,
        .bytes_in = (int64_t)c->bytes_in,
        .bytes_out = (int64_t)c->bytes_out,
        .bytes_waiting = (int64_t)conn_output_pending(c),
        .span_ms = (int64_t)span_ms,
        .bytes_in_before = (int64_t)before[0],
        .bytes_out_before = (int64_t)before[1],
    };

    if (w->depth == AMQP_CLIENT_LIST_CONNECTIONS) {
        info.properties = buf_slice(&s->client_properties);
        if (conn_peer_certificate_name(c, certificate, sizeof(certificate)))
            info.certificate = slice_str(certificate);
    }
    for (uint32_t i = 0; i < s->channel_count; i++)
        info.consumers += s->channels[i]->consumer_count;
    AMQP_SEEN_CONNECTION(PUT_NUMBER, PUT_SLICE)
    end_record(w, AMQP_CLIENT_LIST_CONNECTIONS);
    for (uint32_t i = 0; w->depth >= AMQP_CLIENT_LIST_CHANNELS && i < s->channel_count; i++)
        put_channel(w, s->channels[i]);
}

void amqp_client_list_take(struct amqp_front *f, const struct amqp_conn_filter *which,
                           enum amqp_client_list_depth depth, struct buf *out)
{
    walk_all(&(struct walk){.front = f, .which = which, .fn = put_connection, .depth = depth, .out = out});
}

/* ---- closing ---- */

static void force_close(struct walk *w, struct amqp_session *s)
{
    s->method = 0;
    amqp_connection_fail(s, AMQP_CONNECTION_FORCED, "%.*s", SLICE_FMT(w->reason));
    w->closed++;
}

uint64_t amqp_client_list_close(struct amqp_front *f, const struct amqp_conn_filter *which,
                                struct slice reason)
{
    struct walk w = {.front = f, .which = which, .fn = force_close, .reason = reason};

    walk_all(&w);
    return w.closed;
}

/* ---- reading ---- */

bool amqp_client_list_next(struct reader *r, struct amqp_client_list_record *ret)
{
    ret->kind = reader_u8(r);
    ret->bytes = reader_lslice(r);
    return !r->bad;
}

#define GET_NUMBER(name) ret->name = reader_varint(&r);
#define GET_SLICE(name) ret->name = reader_lslice(&r);

void amqp_client_list_connection(struct slice bytes, struct amqp_connection_info *ret)
{
    struct reader r = reader_of(bytes);

    AMQP_SEEN_CONNECTION(GET_NUMBER, GET_SLICE)
}

void amqp_client_list_channel(struct slice bytes, struct amqp_channel_info *ret)
{
    struct reader r = reader_of(bytes);

    AMQP_SEEN_CHANNEL(GET_NUMBER, GET_SLICE)
}

void amqp_client_list_events(const struct amqp_channel_info *ch, uint64_t ret_now[AMQP_EVENTS],
                             uint64_t ret_before[AMQP_EVENTS])
{
    struct reader r = reader_of(ch->events);

    for (size_t i = 0; i < AMQP_EVENTS; i++) {
        ret_now[i] = reader_uvarint(&r);
        ret_before[i] = reader_uvarint(&r);
    }
}

void amqp_client_list_consumer(struct slice bytes, struct amqp_consumer_info *ret)
{
    struct reader r = reader_of(bytes);

    AMQP_SEEN_CONSUMER(GET_NUMBER, GET_SLICE)
}

struct slice amqp_front_version(const struct amqp_front *f)
{
    struct amqp_value v;

    CHECK(amqp_table_find(buf_slice(&f->server_properties), "version", &v));
    return v.bytes;
}
