/* What the files of the state machine share. */
#ifndef GM_CLUSTER_TOPOLOGY_STATE_PRIVATE_H
#define GM_CLUSTER_TOPOLOGY_STATE_PRIVATE_H

#include "cluster/topology/acl/rule.h"
#include "cluster/topology/image.h"
#include "cluster/topology/object.h"
#include "cluster/topology/partition.h"
#include "cluster/topology/state.h"

/* Each command's function, as commands.def names it: reads the fields, then changes the state. ERR_CORRUPT and every other error leave it as it was. */
#define X(name, number, since, function) int topo_apply_##function(struct topo_state *s, struct reader *r, struct topo_result *ret);
#include "cluster/topology/commands.def"
#undef X

/* state.c */
int topo_apply_command(struct topo_state *s, struct reader *r, struct topo_result *ret); /* by its number */
void topo_map_remove(struct topo_state *s, struct pmap *m, struct slice key);
struct slice topo_key_id(uint8_t space[8], uint64_t id);
void topo_retire_object(struct topo_state *s, void *object);
struct topology_change *topo_add_change(struct topo_state *s, enum topology_change_kind kind, struct slice name);

/* state_amqp_and_users.c */
void topo_add_queue_deleted(struct topo_state *s, const struct topo_queue *q); /* the change alone */
int topo_add_vhost(struct topo_state *s, struct slice name, uint64_t *ret_id);
/* Removes the queues, and of exchanges those, that `gone` names; with what hangs on them. */
void topo_remove_queues(struct topo_state *s, bool (*gone)(const struct topo_queue *q, const void *arg), const void *arg);
void topo_remove_transient_exchanges(struct topo_state *s);
void topo_remove_queue(struct topo_state *s, const struct topo_queue *q);

/* state_topic.c */
void topo_add_topic(struct topo_state *s, struct topo_topic *o); /* gives it its id */
void topo_remove_topic(struct topo_state *s, const struct topo_topic *o);
void topo_pairs_edit(struct buf *out, struct slice pairs, struct slice set, struct slice unset);
void topo_edit_config(struct topo_state *s, struct slice name, struct slice set, struct slice unset);

/* topic_defaults.c */
void topo_defaults_refresh(struct topo_state *s);                     /* in all topics */
void topo_defaults_follow(struct topo_state *s, size_t first_change); /* in those that a command bears on */
/* Before a new node comes: the values that all nodes have become the cluster's. Else the new one would delete what they keep. */
void topo_defaults_share(struct topo_state *s);

/* headers_exchange_index.c: a binding of a headers exchange comes, or goes. */
void topo_index_terms(struct topo_state *s, const struct topo_binding *b, bool add);

/* state_acl.c */
/* The rules that go with a user or, user.data NULL, with a virtual host. */
void topo_remove_rules_of(struct topo_state *s, struct slice user, struct slice vhost);
/* Call after the permission was unlinked, unless its user is deleted too. */
void topo_note_permission_removal(struct topo_state *s, const struct topo_permission *p);
/* Call after a user was stored with new tags. Adjusts the rights that it got at its creation. */
void topo_follow_tags(struct topo_state *s, struct slice name, struct slice old_tags);
void topo_keep_relay_closed(struct topo_state *s, const struct topology *before); /* after each command */
void topo_migrate_access(struct topo_state *s); /* once, at REVOCATION_LEVEL */
void topo_unlink_permission(struct topo_state *s, const struct topo_permission *p);
void topo_set_user_deletion(struct topo_state *s, struct slice user, enum user_deletion deletion);

/* state_parameter.c */
void topo_parameter_free(struct topo_parameter *p);
bool topo_vhost_is_full(const struct topology *v, const struct topo_vhost *vhost); /* by max-queues */
void topo_remove_parameters_of(struct topo_state *s, struct slice user, struct slice vhost); /* as of rules */

/* state_scram.c */
/* Inserts the user with those of the verifiers whose passwords it has, and tells of the change. `keep_given`:
 * and with those that Kafka gave. */
void topo_put_user(struct topo_state *s, const struct topo_user *u, struct slice verifiers, bool keep_given);

/* state_node.c */
/* The fields of NODE_ENTER but its last; ERR_CORRUPT, ERR_INVALID. Strings are borrowed. */
int topo_read_node(struct reader *r, struct topo_node *n);

/* state_partition.c */
/* Adds a partition without slots; its first live replica leads. ERR_UNSUPPORTED: the level is too low. ERR_AGAIN: the first
 * placement is not done. ERR_INVALID: no replica, or an unknown node. ERR_LIMIT. */
int topo_add_partition(struct topo_state *s, const struct topo_replica_set *replicas, uint32_t *ret_index);
int topo_add_partitions(struct topo_state *s, const struct topo_replica_set *sets, uint32_t count); /* all or none */
/* The node stops serving what it serves: it leaves in-sync sets and its leaderships go to others (R26 to R30, D7). */
void topo_partitions_without(struct topo_state *s, uint32_t node, bool unclean);
/* Leaders for what has none, after a node became alive. */
void topo_partitions_elect(struct topo_state *s);
/* Takes the node out of every set; false, and nothing changed, when a partition would lose its last copy. */
bool topo_partitions_forget(struct topo_state *s, uint32_t node);

/* These remove one object, but not its dependents. */
void topo_unlink_queue(struct topo_state *s, const struct topo_queue *q);
void topo_unlink_binding(struct topo_state *s, const struct topo_binding *x);
void topo_unlink_topic(struct topo_state *s, const struct topo_topic *o);
void topo_unlink_rule(struct topo_state *s, const struct topo_rule *r);
void topo_unlink_parameter(struct topo_state *s, const struct topo_parameter *p);
void topo_notify_topic(struct topo_state *s, enum topology_change_kind kind, const struct topo_topic *o);

/* codec.c: the kinds from IMAGE_VHOST to IMAGE_SETTING */
struct pmap *topo_object_map(struct topology *v, enum image_kind kind);
void topo_object_encode(enum image_kind kind, void *object, struct buf *out);
void topo_object_decode(struct topo_state *s, enum image_kind kind, struct slice in); /* inserts it if it is valid */

/* state_image.c, state_cluster_link.c */
void topo_apply_image_patch(struct topo_state *s, struct slice patch);
void topo_forget_link(struct topo_state *s);
bool topo_standby_accepts(const struct topology *v, enum topo_command command, struct reader fields);
void topo_note_link_setting(struct topology *v);

#endif
