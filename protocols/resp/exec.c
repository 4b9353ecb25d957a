/* Running commands: entering and leaving partitions, statistics, pipelines. */
#include "protocols/resp/exec.h"

#include <stdio.h>

#include "base/clock.h"
#include "base/decimal.h"
#include "base/err.h"
#include "base/mem.h"
#include "config/config.h"
#include "io/inline_mail.h"
#include "io/loop_watch.h"
#include "kv/shared_string.h"
#include "partition/standby.h"
#include "partition/suspend_with_locked_keys.h"
#include "protocols/resp/acl/acl.h"
#include "protocols/resp/large_command_offload.h"
#include "protocols/resp/blocked.h"
#include "protocols/resp/scripting/busy_script.h"
#include "protocols/resp/cdc_write_precheck.h"
#include "protocols/resp/cluster.h"
#include "protocols/resp/database_binding.h"
#include "protocols/resp/scripting/debugger.h"
#include "protocols/resp/replication/replica_feed.h"
#include "protocols/resp/admin/latency.h"
#include "protocols/resp/replication/migrate.h"
#include "protocols/resp/admin/monitor.h"
#include "protocols/resp/keyspace_events.h"
#include "protocols/resp/replication/propagate.h"
#include "protocols/resp/run.h"
#include "protocols/resp/slow_command.h"
#include "protocols/resp/slowlog.h"
#include "protocols/resp/streams/topic_key.h"
#include "protocols/resp/client_tracking.h"
#include "protocols/resp/primary/primary.h"
#include "protocols/resp/replica_address.h"
#include "protocols/resp/transaction.h"
#include "protocols/resp/wait.h"

/* ---- scratch ---- */

static void index_room(struct resp_worker *w, uint32_t n)
{
    if (n <= w->guards_cap)
        return;
    n = MIN_OF(MAX_OF(n, w->guards_cap * 2), partitions_count(w->front->o.partitions));
    w->indexes = mem_realloc(w->indexes, sizeof(w->indexes[0]) * n);
    w->guards = mem_realloc(w->guards, sizeof(w->guards[0]) * n);
    w->guards_cap = n;
}

uint32_t exec_index_add(struct exec *x, uint32_t n, uint32_t index)
{
    struct resp_worker *w = x->w;
    uint32_t low = 0, high = n;

    if (n < w->guards_cap && (n == 0 || w->indexes[n - 1] < index)) {
        w->indexes[n] = index;
        return n + 1;
    }
    while (low < high) {
        uint32_t mid = (low + high) / 2;

        if (w->indexes[mid] < index)
            low = mid + 1;
        else
            high = mid;
    }
    if (low < n && w->indexes[low] == index)
        return n;
    index_room(w, n + 1);
    memmove(w->indexes + low + 1, w->indexes + low, sizeof(w->indexes[0]) * (n - low));
    w->indexes[low] = index;
    return n + 1;
}

uint32_t exec_index_of_key(struct exec *x, struct slice key)
{
    return partitions_index_of_key(x->w->front->o.partitions, key);
}

/* ---- entering and leaving ---- */

struct partition_guard *exec_held(const struct exec *x, uint32_t index)
{
    uint32_t low = 0, high = x->guards_count;

    if (index < high && partition_index(x->guards[index].p) == index) /* all are held, mostly */
        return &x->guards[index];
    while (low < high) {
        uint32_t mid = (low + high) / 2;

        if (partition_index(x->guards[mid].p) < index)
            low = mid + 1;
        else
            high = mid;
    }
    return low < x->guards_count && partition_index(x->guards[low].p) == index ? &x->guards[low] : NULL;
}

struct kv_ctx *exec_kv(struct exec *x, struct slice key)
{
    struct partition_guard *g = exec_guard(x, key);

    CHECK(g != NULL);
    g->kv.db = x->s->db;
    if (GM_UNLIKELY(x->s->no_touch))
        g->kv.uses = KV_USES_UNTOLD;
    return &g->kv;
}

bool exec_holds_keys(struct exec *x)
{
    struct command_keys keys;

    if ((x->cmd->flags & CMD_SPAN) && !cluster_on(x->w->front) &&
        x->guards_count != partitions_key_count(x->w->front->o.partitions)) {
        reply_errorf(&x->r, "ERR '%s' may use any key, and not all partitions are locked", x->cmd->fullname);
        return false;
    }
    if (!command_keys(x->cmd, x->argv, x->argc, &keys))
        return true;
    EACH_KEY(i, &keys) {
        if (exec_held(x, exec_index_of_key(x, x->argv[i])) == NULL) {
            reply_errorf(&x->r, "ERR the key '%.*s' was not declared in advance: its partition is not locked",
                         (int)MIN_OF(x->argv[i].len, (size_t)128), (const char *)x->argv[i].data);
            return false;
        }
    }
    return true;
}

static inline bool slots_have_moved(const struct session *s)
{
    return GM_UNLIKELY(s->slot_version != partitions_slot_version(s->w->front->o.partitions));
}

static void follow_slots(struct session *s)
{
    s->slot_version = partitions_slot_version(s->w->front->o.partitions);
    s->foreseen = SLICE_NONE;
}

/* After entering. ERR_MISMATCH: the keys may be elsewhere by now, and the partitions were left again. */
static inline int check_routing(struct session *s, struct partition_guard *guards, uint32_t n)
{
    if (!slots_have_moved(s))
        return 0;
    (void)(n == 1 ? partition_leave(guards) : partition_leave_set(s->w->front->o.partitions, guards, n));
    return ERR_MISMATCH;
}

/* What partition_enter says when it did not enter: parks or writes the error. */
static void not_entered(struct exec *x, int err)
{
    if (err == ERR_MISMATCH && slots_have_moved(x->s)) {
        follow_slots(x->s);
        cluster_retry_end(x->s);
        (void)cluster_retry_later(x);
        return;
    }
    if (err == ERR_PARKED && GM_UNLIKELY(busy_is_on(x->w->front))) {
        partition_park_cancel(&x->s->park);
        x->error_at = x->r.out->len;
        reply_error(&x->r, BUSY_SCRIPT);
        return;
    }
    if (err == ERR_PARKED) {
        x->outcome = EXEC_PARKED;
        return;
    }
    if (cluster_on(x->w->front)) {
        cluster_refuse(x, x->slot, err, true);
        return;
    }
    x->error_at = x->r.out->len;
    reply_err(&x->r, err);
}

/* A client that said READONLY reads from a replica, too (rule 2: what it sees there is committed). */
static bool may_be_stale(const struct exec *x)
{
    if (primary_mode(x->w->front) || partitions_are_standby(x->w->front->o.partitions) || at_replica_address(x->s))
        return cluster_replica_serves(x);
    return x->s->readonly && x->cmd != NULL && (x->cmd->flags & CMD_READONLY);
}

static bool keys_are_free(const void *exec, const struct partition *p)
{
    const struct exec *x = exec;

    if (x->cmd == NULL)
        return false;
    if (x->cmd->id == COMMAND_EXEC)
        return transaction_keys_are_free(x, p);
    return slow_command_admits(x, x->cmd, x->argv, x->argc, false, p);
}

static int enter_one(struct exec *x, uint32_t index, struct partition_guard *g)
{
    struct partition *p = partitions_get(x->w->front->o.partitions, index);
    const struct key_check check = {keys_are_free, x};
    int err;

    reservation_key_check = &check;
    err = partition_enter(p, x->s->db, &x->s->park, g);
    /* Without a lease this node cannot know whether another leads by now: what it has may be stale, too. */
    if (GM_UNLIKELY(err == ERR_NOT_LEADER || err == ERR_NO_LEASE) && may_be_stale(x))
        err = partition_enter_stale(p, x->s->db, &x->s->park, g);
    reservation_key_check = NULL;
    return err != 0 ? err : check_routing(x->s, g, 1);
}

static int enter_several(struct exec *x, uint32_t n)
{
    struct resp_worker *w = x->w;
    struct partitions *ps = w->front->o.partitions;
    const struct key_check check = {keys_are_free, x};
    int err;

    reservation_key_check = &check;
    err = partition_enter_set(ps, w->indexes, n, x->s->db, &x->s->park, w->guards);
    if (GM_UNLIKELY(err == ERR_NOT_LEADER) && (partitions_are_standby(ps) || at_replica_address(x->s)) && may_be_stale(x))
        err = partition_enter_set_stale(ps, w->indexes, n, x->s->db, &x->s->park, w->guards);
    reservation_key_check = NULL;
    return err != 0 ? err : check_routing(x->s, w->guards, n);
}

/* Of a partition that is led here. The in-sync set has the leader, too. */
static bool lacks_followers(const struct resp_front *f, uint32_t index)
{
    const struct topo_partition *p = topo_partition_at(topology_view(f->o.topology), index);

    return p == NULL || topo_insync(p).count <= __atomic_load_n(&f->min_replicas, __ATOMIC_RELAXED);
}

bool exec_all_lack_followers(const struct exec *x)
{
    const struct resp_front *f = x->w->front;

    if (__atomic_load_n(&f->min_replicas, __ATOMIC_RELAXED) == 0)
        return false;
    for (uint32_t i = 0; cluster_on(f) && i < partitions_key_count(f->o.partitions); i++)
        if (cluster_leads(f, i) && !lacks_followers(f, i))
            return false;
    return true;
}

bool exec_lacks_replicas(const struct exec *x, uint32_t index)
{
    const struct resp_front *f = x->w->front;

    if (GM_UNLIKELY(__atomic_load_n(&f->min_replicas, __ATOMIC_RELAXED) != 0) && cluster_on(f) &&
        cluster_leads(f, index) && lacks_followers(f, index))
        return true;
    return GM_UNLIKELY(!partition_quorum_ok(partitions_get(f->o.partitions, index))) &&
           f->o.config != NULL && config_ack_of(f->o.config, session_database(x->s)) >= CONFIG_ACK_QUORUM &&
           cluster_leads(f, index);
}

static bool lacks_replicas(const struct exec *x, uint32_t index)
{
    return x->cmd != NULL && (x->cmd->flags & CMD_WRITE) && exec_lacks_replicas(x, index);
}

bool exec_enter_indexes(struct exec *x, uint32_t n)
{
    struct resp_worker *w = x->w;
    int err;

    index_room(w, n);
    for (uint32_t i = 0; i < n; i++) {
        if (lacks_replicas(x, w->indexes[i])) {
            not_entered(x, ERR_NO_REPLICAS);
            return false;
        }
    }
    err = n == 1 ? enter_one(x, w->indexes[0], &w->guards[0]) : enter_several(x, n);
    if (err != 0) {
        not_entered(x, err);
        return false;
    }
    x->guards = w->guards;
    x->guards_count = n;
    if (GM_UNLIKELY(transaction_in_pieces(x->s)))
        transaction_keep_time(x);
    if (kv_taps_exist() && x->cmd != NULL && (x->cmd->flags & CMD_WRITE) && cdc_reject(x, x->cmd, x->argv, x->argc)) {
        (void)exec_leave(x);
        return false;
    }
    return true;
}

bool exec_enter_keys(struct exec *x, const struct command_keys *keys)
{
    uint32_t n = 0;

    if (cluster_has_slots(x->w->front) && !cluster_common_slot(x, keys, &x->slot))
        return false;
    if ((x->cmd->flags & CMD_SPAN) && !cluster_on(x->w->front))
        for (uint32_t i = 0; i < partitions_key_count(x->w->front->o.partitions); i++)
            n = exec_index_add(x, n, i);
    EACH_KEY(i, keys) {
        n = exec_index_add(x, n, exec_index_of_key(x, x->argv[i]));
        if (cluster_on(x->w->front)) /* the others are there, too */
            break;
    }
    return exec_enter_indexes(x, n);
}

bool exec_enter_all(struct exec *x)
{
    const struct resp_front *f = x->w->front;
    uint32_t n = 0;

    for (uint32_t i = 0; i < partitions_key_count(f->o.partitions); i++)
        if (!cluster_on(f) || cluster_session_covers(x->s, i))
            n = exec_index_add(x, n, i);
    return n == 0 || exec_enter_indexes(x, n);
}

/* P6 within one command, whose partitions are held: the cache misses of its first keys overlap. */
static void prefetch_keys(struct exec *x, const struct command_keys *keys)
{
    enum { AHEAD = 32 };
    const struct kv *kv[AHEAD];
    uint64_t hash[AHEAD];
    uint32_t n = 0, chained = 0;

    for (uint32_t i = keys->first; i <= keys->last && n < AHEAD && x->argv[i].len < 1024; i += keys->step, n++) {
        kv[n] = exec_guard(x, x->argv[i])->kv.kv;
        hash[n] = kv_key_hash(x->argv[i]);
        kv_prefetch_bucket(kv[n], x->s->db, hash[n]);
    }
    for (uint32_t k = 0; k < n; k++)
        chained |= (uint32_t)!kv_prefetch_entry(kv[k], x->s->db, hash[k]) << k;
    for (; chained != 0; chained &= chained - 1)
        kv_prefetch_chained(kv[__builtin_ctz(chained)], x->s->db, hash[__builtin_ctz(chained)]);
}

void exec_hold_for(const struct exec *x, const struct partition_guard *g)
{
    if (x->s->scope == SCOPE_KEYS && !g->wrote)
        return;
    /* A retry may find all done and write nothing: its answer vouches for the first attempt. */
    hold_note(x->w, g->main, partition_guard_end(g), g->wrote || (x->ran & (CMD_WRITE | CMD_MAY_REPLICATE)));
}

int exec_leave(struct exec *x)
{
    struct resp_worker *w = x->w;
    uint32_t n = x->guards_count;
    int err;

    if (n == 0) {
        x->s->scope = SCOPE_UNKNOWN;
        return 0;
    }
    if (n == 1)
        err = partition_leave(&x->guards[0]);
    else
        err = partition_leave_set(w->front->o.partitions, x->guards, n);
    if (GM_UNLIKELY(err != 0))
        for (uint32_t i = 0; i < n; i++)
            x->unknown = x->unknown || x->guards[i].wrote;
    if (GM_UNLIKELY(cluster_on(w->front)) && err == 0)
        for (uint32_t i = 0; i < n; i++)
            if (x->guards[i].wrote)
                wait_note_write(x->s, partition_index(x->guards[i].p), x->guards[i].end);
    if (w->hold != NULL && err == 0)
        for (uint32_t i = 0; i < n; i++)
            exec_hold_for(x, &x->guards[i]);
    if (GM_UNLIKELY(x->s->pops != NULL))
        pop_replies_confirm(x->s, err);
    x->s->scope = SCOPE_UNKNOWN;
    x->guards = NULL;
    x->guards_count = 0;
    return err;
}

bool exec_each_partition(struct exec *x, uint32_t from,
                         bool (*fn)(struct exec *x, struct kv_ctx *kv, uint32_t index, void *arg), void *arg)
{
    struct partitions *ps = x->w->front->o.partitions;
    uint32_t n = partitions_key_count(ps);
    bool cluster = cluster_on(x->w->front);

    if (x->in_exec || x->guards_count != 0) {
        CHECK(cluster || x->guards_count == n);
        for (uint32_t i = 0; i < x->guards_count; i++) {
            uint32_t index = partition_index(x->guards[i].p);

            if (index < from)
                continue;
            x->guards[i].kv.db = x->s->db;
            if (!fn(x, &x->guards[i].kv, index, arg))
                break;
        }
        return true;
    }
    for (uint32_t i = from; i < n; i++) {
        struct partition_guard g;
        bool more;
        int err;

        /* In a cluster each node answers for what it leads; clients ask them all. */
        if (cluster && !cluster_session_covers(x->s, i))
            continue;
        if (cluster && x->cmd->id == COMMAND_INFO && !cluster_leads(x->w->front, i) && !cluster_replica_serves(x))
            continue; /* monitors wait for no handover */
        if (lacks_replicas(x, i))
            err = ERR_NO_REPLICAS;
        else
            err = enter_one(x, i, &g);
        if (cluster && err == ERR_NOT_LEADER && !cluster_session_covers(x->s, i))
            continue;
        if (err == ERR_AGAIN && x->cmd->id == COMMAND_INFO && cluster_replica_serves(x))
            continue; /* monitors do not wait for a log replay */
        if (err != 0) {
            not_entered(x, err);
            return false;
        }
        more = fn(x, &g.kv, i, arg);
        err = partition_leave(&g);
        if (err != 0) {
            if (g.wrote)
                conn_abort(x->s->c, err);
            not_entered(x, err);
            return false;
        }
        if (cluster && g.wrote)
            wait_note_write(x->s, i, g.end);
        if (x->w->hold != NULL && x->cmd->id != COMMAND_INFO) /* monitoring must work while commits wait */
            exec_hold_for(x, &g);
        if (!more)
            break;
    }
    return true;
}

void exec_keep_last_error(struct exec *x, size_t at)
{
    struct buf *b = x->r.out;

    memmove(b->data + at, b->data + x->error_at, b->len - x->error_at);
    b->len -= x->error_at - at;
}

/* ---- replies by reference ---- */

/* A failed append replaces the replies in the buffer, so the reference is added only afterwards. A push
 * message for the same client would overtake it. */
bool exec_may_share_reply(const struct exec *x)
{
    struct session *s = x->s;

    return x->joined && s->track == NULL && !session_is_subscribed(s) && !monitor_active(s);
}

void exec_reply_value(struct exec *x, struct slice value)
{
    if (value.len < KV_SHARED_STRING_MIN || !exec_may_share_reply(x)) {
        reply_bulk(&x->r, value);
    } else if (!reply_starves(&x->r, value.len)) {
        CHECK(x->shared_ref == NULL);
        x->shared = value;
        x->shared_ref = kv_string_ref(value);
    }
}

static size_t shared_reply_size(const struct exec *x)
{
    uint8_t digits[DECIMAL_MAX];

    return x->shared_ref == NULL ? 0 : strlen("$\r\n\r\n") + decimal_put(digits, x->shared.len) + x->shared.len;
}

static void finish_shared_reply(struct exec *x, bool send)
{
    if (send) {
        x->r = session_reply(x->s);
        reply_header(&x->r, '$', (int64_t)x->shared.len);
        conn_write_ref(x->s->c, x->shared.data, x->shared.len, kv_string_unref, x->shared_ref);
        conn_write(x->s->c, "\r\n", 2);
    } else {
        kv_string_unref(x->shared_ref);
    }
    x->shared_ref = NULL;
    x->cmd = NULL; /* run_batch then checks whether the output is full */
}

/* ---- calling ---- */

void session_count_error(struct resp_worker *w, const uint8_t *text, size_t len)
{
    static const char *const names[] = {
#define X(name) #name,
        RESP_CODES(X)
#undef X
    };
    const uint8_t *blank = memchr(text, ' ', MIN_OF(len, (size_t)32));
    size_t n = blank != NULL ? (size_t)(blank - text) : 0;
    unsigned code = CODE_OTHER;

    for (unsigned i = 0; i < CODE_OTHER; i++)
        if (n == strlen(names[i]) && memcmp(names[i], text, n) == 0)
            code = i;
    metrics_error(&w->front->metrics, code);
    if (GM_UNLIKELY(code == CODE_OTHER) && n != 0)
        info_count_code(w->front, slice_of(text, n));
    __atomic_store_n(&w->error_replies, w->error_replies + 1, __ATOMIC_RELAXED);
}

/* One that waits for a key, for time or for replicas has run when that ended. */
static void note_slow(struct exec *x, uint64_t us)
{
    if (x->outcome == EXEC_BLOCKED && x->s->blocked != NULL)
        blocked_was_slow(x->s, slow_new(x, us));
    else
        slowlog_add(x, us);
}

/* Who wants to know of a command that ran; mostly nobody does. */
static __attribute__((noinline, cold)) void look_at(struct exec *x, uint64_t us)
{
    struct resp_front *f = x->w->front;
    uint64_t latency_ms = __atomic_load_n(&f->latency_ms, __ATOMIC_RELAXED);

    if (us >= __atomic_load_n(&f->slow_us, __ATOMIC_RELAXED) && !(x->cmd->flags & CMD_SKIP_SLOWLOG))
        note_slow(x, us);
    if (latency_ms != 0 && us / 1000 >= latency_ms)
        latency_record(x, us);
    if (monitor_wanted(f) && !(x->cmd->flags & (CMD_SKIP_MONITOR | CMD_ADMIN)))
        monitor_show(x);
    tracking_record(x);
    if (feed_wanted(f))
        propagate_command(x);
}

static __attribute__((noinline, cold)) void count_failed(struct exec *x, size_t mark)
{
    if (!x->error_counted)
        session_count_error(x->w, x->r.out->data + mark + 1, x->r.out->len - mark - 1);
    x->error_counted = false;
    metrics_count(x->w->front->failed, x->cmd->id, 1);
}

/* Inline, and what is rare apart: it runs for every command. */
static inline __attribute__((always_inline)) void count_call(struct exec *x, uint64_t ns, size_t mark)
{
    const struct resp_front *f = x->w->front;
    const struct buf *out = x->r.out;
    uint64_t bytes = 0;

    for (uint32_t i = 0; i < x->argc; i++)
        bytes += x->argv[i].len;
    metrics_request(&f->metrics, x->cmd->id, ns, bytes, out->len > mark ? out->len - mark : shared_reply_size(x));
    if (GM_UNLIKELY(out->len > mark && out->data[mark] == '-'))
        count_failed(x, mark);
    if (GM_UNLIKELY(ns >= __atomic_load_n(&f->look_ns, __ATOMIC_RELAXED)))
        look_at(x, ns / 1000);
}

void exec_count(struct exec *x, uint64_t ns, size_t mark)
{
    count_call(x, ns, mark);
}

void exec_note_reads(struct exec *x)
{
    struct command_keys keys;

    if ((x->cmd->flags & (CMD_READONLY | CMD_NOSCRIPT)) != CMD_READONLY || x->cmd->id == COMMAND_GET || x->guards_count == 0 ||
        !command_keys(x->cmd, x->argv, x->argc, &keys))
        return;
    EACH_KEY(i, &keys) {
        struct kv_ctx *kv = exec_kv(x, x->argv[i]);
        uint8_t uses = kv->uses;

        kv->uses = KV_USES_UNTOLD; /* whether it is a use is for the command to say */
        notify_read(x->w->front, kv, x->argv[i], kv_key_type(kv, x->argv[i]) != KV_NONE);
        kv->uses = uses;
    }
}

static void run_pop(struct exec *x, size_t mark)
{
    if (!hold_wanted_in(x->w->front, x->s->db)) /* the pop is not recorded, so a crash between its replication and its reply loses the element */
        worker_request_inline_timing(INLINE_NEVER);
    x->pop = pop_ticket_for(x);
    exec_run_handler(x);
    if (GM_UNLIKELY(x->outcome == EXEC_DEFERRED))
        slow_command_run(x, mark);
    pop_replies_take(x->s, &x->pop);
    x->pop.front = NULL;
}

uint64_t exec_call(struct exec *x, uint64_t began)
{
    size_t mark = x->r.out->len;
    uint64_t ended;

    LOOP_WATCH("Redis command", x->cmd->fullname);
    x->ran |= x->cmd->flags;
    x->r.refusable = !(x->cmd->flags & CMD_WRITE);
    if (x->w->hold != NULL)
        exec_hold_for_keys(x);
    if (GM_LIKELY(!(x->cmd->flags & (CMD_POP | CMD_SIZED_BY_KEYS)))) {
        exec_note_reads(x);
        exec_run_handler(x);
    } else if (x->cmd->flags & CMD_POP) {
        run_pop(x, mark);
    } else if (!slow_command_defers_by_keys(x)) {
        exec_run_handler(x);
    }
    if (GM_UNLIKELY(x->outcome != EXEC_DONE)) {
        if (x->outcome == EXEC_DEFERRED)
            slow_command_run(x, mark);
        if (offload_will_count(x))
            return clock_ticks();
    }
    if (GM_UNLIKELY(x->s->pops != NULL) && !x->in_exec)
        pop_replies_seal(x->s);
    ended = clock_ticks();
    if (GM_UNLIKELY(x->r.starved)) {
        x->r.starved = false;
        x->r.out->len = mark;
        reply_err(&x->r, ERR_NOMEM);
    }
    if (GM_UNLIKELY(x->outcome == EXEC_PARKED))
        return ended;
    count_call(x, clock_ticks_to_ns(ended - began), mark);
    return ended;
}

/* ---- what many handlers need; arguments.c and size_limits.c have more ---- */

struct slice *exec_gathered(const struct buf *b, uint64_t *ret_n)
{
    struct reader rd = reader_of(buf_slice(b));
    struct slice *all;
    uint64_t n = 0;

    for (; reader_left(&rd) > 0; n++)
        reader_lslice(&rd);
    all = mem_alloc(sizeof(all[0]) * MAX_OF(n, 1ull));
    rd = reader_of(buf_slice(b));
    for (uint64_t i = 0; i < n; i++)
        all[i] = reader_lslice(&rd);
    *ret_n = n;
    return all;
}

/* ---- one command, and runs of commands ---- */

#define REPLIES_SMALL 16384 /* less than this in the buffer: the connection's output cannot have filled since it was looked at */

/* An EXEC that is refused says that its transaction has ended (execCommandAbort in Redis' multi.c). */
void exec_reply_abort(struct exec *x, size_t mark)
{
    char why[256];
    size_t skip = x->r.out->len - mark > 5 && memcmp(x->r.out->data + mark, "-ERR ", 5) == 0 ? 5 : 1;

    snprintf(why, sizeof(why), "%.*s", (int)(x->r.out->len - mark - skip - 2),
             (const char *)x->r.out->data + mark + skip);
    x->r.out->len = mark;
    reply_errorf(&x->r, "EXECABORT Transaction discarded because of: %s", why);
}

static void after_refusal(struct exec *x, size_t mark)
{
    if (x->cmd != NULL && x->cmd->id == COMMAND_EXEC) {
        exec_reply_abort(x, mark);
        transaction_drop(x->s);
    }
    if (x->cmd != NULL && x->cmd->id == COMMAND_SCRIPT_DEBUG)
        debugger_refused(x);
    session_count_error(x->w, x->r.out->data + mark + 1, x->r.out->len - mark - 1);
    migrate_abandon(x->s);
    if (x->cmd != NULL)
        metrics_count(x->w->front->rejected, x->cmd->id, 1);
    if (x->s->in_multi)
        transaction_fail(x->s);
    tracking_end_caching(x);
}

/* Takes back what was written since `mark` and answers the error instead. */
static void take_back(struct exec *x, size_t mark, int err)
{
    x->r.out->len = mark;
    if (cluster_on(x->w->front))
        cluster_refuse(x, x->slot, err, false);
    else
        reply_err(&x->r, err);
    session_count_error(x->w, x->r.out->data + mark + 1, x->r.out->len - mark - 1);
}

static void exec_init(struct exec *x, struct session *s, const struct request *q)
{
    *x = (struct exec){.s = s,
                       .w = s->w,
                       .argv = q->argv,
                       .argc = q->argc,
                       .r = session_reply(s),
                       .slot = CLUSTER_NO_SLOT};
}

static void note_command(struct exec *x)
{
    struct session *s = x->s;

    if (GM_UNLIKELY(s->retry != NULL))
        cluster_retry_end(s);
    s->last_command = x->cmd;
    __atomic_store_n(&x->w->commands, x->w->commands + 1, __ATOMIC_RELAXED);
}

static __attribute__((noinline)) uint64_t call_tracked(struct exec *x, uint64_t began)
{
    struct tracking_batch batch;
    uint64_t ended;

    tracking_batch_begin(&batch);
    ended = exec_call(x, began);
    tracking_batch_end(x->w->front, &batch);
    return ended;
}

/* exec_call for a client's command that may change several keys. */
static inline uint64_t call_multi_key(struct exec *x, uint64_t began)
{
    return GM_UNLIKELY(tracking_is_used(x->w->front)) ? call_tracked(x, began) : exec_call(x, began);
}

enum exec_outcome run_one(struct session *s, const struct request *q, const struct command *cmd)
{
    struct exec x;
    struct command_keys keys;
    size_t mark;
    int err;

    exec_init(&x, s, q);
    x.cmd = s->last_command = cmd;
    mark = x.r.out->len;
    if (GM_LIKELY(!transaction_in_pieces(s)) && exec_refuse(&x)) {
        if (x.outcome == EXEC_PARKED)
            return EXEC_PARKED;
        after_refusal(&x, mark);
        goto suppress;
    }
    if (GM_UNLIKELY(s->in_multi) && transaction_queues(cmd)) {
        transaction_queue(&x);
        if (x.outcome == EXEC_PARKED)
            return EXEC_PARKED;
        cluster_retry_end(s);
        goto suppress;
    }
    if (!(cmd->flags & CMD_ENTERS) && command_keys(cmd, x.argv, x.argc, &keys)) {
        if (!exec_enter_keys(&x, &keys)) {
            if (x.outcome == EXEC_PARKED)
                return EXEC_PARKED;
            session_count_error(x.w, x.r.out->data + mark + 1, x.r.out->len - mark - 1);
            tracking_end_caching(&x);
            goto suppress;
        }
        mark = x.r.out->len;
        if (keys.last >= keys.first + 2 * keys.step)
            prefetch_keys(&x, &keys);
    }
    if (GM_LIKELY(q->size < LARGE_COMMAND) || !exec_refuse_bytes(&x, &keys, q->size)) {
        if (GM_UNLIKELY(q->size >= LARGE_COMMAND) && offload_accepts_large(&x, q->size)) {
            exec_note_reads(&x);
            err = exec_leave(&x);
            if (err == 0) {
                note_command(&x);
                offload_start(&x);
                return x.outcome;
            }
            take_back(&x, mark, err);
            return x.outcome;
        }
        call_multi_key(&x, clock_ticks());
    }
    err = exec_leave(&x);
    if (x.outcome == EXEC_PARKED) {
        x.r.out->len = mark;
        return EXEC_PARKED;
    }
    note_command(&x);
    if (GM_UNLIKELY(err != 0)) {
        /* A client that waits now must not get two answers; one whose write is in the log but not answered for
         * must not read an error that means "not done". */
        if (x.outcome == EXEC_BLOCKED || x.unknown)
            conn_abort(s->c, err);
        else
            take_back(&x, mark, err);
    }
suppress:
    if (GM_UNLIKELY(s->topic_keys != NULL))
        topic_key_done(s);
    if (GM_UNLIKELY(s->reply_off || s->reply_skip)) {
        if (cmd == NULL || cmd->id != COMMAND_CLIENT_REPLY)
            s->reply_skip = false;
        if (!x.pushed)
            x.r.out->len = MIN_OF(mark, x.r.out->len); /* conn_out may begin another one behind a long reply */
    }
    return x.outcome;
}

/* Not large, and nothing refused; where a user's rules may refuse it, it is asked about by itself. */
static inline bool is_plain(struct session *s, const struct request *q, const struct command *cmd)
{
    return q->argc >= 2 && q->size < LARGE_COMMAND && command_arity_ok(cmd, q->argc) && !s->in_multi && !s->reply_off &&
           !s->reply_skip && !s->replica_port &&
           (GM_LIKELY(!s->restricted) || (s->acl != NULL && s->authenticated && acl_rules_allow_fast(s->acl, cmd, q->argv, q->argc)));
}

/* A command that may join others of its partition: one key, nothing that waits or spans. */
static bool may_join(struct session *s, const struct request *q, const struct command *cmd)
{
    return cmd != NULL && cmd->one_key && is_plain(s, q, cmd);
}

/* In a cluster, writes do not join reads: a replica may have been entered for these (READONLY), and too few
 * replicas refuse those. Replicas serve blocked readers between batches, so a removal of stream entries begins one. */
static bool joins(const struct exec *x, const struct command *first, const struct command *next)
{
    bool removes_entries = next->id == COMMAND_XDEL || next->id == COMMAND_XDELEX || next->id == COMMAND_XTRIM;

    return !cluster_on(x->w->front) || (!((first->flags ^ next->flags) & CMD_WRITE) && (!removes_entries || next == first));
}

/* P6: first the buckets of all keys of the pipeline, then their entries, then those of the few whose bucket is the second of a
 * chain, so that their cache misses overlap. A partition somebody else holds is left out. */
static void prefetch(struct session *s, uint32_t n, const uint32_t *index, const uint64_t *hashes)
{
    enum { BUCKETS, ENTRIES, CHAINED, STEPS };
    struct partitions *ps = s->w->front->o.partitions;
    uint32_t wanted[STEPS] = {0}; /* a bit a command */

    _Static_assert(REQUEST_BATCH <= 32, "a bit a command");
    for (uint32_t k = 0; k < n; k++)
        wanted[BUCKETS] |= (index[k] != UINT32_MAX ? UINT32_C(1) : 0) << k;
    wanted[ENTRIES] = wanted[BUCKETS];
    for (int step = BUCKETS; step < STEPS; step++) {
        for (uint32_t m = wanted[step]; m != 0; m &= m - 1) {
            unsigned k = (unsigned)__builtin_ctz(m);
            struct partition *p = partitions_get(ps, index[k]);
            struct kv *kv = partition_peek(p);

            if (kv == NULL)
                continue;
            if (step == BUCKETS)
                kv_prefetch_bucket(kv, s->db, hashes[k]);
            else if (step == CHAINED)
                kv_prefetch_chained(kv, s->db, hashes[k]);
            else if (!kv_prefetch_entry(kv, s->db, hashes[k]))
                wanted[CHAINED] |= UINT32_C(1) << k;
            partition_unpeek(p);
        }
    }
}

/* The bytes of a name as one number, a different one for each name of 3 to 8 bytes that ends in no NUL; 0 for others. */
static inline uint64_t name_word(struct slice name)
{
    uint32_t head, tail;

    if (name.len == 3)
        return name.data[0] | (uint64_t)name.data[1] << 8 | (uint64_t)name.data[2] << 16;
    if (name.len < 4 || name.len > 8 || name.data[name.len - 1] == 0)
        return 0;
    memcpy(&head, name.data, 4);
    memcpy(&tail, name.data + name.len - 4, 4);
    return head | (uint64_t)tail << (name.len - 4) * 8;
}

/* Clients mostly say what they said before. */
static inline const struct command *resolve(struct session *s, const struct request *q)
{
    uint64_t word = name_word(q->argv[0]);
    const struct command *c;

    if (word == s->last_word && s->last_resolved != NULL)
        return s->last_resolved;
    c = command_resolve(q->argv, q->argc);
    if (word != 0 && c != NULL && !c->has_subcommands && c->container < 0) {
        s->last_word = word;
        s->last_resolved = c;
    }
    return c;
}

/* What a batch of commands is about: looked at once, before any of them runs. */
struct plan {
    const struct command *cmds[REQUEST_BATCH];
    uint32_t index[REQUEST_BATCH]; /* partition of the one key; UINT32_MAX: no such */
    uint64_t hashes[REQUEST_BATCH];
};

static void plan_batch(struct session *s, const struct request *q, uint32_t n, struct plan *plan)
{
    const struct resp_front *f = s->w->front;
    const struct partitions *ps = f->o.partitions;
    bool is_replica = cluster_on(f) && primary_mode(f) && primary_is_follower(f);

    if (slots_have_moved(s))
        follow_slots(s);
    for (uint32_t k = 0; k < n; k++) {
        const struct command *c = plan->cmds[k] = resolve(s, &q[k]);

        plan->index[k] = UINT32_MAX;
        if (c == NULL || !c->one_key || q[k].argc < 2 || (GM_UNLIKELY(topo_has_redis_streams()) && topo_may_be_redis_stream(q[k].argv[1])))
            continue;
        if (GM_UNLIKELY(is_replica) && primary_key_is_pending(f, q[k].argv[1]))
            continue; /* it needs its own exec_refuse */
        if (q[k].argv[1].data == s->foreseen.data) {
            plan->index[k] = s->foreseen_index;
            plan->hashes[k] = s->foreseen_hash;
        } else {
            plan->index[k] = partitions_index_of_key(ps, q[k].argv[1]);
            plan->hashes[k] = kv_key_hash(q[k].argv[1]);
        }
    }
    if (n > 1)
        prefetch(s, n, plan->index, plan->hashes);
}

/* The append of these n commands has failed. */
static void take_all_back(struct exec *x, size_t mark, int err, const struct request *q, uint32_t n)
{
    bool gone = x->unknown || x->outcome == EXEC_BLOCKED; /* as in run_one */

    x->cmd = NULL;
    x->r.out->len = mark;
    if (gone)
        conn_abort(x->s->c, err);
    for (uint32_t k = 0; k < n && !gone; k++) {
        x->slot = placement_slot(q[k].argv[1]);
        take_back(x, x->r.out->len, err);
    }
}

/* The commands from `i` on that share a partition and may join, under one acquisition. Where the run ends; `i` itself when it
 * is parked. `x` is set up for the first of them, which was not refused; x->cmd is NULL behind one that was, or that failed.
 * *ticks: since when the first is under way; a command's time begins where that of the one before ended, or its append. */
static uint32_t run_joined(struct exec *x, const struct request *q, uint32_t i, uint32_t n, const struct plan *plan, uint64_t *ticks)
{
    struct session *s = x->s;
    struct partition_guard g;
    size_t mark = x->r.out->len;
    uint32_t k = i;
    int err = lacks_replicas(x, plan->index[i]) ? ERR_NO_REPLICAS : enter_one(x, plan->index[i], &g);

    if (GM_UNLIKELY(err != 0)) {
        x->slot = placement_slot(q[i].argv[1]);
        not_entered(x, err);
        if (x->outcome == EXEC_PARKED)
            return i;
        session_count_error(x->w, x->r.out->data + mark + 1, x->r.out->len - mark - 1);
        tracking_end_caching(x);
        x->cmd = NULL;
        return i + 1;
    }
    x->joined = true;
    x->guards = &g;
    x->guards_count = 1;
    if (GM_UNLIKELY(g.keys_reserved)) /* only the first command's key was checked */
        n = i + 1;
    for (;;) {
        g.kv.known = q[k].argv[1];
        g.kv.known_hash = plan->hashes[k];
        *ticks = exec_call(x, *ticks);
        note_command(x);
        if (++k == n || GM_UNLIKELY(x->outcome != EXEC_DONE) || plan->index[k] != plan->index[i] || !may_join(s, &q[k], plan->cmds[k]) || !joins(x, plan->cmds[i], plan->cmds[k]))
            break;
        if (GM_UNLIKELY(kv_blocked_pending(g.kv.kv))) /* leaving serves them, before the next command can take it away */
            break;
        if (GM_UNLIKELY(x->shared_ref != NULL))
            break;
        x->argv = q[k].argv;
        x->argc = q[k].argc;
        if (x->cmd != plan->cmds[k]) {
            size_t before = x->r.out->len;

            x->cmd = plan->cmds[k];
            if (GM_UNLIKELY(exec_refuse(x))) {
                if (x->outcome == EXEC_PARKED) { /* it is checked again after the partition is left */
                    x->outcome = EXEC_DONE;
                    x->cmd = NULL;
                    break;
                }
                after_refusal(x, before);
                x->cmd = NULL;
                k++;
                break;
            }
        }
    }
    err = exec_leave(x);
    if (g.wrote) /* the append is not the next command's time */
        *ticks = clock_ticks();
    if (GM_UNLIKELY(err != 0))
        take_all_back(x, mark, err, q + i, k - i);
    if (GM_UNLIKELY(x->shared_ref != NULL))
        finish_shared_reply(x, err == 0);
    return k;
}

/* Where the MSETs from `i` on end that may be one write: on a node alone, since a cluster's are of one partition each. */
static uint32_t end_of_msets(struct session *s, const struct request *q, uint32_t i, uint32_t n, const struct plan *plan)
{
    while (i < n && plan->cmds[i] == &command_table[COMMAND_MSET] && is_plain(s, &q[i], plan->cmds[i]) &&
           !cluster_on(s->w->front) && !transaction_in_pieces(s))
        i++;
    return i;
}

/* These n MSETs under one acquisition of all their partitions: a batch a partition, where each would write as many
 * as it has keys. False: nothing was done, each is to run and be refused or parked by itself. */
static bool run_msets(struct session *s, const struct request *q, uint32_t n)
{
    struct partitions *ps = s->w->front->o.partitions;
    struct command_keys keys = {.first = 1, .step = 2};
    uint32_t held = 0;
    uint64_t ticks;
    struct exec x;
    size_t mark;
    int err;

    exec_init(&x, s, q);
    x.cmd = &command_table[COMMAND_MSET];
    mark = x.r.out->len;
    for (uint32_t k = 0; k < n; k++)
        for (uint32_t i = 1; i < q[k].argc && held < partitions_key_count(ps); i += 2)
            held = exec_index_add(&x, held, exec_index_of_key(&x, q[k].argv[i]));
    if (exec_refuse(&x) || (held == 1 ? partition_enter(partitions_get(ps, s->w->indexes[0]), s->db, NULL, s->w->guards)
                                      : partition_enter_set(ps, s->w->indexes, held, s->db, NULL, s->w->guards)) != 0 ||
        check_routing(s, s->w->guards, held) != 0) {
        x.r.out->len = mark;
        return false;
    }
    x.guards = s->w->guards;
    x.guards_count = held;
    ticks = clock_ticks();
    for (uint32_t k = 0; k < n; k++) {
        x.argv = q[k].argv;
        x.argc = q[k].argc;
        keys.last = x.argc - 1;
        prefetch_keys(&x, &keys);
        ticks = call_multi_key(&x, ticks);
        note_command(&x);
    }
    err = exec_leave(&x);
    if (GM_UNLIKELY(err != 0))
        take_all_back(&x, mark, err, q, n);
    return true;
}

uint32_t run_batch(struct session *s, const struct request *q, uint32_t n, enum exec_outcome *ret_outcome)
{
    const struct command *admitted = NULL; /* was not refused, and nothing ran since that changes what is */
    bool singly = false;                   /* MSETs could not be run together */
    struct plan plan;
    uint64_t ticks;
    uint32_t i = 0;

    *ret_outcome = EXEC_DONE;
    plan_batch(s, q, n, &plan);
    ticks = clock_ticks();
    while (i < n) {
        struct exec x;
        uint32_t end;

        /* Looked at before the batch, too; a command that joins others ends no connection, and many small replies fill no output. */
        if (GM_UNLIKELY(i > 0 && admitted == NULL) && (conn_closing(s->c) || conn_output_full(s->c)))
            return i;
        if (plan.index[i] == UINT32_MAX || !may_join(s, &q[i], plan.cmds[i])) {
            admitted = NULL;
            end = singly ? i : end_of_msets(s, q, i, n, &plan);
            if (end > i + 1) {
                singly = !run_msets(s, &q[i], end - i);
                i = singly ? i : end;
                ticks = clock_ticks();
                continue;
            }
            if (GM_UNLIKELY(s->topic_keys != NULL))
                topic_key_offer(s, q + i + 1, n - i - 1);
            *ret_outcome = run_one(s, &q[i], plan.cmds[i]);
            i += GM_UNLIKELY(s->topic_keys != NULL) ? topic_key_taken(s) : 0;
            if (*ret_outcome == EXEC_PARKED)
                return i;
            i++;
            if (*ret_outcome == EXEC_BLOCKED)
                return i;
            ticks = clock_ticks();
            continue;
        }
        exec_init(&x, s, &q[i]);
        x.cmd = plan.cmds[i];
        if (x.cmd != admitted) {
            size_t mark = x.r.out->len;

            if (GM_UNLIKELY(exec_refuse(&x))) {
                if (x.outcome == EXEC_PARKED) {
                    *ret_outcome = EXEC_PARKED;
                    return i;
                }
                admitted = NULL;
                after_refusal(&x, mark);
                i++;
                continue;
            }
        }
        end = run_joined(&x, q, i, n, &plan, &ticks);
        if (end == i) {
            *ret_outcome = EXEC_PARKED;
            return i;
        }
        i = end;
        if (GM_UNLIKELY(x.outcome == EXEC_BLOCKED)) {
            *ret_outcome = EXEC_BLOCKED;
            return i;
        }
        admitted = x.outcome == EXEC_DONE && x.r.out->len < REPLIES_SMALL ? x.cmd : NULL;
    }
    return i;
}
