check_PROGRAMS += unit-sasl
TESTS += unit-sasl
unit_sasl_SOURCES = %D%/scram_test.c %D%/jwt_test.c
unit_sasl_CFLAGS = $(AM_CFLAGS) $(CRITERION_CFLAGS)
unit_sasl_LDADD = libsasl.a libbase.a $(CRITERION_LIBS) $(JANSSON_LIBS) $(CRYPTO_LIBS) $(JEMALLOC_LIBS)
