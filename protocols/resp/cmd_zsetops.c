/* Sorted set union, intersection and difference. Plain sets are valid inputs, with scores of 1. As in Redis
 * (t_zset.c, zunionInterDiffGenericCommand), the smallest input comes first, which affects the rounding of
 * sums. */
#include <math.h>
#include <stdlib.h>

#include "base/err.h"
#include "base/mem.h"
#include "protocols/resp/exec.h"
#include "protocols/resp/handlers.h"

enum operation { UNION, INTER, DIFF };
enum aggregate { SUM, MIN, MAX, SUM_OF_WEIGHTS /* COUNT */ };

struct operand {
    struct kv_ctx *kv;
    struct slice key;
    enum kv_type type; /* KV_NONE: no such key */
    uint64_t len;
    double weight;
};

struct combination {
    enum operation op;
    enum aggregate aggregate;
    struct operand *sets; /* owned */
    uint32_t count, walked;
    bool with_scores;
    uint64_t limit; /* ZINTERCARD's LIMIT; 0: none */
    uint64_t found;
    struct kv_scores *result; /* NULL: count only */
};

static double score_of(enum aggregate how, const struct operand *o, struct slice value)
{
    /* 0 times inf is NaN */
    return o->weight * (o->type == KV_SET || how == SUM_OF_WEIGHTS ? 1 : zset_score(value));
}

static bool look_up(enum aggregate how, const struct operand *o, struct slice member, double *ret)
{
    struct slice value;

    if (o->type == KV_NONE || kv_elements_get(o->kv, o->key, o->type, member, &value) != 0)
        return false;
    *ret = score_of(how, o, value);
    return true;
}

static double join(enum aggregate how, double a, double b)
{
    if (how == MIN)
        return b < a ? b : a;
    if (how == MAX)
        return b > a ? b : a;
    return isnan(a + b) ? 0 : a + b; /* inf and -inf */
}

static void visit(struct slice member, struct slice value, void *arg)
{
    struct combination *c = arg;
    double score = score_of(c->aggregate, &c->sets[c->walked], value), other;

    if (c->limit != 0 && c->found == c->limit)
        return;
    if (isnan(score)) /* as in Redis, only for the iterated set; join() handles the others */
        score = 0;
    if (c->op == UNION) {
        if (kv_scores_get(c->result, member, &other))
            score = join(c->aggregate, other, score);
    } else {
        for (uint32_t i = 1; i < c->count; i++) {
            if (look_up(c->aggregate, &c->sets[i], member, &other) != (c->op == INTER))
                return;
            if (c->op == INTER)
                score = join(c->aggregate, score, other);
        }
    }
    c->found++;
    if (c->result != NULL)
        kv_scores_put(c->result, member, score);
}

static int by_size(const void *a, const void *b)
{
    uint64_t x = ((const struct operand *)a)->len, y = ((const struct operand *)b)->len;

    return x < y ? -1 : x > y;
}

static void walk(struct combination *c, const struct operand *o)
{
    uint64_t cursor = 0;

    if (c->limit == 0) {
        kv_elements_each(o->kv, o->key, o->type, visit, c);
        return;
    }
    do
        cursor = kv_elements_scan(o->kv, o->key, o->type, cursor, 8, visit, c);
    while (cursor != 0 && c->found < c->limit);
}

/* Writes an error and returns false if there is no memory for the worst case: all iterated elements. */
static bool combine(struct exec *x, struct combination *c, unsigned copies)
{
    uint32_t walked = c->op == UNION ? c->count : 1;

    if (c->op != DIFF)
        qsort(c->sets, c->count, sizeof(c->sets[0]), by_size);
    for (uint32_t i = 0; i < walked; i++)
        if (!exec_claim_elements(x, c->sets[i].key, c->sets[i].len, c->sets[i].len, copies))
            return false;
    for (c->walked = 0; c->walked < walked; c->walked++) {
        const struct operand *o = &c->sets[c->walked];

        if (o->type != KV_NONE)
            walk(c, o);
    }
    return true;
}

/* ---- arguments ---- */

static bool parse_keys(struct exec *x, uint32_t at, struct combination *c)
{
    int64_t n;

    if (!exec_arg_int(x, at, &n))
        return false;
    if (n < 1) {
        reply_errorf(&x->r, "ERR at least 1 input key is needed for '%s' command", x->cmd->fullname);
        return false;
    }
    if (n > (int64_t)x->argc - at - 1) {
        exec_syntax_error(x);
        return false;
    }
    c->count = (uint32_t)n;
    c->sets = mem_calloc(c->count, sizeof(c->sets[0]));
    for (uint32_t i = 0; i < c->count; i++) {
        struct operand *o = &c->sets[i];

        *o = (struct operand){.key = x->argv[at + 1 + i], .weight = 1};
        o->kv = exec_kv(x, o->key);
        o->type = kv_key_type(o->kv, o->key);
        if (o->type != KV_NONE && o->type != KV_SET && o->type != KV_ZSET) {
            reply_err(&x->r, ERR_WRONG_TYPE);
            return false;
        }
        if (o->type != KV_NONE)
            kv_elements_len(o->kv, o->key, o->type, &o->len);
    }
    return true;
}

static bool parse_weights(struct exec *x, uint32_t at, struct combination *c)
{
    for (uint32_t i = 0; i < c->count; i++) {
        if (!slice_to_double(x->argv[at + i], &c->sets[i].weight)) {
            reply_error(&x->r, "ERR weight value is not a float");
            return false;
        }
    }
    return true;
}

static bool parse_aggregate(struct exec *x, uint32_t i, struct combination *c)
{
    static const char *const words[] = {"sum", "min", "max", "count"};

    for (unsigned k = 0; k < ARRAY_LEN(words); k++) {
        if (exec_arg_is(x, i, words[k])) {
            c->aggregate = (enum aggregate)k;
            return true;
        }
    }
    exec_syntax_error(x);
    return false;
}

enum shape { REPLY, STORE, COUNT };

static bool parse_options(struct exec *x, uint32_t at, enum shape shape, struct combination *c)
{
    for (uint32_t i = at; i < x->argc; i++) {
        if (c->op != DIFF && shape != COUNT && i + c->count < x->argc && exec_arg_is(x, i, "weights")) {
            if (!parse_weights(x, i + 1, c))
                return false;
            i += c->count;
        } else if (c->op != DIFF && shape != COUNT && i + 1 < x->argc && exec_arg_is(x, i, "aggregate")) {
            if (!parse_aggregate(x, ++i, c))
                return false;
        } else if (shape == REPLY && exec_arg_is(x, i, "withscores")) {
            c->with_scores = true;
        } else if (shape == COUNT && i + 1 < x->argc && exec_arg_is(x, i, "limit")) {
            int64_t limit;

            if (!slice_to_i64(x->argv[++i], &limit) || limit < 0) {
                reply_error(&x->r, "ERR LIMIT can't be negative");
                return false;
            }
            c->limit = (uint64_t)limit;
        } else {
            exec_syntax_error(x);
            return false;
        }
    }
    return true;
}

/* ---- the commands ---- */

static void reply_result(struct exec *x, const struct combination *c)
{
    struct scored_reply t = {&x->r, c->with_scores};
    uint64_t n = kv_scores_count(c->result);

    reply_array(&x->r, c->with_scores && x->r.proto == 2 ? 2 * n : n);
    kv_scores_each(c->result, reply_scored_each, &t);
}

static void store(struct exec *x, const struct combination *c)
{
    uint64_t n = kv_scores_count(c->result);
    int err = exec_store_scores(x, x->argv[1], x->cmd->name, c->result);

    if (err != 0)
        exec_reply_large(x, err);
    else
        reply_int(&x->r, (int64_t)n);
}

static void run(struct exec *x, enum operation op, enum shape shape)
{
    struct combination c = {.op = op};
    uint32_t at = shape == STORE ? 2 : 1;

    if (parse_keys(x, at, &c) && parse_options(x, at + 1 + c.count, shape, &c)) {
        c.result = shape == COUNT ? NULL : kv_scores_new(shape == STORE);
        if (combine(x, &c, shape == COUNT ? 0 : shape == STORE ? EXEC_COPIES_STORED : 1)) {
            if (shape == REPLY)
                reply_result(x, &c);
            else if (shape == STORE)
                store(x, &c);
            else
                reply_int(&x->r, (int64_t)c.found);
        }
        if (c.result != NULL)
            kv_scores_free(c.result);
    }
    mem_free(c.sets);
}

void cmd_zunion(struct exec *x)
{
    run(x, UNION, REPLY);
}

void cmd_zinter(struct exec *x)
{
    run(x, INTER, REPLY);
}

void cmd_zdiff(struct exec *x)
{
    run(x, DIFF, REPLY);
}

void cmd_zunionstore(struct exec *x)
{
    run(x, UNION, STORE);
}

void cmd_zinterstore(struct exec *x)
{
    run(x, INTER, STORE);
}

void cmd_zdiffstore(struct exec *x)
{
    run(x, DIFF, STORE);
}

void cmd_zintercard(struct exec *x)
{
    run(x, INTER, COUNT);
}
