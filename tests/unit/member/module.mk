check_PROGRAMS += unit-member
TESTS += unit-member
unit_member_SOURCES = %D%/replacement_test.c %D%/balance_test.c %D%/world.c %D%/world.h %D%/fake_node.c %D%/fake_node.h %D%/lease_test.c %D%/rebalance_test.c %D%/admin_requests_test.c %D%/plan_test.c %D%/majority_recovery_test.c %D%/empty_replica_test.c %D%/random_test.c %D%/manual_reassignment_test.c
unit_member_CFLAGS = $(AM_CFLAGS) $(CRITERION_CFLAGS)
unit_member_LDADD = libmember.a libtopology.a libraft.a libbase.a $(CRITERION_LIBS) $(CRYPTO_LIBS) $(JEMALLOC_LIBS)
unit_member_SOURCES += %D%/lag_allowance_test.c
