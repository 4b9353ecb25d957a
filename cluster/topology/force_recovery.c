/* Forced recovery after a majority of the voters and their disks are permanently lost. On an administrator's
 * command, one surviving node becomes the only voter. Reachable members stay as learners and the others are
 * dropped. The controller then promotes nodes and places replicas as usual. */
#include <string.h>

#include "base/err.h"
#include "base/mem.h"
#include "cluster/topology/partition.h"
#include "cluster/topology/private.h"

struct request {
    struct topology_store *store;
    bool accept;
    struct topology_take_over *ret;
    int err;
};

/* Matches by node id, not address: the node at that address may have a new disk. */
static bool is_reachable(const struct bus_peer_info *peers, unsigned n, uint32_t node)
{
    for (unsigned i = 0; i < n; i++)
        if (peers[i].said_id == node && peers[i].control_up)
            return true;
    return false;
}

/* Filters `members` in place to the survivors and returns their count. */
static size_t keep_survivors(struct topology_store *t, struct raft_member *members, size_t n,
                             struct topology_take_over *ret)
{
    struct bus_peer_info peers[TOPOLOGY_TAKE_OVER_MAX];
    unsigned peer_n = MIN_OF(bus_peers(t->o.bus, peers, ARRAY_LEN(peers)), (unsigned)ARRAY_LEN(peers));
    size_t kept = 0;

    for (size_t i = 0; i < n; i++) {
        bool self = members[i].node.id == t->identity.node_id;
        bool here = self || is_reachable(peers, peer_n, members[i].node.id);

        ret->voters += members[i].voter;
        ret->voters_left += members[i].voter && here;
        if (here) {
            members[kept] = members[i];
            members[kept++].voter = self;
        } else if (ret->lost_count < ARRAY_LEN(ret->lost)) {
            ret->lost[ret->lost_count++] = members[i].node.id;
        }
    }
    return kept;
}

static bool is_lost(const struct topology_take_over *t, uint32_t node)
{
    for (unsigned i = 0; i < t->lost_count; i++)
        if (t->lost[i] == node)
            return true;
    return false;
}

/* Computes the state at the end of the log, which this node commits when it takes over. It may have applied
 * nothing since startup, because only a majority determines the commit index. */
static void replay_to_end(struct topology_store *t, struct topo_state *ret)
{
    struct buf bytes = {0};
    struct topo_result unused;
    struct raft_entry e;

    *ret = (struct topo_state){0};
    if (t->applied != 0) {
        topo_state_encode(&t->state.v, &bytes);
        if (topo_state_decode(ret, buf_slice(&bytes)) < 0) {
            topo_state_free(ret);
            *ret = (struct topo_state){0};
        }
        buf_fini(&bytes);
    }
    for (uint64_t i = t->applied + 1; i <= raft_last_index(t->raft) && raft_entry(t->raft, i, &e); i++) {
        size_t at = e.len > ENVELOPE_SIZE && e.data[0] == ENVELOPE ? ENVELOPE_SIZE : 0;

        if (e.kind == RAFT_ENTRY_COMMAND)
            topo_state_apply(ret, slice_of(e.data + at, e.len - at), &unused);
    }
}

static void assess_data_loss(struct topology_store *t, struct topology_take_over *ret)
{
    struct topo_state s;

    replay_to_end(t, &s);
    for (uint32_t i = 0; i < s.v.total_partitions; i++) {
        const struct topo_partition *p = topo_partition_at(&s.v, i);
        unsigned copies = 0, whole = 0, known = 0;

        if (p == NULL)
            continue;
        for (unsigned k = 0; k < p->replica_count; k++) {
            if (is_lost(ret, p->members[k]))
                continue;
            copies++;
            whole += ((p->insync | p->eligible) >> k) & 1;
            known += ((p->insync | p->eligible | p->last_known) >> k) & 1;
        }
        if (known <= p->lag_allowance)
            whole = 0;
        ret->whole += whole != 0;
        ret->behind += whole == 0 && copies != 0;
        ret->gone += copies == 0;
    }
    topo_state_free(&s);
}

static void take_over(struct worker *w, void *arg)
{
    struct request *request = arg;
    struct topology_store *t = request->store;
    struct raft_event ev = {.type = RAFT_TAKE_OVER};
    struct raft_member *members = NULL;
    size_t n = 0;

    (void)w;
    if (t->raft != NULL && raft_is_repairing(t->raft)) {
        request->err = ERR_CORRUPT;
        return;
    }
    if (t->raft == NULL || t->failed < 0 || raft_config_decode(raft_config(t->raft), &members, &n) < 0) {
        request->err = ERR_INVALID;
        return;
    }
    ev.member_count = keep_survivors(t, members, n, request->ret);
    ev.members = members;
    request->ret->last_index = raft_last_index(t->raft);
    assess_data_loss(t, request->ret);
    if (t->leader != 0 || request->ret->voters_left > request->ret->voters / 2)
        request->err = ERR_EXISTS;
    else if (request->accept)
        request->err = host_step(t, &ev, NULL);
    mem_free(members);
    store_soon(t);
}

int topology_take_over(struct topology_store *t, bool accept, struct topology_take_over *ret)
{
    struct request request = {.store = t, .accept = accept, .ret = ret};

    *ret = (struct topology_take_over){0};
    if (t->o.bus == NULL)
        return ERR_INVALID;
    worker_run(t->control, take_over, &request);
    return request.err;
}
