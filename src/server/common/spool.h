/* Text that may be too long for memory. Its beginning moves to an unnamed file as it grows. On a full disk,
 * when operators need their listings most, the rest stays in memory instead. One thread, which may block. */
#ifndef GM_SERVER_COMMON_SPOOL_H
#define GM_SERVER_COMMON_SPOOL_H

#include "server/common/context.h"

struct spool {
    struct server *server; /* borrowed; the only member to initialize */
    int fd;                /* owned, unless file_bytes is 0 */
    uint64_t file_bytes;
    struct buf tail;
    bool disk_failed;
    int err; /* text is missing */
};

void spool_put(struct spool *s, struct slice text);
void spool_put_json(struct spool *s, json_t *value); /* takes it */
void spool_fini(struct spool *s);

static inline uint64_t spool_size(const struct spool *s)
{
    return s->file_bytes + s->tail.len;
}

/* The elements of a JSON array, written one at a time. */
struct row_stream {
    struct spool *out; /* borrowed */
    bool has_rows;
    void (*complete)(json_t *row, void *arg); /* NULL, or edits each row first */
    void *arg;                                /* borrowed */
};

void row_stream_add(struct row_stream *rows, json_t *row); /* takes it */
/* Adds a range of rows that another stream wrote. */
void row_stream_copy(struct row_stream *rows, const struct spool *from, uint64_t pos, uint64_t n);

/* A subcommand whose result has a row for each of many objects. `only` is its optional argument. On false,
 * the reason is in `why`. */
typedef bool admin_lister(struct server *s, struct slice only, struct row_stream *rows, struct buf *why);

#endif
