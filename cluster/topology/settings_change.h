/* Changes several cluster-wide settings in one command, so that every view has all of them or none.
 *
 *   SETTINGS_CHANGE | lslice command ...
 *
 * The commands are CONFIG_PUT or CONFIG_EDIT. The first may also be CLUSTER_SETTINGS, with or without a guard. */
#ifndef GM_TOPOLOGY_SETTINGS_CHANGE_H
#define GM_TOPOLOGY_SETTINGS_CHANGE_H

#include "base/buf.h"

/* `commands` are lslices. A single command is appended as it is, which every feature level accepts. */
void topo_cmd_settings_change(struct buf *out, struct slice commands);

#endif
