noinst_LIBRARIES += libstream.a
libstream_a_SOURCES = \
	%D%/append.c %D%/group.c %D%/group.h %D%/group_join.c %D%/group_priv.h %D%/group_store.c %D%/group_store.h \
	%D%/group_assignors.c %D%/group_assignors.h %D%/group_consumer_heartbeat.c %D%/group_consumer_heartbeat.h %D%/group_consumer_priv.h \
	%D%/group_consumer_store.c %D%/group_protocol_upgrade.c %D%/partition_set.c %D%/group_subscription.c %D%/group_target_assignment.c \
	%D%/redis_entries.h %D%/redis_entries_read.c %D%/redis_entries_codec.c %D%/read_committed.c %D%/read_committed.h %D%/committed_record_iterator.c %D%/committed_record_iterator.h \
	%D%/topic_regex.c %D%/topic_regex.h %D%/share_state.c %D%/share_state.h %D%/share_store.c \
	%D%/offsets.c %D%/outbox_dedup.c %D%/producers.c %D%/producers.h %D%/stream.h %D%/stream_priv.h %D%/table.c \
	%D%/txn_markers_and_lso.c %D%/txn_index.c %D%/txn_index.h %D%/txn_coordinator.c %D%/txn_coordinator.h %D%/txn_offsets.c %D%/txn_offsets.h
libstream_a_SOURCES += %D%/group_log.c %D%/group_log.h
libstream_a_SOURCES += %D%/follower_state.c %D%/follower_state.h
libstream_a_SOURCES += %D%/group_streams.c %D%/group_streams.h %D%/group_streams_assignor.c
libstream_a_SOURCES += %D%/import_check.h
libstream_a_SOURCES += %D%/location.h
libstream_a_SOURCES += %D%/remote.c %D%/remote.h
libstream_a_SOURCES += %D%/remote_producers.c
