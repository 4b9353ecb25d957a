/* Subcommands of GOMSG that server/admin.c dispatches to this folder. They may block. */
#ifndef GM_SERVER_ADMIN_ADMIN_H
#define GM_SERVER_ADMIN_ADMIN_H

#include "server/common/context.h"
#include "server/common/spool.h"

/* admin_acl.c */
admin_handler admin_acl_list, admin_acl_add, admin_acl_delete, admin_acl_explain;
admin_handler admin_permission_list_topic, admin_permission_set_topic, admin_permission_clear_topic;
admin_lister admin_exchange_list, admin_binding_list; /* admin_amqp_list.c */
/* Changes a queue, exchange or binding as the caller. Returns NULL after storing an error in the call. */
json_t *admin_amqp_change(struct server *s, struct resp_admin_call *call);
admin_handler admin_user_import; /* admin_user_import.c */
/* admin_topic_delete.c */
admin_handler admin_topic_delete;
bool admin_may_delete_topic(struct server *s, const struct resp_admin_call *call);
/* admin_policy.c */
admin_handler admin_policy_list, admin_policy_set, admin_policy_clear, admin_policy_explain;
admin_handler admin_operator_policy_list, admin_operator_policy_set, admin_operator_policy_clear;
admin_handler admin_limit_list, admin_limit_change, admin_vhost_queue_type;
/* admin_kafka_groups.c */
admin_lister admin_groups, admin_groups_members, admin_groups_lag;
admin_handler admin_groups_reset, admin_groups_delete;
/* admin_health_check.c */
admin_handler admin_check_alive, admin_check_ready, admin_check_in_service, admin_check_healthy;
admin_handler admin_check_quorum_critical;
admin_handler admin_check_data, admin_check_listener, admin_check_lag, admin_check_backlog;
admin_handler admin_cluster_recover;    /* admin_quorum_recovery.c */
admin_handler admin_check_certificates; /* admin_tls_check.c */
/* admin_list_reassignments.c */
admin_handler admin_cluster_moves, admin_cluster_plan;
/* admin_rebalance.c */
admin_handler admin_cluster_decommission, admin_cluster_replace, admin_cluster_forget;
admin_handler admin_cluster_rebalance, admin_cluster_cancel_moves, admin_cluster_throttle_moves;
/* Cancels a node's retirement. Also returns 0 if it was not retiring. */
int admin_end_retirement(struct server *s, uint32_t node);

/* These append findings of `gomsgctl doctor`. */
void doctor_check_patterns(struct server *s, json_t *out);
void server_check_tls(struct server *s, json_t *out);
void doctor_check_token_keys(struct server *s, json_t *out);
void doctor_check_access(struct server *s, json_t *out); /* users with fewer rights since feature level 8 */

/* ---- admin_backup.c ---- */
struct backups *backups_new(struct server *s);
/* Aborts backups in progress. Call before partitions and logs close, while no step runs. Accepts NULL. */
void backups_free(struct backups *b);
/* Call from a single thread that may block. argv[0] names the step. `answer` gets the result or error
 * text. */
int backups_step(struct backups *b, unsigned argc, const struct slice *argv, struct buf *answer);

#endif
