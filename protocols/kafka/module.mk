noinst_LIBRARIES += libkafka.a
libkafka_a_SOURCES = \
	%D%/access.c %D%/access.h %D%/admin/acls.c %D%/messages/create_acls.c %D%/messages/delete_acls.c %D%/messages/describe_acls.c \
	%D%/admin.c %D%/admin.h %D%/api.h %D%/apis.c %D%/apis.def %D%/away.c %D%/cluster.c %D%/topic_collision.c %D%/config_table.c %D%/config_table.h %D%/configs.c %D%/admin/scram_credentials.c %D%/cut_off.c \
	%D%/describe_producers.c %D%/discovery.c %D%/errors.c %D%/errors.def %D%/fetch.c %D%/fetch.h %D%/fetch_answer.c %D%/fetch_session.c %D%/startup_and_timers.c %D%/front.h \
	%D%/admin/list_config_resources.c %D%/admin/describe_partitions.c %D%/admin/elect_leaders.c %D%/listeners.c %D%/listeners.h %D%/admin/log_dirs.c \
	%D%/admin/readonly_broker_configs.c %D%/admin/readonly_broker_configs.h %D%/admin/describe_quorum.c %D%/admin/quota_admin.c %D%/quotas.c %D%/quotas.h %D%/admin/list_reassignments.c %D%/admin/reassignments.c %D%/admin/topic_placement.c %D%/admin/topic_placement.h \
	%D%/messages/alter_partition_reassignments.c %D%/messages/describe_log_dirs.c %D%/messages/describe_quorum.c \
	%D%/messages/describe_topic_partitions.c %D%/messages/elect_leaders.c %D%/messages/list_config_resources.c \
	%D%/messages/alter_client_quotas.c %D%/messages/list_partition_reassignments.c \
	%D%/admin/group_configs.c %D%/admin/group_configs.h %D%/coordinator/group_heartbeat_describe.c %D%/coordinator/group_expiry.c %D%/offset_expiry.h %D%/messages/consumer_group_describe.c %D%/messages/consumer_group_heartbeat.c \
	%D%/admin/dynamic_broker_configs.c %D%/admin/dynamic_broker_configs.h %D%/coordinator/group_offsets_report.c %D%/coordinator/group_offsets_report.h %D%/coordinator/group_reset.c \
	%D%/coordinator/share.h %D%/coordinator/share_internode_handlers.c %D%/coordinator/share_offsets.c %D%/coordinator/share_requests.c %D%/coordinator/share_fetch_ack.c %D%/coordinator/share_session.h \
	%D%/messages/share_group_heartbeat.c %D%/messages/share_group_describe.c %D%/messages/share_fetch.c \
	%D%/messages/share_acknowledge.c %D%/messages/describe_share_group_offsets.c \
	%D%/messages/alter_share_group_offsets.c %D%/messages/delete_share_group_offsets.c \
	%D%/group_admin.c %D%/group_offsets.c %D%/group_requests.c %D%/memory_limits.h %D%/message.c %D%/message.h %D%/metadata.c %D%/offsets.c %D%/produce.c \
	%D%/producer_ids.c %D%/retention_policy.c %D%/retention_policy.h %D%/batch_convert.c %D%/batch_convert.h %D%/sasl.c %D%/session.c %D%/session.h %D%/topic_access.c %D%/topic_configs.def %D%/topics.c %D%/time_slicing.c %D%/time_slicing.h %D%/upkeep.c %D%/partition_iter.c %D%/partition_iter.h \
	%D%/messages/alter_configs.c %D%/messages/api_versions.c %D%/messages/create_partitions.c %D%/messages/create_topics.c \
	%D%/messages/delete_groups.c %D%/messages/delete_records.c %D%/messages/delete_topics.c %D%/messages/describe_cluster.c \
	%D%/messages/describe_configs.c %D%/messages/describe_groups.c %D%/messages/describe_producers.c %D%/messages/fetch.c %D%/messages/find_coordinator.c \
	%D%/messages/heartbeat.c %D%/messages/incremental_alter_configs.c %D%/messages/init_producer_id.c %D%/messages/join_group.c \
	%D%/messages/leave_group.c %D%/messages/list_groups.c %D%/messages/list_offsets.c %D%/messages/metadata.c \
	%D%/messages/offset_commit.c %D%/messages/offset_delete.c %D%/messages/offset_fetch.c %D%/messages/offset_for_leader_epoch.c \
	%D%/coordinator/internode_rpc_handlers.c %D%/coordinator/internode_rpc_transport.c %D%/coordinator/internode_rpc_transport.h %D%/coordinator/txn.h %D%/coordinator/txn_admin.c %D%/coordinator/txn_complete.c \
	%D%/coordinator/txn_offset_commit.c %D%/coordinator/txn_requests.c %D%/messages/add_partitions_to_txn.c \
	%D%/messages/add_offsets_to_txn.c %D%/messages/end_txn.c %D%/messages/write_txn_markers.c \
	%D%/messages/txn_offset_commit.c %D%/messages/describe_transactions.c %D%/messages/list_transactions.c \
	%D%/messages/alter_user_scram_credentials.c %D%/messages/describe_user_scram_credentials.c \
	%D%/messages/describe_client_quotas.c %D%/messages/sasl_authenticate.c %D%/messages/sasl_handshake.c \
	%D%/messages/produce.c %D%/messages/sync_group.c
libkafka_a_SOURCES += %D%/misrouted.c
libkafka_a_SOURCES += %D%/auto_create.c %D%/auto_create.h %D%/configs_without_effect.c %D%/configs_without_effect.h \
	%D%/coordinator/offsets_topic.c %D%/coordinator/offsets_topic.h \
	%D%/coordinator/offsets_topic_diff.c %D%/coordinator/offsets_topic_diff.h \
	%D%/coordinator/offsets_topic_records.c %D%/coordinator/offsets_topic_records.h
libkafka_a_SOURCES += %D%/messages/streams_group_describe.c %D%/messages/streams_group_heartbeat.c \
	%D%/coordinator/streams_heartbeat.c %D%/coordinator/streams_partition_counts.c \
	%D%/coordinator/streams_responses.c %D%/coordinator/streams_responses.h \
	%D%/coordinator/streams_topology.c %D%/coordinator/streams_topology.h
libkafka_a_SOURCES += %D%/tiered_configs.c %D%/tiered_configs.h
