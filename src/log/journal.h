/* The commit journal (rule 6, sync rounds): a redo log of file writes, so that a sync round needs one
 * flush however many logs it covers. Private to src/log.
 *
 * A round copies the new bytes of its logs, and its frame of the log manifest, into one record and fsyncs
 * only the journal. A checkpoint fsyncs the files themselves and empties the journal. A start replays the
 * journal before it reads anything else, so recovery sees the files as if each round had fsynced them.
 *
 * The journal has two files. When one is full or the node is idle, rounds switch to the other, and the janitor
 * checkpoints the first. Journaled writes never overlap, so they can be replayed in any order.
 *
 * Replay overwrites blindly. A checkpoint of both files therefore precedes a truncation below the sync mark
 * or a compaction (both write to the manifest directly). Before a file is replaced, it is enough to fsync
 * that file and to *revoke* its path: a write without bytes cancels the earlier writes in its journal file.
 *
 *   header   one sector; twice: "GMJOURN1", generation be64, CRC32C be32;
 *            then a size that the file has durably reached be64, its CRC32C be32 (optional)
 *   record   at a sector boundary: generation be64, length be32, CRC32C of the writes be32, writes
 *   write    lslice path, uvarint position, lslice bytes
 *
 * A checkpoint writes a new random generation, which invalidates all records. The file is overwritten in
 * place, so that a flush changes no metadata. Invalid records thus stay readable. To erase the copies of
 * deleted data, the janitor deletes both files a few seconds after a segment was deleted or rewritten. */
#ifndef GM_LOG_JOURNAL_H
#define GM_LOG_JOURNAL_H

#include "base/mutex.h"
#include "log/sync_set.h"

#define JOURNAL_FILE "journal"
#define JOURNAL_SECOND_FILE "journal.2"
#define JOURNAL_MAGIC "GMJOURN1"
enum { JOURNAL_SECTOR = 512, JOURNAL_HEADER_BYTES = 20, JOURNAL_RECORD_HEADER_BYTES = 16 };
enum { JOURNAL_SIZE_POS = 2 * JOURNAL_HEADER_BYTES };

struct log;
struct log_store;

struct journal_file {
    const char *name;
    int fd; /* -1 until the first record */
    uint64_t generation, pos, size;
    bool erase;            /* its checkpoint deletes it */
    struct sync_set paths; /* that records refer to; changed under the store's mutex too */
};

/* Lock order: ledger_mutex or an append lock, journal_lock, flush_mutex, the store's mutex. */
struct journal {
    struct mutex mutex, entry_mutex; /* journal_lock */
    struct mutex flush_mutex;        /* held while a checkpoint fsyncs, and to change `retired.paths` */
    struct journal_file active, retired;
    bool retired_is_flushed; /* under flush_mutex */
    bool needs_checkpoint;   /* a write failed, so a file's content is unknown */
    struct buf record;       /* being built */
    uint64_t erase_due_us;   /* atomic; 0: not requested */
};

/* ---- journal.c ---- */

void journal_init(struct journal *j);
void journal_fini(struct journal *j);
void journal_lock(struct journal *j) ACQUIRE(j->mutex);
void journal_unlock(struct journal *j) RELEASE(j->mutex);
/* Call before creating a file at `path`. If records refer to the path, this blocks for journal_revoke. */
int journal_release_path(struct log_store *s, const char *path);
/* The janitor's checkpoint. Rounds continue while it fsyncs the files. */
void journal_checkpoint_retired(struct log_store *s);
/* Call after records were removed from a log's files. Any thread. */
void journal_erase_later(struct log_store *s);
bool journal_erase_is_due(const struct log_store *s);
/* Deletes the files, or starts the checkpoint that does. If it cannot, it stays requested. */
void journal_erase(struct log_store *s);

/* ---- journal.c; under journal_lock ---- */

/* Starts a record. False if the journal cannot be used: the round must fsync its files. */
bool journal_begin(struct log_store *s);
/* Adds bytes of a segment. False if they are too many or unreadable: the round must fsync that file. */
bool journal_add_segment(struct log *l, int64_t base, uint64_t from, uint64_t to);
/* Adds the last write and makes the record durable. ERR_NOSPACE: a checkpoint must do that instead. */
int journal_commit(struct log_store *s, const char *path, uint64_t pos, struct slice bytes);
/* Also covers the record being built, and discards it. An error other than ERR_NOSPACE fails the store. */
int journal_checkpoint(struct log_store *s);
bool journal_is_full(const struct log_store *s);
/* Between rounds: starts the janitor's checkpoint unless one is running. False if only journal_checkpoint is possible. */
bool journal_retire(struct log_store *s);
/* Makes the writes to `path` durable and prevents their replay. Errors as in journal_checkpoint. */
int journal_revoke(struct log_store *s, const char *path);
/* Deletes the files, after a replay or a checkpoint. */
int journal_remove(struct log_store *s);

/* The store's mutex is enough. */
static inline bool journal_is_empty(const struct journal *j)
{
    return sync_set_count(&j->active.paths) + sync_set_count(&j->retired.paths) == 0;
}

/* ---- journal_replay.c ---- */

/* Repeats the journal's writes and fsyncs their files. If more than the last record is invalid, a
 * replicated store becomes incomplete, and another fails with ERR_CORRUPT. */
int journal_replay(struct log_store *s);

#endif
