/* Recovery of all partitions, in parallel on background threads, in two phases: first every main log is opened, verified and cut, and its end noted; then each partition loads its snapshot and replays its log
 * from there.
 *
 * In between, batches of commands over several partitions are judged (rule 5). A kill between the appends of one leaves such a batch at the end of some logs while others do not reach the offset that it names:
 * there it goes. Only who wrote it can tell, since the participants' logs on any other node may be shorter for other reasons, or not there; and only where nothing vouched for it. Sync marks are a consistent
 * cut: what one covers was complete. So no round marks anything before all are judged. */
#include <stdio.h>

#include "base/clock.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "kv/snapshot.h"
#include "kv/superseded.h"
#include "partition/private.h"

#define WINDOW (1u << 20)

struct recovery {
    struct partitions *ps;
    uint32_t count;               /* partitions that are added later are empty */
    uint32_t next, done, running; /* atomics */
    uint64_t bytes;               /* atomic */
    bool replaying;               /* the second phase */
    uint64_t begun_us;
    void (*progress)(void *arg, uint32_t done, uint32_t total, uint64_t bytes);
    void (*finished)(void *arg);
    void *arg;
    unsigned job_count;
};

static void run_phase(struct bg_job *job);

struct recovery_slot {
    struct bg_job job;
    struct recovery *r;
};

static void start_phase(struct recovery *r)
{
    struct workers *ws = r->ps->o.workers;
    unsigned n = r->job_count;

    ASTOREX(&r->next, 0);
    ASTORE(&r->running, n);
    /* The last job may be done, and r freed, before this loop is. */
    for (unsigned i = 0; i < n; i++) {
        struct recovery_slot *s = mem_zalloc(sizeof(*s));

        s->r = r;
        s->job.run = run_phase;
        bg_submit(ws, BG_RECOVERY, &s->job);
    }
}

/* ---- first: the logs ---------------------------------------------------------------------------------------------------- */

static void open_log(struct partition *p, bool is_new)
{
    char dir[32];
    int err;

    snprintf(dir, sizeof(dir), "p-%04u/main", p->index);
    err = log_open(p->ps->o.store, &(struct log_options){.kind = LOG_MAIN, .dir = dir, .log_id = p->index, .is_new = is_new}, &p->main);
    if (err == 0)
        err = log_recover(p->main);
    if (err == 0)
        p->recovered_end = log_end(p->main);
    else
        partition_fail(p, err, "the main log cannot be opened");
}

void partition_open_empty(struct partition *p)
{
    open_log(p, true);
    if (partition_state(p) == PARTITION_FAILED)
        return;
    partition_begin_time(p);
    ASTORE(&p->state, (uint32_t)PARTITION_OPEN);
}

/* ---- second: the state ----------------------------------------------------------------------------------------------------- */

/* It wrote what is in the log last, and no copy elsewhere can have been counted. */
static bool is_only_copy(const struct partition *p)
{
    const struct partitions_options *o = &p->ps->o;

    return !o->clustered || (o->only_copy != NULL && o->only_copy(o->only_copy_arg, p->index));
}

/* Whether some participant's log does not reach its part. A participant that has failed does not tell, nor does one that others wrote to; its part is what it is whatever is done here, so ours stays. */
static bool is_missing(const struct partitions *ps, const struct log_participant *parts, int n)
{
    for (int i = 0; i < n; i++) {
        const struct partition *other = &ps->all[parts[i].partition];

        if (parts[i].partition >= ps->count) /* added recently, and never stored on this node */
            continue;
        if (partition_state(other) != PARTITION_FAILED && other->recovered_end <= parts[i].offset && is_only_copy(other))
            return true;
    }
    return false;
}

/* 1: the batch is incomplete; 0, ERR_CORRUPT. */
static int judge_batch(const struct partitions *ps, const struct batch_header *h, struct slice batch)
{
    int n = log_batch_participants(h, batch, NULL, 0), err;
    struct log_participant *parts;

    if (n <= 0)
        return n;
    parts = mem_calloc((size_t)n, sizeof(parts[0]));
    n = log_batch_participants(h, batch, parts, (size_t)n);
    err = n < 0 ? n : 0;
    for (int i = 0; i < n; i++)
        if (parts[i].partition >= (ps->o.clustered ? PARTITION_COUNT_MAX : ps->count))
            err = ERR_CORRUPT;
    if (err == 0)
        err = is_missing(ps, parts, n);
    mem_free(parts);
    return err;
}

/* A snapshot counts when a mark covers its walk's end: below that the log is complete, whatever has become of others since. */
static int64_t covered_by_snapshot(const struct partition *p)
{
    char *dir = partition_kv_dir(p);
    int64_t start, end = 0;

    if (partition_newest_snapshot(dir, &start) != 0 || kv_snapshot_end(dir, start, &end) != 0)
        end = 0;
    mem_free(dir);
    return end;
}

/* 1: an incomplete batch begins at *ret_base, the first one; 0, ERR_*. Only the last batch of a log can be one after a kill, and only above the sync mark. When the ledger was lost with the marks, after a power cut
 * perhaps, any may be; and from the first on nothing in that log was covered by a mark. */
static int find_incomplete(struct partition *p, bool salvaged, int64_t *ret_base)
{
    int64_t sure = salvaged ? covered_by_snapshot(p) : log_durable(p->main);
    struct log_cursor c;
    struct batch_header h;
    struct slice batch;
    int rc, found = 0;

    log_cursor_init(&c, p->main, salvaged ? log_start(p->main) : MAX_OF(log_end(p->main) - 1, log_start(p->main)), WINDOW);
    while (found == 0 && (rc = log_cursor_next(&c, &h, &batch)) != 0) {
        found = rc < 0 ? rc : h.base_offset < sure ? 0 : judge_batch(p->ps, &h, batch);
        *ret_base = h.base_offset;
    }
    log_cursor_fini(&c);
    return found;
}

/* On one thread, when all logs are open. Where more than a last batch goes, others may be incomplete without it. */
static void judge_all(struct partitions *ps)
{
    bool salvaged = log_store_salvaged(ps->o.store), again;

    do {
        again = false;
        for (uint32_t i = 0; i < ps->count; i++) {
            struct partition *p = &ps->all[i];
            int64_t base;
            int err;

            if (partition_state(p) == PARTITION_FAILED || !is_only_copy(p))
                continue;
            err = find_incomplete(p, salvaged, &base);
            if (err == 1) {
                diag_warn("discarded an incomplete multi-partition command", "partition=%u offset=%lld behind=%lld", p->index, (long long)base,
                          (long long)(log_end(p->main) - base));
                err = log_truncate(p->main, base);
                if (salvaged)
                    p->recovered_end = base;
                again = salvaged;
            }
            if (err != 0)
                partition_fail(p, err, "a batch of its main log cannot be read, or an incomplete one truncated");
        }
    } while (again);
    log_store_salvage_judged(ps->o.store);
    ASTORE(&ps->judging, false);
}

static int replay_log(struct partition *p, int64_t from, void (*progress)(void *arg, uint64_t bytes), void *arg)
{
    struct replay r;
    int more, err = 0;

    replay_init(&r, p, from, WINDOW);
    while (err == 0 && (more = replay_gather(&r, INT64_MAX)) != 0) {
        size_t bytes = r.bytes.len;

        err = more < 0 ? more : replay_apply(&r);
        if (err == 0 && progress != NULL)
            progress(arg, bytes);
    }
    replay_fini(&r);
    return err;
}

int partition_load_snapshot(struct partition *p, int64_t *ret_from, int64_t *ret_whole)
{
    char *dir = partition_kv_dir(p);
    int err = kv_snapshot_load(p->kv, dir, p->ps->o.cluster_id, p->index, ret_from);
    struct kv_stats loaded = {0};

    *ret_whole = *ret_from;
    if (err == ERR_NOT_FOUND) {
        ASTOREX(&p->snapshot_start, -1);
        *ret_from = *ret_whole = 0;
        err = 0;
    } else if (err == 0) {
        ASTOREX(&p->snapshot_start, *ret_from);
        kv_stats(p->kv, &loaded);
        ASTOREX(&p->snapshot_bytes, partition_log_behind(p, *ret_from));
        err = kv_snapshot_end(dir, *ret_from, ret_whole);
    }
    /* Replay cannot tell what the log before the snapshot holds, or what was deleted during its walk. */
    ASTOREX(&p->superseded_end, *ret_whole);
    p->superseded_seen = kv_superseded(p->kv);
    ASTOREX(&p->snapshot_data, loaded.entry_bytes);
    partition_count_snapshot_files(p);
    mem_free(dir);
    return err;
}

int partition_replay(struct partition *p, void (*progress)(void *arg, uint64_t bytes), void *arg)
{
    int64_t from, whole;
    int err = partition_load_snapshot(p, &from, &whole);

    if (err != 0)
        return err;
    /* The log must begin where the snapshot can be continued. */
    if (log_start(p->main) > from || log_end(p->main) < from)
        return ERR_CORRUPT;
    cache_on_loaded(p, from);
    ASTORE(&p->stale_from, whole);
    return replay_log(p, from, progress, arg);
}

static void note_bytes(void *arg, uint64_t bytes)
{
    struct recovery *r = arg;
    uint64_t total = __atomic_add_fetch(&r->bytes, bytes, __ATOMIC_RELAXED);

    if (r->progress != NULL)
        r->progress(r->arg, ALOADX(&r->done), r->count, total);
}

static void recover_state(struct recovery *r, struct partition *p)
{
    char *dir = partition_kv_dir(p);
    int err;

    kv_snapshot_clean(dir);
    mem_free(dir);
    /* In a cluster nobody knows yet how much of the log is committed: memory stays at the snapshot until the leader says (rule 2). */
    err = p->ps->o.clustered ? partition_reload(p) : partition_replay(p, note_bytes, r);
    if (err != 0) {
        partition_fail(p, err,
                       err == ERR_LEVEL     ? "an effect of a kind this version does not know"
                       : err == ERR_FOREIGN ? "its snapshot belongs to another cluster or partition"
                                            : "a file of its snapshot (kv/) or main log (main/) is corrupt or missing");
        kv_clear(p->kv);
    } else {
        partition_note_counts(p);
        partition_begin_time(p);
        if (partition_writes(p))
            cache_reconcile(p);
        ASTORE(&p->state, (uint32_t)PARTITION_OPEN);
    }
    __atomic_fetch_add(&r->done, 1, __ATOMIC_RELAXED);
    note_bytes(r, 0);
}

/* ---- the phases ---------------------------------------------------------------------------------------------------------------- */

static void finish(struct recovery *r)
{
    struct partitions *ps = r->ps;
    void (*finished)(void *) = r->finished;
    void *arg = r->arg;
    uint64_t keys = 0;

    for (uint32_t i = 0; i < ps->count; i++)
        keys += ALOADX(&ps->all[i].keys);
    diag_info("partitions recovered", "partitions=%u keys=%llu log_bytes=%llu ms=%llu", ps->count, (unsigned long long)keys,
              (unsigned long long)r->bytes, (unsigned long long)((clock_mono_us() - r->begun_us) / 1000));
    mem_free(r);
    maintenance_start(ps);
    ASTORE(&ps->ready, true);
    if (finished != NULL)
        finished(arg);
    partitions_job_end(ps);
}

static void run_phase(struct bg_job *job)
{
    struct recovery_slot *s = CONTAINER_OF(job, struct recovery_slot, job);
    struct recovery *r = s->r;
    uint32_t i;

    mem_free(s);
    while ((i = __atomic_fetch_add(&r->next, 1, __ATOMIC_RELAXED)) < r->count) {
        struct partition *p = &r->ps->all[i];

        if (!r->replaying)
            open_log(p, false);
        else if (partition_state(p) != PARTITION_FAILED)
            recover_state(r, p);
        else
            __atomic_fetch_add(&r->done, 1, __ATOMIC_RELAXED);
    }
    if (__atomic_sub_fetch(&r->running, 1, __ATOMIC_ACQ_REL) != 0)
        return;
    if (r->replaying) {
        finish(r);
    } else {
        judge_all(r->ps);
        r->replaying = true;
        start_phase(r);
    }
}

void partitions_recover(struct partitions *ps, void (*progress)(void *arg, uint32_t done, uint32_t total, uint64_t bytes),
                        void (*done)(void *arg), void *arg)
{
    struct recovery *r = mem_zalloc(sizeof(*r));

    *r = (struct recovery){.ps = ps, .progress = progress, .finished = done, .arg = arg, .begun_us = clock_mono_us()};
    mutex_lock(&ps->grow_mutex);
    ps->recovery_begun = true;
    r->count = ps->count;
    mutex_unlock(&ps->grow_mutex);
    r->job_count = MIN_OF(workers_client_count(ps->o.workers), r->count);
    for (uint32_t i = 0; i < r->count; i++)
        ASTORE(&ps->all[i].state, (uint32_t)PARTITION_RECOVERING);
    ASTORE(&ps->judging, true);
    partitions_job_begin(ps);
    start_phase(r);
}
