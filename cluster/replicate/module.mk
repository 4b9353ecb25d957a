noinst_LIBRARIES += libreplicate.a
libreplicate_a_SOURCES = \
	%D%/carry.c %D%/codec.c %D%/codec.h %D%/discard.c %D%/ends.c %D%/follower.c %D%/glean.c %D%/handover.c %D%/insync.c %D%/install.c %D%/leave.c %D%/logs.c %D%/pieces.c %D%/private.h %D%/pull.c %D%/record.c %D%/replicate.c \
	%D%/replicate.h %D%/repair.c %D%/seed.c %D%/seed.h %D%/session.c %D%/ship.c %D%/steps.c %D%/synced.c %D%/wait.c %D%/wait_topics.c %D%/watermark.c %D%/work.c
