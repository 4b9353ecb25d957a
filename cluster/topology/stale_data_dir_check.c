/* Detects stale data directories by node epoch, which counts a node's starts.
 *
 * A node writes its epoch to node.id before it requests it from the topology, so the topology never has a
 * later epoch than the disk. If it does, the disk was restored from a backup or an image and may lack votes
 * and appends that the node acknowledged. A disk from before the cluster formed or the node joined has no
 * epoch, and is stale once the node has registered. A stale node must not vote. Any node that knows a later
 * epoch therefore makes the bus reject it, ignores its Raft messages, and gives it neither the founding
 * members nor a place in the cluster.
 *
 * After a start, no log entry is known to be committed, so none is applied. But even an epoch that was only
 * requested is on its node's disk. Epochs in the log therefore count immediately, committed or not, until the
 * topology has caught up.
 *
 * A copy from the time when the node was standalone needs no other node to register, so its epochs and terms
 * can catch up with those of the real history. It is detected by a member that it has never admitted. */
#include <string.h>

#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "cluster/topology/private.h"
#include "cluster/topology/state_private.h"

/* A node's epoch according to the Raft log at our startup. */
struct recalled_start {
    uint8_t uuid[16];
    uint64_t epoch;
    bool registered;
};

/* Whether the node registered itself. The controller adds a new node without endpoints to assign its id. */
static bool is_registered(const struct topo_node *n)
{
    for (unsigned i = 0; i < TOPO_LISTENERS; i++) {
        if (n->endpoints[i].port != 0)
            return true;
    }
    return false;
}

static struct recalled_start *find_or_add(struct topology_store *t, const uint8_t uuid[16])
{
    const struct topo_node *n = topo_node_by_uuid(&t->state.v, uuid);
    struct recalled_start *s;

    for (size_t i = 0; i < t->start_count; i++) {
        if (memcmp(t->starts[i].uuid, uuid, 16) == 0)
            return &t->starts[i];
    }
    t->starts = mem_realloc(t->starts, (t->start_count + 1) * sizeof(*t->starts));
    s = &t->starts[t->start_count++];
    *s = (struct recalled_start){.epoch = n == NULL ? 0 : n->epoch};
    memcpy(s->uuid, uuid, 16);
    return s;
}

void starts_recall(struct topology_store *t)
{
    const struct raft_recovered *rec = &t->recovered;

    t->starts_until = rec->base + rec->entry_count;
    for (size_t i = 0; i < rec->entry_count; i++) {
        const struct raft_entry *e = &rec->entries[i];
        struct reader r = reader_of(slice_of(e->data, e->len));
        struct recalled_start *s;
        struct topo_node n;

        if (e->kind != RAFT_ENTRY_COMMAND || rec->base + i + 1 <= rec->snapshot.index)
            continue;
        if (e->len > ENVELOPE_SIZE && e->data[0] == ENVELOPE)
            reader_take(&r, ENVELOPE_SIZE);
        if (reader_u8(&r) != TOPO_CMD_NODE_ENTER || topo_read_node(&r, &n) < 0)
            continue;
        s = find_or_add(t, n.uuid);
        s->epoch++;
        s->registered = is_registered(&n);
    }
}

uint64_t starts_of(const struct topology_store *t, const uint8_t uuid[16])
{
    const struct topo_node *n = topo_node_by_uuid(&t->state.v, uuid);
    uint64_t epoch = n != NULL && is_registered(n) ? n->epoch : 0;

    for (size_t i = 0; i < t->start_count && t->applied < t->starts_until; i++) {
        if (t->starts[i].registered && memcmp(t->starts[i].uuid, uuid, 16) == 0)
            epoch = MAX_OF(epoch, t->starts[i].epoch);
    }
    return epoch;
}

void starts_forget(struct topology_store *t)
{
    mem_free(t->starts);
    t->starts = NULL;
    t->start_count = 0;
}

static void leave_as_old_copy(struct topology_store *t)
{
    host_fail(t, ERR_FENCED,
              STARTS_OLD_COPY "; remove the node (gomsgctl cluster remove on another node) and start it with "
                              "an empty data directory: its data is copied from the other nodes");
}

bool starts_is_old_copy(struct topology_store *t)
{
    const struct topo_node *n = topo_node_find(&t->state.v, t->identity.node_id);

    if (n == NULL || !is_registered(n) || n->epoch <= t->identity.epoch)
        return false;
    diag_error("this data directory is an old copy", "its_epoch=%llu registered=%llu",
               (unsigned long long)t->identity.epoch, (unsigned long long)n->epoch);
    leave_as_old_copy(t);
    return true;
}

bool starts_is_other_history(struct topology_store *t, const struct raft_message *m)
{
    bool is_unknown = m->from.id >= t->state.v.next_node_id;

    if (!raft_is_alone(t->raft) || raft_is_repairing(t->raft))
        return false;
    /* The only member elects itself, and has then applied every admission of its history. */
    if (!t->leading)
        return is_unknown;
    if (is_unknown && t->state.v.next_node_id == 2) {
        diag_error("this data directory is an old copy", "its_members=1 unknown_member=%u", m->from.id);
        leave_as_old_copy(t);
    } else if (
        is_unknown) { /* this node has had peers, so a forced recovery may have discarded the admission */
        DIAG_EVERY(DIAG_WARN, "a member of another history of this cluster is ignored",
                   "node=%u hint=\"after gomsgctl cluster recover, stop that node; otherwise this data "
                   "directory is outdated\"",
                   m->from.id);
    }
    return true; /* a former member must not depose it, as after gomsgctl cluster recover */
}

int starts_claim(struct topology_store *t)
{
    const struct topo_node *n = topo_node_find(&t->state.v, t->identity.node_id);

    t->identity.epoch = MAX_OF(t->identity.epoch, n == NULL ? 0 : n->epoch) + 1;
    return identity_save(t->o.data_dir, &t->identity);
}
