check_PROGRAMS += unit-kv
TESTS += unit-kv
unit_kv_SOURCES = %D%/evict_test.c %D%/fixture.c %D%/fixture.h %D%/geo_test.c %D%/hll_test.c %D%/json_bloom_test.c %D%/kv_test.c %D%/write_size_limit_replay_test.c %D%/model.c %D%/model.h %D%/snapshot_moved_keys_test.c %D%/snapshot_test.c %D%/stream_restore_test.c %D%/stream_test.c %D%/table_test.c %D%/zero_copy_test.c
unit_kv_SOURCES += %D%/isolation_test.c %D%/superseded_test.c
unit_kv_CPPFLAGS = $(AM_CPPFLAGS) -I$(top_srcdir)/tests/unit/kv
unit_kv_CFLAGS = $(AM_CFLAGS) $(CRITERION_CFLAGS)
unit_kv_LDADD = libkv.a liblog.a libbase.a $(LOG_LIBS) $(CRITERION_LIBS) $(JEMALLOC_LIBS) -lm
