bin_PROGRAMS += gomsgctl
gomsgctl_SOURCES = %D%/migrate/redis/checksum.c %D%/migrate/redis/checksum.h %D%/client/admin_client.c %D%/client/admin_client.h %D%/rabbitmq_definitions.c %D%/rabbitmq_definitions.h %D%/dev.c %D%/dev.h %D%/migrate/redis/rdb_export.c %D%/migrate/redis/rdb_export.h %D%/migrate/redis/rdb_fetch.c %D%/migrate/redis/rdb_fetch.h %D%/migrate/redis/live_migrate.c %D%/migrate/redis/live_migrate.h %D%/migrate/redis/rdb_import.c %D%/migrate/redis/rdb_import.h %D%/migrate/redis/key_writer.c %D%/migrate/redis/key_writer.h %D%/command_line.c %D%/command_line.h %D%/topology_events_follow.c %D%/topology_events_follow.h %D%/logdump.c %D%/logdump.h %D%/main.c %D%/migrate/redis/name_set.c %D%/migrate/redis/name_set.h %D%/client/redis_cluster.c %D%/client/redis_cluster.h \
	%D%/migrate/redis/large_keys.c %D%/migrate/redis/large_keys.h %D%/progress.c %D%/progress.h %D%/render.c %D%/render.h %D%/migrate/redis/replication_client.c %D%/migrate/redis/replication_client.h %D%/migrate/redis/key_counts.c %D%/migrate/redis/key_counts.h \
	%D%/migrate/migrate_common.c %D%/migrate/migrate_common.h %D%/client/http.c %D%/client/http.h %D%/client/socket.c %D%/client/socket.h \
	%D%/migrate/access_report.c %D%/migrate/access_report.h %D%/migrate/target_users.c %D%/migrate/target_users.h \
	%D%/migrate/kafka/kafka_access.c %D%/migrate/kafka/kafka_access.h %D%/migrate/kafka/kafka_acls.c \
	%D%/migrate/kafka/kafka_quotas.c %D%/migrate/kafka/kafka_users.c %D%/migrate/kafka/scram_file.c \
	%D%/migrate/rabbitmq/rabbitmq_users.c %D%/migrate/rabbitmq/rabbitmq_users.h \
	%D%/migrate/redis/redis_users.c %D%/migrate/redis/redis_users.h \
	%D%/client/amqp.c %D%/client/amqp.h %D%/migrate/rabbitmq/shovel.c %D%/migrate/rabbitmq/shovel.h %D%/migrate/rabbitmq/journal.c %D%/migrate/rabbitmq/journal.h \
	%D%/migrate/rabbitmq/management.c %D%/migrate/rabbitmq/management.h %D%/migrate/rabbitmq/message_batch.c %D%/migrate/rabbitmq/message_batch.h %D%/migrate/rabbitmq/rabbitmq_migrate.c %D%/migrate/rabbitmq/rabbitmq_migrate.h \
	%D%/show_details.c %D%/show_details.h \
	%D%/listing.c %D%/listing.h %D%/node_names.c %D%/node_names.h %D%/nouns.c %D%/nouns.def %D%/nouns.h \
	%D%/reassignments.c %D%/reassignments.h \
	%D%/topic_to_keys_wait.c %D%/topic_to_keys_wait.h %D%/argument_warnings.c %D%/argument_warnings.h \
	%D%/backup.c %D%/backup.h %D%/backup_client.c %D%/backup_client.h \
	%D%/certificate_authority.c %D%/certificate_authority.h %D%/client/tls.c %D%/client/tls.h \
	%D%/bench/bench.c %D%/bench/bench.h %D%/bench/bench_amqp.c %D%/bench/bench_kafka.c %D%/bench/bench_common.c %D%/bench/bench_resp.c \
	%D%/migrate/kafka/kafka_compare.c %D%/migrate/kafka/kafka_copy.c %D%/migrate/kafka/kafka_groups.c %D%/migrate/kafka/offset_map_topic.c %D%/client/kafka.c %D%/client/kafka.h \
	%D%/migrate/kafka/kafka_migrate.c %D%/migrate/kafka/kafka_migrate.h %D%/client/kafka_reader.c %D%/client/kafka_reader.h %D%/client/kafka_cluster.c %D%/client/kafka_cluster.h \
	%D%/migrate/kafka/kafka_topics.c %D%/migrate/kafka/offset_map.c %D%/migrate/kafka/offset_map.h %D%/migrate/kafka/preserve_offsets.c \
	%D%/shell_completion.c %D%/shell_completion.h %D%/subcommand_options.c %D%/subcommand_options.h %D%/top/rates.c %D%/top/rates.h \
	%D%/json_output_schema.c %D%/schema.def %D%/json_output_schema.h %D%/top/terminal_io.c %D%/top/terminal_io.h %D%/top/top.c %D%/top/top.h \
	%D%/container/container.h %D%/container/entrypoint.c %D%/container/image_settings.c \
	%D%/container/kafka_check.c %D%/container/programs.c %D%/container/rabbitmq_check.c \
	%D%/container/data_markers.c %D%/container/detection.c %D%/container/rabbitmq_image.c \
	%D%/container/variables.def %D%/container/volume.c %D%/convert/conversion.c %D%/convert/conversion.h \
	%D%/convert/convert.c %D%/convert/convert.h %D%/convert/kafka.c %D%/convert/kafka.h \
	%D%/convert/kafka_listeners.c %D%/convert/kafka_settings.def %D%/convert/kafka_syntax.c \
	%D%/convert/administrators.c %D%/convert/administrators.h \
	%D%/convert/identity.c %D%/convert/identity.h %D%/convert/kafka_access.c \
	%D%/convert/listener_access.c %D%/convert/listener_access.h \
	%D%/convert/mapping.c %D%/convert/mapping.h %D%/convert/output_files.c %D%/convert/rabbitmq.c \
	%D%/convert/rabbitmq.h %D%/convert/rabbitmq_settings.def %D%/convert/rabbitmq_syntax.c \
	%D%/rabbitmq_tags.c %D%/rabbitmq_tags.h \
	%D%/convert/redis.c %D%/convert/redis.h %D%/convert/redis_settings.def %D%/convert/redis_syntax.c \
	%D%/convert/text_file.c %D%/convert/text_file.h \
	%D%/verbs.c %D%/verbs.def %D%/verbs.h
gomsgctl_CFLAGS = $(AM_CFLAGS) $(CURL_CFLAGS) $(HIREDIS_CFLAGS) $(JANSSON_CFLAGS) $(SMARTCOLS_CFLAGS)
# shell_completion.c has the scripts in it, which ccache does not see.
completion_object = %D%/gomsgctl-shell_completion.$(OBJEXT)
$(completion_object): export CCACHE_DISABLE = 1
%D%/gomsgctl-shell_completion.$(OBJEXT): conf/completion/gomsgctl conf/completion/_gomsgctl conf/completion/gomsgctl.fish
gomsgctl_LDADD = libversion.a libamqp.a libkafka.a libbackup.a libbucket.a libs3.a libsasl.a libmetrics.a libtopology.a libraft.a libpartition.a libstream.a libqueue.a libkv.a liblog.a librdb.a libio.a libconfig.a libbase.a $(CRYPTO_LIBS) $(EXPAT_LIBS) $(HIREDIS_LIBS) $(JANSSON_LIBS) $(SMARTCOLS_LIBS) $(LZ4_LIBS) $(ZSTD_LIBS) $(ZLIB_LIBS) \
	$(SNAPPY_LIBS) $(YAML_LIBS) $(EV_LIBS) $(JEMALLOC_LIBS) -lpthread
gomsgctl_SOURCES += %D%/migrate/redis/source_scan.c %D%/migrate/redis/source_scan.h
gomsgctl_SOURCES += %D%/migrate/redis/index_copy.c %D%/migrate/redis/index_copy.h
gomsgctl_SOURCES += %D%/migrate/redis/index_definition.c %D%/migrate/redis/index_definition.h
gomsgctl_SOURCES += %D%/migrate/redis/database_map.c %D%/migrate/redis/database_map.h
gomsgctl_SOURCES += %D%/convert/former_nodes.c %D%/convert/former_nodes.h %D%/convert/input_files.c \
	%D%/convert/redis_roles.c %D%/convert/cluster_plan.c %D%/convert/cluster_plan.h %D%/convert/cluster_hosts.c \
	%D%/convert/node_conflicts.c %D%/convert/redis_sentinel.c %D%/convert/redis_databases.c \
	%D%/convert/redis_databases.h %D%/convert/redis_database_users.c %D%/convert/rabbitmq_queue_type.c \
	%D%/container/redis_mode.c
gomsgctl_SOURCES += %D%/migrate/redis/module_data.c %D%/migrate/redis/module_data.h
gomsgctl_SOURCES += %D%/backup_bucket.c %D%/backup_bucket.h %D%/backup_copy.c %D%/backup_remote.c %D%/backup_remote.h
gomsgctl_SOURCES += %D%/backup_report.c %D%/backup_report.h %D%/restore.c %D%/restore_part.c %D%/restore_part.h
gomsgctl_SOURCES += %D%/selective_restore/backup_reader.c %D%/selective_restore/backup_reader.h \
	%D%/selective_restore/keys_restore.c %D%/selective_restore/queue_restore.c %D%/selective_restore/selective_restore.h \
	%D%/selective_restore/topic_restore.c %D%/selective_restore/topic_restore.h \
	%D%/selective_restore/topic_source.c %D%/selective_restore/topic_source.h
