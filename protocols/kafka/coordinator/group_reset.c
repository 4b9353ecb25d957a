/* Resets a group's offsets or deletes the group for an administrator (group_offsets_report.h). RPCs find the
 * coordinator and wait for the commit. All offsets of a consumer group change atomically, so a joining member
 * sees either the old or the new ones.
 *
 * A share group's state is stored by the leaders of its topic partitions. As in share_offsets.c, joins are
 * blocked first (group_block_joins), then the leaders are updated, then joins are unblocked. */
#include <semaphore.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/err.h"
#include "protocols/kafka/coordinator/group_offsets_report.h"
#include "protocols/kafka/coordinator/offsets_topic.h"
#include "protocols/kafka/coordinator/share.h"
#include "stream/group_consumer_heartbeat.h"
#include "stream/txn_offsets.h"

/* False: the list has ended. */
static bool next_offset(struct reader *r, struct rpc_args *ret)
{
    ret->target.topic_id = reader_uvarint(r);
    ret->target.name = reader_lslice(r);
    ret->target.index = (uint32_t)reader_uvarint(r);
    ret->offset = (int64_t)reader_uvarint(r);
    return !r->bad;
}

/* ---- at the coordinator ---- */

static void store_offsets(struct kv_ctx *kv, struct slice id, bool share, struct slice offsets)
{
    struct reader r = reader_of(offsets);
    struct rpc_args o;

    while (next_offset(&r, &o)) {
        struct group_offset at = {o.target.topic_id, o.offset, -1, kv->fx->now_ms, SLICE_LIT("")};

        if (share) {
            share_topic_add(kv, id, o.target.topic_id, o.target.name);
        } else {
            group_offset_put(kv, id, o.target.name, o.target.index, &at);
            txn_offsets_invalidate(kv, id, o.target.name, o.target.index);
        }
    }
}

int16_t group_rpc_step(struct kafka_front *f, struct partition_guard *g, const struct rpc_args *order)
{
    struct groups *groups = &f->parts[partition_index(g->p)].groups;
    uint64_t now_ms = clock_mono_us() / 1000;
    struct group *group = kafka_group_at(f, g, order->id, now_ms);
    bool share = order->offset != 0;

    if (!partition_quorum_ok(g->p))
        return KAFKA_ERR_COORDINATOR_NOT_AVAILABLE;
    if (group == NULL && order->kind == RPC_GROUP_RESET && !share) {
        group = group_add(groups, order->id);
        group->changed = true;
    }
    if (group == NULL || group_is_share(group) != share)
        return KAFKA_ERR_GROUP_ID_NOT_FOUND;
    group_tick(groups, group, now_ms);
    if (group->state != GROUP_EMPTY)
        return KAFKA_ERR_NON_EMPTY_GROUP;
    kafka_offsets_topic_touch(f, order->id);
    if (order->kind == RPC_GROUP_DELETE) {
        share_topic_remove(&g->kv, order->id, 0);
        group_remove(groups, group);
        group_erase(&g->kv, order->id);
        txn_offsets_invalidate_all(&g->kv, order->id);
        return 0;
    }
    store_offsets(&g->kv, order->id, share, order->target.name);
    if (share && order->kind == RPC_GROUP_RESET)
        group_block_joins(group, now_ms, g->fx.now_ms);
    else if (share)
        group_unblock_joins(group);
    group_save(&g->kv, group, g->fx.now_ms);
    return 0;
}

/* ---- on the node that received the request ---- */

struct round {
    struct kafka_rpcs rpcs;
    struct kafka_front *front;
    struct buf orders; /* struct rpc_args */
    int16_t code;      /* the first that is not 0 */
    sem_t over;
};

static void round_ended(struct kafka_rpcs *all)
{
    struct round *r = CONTAINER_OF(all, struct round, rpcs);

    for (unsigned i = 0; i < all->count && r->code == 0; i++)
        r->code = all->results[i]->code;
    kafka_rpcs_fini(all);
    sem_post(&r->over);
}

static void begin_round(struct worker *w, void *arg)
{
    struct round *r = arg;
    const struct rpc_args *orders = (const void *)r->orders.data;

    kafka_rpcs_init(&r->rpcs, r->front, w, round_ended);
    for (size_t i = 0; i < r->orders.len / sizeof(*orders); i++)
        kafka_rpcs_add(&r->rpcs, &orders[i]);
    if (kafka_rpcs_start(&r->rpcs))
        round_ended(&r->rpcs);
}

/* Frees `orders`. */
static int run_round(struct kafka_front *f, struct buf *orders)
{
    struct round r = {.front = f, .orders = *orders};

    CHECK(sem_init(&r.over, 0, 0) == 0);
    worker_run(workers_get(f->options.workers, 0), begin_round, &r);
    while (sem_wait(&r.over) < 0)
        continue;
    sem_destroy(&r.over);
    buf_fini(orders);
    if (r.code == KAFKA_ERR_NON_EMPTY_GROUP)
        return ERR_BUSY;
    return r.code == 0 ? 0 : r.code == KAFKA_ERR_GROUP_ID_NOT_FOUND ? ERR_NOT_FOUND : ERR_AGAIN;
}

static int call_coordinator(struct kafka_front *f, enum rpc_kind kind, struct slice id, bool share,
                            struct slice offsets)
{
    struct rpc_args order = {.kind = kind, .id = id, .target.name = offsets, .offset = share};
    struct buf orders = {0};

    buf_put(&orders, &order, sizeof(order));
    return run_round(f, &orders);
}

int kafka_group_reset(struct kafka_front *f, struct slice id, bool share, struct slice offsets)
{
    struct rpc_args order = {.kind = RPC_SHARE_SET, .id = id};
    struct reader r = reader_of(offsets);
    struct buf orders = {0};
    int err = call_coordinator(f, RPC_GROUP_RESET, id, share, offsets);

    if (err != 0 || !share)
        return err;
    while (next_offset(&r, &order))
        buf_put(&orders, &order, sizeof(order));
    err = run_round(f, &orders);
    if (err == 0) /* otherwise RPCs may be in flight; the join block times out */
        (void)call_coordinator(f, RPC_GROUP_UNBAR, id, true, SLICE_NONE);
    return err;
}

static int erase_share_state(struct kafka_front *f, struct slice id)
{
    struct rpc_args order = {.kind = RPC_SHARE_ERASE, .id = id};
    struct buf orders = {0};
    int err = call_coordinator(f, RPC_GROUP_RESET, id, true, SLICE_NONE);

    if (err != 0)
        return err;
    for (; order.target.index < partitions_count(f->options.partitions); order.target.index++)
        buf_put(&orders, &order, sizeof(order));
    return run_round(f, &orders);
}

int kafka_group_delete(struct kafka_front *f, struct slice id, bool share)
{
    int err = share ? erase_share_state(f, id) : 0;

    return err != 0 ? err : call_coordinator(f, RPC_GROUP_DELETE, id, share, SLICE_NONE);
}
