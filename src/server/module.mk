noinst_LIBRARIES += libserver.a
libserver_a_CFLAGS = $(AM_CFLAGS) $(JANSSON_CFLAGS) $(YAML_CFLAGS)
libserver_a_SOURCES = \
	%D%/added_partitions.c %D%/added_partitions.h \
	%D%/standby_partitions.c %D%/standby_partitions.h \
	%D%/admin.c %D%/admin_change.c %D%/admin_cluster.c %D%/admin_doctor.c %D%/admin_member.c \
	%D%/admin_show.c %D%/audit_writer.c %D%/change.c %D%/topic_compaction_thread.c %D%/erase_messages.c %D%/erase_messages.h %D%/cluster.c %D%/cluster_options.c %D%/synced_partitions.c %D%/synced_partitions.h \
	%D%/cluster_listing.c %D%/cluster_listing.h %D%/lost_manifest.c %D%/lost_manifest.h \
	%D%/topology_events_push.c %D%/topology_events_push.h %D%/redis_leader_change_notify.c %D%/topology_events_to_kafka.c %D%/gauges.c %D%/internal.h \
	%D%/notify.c %D%/notify.h %D%/policy_apply.c %D%/queues.c %D%/topic_backed_streams.c %D%/topic_backed_streams.h \
	%D%/login_setup.c %D%/server.c %D%/server.h %D%/snapshot_thresholds.c %D%/snapshot_thresholds.h %D%/stored_defaults.c %D%/sweep.c \
	%D%/listeners.c %D%/listeners.h %D%/readiness.c %D%/readiness.h \
	%D%/no_effect_settings.c %D%/no_effect_settings.h \
	%D%/out_of_range_db_warning.c %D%/out_of_range_db_warning.h \
	%D%/database_ports.c %D%/database_ports.h \
	%D%/node_setting.c %D%/node_setting.h %D%/replica_listeners.c %D%/replica_listeners.h \
	%D%/sentinel_listeners.c %D%/sentinel_listeners.h %D%/tls_certificates.c
libserver_a_SOURCES += \
	%D%/admin/admin_amqp_change.c %D%/admin/admin_amqp_list.c %D%/admin/admin_topic_delete.c \
	%D%/admin/admin.h %D%/admin/admin_acl.c %D%/admin/admin_user_import.c %D%/admin/admin_backup.c %D%/admin/admin_health_check.c \
	%D%/admin/admin_kafka_groups.c %D%/admin/admin_rebalance.c %D%/admin/admin_list_reassignments.c %D%/admin/admin_policy.c \
	%D%/admin/admin_quorum_recovery.c %D%/admin/admin_tls_check.c %D%/admin/backup_pin_logs.c \
	%D%/admin/backup_pin_logs.h %D%/admin/doctor_access.c %D%/admin/doctor_patterns.c %D%/admin/doctor_token_keys.c
libserver_a_SOURCES += \
	%D%/api/api.h %D%/api/binding.c %D%/api/connections.c %D%/api/console.c %D%/api/console.h \
	%D%/api/console_group_reset.c %D%/api/console_key_edit.c %D%/api/console_produce.c \
	%D%/api/console_topic_admin.c %D%/api/console_write.c %D%/api/internal_client.c \
	%D%/api/internal_client.h %D%/api/internal_kafka_call.c %D%/api/internal_kafka_call.h \
	%D%/admin_connections.c \
	%D%/api/queue_details.c %D%/api/topic_details.c %D%/api/topic_records.c \
	%D%/common/time_argument.c %D%/common/time_argument.h %D%/status/node_history.c %D%/status/node_history.h \
	%D%/api/console_indexes.c %D%/api/internal_redis_reply.c %D%/api/internal_redis_reply.h \
	%D%/api/console_keys.c %D%/api/console_stats.c %D%/api/console_topics.c %D%/api/dispatch.c \
	%D%/api/exchange.c %D%/api/definitions_export.c %D%/api/field_table_json.c %D%/api/health.c %D%/api/definitions_import.c \
	%D%/api/pagination.c %D%/api/pagination.h %D%/api/publish_get.c %D%/api/mutations.c %D%/api/rabbitmq_nodes.c \
	%D%/api/origin_check.c %D%/api/overview.c %D%/api/policies_parameters.c %D%/api/permission.c \
	%D%/api/policy_cache.c %D%/api/policy_cache.h %D%/api/queue.c %D%/api/handler_util.c %D%/api/handler_util.h \
	%D%/api/samples.c %D%/api/samples.h %D%/api/routes.def %D%/api/user.c %D%/api/vhost.c %D%/api/definitions_check.c
libserver_a_SOURCES += \
	%D%/definitions/apply.c %D%/definitions/definitions.h %D%/definitions/items.c \
	%D%/definitions/kafka_objects.c %D%/definitions/load.c %D%/definitions/private.h \
	%D%/definitions/first_start.c %D%/definitions/removed_users.c \
	%D%/definitions/users.c %D%/definitions/yaml_format.c %D%/definitions/yaml_to_json.c
libserver_a_SOURCES += \
	%D%/cdc/capture.h %D%/cdc/deltas.c %D%/cdc/value_json.c %D%/cdc/manager.c \
	%D%/cdc/private.h %D%/cdc/debezium_envelope.c %D%/cdc/initial_snapshot.c %D%/cdc/subcommands.c \
	%D%/cdc/keyspace_hook.c
libserver_a_SOURCES += \
	%D%/common/engine_budgets.c %D%/common/engine_budgets.h %D%/common/context.c %D%/common/context.h \
	%D%/common/json.c %D%/common/system_limits.c %D%/common/system_limits.h
libserver_a_SOURCES += \
	%D%/redis_mode/mode_change_coordinator.c %D%/redis_mode/copy_partition_keys.c %D%/redis_mode/layout.c %D%/redis_mode/layout.h %D%/redis_mode/mode_change_participant.c \
	%D%/topic_move/plan_moves.c %D%/topic_move/private.h %D%/topic_move/switch_home.c %D%/topic_move/topic_mover.c %D%/topic_move/topic_mover.h \
	%D%/split/copy_keys.c %D%/split/phases.c %D%/split/private.h %D%/split/send_request.c %D%/split/serve_request.c %D%/split/split.c %D%/split/split.h %D%/split/subcommands.c \
	%D%/redis_mode/mode_change_checks.c %D%/redis_mode/private.h %D%/redis_mode/mode_status.c %D%/redis_mode/send_coordinator_request.c
libserver_a_SOURCES += \
	%D%/monitor/slow_metrics_thread.c %D%/monitor/kafka_metrics.c %D%/monitor/consumer_lag_metrics.c %D%/monitor/monitor.h \
	%D%/monitor/metrics_page.c %D%/monitor/rabbitmq_metrics.c %D%/monitor/redis_metrics.c \
	%D%/monitor/rabbitmq_object_metrics.c %D%/monitor/rabbitmq_object_metrics.def
libserver_a_SOURCES += \
	%D%/outbox/validate_and_route.c %D%/outbox/outbox.h %D%/outbox/private.h %D%/outbox/relay.c \
	%D%/outbox/topic_append.c
libserver_a_SOURCES += \
	%D%/topic_to_keys/sink.h %D%/topic_to_keys/sink_admin.c %D%/topic_to_keys/sink_apply.c %D%/topic_to_keys/sink_private.h \
	%D%/topic_to_keys/sink_reader.c %D%/topic_to_keys/sink_progress.c %D%/topic_to_keys/sink_batch.c %D%/topic_to_keys/sink_manager.c
libserver_a_SOURCES += \
	%D%/status/corruption.c %D%/status/exchange_stats.c %D%/status/kafka_groups.c %D%/status/kafka_groups.h \
	%D%/common/lost_partitions.c %D%/common/lost_partitions.h %D%/link/offline_topics.c \
	%D%/common/spool.c %D%/common/spool.h \
	%D%/status/json_row.c %D%/status/json_row.h %D%/status/node_info.c %D%/status/node_query.c \
	%D%/status/node_query.h %D%/status/node_stats.c %D%/status/outbox_stats.c %D%/status/queue_counts.c \
	%D%/status/queue_id_map.c %D%/status/queue_id_map.h %D%/status/message_stats_json.c %D%/status/message_stats_json.h \
	%D%/status/rate_samples.c %D%/status/status.h
libserver_a_SOURCES += \
	%D%/shovel/connect.c %D%/shovel/countdown.c %D%/shovel/dynamic_shovel.c %D%/shovel/federated_exchange.c \
	%D%/shovel/federated_queue.c %D%/shovel/headers.c %D%/shovel/headers.h %D%/shovel/manager.c \
	%D%/shovel/plan.c %D%/shovel/plan.h %D%/shovel/rights.c %D%/shovel/rights.h %D%/shovel/settings.c \
	%D%/shovel/settings.def %D%/shovel/settings.h %D%/shovel/shovel.h %D%/shovel/status.c \
	%D%/shovel/encryption.c %D%/shovel/encryption.h %D%/shovel/reencrypt.c %D%/shovel/redact.c %D%/shovel/redact.h \
	%D%/shovel/stored.c %D%/shovel/stored.h %D%/shovel/subcommands.c %D%/shovel/task.c %D%/shovel/task.h \
	%D%/shovel/transfer.c %D%/shovel/uri.c %D%/shovel/uri.h %D%/api/shovels.c %D%/common/json_table.c \
	%D%/common/json_table.h

sbin_PROGRAMS += gomsgd
gomsgd_SOURCES = src/main.c
# Crash reports name functions from the dynamic symbol table, which stripping keeps.
gomsgd_LDFLAGS = $(AM_LDFLAGS) -rdynamic
GOMSGD_LIBS = libserver.a libbackup.a libbucket.a libs3.a libamqp.a libkafka.a libresp.a libhttp.a libsearchservice.a libsearch.a liblogin.a libsasl.a libmember.a libreplicate.a librpc.a libwan.a libtopology.a libbus.a libraft.a libpartition.a libqueue.a libstream.a \
	libkv.a librdb.a liblog.a libio.a libmetrics.a libconfig.a libbase.a libversion.a \
	$(HIREDIS_LIBS) $(LUA_LIBS) $(XXHASH_LIBS) $(LZ4_LIBS) $(ZSTD_LIBS) $(ZLIB_LIBS) $(SNAPPY_LIBS) $(YAML_LIBS) $(JANSSON_LIBS) $(CRYPTO_LIBS) $(EXPAT_LIBS) $(SEARCH_LIBS) $(MICROHTTPD_LIBS)
gomsgd_LDADD = $(GOMSGD_LIBS) $(EV_LIBS) $(JEMALLOC_LIBS) -lpthread -lm
libserver_a_SOURCES += \
	%D%/link/create.c %D%/link/follow.c %D%/link/link.c %D%/link/link.h %D%/link/nodes.c %D%/link/peer.c \
	%D%/link/private.h %D%/link/serve_nodes.c %D%/link/serve_peer.c %D%/link/status.c %D%/link/switch.c \
	%D%/link/hold_consumers.c %D%/link/repair.c %D%/link/replaced.c %D%/link/take_point.c
libserver_a_SOURCES += \
	%D%/pops/ask_origin.c %D%/pops/pops.h %D%/pops/private.h %D%/pops/settle.c %D%/pops/subcommands.c \
	%D%/pops/threads.c %D%/pops/undecided.c %D%/findings/pops.c
libserver_a_SOURCES += %D%/key_transfer/key_transfer.h %D%/key_transfer/transfer_participant.c \
	%D%/key_transfer/transfer_request.c %D%/key_transfer/transfer_source.c
libserver_a_SOURCES += \
	%D%/tiering/backup_claims.c %D%/tiering/cache.c %D%/tiering/catalog_table.c %D%/tiering/collector.c \
	%D%/tiering/history_check.c %D%/tiering/own_claim.c %D%/tiering/private.h %D%/tiering/reconcile.c \
	%D%/tiering/restore_topic.c %D%/tiering/subcommands.c \
	%D%/tiering/remote_read.c %D%/tiering/retention.c %D%/tiering/state.c %D%/tiering/status.c \
	%D%/tiering/tiering.c %D%/tiering/tiering.h %D%/tiering/upload.c
libserver_a_SOURCES += \
	%D%/findings/advice.h %D%/findings/collect.c %D%/findings/findings.h %D%/findings/groups.c \
	%D%/findings/kinds.def %D%/findings/largest.c %D%/findings/list.c %D%/findings/node_facts.c \
	%D%/findings/nodes.c %D%/findings/private.h %D%/findings/progress.c %D%/findings/queues.c \
	%D%/findings/remote.c %D%/findings/resources.c %D%/findings/subjects.def %D%/findings/transactions.c \
	%D%/findings/watch.c %D%/findings/writes.c
libserver_a_SOURCES += %D%/loopback_trust.c %D%/loopback_trust.h
