check_PROGRAMS += unit-search
TESTS += unit-search
unit_search_SOURCES = %D%/concurrency_test.c %D%/index_fixture.c %D%/index_fixture.h %D%/limits_test.c %D%/model_test.c \
	%D%/value_test.c %D%/vector_index_test.c %D%/vector_row_test.c
unit_search_CFLAGS = $(AM_CFLAGS) $(CRITERION_CFLAGS)
unit_search_LDADD = libsearch.a libkv.a liblog.a libbase.a $(SEARCH_LIBS) $(LOG_LIBS) $(CRITERION_LIBS) $(JEMALLOC_LIBS)
