/* LZF decompression for long RDB strings. A control byte N below 32 is followed by N + 1 literal bytes. Any
 * other starts a back reference: a length and a distance of up to 8 KiB. Pure, any thread. */
#ifndef GM_RDB_LZF_H
#define GM_RDB_LZF_H

#include "base/buf.h"

/* Maximum ratio of output size to input size. */
#define LZF_GROWTH_MAX 88

/* Appends exactly `len` bytes, or returns ERR_MALFORMED. `out` grows with the actual data, not with `len`. */
int lzf_expand(struct slice in, size_t len, struct buf *out);

#endif
