/* Sorted set commands that add, read, remove and pop members (https://redis.io/commands/?group=sorted-set).
 * Ranges are in cmd_zrange.c, set operations in cmd_zsetops.c. */
#include "base/err.h"
#include "base/mem.h"
#include "protocols/resp/blocked.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/keyspace_events.h"
#include "protocols/resp/replication/propagate.h"
#include "protocols/resp/slow_command.h"

static void reply_count(struct exec *x, int err, uint64_t n)
{
    if (err != 0)
        reply_err(&x->r, err);
    else
        reply_int(&x->r, (int64_t)n);
}

/* ---- ZADD, ZINCRBY ---- */

static unsigned zadd_flag(const struct exec *x, uint32_t i)
{
    static const struct {
        const char *word;
        unsigned flag;
    } words[] = {{"nx", KV_ZADD_NX}, {"xx", KV_ZADD_XX},     {"gt", KV_ZADD_GT},
                 {"lt", KV_ZADD_LT}, {"incr", KV_ZADD_INCR}, {"ch", EXEC_ADD_CHANGED}};

    for (unsigned k = 0; k < ARRAY_LEN(words); k++)
        if (exec_arg_is(x, i, words[k].word))
            return words[k].flag;
    return 0;
}

void exec_add_scored(struct exec *x, const struct kv_scored *items, uint32_t n, unsigned flags)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);
    struct kv_zadd done;
    int err;

    err = kv_zset_add(kv, x->argv[1], items, n, flags & (EXEC_ADD_CHANGED - 1), &done);
    if (done.added + done.changed != 0)
        notify(x->w->front, kv, NOTIFY_ZSET, flags & KV_ZADD_INCR ? "zincr" : "zadd", x->argv[1]);
    if (err == ERR_NOT_FLOAT)
        reply_error(&x->r, "ERR resulting score is not a number (NaN)");
    else if (err != 0)
        reply_err(&x->r, err);
    else if (!(flags & KV_ZADD_INCR))
        reply_int(&x->r, (int64_t)(done.added + (flags & EXEC_ADD_CHANGED ? done.changed : 0)));
    else if (done.done)
        reply_double(&x->r, done.score);
    else
        reply_null(&x->r);
}

/* argv[at..] are pairs of score and member. */
static void add(struct exec *x, uint32_t at, unsigned flags)
{
    uint32_t n = (x->argc - at) / 2;
    struct kv_scored few[8], *items = n <= ARRAY_LEN(few) ? few : mem_alloc(sizeof(items[0]) * n);
    int err = 0;

    for (uint32_t i = 0; i < n && err == 0; i++) {
        items[i].member = x->argv[at + 2 * i + 1];
        if (!slice_to_double(x->argv[at + 2 * i], &items[i].score))
            err = ERR_NOT_FLOAT;
    }
    if (err != 0)
        reply_err(&x->r, err);
    else
        exec_add_scored(x, items, n, flags);
    if (items != few)
        mem_free(items);
}

void cmd_zadd(struct exec *x)
{
    unsigned flags = 0, flag;
    uint32_t i = 2;

    for (; i < x->argc && (flag = zadd_flag(x, i)) != 0; i++)
        flags |= flag;
    if (i == x->argc || (x->argc - i) % 2 != 0)
        exec_syntax_error(x);
    else if ((flags & KV_ZADD_NX) && (flags & KV_ZADD_XX))
        reply_error(&x->r, "ERR XX and NX options at the same time are not compatible");
    else if (__builtin_popcount(flags & (KV_ZADD_NX | KV_ZADD_GT | KV_ZADD_LT)) > 1)
        reply_error(&x->r, "ERR GT, LT, and/or NX options at the same time are not compatible");
    else if ((flags & KV_ZADD_INCR) && x->argc - i > 2)
        reply_error(&x->r, "ERR INCR option supports a single increment-element pair");
    else
        add(x, i, flags);
}

void cmd_zincrby(struct exec *x)
{
    add(x, 2, KV_ZADD_INCR);
}

/* ---- one element ---- */

void cmd_zrem(struct exec *x)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);
    uint64_t n = 0;
    int err = kv_elements_remove(kv, x->argv[1], KV_ZSET, x->argv + 2, x->argc - 2, &n);

    if (n != 0)
        notify_removed(x->w->front, kv, NOTIFY_ZSET, "zrem", x->argv[1]);
    reply_count(x, err, n);
}

void cmd_zcard(struct exec *x)
{
    uint64_t n = 0;
    int err = kv_elements_len(exec_kv(x, x->argv[1]), x->argv[1], KV_ZSET, &n);

    reply_count(x, err, n);
}

void cmd_zscore(struct exec *x)
{
    double score;
    int err = kv_zset_score(exec_kv(x, x->argv[1]), x->argv[1], x->argv[2], &score);

    if (err == 0)
        reply_double(&x->r, score);
    else if (err == ERR_NOT_FOUND)
        reply_null(&x->r);
    else
        reply_err(&x->r, err);
}

void cmd_zmscore(struct exec *x)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);
    uint64_t n;
    int err = kv_elements_len(kv, x->argv[1], KV_ZSET, &n);

    if (err != 0) {
        reply_err(&x->r, err);
        return;
    }
    reply_array(&x->r, x->argc - 2);
    for (uint32_t i = 2; i < x->argc; i++) {
        double score;

        if (kv_zset_score(kv, x->argv[1], x->argv[i], &score) == 0)
            reply_double(&x->r, score);
        else
            reply_null(&x->r);
    }
}

static void rank(struct exec *x, bool reverse)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);
    bool with_score = x->argc == 4;
    uint64_t place, len;
    double score;
    int err;

    if (x->argc > 4) {
        reply_errorf(&x->r, "ERR wrong number of arguments for '%s' command", x->cmd->fullname);
        return;
    }
    if (with_score && !exec_arg_is(x, 3, "withscore")) {
        exec_syntax_error(x);
        return;
    }
    err = kv_zset_rank(kv, x->argv[1], x->argv[2], &place, &score);
    if (err == ERR_NOT_FOUND && with_score) {
        reply_null_array(&x->r);
    } else if (err == ERR_NOT_FOUND) {
        reply_null(&x->r);
    } else if (err != 0) {
        reply_err(&x->r, err);
    } else {
        kv_elements_len(kv, x->argv[1], KV_ZSET, &len);
        if (with_score)
            reply_array(&x->r, 2);
        reply_int(&x->r, (int64_t)(reverse ? len - 1 - place : place));
        if (with_score)
            reply_double(&x->r, score);
    }
}

void cmd_zrank(struct exec *x)
{
    rank(x, false);
}

void cmd_zrevrank(struct exec *x)
{
    rank(x, true);
}

/* ---- popping the lowest (KV_HEAD) or highest (KV_TAIL) scores ---- */

enum { COPIES_POPPED = 4 }; /* the reply and the members, each reallocated as it grows */

struct popping {
    struct reply *r;
    struct pop_ticket *ticket;
    struct buf members;
    bool nested; /* one array per element */
};

static void pop_one(struct slice member, double score, void *arg)
{
    struct popping *p = arg;

    if (p->nested)
        reply_array(p->r, 2);
    reply_bulk(p->r, member);
    reply_double(p->r, score);
    buf_put_lslice(&p->members, member);
}

/* Writes up to `count` elements and removes them; `len` is how many there are. */
static void pop(struct resp_front *f, struct kv_ctx *kv, struct slice key, enum kv_end end, uint64_t len,
                uint64_t count, struct popping *p)
{
    struct slice *members;
    uint64_t n;

    kv_zset_walk(kv, key, end == KV_HEAD ? 0 : len - 1, count, end == KV_TAIL, pop_one, p);
    members = exec_gathered(&p->members, &n);
    pop_record(p->ticket, kv, &(struct kv_pop){.key = key, .type = KV_ZSET, .end = end, .count = n});
    kv_elements_remove(kv, key, KV_ZSET, members, n, &n);
    notify_removed(f, kv, NOTIFY_ZSET, end == KV_HEAD ? "zpopmin" : "zpopmax", key);
    mem_free(members);
    buf_fini(&p->members);
}

static void pop_counted(struct exec *x, enum kv_end end)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);
    struct popping p = {.r = &x->r, .ticket = &x->pop};
    int64_t count = 1;
    uint64_t len, n;
    int err;

    if (x->argc > 3) {
        exec_syntax_error(x);
        return;
    }
    if (!exec_arg_count(x, 2, &count))
        return;
    err = kv_elements_len(kv, x->argv[1], KV_ZSET, &len);
    if (err != 0) {
        reply_err(&x->r, err);
        return;
    }
    n = MIN_OF((uint64_t)count, len);
    if (slow_command_defers_elements(x, x->argv[1], n) ||
        !exec_may_take(&x->r, kv, x->argv[1], n, len, COPIES_POPPED))
        return;
    p.nested = x->r.proto == 3 && x->argc == 3;
    reply_array(&x->r, p.nested ? n : 2 * n);
    if (n != 0)
        pop(x->w->front, kv, x->argv[1], end, len, n, &p);
}

void cmd_zpopmin(struct exec *x)
{
    pop_counted(x, KV_HEAD);
}

void cmd_zpopmax(struct exec *x)
{
    pop_counted(x, KV_TAIL);
}

static bool take(const struct blocked_pop *b, struct kv_ctx *kv, struct slice key, struct kv_ctx *to_kv,
                 struct reply *r)
{
    struct popping p = {.r = r, .ticket = b->ticket, .nested = b->count != 0};
    uint64_t len = 0;

    (void)to_kv;
    if (kv_elements_len(kv, key, KV_ZSET, &len) != 0 || len == 0)
        return false;
    if (!exec_may_take(r, kv, key, b->count == 0 ? 1 : MIN_OF(b->count, len), len, COPIES_POPPED))
        return true;
    reply_array(r, b->count == 0 ? 3 : 2);
    reply_bulk(r, key);
    if (b->count != 0)
        reply_array(r, MIN_OF(b->count, len));
    pop(b->front, kv, key, b->end, len, MAX_OF(b->count, 1ull), &p);
    if (propagate_wanted(kv))
        propagate_popped(kv, b->end == KV_HEAD ? "ZPOPMIN" : "ZPOPMAX", key, MIN_OF(b->count, len));
    return true;
}

void cmd_bzpopmin(struct exec *x)
{
    blocked_pop_one(x, &(struct blocked_pop){.type = KV_ZSET, .take = take, .end = KV_HEAD});
}

void cmd_bzpopmax(struct exec *x)
{
    blocked_pop_one(x, &(struct blocked_pop){.type = KV_ZSET, .take = take, .end = KV_TAIL});
}

/* argv[at] is numkeys, followed by the keys, MIN or MAX, and COUNT. The timeout precedes them but is
 * validated last. */
static void pop_several(struct exec *x, uint32_t at)
{
    struct blocked_pop b = {.type = KV_ZSET, .take = take, .count = 1};
    struct command_keys keys;
    uint64_t timeout_ms = BLOCKED_NEVER;
    uint32_t where;

    if (!exec_numkeys(x, at, &keys))
        return;
    where = keys.last + 1;
    if (where >= x->argc || (!exec_arg_is(x, where, "min") && !exec_arg_is(x, where, "max"))) {
        exec_syntax_error(x);
        return;
    }
    b.end = exec_arg_is(x, where, "min") ? KV_HEAD : KV_TAIL;
    if (exec_count_option(x, where + 1, "count", &b.count) &&
        (at == 1 || blocked_parse_timeout(x, 1, &timeout_ms)))
        blocked_pop(x, &keys, &b, timeout_ms);
}

void cmd_zmpop(struct exec *x)
{
    pop_several(x, 1);
}

void cmd_bzmpop(struct exec *x)
{
    pop_several(x, 2);
}
