/* References from queue records to shared bodies (shared_body.h). Pure functions.
 *
 * A reference is the name in the record's effect key (effect.h), and its batch has BATCH_ATTR_BODY_REFS:
 *
 *   be64 id | be32 size | be32 CRC32C */
#ifndef GM_LOG_BODY_REF_H
#define GM_LOG_BODY_REF_H

#include "log/batch.h"

enum { BODY_REF_SIZE = 16 };
#define BATCH_ATTR_BODY_REFS (1 << 13) /* has this meaning only in a queue's log */

struct body_ref {
    uint64_t id;   /* at most INT64_MAX; unique among all nodes and clusters */
    uint32_t size; /* 0: no reference */
    uint32_t crc;
};

static inline bool body_ref_equals(struct body_ref a, struct body_ref b)
{
    return a.id == b.id && a.size == b.size && a.crc == b.crc;
}

/* What a reference adds to the size of its log and batch. Rolling, checkpoints and compaction go by size, and
 * must free the bodies in time. The full size would make them as frequent as with a copy in every queue. */
static inline uint64_t body_ref_weight(struct body_ref ref)
{
    return ((uint64_t)ref.size + 7) / 8;
}

struct slice body_ref_encode(struct body_ref ref, uint8_t out[BODY_REF_SIZE]);
struct body_ref body_ref_decode(struct slice bytes); /* no reference unless `bytes` is a valid one */
struct body_ref record_body_ref(const struct record *r);

/* Iterates over the references in the whole batches of a queue's log. It stops at a malformed batch. */
struct body_ref_iter {
    struct slice rest;
    const uint8_t *batch; /* that has the reference returned last */
    struct batch_header header;
    struct record_iter records;
};
void body_ref_iter_init(struct body_ref_iter *it, struct slice batches);
bool body_ref_iter_next(struct body_ref_iter *it, struct body_ref *ret);

uint64_t batches_body_weight(struct slice batches);

#endif
