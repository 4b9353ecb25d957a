noinst_LIBRARIES += libbackup.a
libbackup_a_CFLAGS = $(AM_CFLAGS) $(JANSSON_CFLAGS)
libbackup_a_SOURCES = \
	%D%/directory.c %D%/directory.h %D%/manifest.c %D%/manifest.h %D%/restore.c %D%/restore.h %D%/protocol.h \
	%D%/offline_topics.c %D%/offline_topics.h %D%/remote_copy.c %D%/remote_copy.h %D%/remote_records.c %D%/remote_records.h %D%/remote_store.h
