/* Executes coordinator RPCs on the leader of their partition. See internode_rpc_transport.h. */
#include "protocols/kafka/coordinator/txn.h"

#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "cluster/topology/redis_stream_topic.h"
#include "cluster/topology/topic_segment_size.h"
#include "metrics/metrics.h"
#include "partition/standby.h"
#include "protocols/kafka/coordinator/offsets_topic.h"
#include "protocols/kafka/coordinator/share.h"
#include "stream/txn_offsets.h"

uint32_t rpc_partition(const struct kafka_front *f, const struct rpc_args *order)
{
    const struct txn_target *target = &order->target;

    if (order->kind == RPC_SHARE_ERASE)
        return target->index % partitions_count(f->options.partitions);
    if (order->kind == RPC_SHARE_READ || order->kind == RPC_SHARE_SET || order->kind == RPC_START_SEEN)
        return topo_topic_home_by_name(f->options.topology, target->name, target->index);
    if (order->kind != RPC_MARK)
        return placement_of_group(order->id, f->partition_count);
    if (target->topic_id == 0)
        return placement_of_group(target->name, f->partition_count);
    return topo_topic_home_by_name(f->options.topology, target->name, target->index);
}

static int16_t code_of(int err)
{
    switch (err) {
    case 0:
    case ERR_NOT_FOUND: /* the topic was deleted */
        return 0;
    case ERR_FENCED:
        return KAFKA_ERR_INVALID_PRODUCER_EPOCH;
    case ERR_LOCKED:
        return KAFKA_ERR_TRANSACTION_COORDINATOR_FENCED;
    case ERR_NOT_LEADER:
    case ERR_NO_LEASE:
        return KAFKA_ERR_NOT_LEADER_OR_FOLLOWER;
    default:
        return KAFKA_ERR_COORDINATOR_NOT_AVAILABLE;
    }
}

/* ---- in a topic partition ----------------------------------------------------------------- */

struct opening {
    struct bg_job job;
    struct stream_table *streams;
    struct stream_place place;
    char topic[];
};

static void opening_run(struct bg_job *job)
{
    struct opening *o = CONTAINER_OF(job, struct opening, job);
    struct stream *st;
    int err = stream_open(o->streams, &o->place, &st);

    if (err == 0)
        stream_unref(st);
    else if (err != ERR_BUSY && err != ERR_NOT_FOUND)
        DIAG_EVERY(DIAG_ERROR, "a topic partition cannot be opened for a transaction or a share group",
                   "topic=%s index=%u err=%s", o->topic, o->place.index, err_name(err));
    mem_free(o);
}

void rpc_open_stream(struct kafka_front *f, const struct topo_topic *t, uint32_t index)
{
    struct opening *o = mem_zalloc(sizeof(*o) + t->name.len + 1);

    memcpy(o->topic, t->name.data, t->name.len);
    o->streams = f->options.streams;
    o->place = kafka_stream_place(f, t->id, slice_str(o->topic), index, topo_topic_segment_bytes(t));
    o->job.run = opening_run;
    bg_submit(f->options.workers, BG_OPEN, &o->job);
}

static int write_marker(struct kafka_front *f, struct partition *p, const struct rpc_args *order, bool open,
                        struct log_commit *commit)
{
    const struct txn_target *target = &order->target;
    const struct topo_topic *t = topo_topic_find(topology_view(f->options.topology), target->name);
    enum partition_role role = partition_role(p);
    struct stream *st;
    int err;

    if (role < PARTITION_OPENING || !partitions_lease_ok(f->options.partitions))
        return ERR_NOT_LEADER;
    if (role != PARTITION_LEADER)
        return ERR_AGAIN;
    if (t == NULL || t->id != target->topic_id || target->index >= t->partitions)
        return ERR_NOT_FOUND;
    st = stream_find(f->options.streams, t->id, target->index);
    if (st == NULL) {
        if (open)
            rpc_open_stream(f, t, target->index);
        return ERR_AGAIN;
    }
    err = stream_end_txn(st, &order->marker, worker_wall_ms(commit->worker), commit);
    if (err == 0 && topo_topic_acks_synced(t))
        log_commit_add_synced(commit, stream_log(st), log_end(stream_log(st)));
    stream_unref(st);
    return err;
}

static int check_start(struct kafka_front *f, const struct rpc_args *order, bool open)
{
    const struct txn_target *target = &order->target;
    const struct topology *v = topology_view(f->options.topology);
    const struct topo_topic *t = topo_topic_find(v, target->name);
    struct stream *st;
    bool seen;

    if (t == NULL || t->id != target->topic_id) /* this node's view may be lagging */
        return target->topic_id >= v->next_id ? ERR_AGAIN : ERR_NOT_FOUND;
    st = stream_find(f->options.streams, t->id, target->index);
    if (st == NULL && open && target->index < t->partitions)
        rpc_open_stream(f, t, target->index);
    seen = st != NULL && stream_start(st) >= order->offset && log_request_start_synced(stream_log(st));
    stream_unref(st);
    return seen ? 0 : ERR_AGAIN;
}

/* ---- in a main log ------------------------------------------------------------------------ */

static int16_t verify_or_add(struct kafka_front *f, struct partition_guard *g, struct rpc_result *r)
{
    const struct rpc_args *order = &r->order;
    struct txn_producer by = {order->marker.producer_id, order->marker.producer_epoch};
    enum txn_error err;
    struct txn t;

    (void)kafka_txn_load(f, g, order->id, &t);
    if (order->kind == RPC_VERIFY) {
        err = txn_verify(&g->kv, &t, by, &order->target);
    } else if ((err = txn_begin(&g->kv, &t, by, true)) == TXN_OK) {
        txn_add(&g->kv, &t, &order->target);
        kafka_txn_watch(f, g, &t);
    }
    r->voucher = t.decided_ms;
    return kafka_txn_code(err);
}

static int16_t step(struct kafka_front *f, struct partition_guard *g, struct rpc_result *r)
{
    const struct stream_marker *m = &r->order.marker;
    struct txn t;

    if (r->order.kind == RPC_VERIFY || r->order.kind == RPC_ADD)
        return verify_or_add(f, g, r);
    if (r->order.kind == RPC_MARK) {
        kafka_offsets_topic_touch(f, r->order.target.name);
        txn_offsets_end(&g->kv, r->order.target.name, m->producer_id, m->decided_ms, m->commit);
        return 0;
    }
    if (partition_epoch(g->p) != m->coordinator_epoch) /* the decision may have been truncated */
        return KAFKA_ERR_NOT_LEADER_OR_FOLLOWER;
    if (r->order.kind != RPC_COMPLETE || !kafka_txn_load(f, g, r->order.id, &t) || !txn_is_decided(&t))
        return 0;
    txn_complete(&g->kv, &t, m->decided_ms);
    if (!txn_is_decided(&t))
        metrics_add(m->commit ? METRIC_TXN_COMMITTED : METRIC_TXN_ABORTED, 1);
    return 0;
}

void rpc_perform(struct kafka_front *f, struct rpc_result *r, bool open, struct log_commit *commit)
{
    struct partition *p = partitions_get(f->options.partitions, rpc_partition(f, &r->order));
    struct partition_guard g;
    int err;

    if (r->order.kind == RPC_MARK && r->order.target.topic_id != 0) {
        r->code = code_of(write_marker(f, p, &r->order, open, commit));
        return;
    }
    if (r->order.kind == RPC_START_SEEN) {
        r->code = code_of(check_start(f, &r->order, open));
        return;
    }
    err = r->order.kind == RPC_SHARE_READ ? partition_enter_for_read(p, PARTITION_NO_KEYS, NULL, &g)
                                          : partition_enter(p, PARTITION_NO_KEYS, NULL, &g);
    if (err == 0 && r->order.kind >= RPC_SHARE_ENROL) {
        if (r->order.kind >= RPC_GROUP_RESET)
            r->code = group_rpc_step(f, &g, &r->order);
        else
            r->code = share_rpc_step(f, &g, r, open);
        err = kafka_group_leave(f, &g, partition_index(p), NULL);
    } else if (err == 0) {
        r->code = step(f, &g, r);
        err = partition_leave(&g);
    }
    if (err != 0)
        r->code = err == ERR_NOT_LEADER ? code_of(err) : KAFKA_ERR_COORDINATOR_NOT_AVAILABLE;
    /* A lost completion is redone, and later operations wait for the same log. */
    else if (r->order.kind != RPC_COMPLETE && !rpc_is_retriable(r->code))
        log_commit_add_state(commit, g.main, partition_guard_end(&g));
}
