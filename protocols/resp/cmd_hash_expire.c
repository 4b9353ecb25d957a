/* Hash field TTL commands: https://redis.io/commands/hexpire and related. The order of argument checks and
 * the error messages match Redis 8.8. */
#include "base/err.h"
#include "base/mem.h"
#include "protocols/resp/exec.h"
#include "protocols/resp/expiry.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/keyspace_events.h"

#define AT_MAX_MS ((INT64_C(1) << 46) - 1) /* Redis' maximum field expiry time */

/* The FIELDS argument: n fields, or n field-value pairs. */
struct fields {
    const struct slice *at;
    uint32_t n; /* 0: not given yet */
};

/* Writes the error and returns false. */
static bool refuse(struct exec *x, const char *why)
{
    reply_error(&x->r, why);
    return false;
}

static bool refuse_unknown(struct exec *x, uint32_t i)
{
    reply_errorf(&x->r, "ERR unknown argument: %.*s", (int)MIN_OF(x->argv[i].len, (size_t)128),
                 (const char *)x->argv[i].data);
    return false;
}

/* Parses FIELDS at argv[*i] and advances *i to its last argument. */
static bool parse_fields(struct exec *x, uint32_t *i, uint32_t parts, const char *bad_count,
                         struct fields *ret)
{
    int64_t n;

    if (ret->n != 0)
        return refuse(x, "ERR FIELDS keyword specified multiple times");
    if (*i + 1 >= x->argc)
        return refuse(x, "ERR wrong number of arguments");
    if (!slice_to_i64(x->argv[*i + 1], &n) || n <= 0 || n > INT32_MAX)
        return refuse(x, bad_count);
    if (n * parts > (int64_t)x->argc - *i - 2)
        return refuse(x, "ERR wrong number of arguments");
    *ret = (struct fields){x->argv + *i + 2, (uint32_t)n};
    *i += 1 + ret->n * parts;
    return true;
}

static bool parse_at(struct exec *x, uint32_t i, enum expiry_unit unit, int64_t *ret_at_ms)
{
    bool relative = unit == EXPIRY_SECONDS || unit == EXPIRY_MS;
    int64_t v, base = relative ? exec_now_ms(x) : 0,
               scale = unit == EXPIRY_SECONDS || unit == EXPIRY_AT_SECONDS ? 1000 : 1;

    if (!exec_arg_int(x, i, &v))
        return false;
    if (v < 0)
        return refuse(x, "ERR invalid expire time, must be >= 0");
    if (v > (AT_MAX_MS - base) / scale) {
        reply_errorf(&x->r, "ERR invalid expire time in '%s' command", x->cmd->fullname);
        return false;
    }
    *ret_at_ms = MAX_OF(v * scale + base, (int64_t)1); /* 0 would mean no expiry */
    return true;
}

/* If the key has another type, writes an error and returns false. */
static bool is_hash(struct exec *x)
{
    uint64_t len;
    int err = kv_hash_len(exec_kv(x, x->argv[1]), x->argv[1], &len);

    if (err != 0)
        reply_err(&x->r, err);
    return err == 0;
}

/* ---- setting and removing TTLs ---- */

struct outcome {
    struct reply *r; /* NULL: write no reply */
    uint64_t set, gone;
};

static void on_field(enum kv_timed done, void *arg)
{
    struct outcome *o = arg;

    o->set += done == KV_TIMED_SET;
    o->gone += done == KV_TIMED_GONE;
    if (o->r != NULL)
        reply_int(o->r, done);
}

/* KV_EXPIRE_NONE as at_ms removes the TTLs. On failure, an error replaces the output after `mark`. */
static void expire_fields(struct exec *x, size_t mark, const struct fields *f, int64_t at_ms,
                          enum kv_when when, bool answers)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);
    struct outcome o = {.r = answers ? &x->r : NULL};
    int err = kv_fields_expire_at(kv, x->argv[1], f->at, f->n, at_ms, when, on_field, &o);

    if (err != 0) {
        x->r.out->len = mark;
        reply_err(&x->r, err);
    }
    if (o.set != 0)
        notify(x->w->front, kv, NOTIFY_HASH, at_ms == KV_EXPIRE_NONE ? "hpersist" : "hexpire", x->argv[1]);
    if (o.gone != 0)
        notify_removed(x->w->front, kv, NOTIFY_HASH, "hdel", x->argv[1]);
}

static bool parse_when(const struct exec *x, uint32_t i, enum kv_when *ret)
{
    static const char *const words[] = {
        [KV_WHEN_NONE] = "nx", [KV_WHEN_ANY] = "xx", [KV_WHEN_LATER] = "gt", [KV_WHEN_SOONER] = "lt"};

    for (unsigned k = KV_WHEN_NONE; k < ARRAY_LEN(words); k++) {
        if (exec_arg_is(x, i, words[k])) {
            *ret = (enum kv_when)k;
            return true;
        }
    }
    return false;
}

static bool parse_expire(struct exec *x, struct fields *ret, enum kv_when *ret_when)
{
    enum kv_when when;

    *ret_when = KV_WHEN_ALWAYS;
    for (uint32_t i = 3; i < x->argc; i++) {
        if (exec_arg_is(x, i, "fields")) {
            if (i + 2 >= x->argc)
                return refuse(x, "ERR FIELDS requires at least numfields and one field argument");
            if (!parse_fields(x, &i, 1, "ERR Parameter `numFields` should be greater than 0", ret))
                return false;
        } else if (!parse_when(x, i, &when)) {
            return refuse_unknown(x, i);
        } else if (*ret_when != KV_WHEN_ALWAYS && *ret_when != when) {
            return refuse(x, "ERR Multiple condition flags specified");
        } else {
            *ret_when = when;
        }
    }
    return ret->n != 0 || refuse(x, "ERR missing FIELDS argument");
}

static void expire(struct exec *x, enum expiry_unit unit)
{
    struct fields f = {0};
    enum kv_when when;
    size_t mark = x->r.out->len;
    int64_t at;

    if (!is_hash(x) || !parse_at(x, 2, unit, &at) || !parse_expire(x, &f, &when))
        return;
    reply_array(&x->r, f.n);
    expire_fields(x, mark, &f, at, when, true);
}

void cmd_hexpire(struct exec *x)
{
    expire(x, EXPIRY_SECONDS);
}

void cmd_hpexpire(struct exec *x)
{
    expire(x, EXPIRY_MS);
}

void cmd_hexpireat(struct exec *x)
{
    expire(x, EXPIRY_AT_SECONDS);
}

void cmd_hpexpireat(struct exec *x)
{
    expire(x, EXPIRY_AT_MS);
}

void cmd_hpersist(struct exec *x)
{
    struct fields f = {x->argv + 4, x->argc - 4};
    size_t mark = x->r.out->len;

    if (!is_hash(x) || !exec_fields(x))
        return;
    reply_array(&x->r, f.n);
    expire_fields(x, mark, &f, KV_EXPIRE_NONE, KV_WHEN_ALWAYS, true);
}

/* ---- reading TTLs ---- */

static void reply_ttls(struct exec *x, enum expiry_unit unit)
{
    bool relative = unit == EXPIRY_SECONDS || unit == EXPIRY_MS;
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);

    if (!is_hash(x) || !exec_fields(x))
        return;
    reply_array(&x->r, x->argc - 4);
    for (uint32_t i = 4; i < x->argc; i++) {
        int64_t at = kv_field_expire_time(kv, x->argv[1], x->argv[i]);

        if (at > 0 && relative)
            at -= kv->now_ms;
        if (at > 0 && (unit == EXPIRY_SECONDS || unit == EXPIRY_AT_SECONDS))
            at = (at + 999) / 1000;
        reply_int(&x->r, at);
    }
}

void cmd_httl(struct exec *x)
{
    reply_ttls(x, EXPIRY_SECONDS);
}

void cmd_hpttl(struct exec *x)
{
    reply_ttls(x, EXPIRY_MS);
}

void cmd_hexpiretime(struct exec *x)
{
    reply_ttls(x, EXPIRY_AT_SECONDS);
}

void cmd_hpexpiretime(struct exec *x)
{
    reply_ttls(x, EXPIRY_AT_MS);
}

/* ---- HGETEX, HSETEX ---- */

struct change {
    struct fields fields;
    int64_t at_ms;                                          /* KV_EXPIRE_NONE: not given */
    bool keeps;                                             /* KEEPTTL or PERSIST */
    bool timed;                                             /* either was given */
    enum { SET_ALWAYS, SET_NEW, SET_KNOWN } when, key_when; /* FNX or FXX; Valkey's NX or XX */
};

static bool parse_time(struct exec *x, uint32_t *i, enum expiry_unit unit, struct change *ret)
{
    if (*i + 1 >= x->argc)
        return refuse(x, "ERR missing expire time");
    return parse_at(x, ++*i, unit, &ret->at_ms);
}

/* `keep` is KEEPTTL for HSETEX and PERSIST for HGETEX. */
static bool parse_change(struct exec *x, const char *keep, const char *only_one, struct change *ret)
{
    bool sets = x->cmd->id == COMMAND_HSETEX;
    enum expiry_unit unit;

    *ret = (struct change){0};
    for (uint32_t i = 2; i < x->argc; i++) {
        bool keeps = exec_arg_is(x, i, keep);

        if (exec_arg_is(x, i, "fields")) {
            if (!parse_fields(x, &i, sets ? 2 : 1, "ERR invalid number of fields", &ret->fields))
                return false;
        } else if (keeps || expiry_option(x, i, &unit)) {
            if (ret->timed)
                return refuse(x, only_one);
            ret->timed = true;
            ret->keeps = keeps;
            if (!keeps && !parse_time(x, &i, unit, ret))
                return false;
        } else if (sets && (exec_arg_is(x, i, "fnx") || exec_arg_is(x, i, "fxx"))) {
            if (ret->when != SET_ALWAYS)
                return refuse(x, "ERR Only one of FXX or FNX arguments can be specified");
            ret->when = exec_arg_is(x, i, "fnx") ? SET_NEW : SET_KNOWN;
        } else if (sets && (exec_arg_is(x, i, "nx") || exec_arg_is(x, i, "xx"))) {
            if (ret->key_when != SET_ALWAYS)
                return refuse(x, "ERR syntax error");
            ret->key_when = exec_arg_is(x, i, "nx") ? SET_NEW : SET_KNOWN;
        } else {
            return refuse_unknown(x, i);
        }
    }
    if (ret->fields.n == 0)
        return refuse(x, "ERR missing FIELDS argument");
    return true;
}

void cmd_hgetex(struct exec *x)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);
    size_t mark = x->r.out->len;
    struct change c;

    if (!is_hash(x) ||
        !parse_change(x, "persist",
                      "ERR Only one of EX, PX, EXAT, PXAT or PERSIST arguments can be specified", &c))
        return;
    x->r.refusable = true; /* nothing changes until the whole reply is written */
    reply_array(&x->r, c.fields.n);
    for (uint32_t i = 0; i < c.fields.n; i++) {
        struct slice value;

        if (kv_hash_get(kv, x->argv[1], c.fields.at[i], &value) == 0)
            reply_bulk(&x->r, value);
        else
            reply_null(&x->r);
    }
    if (c.timed && !x->r.starved)
        expire_fields(x, mark, &c.fields, c.at_ms, KV_WHEN_ALWAYS, false);
}

static bool may_set(struct kv_ctx *kv, struct slice key, const struct change *c)
{
    if (c->key_when != SET_ALWAYS && (kv_key_type(kv, key) != KV_NONE) != (c->key_when == SET_KNOWN))
        return false;
    for (uint32_t i = 0; i < c->fields.n && c->when != SET_ALWAYS; i++) {
        struct slice value;

        if ((kv_hash_get(kv, key, c->fields.at[2 * i], &value) == 0) != (c->when == SET_KNOWN))
            return false;
    }
    return true;
}

static void expire_pairs(struct exec *x, size_t mark, const struct change *c)
{
    struct slice *names = mem_alloc(sizeof(names[0]) * c->fields.n);

    for (uint32_t i = 0; i < c->fields.n; i++)
        names[i] = c->fields.at[2 * i];
    expire_fields(x, mark, &(struct fields){names, c->fields.n}, c->at_ms, KV_WHEN_ALWAYS, false);
    mem_free(names);
}

void cmd_hsetex(struct exec *x)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);
    size_t mark = x->r.out->len;
    uint64_t added;
    struct change c;
    int err;

    if (!parse_change(x, "keepttl",
                      "ERR Only one of EX, PX, EXAT, PXAT or KEEPTTL arguments can be specified", &c) ||
        !is_hash(x))
        return;
    if (!may_set(kv, x->argv[1], &c)) {
        reply_int(&x->r, 0);
        return;
    }
    err = c.keeps ? kv_fields_update(kv, x->argv[1], c.fields.at, c.fields.n)
                  : kv_hash_set(kv, x->argv[1], c.fields.at, c.fields.n, &added);
    if (err != 0) {
        reply_err(&x->r, err);
        return;
    }
    notify(x->w->front, kv, NOTIFY_HASH, "hset", x->argv[1]);
    reply_int(&x->r, 1);
    if (c.at_ms != KV_EXPIRE_NONE)
        expire_pairs(x, mark, &c);
}
