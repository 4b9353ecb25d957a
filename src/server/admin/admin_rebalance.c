/* GOMSG cluster decommission, replace, forget, rebalance, cancel-moves and throttle-moves. Each only records
 * the request in the topology (topology/reassignment_settings.h); the controller executes it. */
#include "base/err.h"
#include "base/mem.h"
#include "cluster/topology/cluster_link.h"
#include "cluster/topology/compare_and_set.h"
#include "cluster/topology/placement.h"
#include "cluster/topology/reassignment_settings.h"
#include "cluster/topology/partition.h"
#include "cluster/topology/reassignment.h"
#include "cluster/topology/topic_move.h"
#include "server/admin/admin.h"

/* Proposes and frees the command. Deleting something that is already gone succeeds. */
static int propose(struct server *s, struct buf *command)
{
    struct topology_proposal p = {.command = *command};
    int err = topology_propose_wait(s->topology, &p);

    buf_fini(&p.command);
    *command = (struct buf){0};
    return err == ERR_NOT_FOUND ? 0 : err;
}

static bool succeeded(int err, struct buf *why)
{
    if (err != 0)
        buf_put_str(why, topology_answer_text(err));
    return err == 0;
}

static bool node_arg(const struct topology *v, struct slice arg, const struct topo_node **ret,
                     struct buf *why)
{
    int64_t id;

    if (!slice_to_i64(arg, &id) || id < 1 || id > UINT32_MAX) {
        buf_put_str(why, "a node id is a number from 1; gomsgctl node list lists them");
        return false;
    }
    *ret = topo_node_find(v, (uint32_t)id);
    if (*ret == NULL)
        buf_printf(why, "there is no node %lld", (long long)id);
    return *ret != NULL;
}

/* ---- removing nodes ---- */

static void note_retirement(uint32_t node, void *sought)
{
    if (*(uint32_t *)sought == node)
        *(uint32_t *)sought = 0;
}

int admin_end_retirement(struct server *s, uint32_t node)
{
    uint32_t sought = node;
    struct buf command = {0};

    topo_each_retirement(topology_pin(s->topology), note_retirement, &sought);
    topology_unpin(s->topology);
    if (sought != 0)
        return 0;
    topo_cmd_retire_end(&command, node);
    return propose(s, &command);
}

static bool stays(const struct topo_node *n)
{
    return n != NULL && n->state != TOPO_NODE_JOINING && !topo_node_leaves(n);
}

/* Counts other nodes that are marked for retirement but not yet draining. */
struct retiring {
    const struct topology *v;
    uint32_t of;
    unsigned count;
};

static void count_retiring(uint32_t node, void *arg)
{
    struct retiring *r = arg;

    r->count += node != r->of && stays(topo_node_find(r->v, node));
}

static bool may_retire(const struct topology *v, const struct topo_node *n, struct buf *why)
{
    unsigned factor = topo_effective_factor(v, v->replication_factor);
    unsigned staying = topo_effective_factor(v, UINT32_MAX), own = topo_highest_own_factor(v);
    struct retiring retiring = {.v = v, .of = n->id};

    topo_each_retirement(v, count_retiring, &retiring);
    if (stays(n) && own > factor && staying <= own + retiring.count) {
        buf_printf(why,
                   "without node %u too few are left for a topic with %u replicas; start another node first, "
                   "or reassign the topic",
                   n->id, own);
        return false;
    }
    if (!stays(n) || staying > factor + retiring.count)
        return true;
    buf_printf(
        why, "without node %u too few are left for %u replicas of each partition; start another node first%s",
        n->id, factor, factor > 1 ? ", or lower cluster.replication_factor" : "");
    return false;
}

static bool may_replace(const struct topo_node *n, const struct topo_node *successor, struct buf *why)
{
    if (successor == n)
        buf_put_str(why, "a node cannot replace itself; started with an empty directory it gets a new id");
    else if (successor->state != TOPO_NODE_ACTIVE)
        buf_printf(why, "node %u is not active; gomsgctl node list shows its state", successor->id);
    else
        return true;
    return false;
}

/* Rechecks once the node's setting is in the topology, so the later of two concurrent requests sees the
 * other. */
static bool may_still_retire(struct server *s, uint32_t node, struct buf *why)
{
    const struct topology *v = topology_pin(s->topology);
    const struct topo_node *n = topo_node_find(v, node);
    bool may = n == NULL || may_retire(v, n, why);

    topology_unpin(s->topology);
    return may;
}

/* NODE [SUCCESSOR] */
static json_t *retire(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    const struct topology *v = topology_pin(s->topology);
    const struct topo_node *n = NULL, *next = NULL;
    bool may = node_arg(v, argv[0], &n, why) &&
               (argc == 1 || (node_arg(v, argv[1], &next, why) && may_replace(n, next, why))) &&
               may_retire(v, n, why);
    uint32_t node = may ? n->id : 0, successor = may && next != NULL ? next->id : 0;
    struct buf command = {0};
    int err;

    topology_unpin(s->topology);
    if (!may)
        return NULL;
    /* Record the successor first, then start the drain. The setting alone has no effect. */
    topo_cmd_retire(&command, node, successor);
    if (!succeeded(propose(s, &command), why))
        return NULL;
    if (!may_still_retire(s, node, why)) {
        (void)admin_end_retirement(s, node);
        return NULL;
    }
    topo_cmd_node_drain(&command, node, TOPO_DRAIN_REPLICAS);
    err = propose(s, &command);
    if (err == ERR_IN_USE) {
        (void)admin_end_retirement(s, node);
        buf_printf(why, "no node but %u is active: no other node can take over", node);
        return NULL;
    }
    return succeeded(err, why) ? admin_cluster_moves(s, 0, NULL, why) : NULL;
}

json_t *admin_cluster_decommission(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    return retire(s, argc, argv, why);
}

json_t *admin_cluster_replace(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    return retire(s, argc, argv, why);
}

static const char *recovery_hint(const struct topology *v, const struct topo_partition *p)
{
    if (v->link_role > LINK_DEMOTED)
        return "retry after cluster.replace_after, when the standby copies it again; if the source is lost, "
               "gomsgctl link promote NAME shows what a promotion loses";
    if (p->use == TOPO_USE_FREE)
        return "retry when it has been down for cluster.replace_after";
    return p->factor == 1 ? "delete the topics whose only replica it has, or see gomsgctl why writes"
                          : "see gomsgctl why writes";
}

/* Returns true, with a reason, if the node cannot be forgotten. */
static bool is_still_needed(const struct topology *v, const struct topo_node *n, struct buf *why)
{
    if (topo_node_alive(n)) {
        buf_printf(why, "node %u is running; gomsgctl cluster decommission %u removes it", n->id, n->id);
        return true;
    }
    for (uint32_t i = 0; topo_partition_at(v, i) != NULL; i++) {
        if (topo_partition_at(v, i)->leader == 0 && topo_is_replica(topo_partition_at(v, i), n->id)) {
            buf_printf(
                why,
                "partition %u has no leader, and node %u may have its newest copy; start that node, or "
                "%s",
                i, n->id, recovery_hint(v, topo_partition_at(v, i)));
            return true;
        }
    }
    return false;
}

json_t *admin_cluster_forget(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    const struct topology *v = topology_pin(s->topology);
    const struct topo_node *n;
    bool may = node_arg(v, argv[0], &n, why) && !is_still_needed(v, n, why);

    topology_unpin(s->topology);
    return may ? s->ops->cluster_remove(s, argc, argv, why) : NULL;
}

/* ---- balance and throttle ---- */

json_t *admin_cluster_rebalance(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    struct buf command = {0};

    topo_cmd_hold_release(&command);
    return succeeded(propose(s, &command), why) ? admin_cluster_moves(s, argc, argv, why) : NULL;
}

json_t *admin_cluster_throttle_moves(struct server *s, unsigned argc, const struct slice *argv,
                                     struct buf *why)
{
    struct buf command = {0};
    int64_t rate;

    if (!admin_rate_arg(argv[0], &rate, why))
        return NULL;
    topo_cmd_throttle(&command, (uint64_t)rate);
    return succeeded(propose(s, &command), why) ? admin_cluster_moves(s, argc, argv, why) : NULL;
}

/* ---- cancelling ---- */

/* Reverts a running reassignment to its original replicas, as when a Kafka client cancels it. */
static int cancel_reassignment(struct server *s, uint32_t partition)
{
    const struct topology *v = topology_pin(s->topology);
    const struct topo_partition *p = topo_partition_at(v, partition);
    struct buf command = {0};
    struct topo_reassignment target;
    bool moving =
        p != NULL &&
        topo_reassignment_get(v, partition, topo_effective_factor(v, v->replication_factor), &target) &&
        !topo_reassignment_is_met(&target, p);

    topology_unpin(s->topology);
    if (!moving)
        return 0;
    target.replicas = target.origin;
    topo_cmd_reassignment(&command, partition, &target);
    return propose(s, &command);
}

static int withdraw_topic_moves(struct server *s)
{
    const struct topology *v = topology_pin(s->topology);
    struct buf command = {0};

    if (topo_has_topic_moves(v) && !topo_is_standby(v))
        topo_cmd_topic_move(&command, &(struct topic_move_step){.op = MOVE_WITHDRAW});
    topology_unpin(s->topology);
    return command.len == 0 ? 0 : propose(s, &command);
}

static bool add_leaving(const struct topo_node *n, void *ids)
{
    if (topo_node_leaves(n))
        buf_put_be32(ids, n->id);
    return true;
}

/* Stops draining replicas from nodes. Maintenance drains remain in effect. */
static int cancel_all(struct server *s)
{
    struct buf ids = {0}, command = {0};
    int err = withdraw_topic_moves(s);

    topo_each_node(topology_pin(s->topology), add_leaving, &ids);
    topology_unpin(s->topology);
    for (size_t at = 0; at < ids.len && err == 0; at += 4) {
        err = admin_end_retirement(s, be32_get(ids.data + at));
        if (err != 0)
            break;
        topo_cmd_node_drain(&command, be32_get(ids.data + at), TOPO_DRAIN_NONE);
        err = propose(s, &command);
    }
    buf_fini(&ids);
    for (uint32_t i = 0; i < partitions_count(s->partitions) && err == 0; i++)
        err = cancel_reassignment(s, i);
    return err;
}

/* Parses a partition number, and checks that its move can be cancelled individually. */
static bool cancel_arg(const struct topology *v, struct slice arg, uint32_t *ret, struct buf *why)
{
    const struct topo_partition *p = NULL;
    int64_t index;

    if (slice_to_i64(arg, &index) && index >= 0 && index < v->total_partitions)
        p = topo_partition_at(v, (uint32_t)index);
    if (p == NULL) {
        buf_printf(why, "a partition is a number from 0 to %u", v->total_partitions - 1);
        return false;
    }
    for (unsigned i = 0; i < p->replica_count; i++) {
        if (topo_node_leaves(topo_node_find(v, p->members[i]))) {
            buf_printf(why,
                       "partition %u is being drained from node %u with all others; gomsgctl cluster undrain "
                       "%u stops that",
                       p->index, p->members[i], p->members[i]);
            return false;
        }
    }
    *ret = p->index;
    return true;
}

json_t *admin_cluster_cancel_moves(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    uint32_t partition = TOPO_HOLD_ALL;
    struct buf command = {0};
    const struct topology *v;
    int err = ERR_MISMATCH;
    bool may;

    for (unsigned i = 0; i < TOPO_GUARD_TRIES && err == ERR_MISMATCH; i++) {
        v = topology_pin(s->topology);
        may = argc == 0 || cancel_arg(v, argv[0], &partition, why);
        if (may)
            topo_cmd_hold(&command, v, partition);
        topology_unpin(s->topology);
        if (!may)
            return NULL;
        err = propose(s, &command);
    }
    if (err == 0)
        err = argc == 0 ? cancel_all(s) : cancel_reassignment(s, partition);
    return succeeded(err, why) ? admin_cluster_moves(s, 0, NULL, why) : NULL;
}
