/* Keeping the files of logs as they are now, for a backup that copies them later.
 *
 * A kept file is a hard link in a folder of trash/, named by a number. Retention, compaction, checkpoints
 * and deletion take away other names only, and what is committed of a segment never changes. The next
 * start empties trash/, so a crash leaves nothing behind.
 *
 * One background thread at a time; appends go on meanwhile. */
#ifndef GM_LOG_PIN_H
#define GM_LOG_PIN_H

#include "log/log.h"

struct log_keep;

struct kept_file {
    uint64_t number;
    int64_t base, next; /* of a segment */
    uint64_t bytes;     /* that count; the file may be longer */
    uint32_t crc;       /* of those, from when the segment was sealed */
    bool summed;        /* `crc` is known */
};

/* Zeros: no log yet. */
struct kept_log {
    struct log *log; /* counted */
    int64_t start, end;
    struct kept_file *segments; /* owned; the last is the one that was written to */
    uint32_t count;
    uint32_t cuts, rewrites; /* the log's when they were linked */
    bool taken;
};

int log_keep_new(struct log_store *s, uint64_t name, struct log_keep **ret);
void log_keep_free(struct log_keep *k); /* the links go in the background; NULL is fine */
/* Any file, named relative to the data directory. ERR_NOT_FOUND. */
int log_keep_file(struct log_keep *k, const char *path, struct kept_file *ret);
/* A descriptor to read a kept file by, or ERR_*. */
int log_keep_open(const struct log_keep *k, uint64_t number);
/* Appends a range of a kept file. ERR_NOT_FOUND; ERR_MORE: the file ends before. */
int log_keep_read(const struct log_keep *k, uint64_t number, uint64_t pos, size_t len, struct buf *out);

/* Whether the store has a log of this directory, whatever has become of its files. */
bool log_is_known(struct log_store *s, const char *dir);
/* Looks for the log in memory. False: nobody has opened it, or it was deleted. */
bool kept_log_find(struct kept_log *kl, struct log_store *s, const char *dir, uint64_t log_id);
/* Links the segments that the log has now. ERR_AGAIN: one went meanwhile; or why the log has failed. */
int kept_log_take(struct kept_log *kl, struct log_keep *k);
/* Moves the end up to the log's, without touching a file. False: it has to be taken again for that. */
bool kept_log_follow(struct kept_log *kl);
bool kept_log_is_deleted(const struct kept_log *kl);
void kept_log_close(struct kept_log *kl); /* lets go of the log; the list of segments stays */
void kept_log_fini(struct kept_log *kl);  /* the links stay */
/* Reads a kept segment of a closed `kl`. True: it is damaged, and its log is suspect now (log_doubt). */
bool kept_log_check(const struct kept_log *kl, const struct log_keep *k, const struct kept_file *f,
                    const char *dir, uint64_t log_id);
/* Makes the log suspect if a segment's file is missing or too short. A clean start looks at no file. */
void log_check_files(struct log *l);

#endif
