/* What the service, the coordinator of a query (scatter.c) and a node's part of it (local_query.c) share. */
#ifndef GM_CLUSTER_SEARCH_PRIVATE_H
#define GM_CLUSTER_SEARCH_PRIVATE_H

#include "base/list.h"
#include "base/service_thread.h"
#include "cluster/rpc/leader_call.h"
#include "cluster/search/scatter.h"
#include "cluster/search/service.h"
#include "search/source.h"

#define SEARCH_UNAVAILABLE "CLUSTERDOWN partition %u cannot be searched: %s"

enum {
    SEARCH_TIMEOUT_MAX_MS = 300000,
    SEARCH_WAIT_MS = 30000, /* for indexing, or for the commit of what was read */
};

/* The partitions that have keys. Equal fingerprints mean equal slots in each. */
struct search_layout {
    uint64_t version, fingerprint;
};

struct search_service {
    struct search_service_options o;
    struct service_thread thread;
    _Atomic bool is_polling, is_stopping;
    _Atomic uint32_t slow_queries;
    _Atomic uint64_t last_request_id;
    struct indexer **indexers; /* owned; allocated for all possible partitions with the first index */
    _Atomic uint32_t indexer_count;
    const void *settings; /* the root of the last view's settings */
    struct mutex mutex;
    pthread_cond_t idle;
    struct catalog *catalog GUARDED_BY(mutex); /* counted */
    struct search_layout layout GUARDED_BY(mutex);
    uint32_t queries GUARDED_BY(mutex);
    struct list served GUARDED_BY(mutex); /* other nodes' requests that can be cancelled, oldest first */
    uint64_t worked_us;                   /* the thread's */
};

/* service.c; any thread. The service does not stop between these two. False: it is stopping. */
bool search_query_begin(struct search_service *s);
void search_query_end(struct search_service *s);
void search_service_wake(void *service);
struct search_layout search_layout(struct search_service *s);
bool search_layout_is_current(const struct search_service *s, struct search_layout layout);

/* query_budget.c: ends a query that uses too much CPU time or memory. On the query's thread. */
struct query_budget {
    struct search_source source;
    struct search_service *service;
    const struct search_task *task; /* borrowed; NULL before the limit is set */
    uint32_t timeout_ms;            /* 0: none */
    uint64_t began_us, cpu_start_us;
    bool has_own_thread;
};
void query_budget_begin(struct query_budget *b, struct search_service *s);
void query_budget_limit(struct query_budget *b, const struct search_task *t); /* from now on */
void query_budget_end(struct query_budget *b);

/* local_query.c */
struct local_partition {
    bool is_covered;
    struct indexer_mark mark;
};

struct local_query {
    struct search_service *service;
    struct search_task *task; /* borrowed */
    uint64_t fingerprint;
    struct slice partitions; /* borrowed: uvarints */
    bool is_alone;
    void (*then)(struct local_query *q); /* after a success, on the same thread; may be NULL */
    void (*done)(struct local_query *q); /* on the worker */
    /* ERR_AGAIN: another attempt may succeed. ERR_INVALID: `out` has the message. */
    int err;
    struct buf out; /* the owner frees it */
    /* private */
    struct query_budget budget;
    struct bg_job job;
    struct local_partition *all; /* owned */
    uint32_t count, covered;
    struct partition_guard guard;
    struct log_commit commit;
    struct io_timer timer;
    uint64_t commit_deadline_us;
};
void local_query_start(struct local_query *q, struct worker *w);

/* messages.c */
bool search_task_parse(struct search_task *t, struct search_error *e);     /* unless that is done */
uint64_t search_put_request(struct buf *out, const struct local_query *q); /* returns its id */
void search_cancel_request(struct search_service *s, struct leader to, uint64_t id);
void search_serve(void *arg, const struct bus_peer *from, struct bus_request *r, struct slice payload);
void search_put_info(struct buf *out, const struct search_info *info);

#endif
