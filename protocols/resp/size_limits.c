/* Checks that a command fits in one batch of a partition's log and in the memory budget. exec.h documents the
 * functions that handlers call. */
#include "base/memory_budget.h"
#include "base/err.h"
#include "config/config.h"
#include "protocols/resp/admin/write_blockers.h"
#include "protocols/resp/cdc_write_precheck.h"
#include "protocols/resp/cluster.h"
#include "protocols/resp/command_memory.h"
#include "protocols/resp/keyspace_events.h"
#include "protocols/resp/run.h"

#define TOO_LARGE_TEXT "ERR the command is larger than the limit for one write"

static void refuse_with(struct exec *x, const char *text)
{
    reply_error(&x->r, text);
    session_count_error(x->w, (const uint8_t *)text, strlen(text));
}

static bool claim_command(struct exec *x, uint64_t bytes)
{
    bool adds = (x->cmd->flags & (CMD_WRITE | CMD_DENYOOM)) == (CMD_WRITE | CMD_DENYOOM);
    struct command_memory m;

    if (bytes < LARGE_COMMAND)
        return !adds || budget_claim_data(2 * bytes); /* the value and its copy for the log */
    /* These claim for themselves, because a rejection changes the session's state. */
    if (x->cmd->id == COMMAND_WATCH || x->cmd->id == COMMAND_MIGRATE)
        return true;
    m = command_memory(x, x->cmd, x->argv, x->argc);
    if (!adds)
        return budget_claim(m.kept + m.temporary);
    return budget_has_room(m.kept + m.temporary) && budget_claim_data(m.kept);
}

/* Claims memory for a command. Returns true if the command is rejected, or parked until deleted values are
 * freed or a cache has made room. A command of a script or transaction cannot wait. */
static bool refuse_claim(struct exec *x, uint64_t bytes)
{
    bool freeing = !x->in_exec && x->guards_count != 0 && resp_is_freeing(x->w->front);

    if (claim_command(x, bytes)) {
        maxmemory_take_room(x->w->front, bytes);
        return false;
    }
    freeing |= (x->cmd->flags & CMD_DENYOOM) && maxmemory_make_room(x->w->front, x->s->db, bytes) &&
               !x->in_exec && x->guards_count != 0;
    if (freeing && cluster_retry_later(x))
        return true;
    reply_err(&x->r, ERR_NOMEM);
    session_count_error(x->w, (const uint8_t *)"OOM ", 4);
    return true;
}

/* Estimates a write's size in the log: its arguments, plus the key once more if it had expired and once for
 * each extra effect that the elements need. */
bool exec_refuse_bytes(struct exec *x, const struct command_keys *keys, uint64_t bytes)
{
    uint64_t need;

    if (!(x->cmd->flags & CMD_WRITE) || x->guards_count == 0)
        return refuse_claim(x, bytes);
    EACH_KEY(i, keys)
    {
        if (x->argv[i].len > KV_SIZE_MAX) {
            refuse_with(x, "ERR the key is longer than 512 MiB, the maximum key length");
            return true;
        }
    }
    if (refuse_claim(x, bytes))
        return true;
    need = bytes + 64ull * x->argc + x->argv[1].len * (1 + (bytes - x->argv[1].len) / (KV_SIZE_MAX / 2));
    for (uint32_t i = 0; i < x->guards_count; i++) {
        if (need > partition_guard_room(&x->guards[i])) {
            refuse_with(x, TOO_LARGE_TEXT);
            return true;
        }
    }
    return false;
}

bool exec_refuse_large(struct exec *x)
{
    struct command_keys keys;
    uint64_t bytes = 0;

    if (!(x->cmd->flags & CMD_WRITE) || !command_keys(x->cmd, x->argv, x->argc, &keys))
        return false;
    for (uint32_t i = 0; i < x->argc; i++)
        bytes += x->argv[i].len;
    return exec_refuse_bytes(x, &keys, bytes);
}

uint64_t exec_string_max(const struct exec *x)
{
    const struct config *cfg = x->w->front->o.config;

    return cfg == NULL ? KV_SIZE_MAX
                       : MIN_OF((uint64_t)CONFIG_GET(cfg, resp_max_bulk_bytes), (uint64_t)KV_SIZE_MAX);
}

size_t exec_room(struct exec *x, struct slice key)
{
    size_t room = partition_guard_room(exec_guard(x, key));

    return kv_taps_exist() ? MIN_OF(room, cdc_max_bytes(x, key)) : room;
}

/* A handler that has begun cannot wait, so the room is for the client's retry. Returns false. */
static bool refuse_growth(struct exec *x, uint64_t bytes)
{
    if (x->cmd->flags & CMD_DENYOOM)
        (void)maxmemory_make_room(x->w->front, x->s->db, bytes);
    reply_err(&x->r, ERR_NOMEM);
    return false;
}

static bool claim_or_reply(struct exec *x, uint64_t bytes)
{
    if (GM_LIKELY(!budget_must_claim(bytes)) ||
        (x->cmd->flags & CMD_DENYOOM ? budget_claim_admitted(bytes) : budget_claim(bytes)))
        return true;
    return refuse_growth(x, bytes);
}

/* Claims for a value include its copy in the log. CDC has both as JSON, which may be twice as long. */
static uint64_t with_cdc(uint64_t bytes, uint32_t copies)
{
    return bytes + 2 * bytes * copies;
}

bool exec_claim(struct exec *x, uint64_t bytes)
{
    return GM_LIKELY(!budget_must_claim(bytes)) || claim_or_reply(x, with_cdc(bytes, command_cdc_copies(x)));
}

bool exec_claim_length(struct exec *x, uint64_t from, uint64_t to)
{
    if (to >= from + BUDGET_LARGE && !maxmemory_budget_allows(x->w->front, x->s->db, to - from))
        return refuse_growth(x, to - from);
    return to <= from || claim_or_reply(x, to - from);
}

/* Estimated memory for n of a key's `len` elements, including per-element overhead. */
static uint64_t share_of(struct kv_ctx *kv, struct slice key, uint64_t n, uint64_t len)
{
    const uint64_t overhead = 64;
    uint64_t bytes;

    if (n == 0 || kv_key_bytes(kv, key, &bytes) != 0)
        return 0;
    return (uint64_t)((double)bytes / (double)len * (double)n) + overhead * n;
}

bool exec_claim_elements(struct exec *x, struct slice key, uint64_t n, uint64_t len, unsigned copies)
{
    return exec_claim(x, copies * share_of(exec_kv(x, key), key, n, len));
}

bool exec_may_take(struct reply *r, struct kv_ctx *kv, struct slice key, uint64_t n, uint64_t len,
                   unsigned copies)
{
    /* One of the copies is for a buffer that moves as it grows, which a single element does not cause. */
    uint64_t bytes = (n > 1 || reply_is_long(r) ? copies : copies - 1) * share_of(kv, key, n, len);

    if (GM_LIKELY(bytes < BUDGET_LARGE) || budget_claim(with_cdc(bytes, kv_tap_copies(kv->kv, kv->db, key))))
        return true;
    reply_err(r, ERR_NOMEM);
    return false;
}

/* Not on a replica, nor where a write would be refused; in a cluster a script changes one partition only. */
bool exec_may_note(struct exec *x, struct slice key)
{
    const struct resp_front *f = x->w->front;
    const struct partition_guard *g = exec_guard(x, key);

    return !g->stale && !(x->in_exec && cluster_has_slots(f)) && !exec_is_offloaded(x) &&
           key.len < LARGE_COMMAND &&
           (f->o.store == NULL || log_store_engine_may_grow(f->o.store, ENGINE_KEYS)) &&
           !exec_lacks_replicas(x, partition_index(g->p));
}

int exec_store_scores(struct exec *x, struct slice key, const char *event, struct kv_scores *s)
{
    struct kv_ctx *kv = exec_kv(x, key);
    bool existed = kv_key_type(kv, key) != KV_NONE, empty = kv_scores_count(s) == 0;
    int err = kv_scores_store(s, kv, key, exec_room(x, key));

    if (err == 0 && !empty)
        notify(x->w->front, kv, NOTIFY_ZSET, event, key);
    else if (err == 0 && existed)
        notify(x->w->front, kv, NOTIFY_GENERIC, "del", key);
    return err;
}

void exec_reply_large(struct exec *x, int err)
{
    if (err == ERR_TOO_LARGE)
        reply_error(&x->r, TOO_LARGE_TEXT);
    else
        reply_err(&x->r, err);
}
