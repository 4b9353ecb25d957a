/* DUMP and RESTORE, in the RDB value format that Redis servers exchange. */
#include "base/memory_budget.h"
#include "base/err.h"
#include "base/mem.h"
#include "protocols/resp/modules/modules.h"
#include "protocols/resp/replication/rdb_serialize.h"
#include "protocols/resp/exec.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/keyspace_events.h"
#include "rdb/rdb.h"

/* ---- DUMP ---- */

/* Serializes straight into the reply, and then inserts the length. */
static void reply_payload(struct reply *r, struct kv_ctx *kv, struct slice key, enum kv_type type)
{
    struct buf *out = r->out;
    size_t at = out->len, len, head_len;
    uint8_t head[24];

    dump_value(kv, key, type, out);
    rdb_payload_end(out, at);
    len = out->len - at;
    reply_header(r, '$', (int64_t)len);
    head_len = out->len - at - len;
    CHECK(head_len <= sizeof(head));
    memcpy(head, out->data + at + len, head_len);
    memmove(out->data + at + head_len, out->data + at, len);
    memcpy(out->data + at, head, head_len);
    REPLY_LIT(r, "\r\n");
}

void cmd_dump(struct exec *x)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);
    enum kv_type type = dump_type(kv, x->argv[1]);
    uint64_t bytes;

    if (type == KV_NONE) {
        reply_null(&x->r);
        return;
    }
    CHECK(kv_key_bytes(kv, x->argv[1], &bytes) == 0);
    /* A document is first printed as text, with escapes. */
    if (budget_must_claim(bytes) && !budget_claim((type == KV_JSON ? 4 : 1) * bytes))
        reply_err(&x->r, ERR_NOMEM);
    else
        reply_payload(&x->r, kv, x->argv[1], type);
}

/* ---- RESTORE ---- */

struct restore {
    bool replace, absolute;
    int64_t idle_s;    /* -1: not given */
    int64_t frequency; /* the same */
    int64_t expire_at; /* 0: never */
};

/* False: an error was written. */
static bool parse(struct exec *x, struct restore *ret)
{
    int64_t v;

    *ret = (struct restore){.idle_s = -1, .frequency = -1};
    for (uint32_t i = 4; i < x->argc; i++) {
        bool more = i + 1 < x->argc;

        if (exec_arg_is(x, i, "replace")) {
            ret->replace = true;
        } else if (exec_arg_is(x, i, "absttl")) {
            ret->absolute = true;
        } else if (exec_arg_is(x, i, "idletime") && more && ret->frequency < 0) {
            if (!exec_arg_int(x, ++i, &v))
                return false;
            ret->idle_s = v;
            if (v < 0) {
                reply_error(&x->r, "ERR Invalid IDLETIME value, must be >= 0");
                return false;
            }
        } else if (exec_arg_is(x, i, "freq") && more && ret->idle_s < 0) {
            if (!exec_arg_int(x, ++i, &v))
                return false;
            ret->frequency = v;
            if (v < 0 || v > 255) {
                reply_error(&x->r, "ERR Invalid FREQ value, must be >= 0 and <= 255");
                return false;
            }
        } else {
            exec_syntax_error(x);
            return false;
        }
    }
    return true;
}

static bool parse_time(struct exec *x, struct restore *o)
{
    int64_t now = exec_now_ms(x), v;

    if (!exec_arg_int(x, 2, &v))
        return false;
    if (v < 0) {
        reply_error(&x->r, "ERR Invalid TTL value, must be >= 0");
        return false;
    }
    o->expire_at = v == 0 || o->absolute ? v : v > INT64_MAX - now ? INT64_MAX : v + now;
    return true;
}

enum { EFFECT_ROOM = 1024 }; /* upper bound on an effect's size without key and elements */

struct decoded {
    enum rdb_kind kind;
    struct buf items;              /* lslices: names, with the values of a hash or the bytes of scores */
    struct buf times;              /* lslices: each field with a TTL, then its expiry time */
    struct kv_stream_load *stream; /* owned; NULL unless it is a stream */
    struct module_value module;
};

static int collect(const struct rdb_element *e, void *arg)
{
    struct decoded *g = arg;

    if (e->name.len + e->value.len > KV_SIZE_MAX - (g->kind == RDB_STRING ? 0 : EFFECT_ROOM))
        return ERR_TOO_LARGE;
    buf_put_lslice(&g->items, e->name);
    if (g->kind == RDB_HASH)
        buf_put_lslice(&g->items, e->value);
    if (e->expire_at_ms != 0) {
        buf_put_lslice(&g->times, e->name);
        buf_put_lslice(&g->times, slice_of(&e->expire_at_ms, sizeof(e->expire_at_ms)));
    }
    if (g->kind == RDB_ZSET)
        buf_put_lslice(&g->items, slice_of(&e->score, sizeof(e->score)));
    return 0;
}

static int store_scored(struct kv_ctx *kv, struct slice key, const struct slice *items, uint64_t n)
{
    struct kv_scored *scored = mem_alloc(sizeof(scored[0]) * n);
    struct kv_zadd done;
    int err;

    for (uint64_t i = 0; i < n; i++) {
        scored[i].member = items[2 * i];
        memcpy(&scored[i].score, items[2 * i + 1].data, sizeof(scored[i].score));
    }
    err = kv_zset_add(kv, key, scored, n, 0, &done);
    mem_free(scored);
    return err;
}

static void ignore(enum kv_timed done, void *arg)
{
    (void)done;
    (void)arg;
}

/* Fields that have already expired are deleted immediately. */
static int store_ttls(struct kv_ctx *kv, struct slice key, const struct buf *times)
{
    struct reader r = reader_of(buf_slice(times));
    int err = 0;

    while (err == 0 && reader_left(&r) > 0) {
        struct slice field = reader_lslice(&r);
        int64_t at;

        memcpy(&at, reader_lslice(&r).data, sizeof(at));
        err = kv_fields_expire_at(kv, key, &field, 1, at, KV_WHEN_ALWAYS, ignore, NULL);
    }
    return err;
}

/* Stores the new value. The caller has deleted the old one. */
static int store_value(struct kv_ctx *kv, struct slice key, struct decoded *g, int64_t expire_at)
{
    uint64_t n, ignored;
    struct slice *items = exec_gathered(&g->items, &n);
    int err = 0;

    switch (g->kind) {
    case RDB_STREAM:
        kv_stream_load_store(g->stream, kv, key);
        break;
    case RDB_STRING:
        err = kv_string_set(kv, key, items[0], expire_at);
        break;
    case RDB_LIST:
        err = kv_list_push(kv, key, KV_TAIL, items, n, false, &ignored);
        break;
    case RDB_SET:
        err = kv_set_add(kv, key, items, n, &ignored);
        break;
    case RDB_HASH:
        err = kv_hash_set(kv, key, items, n / 2, &ignored);
        if (err == 0)
            err = store_ttls(kv, key, &g->times);
        break;
    case RDB_ZSET:
        err = store_scored(kv, key, items, n / 2);
        break;
    case RDB_MODULE:
        module_value_store(&g->module, kv, key);
        break;
    case RDB_ARRAY:
    case RDB_KINDS:
        UNREACHABLE();
    }
    mem_free(items);
    if (err == 0 && g->kind != RDB_STRING && expire_at != 0)
        kv_key_expire_at(kv, key, expire_at);
    return err;
}

static int read_value(struct exec *x, struct reader *r, uint8_t type, struct decoded *g)
{
    struct slice key = x->argv[1];
    size_t room = exec_room(x, key), needed;
    int err;

    if (g->kind == RDB_STREAM) {
        err = restore_stream(exec_kv(x, key)->kv, r, type, &g->stream);
        needed = kv_stream_load_bytes(g->stream);
    } else if (g->kind == RDB_MODULE) {
        err = module_value_read(r, &g->module);
        needed = module_value_log_bytes(&g->module, key);
    } else {
        err = rdb_value_each(r, type, collect, g);
        needed = g->items.len + g->times.len;
    }
    return err != 0 ? err : needed + key.len + EFFECT_ROOM > room ? ERR_TOO_LARGE : 0;
}

/* Validates the whole payload before anything changes. Returns false after writing an error. */
static bool read_payload(struct exec *x, struct decoded *g)
{
    struct reader r, ahead;
    uint64_t bytes;
    uint8_t type;
    int err;

    if (rdb_payload_open(x->argv[3], &type, &r) != 0) {
        reply_error(&x->r, "ERR DUMP payload version or checksum are wrong");
        return false;
    }
    ahead = r;
    err = rdb_value_skip(&ahead, type, &bytes);
    if (err == 0)
        err = rdb_kind_of(type, &g->kind);
    if (err == 0 && !exec_claim(x, 2 * bytes))
        return false;
    if (err == 0)
        err = bytes > exec_room(x, x->argv[1]) ? ERR_TOO_LARGE : read_value(x, &r, type, g);
    if (err == ERR_TOO_LARGE || err == ERR_NOMEM)
        exec_reply_large(x, err);
    else if (err == ERR_UNSUPPORTED && g->kind == RDB_ARRAY)
        reply_error(&x->r, "ERR Bad data format: RESTORE does not take an array");
    else if (err == ERR_UNSUPPORTED && rdb_kind_of(type, &g->kind) == 0)
        reply_error(&x->r, "ERR Bad data format: RESTORE does not take the value of a module");
    else if (err != 0)
        reply_error(&x->r, "ERR Bad data format");
    return err == 0;
}

void cmd_restore(struct exec *x)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);
    struct decoded g = {0};
    struct restore o;
    bool existed;
    int err = 0;

    if (!parse(x, &o))
        return;
    existed = kv_key_type(kv, x->argv[1]) != KV_NONE;
    if (existed && !o.replace) {
        reply_error(&x->r, "BUSYKEY Target key name already exists.");
        return;
    }
    if (parse_time(x, &o) && read_payload(x, &g)) {
        if (existed)
            kv_key_del(kv, x->argv[1]);
        if (o.expire_at != 0 && o.expire_at <= kv->now_ms) {
            if (existed)
                notify(x->w->front, kv, NOTIFY_GENERIC, "del", x->argv[1]);
        } else {
            err = store_value(kv, x->argv[1], &g, o.expire_at);
            if (err == 0 && o.idle_s >= 0)
                kv_key_set_idle(kv, x->argv[1], o.idle_s);
            if (err == 0 && o.frequency >= 0)
                kv_key_set_frequency(kv, x->argv[1], (uint32_t)o.frequency);
            if (err == 0)
                notify(x->w->front, kv, NOTIFY_GENERIC, "restore", x->argv[1]);
        }
        if (err != 0)
            exec_reply_large(x, err);
        else
            reply_ok(&x->r);
    }
    buf_fini(&g.items);
    buf_fini(&g.times);
    kv_stream_load_free(g.stream);
    module_value_fini(&g.module);
}
