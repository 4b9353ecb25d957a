#include "protocols/resp/captured.h"

#include "cluster/topology/capture.h"
#include "protocols/resp/databases.h"

enum {
    FLUSH_KEYS_MAX = 100000, /* their records are made while all partitions are held */
    SCAN_KEYS = 1024,
};
#define COMMAND_BYTES_MAX (128u << 20) /* with its records it fits into one batch */

/* NULL: its partition is not held. */
static struct kv *keyspace_of(struct exec *x, struct slice key)
{
    uint32_t index = x->guards_count > 1 ? exec_index_of_key(x, key) : 0;

    for (uint32_t i = 0; i < x->guards_count; i++)
        if (x->guards_count == 1 || partition_index(x->guards[i].p) == index)
            return x->guards[i].kv.kv;
    return NULL;
}

/* These write, or select, another database than the session's. */
static uint32_t database_written(const struct exec *x, const struct command *c)
{
    return c != x->cmd || c->id == COMMAND_MOVE || c->id == COMMAND_COPY ? KV_DB_ANY : x->s->db;
}

static bool is_too_large(const struct slice *argv, uint32_t argc, struct buf *why)
{
    uint64_t bytes = 0;

    for (uint32_t i = 0; i < argc; i++)
        bytes += argv[i].len;
    if (bytes > COMMAND_BYTES_MAX)
        buf_put_str(why, "a command that writes captured keys may have 128 MiB at most");
    return bytes > COMMAND_BYTES_MAX;
}

bool captured_refusal(struct exec *x, const struct command *c, const struct slice *argv, uint32_t argc,
                      struct buf *why)
{
    uint32_t db = database_written(x, c);
    struct command_keys keys;
    bool wanted = false;

    if (!command_keys(c, argv, argc, &keys))
        return false;
    EACH_KEY(i, &keys)
    {
        struct kv *kv = keyspace_of(x, argv[i]);

        if (kv == NULL || !kv_tap_wants(kv, db, argv[i]))
            continue;
        if (kv_tap_refuses(kv, db, argv[i], why))
            return true;
        wanted = true;
    }
    return wanted && is_too_large(argv, argc, why);
}

static bool answer(struct exec *x, bool refused, struct buf *why)
{
    if (refused)
        reply_errorf(&x->r, "ERR %.*s", (int)why->len, (const char *)why->data);
    buf_fini(why);
    return refused;
}

bool captured_refuse(struct exec *x, const struct command *c, const struct slice *argv, uint32_t argc)
{
    struct buf why = {0};

    return answer(x, captured_refusal(x, c, argv, argc, &why), &why);
}

/* EXEC and scripts were asked as a whole. No outbox grows before the partitions are left. */
void captured_run(struct exec *x)
{
    if ((x->cmd->flags & CMD_WRITE) && !x->in_exec && captured_refuse(x, x->cmd, x->argv, x->argc))
        return;
    kv_tap_command_begin();
    topic_key_dispatch(x);
    kv_tap_command_end();
}

/* ---- whole databases ---- */

struct census {
    struct kv_ctx c;
    uint64_t keys;
    struct buf why;
};

static void count_key(struct slice key, enum kv_type type, void *arg)
{
    struct census *n = arg;

    (void)type;
    if (n->why.len != 0 || !kv_tap_wants(n->c.kv, n->c.db, key))
        return;
    if (++n->keys <= FLUSH_KEYS_MAX)
        (void)kv_tap_refuses(n->c.kv, n->c.db, key, &n->why);
    else
        buf_printf(&n->why,
                   "more than %d captured keys would go at once: delete them in steps, or disable "
                   "the capture",
                   FLUSH_KEYS_MAX);
}

bool captured_refuse_flush(struct exec *x, uint32_t db)
{
    struct census n = {0};

    for (uint32_t d = 0; d < KV_DATABASES; d++) {
        if ((db != KV_DB_ANY && d != db) || !captured_database(x->w->front, database_index(x->w->front, d)))
            continue;
        for (uint32_t i = 0; i < x->guards_count; i++) {
            struct kv_walk walk = {0};

            n.c = kv_onlooker(x->guards[i].kv.kv, d);
            while (n.why.len == 0 && kv_walk_keys(&n.c, &walk, SCAN_KEYS, count_key, &n) != KV_WALK_END)
                continue;
        }
    }
    return answer(x, n.why.len != 0, &n.why);
}

bool captured_database(const struct resp_front *f, uint32_t index)
{
    bool captured;

    if (f->o.topology == NULL)
        return false;
    captured = topo_database_is_captured(topology_pin(f->o.topology), index);
    topology_unpin(f->o.topology);
    return captured;
}
