#include "cluster/topology/abandoned_queues.h"

#include "base/clock.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "cluster/topology/cluster_link.h"
#include "cluster/topology/private.h"
#include "cluster/topology/state_private.h"

enum { QUEUES_PER_STEP = 256, VISITS_PER_STEP = 4096, RETRY_US = 100000, RETRY_MAX_US = 2000000 };

static bool take_first(struct slice name, void *setting, void *arg)
{
    (void)name;
    *(struct topo_config_item *)arg = *(struct topo_config_item *)setting;
    return false;
}

static void gather_ids(struct abandoned_sweep *sweep, const struct topology *v, struct buf *ids)
{
    for (unsigned i = 0; i < VISITS_PER_STEP && ids->len < QUEUES_PER_STEP * sizeof(uint64_t); i++) {
        const struct topo_queue *q;
        struct slice found;
        uint8_t key[8];
        void *value;

        q = pmap_seek(&v->queues_by_id, topo_key_id(key, sweep->next_id), &found, &value) ? value : NULL;
        if (q == NULL || q->id >= sweep->end_id) {
            sweep->next_id = sweep->end_id;
            return;
        }
        if (q->exclusive && q->owner_node == sweep->node)
            buf_put_be64(ids, q->id);
        sweep->next_id = q->id + 1;
    }
}

bool abandoned_sweep_next(struct abandoned_sweep *sweep, const struct topology *v, struct buf *command)
{
    struct abandoned_sweep first = {0};
    struct topo_config_item setting = {0};
    struct buf ids = {0};
    struct reader r;

    pmap_each_prefix(&v->configs, SLICE_LIT(ABANDONED_QUEUES_SETTING), take_first, &setting);
    if (setting.name.len == 0)
        return false;
    r = reader_of(setting.value);
    first.node = reader_be32(&r);
    first.end_id = reader_be64(&r);
    if (sweep->node != first.node || sweep->end_id != first.end_id)
        *sweep = first;
    /* A standby has removed all exclusive queues, and would refuse their deletion. */
    if (sweep->next_id == sweep->end_id || v->link_role != LINK_SOURCE) {
        topo_cmd_config_delete(command, setting.name);
        return true;
    }
    gather_ids(sweep, v, &ids);
    topo_cmd_queues_delete(command, buf_slice(&ids));
    buf_fini(&ids);
    return true;
}

struct sweep_step {
    struct topology_proposal proposal;
    struct topology_store *store; /* borrowed */
};

static void step_done(struct topology_proposal *p)
{
    struct sweep_step *step = CONTAINER_OF(p, struct sweep_step, proposal);
    struct abandoned_sweep *sweep = &step->store->abandoned;

    sweep->proposing = false;
    if (p->err == 0) {
        backoff_reset(&sweep->retry);
        abandoned_sweep_continue(step->store);
    } else {
        DIAG_EVERY(DIAG_WARN, "a node's abandoned exclusive queues cannot be deleted yet",
                   "node=%u err=\"%s\"", sweep->node, err_text(p->err));
        sweep->next_id = 0;
        sweep->retry_us = clock_mono_us() + backoff_next_us(&sweep->retry, RETRY_US, RETRY_MAX_US);
    }
    buf_fini(&p->command);
    mem_free(step);
}

void abandoned_sweep_continue(struct topology_store *t)
{
    struct buf command = {0};
    struct sweep_step *step;

    if (!t->leading || t->left || t->failed < 0 || t->abandoned.proposing ||
        clock_mono_us() < t->abandoned.retry_us ||
        !abandoned_sweep_next(&t->abandoned, &t->state.v, &command))
        return;
    step = mem_alloc(sizeof(*step));
    *step = (struct sweep_step){{.done = step_done, .command = command}, t};
    t->abandoned.proposing = true;
    topology_propose(t, &step->proposal);
}
