/* What the files of src/partition share. Nobody else includes this but the tests.
 *
 * Locks: ps->spanning -> partition.lock (ascending) -> ps->park_mutex. ps->mutex guards the lists of background work and is a leaf. */
#ifndef GM_PARTITION_PRIVATE_H
#define GM_PARTITION_PRIVATE_H

#include <pthread.h>
#include <stddef.h>

#include "base/err.h"
#include "base/futex_lock.h"
#include "base/slots.h"
#include "partition/memory_accounting.h"
#include "partition/cache_private.h"
#include "partition/partition.h"
#include "partition/pause.h"
#include "partition/pending_writes.h"
#include "partition/queues.h"
#include "partition/replay.h"
#include "partition/change_hook.h"
#include "partition/slot_split.h"

#define PARTITION_MAGIC 0x70617274u
#define PARTITIONS_MAGIC 0x70617273u

/* Who was parked here, in order of arrival. */
struct parking {
    uint32_t count;      /* atomic; changed under park_mutex */
    bool for_opening;    /* nobody is woken because the lock is free: only by parking_wake_all */
    struct list list;    /* under park_mutex */
    struct partitions *ps;
    struct partition *p; /* NULL: the spanning lock's */
    uint64_t total;      /* atomic */
};

/* memory_accounting.c; all atomic */
struct database_memory {
    struct kv_db_usage now; /* as last seen under the lock */
    uint64_t charged;       /* twice its part of a pool's led_bytes; plus 1 if that pool is its own */
};

struct partition_memory {
    struct kv_memory now; /* as last seen under the lock */
    uint64_t reported_keys, reported_internal, reported_led; /* its part of the node's totals */
    struct database_memory first; /* database 0; its `now` is set only if there are others */
    struct database_memory *others; /* owned, by database; NULL while only database 0 has been used */
    uint32_t others_end;            /* the highest database that has been used, plus 1 */
};

/* evict.c and memory_accounting.c; all atomic */
struct memory_pool {
    uint32_t policy; /* enum kv_policy */
    int64_t owed;    /* bytes above the limit */
    uint64_t bar;    /* the score from which keys are evicted */
    uint64_t limit;
    char padding[64]; /* every write reads the fields above */
    int64_t led_bytes;
    char more_padding[56];
};

#define FLOW_WINDOW_BYTES (512u << 10)

/* replica_lag_throttle.c */
struct partition_flow {
    uint64_t bytes;       /* under the lock: appended in the current window */
    int64_t window_start; /* under the lock */
    int64_t target;       /* atomic: where the last complete window starts */
    int64_t stalled_at;   /* atomic: the high watermark at the last stall */
};

/* slot_split.c */
struct partition_split {
    enum foreign_keys foreign_keys; /* atomic */
    uint64_t recorded_max;          /* under the lock; 0: effects are not recorded */
    struct buf recorded;            /* under the lock */
};

/* placement_marker.c; the maintenance thread only */
struct checked_placement {
    uint64_t version;
    int32_t epoch;
    uint32_t cuts;
};

struct partition {
    /* the fast path's: one cache line */
    _Alignas(64) struct futex_lock lock;
    uint32_t magic;
    uint32_t state;   /* atomic: enum partition_state */
    uint32_t waiters; /* atomic: workers that try to enter */
    uint32_t role;    /* atomic: enum partition_role */
    int32_t epoch;    /* atomic: leader epoch of that role */
    bool leased;      /* atomic: the node's lease is to be looked at */
    bool quorum_missing; /* atomic: fewer than min_insync replicas are in sync */
    bool leads_standby;  /* atomic */
    bool queues_stirred; /* under the lock: leaving has queues to flush */
    bool expiry_behind;  /* under the lock: who writes removes expired keys, too (maintenance.c) */
    _Atomic uint16_t pauses; /* enum pause_reason, for this partition alone */
    struct kv *kv;
    struct log *main;
    int64_t floor_ms; /* under the lock: while this node leads, no effect of the main log is younger (rule 10) */
    struct parking parking;
    struct partitions *ps;
    uint32_t index;
    uint64_t entries; /* atomic, changed under the lock: usage.h */
    struct partition_cache cache;
    struct partition_queues queues;
    struct batch_builder builder; /* for commands over several partitions; others use their thread's */
    struct parking opening; /* who waits for a queue that is being opened */
    struct futex_lock reservation;  /* held during PAUSED_RESERVED: background threads sleep on it */
    uint32_t reservation_waiters;   /* atomic: those threads */
    bool maintenance_missed;        /* atomic: see maintenance_enter */
    struct parking reserved_parking; /* commands that wait for the keys */
    bool steps_down, reopens;        /* atomic: such a role change is waiting for the keys */
    /* While the reserving command runs without the lock, one of the next two is set (kv/isolation.h). */
    struct kv_isolation *isolation;  /* under the lock, owned */
    struct kv *internal_kv;          /* under the lock, owned: nobody but that command may use `kv` */

    int error;                  /* atomic */
    struct mutex replica_mutex; /* a follower's appends and what cuts its main log; behind `lock`, a leaf */
    int64_t recovered_end;      /* of the main log, before anything is dropped (rule 5) */
    int64_t booted_ms;          /* under the lock: the wall clock less the time since boot, when this node began to lead */
    int64_t wrong_ms;           /* under the lock: the latest time that came from a clock that was ahead */
    int64_t snapshot_start;     /* atomic; -1: none */
    uint64_t snapshot_bytes;    /* atomic: of the main log, what lies before the last snapshot */
    uint64_t snapshot_data;     /* atomic: partition_data_bytes when it was taken */
    uint64_t snapshot_file_bytes; /* atomic: partition_count_snapshot_files */
    bool replica_lagging;       /* atomic: partition_set_replica_lagging */
    bool replica_full;          /* atomic: partition_set_replica_full */
    uint64_t snapshot_hold_max_us; /* atomic */
    uint64_t snapshot_hold_cpu_max_us; /* atomic */
    uint64_t snapshot_retry_us; /* atomic: maintenance starts none before */
    int64_t snapshot_stood; /* atomic: the high watermark that the last walk waited behind in vain; -1 */
    int64_t erase_below;        /* atomic: a segment boundary below which the main log must go (erase.h) */
    int64_t superseded_end;     /* atomic: no record from here on supersedes data (kv/superseded.h) */
    uint64_t superseded_seen;   /* under the lock: the kv_superseded that this covers */
    bool snapshot_asked;        /* atomic: maintenance did, and it is not done */
    uint64_t keys;              /* atomic: as last seen under the lock */
    uint64_t other_dbs[KV_DATABASES / 64]; /* atomic: a bit for each other database that has keys */
    uint64_t db0_keys;          /* the same, of database 0 */
    uint64_t expired_total, evicted_total; /* the same */
    uint64_t expires;           /* atomic: maintenance looks only where there are some */
    uint64_t timed;             /* the same of hashes with fields that expire */
    struct partition_memory memory;
    struct partition_flow flow;
    struct partition_split split;
    struct tracked_appends appends; /* under the lock */
    uint32_t expiry_owed;       /* under the lock: keys that writers have to remove */
    bool rebuilding;            /* atomic */
    int64_t applied;            /* atomic: a follower's memory is the main log up to here (apply.c); the leader's is its end */
    uint32_t cuts;              /* atomic: how often the log was cut or replaced, or memory thrown away */
    uint32_t apply_cuts;        /* of which `apply` knows */
    struct replay apply;        /* the applier's (apply.c) */
    int64_t replay_end;         /* atomic: the log end at the last reload; replica reads wait until it is applied */
    int64_t stale_from;         /* atomic: below, memory is a fuzzy snapshot that its log has not made whole yet */
    int64_t keys_readable_from; /* atomic: partition_keys_readable_from */
    int64_t pinned;             /* atomic: the log stays from here on for a replica that gets a snapshot; INT64_MAX: no pin */
    int32_t promotion_epoch;    /* atomic: partition_promotion_epoch */
    int32_t lossy_epoch;        /* atomic: partition_lossy_epoch */
    int32_t first_led_epoch; /* under the lock; see partition_first_led_epoch */
    uint64_t former_lease_end_us; /* atomic */
    int32_t epoch_outside_isr;    /* atomic */
    bool replica_was_read, out_of_sync, has_blocked_readers; /* atomic: replica_reads.h */
    bool applying, applying_reset;      /* under the lock: replica_reads.h */
    int64_t loaded_at;                  /* the same: the applied offset that ends loading */
    struct checked_placement checked_placement;
    uint16_t slots_gained;      /* atomic: since formation, modulo 2^16 */
    bool has_slots;             /* atomic */
    bool outbox_idle;           /* atomic: outbox_is_idle */
    bool outbox_starting; /* atomic: the role is LEADER, but the relay has not been woken yet */
    uint64_t transit_until_us;  /* atomic: partition_in_transit */
};

_Static_assert(offsetof(struct partition, parking.count) + 4 <= 64, "entering and leaving look at one cache line");

/* A worker's woken parks: one mail for all of them. */
struct waker {
    struct mail mail;
    struct partitions *ps;
    struct list woken; /* under park_mutex */
    bool posted;       /* under park_mutex */
};

struct snapshot_request {
    struct list node;
    uint32_t index;
    void (*done)(void *arg, int err);
    void *arg;
    bool automatic;                 /* by partition_snapshot_due: at most one a partition */
    struct snapshot_draft *written; /* owned, the snapshot thread's; NULL: not written yet */
};

/* slot_routing.c; all atomic */
struct slot_routing {
    uint32_t version;
    uint32_t formed;
    uint64_t offset_base;
    uint64_t layout_version; /* placement_marker.h */
    uint32_t limit;   /* the highest owner + 1 */
    uint32_t owning;  /* partitions that have slots */
    uint16_t *owners; /* owned, by slot; NULL: the formed partitions have equal ranges */
};

struct partitions {
    uint32_t magic;
    struct partitions_options o;
    bool primary_mode; /* atomic */
    struct partition *all; /* owned: a partition array */
    _Atomic uint32_t count; /* changed under grow_mutex */
    struct slot_routing slots;
    struct mutex grow_mutex; /* before all other locks */
    bool recovery_begun;     /* under grow_mutex */
    struct futex_lock spanning; /* held by the exclusive holder, and keeps new shared ones out */
    uint32_t spanning_shared;   /* atomic: shared holders */
    struct parking spanning_parking;
    struct mutex park_mutex;
    struct waker *wakers;
    unsigned waker_count;
    bool ready; /* atomic */
    uint32_t followers; /* atomic */
    struct partition_tapper *tapper; /* atomic, borrowed; NULL: none so far */
    bool judging; /* atomic: recovery has not looked for incomplete commands yet */
    bool serving_ended;      /* atomic */
    bool tracks_appends;     /* atomic: pending_writes.h */
    bool refuses_stale;      /* atomic: replica_reads.h */
    int64_t pending_write_ends[4096]; /* atomic: pending_writes.h */
    bool standby;            /* atomic */
    uint64_t lease_until_us; /* atomic: CLOCK_BOOTTIME; UINT64_MAX: for ever */

    struct mutex mutex;
    pthread_cond_t maintenance_wake;
    pthread_cond_t idle; /* a job ended */
    bool catching_up; /* atomic: the job of maintenance_enter is queued or runs */
    pthread_t maintenance;
    bool maintenance_started;
    unsigned idle_ms;       /* atomic: between two looks at rest, if a test has set it */
    int64_t rests_until_ms; /* atomic: a timer that ends before would be late. 0: none would */
    bool stopping; /* atomic; set under mutex */
    struct list snapshot_requests;
    bool snapshot_running;
    _Atomic uint32_t pauses; /* enum pause_reason, for all partitions */
    uint32_t snapshot_delay_us; /* atomic */
    const struct partition *flow_stalled; /* atomic, borrowed: the last one that stalled; NULL: none */
    uint64_t snapshot_written;  /* atomic: bytes of snapshots that are not published yet */
    uint64_t log_bytes_seen; /* of all main logs at the last look of snapshot_triggers.c; the maintenance thread only */
    bool disk_short; /* atomic: no log is kept for who lags */
    uint32_t jobs; /* background jobs under way */
    struct freeing *freeing; /* counted: what is freed in the background may outlive this */

    /* cache_mode.c; both atomic */
    bool cache_wanted;
    uint64_t backlog_bytes;

    /* outbox.c; both atomic */
    const struct outbox_host *outbox_host; /* borrowed; NULL: none */
    uint64_t outbox_bound;

    /* evict.c; all atomic */
    _Atomic uint64_t evict_requested, evict_served; /* partitions_take_eviction_request */
    bool evict_woken;       /* the thread was woken, and has not begun its round */
    uint32_t pools_version; /* odd while policies or pools change */
    uint32_t pools_applied; /* so many partitions know the policies */
    struct kv_db_set own_pools;
    bool has_own_pool[MEMORY_POOLS]; /* the same, by database */

    /* memory_accounting.c; all atomic */
    uint64_t report_step;
    struct memory_pool pools[MEMORY_POOLS];
};

static inline uint32_t pool_of(const struct partitions *ps, uint32_t db)
{
    return GM_UNLIKELY(__atomic_load_n(&ps->has_own_pool[db], __ATOMIC_RELAXED)) ? db : MEMORY_POOL_SHARED;
}

/* lock.c */
void parking_init(struct parking *k, struct partitions *ps, struct partition *p);
void wakers_init(struct partitions *ps);
/* 0, or ERR_PARKED / ERR_BUSY after the wait of P2. */
int partition_lock_slow(struct partition *p, struct partition_park *park);
/* Under the lock. Returns 0 and keeps it if the caller needs none of the reserved keys. Otherwise releases it:
 * ERR_PARKED until the keys are no longer reserved, or ERR_BUSY. */
int partition_park_reserved(struct partition *p, struct partition_park *park);
/* The keyspace for callers that need only KV_DB_INTERNAL. Under the lock. */
static inline struct kv *partition_internal_kv(const struct partition *p)
{
    return GM_UNLIKELY(p->internal_kv != NULL) ? p->internal_kv : p->kv;
}
static inline bool keys_are_reserved(const struct partition *p)
{
    return (p->pauses & pauses_blocking(KEYS_INTERNAL)) != 0;
}
/* Also waits for those of the partition's own pause reasons that block `access` to a client database. */
static inline int partition_lock_for(struct partition *p, uint32_t db, enum key_access access, struct partition_park *park) NO_THREAD_SAFETY_ANALYSIS
{
    int err = GM_LIKELY(futex_lock_try(&p->lock)) ? 0 : partition_lock_slow(p, park);

    if (err != 0 || GM_LIKELY(p->pauses == 0) || db == PARTITION_NO_KEYS)
        return err;
    return p->pauses & pauses_blocking(db < KV_DATABASES ? access : KEYS_INTERNAL) ? partition_park_reserved(p, park) : 0;
}
static inline int partition_lock_worker(struct partition *p, uint32_t db, struct partition_park *park)
{
    return partition_lock_for(p, db, KEYS_INTERNAL, park);
}
static inline int partition_lock_client(struct partition *p, uint32_t db, struct partition_park *park)
{
    return partition_lock_for(p, db, KEYS_CLIENTS, park);
}
/* Also waits until the keys are not reserved. */
void partition_lock_background(struct partition *p);
void partition_lock_no_keys(struct partition *p);
void parking_wake_all(struct parking *k);
void partition_wake_parked(struct partition *p);
static inline void partition_unlock(struct partition *p) NO_THREAD_SAFETY_ANALYSIS
{
    futex_lock_release(&p->lock);
    if (GM_UNLIKELY(__atomic_load_n(&p->parking.count, __ATOMIC_SEQ_CST) != 0))
        partition_wake_parked(p);
}
int spanning_lock_shared(struct partitions *ps, struct partition_park *park);
void spanning_wait_shared(struct partitions *ps); /* without a time limit */
void spanning_unlock_shared(struct partitions *ps);
void spanning_lock_exclusive(struct partitions *ps);
void spanning_unlock_exclusive(struct partitions *ps);
/* Parks whatever the lock does: the partition hands over (rule 21). ERR_PARKED. */
int partition_park_here(struct partition *p, struct partition_park *park);
/* Openings of queues have ended: all that wait for one look again. */
void partition_unpark_opened(struct partition *p);
/* Wakes one of each parking that has some although nobody holds its lock; maintenance calls it as a safety net. True: somebody was parked. */
bool parking_nudge(struct partitions *ps);

/* partition.c */
/* For the lock order check of debug builds: whether this thread holds a single partition. */
void partition_note_held(bool is_held);
void partition_fail(struct partition *p, int err, const char *why);
void guard_fill(struct partition_guard *g, struct partition *p, uint32_t db, struct batch_builder *builder);
/* This node begins to lead: its clock is taken to be right at this moment. Under the lock. */
void partition_begin_time(struct partition *p);
#define PARTITION_BUILDER_KEPT (64u << 10) /* a larger batch buffer is freed */
#define PARTITION_LEAVE_ROOM (1u << 20)    /* of a batch: for what leaving adds, pops of blocked clients and the participants */
static inline bool partition_batch_fits(const struct partition_guard *g)
{
    return GM_LIKELY(g->fx.batch->bytes.len <= PARTITION_BUILDER_KEPT) || g->fx.batch->bytes.len <= g->p->ps->o.batch_max;
}
/* Before blocked clients are served: the expired keys that readers have met go, where a write may be made. */
void partition_expire_met(struct partition_guard *g, bool may_write);
static inline void partition_tell_left(struct partition_guard *guards, uint32_t n, bool appended)
{
    const struct partitions_options *o = &guards[0].p->ps->o;

    if (GM_UNLIKELY(guards[0].followed) && o->left != NULL)
        o->left(o->left_arg, guards, n, appended);
}
void partition_note_counts(struct partition *p); /* under the lock: for who looks without it */
void partitions_job_begin(struct partitions *ps);
void partitions_job_end(struct partitions *ps);
/* Memory and log have parted (an append failed): forget the memory and replay. On a background thread, later. */
void partition_rebuild(struct partition *p, int err);
/* What was seen of log or memory so far is true no more: for who reads ahead (apply.c) and for a snapshot's walk, which begins again. Under the lock, or where
 * the log is cut. */
void partition_note_cut(struct partition *p);
char *partition_kv_dir(const struct partition *p); /* owned by the caller */
int partition_newest_snapshot(const char *dir, int64_t *ret_start); /* by its name; ERR_NOT_FOUND */

/* role.c. 0: whoever serves clients may enter now; ERR_* why not. ERR_PARKED: `park` was registered. */
int partition_admit_slow(struct partition *p, struct partition_park *park);
/* One branch on a node alone: open, leader, no lease to look at. */
static inline int partition_admit(struct partition *p, struct partition_park *park)
{
    uint32_t odd = (__atomic_load_n(&p->state, __ATOMIC_ACQUIRE) ^ PARTITION_OPEN) |
                   (__atomic_load_n(&p->role, __ATOMIC_RELAXED) ^ PARTITION_LEADER) | __atomic_load_n(&p->leased, __ATOMIC_RELAXED);

    return GM_LIKELY(odd == 0) ? 0 : partition_admit_slow(p, park);
}
/* Whether clients must stay out of this database (partitions_keys_frozen). Under the lock. */
static inline bool partition_is_frozen(const struct partition *p, uint32_t db)
{
    return GM_UNLIKELY((p->ps->pauses & (PAUSED_MODE_CHANGE | PAUSED_MID_COMMAND)) == PAUSED_MODE_CHANGE) && db < KV_DATABASES;
}
/* This node appends to the partition's logs by itself. Under the lock it stands still. */
static inline bool partition_writes(const struct partition *p)
{
    return __atomic_load_n(&p->role, __ATOMIC_RELAXED) >= PARTITION_LEADER;
}
void partition_discard_changes(struct partition_guard *g); /* of a guard that must not write */
int partition_stale_refusal(struct partition *p, uint32_t db);
/* Looked at again when a command was executed (rule 20): ERR_NO_LEASE. */
static inline int partition_still_leased(const struct partition *p)
{
    return GM_LIKELY(!__atomic_load_n(&p->leased, __ATOMIC_RELAXED)) || partitions_serve(p->ps) ? 0 : ERR_NO_LEASE;
}

/* apply.c: memory anew from snapshot and log, as far as the role may show; under the lock. */
int partition_reload(struct partition *p);

/* recover.c: loads the snapshot and replays the main log into an empty kv. */
int partition_replay(struct partition *p, void (*progress)(void *arg, uint64_t bytes), void *arg);
void partition_open_empty(struct partition *p); /* before other threads can see it */
/* The newest snapshot alone: *ret_from is where its log begins, *ret_whole the offset from which on memory is consistent. */
int partition_load_snapshot(struct partition *p, int64_t *ret_from, int64_t *ret_whole);

/* maintenance.c */
/* Before a writer's batch is appended, while expiry is behind. */
void partition_expire_along(struct partition_guard *g);
/* Enters for work on keys. The maintenance thread also runs the queues' timers, so it never `waits` for reserved keys: a background job repeats the work. */
void maintenance_enter(struct partition *p, bool waits, struct partition_guard *g);
void maintenance_start(struct partitions *ps);
/* A timer ends then: the thread must not rest beyond it. Any thread, also under a partition's lock. */
void maintenance_due(struct partitions *ps, int64_t at_ms);

/* outbox.c: as outbox_host.wake */
struct outbox_lane;
void partition_wake_outbox(struct partition *p, const struct outbox_lane *lane);

/* slot_split.c, cache_mode_batch_split.c */
void partition_record_batch(struct partition *p, const struct batch_builder *b); /* under the lock */
void batch_put_key_effects(const struct batch_builder *b, struct buf *out);

/* memory_accounting.c */
void partition_note_memory(struct partition *p); /* under the lock */
void partition_release_memory(struct partition *p);
uint32_t partition_databases_end(const struct partition *p); /* no database from here on has been used */

/* replica_lag_throttle.c */
void partition_flow_next_window(struct partition *p); /* under the lock */

/* evict.c */
/* The pool exceeds its limit by `over`. Any thread, also under a partition's lock. */
void partitions_start_eviction(struct partitions *ps, uint32_t pool, uint64_t over);
/* Before a writer's batch is appended, while the pool of its database exceeds its limit. */
void partition_evict_along(struct partition_guard *g);
/* Of the thread of the partitions. True: there is still too much, and keys that may go. */
bool partitions_evict_round(struct partitions *ps, bool waits);
void maintenance_stop(struct partitions *ps);

/* snapshot_triggers.c. True: there is little space left or the logs grow fast, look again soon. */
bool snapshots_start_due(struct partitions *ps, uint64_t now_us);
bool partition_snapshot_fits(const struct partition *p); /* on the disk, beside the other engines */
/* What a snapshot would write, about. */
uint64_t partition_data_bytes(struct partition *p);
/* How much of the main log from before the snapshot stays for replicas that lag. */
uint64_t partition_keep_bytes(const struct partition *p);
/* Snapshot files have come or gone: updates the disk usage of the keys. Not under replica_mutex. */
void partition_count_snapshot_files(struct partition *p);
/* Bytes of the main log that lie before an offset. */
uint64_t partition_log_behind(struct partition *p, int64_t offset);

/* snapshots.c */
/* As partitions_snapshot, for one that has become due. */
void partition_snapshot_due(struct partition *p);
/* Log that was kept behind the snapshot goes. */
void partition_trim(struct partition *p);
void snapshots_stop(struct partitions *ps);

#define ALOAD(p) __atomic_load_n(p, __ATOMIC_ACQUIRE)
#define ALOADX(p) __atomic_load_n(p, __ATOMIC_RELAXED)
#define ASTORE(p, v) __atomic_store_n(p, v, __ATOMIC_RELEASE)
#define ASTOREX(p, v) __atomic_store_n(p, v, __ATOMIC_RELAXED)

/* The log gets short behind each snapshot: there is little room, here or where it has to be copied to, or it is to hold no keys. */
static inline bool partition_is_short(const struct partition *p)
{
    if (ALOADX(&p->cache.on) && (!ALOADX(&p->replica_lagging) || log_start(p->main) < ALOADX(&p->cache.purge_end)))
        return true;
    return ALOADX(&p->ps->disk_short) || ALOADX(&p->replica_full);
}

/* A leader's append to its main log; see cache_append. */
static inline int partition_append(struct partition *p, struct batch_builder *b, bool keep_offset)
{
    bool tracks = ALOADX(&p->ps->tracks_appends) && !ALOADX(&p->cache.lost); /* a lost cache also appends a reset */
    int64_t start = tracks ? log_end(p->main) : 0, base;
    int err;

    if (GM_UNLIKELY(p->flow.bytes >= FLOW_WINDOW_BYTES))
        partition_flow_next_window(p);
    p->flow.bytes += b->bytes.len;
    if (GM_UNLIKELY(p->split.recorded_max != 0))
        partition_record_batch(p, b);
    if (GM_UNLIKELY(ALOADX(&p->cache.on) || ALOADX(&p->cache.lost)))
        err = cache_append(p, b, keep_offset);
    else
        err = log_append(p->main, b, &base);
    if (tracks && err == 0)
        partition_note_append(p, b, start);
    return err;
}

#endif
