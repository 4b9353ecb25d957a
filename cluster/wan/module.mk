noinst_LIBRARIES += libwan.a
libwan_a_CFLAGS = $(AM_CFLAGS) $(LZ4_CFLAGS)
libwan_a_SOURCES = %D%/client.c %D%/client.h %D%/message.c %D%/message.h %D%/server.c %D%/server.h
