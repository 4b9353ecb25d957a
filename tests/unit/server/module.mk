# The coordinators of splits, mode changes and links, on the in-process cluster of unit-replicate.
check_PROGRAMS += unit-server
TESTS += unit-server
unit_server_SOURCES = %D%/link_test.c %D%/mode_change_test.c %D%/slow_cluster.c %D%/slow_cluster.h %D%/split_test.c \
	tests/unit/replicate/fakes.c tests/unit/replicate/sim.c
unit_server_CFLAGS = $(AM_CFLAGS) $(CRITERION_CFLAGS) $(JANSSON_CFLAGS)
unit_server_LDFLAGS = $(AM_LDFLAGS) -Wl,--wrap=log_hw,--wrap=log_durable,--wrap=partition_applied \
	-Wl,--wrap=partition_cuts,--wrap=outbox_oldest_ms,--wrap=partition_pause_keys,--wrap=service_thread_wake
unit_server_LDADD = libserver.a $(REPLICATE_LIBS) $(GOMSGD_LIBS) $(JANSSON_LIBS) $(CRITERION_LIBS)
unit_server_SOURCES += %D%/shovel_backup_test.c
