/* What the leaders and replicas of a key transfer execute. */
#include "base/clock.h"
#include "base/engine_budget.h"
#include "base/memory_budget.h"
#include "partition/purpose.h"
#include "partition/suspend_with_locked_keys.h"
#include "server/key_transfer/key_transfer.h"

enum { REPEAT_US = 50000, SCRIPT_WAIT_MS = 100, UNCOMMITTED_BYTES = 2 << 20 };
#define RECEIVED_MAX (4 * (uint64_t)KV_SIZE_MAX) /* above a key with one field and its value */

static enum transfer_status pending(struct transfer_call *c, const char *reason)
{
    return transfer_explain(&c->response, TRANSFER_PENDING, reason);
}

/* ---- the leader ---- */

static bool serves(const struct transfer_call *c)
{
    return partition_may(c->partition, TO_WRITE);
}

enum transfer_status transfer_on_leader(struct transfer_call *c, bool needs_keys,
                                        enum transfer_status (*step)(struct transfer_call *c))
{
    uint64_t until_us = clock_mono_us() + REPEAT_US;
    enum transfer_status status;

    do {
        int err;

        if (partition_state(c->partition) == PARTITION_FAILED)
            return transfer_explain(&c->response, TRANSFER_BLOCKED,
                                    "a partition has failed; see gomsgctl replica list");
        if (partition_state(c->partition) != PARTITION_OPEN)
            return pending(c, "the partition is recovering");
        if (!needs_keys)
            partition_enter_background(c->partition, PARTITION_NO_KEYS, &c->guard);
        else if (!partition_enter_within(c->partition, KV_DB_INTERNAL, SCRIPT_WAIT_MS, &c->guard))
            return pending(c, "a script is running");
        status = serves(c) ? step(c) : pending(c, "a leader does not serve");
        err = partition_leave(&c->guard);
        if (err != 0) {
            c->session->err = err;
            return transfer_status_of(err, &c->response);
        }
    } while (status == TRANSFER_MORE && clock_mono_us() < until_us);
    return status;
}

void transfer_open(struct transfer_call *c)
{
    buf_fini(&c->session->received);
    *c->session = (struct transfer_session){
        .open = true, .epoch = partition_epoch(c->partition), .truncations = partition_cuts(c->partition)};
}

int transfer_check(const struct transfer_call *c)
{
    const struct transfer_session *s = c->session;

    if (s->err != 0)
        return s->err;
    return s->open && s->epoch == partition_epoch(c->partition) &&
                   s->truncations == partition_cuts(c->partition)
               ? 0
               : ERR_NOT_LEADER;
}

enum transfer_status transfer_await_commit(struct transfer_call *c, int64_t offset)
{
    c->response.number = (uint64_t)log_end(c->guard.main);
    return log_hw(c->guard.main) >= offset ? TRANSFER_DONE : pending(c, "replicas are behind");
}

enum transfer_status transfer_write(struct transfer_call *c, struct transfer_chunk chunk)
{
    struct transfer_session *s = c->session;

    CHECK(s->open && s->err == 0 && s->received.len <= s->position);
    if (chunk.position < s->position)
        return TRANSFER_DONE;
    if (chunk.position > s->position || s->received.len + chunk.effects.len > RECEIVED_MAX)
        return transfer_status_of(ERR_OUT_OF_ORDER, &c->response);
    if (transfer_await_commit(c, s->awaited) != TRANSFER_DONE)
        return TRANSFER_PENDING;
    if (!transfer_has_room(c->server, chunk.effects.len, 0, &c->response.data))
        return TRANSFER_BLOCKED; /* the copies of an earlier attempt may not be freed yet */
    buf_put_slice(&s->received, chunk.effects);
    s->position += chunk.effects.len;
    if (s->position / UNCOMMITTED_BYTES != chunk.position / UNCOMMITTED_BYTES)
        s->awaited = log_end(c->guard.main);
    if (chunk.complete) {
        s->err = partition_put_effects(&c->guard, buf_slice(&s->received));
        buf_fini(&s->received);
    }
    return transfer_status_of(s->err, &c->response);
}

enum transfer_status transfer_purge(struct transfer_call *c,
                                    int (*step)(struct partition_guard *g, struct purge_cursor *cursor))
{
    struct transfer_session *s = c->session;

    s->err = step(&c->guard, &s->purge);
    if (s->err == 0 && s->purge.db != KV_DATABASES)
        return transfer_explain(&c->response, TRANSFER_MORE, "copies are being deleted");
    return transfer_status_of(s->err, &c->response);
}

/* ---- any replica ---- */

enum transfer_status transfer_await_applied(struct transfer_call *c, int64_t offset)
{
    if (partition_state(c->partition) != PARTITION_OPEN || partition_applied(c->partition) < offset)
        return pending(c, "a replica is behind");
    return TRANSFER_DONE;
}

enum transfer_status transfer_await_fsync(struct transfer_call *c, int64_t offset)
{
    if (log_durable(partition_main_log(c->partition)) >= offset)
        return TRANSFER_DONE;
    log_store_sync_within(c->server->logs, 0);
    return pending(c, "a replica is slow to fsync");
}

bool transfer_has_room(struct server *s, uint64_t bytes, uint64_t temporary, struct buf *why)
{
    if (budget_used() + bytes + temporary > budget_data_limit() ||
        bytes > engine_budget_left(ENGINE_KEYS, ENGINE_MEMORY)) {
        buf_put_str(why,
                    "not enough memory for a copy of the keys; see node.memory_limit and kv.memory_budget");
        return false;
    }
    if (CONFIG_GET(s->config, kv_persistence) == CONFIG_PERSISTENCE_LOG &&
        bytes > log_store_engine_disk_left(s->logs, ENGINE_KEYS)) {
        buf_put_str(why,
                    "not enough disk space for a copy of the keys; see log.disk_reserve and kv.disk_budget");
        return false;
    }
    return true;
}
