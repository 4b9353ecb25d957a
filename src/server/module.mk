noinst_LIBRARIES += libserver.a
libserver_a_SOURCES = \
	%D%/admin.c %D%/admin_cluster.c %D%/admin_change.c %D%/admin_doctor.c %D%/admin_member.c %D%/admin_recover.c %D%/admin_show.c %D%/budgets.c %D%/budgets.h %D%/change.c %D%/cluster.c %D%/damage.c %D%/gauges.c %D%/internal.h %D%/limits.c %D%/limits.h %D%/notify.c %D%/notify.h %D%/shared.c \
	%D%/admin_jobs.c %D%/admin_outbox.c %D%/admin_outbox.h %D%/admin_moves.c %D%/admin_moves.h \
	%D%/admin_acl.c %D%/admin_policy.c %D%/audit.c %D%/doctor_access.c %D%/doctor_access.h \
	%D%/events.c %D%/events.h %D%/events_leaders.c %D%/events_topic.c \
	%D%/sink/sink.h %D%/sink/sink_admin.c %D%/sink/sink_apply.c %D%/sink/sink_private.h \
	%D%/sink/sink_pump.c %D%/sink/sink_store.c %D%/sink/sink_window.c %D%/sink/sinks.c \
	%D%/admin_groups.c %D%/groups.c %D%/groups.h %D%/admin_check.c %D%/admin_why.c %D%/vitals.c %D%/vitals.h \
	%D%/admin_backup.c %D%/admin_backup.h %D%/backup_cut.c %D%/backup_cut.h %D%/snapshot_sizes.c %D%/snapshot_sizes.h \
	%D%/policies.c %D%/queues.c %D%/redis_streams.c %D%/redis_streams.h %D%/security.c %D%/server.c %D%/server.h %D%/sweep.c %D%/tls.c %D%/admin_tls.c
libserver_a_SOURCES += \
	%D%/monitor/kafka.c %D%/monitor/lag.c %D%/monitor/monitor.h %D%/monitor/page.c \
	%D%/monitor/rabbitmq.c %D%/monitor/redis.c %D%/monitor/survey.c
libserver_a_SOURCES += \
	%D%/capture/capture.h %D%/capture/image.c %D%/capture/keeper.c %D%/capture/private.h %D%/capture/record.c \
	%D%/capture/snapshot.c %D%/capture/steps.c %D%/capture/tap.c %D%/capture/verbs.c
libserver_a_CFLAGS = $(AM_CFLAGS) $(JANSSON_CFLAGS)
libserver_a_SOURCES += \
	%D%/api/api.h %D%/api/binding.c %D%/api/by_id.c %D%/api/by_id.h %D%/api/changes.c %D%/api/clients.c %D%/api/counts.c \
	%D%/api/console.c %D%/api/console.h %D%/api/console_keys.c %D%/api/console_pulse.c \
	%D%/api/console_topics.c %D%/api/origin.c \
	%D%/api/dispatch.c %D%/api/exchange.c %D%/api/export.c %D%/api/health.c %D%/api/import.c \
	%D%/api/listing.c %D%/api/listing.h %D%/api/matches.c %D%/api/matches.h %D%/api/row.c %D%/api/row.h \
	%D%/api/message.c %D%/api/node.c %D%/api/overview.c \
	%D%/api/parameter.c %D%/api/permission.c %D%/api/queue.c %D%/api/reports.c %D%/api/reports.h \
	%D%/api/request.c %D%/api/request.h %D%/api/routes.def %D%/api/tables.c %D%/api/user.c \
	%D%/api/flows.c %D%/api/notes.c %D%/api/rates.c %D%/api/rates.h %D%/api/vhost.c

sbin_PROGRAMS += gomsgd
gomsgd_SOURCES = src/main.c
GOMSGD_LIBS = libserver.a libbackup.a libamqp.a libkafka.a libresp.a libhttp.a liblogin.a libsasl.a libmember.a libreplicate.a libtopology.a libbus.a libraft.a libpartition.a libqueue.a libstream.a \
	libkv.a librdb.a liblog.a libio.a libmetrics.a libconfig.a libbase.a \
	$(HIREDIS_LIBS) $(LUA_LIBS) $(XXHASH_LIBS) $(LZ4_LIBS) $(ZSTD_LIBS) $(ZLIB_LIBS) $(SNAPPY_LIBS) $(YAML_LIBS) $(JANSSON_LIBS) $(CRYPTO_LIBS) $(MICROHTTPD_LIBS)
gomsgd_LDADD = $(GOMSGD_LIBS) $(EV_LIBS) $(JEMALLOC_LIBS) -lpthread -lm
