noinst_LIBRARIES += libtopology.a
libtopology_a_SOURCES = \
	%D%/policy/parameter.c %D%/policy/parameter.h %D%/owned_parameter.h %D%/policy/parameter_check.c %D%/policy/policy.c \
	%D%/match.h %D%/policy/policy.h %D%/policy/policy_keys.def %D%/acl/rule_regex.c %D%/state_parameter.c \
	%D%/acl/access.c %D%/acl/access.h %D%/acl/audit.c %D%/acl/audit.h %D%/acl/audit_change.c %D%/acl/resources.def %D%/acl/rule.c %D%/acl/rule.h %D%/acl/rule_text.c %D%/state_acl.c \
	%D%/acl/principal.c %D%/acl/principal.h \
	%D%/acl/topics_exposing_keys.c %D%/acl/topics_exposing_keys.h %D%/acl/user_scope.c %D%/acl/user_scope.h \
	%D%/placement.c %D%/placement.h %D%/state_partition_pool.c %D%/state_placement.c %D%/state_placement.h \
	%D%/topic_defaults.c %D%/topic_defaults.h %D%/delayed_exchange_queue_map.c %D%/exchange_types.c %D%/exchange_types.def %D%/compare_and_set.c %D%/compare_and_set.h %D%/headers_exchange_index.c \
	%D%/events/events.def %D%/events/events.h %D%/events/events_diff.c %D%/events/events_create_topic_exchange.c %D%/events/events_ring.c \
	%D%/reassignment_settings.c %D%/reassignment_settings.h %D%/redis_stream_topic.c %D%/redis_stream_topic.h %D%/from_backup.c %D%/from_backup.h \
	%D%/topic_cleanup_policy.h %D%/stream_queue_topic_names.c %D%/stream_queue_topic_names.h %D%/topic_place.h \
	%D%/libraries.c %D%/libraries.h %D%/state_libraries.c \
	%D%/slot_map.c %D%/slot_map.h %D%/state_slot_map.c \
	%D%/proposal_cost.c %D%/abandoned_queues.c %D%/abandoned_queues.h %D%/orphaned_bindings.c %D%/orphaned_bindings.h %D%/stepwise_vhost_deletion.c %D%/discovery.c %D%/discovery.h %D%/replacement.c %D%/replacement.h %D%/power_loss.c %D%/power_loss.h \
	%D%/lag_allowance.c %D%/lag_allowance.h \
	%D%/raft_progress.c %D%/raft_progress.h \
	%D%/replica_marks.c %D%/replica_marks.h %D%/empty_replicas.c %D%/empty_replicas.h %D%/hold_epoch.c %D%/hold_epoch.h %D%/state_hold_epoch.c \
	%D%/again.c %D%/cdc_config.c %D%/cdc_config.h %D%/changes.c %D%/codec.c %D%/commands.c %D%/commands.def %D%/commands.h %D%/form_plan.c %D%/form_plan.h %D%/forming.c %D%/host.c %D%/identity.c %D%/identity.h %D%/join.c %D%/key_layout.c %D%/key_layout.h %D%/keys.c %D%/match.c %D%/members.c \
	%D%/object.c %D%/object.h %D%/partition.c %D%/partition.h %D%/pmap.c %D%/pmap.h %D%/private.h %D%/proposals.c %D%/stale_data_dir_check.c %D%/state.c %D%/state.h %D%/state_node.c %D%/state_partition.c %D%/state_private.h %D%/state_topic.c %D%/state_scram.c %D%/state_amqp_and_users.c %D%/store.c %D%/force_recovery.c %D%/topology.h %D%/view.c %D%/voters_plan.c %D%/voters_plan.h %D%/reassignment.c %D%/reassignment.h %D%/proposal_results.c
libtopology_a_SOURCES += %D%/offsets_topic_name.h %D%/topic_segment_size.h
libtopology_a_SOURCES += \
	%D%/cluster_link.c %D%/cluster_link.h %D%/image.c %D%/image.h %D%/state_cluster_link.c \
	%D%/state_image.c
libtopology_a_SOURCES += %D%/topic_move.c %D%/topic_move.h %D%/state_topic_move.c %D%/state_topic_move.h \
	%D%/state_topic_move_link.c
libtopology_a_SOURCES += %D%/tiered_topics.c %D%/tiered_topics.h
libtopology_a_SOURCES += %D%/upgrade.c %D%/upgrade.h
libtopology_a_SOURCES += %D%/acl/passwords.c %D%/acl/passwords.h %D%/acl/queue_sources.c %D%/acl/queue_sources.h
libtopology_a_SOURCES += %D%/settings.c %D%/settings.def %D%/settings.h %D%/settings_change.c %D%/settings_change.h
libtopology_a_SOURCES += %D%/field_table.c %D%/field_table.h
