#include "partition/replica_reads.h"

#include "partition/private.h"

bool partition_take_replica_read(struct partition *p)
{
    return ALOADX(&p->replica_was_read) && __atomic_exchange_n(&p->replica_was_read, false, __ATOMIC_RELAXED);
}
