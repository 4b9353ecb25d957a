noinst_LIBRARIES += libreplicate.a
libreplicate_a_SOURCES = \
	%D%/receive_transient_queues.c %D%/codec.c %D%/codec.h %D%/delete_old_replica.c %D%/ends.c %D%/follower.c %D%/new_leader_log_recovery.c %D%/handover.c %D%/insync.c %D%/install.c %D%/shutdown_handover.c %D%/logs.c %D%/chunked_fetch.c %D%/private.h %D%/pull.c %D%/record.c %D%/replicate.c \
	%D%/replicate.h %D%/repair.c %D%/catchup_throttle.c %D%/catchup_throttle.h %D%/session.c %D%/ship.c %D%/steps.c %D%/synced_offset.c %D%/fsync_before_isr_join.c %D%/wait.c %D%/redis_wait_topics.c %D%/watermark.c %D%/work.c
libreplicate_a_SOURCES += %D%/follow_topic_state.c %D%/route_requests.c %D%/shards.c
libreplicate_a_SOURCES += \
	%D%/link.h %D%/link_fetch.c %D%/link_private.h %D%/link_query.c %D%/link_source.c \
	%D%/link_source_point.c %D%/link_standby_point.c %D%/link_truncate.c
libreplicate_a_SOURCES += %D%/queue_checkpoint.c %D%/queue_checkpoint.h
libreplicate_a_SOURCES += %D%/applied_offset.c %D%/follower_batching.c %D%/received_writes.h %D%/pipelining.c
libreplicate_a_SOURCES += %D%/moved_logs.c %D%/shared_bodies.c
libreplicate_a_SOURCES += \
	%D%/invariants.c %D%/majority_commit.c %D%/recovery_quorum.c %D%/recovery_quorum.h \
	%D%/replica_survey.c %D%/replica_survey.h %D%/shared_machine.c %D%/choose_successor.c
libreplicate_a_SOURCES += %D%/follower_creation.c %D%/ready_lanes.c
