/* Sorted set range commands, by rank, score or lexicographic order. ZRANGE supports all three; the older
 * commands are ZRANGE with preset options. */
#include <math.h>
#include <stdlib.h>

#include "base/err.h"
#include "base/mem.h"
#include "protocols/resp/command_memory.h"
#include "kv/isolation.h"
#include "protocols/resp/exec.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/keyspace_events.h"
#include "protocols/resp/slow_command.h"

struct query {
    struct kv_zrange range;
    bool reverse, with_scores;
    int64_t offset, limit; /* limit below 0: none */
};

/* ---- range bounds ---- */

/* "1.5", "(1.5", "-inf" (zslParseRange in Redis' t_zset.c). */
static bool parse_score(struct slice s, struct kv_zbound *ret)
{
    char text[256], *end;

    if (s.len >= sizeof(text))
        return false;
    if (s.len != 0)
        memcpy(text, s.data, s.len);
    text[s.len] = '\0';
    ret->open = text[0] == '(';
    ret->score = strtod(text + ret->open, &end);
    return *end == '\0' && !isnan(ret->score);
}

/* "[a", "(a", "-", "+" */
static bool parse_lex(struct slice s, struct kv_zbound *ret)
{
    if (s.len == 1 && (s.data[0] == '-' || s.data[0] == '+')) {
        ret->beyond = s.data[0] == '-' ? -1 : 1;
        return true;
    }
    if (s.len == 0 || (s.data[0] != '[' && s.data[0] != '('))
        return false;
    ret->open = s.data[0] == '(';
    ret->member = slice_of(s.data + 1, s.len - 1);
    return true;
}

/* Parses argv[min] and argv[max] according to range->by. Returns false after writing an error. */
static bool parse_bounds(struct exec *x, uint32_t min, uint32_t max, struct kv_zrange *range)
{
    switch (range->by) {
    case KV_BY_RANK:
        return exec_arg_int(x, min, &range->first) && exec_arg_int(x, max, &range->last);
    case KV_BY_SCORE:
        if (parse_score(x->argv[min], &range->min) && parse_score(x->argv[max], &range->max))
            return true;
        reply_error(&x->r, "ERR min or max is not a float");
        return false;
    case KV_BY_LEX:
        if (parse_lex(x->argv[min], &range->min) && parse_lex(x->argv[max], &range->max))
            return true;
        reply_error(&x->r, "ERR min or max not valid string range item");
        return false;
    }
    UNREACHABLE();
}

/* ---- ZRANGE and its relatives ---- */

enum { STORES = 1, ANY = 2 }; /* ANY: BYSCORE, BYLEX and REV are options of this command */

/* The options from argv[at] on; false: an error was written. */
static bool parse_options(struct exec *x, uint32_t at, unsigned how, struct query *q)
{
    bool chosen = false, limited = false;

    q->limit = -1;
    for (uint32_t i = at; i < x->argc; i++) {
        if (!(how & STORES) && exec_arg_is(x, i, "withscores")) {
            q->with_scores = true;
        } else if (exec_arg_is(x, i, "limit") && i + 2 < x->argc) {
            if (!exec_arg_int(x, i + 1, &q->offset) || !exec_arg_int(x, i + 2, &q->limit))
                return false;
            limited = true;
            i += 2;
        } else if ((how & ANY) && !q->reverse && exec_arg_is(x, i, "rev")) {
            q->reverse = true;
        } else if ((how & ANY) && !chosen && (exec_arg_is(x, i, "byscore") || exec_arg_is(x, i, "bylex"))) {
            q->range.by = exec_arg_is(x, i, "byscore") ? KV_BY_SCORE : KV_BY_LEX;
            chosen = true;
        } else {
            exec_syntax_error(x);
            return false;
        }
    }
    if (limited && q->limit != -1 && q->range.by == KV_BY_RANK) {
        reply_error(&x->r,
                    "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX");
        return false;
    }
    if (q->range.by == KV_BY_RANK) /* LIMIT with count -1 is accepted and ignored */
        q->offset = 0;
    if (q->with_scores && q->range.by == KV_BY_LEX) {
        reply_error(&x->r, "ERR syntax error, WITHSCORES not supported in combination with BYLEX");
        return false;
    }
    return true;
}

/* Computes the starting rank and the element count. */
static int find(struct exec *x, struct slice key, const struct query *q, uint64_t *ret_first,
                uint64_t *ret_count)
{
    struct kv_ctx *kv = exec_kv(x, key);
    uint64_t first, count, len, skip = (uint64_t)q->offset;
    int err = kv_zset_places(kv, key, &q->range, &first, &count);

    *ret_count = 0;
    if (err != 0 || count == 0)
        return err;
    kv_elements_len(kv, key, KV_ZSET, &len);
    if (q->reverse) /* with REV, the client counts ranks from the end */
        first = q->range.by == KV_BY_RANK ? len - 1 - first : first + count - 1;
    if (q->offset < 0 || skip >= count)
        return 0;
    *ret_first = q->reverse ? first - skip : first + skip;
    count -= skip;
    *ret_count = q->limit < 0 ? count : MIN_OF(count, (uint64_t)q->limit);
    return 0;
}

static void put(struct slice member, double score, void *arg)
{
    kv_scores_put(arg, member, score);
}

/* The key is followed by the bounds and options. ZRANGESTORE has its destination before it. */
static uint32_t key_position(const struct exec *x)
{
    return x->cmd->id == COMMAND_ZRANGESTORE ? 2 : 1;
}

/* False: an error was written. */
static bool parse_query(struct exec *x, struct query *q)
{
    unsigned id = x->cmd->id, how = id == COMMAND_ZRANGESTORE ? ANY | STORES : id == COMMAND_ZRANGE ? ANY : 0;
    uint32_t at = key_position(x);
    bool swapped;

    *q = (struct query){.range.by = KV_BY_RANK};
    if (id == COMMAND_ZRANGEBYSCORE || id == COMMAND_ZREVRANGEBYSCORE)
        q->range.by = KV_BY_SCORE;
    if (id == COMMAND_ZRANGEBYLEX || id == COMMAND_ZREVRANGEBYLEX)
        q->range.by = KV_BY_LEX;
    q->reverse = id == COMMAND_ZREVRANGE || id == COMMAND_ZREVRANGEBYSCORE || id == COMMAND_ZREVRANGEBYLEX;
    if (!parse_options(x, at + 3, how, q))
        return false;
    swapped = q->reverse && q->range.by != KV_BY_RANK; /* max comes first */
    return parse_bounds(x, at + 1 + swapped, at + 2 - swapped, &q->range);
}

uint64_t zrange_work(struct exec *x)
{
    struct slice key = x->argv[key_position(x)];
    uint64_t first, count;
    struct query q;

    if (slow_command_part_work(x, key, kv_value_size(exec_kv(x, key), key).elements) < SLOW_WORK ||
        !parse_query(x, &q) || find(x, key, &q, &first, &count) != 0)
        return 0;
    return slow_command_part_work(x, key, count);
}

/* Also its older forms, and ZRANGESTORE. */
void cmd_zrange(struct exec *x)
{
    struct scored_reply t = {&x->r, false};
    uint64_t first = 0, count;
    struct slice key = x->argv[key_position(x)];
    bool stores = x->cmd->id == COMMAND_ZRANGESTORE;
    struct query q;
    int err;

    if (!parse_query(x, &q))
        return;
    err = find(x, key, &q, &first, &count);
    if (err == 0 && slow_command_defers_elements(x, key, count))
        return;
    if (err == 0 && stores) {
        struct kv_scores *result;
        uint64_t len;

        kv_elements_len(exec_kv(x, key), key, KV_ZSET, &len);
        if (!exec_claim_elements(x, key, count, len, EXEC_COPIES_STORED))
            return;
        result = kv_scores_new(true);
        kv_zset_walk(exec_kv(x, key), key, first, count, q.reverse, put, result);
        err = exec_store_scores(x, x->argv[1], x->cmd->name, result);
        kv_scores_free(result);
    }
    if (err != 0) {
        exec_reply_large(x, err);
    } else if (stores) {
        reply_int(&x->r, (int64_t)count);
    } else {
        t.with_scores = q.with_scores;
        reply_array(&x->r, q.with_scores && x->r.proto == 2 ? 2 * count : count);
        kv_zset_walk(exec_kv(x, key), key, first, count, q.reverse, reply_scored_each, &t);
    }
}

/* ---- counting and removing ---- */

static void count_range(struct exec *x, enum kv_by by)
{
    struct kv_zrange r = {.by = by};
    uint64_t first, count;
    int err;

    if (!parse_bounds(x, 2, 3, &r))
        return;
    err = kv_zset_places(exec_kv(x, x->argv[1]), x->argv[1], &r, &first, &count);
    if (err != 0)
        reply_err(&x->r, err);
    else
        reply_int(&x->r, (int64_t)count);
}

void cmd_zcount(struct exec *x)
{
    count_range(x, KV_BY_SCORE);
}

void cmd_zlexcount(struct exec *x)
{
    count_range(x, KV_BY_LEX);
}

struct chunk {
    struct buf names;
    size_t bytes_max; /* the last name may exceed it */
};

static void collect(struct slice member, double score, void *arg)
{
    struct chunk *c = arg;

    (void)score;
    if (c->names.len < c->bytes_max)
        buf_put_lslice(&c->names, member);
}

/* Removes the first members of a range, and returns their number. */
static uint64_t remove_chunk(struct kv_ctx *kv, struct slice key, uint64_t first, uint64_t count,
                             size_t bytes_max)
{
    const uint64_t step = 256; /* a walk cannot stop early */
    struct chunk c = {.bytes_max = bytes_max};
    struct slice *members;
    uint64_t n, removed;

    for (uint64_t at = 0; at < count && c.names.len < bytes_max; at += step)
        kv_zset_walk(kv, key, first + at, MIN_OF(step, count - at), false, collect, &c);
    members = exec_gathered(&c.names, &n);
    kv_elements_remove(kv, key, KV_ZSET, members, n, &removed);
    CHECK(n != 0 && removed == n);
    mem_free(members);
    buf_fini(&c.names);
    return n;
}

static void add_logged_size(struct slice member, double score, void *bytes)
{
    (void)score;
    *(uint64_t *)bytes += member.len + (member.len < 128 ? 1 : 5); /* with its length as a varint */
}

/* The log batch grows by less than each chunk frees, so only CDC records need a claim. Returns false after an
 * error reply. */
static bool remove_ranks(struct exec *x, struct kv_ctx *kv, uint64_t first, uint64_t count, uint64_t len)
{
    enum { CHUNK_BYTES = 64 << 10, EFFECT_BYTES = 64, CDC_COPIES = 2 };
    struct slice key = x->argv[1];
    size_t chunk_bytes = CHUNK_BYTES + 16 * key.len; /* each chunk logs the key */
    uint64_t bytes = 0;

    kv_zset_walk(kv, key, first, count, false, add_logged_size, &bytes);
    if (bytes + bytes / chunk_bytes * (key.len + EFFECT_BYTES) > exec_room(x, key)) {
        exec_reply_large(x, ERR_TOO_LARGE);
        return false;
    }
    if (command_cdc_copies(x) != 0 && !exec_may_take(&x->r, kv, key, count, len, CDC_COPIES))
        return false;
    while (count != 0)
        count -= remove_chunk(kv, key, first, count, chunk_bytes);
    return true;
}

static void remove_range(struct exec *x, enum kv_by by)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);
    struct kv_zrange r = {.by = by};
    uint64_t first, count, len = 0;
    int err;

    if (!parse_bounds(x, 2, 3, &r))
        return;
    err = kv_zset_places(kv, x->argv[1], &r, &first, &count);
    if (err != 0) {
        reply_err(&x->r, err);
        return;
    }
    if (count != 0) {
        (void)kv_elements_len(kv, x->argv[1], KV_ZSET, &len);
        if (count == len) /* needs no memory */
            kv_key_del(kv, x->argv[1]);
        else if (slow_command_defers_elements(x, x->argv[1], count) ||
                 !remove_ranks(x, kv, first, count, len))
            return;
        notify_removed(x->w->front, kv, NOTIFY_ZSET, x->cmd->name, x->argv[1]);
    }
    reply_int(&x->r, (int64_t)count);
}

void cmd_zremrangebyrank(struct exec *x)
{
    remove_range(x, KV_BY_RANK);
}

void cmd_zremrangebyscore(struct exec *x)
{
    remove_range(x, KV_BY_SCORE);
}

void cmd_zremrangebylex(struct exec *x)
{
    remove_range(x, KV_BY_LEX);
}
