#include "log/owner.h"

#include <stdlib.h>

#include "log/private.h"

bool log_claim(struct log *l, uint32_t partition)
{
    uint16_t owner = 0;

    return __atomic_compare_exchange_n(&l->owner, &owner, (uint16_t)(partition + 1), false, __ATOMIC_ACQ_REL,
                                       __ATOMIC_ACQUIRE) ||
           owner == partition + 1;
}

void log_unclaim(struct log *l)
{
    ASTORE(&l->owner, 0);
}

uint32_t log_owner(const struct log *l)
{
    uint32_t owner = ALOADX(&l->owner);

    return owner != 0 ? owner - 1 : (uint32_t)strtoul(l->dir + strlen("p-"), NULL, 10);
}
