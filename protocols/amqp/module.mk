noinst_LIBRARIES += libamqp.a
libamqp_a_CFLAGS = $(AM_CFLAGS) $(CRYPTO_CFLAGS)
libamqp_a_SOURCES = \
	%D%/access.c %D%/ack.c %D%/amqp.h %D%/aside.c %D%/attach.c %D%/batch.c %D%/batch.h %D%/channel.c \
	%D%/channels.c %D%/claims.c %D%/claims.h %D%/codec.c %D%/codec.h %D%/commit.c %D%/connection.c \
	%D%/consume.c %D%/consumer.c %D%/consumer.h %D%/content.c %D%/content.h %D%/deliver.c \
	%D%/deliver.h %D%/ending.c %D%/ending.h %D%/enter.c %D%/exchange.c %D%/exclusive.c %D%/fail.c \
	%D%/forward.c %D%/forward.h %D%/front.c %D%/get.c %D%/hint.c %D%/ids.c %D%/ids.h \
	%D%/methods.def %D%/methods.h %D%/name.c %D%/policy.c %D%/policy.h %D%/properties.def %D%/publish.c %D%/queue.c \
	%D%/queue_args.c %D%/queues.c %D%/queues.h %D%/remote.c %D%/remote.h %D%/remote_private.h \
	%D%/remote_queue.c %D%/replies.def %D%/reply.c %D%/reply.h %D%/round.c %D%/route.c %D%/route.h \
	%D%/serve.c %D%/serve.h %D%/served.c %D%/served.h %D%/session.c %D%/session.h %D%/source.c \
	%D%/spec.c %D%/stats.c %D%/stats.h %D%/table.c %D%/table.h %D%/turn.c %D%/tx.c %D%/tx.h \
	%D%/census.c %D%/census.h %D%/visit.c %D%/visit.h \
	%D%/unacked.c
