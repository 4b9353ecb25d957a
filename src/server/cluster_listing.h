/* Completes a node's listing with the figures that only other nodes know. These functions may block. */
#ifndef GM_SERVER_CLUSTER_LISTING_H
#define GM_SERVER_CLUSTER_LISTING_H

#include "server/status/node_query.h"

#define LISTING_ALL_NODES "--all-nodes" /* the last argument of a subcommand */

bool cluster_listing_supports(admin_handler *handler);
/* Takes the rows that `handler` returned. Returns {"rows": [...], "nodes": [{"node", "name", "answered"}]}. */
json_t *cluster_listing_complete(struct server *s, admin_handler *handler, json_t *rows);
node_query_fn cluster_listing_report;

#endif
