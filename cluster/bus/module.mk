noinst_LIBRARIES += libbus.a
libbus_a_SOURCES = \
	%D%/bus.c %D%/bus.h %D%/calls.c %D%/flow.c %D%/interim_reply.h %D%/link.c %D%/messages.def %D%/peer.c %D%/private.h %D%/show.c %D%/wire.c %D%/wire.h \
	%D%/client_tunnel.c %D%/client_tunnel.h %D%/tunnel_header.c %D%/tunnel_header.h
libbus_a_SOURCES += %D%/shards.c %D%/shards.h
libbus_a_SOURCES += %D%/encryption.c %D%/encryption.h
