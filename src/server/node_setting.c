#include "server/node_setting.h"

#include "cluster/topology/commands.h"

static void proposed(struct topology_proposal *p)
{
    __atomic_store_n(&CONTAINER_OF(p, struct node_setting, proposal)->proposing, false, __ATOMIC_RELEASE);
}

void node_setting_publish(struct node_setting *setting, struct topology_store *topology, const char *name,
                          const char *value)
{
    if (__atomic_load_n(&setting->proposing, __ATOMIC_ACQUIRE) ||
        slice_eq(topo_config(topology_view(topology), name), slice_str(value)))
        return;
    buf_fini(&setting->proposal.command);
    setting->proposal = (struct topology_proposal){.done = proposed};
    if (value[0] == '\0')
        topo_cmd_config_delete(&setting->proposal.command, slice_str(name));
    else
        topo_cmd_config_put(&setting->proposal.command, slice_str(name), slice_str(value));
    __atomic_store_n(&setting->proposing, true, __ATOMIC_RELAXED);
    topology_propose(topology, &setting->proposal);
}

void node_setting_fini(struct node_setting *setting)
{
    buf_fini(&setting->proposal.command);
}
