/* A connection from its first byte to its end: header, frames, waiting, heartbeats, teardown. What methods do
 * stands in the handlers' files. */
#include "base/clock.h"
#include "base/diag.h"
#include "base/mem.h"
#include "cluster/topology/policy/parameter.h"
#include "io/loop_watch.h"
#include "io/protocol_mismatch.h"
#include "metrics/metrics.h"
#include "protocols/amqp/batch.h"
#include "protocols/amqp/backpressure/block_publisher.h"
#include "protocols/amqp/backpressure/body_memory.h"
#include "protocols/amqp/broadcast_pacing.h"
#include "protocols/amqp/consumer.h"
#include "protocols/amqp/content.h"
#include "protocols/amqp/channel_close.h"
#include "protocols/amqp/connection_limits.h"
#include "protocols/amqp/methods.h"
#include "protocols/amqp/stats/rates.h"
#include "protocols/amqp/remote.h"
#include "protocols/amqp/exchanges/trace.h"

#define CLOSE_WAIT_US 5000000 /* for close-ok */
#define LINGER_US 1000000     /* after close-ok */
#define ANSWERS_MAX (16u << 20)

/* Nothing was sent for half the interval: a heartbeat (section 4.2.7). */
static void beat(struct worker *w, struct io_timer *t)
{
    struct amqp_session *s = CONTAINER_OF(t, struct amqp_session, beat);

    (void)w;
    if (s->state >= AMQP_CLOSING)
        return;
    if (s->conn->bytes_out == s->last_sent_bytes && conn_output_pending(s->conn) == 0)
        amqp_put_heartbeat(conn_out(s->conn));
    s->last_sent_bytes = s->conn->bytes_out + conn_output_pending(s->conn);
}

static void login_lapsed(struct login *l, const char *why)
{
    struct amqp_session *s = CONTAINER_OF(l, struct amqp_session, login);

    s->method = 0;
    if (s->state < AMQP_TUNING)
        conn_abort(s->conn, ERR_AUTH);
    else
        amqp_connection_fail(s, AMQP_CONNECTION_FORCED, "%s", why);
}

int amqp_session_open(struct conn *c)
{
    struct amqp_front *f = conn_listener_arg(c);
    struct amqp_session *s = mem_zalloc(sizeof(*s));

    MAGIC_CHECK(f, AMQP_FRONT_MAGIC);
    /* A visit (internal_session.h) has ops of its own, and has logged in elsewhere. */
    if (c->ops == &f->ops && login_begin(&s->login, f->o.logins, c, login_lapsed) < 0) {
        mem_free(s);
        return ERR_LIMIT;
    }
    MAGIC_INIT(s, AMQP_SESSION_MAGIC);
    s->front = f;
    s->aw = &f->workers[worker_index(c->worker)];
    s->conn = c;
    s->conn_id = c->id;
    s->park.worker = c->worker;
    s->park.retry = amqp_session_unpark;
    s->frame_max = AMQP_LIMIT(s, frame_max);
    s->channel_max = AMQP_LIMIT(s, channel_max);
    list_init(&s->rounds);
    io_timer_init(&s->beat, beat);
    amqp_block_init(s);
    c->session = s;
    amqp_count(&s->aw->count.connections, 1);
    metrics_add(METRIC_AMQP_CONNECTIONS_OPENED, 1);
    return 0;
}

static void session_free(struct amqp_session *s)
{
    CHECK(s->conn == NULL && s->channel_count == 0 && s->batch == NULL && list_empty(&s->rounds));
    amqp_session_wait_drop(s);
    amqp_body_release(s);
    list_remove(&s->failing);
    mem_free(s->failure);
    mem_free(s->past);
    mem_free((void *)s->user.data);
    buf_fini(&s->scoped);
    mem_free((void *)s->vhost.data);
    mem_free(s->channels);
    buf_fini(&s->client_properties);
    buf_fini(&s->exclusive);
    amqp_count(&s->aw->count.connections, (uint64_t)-1);
    metrics_add(METRIC_AMQP_CONNECTIONS_CLOSED, 1);
    MAGIC_FINI(s, AMQP_SESSION_MAGIC);
    mem_free(s);
}

/* Phase 7: gives everything back, as far as partitions let it, and comes again through amqp_session_continue.
 */
static void session_teardown(struct amqp_session *s)
{
    list_remove(&s->remote_full);
    if (s->wait != NULL && s->wait->asking)
        amqp_remote_forget(s);
    if (!amqp_limits_leave(s) || partition_is_parked(&s->park) || s->resting || s->ending != 0 ||
        (s->wait != NULL && ((s->wait->proposed && !s->wait->answered) || s->wait->warming)))
        return;
    if (amqp_batch_flush(s) == ERR_PARKED)
        return;
    while (s->channel_count != 0) {
        struct amqp_channel *ch = s->channels[s->channel_count - 1];

        if (amqp_channel_drain(ch) == ERR_PARKED)
            return;
        amqp_channel_free(ch);
    }
    log_holds_drop(&s->rounds);
    amqp_burst_end(s);
    if (s->wait != NULL && s->wait->exclusive && s->wait->answered) /* nobody was left to hear it */
        amqp_exclusive_declared(s, s->wait->proposal.err, s->wait->proposal.id);
    (void)amqp_exclusive_delete_all(s, false);
    session_free(s);
}

void amqp_session_resume(struct amqp_session *s)
{
    if (s->aw->tracer != NULL && s == &s->aw->tracer->session) {
        s->parked = false;
        amqp_trace_send(s->aw);
        return;
    }
    amqp_block_cancel_retry(s);
    if (s->conn == NULL) {
        session_teardown(s);
        return;
    }
    if (amqp_batch_flush(s) == ERR_PARKED)
        return;
    amqp_failures_flush(s);
    if (amqp_channels_drain(s) == ERR_PARKED)
        return;
    amqp_body_release_if_done(s);
    if (s->parked) {
        s->parked = false;
        list_remove(&s->remote_full);
        conn_resume_input(s->conn);
    }
}

/* "<<1,2,3>>" of the first 16 octets, as RabbitMQ shows them. */
static void payload_text(char *text, size_t size, struct slice payload)
{
    size_t n = 0, shown = payload.data == NULL ? 0 : MIN_OF(payload.len, 16);

    n += (size_t)snprintf(text, size, "%s octets = <<",
                          payload.data != NULL && payload.len > 16 ? "first 16" : "all");
    for (size_t i = 0; i < shown && n + 8 < size; i++)
        n += (size_t)snprintf(text + n, size - n, i == 0 ? "%u" : ",%u", payload.data[i]);
    snprintf(text + n, size - n, ">>");
}

static int unexpected_frame(struct amqp_session *s, const struct amqp_frame *f)
{
    char text[128];

    payload_text(text, sizeof(text), f->payload);
    s->method = 0;
    return amqp_connection_fail(s, AMQP_UNEXPECTED_FRAME, "type %u, %s", f->type, text);
}

static int frame_error(struct amqp_session *s, const struct amqp_frame *f, const char *why)
{
    char text[128];

    payload_text(text, sizeof(text), f->payload);
    s->method = 0;
    return amqp_connection_fail(s, AMQP_FRAME_ERROR, "type %u, %s: %s", f->type, text, why);
}

/* ---- input --------------------------------------------------------------------------------------------- */

static struct slice server_properties(struct amqp_session *s)
{
    const struct topology *v = amqp_session_view(s);
    const struct topo_parameter *name = topo_parameter_find(v, PARAMETER_GLOBAL, SLICE_NONE, SLICE_LIT("cluster_name"));
    struct buf *out = &s->aw->scratch;

    buf_clear(out);
    if (name != NULL && json_is_string(name->json) && json_string_length(name->json) <= UINT8_MAX) {
        amqp_table_copy_without(out, buf_slice(&s->front->server_properties), "cluster_name");
        amqp_table_put_str(out, "cluster_name", slice_str(json_string_value(name->json)));
    } else {
        buf_put_slice(out, buf_slice(&s->front->server_properties));
    }
    if (s->front->o.bus != NULL)
        amqp_put_hint(v, conn_is_tls(s->conn), out);
    return buf_slice(out);
}

static void put_start(struct amqp_session *s)
{
    struct amqp_connection_start m = {.version_minor = 9, .locales = SLICE_LIT("en_US")};
    struct buf mechanisms = {0};

    for (enum sasl_mechanism each = SASL_PLAIN; each < SASL_MECHANISMS; each++) {
        if (login_offers(&s->login, each))
            buf_printf(&mechanisms, "%s ", sasl_name(each));
        if (each == SASL_PLAIN && login_offers_amqplain(&s->login))
            buf_put_str(&mechanisms, "AMQPLAIN ");
    }
    if (login_offers_anonymous(&s->login))
        buf_put_str(&mechanisms, "ANONYMOUS ");
    m.mechanisms = mechanisms.len == 0 ? SLICE_LIT("") : slice_of(mechanisms.data, mechanisms.len - 1);
    m.server_properties = server_properties(s);
    amqp_put_connection_start(conn_out(s->conn), 0, &m);
    buf_fini(&mechanisms);
}

/* Section 4.2.2. Returns bytes consumed, 0 when more are needed. */
static size_t protocol_header(struct amqp_session *s, const uint8_t *data, size_t len)
{
    static const uint8_t ours[8] = {'A', 'M', 'Q', 'P', 0, 0, 9, 1},
                         v09[8] = {'A', 'M', 'Q', 'P', 1, 1, 0, 9};

    if (conn_refuse_wrong_protocol(s->conn, data, len)) {
        s->state = AMQP_CLOSED;
        return len;
    }
    if (len < 8 && memcmp(data, ours, MIN_OF(len, 4)) == 0) {
        return 0;
    }
    if (memcmp(data, ours, MIN_OF(len, 8)) == 0 || memcmp(data, v09, MIN_OF(len, 8)) == 0) {
        put_start(s);
        s->state = AMQP_STARTING;
        return 8;
    }
    /* The specification has the server name a version it speaks. */
    conn_write(s->conn, ours, sizeof(ours));
    diag_info("amqp: not an AMQP 0-9-1 client", "conn=%llu", (unsigned long long)s->conn_id);
    s->state = AMQP_CLOSED;
    conn_close_soon(s->conn, ERR_UNSUPPORTED);
    return len;
}

/* In CLOSING everything but the end of the handshake is ignored (section 4.2.3). */
static int closing_frame(struct amqp_session *s, const struct amqp_frame *f)
{
    if (f->type != AMQP_FRAME_METHOD || f->channel != 0 || f->payload.len < 4)
        return 0;
    if (be32_get(f->payload.data) == AMQP_ID_connection_close)
        amqp_session_confirm_close(s);
    if (be32_get(f->payload.data) == AMQP_ID_connection_close_ok) {
        s->state = AMQP_CLOSED;
        conn_close_soon(s->conn, ERR_CLOSED);
    }
    return 0;
}

static const char *method_name(const struct amqp_frame *f)
{
    const struct amqp_method_info *m = f->payload.len < 4 ? NULL : amqp_method_find(be32_get(f->payload.data));

    return f->type != AMQP_FRAME_METHOD ? "basic.publish" : m != NULL ? m->name : "unknown";
}

static int handle_frame(struct amqp_session *s, const struct amqp_frame *f)
{
    if (GM_UNLIKELY(s->state >= AMQP_CLOSING))
        return closing_frame(s, f);
    switch (f->type) {
    case AMQP_FRAME_METHOD:
    case AMQP_FRAME_CONTENT_HEADER:
    case AMQP_FRAME_BODY:
        LOOP_WATCH("AMQP method", method_name(f));
        if (f->type == AMQP_FRAME_METHOD && f->payload.len < 4)
            return frame_error(s, f, "unknown_frame");
        if (f->channel != 0)
            return s->state == AMQP_RUNNING ? amqp_channel_frame(s, f) : unexpected_frame(s, f);
        if (f->type != AMQP_FRAME_METHOD)
            return unexpected_frame(s, f);
        return amqp_connection_method(s, be32_get(f->payload.data),
                                      slice_of(f->payload.data + 4, f->payload.len - 4));
    case AMQP_FRAME_HEARTBEAT:
        if (f->channel != 0)
            return unexpected_frame(s, f);
        return 0;
    default:
        return frame_error(s, f, "unknown_frame");
    }
}

static void broken_stream(struct amqp_session *s, const struct amqp_frame *f, int err)
{
    char why[80];

    if (err == ERR_TOO_LARGE)
        snprintf(why, sizeof(why), "{frame_too_large,%zu,%u}", f->payload.len,
                 s->frame_max - AMQP_FRAME_OVERHEAD);
    else
        snprintf(why, sizeof(why), "{invalid_frame_end_marker,%u}", f->payload.data[f->payload.len]);
    frame_error(s, f, why);
    s->broken = true;
    if (s->state == AMQP_CLOSING)
        s->closing_since_us =
            worker_now_us(s->aw->worker) - CLOSE_WAIT_US + 1000000; /* its close-ok could not be read */
}

/* Deliveries stop at the soft limit of the output, so that a client may publish without reading. What it gets for its methods (bodies of basic.get
 * above all) has room for one message beside that; then its input waits until it reads. */
static bool pause_unread(struct amqp_session *s, size_t pending)
{
    if (GM_LIKELY(pending <= ANSWERS_MAX) || pending <= ANSWERS_MAX + AMQP_LIMIT(s, max_message_bytes))
        return false;
    s->unread = true;
    conn_pause_input(s->conn);
    return true;
}

ssize_t amqp_session_input(struct conn *c, const uint8_t *data, size_t len)
{
    struct amqp_session *s = c->session;
    uint64_t began = clock_ticks(), last_step = amqp_route_steps + AMQP_TURN_STEPS;
    uint64_t published = s->aw->events[AMQP_EVENT_PUBLISH];
    size_t at = 0, out = conn_output_pending(c), pending;

    MAGIC_CHECK(s, AMQP_SESSION_MAGIC);
    if (s->state == AMQP_HEADER) {
        at = protocol_header(s, data, len);
        if (at == 0)
            return 0;
    }
    s->aw->screens = s->visit || amqp_block_is_possible(s->aw);
    while (at < len && !s->parked && s->state != AMQP_CLOSED && !s->broken) {
        struct slice rest = slice_of(data + at, len - at);
        struct amqp_frame f = {.type = AMQP_FRAME_BODY}; /* a whole publish counts as content does */
        ssize_t n = s->state == AMQP_RUNNING && !s->aw->screens ? (ssize_t)amqp_publish_at_once(s, rest, last_step) : 0;

        if (n == 0) {
            n = amqp_frame_read(rest, s->frame_max, &f);
            if (n < 0)
                broken_stream(s, &f, (int)n);
            if (n <= 0 || handle_frame(s, &f) == AMQP_AGAIN)
                break;
        }
        if (GM_UNLIKELY(list_linked(&s->failing)))
            amqp_failures_flush(s);
        at += (size_t)n;
        pending = conn_output_pending(c); /* none when the connection was ended meanwhile */
        amqp_stats_frame(&s->aw->tally, &f, (size_t)n, pending > out ? pending - out : 0);
        out = pending;
        if (pause_unread(s, pending) || GM_UNLIKELY(amqp_route_steps > last_step))
            break;
    }
    if (s->broken || s->state == AMQP_CLOSED)
        at = len;
    amqp_batch_flush(s);
    amqp_failures_flush(s);
    if (GM_UNLIKELY(s->block.err != 0) && s->batch == NULL)
        amqp_unblock(s);
    if (GM_UNLIKELY(amqp_remote_is_full(s->aw)) && s->aw->events[AMQP_EVENT_PUBLISH] != published && !s->parked && s->conn != NULL)
        amqp_remote_await_room(s);
    if (GM_UNLIKELY(amqp_route_steps > last_step) && !s->parked && s->conn != NULL)
        amqp_session_rest(s);
    amqp_stats_flush(&s->aw->tally, began, s->aw->events[AMQP_EVENT_PUBLISH]);
    if (s->borrowing != NULL)
        amqp_content_own(s->borrowing);
    amqp_body_release_if_done(s);
    return (ssize_t)at;
}

/* ---- once a second ------------------------------------------------------------------------------------- */

/* For the rates of the management API. What has had no message needs no memory for it. */
static void note_counters(struct amqp_session *s, uint64_t now_us)
{
    static const uint64_t none[AMQP_EVENTS];

    amqp_samples_add(&s->past, now_us, (uint64_t[]){s->conn->bytes_in, s->conn->bytes_out}, 2);
    for (uint32_t i = 0; i < s->channel_count; i++) {
        struct amqp_channel *ch = s->channels[i];

        if (ch->past != NULL || memcmp(ch->events, none, sizeof(none)) != 0)
            amqp_samples_add(&ch->past, now_us, ch->events, AMQP_EVENTS);
    }
}

void amqp_session_tick(struct conn *c, uint64_t now_us)
{
    struct amqp_session *s = c->session;
    uint64_t heard_us;

    if (s->state >= AMQP_RUNNING && amqp_close_if_isolated(s))
        return;
    login_tick(&s->login, now_us);
    if (s->login.expires_ms != 0 && worker_wall_ms(c->worker) >= s->login.expires_ms)
        login_lapsed(&s->login, "credential expired");
    if (s->state == AMQP_RUNNING)
        amqp_end_denied_consumers(s);
    switch (s->state) {
    case AMQP_HEADER:
    case AMQP_STARTING:
    case AMQP_TUNING:
    case AMQP_OPENING:
        if (now_us - c->opened_us > AMQP_LIMIT(s, handshake_timeout_ms) * 1000ull)
            conn_abort(c, ERR_TIMEOUT);
        return;
    case AMQP_RUNNING:
        break;
    case AMQP_CLOSING:
        if (now_us - s->closing_since_us > CLOSE_WAIT_US)
            conn_close_soon(c, ERR_TIMEOUT);
        return;
    case AMQP_LINGERING:
        if (now_us - s->closing_since_us > LINGER_US)
            conn_close_soon(c, ERR_CLOSED);
        return;
    case AMQP_CLOSED:
        return;
    }
    amqp_block_notify(s);
    amqp_body_tick(s, now_us);
    note_counters(s, now_us);
    if (!amqp_was_blocked(s, now_us))
        amqp_end_overdue_channels(s, now_us);
    if (amqp_exclusive_is_unsure(s->front, now_us))
        amqp_exclusive_tick(s->front, now_us);
    if (s->heartbeat_s == 0)
        return;
    if (c->bytes_out != s->taken_bytes) {
        s->taken_bytes = c->bytes_out;
        s->taken_us = now_us;
    }
    /* Two whole intervals without a byte received: the peer is gone. One whose input waits shows that it lives
     * by what it takes. */
    if (replication_window_is_paused(&s->replication))
        s->block.last_us = now_us;
    heard_us = s->unread ? s->taken_us : c->last_input_us;
    heard_us = MAX_OF(heard_us, s->block.last_us);
    if (!s->parked && now_us > heard_us && now_us - heard_us > s->heartbeat_s * 2000000ull) {
        diag_info("amqp: missed heartbeats from client", "conn=%llu heartbeat_s=%u",
                  (unsigned long long)s->conn_id, s->heartbeat_s);
        conn_abort(c, ERR_TIMEOUT);
    }
}

void amqp_session_writable(struct conn *c)
{
    struct amqp_session *s = c->session;

    if (s->unread) {
        s->unread = false;
        conn_resume_input(c);
    }
    for (uint32_t i = 0; i < s->channel_count; i++) {
        LIST_FOREACH (n, &s->channels[i]->consumers) {
            struct amqp_consumer *consumer = LIST_ENTRY(n, struct amqp_consumer, node);

            if (consumer->full)
                amqp_consumer_ready(consumer);
        }
    }
}

void amqp_session_closed(struct conn *c, int reason)
{
    struct amqp_session *s = c->session;

    MAGIC_CHECK(s, AMQP_SESSION_MAGIC);
    amqp_log_lost_connection(s, reason);
    io_timer_stop(s->aw->worker, &s->beat);
    amqp_block_cancel_retry(s);
    partition_park_cancel(&s->park); /* a stopping node might never wake it */
    if (s->batch != NULL) { /* nor run its timers */
        amqp_pacing_free(s->batch->pacing);
        s->batch->pacing = NULL;
    }
    login_fini(&s->login);
    c->session = NULL;
    replication_window_fini(&s->replication);
    s->conn = NULL;
    s->state = AMQP_CLOSED;
    session_teardown(s);
}
