/* GOMSG cluster recover: lets a surviving node take over after a majority of the nodes is permanently lost.
 * Without --accept-loss it only reports what would be lost. Runs on the admin thread. */
#include <stdio.h>
#include <string.h>

#include "base/backoff.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/thread.h"
#include "cluster/bus/bus.h"
#include "cluster/member/member.h"
#include "cluster/topology/commands.h"
#include "cluster/topology/partition.h"
#include "cluster/topology/placement.h"
#include "server/admin/admin.h"

enum { POLL_MS = 100, TIMEOUT_MS = 20000 };

static json_t *result_json(const struct server *s, const struct topology_take_over *t)
{
    json_t *lost = json_array(), *answer;

    for (unsigned i = 0; i < t->lost_count; i++)
        json_array_append_new(lost, json_integer(t->lost[i]));
    answer = json_pack("{s:i, s:i, s:i, s:I, s:i, s:i, s:i}", "node", (int)topology_node_id(s->topology),
                       "voters", (int)t->voters, "voters_left", (int)t->voters_left, "log_end",
                       (json_int_t)t->last_index, "partitions_whole", (int)t->whole, "partitions_behind",
                       (int)t->behind, "partitions_gone", (int)t->gone);
    json_object_set_new(answer, "lost_nodes", lost);
    return answer;
}

static bool wait_until_leading(const struct server *s, uint64_t until_us)
{
    while (!topology_is_leading(s->topology) || topology_node_epoch(s->topology) == 0 ||
           !partitions_lease_ok(s->partitions)) {
        if (clock_mono_us() > until_us)
            return false;
        thread_sleep_ms(POLL_MS);
    }
    return true;
}

/* Whether the node has a partition whose replicas are all lost, and all other partitions have recovered. */
static bool must_stay(struct server *s, const struct topology_take_over *t, uint32_t node)
{
    const struct topology *v = topology_pin(s->topology);
    bool has_last_replica = false, settled = true;
    const struct topo_partition *p;

    for (uint32_t i = 0; (p = topo_partition_at(v, i)) != NULL; i++) {
        struct topo_replica_set survivors = topo_replicas(p);

        for (unsigned k = 0; k < t->lost_count; k++)
            topo_set_remove(&survivors, t->lost[k]);
        if (survivors.count == 0 && p->use != TOPO_USE_FREE)
            has_last_replica |= topo_is_replica(p, node);
        settled &=
            survivors.count == 0 ? p->leader == 0 : topo_set_has(&survivors, p->leader) && !p->needs_tail;
    }
    topology_unpin(s->topology);
    return has_last_replica && settled;
}

/* Retries, because removal fails while the controller considers the node active, and while the node holds a
 * partition's last replica. */
static bool remove_node(struct server *s, const struct topology_take_over *t, uint32_t node,
                        uint64_t until_us)
{
    struct backoff retry = {.deadline_us = until_us};
    uint32_t recovered, left;
    int err;

    do {
        struct topology_proposal p = {0};

        /* A lost node's partitions can be recovered once it is fenced; it can be removed once others hold
         * them. */
        (void)member_recover(s->member, UINT32_MAX, &recovered, &left);
        topo_cmd_node_remove(&p.command, node);
        err = topology_propose_wait(s->topology, &p);
        buf_fini(&p.command);
        if (err == 0 || err == ERR_NOT_FOUND)
            return true;
    } while (!must_stay(s, t, node) && backoff_sleep(&retry, POLL_MS * 1000ull, 4000ull * POLL_MS));
    return false;
}

static json_t *finish_takeover(struct server *s, const struct topology_take_over *t, struct buf *why)
{
    uint64_t until = clock_mono_us() + TIMEOUT_MS * 1000ull;
    json_t *answer, *kept = json_array();

    if (!wait_until_leading(s, until)) {
        buf_put_str(
            why,
            "this node is now the only Raft voter, but does not lead yet; check its server log, then retry");
        json_decref(kept);
        return NULL;
    }
    for (unsigned i = 0; i < t->lost_count; i++)
        if (!remove_node(s, t, t->lost[i], until))
            json_array_append_new(kept, json_integer(t->lost[i]));
    answer = result_json(s, t);
    json_object_set_new(answer, "not_removed", kept);
    return answer;
}

/* A node that rejects this one is not lost; taking over would create a second cluster. */
static bool is_refused(const struct server *s, struct buf *why)
{
    struct bus_peer_info peers[64];
    unsigned n =
        s->bus == NULL ? 0 : MIN_OF(bus_peers(s->bus, peers, ARRAY_LEN(peers)), (unsigned)ARRAY_LEN(peers));

    for (unsigned i = 0; i < n; i++) {
        if (peers[i].refused[0] == '\0' || peers[i].wrong_node)
            continue;
        buf_printf(why, "the node at %s is not lost, it refuses this one: %s", peers[i].address,
                   peers[i].refused);
        return true;
    }
    return false;
}

json_t *admin_cluster_recover(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    bool accept = argc == 1 && slice_ieq(argv[0], "--accept-loss");
    struct topology_take_over t;
    int err;

    if (argc == 1 && !accept) {
        buf_put_str(why, "the only argument is --accept-loss");
        return NULL;
    }
    if (is_refused(s, why))
        return NULL;
    err = topology_take_over(s->topology, accept, &t);
    switch (err) {
    case 0:
        return accept ? finish_takeover(s, &t, why) : result_json(s, &t);
    case ERR_EXISTS:
        buf_put_str(why, "a majority of the voters is available: nothing is lost. gomsgctl partition "
                         "recover opens single partitions, gomsgctl cluster remove removes a lost node");
        if (topology_controller(s->topology) == 0)
            buf_put_str(why, ". Voters with a corrupt Raft log count as lost only when they are stopped");
        return NULL;
    case ERR_CORRUPT:
        buf_put_str(why, "this node's Raft log was corrupt: use a node whose log is intact; if there is "
                         "none, restore a backup");
        return NULL;
    case ERR_BUSY:
        buf_put_str(why, "a controller was reachable a moment ago; try again");
        return NULL;
    default:
        buf_put_str(why, "this node belongs to no cluster");
        return NULL;
    }
}
