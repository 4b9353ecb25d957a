noinst_LIBRARIES += libpartition.a
libpartition_a_SOURCES = \
	%D%/apply.c %D%/evict.c %D%/exchange.c %D%/lock.c %D%/flow_control.c %D%/flow_control.h %D%/maintenance.c %D%/memory_accounting.c %D%/memory_accounting.h %D%/partition.c %D%/partition.h %D%/placement.c %D%/private.h \
	%D%/backlog.c %D%/backlog.h %D%/cache.c %D%/cache.h %D%/cache_log.c %D%/cache_private.h %D%/cache_resync.c \
	%D%/discard.h %D%/outbox.c %D%/outbox.h %D%/key_reservation.c %D%/key_reservation.h \
	%D%/queues.c %D%/queues.h %D%/recover.c %D%/replay.c %D%/replay.h %D%/role.c %D%/set.c %D%/snapshots.c %D%/quiesce.c %D%/quiesce.h %D%/snapshot_triggers.c %D%/tap.h
