#include "log/body_ref.h"

enum { KEY_PREFIX = 2 }; /* the kind, and database 0 */

struct slice body_ref_encode(struct body_ref ref, uint8_t out[BODY_REF_SIZE])
{
    be64_put(out, ref.id);
    be32_put(out + 8, ref.size);
    be32_put(out + 12, ref.crc);
    return slice_of(out, BODY_REF_SIZE);
}

struct body_ref body_ref_decode(struct slice bytes)
{
    if (bytes.len != BODY_REF_SIZE || be64_get(bytes.data) > INT64_MAX ||
        be32_get(bytes.data + 8) > INT32_MAX)
        return (struct body_ref){0};
    return (struct body_ref){be64_get(bytes.data), be32_get(bytes.data + 8), be32_get(bytes.data + 12)};
}

struct body_ref record_body_ref(const struct record *r)
{
    if (r->key.len <= KEY_PREFIX)
        return (struct body_ref){0};
    return body_ref_decode(slice_of(r->key.data + KEY_PREFIX, r->key.len - KEY_PREFIX));
}

void body_ref_iter_init(struct body_ref_iter *it, struct slice batches)
{
    *it = (struct body_ref_iter){.rest = batches};
}

static bool next_batch_with_refs(struct body_ref_iter *it)
{
    struct batch_header *h = &it->header;

    do {
        if (batch_header_read(it->rest.data, it->rest.len, h) != 0 || h->length > it->rest.len)
            return false;
        it->batch = it->rest.data;
        it->rest = slice_of(it->batch + h->length, it->rest.len - h->length);
    } while (!(h->attributes & BATCH_ATTR_BODY_REFS));
    record_iter_init(&it->records, h, slice_of(it->batch + BATCH_HEADER_SIZE, h->length - BATCH_HEADER_SIZE));
    return true;
}

bool body_ref_iter_next(struct body_ref_iter *it, struct body_ref *ret)
{
    struct record r;

    do {
        while (it->records.left > 0 && record_iter_next(&it->records, &r) == 1) {
            *ret = record_body_ref(&r);
            if (ret->size != 0)
                return true;
        }
    } while (next_batch_with_refs(it));
    return false;
}

uint64_t batches_body_weight(struct slice batches)
{
    struct body_ref_iter it;
    struct body_ref ref;
    uint64_t weight = 0;

    for (body_ref_iter_init(&it, batches); body_ref_iter_next(&it, &ref);)
        weight += body_ref_weight(ref);
    return weight;
}
