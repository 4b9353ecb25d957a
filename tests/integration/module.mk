# Integration tests: real processes, real signals. tests/run finds them.
EXTRA_DIST += $(srcdir)/%D%/*.py $(srcdir)/%D%/*/*.py %D%/run tests/lsan.supp
EXTRA_DIST += %D%/ops/alerts_cases.yml %D%/ops/backup_v1.tar.gz %D%/ops/ctl_schema_1.json
