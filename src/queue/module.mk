noinst_LIBRARIES += libqueue.a
libqueue_a_SOURCES = %D%/compact.c %D%/duplicates.c %D%/gather.c %D%/memory.h %D%/peek.c \
	%D%/absent.c %D%/absent.h %D%/ackmap.c %D%/ackmap.h %D%/carry.c %D%/checkpoint.c %D%/consumer.c %D%/copy.c %D%/dead.c %D%/expiry.c \
	%D%/extra.c %D%/extra.h %D%/follow.c %D%/forward.c %D%/heap.c %D%/heap.h %D%/internal.h \
	%D%/lanes.c %D%/letters.h %D%/message.c %D%/message.h %D%/open.c %D%/pending.c %D%/publish.c %D%/queue.h %D%/reader.c %D%/ready.c \
	%D%/receive.c %D%/recover.c %D%/rank.c %D%/respec.c %D%/returns.c %D%/settle.c %D%/table.c %D%/take.c %D%/timers.c %D%/timers.h
