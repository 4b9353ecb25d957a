noinst_LIBRARIES += libqueue.a
libqueue_a_SOURCES = %D%/compact.c %D%/deduplication.c %D%/compact_delayed.c %D%/memory.h %D%/peek.c \
	%D%/auto_delete_grace_period.c %D%/auto_delete_grace_period.h %D%/ackmap.c %D%/ackmap.h %D%/transient_handover.c %D%/checkpoint.c %D%/consumer.c %D%/refcounted_log_copy.c %D%/dead_letter_pending.c %D%/message_expiry.c \
	%D%/feature_state_checkpoint.c %D%/feature_state_checkpoint.h %D%/follow.c %D%/forward.c %D%/heap.c %D%/heap.h %D%/internal.h \
	%D%/dead_letter_backlog.c %D%/dead_letters.h %D%/message.c %D%/message.h %D%/open.c %D%/pending.c %D%/publish.c %D%/queue.h %D%/reader.c %D%/ready.c \
	%D%/dead_letter_target_dedup.c %D%/recover.c %D%/priority.c %D%/reconfigure.c %D%/delivery_count.c %D%/settle.c %D%/table.c %D%/take.c %D%/timer_heap.c %D%/timer_heap.h
libqueue_a_SOURCES += %D%/demand.h %D%/replica_size.h
libqueue_a_SOURCES += %D%/erase.h
libqueue_a_SOURCES += %D%/former_leader.h
libqueue_a_SOURCES += %D%/deletion.c %D%/deletion.h
libqueue_a_SOURCES += %D%/offline_replay.c %D%/offline_replay.h
libqueue_a_SOURCES += %D%/opening.h
