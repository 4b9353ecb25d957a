/* Sessions: bytes in, batches of commands to the executor, and what pauses and resumes that. */
#include "protocols/resp/session.h"

#include <stdio.h>

#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/memory_budget.h"
#include "config/config.h"
#include "io/conn_relay.h"
#include "io/listener.h"
#include "io/protocol_mismatch.h"
#include "protocols/resp/acl/acl.h"
#include "protocols/resp/large_command_offload.h"
#include "protocols/resp/blocked.h"
#include "protocols/resp/cluster.h"
#include "protocols/resp/database_binding.h"
#include "protocols/resp/forward/forward.h"
#include "protocols/resp/leader_query.h"
#include "protocols/resp/remote_scan.h"
#include "protocols/resp/replication/rdb_serialize.h"
#include "protocols/resp/replication/replica_feed.h"
#include "protocols/resp/keys.h"
#include "protocols/resp/replication/migrate.h"
#include "protocols/resp/admin/monitor.h"
#include "protocols/resp/admin/config_parameters.h"
#include "protocols/resp/admin/pause.h"
#include "protocols/resp/pubsub.h"
#include "protocols/resp/replication/write_throttle.h"
#include "protocols/resp/run.h"
#include "protocols/resp/streams/topic_key.h"
#include "protocols/resp/client_tracking.h"
#include "protocols/resp/transaction.h"
#include "protocols/resp/wait.h"
#include "protocols/resp/primary/primary.h"
#include "protocols/resp/replica_address.h"
#include "protocols/resp/primary/sentinel.h"

static ssize_t session_input(struct conn *c, const uint8_t *data, size_t len);

const char resp_refuse_text[] = "-ERR max number of clients reached\r\n";

struct session *session_of(const struct conn *c)
{
    return c->ops->input == session_input ? c->session : NULL;
}

bool session_is_internal(const struct session *s)
{
    return conn_get_origin(s->c) != NULL && strcmp(conn_get_origin(s->c)->local, CONN_ORIGIN_CONSOLE) == 0;
}

struct session *session_find(struct resp_worker *w, uint64_t conn_id)
{
    struct conn *c = worker_find_conn(w->worker, conn_id);

    return c == NULL || conn_closing(c) ? NULL : session_of(c);
}

/* ---- pausing ---- */

void session_block(struct session *s)
{
    CHECK(!s->waiting);
    s->waiting = true;
    s->silent = s->reply_off || s->reply_skip;
    conn_pause_input(s->c);
}

void session_unblock(struct session *s)
{
    CHECK(s->waiting);
    s->waiting = s->silent = false;
    s->waited_us = worker_now_us(s->w->worker);
    if (GM_UNLIKELY(s->w->unheard.data != NULL))
        buf_fini(&s->w->unheard);
    if (GM_UNLIKELY(s->track != NULL))
        tracking_unblocked(s);
    conn_resume_input(s->c);
    session_end_killed(s);
}

void session_end_killed(struct session *s)
{
    if (s->kill_me && !transaction_in_pieces(s))
        conn_close_soon(s->c, ERR_CLOSED);
}

/* ---- opening and closing ---- */

static int session_open(struct conn *c)
{
    struct resp_front *f = conn_listener_arg(c);
    struct resp_worker *w = &f->workers[worker_index(c->worker)];
    struct session *s;

    if (c->ops == &f->replica_ops && !replica_address_is_enabled(f))
        return ERR_CLOSED;
    s = mem_zalloc(sizeof(*s));
    if (login_begin(&s->login, f->o.logins, c, acl_lapsed) < 0) {
        mem_free(s);
        return ERR_LIMIT;
    }
    s->c = c;
    s->w = w;
    s->proto = 2;
    s->ctl = c->ops == &f->ctl_ops;
    s->sentinel_port = s->outlives_primary = c->ops == &f->sentinel_ops;
    s->replica_port = c->ops == &f->replica_ops;
    s->role_version_at_open = primary_check_deposed(f);
    s->db = w->first_db;
    acl_begin(s);
    parameters_keepalive(conn_fd(c), __atomic_load_n(&f->keepalive_s, __ATOMIC_RELAXED));
    s->park.worker = c->worker;
    s->park.conn = c;
    list_init(&s->subscriptions);
    list_init(&s->holds);
    c->session = s;
    __atomic_store_n(&w->connections_now, w->connections_now + 1, __ATOMIC_RELAXED);
    __atomic_store_n(&w->connections_total, w->connections_total + 1, __ATOMIC_RELAXED);
    return 0;
}

/* Counts what was read and written since the last call. */
static void count_traffic(struct session *s)
{
    struct resp_worker *w = s->w;
    const struct conn *c = s->c;

    __atomic_store_n(&w->net_in, w->net_in + c->bytes_in - s->counted_in, __ATOMIC_RELAXED);
    __atomic_store_n(&w->net_out, w->net_out + c->bytes_out - s->counted_out, __ATOMIC_RELAXED);
    s->counted_in = c->bytes_in;
    s->counted_out = c->bytes_out;
}

static void session_closed(struct conn *c, int reason)
{
    struct session *s = c->session;
    struct resp_worker *w = s->w;

    if (reason == ERR_TOO_LARGE || reason == ERR_LIMIT)
        __atomic_add_fetch(reason == ERR_LIMIT ? &w->front->output_limit_closes : &w->front->query_limit_closes, 1, __ATOMIC_RELAXED);
    count_traffic(s);
    partition_park_cancel(&s->park);
    pause_forget(s);
    write_throttle_cancel(s);
    monitor_end(s);
    tracking_end(s);
    log_holds_drop(&s->holds);
    pop_replies_close(s);
    cluster_retry_free(s);
    remote_scan_end(s);
    leader_query_forget(s);
    forward_cancel_handover(s);
    blocked_abandon(s);
    wait_forget(s); /* a wait borrowed from it */
    if (s->topic_keys != NULL)
        topic_key_close(s);
    keys_abandon(s);
    offload_abandon(s);
    sync_abandon(s);
    feed_detach(s);
    migrate_abandon(s);
    transaction_drop(s);
    pubsub_drop(s);
    mem_free(s->name);
    mem_free(s->lib_name);
    mem_free(s->lib_ver);
    mem_free(s->user);
    acl_end(s);
    login_fini(&s->login);
    c->session = NULL;
    __atomic_store_n(&w->connections_now, w->connections_now - 1, __ATOMIC_RELAXED);
    mem_free(s);
}

/* The client went while its input is paused. Commands that only wait for a partition's lock, their turn or other threads are
 * executed first, as those are that wait for nothing: who pipes commands and leaves finds them done, and who only
 * says that no more come gets all replies. Who is blocked ends, and so does who waits for the end of a CLIENT PAUSE: by then the command may be of no use. */
static void session_hangup(struct conn *c)
{
    struct session *s = c->session;

    if (s->migration != NULL || transaction_in_pieces(s))
        return;
    if (blocked_may_last(s) || s->sync != NULL || s->follower != NULL || (pause_waits(s) && pause_by_client(s->w->front)))
        conn_abort(c, ERR_CLOSED);
}

void session_resume_full(struct session *s)
{
    if (s->full) {
        s->full = false;
        conn_resume_input(s->c);
    }
}

static void session_writable(struct conn *c)
{
    session_resume_full(c->session);
}

static void session_tick(struct conn *c, uint64_t now_us)
{
    struct session *s = c->session;
    const struct config *cfg = s->w->front->o.config;
    int64_t timeout_ms = cfg == NULL ? 0 : CONFIG_GET(cfg, resp_idle_timeout_ms);

    count_traffic(s);
    session_check_output(s);
    if (!sentinel_is_public(s) || s->authenticated || s->login.pending != NULL)
        login_tick(&s->login, now_us);
    if (s->login.expires_ms != 0 && worker_wall_ms(c->worker) >= s->login.expires_ms)
        conn_abort(c, ERR_AUTH);
    if (!s->waiting || s->blocked != NULL) /* its own command may have changed the option */
        binding_check_if_changed(s);
    if (s->topic_keys != NULL && topic_key_tick(s))
        timeout_ms = 0;
    if (s->follower != NULL)
        feed_tick(s, now_us);
    if (timeout_ms > 0 && !s->waiting && !pause_waits(s) && !s->ctl && !session_is_subscribed(s) && !monitor_active(s) &&
        now_us > MAX_OF(c->last_input_us, s->waited_us) + (uint64_t)timeout_ms * 1000)
        conn_close_soon(c, ERR_TIMEOUT);
}

/* ---- input ---- */

static void session_starved(struct conn *c)
{
    struct session *s = c->session;
    struct reply r = session_reply(s);

    /* For the client's retry. The command is not known yet. */
    if (s->authenticated && acl_may_add_data(s))
        (void)maxmemory_make_room(s->w->front, s->db, s->scan.wanted);
    reply_err(&r, ERR_NOMEM);
    session_count_error(s->w, (const uint8_t *)"OOM ", 4);
}

static void log_protocol_error(struct conn *c, const char *what)
{
    char peer[128];

    conn_peer_text(c, peer, sizeof(peer));
    DIAG_EVERY(DIAG_WARN, "resp: client closed", "client=%s reason=\"%s\"", peer, what);
}

/* A browser, or a page that makes one talk to us: nothing of it may be executed (Redis'
 * securityWarningCommand). */
static bool is_http(const struct request *q)
{
    return q->argc > 0 && (slice_ieq(q->argv[0], "post") || slice_ieq(q->argv[0], "host:"));
}

/* Runs one request of the slow path. False: stop reading. */
static bool run_slow(struct session *s, const struct request *q, enum exec_outcome *outcome)
{
    if (q->argc == 0)
        return true;
    if (is_http(q)) {
        log_protocol_error(s->c, "HTTP on the RESP port");
        conn_close_soon(s->c, ERR_MALFORMED);
        return false;
    }
    if (pause_is_on(s->w->front) && pause_runnable(s, q, 1) == 0) {
        pause_wait(s);
        *outcome = EXEC_PARKED;
        return false;
    }
    budget_request_begin();
    *outcome = run_one(s, q, command_resolve(q->argv, q->argc));
    budget_request_end();
    return *outcome != EXEC_PARKED;
}

static ssize_t read_commands(struct session *s, const uint8_t *data, size_t len)
{
    struct resp_worker *w = s->w;
    struct conn *c = s->c;
    const struct config *cfg = w->front->o.config;
    struct request_limits limits;
    enum exec_outcome outcome = EXEC_DONE;
    size_t at = 0;

    if (GM_UNLIKELY(w->resume_due) && !conn_input_paused(c)) { /* the clients that waited for a script come first */
        pause_wait(s);
        return 0;
    }
    limits.bulk_max = cfg != NULL ? (uint64_t)CONFIG_GET(cfg, resp_max_bulk_bytes) : REQUEST_BULK_MAX;
    limits.args_max = cfg != NULL ? (uint32_t)CONFIG_GET(cfg, resp_max_arguments) : REQUEST_ARGS_MAX;
    while (at < len && !conn_closing(c)) {
        struct request q;
        uint32_t n = 0, ran;
        int err;

        w->hears_busy = false;
        if (GM_UNLIKELY(conn_output_full(c) || (s->pops != NULL && pop_replies_are_full(s)))) {
            /* Input would be gathered meanwhile, which is too much memory for a stranger. */
            if (s->login.pending != NULL || (s->sentinel_port && !s->authenticated)) {
                conn_abort(c, ERR_LIMIT);
            } else if (!s->full) {
                s->full = true;
                conn_pause_full(c);
            }
            break;
        }
        if (GM_UNLIKELY(s->in_multi) && !session_check_query(s, 0))
            break;
        if (GM_LIKELY(s->scan.at == 0 && s->authenticated))
            n = request_parse_fast(w->parser, data + at, len - at, w->batch);
        if (GM_LIKELY(n > 0)) {
            if (pause_is_on(w->front)) {
                n = pause_runnable(s, w->batch, n);
                if (n == 0) {
                    pause_wait(s);
                    outcome = EXEC_PARKED;
                    break;
                }
            }
            budget_request_begin();
            ran = run_batch(s, w->batch, n, &outcome);
            budget_request_end();
            for (uint32_t i = 0; i < ran; i++)
                at += w->batch[i].size;
            if (outcome != EXEC_DONE)
                break;
            continue;
        }
        limits.unauthenticated = !s->authenticated;
        if (at == 0 && c->bytes_in == len && conn_refuse_wrong_protocol(c, data, len))
            return (ssize_t)len;
        err = request_parse_slow(w->parser, &s->scan, &limits, data + at, len - at, &q);
        if ((err == ERR_MORE || err > 0) && !session_check_query(s, err > 0 ? q.size : len - at))
            break;
        if (err == ERR_MORE) {
            if (s->scan.wanted > len - at)
                conn_want_input(c, s->scan.wanted);
            break;
        }
        if (err < 0) {
            struct reply r = session_reply(s);

            log_protocol_error(c, request_error(w->parser));
            reply_errorf(&r, "ERR %s", request_error(w->parser));
            session_count_error(w, (const uint8_t *)"ERR ", 4);
            conn_close_soon(c, ERR_MALFORMED);
            if (request_is_endless(w->parser))
                conn_linger_briefly(c);
            return (ssize_t)len;
        }
        if (run_slow(s, &q, &outcome))
            at += q.size;
        request_parser_trim(w->parser, q.size);
        if (outcome != EXEC_DONE)
            break;
    }
    if (outcome == EXEC_PARKED)
        metrics_add(METRIC_COMMANDS_PARKED, 1);
    return (ssize_t)at;
}

/* P6 over connections: the bucket of the first command's key, then its entry. What follows in a pipeline is
 * fetched by run_batch. */
static void session_foresee(struct conn *c, const uint8_t *data, size_t len, enum conn_foresight which)
{
    struct session *s = c->session;
    struct partitions *ps = s->w->front->o.partitions;
    struct partition *p;
    struct kv *kv;

    if (which == FORESEE_FIRST && request_peek_key(data, len, &s->foreseen)) {
        s->slot_version = partitions_slot_version(ps);
        s->foreseen_index = partitions_index_of_key(ps, s->foreseen);
        s->foreseen_hash = kv_key_hash(s->foreseen);
    }
    if (s->foreseen.data == NULL)
        return;
    p = partitions_get(ps, s->foreseen_index);
    kv = partition_peek(p);
    if (kv == NULL)
        return;
    if (which == FORESEE_FIRST)
        kv_prefetch_bucket(kv, s->db, s->foreseen_hash);
    else
        kv_prefetch_entry(kv, s->db, s->foreseen_hash);
    partition_unpeek(p);
}

static ssize_t session_input(struct conn *c, const uint8_t *data, size_t len)
{
    struct session *s = c->session;
    struct resp_worker *w = s->w;
    ssize_t n;

    worker_note_reply(c->worker);
    if (!transaction_in_pieces(s))
        binding_check_if_changed(s);
    if (GM_UNLIKELY(s->track != NULL) && !tracking_catch_up(s)) {
        s->foreseen = SLICE_NONE;
        return 0;
    }
    w->current = s;
    w->current_len = len;
    if (GM_UNLIKELY(hold_wanted(w->front)))
        hold_begin(s);
    n = read_commands(s, data, len);
    s->foreseen = SLICE_NONE;
    w->current = NULL;
    if (GM_UNLIKELY(s->track != NULL))
        tracking_note_eviction(s);
    if (GM_UNLIKELY(w->hold != NULL))
        hold_arm(w);
    if (GM_UNLIKELY(__atomic_load_n(&w->front->limits.output_was_set, __ATOMIC_RELAXED)))
        session_check_output(s);
    return n;
}

void session_ops_init(struct conn_ops *ops)
{
    *ops = (struct conn_ops){
        .protocol = CONN_RESP,
        .name = "resp",
        .open = session_open,
        .input = session_input,
        .foresee = session_foresee,
        .hangup = session_hangup,
        .starved = session_starved,
        .writable = session_writable,
        .tick = session_tick,
        .closed = session_closed,
        .input_max =
            (1ull << 30) + (64u << 20), /* one command in all; resp.max_bulk_bytes bounds each string in it */
    };
}
