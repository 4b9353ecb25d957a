/* Kafka's face of the rules (cluster/topology/acl/access.h): what a connection may do, in Kafka's codes.
 * Every answer goes by the view of the moment, so a changed rule holds from the next request on.
 * On the connection's worker. */
#ifndef GM_KAFKA_ACCESS_H
#define GM_KAFKA_ACCESS_H

#include "cluster/topology/acl/audit.h"
#include "protocols/kafka/session.h"

/* Tells the audit stream of a refusal, and returns its code. */
int16_t kafka_refuse(struct kafka_session *s, enum rule_kind kind, uint32_t operation, struct slice name);
/* 0 when the rules allow it; else the same. */
int16_t kafka_refusal(struct kafka_session *s, enum rule_kind kind, uint32_t operation, struct slice name);
int16_t kafka_cluster_refusal(struct kafka_session *s, uint32_t operation);
/* The same, from the connection's cache when the topic exists. One that does not exist is judged by
 * `name`, so that a refused client learns nothing of which topics there are; data NULL: 0. */
int16_t kafka_topic_refusal(struct kafka_session *s, uint32_t operation, const struct topo_topic *t,
                            struct slice name);
/* For a topic that is known by its id and name only. */
int16_t kafka_known_topic_refusal(struct kafka_session *s, uint32_t operation, uint64_t id,
                                  struct slice name);
/* kafka_stream_of for the partition that a walk is at, if the client may do this with its topic. */
struct stream *kafka_walked_stream(struct kafka_session *s, uint32_t operation, const struct kafka_walk *w,
                                   struct kafka_open **open, int16_t *ret_code);
int16_t kafka_creation_refusal(struct kafka_session *s, struct slice topic);
int16_t kafka_idempotence_refusal(struct kafka_session *s);

/* For what is left out of a list rather than refused. */
bool kafka_allows(struct kafka_session *s, enum rule_kind kind, uint32_t operation, struct slice name);
/* An operation on the cluster stands for one on all topics or groups only when it was given to the
 * user: else rules about those would mean nothing until one names the cluster. */
bool kafka_cluster_grants(struct kafka_session *s, uint32_t operation);
int32_t kafka_authorized_operations(struct kafka_session *s, enum rule_kind kind,
                                    struct slice name);    /* KIP-430 */
int32_t kafka_cluster_operations(struct kafka_session *s); /* none without DESCRIBE, as in Kafka */

/* kafka_enter_coordinator for a client that may do this with the group; else ERR_AUTH. */
int kafka_enter_group(struct kafka_session *s, uint32_t operation, struct slice id,
                      struct partition_guard *g);

void kafka_access_free(struct kafka_access *a); /* NULL is fine */
/* Whether it may make a topic that is the Redis stream of this name. */
bool kafka_may_take_key(struct kafka_session *s, struct slice name);

/* For a client that may alter the cluster: it cannot hand out rights in Redis or AMQP that it lacks. */
bool kafka_may_set_credential(struct kafka_session *s, struct slice user);
bool kafka_may_add_rule(struct kafka_session *s, const struct topo_rule *rule);

#endif
