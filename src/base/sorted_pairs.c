#include "base/sorted_pairs.h"

#include <stdlib.h>

#include "base/mem.h"
#include "base/vec.h"

void sorted_pairs_put(struct buf *out, struct slice key, struct slice value)
{
    buf_put_lslice(out, key);
    buf_put_lslice(out, value);
}

bool sorted_pairs_next(struct reader *r, struct key_value *ret)
{
    if (reader_left(r) == 0)
        return false;
    ret->key = reader_lslice(r);
    ret->value = reader_lslice(r);
    r->bad |= ret->key.len == 0;
    return !r->bad;
}

bool sorted_pairs_are_valid(struct slice pairs)
{
    struct reader r = reader_of(pairs);
    struct slice previous = SLICE_NONE;

    for (struct key_value p; sorted_pairs_next(&r, &p); previous = p.key)
        if (slice_cmp(previous, p.key) >= 0)
            return false;
    return !r.bad;
}

void sorted_pairs_sort(struct slice unsorted, struct buf *out)
{
    struct reader r = reader_of(unsorted);
    struct key_value *all = NULL, p;
    size_t count = 0, cap = 0;

    while (sorted_pairs_next(&r, &p)) {
        VEC_RESERVE(all, count, cap, 64);
        all[count++] = p;
    }
    if (count != 0)
        qsort(all, count, sizeof(*all), slice_order); /* the key is the first member */
    for (size_t i = 0; i < count; i++)
        sorted_pairs_put(out, all[i].key, all[i].value);
    mem_free(all);
}

/* A value is NULL if that side lacks the key. */
typedef void merge_fn(struct buf *out, struct slice key, const struct slice *left, const struct slice *right);

static void merge(struct slice left, struct slice right, merge_fn *fn, struct buf *out)
{
    struct reader left_in = reader_of(left), right_in = reader_of(right);
    struct key_value l = {0}, r = {0};
    bool has_left = sorted_pairs_next(&left_in, &l), has_right = sorted_pairs_next(&right_in, &r);

    while (has_left || has_right) {
        int order = has_left && has_right ? slice_cmp(l.key, r.key) : has_right - has_left;

        fn(out, order <= 0 ? l.key : r.key, order <= 0 ? &l.value : NULL, order >= 0 ? &r.value : NULL);
        if (order <= 0)
            has_left = sorted_pairs_next(&left_in, &l);
        if (order >= 0)
            has_right = sorted_pairs_next(&right_in, &r);
    }
}

static void put_difference(struct buf *out, struct slice key, const struct slice *from,
                           const struct slice *to)
{
    if (from == NULL || to == NULL || !slice_eq(*from, *to))
        sorted_pairs_put(out, key, to == NULL ? SLICE_NONE : *to);
}

void sorted_pairs_diff(struct slice from, struct slice to, struct buf *out)
{
    merge(from, to, put_difference, out);
}

static void put_patched(struct buf *out, struct slice key, const struct slice *old, const struct slice *patch)
{
    const struct slice *value = patch != NULL ? patch : old;

    if (value != NULL && value->len != 0)
        sorted_pairs_put(out, key, *value);
}

void sorted_pairs_patch(struct buf *pairs, struct slice patch)
{
    struct buf result = {0};

    if (patch.len == 0)
        return;
    merge(buf_slice(pairs), patch, put_patched, &result);
    buf_fini(pairs);
    *pairs = result;
}
