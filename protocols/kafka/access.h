/* Authorizes Kafka requests against the ACLs (cluster/topology/acl/access.h) and returns Kafka error codes.
 * Every check uses the current view, so a rule change applies from the next request. On the connection's
 * worker. */
#ifndef GM_KAFKA_ACCESS_H
#define GM_KAFKA_ACCESS_H

#include "cluster/topology/acl/audit.h"
#include "protocols/kafka/session.h"

/* Records a denial in the audit log and returns its error code. */
int16_t kafka_refuse(struct kafka_session *s, enum rule_kind kind, uint32_t operation, struct slice name);
/* Returns 0 if the rules allow the operation, otherwise the result of kafka_refuse. */
int16_t kafka_refusal(struct kafka_session *s, enum rule_kind kind, uint32_t operation, struct slice name);
int16_t kafka_cluster_refusal(struct kafka_session *s, uint32_t operation);
/* The same, using the connection's cache if the topic exists. A missing topic is checked by `name`, so that a
 * denied client cannot learn which topics exist. Returns 0 if name.data is NULL too. */
int16_t kafka_topic_refusal(struct kafka_session *s, uint32_t operation, const struct topo_topic *t,
                            struct slice name);
/* For a topic that is known by its id and name only. */
int16_t kafka_known_topic_refusal(struct kafka_session *s, uint32_t operation, uint64_t id,
                                  struct slice name);
/* kafka_stream_of for the iterator's current partition, if the client is authorized for its topic. */
struct stream *kafka_walked_stream(struct kafka_session *s, uint32_t operation, const struct kafka_iter *w,
                                   struct kafka_open **open, int16_t *ret_code);
int16_t kafka_creation_refusal(struct kafka_session *s, struct slice topic);
int16_t kafka_idempotence_refusal(struct kafka_session *s);

/* For filtering lists; records no denial. */
bool kafka_allows(struct kafka_session *s, enum rule_kind kind, uint32_t operation, struct slice name);
/* A cluster operation implies the operation on all topics or groups only if it was explicitly granted.
 * Otherwise topic and group rules would have no effect until a rule names the cluster. */
bool kafka_cluster_grants(struct kafka_session *s, uint32_t operation);
int32_t kafka_authorized_operations(struct kafka_session *s, enum rule_kind kind,
                                    struct slice name);    /* KIP-430 */
int32_t kafka_cluster_operations(struct kafka_session *s); /* none without DESCRIBE, as in Kafka */

/* kafka_enter_coordinator for a client that may do this with the group; else ERR_AUTH. */
int kafka_enter_group(struct kafka_session *s, uint32_t operation, struct slice id,
                      struct partition_guard *g);

void kafka_access_free(struct kafka_access *a); /* NULL is fine */
/* Whether the client may create a topic that backs the Redis stream of this name. */
bool kafka_may_claim_key(struct kafka_session *s, struct slice name);

/* For a client that may alter the cluster: it cannot hand out rights in Redis or AMQP that it lacks. */
bool kafka_may_set_credential(struct kafka_session *s, struct slice user);
bool kafka_may_add_rule(struct kafka_session *s, const struct topo_rule *rule);

#endif
