# Benchmarks beside the real servers, which tests/bench/peers prepares: make bench-details [BENCH_FLAGS="--rounds 3 --only resp"].
check_PROGRAMS += bench-amqp-load bench-kafka-load bench-resp-load bench-hiccups
bench_amqp_load_SOURCES = %D%/amqp_load.c %D%/amqp_wire.h %D%/load.h
bench_amqp_load_LDADD = libbase.a $(JEMALLOC_LIBS)
bench_kafka_load_SOURCES = %D%/kafka_load.c %D%/kafka_wire.h %D%/load.h
bench_kafka_load_LDADD = libbase.a $(JEMALLOC_LIBS)
check_PROGRAMS += bench-kafka-floor
bench_kafka_floor_SOURCES = %D%/kafka_baseline_broker.c %D%/load.h
bench_kafka_floor_LDADD = libbase.a $(JEMALLOC_LIBS)
EXTRA_DIST += %D%/kafka_workloads.py
bench_resp_load_SOURCES = %D%/resp_load.c %D%/load.h
bench_resp_load_LDADD = libbase.a $(JEMALLOC_LIBS)

bench_hiccups_SOURCES = %D%/os_scheduling_jitter.c
bench_hiccups_LDADD = -lpthread

# One layer alone: bench-queue [messages].
check_PROGRAMS += bench-queue
bench_queue_SOURCES = %D%/queue_engine.c
bench_queue_LDADD = libqueue.a liblog.a libio.a libbase.a $(LOG_LIBS) $(EV_LIBS) $(JEMALLOC_LIBS) -lpthread

EXTRA_DIST += %D%/run %D%/vector_search.py %D%/dashboards %D%/peers %D%/kafka-jars.txt %D%/node_scaling.py %D%/bus_encryption_cost.py %D%/failover_timers.py %D%/queue_failover.py %D%/topic_failover.py %D%/topic_vs_native_redis_stream.py %D%/head_of_line_blocking.py %D%/reassignment_cost.py %D%/cdc_cost.py %D%/topic_to_keys_sink.py %D%/redis_write_amplification.py %D%/management_api_many_queues.py

# The comparison with current servers under their own load tools: make bench [BENCH_FLAGS="redis kafka"].
EXTRA_DIST += %D%/compare
.PHONY: bench bench-details
bench: gomsgd gomsgctl
	$(srcdir)/%D%/compare/compare.py --build $(abs_builddir) $(BENCH_FLAGS)

bench-details: gomsgd gomsgctl bench-amqp-load bench-exchanges bench-kafka-floor bench-kafka-load bench-resp-load bench-hiccups
	$(srcdir)/%D%/run --build $(abs_builddir) $(BENCH_FLAGS)

# What goes between the engines, beside the bridges that it replaces: make bench-bridges [BENCH_FLAGS="--only outbox"].
if HAVE_RDKAFKA
check_PROGRAMS += bench-pump
bench_pump_SOURCES = %D%/bridge_relay.c %D%/bridge_relay.h %D%/bridge_relay_amqp.c %D%/bridge_relay_kafka.c %D%/bridge_relay_resp.c %D%/amqp_wire.h %D%/load.h
bench_pump_CPPFLAGS = $(AM_CPPFLAGS) $(HIREDIS_CFLAGS) $(RDKAFKA_CFLAGS)
bench_pump_LDADD = libbase.a $(HIREDIS_LIBS) $(RDKAFKA_LIBS) $(JEMALLOC_LIBS) -lpthread
endif
EXTRA_DIST += %D%/bridges.py
.PHONY: bench-bridges
bench-bridges: gomsgd gomsgctl bench-pump bench-kafka-load bench-resp-load
	$(srcdir)/%D%/bridges.py --build $(abs_builddir) $(BENCH_FLAGS)

# The keyspace by itself: bench-kv-engine [elements].
check_PROGRAMS += bench-kv-engine
bench_kv_engine_SOURCES = %D%/kv_engine.c
bench_kv_engine_LDADD = libkv.a liblog.a libbase.a $(LOG_LIBS) $(JEMALLOC_LIBS)

# The log by itself: bench-log [directory].
check_PROGRAMS += bench-log
bench_log_SOURCES = %D%/log_bench.c tests/unit/log/fake_workers.c tests/unit/log/fake_workers.h
bench_log_CPPFLAGS = $(AM_CPPFLAGS) -I$(srcdir)/tests/unit/log
bench_log_LDADD = liblog.a libbase.a $(LOG_LIBS) $(JEMALLOC_LIBS)

# A partition by itself: bench-partition-engine [keys] [set].
check_PROGRAMS += bench-partition-engine
bench_partition_engine_SOURCES = %D%/partition_engine.c tests/unit/partition/rig.c tests/unit/partition/rig.h
bench_partition_engine_CPPFLAGS = $(AM_CPPFLAGS) -I$(top_srcdir)/tests/unit/partition
bench_partition_engine_LDADD = libpartition.a libqueue.a libkv.a liblog.a libio.a libbase.a $(LOG_LIBS) $(EV_LIBS) $(JEMALLOC_LIBS)

EXTRA_DIST += %D%/cache_hit_rate.py %D%/noisy_neighbour_latency.py %D%/primary_mode.py

# AMQP's routing by itself: bench-exchanges [bindings].
check_PROGRAMS += bench-exchanges
bench_exchanges_SOURCES = %D%/amqp_exchange_routing.c
bench_exchanges_LDADD = libamqp.a $(bench_routing_LDADD)

EXTRA_DIST += %D%/broadcast_latency.py %D%/idle_connections_latency.py %D%/serial_share.py

# The routing look-up by itself: bench-routing [partitions].
check_PROGRAMS += bench-routing
bench_routing_SOURCES = %D%/routing.c
bench_routing_LDADD = libpartition.a libtopology.a libraft.a libbus.a libpartition.a libstream.a libqueue.a libkv.a liblog.a libio.a libmetrics.a libconfig.a libbase.a \
	$(LOG_LIBS) $(EV_LIBS) $(YAML_LIBS) $(HIREDIS_LIBS) $(JEMALLOC_LIBS) $(CRYPTO_LIBS) -lpthread -lm

# The rows of --only amqp-wide,amqp-cluster.
check_PROGRAMS += bench-amqp-rpc
bench_amqp_rpc_SOURCES = %D%/amqp_rpc.c %D%/amqp_wire.h %D%/load.h
bench_amqp_rpc_LDADD = libbase.a $(JEMALLOC_LIBS)
EXTRA_DIST += %D%/amqp_workloads.py
bench-details: bench-amqp-rpc
EXTRA_DIST += %D%/tiered_topics_cost.py
