/* Reports keys in databases that SELECT no longer accepts because the number of databases was lowered. */
#ifndef GM_SERVER_OUT_OF_RANGE_DB_WARNING_H
#define GM_SERVER_OUT_OF_RANGE_DB_WARNING_H

#include <stdint.h>

struct server;

struct hidden_databases {
    uint64_t keys;
    uint32_t needed;    /* the number of databases that makes all keys accessible */
    const char *option; /* static: the option that sets the number */
};

/* Counts the keys in this node's replicas. Takes partition locks, so it must not run on a worker. */
struct hidden_databases hidden_databases_find(struct server *s);
/* Logs a warning in the background if there are such keys. Call it when the node has become ready and when
 * options change. Any thread. */
void hidden_databases_warn(struct server *s);

#endif
