/* The hold epoch in the state machine; see hold_epoch.h. */
#include "base/mem.h"
#include "cluster/topology/hold_epoch.h"
#include "cluster/topology/state_private.h"

uint32_t topo_hold_epoch(const struct topology *v)
{
    int64_t epoch;

    return slice_to_i64(topo_config(v, HOLD_EPOCH_SETTING), &epoch) ? (uint32_t)epoch : 1;
}

void topo_end_hold_epoch(struct topo_state *s)
{
    char *next = mem_printf("%u", topo_hold_epoch(&s->v) + 1);

    if (s->v.level >= CLOSED_QUEUES_LEVEL)
        topo_insert_config(s, &(struct topo_config_item){SLICE_LIT(HOLD_EPOCH_SETTING), slice_str(next)});
    mem_free(next);
}
