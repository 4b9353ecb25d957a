# Integration tests: real processes, real signals. `tests/integration/run` runs them by hand; `make check` as tests of its own.
TEST_EXTENSIONS = .py
# A hung program fails. SIGINT makes Python print where it was and stop its nodes.
TEST_TIMEOUT = 30m
LOG_COMPILER = timeout --foreground --verbose --signal=INT --kill-after=30 $(TEST_TIMEOUT)
PY_LOG_COMPILER = $(LOG_COMPILER) python3
# Criterion names skipped tests only when it is verbose.
AM_TESTS_ENVIRONMENT = export CRITERION_VERBOSITY_LEVEL=1; build='$(abs_top_builddir)'; export build; PYTHONDONTWRITEBYTECODE=1; export PYTHONDONTWRITEBYTECODE; \
	LSAN_OPTIONS='suppressions=$(abs_top_srcdir)/tests/lsan.supp:print_suppressions=0'; export LSAN_OPTIONS;
integration_tests = \
	%D%/amqp_crash_test.py \
	%D%/cluster_amqp_test.py \
	%D%/cluster_backlog_test.py \
	%D%/cluster_damage_test.py \
	%D%/cluster_form_test.py \
	%D%/cluster_kafka_test.py \
	%D%/cluster_member_test.py \
	%D%/cluster_replicate_test.py \
	%D%/cluster_resp_test.py \
	%D%/crash_test.py \
	%D%/ctl_test.py \
	%D%/damage_test.py \
	%D%/dev_test.py \
	%D%/hostile_test.py \
	%D%/kafka_producer_test.py \
	%D%/many_test.py \
	%D%/reload_test.py \
	%D%/resp_test.py \
	%D%/startup_test.py \
	%D%/amqp/ack_failover_test.py \
	%D%/amqp/back_pressure_test.py \
	%D%/amqp/confirm_batching_test.py \
	%D%/amqp/dead_letter_test.py \
	%D%/amqp/edge_cases_test.py \
	%D%/amqp/non_leader_forwarding_test.py \
	%D%/amqp/handover_test.py \
	%D%/amqp/header_size_and_alarms_test.py \
	%D%/amqp/management_test.py \
	%D%/amqp/migrate_test.py \
	%D%/amqp/non_durable_failover_test.py \
	%D%/amqp/monitoring_test.py %D%/amqp/shovel_test.py \
	%D%/amqp/policy_test.py \
	%D%/amqp/requeue_and_close_test.py \
	%D%/amqp/plugin_exchange_failover_test.py \
	%D%/amqp/stream_queue_test.py \
	%D%/amqp/work_limits_test.py \
	%D%/cluster/ack_after_commit_test.py \
	%D%/cluster/ack_synced_test.py \
	%D%/cluster/incomplete_replica_test.py \
	%D%/cluster/events_test.py \
	%D%/cluster/one_way_cut_test.py \
	%D%/cluster/full_disk_test.py \
	%D%/cluster/placement_test.py \
	%D%/cluster/quorum_loss_test.py \
	%D%/cluster/seed_name_test.py \
	%D%/cluster/moves_between_logs_test.py \
	%D%/cluster/raft_repair_test.py \
	%D%/cluster/data_threads_test.py \
	%D%/cluster/readme_setup_test.py \
	%D%/cluster/join_decommission_test.py \
	%D%/cluster/full_restart_under_load_test.py \
	%D%/cluster/simultaneous_shutdown_test.py \
	%D%/cluster/tls_test.py \
	%D%/kafka/admin_test.py \
	%D%/kafka/cold_read_test.py \
	%D%/kafka/compaction_test.py \
	%D%/kafka/configs_test.py \
	%D%/kafka/edge_cases_test.py \
	%D%/kafka/ordering_test.py \
	%D%/kafka/replica_count_test.py \
	%D%/kafka/follower_state_test.py \
	%D%/kafka/group_test.py \
	%D%/kafka/log_test.py \
	%D%/kafka/migrate_test.py \
	%D%/kafka/preserve_offsets_test.py \
	%D%/kafka/share_group_test.py \
	%D%/kafka/misrouted_test.py \
	%D%/kafka/streams_group_test.py \
	%D%/kafka/offsets_topic_test.py \
	%D%/kafka/config_effects_test.py \
	%D%/kafka/txn_failover_test.py \
	%D%/kafka/txn_test.py \
	%D%/ops/access_scope_test.py \
	%D%/ops/access_test.py \
	%D%/ops/proxy_revoked_ca_secrets_test.py \
	%D%/ops/proxy_protocol_test.py \
	%D%/ops/server_log_test.py \
	%D%/ops/standby_clients_test.py \
	%D%/ops/audit_test.py \
	%D%/ops/backup_test.py \
	%D%/ops/cluster_link_guards_test.py \
	%D%/ops/cluster_link_recovery_test.py \
	%D%/ops/cluster_link_test.py \
	%D%/ops/per_engine_accounting_test.py \
	%D%/ops/console_browser_test.py \
	%D%/ops/console_test.py \
	%D%/ops/console_write_test.py \
	%D%/ops/ctl_groups_test.py \
	%D%/ops/config_convert_test.py \
	%D%/ops/image_entrypoint_test.py \
	%D%/ops/ctl_grammar_test.py \
	%D%/ops/ctl_outage_test.py \
	%D%/ops/ctl_help_schema_test.py \
	%D%/ops/ctl_diagnostics_test.py \
	%D%/ops/large_request_test.py \
	%D%/ops/identity_provider_test.py \
	%D%/ops/token_scopes_test.py \
	%D%/ops/login_test.py \
	%D%/ops/declared_objects_test.py \
	%D%/ops/environment_test.py \
	%D%/ops/open_access_test.py \
	%D%/ops/memory_test.py \
	%D%/ops/metrics_test.py \
	%D%/ops/noisy_neighbour_test.py \
	%D%/ops/standalone_corruption_test.py \
	%D%/ops/systemd_test.py \
	%D%/ops/tls_test.py \
	%D%/resp/bridges_test.py \
	%D%/resp/cache_mode_test.py \
	%D%/resp/cdc_failover_test.py \
	%D%/resp/cdc_test.py \
	%D%/resp/databases_test.py \
	%D%/resp/newer_options_test.py \
	%D%/resp/parameters_test.py \
	%D%/resp/encodings_test.py \
	%D%/resp/json_bloom_test.py \
	%D%/resp/debugger_test.py \
	%D%/resp/edge_cases_test.py \
	%D%/resp/expiry_swapdb_tracking_test.py \
	%D%/resp/import_export_test.py \
	%D%/resp/forward_test.py \
	%D%/resp/outbox_test.py \
	%D%/resp/rdb_test.py \
	%D%/resp/mode_change_test.py \
	%D%/resp/raise_partitions_test.py \
	%D%/resp/primary_mode_test.py \
	%D%/resp/sentinel_test.py \
	%D%/resp/replicaof_test.py \
	%D%/resp/busy_script_kafka_amqp_test.py \
	%D%/resp/server_test.py \
	%D%/resp/topic_to_keys_sink_test.py \
	%D%/resp/topic_stream_test.py \
	%D%/resp/write_cost_test.py
TESTS += $(integration_tests)
EXTRA_DIST += $(integration_tests) tests/lsan.supp %D%/node.py %D%/run %D%/wire.py
EXTRA_DIST += %D%/ops/alerts_cases.yml %D%/ops/backup_v1.tar.gz %D%/ops/ctl_schema_1.json
