/* Making, entering and leaving partitions; see partition.h, lock.c for the lock, set.c for several at once. */
#include "kv/superseded.h"
#include "partition/partition.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/partition_array.h"
#include "kv/snapshot.h"
#include "kv/change_hook.h"
#include "partition/memory_accounting.h"
#include "partition/private.h"
#include "partition/purpose.h"
#include "partition/slot_routing.h"
#include "partition/usage.h"



/* ---- background freeing ---------------------------------------------------------------------------------------------------- */

struct freeing {
    uint64_t refs; /* atomic: the partitions, and each job that waits */
    uint64_t done; /* atomic */
};

static void freeing_unref(struct freeing *f)
{
    if (__atomic_sub_fetch(&f->refs, 1, __ATOMIC_ACQ_REL) == 0)
        mem_free(f);
}

void partitions_freeing(const struct partitions *ps, uint64_t *ret_pending, uint64_t *ret_done)
{
    *ret_pending = ALOAD(&ps->freeing->refs) - 1;
    *ret_done = ALOAD(&ps->freeing->done);
}

struct free_job {
    struct bg_job job;
    struct freeing *counts;
    void (*fn)(void *p);
    void *p;
};

static void run_free(struct bg_job *job)
{
    struct free_job *f = CONTAINER_OF(job, struct free_job, job);

    f->fn(f->p);
    __atomic_add_fetch(&f->counts->done, 1, __ATOMIC_RELAXED);
    freeing_unref(f->counts);
    mem_free(f);
}

static void free_later(void *arg, void (*fn)(void *p), void *p)
{
    struct partitions *ps = arg;
    struct free_job *f = mem_zalloc(sizeof(*f));

    f->counts = ps->freeing;
    __atomic_add_fetch(&f->counts->refs, 1, __ATOMIC_RELAXED);
    f->fn = fn;
    f->p = p;
    f->job.run = run_free;
    bg_submit(ps->o.workers, BG_FREE, &f->job);
}

/* ---- background jobs, counted so that closing can wait ------------------------------------------------------------------------ */

void partitions_job_begin(struct partitions *ps)
{
    mutex_lock(&ps->mutex);
    ps->jobs++;
    mutex_unlock(&ps->mutex);
}

void partitions_job_end(struct partitions *ps)
{
    mutex_lock(&ps->mutex);
    ps->jobs--;
    pthread_cond_broadcast(&ps->idle);
    mutex_unlock(&ps->mutex);
}

/* ---- making -------------------------------------------------------------------------------------------------------------------- */

/* Rule 5: the sync marks of one round are taken while no command over several partitions is under way, nor what a kill left of one unjudged. */
static void cut_begin(void *arg) NO_THREAD_SAFETY_ANALYSIS
{
    struct partitions *ps = arg;

    while (ALOAD(&ps->judging))
        usleep(1000);
    spanning_lock_exclusive(arg);
}

static void cut_end(void *arg) NO_THREAD_SAFETY_ANALYSIS
{
    spanning_unlock_exclusive(arg);
}

static void init_partition(struct partitions *ps, uint32_t i)
{
    struct partition *p = &ps->all[i];

    MAGIC_INIT(p, PARTITION_MAGIC);
    mutex_init(&p->replica_mutex);
    p->index = i;
    p->ps = ps;
    p->snapshot_start = p->snapshot_stood = -1;
    /* A node alone leads everything; in a cluster the topology steps the roles. */
    p->role = ps->o.clustered ? PARTITION_NONE : PARTITION_LEADER;
    p->epoch = ps->o.clustered ? 0 : 1;
    p->pinned = INT64_MAX;
    parking_init(&p->parking, ps, p);
    parking_init(&p->opening, ps, p);
    parking_init(&p->reserved_parking, ps, p);
    p->opening.for_opening = p->reserved_parking.for_opening = true;
    backlog_init(&p->cache.backlog, &ps->backlog_bytes);
    p->kv = kv_new(&ps->o.kv);
    partition_queues_init(&p->queues, p, &ps->o);
    p->leased = ALOADX(&ps->all[0].leased);
}

void partitions_grow(struct partitions *ps, uint32_t count)
{
    CHECK(count <= PARTITION_COUNT_MAX);
    mutex_lock(&ps->grow_mutex);
    for (uint32_t i = ps->count; i < count; i++) {
        init_partition(ps, i);
        if (ps->recovery_begun)
            partition_open_empty(&ps->all[i]);
        ps->count = i + 1;
    }
    mutex_unlock(&ps->grow_mutex);
}

int partitions_new(const struct partitions_options *options, struct partitions **ret)
{
    struct partitions *ps;

    if (options->count < 1 || options->count > 16384)
        return ERR_INVALID;
    ps = mem_zalloc(sizeof(*ps));
    MAGIC_INIT(ps, PARTITIONS_MAGIC);
    ps->o = *options;
    ps->o.data_dir = mem_strdup(options->data_dir);
    if (ps->o.snapshot_log_bytes == 0)
        ps->o.snapshot_log_bytes = UINT64_C(256) << 20;
    if (ps->o.snapshot_keep_bytes == 0)
        ps->o.snapshot_keep_bytes = UINT64_C(256) << 20;
    if (ps->o.batch_max == 0 || ps->o.batch_max > BATCH_BYTES_MAX)
        ps->o.batch_max = BATCH_BYTES_MAX;
    if (ps->o.kv.free_later == NULL) {
        ps->o.kv.free_later = free_later;
        ps->o.kv.free_arg = ps;
    }
    ps->freeing = mem_zalloc(sizeof(*ps->freeing));
    ps->freeing->refs = 1;
    kv_forms_default(&ps->o.kv.forms);
    mutex_init(&ps->mutex);
    mutex_init(&ps->park_mutex);
    ps->lease_until_us = UINT64_MAX;
    pthread_cond_init(&ps->idle, NULL);
    list_init(&ps->snapshot_requests);
    parking_init(&ps->spanning_parking, ps, NULL);
    wakers_init(ps);
    mutex_init(&ps->grow_mutex);
    ps->all = partition_array_new(sizeof(ps->all[0]));
    partitions_grow(ps, options->count);
    partitions_set_slots(ps, options->count, NULL);
    for (uint32_t pool = 0; pool < MEMORY_POOLS; pool++)
        ps->pools[pool].limit = UINT64_MAX;
    partitions_limit_memory(ps, MEMORY_POOL_SHARED, UINT64_MAX);
    log_store_set_cut(options->store, cut_begin, cut_end, ps);
    *ret = ps;
    return 0;
}

void partitions_set_cluster(struct partitions *ps, const uint8_t cluster_id[16])
{
    memcpy(ps->o.cluster_id, cluster_id, 16);
}

void partitions_stop(struct partitions *ps)
{
    if (ps == NULL)
        return;
    mutex_lock(&ps->mutex);
    ASTORE(&ps->stopping, true);
    mutex_unlock(&ps->mutex);
}

void partitions_join(struct partitions *ps)
{
    if (ps == NULL)
        return;
    maintenance_stop(ps);
    if (ps->o.workers != NULL)
        bg_await(ps->o.workers); /* what its last look began */
}

void partitions_free(struct partitions *ps)
{
    if (ps == NULL)
        return;
    MAGIC_CHECK(ps, PARTITIONS_MAGIC);
    partitions_stop(ps);
    maintenance_stop(ps);
    mutex_lock(&ps->mutex);
    while (ps->jobs != 0)
        pthread_cond_wait(&ps->idle, &ps->mutex.m);
    mutex_unlock(&ps->mutex);
    snapshots_stop(ps);
    log_store_set_cut(ps->o.store, NULL, NULL, NULL);
    for (uint32_t i = 0; i < ps->count; i++) {
        struct partition *p = &ps->all[i];

        partition_queues_fini(&p->queues);
        backlog_fini(&p->cache.backlog);
        batch_builder_fini(&p->cache.stub);
        replay_fini(&p->apply);
        if (p->main != NULL)
            log_close(p->main);
        engine_usage_add(ENGINE_KEYS, ENGINE_DISK, -(int64_t)p->snapshot_file_bytes);
        kv_free(p->kv);
        mem_free(p->appends.entries);
        partition_release_memory(p);
        batch_builder_fini(&p->builder);
        mutex_fini(&p->replica_mutex);
        MAGIC_FINI(p, PARTITION_MAGIC);
    }
    partition_array_free(ps->all, sizeof(ps->all[0]));
    mem_free(ps->slots.owners);
    mutex_fini(&ps->grow_mutex);
    mem_free(ps->wakers);
    pthread_cond_destroy(&ps->idle);
    mutex_fini(&ps->mutex);
    mutex_fini(&ps->park_mutex);
    mem_free((char *)ps->o.data_dir);
    MAGIC_FINI(ps, PARTITIONS_MAGIC);
    freeing_unref(ps->freeing);
    mem_free(ps);
}

void partitions_set_snapshot_sizes(struct partitions *ps, uint64_t log_bytes, uint64_t keep_bytes)
{
    ASTOREX(&ps->o.snapshot_log_bytes, log_bytes);
    ASTOREX(&ps->o.snapshot_keep_bytes, keep_bytes);
}

bool partitions_ready(const struct partitions *ps)
{
    return ALOAD(&ps->ready);
}

uint32_t partitions_count(const struct partitions *ps)
{
    return ps->count;
}

void partitions_set_primary_mode(struct partitions *ps, bool on)
{
    ASTORE(&ps->primary_mode, on);
}

bool partitions_in_primary_mode(const struct partitions *ps)
{
    return ALOAD(&ps->primary_mode);
}

uint32_t partitions_key_count(const struct partitions *ps)
{
    return partitions_in_primary_mode(ps) ? 1 : partitions_shard_limit(ps);
}

struct partition *partitions_get(struct partitions *ps, uint32_t index)
{
    CHECK(index < ps->count);
    return &ps->all[index];
}

uint32_t partition_index(const struct partition *p)
{
    return p->index;
}

struct kv *partition_kv(struct partition *p)
{
    return p->kv;
}

struct queue_table *partition_queues(struct partition *p)
{
    return p->queues.table;
}

struct log *partition_main_log(struct partition *p)
{
    return p->main;
}

enum partition_state partition_state(const struct partition *p)
{
    return (enum partition_state)ALOAD(&p->state);
}

int partition_error(const struct partition *p)
{
    return ALOAD(&p->error);
}

uint32_t partition_cuts(const struct partition *p)
{
    return ALOAD(&p->cuts);
}

char *partition_kv_dir(const struct partition *p)
{
    return mem_printf("%s/p-%04u/kv", p->ps->o.data_dir, p->index);
}

void partition_note_cut(struct partition *p)
{
    __atomic_fetch_add(&p->cuts, 1, __ATOMIC_RELEASE);
}

void partition_fail(struct partition *p, int err, const char *why)
{
    if (ALOAD(&p->state) == PARTITION_FAILED)
        return;
    diag_error("partition failed", "partition=%u error=%s why=\"%s\"", p->index, err_name(err), why);
    ASTORE(&p->error, err);
    ASTORE(&p->state, (uint32_t)PARTITION_FAILED);
    partition_note_cut(p); /* its memory may hold what the log never got */
}

/* ---- entering and leaving --------------------------------------------------------------------------------------------------------- */

static struct rand *thread_rand(void)
{
    static __thread struct rand r;
    static __thread bool seeded;

    if (GM_UNLIKELY(!seeded)) {
        uint64_t seed;

        rand_secure(&seed, sizeof(seed));
        rand_seed(&r, seed);
        seeded = true;
    }
    return &r;
}

/* Who holds one partition holds no other, so a thread needs one batch for all it enters one by one, and finds it in its cache. */
static struct batch_builder *thread_builder(void)
{
    static __thread struct batch_builder b;
    static __thread bool known;

    if (GM_UNLIKELY(!known)) {
        mem_free_at_thread_exit((void **)&b.bytes.data);
        known = true;
    }
    return &b;
}

/* Another than a leader's command may have written the main log since: its time is looked at. Under the lock. */
static void note_time(struct partition *p)
{
    p->floor_ms = MAX_OF(p->floor_ms, log_last_timestamp(p->main));
}

enum { FAR_MS = 10000 }; /* rule 26, clocks: so far the clocks of leaders may differ */

void partition_begin_time(struct partition *p)
{
    int64_t wall_ms = clock_wall_ms();

    note_time(p);
    p->booted_ms = wall_ms - (int64_t)(clock_boot_us() / 1000);
    if (p->queues.table != NULL)
        queue_table_limit_time(p->queues.table, wall_ms, FAR_MS);
}

/* The time by which keys expire while one that was seen, in the log or on this worker, is ahead of the wall clock. If it fits the time that has passed since this node began to
 * lead, the clock has stepped back, and keys that went by it would die early when it is mended. If it is far ahead of that, too, it came from a wrong clock, and keys would not die
 * until the true time is there. Effects hold times of expiry as they are, so the log's own time can stay. The verdict lasts, or the keys' time would leap as the clock comes near. */
static int64_t time_of_keys(struct partition *p, int64_t seen_ms, int64_t wall_ms)
{
    if (seen_ms > p->wrong_ms && seen_ms - wall_ms > FAR_MS && seen_ms - p->booted_ms - (int64_t)(clock_boot_us() / 1000) > FAR_MS)
        p->wrong_ms = seen_ms;
    return seen_ms <= p->wrong_ms ? wall_ms : seen_ms;
}

void guard_fill(struct partition_guard *g, struct partition *p, uint32_t db, struct batch_builder *builder)
{
    struct worker *w = worker_current();
    int64_t now = w != NULL ? worker_wall_ms(w) : clock_wall_ms();
    int64_t left = w != NULL ? worker_wall_left_ms(w) : 0, seen = MAX_OF(left, p->floor_ms), keys_now = now;

    /* Whatever the database: any visit may come to expire keys. Transactions and groups order their records by the effects' time. */
    if (GM_UNLIKELY(now < seen))
        keys_now = time_of_keys(p, seen, now);
    /* Rule 10: time in effects never goes back within a log. */
    now = MAX_OF(now, p->floor_ms);
    ASTOREX(&p->entries, ALOADX(&p->entries) + 1);
    g->p = p;
    g->main = p->main;
    g->end = 0;
    g->mark = log_commit_mark();
    g->wrote = g->background = g->in_set = g->stale = g->unknown = false;
    g->keys_reserved = keys_are_reserved(p);
    g->followed = ALOAD(&p->ps->followers) != 0 && (!g->keys_reserved || db != PARTITION_NO_KEYS);
    g->propagated = 0;
    g->propagation = NULL;
    g->set_at = 0;
    batch_begin(builder, now);
    g->fx = (struct effects){builder, now, false};
    g->kv = (struct kv_ctx){.kv = partition_internal_kv(p), .fx = &g->fx, .db = db == PARTITION_NO_KEYS ? KV_DB_INTERNAL : db, .now_ms = keys_now, .rand = thread_rand()};
    g->fx.snapshot_running = kv_ctx_ready(&g->kv);
    if (GM_UNLIKELY(ALOAD(&p->ps->tapper) != NULL) && !g->keys_reserved)
        ALOADX(&p->ps->tapper)->on_enter(ALOADX(&p->ps->tapper), g);
}

void partitions_set_tapper(struct partitions *ps, struct partition_tapper *t)
{
    ASTORE(&ps->tapper, t);
}

void partitions_follow(struct partitions *ps, int by)
{
    __atomic_add_fetch(&ps->followers, (uint32_t)by, __ATOMIC_SEQ_CST);
}

/* Lock order, in debug builds: who holds one partition enters no other; sets are taken by set.c in one go. */
#ifdef GM_DEBUG
static __thread unsigned held;
#define NOTE_ENTERED() CHECK(held++ == 0)
#define NOTE_LEFT() CHECK(held-- == 1)
#else
#define NOTE_ENTERED() ((void)0)
#define NOTE_LEFT() ((void)0)
#endif

int partition_enter(struct partition *p, uint32_t db, struct partition_park *park, struct partition_guard *g)
{
    int err = partition_admit(p, park);

    if (GM_UNLIKELY(err != 0))
        return err;
    err = partition_lock_client(p, db, park);
    if (GM_UNLIKELY(err != 0))
        return err;
    err = partition_is_frozen(p, db) ? ERR_AGAIN : partition_admit(p, park);
    if (GM_UNLIKELY(err != 0)) {
        partition_unlock(p);
        return err;
    }
    NOTE_ENTERED();
    DCHECK(db >= KV_DATABASES || ALOADX(&p->db0_keys) == kv_db_size(p->kv, 0)); /* key_count.c relies on it */
    guard_fill(g, p, db, thread_builder());
    return 0;
}

uint64_t partition_entries(const struct partition *p)
{
    return ALOADX(&p->entries);
}

uint64_t partition_snapshot_file_bytes(const struct partition *p)
{
    return ALOADX(&p->snapshot_file_bytes);
}

void partition_note_held(bool is_held)
{
#ifdef GM_DEBUG
    held = is_held;
#else
    (void)is_held;
#endif
}

/* Why a partition that is not open cannot be entered, whatever its role. */
static int refusal(const struct partition *p)
{
    switch (ALOAD(&p->state)) {
    case PARTITION_OPEN:
        return 0;
    case PARTITION_FAILED:
        return ALOAD(&p->error);
    default:
        return ERR_AGAIN;
    }
}

/* Whatever the role, with `check` if memory shows nothing that may vanish. */
static int enter_reader(struct partition *p, uint32_t db, bool check, struct partition_park *park, struct partition_guard *g)
{
    int err = refusal(p);

    if (err == 0)
        err = partition_lock_worker(p, db, park);
    if (err != 0)
        return err;
    err = refusal(p);
    if (err == 0 && check)
        err = partition_is_frozen(p, db) ? ERR_AGAIN : partition_stale_refusal(p, db);
    if (err != 0) {
        partition_unlock(p);
        return err;
    }
    NOTE_ENTERED();
    note_time(p);
    guard_fill(g, p, db, thread_builder());
    g->stale = true;
    return 0;
}

int partition_enter_stale(struct partition *p, uint32_t db, struct partition_park *park, struct partition_guard *g)
{
    return enter_reader(p, db, true, park, g);
}

int partition_enter_upkeep(struct partition *p, struct partition_park *park, struct partition_guard *g)
{
    return enter_reader(p, PARTITION_NO_KEYS, false, park, g);
}

int partition_enter_key_upkeep(struct partition *p, struct partition_park *park, struct partition_guard *g)
{
    return enter_reader(p, 0, false, park, g);
}

void partition_enter_background(struct partition *p, uint32_t db, struct partition_guard *g)
{
    if (db == PARTITION_NO_KEYS)
        partition_lock_no_keys(p);
    else
        partition_lock_background(p);
    NOTE_ENTERED();
    note_time(p);
    guard_fill(g, p, db, thread_builder());
    g->background = g->kv.spares = true;
}

static void note_other_dbs(struct partition *p)
{
    uint64_t bits[ARRAY_LEN(p->other_dbs)] = {0};

    for (uint32_t db = kv_db_next(p->kv, 0); db < KV_DATABASES; db = kv_db_next(p->kv, db))
        bits[db / 64] |= (uint64_t)(kv_db_size(p->kv, db) != 0) << db % 64;
    for (size_t i = 0; i < ARRAY_LEN(bits); i++)
        ASTOREX(&p->other_dbs[i], bits[i]);
}

static void note_superseded(struct partition *p)
{
    uint64_t superseded = kv_superseded(p->kv);

    if (superseded == p->superseded_seen)
        return;
    ASTOREX(&p->superseded_end, MAX_OF(ALOADX(&p->superseded_end), partition_applied(p)));
    if (!keys_are_reserved(p)) /* otherwise some changes may not be in the log yet */
        p->superseded_seen = superseded;
}

void partition_note_counts(struct partition *p)
{
    struct kv_stats s;

    if (GM_UNLIKELY(p->internal_kv != NULL)) /* reservation_end catches up */
        return;
    note_superseded(p);
    kv_stats_counts(p->kv, &s);
    ASTOREX(&p->keys, s.keys);
    ASTORE(&p->db0_keys, kv_db_size(p->kv, 0));
    note_other_dbs(p);
    ASTOREX(&p->expired_total, s.expired_total);
    ASTOREX(&p->evicted_total, s.evicted_total);
    ASTOREX(&p->expires, s.expires);
    ASTOREX(&p->timed, s.timed);
    partition_note_memory(p);
}

/* Nothing may have been written: a follower's memory is what its leader's log says. Should something have been, it is thrown away with the memory it stands for. So is what background work has written by memory that is to be
 * rebuilt: it showed what never happened, or a part of what did. */
void partition_discard_changes(struct partition_guard *g)
{
    struct partition *p = g->p;

    if (!batch_is_empty(g->fx.batch)) {
        if (!ALOADX(&p->rebuilding))
            diag_error("changes discarded: this node is not the leader", "partition=%u role=%u", p->index, ALOADX(&p->role));
        batch_builder_fini(g->fx.batch);
        partition_rebuild(p, ERR_NOT_LEADER);
    }
}

static int leave_reader(struct partition_guard *g)
{
    struct partition *p = g->p;

    if (g->kv.met && !g->keys_reserved)
        partition_expire_met(g, false);
    partition_tell_left(g, 1, false);
    if (p->queues_stirred)
        queue_table_flush(p->queues.table, NULL); /* exclusive queues live here whoever leads (rule 18) */
    partition_discard_changes(g);
    NOTE_LEFT();
    partition_unlock(p);
    return 0;
}

size_t partition_guard_room(const struct partition_guard *g)
{
    size_t max = g->p->ps->o.batch_max - MIN_OF(g->p->ps->o.batch_max, (size_t)PARTITION_LEAVE_ROOM);

    return max - MIN_OF(max, g->fx.batch->bytes.len);
}

int partition_leave(struct partition_guard *g)
{
    struct partition *p = g->p;
    int err = 0;

    CHECK(!g->in_set);
    /* Under the lock the role stands still: who entered as a leader's client leaves as one. */
    if (GM_UNLIKELY(g->stale || !partition_writes(p) || (g->background && ALOADX(&p->rebuilding))))
        return leave_reader(g);
    if (GM_LIKELY(!g->keys_reserved)) {
        if (GM_UNLIKELY(g->kv.met))
            partition_expire_met(g, true);
        kv_blocked_serve(&g->kv);
    }
    if (GM_UNLIKELY(p->queues_stirred))
        queue_table_flush(p->queues.table, NULL);
    if (!batch_is_empty(g->fx.batch)) {
        if (GM_UNLIKELY(p->expiry_behind))
            partition_expire_along(g);
        if (GM_UNLIKELY(ALOADX(&p->ps->pools[pool_of(p->ps, g->kv.db)].owed) > 0))
            partition_evict_along(g);
        if (GM_UNLIKELY(ALOADX(&p->ps->tapper) != NULL) && !g->keys_reserved)
            kv_tap_leave(p->kv);
        err = partition_batch_fits(g) ? partition_append(p, g->fx.batch, false) : ERR_TOO_LARGE;
        partition_tell_left(g, 1, err == 0);
        if (GM_LIKELY(err == 0)) {
            g->wrote = true;
            g->end = log_end(p->main);
            p->floor_ms = g->fx.now_ms;
        } else {
            partition_rebuild(p, err);
        }
        if (GM_UNLIKELY(g->fx.batch->bytes.cap > PARTITION_BUILDER_KEPT))
            batch_builder_fini(g->fx.batch);
        partition_note_counts(p);
    } else {
        partition_tell_left(g, 1, true);
    }
    NOTE_LEFT();
    partition_unlock(p);
    if (err == 0 && !g->background) {
        err = partition_still_leased(p);
        g->unknown = err != 0 && g->wrote;
    }
    return err;
}

/* ---- memory and log have parted ------------------------------------------------------------------------------------------------------ */

#define REBUILD_AGAIN_US 100000

struct rebuild_job {
    struct bg_job job;
    struct partition *p;
};

static int rebuild(struct partition *p)
{
    if (!partition_writes(p))
        return partition_reload(p);
    kv_snapshot_restart(p->kv);
    partition_note_cut(p);
    kv_clear(p->kv);
    return partition_replay(p, NULL, NULL);
}

static void run_rebuild(struct bg_job *job) NO_THREAD_SAFETY_ANALYSIS /* partition_unlock gives it back */
{
    struct rebuild_job *r = CONTAINER_OF(job, struct rebuild_job, job);
    struct partition *p = r->p;
    int err;

    partition_lock_background(p);
    p->recovered_end = -1; /* nothing in this log is incomplete any more */
    while ((err = rebuild(p)) == ERR_NOFILE && !ALOAD(&p->ps->stopping)) { /* there will be a file descriptor again */
        partition_unlock(p);
        usleep(REBUILD_AGAIN_US);
        partition_lock_background(p);
    }
    note_time(p);
    ASTOREX(&p->rebuilding, false);
    if (err == 0)
        ASTORE(&p->state, (uint32_t)PARTITION_OPEN);
    else
        partition_fail(p, err, "its memory could not be rebuilt from its log");
    partition_note_counts(p);
    partition_unlock(p);
    if (err == 0)
        diag_info("partition rebuilt", "partition=%u keys=%llu", p->index, (unsigned long long)ALOADX(&p->keys));
    mem_free(r);
    partitions_job_end(p->ps);
}

/* A command's effects could not be appended, but its changes are in memory. With a full disk, or without a file descriptor left, the log is whole, so the memory is thrown away and rebuilt from
 * it (rule 2), and meanwhile commands are told to try again; after an I/O error the partition has failed. */
void partition_rebuild(struct partition *p, int err)
{
    struct rebuild_job *r;

    if (err != ERR_NOSPACE && err != ERR_NOFILE && err != ERR_NOT_LEADER && err != ERR_TOO_LARGE) {
        partition_fail(p, err, "the main log cannot be appended to");
        return;
    }
    if (ALOADX(&p->rebuilding) || ALOAD(&p->state) == PARTITION_FAILED)
        return;
    diag_warn("memory and log have diverged, the partition is rebuilt from its log", "partition=%u error=%s", p->index, err_name(err));
    ASTOREX(&p->rebuilding, true);
    ASTORE(&p->state, (uint32_t)PARTITION_RECOVERING);
    kv_snapshot_restart(p->kv);
    partition_note_cut(p);
    r = mem_zalloc(sizeof(*r));
    r->p = p;
    r->job.run = run_rebuild;
    partitions_job_begin(p->ps);
    bg_submit(p->ps->o.workers, BG_RECOVERY, &r->job);
}

int partitions_reload(struct partitions *ps) NO_THREAD_SAFETY_ANALYSIS /* partition_unlock gives it back */
{
    int err = 0;

    for (uint32_t i = 0; i < ps->count && err == 0; i++) {
        struct partition *p = &ps->all[i];

        partition_lock_background(p);
        if (partition_may(p, TO_MAINTAIN)) {
            p->recovered_end = -1; /* as in run_rebuild */
            err = rebuild(p);
            note_time(p);
            if (err != 0)
                partition_fail(p, err, "its memory could not be rebuilt from its log");
            partition_note_counts(p);
        }
        partition_unlock(p);
    }
    return err;
}

void partition_info(struct partition *p, struct partition_info *ret)
{
    *ret = (struct partition_info){
        .state = partition_state(p),
        .error = partition_error(p),
        .keys = ALOADX(&p->keys),
        .expired_total = ALOADX(&p->expired_total),
        .evicted_total = ALOADX(&p->evicted_total),
        .snapshot_start = ALOADX(&p->snapshot_start),
        .snapshot_hold_max_us = ALOADX(&p->snapshot_hold_max_us),
        .snapshot_hold_cpu_max_us = ALOADX(&p->snapshot_hold_cpu_max_us),
        .parked_total = ALOADX(&p->parking.total),
    };
    /* p->main is set before the state leaves PARTITION_RECOVERING and stays. */
    if (ret->state == PARTITION_OPEN || (ret->state == PARTITION_FAILED && p->main != NULL)) {
        ret->log_start = log_start(p->main);
        ret->log_end = log_end(p->main);
        ret->log_durable = log_durable(p->main);
        ret->log_bytes = log_bytes(p->main);
    }
}
