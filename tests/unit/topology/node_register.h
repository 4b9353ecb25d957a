/* NODE_REGISTER, as the builds of level 1 wrote it. The server only replays it. */
#ifndef GM_TESTS_NODE_REGISTER_H
#define GM_TESTS_NODE_REGISTER_H

#include "cluster/topology/commands.h"

static inline void topo_cmd_node_register(struct buf *out, uint32_t id, const uint8_t uuid[16],
                                          struct slice name, bool alone)
{
    buf_put_u8(out, TOPO_CMD_NODE_REGISTER);
    buf_put_be32(out, id);
    buf_put(out, uuid, 16);
    buf_put_lslice(out, name);
    buf_put_u8(out, alone);
}

#endif
