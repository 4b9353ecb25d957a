/* Maps encoded as `lslice key, lslice value` in ascending key order. Values are not empty. A *patch* has the
 * same format, and an empty value deletes its key. Pure. */
#ifndef GM_BASE_SORTED_PAIRS_H
#define GM_BASE_SORTED_PAIRS_H

#include "base/buf.h"

struct key_value {
    struct slice key, value;
};

void sorted_pairs_put(struct buf *out, struct slice key, struct slice value);
/* False at the end, and for a truncated pair or an empty key. */
bool sorted_pairs_next(struct reader *r, struct key_value *ret);
bool sorted_pairs_are_valid(struct slice pairs);

/* These append to `out`. */
void sorted_pairs_sort(struct slice unsorted, struct buf *out);
void sorted_pairs_diff(struct slice from, struct slice to, struct buf *out);

void sorted_pairs_patch(struct buf *pairs, struct slice patch);

#endif
