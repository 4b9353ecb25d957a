/* Shared by the queue and the scheduling of steps (indexer.c), and the steps themselves (indexer_step.c). */
#ifndef GM_CLUSTER_SEARCH_INDEXER_PRIVATE_H
#define GM_CLUSTER_SEARCH_INDEXER_PRIVATE_H

#include "base/map.h"
#include "cluster/search/indexer.h"
#include "kv/observer.h"
#include "kv/table.h"

struct queued_key {
    struct list node;
    uint64_t stamp;  /* of its last write */
    uint64_t serial; /* of the newest index at that time */
    size_t len;
    uint8_t name[];
};

enum build_phase { BUILD_PURGING, BUILD_SCANNING, BUILD_DONE };

/* The partition's part of one index. */
struct index_part {
    struct map_slot slot;        /* by the entry's serial */
    struct catalog_entry *entry; /* borrowed from the active catalog */
    uint64_t generation;         /* of the last catalog that had it */
    enum build_phase phase;
    uint64_t cursor, keys_scanned, keys_total;
    uint64_t resume_us; /* of a scan that met a document for which there was no memory */
    uint64_t bytes;
    struct indexer_status *failures; /* owned; NULL: none */
};

/* Lock order: the partition's lock, then `mutex`. */
struct indexer {
    struct kv_observer observer;
    struct partition *partition;
    void (*wake)(void *arg);
    void *wake_arg;
    struct mutex mutex;
    pthread_cond_t step_done;
    struct catalog *catalog GUARDED_BY(mutex); /* counted */
    uint64_t resets_before_catalog GUARDED_BY(mutex);
    struct list queue GUARDED_BY(mutex);
    struct table queued_names GUARDED_BY(mutex);
    uint32_t tickets GUARDED_BY(mutex), turn GUARDED_BY(mutex); /* for steps */
    /* These change under the mutex. */
    _Atomic uint64_t queued, indexed, changes, resets;
    _Atomic int64_t fields_expired_ms; /* hash fields that expire until then are not indexed */
    _Atomic bool is_built;             /* all indexes of the catalog are complete apart from the queue */
    _Atomic uint64_t omissions, reported_bytes;
    /* Only for the thread that has the turn. */
    struct catalog *active; /* counted */
    struct map parts;
    uint64_t generation, active_resets, taken, bytes;
    uint32_t building; /* parts that are not done */
};

/* indexer.c; under the partition's lock. NULL: the queue is empty, or the catalog has changed. */
struct queued_key *indexer_take_key(struct indexer *x);
uint64_t indexer_queued_stamp(struct indexer *x, struct slice key); /* 0: it is not queued */

/* indexer_step.c; with the turn. They return 0 or an error of indexer_step. */
int indexer_drain(struct indexer *x);
int indexer_build(struct indexer *x, struct index_part *part);
void indexer_set_phase(struct indexer *x, struct index_part *part, enum build_phase phase);

#endif
