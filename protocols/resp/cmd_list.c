/* Lists: https://redis.io/commands/?group=list */
#include "base/err.h"
#include "kv/isolation.h"
#include "protocols/resp/blocked.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/keyspace_events.h"
#include "protocols/resp/replication/propagate.h"
#include "protocols/resp/slow_command.h"

static const char *push_event(enum kv_end end)
{
    return end == KV_HEAD ? "lpush" : "rpush";
}

static const char *pop_event(enum kv_end end)
{
    return end == KV_HEAD ? "lpop" : "rpop";
}

static void push(struct exec *x, enum kv_end end, bool only_if_exists)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);
    uint64_t len = 0;
    int err = kv_list_push(kv, x->argv[1], end, x->argv + 2, x->argc - 2, only_if_exists, &len);

    if (len != 0)
        notify(x->w->front, kv, NOTIFY_LIST, push_event(end), x->argv[1]);
    if (err != 0)
        reply_err(&x->r, err);
    else
        reply_int(&x->r, (int64_t)len);
}

void cmd_lpush(struct exec *x)
{
    push(x, KV_HEAD, false);
}

void cmd_rpush(struct exec *x)
{
    push(x, KV_TAIL, false);
}

void cmd_lpushx(struct exec *x)
{
    push(x, KV_HEAD, true);
}

void cmd_rpushx(struct exec *x)
{
    push(x, KV_TAIL, true);
}

void cmd_llen(struct exec *x)
{
    uint64_t len = 0;
    int err = kv_list_len(exec_kv(x, x->argv[1]), x->argv[1], &len);

    if (err != 0)
        reply_err(&x->r, err);
    else
        reply_int(&x->r, (int64_t)len);
}

/* The key comes before the index: a missing key is answered with null whatever the index says (t_list.c,
 * lindexCommand). */
void cmd_lindex(struct exec *x)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);
    struct slice element;
    uint64_t len = 0;
    int64_t index;
    int err = kv_list_len(kv, x->argv[1], &len);

    if (err == 0 && len != 0 && !exec_arg_int(x, 2, &index))
        return;
    if (err == 0)
        err = len == 0 ? ERR_NOT_FOUND : kv_list_get(kv, x->argv[1], index, &element);
    if (err == ERR_NOT_FOUND || err == ERR_RANGE)
        reply_null(&x->r);
    else if (err != 0)
        reply_err(&x->r, err);
    else
        reply_bulk(&x->r, element);
}

static void reply_element(struct slice value, void *arg)
{
    reply_bulk(arg, value);
}

enum { COPIES_POPPED = 2 }; /* the reply, which moves while it grows */

static void pop(struct exec *x, enum kv_end end)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);
    uint64_t len = 0;
    int64_t count = 1;
    int err;

    if (x->argc > 3) {
        reply_errorf(&x->r, "ERR wrong number of arguments for '%s' command", x->cmd->fullname);
        return;
    }
    if (!exec_arg_count(x, 2, &count))
        return;
    err = kv_list_len(kv, x->argv[1], &len);
    if (err != 0) {
        reply_err(&x->r, err);
        return;
    }
    if (len == 0) {
        if (x->argc == 3)
            reply_null_array(&x->r);
        else
            reply_null(&x->r);
        return;
    }
    count = (int64_t)MIN_OF((uint64_t)count, len);
    if (slow_command_defers_elements(x, x->argv[1], (uint64_t)count) ||
        !exec_may_take(&x->r, kv, x->argv[1], (uint64_t)count, len, COPIES_POPPED))
        return;
    if (x->argc == 3)
        reply_array(&x->r, (size_t)count);
    pop_record(&x->pop, kv, &(struct kv_pop){.key = x->argv[1], .type = KV_LIST, .end = end, .count = (uint64_t)count});
    CHECK(kv_list_pop_many(kv, x->argv[1], end, (uint64_t)count, reply_element, &x->r) == 0);
    if (count != 0)
        notify_removed(x->w->front, kv, NOTIFY_LIST, pop_event(end), x->argv[1]);
}

void cmd_lpop(struct exec *x)
{
    pop(x, KV_HEAD);
}

void cmd_rpop(struct exec *x)
{
    pop(x, KV_TAIL);
}

/* 0 for a range that is certainly short. */
static uint64_t range_length(struct exec *x, struct kv_ctx *kv, int64_t first, int64_t last)
{
    uint64_t len;

    if ((first < 0) == (last < 0) && last - first < SLOW_ELEMENTS_MIN)
        return 0;
    len = kv_value_size(kv, x->argv[1]).elements;
    first = first < 0 ? MAX_OF(first + (int64_t)len, (int64_t)0) : first;
    last = last < 0 ? last + (int64_t)len : MIN_OF(last, (int64_t)len - 1);
    return last > first ? (uint64_t)(last - first) : 0;
}

uint64_t lrange_work(struct exec *x)
{
    int64_t first, last;

    if (!exec_arg_int(x, 2, &first) || !exec_arg_int(x, 3, &last))
        return 0;
    return slow_command_part_work(x, x->argv[1], range_length(x, exec_kv(x, x->argv[1]), first, last));
}

void cmd_lrange(struct exec *x)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);
    int64_t first, last;
    uint64_t n = 0;
    size_t at;
    int err;

    if (!exec_arg_int(x, 2, &first) || !exec_arg_int(x, 3, &last) ||
        slow_command_defers_elements(x, x->argv[1], range_length(x, kv, first, last)))
        return;
    at = reply_deferred_begin(&x->r);
    err = kv_list_range(kv, x->argv[1], first, last, reply_element, &x->r, &n);
    if (err != 0)
        reply_err(&x->r, err);
    else
        reply_deferred_array(&x->r, at, n);
}

/* ---- from the first list that has something: LMPOP and what waits ---- */

static bool take(const struct blocked_pop *p, struct kv_ctx *kv, struct slice key, struct kv_ctx *to_kv, struct reply *r)
{
    uint64_t len = 0;

    (void)to_kv;
    if (kv_list_len(kv, key, &len) != 0 || len == 0)
        return false;
    if (!exec_may_take(r, kv, key, p->count == 0 ? 1 : MIN_OF(p->count, len), len, COPIES_POPPED))
        return true;
    reply_array(r, 2);
    reply_bulk(r, key);
    if (p->count != 0)
        reply_array(r, MIN_OF(p->count, len));
    pop_record(p->ticket, kv, &(struct kv_pop){.key = key, .type = KV_LIST, .end = p->end, .count = MIN_OF(MAX_OF(p->count, 1ull), len)});
    CHECK(kv_list_pop_many(kv, key, p->end, MAX_OF(p->count, 1ull), reply_element, r) == 0);
    if (propagate_wanted(kv))
        propagate_popped(kv, p->end == KV_HEAD ? "LPOP" : "RPOP", key, MIN_OF(p->count, len));
    notify_removed(p->front, kv, NOTIFY_LIST, pop_event(p->end), key);
    return true;
}

void cmd_blpop(struct exec *x)
{
    blocked_pop_one(x, &(struct blocked_pop){.type = KV_LIST, .take = take, .end = KV_HEAD});
}

void cmd_brpop(struct exec *x)
{
    blocked_pop_one(x, &(struct blocked_pop){.type = KV_LIST, .take = take, .end = KV_TAIL});
}

static bool parse_end(struct exec *x, uint32_t i, enum kv_end *ret)
{
    if (i < x->argc && (exec_arg_is(x, i, "left") || exec_arg_is(x, i, "right"))) {
        *ret = exec_arg_is(x, i, "left") ? KV_HEAD : KV_TAIL;
        return true;
    }
    exec_syntax_error(x);
    return false;
}

/* numkeys at `at`, then the keys, LEFT or RIGHT, and COUNT. Of several faults the timeout, which stands before them, is told last. */
static void pop_several(struct exec *x, uint32_t at)
{
    struct blocked_pop pop = {.type = KV_LIST, .take = take, .count = 1};
    struct command_keys keys;
    uint64_t timeout_ms = BLOCKED_NEVER;

    if (exec_numkeys(x, at, &keys) && parse_end(x, keys.last + 1, &pop.end) && exec_count_option(x, keys.last + 2, "count", &pop.count) &&
        (at == 1 || blocked_parse_timeout(x, 1, &timeout_ms)))
        blocked_pop(x, &keys, &pop, timeout_ms);
}

void cmd_lmpop(struct exec *x)
{
    pop_several(x, 1);
}

void cmd_blmpop(struct exec *x)
{
    pop_several(x, 2);
}

/* ---- from one list into another ---- */

static struct slice end_word(enum kv_end end)
{
    return end == KV_HEAD ? SLICE_LIT("left") : SLICE_LIT("right");
}

static bool take_over(const struct blocked_pop *p, struct kv_ctx *kv, struct slice key, struct kv_ctx *to_kv, struct reply *r)
{
    struct buf element = {0};
    struct slice value;
    int err;

    if (kv_list_get(kv, key, p->end == KV_HEAD ? 0 : -1, &value) == 0 && !reply_has_room(r, value.len))
        err = ERR_NOMEM;
    else
        err = kv_list_move(kv, key, p->end, to_kv, p->to, p->to_end, &element);
    if (err == 0) {
        struct slice argv[] = {SLICE_LIT("LMOVE"), key, p->to, end_word(p->end), end_word(p->to_end)};

        if (propagate_wanted(kv))
            propagate_as(kv, to_kv, argv, ARRAY_LEN(argv));
        reply_bulk(r, buf_slice(&element));
        notify(p->front, to_kv, NOTIFY_LIST, push_event(p->to_end), p->to);
        notify_removed(p->front, kv, NOTIFY_LIST, pop_event(p->end), key);
    } else if (err != ERR_NOT_FOUND) {
        reply_err(r, err);
    }
    buf_fini(&element);
    return err != ERR_NOT_FOUND;
}

static void move(struct exec *x, enum kv_end end, enum kv_end to_end, uint64_t timeout_ms)
{
    struct blocked_pop pop = {.type = KV_LIST, .take = take_over, .end = end, .to_end = to_end, .to = x->argv[2]};
    struct command_keys keys = {.first = 1, .last = 1, .step = 1};

    blocked_pop(x, &keys, &pop, timeout_ms);
}

void cmd_rpoplpush(struct exec *x)
{
    move(x, KV_TAIL, KV_HEAD, BLOCKED_NEVER);
}

void cmd_brpoplpush(struct exec *x)
{
    uint64_t timeout_ms;

    if (blocked_parse_timeout(x, 3, &timeout_ms))
        move(x, KV_TAIL, KV_HEAD, timeout_ms);
}

void cmd_lmove(struct exec *x)
{
    enum kv_end end, to_end;

    if (parse_end(x, 3, &end) && parse_end(x, 4, &to_end))
        move(x, end, to_end, BLOCKED_NEVER);
}

void cmd_blmove(struct exec *x)
{
    enum kv_end end, to_end;
    uint64_t timeout_ms;

    if (parse_end(x, 3, &end) && parse_end(x, 4, &to_end) && blocked_parse_timeout(x, 5, &timeout_ms))
        move(x, end, to_end, timeout_ms);
}

/* ---- within a list ---- */

void cmd_lset(struct exec *x)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);
    uint64_t len;
    int64_t index;
    int err = kv_list_len(kv, x->argv[1], &len);

    if (err == 0 && len == 0)
        err = ERR_NOT_FOUND;
    if (err == 0 && !exec_arg_int(x, 2, &index))
        return;
    if (err == 0)
        err = kv_list_set(kv, x->argv[1], index, x->argv[3]);
    if (err == 0)
        notify(x->w->front, kv, NOTIFY_LIST, "lset", x->argv[1]);
    if (err != 0)
        reply_err(&x->r, err);
    else
        reply_ok(&x->r);
}

void cmd_ltrim(struct exec *x)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);
    bool exists = kv_key_type(kv, x->argv[1]) != KV_NONE;
    int64_t first, last;
    int err;

    if (!exec_arg_int(x, 2, &first) || !exec_arg_int(x, 3, &last))
        return;
    err = kv_list_trim(kv, x->argv[1], first, last);
    if (err == 0 && exists)
        notify_removed(x->w->front, kv, NOTIFY_LIST, "ltrim", x->argv[1]);
    if (err != 0)
        reply_err(&x->r, err);
    else
        reply_ok(&x->r);
}

void cmd_lrem(struct exec *x)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);
    uint64_t removed = 0;
    int64_t count;
    int err;

    if (!exec_arg_int(x, 2, &count))
        return;
    err = kv_list_remove(kv, x->argv[1], count, x->argv[3], exec_room(x, x->argv[1]), &removed);
    if (removed != 0)
        notify_removed(x->w->front, kv, NOTIFY_LIST, "lrem", x->argv[1]);
    if (err != 0)
        exec_reply_large(x, err);
    else
        reply_int(&x->r, (int64_t)removed);
}

void cmd_linsert(struct exec *x)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);
    bool before = exec_arg_is(x, 2, "before");
    int64_t len = 0;
    int err;

    if (!before && !exec_arg_is(x, 2, "after")) {
        exec_syntax_error(x);
        return;
    }
    err = kv_list_insert(kv, x->argv[1], before, x->argv[3], x->argv[4], exec_room(x, x->argv[1]), &len);
    if (len > 0)
        notify(x->w->front, kv, NOTIFY_LIST, "linsert", x->argv[1]);
    if (err != 0)
        exec_reply_large(x, err);
    else
        reply_int(&x->r, len);
}

struct search {
    struct reply *r;
    struct slice element;
    uint64_t skip, count, left; /* matches to pass over and to answer (0: all); elements still to be looked at */
    uint64_t found;
};

static bool search_one(uint64_t place, struct slice value, void *arg)
{
    struct search *s = arg;

    if (slice_eq(value, s->element)) {
        if (s->skip > 0) {
            s->skip--;
        } else {
            reply_int(s->r, (int64_t)place);
            if (++s->found == s->count)
                return false;
        }
    }
    return --s->left != 0;
}

/* https://redis.io/commands/lpos; a RANK below 0 searches from the tail. */
void cmd_lpos(struct exec *x)
{
    struct search s = {.r = &x->r, .element = x->argv[2], .count = 1, .left = UINT64_MAX};
    int64_t rank = 1, count = -1, max = 0;
    size_t at;
    int err;

    for (uint32_t i = 3; i < x->argc; i += 2) {
        if (i + 1 == x->argc) {
            exec_syntax_error(x);
            return;
        }
        if (exec_arg_is(x, i, "rank")) {
            if (!exec_arg_int(x, i + 1, &rank))
                return;
            if (rank == 0 || rank == INT64_MIN) {
                reply_error(&x->r, rank == 0 ? "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or "
                                               "use negative to start from the end of the list"
                                             : "ERR value is out of range, value must between -9223372036854775807 and "
                                               "9223372036854775807");
                return;
            }
        } else if (exec_arg_is(x, i, "count")) {
            if (!slice_to_i64(x->argv[i + 1], &count) || count < 0) {
                reply_error(&x->r, "ERR COUNT can't be negative");
                return;
            }
        } else if (exec_arg_is(x, i, "maxlen")) {
            if (!slice_to_i64(x->argv[i + 1], &max) || max < 0) {
                reply_error(&x->r, "ERR MAXLEN can't be negative");
                return;
            }
        } else {
            exec_syntax_error(x);
            return;
        }
    }
    s.skip = (uint64_t)(rank < 0 ? -rank : rank) - 1;
    if (count >= 0)
        s.count = (uint64_t)count;
    if (max > 0)
        s.left = (uint64_t)max;
    at = reply_deferred_begin(&x->r);
    err = kv_list_walk(exec_kv(x, x->argv[1]), x->argv[1], rank < 0 ? KV_TAIL : KV_HEAD, search_one, &s);
    if (err != 0)
        reply_err(&x->r, err);
    else if (count >= 0)
        reply_deferred_array(&x->r, at, s.found);
    else if (s.found == 0)
        reply_null(&x->r);
}
