check_PROGRAMS += unit-backup
TESTS += unit-backup
unit_backup_SOURCES = %D%/bucket_test.c %D%/catalog_test.c %D%/directory_test.c %D%/memory_bucket.c %D%/memory_bucket.h
unit_backup_CFLAGS = $(AM_CFLAGS) $(CRITERION_CFLAGS)
unit_backup_LDADD = libbackup.a libbucket.a $(REPLICATE_LIBS) $(CRITERION_LIBS)
