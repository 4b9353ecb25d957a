/* A simulator of a node's storage: the real code over a disk that forgets (../os/disk.h).
 *
 *   storage_sim.c   the command line, seeds, lives and what happens between them
 *   log_workload.c      logs: what a process does with a store, and what it may expect to find
 *   log_model.c     what a log holds, may hold and must hold
 *   compaction_workload.c    a compacted log, beside its cleaner
 *   queue_workload.c    a queue: messages, acknowledgements, checkpoints
 *   dead_letter_workload.c  two queues, and dead letters from one to the other
 *   kv_workload.c       keys in partitions: main logs, snapshots, commands over several
 *   raft_workload.c     the Raft store: log, vote, snapshots
 *   identity_workload.c node.id
 *   background.c    threads for parts that want workers
 *
 * One seed is a run: a disk, and a few lives of a process that uses it. Each life first holds what
 * it finds against the model, then goes on working, and ends in order, by kill -9 or by a power cut
 * at any call. The model lies in memory that all lives share; a process writes into it what it is
 * about to do, and what was acknowledged. A violation prints how to replay it. */
#ifndef GM_TESTS_SIM_STORAGE_H
#define GM_TESTS_SIM_STORAGE_H

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/rand.h"
#include "disk.h"

/* How the last process ended, or what became of the machine behind it. */
enum end { END_NEW, END_CLEAN, END_KILLED, END_POWER };

struct totals {
    uint64_t runs, lives, kills, cuts, full, flips, named, records, syncs;
};

struct run {
    uint64_t seed;
    struct rand rand;
    const struct subject *subject;
    struct disk *disk;
    unsigned life; /* from 0 */
    enum end before;
    enum end last; /* the same of the last process alone, however far it came */
    bool opened;   /* this life has compared all that it found */
    bool stopped;  /* it ended in order */
    bool trace, sound;
    bool damaged; /* a bit was flipped in damaged_path, and this life may find it */
    bool named;   /* it has, and said so */
    bool failing; /* calls may fail with EIO */
    bool small;   /* the disk may be full */
    char damaged_path[1024];
    uint64_t damaged_at;
    bool undetectable; /* that damage looks like a torn write, so the run ends */
    struct totals totals;
    void *model; /* of the subject; shared by all lives */
};

/* A part of the storage. */
struct subject {
    const char *name;
    size_t model_bytes;
    void (*begin)(struct run *r); /* in a new world: draws what this seed is like */
    void (*live)(struct run *r);  /* one life; returns when it ended in order */
};
extern const struct subject log_subject, clean_subject, queue_subject, kv_subject, raft_subject,
    identity_subject, letters_subject, swarm_subject, holes_subject, shuffle_subject, erase_records_subject,
    erase_messages_subject, deferred_subject, witness_subject;

uint64_t draw(struct run *r, uint64_t below);
bool chance(struct run *r, unsigned percent);
/* Bytes to write, none of them zero: zeros are what a power cut leaves. */
extern uint8_t filler[256 * 1024];
/* A line of the trace. */
void note(struct run *r, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
/* Ends the process and the run. */
_Noreturn void violation(struct run *r, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
/* An operation failed. Where that may be, this life ends as by kill -9, or the run when damage was
 * named; else it is a violation. `what` is part of the path that the diagnostics must name. */
_Noreturn void failed(struct run *r, int err, const char *what);

#endif
