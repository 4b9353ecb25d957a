/* Which keys a running snapshot still has to copy, and where their contents were when it started.
 *
 * KV_RENAME, KV_SWAP, KV_LIST_INSERT and KV_LIST_REMOVE move data without carrying it, so they are not idempotent.
 * Replay from the snapshot's start offset S applies each of them exactly once. The snapshot therefore stores
 * every value under the name it had at S, and every list element under the index it had at S. Replay moves
 * them again, and the idempotent effects in between correct whatever was copied in a later state (P18).
 *
 * Commands and replay both report their moves here. The log is the same whether or not a snapshot runs, so
 * every replica takes its snapshots independently.
 *
 * Everything runs under the partition's lock. */
#ifndef GM_KV_SNAPSHOT_MOVED_KEYS_H
#define GM_KV_SNAPSHOT_MOVED_KEYS_H

#include "kv/state.h"

/* Consecutive list elements that have moved by the same distance. */
struct origin_range {
    int64_t index;  /* of the first one now */
    int64_t origin; /* its index at S */
    int64_t count;
};

/* A key that is copied separately from the table scan, because it is large or has moved. */
struct origin {
    struct list node;        /* in origins.scanned or origins.moved */
    struct list link;        /* the only member of current->who */
    struct kv_name *current; /* borrowed from origins.names; NULL: overwritten by a rename */
    bool shifted;            /* list indexes have changed, and `ranges` applies */
    struct buf ranges;       /* struct origin_range, ascending; elements outside of them are in the log */
    uint32_t db;             /* at S; this and `key` may be read without the lock */
    struct slice key;        /* at S; part of this allocation */
};

struct origins {
    struct kv *kv;               /* borrowed */
    uint32_t db;                 /* the database being scanned; KV_DB_COUNT: the scan is complete */
    unsigned level;              /* of its table when its scan began */
    uint64_t family;             /* the next bucket family; UINT64_MAX: none */
    struct table names;          /* struct kv_name, owned: the current names that the scan skips */
    struct list scanned;         /* struct origin, owned: large keys that the scan has found */
    struct list moved;           /* struct origin, owned: keys that moved before the scan reached them */
    struct db_permutation swaps; /* since S; all other members number the databases as at S */
    size_t runs_left;            /* of removals with several runs, before the snapshot restarts */
};

/* ---- for the snapshot writer ---- */
/* At S. With `may_restart`, removals that would need too many ranges restart the snapshot instead. */
void origins_init(struct origins *o, struct kv *kv, uint32_t first_db, bool may_restart);
void origins_fini(struct origins *o);
/* Visits the entries of the next bucket family, all in database o->db. False: the scan is complete. */
bool origins_scan(struct origins *o, table_visit_fn *visit, void *arg);
/* Queues the key being visited for origins_next. */
void origins_defer(struct origins *o, struct slice key);
/* The next key to copy, or NULL. Moved keys come after the scan, so that renames cannot starve it. */
struct origin *origins_next(struct origins *o);
void origins_done(struct origins *o, struct origin *k); /* frees k */
/* Looks the value up under its current name. False: it is gone. */
bool origin_find(struct kv *kv, const struct origin *k, struct kv_ref *ret);
/* The first range of list elements whose indexes at S are at least `from`. False: there is none. */
bool origin_next_range(const struct origin *k, const struct kv_list *l, int64_t from,
                       struct origin_range *ret);

/* ---- for changes, before they are made; no-ops unless a snapshot runs ---- */
void origins_note_rename(const struct kv_ref *from, const struct kv_ref *to);
void origins_note_insert(const struct kv_ref *list, enum kv_end side, int64_t index);
void origins_note_remove(const struct kv_ref *list, enum kv_end side, struct list_runs runs);
void origins_note_flush(struct kv *kv, uint32_t db);

#endif
