/* Users, ACLs, topics and RabbitMQ objects that the files of node.definitions declare
 * (docs/operate/configuration.md). Every node applies them at each start and proposes only what differs from the
 * topology. Main thread. */
#ifndef GM_SERVER_DEFINITIONS_DEFINITIONS_H
#define GM_SERVER_DEFINITIONS_DEFINITIONS_H

#include "config/config.h"

struct definitions;
struct server;

/* Reads and validates the files. *ret is NULL if `paths` is empty. On ERR_INVALID, appends a line to `why`. */
int definitions_load(const struct config_list *paths, struct definitions **ret, struct buf *why);
void definitions_free(struct definitions *d); /* NULL is fine */
/* Notes whether this is the first start. Call it before the data directory is written. Logs its errors. `d` may
 * be NULL. */
int definitions_begin(const struct definitions *d, const char *data_dir);

enum definitions_phase {
    DEFINITIONS_METADATA, /* whatever needs only the topology */
    DEFINITIONS_ROUTING,  /* exchanges, queues and bindings, which need partition leaders */
};
/* Blocks, and retries while the cluster is unavailable. Logs its errors. Returns ERR_CLOSED if the process is
 * asked to stop meanwhile. `d` may be NULL. */
int definitions_apply(const struct definitions *d, struct server *s, enum definitions_phase phase);

#endif
