noinst_LIBRARIES += libresp.a
libresp_a_SOURCES = \
	%D%/acl/acl.c \
	%D%/acl/acl.h \
	%D%/acl/acl_convert.c %D%/acl/acl_databases.c %D%/acl/acl_databases.h \
	%D%/acl/acl_log.c \
	%D%/acl/acl_rules.c \
	%D%/acl/acl_rules.h \
	%D%/admin.h \
	%D%/arguments.c \
	%D%/ignored_redirects.c %D%/ignored_redirects.h \
	%D%/redisson.c %D%/redisson.h \
	%D%/replica_address.c %D%/replica_address.h \
	%D%/database_binding.c %D%/database_binding.h \
	%D%/leader_query.c %D%/leader_query.h \
	%D%/remote_scan.c %D%/remote_scan.h \
	%D%/scan_tracker.c %D%/scan_tracker.h \
	%D%/moved_slots.c %D%/moved_slots.h %D%/mode_change.c \
	%D%/mode_change.h \
	%D%/large_command_offload.c \
	%D%/large_command_offload.h \
	%D%/slow_command.c %D%/slow_command.h \
	%D%/scripting/nested_loop.c \
	%D%/scripting/nested_loop.h \
	%D%/blocked.c \
	%D%/blocked.h %D%/buffer_limits.c %D%/buffer_limits.h %D%/client_filter.c %D%/client_filter.h \
	%D%/scripting/script_watchdog.c %D%/scripting/script_watchdog.h %D%/scripting/busy_script.c \
	%D%/scripting/busy_script.h \
	%D%/topology_propose.c \
	%D%/topology_propose.h \
	%D%/cluster.c \
	%D%/cluster.h \
	%D%/acl/cmd_acl.c \
	%D%/admin/cmd_gomsg.c \
	%D%/admin/cmd_gomsg.h \
	%D%/cmd_outbox.c %D%/cmd_outbox.h \
	%D%/cdc_write_precheck.c \
	%D%/cdc_write_precheck.h \
	%D%/cmd_bitmap.c \
	%D%/cmd_client.c \
	%D%/cmd_cluster.c \
	%D%/cmd_command.c \
	%D%/cmd_compare_and_set.c \
	%D%/cmd_config.c \
	%D%/cmd_connection.c \
	%D%/cmd_copy_rename.c \
	%D%/admin/cmd_debug.c \
	%D%/replication/cmd_dump.c \
	%D%/cmd_scan_random.c \
	%D%/scripting/cmd_function.c \
	%D%/cmd_generic.c \
	%D%/cmd_geo.c \
	%D%/cmd_hash.c \
	%D%/cmd_hash_expire.c \
	%D%/cmd_hll.c \
	%D%/cmd_increx.c \
	%D%/cmd_keys.c \
	%D%/cmd_lcs.c \
	%D%/cmd_list.c \
	%D%/admin/cmd_memory.c \
	%D%/replication/cmd_migrate.c \
	%D%/cmd_pubsub.c \
	%D%/replication/cmd_role.c \
	%D%/cmd_server.c \
	%D%/cmd_set.c \
	%D%/cmd_setops.c \
	%D%/cmd_sort.c \
	%D%/streams/cmd_stream.c \
	%D%/cmd_string.c \
	%D%/replication/cmd_sync.c \
	%D%/cmd_tracking.c \
	%D%/streams/cmd_xdelex.c \
	%D%/streams/cmd_xgroup.c \
	%D%/streams/cmd_xinfo.c \
	%D%/streams/cmd_xpending_xclaim.c \
	%D%/streams/cmd_xread.c \
	%D%/cmd_zrange.c \
	%D%/cmd_zset.c \
	%D%/cmd_zsetops.c \
	%D%/command.c \
	%D%/command.h \
	%D%/command_syntax.c \
	%D%/command_syntax.h \
	%D%/cmd_compare_and_set.h \
	%D%/commands.def \
	%D%/cmd_swapdb.c \
	%D%/primary/replica_event_classes.c \
	%D%/primary/replica_event_classes.h \
	%D%/swapdb.c \
	%D%/swapdb.h \
	%D%/scripting/debugger.c \
	%D%/scripting/debugger.h \
	%D%/scripting/debugger_commands.c \
	%D%/scripting/debugger_fork.c \
	%D%/scripting/debugger_private.h \
	%D%/scripting/debugger_print.c \
	%D%/scripting/debugger_wire.c \
	%D%/replication/rdb_serialize.h \
	%D%/replication/rdb_stream_type.c \
	%D%/error.c \
	%D%/errors.def \
	%D%/admin/topology_events.c \
	%D%/admin/topology_events.h \
	%D%/exec.c \
	%D%/exec.h \
	%D%/replication/replica_feed.c \
	%D%/replication/replica_feed.h \
	%D%/expiry.h \
	%D%/admin/metrics_counters.c \
	%D%/admin/metrics_counters.h \
	%D%/forward/forward.c \
	%D%/forward/forward.h \
	%D%/forward/private.h \
	%D%/forward/relay.c \
	%D%/forward/replica_clients.c \
	%D%/forward/session_state.c \
	%D%/forward/session_state.h \
	%D%/forward/accept_on_primary.c \
	%D%/front.c \
	%D%/scripting/functions.c \
	%D%/scripting/library_change.c \
	%D%/scripting/library_change.h \
	%D%/scripting/library_load.c \
	%D%/scripting/library_load.h \
	%D%/scripting/functions.h \
	%D%/gather.c \
	%D%/gather.h \
	%D%/handlers.h \
	%D%/hold.c %D%/admin/write_blockers.c %D%/admin/write_blockers.h \
	%D%/info.c \
	%D%/info.h \
	%D%/keys.h \
	%D%/admin/latency.c \
	%D%/admin/latency.h \
	%D%/scripting/lua_cmsgpack.c \
	%D%/scripting/lua_redis.c \
	%D%/scripting/lua_reply.c \
	%D%/scripting/lua_sandbox.c \
	%D%/scripting/lua_sandbox.h \
	%D%/scripting/lua_string_hash.c \
	%D%/scripting/lua_struct.c \
	%D%/admin/maint_notifications.c \
	%D%/replication/migrate.h \
	%D%/admin/maxmemory.c %D%/admin/maxmemory.h %D%/admin/monitor.c \
	%D%/admin/monitor.h \
	%D%/keyspace_events.c \
	%D%/keyspace_events.h \
	%D%/admin/config_commit.c \
	%D%/admin/config_commit.h \
	%D%/admin/config_parameters.c \
	%D%/admin/config_parameters.def \
	%D%/admin/config_parameters.h \
	%D%/topic_to_keys_write.c \
	%D%/topic_to_keys_write.h \
	%D%/admin/pause.c \
	%D%/admin/pause.h \
	%D%/pubsub.c \
	%D%/pubsub.h \
	%D%/pubsub_backlog.c \
	%D%/pubsub_delivery.c \
	%D%/pubsub_private.h \
	%D%/pattern_index.c \
	%D%/pattern_index.h \
	%D%/push_budget.c \
	%D%/push_budget.h \
	%D%/missing_commands.c \
	%D%/missing_commands.def \
	%D%/missing_commands.h \
	%D%/precheck.c \
	%D%/primary/primary.c \
	%D%/primary/primary.h \
	%D%/primary/cmd_failover.c \
	%D%/primary/cmd_sentinel.c \
	%D%/primary/sentinel.h \
	%D%/primary/sentinel_events.c \
	%D%/primary/sentinel_port_commands.c \
	%D%/primary/sentinel_state.c \
	%D%/primary/sentinel_state.h \
	%D%/reply.c \
	%D%/reply.h \
	%D%/request.c \
	%D%/request.h \
	%D%/request_parser.h \
	%D%/request_slow.c \
	%D%/resp.h \
	%D%/replication/propagate.c \
	%D%/replication/propagate.h \
	%D%/replication/effects_to_commands.c \
	%D%/replication/role.h \
	%D%/command_memory.c %D%/command_memory.h \
	%D%/size_limits.c \
	%D%/run.h \
	%D%/admin/bgsave.c \
	%D%/admin/bgsave.h \
	%D%/scripting/script.c \
	%D%/scripting/script.h \
	%D%/scripting/script_key_analysis.c \
	%D%/session.c \
	%D%/session.h \
	%D%/slowlog.c \
	%D%/slowlog.h \
	%D%/streams/stream_args_replies.c \
	%D%/streams/stream_args_replies.h \
	%D%/strmap.c \
	%D%/strmap.h \
	%D%/streams/topic_key.c \
	%D%/streams/topic_key.h \
	%D%/streams/topic_key_add.c \
	%D%/streams/topic_key_multi.c \
	%D%/streams/topic_key_private.h \
	%D%/streams/topic_key_read.c \
	%D%/streams/topic_key_wait.c \
	%D%/streams/topic_key_hooks.h \
	%D%/client_tracking.c \
	%D%/client_tracking.h \
	%D%/transaction.c \
	%D%/transaction.h \
	%D%/replication/write_throttle.c %D%/replication/write_throttle.h %D%/wait.c \
	%D%/wait.h
libresp_a_CFLAGS = $(AM_CFLAGS) $(HIREDIS_CFLAGS) $(LUA_CFLAGS)
libresp_a_SOURCES += %D%/modules/cmd_bloom.c %D%/modules/cmd_json_read.c %D%/modules/cmd_json_set.c \
	%D%/modules/cmd_json_update.c %D%/modules/json_request.c %D%/modules/json_request.h \
	%D%/modules/module_list.c %D%/modules/modules.h %D%/modules/rdb_values.c
libresp_a_SOURCES += %D%/primary/shared_parameters.c %D%/primary/shared_parameters.h
libresp_a_SOURCES += \
	%D%/search/call.c %D%/search/cmd_index.c %D%/search/cmd_index_info.c %D%/search/cmd_query.c \
	%D%/search/cmd_search_config.c %D%/search/cursors.c %D%/search/lookup.c %D%/search/private.h \
	%D%/search/result_reply.c %D%/search/search.h
libresp_a_SOURCES += %D%/pop_replies.c %D%/pop_replies.h %D%/pop_return.c %D%/pop_return.h
