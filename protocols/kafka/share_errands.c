/* What the errands of share groups do where they belong. See share.h. */
#include "protocols/kafka/share.h"

#include "base/err.h"
#include "stream/share_state.h"

static int16_t enrol(struct kafka_front *f, struct partition_guard *g, const struct errand_order *order)
{
    uint64_t now_ms = worker_now_us(worker_current()) / 1000;

    if (!kafka_has_share_group(f, g, order->id, now_ms))
        return KAFKA_ERR_GROUP_ID_NOT_FOUND;
    share_topic_add(&g->kv, order->id, order->target.topic_id, order->target.name);
    return 0;
}

static int16_t measure(struct kafka_front *f, struct share_state *state, struct errand_result *r, bool open)
{
    const struct txn_target *target = &r->order.target;
    const struct topo_topic *t = topo_topic_find(topology_view(f->options.topology), target->name);
    struct stream *st;

    if (t == NULL || t->id != target->topic_id || target->index >= t->partitions)
        return KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION;
    st = stream_find(f->options.streams, t->id, target->index);
    if (st == NULL) {
        if (open)
            errand_open_stream(f, t, target->index);
        return KAFKA_ERR_COORDINATOR_NOT_AVAILABLE;
    }
    share_follow_log(state, stream_start(st), INT64_MAX);
    r->offset = state->start;
    r->lag = share_lag(state, stream_high_watermark(st));
    stream_unref(st);
    return 0;
}

int16_t share_errand_step(struct kafka_front *f, struct partition_guard *g, struct errand_result *r,
                          bool open)
{
    const struct errand_order *order = &r->order;
    struct share_key key = {order->id, order->target.name, order->target.topic_id, order->target.index};
    struct share_state state = {0};
    int16_t code = 0;
    int err;

    switch (order->kind) {
    case ERRAND_SHARE_ENROL:
        return enrol(f, g, order);
    case ERRAND_SHARE_ERASE:
        share_state_erase(&g->kv, key.group, key.topic_id);
        return 0;
    case ERRAND_SHARE_SET:
        share_state_init(&state, order->offset);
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
