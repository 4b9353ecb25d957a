check_PROGRAMS += unit-resp
TESTS += unit-resp
unit_resp_SOURCES = %D%/acl_test.c %D%/exact_replies_test.c %D%/offload_test.c %D%/restore_bad_payload_test.c %D%/evict_test.c %D%/exec_test.c %D%/memory_reservation_test.c %D%/publish_back_pressure_test.c %D%/reply_test.c \
	%D%/cost_test.c %D%/pubsub_test.c %D%/high_db_index_compat_test.c %D%/request_test.c \
	%D%/rig.c %D%/rig.h %D%/script_key_analysis_test.c %D%/table_test.c %D%/tracking_test.c
unit_resp_CFLAGS = $(AM_CFLAGS) $(CRITERION_CFLAGS)
unit_resp_LDADD = libresp.a libsearchservice.a libsearch.a liblogin.a libsasl.a libreplicate.a librpc.a libwan.a libtopology.a libraft.a libbus.a libstream.a libpartition.a libqueue.a libkv.a librdb.a liblog.a libio.a libmetrics.a libconfig.a libbase.a \
	$(LOG_LIBS) $(EV_LIBS) $(YAML_LIBS) $(CRITERION_LIBS) $(HIREDIS_LIBS) $(LUA_LIBS) $(SEARCH_LIBS) $(XXHASH_LIBS) $(JEMALLOC_LIBS) $(JANSSON_LIBS) $(CRYPTO_LIBS) -lpthread -lm
