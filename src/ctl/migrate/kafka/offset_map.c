#include "ctl/migrate/kafka/offset_map.h"

#include <stdlib.h>

#include "base/check.h"

enum { FORMAT = 1, FORMAT_PRESERVED = 2 };
#define OFFSET_MAX ((uint64_t)INT64_MAX / 2)

struct run {
    int64_t source, target, count;
};

struct entry {
    int64_t target, target_next, source_next;
    struct reader runs;
    bool preserved;
};

static struct run *runs_of(const struct offset_map *l, size_t *ret_count)
{
    *ret_count = l->runs.len / sizeof(struct run);
    return (struct run *)(void *)l->runs.data;
}

void offset_map_fini(struct offset_map *l)
{
    buf_fini(&l->runs);
    buf_fini(&l->pending);
}

/* ---- entries ---- */

static void end_run(struct offset_map_draft *d)
{
    if (d->count == 0)
        return;
    buf_put_uvarint(&d->runs, (uint64_t)d->first);
    buf_put_uvarint(&d->runs, (uint64_t)d->count);
    d->count = 0;
}

void offset_map_draft_add(struct offset_map_draft *d, int64_t source_offset)
{
    if (source_offset != d->first + d->count)
        end_run(d);
    if (d->count++ == 0)
        d->first = source_offset;
}

void offset_map_draft_finish(struct offset_map_draft *d, const struct offset_map *l, int64_t source_next,
                             struct buf *out)
{
    end_run(d);
    buf_put_u8(out, d->preserved ? FORMAT_PRESERVED : FORMAT);
    buf_put_uvarint(out, (uint64_t)l->target);
    buf_put_uvarint(out, (uint64_t)source_next);
    buf_put_slice(out, buf_slice(&d->runs));
    buf_fini(&d->runs);
}

static bool read_entry(struct slice bytes, struct entry *ret)
{
    struct reader r = reader_of(bytes);
    uint8_t format = reader_u8(&r);
    uint64_t target = reader_uvarint(&r), source_next = reader_uvarint(&r), prev_end = 0, records = 0;

    ret->preserved = format == FORMAT_PRESERVED;
    if ((format != FORMAT && !ret->preserved) || target > OFFSET_MAX || source_next > OFFSET_MAX)
        return false;
    ret->runs = r;
    while (reader_left(&r) != 0) {
        uint64_t first = reader_uvarint(&r), count = reader_uvarint(&r);

        if (first < prev_end || first >= source_next || count == 0 || count > source_next - first)
            return false;
        prev_end = first + count;
        records += count;
    }
    ret->target = (int64_t)target;
    ret->target_next = (int64_t)(target + records);
    ret->source_next = (int64_t)source_next;
    return !r.bad;
}

static void adopt(struct offset_map *l, struct entry *e)
{
    while (reader_left(&e->runs) != 0) {
        struct run next = {.source = (int64_t)reader_uvarint(&e->runs), .target = l->target};
        size_t n;
        struct run *runs = runs_of(l, &n), *last = n == 0 ? NULL : &runs[n - 1];

        next.count = (int64_t)reader_uvarint(&e->runs);
        if (last != NULL && last->source + last->count == next.source &&
            last->target + last->count == next.target)
            last->count += next.count;
        else
            buf_put(&l->runs, &next, sizeof(next));
        l->target += next.count;
    }
    l->source = e->source_next;
    l->preserved = e->preserved;
}

bool offset_map_resolve(struct offset_map *l, int64_t end)
{
    struct reader entries = reader_of(buf_slice(&l->pending));
    struct entry e, arrived = {.target_next = -1};

    /* Keep the pending entries: a batch may still be in flight. */
    if (end == l->target)
        return true;
    while (reader_left(&entries) != 0)
        if (read_entry(reader_lslice(&entries), &e) && e.target_next == end)
            arrived = e;
    if (arrived.target_next != end)
        return false;
    adopt(l, &arrived);
    buf_fini(&l->pending);
    return true;
}

bool offset_map_apply(struct offset_map *l, struct slice entry)
{
    struct entry e;

    if (!read_entry(entry, &e))
        return false;
    if (e.target < l->target) /* a retry, or from a killed run */
        return true;
    if (!offset_map_resolve(l, e.target)) {
        /* Only an entry without runs may skip ahead: at the start, or after a reverse migration. */
        if (e.target_next != e.target)
            return false;
        buf_fini(&l->pending);
        l->target = e.target;
    }
    if (!l->begun && e.target_next == 0)
        l->source_start = e.source_next;
    l->begun = true;
    if (e.target_next == e.target)
        l->source = MAX_OF(l->source, e.source_next);
    else
        buf_put_lslice(&l->pending, entry);
    return true;
}

/* ---- runs ---- */

static int by_source(const void *a, const void *b)
{
    const struct run *x = a, *y = b;

    return x->source < y->source ? -1 : x->source > y->source;
}

void offset_map_add_reverse(struct offset_map *l, const struct offset_map *reverse)
{
    size_t n;
    struct run *runs = runs_of(reverse, &n);

    for (size_t i = 0; i < n; i++)
        buf_put(&l->runs, &(struct run){runs[i].target, runs[i].source, runs[i].count}, sizeof(struct run));
    runs = runs_of(l, &n);
    if (n != 0)
        qsort(runs, n, sizeof(*runs), by_source);
    if (reverse->begun && reverse->source > l->target) {
        buf_fini(&l->pending);
        l->source = reverse->target;
        l->target = reverse->source;
        l->begun = true;
    }
}

int64_t offset_map_translate(const struct offset_map *l, int64_t source_offset)
{
    size_t n, low = 0, high;
    const struct run *runs = runs_of(l, &n);

    for (high = n; low < high;) {
        size_t middle = low + (high - low) / 2;

        if (runs[middle].source + runs[middle].count <= source_offset)
            low = middle + 1;
        else
            high = middle;
    }
    return low == n ? l->target : runs[low].target + MAX_OF(source_offset - runs[low].source, (int64_t)0);
}

bool offset_map_shifts_records(const struct offset_map *l)
{
    size_t n;
    const struct run *runs = runs_of(l, &n);

    for (size_t i = 0; i < n; i++)
        if (runs[i].source != runs[i].target)
            return true;
    return false;
}

bool offset_map_keeps_offsets(const struct offset_map *l)
{
    return !offset_map_shifts_records(l) && l->source == l->target;
}
