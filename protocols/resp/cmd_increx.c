/* INCREX, an increment with bounds and an expiry: https://redis.io/commands/increx
 * It logs the resulting value and expiry as SET does, so replicas and CDC need not know the command. */
#include <float.h>
#include <math.h>

#include "base/decimal.h"
#include "base/err.h"
#include "kv/number.h"
#include "protocols/resp/expiry.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/keyspace_events.h"

union number {
    int64_t integer;
    long double real;
};

struct increment {
    bool is_real, saturate, persist;
    bool keep_existing_ttl;                        /* ENX */
    uint32_t by_arg, min_arg, max_arg, expiry_arg; /* positions in argv; 0: absent */
    enum expiry_unit unit;
    union number by, min, max;
    int64_t expire_at;
};

static bool fail(struct exec *x, const char *error)
{
    reply_error(&x->r, error);
    return false;
}

/* ---- arguments ---- */

static bool parse_number(struct exec *x, bool is_real, const char *name, struct slice text, union number *ret)
{
    if (is_real ? number_parse(text, &ret->real) : slice_to_i64(text, &ret->integer))
        return true;
    reply_errorf(&x->r, "ERR %s is not %s", name, is_real ? "a valid float" : "an integer or out of range");
    return false;
}

static bool parse_options(struct exec *x, struct increment *o)
{
    for (uint32_t i = 2; i < x->argc; i++) {
        bool has_value = i + 1 < x->argc, sets_ttl = o->persist || o->expiry_arg != 0;

        if (has_value && o->by_arg == 0 && (exec_arg_is(x, i, "byint") || exec_arg_is(x, i, "byfloat"))) {
            o->is_real = exec_arg_is(x, i, "byfloat");
            o->by_arg = ++i;
            if (!parse_number(x, o->is_real, "Increment", x->argv[i], &o->by))
                return false;
            if (o->is_real && isinf(o->by.real))
                return fail(x, "ERR BYFLOAT increment cannot be Infinity");
        } else if (has_value && o->min_arg == 0 && exec_arg_is(x, i, "lbound")) {
            o->min_arg = ++i;
        } else if (has_value && o->max_arg == 0 && exec_arg_is(x, i, "ubound")) {
            o->max_arg = ++i;
        } else if (has_value && !sets_ttl && expiry_option(x, i, &o->unit)) {
            o->expiry_arg = ++i;
        } else if (!sets_ttl && !o->keep_existing_ttl && exec_arg_is(x, i, "persist")) {
            o->persist = true;
        } else if (!o->persist && !o->keep_existing_ttl && exec_arg_is(x, i, "enx")) {
            o->keep_existing_ttl = true;
        } else if (!o->saturate && exec_arg_is(x, i, "saturate")) {
            o->saturate = true;
        } else {
            return fail(x, reply_err_text(ERR_SYNTAX));
        }
    }
    return true;
}

static bool parse_bounds(struct exec *x, struct increment *o)
{
    o->min = o->is_real ? (union number){.real = -LDBL_MAX} : (union number){.integer = INT64_MIN};
    o->max = o->is_real ? (union number){.real = LDBL_MAX} : (union number){.integer = INT64_MAX};
    if ((o->min_arg != 0 && !parse_number(x, o->is_real, "LBOUND", x->argv[o->min_arg], &o->min)) ||
        (o->max_arg != 0 && !parse_number(x, o->is_real, "UBOUND", x->argv[o->max_arg], &o->max)))
        return false;
    return (o->is_real ? o->min.real <= o->max.real : o->min.integer <= o->max.integer) ||
           fail(x, "ERR LBOUND can't be greater than UBOUND");
}

static bool parse_expiry(struct exec *x, struct increment *o)
{
    if (o->expiry_arg != 0)
        return expiry_parse(x, o->expiry_arg, o->unit, true, &o->expire_at);
    return !o->keep_existing_ttl || fail(x, "ERR ENX flag requires an expiration");
}

/* ---- arithmetic; false: an error was written ---- */

struct sum {
    union number value, applied;
    bool rejected; /* out of bounds; `value` is the old one */
};

static bool add_integer(struct exec *x, const struct increment *o, int64_t old, struct sum *ret)
{
    int64_t n;
    bool overflow = __builtin_add_overflow(old, o->by.integer, &n);
    bool above = overflow ? o->by.integer > 0 : n > o->max.integer;
    bool below = overflow ? o->by.integer < 0 : n < o->min.integer;

    if (above || below)
        n = above ? o->max.integer : o->min.integer;
    ret->rejected = (above || below) && !o->saturate;
    ret->value.integer = ret->rejected ? old : n;
    return !__builtin_sub_overflow(ret->value.integer, old, &ret->applied.integer) ||
           fail(x, "ERR applied increment would overflow");
}

static bool add_real(struct exec *x, const struct increment *o, long double old, struct sum *ret)
{
    long double n = old + o->by.real;
    bool above = isinf(n) ? n > 0 : n > o->max.real;
    bool below = isinf(n) ? n < 0 : n < o->min.real;

    if (isinf(old))
        return fail(x, "ERR value cannot be Infinity");
    if (above || below)
        n = above ? o->max.real : o->min.real;
    ret->rejected = (above || below) && !o->saturate;
    ret->value.real = ret->rejected ? old : n;
    ret->applied.real = ret->value.real - old;
    return !isinf(ret->applied.real) || fail(x, "ERR applied increment would be Infinity");
}

static bool add(struct exec *x, const struct increment *o, struct sum *ret)
{
    struct slice text;
    union number old;
    int err = kv_string_get(exec_kv(x, x->argv[1]), x->argv[1], &text);

    if (err != 0 && err != ERR_NOT_FOUND)
        return fail(x, reply_err_text(err));
    if (!parse_number(x, o->is_real, "value", err == 0 ? text : SLICE_LIT("0"), &old))
        return false;
    return o->is_real ? add_real(x, o, old.real, ret) : add_integer(x, o, old.integer, ret);
}

/* ---- the command ---- */

static struct slice format(char text[NUMBER_TEXT_MAX], bool is_real, const union number *n)
{
    return slice_of(text, is_real ? number_text(text, NUMBER_TEXT_MAX, n->real)
                                  : decimal_put_signed((uint8_t *)text, n->integer));
}

static bool store(struct exec *x, const struct increment *o, const union number *value)
{
    struct slice key = x->argv[1];
    struct kv_ctx *kv = exec_kv(x, key);
    bool had_ttl = kv_key_expire_time(kv, key) >= 0;
    bool expires = o->expiry_arg != 0 && !(o->keep_existing_ttl && had_ttl);
    int64_t otherwise = o->persist ? KV_EXPIRE_NONE : KV_EXPIRE_KEEP;
    char text[NUMBER_TEXT_MAX];
    int err;

    if (expires && o->expire_at <= kv->now_ms) {
        if (kv_key_del(kv, key))
            notify(x->w->front, kv, NOTIFY_GENERIC, "del", key);
        return true;
    }
    err = kv_string_set(kv, key, format(text, o->is_real, value), expires ? o->expire_at : otherwise);
    if (err != 0)
        return fail(x, reply_err_text(err));
    notify(x->w->front, kv, NOTIFY_STRING, o->is_real ? "incrbyfloat" : "incrby", key);
    if (expires || (o->persist && had_ttl))
        notify(x->w->front, kv, NOTIFY_GENERIC, expires ? "expire" : "persist", key);
    return true;
}

static void reply_number(struct reply *r, bool is_real, const union number *n)
{
    char text[NUMBER_TEXT_MAX];

    if (!is_real) {
        reply_int(r, n->integer);
    } else if (r->proto == 2) {
        reply_bulk(r, format(text, true, n));
    } else { /* reply_double would lose digits */
        REPLY_LIT(r, ",");
        buf_put_slice(r->out, format(text, true, n));
        REPLY_LIT(r, "\r\n");
    }
}

void cmd_increx(struct exec *x)
{
    struct increment o = {.by.integer = 1};
    struct sum sum;

    if (!parse_options(x, &o) || !parse_bounds(x, &o) || !parse_expiry(x, &o) || !add(x, &o, &sum))
        return;
    if (!sum.rejected && !store(x, &o, &sum.value))
        return;
    reply_array(&x->r, 2);
    reply_number(&x->r, o.is_real, &sum.value);
    reply_number(&x->r, o.is_real, &sum.applied);
}
