#include "partition/replica_reads.h"

#include "partition/private.h"

bool partition_take_replica_read(struct partition *p)
{
    return ALOADX(&p->replica_was_read) && __atomic_exchange_n(&p->replica_was_read, false, __ATOMIC_RELAXED);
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
