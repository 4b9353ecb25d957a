/* Strings: https://redis.io/commands/?group=string */
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/err.h"
#include "base/mem.h"
#include "kv/number.h"
#include "kv/shared_string.h"
#include "protocols/resp/cmd_compare_and_set.h"
#include "protocols/resp/expiry.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/keyspace_events.h"
#include "protocols/resp/slow_command.h"

/* Answers a string key: bulk, null, or WRONGTYPE (false). Who changes the key does it afterwards, and not at all when there is no
 * memory for the reply (false, too). */
static bool reply_string(struct exec *x, struct kv_ctx *kv, struct slice key)
{
    struct slice value;
    int err = kv_string_get(kv, key, &value);

    if (GM_LIKELY(err == 0)) {
        if (GM_UNLIKELY(value.len >= SLOW_WORK) && x->cmd->id == COMMAND_GET && !x->in_exec && !x->in_script &&
            !exec_may_share_reply(x) && x->s->track == NULL && slow_command_defers(x, value.len))
            return true;
        notify_read(x->w->front, kv, key, true);
        x->r.refusable = true;
        if (GM_UNLIKELY(value.len >= KV_SHARED_STRING_MIN) && (x->cmd->id == COMMAND_GET || x->cmd->id == COMMAND_GETEX))
            exec_reply_value(x, value);
        else
            reply_bulk(&x->r, value);
        return !x->r.starved;
    }
    if (err == ERR_NOT_FOUND) {
        notify_read(x->w->front, kv, key, false);
        reply_null(&x->r);
        return true;
    }
    reply_err(&x->r, err);
    return false;
}

/* Looked at before anything is done or answered: resp.max_bulk_bytes may allow more. */
static bool too_large(struct exec *x, struct slice key, struct slice value)
{
    if (GM_LIKELY(value.len <= KV_SIZE_MAX && key.len <= KV_SIZE_MAX))
        return false;
    reply_err(&x->r, ERR_TOO_LARGE);
    return true;
}

/* ---- reading ---- */

void cmd_get(struct exec *x)
{
    reply_string(x, exec_kv(x, x->argv[1]), x->argv[1]);
}

void cmd_mget(struct exec *x)
{
    reply_array(&x->r, x->argc - 1);
    for (uint32_t i = 1; i < x->argc; i++) {
        struct slice value;

        /* A key of another type counts as missing. */
        if (kv_string_get(exec_kv(x, x->argv[i]), x->argv[i], &value) == 0)
            reply_bulk(&x->r, value);
        else
            reply_null(&x->r);
    }
}

void cmd_strlen(struct exec *x)
{
    uint64_t n = 0;
    int err = kv_string_len(exec_kv(x, x->argv[1]), x->argv[1], &n);

    if (err != 0)
        reply_err(&x->r, err);
    else
        reply_int(&x->r, (int64_t)n);
}

void cmd_getrange(struct exec *x)
{
    struct slice value;
    int64_t start, end, len;
    int err;

    if (!exec_arg_int(x, 2, &start) || !exec_arg_int(x, 3, &end))
        return;
    err = kv_string_get(exec_kv(x, x->argv[1]), x->argv[1], &value);
    if (err == ERR_NOT_FOUND) {
        reply_bulk(&x->r, SLICE_LIT(""));
        return;
    }
    if (err != 0) {
        reply_err(&x->r, err);
        return;
    }
    len = (int64_t)value.len;
    if (start < 0 && end < 0 && start > end) {
        reply_bulk(&x->r, SLICE_LIT(""));
        return;
    }
    if (start < 0)
        start = MAX_OF(start + len, (int64_t)0);
    if (end < 0)
        end = MAX_OF(end + len, (int64_t)0);
    if (end >= len)
        end = len - 1;
    if (start > end || len == 0)
        reply_bulk(&x->r, SLICE_LIT(""));
    else if (!slow_command_defers(x, (uint64_t)(end - start)))
        reply_bulk(&x->r, slice_of(value.data + start, (size_t)(end - start) + 1));
}

/* ---- SET and its relatives ---- */

enum { SET_NX = 1, SET_XX = 2, SET_GET = 4 };

/* A string with its expiry, and the events. */
static inline void put_value(struct exec *x, struct kv_ctx *kv, struct slice key, struct slice value, int64_t expire_at)
{
    kv_string_set(kv, key, value, expire_at);
    notify(x->w->front, kv, NOTIFY_STRING, "set", key);
    /* A time in the past (EXAT) leaves no key, as in Redis. */
    if (expire_at > 0)
        notify(x->w->front, kv, NOTIFY_GENERIC, "expire", key);
    if (expire_at > 0 && expire_at <= kv->now_ms)
        kv_key_del(kv, key);
}

/* What SET does once everything is parsed. */
static void set_value(struct exec *x, struct slice key, struct slice value, int options, int64_t expire_at)
{
    struct kv_ctx *kv = exec_kv(x, key);
    bool exists = false;

    if (too_large(x, key, value))
        return;
    if ((options & SET_GET) && !reply_string(x, kv, key))
        return;
    if (options & (SET_NX | SET_XX)) {
        exists = kv_key_type(kv, key) != KV_NONE;
        if ((options & SET_NX) ? exists : !exists) {
            if (!(options & SET_GET))
                reply_null(&x->r);
            return;
        }
    }
    put_value(x, kv, key, value, expire_at);
    if (!(options & SET_GET))
        reply_ok(&x->r);
}

/* SET whose condition on the old value is not met: nothing but the answer. */
static void keep_value(struct exec *x, struct kv_ctx *kv, struct slice key, int options)
{
    if (options & SET_GET)
        reply_string(x, kv, key);
    else
        reply_null(&x->r);
}

struct set_options {
    int flags;
    struct compare compare;
    int64_t expire_at;
};

/* From argv[i] on; false: an error was written. MSETEX has those that hold for any key. */
static bool parse_set_options(struct exec *x, uint32_t i, bool one_key, struct set_options *o)
{
    enum expiry_unit unit = EXPIRY_SECONDS;
    bool keep = false;
    uint32_t at = 0;

    for (; i < x->argc; i++) {
        if (exec_arg_is(x, i, "nx") && !(o->flags & SET_XX) && o->compare.how == COMPARE_NONE) {
            o->flags |= SET_NX;
        } else if (exec_arg_is(x, i, "xx") && !(o->flags & SET_NX) && o->compare.how == COMPARE_NONE) {
            o->flags |= SET_XX;
        } else if (one_key && exec_arg_is(x, i, "get")) {
            o->flags |= SET_GET;
        } else if (exec_arg_is(x, i, "keepttl") && at == 0) {
            keep = true;
        } else if (expiry_option(x, i, &unit) && i + 1 < x->argc && !keep && at == 0) {
            at = ++i;
        } else if (one_key && !(o->flags & (SET_NX | SET_XX)) && o->compare.how == COMPARE_NONE && compare_option(x, i, &o->compare)) {
            i++;
        } else {
            exec_syntax_error(x);
            return false;
        }
    }
    o->expire_at = keep ? KV_EXPIRE_KEEP : KV_EXPIRE_NONE;
    return at == 0 || expiry_parse(x, at, unit, true, &o->expire_at);
}

/* Apart, so that a SET without options saves no registers for them. */
static __attribute__((noinline)) void set_with_options(struct exec *x)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);
    struct set_options o = {.flags = 0};
    bool holds = true;

    if (!parse_set_options(x, 3, true, &o))
        return;
    if (o.compare.how != COMPARE_NONE && !compare_string(x, kv, x->argv[1], &o.compare, &holds))
        return;
    if (holds)
        set_value(x, x->argv[1], x->argv[2], o.flags, o.expire_at);
    else
        keep_value(x, kv, x->argv[1], o.flags);
}

void cmd_set(struct exec *x)
{
    if (GM_LIKELY(x->argc == 3))
        set_value(x, x->argv[1], x->argv[2], 0, KV_EXPIRE_NONE);
    else
        set_with_options(x);
}

void cmd_setnx(struct exec *x)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);

    if (too_large(x, x->argv[1], x->argv[2]))
        return;
    if (kv_key_type(kv, x->argv[1]) != KV_NONE) {
        reply_int(&x->r, 0);
        return;
    }
    kv_string_set(kv, x->argv[1], x->argv[2], KV_EXPIRE_NONE);
    notify(x->w->front, kv, NOTIFY_STRING, "set", x->argv[1]);
    reply_int(&x->r, 1);
}

void cmd_setex(struct exec *x)
{
    int64_t at;

    if (expiry_parse(x, 2, EXPIRY_SECONDS, true, &at))
        set_value(x, x->argv[1], x->argv[3], 0, at);
}

void cmd_psetex(struct exec *x)
{
    int64_t at;

    if (expiry_parse(x, 2, EXPIRY_MS, true, &at))
        set_value(x, x->argv[1], x->argv[3], 0, at);
}

void cmd_getset(struct exec *x)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);

    if (!too_large(x, x->argv[1], x->argv[2]) && reply_string(x, kv, x->argv[1])) {
        kv_string_set(kv, x->argv[1], x->argv[2], KV_EXPIRE_NONE);
        notify(x->w->front, kv, NOTIFY_STRING, "set", x->argv[1]);
    }
}

void cmd_getdel(struct exec *x)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);

    if (reply_string(x, kv, x->argv[1]) && kv_key_del(kv, x->argv[1]))
        notify(x->w->front, kv, NOTIFY_GENERIC, "del", x->argv[1]);
}

void cmd_getex(struct exec *x)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);
    enum expiry_unit unit = EXPIRY_SECONDS;
    bool persist = false;
    uint32_t at = 0;
    int64_t expire_at = 0;
    enum kv_type type;

    for (uint32_t i = 2; i < x->argc; i++) {
        if (exec_arg_is(x, i, "persist") && at == 0) {
            persist = true;
        } else if (expiry_option(x, i, &unit) && i + 1 < x->argc && !persist && at == 0) {
            at = ++i;
        } else {
            exec_syntax_error(x);
            return;
        }
    }
    type = kv_key_type(kv, x->argv[1]);
    if (type == KV_NONE) {
        reply_null(&x->r);
        return;
    }
    if (type == KV_STRING && at != 0 && !expiry_parse(x, at, unit, true, &expire_at))
        return;
    if (!reply_string(x, kv, x->argv[1]))
        return;
    if (persist && kv_key_persist(kv, x->argv[1]))
        notify(x->w->front, kv, NOTIFY_GENERIC, "persist", x->argv[1]);
    else if (at != 0 && kv_key_expire_at(kv, x->argv[1], expire_at))
        notify_expire(x->w->front, kv, x->argv[1]);
}

void cmd_append(struct exec *x)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);
    uint64_t len;
    int err = kv_string_len(kv, x->argv[1], &len);

    if (err == 0 && len != 0 && len + x->argv[2].len > exec_string_max(x))
        err = ERR_TOO_LARGE;
    if (err == 0 && slow_command_defers_edit(x, len, len))
        return;
    if (err == 0)
        err = kv_string_append(kv, x->argv[1], x->argv[2], &len);
    if (err != 0) {
        reply_err(&x->r, err);
        return;
    }
    notify(x->w->front, kv, NOTIFY_STRING, "append", x->argv[1]);
    reply_int(&x->r, (int64_t)len);
}

void cmd_setrange(struct exec *x)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);
    int64_t offset;
    uint64_t len;
    int err;

    if (!exec_arg_int(x, 2, &offset))
        return;
    if (offset < 0) {
        reply_error(&x->r, "ERR offset is out of range");
        return;
    }
    err = kv_string_len(kv, x->argv[1], &len);
    if (err == 0 && x->argv[3].len != 0 && (uint64_t)offset + x->argv[3].len > exec_string_max(x))
        err = ERR_TOO_LARGE;
    if (err == 0 && x->argv[3].len != 0 && (slow_command_defers_edit(x, len, (uint64_t)offset) || !exec_claim_length(x, len, (uint64_t)offset)))
        return;
    if (err == 0 && x->argv[3].len != 0)
        err = kv_string_set_range(kv, x->argv[1], (uint64_t)offset, x->argv[3], &len);
    if (err == 0 && x->argv[3].len != 0)
        notify(x->w->front, kv, NOTIFY_STRING, "setrange", x->argv[1]);
    if (err != 0)
        reply_err(&x->r, err);
    else
        reply_int(&x->r, (int64_t)len);
}

/* ---- several keys ---- */

static bool pairs_ok(struct exec *x)
{
    if (x->argc % 2 == 1) {
        for (uint32_t i = 2; i < x->argc; i += 2)
            if (too_large(x, x->argv[i - 1], x->argv[i]))
                return false;
        return true;
    }
    reply_errorf(&x->r, "ERR wrong number of arguments for '%s' command", x->cmd->fullname);
    return false;
}

static void set_pairs(struct exec *x)
{
    for (uint32_t i = 1; i < x->argc; i += 2) {
        struct kv_ctx *kv = exec_kv(x, x->argv[i]);

        kv_string_set(kv, x->argv[i], x->argv[i + 1], KV_EXPIRE_NONE);
        notify(x->w->front, kv, NOTIFY_STRING, "set", x->argv[i]);
    }
}

void cmd_mset(struct exec *x)
{
    if (!pairs_ok(x))
        return;
    set_pairs(x);
    reply_ok(&x->r);
}

void cmd_msetnx(struct exec *x)
{
    if (!pairs_ok(x))
        return;
    for (uint32_t i = 1; i < x->argc; i += 2) {
        if (kv_key_type(exec_kv(x, x->argv[i]), x->argv[i]) != KV_NONE) {
            reply_int(&x->r, 0);
            return;
        }
    }
    set_pairs(x);
    reply_int(&x->r, 1);
}

/* The keys of MSETEX; false: an error was written. */
static bool counted_pairs(struct exec *x, struct command_keys *ret)
{
    int64_t n;

    if (!slice_to_i64(x->argv[1], &n) || n <= 0 || n > INT32_MAX) {
        reply_error(&x->r, "ERR invalid numkeys value");
        return false;
    }
    if (2 * n > (int64_t)x->argc - 2) {
        reply_error(&x->r, "ERR wrong number of key-value pairs");
        return false;
    }
    *ret = (struct command_keys){.first = 2, .last = 2 * (uint32_t)n, .step = 2};
    return true;
}

void cmd_msetex(struct exec *x)
{
    struct set_options o = {.flags = 0};
    struct command_keys keys;

    if (!counted_pairs(x, &keys) || !parse_set_options(x, keys.last + 2, false, &o))
        return;
    EACH_KEY(i, &keys) {
        bool exists = kv_key_type(exec_kv(x, x->argv[i]), x->argv[i]) != KV_NONE;

        if (too_large(x, x->argv[i], x->argv[i + 1]))
            return;
        if ((o.flags & SET_NX) ? exists : (o.flags & SET_XX) && !exists) {
            reply_int(&x->r, 0);
            return;
        }
    }
    EACH_KEY(i, &keys)
        put_value(x, exec_kv(x, x->argv[i]), x->argv[i], x->argv[i + 1], o.expire_at);
    reply_int(&x->r, 1);
}

/* ---- numbers ---- */

static void increment(struct exec *x, int64_t by)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);
    int64_t v;
    int err = kv_string_incr(kv, x->argv[1], by, &v);

    if (err != 0) {
        reply_err(&x->r, err);
        return;
    }
    notify(x->w->front, kv, NOTIFY_STRING, "incrby", x->argv[1]);
    reply_int(&x->r, v);
}

void cmd_incr(struct exec *x)
{
    increment(x, 1);
}

void cmd_decr(struct exec *x)
{
    increment(x, -1);
}

void cmd_incrby(struct exec *x)
{
    int64_t by;

    if (exec_arg_int(x, 2, &by))
        increment(x, by);
}

void cmd_decrby(struct exec *x)
{
    int64_t by;

    if (!exec_arg_int(x, 2, &by))
        return;
    if (by == INT64_MIN) {
        reply_error(&x->r, "ERR decrement would overflow");
        return;
    }
    increment(x, -by);
}

void cmd_incrbyfloat(struct exec *x)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);
    long double value = 0, by;
    struct slice old;
    char text[5120];
    size_t n;
    int err = kv_string_get(kv, x->argv[1], &old);

    if (err != 0 && err != ERR_NOT_FOUND) {
        reply_err(&x->r, err);
        return;
    }
    if ((err == 0 && !number_parse(old, &value)) || !number_parse(x->argv[2], &by)) {
        reply_err(&x->r, ERR_NOT_FLOAT);
        return;
    }
    value += by;
    if (isnan(value) || isinf(value) || (n = number_text(text, sizeof(text), value)) == 0) {
        reply_error(&x->r, "ERR increment would produce NaN or Infinity");
        return;
    }
    /* The effect is the value it produced, so replay needs no floating point. */
    err = kv_string_set(kv, x->argv[1], slice_of(text, n), KV_EXPIRE_KEEP);
    if (err == 0)
        notify(x->w->front, kv, NOTIFY_STRING, "incrbyfloat", x->argv[1]);
    if (err != 0)
        reply_err(&x->r, err);
    else
        reply_bulk(&x->r, slice_of(text, n));
}
