/* Maintains __consumer_offsets, a compacted topic that mirrors group offsets and classic group metadata for
 * lag monitors. The group store (stream/group_store.h) stays authoritative.
 *
 * The topic is created when a client first asks for it. It has one topic partition in each partition that
 * coordinates groups, so the coordinator is also its leader. For each of them, a background job
 *
 *   1. reads the topic partition after a leader change, and keeps a hash of each key's latest value;
 *   2. compares groups with those hashes: first all groups, and then those that were touched;
 *   3. appends the differences once the state that they describe is committed.
 *
 * Any error restarts at step 1, so the topic converges after a crash, a failover or a restore. */
#ifndef GM_KAFKA_COORDINATOR_OFFSETS_TOPIC_H
#define GM_KAFKA_COORDINATOR_OFFSETS_TOPIC_H

#include "cluster/topology/offsets_topic_name.h"
#include "protocols/kafka/session.h"

void kafka_offsets_topic_init(struct kafka_front *f);
void kafka_offsets_topic_fini(struct kafka_front *f);
void kafka_offsets_topic_tick(struct kafka_front *f, struct worker *w); /* on worker 0 */
/* The topology command that creates the topic. */
void kafka_offsets_topic_command(const struct kafka_front *f, struct buf *out);
/* Call under the lock of the group's partition whenever its offsets or stored state may change. */
void kafka_offsets_topic_touch(struct kafka_front *f, struct slice group);

#endif
