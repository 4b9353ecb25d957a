/* When and where snapshots are taken: one partition at a time, on a background thread; valid once the log is durable up to the walk's end (rule 2), and only behind
 * a valid one is the log cut (P18, rule 3). */
#include <unistd.h>

#include "base/clock.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/thread.h"
#include "kv/snapshot.h"
#include "log/retention_hold.h"
#include "partition/erase.h"
#include "partition/private.h"

#define DURABLE_WAIT_US (60u * 1000000)
#define OTHERS_WAIT_US (5u * 1000000)  /* the same while other partitions wait for theirs */
#define AGAIN_US (60u * 1000000)       /* a walk is begun again for so long */
#define APPLY_WAIT_US 250000u          /* for a follower to apply the segment that was ended */
#define SEAL_LEAST (1u << 20)          /* a shorter segment goes on, unless the disk is short */
#define AHEAD_BYTES (64u << 20)        /* of snapshots that share a sync round */
#define SEAL_SHORT (64u << 10)
#define PIN_BYTES (UINT64_C(4) << 30) /* log that stays for a replica that gets a snapshot (rule 3); one that is slower than that begins anew */

static void walk_lock(void *arg) NO_THREAD_SAFETY_ANALYSIS
{
    partition_lock_background(arg);
}

static void walk_unlock(void *arg) NO_THREAD_SAFETY_ANALYSIS
{
    partition_unlock(arg);
}

static bool walk_wanted(void *arg)
{
    return partition_is_wanted(arg);
}

/* A snapshot would hold keys, but those in memory are not the log's (cache_mode.h). */
static bool keys_are_unfit(const struct partition *p)
{
    return !ALOADX(&p->cache.on) && !partition_keys_are_current(p);
}

static int64_t walk_end(void *arg)
{
    if (keys_are_unfit(arg))
        partition_note_cut(arg); /* since note_ground: this walk must not count */
    return partition_applied(arg); /* what memory holds; of a leader the log's end */
}

#define NO_PARTITION (UINT32_MAX - 1) /* as the index of a request: only its callback runs */

enum { AGAIN_MS = 5 };

/* The log and the memory that a walk goes over. Only while both are the same does its end mean anything:
 * a log that was cut below it may have grown past it again, and memory that was rebuilt showed changes
 * that its log never got. */
struct ground {
    uint32_t cuts;
    int32_t epoch;
};

static int note_ground(struct partition *p, struct ground *ret) NO_THREAD_SAFETY_ANALYSIS /* partition_unlock gives it back */
{
    enum partition_state state;

    partition_lock_background(p);
    state = partition_state(p);
    *ret = (struct ground){ALOAD(&p->cuts), partition_epoch(p)};
    partition_unlock(p);
    if (state == PARTITION_OPEN && keys_are_unfit(p))
        return ERR_BUSY;
    return state == PARTITION_OPEN ? 0 : state == PARTITION_FAILED ? partition_error(p) : ERR_AGAIN;
}

static bool is_ground(const struct partition *p, const struct ground *g)
{
    return ALOAD(&p->cuts) == g->cuts && partition_epoch(p) == g->epoch;
}

static bool others_wait(struct partitions *ps)
{
    bool some;

    mutex_lock(&ps->mutex);
    some = !list_empty(&ps->snapshot_requests);
    mutex_unlock(&ps->mutex);
    return some;
}

/* Waits until what the walk may have seen survives a power cut and cannot be undone by a failover (rule 2). With log.fsync: never
 * too, which asks for a round of its own: a log that ends below its snapshot could not be continued.
 * ERR_AGAIN: the walk's ground has changed. */
static int wait_valid(struct partition *p, int64_t end, const struct ground *g)
{
    uint64_t begun = clock_mono_us();

    if (log_durable(p->main) < end || log_hw(p->main) < end)
        log_request_sync(p->main);
    while (log_durable(p->main) < end || log_hw(p->main) < end) {
        if (!is_ground(p, g))
            return ERR_AGAIN;
        if (partition_state(p) == PARTITION_FAILED || ALOAD(&p->ps->stopping))
            return ERR_CANCELLED;
        if (clock_mono_us() - begun > (others_wait(p->ps) ? OTHERS_WAIT_US : DURABLE_WAIT_US)) {
            ASTOREX(&p->snapshot_stood, log_hw(p->main));
            return ERR_TIMEOUT;
        }
        thread_sleep_ms(AGAIN_MS);
    }
    return is_ground(p, g) ? 0 : ERR_AGAIN; /* looked at last: a log that was cut says so before it grows again */
}

/* Drops whole segments behind the snapshot, but keeps so much that a replica that was away for a moment finds its place (rule 3). */
static int cut_log(struct partition *p, int64_t snapshot) NO_THREAD_SAFETY_ANALYSIS /* partition_unlock gives it back */
{
    struct log_segment_info *segs;
    size_t n;
    uint64_t kept = 0, all = 0, keep = partition_keep_bytes(p);
    int64_t start = snapshot, cut = log_start(p->main);
    bool moved;
    int err = 0;

    futex_lock_take(&p->lock);
    mutex_lock(&p->replica_mutex);
    if (ALOADX(&p->snapshot_start) != snapshot) { /* it went meanwhile, with the log's end or with all of the log */
        mutex_unlock(&p->replica_mutex);
        partition_unlock(p);
        return 0;
    }
    start = MIN_OF(start, ALOADX(&p->pinned));
    start = MIN_OF(start, log_held_from(p->main));
    n = log_segments(p->main, NULL, 0);
    segs = mem_calloc(n, sizeof(segs[0]));
    n = MIN_OF(n, log_segments(p->main, segs, n));
    for (size_t i = n; i > 0; i--) {
        all += segs[i - 1].bytes;
        if (segs[i - 1].next > start && (segs[i - 1].next > snapshot || all < PIN_BYTES))
            continue;
        if (kept >= keep || segs[i - 1].next <= ALOADX(&p->erase_below)) {
            cut = MAX_OF(cut, segs[i - 1].next);
            break;
        }
        kept += segs[i - 1].bytes;
    }
    mem_free(segs);
    moved = cut > log_start(p->main);
    if (moved)
        err = log_advance_start(p->main, cut);
    mutex_unlock(&p->replica_mutex);
    partition_unlock(p);
    ASTOREX(&p->snapshot_bytes, partition_log_behind(p, snapshot));
    if (moved && partition_is_short(p))
        log_request_sync(p->main); /* what was dropped is unlinked behind a round */
    return err;
}

void partition_trim(struct partition *p)
{
    int64_t start = ALOADX(&p->snapshot_start);

    if (start >= 0)
        (void)cut_log(p, start); /* it is tried again */
}

/* A follower's snapshot starts at what it has applied. Below the end of a segment, all of that segment would stay. */
static void wait_applied(struct partition *p, int64_t offset)
{
    uint64_t begun = clock_mono_us();

    while (partition_applied(p) < offset && clock_mono_us() - begun < APPLY_WAIT_US && !ALOAD(&p->ps->stopping))
        thread_sleep_ms(1);
}

/* The segment that is written ends here, so that all that lies before the snapshot can go. */
static void end_segment(struct partition *p) NO_THREAD_SAFETY_ANALYSIS /* partition_unlock gives it back */
{
    struct log_segment_info *segs;
    size_t n;

    partition_lock_background(p);
    mutex_lock(&p->replica_mutex);
    n = log_segments(p->main, NULL, 0);
    segs = mem_calloc(n + 1, sizeof(segs[0]));
    n = MIN_OF(n, log_segments(p->main, segs, n));
    if (n > 0 && segs[n - 1].bytes >= (ALOADX(&p->cache.on) ? 1 : partition_is_short(p) ? SEAL_SHORT : SEAL_LEAST) && log_seal(p->main) != 0)
        diag_warn("cannot seal a segment before a snapshot", "partition=%u", p->index);
    mutex_unlock(&p->replica_mutex);
    partition_unlock(p);
    if (n > 0)
        wait_applied(p, segs[n - 1].bytes >= SEAL_LEAST ? segs[n - 1].next : segs[n - 1].base);
    mem_free(segs);
}

/* Seals the active segment whatever its size. Returns the offset at which the next one begins, or 0. */
static int64_t seal_now(struct partition *p) NO_THREAD_SAFETY_ANALYSIS /* partition_unlock gives it back */
{
    struct log_segment_info *segs;
    int64_t base = 0;

    if (partition_state(p) != PARTITION_OPEN || log_bytes(p->main) == 0)
        return 0;
    partition_lock_background(p);
    mutex_lock(&p->replica_mutex);
    if (partition_state(p) == PARTITION_OPEN && log_seal(p->main) == 0) {
        size_t n = log_segments(p->main, NULL, 0);

        segs = mem_calloc(n + 1, sizeof(segs[0]));
        n = MIN_OF(n, log_segments(p->main, segs, n));
        base = n == 0 ? 0 : segs[n - 1].base;
        mem_free(segs);
    }
    mutex_unlock(&p->replica_mutex);
    partition_unlock(p);
    return base;
}

/* The first segment boundary at or above `offset`; seals the active segment if there is none. */
static int64_t boundary_from(struct partition *p, int64_t offset)
{
    size_t n = log_segments(p->main, NULL, 0);
    struct log_segment_info *segs = mem_calloc(n + 1, sizeof(segs[0]));
    int64_t base = 0;

    for (n = MIN_OF(n, log_segments(p->main, segs, n)); n > 0 && segs[n - 1].base >= offset; n--)
        base = segs[n - 1].base;
    mem_free(segs);
    return base != 0 ? base : seal_now(p);
}

/* The log starts at or below the snapshot, so once it starts at superseded_end, no file has superseded data. */
static int64_t erasure_boundary(struct partition *p)
{
    int64_t end = ALOADX(&p->superseded_end);

    if (partition_role(p) == PARTITION_NONE || partition_state(p) != PARTITION_OPEN || end <= log_start(p->main))
        return 0;
    return boundary_from(p, end);
}

/* snapshot_triggers.c does the rest. */
static void begin_erasing(void *arg, int err)
{
    struct partitions *ps = arg;

    for (uint32_t i = 0; err == 0 && i < ps->count && !ALOAD(&ps->stopping); i++)
        ASTOREX(&ps->all[i].erase_below, erasure_boundary(&ps->all[i]));
}

void partitions_erase_deleted(struct partitions *ps)
{
    partitions_between_snapshots(ps, begin_erasing, ps);
}

/* The snapshot gets its name only while the walk's ground is still there, and counts only when it was there until
 * the name was durable: who cuts the log's end, or installs a leader's snapshot, changes it under the same mutex
 * first, and removes the file. */
static int publish(struct partition *p, const char *dir, int64_t start, const struct ground *g)
{
    int err;

    mutex_lock(&p->replica_mutex);
    err = is_ground(p, g) ? kv_snapshot_rename(dir, start) : ERR_AGAIN;
    mutex_unlock(&p->replica_mutex);
    if (err == 0)
        err = kv_snapshot_settle(dir, start);
    if (err != 0)
        return err;
    mutex_lock(&p->replica_mutex);
    if (is_ground(p, g))
        ASTOREX(&p->snapshot_start, start);
    else
        err = ERR_AGAIN;
    mutex_unlock(&p->replica_mutex);
    return err;
}

static bool walk_has_room(void *arg)
{
    struct partitions *ps = ((struct partition *)arg)->ps;

    __atomic_add_fetch(&ps->snapshot_written, 1 << 20, __ATOMIC_RELAXED); /* it is asked once per MiB */
    return log_store_has_rest(ps->o.store);
}

void partitions_set_snapshot_delay(struct partitions *ps, uint32_t us)
{
    ASTOREX(&ps->snapshot_delay_us, us);
}

uint32_t partitions_snapshot_delay(const struct partitions *ps)
{
    return ALOADX(&ps->snapshot_delay_us);
}

/* A snapshot between its walk and its publication. */
struct snapshot_draft {
    struct kv_snapshot_result result;
    struct ground ground;
    uint64_t begun_us, data_bytes;
    int err; /* of write_draft */
};

static int write_draft(struct partition *p, struct snapshot_draft *d)
{
    struct kv_snapshot_lock lock = {walk_lock, walk_unlock, walk_wanted, walk_end, p, walk_has_room};
    struct kv_snapshot_result result;
    char *dir;
    uint64_t data;
    int err = note_ground(p, &d->ground);

    d->begun_us = clock_mono_us();
    if (err == 0 && ALOADX(&p->snapshot_stood) == log_hw(p->main) && log_hw(p->main) < walk_end(p))
        err = ERR_TIMEOUT; /* nothing was committed since the last try, which waited long enough: replicas are missing */
    if (err != 0)
        return err;
    d->data_bytes = partition_data_bytes(p);
    end_segment(p);
    dir = partition_kv_dir(p);
    err = kv_snapshot_write(p->kv, &lock, dir, p->ps->o.cluster_id, p->index, &result);
    if (result.hold_max_us > ALOADX(&p->snapshot_hold_max_us))
        ASTOREX(&p->snapshot_hold_max_us, result.hold_max_us);
    if (result.hold_cpu_max_us > ALOADX(&p->snapshot_hold_cpu_max_us))
        ASTOREX(&p->snapshot_hold_cpu_max_us, result.hold_cpu_max_us);
    data = partition_data_bytes(p);
    d->data_bytes = MAX_OF(d->data_bytes, data); /* the file may hold keys that were deleted meanwhile */
    d->result = result;
    mem_free(dir);
    return err;
}

static int publish_draft(struct partition *p, const struct snapshot_draft *d)
{
    struct kv_snapshot_result result = d->result;
    char *dir = partition_kv_dir(p);
    int err = wait_valid(p, result.end, &d->ground);

    if (err == 0)
        err = publish(p, dir, result.start, &d->ground);
    if (err != 0)
        kv_snapshot_discard(dir, result.start);
    ASTOREX(&p->ps->snapshot_written, 0);
    partition_count_snapshot_files(p);
    (void)log_store_has_rest(p->ps->o.store); /* reads the free space again, now that the file counts as usage */
    if (err == 0) {
        ASTOREX(&p->snapshot_data, d->data_bytes);
        err = cut_log(p, result.start);
        ASTOREX(&p->snapshot_retry_us, 0);
        ASTOREX(&p->cache.snapshot_bytes, result.bytes);
        diag_info("snapshot", "partition=%u start=%lld end=%lld keys=%llu bytes=%llu ms=%llu hold_max_us=%llu", p->index,
                  (long long)result.start, (long long)result.end, (unsigned long long)result.keys,
                  (unsigned long long)result.bytes, (unsigned long long)((clock_mono_us() - d->begun_us) / 1000),
                  (unsigned long long)result.hold_max_us);
    }
    mem_free(dir);
    return err;
}

/* `written` may be NULL. */
static int take_once(struct partition *p, const struct snapshot_draft *written)
{
    struct snapshot_draft draft = {0};
    int err;

    if (written != NULL)
        draft = *written;
    else
        draft.err = write_draft(p, &draft);
    err = draft.err != 0 ? draft.err : publish_draft(p, &draft);
    ASTOREX(&p->ps->snapshot_written, 0);
    return err;
}

/* Writes the snapshots of `r` and of the requests behind it, so that one sync round makes them all valid. A round
 * fsyncs every changed log, which can cost more than a small snapshot. */
static void write_ahead(struct partitions *ps, struct snapshot_request *r)
{
    struct list *at = &ps->snapshot_requests; /* only this thread removes requests */
    uint64_t bytes = 0;

    while (r != NULL && r->automatic && r->written == NULL && bytes < AHEAD_BYTES && !ALOADX(&ps->disk_short) && !ALOAD(&ps->stopping)) {
        r->written = mem_zalloc(sizeof(*r->written));
        r->written->err = write_draft(&ps->all[r->index], r->written);
        bytes += r->written->result.bytes;
        mutex_lock(&ps->mutex);
        at = at->next;
        mutex_unlock(&ps->mutex);
        r = at == &ps->snapshot_requests ? NULL : LIST_ENTRY(at, struct snapshot_request, node);
    }
}

/* A walk that lost its ground begins again when the partition is open again. */
static int take(struct partition *p, const struct snapshot_draft *written)
{
    uint64_t begun = clock_mono_us();
    int err;

    while (clock_mono_us() - begun < ALOADX(&p->keys) * partitions_snapshot_delay(p->ps) && !ALOAD(&p->ps->stopping))
        thread_sleep_ms(AGAIN_MS);
    err = take_once(p, written);
    while (err == ERR_AGAIN && !ALOAD(&p->ps->stopping) && clock_mono_us() - begun < AGAIN_US) {
        thread_sleep_ms(AGAIN_MS);
        if (partition_state(p) != PARTITION_RECOVERING)
            err = take_once(p, NULL);
    }
    if (err != 0)
        diag_warn("a snapshot failed", "partition=%u error=%s", p->index, err_name(err));
    return err;
}

static int serve(struct partitions *ps, const struct snapshot_request *r)
{
    int err = 0;

    if (r->index == NO_PARTITION)
        return 0;
    /* The logs that earlier snapshots replace may still be on the disk. Maintenance asks again. */
    if (r->automatic && r->written == NULL && partition_state(&ps->all[r->index]) == PARTITION_OPEN &&
        !partition_snapshot_fits(&ps->all[r->index])) {
        ASTOREX(&ps->all[r->index].snapshot_retry_us, 0);
        return ERR_NOSPACE;
    }
    if (r->index != UINT32_MAX)
        return take(&ps->all[r->index], r->written);
    for (uint32_t i = 0; i < ps->count && !ALOAD(&ps->stopping); i++) {
        struct partition *p = &ps->all[i];
        bool unused = !partition_has_slots(p) && partition_state(p) == PARTITION_OPEN && log_end(p->main) == 0;
        int one;

        if (unused)
            continue;
        wait_applied(p, seal_now(p)); /* as in Redis, no deleted key remains after SAVE or BGREWRITEAOF */
        one = take(p, NULL);
        if (err == 0)
            err = one;
    }
    return err;
}

struct snapshot_job {
    struct bg_job job;
    struct partitions *ps;
};

static void run_snapshots(struct bg_job *job)
{
    struct snapshot_job *s = CONTAINER_OF(job, struct snapshot_job, job);
    struct partitions *ps = s->ps;

    mem_free(s);
    for (;;) {
        struct snapshot_request *r;
        int err;

        mutex_lock(&ps->mutex);
        if (list_empty(&ps->snapshot_requests) || ps->stopping) {
            ps->snapshot_running = false;
            mutex_unlock(&ps->mutex);
            break;
        }
        r = LIST_ENTRY(list_pop_front(&ps->snapshot_requests), struct snapshot_request, node);
        mutex_unlock(&ps->mutex);
        write_ahead(ps, r);
        err = serve(ps, r);
        if (r->automatic)
            ASTOREX(&ps->all[r->index].snapshot_asked, false);
        if (r->done != NULL)
            r->done(r->arg, err);
        mem_free(r->written);
        mem_free(r);
    }
    partitions_job_end(ps);
}

static void submit(struct partitions *ps, struct snapshot_request request)
{
    struct snapshot_job *s = NULL;
    struct snapshot_request *r = mem_zalloc(sizeof(*r));

    *r = request;
    mutex_lock(&ps->mutex);
    list_push_back(&ps->snapshot_requests, &r->node);
    if (!ps->snapshot_running && !ps->stopping) {
        ps->snapshot_running = true;
        ps->jobs++;
        s = mem_zalloc(sizeof(*s));
        s->ps = ps;
        s->job.run = run_snapshots;
    }
    mutex_unlock(&ps->mutex);
    if (s != NULL)
        bg_submit(ps->o.workers, BG_SNAPSHOT, &s->job);
}

void partitions_snapshot(struct partitions *ps, uint32_t index, void (*done)(void *arg, int err), void *arg)
{
    CHECK(index == UINT32_MAX || index < ps->count);
    submit(ps, (struct snapshot_request){.index = index, .done = done, .arg = arg});
}

void partition_snapshot_due(struct partition *p)
{
    ASTOREX(&p->snapshot_asked, true);
    submit(p->ps, (struct snapshot_request){.index = p->index, .automatic = true});
}

void partitions_between_snapshots(struct partitions *ps, void (*fn)(void *arg, int err), void *arg)
{
    submit(ps, (struct snapshot_request){.index = NO_PARTITION, .done = fn, .arg = arg});
}

/* No job runs any more: who still waits is told. */
void snapshots_stop(struct partitions *ps)
{
    struct list *n;

    while ((n = list_pop_front(&ps->snapshot_requests)) != NULL) {
        struct snapshot_request *r = LIST_ENTRY(n, struct snapshot_request, node);

        if (r->done != NULL)
            r->done(r->arg, ERR_CANCELLED);
        mem_free(r->written);
        mem_free(r);
    }
}
