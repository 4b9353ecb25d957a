check_PROGRAMS += unit-log
TESTS += unit-log
unit_log_SOURCES = %D%/chunked_append_test.c %D%/writeback_test.c %D%/batch_test.c %D%/topic_compaction_test.c %D%/log_test.c %D%/recover_test.c %D%/epochs_test.c %D%/crash_test.c %D%/output_barrier_test.c %D%/replica_test.c %D%/scrub_test.c %D%/cost_test.c %D%/rig.c %D%/rig.h %D%/manifest_test.c %D%/manifest_rewrite_test.c %D%/page_size_test.c %D%/wakeup_race_test.c %D%/random_test.c %D%/message_set_test.c \
	%D%/fake_workers.c %D%/fake_workers.h %D%/corrupt_offset_test.c %D%/deleted_files_test.c %D%/outbox_state_after_trim_test.c %D%/unlink_failure_test.c %D%/unsynced_manifest_test.c
unit_log_SOURCES += %D%/journal_test.c %D%/copy_on_write_test.c %D%/deferred_logs_test.c %D%/ledger_witness_test.c
unit_log_SOURCES += %D%/pop_outcomes_test.c %D%/shared_body_test.c
unit_log_LDFLAGS = $(AM_LDFLAGS) -Wl,--wrap=fdatasync,--wrap=fsync,--wrap=file_pwrite_all,--wrap=syncfs,--wrap=fstatfs,--wrap=thread_sleep_us
unit_log_SOURCES += %D%/span_load_test.c
unit_log_SOURCES += %D%/many_logs_test.c
unit_log_LDFLAGS += -Wl,--wrap=sync_set_flush,--wrap=sync_set_flush_batch
unit_log_LDFLAGS += -Wl,--wrap=preadv2,--wrap=sendfile,--wrap=file_pread_all
unit_log_CPPFLAGS = $(AM_CPPFLAGS) -I$(srcdir)/%D%
unit_log_CFLAGS = $(AM_CFLAGS) $(CRITERION_CFLAGS)
unit_log_LDADD = liblog.a libbase.a $(CRITERION_LIBS) $(LOG_LIBS) $(JEMALLOC_LIBS)

check_PROGRAMS += stress-log
TESTS += stress-log
stress_log_SOURCES = %D%/stress.c %D%/fake_workers.c %D%/fake_workers.h
stress_log_CPPFLAGS = $(AM_CPPFLAGS) -I$(srcdir)/%D%
stress_log_LDADD = liblog.a libbase.a $(LOG_LIBS) $(JEMALLOC_LIBS)
