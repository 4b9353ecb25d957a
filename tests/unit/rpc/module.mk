check_PROGRAMS += unit-rpc
TESTS += unit-rpc
unit_rpc_SOURCES = %D%/broadcast_test.c %D%/leader_call_test.c tests/unit/bus/rig.c
unit_rpc_CFLAGS = $(AM_CFLAGS) $(CRITERION_CFLAGS)
unit_rpc_LDADD = librpc.a $(unit_topology_LDADD) -lpthread -lm
