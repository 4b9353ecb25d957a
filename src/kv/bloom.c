#include "kv/bloom.h"

#include "base/mem.h"
#include "kv/state.h"

enum {
    DATA_PER_EFFECT = 64 << 10,
    KEY_SHARE = 64,        /* the key, repeated in each effect, is at most this fraction of the data */
    EFFECT_OVERHEAD = 128, /* without key and data */
};
#define COUNT_MAX (UINT64_C(1) << 48) /* of a layer's capacity and items, so that sums do not overflow */

uint64_t bloom_items(const struct kv_bloom *b)
{
    uint64_t items = 0;

    for (uint32_t i = 0; i < b->count; i++)
        items += b->layers[i].items;
    return items;
}

static bool has_valid_options(const struct kv_bloom *b)
{
    return (b->options & ~(uint64_t)(BLOOM_EXACT_SIZE | BLOOM_NONSCALING)) == BLOOM_HASH_64 &&
           b->expansion <= UINT32_MAX && (b->expansion != 0 || (b->options & BLOOM_NONSCALING));
}

static bool is_valid_layer(const struct bloom_layer *l)
{
    return l->capacity != 0 && l->capacity <= COUNT_MAX && l->items <= COUNT_MAX && l->hashes != 0 &&
           l->hashes <= BLOOM_HASHES_MAX && l->bytes != 0 && l->bits_log < 64 &&
           bloom_layer_bits(l) <= 8 * l->bytes && l->error_rate > 0 && l->error_rate < 1;
}

int bloom_append_layer(struct kv_bloom *b, const struct bloom_layer *l)
{
    if (!has_valid_options(b) || !is_valid_layer(l))
        return ERR_MALFORMED;
    if (b->count == BLOOM_LAYERS_MAX || l->bytes > BLOOM_BYTES_MAX - b->bytes)
        return ERR_TOO_LARGE;
    b->layers = mem_realloc(b->layers, (b->count + 1) * sizeof(*l));
    b->layers[b->count] = *l;
    b->layers[b->count++].data = NULL;
    b->bytes += l->bytes;
    return 0;
}

void bloom_fini(struct kv_bloom *b)
{
    for (uint32_t i = 0; i < b->count; i++)
        mem_free(b->layers[i].data);
    mem_free(b->layers);
}

void kv_bloom_free(void *filter)
{
    bloom_fini(filter);
    mem_free(filter);
}

/* ---- encoding ---- */

union double_bits {
    double real;
    uint64_t bits;
};

static void put_layer(struct buf *out, const struct kv_bloom *b, uint32_t index, const struct bloom_layer *l)
{
    const uint64_t fields[] = {index,    b->options, b->expansion, l->capacity,
                               l->items, l->hashes,  l->bytes,     l->bits_log};

    for (size_t i = 0; i < ARRAY_LEN(fields); i++)
        buf_put_uvarint(out, fields[i]);
    buf_put_be64(out, (union double_bits){l->error_rate}.bits);
    buf_put_be64(out, (union double_bits){l->bits_per_item}.bits);
}

void bloom_read_layer(struct reader *r, struct kv_bloom *ret_filter, struct bloom_layer *ret)
{
    uint64_t *fields[] = {&ret_filter->options, &ret_filter->expansion, &ret->capacity,
                          &ret->items,          &ret->hashes,           &ret->bytes,
                          &ret->bits_log};

    for (size_t i = 0; i < ARRAY_LEN(fields); i++)
        *fields[i] = reader_uvarint(r);
    ret->error_rate = (union double_bits){.bits = reader_be64(r)}.real;
    ret->bits_per_item = (union double_bits){.bits = reader_be64(r)}.real;
    ret->data = NULL;
}

static void put_range(struct buf *out, uint32_t layer, uint64_t offset, struct slice data)
{
    buf_put_uvarint(out, layer);
    buf_put_uvarint(out, offset);
    buf_put_slice(out, data);
}

bool bloom_next_effect(const struct kv_bloom *b, struct bloom_cursor *c, size_t data_max, struct buf *out,
                       enum effect_kind *ret)
{
    const struct bloom_layer *l;

    buf_clear(out);
    if (c->layer >= b->count)
        return false;
    l = &b->layers[c->layer];
    *ret = c->described ? EFFECT_KV_BLOOM_RANGE : EFFECT_KV_BLOOM_LAYER;
    if (!c->described) {
        put_layer(out, b, c->layer, l);
        c->described = true;
    } else if (c->offset < l->bytes) {
        struct slice range = slice_of(l->data + c->offset, MIN_OF(l->bytes - c->offset, (uint64_t)data_max));

        if (range.data[0] != 0 || memcmp(range.data, range.data + 1, range.len - 1) != 0)
            put_range(out, c->layer, c->offset, range);
        c->offset += range.len;
    }
    if (l->data == NULL || c->offset >= l->bytes)
        *c = (struct bloom_cursor){.layer = c->layer + 1};
    return true;
}

/* ---- replay: an effect that does not fit belongs to another filter of the same name, and is ignored ---- */

static int apply_layer(struct kv_ref *r, uint64_t index, struct reader *rd)
{
    struct kv_bloom created = {0}, *b = r->e != NULL ? entry_object(r->e) : &created;
    uint64_t memory_before = r->e != NULL ? bloom_memory(b) : 0;
    struct bloom_layer l;
    int err;

    bloom_read_layer(rd, &created, &l);
    if (rd->bad)
        return ERR_CORRUPT;
    err = index == b->count ? bloom_append_layer(b, &l) : ERR_MISMATCH;
    if (err != 0)
        return err == ERR_MALFORMED ? ERR_CORRUPT : 0;
    b->layers[index].data = mem_zalloc(l.bytes);
    *r->kv->bytes += bloom_memory(b) - memory_before;
    if (r->e == NULL) {
        struct kv_entry *e = entry_new(KV_BLOOM, ENC_BLOOM, r->key, 0, 0);

        entry_object_set(e, memcpy(mem_alloc(sizeof(created)), &created, sizeof(created)));
        kv_ref_insert(r, e);
    }
    return 0;
}

static void apply_range(struct bloom_layer *l, struct reader *rd)
{
    uint64_t offset = reader_uvarint(rd);

    if (offset <= l->bytes && reader_left(rd) <= l->bytes - offset)
        memcpy(l->data + offset, rd->p, reader_left(rd));
}

static void apply_bits(struct bloom_layer *l, struct reader *rd)
{
    uint64_t items = reader_uvarint(rd);

    l->items = MIN_OF(items, COUNT_MAX);
    while (reader_left(rd) != 0) {
        uint64_t bit = reader_uvarint(rd);

        if (bit / 8 < l->bytes)
            l->data[bit / 8] |= (uint8_t)(1U << bit % 8);
    }
}

int kv_bloom_apply(struct kv_ref *r, enum effect_kind kind, struct slice value)
{
    struct kv_bloom *b = r->e != NULL ? entry_object(r->e) : NULL;
    struct reader rd = reader_of(value);
    uint64_t index = reader_uvarint(&rd);

    if (kind == EFFECT_KV_BLOOM_LAYER)
        return apply_layer(r, index, &rd);
    r->kv->superseded += kind == EFFECT_KV_BLOOM_RANGE;
    if (b != NULL && index < b->count)
        (kind == EFFECT_KV_BLOOM_RANGE ? apply_range : apply_bits)(&b->layers[index], &rd);
    return rd.bad ? ERR_CORRUPT : 0;
}

/* ---- commands ---- */

/* Applies and logs the effect in kv->value. */
static void commit(struct kv_ctx *c, struct kv_ref *r, enum effect_kind kind)
{
    CHECK(kv_bloom_apply(r, kind, buf_slice(&c->kv->value)) == 0);
    effect_add(c->fx, kind, c->db, r->key, buf_slice(&c->kv->value));
    kv_value_done(c->kv);
    kv_ref_touch(r);
}

int kv_bloom_get(struct kv_ctx *c, struct slice key, const struct kv_bloom **ret)
{
    struct kv_ref r;

    *ret = kv_ref_read(c, key, &r) && entry_type(r.e) == KV_BLOOM ? entry_object(r.e) : NULL;
    return *ret != NULL ? 0 : r.e == NULL ? ERR_NOT_FOUND : ERR_WRONG_TYPE;
}

static size_t data_per_effect(struct slice key)
{
    return MAX_OF((size_t)DATA_PER_EFFECT, KEY_SHARE * key.len);
}

uint64_t kv_bloom_log_bytes(const struct kv_bloom *b, struct slice key)
{
    uint64_t data = b->layers[0].data == NULL ? 0 : b->bytes;

    return data + (2 * (b->count + 1) + data / data_per_effect(key)) * (key.len + EFFECT_OVERHEAD);
}

void kv_bloom_create(struct kv_ctx *c, struct slice key, const struct kv_bloom *b)
{
    struct bloom_cursor cursor = {0};
    enum effect_kind kind;
    struct kv_ref r;

    CHECK(!kv_ref_write(c, key, &r));
    while (bloom_next_effect(b, &cursor, data_per_effect(key), &c->kv->value, &kind))
        if (c->kv->value.len != 0)
            commit(c, &r, kind);
}

void kv_bloom_grow(struct kv_ctx *c, struct kv_ref *r, const struct bloom_layer *l)
{
    const struct kv_bloom *b = entry_object(r->e);

    put_layer(kv_value_begin(c->kv), b, b->count, l);
    commit(c, r, EFFECT_KV_BLOOM_LAYER);
}

void kv_bloom_write(struct kv_ctx *c, struct slice key, uint32_t layer, uint64_t offset, struct slice data)
{
    struct kv_ref r;

    CHECK(kv_ref_write(c, key, &r) && entry_type(r.e) == KV_BLOOM);
    put_range(kv_value_begin(c->kv), layer, offset, data);
    commit(c, &r, EFFECT_KV_BLOOM_RANGE);
}
