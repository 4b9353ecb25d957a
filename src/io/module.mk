noinst_LIBRARIES += libio.a
libio_a_SOURCES = \
	%D%/bg.c %D%/bg_classes.def %D%/blocking.h %D%/conn.c %D%/conn.h %D%/connect.c %D%/connect.h %D%/conn_unbuffered.c %D%/conn_unbuffered.h %D%/internal.h %D%/listener.c %D%/listener.h %D%/runtime_limits.h %D%/output.c %D%/connection_limit.h \
	%D%/conn_relay.c %D%/conn_relay.h %D%/inline_mail.c %D%/inline_mail.h %D%/sleep_before_poll.c %D%/protocol_mismatch.c %D%/protocol_mismatch.h \
	%D%/tls.c %D%/tls.h %D%/tls_handshake.c %D%/tls_private.h %D%/tls_read_write.c \
	%D%/resolver.c %D%/resolver.h %D%/worker.c %D%/worker.h
libio_a_SOURCES += %D%/proxy_accept.c %D%/proxy_accept.h %D%/proxy_header.c %D%/proxy_header.h
libio_a_SOURCES += %D%/certificate_name.c %D%/certificate_name.h %D%/principal_rules.c %D%/principal_rules.h
libio_a_SOURCES += \
	%D%/tls_psk.c
libio_a_SOURCES += %D%/wire.c %D%/wire.h %D%/wire_connect.c %D%/wire_connect.h
libio_a_SOURCES += %D%/periodic.c %D%/periodic.h
libio_a_SOURCES += %D%/await_input.c %D%/await_input.h
libio_a_SOURCES += %D%/write_progress.c %D%/write_progress.h
libio_a_SOURCES += %D%/loop_watch.c %D%/loop_watch.h
