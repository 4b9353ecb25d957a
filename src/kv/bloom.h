/* Keys that hold a scalable Bloom filter: a series of layers (Redis: sub-filters), of which the last takes new
 * items. Sizes, hashes and bit order are those of Redis, so that filters can move between the two.
 *
 * bloom.c has storage and effects, bloom_add.c sizing and hashing. Effects name bits instead of items, so they
 * are idempotent, and replay depends on neither hashing nor floating-point arithmetic. */
#ifndef GM_KV_BLOOM_H
#define GM_KV_BLOOM_H

#include "kv/kv.h"

enum {
    BLOOM_BYTES_MAX = 500 << 20, /* of all layers; a DUMP payload must fit one argument */
    BLOOM_LAYERS_MAX = 1024,
    BLOOM_HASHES_MAX = 1100, /* enough for the smallest positive error rate */
};
/* The option bits in Redis' formats. */
enum { BLOOM_EXACT_SIZE = 1, BLOOM_HASH_64 = 4, BLOOM_NONSCALING = 8 };

struct bloom_layer {
    uint64_t capacity, items, hashes, bytes;
    uint64_t bits_log; /* not 0: only 2^bits_log bits are used, as in filters from old Redis versions */
    double error_rate, bits_per_item;
    uint8_t *data; /* owned; NULL in a description of a layer without set bits */
};

struct kv_bloom {
    uint64_t options, expansion;
    uint64_t bytes; /* of all layers */
    uint32_t count;
    struct bloom_layer *layers; /* owned */
};

static inline uint64_t bloom_layer_bits(const struct bloom_layer *l)
{
    return l->bits_log != 0 ? UINT64_C(1) << l->bits_log : 8 * l->bytes;
}
static inline uint64_t bloom_memory(const struct kv_bloom *b)
{
    return sizeof(*b) + b->count * sizeof(b->layers[0]) + b->bytes;
}
uint64_t bloom_items(const struct kv_bloom *b);
/* Validates a layer and appends it without data. ERR_MALFORMED, ERR_TOO_LARGE. */
int bloom_append_layer(struct kv_bloom *b, const struct bloom_layer *l);
void bloom_fini(struct kv_bloom *b);
/* Appends the first layer to a filter with options and expansion. ERR_TOO_LARGE. */
int bloom_plan_first_layer(struct kv_bloom *b, uint64_t capacity, double error_rate);
bool bloom_contains(const struct kv_bloom *b, struct slice item);

/* ERR_NOT_FOUND, ERR_WRONG_TYPE; *ret is NULL then. */
int kv_bloom_get(struct kv_ctx *c, struct slice key, const struct kv_bloom **ret);
/* Stores a copy at a missing key. The caller has checked memory, and room in the log for kv_bloom_log_bytes. */
void kv_bloom_create(struct kv_ctx *c, struct slice key, const struct kv_bloom *b);
uint64_t kv_bloom_log_bytes(const struct kv_bloom *b, struct slice key);
/* Overwrites a range that lies within a layer of the key's filter. */
void kv_bloom_write(struct kv_ctx *c, struct slice key, uint32_t layer, uint64_t offset, struct slice data);

struct bloom_insertion {
    const struct slice *items;
    size_t count;
    size_t room;                                 /* in the log */
    bool (*may_grow)(uint64_t bytes, void *arg); /* before a layer is allocated */
    void (*result)(bool added, void *arg);       /* for each item */
    void *arg;
};
/* Adds items to the key's filter, and stops at the first that fails. ERR_RANGE: a nonscaling filter is full.
 * ERR_LIMIT: the filter has its largest size. ERR_TOO_LARGE: no room in the log. ERR_NOMEM. */
int kv_bloom_add(struct kv_ctx *c, struct slice key, const struct bloom_insertion *in);

/* ---- effects ---- */

struct bloom_cursor {
    uint32_t layer;
    bool described;
    uint64_t offset;
};
/* Sets `out` to the next effect that rebuilds the filter, which may change between calls. `out` is empty for a
 * range without set bits. Returns false at the end. */
bool bloom_next_effect(const struct kv_bloom *b, struct bloom_cursor *c, size_t data_max, struct buf *out,
                       enum effect_kind *ret);
/* Reads a KV_BLOOM_LAYER after its index. Sets only the options and expansion of *ret_filter. */
void bloom_read_layer(struct reader *r, struct kv_bloom *ret_filter, struct bloom_layer *ret);

/* ---- within src/kv ---- */
struct kv_ref;
void kv_bloom_free(void *filter);
void kv_bloom_grow(struct kv_ctx *c, struct kv_ref *r, const struct bloom_layer *l);
int kv_bloom_apply(struct kv_ref *r, enum effect_kind kind,
                   struct slice value); /* r->e is a filter or NULL */

#endif
