/* Completes a node's listing with the figures that only other nodes know. These functions may block. */
#ifndef GM_SERVER_CLUSTER_LISTING_H
#define GM_SERVER_CLUSTER_LISTING_H

#include "server/common/spool.h"
#include "server/status/node_query.h"

#define LISTING_ALL_NODES "--all-nodes" /* the last argument of a subcommand */

bool cluster_listing_supports(admin_handler *handler, admin_lister *list); /* one of them is NULL */
/* Takes the rows that `handler` returned. Returns {"rows": [...], "nodes": [{"node", "name", "answered"}]}. */
json_t *cluster_listing_complete(struct server *s, admin_handler *handler, json_t *rows);
/* Writes the rows of `list`: in that form with `all_nodes`, else as an array. Fails as `list` does. */
bool cluster_listing_stream(struct server *s, admin_lister *list, struct slice only, bool all_nodes,
                            struct spool *out, struct buf *why);
node_query_fn cluster_listing_report;

#endif
