/* Maintains and snapshots the index of unstable and aborted transactions. */
#include "stream/txn_index.h"

#include "base/check.h"
#include "base/crc32c.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/vec.h"

#define SNAPSHOT_MAGIC 0x474d5458u

static void push(struct txn_rows *all, struct stream_txn row)
{
    VEC_RESERVE(all->rows, all->count, all->cap, 4);
    all->rows[all->count++] = row;
}

void txn_index_fini(struct txn_index *x)
{
    mem_free(x->unstable.rows);
    mem_free(x->aborted.rows);
    *x = (struct txn_index){0};
}

void txn_index_open(struct txn_index *x, int64_t producer_id, int64_t first)
{
    push(&x->unstable, (struct stream_txn){producer_id, first, INT64_MAX, 0});
}

void txn_index_unopen(struct txn_index *x)
{
    CHECK(x->unstable.count > 0);
    x->unstable.count--;
}

void txn_index_end(struct txn_index *x, int64_t first, int64_t marker, bool commit)
{
    for (size_t i = 0; i < x->unstable.count; i++) {
        struct stream_txn *t = &x->unstable.rows[i];

        if (t->first != first)
            continue;
        t->marker = marker;
        t->stable = txn_index_stable(x, marker + 1);
        if (!commit)
            push(&x->aborted, *t);
        return;
    }
}

int64_t txn_index_stable(const struct txn_index *x, int64_t hw)
{
    for (size_t i = 0; i < x->unstable.count; i++)
        if (x->unstable.rows[i].marker >= hw)
            return MIN_OF(x->unstable.rows[i].first, hw);
    return hw;
}

/* The first aborted one whose marker is at or above the offset. */
static size_t aborted_from(const struct txn_index *x, int64_t offset)
{
    size_t low = 0, high = x->aborted.count;

    while (low < high) {
        size_t middle = low + (high - low) / 2;

        if (x->aborted.rows[middle].marker < offset)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

void txn_index_trim(struct txn_index *x, int64_t start, int64_t hw)
{
    struct txn_rows *aborted = &x->aborted;
    size_t kept = 0, gone = aborted_from(x, start);

    for (size_t i = 0; i < x->unstable.count; i++)
        if (x->unstable.rows[i].marker >= hw)
            x->unstable.rows[kept++] = x->unstable.rows[i];
    x->unstable.count = kept;
    if (gone == 0)
        return;
    aborted->count -= gone;
    memmove(aborted->rows, aborted->rows + gone, aborted->count * sizeof(*aborted->rows));
    aborted->cap = aborted->count + 4;
    aborted->rows = mem_realloc(aborted->rows, aborted->cap * sizeof(*aborted->rows));
}

void txn_index_forget_open(struct txn_index *x, struct producers *ps)
{
    for (size_t i = 0; i < x->unstable.count; i++)
        if (x->unstable.rows[i].marker == INT64_MAX)
            producers_get(ps, x->unstable.rows[i].producer_id)->txn_first = -1;
    x->unstable.count = 0;
}

void txn_index_each_aborted(const struct txn_index *x, int64_t from, int64_t to,
                            void (*fn)(const struct stream_txn *t, void *arg), void *arg)
{
    for (size_t i = aborted_from(x, from); i < x->aborted.count; i++) {
        const struct stream_txn *t = &x->aborted.rows[i];

        if (t->first < to)
            fn(t, arg);
        if (t->stable >= to) /* later entries all began at or above `to` */
            break;
    }
}

/* ---- the snapshot ------------------------------------------------------------------------- */

static void put_rows(struct buf *out, const struct txn_rows *all)
{
    buf_put_be64(out, all->count);
    for (size_t i = 0; i < all->count; i++) {
        buf_put_be64(out, (uint64_t)all->rows[i].producer_id);
        buf_put_be64(out, (uint64_t)all->rows[i].first);
        buf_put_be64(out, (uint64_t)all->rows[i].marker);
        buf_put_be64(out, (uint64_t)all->rows[i].stable);
    }
}

void txn_index_encode(const struct txn_index *x, const struct producers *ps, int64_t offset, int32_t epoch,
                      struct buf *out)
{
    size_t from = out->len;

    buf_put_be32(out, SNAPSHOT_MAGIC);
    buf_put_be32(out, 0);
    producers_encode(ps, offset, epoch, out);
    be32_put(out->data + from + 4, (uint32_t)(out->len - from - 8));
    buf_put_be32(out, ps->count);
    for (uint32_t i = 0; i < ps->bucket_count; i++)
        for (const struct producer *p = ps->buckets[i]; p != NULL; p = p->next) {
            buf_put_be64(out, (uint64_t)p->id);
            buf_put_be64(out, (uint64_t)p->decided_ms);
            buf_put_be32(out, (uint32_t)p->coordinator_epoch);
            buf_put_u8(out, p->gap);
        }
    put_rows(out, &x->unstable);
    put_rows(out, &x->aborted);
    buf_put_be32(out, crc32c(0, out->data + from, out->len - from));
}

static void read_rows(struct reader *r, struct txn_rows *all)
{
    for (uint64_t n = reader_be64(r); n > 0 && !r->bad; n--) {
        struct stream_txn t;

        t.producer_id = (int64_t)reader_be64(r);
        t.first = (int64_t)reader_be64(r);
        t.marker = (int64_t)reader_be64(r);
        t.stable = (int64_t)reader_be64(r);
        push(all, t);
    }
}

int txn_index_decode(struct txn_index *x, struct producers *ps, struct slice bytes, int64_t *ret_offset,
                     int32_t *ret_epoch)
{
    struct reader r;
    struct slice inner;

    if (bytes.len < 12 || be32_get(bytes.data) != SNAPSHOT_MAGIC)
        return producers_decode(ps, bytes, ret_offset, ret_epoch);
    if (crc32c(0, bytes.data, bytes.len - 4) != be32_get(bytes.data + bytes.len - 4))
        return ERR_CORRUPT;
    r = reader_of(slice_of(bytes.data + 4, bytes.len - 8));
    inner = reader_slice(&r, reader_be32(&r));
    if (r.bad || producers_decode(ps, inner, ret_offset, ret_epoch) != 0)
        return ERR_CORRUPT;
    for (uint32_t n = reader_be32(&r); n > 0 && !r.bad; n--) {
        struct producer *p = producers_get(ps, (int64_t)reader_be64(&r));

        p->decided_ms = (int64_t)reader_be64(&r);
        p->coordinator_epoch = (int32_t)reader_be32(&r);
        p->gap = reader_u8(&r) != 0;
    }
    read_rows(&r, &x->unstable);
    read_rows(&r, &x->aborted);
    if (r.bad || reader_left(&r) != 0) {
        producers_fini(ps);
        txn_index_fini(x);
        *ret_offset = 0;
        return ERR_CORRUPT;
    }
    for (size_t i = 0; i < x->unstable.count; i++)
        if (x->unstable.rows[i].marker == INT64_MAX)
            producers_get(ps, x->unstable.rows[i].producer_id)->txn_first = x->unstable.rows[i].first;
    return 0;
}
