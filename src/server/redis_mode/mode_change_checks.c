/* Reasons to refuse a mode change. Their texts have no changing numbers, because the topology stores them. */
#include "cluster/topology/redis_stream_topic.h"
#include "cluster/topology/slot_map.h"
#include "partition/outbox.h"
#include "protocols/resp/swapdb.h"
#include "server/cdc/capture.h"
#include "server/redis_mode/private.h"

/* ---- on each node ---- */

/* While clients write, only the intents from before the first check have to be delivered. */
static bool outbox_is_behind(struct server *s, const struct partition_guard *g, int64_t *since_ms)
{
    int64_t oldest_ms = outbox_oldest_ms(g);

    if (*since_ms == 0)
        *since_ms = g->fx.now_ms;
    if (oldest_ms <= *since_ms || (oldest_ms != INT64_MAX && partitions_keys_frozen(s->partitions)))
        return true;
    *since_ms = 0;
    return false;
}

static bool would_hide_database(struct server *s, const struct partition_guard *g, bool to_primary,
                                struct buf *why)
{
    uint32_t sharded =
        MAX_OF((uint32_t)CONFIG_GET(s->config, resp_cluster_databases), databases_with_settings(s->resp));
    uint32_t end = to_primary ? sharded : KV_DATABASES;

    for (uint32_t i = to_primary ? databases_configured(s->resp) : sharded; i < end; i++) {
        if (kv_db_size(g->kv.kv, database_of(s->resp, i)) == 0)
            continue;
        buf_printf(why, "database %u has keys that %s mode would hide; ", i, mode_name(to_primary));
        if (i >= KV_DATABASES_BASE)
            buf_put_str(why, "move them to a lower database with SWAPDB or MOVE");
        else
            buf_printf(why, "raise %s or empty it", to_primary ? "resp.databases" : "resp.cluster_databases");
        return true;
    }
    return false;
}

enum transfer_status preconditions_inspect(struct server *s, struct partition_guard *g, bool to_primary,
                                           int64_t *outbox_since_ms, struct transfer_response *ret)
{
    if (server_is_clustered(s) && would_hide_database(s, g, to_primary, &ret->data))
        return TRANSFER_REFUSED;
    if (!partition_quorum_ok(g->p)) {
        buf_put_str(&ret->data, "too few replicas are in sync");
        return TRANSFER_PENDING;
    }
    if (is_source(partition_index(g->p), to_primary) && outbox_is_behind(s, g, outbox_since_ms)) {
        buf_put_str(&ret->data, "the outbox has undelivered messages; see gomsgctl outbox list");
        return TRANSFER_BLOCKED;
    }
    ret->number = partition_key_bytes(g->p);
    buf_put_be64(&ret->data, captures_snapshot_state(s, g));
    return TRANSFER_DONE;
}

/* ---- on the coordinator ---- */

static bool check_topic(const struct topo_topic *t, void *attempt)
{
    return !topo_is_redis_stream(t) ||
           attempt_fail(
               attempt, TRANSFER_REFUSED,
               "topic %.*s backs a Redis stream and cannot move to another partition; delete it first",
               (int)t->name.len, (const char *)t->name.data);
}

/* In primary mode, splits wait for cluster mode. */
static bool check_splits(struct attempt *a)
{
    bool pending = topo_current_split(topology_pin(a->server->topology)) != NULL;

    topology_unpin(a->server->topology);
    if (pending && !a->stored.primary)
        return attempt_fail(a, TRANSFER_BLOCKED, "partitions are being split; see gomsgctl partition splits");
    return a->count == partitions_shard_limit(a->server->partitions) ||
           attempt_fail(a, TRANSFER_RESTART, "a partition was split");
}

bool preconditions_check_data(struct attempt *a)
{
    uint64_t first_state = 0;

    topo_each_topic(topology_pin(a->server->topology), check_topic, a);
    topology_unpin(a->server->topology);
    if (a->status != TRANSFER_DONE || !check_splits(a))
        return false;
    for (uint32_t i = 0; i < a->count; i++) {
        uint64_t state;

        if (!partition_has_slots(partitions_get(a->server->partitions, i)))
            continue;
        if (!attempt_call_leader(
                a, (struct layout_request){.op = OP_INSPECT, .partition = i, .number = !a->stored.primary}))
            return false;
        a->partitions[i].key_bytes = a->response.number;
        state = number_in(buf_slice(&a->response.data));
        first_state = i == 0 ? state : first_state;
        if (state == CAPTURE_SNAPSHOT_RUNNING || state != first_state)
            return attempt_fail(a, TRANSFER_BLOCKED,
                                "the initial snapshot of a capture is running; see gomsgctl cdc list");
    }
    return true;
}

/* Assumes that keys spread evenly. Leaders check again as they write. */
static bool check_node(struct attempt *a, uint32_t node, uint64_t total)
{
    bool to_primary = !a->stored.primary, coordinates = node == a->partitions[PRIMARY_PARTITION].leader;
    uint64_t incoming = 0, image = 0;
    uint8_t data[8];

    for (uint32_t i = 0; i < a->count; i++) {
        struct topo_replica_set replicas = attempt_replicas(a, i, false);
        const struct attempt_partition *p = &a->partitions[i];

        if (!partition_has_slots(partitions_get(a->server->partitions, i)))
            continue;
        if (!is_source(i, to_primary) && topo_set_has(&replicas, node))
            incoming +=
                to_primary ? total - p->key_bytes : total / partitions_shard_count(a->server->partitions);
        if (is_source(i, to_primary) && (coordinates || p->leader == node))
            image = MAX_OF(image, p->key_bytes);
    }
    be64_put(data, image);
    return incoming + image == 0 ||
           attempt_call(a, node,
                        (struct layout_request){
                            .op = OP_HAS_ROOM, .number = incoming, .data = slice_of(data, sizeof(data))});
}

bool preconditions_check_room(struct attempt *a)
{
    uint64_t total = 0, maxmemory = (uint64_t)CONFIG_GET(a->server->config, kv_maxmemory);

    for (uint32_t i = 0; i < a->count; i++)
        total += a->partitions[i].key_bytes;
    if (!a->stored.primary && maxmemory != 0 && total > maxmemory)
        return attempt_fail(
            a, TRANSFER_REFUSED,
            "the keys of all nodes together exceed kv.maxmemory, which would apply to one primary");
    for (struct reader r = reader_of(buf_slice(&a->nodes)); reader_left(&r) != 0;)
        if (!check_node(a, reader_be32(&r), total))
            return false;
    return true;
}
