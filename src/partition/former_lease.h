/* Until when a partition's former leader may still serve clients (rule 20, leases). Any thread. */
#ifndef GM_PARTITION_FORMER_LEASE_H
#define GM_PARTITION_FORMER_LEASE_H

#include <stdint.h>

struct partition;

/* Call before the role becomes PARTITION_LEADER. Times are monotonic; 0: no lease is left. */
void partition_set_former_lease_end(struct partition *p, uint64_t end_us);
uint64_t partition_former_lease_end(const struct partition *p);

#endif
