/* While its lease is valid, a former leader may deliver the messages below its reservation, and as first
 * deliveries. A queue that opens in this time commits a reservation of its own before it delivers, and no
 * commit completes until that lease has ended (rule 20, leases). x-expires counts from then. */
#ifndef GM_QUEUE_FORMER_LEADER_H
#define GM_QUEUE_FORMER_LEADER_H

#include <stdint.h>

struct queue_table;

/* `lease_left_ms` gets the argument of the table's options, and runs under the partition's lock. */
void queue_table_set_former_leader(struct queue_table *t, int64_t (*lease_left_ms)(void *arg));

#endif
