/* Sends the coordinator's requests, and ends an attempt when the topology invalidates it. */
#include <stdarg.h>
#include <stdio.h>

#include "base/backoff.h"
#include "server/redis_mode/private.h"
#include "server/status/node_query.h"

enum {
    DELAY_MIN_US = 200,
    DELAY_MAX_US = 20000,
    BLOCKED_US = 5000000,
    DRAIN_US = 30000000,
    SLOW_US = 5000000
};

static bool is_unfenced(const struct topo_node *n)
{
    return n != NULL && (n->state == TOPO_NODE_ACTIVE || n->state == TOPO_NODE_DRAINING);
}

static bool add_node(const struct topo_node *n, void *nodes)
{
    if (is_unfenced(n))
        buf_put_be32(nodes, n->id);
    return true;
}

void attempt_init(struct attempt *a, struct layout *l, const struct key_layout *stored)
{
    struct server *s = l->server;
    const struct topology *v = topology_pin(s->topology);

    *a = (struct attempt){
        .layout = l, .server = s, .stored = *stored, .count = partitions_shard_limit(s->partitions)};
    a->partitions = mem_calloc(a->count, sizeof(a->partitions[0]));
    for (uint32_t i = 0; i < a->count; i++) {
        const struct topo_partition *p = server_is_clustered(s) ? topo_partition_at(v, i) : NULL;

        a->partitions[i].leader = p == NULL ? topology_node_id(s->topology) : p->leader;
        a->partitions[i].epoch = p == NULL ? 0 : p->epoch;
    }
    if (server_is_clustered(s))
        topo_each_node(v, add_node, &a->nodes);
    else
        buf_put_be32(&a->nodes, topology_node_id(s->topology));
    topology_unpin(s->topology);
}

void attempt_fini(struct attempt *a)
{
    for (uint32_t i = 0; i < a->count; i++)
        buf_fini(&a->partitions[i].stream.unsent);
    mem_free(a->partitions);
    buf_fini(&a->nodes);
    buf_fini(&a->response.data);
}

bool attempt_fail(struct attempt *a, enum transfer_status status, const char *format, ...)
{
    va_list ap;

    a->status = status;
    va_start(ap, format);
    vsnprintf(a->reason, sizeof(a->reason), format, ap);
    va_end(ap);
    return false;
}

struct topo_replica_set attempt_replicas(const struct attempt *a, uint32_t partition, bool in_sync)
{
    const struct topo_partition *p = topo_partition_at(topology_pin(a->server->topology), partition);
    struct topo_replica_set set = {.count = 1, .nodes = {a->partitions[partition].leader}};

    if (server_is_clustered(a->server))
        set = in_sync ? topo_insync(p) : topo_replicas(p);
    topology_unpin(a->server->topology);
    return set;
}

static bool is_current(struct attempt *a, uint32_t partition)
{
    struct server *s = a->server;
    struct layout_state now = layout_state(s);
    const struct topo_partition *p = topo_partition_at(topology_pin(s->topology), partition);
    bool same_leader =
        !server_is_clustered(s) || (p->leader != 0 && p->epoch == a->partitions[partition].epoch);

    topology_unpin(s->topology);
    if (service_thread_is_stopping(&a->layout->thread) || now.stored.generation != a->stored.generation ||
        now.coordinator != topology_node_id(s->topology))
        return attempt_fail(a, TRANSFER_RESTART, "this node no longer coordinates the change");
    if (now.stored.phase != LAYOUT_CLEANING && now.wants_primary == now.stored.primary)
        return attempt_fail(a, TRANSFER_RESTART, "the change was cancelled");
    return same_leader || attempt_fail(a, TRANSFER_RESTART, "partition %u has lost its leader", partition);
}

const struct transfer_codes layout_codes = {{[TRANSFER_PENDING] = 1,
                                             [TRANSFER_BLOCKED] = 2,
                                             [TRANSFER_RESTART] = 3,
                                             [TRANSFER_REFUSED] = 4,
                                             [TRANSFER_MORE] = 1}};

enum transfer_status layout_send(struct server *s, uint32_t node, uint64_t generation,
                                 const struct layout_request *request, struct transfer_response *ret)
{
    struct buf question = {0};

    buf_put_u8(&question, API_QUERY_LAYOUT);
    buf_put_u8(&question, (uint8_t)request->op);
    buf_put_be64(&question, generation);
    buf_put_be32(&question, request->partition);
    buf_put_be64(&question, request->number);
    buf_put_lslice(&question, request->data);
    return transfer_send(s, node, &question, &layout_codes, ret);
}

/* Whether the request can still succeed. */
static bool may_repeat(struct attempt *a, uint32_t node, const struct layout_request *request)
{
    struct topo_replica_set isr = attempt_replicas(a, request->partition, true);
    bool unfenced = is_unfenced(topo_node_find(topology_pin(a->server->topology), node));

    topology_unpin(a->server->topology);
    if (server_is_clustered(a->server) &&
        (!unfenced || (request->op == OP_SYNC && !topo_set_has(&isr, node))))
        return attempt_fail(a, TRANSFER_RESTART, "node %u is unavailable", node);
    return true;
}

bool attempt_call(struct attempt *a, uint32_t node, struct layout_request request)
{
    struct backoff retry = {0};
    uint64_t began_us = clock_mono_us();
    uint64_t blocked_us =
        a->stored.phase != LAYOUT_STABLE && request.op == OP_INSPECT ? DRAIN_US : BLOCKED_US;

    while (is_current(a, request.partition) && may_repeat(a, node, &request)) {
        enum transfer_status status =
            layout_send(a->server, node, a->stored.generation, &request, &a->response);
        uint64_t waited_us = clock_mono_us() - began_us;
        const char *why;

        if (status == TRANSFER_DONE)
            return true;
        why = transfer_reason(&a->response);
        if (status == TRANSFER_BLOCKED && waited_us > blocked_us)
            status = TRANSFER_REFUSED;
        if (status == TRANSFER_RESTART || status == TRANSFER_REFUSED)
            return attempt_fail(a, status, "node %u: %s", node, why);
        if (waited_us > SLOW_US)
            DIAG_EVERY(DIAG_INFO, "the change of resp.mode waits", "node=%u partition=%u reason=\"%s\"", node,
                       request.partition, why);
        (void)service_thread_sleep(&a->layout->thread,
                                   clock_mono_us() + backoff_next_us(&retry, DELAY_MIN_US, DELAY_MAX_US));
        if (request.op == OP_FREEZE || a->stored.phase == LAYOUT_STABLE)
            (void)layout_adopt(a->layout);
    }
    return false;
}

bool attempt_call_leader(struct attempt *a, struct layout_request request)
{
    return attempt_call(a, a->partitions[request.partition].leader, request);
}
