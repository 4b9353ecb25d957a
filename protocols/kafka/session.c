/* Sessions: bytes into requests, requests to handlers, and the three ways of answering (session.h). */
#include "protocols/kafka/access.h"
#include "io/loop_watch.h"
#include "protocols/kafka/coordinator/internode_rpc_transport.h"
#include "protocols/kafka/listeners.h"
#include "protocols/kafka/quotas.h"
#include "protocols/kafka/batch_convert.h"
#include "protocols/kafka/coordinator/share.h"
#include "protocols/kafka/time_slicing.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/memory_budget.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "io/listener.h"
#include "io/protocol_mismatch.h"
#include "log/creation.h"

enum { REQUEST_MAX_BEFORE_LOGIN = 64 << 10 };

/* ---- replies ------------------------------------------------------------------------------------------ */

void kafka_frame_begin(struct kafka_reply *r, const struct kafka_request *rq, struct buf *b)
{
    r->at = b->len;
    buf_put_be32(b, 0);
    buf_put_be32(b, (uint32_t)rq->correlation);
    if (rq->flexible && rq->api->key != KAFKA_API_API_VERSIONS)
        buf_put_u8(b, 0);
    kout_init(&r->out, rq->api->response, rq->version, b);
    r->out.throttle_ms = rq->throttle_ms;
}

void kafka_frame_end(struct kafka_reply *r)
{
    struct buf *b = r->out.b;

    kout_end(&r->out);
    be32_put(b->data + r->at, (uint32_t)(b->len - r->at - 4));
}

struct kout *kafka_reply_begin(struct kafka_session *s, const struct kafka_request *rq, struct kafka_reply *r)
{
    kafka_frame_begin(r, rq, conn_out(s->conn));
    return &r->out;
}

void kafka_count_error(const struct kafka_front *f, int16_t code, uint32_t n)
{
    if (code != 0)
        metrics_count(f->metrics.errors, kafka_error_row(code), n);
}

void kafka_reply_end(struct kafka_session *s, struct kafka_reply *r)
{
    kafka_frame_end(r);
    kafka_count_error(s->front, r->out.error, r->out.error_count);
}

void kafka_reply_drop(struct kafka_reply *r)
{
    r->out.b->len = r->at;
}

/* ---- answers that wait for the log ---------------------------------------------------------------------- */

int kafka_wait_answers(struct kafka_session *s)
{
    if (!conn_held(s->conn))
        return 0;
    s->behind = true;
    conn_pause_held(s->conn);
    return KAFKA_RETRY;
}

static void disconnect(struct log_hold *h, int err)
{
    if (err == 0)
        return;
    DIAG_EVERY(DIAG_WARN, "a commit failed, the client is disconnected", "err=%s", err_name(err));
    conn_abort(h->conn, err);
}

struct log_hold *kafka_hold_new(struct kafka_session *s)
{
    struct log_hold *h = log_hold_new(s->conn, &s->holds);

    h->patch = disconnect;
    return h;
}

void kafka_hold_for(struct kafka_session *s, struct log *l, int64_t end, uint64_t mark)
{
    struct log_hold *h = kafka_hold_new(s);

    log_commit_since(&h->commit, mark);
    log_commit_add_state(&h->commit, l, end);
    (void)log_hold_arm(h);
}

/* Started with the first deadline and left to run out, so that a busy connection does not start one a request. */
static void hold_time(struct worker *w, struct io_timer *t)
{
    struct kafka_session *s = CONTAINER_OF(t, struct kafka_session, hold_timer);
    uint64_t now = worker_now_us(w), next = UINT64_MAX;

    LIST_FOREACH_SAFE (n, &s->holds) {
        struct log_hold *h = LIST_ENTRY(n, struct log_hold, node);

        if (h->deadline_us > now)
            next = MIN_OF(next, h->deadline_us);
        else if (h->deadline_us != 0)
            log_hold_end(h, ERR_TIMEOUT);
    }
    if (next != UINT64_MAX)
        io_timer_start(w, t, (next - now) / 1000 + 1, 0);
}

void kafka_hold_at_most(struct kafka_session *s, struct log_hold *h, uint32_t ms)
{
    struct worker *w = s->conn->worker;

    h->deadline_us = worker_now_us(w) + ms * 1000ull;
    if (!io_timer_active(&s->hold_timer))
        io_timer_start(w, &s->hold_timer, ms + 1ull, 0);
}

/* ---- later and again ---------------------------------------------------------------------------------- */

static void end_delay(struct worker *w, struct io_timer *t)
{
    struct kafka_session *s = CONTAINER_OF(t, struct kafka_session, delay_timer);

    io_timer_stop(w, t);
    conn_hold_release(s->conn, s->delay_hold);
}

void kafka_delay_answer(struct kafka_session *s, uint32_t ms)
{
    if (io_timer_active(&s->delay_timer))
        return;
    s->delay_hold = conn_hold(s->conn);
    /* It repeats, so that it is still active between falling due and firing. */
    io_timer_start(s->conn->worker, &s->delay_timer, ms, ms);
}

void kafka_async_begin(struct kafka_async *a, struct kafka_session *s, const struct kafka_request *rq,
                       bool keep_body)
{
    CHECK(s->async == NULL);
    a->session = s;
    a->worker = s->conn->worker;
    a->rq = *rq;
    a->frame = (struct buf){0};
    a->outlasts_login = false;
    if (keep_body) {
        size_t id_len = rq->client_id.len;

        buf_put_slice(&a->frame, rq->client_id);
        buf_put_slice(&a->frame, rq->body);
        if (rq->client_id.data != NULL)
            a->rq.client_id = slice_of(a->frame.data, id_len);
        a->rq.body_data = a->frame.data + id_len;
        a->rq.body = slice_of(a->rq.body_data, rq->body.len);
    } else {
        a->rq.client_id = a->rq.body = SLICE_NONE;
        a->rq.body_data = NULL;
    }
    s->async = a;
    conn_pause_input(s->conn);
}

void kafka_async_end(struct kafka_async *a)
{
    struct kafka_session *s = a->session;

    buf_fini(&a->frame);
    a->session = NULL;
    if (s == NULL)
        return;
    s->async = NULL;
    if (GM_UNLIKELY(s->login.ended))
        conn_close_soon(s->conn, ERR_AUTH);
    conn_resume_input(s->conn);
}

void kafka_retry_later(struct kafka_session *s, struct kafka_async *a)
{
    static const struct kafka_request none;

    kafka_async_begin(a, s, &none, false);
}

void kafka_retry(struct kafka_async *a, int err)
{
    if (a->session != NULL)
        a->session->retry_err = err;
    kafka_async_end(a);
}

struct kafka_open {
    struct kafka_async async;
    struct bg_job job;
    struct stream_table *streams;
    struct stream_place *places; /* owned, names too */
    unsigned count, cap;
    _Atomic bool given_up; /* the connection went: the rest need not be opened */
    int err;
    bool creates_logs;
    _Atomic unsigned unfinished; /* the job, and the creations that it has started */
    struct worker *worker;
    struct mail finished;
};

struct topic_creation {
    struct log_creation creation;
    struct kafka_open *open;
};

struct kafka_open *kafka_open_add(struct kafka_open *o, const struct stream_place *place)
{
    if (o == NULL)
        o = mem_zalloc(sizeof(*o));
    if (o->count == o->cap) {
        o->cap = o->cap == 0 ? 4 : o->cap * 2;
        o->places = mem_realloc(o->places, o->cap * sizeof(*o->places));
    }
    o->places[o->count] = *place;
    o->places[o->count++].topic = slice_of(mem_strdup_slice(place->topic), place->topic.len);
    return o;
}

void kafka_open_create_logs(struct kafka_open *o)
{
    o->creates_logs = true;
}

static void log_created(struct log_creation *c)
{
    struct topic_creation *tc = CONTAINER_OF(c, struct topic_creation, creation);
    struct kafka_open *o = tc->open;

    mem_free(tc);
    if (--o->unfinished == 0)
        worker_post(o->worker, &o->finished);
}

static void create_log(struct kafka_open *o, struct log *l)
{
    struct topic_creation *tc = mem_zalloc(sizeof(*tc));

    tc->creation.done = log_created;
    tc->open = o;
    o->unfinished++;
    log_create(l, LOG_CREATE_LEADER, &tc->creation);
}

static void open_run(struct bg_job *job)
{
    struct kafka_open *o = CONTAINER_OF(job, struct kafka_open, job);

    for (unsigned i = 0; i < o->count && !o->given_up; i++) {
        struct stream *st;
        int err = stream_open(o->streams, &o->places[i], &st);

        if (err == 0) {
            stream_refresh_stable(st); /* a follower's log may have grown meanwhile */
            if (o->creates_logs && log_needs_files(stream_log(st)))
                create_log(o, stream_log(st));
            stream_unref(st);
            continue;
        }
        o->err = err;
        if (err != ERR_BUSY && err != ERR_NOT_FOUND)
            DIAG_EVERY(DIAG_ERROR, "a topic partition cannot be opened", "topic=%.*s index=%u err=%s",
                       (int)o->places[i].topic.len, (const char *)o->places[i].topic.data, o->places[i].index,
                       err_name(err));
    }
}

void kafka_open_drop(struct kafka_open *o)
{
    for (unsigned i = 0; i < o->count; i++)
        mem_free((void *)(uintptr_t)o->places[i].topic.data);
    mem_free(o->places);
    mem_free(o);
}

static void open_gone(struct kafka_async *a)
{
    CONTAINER_OF(a, struct kafka_open, async)->given_up = true;
}

static void open_finished(struct worker *w, struct mail *m)
{
    struct kafka_open *o = CONTAINER_OF(m, struct kafka_open, finished);

    (void)w;
    kafka_retry(&o->async, o->err);
    kafka_open_drop(o);
}

static void open_done(struct bg_job *job)
{
    struct kafka_open *o = CONTAINER_OF(job, struct kafka_open, job);

    if (--o->unfinished == 0)
        open_finished(o->worker, &o->finished);
}

int kafka_open_start(struct kafka_session *s, struct kafka_open *o)
{
    kafka_retry_later(s, &o->async);
    o->async.gone = open_gone;
    o->streams = s->front->options.streams;
    o->job.reply_to = o->worker = s->conn->worker;
    o->unfinished = 1;
    o->finished.deliver = open_finished;
    o->job.run = open_run;
    o->job.done = open_done;
    bg_submit(s->front->options.workers, BG_OPEN, &o->job);
    return KAFKA_RETRY;
}

int kafka_enter(struct kafka_session *s, uint32_t partition, struct partition_guard *g)
{
    struct partition *p = partitions_get(s->front->options.partitions, partition);
    int err = partition_enter(p, PARTITION_NO_KEYS, &s->park, g);

    return err == ERR_PARKED ? KAFKA_RETRY : err;
}

/* ---- requests ----------------------------------------------------------------------------------------- */

/* Kafka has no answer to a request that was not read: clients try again, and only this line says why it fails. */
static ssize_t refuse_size(struct kafka_session *s, uint32_t size)
{
    char peer[96];

    conn_peer_text(s->conn, peer, sizeof(peer));
    if (size < 8 || size > INT32_MAX)
        DIAG_EVERY(DIAG_WARN, "invalid request size", "size=%d peer=%s", (int)size, peer);
    else
        DIAG_EVERY(DIAG_WARN, "client closed: its request is too long",
                   "protocol=kafka size=%u limit=%" PRIi64 " option=kafka.max_request_bytes client=%s", size,
                   (int64_t)CONFIG_GET(s->front->options.config, kafka_max_request_bytes), peer);
    return ERR_TOO_LARGE;
}

int kafka_refuse_answer(struct kafka_session *s)
{
    char peer[96];

    conn_peer_text(s->conn, peer, sizeof(peer));
    DIAG_EVERY(DIAG_WARN, "client closed: the response to its request is too long", "protocol=kafka limit=%u client=%s",
               KAFKA_ANSWER_MAX, peer);
    return ERR_TOO_LARGE;
}

#define WEIGHED_FROM 4096 /* a shorter request cannot weigh much */
#define WEIGHT_CLAIMED_FROM (1u << 20)
#define WEIGHT_MAX (256u << 20)

int kafka_admit_weight(uint64_t weight, uint64_t held)
{
    if (weight + held > WEIGHT_MAX)
        return ERR_TOO_LARGE;
    return weight < WEIGHT_CLAIMED_FROM || budget_claim(weight) ? 0 : ERR_NOMEM;
}

static int refuse_request(struct kafka_session *s, const char *why, int key, int version)
{
    char peer[96];

    conn_peer_text(s->conn, peer, sizeof(peer));
    DIAG_EVERY(DIAG_WARN, "a Kafka request was refused", "why=\"%s\" api=%d version=%d peer=%s", why, key,
               version, peer);
    return ERR_MALFORMED;
}

/* Kafka answers an ApiVersions of a version it does not know in version 0, with what it knows of ApiVersions,
 * and closes the connection for any other API: there is no form in which an answer would be understood. */
static int unknown_version(struct kafka_session *s, int key, int version, int32_t correlation)
{
    const struct kafka_api *api = kafka_api_find(key);
    struct kafka_request rq = {.api = api, .correlation = correlation};
    struct kafka_reply r;
    struct kout *o;

    if (key != KAFKA_API_API_VERSIONS)
        return refuse_request(s, api == NULL ? "unknown API" : "version not supported", key, version);
    o = kafka_reply_begin(s, &rq, &r);
    kout_i16(o, "ErrorCode", KAFKA_ERR_UNSUPPORTED_VERSION);
    kout_array(o, "ApiKeys");
    kout_item(o);
    kout_i16(o, "ApiKey", api->key);
    kout_i16(o, "MinVersion", api->first);
    kout_i16(o, "MaxVersion", api->last);
    kout_array_end(o);
    kout_i32(o, "ThrottleTimeMs", 0);
    kafka_reply_end(s, &r);
    return KAFKA_DONE;
}

/* One whole request behind its size. */
static int handle_frame(struct kafka_session *s, uint8_t *data, size_t len)
{
    struct reader r = reader_of(slice_of(data, len));
    struct kafka_request rq = {0};
    int16_t key = (int16_t)reader_be16(&r);
    uint64_t began = clock_ticks();
    size_t out_before = s->conn->bytes_out + conn_output_pending(s->conn);
    int64_t id_len;
    int outcome;

    rq.version = (int16_t)reader_be16(&r);
    rq.correlation = (int32_t)reader_be32(&r);
    if (r.bad)
        return refuse_request(s, "shorter than its header", key, rq.version);
    rq.api = kafka_api_find(key);
    if (rq.api == NULL || rq.version < rq.api->first || rq.version > rq.api->last)
        return unknown_version(s, key, rq.version, rq.correlation);
    if (GM_UNLIKELY(s->guarded) && (outcome = kafka_login_guard(s, key)) < 0)
        return outcome;
    id_len = kafka_read_string_len(&r, false);
    if (id_len >= 0)
        rq.client_id = reader_slice(&r, (size_t)id_len);
    rq.flexible = kafka_is_flexible(rq.api->request, rq.version);
    if (rq.flexible)
        kafka_skip_tags(&r);
    if (r.bad)
        return refuse_request(s, "malformed header", key, rq.version);
    if (GM_UNLIKELY(s->client_id == NULL) && rq.client_id.len != 0)
        s->client_id = mem_strdup_slice(slice_of(rq.client_id.data, MIN_OF(rq.client_id.len, (size_t)UINT8_MAX)));
    rq.body = slice_of(r.p, reader_left(&r));
    rq.body_data = data + (r.p - data);
    if (GM_UNLIKELY(kafka_quotas_apply(s)) && kafka_quota_admit(s, &rq) != 0)
        return KAFKA_RETRY;
    /* Produce and Fetch read their bodies themselves. */
    if (s->turns == NULL && key != KAFKA_API_PRODUCE && key != KAFKA_API_FETCH) {
        if (kafka_check_request(rq.api->request, rq.version, rq.body) != 0)
            return refuse_request(s, "malformed body", key, rq.version);
        if (rq.body.len >= WEIGHED_FROM &&
            (outcome = kafka_admit_weight(kafka_weigh_request(rq.api->request, rq.version, rq.body), 0)) != 0)
            return refuse_request(s, err_text(outcome), key, rq.version);
    }
    if (kafka_needs_current_view(s, key))
        return ERR_CLOSED;
    budget_request_begin();
    LOOP_WATCH("Kafka API", rq.api->name);
    outcome = rq.api->handle(s, &rq);
    budget_request_end();
    if (outcome == KAFKA_RETRY)
        return outcome;
    if (GM_UNLIKELY(s->asked != NULL))
        kafka_ask_drop(s);
    if (GM_UNLIKELY(s->quota != NULL))
        kafka_quota_done(s, clock_ticks_to_ns(clock_ticks() - began));
    s->retried = false;
    s->retry_err = 0;
    s->election_us = 0;
    metrics_request(&s->front->metrics, (unsigned)(rq.api - kafka_apis),
                    clock_ticks_to_ns(clock_ticks() - began), len + 4,
                    s->conn->bytes_out + conn_output_pending(s->conn) - out_before);
    if (outcome < 0 && outcome != ERR_CLOSED)
        (void)refuse_request(s, err_text(outcome), key, rq.version);
    return outcome;
}

static void pause_for_output(struct kafka_session *s)
{
    if (!s->output_paused && conn_output_full(s->conn)) {
        s->output_paused = true;
        conn_pause_input(s->conn);
    }
}

/* A client that never logs in may begin with a long request, so its key is looked at. ERR_MORE: that has
 * not come yet. */
static int admit_size(struct kafka_session *s, uint32_t size, struct slice begun)
{
    int key, err;

    if (size <= REQUEST_MAX_BEFORE_LOGIN || (s->sasl == KAFKA_SASL_NONE && s->login.state != LOGIN_PENDING))
        return 0;
    if (begun.len < 2)
        return ERR_MORE;
    key = be16_get(begun.data);
    err = kafka_login_guard(s, key);
    if (err == 0 && (s->sasl != KAFKA_SASL_NONE || s->login.state == LOGIN_PENDING))
        return refuse_request(s, "longer than 64 KiB before a login", key, -1);
    return err;
}

static ssize_t session_input(struct conn *c, const uint8_t *data, size_t len)
{
    struct kafka_session *s = c->session;
    size_t used = 0;

    MAGIC_CHECK(s, KAFKA_SESSION_MAGIC);
    s->behind = false;
    worker_note_reply(c->worker);
    if (GM_UNLIKELY(c->bytes_in == len) && conn_refuse_wrong_protocol(c, data, len))
        return (ssize_t)len;
    while (!conn_input_paused(c)) {
        uint32_t size;
        int outcome;

        if (len - used < 4) {
            conn_want_input(c, 4);
            break;
        }
        size = be32_get(data + used);
        if ((size < 8 && s->sasl != KAFKA_SASL_BARE) ||
            size > (uint64_t)CONFIG_GET(s->front->options.config, kafka_max_request_bytes))
            return refuse_size(s, size);
        if (GM_UNLIKELY(s->guarded) && (outcome = admit_size(s, size, slice_of(data + used + 4, len - used - 4))) < 0)
            return outcome == ERR_MORE ? (ssize_t)used : outcome;
        if (len - used - 4 < size) {
            conn_want_input(c, (size_t)size + 4);
            break;
        }
        /* The input buffer is ours until it is consumed; produced batches get their base offsets in it. */
        if (GM_UNLIKELY(s->sasl == KAFKA_SASL_BARE))
            outcome = kafka_login_bare(s, slice_of(data + used + 4, size));
        else
            outcome = handle_frame(s, (uint8_t *)(uintptr_t)data + used + 4, size);
        if (outcome < 0)
            return outcome;
        if (outcome == KAFKA_RETRY) {
            s->retried |= !partition_is_parked(&s->park) && !s->behind && !s->turning && s->sasl == KAFKA_SASL_NONE; /* those wait for the lock, the end of a handover, or their turn */
            break;
        }
        used += (size_t)size + 4;
        pause_for_output(s);
    }
    return (ssize_t)used;
}

static void session_writable(struct conn *c)
{
    struct kafka_session *s = c->session;

    if (s->output_paused) {
        s->output_paused = false;
        conn_resume_input(c);
    }
}

/* The client went while it waits for an answer: nothing is left to do for it. Answers on their way out are
 * still sent. A request that has not run yet, since its log is being opened or its partition is held, does
 * run: a producer with acks=0 sends and leaves. The input's end is met behind it. */
static void session_hangup(struct conn *c)
{
    struct kafka_session *s = c->session;
    bool runs_again = partition_is_parked(&s->park) || s->behind || (s->async != NULL && s->async->rq.api == NULL);

    if (s->async != NULL && !runs_again)
        conn_abort(c, ERR_CLOSED);
}

/* For this node, that is: one that does not read its answers waits for nothing. */
static bool client_waits(const struct kafka_session *s)
{
    return s->async != NULL || conn_held(s->conn) || (conn_input_paused(s->conn) && !s->output_paused);
}

/* Kafka's connections.max.idle.ms. */
static void session_tick(struct conn *c, uint64_t now_us)
{
    struct kafka_session *s = c->session;
    uint64_t idle_max_us = 1000 * (uint64_t)KAFKA_CONFIG(s, kafka_idle_timeout_ms);

    if (client_waits(s) || c->bytes_out != s->served_bytes) {
        s->served_us = now_us;
        s->served_bytes = c->bytes_out;
    }
    if (idle_max_us != 0 && now_us > MAX_OF(c->last_input_us, s->served_us) + idle_max_us)
        conn_abort(c, ERR_TIMEOUT);
    else if (!kafka_close_if_misrouted(s))
        login_tick(&s->login, now_us);
}

static int session_open(struct conn *c)
{
    struct kafka_session *s = mem_zalloc(sizeof(*s));

    MAGIC_INIT(s, KAFKA_SESSION_MAGIC);
    kafka_listener_enter(s, conn_listener_arg(c));
    MAGIC_CHECK(s->front, KAFKA_FRONT_MAGIC);
    s->conn = c;
    if (kafka_login_begin(s) < 0) {
        mem_free(s);
        return ERR_LIMIT;
    }
    s->park.worker = c->worker;
    s->park.conn = c;
    list_init(&s->holds);
    list_push_back(&kafka_scratch_of(s)->sessions, &s->node);
    io_timer_init(&s->hold_timer, hold_time);
    io_timer_init(&s->delay_timer, end_delay);
    c->session = s;
    return 0;
}

static void session_closed(struct conn *c, int reason)
{
    struct kafka_session *s = c->session;

    (void)reason;
    MAGIC_CHECK(s, KAFKA_SESSION_MAGIC);
    partition_park_cancel(&s->park);
    log_holds_drop(&s->holds);
    replication_window_fini(&s->replication);
    io_timer_stop(c->worker, &s->hold_timer);
    io_timer_stop(c->worker, &s->delay_timer);
    if (s->async != NULL) {
        struct kafka_async *a = s->async;

        a->session = NULL;
        s->async = NULL;
        if (a->gone != NULL)
            a->gone(a);
    }
    kafka_fetch_session_free(s->fetch_session);
    kafka_share_session_free(s->share);
    kafka_convert_free(s->remade);
    kafka_ask_drop(s);
    kafka_access_free(s->access);
    kafka_quota_free(s->quota);
    kafka_turns_drop(s);
    login_fini(&s->login);
    list_remove(&s->node);
    c->session = NULL;
    mem_free(s->client_id);
    MAGIC_FINI(s, KAFKA_SESSION_MAGIC);
    mem_free(s);
}

const struct topology *kafka_view(const struct kafka_session *s)
{
    return topology_view(s->front->options.topology);
}

uint64_t kafka_now_ms(const struct kafka_session *s)
{
    return worker_now_us(s->conn->worker) / 1000;
}

struct conn_ops kafka_session_ops(void)
{
    return (struct conn_ops){
        .protocol = CONN_KAFKA,
        .name = "kafka",
        .open = session_open,
        .input = session_input,
        .writable = session_writable,
        .hangup = session_hangup,
        .tick = session_tick,
        .closed = session_closed,
    };
}
