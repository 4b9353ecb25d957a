noinst_LIBRARIES += libstream.a
libstream_a_SOURCES = \
	%D%/append.c %D%/group.c %D%/group.h %D%/group_join.c %D%/group_priv.h %D%/group_store.c %D%/group_store.h \
	%D%/group_assign.c %D%/group_assign.h %D%/group_consumer.c %D%/group_consumer.h %D%/group_consumer_priv.h \
	%D%/group_consumer_store.c %D%/group_migrate.c %D%/partition_set.c %D%/group_subscription.c %D%/group_target.c \
	%D%/entries.h %D%/entries_read.c %D%/entries_write.c %D%/read.c %D%/read.h %D%/scan.c %D%/scan.h \
	%D%/pattern.c %D%/pattern.h %D%/share_state.c %D%/share_state.h %D%/share_store.c \
	%D%/offsets.c %D%/outboxes.c %D%/producers.c %D%/producers.h %D%/stream.h %D%/stream_priv.h %D%/table.c \
	%D%/transactions.c %D%/txn_index.c %D%/txn_index.h %D%/txn.c %D%/txn.h %D%/txn_offsets.c %D%/txn_offsets.h
