check_PROGRAMS += unit-queue
TESTS += unit-queue
unit_queue_SOURCES = %D%/ackmap_test.c %D%/in_memory_queue_handover_test.c %D%/cold_test.c %D%/commit_test.c %D%/consumers_test.c %D%/fd_exhaustion_test.c %D%/fixture.c %D%/fixture.h %D%/follow_test.c %D%/forward_test.c %D%/heap_test.c %D%/dead_letters_test.c %D%/message_test.c \
	%D%/model_test.c %D%/opening_test.c %D%/queue_test.c %D%/replica_test.c %D%/reconfigure_test.c %D%/restart_test.c %D%/expiry_retry_test.c
unit_queue_SOURCES += %D%/corrupt_offset_test.c %D%/duplicates_test.c %D%/compact_delayed_test.c %D%/paging_compaction_test.c tests/unit/log/page_cache_stub.c tests/unit/log/page_cache_stub.h
unit_queue_CPPFLAGS = $(AM_CPPFLAGS) -I$(srcdir)/%D%
unit_queue_CFLAGS = $(AM_CFLAGS) $(CRITERION_CFLAGS)
unit_queue_LDFLAGS = $(AM_LDFLAGS) -Wl,--wrap=preadv2
unit_queue_LDADD = libqueue.a liblog.a libio.a libbase.a $(CRITERION_LIBS) $(LOG_LIBS) $(EV_LIBS) $(JEMALLOC_LIBS) -lpthread
unit_queue_SOURCES += %D%/deletion_test.c
