/* What a standby, a restore and the removal of a node do with each topology setting (settings.def). Pure; any
 * thread. A name without a row is a bug. It is copied and kept, which loses nothing. */
#ifndef GM_CLUSTER_TOPOLOGY_SETTINGS_H
#define GM_CLUSTER_TOPOLOGY_SETTINGS_H

#include "cluster/topology/topology.h"

struct topo_state;

bool topo_setting_has_row(struct slice name);
bool topo_setting_is_copied(uint32_t level, struct slice name);

/* For the state machine. */
void topo_remove_settings_of_node(struct topo_state *s, uint32_t node);
void topo_remove_settings_at_restore(struct topo_state *s);

#endif
