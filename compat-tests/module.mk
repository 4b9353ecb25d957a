# Compatibility tests: unchanged clients against gomsgd (make check-compat) or against the real servers (check-compat-real).
# The C ones are built with the other check programs.
check_PROGRAMS += compat-resp
compat_resp_SOURCES = %D%/resp/hiredis_client.c %D%/lib/compat.h
compat_resp_CPPFLAGS = $(AM_CPPFLAGS) $(HIREDIS_CFLAGS)
compat_resp_LDADD = $(HIREDIS_LIBS)

compat_programs = compat-resp

if HAVE_RABBITMQ
check_PROGRAMS += compat-amqp
compat_programs += compat-amqp
compat_amqp_SOURCES = %D%/amqp/rabbitmq_c.c %D%/lib/compat.h
compat_amqp_CPPFLAGS = $(AM_CPPFLAGS) $(RABBITMQ_CFLAGS)
compat_amqp_LDADD = $(RABBITMQ_LIBS)
endif

if HAVE_RDKAFKA
check_PROGRAMS += compat-kafka
compat_programs += compat-kafka
compat_kafka_SOURCES = %D%/kafka/librdkafka_client.c %D%/lib/compat.h
compat_kafka_CPPFLAGS = $(AM_CPPFLAGS) $(RDKAFKA_CFLAGS)
compat_kafka_LDADD = $(RDKAFKA_LIBS)
endif

TESTS += %D%/check
EXTRA_DIST += %D%/check %D%/run %D%/requirements.txt %D%/lib/compat.py %D%/lib/servers.py %D%/lib/install_packages.py %D%/lib/suites.py \
	%D%/resp/clients.py %D%/resp/redis_cli.py %D%/resp/redis_py.py %D%/resp/side_by_side %D%/resp/random_commands.py %D%/resp/compare_replies.py %D%/resp/suite %D%/resp/KNOWN.md %D%/resp/post_7_2_commands.py %D%/resp/hash_field_ttl.py %D%/resp/streams.py %D%/resp/wire.py \
	%D%/resp/suite_acl_setup.py \
	%D%/amqp/policies_and_limits.py %D%/amqp/quorum_and_edge_cases.py %D%/amqp/handshake_and_extensions.py \
	%D%/amqp/pika_client.py %D%/amqp/dead_letters.py %D%/amqp/errors.py %D%/amqp/extensions.py %D%/amqp/tools.py \
	%D%/amqp/plugins.py %D%/amqp/suite %D%/amqp/rabbitmqctl.py %D%/amqp/KNOWN.md \
	%D%/kafka/kcat.py %D%/kafka/wire.py %D%/kafka/librdkafka_suite %D%/cross/one_node.py %D%/cross/cluster.py \
	%D%/kafka/suite %D%/kafka/KNOWN.md \
	%D%/kafka/tools/run %D%/kafka/tools/Tools.java %D%/kafka/tools/pom.xml \
	%D%/kafka/burrow %D%/kafka/schema_registry \
	%D%/kafka/streams/run %D%/kafka/streams/pom.xml %D%/kafka/streams/WordCount.java \
	%D%/kafka/clients/run %D%/kafka/clients/clients.txt %D%/kafka/clients/aiokafka_client.py \
	%D%/kafka/clients/go.mod %D%/kafka/clients/go.sum \
	%D%/kafka/clients/main.go %D%/kafka/clients/franz.go %D%/kafka/clients/sarama.go \
	%D%/kafka/connect/run %D%/kafka/connect/pom.xml \
	%D%/README.md \
	%D%/amqp/http_api.py %D%/lib/management.py \
	%D%/apps/trial.py \
	%D%/apps/bullmq/run %D%/apps/bullmq/app.js %D%/apps/bullmq/package.json %D%/apps/bullmq/package-lock.json \
	%D%/apps/celery/run %D%/apps/celery/app.py %D%/apps/celery/tasks.py %D%/apps/celery/clients.txt \
	%D%/apps/celery-amqp/run %D%/apps/celery-amqp/app.py %D%/apps/celery-amqp/tasks.py %D%/apps/celery-amqp/clients.txt \
	%D%/apps/rabbit-hole/run %D%/apps/rabbit-hole/app.go %D%/apps/rabbit-hole/resources.go %D%/apps/rabbit-hole/scrape.go \
	%D%/apps/rabbit-hole/go.mod %D%/apps/rabbit-hole/go.sum \
	%D%/apps/spring-amqp/run %D%/apps/spring-amqp/App.java %D%/apps/spring-amqp/pom.xml \
	%D%/apps/bunny/run %D%/apps/bunny/app.rb %D%/apps/php-amqplib/run %D%/apps/php-amqplib/app.php \
	%D%/apps/rq/run %D%/apps/rq/app.py %D%/apps/rq/jobs.py %D%/apps/rq/clients.txt \
	%D%/apps/search/app.py %D%/apps/search/libraries.py %D%/apps/search/clients.txt \
	%D%/apps/search/KNOWN.md %D%/apps/search/.python-version \
	%D%/apps/sidekiq/run %D%/apps/sidekiq/app.rb %D%/apps/sidekiq/jobs.rb \
	%D%/apps/django/run %D%/apps/django/app.py %D%/apps/django/clients.txt \
	%D%/apps/limiter/run %D%/apps/limiter/app.js %D%/apps/limiter/package.json %D%/apps/limiter/package-lock.json \
	%D%/cross/secure/run %D%/cross/secure/clients.txt %D%/cross/secure/package.json %D%/cross/secure/package-lock.json \
	%D%/cross/secure/pom.xml %D%/cross/secure/python_clients.py %D%/cross/secure/amqplib_client.js %D%/cross/secure/JavaClient.java \
	%D%/cross/failover/trial.py %D%/cross/failover/steady.py %D%/cross/failover/steady.js %D%/cross/failover/Steady.java %D%/cross/failover/steady.go \
	%D%/cross/redis_failover/run %D%/cross/redis_failover/clients.txt %D%/cross/redis_failover/package.json %D%/cross/redis_failover/package-lock.json \
	%D%/cross/redis_failover/pom.xml %D%/cross/redis_failover/go.mod %D%/cross/redis_failover/go.sum %D%/cross/redis_failover/redis_py_client.py \
	%D%/cross/redis_failover/ioredis_client.js %D%/cross/redis_failover/node_redis_client.js %D%/cross/redis_failover/Keys.java %D%/cross/redis_failover/JedisClient.java \
	%D%/cross/redis_failover/RedissonKeys.java %D%/cross/redis_failover/RedissonTopics.java \
	%D%/cross/redis_failover/rueidis_client.go \
	%D%/cross/redis_failover/LettuceClient.java %D%/cross/redis_failover/go_redis_client.go \
	%D%/cross/kafka_failover/run %D%/cross/kafka_failover/clients.txt %D%/cross/kafka_failover/package.json %D%/cross/kafka_failover/package-lock.json \
	%D%/cross/kafka_failover/pom.xml %D%/cross/kafka_failover/confluent_client.py %D%/cross/kafka_failover/kafka_python_client.py \
	%D%/cross/kafka_failover/kafkajs_client.js %D%/cross/kafka_failover/JavaClient.java \
	%D%/cross/amqp_failover/run %D%/cross/amqp_failover/clients.txt %D%/cross/amqp_failover/package.json %D%/cross/amqp_failover/package-lock.json \
	%D%/cross/amqp_failover/pom.xml %D%/cross/amqp_failover/go.mod %D%/cross/amqp_failover/go.sum %D%/cross/amqp_failover/pika_client.py \
	%D%/cross/amqp_failover/amqplib_client.js %D%/cross/amqp_failover/JavaClient.java %D%/cross/amqp_failover/go_client.go

EXTRA_DIST += %D%/amqp/differential/run %D%/amqp/differential/random_methods.py \
	%D%/amqp/differential/recording_client.py
EXTRA_DIST += %D%/amqp/streams.py %D%/amqp/version_skips.py %D%/cross/streams.py
EXTRA_DIST += %D%/resp/sentinel/JedisClient.java %D%/resp/sentinel/LettuceClient.java \
	%D%/resp/sentinel/bullmq_app.js %D%/resp/sentinel/celery_app.py %D%/resp/sentinel/django_app.py \
	%D%/resp/sentinel/RedissonApp.java %D%/resp/sentinel/rueidis_client.go %D%/resp/sentinel/pom.xml \
	%D%/resp/sentinel/go.mod %D%/resp/sentinel/go.sum \
	%D%/resp/sentinel/go_redis_client.go %D%/resp/sentinel/ioredis_client.js %D%/resp/sentinel/redis_py_client.py \
	%D%/resp/sentinel/rq_app.py %D%/resp/sentinel/run %D%/resp/sentinel/sentinel_catalog.py \
	%D%/resp/sentinel/sentinel_program.py %D%/resp/sentinel/sidekiq_app.rb
EXTRA_DIST += %D%/lib/redis_cluster.py %D%/apps/cache_and_queue/cache_app.py \
	%D%/apps/cache_and_queue/queue_app.py %D%/apps/cache_and_queue/run %D%/resp/cluster_matrix/Driver.java \
	%D%/resp/cluster_matrix/JedisClient.java %D%/resp/cluster_matrix/LettuceClient.java \
	%D%/resp/cluster_matrix/RedissonApp.java %D%/resp/cluster_matrix/clients.txt \
	%D%/resp/cluster_matrix/coredis_client.py %D%/resp/cluster_matrix/driver.go %D%/resp/cluster_matrix/driver.js \
	%D%/resp/cluster_matrix/driver.py %D%/resp/cluster_matrix/glide_client.py \
	%D%/resp/cluster_matrix/go_redis_client.go %D%/resp/cluster_matrix/ioredis_client.js \
	%D%/resp/cluster_matrix/matrix_clients.py %D%/resp/cluster_matrix/node_redis_client.js \
	%D%/resp/cluster_matrix/phpredis_client.php %D%/resp/cluster_matrix/redis_py_client.py \
	%D%/resp/cluster_matrix/redis_py_cluster/clients.txt %D%/resp/cluster_matrix/redis_py_cluster_client.py \
	%D%/resp/cluster_matrix/rueidis_client.go %D%/resp/cluster_matrix/run

compat_run = $(srcdir)/%D%/run --build $(abs_builddir) $(COMPAT_FLAGS)

.PHONY: check-compat check-compat-real
check-compat: gomsgd $(compat_programs)
	$(compat_run)
check-compat-real: $(compat_programs)
	$(compat_run) --real
