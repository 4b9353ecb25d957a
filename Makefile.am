# One non-recursive build. Every layer has a module.mk beside its code; it adds one convenience
# library, so that a unit test links only what its layer may use and the linker rejects an upward call.

ACLOCAL_AMFLAGS = -I m4
AM_CPPFLAGS = -include config.h -I. -I$(top_srcdir)/src -I$(top_srcdir) $(GM_CPPFLAGS) \
	-DGM_SYSCONFDIR=\"$(sysconfdir)\" -DGM_LOCALSTATEDIR=\"$(localstatedir)\"
AM_CFLAGS = $(GM_CFLAGS)
AM_LDFLAGS = $(GM_LDFLAGS)
ARFLAGS = cr

bin_PROGRAMS =
sbin_PROGRAMS =
noinst_LIBRARIES =
noinst_PROGRAMS =
check_PROGRAMS =
TESTS =
EXTRA_DIST = bootstrap CONTRIBUTING.md ARCHITECTURE.md README.md LICENSE \
	docs/access.md docs/backup.md docs/changes.md docs/cluster.md docs/compatibility.md docs/console.md \
	docs/dead-letters.md docs/decisions.md docs/durability.md docs/examples docs/examples.md \
	docs/exchanges.md docs/gomsgctl.md docs/install.md docs/kafka.md docs/keys-from-streams.md \
	docs/limits.md docs/management.md docs/monitoring.md docs/moving-kafka.md docs/moving-rabbitmq.md \
	docs/moving.md docs/on-disk.md docs/outbox.md docs/performance.md docs/policies.md docs/recipes.md \
	docs/replication.md docs/rules.md docs/security.md docs/streams.md docs/tls.md docs/transactions.md
dist_man_MANS =
CLEANFILES =
PHONY_EXTRA =

# lowest layer first
include src/base/module.mk
include src/config/module.mk
include src/metrics/module.mk
include src/sasl/module.mk
include src/io/module.mk
include src/log/module.mk
include src/rdb/module.mk
include src/kv/module.mk
include src/stream/module.mk
include src/queue/module.mk
include src/partition/module.mk
include cluster/bus/module.mk
include cluster/raft/module.mk
include cluster/topology/module.mk
include cluster/replicate/module.mk
include cluster/member/module.mk
include cluster/login/module.mk
include cluster/backup/module.mk
include protocols/http/module.mk
include protocols/resp/module.mk
include protocols/kafka/module.mk
include protocols/amqp/module.mk
include src/server/module.mk
include src/ctl/module.mk
# the longest test first
include compat-tests/module.mk
include tests/module.mk
include conf/module.mk
include man/module.mk
