noinst_LIBRARIES += liblogin.a
liblogin_a_SOURCES = %D%/check.c %D%/login.c %D%/login.h %D%/logins.c %D%/private.h %D%/verifiers.c %D%/verifiers.h
