/* Finds keys in databases beyond the configured number. A node that has such keys lets clients select their
 * databases (databases_count). A cluster client selects its database on every node, so in cluster mode the default
 * of resp.cluster_databases is also raised. */
#ifndef GM_SERVER_OUT_OF_RANGE_DB_WARNING_H
#define GM_SERVER_OUT_OF_RANGE_DB_WARNING_H

#include <stdint.h>

struct server;

struct hidden_databases {
    uint64_t keys;
    uint32_t needed;    /* the number of databases that includes all keys */
    const char *option; /* static: the option that sets the number */
};

/* Counts the keys in this node's replicas. Takes partition locks, so it must not run on a worker. */
struct hidden_databases hidden_databases_find(struct server *s);
/* Raises the option or logs a warning, in the background. Call it when the node has become ready and when
 * options change. Any thread. */
void hidden_databases_warn(struct server *s);

#endif
