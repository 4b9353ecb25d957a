/* Keeps the indexes up to date with one partition, whether this node leads it or follows.
 *
 * A write only queues the key's name. A step reads some queued keys under the partition's lock, and indexes
 * them without it. The keys are scanned for a new index, and after a flush or a reload.
 *
 * The service's thread runs the steps, and so does a query until the earlier writes are indexed. Any thread. */
#ifndef GM_CLUSTER_SEARCH_INDEXER_H
#define GM_CLUSTER_SEARCH_INDEXER_H

#include "cluster/search/catalog.h"
#include "partition/partition.h"

struct indexer;

/* wake(arg) is called when there is new work, possibly under the partition's lock. */
struct indexer *indexer_new(struct partition *p, void (*wake)(void *arg), void *arg);
void indexer_free(struct indexer *x); /* when no key can change any more */
/* Writes that begin after the call are queued for these indexes. */
void indexer_set_catalog(struct indexer *x, struct catalog *c);

/* Queues a hash, to be indexed without the fields that have expired at now_ms. */
void indexer_expire_fields(struct indexer *x, struct slice key, int64_t now_ms);

/* A moment in the partition's history. */
struct indexer_mark {
    uint64_t queued, changes, resets;
    uint64_t omissions; /* of documents, for lack of memory */
};
struct indexer_mark indexer_mark(const struct indexer *x);
bool indexer_has_drained(const struct indexer *x, struct indexer_mark mark); /* a scan may remain */

/* Runs a step for any index. 0: there was nothing to do. ERR_MORE: it made progress. ERR_AGAIN: the partition is
 * not open. ERR_NOMEM: the node has no memory for more documents. */
int indexer_step(struct indexer *x);
/* The same for one index and the writes before the mark. ERR_AGAIN also if it was dropped or the keys were replaced. */
int indexer_catch_up(struct indexer *x, const struct catalog_entry *e, struct indexer_mark mark);

uint64_t indexer_bytes(const struct indexer *x);

struct indexer_status {
    uint64_t bytes, failures;
    double scanned; /* 0 to 1 */
    uint64_t failure_stamp;
    struct search_error failure; /* the last one */
    char failed_key[132];
};
void indexer_status_add(struct indexer_status *sum, const struct indexer_status *more);
void indexer_add_status(struct indexer *x, const struct catalog_entry *e, struct indexer_status *sum);

/* Locks the partition in any role, to read without counting as a use of the keys. ERR_AGAIN: it is not open. */
int indexer_enter(struct partition *p, uint32_t db, struct partition_guard *g);

#endif
