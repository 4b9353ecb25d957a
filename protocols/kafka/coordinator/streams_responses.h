/* Encodes the state of Streams groups for StreamsGroupHeartbeat and StreamsGroupDescribe. Under the lock of
 * the group's partition. */
#ifndef GM_KAFKA_COORDINATOR_STREAMS_RESPONSES_H
#define GM_KAFKA_COORDINATOR_STREAMS_RESPONSES_H

#include "protocols/kafka/coordinator/streams_topology.h"
#include "protocols/kafka/session.h"

/* Returns 0 if the client may describe all topics of the topology. */
int16_t streams_topics_refusal(struct kafka_session *s, const struct streams_topology *t);
/* Writes ActiveTasks, StandbyTasks and WarmupTasks; as null if `active` is NULL. */
void streams_put_tasks(struct kout *o, const struct group *g, const struct tp_set *active,
                       const struct tp_set *standby);
/* Writes EndpointInformationEpoch, and PartitionsByUserEndpoint unless the client has that epoch. */
void streams_put_endpoints(struct kout *o, const struct group *g, const struct streams_topology *t,
                           int32_t known_epoch);
/* Writes one element of a StreamsGroupDescribe response. `g` may be NULL, and is if `code` is set. */
void streams_put_description(struct kafka_session *s, struct kout *o, struct slice id, int16_t code,
                             const struct group *g, bool operations);

#endif
