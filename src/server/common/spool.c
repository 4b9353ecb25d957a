#include "server/common/spool.h"

#include <unistd.h>

#include "base/err.h"
#include "base/fileio.h"
#include "base/memory_budget.h"

enum { TAIL_MAX = 512 << 10, COPY_BYTES = 16 << 10 };

static bool write_tail(struct spool *s)
{
    if (!log_store_may_grow(s->server->logs))
        return false;
    if (s->file_bytes == 0 && (s->fd = file_open_unnamed(s->server->config->node_data_dir)) < 0)
        return false;
    if (file_pwrite_all(s->fd, s->tail.data, s->tail.len, s->file_bytes) != 0) {
        if (s->file_bytes == 0)
            close(s->fd);
        return false;
    }
    s->file_bytes += s->tail.len;
    buf_clear(&s->tail);
    return true;
}

void spool_put(struct spool *s, struct slice text)
{
    if (s->err != 0)
        return;
    buf_put_slice(&s->tail, text);
    if (s->tail.len < TAIL_MAX)
        return;
    s->disk_failed = s->disk_failed || !write_tail(s);
    if (s->disk_failed && !budget_has_room(s->tail.len)) /* the reply is a copy */
        s->err = ERR_NOMEM;
}

static int put_text(const char *text, size_t len, void *spool)
{
    spool_put(spool, slice_of(text, len));
    return 0;
}

void spool_put_json(struct spool *s, json_t *value)
{
    CHECK(json_dump_callback(value, put_text, s, JSON_COMPACT) == 0);
    json_decref(value);
}

static void copy_range(struct spool *to, const struct spool *from, uint64_t pos, uint64_t n)
{
    uint8_t chunk[COPY_BYTES];
    uint64_t end = pos + n;

    CHECK(end <= spool_size(from));
    to->err = to->err != 0 ? to->err : from->err;
    while (pos < end && to->err == 0) {
        size_t len = (size_t)MIN_OF(end - pos, (uint64_t)sizeof(chunk));

        if (pos < from->file_bytes) {
            len = (size_t)MIN_OF((uint64_t)len, from->file_bytes - pos);
            to->err = file_pread_all(from->fd, chunk, len, pos);
            spool_put(to, slice_of(chunk, len));
        } else {
            spool_put(to, slice_of(from->tail.data + (pos - from->file_bytes), len));
        }
        pos += len;
    }
}

void spool_fini(struct spool *s)
{
    if (s->file_bytes != 0)
        close(s->fd);
    buf_fini(&s->tail);
}

static void separate(struct row_stream *rows)
{
    if (rows->has_rows)
        spool_put(rows->out, SLICE_LIT(","));
    rows->has_rows = true;
}

void row_stream_add(struct row_stream *rows, json_t *row)
{
    if (row == NULL)
        return;
    if (rows->complete != NULL)
        rows->complete(row, rows->arg);
    separate(rows);
    spool_put_json(rows->out, row);
}

void row_stream_copy(struct row_stream *rows, const struct spool *from, uint64_t pos, uint64_t n)
{
    if (n != 0)
        separate(rows);
    copy_range(rows->out, from, pos, n);
}
