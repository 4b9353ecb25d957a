check_PROGRAMS += unit-amqp
TESTS += unit-amqp
unit_amqp_SOURCES = \
	%D%/codec_test.c %D%/headers_test.c %D%/consumer_notify_test.c %D%/publish_fast_path_test.c %D%/rig.c %D%/rig.h %D%/headers_binding_index_test.c %D%/sample_history_test.c %D%/selector_test.c %D%/session_test.c %D%/queue_arguments_test.c %D%/stream_record_test.c %D%/table_test.c %D%/unacked_test.c
unit_amqp_CFLAGS = $(AM_CFLAGS) $(CRITERION_CFLAGS)
unit_amqp_LDADD = libamqp.a librpc.a liblogin.a libsasl.a libpartition.a libqueue.a libstream.a libkv.a libtopology.a libraft.a libbus.a liblog.a libio.a libmetrics.a \
	libbase.a $(CRITERION_LIBS) $(JANSSON_LIBS) $(CRYPTO_LIBS) $(LOG_LIBS) $(EV_LIBS) $(JEMALLOC_LIBS) -lpthread
