/* Keys of every type: https://redis.io/commands/?group=generic */
#include <stdio.h>
#include <stdlib.h>

#include "base/err.h"
#include "kv/change_hook.h"
#include "partition/key_count.h"
#include "partition/slot_split.h"
#include "protocols/resp/blocked.h"
#include "protocols/resp/cdc_write_precheck.h"
#include "protocols/resp/cluster.h"
#include "protocols/resp/expiry.h"
#include "protocols/resp/replication/replica_feed.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/keyspace_events.h"
#include "protocols/resp/replication/propagate.h"
#include "protocols/resp/client_tracking.h"
#include "protocols/resp/search/search.h"
#include "protocols/resp/database_binding.h"

void cmd_del(struct exec *x)
{
    int64_t n = 0;

    for (uint32_t i = 1; i < x->argc; i++) {
        struct kv_ctx *kv = exec_kv(x, x->argv[i]);

        if (!kv_key_del(kv, x->argv[i]))
            continue;
        notify(x->w->front, kv, NOTIFY_GENERIC, "del", x->argv[i]);
        n++;
    }
    reply_int(&x->r, n);
}

/* To ask for the type or the expiry of a key is no use of it; TOUCH is. */
static enum kv_type look_at(struct exec *x, struct slice key, int64_t *ret_expire_at)
{
    struct kv_ctx *kv = exec_kv(x, key);
    enum kv_type type = KV_NONE;
    uint8_t uses = kv->uses;

    if (x->cmd->id != COMMAND_TOUCH)
        kv->uses = KV_USES_UNTOLD;
    if (ret_expire_at != NULL)
        *ret_expire_at = kv_key_expire_time(kv, key);
    else
        type = kv_key_type(kv, key);
    kv->uses = uses;
    return type;
}

void cmd_exists(struct exec *x)
{
    int64_t n = 0;

    for (uint32_t i = 1; i < x->argc; i++)
        n += look_at(x, x->argv[i], NULL) != KV_NONE;
    reply_int(&x->r, n);
}

void cmd_type(struct exec *x)
{
    reply_simple(&x->r, kv_type_name(look_at(x, x->argv[1], NULL)));
}

/* ---- expiry ---- */

bool expiry_parse(struct exec *x, uint32_t i, enum expiry_unit unit, bool positive, int64_t *ret_at_ms)
{
    bool relative = unit == EXPIRY_SECONDS || unit == EXPIRY_MS;
    int64_t v, now = exec_now_ms(x);

    if (!exec_arg_int(x, i, &v))
        return false;
    if (positive && v <= 0)
        goto invalid;
    if (unit == EXPIRY_SECONDS || unit == EXPIRY_AT_SECONDS) {
        if (v > INT64_MAX / 1000 || v < INT64_MIN / 1000)
            goto invalid;
        v *= 1000;
    }
    if (relative) {
        if (v > INT64_MAX - now)
            goto invalid;
        v += now;
    }
    *ret_at_ms = v;
    return true;
invalid:
    reply_errorf(&x->r, "ERR invalid expire time in '%s' command", x->cmd->fullname);
    return false;
}

bool expiry_option(const struct exec *x, uint32_t i, enum expiry_unit *ret)
{
    static const char *const words[] = {"ex", "px", "exat", "pxat"};

    for (unsigned k = 0; k < ARRAY_LEN(words); k++) {
        if (exec_arg_is(x, i, words[k])) {
            *ret = (enum expiry_unit)k;
            return true;
        }
    }
    return false;
}

enum { EXPIRE_NX = 1, EXPIRE_XX = 2, EXPIRE_GT = 4, EXPIRE_LT = 8 };

static void expire(struct exec *x, enum expiry_unit unit)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);
    int64_t at, old;
    int flags = 0;

    for (uint32_t i = 3; i < x->argc; i++) {
        if (exec_arg_is(x, i, "nx")) {
            flags |= EXPIRE_NX;
        } else if (exec_arg_is(x, i, "xx")) {
            flags |= EXPIRE_XX;
        } else if (exec_arg_is(x, i, "gt")) {
            flags |= EXPIRE_GT;
        } else if (exec_arg_is(x, i, "lt")) {
            flags |= EXPIRE_LT;
        } else {
            reply_errorf(&x->r, "ERR Unsupported option %.*s", (int)MIN_OF(x->argv[i].len, (size_t)128),
                         (const char *)x->argv[i].data);
            return;
        }
    }
    if ((flags & EXPIRE_NX) && (flags & (EXPIRE_XX | EXPIRE_GT | EXPIRE_LT))) {
        reply_error(&x->r, "ERR NX and XX, GT or LT options at the same time are not compatible");
        return;
    }
    if ((flags & EXPIRE_GT) && (flags & EXPIRE_LT)) {
        reply_error(&x->r, "ERR GT and LT options at the same time are not compatible");
        return;
    }
    if (!expiry_parse(x, 2, unit, false, &at))
        return;
    old = kv_key_expire_time(kv, x->argv[1]);
    if (old == -2 || ((flags & EXPIRE_NX) && old != -1) || ((flags & EXPIRE_XX) && old == -1) ||
        ((flags & EXPIRE_GT) && (old == -1 || at <= old)) ||
        ((flags & EXPIRE_LT) && old != -1 && at >= old)) {
        reply_int(&x->r, 0);
        return;
    }
    kv_key_expire_at(kv, x->argv[1], at);
    notify_expire(x->w->front, kv, x->argv[1]);
    reply_int(&x->r, 1);
}

void cmd_expire(struct exec *x)
{
    expire(x, EXPIRY_SECONDS);
}

void cmd_pexpire(struct exec *x)
{
    expire(x, EXPIRY_MS);
}

void cmd_expireat(struct exec *x)
{
    expire(x, EXPIRY_AT_SECONDS);
}

void cmd_pexpireat(struct exec *x)
{
    expire(x, EXPIRY_AT_MS);
}

/* `unit` 1000 or 1 ms; relative or absolute. */
static void time_to_live(struct exec *x, int64_t unit, bool absolute)
{
    int64_t at;

    look_at(x, x->argv[1], &at);
    if (at >= 0 && !absolute)
        at = MAX_OF(at - exec_kv(x, x->argv[1])->now_ms, (int64_t)0);
    reply_int(&x->r, at < 0 || unit == 1 ? at : at / 1000 + (at % 1000 >= 500));
}

void cmd_ttl(struct exec *x)
{
    time_to_live(x, 1000, false);
}

void cmd_pttl(struct exec *x)
{
    time_to_live(x, 1, false);
}

void cmd_expiretime(struct exec *x)
{
    time_to_live(x, 1000, true);
}

void cmd_pexpiretime(struct exec *x)
{
    time_to_live(x, 1, true);
}

void cmd_persist(struct exec *x)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);
    bool had = kv_key_persist(kv, x->argv[1]);

    if (had)
        notify(x->w->front, kv, NOTIFY_GENERIC, "persist", x->argv[1]);
    reply_int(&x->r, had);
}

/* ---- the whole database ---- */

/* The keys of a partition without its foreign ones. */
struct own_keys {
    const struct partition *p;
    uint64_t count;
    struct buf *sample; /* gets the first one, unless it is NULL */
};

static void note_own_key(struct slice key, enum kv_type type, void *arg)
{
    struct own_keys *own = arg;

    (void)type;
    if (partition_key_is_foreign(own->p, key) || own->count++ != 0 || own->sample == NULL)
        return;
    buf_clear(own->sample);
    buf_put_slice(own->sample, key);
}

/* With `sample`, it stops soon after the first key. */
static uint64_t count_own_keys(const struct partition *p, struct kv_ctx *kv, struct buf *sample)
{
    struct own_keys own = {.p = p, .sample = sample};
    uint64_t cursor = 0;

    do
        cursor = kv_scan(kv, cursor, 64, note_own_key, &own);
    while (cursor != 0 && (sample == NULL || own.count == 0));
    return own.count;
}

static bool add_size(struct exec *x, struct kv_ctx *kv, uint32_t index, void *arg)
{
    const struct partition *p = partitions_get(x->w->front->o.partitions, index);
    uint64_t *n = arg;

    *n += partition_has_foreign_keys(p) ? count_own_keys(p, kv, NULL) : kv_db_size(kv->kv, x->s->db);
    return true;
}

/* True with the probability n / total. Unlike rand_below, it needs no division. */
static bool has_chance(struct rand *r, uint64_t n, uint64_t total)
{
    return (double)(rand_u64(r) >> 11) * 0x1p-53 * (double)total < (double)n;
}

/* Counts the keys without entering the partitions. `ret_random`, unless NULL, gets a partition that is chosen
 * in proportion to its keys. False: the partitions must be entered, or the reply must wait for their logs. */
static bool try_count_keys(struct exec *x, uint64_t *ret, uint32_t *ret_random)
{
    const struct resp_front *f = x->w->front;
    uint32_t count = partitions_key_count(f->o.partitions);
    bool cluster = cluster_on(f);
    uint64_t total = 0, n;

    if (x->in_exec || x->guards_count != 0 || x->w->hold != NULL)
        return false;
    for (uint32_t i = 0; i < count; i++) {
        if (cluster && !cluster_session_covers(x->s, i))
            continue;
        if (!partition_try_count_keys(partitions_get(f->o.partitions, i), x->s->db, &n))
            return false;
        total += n;
        if (ret_random != NULL && has_chance(&x->w->rand, n, total))
            *ret_random = i;
    }
    if (x->s->slot_version != partitions_slot_version(f->o.partitions))
        return false;
    *ret = total;
    return true;
}

void cmd_dbsize(struct exec *x)
{
    uint64_t n = 0;

    if (try_count_keys(x, &n, NULL) || exec_each_partition(x, 0, add_size, &n))
        reply_int(&x->r, (int64_t)n);
}

struct random_walk {
    uint64_t seen;
    struct buf key;
    bool found;
};

/* Partition by partition, each chosen with the share of keys it has among those seen: one pass, every key as
 * likely as its partition makes it. */
static bool choose_random(struct exec *x, struct kv_ctx *kv, uint32_t index, void *arg)
{
    struct random_walk *walk = arg;
    uint64_t n = kv_db_size(kv->kv, x->s->db);
    const struct partition *p = partitions_get(x->w->front->o.partitions, index);
    struct slice key;

    if (n == 0)
        return true;
    walk->seen += n;
    if (rand_below(&x->w->rand, walk->seen) < n || !walk->found) {
        kv->rand = &x->w->rand;
        if (!kv_key_random(kv, &key))
            return true;
        if (partition_key_is_foreign(p, key)) {
            walk->found |= count_own_keys(p, kv, &walk->key) != 0;
        } else {
            walk->found = true;
            buf_clear(&walk->key);
            buf_put_slice(&walk->key, key);
        }
    }
    return true;
}

static bool choose_in_one(struct exec *x, struct kv_ctx *kv, uint32_t index, void *arg)
{
    (void)choose_random(x, kv, index, arg);
    return false;
}

/* False: as for exec_each_partition. */
static bool find_random_key(struct exec *x, struct random_walk *walk)
{
    uint32_t index = 0;
    uint64_t n;

    if (try_count_keys(x, &n, &index) && n != 0 && !exec_each_partition(x, index, choose_in_one, walk))
        return false;
    walk->seen = 0;
    return walk->found || exec_each_partition(x, 0, choose_random, walk); /* its keys may all have expired */
}

void cmd_randomkey(struct exec *x)
{
    struct random_walk walk = {0};

    if (find_random_key(x, &walk)) {
        if (walk.found)
            reply_bulk(&x->r, buf_slice(&walk.key));
        else
            reply_null(&x->r);
    }
    buf_fini(&walk.key);
}

static bool flush_one(struct exec *x, struct kv_ctx *kv, uint32_t index, void *arg)
{
    (void)x;
    (void)index;
    (void)arg;
    kv_pop_records_flush(kv, kv->db);
    if (kv_db_size(kv->kv, kv->db) != 0)
        kv_db_flush(kv);
    return true;
}

static bool flush_every(struct exec *x, struct kv_ctx *kv, uint32_t index, void *arg)
{
    uint32_t db = kv->db;

    kv_pop_records_flush(kv, KV_DB_ANY);
    for (kv->db = 0; kv->db < KV_DATABASES; kv->db = kv_db_next(kv->kv, kv->db))
        flush_one(x, kv, index, arg);
    kv->db = db;
    return true;
}

static void flush(struct exec *x, bool (*fn)(struct exec *x, struct kv_ctx *kv, uint32_t index, void *arg))
{
    /* ASYNC and SYNC are one: the tables are swapped now and freed in the background. */
    if (x->argc > 2 || (x->argc == 2 && !exec_arg_is(x, 1, "async") && !exec_arg_is(x, 1, "sync"))) {
        exec_syntax_error(x);
        return;
    }
    if (!x->in_exec && cluster_await_opening(x)) /* before anything is gone */
        return;
    /* Followers hear of it as of one command, so no write may come between two partitions. */
    if ((feed_wanted(x->w->front) || kv_taps_exist()) && !x->in_exec && !exec_enter_all(x))
        return;
    if (kv_taps_exist() && cdc_reject_flush(x, fn == flush_one ? x->s->db : KV_DB_ANY))
        return;
    if (exec_each_partition(x, 0, fn, NULL)) {
        if (fn == flush_every || session_database(x->s) == 0)
            search_reply_flushed(x);
        else
            reply_ok(&x->r);
    }
    if (x->guards_count != 0 && x->guards[0].followed)
        propagate_flushed(x);
    tracking_flushed(x->w->front); /* of a part, too, when it has to wait for the rest */
}

void cmd_flushdb(struct exec *x)
{
    flush(x, flush_one);
}

void cmd_flushall(struct exec *x)
{
    if (!session_is_bound(x->s))
        hold_include_all_databases(x->w);
    flush(x, session_is_bound(x->s) ? flush_one : flush_every);
}

/* ---- OBJECT, MEMORY ---- */

void cmd_object_encoding(struct exec *x)
{
    const char *word = kv_key_encoding(exec_kv(x, x->argv[2]), x->argv[2]);

    if (word == NULL)
        reply_null(&x->r);
    else
        reply_bulk_str(&x->r, word);
}

void cmd_object_refcount(struct exec *x)
{
    if (kv_key_type(exec_kv(x, x->argv[2]), x->argv[2]) == KV_NONE)
        reply_null(&x->r);
    else
        reply_int(&x->r, 1);
}

#define POLICY_CHANGES " Please note that when switching between policies at runtime LRU and LFU data will take some time to adjust."

void cmd_object_idletime(struct exec *x)
{
    const struct resp_front *f = x->w->front;
    struct kv_ctx *kv = exec_kv(x, x->argv[2]);
    int64_t idle;

    if (kv_key_idle(kv, x->argv[2], &idle) != 0)
        reply_null(&x->r);
    else if (kv_counts_uses(kv->kv, kv->db))
        reply_error(&x->r, "ERR An LFU maxmemory policy is selected, idle time not tracked." POLICY_CHANGES);
    else /* -1: nobody used it since the start */
        reply_int(&x->r, idle >= 0 ? idle : (int64_t)((worker_now_us(x->w->worker) - f->started_us) / 1000000));
}

void cmd_object_freq(struct exec *x)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[2]);
    uint32_t count;

    if (kv_key_frequency(kv, x->argv[2], &count) != 0)
        reply_null(&x->r);
    else if (kv_counts_uses(kv->kv, kv->db))
        reply_int(&x->r, count);
    else
        reply_error(&x->r, "ERR An LFU maxmemory policy is not selected, access frequency not tracked." POLICY_CHANGES);
}

/* Exact, so SAMPLES, by which Redis bounds its estimate, is checked and changes nothing. */
void cmd_memory_usage(struct exec *x)
{
    uint64_t bytes;
    int64_t samples;

    if (x->argc != 3 && (x->argc != 5 || !exec_arg_is(x, 3, "samples"))) {
        exec_syntax_error(x);
        return;
    }
    if (x->argc == 5 && !exec_arg_int(x, 4, &samples))
        return;
    if (x->argc == 5 && samples < 0) {
        exec_syntax_error(x);
        return;
    }
    if (kv_key_bytes(exec_kv(x, x->argv[2]), x->argv[2], &bytes) != 0)
        reply_null(&x->r);
    else
        reply_int(&x->r, (int64_t)bytes);
}
