noinst_LIBRARIES += libs3.a
libs3_a_SOURCES = %D%/credentials.c %D%/http.c %D%/private.h %D%/request.c %D%/response.c %D%/s3.h \
	%D%/settings.c %D%/signature.c
