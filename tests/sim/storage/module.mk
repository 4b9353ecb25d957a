# The simulator of a node's storage. make check runs the seeds that once found something and some more; make check-storage [SEEDS=N] runs N.
check_PROGRAMS += storage_sim
TESTS += %D%/run
EXTRA_DIST += %D%/run %D%/regressions
storage_sim_SOURCES = $(SIM_OS_SCHED) $(SIM_OS_DISK) %D%/background.c %D%/compaction_workload.c %D%/identity_workload.c %D%/kv_workload.c %D%/kv_rename_move_workload.c %D%/kv_rename_move_workload.h tests/sim/shuffle.h \
	%D%/dead_letter_workload.c %D%/log_workload.c %D%/log_model.c %D%/log_model.h %D%/queue_workload.c %D%/raft_workload.c %D%/storage.h %D%/storage_sim.c \
	tests/unit/log/fake_workers.c tests/unit/log/fake_workers.h
storage_sim_CPPFLAGS = $(AM_CPPFLAGS) -iquote $(srcdir)/tests/sim/os -iquote $(srcdir)/tests/unit/log
# Symbols are bound once, and not again in the process of each life.
storage_sim_LDFLAGS = $(AM_LDFLAGS) -Wl,-z,now $(SIM_OS_WRAP_SCHED) $(SIM_OS_WRAP_DISK)
storage_sim_LDADD = libtopology.a libraft.a libpartition.a libqueue.a libkv.a liblog.a libbase.a $(LOG_LIBS) $(JEMALLOC_LIBS) -lpthread

.PHONY: check-storage
check-storage: storage_sim
	./storage_sim --list $(srcdir)/%D%/regressions
	./storage_sim --seeds $(SEEDS)
	./storage_sim --only clean --seeds $$(($(SEEDS) / 5))
	./storage_sim --only shuffle --seeds $$(($(SEEDS) / 5))
	./storage_sim --only swarm --seeds $$(($(SEEDS) / 5))
	./storage_sim --only holes --seeds $$(($(SEEDS) / 5))
	./storage_sim --only deferred --seeds $$(($(SEEDS) / 5))
	./storage_sim --only erase-records --seeds $$(($(SEEDS) / 5))
	./storage_sim --only erase-messages --seeds $$(($(SEEDS) / 5))
