REPLICATE_LIBS = libreplicate.a librpc.a libwan.a libbus.a libtopology.a libpartition.a libqueue.a libstream.a libkv.a liblog.a libio.a libmetrics.a libbase.a \
	$(LOG_LIBS) $(EV_LIBS) $(CRYPTO_LIBS) $(JEMALLOC_LIBS)

check_PROGRAMS += unit-replicate
TESTS += unit-replicate
unit_replicate_SOURCES = %D%/codec_test.c %D%/data_test.c %D%/fakes.c %D%/fakes.h %D%/random.c %D%/random.h %D%/replicate_test.c %D%/follower_progress_test.c %D%/sim.c %D%/sim.h
unit_replicate_SOURCES += tests/unit/log/page_cache_stub.c tests/unit/log/page_cache_stub.h
unit_replicate_SOURCES += %D%/tail_recovery_test.c %D%/power_loss_test.c %D%/replica_fsync_test.c %D%/synced_offset_test.c %D%/apply_received_test.c %D%/pipelining_test.c
unit_replicate_SOURCES += %D%/topic_queue_fixture.c %D%/topic_queue_fixture.h %D%/log_registration_test.c %D%/rejoin_after_data_loss_test.c %D%/chunked_fetch_test.c %D%/new_leader_pull_test.c
unit_replicate_SOURCES += %D%/waits_test.c %D%/majority_commit_test.c
unit_replicate_SOURCES += %D%/ready_lanes_test.c
unit_replicate_CPPFLAGS = $(AM_CPPFLAGS) -I$(top_srcdir)/tests/unit/replicate
unit_replicate_CFLAGS = $(AM_CFLAGS) $(CRITERION_CFLAGS)
unit_replicate_LDFLAGS = $(AM_LDFLAGS) -Wl,--wrap=preadv2,--wrap=stream_follow
unit_replicate_LDFLAGS += -Wl,--wrap=fdatasync,--wrap=fsync,--wrap=rename,--wrap=log_restart_at,--wrap=log_truncate,--wrap=link_reset_logs,--wrap=wan_call,--wrap=wan_client_response_max
unit_replicate_LDADD = $(REPLICATE_LIBS) $(CRITERION_LIBS)

# A plain main, for --enable-sanitize=thread.
check_PROGRAMS += stress-replicate
TESTS += stress-replicate
stress_replicate_SOURCES = %D%/fakes.c %D%/fakes.h %D%/random.c %D%/random.h %D%/sim.c %D%/sim.h %D%/stress.c
stress_replicate_CPPFLAGS = $(AM_CPPFLAGS) -I$(top_srcdir)/tests/unit/replicate
stress_replicate_LDADD = $(REPLICATE_LIBS)
