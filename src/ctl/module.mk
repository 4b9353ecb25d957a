bin_PROGRAMS += gomsgctl
gomsgctl_SOURCES = %D%/checksum.c %D%/checksum.h %D%/client.c %D%/client.h %D%/definitions.c %D%/definitions.h %D%/dev.c %D%/dev.h %D%/export.c %D%/export.h %D%/fetch.c %D%/fetch.h %D%/follow.c %D%/follow.h %D%/import.c %D%/import.h %D%/intake.c %D%/intake.h %D%/line.c %D%/line.h %D%/listen.c %D%/listen.h %D%/logdump.c %D%/logdump.h %D%/main.c %D%/names.c %D%/names.h %D%/nodes.c %D%/nodes.h \
	%D%/parts.c %D%/parts.h %D%/progress.c %D%/progress.h %D%/render.c %D%/render.h %D%/replica.c %D%/replica.h %D%/tally.c %D%/tally.h \
	%D%/transfer.c %D%/transfer.h %D%/wire.c %D%/wire.h \
	%D%/amqp_link.c %D%/amqp_link.h %D%/haul.c %D%/haul.h %D%/journal.c %D%/journal.h \
	%D%/management.c %D%/management.h %D%/parcel.c %D%/parcel.h %D%/rabbit.c %D%/rabbit.h \
	%D%/moves.c %D%/moves.h \
	%D%/sink_wait.c %D%/sink_wait.h %D%/slips.c %D%/slips.h \
	%D%/backup.c %D%/backup.h %D%/backup_nodes.c %D%/backup_nodes.h \
	%D%/authority.c %D%/authority.h %D%/tunnel.c %D%/tunnel.h \
	%D%/bench.c %D%/bench.h %D%/bench_amqp.c %D%/bench_kafka.c %D%/bench_link.c %D%/bench_resp.c \
	%D%/kafka_compare.c %D%/kafka_copy.c %D%/kafka_groups.c %D%/kafka_journal.c %D%/kafka_link.c %D%/kafka_link.h \
	%D%/kafka_move.c %D%/kafka_move.h %D%/kafka_reader.c %D%/kafka_reader.h %D%/kafka_side.c %D%/kafka_side.h \
	%D%/kafka_topics.c %D%/kafka_trail.c %D%/kafka_trail.h \
	%D%/complete.c %D%/complete.h %D%/flags.c %D%/flags.h %D%/picture.c %D%/picture.h \
	%D%/schema.c %D%/schema.def %D%/schema.h %D%/screen.c %D%/screen.h %D%/watch.c %D%/watch.h \
	%D%/verbs.c %D%/verbs.def %D%/verbs.h
gomsgctl_CFLAGS = $(AM_CFLAGS) $(HIREDIS_CFLAGS) $(JANSSON_CFLAGS) $(SMARTCOLS_CFLAGS)
# complete.c has the scripts in it.
%D%/gomsgctl-complete.$(OBJEXT): conf/completion/gomsgctl conf/completion/_gomsgctl conf/completion/gomsgctl.fish
gomsgctl_LDADD = libamqp.a libkafka.a libsasl.a libmetrics.a libbackup.a libtopology.a libraft.a libpartition.a libstream.a libkv.a liblog.a librdb.a libio.a libconfig.a libbase.a $(CRYPTO_LIBS) $(HIREDIS_LIBS) $(JANSSON_LIBS) $(SMARTCOLS_LIBS) $(LZ4_LIBS) $(ZSTD_LIBS) $(ZLIB_LIBS) \
	$(SNAPPY_LIBS) $(EV_LIBS) $(JEMALLOC_LIBS) -lpthread
