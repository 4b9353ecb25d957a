# Data directories of released builds, which every later build opens whole; `make` there makes them.
EXTRA_DIST += %D%/released_test.py %D%/migration_test.py %D%/archives.py \
	%D%/make %D%/upgrade %D%/previous \
	%D%/sample_data.py %D%/sample_data_level_13.py %D%/sample_data_level_14.py $(srcdir)/%D%/*/*.tar.xz
