/* Executes the requests of a split (private.h), one at a time. Any thread that may block. */
#include "server/split/private.h"

struct call {
    struct transfer_call transfer;
    struct split_request request;
    struct split_session *session;
    enum split_phase phase;
};

static enum transfer_status run_locked(struct transfer_call *t)
{
    struct call *c = CONTAINER_OF(t, struct call, transfer);
    const struct split_request *q = &c->request;
    bool receives_keys = q->side == TARGET && c->phase == SPLIT_COPYING;
    int err;

    if (partition_epoch(t->partition) != q->epoch)
        return transfer_explain(&t->response, TRANSFER_PENDING, "a leader does not serve");
    if (q->op == SPLIT_OP_OPEN && c->session->run_id != q->run_id) {
        c->session->run_id = q->run_id;
        transfer_open(t);
        t->session->err = receives_keys ? partition_delete_all_keys(&t->guard) : 0;
    }
    err = c->session->run_id == q->run_id ? transfer_check(t) : ERR_NOT_LEADER;
    if (err != 0 || q->op == SPLIT_OP_OPEN)
        return transfer_status_of(err, &t->response);
    if (q->op == SPLIT_OP_COMMIT)
        return transfer_await_commit(t, (int64_t)q->number);
    if (q->op == SPLIT_OP_PURGE && c->phase == SPLIT_CLEANING)
        return transfer_purge(t, partition_purge_foreign_step);
    if (q->op != SPLIT_OP_PURGE && receives_keys)
        return transfer_write(t, (struct transfer_chunk){q->number, q->data, q->op == SPLIT_OP_WRITE});
    return transfer_status_of(ERR_OUT_OF_ORDER, &t->response);
}

static enum transfer_status run(struct splits *all, struct call *c) REQUIRES(all->lock)
{
    const struct split_request *q = &c->request;
    struct split_state state = split_state(all->server);
    struct transfer_call *t = &c->transfer;

    if (q->op == SPLIT_OP_PROGRESS) {
        t->response.number = all->copied_percent;
        return transfer_explain(&t->response, TRANSFER_DONE, all->reason);
    }
    if (q->op == SPLIT_OP_HAS_ROOM)
        return transfer_has_room(t->server, q->number, 0, &t->response.data) ? TRANSFER_DONE
                                                                             : TRANSFER_REFUSED;
    if (!state.pending || state.attempt != q->attempt)
        return transfer_explain(&t->response, TRANSFER_PENDING, "a node has not applied the latest topology");
    c->phase = state.phase;
    c->session = &all->sessions[q->side];
    t->session = &c->session->transfer;
    t->partition = partitions_get(t->server->partitions, state.of[q->side].index);
    if (partition_state(t->partition) != PARTITION_OPEN)
        return transfer_explain(&t->response, TRANSFER_PENDING,
                                "a partition is not open; see gomsgctl replica list");
    if (q->op == SPLIT_OP_APPLY)
        return transfer_await_applied(t, (int64_t)q->number);
    if (q->op == SPLIT_OP_FSYNC)
        return transfer_await_fsync(t, (int64_t)q->number);
    return transfer_on_leader(t, true, run_locked);
}

int splits_respond(struct server *s, struct reader *question, struct buf *out)
{
    struct splits *all = s->splits;
    unsigned op = reader_u8(question), side = reader_u8(question);
    struct call c = {.transfer.server = s,
                     .request = {.op = (enum split_op)op, .side = (enum split_side)side}};

    c.request.attempt = reader_be64(question);
    c.request.run_id = reader_be64(question);
    c.request.epoch = (int32_t)reader_be32(question);
    c.request.number = reader_be64(question);
    c.request.data = reader_lslice(question);
    if (question->bad || op > SPLIT_OP_WRITE || side >= SIDES || c.request.data.len > TRANSFER_CHUNK_BYTES)
        return ERR_MALFORMED;
    mutex_lock(&all->lock);
    transfer_respond(out, &split_codes, run(all, &c), &c.transfer.response);
    mutex_unlock(&all->lock);
    return 0;
}
