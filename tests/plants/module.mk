# Planted bugs: make check holds their places against the code; `make check-plants` (tests/plants/run) plants each one and runs the test that must find it.
EXTRA_DIST += %D%/plants_test.py %D%/run $(srcdir)/%D%/*/*.plants
.PHONY: check-plants
check-plants:
	$(srcdir)/%D%/run
