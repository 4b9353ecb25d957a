/* What this node is to a partition, and the node's lease.
 *
 * Roles are stepped by cluster/replicate, one step at a time a partition, on a background thread under the partition's lock; who enters looks at role and lease with one branch on a node alone. */
#include "base/clock.h"
#include "kv/snapshot.h"
#include "partition/former_lease.h"
#include "partition/placement_marker.h"
#include "partition/private.h"
#include "partition/replica_reads.h"
#include "partition/standby.h"

#define TRANSIT_US 1000000 /* of a partition whose logs are all empty no word comes from its leader */

/* From the row's role to the column's. The same role again is a new epoch. */
static const bool allowed[5][5] = {
    /*                      NONE   FOLLOWER OPENING LEADER PARKED */
    [PARTITION_NONE] =     {true,  true,    true,   false, false},
    [PARTITION_FOLLOWER] = {true,  true,    true,   false, false},
    [PARTITION_OPENING] =  {true,  true,    true,   true,  false},
    [PARTITION_LEADER] =   {true,  true,    true,   true,  true},
    [PARTITION_PARKED] =   {true,  true,    true,   true,  true},
};

static const char *const names[] = {"none", "follower", "opening", "leader", "parked"};

const char *partition_role_name(enum partition_role role)
{
    return names[role];
}

enum partition_role partition_role(const struct partition *p)
{
    return (enum partition_role)ALOAD(&p->role);
}

int32_t partition_epoch(const struct partition *p)
{
    return ALOAD(&p->epoch);
}

int32_t partition_promotion_epoch(const struct partition *p)
{
    return ALOAD(&p->promotion_epoch);
}

void partition_set_promotion_epoch(struct partition *p, int32_t epoch)
{
    ASTORE(&p->promotion_epoch, epoch);
}

int32_t partition_lossy_epoch(const struct partition *p)
{
    return ALOAD(&p->lossy_epoch);
}

void partition_set_lossy_epoch(struct partition *p, int32_t epoch)
{
    ASTORE(&p->lossy_epoch, epoch);
}

int32_t partition_epoch_outside_isr(const struct partition *p)
{
    return ALOAD(&p->epoch_outside_isr);
}

void partition_set_epoch_outside_isr(struct partition *p, int32_t epoch)
{
    ASTORE(&p->epoch_outside_isr, epoch);
}

int32_t partition_first_led_epoch(const struct partition *p)
{
    return p->first_led_epoch;
}

void partition_set_former_lease_end(struct partition *p, uint64_t end_us)
{
    ASTORE(&p->former_lease_end_us, end_us);
}

uint64_t partition_former_lease_end(const struct partition *p)
{
    return ALOAD(&p->former_lease_end_us);
}

bool partition_in_transit(const struct partition *p)
{
    uint64_t until = ALOAD(&p->transit_until_us);

    return until != 0 && clock_boot_us() < until;
}

void partition_leader_heard(struct partition *p)
{
    if (ALOADX(&p->transit_until_us) != 0)
        ASTORE(&p->transit_until_us, 0);
}

/* The queues forget their memory, which belongs to the leader. */
static void stop_leading(struct partition *p)
{
    ASTORE(&p->applied, log_end(p->main));
    partition_queues_close(&p->queues);
    kv_snapshot_restart(p->kv);
}

void partition_set_role(struct partition *p, enum partition_role role, int32_t epoch) NO_THREAD_SAFETY_ANALYSIS
{
    enum partition_role from;

    /* A reservation can delay this for long, and a deposed leader gets a new lease meanwhile (rule 20, leases). */
    ASTORE(&p->steps_down, role < PARTITION_OPENING);
    ASTORE(&p->reopens, role == PARTITION_OPENING);
    partition_lock_background(p);
    from = (enum partition_role)ALOADX(&p->role);
    CHECK(allowed[from][role]);
    CHECK(epoch >= ALOADX(&p->epoch));
    cache_check_resync(p);
    ASTORE(&p->epoch, epoch);
    if (from < PARTITION_OPENING)
        p->first_led_epoch = epoch;
    if (from < PARTITION_LEADER && role >= PARTITION_OPENING)
        partition_begin_time(p); /* others wrote the log so far */
    ASTORE(&p->transit_until_us, from == PARTITION_PARKED && role == PARTITION_FOLLOWER ? clock_boot_us() + TRANSIT_US : 0);
    ASTORE(&p->outbox_starting, role == PARTITION_LEADER);
    ASTORE(&p->role, (uint32_t)role);
    ASTORE(&p->steps_down, false);
    ASTORE(&p->reopens, false);
    /* What waits in the main log is not known to be done. A leader that only opens its next epoch, as when a move drops a replica, cuts nothing: that is committed then. */
    if (from >= PARTITION_OPENING && role < PARTITION_OPENING)
        log_fail_commits(p->main, ERR_NOT_LEADER);
    if (from >= PARTITION_LEADER && role < PARTITION_LEADER)
        stop_leading(p);
    else if (role == PARTITION_OPENING)
        partition_queues_close(&p->queues); /* whatever was opened to be looked at: it knows nothing of what was appended since */
    if (role == PARTITION_LEADER && partition_state(p) == PARTITION_OPEN)
        cache_reconcile(p);
    partition_unlock(p);
    if (from == PARTITION_PARKED || role != PARTITION_PARKED)
        partition_unpark_all(p);
    if (role == PARTITION_LEADER)
        partition_wake_outbox(p, NULL);
    ASTORE(&p->outbox_starting, false);
}

int partition_admit_slow(struct partition *p, struct partition_park *park)
{
    switch (ALOAD(&p->state)) {
    case PARTITION_OPEN:
        break;
    case PARTITION_FAILED:
        /* Who leads can serve, whatever became of this copy. */
        return ALOAD(&p->role) < PARTITION_OPENING ? ERR_NOT_LEADER : ALOAD(&p->error);
    default:
        return ERR_AGAIN;
    }
    switch (ALOAD(&p->role)) {
    case PARTITION_LEADER:
        return ALOAD(&p->steps_down) ? ERR_NOT_LEADER : partition_still_leased(p);
    case PARTITION_PARKED:
        if (partition_still_leased(p) != 0)
            return ERR_NO_LEASE; /* nobody knows when the handover ends */
        return park == NULL ? ERR_BUSY : partition_park_here(p, park);
    case PARTITION_OPENING:
        return ERR_AGAIN;
    default:
        return ERR_NOT_LEADER;
    }
}

/* A follower shows what it has applied, which is below the high watermark (rule 2); a former leader's memory may hold more until it is rebuilt, a fuzzy snapshot's less than it needs to be consistent. */
int partition_stale_refusal(struct partition *p, uint32_t db)
{
    int64_t applied = ALOAD(&p->applied);

    switch (ALOAD(&p->role)) {
    case PARTITION_LEADER:
        return 0; /* without a lease too: stale reads were asked for */
    case PARTITION_FOLLOWER:
        partition_note_replica_read(p);
        if (partition_replica_is_loading(p) || partition_replica_is_too_stale(p))
            return ERR_NOT_LEADER;
        if (db < KV_DATABASES &&
            (applied < partition_keys_readable_from(p) || !placement_marker_is_current(p)))
            return partitions_in_primary_mode(p->ps) || partition_leads_standby(p) ? ERR_AGAIN
                                                                                   : ERR_NOT_LEADER;
        /* A standby's log may stay ahead of its high watermark until it is promoted. */
        if (applied < ALOAD(&p->replay_end) && (!partitions_are_standby(p->ps) || applied < log_hw(p->main)))
            return ERR_AGAIN;
        return applied >= ALOADX(&p->stale_from) && applied <= log_hw(p->main) ? 0 : ERR_AGAIN;
    case PARTITION_NONE:
        return ERR_NOT_LEADER;
    default:
        return ERR_AGAIN;
    }
}

void partitions_set_lease(struct partitions *ps, uint64_t until_us)
{
    bool leased = until_us != UINT64_MAX;

    ASTORE(&ps->lease_until_us, until_us);
    if (ps->count != 0 && ALOADX(&ps->all[0].leased) != leased) {
        mutex_lock(&ps->grow_mutex);
        for (uint32_t i = 0; i < ps->count; i++)
            __atomic_store_n(&ps->all[i].leased, leased, __ATOMIC_SEQ_CST);
        mutex_unlock(&ps->grow_mutex);
    }
}

bool partitions_lease_ok(const struct partitions *ps)
{
    uint64_t until = ALOAD(&ps->lease_until_us);

    return until == UINT64_MAX || clock_boot_us() < until;
}

bool partitions_serve(const struct partitions *ps)
{
    return !__atomic_load_n(&ps->serving_ended, __ATOMIC_SEQ_CST) && partitions_lease_ok(ps);
}

void partitions_end_serving(struct partitions *ps)
{
    __atomic_store_n(&ps->serving_ended, true, __ATOMIC_SEQ_CST);
}

bool partitions_lease_over(const struct partitions *ps)
{
    return ALOAD(&ps->lease_until_us) != 0 && !partitions_lease_ok(ps);
}

bool partition_quorum_ok(const struct partition *p)
{
    return !ALOADX(&p->quorum_missing);
}

void partition_set_quorum_ok(struct partition *p, bool ok)
{
    ASTOREX(&p->quorum_missing, !ok);
}

void partitions_set_standby(struct partitions *ps, bool standby)
{
    ASTOREX(&ps->standby, standby);
}

bool partitions_are_standby(const struct partitions *ps)
{
    return ALOADX(&ps->standby);
}

void partition_set_leads_standby(struct partition *p, bool leads)
{
    ASTOREX(&p->leads_standby, leads);
}

bool partition_leads_standby(const struct partition *p)
{
    return ALOADX(&p->leads_standby) && partition_role(p) == PARTITION_FOLLOWER;
}

enum partition_role partition_role_for_reads(const struct partition *p)
{
    return partition_leads_standby(p) ? PARTITION_LEADER : partition_role(p);
}

int partition_enter_for_read(struct partition *p, uint32_t db, struct partition_park *park, struct partition_guard *g)
{
    int err = partition_enter(p, db, park, g);

    return err == ERR_NOT_LEADER && partition_leads_standby(p) ? partition_enter_stale(p, db, park, g) : err;
}

int64_t partition_keys_readable_from(const struct partition *p)
{
    return ALOAD(&p->keys_readable_from);
}

void partition_set_keys_readable_from(struct partition *p, int64_t offset)
{
    ASTORE(&p->keys_readable_from, offset);
}

int64_t partition_consistent_from(const struct partition *p)
{
    return ALOAD(&p->stale_from);
}
