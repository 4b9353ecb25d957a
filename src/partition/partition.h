/* Partitions: the unit of placement, locking, replication and failover. One owns a KV keyspace with its main log, the queues that hash to it (guarded by the same lock), and the topic partitions
 * that hash to it (each with its own mutex, P15).
 *
 * Lock order: spanning lock (shared) -> partitions ascending -> topic log -> pub/sub stripe. A worker never sleeps on a partition (P2): it enters at a command's start or is parked.
 * Background holders use partition_enter_background and look at partition_is_wanted (P1).
 *
 * Life of a partition: closed -> recovering (snapshot, replay; parallel over background threads) -> open -> failed (corruption or I/O error: refuses, says why, the others serve) -> closed. */
#ifndef GM_PARTITION_PARTITION_H
#define GM_PARTITION_PARTITION_H

#include "base/mutex.h"
#include "kv/kv.h"
#include "log/log.h"
#include "queue/queue.h"

struct partition;
struct partition_guard;
struct partitions;
struct propagation;

enum partition_state { PARTITION_CLOSED, PARTITION_RECOVERING, PARTITION_OPEN, PARTITION_FAILED };

#define PARTITION_KEEP_NONE 1
#define PARTITION_PROPORTIONAL UINT64_MAX /* as snapshot_log_bytes or snapshot_keep_bytes: by the size of the keys (snapshot_triggers.c) */
struct partitions_options {
    uint32_t count; /* at formation: 1..16384 */
    struct log_store *store;
    struct workers *workers;
    const char *data_dir;
    uint8_t cluster_id[16];
    uint64_t snapshot_log_bytes; /* main log grown by this much since the last snapshot starts one; default 256 MiB */
    uint64_t snapshot_keep_bytes; /* log that stays behind a snapshot for replicas that lag (rule 3); default 256 MiB; PARTITION_KEEP_NONE */
    size_t batch_max;             /* what one visit may write; default (and most) BATCH_BYTES_MAX */
    struct kv_options kv;         /* free_later NULL: freed by a background thread of the workers */
    bool clustered; /* roles follow the topology: partitions start as NONE, memory as their snapshot (rule 2), and cluster/replicate steps them */
    /* A queue without users has reached its end (auto-delete, x-expires): propose its deletion. Under the partition's lock, any thread; may only post. */
    void (*queue_ended)(void *arg, uint64_t queue_id, uint32_t partition);
    void *queue_ended_arg;
    /* See queue_table_options.end_hold_epoch. The same argument. */
    bool (*end_hold_epoch)(void *arg, uint64_t queue_id, uint32_t hold_epoch);
    /* See queue_table_options.ask_claims; NULL: nobody can hold deliveries of a former leader. The same argument. */
    bool (*queue_claims)(void *arg, uint32_t partition, uint64_t queue_id, uint64_t opened);
    /* See queue_table_options.letters; may be NULL. The same argument. */
    void (*queue_letters)(void *arg, uint32_t partition, uint64_t queue_id, uint64_t opened, bool exclusive);
    /* In a cluster: this node leads the partition and has its only in-sync copy, as far as its disk knows. Only then does recovery judge what a kill left of a command over several partitions (rule 5). Any thread;
     * NULL: never. */
    bool (*only_copy)(void *arg, uint32_t partition);
    void *only_copy_arg;
    /* A sweep of expired keys over all partitions took so long. On the partitions' thread; may be NULL. */
    void (*swept)(void *arg, uint64_t us);
    void *swept_arg;
    /* A visit ends that began while somebody followed (partitions_follow): the guards' batches are in their logs, or with `appended` false never will be. Under the locks. */
    void (*left)(void *arg, struct partition_guard *guards, uint32_t n, bool appended);
    void *left_arg;
};
int partitions_new(const struct partitions_options *options, struct partitions **ret);
/* The cluster id became known; before partitions_recover. */
void partitions_set_cluster(struct partitions *ps, const uint8_t cluster_id[16]);
void partitions_set_snapshot_sizes(struct partitions *ps, uint64_t log_bytes, uint64_t keep_bytes); /* any thread */
/* Recovers all, in parallel on background threads; calls progress now and then (any thread) and done once on a background thread; both may be NULL. A partition that fails does not fail the others. */
void partitions_recover(struct partitions *ps, void (*progress)(void *arg, uint32_t done, uint32_t total, uint64_t bytes), void (*done)(void *arg), void *arg);
bool partitions_ready(const struct partitions *ps); /* any thread */
/* Background work ends at the next good place: whoever waits for its threads waits for no snapshot. Any thread. */
void partitions_stop(struct partitions *ps);
/* Behind that and the workers' end: waits for the thread that expires and evicts, which calls back until then. */
void partitions_join(struct partitions *ps);
/* Stops background work, closes logs. No worker uses them any more. */
void partitions_free(struct partitions *ps);

/* All partitions. The number can increase at any time, and is never below that of a topology view. */
uint32_t partitions_count(const struct partitions *ps);
uint32_t partitions_formed_count(const struct partitions *ps); /* the modulus of every placement by hash */
/* Adds partitions without slots until there are `count`. Once recovery has begun, they must have no files and are open at once.
 * Does no I/O. Any thread. */
void partitions_grow(struct partitions *ps, uint32_t count);
/* In primary mode all Redis keys are in this partition, so one log orders all their writes. */
#define PRIMARY_PARTITION 0u
void partitions_set_primary_mode(struct partitions *ps, bool on); /* any thread; it moves no key */
bool partitions_in_primary_mode(const struct partitions *ps);
/* All Redis keys are in the first N partitions, some of which may have no slots. N is 1 in primary mode. */
uint32_t partitions_key_count(const struct partitions *ps);
bool partition_has_slots(const struct partition *p); /* while keys are sharded */
/* The partition that serves a slot or key in the current mode. Any thread. */
uint32_t partitions_index_of_slot(const struct partitions *ps, uint32_t slot);
uint32_t partitions_index_of_key(const struct partitions *ps, struct slice key);
/* Changes when slots move, and is odd meanwhile. Read it before looking up a key, and compare it after entering the partition. */
uint32_t partitions_slot_version(const struct partitions *ps);
struct partition *partitions_get(struct partitions *ps, uint32_t index);
uint32_t partition_index(const struct partition *p);

/* ---- placement: partition/placement.c, pure ------------------------------------------------------------------------------------------------ */
uint32_t placement_slot(struct slice key);                       /* CRC16 of the hash tag, 0..16383 */
uint32_t placement_of_slot(uint32_t slot, uint32_t partitions);  /* slot * P / 16384 */
uint32_t placement_of_key(struct slice key, uint32_t partitions);
uint32_t placement_of_topic(struct slice topic, uint32_t index, uint32_t partitions);
uint32_t placement_of_group(struct slice id, uint32_t partitions); /* groups and transactional ids */

/* ---- entering -------------------------------------------------------------------------------------------------------------------------------------- */
/* What a parked command leaves behind. A connection takes no input while it waits; when the lock is free again, it
 * is given once more what it did not consume, and runs the same command. For others `retry` runs then. */
struct parking;
struct partition_park {
    struct worker *worker; /* set before entering */
    struct conn *conn;     /* so is this, or `retry` */
    void (*retry)(struct worker *w, struct partition_park *park);
    bool waits;         /* private from here on: for its worker alone */
    struct list node;
    struct parking *at; /* where it waits; NULL: its mail is under way */
    struct parking *from;
};

/* What a holder works with. `kv.fx` gathers effects; leaving appends them as one batch. On the stack. */
struct partition_guard {
    struct partition *p;
    struct kv_ctx kv;
    struct effects fx;
    struct log *main;
    int64_t end;  /* set by leave when something was appended: the log's end behind it (the offset a quorum reply waits for); partition_guard_end */
    bool wrote;   /* set by leave: something was appended */
    uint64_t mark; /* log_commit_mark of when it was entered: for commits begun after it was left */
    bool unknown; /* set by leave with an error: it was appended, but may be undone by a failover: the client must not read that it was not done (close its connection) */
    bool background;
    bool stale; /* only reads */
    bool in_set;
    bool keys_reserved; /* by a suspended command (suspend_with_locked_keys.h): leaving does not touch Redis keys */
    bool followed; /* partitions_options.left will be told */
    size_t propagated; /* for who follows: how much of the batch it has dealt with ... */
    struct propagation *propagation; /* ... and what it has made of the visit; its own, NULL at first */
    uint32_t set_at; /* its place among the guards of partition_enter_set */
};

/* Passed as `db` by a caller that neither changes nor reveals Redis keys or the outbox: it does not wait
 * for a long script (suspend_with_locked_keys.h). Its kv context is for KV_DB_INTERNAL. */
#define PARTITION_NO_KEYS UINT32_MAX

/* 0: entered. ERR_PARKED: the park is registered (park == NULL: ERR_BUSY instead). ERR_READ_ONLY / ERR_CORRUPT / ERR_IO: the partition has failed. ERR_AGAIN: still recovering. `db` goes
 * into the kv context. Spins 5 us, waits at most 500 us. On a worker. */
int partition_enter(struct partition *p, uint32_t db, struct partition_park *park, struct partition_guard *g);
/* Serves blocked clients, appends the effects, unlocks, wakes one parked. An append that failed marks the partition failed and is returned: replies written since enter must be taken back. */
int partition_leave(struct partition_guard *g);
/* A queue that is needed is being opened (queue_open: ERR_AGAIN): `park`, whose worker and retry are set, is retried when an opening of this partition has ended. Under the lock; then leave. */
void partition_park_opening(struct partition_guard *g, struct partition_park *park);
/* It waits no more, if it did: its session goes away, or has an answer without the partition. On its worker. */
void partition_park_cancel(struct partition_park *park);
/* On its worker. */
static inline bool partition_is_parked(const struct partition_park *park)
{
    return park->waits;
}

/* P6: the keyspace when the lock is free this very instant, else NULL; only to prefetch with. Ends with partition_unpeek. */
struct kv *partition_peek(struct partition *p);
void partition_unpeek(struct partition *p);

/* What may still be written before it is left. Who would write more is refused before anything changes: a batch that is too large is taken back by rebuilding memory. */
size_t partition_guard_room(const struct partition_guard *g);

/* Behind leave: what a reply that tells of this visit has to wait for: the log's end behind what was appended, or, of who only read, its end now. */
static inline int64_t partition_guard_end(const struct partition_guard *g)
{
    return g->wrote ? g->end : g->stale ? 0 : log_end(g->main); /* who reads stale data waits for nobody */
}

/* Several partitions, ascending and without repeats, under the spanning lock held shared; leave appends one batch to each that was written, naming all participants (rule 5), before any lock is released. `guards` has
 * n elements, in the same order. */
int partition_enter_set(struct partitions *ps, const uint32_t *indexes, uint32_t n, uint32_t db, struct partition_park *park, struct partition_guard *guards);
int partition_leave_set(struct partitions *ps, struct partition_guard *guards, uint32_t n);

/* For clients that asked for stale reads (READONLY): a follower is entered too, whose memory is applied up to its high watermark (rule 2). Only to read. */
int partition_enter_stale(struct partition *p, uint32_t db, struct partition_park *park, struct partition_guard *g);

/* For housekeeping of who waits or watches there (taking blocked clients and watches out of their lists): whatever the role and without a lease, unless the partition has failed or is not recovered yet. Writes nothing. On a worker. */
int partition_enter_key_upkeep(struct partition *p, struct partition_park *park, struct partition_guard *g);
/* The same for queues, as PARTITION_NO_KEYS. */
int partition_enter_upkeep(struct partition *p, struct partition_park *park, struct partition_guard *g);

/* Background threads: waits as long as it takes, honours P1. */
void partition_enter_background(struct partition *p, uint32_t db, struct partition_guard *g);
bool partition_is_wanted(const struct partition *p); /* a worker waits: leave soon */

/* One more or one less wants to hear of every visit that begins from now on. Any thread. */
void partitions_follow(struct partitions *ps, int by);
/* Values and tables that wait to be freed in the background, and all that were. Any thread. */
void partitions_freeing(const struct partitions *ps, uint64_t *ret_pending, uint64_t *ret_done);

/* ---- roles ----------------------------------------------------------------------------------------------------------------------------------------------
 * What this node is to a partition follows the topology; cluster/replicate steps it. On a node alone every partition is LEADER at epoch 1 without lease, and none of this costs anything.
 *
 *   NONE      no replica here: entering is ERR_NOT_LEADER
 *   FOLLOWER  fetches; memory is applied up to the high watermark; only partition_enter_stale enters
 *   OPENING   elected: applies what is left of its log, then opens; entering is ERR_AGAIN (answered as "try again" or parked for a moment)
 *   LEADER    serves, as long as the node's lease runs
 *   PARKED    hands over: who enters waits in the parking, until the role changes (rule 21) or the lease ends
 *
 * The lease (rule 20) is looked at on entering and again on leaving, after the command was executed: without it entering is ERR_NO_LEASE, and leaving is too, when replies must be taken back. A write that was appended but
 * cannot be answered has an unknown outcome: the connection is closed rather than told an error that means "not done". */
enum partition_role { PARTITION_NONE, PARTITION_FOLLOWER, PARTITION_OPENING, PARTITION_LEADER, PARTITION_PARKED };
enum partition_role partition_role(const struct partition *p); /* any thread */
const char *partition_role_name(enum partition_role role);
int32_t partition_epoch(const struct partition *p);            /* leader epoch of that role; any thread */
/* The epoch since which this node has led without interruption. Under the partition's lock. */
int32_t partition_first_led_epoch(const struct partition *p);
/* The last epoch at which this node led although no set allowed it (rule 19), so that committed writes may be lost; 0: none. Any thread. */
int32_t partition_lossy_epoch(const struct partition *p);
void partition_set_lossy_epoch(struct partition *p, int32_t epoch);
/* The last epoch that this replica entered from outside the ISR; 0: none. It is set before the replica can rejoin. Any thread. */
int32_t partition_epoch_outside_isr(const struct partition *p);
void partition_set_epoch_outside_isr(struct partition *p, int32_t epoch);
/* Steps the role, under the partition's lock (background). Leaving LEADER fails commits that wait in its logs with ERR_NOT_LEADER, frees blocked clients through kv's callbacks, closes its queues and streams (their logs stay open
 * for the follower), and wakes everything that is parked. */
void partition_set_role(struct partition *p, enum partition_role role, int32_t epoch);
/* It was handed over within the last second, and the successor is not known to lead yet: that may still send clients here. Any thread. */
bool partition_in_transit(const struct partition *p);
void partition_leader_heard(struct partition *p);
/* The role changed, or the lease has ended: all that are parked try again. Any thread. */
void partition_unpark_all(struct partition *p);
/* A follower's memory follows its log: applies the main log up to `to` (or its end), under short holds of the lock. ERR_AGAIN: there is more, and others have waited; not with INT64_MAX, which is a leader's opening.
 * Background; one caller a partition at a time, none while a role is stepped. */
int partition_apply(struct partition *p, int64_t to);
int64_t partition_applied(const struct partition *p); /* any thread; the log's end while this node leads */
/* A follower's append to its main log, as its leader has it; the one append that does not take the partition's lock. */
int partition_append_replica(struct partition *p, const uint8_t *data, size_t len, int64_t *ret_end);
int partition_append_arrival(struct partition *p, struct log_arrival *a, int64_t *ret_end); /* the same of a batch that came in pieces */
/* Before the main log is cut to `end`: a snapshot that holds more goes first. Only where what was committed is given up; when the log before it has gone, too, the
 * copy has failed with ERR_CORRUPT behind partition_apply_cut, and is fetched anew. */
int partition_prepare_cut(struct partition *p, int64_t end);
/* The main log was cut to `end`, or replaced behind a snapshot that was installed: memory that holds more is built anew (rule 2). As above. */
int partition_apply_cut(struct partition *p, int64_t end);
int partition_apply_snapshot(struct partition *p);
/* A follower's memory, snapshots and main log are thrown away (put aside, log_begin_anew), whatever state they are in: it is open again, empty and at 0. As above; a copy that counts nowhere any more (D6). */
int partition_begin_anew(struct partition *p);
/* A replica elsewhere has no room for the main log: snapshots make it shorter, also of keys that were deleted. Any thread. */
void partition_set_replica_full(struct partition *p, bool full);
/* A replica is out of sync and may need log from before the last snapshot. Any thread. */
void partition_set_replica_lagging(struct partition *p, bool lagging);
/* Snapshots for those too far behind (rule 3); background. The newest one, opened, and the log pinned from its S on (until partition_pin(p, INT64_MAX), and within a bound); ERR_NOT_FOUND: there is none that the log continues. */
int partition_snapshot_open(struct partition *p, int *ret_fd, int64_t *ret_start, uint64_t *ret_size);
void partition_pin(struct partition *p, int64_t start);
/* A leader's, to be filled (`keep`: with what an earlier attempt left) and then installed whole: log and memory begin anew with it. The caller closes fd. */
int partition_snapshot_create(struct partition *p, int64_t start, bool keep, int *ret_fd);
int partition_snapshot_install(struct partition *p, int64_t start, int fd);
/* The node's lease: CLOCK_BOOTTIME in microseconds until which it may serve as leader; UINT64_MAX: for ever (a node alone). Any thread. */
void partitions_set_lease(struct partitions *ps, uint64_t until_us);
/* The partition refuses clients until its role has reached this epoch. Any thread. */
void partitions_require_epoch(struct partitions *ps, uint32_t index, int32_t epoch);
bool partitions_lease_ok(const struct partitions *ps);
bool partitions_serve(const struct partitions *ps); /* the lease runs, and partitions_end_serving was not called */
/* Rule 17, metadata: whether the node's view has every acknowledged change. If not, no interface may say that an
 * object does not exist, omit it from a list, or skip its deletion. It reports VIEW_OUTDATED as a retriable error. */
static inline bool partitions_view_is_current(const struct partitions *ps)
{
    return partitions_serve(ps);
}
#define VIEW_OUTDATED "this node reaches no majority of the cluster; try again or use another node"
/* The node stops: to clients, what it leads now or later is as without a lease. Behind the call, all that is answered is in the logs. Nothing on a node alone. Any thread. */
void partitions_end_serving(struct partitions *ps);
/* There was one, and its time ran out. */
bool partitions_lease_over(const struct partitions *ps);
/* False while fewer than min_insync replicas are in sync: level quorum is refused before it is executed (ERR_NO_REPLICAS; -NOREPLICAS, NOT_ENOUGH_REPLICAS, basic.nack). Any thread. */
bool partition_quorum_ok(const struct partition *p);
void partition_set_quorum_ok(struct partition *p, bool ok);

/* ---- parts ------------------------------------------------------------------------------------------------------------------------------------------- */
struct kv *partition_kv(struct partition *p);                 /* under the lock */
struct queue_table *partition_queues(struct partition *p);    /* under the lock; leaving flushes it */
struct log *partition_main_log(struct partition *p);
enum partition_state partition_state(const struct partition *p); /* any thread */
int partition_error(const struct partition *p);                  /* why it failed */
/* Changes whenever what was done in memory is taken back. Who was given something under the lock, and answers later, compares it under the lock. */
uint32_t partition_cuts(const struct partition *p);

/* ---- snapshots ------------------------------------------------------------------------------------------------------------------------------------------ */
/* For tests: every partition that is led here forgets its memory and builds it anew from its snapshot and log, while its clients wait. Background. */
int partitions_reload(struct partitions *ps);
/* For tests: a snapshot first waits so long for each key; it follows a change at once. Any thread. */
void partitions_set_snapshot_delay(struct partitions *ps, uint32_t us);
uint32_t partitions_snapshot_delay(const struct partitions *ps);
/* Asks for a snapshot now, on a background thread; one partition at a time. `index` UINT32_MAX: all. done(arg, err) on a background thread. */
void partitions_snapshot(struct partitions *ps, uint32_t index, void (*done)(void *arg, int err), void *arg);

struct partition_info {
    enum partition_state state;
    int error;
    uint64_t keys, expired_total, evicted_total;
    int64_t log_start, log_end, log_durable, snapshot_start;
    uint64_t log_bytes, snapshot_hold_max_us, snapshot_hold_cpu_max_us, parked_total;
};
void partition_info(struct partition *p, struct partition_info *ret); /* any thread */

#endif
