/* Sets: https://redis.io/commands/?group=set */
#include "base/err.h"
#include "base/mem.h"
#include "protocols/resp/exec.h"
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

void cmd_sadd(struct exec *x)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);
    uint64_t n = 0;
    int err = kv_set_add(kv, x->argv[1], x->argv + 2, x->argc - 2, &n);

    if (n != 0)
        notify(x->w->front, kv, NOTIFY_SET, "sadd", x->argv[1]);
    reply_count(x, err, n);
}

void cmd_srem(struct exec *x)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);
    uint64_t n = 0;
    int err = kv_set_rem(kv, x->argv[1], x->argv + 2, x->argc - 2, &n);

    if (n != 0)
        notify_removed(x->w->front, kv, NOTIFY_SET, "srem", x->argv[1]);
    reply_count(x, err, n);
}

void cmd_scard(struct exec *x)
{
    uint64_t n = 0;
    int err = kv_set_len(exec_kv(x, x->argv[1]), x->argv[1], &n);

    reply_count(x, err, n);
}

void cmd_sismember(struct exec *x)
{
    bool is = false;
    int err = kv_set_has(exec_kv(x, x->argv[1]), x->argv[1], x->argv[2], &is);

    reply_count(x, err, is);
}

void cmd_smismember(struct exec *x)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);
    uint64_t n;
    int err = kv_set_len(kv, x->argv[1], &n);

    if (err != 0) {
        reply_err(&x->r, err);
        return;
    }
    reply_array(&x->r, x->argc - 2);
    for (uint32_t i = 2; i < x->argc; i++) {
        bool is = false;

        kv_set_has(kv, x->argv[1], x->argv[i], &is);
        reply_int(&x->r, is);
    }
}

static void reply_member(struct slice member, struct slice none, void *arg)
{
    (void)none;
    reply_bulk(arg, member);
}

void cmd_smembers(struct exec *x)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);
    uint64_t n = 0;
    int err = kv_set_len(kv, x->argv[1], &n);

    if (err != 0) {
        reply_err(&x->r, err);
        return;
    }
    reply_set(&x->r, n);
    kv_set_each(kv, x->argv[1], reply_member, &x->r);
}

/* ---- members that leave ---- */

void cmd_smove(struct exec *x)
{
    struct kv_ctx *from = exec_kv(x, x->argv[1]), *to = exec_kv(x, x->argv[2]);
    uint64_t n = 0, ignored, added = 0;
    bool is = false;
    int err = kv_set_has(from, x->argv[1], x->argv[3], &is);

    if (err == 0 && kv_key_type(from, x->argv[1]) != KV_NONE)
        err = kv_set_len(to, x->argv[2], &ignored);
    /* First there, then gone here: a set that is its own destination stays as it is. */
    if (err == 0 && is && !slice_eq(x->argv[1], x->argv[2])) {
        err = kv_set_add(to, x->argv[2], &x->argv[3], 1, &added);
        if (err == 0)
            err = kv_set_rem(from, x->argv[1], &x->argv[3], 1, &n);
        if (err == 0)
            notify_removed(x->w->front, from, NOTIFY_SET, "srem", x->argv[1]);
        if (err == 0 && added != 0)
            notify(x->w->front, to, NOTIFY_SET, "sadd", x->argv[2]);
    }
    reply_count(x, err, is);
}

static void keep_member(struct slice member, struct slice none, void *arg)
{
    (void)none;
    buf_put_lslice(arg, member);
}

/* Removes up to `count` random members, which `members` gets; how many there were. */
static uint64_t pop_members(struct exec *x, uint64_t count, struct buf *members)
{
    struct kv_ctx *kv = exec_kv_with_rand(x, x->argv[1]);
    struct slice *list;
    uint64_t n, removed;

    kv_elements_sample(kv, x->argv[1], KV_SET, count, false, keep_member, members);
    list = exec_gathered(members, &n);
    pop_record(&x->pop, kv, &(struct kv_pop){.key = x->argv[1], .type = KV_SET, .count = n, .members = buf_slice(members)});
    kv_set_rem(kv, x->argv[1], list, n, &removed);
    if (n != 0)
        notify_removed(x->w->front, kv, NOTIFY_SET, "spop", x->argv[1]);
    mem_free(list);
    return n;
}

/* As Redis tells its replicas of the last members. */
static void propagate_emptied(struct exec *x, const struct buf *members)
{
    struct reader rd = reader_of(buf_slice(members));
    struct slice argv[] = {SLICE_LIT("SREM"), x->argv[1], reader_lslice(&rd)};

    if (x->argc == 3)
        propagate_deleted(x->w->front, exec_kv(x, x->argv[1]), x->argv[1]);
    else
        propagate_as(exec_kv(x, x->argv[1]), NULL, argv, ARRAY_LEN(argv));
}

void cmd_spop(struct exec *x)
{
    struct buf members = {0};
    struct reader rd;
    int64_t count = 1;
    uint64_t n, len;
    int err;

    if (x->argc > 3) {
        exec_syntax_error(x);
        return;
    }
    if (!exec_arg_count(x, 2, &count))
        return;
    err = kv_set_len(exec_kv(x, x->argv[1]), x->argv[1], &len);
    if (err != 0) {
        reply_err(&x->r, err);
        return;
    }
    if (slow_command_defers_elements(x, x->argv[1], MIN_OF((uint64_t)count, len)))
        return;
    /* The members, which move while they grow, and their way into the log or the reply. */
    if (!exec_may_take(&x->r, exec_kv(x, x->argv[1]), x->argv[1], MIN_OF((uint64_t)count, len), len, 3))
        return;
    n = pop_members(x, (uint64_t)count, &members);
    if (n != 0 && n == len && propagate_wanted(exec_kv(x, x->argv[1])))
        propagate_emptied(x, &members);
    if (x->argc == 3)
        reply_set(&x->r, n);
    else if (n == 0)
        reply_null(&x->r);
    for (rd = reader_of(buf_slice(&members)); reader_left(&rd) > 0;)
        reply_bulk(&x->r, reader_lslice(&rd));
    buf_fini(&members);
}
