noinst_LIBRARIES += libamqp.a
libamqp_a_CFLAGS = $(AM_CFLAGS) $(CRYPTO_CFLAGS)
libamqp_a_SOURCES = \
	%D%/exchanges/hash_random.c %D%/exchanges/recent_history.c %D%/exchanges/recent_history.h %D%/exchanges/plugins.c %D%/exchanges/plugins.h %D%/exchanges/trace.c %D%/exchanges/trace.h \
	%D%/revoked_consumers.c \
	%D%/exchanges/firehose_publish.c %D%/exchanges/event_exchange.c %D%/exchanges/event_exchange.h %D%/exchanges/jms_selector.c %D%/exchanges/jms_selector.h \
	%D%/access.c %D%/ack.c %D%/amqp.h %D%/large_message_append.c %D%/attach.c %D%/batch.c %D%/batch.h %D%/channel.c \
	%D%/auto_delete_handoff.c %D%/auto_delete_handoff.h \
	%D%/channel_table.c %D%/keep_unacked_on_failover.c %D%/keep_unacked_on_failover.h %D%/codec.c %D%/codec.h %D%/tx_commit.c %D%/connection.c \
	%D%/consume.c %D%/consumer.c %D%/consumer.h %D%/publish_buffer.c %D%/content.h %D%/deliver.c \
	%D%/deadletter/death_headers.c %D%/deadletter/death_headers.h %D%/deadletter/letter_route.c %D%/deadletter/append_to_target.c %D%/deadletter/letters.h \
	%D%/deliver.h %D%/channel_close.c %D%/channel_close.h %D%/session_suspend.c %D%/exchange.c %D%/exclusive_queues.c %D%/exceptions.c \
	%D%/forward.c %D%/forward.h %D%/front.c %D%/get.c %D%/hint.c %D%/ids.c %D%/ids.h \
	%D%/connection_limits.c %D%/connection_limits.h %D%/consumer_timeout.c %D%/policy.c %D%/policy.h %D%/queue_locator.c %D%/queue_locator.h %D%/queue_type.c %D%/queue_type.h \
	%D%/methods.def %D%/methods.h %D%/resource_names.c %D%/properties.def %D%/publish.c %D%/queue.c \
	%D%/queue_args.c %D%/bind_and_lookup.c %D%/queues.h %D%/remote.c %D%/remote.h %D%/remote_private.h \
	%D%/remote_queue.c %D%/unreachable_leader.c %D%/replies.def %D%/reply.c %D%/reply.h %D%/publisher_confirms.c %D%/publish_burst_detect.c %D%/route.c %D%/route.h \
	%D%/serve.c %D%/serve.h %D%/served.c %D%/served.h %D%/session.c %D%/session.h %D%/delivery_source.c \
	%D%/streams/stream.h %D%/streams/stream_leader_call.c %D%/streams/stream_leader_call.h %D%/streams/stream_retention.c %D%/streams/stream_leader.c %D%/streams/stream_declare_consume.c \
	%D%/streams/stream_private.h %D%/streams/stream_consumer.c %D%/streams/stream_message_convert.c %D%/streams/stream_message_convert.h \
	%D%/streams/stream_seek_and_filter.c %D%/streams/stream_write.c \
	%D%/queue_arguments.c %D%/stats.c %D%/stats.h %D%/table.c %D%/table.h %D%/event_loop_flush.c %D%/tx.c %D%/tx.h \
	%D%/backpressure/alarm.c %D%/backpressure/alarm.h %D%/backpressure/block_publisher.c %D%/backpressure/block_publisher.h %D%/backpressure/publish_backpressure.c %D%/stats/events.def %D%/deadletter/header_trim.c %D%/deadletter/header_trim.h %D%/stats/rates.c %D%/stats/rates.h \
	%D%/backpressure/body_memory.c %D%/backpressure/body_memory.h %D%/stats/exchange_counters.c %D%/stats/exchange_counters.h %D%/stats/publish_counters.c %D%/stats/publish_counters.h \
	%D%/stats/client_list.c %D%/stats/client_list.h %D%/internal_session.c %D%/internal_session.h \
	%D%/stats/sample_history.c %D%/stats/sample_history.h \
	%D%/no_effect.c %D%/no_effect.def %D%/no_effect.h \
	%D%/unacked.c
libamqp_a_SOURCES += %D%/broadcast_pacing.c %D%/broadcast_pacing.h
libamqp_a_SOURCES += %D%/session_principal.h
libamqp_a_SOURCES += %D%/client/link.c %D%/client/link.h
libamqp_a_SOURCES += %D%/queue_delete.c %D%/deleted_target.c %D%/deleted_target.h
libamqp_a_SOURCES += %D%/inbound_backlog.c %D%/inbound_backlog.h
libamqp_a_SOURCES += %D%/forward_stretch.c %D%/receive_deliveries.c %D%/remote_delivery.c %D%/serve_bodies.c %D%/shared_bodies.c
