noinst_LIBRARIES += libbucket.a
libbucket_a_CFLAGS = $(AM_CFLAGS) $(JANSSON_CFLAGS)
libbucket_a_SOURCES = %D%/catalog.c %D%/catalog.h %D%/claim.c %D%/claim.h %D%/claim_list.c %D%/claim_list.h \
	%D%/object.c %D%/object.h %D%/object_manifest.c %D%/object_manifest.h %D%/read_objects.c %D%/read_objects.h \
	%D%/sweep.c %D%/sweep.h
