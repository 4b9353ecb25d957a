# Integration tests: real processes, real signals. `tests/integration/run` runs them by hand; `make check` as tests of its own.
TEST_EXTENSIONS = .py
PY_LOG_COMPILER = python3
# Criterion names skipped tests only when it is verbose.
AM_TESTS_ENVIRONMENT = export CRITERION_VERBOSITY_LEVEL=1; build='$(abs_top_builddir)'; export build; PYTHONDONTWRITEBYTECODE=1; export PYTHONDONTWRITEBYTECODE; \
	LSAN_OPTIONS='suppressions=$(abs_top_srcdir)/tests/lsan.supp:print_suppressions=0'; export LSAN_OPTIONS;
integration_tests = \
	%D%/startup_test.py \
	%D%/service_test.py %D%/noisy_neighbour_test.py %D%/budgets_test.py \
	%D%/recipe_test.py \
	%D%/login_test.py \
	%D%/redis_stream_test.py \
	%D%/resp_reports_test.py %D%/kafka_reports_test.py %D%/amqp_reports_test.py \
	%D%/amqp_burst_test.py \
	%D%/reload_test.py \
	%D%/tls_test.py \
	%D%/cluster_tls_test.py \
	%D%/cluster_form_test.py \
	%D%/cluster_member_test.py \
	%D%/cluster_moves_test.py \
	%D%/cluster_resp_test.py \
	%D%/cluster_replicate_test.py \
	%D%/cluster_stop_test.py \
	%D%/cluster_restart_test.py \
	%D%/cluster_damage_test.py \
	%D%/raft_repair_test.py \
	%D%/cluster_disk_test.py \
	%D%/cluster_kafka_test.py \
	%D%/cluster_txn_test.py \
	%D%/cluster_amqp_test.py \
	%D%/cluster_gateway_test.py \
	%D%/cluster_settle_test.py \
	%D%/cluster_handover_test.py \
	%D%/cluster_backlog_test.py \
	%D%/cluster_recover_test.py \
	%D%/dev_test.py \
	%D%/crash_test.py \
	%D%/commit_test.py \
	%D%/amqp_crash_test.py \
	%D%/capture_test.py \
	%D%/cluster_capture_test.py \
	%D%/dead_letter_test.py \
	%D%/outbox_test.py \
	%D%/amqp_routing_test.py \
	%D%/amqp_limits_test.py %D%/amqp_work_test.py %D%/back_pressure_test.py \
	%D%/alone_damage_test.py \
	%D%/damage_test.py \
	%D%/hostile_test.py \
	%D%/memory_test.py \
	%D%/many_test.py \
	%D%/long_test.py \
	%D%/ctl_test.py \
	%D%/ctl_groups_test.py \
	%D%/ctl_outage_test.py \
	%D%/ctl_table_test.py \
	%D%/ctl_watch_test.py \
	%D%/backup_test.py \
	%D%/access_test.py \
	%D%/access_scope_test.py \
	%D%/access_transport_test.py \
	%D%/stream_queue_test.py \
	%D%/cache_mode_test.py %D%/script_isolation_test.py %D%/sink_test.py %D%/write_cost_test.py %D%/together_test.py \
	%D%/audit_test.py \
	%D%/events_test.py \
	%D%/management_test.py \
	%D%/metrics_test.py \
	%D%/console_test.py \
	%D%/console_browser_test.py \
	%D%/policy_test.py \
	%D%/kafka_admin_test.py \
	%D%/kafka_configs_test.py \
	%D%/kafka_group_test.py \
	%D%/kafka_share_test.py \
	%D%/kafka_log_test.py \
	%D%/kafka_move_test.py \
	%D%/kafka_txn_test.py \
	%D%/kafka_cold_test.py \
	%D%/kafka_producer_test.py \
	%D%/compaction_test.py \
	%D%/redis_data_test.py \
	%D%/moving_redis_test.py \
	%D%/moving_rabbitmq_test.py \
	%D%/resp_server_test.py \
	%D%/redis_follower_test.py \
	%D%/resp_debugger_test.py \
	%D%/resp_keyspace_test.py \
	%D%/resp_test.py
TESTS += $(integration_tests)
EXTRA_DIST += $(integration_tests) tests/lsan.supp %D%/amqp_cluster.py %D%/capture_mirror.py %D%/logins.py %D%/node.py %D%/run %D%/secure.py %D%/wire.py
EXTRA_DIST += %D%/alerts_cases.yml %D%/metrics_traffic.py
EXTRA_DIST += %D%/access_wire.py %D%/ctl_schema_1.json %D%/kafka_flexible.py %D%/kafka_move_wire.py
EXTRA_DIST += %D%/backup_load.py %D%/backup_v1.tar.gz
EXTRA_DIST += %D%/moving_tools.py %D%/noisy_neighbour.py %D%/routed_clients.py
EXTRA_DIST += %D%/share_wire.py %D%/txn_wire.py %D%/txn_lists.py
