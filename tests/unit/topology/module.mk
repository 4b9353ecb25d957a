check_PROGRAMS += unit-topology
TESTS += unit-topology
unit_topology_SOURCES = %D%/form_by_count_test.c %D%/broker_config_inheritance_test.c %D%/orphaned_bindings_test.c %D%/pmap_test.c %D%/match_test.c %D%/amqp_policies_and_limits_test.c %D%/acl_rule_table_test.c %D%/revocation_test.c %D%/state_test.c %D%/stream_queue_test.c %D%/malformed_command_test.c %D%/replay_test.c %D%/events_test.c %D%/proposal_results_test.c %D%/proposals_test.c %D%/cluster_test.c %D%/store_test.c %D%/form_plan_test.c %D%/voters_plan_test.c %D%/group_test.c \
	tests/unit/raft/faulty_disk.c tests/unit/raft/faulty_disk.h
unit_topology_SOURCES += %D%/libraries_test.c %D%/settings_test.c %D%/topic_move_test.c %D%/apply_command.h %D%/node_register.h %D%/upgrade_test.c
unit_topology_CFLAGS = $(AM_CFLAGS) $(CRITERION_CFLAGS)
unit_topology_LDADD = libtopology.a libraft.a libbus.a libio.a libmetrics.a libbase.a $(LZ4_LIBS) $(EV_LIBS) $(CRITERION_LIBS) $(CRYPTO_LIBS) $(JEMALLOC_LIBS)
