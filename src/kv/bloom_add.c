/* Sizes the layers of a Bloom filter, and adds and tests items. See Almeida et al., "Scalable Bloom Filters":
 * each layer has half the error rate of the previous one, so their sum stays below the requested rate. */
#include <math.h>

#include "kv/bloom.h"
#include "kv/murmur_hash.h"
#include "kv/state.h"

/* Rounded as in Redis, which checks the number of hashes when it loads a filter. */
#define LN_2 0.693147180559945
#define LN_2_SQUARED 0.480453013918201

/* False: the filter cannot have this layer. */
static bool size_layer(const struct kv_bloom *b, double capacity, double error_rate, struct bloom_layer *ret)
{
    double bits_per_item = -log(error_rate) / LN_2_SQUARED, bits = capacity * bits_per_item;

    if (b->count == BLOOM_LAYERS_MAX || bits > 8.0 * BLOOM_BYTES_MAX)
        return false;
    *ret = (struct bloom_layer){.capacity = (uint64_t)capacity,
                                .hashes = (uint64_t)ceil(LN_2 * bits_per_item),
                                .bytes = (MAX_OF((uint64_t)bits, (uint64_t)1) + 63) / 64 * 8,
                                .error_rate = error_rate,
                                .bits_per_item = bits_per_item};
    return b->bytes + ret->bytes <= BLOOM_BYTES_MAX;
}

int bloom_plan_first_layer(struct kv_bloom *b, uint64_t capacity, double error_rate)
{
    struct bloom_layer l;

    if (!size_layer(b, (double)capacity, b->options & BLOOM_NONSCALING ? error_rate : error_rate / 2, &l))
        return ERR_TOO_LARGE;
    return bloom_append_layer(b, &l);
}

/* Double hashing: bit i of an item is first + i * stride. */
struct probe {
    uint64_t first, stride;
};

static struct probe probe_of(struct slice item)
{
    uint64_t first = murmur_hash_64a(item, 0xc6a4a7935bd1e995);

    return (struct probe){first, murmur_hash_64a(item, first)};
}

static uint64_t bit_of(const struct bloom_layer *l, struct probe p, uint64_t i)
{
    return (p.first + i * p.stride) % bloom_layer_bits(l);
}

static bool is_set(const struct bloom_layer *l, uint64_t bit)
{
    return l->data[bit / 8] >> bit % 8 & 1;
}

static bool contains(const struct kv_bloom *b, struct probe p)
{
    for (uint32_t k = b->count; k-- > 0;) {
        const struct bloom_layer *l = &b->layers[k];
        uint64_t i = 0;

        while (i < l->hashes && is_set(l, bit_of(l, p, i)))
            i++;
        if (i == l->hashes)
            return true;
    }
    return false;
}

bool bloom_contains(const struct kv_bloom *b, struct slice item)
{
    return contains(b, probe_of(item));
}

/* ---- adding ---- */

struct adder {
    struct kv_ctx *c;
    const struct bloom_insertion *in;
    struct kv_ref ref;
    struct kv_bloom *filter;
    struct buf bits;    /* set in the last layer, and not yet logged */
    size_t batch_start; /* the batch's length before the command */
};

static struct bloom_layer *last_layer(const struct adder *a)
{
    return &a->filter->layers[a->filter->count - 1];
}

static void log_bits(struct adder *a)
{
    uint8_t layer[VARINT_MAX], items[VARINT_MAX];
    struct slice parts[] = {slice_of(layer, uvarint_put(layer, a->filter->count - 1)),
                            slice_of(items, uvarint_put(items, last_layer(a)->items)), buf_slice(&a->bits)};

    if (a->bits.len == 0)
        return;
    effect_add_parts(a->c->fx, EFFECT_KV_BLOOM_BITS, a->c->db, a->ref.key, parts, ARRAY_LEN(parts));
    kv_ref_touch(&a->ref);
    buf_clear(&a->bits);
}

static int grow(struct adder *a)
{
    const struct bloom_layer *full = last_layer(a);
    struct bloom_layer next;

    if (a->filter->options & BLOOM_NONSCALING)
        return ERR_RANGE;
    if (!size_layer(a->filter, (double)full->capacity * (double)a->filter->expansion, full->error_rate / 2,
                    &next))
        return ERR_LIMIT;
    if (!a->in->may_grow(next.bytes, a->in->arg))
        return ERR_NOMEM;
    log_bits(a);
    kv_bloom_grow(a->c, &a->ref, &next);
    return 0;
}

/* An item can cause three effects: the pending bits, a layer and its own bits. */
static bool has_room(const struct adder *a)
{
    size_t used = a->c->fx->batch->bytes.len - a->batch_start + a->bits.len;

    return used + 3 * a->ref.key.len + BLOOM_HASHES_MAX * VARINT_MAX <=
           MIN_OF(a->in->room, (size_t)KV_SIZE_MAX);
}

static int add_item(struct adder *a, struct probe p)
{
    struct bloom_layer *l = last_layer(a);
    int err = !has_room(a) ? ERR_TOO_LARGE : l->items >= l->capacity ? grow(a) : 0;

    if (err != 0)
        return err;
    l = last_layer(a);
    for (uint64_t i = 0; i < l->hashes; i++) {
        uint64_t bit = bit_of(l, p, i);

        if (!is_set(l, bit))
            buf_put_uvarint(&a->bits, bit);
        l->data[bit / 8] |= (uint8_t)(1U << bit % 8);
    }
    l->items++;
    return 0;
}

int kv_bloom_add(struct kv_ctx *c, struct slice key, const struct bloom_insertion *in)
{
    struct adder a = {.c = c, .in = in, .batch_start = c->fx->batch->bytes.len};
    int err = 0;

    CHECK(kv_ref_write(c, key, &a.ref) && entry_type(a.ref.e) == KV_BLOOM);
    a.filter = entry_object(a.ref.e);
    for (size_t i = 0; i < in->count && err == 0; i++) {
        struct probe p = probe_of(in->items[i]);
        bool is_new = !contains(a.filter, p);

        err = is_new ? add_item(&a, p) : 0;
        if (err == 0)
            in->result(is_new, in->arg);
    }
    log_bits(&a);
    buf_fini(&a.bits);
    return err;
}
