/* Executes the requests of a split (private.h), one at a time. Any thread that may block. */
#include "partition/suspend_with_locked_keys.h"
#include "server/redis_mode/layout.h"
#include "server/split/private.h"

enum { PURGE_US = 20000, SCRIPT_WAIT_MS = 100, UNCOMMITTED_BYTES = 2 << 20 };
#define RECEIVED_MAX (4 * (uint64_t)KV_SIZE_MAX) /* above a key with one field and its value */

struct call {
    struct server *server;
    struct split_request request;
    struct split_session *session;
    struct partition *partition;
    enum split_phase phase;
    uint64_t result;
    struct buf reason;
};

static enum split_status explain(struct call *c, enum split_status status, const char *reason)
{
    buf_put_str(&c->reason, reason);
    return status;
}

static enum split_status status_of(struct call *c, int err)
{
    return err == 0 ? SPLIT_DONE : explain(c, SPLIT_FAILED, err_text(err));
}

/* ---- under a leader's partition lock ---- */

static bool receives_keys(const struct call *c)
{
    return c->request.side == TARGET && c->phase == SPLIT_COPYING;
}

static void open_session(struct call *c, struct partition_guard *g)
{
    buf_fini(&c->session->received);
    *c->session = (struct split_session){.run_id = c->request.run_id, .truncations = partition_cuts(g->p)};
    if (receives_keys(c))
        c->session->err = partition_delete_all_keys(g);
}

static enum split_status await_commit(struct call *c, const struct partition_guard *g, int64_t offset)
{
    c->result = (uint64_t)log_end(g->main);
    return log_hw(g->main) >= offset ? SPLIT_DONE : explain(c, SPLIT_PENDING, "replicas are behind");
}

static enum split_status write_effects(struct call *c, struct partition_guard *g)
{
    const struct split_request *q = &c->request;
    struct split_session *s = c->session;

    CHECK(s->err == 0 && s->received.len <= s->position);
    if (q->number < s->position)
        return SPLIT_DONE;
    if (!receives_keys(c) || q->number > s->position || s->received.len + q->data.len > RECEIVED_MAX)
        return status_of(c, ERR_OUT_OF_ORDER);
    if (await_commit(c, g, s->awaited) != SPLIT_DONE ||
        !server_has_room_for_keys(c->server, q->data.len, 0, &c->reason))
        return SPLIT_PENDING;
    buf_put_slice(&s->received, q->data);
    s->position += q->data.len;
    if (s->position / UNCOMMITTED_BYTES != q->number / UNCOMMITTED_BYTES)
        s->awaited = log_end(g->main);
    if (q->op == SPLIT_OP_WRITE) {
        s->err = partition_put_effects(g, buf_slice(&s->received));
        buf_fini(&s->received);
    }
    return status_of(c, s->err);
}

static enum split_status purge(struct call *c, struct partition_guard *g)
{
    struct split_session *s = c->session;

    s->err = c->phase == SPLIT_CLEANING ? partition_purge_foreign_step(g, &s->purge) : ERR_OUT_OF_ORDER;
    return s->err == 0 && s->purge.db != KV_DATABASES ? SPLIT_MORE : status_of(c, s->err);
}

static enum split_status run_locked(struct call *c, struct partition_guard *g)
{
    const struct split_request *q = &c->request;
    const struct split_session *s = c->session;

    if (partition_role(g->p) != PARTITION_LEADER || partition_state(g->p) != PARTITION_OPEN ||
        partition_epoch(g->p) != q->epoch || !partitions_lease_ok(c->server->partitions))
        return explain(c, SPLIT_PENDING, "a leader does not serve");
    if (q->op == SPLIT_OP_OPEN && s->run_id != q->run_id)
        open_session(c, g);
    if (s->run_id != q->run_id || s->truncations != partition_cuts(g->p))
        return status_of(c, ERR_NOT_LEADER);
    if (s->err != 0 || q->op == SPLIT_OP_OPEN)
        return status_of(c, s->err);
    if (q->op == SPLIT_OP_COMMIT)
        return await_commit(c, g, (int64_t)q->number);
    return q->op == SPLIT_OP_PURGE ? purge(c, g) : write_effects(c, g);
}

/* ---- dispatch ---- */

static enum split_status run_on_leader(struct call *c)
{
    uint64_t until_us = clock_mono_us() + PURGE_US;
    enum split_status status;

    do {
        struct partition_guard g;
        int err;

        if (!partition_enter_within(c->partition, KV_DB_INTERNAL, SCRIPT_WAIT_MS, &g))
            return explain(c, SPLIT_PENDING, "a script is running");
        status = run_locked(c, &g);
        err = partition_leave(&g);
        if (err != 0) {
            c->session->err = err;
            return status_of(c, err);
        }
    } while (status == SPLIT_MORE && clock_mono_us() < until_us);
    return status;
}

static enum split_status run_on_replica(struct call *c)
{
    int64_t end = (int64_t)c->request.number;

    if (c->request.op == SPLIT_OP_APPLY)
        return partition_applied(c->partition) >= end ? SPLIT_DONE
                                                      : explain(c, SPLIT_PENDING, "a replica is behind");
    if (log_durable(partition_main_log(c->partition)) >= end)
        return SPLIT_DONE;
    log_store_sync_within(c->server->logs, 0);
    return explain(c, SPLIT_PENDING, "a replica is slow to fsync");
}

static enum split_status run(struct splits *all, struct call *c) REQUIRES(all->lock)
{
    const struct split_request *q = &c->request;
    struct split_state state = split_state(c->server);

    if (q->op == SPLIT_OP_PROGRESS) {
        c->result = all->copied_percent;
        return explain(c, SPLIT_DONE, all->reason);
    }
    if (q->op == SPLIT_OP_HAS_ROOM)
        return server_has_room_for_keys(c->server, q->number, 0, &c->reason) ? SPLIT_DONE : SPLIT_FAILED;
    if (!state.pending || state.attempt != q->attempt)
        return explain(c, SPLIT_PENDING, "a node has not applied the latest topology");
    c->phase = state.phase;
    c->session = &all->sessions[q->side];
    c->partition = partitions_get(c->server->partitions, state.of[q->side].index);
    if (partition_state(c->partition) != PARTITION_OPEN)
        return explain(c, SPLIT_PENDING, "a partition is not open; see gomsgctl replica list");
    return q->op < SPLIT_OP_OPEN ? run_on_replica(c) : run_on_leader(c);
}

int splits_respond(struct server *s, struct reader *question, struct buf *out)
{
    struct splits *all = s->splits;
    unsigned op = reader_u8(question), side = reader_u8(question);
    struct call c = {.server = s, .request = {.op = (enum split_op)op, .side = (enum split_side)side}};

    c.request.attempt = reader_be64(question);
    c.request.run_id = reader_be64(question);
    c.request.epoch = (int32_t)reader_be32(question);
    c.request.number = reader_be64(question);
    c.request.data = reader_lslice(question);
    if (question->bad || op > SPLIT_OP_WRITE || side >= SIDES || c.request.data.len > SPLIT_CHUNK_BYTES)
        return ERR_MALFORMED;
    mutex_lock(&all->lock);
    buf_put_u8(out, (uint8_t)run(all, &c));
    mutex_unlock(&all->lock);
    buf_put_be64(out, c.result);
    buf_put_lslice(out, buf_slice(&c.reason));
    buf_fini(&c.reason);
    return 0;
}
