/* HyperLogLog: estimates the number of distinct elements within 0.81 %, in at most 12 KiB. Clients can read
 * and write the value as a string, so its bytes match those of Redis after the same commands.
 *
 *    0  "HYLL"
 *    4  encoding: 0 dense, 1 sparse; then three unused bytes
 *    8  the cached count, little endian; invalid while its highest bit is set
 *   16  16384 registers
 *
 * The dense encoding has 6 bits per register, starting at the lowest bit of the first byte. The sparse
 * encoding has runs of equal registers:
 *
 *   00nnnnnn           n + 1 of value 0
 *   01nnnnnn nnnnnnnn  n + 1 of value 0, the high bits first
 *   1vvvvvnn           n + 1 of value v + 1
 *
 * Pure functions; any thread. */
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
    HLL_SPARSE_LIMIT = HLL_HEAD + HLL_REGISTERS * 2, /* a longer value would have too many registers */
};

/* A mutable copy. */
struct hll {
    size_t len;
    size_t near; /* sparse: the run where searches start, and its first register */
    uint32_t near_first;
    uint8_t bytes[HLL_SPARSE_LIMIT];
};

/* Checks header and size only. The functions below detect corrupt registers. */
bool hll_header_ok(struct slice s);
bool hll_is_dense(struct slice s);

void hll_init(struct hll *h);                 /* no element was added */
bool hll_load(struct hll *h, struct slice s); /* false: corrupted */
static inline struct slice hll_slice(const struct hll *h)
{
    return slice_of(h->bytes, h->len);
}

/* The register that an element hashes to, and the value it raises it to. */
struct hll_update {
    uint32_t index;
    uint8_t value;
};
struct hll_update hll_update_of(struct slice element);

/* -1: corrupted. */
int hll_register(struct slice s, uint32_t index);
/* Returns 1 if the register was raised, 0 if not, -1 if h is corrupt. Converts to dense if the sparse
 * encoding would exceed `sparse_max` bytes. */
int hll_raise(struct hll *h, struct hll_update mark, size_t sparse_max);
bool hll_make_dense(struct hll *h); /* false: corrupted */
void hll_set_dense(struct hll *h, const uint8_t registers[HLL_REGISTERS]);

/* Gets the cached count. Returns false if it is stale. */
bool hll_cached_count(struct slice s, uint64_t *ret);
void hll_drop_count(struct hll *h);
bool hll_count(struct slice s, uint64_t *ret); /* from the registers; false: corrupted */

/* Sets each array entry to the maximum of itself and the register in s. Returns false if s is corrupt. */
bool hll_merge(struct slice s, uint8_t registers[HLL_REGISTERS]);
uint64_t hll_count_registers(const uint8_t registers[HLL_REGISTERS]);

struct buf;
/* Formats the sparse runs as "Z:9 v:2,1 z:7", where Z is the two-byte form. Returns false if s is dense. */
bool hll_runs(struct slice s, struct buf *out);

#endif
