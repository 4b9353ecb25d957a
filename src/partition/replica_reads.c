#include "partition/replica_reads.h"

#include "base/clock.h"
#include "kv/change_hook.h"
#include "kv/replica_events.h"
#include "partition/private.h"

void partition_note_replica_read(struct partition *p)
{
    ASTOREX(&p->replica_was_read, true);
}

bool partition_take_replica_read(struct partition *p)
{
    return ALOADX(&p->replica_was_read) && __atomic_exchange_n(&p->replica_was_read, false, __ATOMIC_RELAXED);
}

static void serve_blocked_readers(struct partition *p)
{
    struct partition_guard g = {.p = p, .stale = true, .kv = kv_peek_ctx(p->kv, 0)};

    ASTOREX(&p->has_blocked_readers, kv_has_blocked(p->kv));
    if (partition_state(p) != PARTITION_OPEN || keys_are_reserved(p) || partition_is_frozen(p, 0) ||
        partition_stale_refusal(p, 0) != 0)
        return;
    g.kv.fx = &g.fx;
    g.kv.now_ms = clock_wall_ms();
    g.kv.on_replica = true;
    kv_blocked_serve(&g.kv);
}

static bool has_all_keys(const struct partition *p)
{
    return partitions_in_primary_mode(p->ps) && p->index == PRIMARY_PARTITION;
}

/* In cluster mode, clients subscribe on every master and would get each event from all replicas. */
static bool publishes_events(const struct partition *p)
{
    return has_all_keys(p) && ALOADX(&p->applied) >= ALOADX(&p->replay_end) &&
           !partition_replica_is_loading(p);
}

void partition_begin_apply(struct partition *p)
{
    const uint32_t *tracking_clients = p->ps->o.kv.heeded;

    p->applying = true;
    kv_set_apply_time(p->kv, clock_wall_ms());
    kv_set_reports_events(p->kv, publishes_events(p));
    if (has_all_keys(p) && tracking_clients != NULL && ALOADX(tracking_clients) != 0)
        partition_note_replica_read(p); /* they read from their own caches */
}

int partition_between_batches(struct partition *p, struct kv_replay *pending, bool next_is_reset)
{
    int err;

    if (!p->applying || !(kv_has_blocked(p->kv) || next_is_reset || p->applying_reset))
        return 0;
    err = kv_replay_flush(pending);
    if (err == 0 && kv_blocked_pending(p->kv))
        serve_blocked_readers(p);
    p->applying_reset = next_is_reset;
    kv_set_reports_events(p->kv, publishes_events(p) && !next_is_reset);
    return err;
}

void partition_end_apply(struct partition *p)
{
    p->applying = false;
    kv_set_apply_time(p->kv, 0);
    kv_set_reports_events(p->kv, false);
    if (kv_has_blocked(p->kv))
        serve_blocked_readers(p);
}

void partition_note_blocked_reader(struct partition *p)
{
    ASTOREX(&p->has_blocked_readers, true);
}

bool partition_has_blocked_readers(const struct partition *p)
{
    return ALOADX(&p->has_blocked_readers);
}

void partition_maintain_readers(struct partition *p) NO_THREAD_SAFETY_ANALYSIS
{
    if (!ALOADX(&p->has_blocked_readers) || !futex_lock_try(&p->lock))
        return;
    if (partition_role(p) == PARTITION_FOLLOWER)
        serve_blocked_readers(p);
    partition_unlock(p);
}

void partition_set_replica_sync(struct partition *p, enum replica_sync sync)
{
    ASTORE(&p->out_of_sync, sync != REPLICA_IN_SYNC);
    if (sync == REPLICA_NEW)
        ASTORE(&p->loaded_at, INT64_MAX);
    else if (sync == REPLICA_IN_SYNC && ALOADX(&p->loaded_at) != 0)
        ASTORE(&p->loaded_at, MIN_OF(ALOADX(&p->loaded_at), log_hw(p->main)));
}

bool partition_replica_is_loading(const struct partition *p)
{
    return partition_role(p) == PARTITION_FOLLOWER &&
           (ALOAD(&p->applied) < ALOAD(&p->loaded_at) || !partition_keys_are_current(p));
}

bool partitions_primary_replica_is_loading(struct partitions *ps)
{
    return partitions_in_primary_mode(ps) && !ALOAD(&ps->standby) &&
           partition_replica_is_loading(&ps->all[PRIMARY_PARTITION]);
}

void partitions_set_serve_stale(struct partitions *ps, bool serve)
{
    ASTOREX(&ps->refuses_stale, !serve);
}

bool partitions_serve_stale(const struct partitions *ps)
{
    return !ALOADX(&ps->refuses_stale);
}

bool partition_replica_is_too_stale(const struct partition *p)
{
    return !partitions_serve_stale(p->ps) && partition_role(p) == PARTITION_FOLLOWER &&
           (ALOAD(&p->out_of_sync) || !partitions_lease_ok(p->ps));
}
