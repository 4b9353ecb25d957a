/* The topology's objects: each is one allocation with its strings behind it. Private to cluster/topology. */
#ifndef GM_CLUSTER_TOPOLOGY_OBJECT_H
#define GM_CLUSTER_TOPOLOGY_OBJECT_H

#include "cluster/topology/policy/parameter.h"
#include "cluster/topology/acl/rule.h"
#include "cluster/topology/state.h"

struct topo_vhost *topo_vhost_copy(const struct topo_vhost *o);
struct topo_user *topo_user_copy(const struct topo_user *o);
struct topo_permission *topo_permission_copy(const struct topo_permission *o);
struct topo_rule *topo_rule_copy(const struct topo_rule *o);
struct topo_parameter *topo_parameter_copy(const struct topo_parameter *o);
struct topo_exchange *topo_exchange_copy(const struct topo_exchange *o);
struct topo_queue *topo_queue_copy(const struct topo_queue *o);
struct topo_binding *topo_binding_copy(const struct topo_binding *o);
struct topo_topic *topo_topic_copy(const struct topo_topic *o);
struct topo_node *topo_node_copy(const struct topo_node *o);
struct topo_config_item *topo_config_item_copy(const struct topo_config_item *o);

/* Puts a copy into the maps of a state; what it replaces is retired. */
void topo_insert_vhost(struct topo_state *s, const struct topo_vhost *o);
void topo_insert_user(struct topo_state *s, const struct topo_user *o);
void topo_insert_permission(struct topo_state *s, const struct topo_permission *o);
void topo_insert_rule(struct topo_state *s, const struct topo_rule *o);
void topo_insert_parameter(struct topo_state *s, const struct topo_parameter *o);
void topo_insert_exchange(struct topo_state *s, const struct topo_exchange *o);
void topo_insert_queue(struct topo_state *s, const struct topo_queue *o);
void topo_insert_binding(struct topo_state *s, const struct topo_binding *o);
void topo_insert_topic(struct topo_state *s, const struct topo_topic *o);
void topo_insert_node(struct topo_state *s, const struct topo_node *o);
void topo_insert_config(struct topo_state *s, const struct topo_config_item *o);

/* SHA-256(salt + password) into hash. */
void topo_password_hash(const uint8_t salt[4], struct slice password, uint8_t hash[32]);
bool topo_is_foreign_hash(struct slice hash); /* by its length */
/* Appends a user's rules without the passwords in them, and without nopass. */
void topo_rules_without_passwords(struct buf *out, struct slice rules);

#endif
