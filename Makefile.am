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
EXTRA_DIST = bootstrap CHANGELOG.md LICENSE docs
dist_man_MANS =
CLEANFILES =
PHONY_EXTRA =

# lowest layer first
include src/base/module.mk
include src/config/module.mk
include src/metrics/module.mk
include src/sasl/module.mk
include src/s3/module.mk
include src/io/module.mk
include src/log/module.mk
include src/rdb/module.mk
include src/kv/module.mk
include src/search/module.mk
include src/stream/module.mk
include src/queue/module.mk
include src/partition/module.mk
include cluster/bus/module.mk
include cluster/raft/module.mk
include cluster/topology/module.mk
include cluster/rpc/module.mk
include cluster/search/module.mk
include cluster/wan/module.mk
include cluster/replicate/module.mk
include cluster/member/module.mk
include cluster/login/module.mk
include cluster/bucket/module.mk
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
