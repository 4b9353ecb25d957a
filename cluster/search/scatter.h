/* Runs a task on the leaders of all partitions, and gathers their parts. It succeeds only if every slot was
 * covered exactly once, and retries while leaders or slots change. */
#ifndef GM_CLUSTER_SEARCH_SCATTER_H
#define GM_CLUSTER_SEARCH_SCATTER_H

#include "cluster/search/indexer.h"
#include "search/request.h"

struct search_service;

/* Clients match this text of Redis 8.0. */
#define SEARCH_NO_INDEX "%.*s: no such index"
#define SEARCH_STOPPING "CLUSTERDOWN a node is shutting down"

/* The numbers are on the bus. */
enum search_task_kind {
    SEARCH_TASK_SEARCH,    /* parts as in search/execute.h */
    SEARCH_TASK_AGGREGATE, /* the same */
    SEARCH_TASK_TAGS,      /* the arguments are a field's name; parts are lslices */
    SEARCH_TASK_INFO,      /* parts for search_info_add */
    SEARCH_TASK_DELETE,    /* deletes all documents; parts are empty */
};

struct search_task {
    enum search_task_kind kind;
    struct catalog_entry *entry; /* counted */
    struct buf arguments;
    uint32_t dialect, timeout_ms;   /* the defaults */
    struct search_request *request; /* owned; parsed on a background thread */
    _Atomic bool is_cancelled;      /* ends all nodes' work on it */
};
void search_task_fini(struct search_task *t);

struct search_scatter {
    struct search_task task;
    uint64_t retry_until_us; /* 0: longer than a failover */
    /* On a background thread. It may run again for another attempt. */
    void (*merge)(struct search_scatter *s, const struct slice *parts, uint32_t count,
                  struct search_meter *m);
    /* On the worker, never from within the start. `error` is a RESP error message, or NULL. */
    void (*done)(struct search_scatter *s, const char *error);
};

/* False: the node is stopping. */
bool search_scatter_start(struct search_service *service, struct search_scatter *s, struct worker *w);

struct search_info {
    uint64_t partitions;
    struct indexer_status status;
    struct search_index_stats stats; /* `documents` is exact; the others are estimates in a cluster */
};
void search_info_add(struct search_info *sum, struct slice part);

#endif
