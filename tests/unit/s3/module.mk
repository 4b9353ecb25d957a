check_PROGRAMS += unit-s3
TESTS += unit-s3
unit_s3_SOURCES = %D%/s3_test.c
unit_s3_CFLAGS = $(AM_CFLAGS) $(CRITERION_CFLAGS)
unit_s3_LDADD = libs3.a libsasl.a libbase.a $(CRITERION_LIBS) $(EXPAT_LIBS) $(JANSSON_LIBS) $(CRYPTO_LIBS) $(JEMALLOC_LIBS)
