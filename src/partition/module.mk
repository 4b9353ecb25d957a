noinst_LIBRARIES += libpartition.a
libpartition_a_SOURCES = \
	%D%/apply.c %D%/evict.c %D%/exchange.c %D%/lock.c %D%/maintenance.c %D%/memory.c %D%/memory.h %D%/partition.c %D%/partition.h %D%/placement.c %D%/private.h \
	%D%/backlog.c %D%/backlog.h %D%/cache.c %D%/cache.h %D%/cache_log.c %D%/cache_private.h %D%/cache_resync.c \
	%D%/discard.h %D%/outbox.c %D%/outbox.h %D%/reserve.c %D%/reserve.h \
	%D%/queues.c %D%/queues.h %D%/recover.c %D%/replay.c %D%/replay.h %D%/role.c %D%/set.c %D%/snapshots.c %D%/still.c %D%/still.h %D%/space.c %D%/tap.h
