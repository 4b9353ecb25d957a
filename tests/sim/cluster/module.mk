# Whole clusters in a made-up world (world.h): gomsgd as it is, over tests/sim/os. make check runs the seeds that once found something and some more; make
# check-world [SEEDS=N] runs N from 1 on.
SIM_CLUSTER_CPPFLAGS = $(AM_CPPFLAGS) -iquote $(srcdir)/tests/sim
SIM_CLUSTER_WRAP = $(SIM_OS_WRAP_SCHED) $(SIM_OS_WRAP_NET) $(SIM_OS_WRAP_DISK) \
	-Wl,--wrap=libcurl_init,--wrap=s3_put,--wrap=s3_put_or_keep,--wrap=s3_get,--wrap=s3_get_all \
	-Wl,--wrap=s3_delete,--wrap=s3_list,--wrap=s3_probe
check_PROGRAMS += sim_gomsgd cluster_sim

sim_gomsgd_SOURCES = src/main.c $(SIM_OS_SCHED) $(SIM_OS_NET) $(SIM_OS_DISK) %D%/node_bucket.c %D%/node_preinit.c %D%/tls_sockets.c %D%/world.h
sim_gomsgd_CPPFLAGS = $(SIM_CLUSTER_CPPFLAGS)
sim_gomsgd_LDFLAGS = $(AM_LDFLAGS) $(SIM_CLUSTER_WRAP) -Wl,--wrap=clock_calibrate,--wrap=SSL_set_fd
# The linker wraps only what is linked into the program: libev is its archive here.
sim_gomsgd_LDADD = $(GOMSGD_LIBS) -l:libev.a $(JEMALLOC_LIBS) -lpthread -lm

cluster_sim_SOURCES = $(SIM_OS_SCHED) $(SIM_OS_NET) $(SIM_OS_DISK) %D%/amqp_client.c %D%/amqp_client.h %D%/backlog_workload.c %D%/clients.c %D%/clients.h %D%/cluster_sim.c %D%/faults.c \
	%D%/faults.h %D%/history.c %D%/history.h %D%/kafka_client.c %D%/kafka_client.h %D%/keys_workload.c %D%/client_connection.c %D%/client_connection.h %D%/mode_change_workload.c %D%/queues_workload.c %D%/resp_client.c %D%/resp_client.h %D%/topics_workload.c \
	%D%/replica_reads_workload.c %D%/split_workload.c %D%/cache_mode_workload.c %D%/primary_mode_workload.c %D%/primary_mode_history_checker.c %D%/primary_mode_history_checker.h %D%/rename_move_workload.c tests/sim/shuffle.h %D%/world.c %D%/world.h
cluster_sim_SOURCES += \
	%D%/allowed_loss.c %D%/allowed_loss.h %D%/features/amqp_items.c \
	%D%/features/amqp_queue_workloads.c %D%/features/group_members_workload.c \
	%D%/features/amqp_workloads.c %D%/features/bridge_workloads.c %D%/features/feature.h \
	%D%/features/features.def %D%/features/items.c %D%/features/items.h \
	%D%/features/kafka_cleanup_workloads.c %D%/features/kafka_coordinator_workloads.c %D%/features/kafka_items.c \
	%D%/features/redis_items.c %D%/features/redis_workloads.c %D%/features/shovel_workload.c %D%/features/runner.c \
	%D%/features/runner.h %D%/features/reassignment_workload.c %D%/features/share_group_workload.c
cluster_sim_SOURCES += %D%/features/backup_restore.c %D%/features/backup_restore.h %D%/features/ctl_transport.c %D%/node_bucket.c \
	src/ctl/backup.c src/ctl/backup_bucket.c src/ctl/backup_client.c src/ctl/progress.c \
	src/ctl/backup_remote.c src/ctl/backup_report.c src/ctl/restore.c src/ctl/restore_part.c
cluster_sim_SOURCES += %D%/corruption_faults.c %D%/faults_private.h %D%/final_checks.c %D%/maintenance_faults.c \
	%D%/node_queries.c %D%/node_queries.h %D%/operator.c %D%/operator.h %D%/search_workload.c
cluster_sim_SOURCES += %D%/features/fan_out_workload.c %D%/features/jobs_workload.c
cluster_sim_SOURCES += %D%/features/standby.c %D%/features/standby.h %D%/features/users_workload.c
cluster_sim_SOURCES += %D%/features/small_topics.c %D%/features/small_topics.h %D%/features/tiered_workload.c
cluster_sim_SOURCES += %D%/disasters/advice.c %D%/disasters/applications.c %D%/disasters/disasters.c \
	%D%/disasters/disasters.h %D%/disasters/private.h %D%/disasters/sites.c
cluster_sim_SOURCES += %D%/shared_bucket/clusters.c %D%/shared_bucket/histories.c %D%/shared_bucket/private.h \
	%D%/shared_bucket/shared_bucket.h %D%/shared_bucket/steps.c
cluster_sim_SOURCES += %D%/failover_times.c %D%/failover_times.h
cluster_sim_CPPFLAGS = $(SIM_CLUSTER_CPPFLAGS)
cluster_sim_LDFLAGS = $(AM_LDFLAGS) $(SIM_CLUSTER_WRAP) -Wl,--wrap=redisBufferWrite,--wrap=redisGetReply,--wrap=redisFree
cluster_sim_LDADD = libbackup.a libbucket.a libs3.a libsasl.a libtopology.a libraft.a libpartition.a libstream.a libkv.a liblog.a libio.a libconfig.a libmetrics.a libbase.a \
	$(CRYPTO_LIBS) $(EXPAT_LIBS) $(EV_LIBS) $(YAML_LIBS) -lm $(LOG_LIBS) $(HIREDIS_LIBS) $(JANSSON_LIBS) $(JEMALLOC_LIBS) -lpthread

TESTS += %D%/run
EXTRA_DIST += %D%/run %D%/regressions
.PHONY: check-world
check-world: sim_gomsgd cluster_sim
	./cluster_sim --list $(srcdir)/%D%/regressions
	./cluster_sim --seeds $(SEEDS)
	./cluster_sim --seeds $(SEEDS) --clients features
	./cluster_sim --seeds $(SEEDS) --clients shared-bucket
