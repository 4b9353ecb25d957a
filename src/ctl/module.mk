bin_PROGRAMS += gomsgctl
gomsgctl_SOURCES = %D%/migrate/redis/checksum.c %D%/migrate/redis/checksum.h %D%/client/client.c %D%/client/client.h %D%/definitions.c %D%/definitions.h %D%/dev.c %D%/dev.h %D%/migrate/redis/export.c %D%/migrate/redis/export.h %D%/migrate/redis/rdb_fetch.c %D%/migrate/redis/rdb_fetch.h %D%/migrate/redis/follow.c %D%/migrate/redis/follow.h %D%/migrate/redis/import.c %D%/migrate/redis/import.h %D%/migrate/redis/loader.c %D%/migrate/redis/loader.h %D%/command_line.c %D%/command_line.h %D%/events_follow.c %D%/events_follow.h %D%/logdump.c %D%/logdump.h %D%/main.c %D%/migrate/redis/name_set.c %D%/migrate/redis/name_set.h %D%/client/redis_cluster.c %D%/client/redis_cluster.h \
	%D%/migrate/redis/large_keys.c %D%/migrate/redis/large_keys.h %D%/progress.c %D%/progress.h %D%/render.c %D%/render.h %D%/migrate/redis/replica.c %D%/migrate/redis/replica.h %D%/migrate/redis/key_counts.c %D%/migrate/redis/key_counts.h \
	%D%/migrate/transfer.c %D%/migrate/transfer.h %D%/client/http.c %D%/client/http.h %D%/client/socket.c %D%/client/socket.h \
	%D%/client/amqp.c %D%/client/amqp.h %D%/migrate/rabbitmq/shovel.c %D%/migrate/rabbitmq/shovel.h %D%/migrate/rabbitmq/journal.c %D%/migrate/rabbitmq/journal.h \
	%D%/migrate/rabbitmq/management.c %D%/migrate/rabbitmq/management.h %D%/migrate/rabbitmq/message_batch.c %D%/migrate/rabbitmq/message_batch.h %D%/migrate/rabbitmq/rabbit.c %D%/migrate/rabbitmq/rabbit.h \
	%D%/moves.c %D%/moves.h \
	%D%/sink_wait.c %D%/sink_wait.h %D%/argument_warnings.c %D%/argument_warnings.h \
	%D%/backup.c %D%/backup.h %D%/backup_nodes.c %D%/backup_nodes.h \
	%D%/certificate_authority.c %D%/certificate_authority.h %D%/client/tls.c %D%/client/tls.h \
	%D%/bench/bench.c %D%/bench/bench.h %D%/bench/bench_amqp.c %D%/bench/bench_kafka.c %D%/bench/bench_link.c %D%/bench/bench_resp.c \
	%D%/migrate/kafka/kafka_compare.c %D%/migrate/kafka/kafka_copy.c %D%/migrate/kafka/kafka_groups.c %D%/migrate/kafka/offset_map_topic.c %D%/client/kafka.c %D%/client/kafka.h \
	%D%/migrate/kafka/kafka_move.c %D%/migrate/kafka/kafka_move.h %D%/client/kafka_reader.c %D%/client/kafka_reader.h %D%/client/kafka_cluster.c %D%/client/kafka_cluster.h \
	%D%/migrate/kafka/kafka_topics.c %D%/migrate/kafka/offset_map.c %D%/migrate/kafka/offset_map.h \
	%D%/complete.c %D%/complete.h %D%/flags.c %D%/flags.h %D%/top/rates.c %D%/top/rates.h \
	%D%/schema.c %D%/schema.def %D%/schema.h %D%/top/screen.c %D%/top/screen.h %D%/top/watch.c %D%/top/watch.h \
	%D%/verbs.c %D%/verbs.def %D%/verbs.h
gomsgctl_CFLAGS = $(AM_CFLAGS) $(CURL_CFLAGS) $(HIREDIS_CFLAGS) $(JANSSON_CFLAGS) $(SMARTCOLS_CFLAGS)
# complete.c has the scripts in it.
%D%/gomsgctl-complete.$(OBJEXT): conf/completion/gomsgctl conf/completion/_gomsgctl conf/completion/gomsgctl.fish
gomsgctl_LDADD = libamqp.a libkafka.a libsasl.a libmetrics.a libbackup.a libtopology.a libraft.a libpartition.a libstream.a libkv.a liblog.a librdb.a libio.a libconfig.a libbase.a $(CRYPTO_LIBS) $(CURL_LIBS) $(HIREDIS_LIBS) $(JANSSON_LIBS) $(SMARTCOLS_LIBS) $(LZ4_LIBS) $(ZSTD_LIBS) $(ZLIB_LIBS) \
	$(SNAPPY_LIBS) $(EV_LIBS) $(JEMALLOC_LIBS) -lpthread
