#include "protocols/resp/cdc_write_precheck.h"

#include "base/memory_budget.h"
#include "cluster/topology/cdc_config.h"
#include "partition/suspend_with_locked_keys.h"
#include "protocols/resp/command_memory.h"
#include "protocols/resp/swapdb.h"

enum {
    FLUSH_KEYS_MAX = 100000, /* their records are built with all partitions locked */
    SCAN_KEYS = 1024,
    CHECK_MIN_BYTES = 64 << 10, /* smaller writes skip the size check */
};
#define COMMAND_BYTES_MAX (128u << 20) /* a command and its records must fit one batch */

/* Returns NULL if the key's partition is not locked. */
static struct kv *keyspace_of(struct exec *x, struct slice key)
{
    const struct partition_guard *g = exec_guard(x, key);

    return g == NULL ? NULL : g->kv.kv;
}

/* These commands may write or select a database other than the session's. */
static uint32_t database_written(const struct exec *x, const struct command *c)
{
    return c != x->cmd || c->id == COMMAND_MOVE || c->id == COMMAND_COPY ? KV_DB_ANY : x->s->db;
}

/* Size of the source value, for commands that copy or move a key. */
static uint64_t bytes_copied(struct exec *x, const struct command *c, const struct slice *argv)
{
    bool copies = c->id == COMMAND_RENAME || c->id == COMMAND_RENAMENX || c->id == COMMAND_COPY ||
                  c->id == COMMAND_MOVE;
    struct kv *from = copies ? keyspace_of(x, argv[1]) : NULL;
    struct kv_ctx kv = kv_peek_ctx(from, x->s->db);
    uint64_t bytes;

    return from != NULL && kv_key_bytes(&kv, argv[1], &bytes) == 0 ? bytes : 0;
}

static bool over_limit(struct exec *x, uint32_t db, struct slice key, uint64_t bytes, struct buf *why)
{
    struct kv *kv = keyspace_of(x, key);
    uint32_t copies = kv == NULL ? 0 : kv_tap_copies(kv, db, key);

    if (bytes * copies <= COMMAND_BYTES_MAX)
        return false;
    buf_printf(why, "a command may send 128 MiB to the targets of captures, not %u times %llu bytes", copies,
               (unsigned long long)bytes);
    return true;
}

size_t cdc_max_bytes(struct exec *x, struct slice key)
{
    struct kv *kv = keyspace_of(x, key);
    uint32_t copies = kv == NULL ? 0 : kv_tap_copies(kv, database_written(x, x->cmd), key);

    return copies == 0 ? SIZE_MAX : COMMAND_BYTES_MAX / copies;
}

static bool is_too_large(struct exec *x, const struct command *c, const struct slice *argv, uint32_t argc,
                         const struct command_keys *keys, struct buf *why)
{
    uint32_t db = database_written(x, c);
    struct slice last = SLICE_NONE; /* the destination of a copy */
    uint64_t bytes = 0;

    for (uint32_t i = 0; i < argc; i++)
        bytes += argv[i].len;
    EACH_KEY(i, keys)
    {
        last = argv[i];
        if (bytes >= CHECK_MIN_BYTES && over_limit(x, db, last, bytes, why))
            return true;
    }
    bytes = bytes_copied(x, c, argv);
    return bytes >= CHECK_MIN_BYTES && over_limit(x, db, last, bytes, why);
}

bool cdc_error(struct exec *x, const struct command *c, const struct slice *argv, uint32_t argc,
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
    return wanted && is_too_large(x, c, argv, argc, &keys, why);
}

static bool reply_if(struct exec *x, bool refused, struct buf *why)
{
    if (refused)
        reply_errorf(&x->r, "ERR %.*s", (int)why->len, (const char *)why->data);
    buf_fini(why);
    return refused;
}

bool cdc_reject(struct exec *x, const struct command *c, const struct slice *argv, uint32_t argc)
{
    struct buf why = {0};

    return reply_if(x, cdc_error(x, c, argv, argc, &why), &why);
}

/* Fast path for most commands: those whose only key is the first argument. */
static bool is_uncaptured(struct exec *x)
{
    const struct command *c = x->cmd;

    return c->first == 1 && c->last == 1 && x->argc > 1 && !(c->flags & (CMD_MOVABLE_KEYS | CMD_NOT_KEY)) &&
           x->guards_count == 1 && !kv_tap_wants(x->guards->kv.kv, KV_DB_ANY, x->argv[1]);
}

/* EXEC and scripts were checked as a whole. No outbox grows until the partitions are unlocked. */
void cdc_dispatch(struct exec *x)
{
    if ((x->cmd->flags & CMD_WRITE) && !x->in_exec && !is_uncaptured(x) &&
        cdc_reject(x, x->cmd, x->argv, x->argc))
        return;
    reservation_continue_unlocked(); /* the check may have read the outbox */
    kv_tap_command_begin();
    topic_key_dispatch(x);
    kv_tap_command_end();
}

/* ---- whole databases ---- */

struct key_count {
    struct kv_ctx c;
    uint64_t keys, memory;
    struct buf why;
};

static void count_key(struct slice key, enum kv_type type, void *arg)
{
    struct key_count *n = arg;

    (void)type;
    if (n->why.len != 0 || !kv_tap_wants(n->c.kv, n->c.db, key))
        return;
    n->memory += command_cdc_key_memory(key, kv_tap_copies(n->c.kv, n->c.db, key));
    if (++n->keys <= FLUSH_KEYS_MAX)
        (void)kv_tap_refuses(n->c.kv, n->c.db, key, &n->why);
    else
        buf_printf(&n->why,
                   "more than %d captured keys would be deleted at once: delete them in steps, or disable "
                   "the capture",
                   FLUSH_KEYS_MAX);
}

bool cdc_reject_flush(struct exec *x, uint32_t db)
{
    struct key_count n = {0};

    for (uint32_t index = 0; index < KV_DATABASES; index++) {
        uint32_t d = database_of(x->w->front, index);

        if ((db != KV_DB_ANY && d != db) || !cdc_covers_db(x->w->front, index))
            continue;
        for (uint32_t i = 0; i < x->guards_count; i++) {
            struct kv_walk walk = {0};

            n.c = kv_peek_ctx(x->guards[i].kv.kv, d);
            while (n.why.len == 0 && kv_walk_keys(&n.c, &walk, SCAN_KEYS, count_key, &n) != KV_WALK_END)
                continue;
        }
    }
    if (n.why.len == 0 && n.memory >= BUDGET_LARGE && !budget_claim(n.memory))
        buf_put_str(&n.why,
                    "not enough memory to capture the deletion of so many keys: delete them in steps");
    return reply_if(x, n.why.len != 0, &n.why);
}

bool cdc_covers_db(const struct resp_front *f, uint32_t index)
{
    bool captured;

    if (f->o.topology == NULL)
        return false;
    captured = topo_database_is_captured(topology_pin(f->o.topology), index);
    topology_unpin(f->o.topology);
    return captured;
}
