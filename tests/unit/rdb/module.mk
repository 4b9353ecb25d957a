check_PROGRAMS += unit-rdb
TESTS += unit-rdb
unit_rdb_SOURCES = %D%/encoding_builders.c %D%/encoding_builders.h %D%/rdb_test.c %D%/stream_test.c
unit_rdb_CFLAGS = $(AM_CFLAGS) $(CRITERION_CFLAGS)
unit_rdb_LDADD = librdb.a libbase.a $(CRITERION_LIBS) $(JEMALLOC_LIBS)
