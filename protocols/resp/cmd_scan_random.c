/* Commands that scan or randomly sample the elements of hashes, sets and sorted sets. */
#include "base/err.h"
#include "config/config.h"
#include "protocols/resp/exec.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/keys.h"
#include "protocols/resp/slow_command.h"

/* Filter and format for the elements of a reply. */
struct emitter {
    struct reply *r;
    struct slice pattern; /* NULL data: all */
    enum kv_type type;
    bool values, pairs; /* pairs: one array per element in RESP3 */
    uint64_t emitted;
};

static void emit(struct slice name, struct slice value, void *arg)
{
    struct emitter *t = arg;

    if (t->pattern.data != NULL && !slice_glob(t->pattern, name, false))
        return;
    t->emitted++;
    if (t->values && t->pairs && t->r->proto == 3)
        reply_array(t->r, 2);
    reply_bulk(t->r, name);
    if (t->values && t->type != KV_ZSET) {
        reply_bulk(t->r, value);
    } else if (t->values && t->pairs) {
        reply_double(t->r, zset_score(value));
    } else if (t->values) { /* ZSCAN returns scores as text */
        char text[40];

        reply_bulk(t->r, slice_of(text, (size_t)reply_double_text(text, sizeof(text), zset_score(value))));
    }
}

/* ---- HSCAN, SSCAN, ZSCAN ---- */

static void scan(struct exec *x, enum kv_type type)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);
    struct scan_options o = {0};
    struct emitter t = {.r = &x->r, .type = type, .values = type != KV_SET};
    size_t at = x->r.out->len;
    uint64_t cursor, len;
    int err;

    if (!scan_cursor(x, x->argv[2], &cursor))
        return;
    err = kv_elements_len(kv, x->argv[1], type, &len);
    if (err != 0) {
        reply_err(&x->r, err);
        return;
    }
    if (len != 0 && !scan_options(x, 3, &o))
        return;
    if (slow_command_defers_elements(x, x->argv[1], MIN_OF((uint64_t)o.count, len)))
        return;
    t.pattern = o.pattern;
    t.values &= !o.names_only;
    cursor = kv_elements_scan(kv, x->argv[1], type, cursor, o.count, emit, &t);
    scan_reply_head(&x->r, at, cursor, t.emitted * (t.values ? 2 : 1));
}

void cmd_hscan(struct exec *x)
{
    scan(x, KV_HASH);
}

void cmd_sscan(struct exec *x)
{
    scan(x, KV_SET);
}

void cmd_zscan(struct exec *x)
{
    scan(x, KV_ZSET);
}

/* ---- HRANDFIELD, SRANDMEMBER, ZRANDMEMBER ---- */

/* A negative count allows repeats and has no upper bound, so the output limit caps the reply. */
static void random_several(struct exec *x, enum kv_type type, int64_t count, bool values)
{
    enum { BATCH = 1024 };
    struct kv_ctx *kv = exec_kv_with_rand(x, x->argv[1]);
    const struct config *cfg = x->w->front->o.config;
    struct emitter t = {.r = &x->r, .type = type, .values = values, .pairs = true};
    uint64_t n, len, max = cfg != NULL ? (uint64_t)cfg->resp_output_max_bytes : KV_SIZE_MAX;
    size_t mark = x->r.out->len;
    int err = kv_elements_len(kv, x->argv[1], type, &len);

    if (err != 0) {
        reply_err(&x->r, err);
        return;
    }
    n = len == 0 ? 0 : count < 0 ? 0 - (uint64_t)count : MIN_OF((uint64_t)count, len);
    if (slow_command_defers_elements(x, x->argv[1], n))
        return;
    reply_array(&x->r, values && x->r.proto == 2 ? 2 * n : n);
    for (uint64_t left = n; left > 0;) {
        uint64_t some = count < 0 ? MIN_OF(left, (uint64_t)BATCH) : left;

        kv_elements_sample(kv, x->argv[1], type, some, count < 0, emit, &t);
        left -= some;
        if (x->r.out->len - mark > max) {
            x->r.out->len = mark;
            reply_error(&x->r, "ERR the reply is larger than resp.output_max_bytes");
            return;
        }
    }
}

static void random_one(struct exec *x, enum kv_type type)
{
    struct kv_ctx *kv = exec_kv_with_rand(x, x->argv[1]);
    struct emitter t = {.r = &x->r, .type = type};
    int err;

    err = kv_elements_sample(kv, x->argv[1], type, 1, true, emit, &t);
    if (err != 0)
        reply_err(&x->r, err);
    else if (t.emitted == 0)
        reply_null(&x->r);
}

/* Parses [count [<option>]]. `option` is NULL if the command has none. */
static void random_elements(struct exec *x, enum kv_type type, const char *option)
{
    int64_t count;

    if (x->argc == 2) {
        random_one(x, type);
        return;
    }
    if (option == NULL && x->argc > 3) {
        exec_syntax_error(x);
        return;
    }
    if (!exec_arg_int(x, 2, &count))
        return;
    if (count == INT64_MIN)
        reply_error(
            &x->r,
            "ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807");
    else if (x->argc > 4 || (x->argc == 4 && !exec_arg_is(x, 3, option)))
        exec_syntax_error(x);
    else if (x->argc == 4 && (count < -INT64_MAX / 2 || count > INT64_MAX / 2))
        reply_error(&x->r, "ERR value is out of range");
    else
        random_several(x, type, count, x->argc == 4);
}

void cmd_hrandfield(struct exec *x)
{
    random_elements(x, KV_HASH, "withvalues");
}

void cmd_srandmember(struct exec *x)
{
    random_elements(x, KV_SET, NULL);
}

void cmd_zrandmember(struct exec *x)
{
    random_elements(x, KV_ZSET, "withscores");
}
