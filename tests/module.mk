# Unit tests: one Criterion binary a layer, linked with that layer and those below it only.
if HAVE_CRITERION
include tests/unit/base/module.mk
include tests/unit/config/module.mk
include tests/unit/metrics/module.mk
include tests/unit/sasl/module.mk
include tests/unit/s3/module.mk
include tests/unit/io/module.mk
include tests/unit/log/module.mk
include tests/unit/rdb/module.mk
include tests/unit/kv/module.mk
include tests/unit/search/module.mk
include tests/unit/stream/module.mk
include tests/unit/queue/module.mk
include tests/unit/partition/module.mk
include tests/unit/bus/module.mk
include tests/unit/rpc/module.mk
include tests/unit/raft/module.mk
include tests/unit/topology/module.mk
include tests/unit/member/module.mk
include tests/unit/replicate/module.mk
include tests/unit/backup/module.mk
include tests/unit/resp/module.mk
include tests/unit/kafka/module.mk
include tests/unit/amqp/module.mk
include tests/unit/http/module.mk
include tests/unit/server/module.mk
else
TESTS += %D%/unit/missing
endif
include tests/integration/module.mk
include tests/fault/module.mk
include tests/sim/module.mk
include tests/sim/os/module.mk
include tests/sim/os/disk.mk
include tests/sim/storage/module.mk
include tests/sim/cluster/module.mk
include tests/plants/module.mk
include tests/package/module.mk
include tests/released/module.mk
include tests/fuzz/module.mk
include tests/bench/module.mk
EXTRA_DIST += %D%/access %D%/deploy
EXTRA_DIST += .ci/expected-skips %D%/unit/missing %D%/summary %D%/stages %D%/lint %D%/lint-requirements.txt .clang-format .clang-tidy .editorconfig .python-version ruff.toml mypy.ini \
	%D%/run $(srcdir)/%D%/docs/*.py $(srcdir)/%D%/harness/*.py %D%/lib/paths.pth %D%/lib/moto.txt $(srcdir)/%D%/lib/*.py

# TESTS holds the compiled programs and the scripts that run them. tests/run finds the Python tests by itself.
AM_TESTS_ENVIRONMENT = build='$(abs_top_builddir)'; export build; \
	LSAN_OPTIONS='suppressions=$(abs_top_srcdir)/tests/lsan.supp:print_suppressions=0'; export LSAN_OPTIONS;
check-local: $(sbin_PROGRAMS) $(bin_PROGRAMS)
	$(top_srcdir)/%D%/run --build . --python-only
clean-local:
	rm -rf results pycache

.PHONY: list-tests test-programs bench-programs
list-tests:
	@printf '%s\n' $(TESTS)

# The tests' own code is not optimised: that would take the compiler longer than they run.
test-programs: all
	$(MAKE) CFLAGS='-O0 -g' $$(printf '%s\n' $(check_PROGRAMS) | grep -v '^bench-\|^raft_sim')
	$(MAKE) raft_sim
bench-programs:
	$(MAKE) $$(printf '%s\n' $(check_PROGRAMS) | grep '^bench-')

.PHONY: lint
lint:
	$(top_srcdir)/%D%/lint
EXTRA_DIST += %D%/toolchains/arm64
EXTRA_DIST += %D%/soak
