/* Pins the current files of logs, so that a backup can copy them later.
 *
 * A pinned file is a numbered hard link in a folder under trash/. Retention, compaction, checkpoints and
 * deletion unlink only the original names, and a segment's committed bytes never change. Startup empties
 * trash/, so a crash leaks nothing.
 *
 * One background thread at a time; appends continue meanwhile. */
#ifndef GM_LOG_BACKUP_PIN_H
#define GM_LOG_BACKUP_PIN_H

#include "log/log.h"

struct log_pins;

struct pinned_file {
    uint64_t number;
    int64_t base, next; /* of a segment */
    uint64_t bytes;     /* valid bytes; the file may be longer */
    uint32_t crc;       /* of those bytes, computed when the segment was sealed */
    bool has_crc;       /* `crc` is known */
    bool is_changing;   /* being replaced or removed: its name may lead to other bytes, or to none */
};

/* Zero-initialised: no log yet. */
struct pinned_log {
    struct log *log; /* refcounted */
    int64_t start, end;
    struct pinned_file *segments; /* owned; the last was the active segment */
    uint32_t count;
    uint32_t cuts, rewrites; /* the log's counters at link time */
    bool linked;
};

int log_pins_new(struct log_store *s, uint64_t name, struct log_pins **ret);
void log_pins_free(struct log_pins *k); /* unlinks in the background; accepts NULL */
/* Pins any file by its path relative to the data directory. May return ERR_NOT_FOUND. */
int log_pins_add(struct log_pins *k, const char *path, struct pinned_file *ret);
/* Opens a pinned file for reading. Returns a descriptor or ERR_*. */
int log_pins_open(const struct log_pins *k, uint64_t number);
/* Appends a range of a pinned file to `out`. Errors: ERR_NOT_FOUND, or ERR_MORE if the file is too short. */
int log_pins_read(const struct log_pins *k, uint64_t number, uint64_t pos, size_t len, struct buf *out);

/* Whether the store has a log for this directory, regardless of the state of its files. */
bool log_is_known(struct log_store *s, const char *dir);
/* Finds the log in memory. Returns false if it was never opened or was deleted. */
bool pinned_log_find(struct pinned_log *kl, struct log_store *s, const char *dir, uint64_t log_id);
/* Links the log's current segments. If they change meanwhile, it waits for the store's round_mutex. Returns
 * ERR_AGAIN if a segment is missing or the log was truncated, or the error of a failed log. */
int pinned_log_link(struct pinned_log *kl, struct log_pins *k);
/* Advances `end` to the log's end without file I/O. Returns false if that needs another pinned_log_link. */
bool pinned_log_extend(struct pinned_log *kl);
bool pinned_log_is_deleted(const struct pinned_log *kl);
void pinned_log_close(struct pinned_log *kl); /* releases the log but keeps the segment list */
void pinned_log_fini(struct pinned_log *kl);  /* the links stay */
/* Verifies a pinned segment of a closed `kl`. If it is corrupt, marks its log suspect (log_doubt) and returns
 * true. */
bool pinned_log_check(const struct pinned_log *kl, const struct log_pins *k, const struct pinned_file *f,
                      const char *dir, uint64_t log_id);
/* Marks the log suspect if a segment file is missing or too short. A clean start checks no files. */
void log_check_files(struct log *l);

#endif
