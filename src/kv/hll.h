/* HyperLogLogs: how many different elements were added, within 0.81 %, in at most 12 KiB. They are strings
 * that clients may read and write, so their bytes are those that Redis has after the same commands.
 *
 *    0  "HYLL"
 *    4  encoding: 0 dense, 1 sparse; then three unused bytes
 *    8  the count, little endian; not valid while its highest bit is set
 *   16  16384 registers
 *
 * Dense, each has 6 bits, beginning at the lowest of the first byte. Sparse, they are runs of equal ones:
 *
 *   00nnnnnn           n + 1 of value 0
 *   01nnnnnn nnnnnnnn  n + 1 of value 0, the high bits first
 *   1vvvvvnn           n + 1 of value v + 1
 *
 * Pure, any thread. */
#ifndef GM_KV_HLL_H
#define GM_KV_HLL_H

#include <stdbool.h>
#include <stdint.h>

#include "base/slice.h"

enum {
    HLL_REGISTERS = 16384,
    HLL_AT_COUNT = 8,
    HLL_HEAD = 16,
    HLL_DENSE_SIZE = HLL_HEAD + HLL_REGISTERS * 6 / 8,
    HLL_SPARSE_MOST = HLL_HEAD + HLL_REGISTERS * 2, /* a longer one holds more registers than there are */
};

/* One that is being changed. */
struct hll {
    size_t len;
    size_t near; /* sparse: a run to look from, and its first register */
    uint32_t near_first;
    uint8_t bytes[HLL_SPARSE_MOST];
};

/* Has the shape of one; its registers may still be corrupted, which the functions below find out. */
bool hll_is_one(struct slice s);
bool hll_is_dense(struct slice s);

void hll_init(struct hll *h);                 /* no element was added */
bool hll_load(struct hll *h, struct slice s); /* false: corrupted */
static inline struct slice hll_slice(const struct hll *h)
{
    return slice_of(h->bytes, h->len);
}

/* What an element does: it raises a register to a value. */
struct hll_mark {
    uint32_t index;
    uint8_t value;
};
struct hll_mark hll_mark_of(struct slice element);

/* -1: corrupted. */
int hll_register(struct slice s, uint32_t index);
/* 1: it was lower; 0: it was not; -1: corrupted. A sparse one that would grow beyond `sparse_max` bytes
 * becomes dense. */
int hll_raise(struct hll *h, struct hll_mark mark, size_t sparse_max);
bool hll_make_dense(struct hll *h); /* false: corrupted */
void hll_set_dense(struct hll *h, const uint8_t registers[HLL_REGISTERS]);

/* The count that was kept; false: the registers have changed since. */
bool hll_kept_count(struct slice s, uint64_t *ret);
void hll_drop_count(struct hll *h);
bool hll_count(struct slice s, uint64_t *ret); /* from the registers; false: corrupted */

/* Each register in the array becomes the greater of both; false: corrupted. */
bool hll_merge(struct slice s, uint8_t registers[HLL_REGISTERS]);
uint64_t hll_count_registers(const uint8_t registers[HLL_REGISTERS]);

/* The runs of a sparse one as text: "Z:9 v:2,1 z:7", capital for the long form. False: it is dense. */
struct buf;
bool hll_runs(struct slice s, struct buf *out);

#endif
