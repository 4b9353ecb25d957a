/* MIGRATE: copies keys to another Redis-compatible server and then deletes them here.
 *
 * Redis blocks during the transfer. Here a dedicated thread sends the DUMP payloads while other commands run.
 * A key is therefore deleted only if it still equals the value sent, and is sent again otherwise. If it keeps
 * changing, all other commands are paused after a few rounds. The command is parked during each round and
 * then runs again with its partitions locked. Everything except send_round runs on the session's worker. */
#include "protocols/resp/replication/migrate.h"

#include <hiredis/hiredis.h>
#include <pthread.h>
#include <stdio.h>

#include "base/memory_budget.h"
#include "base/err.h"
#include "base/mem.h"
#include "protocols/resp/cluster.h"
#include "protocols/resp/swapdb.h"
#include "protocols/resp/replication/rdb_serialize.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/keyspace_events.h"
#include "protocols/resp/admin/pause.h"
#include "protocols/resp/transaction.h"
#include "rdb/rdb.h"

enum {
    THREADS_MAX = 32, /* further rounds wait for a thread to finish */
    ROUNDS_MAX = 16,
    ROUNDS_UNPAUSED = 4, /* later rounds pause all other commands */
    POLL_MS = 1,
    PIPELINE_BYTES = 1 << 20, /* bytes sent before replies are read */
    TIMEOUT_MS = 1000,        /* default */
};

struct key_transfer {
    uint32_t arg;       /* the key's index in argv */
    struct buf payload; /* DUMP payload; empty: delete it on the target */
    int64_t expire_at;  /* 0: never */
    int64_t ttl_ms;
    enum { HERE, TO_SEND, ARRIVED, DONE } state;
    bool ours; /* this command wrote the target's copy */
};

struct migration {
    struct resp_worker *w;
    struct session *s;
    struct io_timer timer;
    uint32_t refs; /* atomic: the session's and the thread's */
    bool runs;
    bool over; /* atomic; set after all other writes of the thread */
    bool copy, replace, asking;
    bool holds; /* it has paused all other commands */
    unsigned rounds;
    uint64_t unclaimed; /* bytes used since the last budget check */
    int64_t db, timeout_ms;
    struct buf words; /* owned: host, port, user, password and the keys, copied */
    struct slice host, user, password;
    char own_id[64]; /* our run_id line of INFO if the target could be this database; else "" */
    int port;
    struct slice *keys; /* owned */
    uint32_t n;
    struct key_transfer *transfers; /* owned */
    char why[512];                  /* the first error reply; "": none */
};

static uint32_t threads; /* atomic */

static void unref(struct migration *m)
{
    if (__atomic_sub_fetch(&m->refs, 1, __ATOMIC_ACQ_REL) != 0)
        return;
    for (uint32_t i = 0; i < m->n; i++)
        buf_fini(&m->transfers[i].payload);
    buf_fini(&m->words);
    mem_free(m->keys);
    mem_free(m->transfers);
    mem_free(m);
}

void migrate_abandon(struct session *s)
{
    struct migration *m = s->migration;

    if (m == NULL)
        return;
    s->migration = NULL;
    io_timer_stop(m->w->worker, &m->timer);
    if (m->holds) {
        pause_release(m->w->front);
        databases_sync(m->w->front); /* changes that arrived during the pause */
    }
    unref(m);
}

bool migrate_holds(const struct session *s)
{
    return s->migration != NULL && s->migration->holds;
}

/* ---- one round, on its own thread ---- */

static bool send_all(struct migration *m, redisContext *c)
{
    int done = 0;

    while (!done && redisBufferWrite(c, &done) == REDIS_OK)
        ;
    if (!done)
        snprintf(m->why, sizeof(m->why), "IOERR error or timeout writing to target instance");
    return done;
}

/* Returns false if the connection failed. */
static bool read_reply(struct migration *m, redisContext *c, bool *ret_ok)
{
    redisReply *r = NULL;

    *ret_ok = false;
    if (redisGetReply(c, (void **)&r) != REDIS_OK) {
        snprintf(m->why, sizeof(m->why), "IOERR error or timeout reading to target instance");
        return false;
    }
    if (r->type != REDIS_REPLY_ERROR)
        *ret_ok = true;
    else if (m->why[0] == '\0')
        snprintf(m->why, sizeof(m->why), "ERR Target instance replied with error: %.400s", r->str);
    freeReplyObject(r);
    return true;
}

static void append(redisContext *c, int n, const struct slice *words)
{
    const char *argv[6];
    size_t lens[6];

    for (int i = 0; i < n; i++) {
        argv[i] = (const char *)words[i].data;
        lens[i] = words[i].len;
    }
    CHECK(redisAppendCommandArgv(c, n, argv, lens) == REDIS_OK);
}

/* A key migrated onto itself would be deleted. Compares run ids, because a server has many addresses. Returns
 * false if the target is this server or the connection failed. */
static bool is_other_server(struct migration *m, redisContext *c)
{
    redisReply *r = redisCommand(c, "INFO server");
    bool same = r != NULL && r->type == REDIS_REPLY_STRING && strstr(r->str, m->own_id) != NULL;

    if (r == NULL || same)
        snprintf(m->why, sizeof(m->why), "%s",
                 same ? "ERR Target instance is this database"
                      : "IOERR error or timeout reading to target instance");
    freeReplyObject(r);
    return m->why[0] == '\0';
}

static bool handshake(struct migration *m, redisContext *c)
{
    struct slice words[] = {SLICE_LIT("AUTH"), m->user, m->password};
    char db[24];
    bool ok;

    if (m->password.data != NULL) {
        if (m->user.data == NULL)
            words[1] = m->password;
        append(c, m->user.data == NULL ? 2 : 3, words);
        if (!send_all(m, c) || !read_reply(m, c, &ok) || !ok)
            return false;
    }
    if (m->own_id[0] != '\0' && !is_other_server(m, c))
        return false;
    snprintf(db, sizeof(db), "%lld", (long long)m->db);
    append(c, 2, (struct slice[]){SLICE_LIT("SELECT"), slice_str(db)});
    return send_all(m, c) && read_reply(m, c, &ok) && ok;
}

static void append_transfer(const struct migration *m, redisContext *c, const struct key_transfer *p,
                            struct slice key)
{
    char ttl[24];

    if (p->payload.len == 0) {
        append(c, 2, (struct slice[]){SLICE_LIT("DEL"), key});
        return;
    }
    snprintf(ttl, sizeof(ttl), "%lld", (long long)p->ttl_ms);
    append(c, m->replace || p->ours ? 5 : 4,
           (struct slice[]){m->asking ? SLICE_LIT("RESTORE-ASKING") : SLICE_LIT("RESTORE"), key,
                            slice_str(ttl), buf_slice(&p->payload), SLICE_LIT("REPLACE")});
}

static void send_transfers(struct migration *m, redisContext *c)
{
    for (uint32_t i = 0; i < m->n;) {
        uint32_t from = i;
        bool ok;

        for (size_t bytes = 0; i < m->n && bytes < PIPELINE_BYTES; i++) {
            if (m->transfers[i].state != TO_SEND)
                continue;
            append_transfer(m, c, &m->transfers[i], m->keys[i]);
            bytes += m->transfers[i].payload.len;
        }
        if (!send_all(m, c))
            return;
        for (; from < i; from++) {
            if (m->transfers[from].state != TO_SEND)
                continue;
            if (!read_reply(m, c, &ok))
                return;
            m->transfers[from].state = ok ? ARRIVED : HERE;
            m->transfers[from].ours |= ok;
        }
    }
}

static void *send_round(void *arg)
{
    struct migration *m = arg;
    struct timeval t = {m->timeout_ms / 1000, m->timeout_ms % 1000 * 1000};
    redisContext *c = redisConnectWithTimeout((const char *)m->host.data, m->port, t);

    if (c == NULL || c->err != 0 || redisSetTimeout(c, t) != REDIS_OK)
        snprintf(m->why, sizeof(m->why), "IOERR error or timeout connecting to the client");
    else if (handshake(m, c))
        send_transfers(m, c);
    redisFree(c);
    __atomic_sub_fetch(&threads, 1, __ATOMIC_RELAXED);
    __atomic_store_n(&m->over, true, __ATOMIC_RELEASE);
    unref(m);
    return NULL;
}

/* ---- between rounds, on the worker ---- */

static void begin_round(struct migration *m)
{
    pthread_attr_t attr;
    pthread_t thread;

    if (__atomic_add_fetch(&threads, 1, __ATOMIC_RELAXED) > THREADS_MAX) {
        __atomic_sub_fetch(&threads, 1, __ATOMIC_RELAXED);
        return;
    }
    m->runs = true;
    __atomic_add_fetch(&m->refs, 1, __ATOMIC_RELAXED);
    pthread_attr_init(&attr);
    pthread_attr_setdetachstate(&attr, PTHREAD_CREATE_DETACHED);
    if (pthread_create(&thread, &attr, send_round, m) != 0) {
        m->runs = false;
        __atomic_sub_fetch(&m->refs, 1, __ATOMIC_RELAXED);
        __atomic_sub_fetch(&threads, 1, __ATOMIC_RELAXED);
    }
    pthread_attr_destroy(&attr);
}

static void poll_round(struct worker *w, struct io_timer *t)
{
    struct migration *m = CONTAINER_OF(t, struct migration, timer);

    if (!m->runs)
        begin_round(m);
    if (!__atomic_load_n(&m->over, __ATOMIC_ACQUIRE))
        return;
    io_timer_stop(w, t);
    session_unblock(m->s);
}

/* Serializes the key's current value. Returns false if the key is missing. */
static bool pack(struct exec *x, struct slice key, struct buf *payload, int64_t *ret_expire_at)
{
    struct kv_ctx *kv = exec_kv(x, key);
    enum kv_type type = dump_type(kv, key);

    *ret_expire_at = 0;
    if (type == KV_NONE)
        return false;
    *ret_expire_at = MAX_OF(kv_key_expire_time(kv, key), (int64_t)0);
    dump_value(kv, key, type, payload);
    rdb_payload_end(payload, 0);
    return true;
}

/* Reserves memory for the payload and its copies for the socket. */
static bool has_memory(struct exec *x, struct migration *m, struct slice key)
{
    uint64_t bytes;

    if (kv_key_bytes(exec_kv(x, key), key, &bytes) != 0)
        return true;
    m->unclaimed += 3 * bytes;
    if (m->unclaimed < BUDGET_LARGE)
        return true;
    bytes = m->unclaimed;
    m->unclaimed = 0;
    return budget_claim(bytes);
}

/* Deletes transferred keys that are unchanged, and serializes the keys to send. Returns how many to send. */
static uint32_t check_transfers(struct exec *x, struct migration *m)
{
    uint32_t to_send = 0;

    for (uint32_t i = 0; i < m->n; i++) {
        struct key_transfer *p = &m->transfers[i];
        struct slice key = x->argv[p->arg];
        struct buf now = {0};
        int64_t expire_at;
        bool there;

        if (p->state == ARRIVED && m->copy) /* COPY ignores later changes */
            p->state = DONE;
        if (p->state == DONE || (p->state != ARRIVED && m->why[0] != '\0'))
            continue;
        if (p->state != ARRIVED && !has_memory(x, m, key)) {
            snprintf(m->why, sizeof(m->why), "OOM there is no memory for the values that MIGRATE would send");
            continue;
        }
        there = pack(x, key, &now, &expire_at);
        if (p->state == ARRIVED && expire_at == p->expire_at &&
            slice_eq(buf_slice(&now), buf_slice(&p->payload))) {
            p->state = DONE;
            if (there && kv_key_del(exec_kv(x, key), key))
                notify(x->w->front, exec_kv(x, key), NOTIFY_GENERIC, "del", key);
        } else if (p->state == HERE && !there) {
            p->state = DONE;
        } else if (m->why[0] == '\0') {
            buf_fini(&p->payload);
            p->payload = now;
            now = (struct buf){0};
            p->expire_at = expire_at;
            p->ttl_ms = expire_at == 0 ? 0 : MAX_OF(expire_at - exec_now_ms(x), (int64_t)1);
            p->state = TO_SEND;
            to_send++;
        }
        buf_fini(&now);
    }
    return to_send;
}

static void advance(struct exec *x, struct migration *m)
{
    bool first = m->rounds == 0;
    uint32_t to_send = check_transfers(x, m);

    if (to_send != 0 && m->why[0] == '\0' && m->rounds++ < ROUNDS_MAX) {
        if (m->rounds > ROUNDS_UNPAUSED && !m->holds)
            m->holds = pause_hold(x->w->front);
        m->runs = m->over = false;
        session_block(x->s);
        x->outcome = EXEC_PARKED;
        io_timer_start(x->w->worker, &m->timer, POLL_MS, POLL_MS);
        begin_round(m);
        return;
    }
    if (m->why[0] != '\0')
        reply_error(&x->r, m->why);
    else if (to_send != 0)
        reply_error(&x->r, "ERR a key changes faster than it can be moved: both servers have it now");
    else if (first)
        reply_simple(&x->r, "NOKEY");
    else
        reply_ok(&x->r);
    migrate_abandon(x->s);
}

/* ---- the command ---- */

static struct slice copied(struct migration *m, struct slice word)
{
    size_t at = m->words.len;

    buf_put_slice(&m->words, word);
    buf_put_u8(&m->words, '\0'); /* for getaddrinfo */
    return slice_of(m->words.data + at, word.len);
}

/* Returns false after writing a reply. */
static bool parse_options(struct exec *x, const struct command_keys *keys, struct migration *m,
                          uint32_t *user, uint32_t *password)
{
    uint32_t end = keys->first == 3 ? x->argc : keys->first - 1;

    for (uint32_t i = 6; i < end; i++) {
        if (exec_arg_is(x, i, "copy")) {
            m->copy = true;
        } else if (exec_arg_is(x, i, "replace")) {
            m->replace = true;
        } else if (exec_arg_is(x, i, "auth") && i + 1 < end) {
            *password = ++i;
        } else if (exec_arg_is(x, i, "auth2") && i + 2 < end) {
            *user = ++i;
            *password = ++i;
        } else if (exec_arg_is(x, i, "keys") && x->argv[3].len != 0) {
            reply_error(
                &x->r,
                "ERR When using MIGRATE KEYS option, the key argument must be set to the empty string");
            return false;
        } else if (exec_arg_is(x, i, "keys")) { /* no keys follow */
            reply_simple(&x->r, "NOKEY");
            return false;
        } else {
            exec_syntax_error(x);
            return false;
        }
    }
    return true;
}

static struct migration *begin(struct exec *x, const struct command_keys *keys)
{
    struct migration *m = mem_zalloc(sizeof(*m));
    uint32_t user = 0, password = 0;
    size_t bytes = 0;
    int64_t port;

    m->refs = 1;
    if (!parse_options(x, keys, m, &user, &password) || !exec_arg_int(x, 5, &m->timeout_ms) ||
        !exec_arg_int(x, 4, &m->db) || !exec_arg_int(x, 2, &port)) {
        unref(m);
        return NULL;
    }
    if (m->timeout_ms <= 0)
        m->timeout_ms = TIMEOUT_MS;
    m->port = port > 0 && port <= UINT16_MAX ? (int)port : 0;
    m->timeout_ms = MIN_OF(m->timeout_ms, (int64_t)INT32_MAX);
    if (m->replace && !m->copy && m->db == database_index(x->w->front, x->s->db))
        snprintf(m->own_id, sizeof(m->own_id), "run_id:%s", x->w->front->run_id);
    m->asking = cluster_has_slots(x->w->front);
    m->w = x->w;
    m->s = x->s;
    io_timer_init(&m->timer, poll_round);
    for (uint32_t i = 1; i < x->argc; i++)
        bytes += x->argv[i].len + 1;
    buf_reserve(&m->words, bytes); /* all at once, so that the copies never move */
    m->host = copied(m, x->argv[1]);
    if (user != 0)
        m->user = copied(m, x->argv[user]);
    if (password != 0)
        m->password = copied(m, x->argv[password]);
    m->transfers = mem_calloc(keys->last - keys->first + 1, sizeof(m->transfers[0]));
    m->keys = mem_calloc(keys->last - keys->first + 1, sizeof(m->keys[0]));
    for (uint32_t i = keys->first; i <= keys->last; i++) {
        m->transfers[m->n].arg = i;
        m->keys[m->n++] = copied(m, x->argv[i]);
    }
    return m;
}

void cmd_migrate(struct exec *x)
{
    struct command_keys keys;
    int err;

    if (!command_keys(x->cmd, x->argv, x->argc, &keys)) {
        exec_syntax_error(x);
        return;
    }
    if (x->s->migration == NULL)
        x->s->migration = begin(x, &keys);
    if (x->s->migration == NULL)
        return;
    if (exec_enter_keys(x, &keys))
        advance(x, x->s->migration);
    else if (x->outcome != EXEC_PARKED) /* another node leads them by now */
        migrate_abandon(x->s);
    /* EXEC does not unlock partitions for a waiting command. On error, deletions may be logged but not
     * durable. */
    if (transaction_in_pieces(x->s) && (err = exec_leave(x)) != 0)
        conn_abort(x->s->c, err);
}
