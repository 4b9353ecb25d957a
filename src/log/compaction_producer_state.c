/* Scans a log for the producer and transaction state that compaction needs; a follower has no engine to
 * provide it. The scan reads every segment, so corruption is found before any rewrite and never gets a new
 * checksum. */
#include <stdlib.h>

#include "base/crc32c.h"
#include "base/fileio.h"
#include "log/compaction_private.h"

#define BLOCK (256u * 1024)
#define MARKER_ABORT 0
#define MARKER_COMMIT 1
#define TABLE_BYTES_MIN (1u << 20)

struct aborted {
    int64_t producer, first, marker;
};

/* ---- reading ---- */

struct window {
    struct segfile *file;
    struct buf bytes;
    size_t used;
    uint64_t read, size;
    uint32_t sum;
};

/* Ensures that the window holds `need` unread bytes. */
static int fill(struct pass *p, struct window *w, size_t need)
{
    size_t have = w->bytes.len - w->used, n;
    int err;

    if (have >= need)
        return 0;
    if (need - have > w->size - w->read)
        return ERR_CORRUPT;
    buf_consume(&w->bytes, w->used);
    w->used = 0;
    n = (size_t)MIN_OF(w->size - w->read, (uint64_t)MAX_OF(need - have, (size_t)BLOCK));
    err = file_pread_all(w->file->fd, buf_reserve(&w->bytes, n), n, w->read);
    if (err != 0)
        return err == ERR_MORE ? ERR_CORRUPT : err;
    w->sum = crc32c(w->sum, w->bytes.data + have, n);
    buf_advance(&w->bytes, n);
    w->read += n;
    return pass_pace(p, n);
}

static int next_batch(struct pass *p, struct window *w, int64_t offset, struct batch_header *ret)
{
    int err = fill(p, w, BATCH_HEADER_SIZE);

    if (err != 0)
        return err;
    if (batch_header_read(w->bytes.data + w->used, BATCH_HEADER_SIZE, ret) != 0 || ret->base_offset != offset)
        return ERR_CORRUPT;
    err = fill(p, w, ret->length);
    return err != 0 || batch_crc_ok(w->bytes.data + w->used, ret) ? err : ERR_CORRUPT;
}

int pass_read(struct pass *p, const struct segment *seg, batch_fn fn, void *arg)
{
    struct window w = {.size = seg->bytes};
    int64_t offset = seg->base;
    int err = segment_open(p->log, seg->base, &w.file);

    if (err != 0)
        return err;
    while (err == 0 && (w.read < w.size || w.used < w.bytes.len)) {
        struct batch_header h;

        err = next_batch(p, &w, offset, &h);
        if (err != 0)
            break;
        err = fn(p, arg, &h, w.bytes.data + w.used);
        w.used += h.length;
        offset = batch_next(&h);
    }
    if (err == 0 && (offset != seg->next || ((seg->flags & SEG_SUMMED) && w.sum != seg->crc)))
        err = ERR_CORRUPT;
    segfile_unref(w.file);
    buf_fini(&w.bytes);
    return err;
}

/* ---- producers ---- */

struct writer *survey_writer(const struct survey *s, int64_t id)
{
    return id < 0 ? NULL : map_lookup(&s->writers, (uint64_t)id);
}

/* ---- transactions ---- */

/* The type of a control batch's record; -1: it has none. */
static int control_type(struct pass *p, const struct batch_header *h, const uint8_t *data)
{
    struct record_iter it;
    struct slice records;
    struct record r;

    if (!pass_records(p, h, data, &records))
        return -1;
    record_iter_init(&it, h, records);
    return record_iter_next(&it, &r) == 1 && r.key.len >= 4 ? be16_get(r.key.data + 2) : -1;
}

static void scan_marker(struct survey *s, struct writer *w, int type, int64_t offset)
{
    if (type == MARKER_ABORT && w->open >= 0)
        buf_put(&s->aborted, &(struct aborted){(int64_t)map_key(&w->id), w->open, offset},
                sizeof(struct aborted));
    if (type == MARKER_ABORT || type == MARKER_COMMIT)
        w->open = -1;
}

static int scan_batch(struct pass *p, void *arg, const struct batch_header *h, const uint8_t *data)
{
    size_t table_max = MAX_OF(p->rules->memory_bytes / 4, (size_t)TABLE_BYTES_MIN);
    bool transactional = (h->attributes & (BATCH_ATTR_TRANSACTIONAL | BATCH_ATTR_CONTROL)) != 0;
    struct survey *s = arg;
    struct writer *w;

    /* Leave the rest for a later pass, after these aborted transactions were removed. */
    if (s->aborted.len >= table_max && h->base_offset > p->cleaned)
        s->stable = MIN_OF(s->stable, h->base_offset);
    if (batch_next(h) > s->stable || batch_next(h) <= p->start || h->producer_id < 0)
        return 0;
    w = survey_writer(s, h->producer_id);
    if (w == NULL && !transactional && s->writers.count * 4 * sizeof(*w) >= table_max)
        return 0; /* each of its batches is then treated as its last */
    if (w == NULL) {
        w = map_insert(&s->writers, (uint64_t)h->producer_id, sizeof(*w));
        w->last_data = w->open = -1;
    }
    w->last = h->base_offset;
    if (h->attributes & BATCH_ATTR_CONTROL) {
        scan_marker(s, w, control_type(p, h, data), h->base_offset);
        return 0;
    }
    w->last_data = h->base_offset;
    if (transactional && w->open < 0)
        w->open = h->base_offset;
    return 0;
}

/* Overlapping ranges of the same producer compare equal. */
static int compare_aborted(const void *a, const void *b)
{
    const struct aborted *x = a, *y = b;

    if (x->producer != y->producer)
        return x->producer < y->producer ? -1 : 1;
    return x->marker < y->first ? -1 : x->first > y->marker;
}

bool survey_is_aborted(const struct survey *s, const struct batch_header *h)
{
    struct aborted key = {h->producer_id, h->base_offset, h->base_offset};

    return (h->attributes & BATCH_ATTR_TRANSACTIONAL) && s->aborted.len != 0 &&
           bsearch(&key, s->aborted.data, s->aborted.len / sizeof(key), sizeof(key), compare_aborted) != NULL;
}

int survey_take(struct pass *p)
{
    struct survey *s = &p->survey;

    s->stable = p->committed;
    for (uint32_t i = 0; i < p->seg_count && p->segs[i].base < s->stable; i++) {
        int err = pass_read(p, &p->segs[i], scan_batch, s);

        if (err != 0 && err != ERR_NOT_FOUND)
            return err;
    }
    for (const struct writer *w = NULL; (w = map_next(&s->writers, w)) != NULL;)
        if (w->open >= 0)
            s->stable = MIN_OF(s->stable, w->open);
    if (s->aborted.len != 0)
        qsort(s->aborted.data, s->aborted.len / sizeof(struct aborted), sizeof(struct aborted),
              compare_aborted);
    return 0;
}

void survey_fini(struct survey *s)
{
    map_fini(&s->writers);
    buf_fini(&s->aborted);
}
