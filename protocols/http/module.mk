noinst_LIBRARIES += libhttp.a
libhttp_a_SOURCES = %D%/call.c %D%/call.h %D%/calls.c %D%/calls.h %D%/http.c %D%/http.h %D%/secure.c %D%/secure.h
libhttp_a_CFLAGS = $(AM_CFLAGS) $(MICROHTTPD_CFLAGS)
