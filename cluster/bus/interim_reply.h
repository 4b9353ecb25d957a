/* Interim replies: any number of them may precede the reply to a request from another node,
 * and all arrive in order. */
#ifndef GM_CLUSTER_BUS_INTERIM_REPLY_H
#define GM_CLUSTER_BUS_INTERIM_REPLY_H

#include "cluster/bus/bus.h"

/* The caller must run on the shard of its connection; otherwise its call fails with ERR_MALFORMED. */
typedef void bus_interim_handler(struct bus_call *c, struct slice payload);
/* Receives the interim replies to this node's calls of that type. */
void bus_handle_interim(struct bus *b, enum bus_type type, bus_interim_handler *fn);

/* The request stays open. False: nothing was sent. */
bool bus_reply_interim(struct bus *b, struct bus_request *r, struct slice payload);

#endif
