noinst_LIBRARIES += libbase.a
libbase_a_SOURCES = \
	%D%/address.c %D%/address.h %D%/memory_budget.c %D%/memory_budget.h %D%/buf.c %D%/buf.h %D%/buf_stream.h %D%/bytes.h %D%/check.c %D%/check.h %D%/clock.c %D%/clock.h \
	%D%/avx.h %D%/crc32c.c %D%/crc32c.h %D%/decimal.h %D%/diag.c %D%/diag.h %D%/engine_budget.c %D%/engine_budget.h %D%/err.c %D%/err.def %D%/err.h \
	%D%/regex.c %D%/regex.h %D%/regex_automaton.c %D%/regex_automaton.h \
	%D%/regex_cost.c %D%/regex_cost.h \
	%D%/posix_syntax.c %D%/posix_syntax.h \
	%D%/features.def %D%/features.h \
	%D%/user_text.c %D%/user_text.h %D%/utf8.c %D%/utf8.h \
	%D%/vec.h \
	%D%/map.c %D%/map.h \
	%D%/no_effect.c %D%/no_effect.h \
	%D%/partition_array.c %D%/partition_array.h %D%/slots.h \
	%D%/memory_barrier.h %D%/fileio.c %D%/fileio.h %D%/futex_lock.c %D%/futex_lock.h %D%/hash.c %D%/hash.h %D%/list.h %D%/mem.c %D%/mem.h %D%/mutex.h %D%/suggest.c %D%/suggest.h %D%/find_process_on_port.c %D%/find_process_on_port.h \
	%D%/listener_policy.h %D%/local_peer.c %D%/local_peer.h %D%/backoff.c %D%/backoff.h %D%/rand.c %D%/rand.h %D%/engine_reserve.c %D%/engine_reserve.h %D%/service_thread.c %D%/service_thread.h %D%/glob.c %D%/glob.h %D%/slice.c %D%/slice.h \
	%D%/word_wrap.c %D%/word_wrap.h %D%/thread.c %D%/thread.h %D%/thread_annotations.h
libbase_a_SOURCES += %D%/cgroup.c %D%/cgroup.h %D%/crash_report.c %D%/crash_report.h \
	%D%/diag_line.c %D%/diag_line.h %D%/ip_network.c %D%/ip_network.h %D%/process_arguments.c %D%/process_arguments.h

# An unknown commit keeps the file: under `sudo make install`, git may refuse the repository.
noinst_LIBRARIES += libversion.a
libversion_a_SOURCES = %D%/version.h
nodist_libversion_a_SOURCES = version.c
EXTRA_DIST += %D%/source_commit
CLEANFILES += version.c
version.c: check-commit
	@commit=$$($(srcdir)/%D%/source_commit $(srcdir)) || test ! -f $@ || exit 0; \
	text="const char build_version[] = PACKAGE_VERSION \" (commit $${commit:-unknown})\";"; \
	test "$$text" = "$$(cat $@ 2>/dev/null)" || echo "$$text" >$@
check-commit:
.PHONY: check-commit
dist-hook:
	$(srcdir)/%D%/source_commit $(srcdir) >$(distdir)/.commit || rm -f $(distdir)/.commit
libbase_a_SOURCES += \
	%D%/sorted_pairs.c %D%/sorted_pairs.h
libbase_a_SOURCES += %D%/large_block.c %D%/large_block.h %D%/scratch_file.c %D%/scratch_file.h
libbase_a_SOURCES += %D%/libcurl.c %D%/libcurl.h
