/* Decides when to take snapshots. The main log after the last snapshot is replayed at startup, and uses space
 * that only the next snapshot frees. The triggers:
 *
 *   growth     kv.snapshot_log_bytes is a fixed size, and the log has grown by that much.
 *   ratio      Otherwise: a snapshot would free 1.5 times what it writes. Snapshots then add at most
 *              two thirds to the bytes logged, and files stay within 2.5 times the keys. They wait
 *              until together they free NODE_GARBAGE_BYTES, and then share a sync round.
 *   disk       All main logs together exceed a quarter of the free space. The logs that grew most are
 *              due once a snapshot frees a quarter of what it writes (a 32nd while writes are
 *              refused), and no log is retained for briefly disconnected replicas.
 *   deletions  A snapshot would halve the keys' disk usage (snapshot plus later log), and that usage
 *              is large compared with the free space.
 *   budget     The keys' disk budget is exhausted, and a 32nd of a snapshot's data was deleted.
 *   replicas   A lagging replica has a full disk, and a snapshot would halve what it must copy.
 *              No log is retained.
 *   erasure    log.erase_interval has passed, and the files hold superseded data (erase.h).
 *
 * Free space is capped by the keys' disk budget. Logs are measured from their snapshot's offset, because the
 * active segment also holds earlier records. */
#include "base/err.h"
#include "base/mem.h"
#include "kv/snapshot.h"
#include "partition/private.h"

#define FREE_SHARE 4
#define OTHERS_SHARE 20
#define WORTH_SHARE 4
#define WORTH_SHARE_FULL 32
#define SMALL_DISK (UINT64_C(1) << 30)
#define LEAST_BYTES (256u << 10) /* minimum log size for a disk-triggered snapshot */
#define NODE_GARBAGE_BYTES (UINT64_C(48) << 20)
#define GARBAGE_BYTES_MIN (UINT64_C(1) << 20) /* of one partition */
#define FAST_GROWTH_BYTES (UINT64_C(1) << 20) /* between two checks */
#define KEEP_BYTES_MIN (UINT64_C(4) << 20)
#define KEEP_BYTES_MAX (UINT64_C(256) << 20)
#define RETRY_US (60u * 1000000) /* after a failed snapshot */
#define SHORT_RETRY_US (5u * 1000000)

uint64_t partition_log_behind(struct partition *p, int64_t offset)
{
    size_t n = log_segments(p->main, NULL, 0);
    struct log_segment_info *segs = mem_calloc(n + 1, sizeof(segs[0]));
    struct log_span span;
    uint64_t bytes = 0;

    n = MIN_OF(n, log_segments(p->main, segs, n));
    for (size_t i = 0; i < n; i++) {
        if (segs[i].next <= offset) {
            bytes += segs[i].bytes;
        } else if (segs[i].base < offset &&
                   log_read(p->main, offset, log_end(p->main), 1, false, &span) == 0) {
            if (span.segment == segs[i].base)
                bytes += span.pos;
            log_span_release(&span);
        }
    }
    mem_free(segs);
    return bytes;
}

/* Returns the main log's growth since the last snapshot. */
static uint64_t grown(const struct partition *p)
{
    uint64_t bytes = log_bytes(p->main), covered = ALOADX(&p->snapshot_bytes);

    return bytes - MIN_OF(bytes, covered);
}

uint64_t
partition_data_bytes(struct partition *p) NO_THREAD_SAFETY_ANALYSIS /* partition_unlock releases the lock */
{
    const struct kv_memory *seen = &p->memory.now;
    struct kv_stats s;

    partition_lock_no_keys(p);
    if (p->internal_kv == NULL)
        kv_stats(p->kv, &s);
    else
        s.entry_bytes = ALOADX(&seen->keys) + ALOADX(&seen->outbox) + ALOADX(&seen->internal);
    partition_unlock(p);
    return s.entry_bytes;
}

static bool is_worth_it(struct partition *p, uint64_t log, uint64_t left)
{
    uint64_t data = log < LEAST_BYTES ? 0 : partition_data_bytes(p);

    /* The part of the log that added keys would only move into the snapshot. Without space, even that is tried. */
    if (left != 0)
        log -= MIN_OF(log, data - MIN_OF(data, ALOADX(&p->snapshot_data)));
    return log >= LEAST_BYTES && log >= data / (left == 0 ? WORTH_SHARE_FULL : WORTH_SHARE) &&
           data / 2 <= log_store_disk_free(p->ps->o.store); /* smaller on disk than in memory */
}

static bool is_halved(struct partition *p, uint64_t log)
{
    uint64_t on_disk = ALOADX(&p->snapshot_data) + log,
             data = on_disk < LEAST_BYTES ? 0 : partition_data_bytes(p);

    return on_disk >= LEAST_BYTES && data <= on_disk / 2 && data <= log_store_disk_free(p->ps->o.store);
}

/* Deleting large values adds almost nothing to the log, and refused writes add nothing at all. */
static bool frees_exhausted_budget(struct partition *p)
{
    uint64_t then = ALOADX(&p->snapshot_data), data;

    if (then < LEAST_BYTES || !engine_budget_exhausted(ENGINE_KEYS, ENGINE_DISK))
        return false;
    data = partition_data_bytes(p);
    return then >= data + MAX_OF(then / WORTH_SHARE_FULL, (uint64_t)LEAST_BYTES) &&
           data < log_store_disk_left(p->ps->o.store);
}

/* With budgets, a snapshot must leave some space above log.disk_reserve, where all engines stop. After deletions
 * it may use all: nothing else returns their space. */
bool partition_snapshot_fits(const struct partition *p)
{
    struct log_store *store = p->ps->o.store;
    uint64_t data = ALOADX(&p->memory.now.keys), stored = ALOADX(&p->snapshot_data) + grown(p), for_others;

    if (engine_budget(ENGINE_KEYS, ENGINE_DISK) == ENGINE_UNLIMITED || !log_store_may_grow(store) ||
        data <= stored / 2)
        return true;
    for_others = MAX_OF(engine_budget_left(ENGINE_QUEUES, ENGINE_DISK),
                        engine_budget_left(ENGINE_TOPICS, ENGINE_DISK));
    return data + MIN_OF(for_others / 8 * 7, log_store_disk_capacity(store) / OTHERS_SHARE) <
           log_store_disk_left(store);
}

void partition_count_snapshot_files(struct partition *p)
{
    char *dir = partition_kv_dir(p);
    uint64_t bytes;

    mutex_lock(&p->replica_mutex);
    bytes = kv_snapshot_disk_bytes(dir);
    engine_usage_add(ENGINE_KEYS, ENGINE_DISK, (int64_t)(bytes - ALOADX(&p->snapshot_file_bytes)));
    ASTOREX(&p->snapshot_file_bytes, bytes);
    mutex_unlock(&p->replica_mutex);
    mem_free(dir);
}

static bool has_segment_to_trim(struct partition *p)
{
    struct log_segment_info first;

    return ALOADX(&p->snapshot_bytes) >= LEAST_BYTES && log_segments(p->main, &first, 1) > 1 &&
           first.next <= ALOADX(&p->snapshot_start);
}

/* Log from before the snapshot that stays only because its segment also holds later records. */
static uint64_t stranded(struct partition *p)
{
    bool next_frees_it = partition_keep_bytes(p) == 0 && ALOADX(&p->pinned) == INT64_MAX &&
                         partition_applied(p) == log_end(p->main) && !has_segment_to_trim(p);

    return next_frees_it ? ALOADX(&p->snapshot_bytes) : 0;
}

/* What a snapshot would free; 0 unless that is 1.5 times what it writes. Keys count with their size in memory,
 * unless the last snapshot showed them to be larger in a file, as streams can be. */
static uint64_t reclaimable(struct partition *p)
{
    uint64_t file = ALOADX(&p->snapshot_file_bytes), then = ALOADX(&p->snapshot_data), log = grown(p);
    uint64_t stored = MAX_OF(file, then) + log + stranded(p);
    const struct kv_memory *now = &p->memory.now; /* no lock: this thread also runs the queues' timers */
    uint64_t written = ALOADX(&now->keys) + ALOADX(&now->outbox) + ALOADX(&now->internal);

    if (file > then && then != 0) /* keys added since then may be of another kind */
        written += (uint64_t)((double)(file - then) * (double)MIN_OF(written, then) / (double)then);
    return stored >= written + MAX_OF(written + written / 2, GARBAGE_BYTES_MIN) ? stored - written : 0;
}

/* In-sync replicas have all that a valid snapshot covers. For the others, more log than data is not worth
 * keeping: the snapshot is the shorter transfer. */
uint64_t partition_keep_bytes(const struct partition *p)
{
    uint64_t keep = ALOADX(&p->ps->o.snapshot_keep_bytes), data = ALOADX(&p->snapshot_data);

    if (keep == PARTITION_KEEP_NONE || partition_is_short(p))
        return 0;
    if (keep != PARTITION_PROPORTIONAL)
        return keep;
    data = MAX_OF(data, KEEP_BYTES_MIN);
    return ALOADX(&p->replica_lagging) ? MIN_OF(data, KEEP_BYTES_MAX) : 0;
}

void partition_set_replica_lagging(struct partition *p, bool lagging)
{
    ASTOREX(&p->replica_lagging, lagging);
}

void partition_set_replica_full(struct partition *p, bool full)
{
    if (ALOADX(&p->replica_full) != full)
        ASTOREX(&p->replica_full, full);
}

static bool erasure_needs_snapshot(const struct partition *p)
{
    int64_t below = ALOADX(&p->erase_below);

    if (below <= MAX_OF(ALOADX(&p->snapshot_start), log_start(p->main)))
        return false;
    return below <= MIN_OF(partition_applied(p), log_hw(p->main));
}

static bool erasure_needs_trim(const struct partition *p)
{
    int64_t below = ALOADX(&p->erase_below);

    return log_start(p->main) < below && below <= ALOADX(&p->snapshot_start);
}

static bool may_start(const struct partition *p, uint64_t now_us)
{
    return now_us >= ALOADX(&p->snapshot_retry_us) && !ALOADX(&p->snapshot_asked);
}

bool snapshots_start_due(struct partitions *ps, uint64_t now_us)
{
    uint64_t left = log_store_engine_disk_left(ps->o.store, ENGINE_KEYS), all = 0, snapshots = 0, each;
    uint64_t limit = ALOADX(&ps->o.snapshot_log_bytes), garbage = 0;
    uint32_t n = 0;
    bool is_short, is_large, is_fast, any = false;

    for (uint32_t i = 0; i < ps->count; i++) {
        if (partition_state(&ps->all[i]) != PARTITION_OPEN)
            continue;
        all += log_bytes(ps->all[i].main);
        snapshots += ALOADX(&ps->all[i].snapshot_data);
        if (limit == PARTITION_PROPORTIONAL && may_start(&ps->all[i], now_us))
            garbage += reclaimable(&ps->all[i]);
        n++;
    }
    is_fast = all >= ps->log_bytes_seen + FAST_GROWTH_BYTES || all + FAST_GROWTH_BYTES <= ps->log_bytes_seen;
    ps->log_bytes_seen = all;
    is_short = all > left / FREE_SHARE;
    is_large = all + snapshots > left / FREE_SHARE;
    ASTOREX(&ps->disk_short, is_short);
    each = all / MAX_OF(n, 1u) / 2;
    for (uint32_t i = 0; i < ps->count; i++) {
        struct partition *p = &ps->all[i];
        uint64_t log;
        bool for_replica = ALOADX(&p->replica_full), is_due;

        any |= for_replica;
        if (partition_state(p) != PARTITION_OPEN || !may_start(p, now_us))
            continue;
        log = grown(p);
        is_due = (limit == PARTITION_PROPORTIONAL ? garbage >= NODE_GARBAGE_BYTES && reclaimable(p) != 0
                                                  : log >= limit) ||
                 (is_short && log >= each && is_worth_it(p, log, left)) ||
                 ((is_large || for_replica) && is_halved(p, log)) || frees_exhausted_budget(p) ||
                 erasure_needs_snapshot(p);
        if (is_due && partition_snapshot_fits(p)) {
            ASTOREX(&p->snapshot_retry_us, now_us + (is_short || for_replica ? SHORT_RETRY_US : RETRY_US));
            partition_snapshot_due(p);
        } else if ((partition_keep_bytes(p) == 0 && has_segment_to_trim(p)) || erasure_needs_trim(p)) {
            partition_trim(p);
        }
    }
    return is_short || any || (is_fast && limit == PARTITION_PROPORTIONAL) || left < SMALL_DISK;
}
