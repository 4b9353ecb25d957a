noinst_LIBRARIES += liblog.a
liblog_a_CFLAGS = $(AM_CFLAGS) $(LZ4_CFLAGS) $(ZSTD_CFLAGS) $(ZLIB_CFLAGS)
liblog_a_SOURCES = \
	%D%/append.c %D%/chunked_append.c %D%/batch.c %D%/batch.h %D%/topic_compaction.c %D%/topic_compaction.h %D%/compaction_filter.c %D%/compaction_key_map.c \
	%D%/compaction_private.h %D%/compaction_producer_state.c %D%/compaction_swap.c %D%/codec.c %D%/commit.c %D%/effect.c %D%/effect.h %D%/epochs.c %D%/failpoint.c \
	%D%/hold_replies_until_commit.c %D%/hold_replies_until_commit.h %D%/replication_window.c %D%/replication_window.h %D%/hot.c %D%/identity.c %D%/janitor.c %D%/backup_pin.c %D%/backup_pin.h %D%/kinds.def %D%/ledger.c %D%/log.h %D%/legacy_message_set.c %D%/legacy_message_set.h %D%/private.h %D%/read.c %D%/recover.c \
	%D%/replica.c %D%/retain.c %D%/manifest_rebuild.c %D%/scrub.c %D%/segment.c %D%/trimmed_outbox_dedup.c %D%/trimmed_outbox_dedup.h %D%/emergency_space.c %D%/store.c %D%/sync.c %D%/torn_tail.c %D%/disk_usage.c %D%/partition_usage.h %D%/walk.c
# What a program links behind liblog.a.
LOG_LIBS = $(LZ4_LIBS) $(ZSTD_LIBS) $(ZLIB_LIBS) $(SNAPPY_LIBS)
liblog_a_SOURCES += %D%/page_file.c %D%/pager.c %D%/pager.h %D%/pager_private.h
liblog_a_SOURCES += %D%/body_holds.c %D%/body_ref.c %D%/body_ref.h
liblog_a_SOURCES += %D%/shared_body.c %D%/shared_body.h %D%/shared_body_file.c %D%/shared_body_private.h
liblog_a_SOURCES += %D%/pop_outcomes.c %D%/pop_outcomes.h
liblog_a_SOURCES += %D%/delete_replica.h
liblog_a_SOURCES += %D%/ledger_witness.c %D%/ledger_witness.h
liblog_a_SOURCES += %D%/ref.h %D%/queue_compaction.c %D%/queue_compaction.h
liblog_a_SOURCES += %D%/detect_deleted.c %D%/detect_deleted.h
liblog_a_SOURCES += %D%/journal.c %D%/journal.h %D%/journal_replay.c %D%/sync_set.c %D%/sync_set.h
liblog_a_SOURCES += \
	%D%/retention_hold.c %D%/retention_hold.h
liblog_a_SOURCES += %D%/imported_batch.h
liblog_a_SOURCES += %D%/erase_deleted_records.c
liblog_a_SOURCES += %D%/owner.c %D%/owner.h
liblog_a_SOURCES += %D%/deferred_logs.c %D%/deferred_logs.h
liblog_a_SOURCES += %D%/span_load.c %D%/span_load.h
liblog_a_SOURCES += %D%/memory_span.c %D%/memory_span.h
liblog_a_SOURCES += %D%/fsync_waits.c %D%/fsync_waits.h
liblog_a_SOURCES += %D%/trimmed_producers.c %D%/trimmed_producers.h
liblog_a_SOURCES += %D%/creation.c %D%/creation.h %D%/creation_queue.c %D%/sync_backlog.c %D%/sync_backlog.h
