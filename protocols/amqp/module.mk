noinst_LIBRARIES += libamqp.a
libamqp_a_CFLAGS = $(AM_CFLAGS) $(CRYPTO_CFLAGS)
libamqp_a_SOURCES = \
	%D%/choose.c %D%/history.c %D%/history.h %D%/plugins.c %D%/plugins.h %D%/trace.c %D%/trace.h \
	%D%/trace_send.c %D%/event_exchange.c %D%/event_exchange.h %D%/selector.c %D%/selector.h \
	%D%/access.c %D%/ack.c %D%/amqp.h %D%/aside.c %D%/attach.c %D%/batch.c %D%/batch.h %D%/channel.c \
	%D%/bequest.c %D%/bequest.h \
	%D%/channels.c %D%/claims.c %D%/claims.h %D%/codec.c %D%/codec.h %D%/commit.c %D%/connection.c \
	%D%/consume.c %D%/consumer.c %D%/consumer.h %D%/content.c %D%/content.h %D%/deliver.c \
	%D%/courier.c %D%/death.c %D%/death.h %D%/letter_route.c %D%/letter_take.c %D%/letters.h \
	%D%/stream_letters.c %D%/outbox.h %D%/outbox_draft.c \
	%D%/deliver.h %D%/ending.c %D%/ending.h %D%/enter.c %D%/exchange.c %D%/exclusive.c %D%/fail.c \
	%D%/forward.c %D%/forward.h %D%/front.c %D%/get.c %D%/hint.c %D%/ids.c %D%/ids.h \
	%D%/limits.c %D%/limits.h %D%/overdue.c %D%/policy.c %D%/policy.h %D%/queue_type.c %D%/queue_type.h \
	%D%/methods.def %D%/methods.h %D%/name.c %D%/properties.def %D%/publish.c %D%/queue.c \
	%D%/queue_args.c %D%/queues.c %D%/queues.h %D%/remote.c %D%/remote.h %D%/remote_private.h \
	%D%/remote_queue.c %D%/replies.def %D%/reply.c %D%/reply.h %D%/round.c %D%/burst.c %D%/route.c %D%/route.h \
	%D%/serve.c %D%/serve.h %D%/served.c %D%/served.h %D%/session.c %D%/session.h %D%/source.c \
	%D%/stream.h %D%/stream_call.c %D%/stream_keep.c %D%/stream_lead.c %D%/stream_methods.c \
	%D%/stream_private.h %D%/stream_read.c %D%/stream_record.c %D%/stream_record.h \
	%D%/stream_scan.c %D%/stream_scan.h %D%/stream_write.c \
	%D%/spec.c %D%/stats.c %D%/stats.h %D%/table.c %D%/table.h %D%/turn.c %D%/tx.c %D%/tx.h \
	%D%/alarm.c %D%/alarm.h %D%/block.c %D%/block.h %D%/defer.c %D%/events.def %D%/fit.c %D%/fit.h %D%/past.c %D%/past.h \
	%D%/body_room.c %D%/body_room.h %D%/flow.c %D%/flow.h %D%/usage.c %D%/usage.h \
	%D%/census.c %D%/census.h %D%/visit.c %D%/visit.h \
	%D%/unacked.c
