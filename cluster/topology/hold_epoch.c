#include "cluster/topology/hold_epoch.h"

#include "base/mem.h"
#include "cluster/topology/commands.h"
#include "cluster/topology/compare_and_set.h"

bool topology_end_hold_epoch(struct topology_store *t, uint32_t epoch)
{
    const struct topology *v = topology_pin(t);
    uint32_t current = topo_hold_epoch(v);

    if (current == epoch) {
        struct topology_proposal *p = mem_zalloc(sizeof(*p));
        char *next = mem_printf("%u", epoch + 1);

        p->done = topology_proposal_free;
        topo_cmd_guard(&p->command, v, TOPO_OF_SETTING, SLICE_LIT(HOLD_EPOCH_SETTING));
        topo_cmd_config_put(&p->command, SLICE_LIT(HOLD_EPOCH_SETTING), slice_str(next));
        topology_propose(t, p);
        mem_free(next);
    }
    topology_unpin(t);
    return current > epoch;
}
