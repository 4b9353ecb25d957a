noinst_LIBRARIES += liblogin.a
liblogin_a_SOURCES = %D%/check_credentials.c %D%/login.c %D%/login.h %D%/settings_and_throttle.c %D%/private.h %D%/scram_verifiers.c %D%/scram_verifiers.h
liblogin_a_SOURCES += %D%/amqp_delay.h %D%/listener_users.c %D%/open_kafka.h
liblogin_a_SOURCES += %D%/http_download.c %D%/http_download.h %D%/key_provider.c %D%/key_provider.h %D%/tokens.c %D%/tokens.h
liblogin_a_CFLAGS = $(AM_CFLAGS) $(CURL_CFLAGS)
