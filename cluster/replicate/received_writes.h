#ifndef GM_CLUSTER_REPLICATE_RECEIVED_WRITES_H
#define GM_CLUSTER_REPLICATE_RECEIVED_WRITES_H

#include <stdint.h>

struct replication;

/* Briefly waits until the partition's data thread has appended the writes that are in its socket. A worker calls
 * it before it looks for pending writes (partition/pending_writes.h). */
void replication_await_received(struct replication *all, uint32_t partition);

#endif
