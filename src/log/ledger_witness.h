/* Detects a log manifest (ledger.c) that was replaced by an older copy. Private to src/log.
 *
 * A file beside the Raft log records how far the manifest is durable. It is written only after that point has
 * reached the disk, so no crash leaves a manifest that ends before it. It is fsynced when the manifest is
 * rewritten, as at every start and clean stop. Each later frame overwrites it without an fsync.
 *
 *   be64 generation | be64 position | be32 CRC32C of both
 *
 * A missing or invalid file proves nothing. Calls need ledger_mutex once the store has threads. */
#ifndef GM_LOG_LEDGER_WITNESS_H
#define GM_LOG_LEDGER_WITNESS_H

#include <stdbool.h>
#include <stdint.h>

struct ledger_point {
    uint64_t generation; /* increases with every rewrite of the manifest */
    uint64_t position;   /* the end of a frame */
};

struct ledger_witness {
    char *path;                /* owned; NULL: the store has no witness */
    int fd;                    /* -1 until the file is written */
    uint64_t tried_generation; /* for which the file was last replaced, or failed to be */
};

/* `name` is relative to the data directory, and may be NULL. */
void ledger_witness_init(struct ledger_witness *w, const char *data_dir, const char *name);
void ledger_witness_fini(struct ledger_witness *w);
/* Returns zeros if nothing is known. */
struct ledger_point ledger_witness_load(const struct ledger_witness *w);
/* A failure only leaves an earlier point in the file. */
void ledger_witness_record(struct ledger_witness *w, struct ledger_point durable);

static inline bool ledger_point_precedes(struct ledger_point a, struct ledger_point b)
{
    return a.generation != b.generation ? a.generation < b.generation : a.position < b.position;
}

#endif
