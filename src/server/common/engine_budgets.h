/* Sets the engines' memory and disk budgets from the options and the free space, and reports them. */
#ifndef GM_SERVER_COMMON_ENGINE_BUDGETS_H
#define GM_SERVER_COMMON_ENGINE_BUDGETS_H

#include <jansson.h>

#include "base/engine_reserve.h"

struct server;

/* Private to engine_budgets.c. */
struct server_budgets {
    struct reserve reserves[ENGINE_RESOURCES];
    uint64_t overheads[3]; /* recent samples of non-engine resident memory */
    unsigned updates;
    bool exhausted[ENGINES][ENGINE_RESOURCES];     /* as last logged */
    uint64_t automatic[ENGINES][ENGINE_RESOURCES]; /* the budgets before the options cap them */
    uint64_t memory_limit;                         /* at the last update; 0 before the first */
    int64_t reserve_option;                        /* the same for node.engine_reserve */
};

/* Ten times a second, on the first worker, while the server is ready. */
void budgets_update(struct server *s);

/* The functions below run on any thread. */
void budgets_apply_options(struct server *s); /* after an option has changed, while the server is ready */
const char *budgets_option(enum engine e, enum engine_resource r);
/* {"keys": {"memory": {"used_bytes", "budget_bytes", "exhausted"}, "disk": ...}, "queues": ...}. Owned. */
json_t *budgets_json(struct server *s);
/* One of its innermost objects in a row of server_node_stats; NULL for a node that reports none. Borrowed. */
const json_t *budgets_of_node(const json_t *node, enum engine e, enum engine_resource r);
void budgets_register_metrics(struct server *s);

#endif
