/* Executes share group RPCs on the receiving node. See share.h. */
#include "partition/pause.h"
#include "protocols/kafka/coordinator/share.h"

#include "base/err.h"
#include "stream/group_consumer_heartbeat.h"
#include "stream/share_state.h"

/* A truncated log may have grown again. Records after the end of the state's epoch are then different ones,
 * which the group has never seen (as in KIP-320). */
void share_follow_stream(struct share_state *state, struct stream *st)
{
    struct log *l = stream_log(st);
    int32_t known;
    int64_t end;

    if (log_epoch_end(l, state->epoch, &known, &end) != 0)
        end = log_end(l);
    share_clamp_to_log(state, stream_start(st), end);
    state->epoch = log_epoch_at(l, INT64_MAX);
}

static int16_t enrol(struct kafka_front *f, struct partition_guard *g, const struct rpc_args *order)
{
    uint64_t now_ms = worker_now_us(worker_current()) / 1000;
    const struct group *group = kafka_group_at(f, g, order->id, now_ms);

    if (!group_is_share(group))
        return KAFKA_ERR_GROUP_ID_NOT_FOUND;
    if (now_ms < group->consumers->busy_until_ms) /* state created after an erase would outlive its group */
        return KAFKA_ERR_COORDINATOR_LOAD_IN_PROGRESS;
    share_topic_add(&g->kv, order->id, order->target.topic_id, order->target.name);
    return 0;
}

/* Reconciles the state with its log first. */
static int16_t measure(struct kafka_front *f, struct share_state *state, struct rpc_result *r, bool open)
{
    const struct txn_target *target = &r->order.target;
    const struct topology *v = topology_view(f->options.topology);
    const struct topo_topic *t = topo_topic_find(v, target->name);
    struct stream *st;

    if (target->topic_id >= v->next_id) /* this node's view is lagging */
        return KAFKA_ERR_COORDINATOR_NOT_AVAILABLE;
    if (t == NULL || t->id != target->topic_id || target->index >= t->partitions)
        return KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION;
    st = stream_find(f->options.streams, t->id, target->index);
    if (st == NULL) {
        if (open)
            rpc_open_stream(f, t, target->index);
        return KAFKA_ERR_COORDINATOR_NOT_AVAILABLE;
    }
    share_follow_stream(state, st);
    r->offset = state->start;
    r->lag = share_lag(state, stream_high_watermark(st));
    stream_unref(st);
    return 0;
}

int16_t share_rpc_step(struct kafka_front *f, struct partition_guard *g, struct rpc_result *r, bool open)
{
    const struct rpc_args *order = &r->order;
    struct share_key key = {order->id, order->target.name, order->target.topic_id, order->target.index};
    struct share_state state = {0};
    int16_t code = 0;
    int err;

    /* An erasure names a partition. The client must repeat it, so that it reaches the state's new one. */
    if (order->kind != RPC_SHARE_ENROL &&
        (!partition_allows(g->p, KEYS_SHARE_STATE) || rpc_partition(f, order) != partition_index(g->p)))
        return order->kind == RPC_SHARE_ERASE ? KAFKA_ERR_REQUEST_TIMED_OUT
                                              : KAFKA_ERR_COORDINATOR_NOT_AVAILABLE;
    switch (order->kind) {
    case RPC_SHARE_ENROL:
        return enrol(f, g, order);
    case RPC_SHARE_ERASE:
        share_state_erase(&g->kv, key.group, key.topic_id);
        f->parts[partition_index(g->p)].share_erasures++;
        return 0;
    case RPC_SHARE_SET:
        share_state_init(&state, order->offset);
        code = measure(f, &state, r, open);
        if (code == 0)
            share_state_save(&g->kv, &key, &state);
        break;
    default:
        r->offset = r->lag = -1;
        err = share_state_load(&g->kv, &key, &state);
        if (err == 0)
            code = measure(f, &state, r, open);
        else if (err != ERR_NOT_FOUND)
            code = KAFKA_ERR_KAFKA_STORAGE_ERROR;
    }
    share_state_fini(&state);
    return code;
}
