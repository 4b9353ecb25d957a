check_PROGRAMS += unit-backup
TESTS += unit-backup
unit_backup_SOURCES = %D%/directory_test.c
unit_backup_CFLAGS = $(AM_CFLAGS) $(CRITERION_CFLAGS)
unit_backup_LDADD = libbackup.a $(REPLICATE_LIBS) $(CRITERION_LIBS)
