noinst_LIBRARIES += libs3.a
libs3_a_SOURCES = %D%/container_url.c %D%/credentials.c %D%/http.c %D%/private.h %D%/request.c %D%/response.c %D%/s3.h \
	%D%/settings.c %D%/signature.c %D%/throttle.c
libs3_a_SOURCES += %D%/bucket_listing.c %D%/bucket_listing.h %D%/bucket_lock.c %D%/bucket_lock.h
