/* Tracks whether a replica is in cache mode and has its keys, and switches the mode on a leader. See
 * cache_mode.h. */
#include "base/clock.h"
#include "base/diag.h"
#include "kv/snapshot.h"
#include "partition/private.h"
#include "partition/purpose.h"

#define RETRY_US (UINT64_C(5) * 1000000)
#define NODE_STUB_BYTES (UINT64_C(16) << 20) /* of all main logs, before snapshots remove them */
#define STUB_BYTES_MIN (UINT64_C(1) << 20)

static bool is_wanted(const struct partitions *ps)
{
    return ALOADX(&ps->cache_wanted);
}

/* Other partitions need no mode, and thus no files. */
static bool may_have_keys(const struct partition *p)
{
    return partition_has_slots(p) || partition_has_foreign_keys(p);
}

void partitions_set_cache_mode(struct partitions *ps, bool on)
{
    ASTOREX(&ps->cache_wanted, on);
}

bool partitions_in_cache_mode(const struct partitions *ps)
{
    for (uint32_t i = 0; i < ps->count; i++)
        if (ALOADX(&ps->all[i].cache.on) && partition_role(&ps->all[i]) != PARTITION_NONE)
            return true;
    return is_wanted(ps);
}

bool partition_in_cache_mode(const struct partition *p)
{
    return ALOADX(&p->cache.on) || is_wanted(p->ps);
}

bool partition_keys_are_current(const struct partition *p)
{
    return !ALOADX(&p->cache.lost) && partition_applied(p) >= ALOADX(&p->cache.resync_end);
}

bool partition_needs_resync(const struct partition *p)
{
    return ALOADX(&p->cache.lost) || ALOADX(&p->cache.gap);
}

bool partition_lacks_keys(const struct partition *p)
{
    return partition_needs_resync(p) || log_end(p->main) < ALOADX(&p->cache.resync_end);
}

/* ---- replay ---- */

void cache_drop_keys(struct partition *p)
{
    for (uint32_t db = 0; db < KV_DATABASES; db++)
        CHECK(kv_apply(p->kv, &(struct effect){.kind = EFFECT_KV_FLUSH, .db = db, .name = SLICE_LIT("")}) ==
              0);
    ASTOREX(&p->cache.lost, true);
}

static void update_mode(struct partition *p, int64_t offset)
{
    bool on = kv_in_cache_mode(p->kv);

    if (on && !ALOADX(&p->cache.on))
        ASTOREX(&p->cache.purge_end, offset);
    ASTOREX(&p->cache.on, on);
}

void cache_on_loaded(struct partition *p, int64_t start)
{
    struct partition_cache *c = &p->cache;

    partition_release_payloads(p, INT64_MAX);
    ASTOREX(&c->resync_start, 0);
    ASTOREX(&c->resync_end, 0);
    ASTOREX(&c->purge_end, start);
    ASTOREX(&c->purged_end, 0);
    /* Replay would find the first stub only after this replica has joined the ISR. */
    ASTOREX(&c->gap, is_wanted(p->ps) && log_end(p->main) > 0);
    update_mode(p, start);
    if (ALOADX(&c->on))
        cache_drop_keys(p);
    else
        ASTOREX(&c->lost, false);
}

bool cache_replays_keys(struct partition *p, const struct batch_header *h)
{
    struct partition_cache *c = &p->cache;

    if (h->base_offset < ALOADX(&c->resync_start))
        return false;
    if (h->base_sequence == CACHE_RESET)
        ASTOREX(&c->lost, false);
    else if (h->base_sequence == CACHE_STUB && !ALOADX(&c->lost))
        cache_drop_keys(p);
    return !ALOADX(&c->lost);
}

void cache_on_applied(struct partition *p, int64_t end)
{
    update_mode(p, end);
    partition_release_payloads(p, end);
}

/* ---- the leader ---- */

static void add_effect(struct batch_builder *b, const struct effect *e)
{
    effect_add(&(struct effects){.batch = b, .now_ms = b->base_timestamp}, e->kind, e->db, e->name, e->value);
}

/* Memory changes only after the append, so a failed switch changes nothing. */
static void apply_switch(struct partition *p, const struct effect *e)
{
    CHECK(kv_apply(p->kv, e) == 0);
    update_mode(p, log_end(p->main));
    diag_info("persistence of keys changed", "partition=%u persistence=%s", p->index,
              ALOADX(&p->cache.on) ? "none" : "log");
}

/* Logs the switch as a stub, so that a restart does not restore the earlier keys. */
static int switch_on(struct partition *p)
{
    const struct effect set = {.kind = EFFECT_KV_STRING_SET,
                               .db = KV_DB_INTERNAL,
                               .name = KV_CACHE_MODE_KEY,
                               .value = SLICE_LIT("\0on")};
    struct batch_builder b = {0};
    int err;

    batch_begin(&b, p->floor_ms);
    add_effect(&b, &set);
    err = cache_append_split(p, &b);
    batch_builder_fini(&b);
    if (err == 0)
        apply_switch(p, &set);
    return err;
}

void cache_begin_reset(struct batch_builder *b)
{
    batch_begin(b, 0);
    b->base_sequence = CACHE_RESET;
    /* A follower may have keys in a database that this replica has never used. */
    for (uint32_t db = 0; db < KV_DATABASES; db++)
        add_effect(b, &(struct effect){.kind = EFFECT_KV_FLUSH, .db = db});
}

int cache_append_reset(struct partition *p, struct batch_builder *b, bool persist)
{
    const struct effect del = {
        .kind = EFFECT_KV_DEL, .db = KV_DB_INTERNAL, .name = KV_CACHE_MODE_KEY, .value = SLICE_LIT("")};
    int64_t base;
    int err;

    if (persist)
        add_effect(b, &del);
    b->base_timestamp = b->max_timestamp = p->floor_ms;
    err = log_append(p->main, b, &base);
    if (err != 0)
        return err;
    if (ALOADX(&p->cache.lost))
        diag_info("the cache starts empty", "partition=%u", p->index);
    ASTOREX(&p->cache.lost, false);
    if (persist)
        apply_switch(p, &del);
    return 0;
}

int cache_append_empty_reset(struct partition *p, bool persist)
{
    struct batch_builder b = {0};
    int err;

    cache_begin_reset(&b);
    err = cache_append_reset(p, &b, persist);
    batch_builder_fini(&b);
    return err;
}

static void report_failure(const struct partition *p, int err)
{
    if (err != 0 && err != ERR_CANCELLED && err != ERR_NOT_LEADER)
        DIAG_EVERY(DIAG_WARN, "cannot apply kv.persistence; retrying", "partition=%u error=%s", p->index,
                   err_name(err));
}

void cache_reconcile(struct partition *p)
{
    struct partition_cache *c = &p->cache;
    bool wanted = is_wanted(p->ps), persist = ALOADX(&c->on) && !wanted;
    struct kv_stats stats;
    int err = 0;

    ASTOREX(&c->gap, false); /* all of the log is applied */
    kv_stats_counts(p->kv, &stats);
    if (ALOADX(&c->lost) || (persist && stats.keys == 0))
        err = cache_append_empty_reset(p, persist);
    if (err == 0 && wanted && !ALOADX(&c->on) && may_have_keys(p))
        err = switch_on(p);
    report_failure(p, err);
}

/* ---- maintenance ---- */

static void run_persist(void *arg, int err)
{
    struct partition *p = arg;

    if (err == 0 && !is_wanted(p->ps))
        err = cache_persist(p);
    report_failure(p, err);
    ASTOREX(&p->cache.persist_after_us, err == 0 ? 0 : clock_mono_us() + RETRY_US);
}

static void apply_option(struct partition *p) NO_THREAD_SAFETY_ANALYSIS
{
    struct partition_cache *c = &p->cache;

    partition_lock_no_keys(p);
    /* A suspended script's changes are in memory: only a switch to cache mode does not depend on them. */
    if (partition_may(p, TO_MAINTAIN)) {
        if (!keys_are_reserved(p))
            cache_reconcile(p);
        else if (is_wanted(p->ps) && !ALOADX(&c->on) && p->internal_kv == NULL)
            report_failure(p, switch_on(p));
    }
    partition_unlock(p);
    if (ALOADX(&c->on) && !is_wanted(p->ps) && clock_mono_us() >= ALOADX(&c->persist_after_us)) {
        ASTOREX(&c->persist_after_us, UINT64_MAX);
        partitions_between_snapshots(p->ps, run_persist, p);
    }
}

/* Whether the log may still hold keys from before the switch to cache mode. */
static bool is_purging(const struct partition *p)
{
    return ALOADX(&p->cache.on) && ALOADX(&p->cache.purged_end) != ALOADX(&p->cache.purge_end);
}

/* The purge ends once no segment holds the keys from before the switch. */
static void finish_purge(struct partition *p)
{
    int64_t end = ALOADX(&p->cache.purge_end);
    struct log_segment_info first;

    if (log_segments(p->main, &first, 1) != 0 && first.bytes != 0 && first.base < end)
        return;
    ASTOREX(&p->cache.purged_end, end);
}

/* Snapshots are small in cache mode. They remove stubs, and the keys from before the switch. */
static void start_due_snapshot(struct partition *p)
{
    struct partition_cache *c = &p->cache;
    uint64_t now_us = clock_mono_us(),
             share = MAX_OF(NODE_STUB_BYTES / ALOADX(&p->ps->slots.owning), STUB_BYTES_MIN);
    bool grown = log_bytes(p->main) >= ALOADX(&p->snapshot_bytes) + share + 2 * ALOADX(&c->snapshot_bytes);
    bool purge = is_purging(p) && ALOADX(&p->pinned) == INT64_MAX && now_us >= c->purge_after_us;

    if (!(grown || purge) || ALOADX(&p->snapshot_asked) || now_us < ALOADX(&p->snapshot_retry_us))
        return;
    if (partition_writes(p) && !partition_quorum_ok(p))
        return; /* it could not become valid, and would delay the resynchronisations */
    c->purge_after_us = now_us + RETRY_US;
    ASTOREX(&p->snapshot_retry_us, now_us + RETRY_US);
    partition_snapshot_due(p);
}

void cache_maintain(struct partition *p)
{
    bool on = ALOADX(&p->cache.on);

    if (!on && !may_have_keys(p))
        return;
    if (partition_role(p) == PARTITION_LEADER && (on != is_wanted(p->ps) || ALOADX(&p->cache.lost)))
        apply_option(p);
    if (!on || partition_role(p) == PARTITION_NONE)
        return;
    cache_limit_backlog(p, MIN_OF(log_hw(p->main), partition_applied(p)));
    if (is_purging(p))
        finish_purge(p);
    start_due_snapshot(p);
}
