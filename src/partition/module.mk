noinst_LIBRARIES += libpartition.a
libpartition_a_SOURCES = \
	%D%/apply.c %D%/apply_received.c %D%/apply_received.h %D%/evict.c %D%/exchange.c %D%/redis_mode_key_copy.c %D%/redis_mode_key_copy.h %D%/lock.c %D%/replica_lag_throttle.c %D%/replica_lag_throttle.h %D%/maintenance.c %D%/memory_accounting.c %D%/memory_accounting.h %D%/partition.c %D%/partition.h %D%/placement.c %D%/usage.h %D%/private.h \
	%D%/cache_repl_backlog.c %D%/cache_repl_backlog.h %D%/cache_mode.c %D%/cache_mode.h %D%/cache_mode_batch_split.c %D%/cache_private.h %D%/cache_resync.c \
	%D%/slot_routing.c %D%/slot_routing.h %D%/slot_split.c %D%/slot_split.h \
	%D%/delete_replica.h %D%/outbox.c %D%/outbox.h %D%/suspend_with_locked_keys.c %D%/suspend_with_locked_keys.h \
	%D%/queues.c %D%/queues.h %D%/recover.c %D%/replay.c %D%/replay.h %D%/role.c %D%/set.c %D%/snapshots.c %D%/backup_pause.c %D%/backup_pause.h %D%/snapshot_triggers.c %D%/change_hook.h
libpartition_a_SOURCES += \
	%D%/standby.h
libpartition_a_SOURCES += %D%/erase.h %D%/former_lease.h
libpartition_a_SOURCES += %D%/pause.c %D%/pause.h %D%/pause_reasons.def
libpartition_a_SOURCES += %D%/purpose.c %D%/purpose.h %D%/purposes.def
libpartition_a_SOURCES += %D%/replica_reads.c %D%/replica_reads.h
libpartition_a_SOURCES += %D%/pending_writes.c %D%/pending_writes.h
libpartition_a_SOURCES += %D%/placement_marker.c %D%/placement_marker.h
libpartition_a_SOURCES += %D%/key_count.c %D%/key_count.h
