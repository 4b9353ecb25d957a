#include "partition/pending_writes.h"

#include "partition/private.h"

enum { ALL_KEYS }; /* an entry that no hash selects */

static int64_t *entry_of(const struct partition *p, struct slice key)
{
    return &p->ps->pending_write_ends[1 + kv_key_hash(key) % (ARRAY_LEN(p->ps->pending_write_ends) - 1)];
}

static void note_effect(struct partition *p, const struct effect *e, int64_t end)
{
    struct reader target = reader_of(e->value);
    bool affects_all = e->kind == EFFECT_KV_FLUSH || e->kind == EFFECT_KV_SWAP;

    ASTOREX(affects_all ? &p->ps->pending_write_ends[ALL_KEYS] : entry_of(p, e->name), end);
    if (e->kind == EFFECT_KV_RENAME) {
        (void)reader_uvarint(&target);
        ASTOREX(entry_of(p, reader_slice(&target, reader_left(&target))), end);
    }
}

static void note_batch(struct partition *p, const struct batch_header *h, const uint8_t *batch)
{
    struct record_iter it;
    struct record rec;
    struct effect e;

    record_iter_init(&it, h, slice_of(batch + BATCH_HEADER_SIZE, h->length - BATCH_HEADER_SIZE));
    while (record_iter_next(&it, &rec) == 1 && effect_read(&rec, &e) == 0)
        note_effect(p, &e, h->base_offset + h->last_offset_delta + 1);
}

void partition_note_pending_writes(struct partition *p, struct slice batches)
{
    struct batch_header h;

    if (p->index != PRIMARY_PARTITION)
        return;
    for (size_t at = 0; at < batches.len; at += h.length) {
        if (batch_header_read(batches.data + at, batches.len - at, &h) != 0 || h.length > batches.len - at)
            return;
        if ((h.attributes & BATCH_ATTR_CODEC) == 0)
            note_batch(p, &h, batches.data + at);
    }
}

void partition_note_all_keys_pending(struct partition *p)
{
    if (p->index == PRIMARY_PARTITION)
        ASTOREX(&p->ps->pending_write_ends[ALL_KEYS], log_end(p->main));
}

/* An entry beyond the end of the log is from before a truncation. */
static int64_t if_pending(const struct partition *p, int64_t end)
{
    return end > ALOAD(&p->applied) && end <= log_end(p->main) ? end : 0;
}

int64_t partition_pending_write_end(const struct partition *p, struct slice key)
{
    int64_t own = if_pending(p, ALOADX(entry_of(p, key))),
            all = if_pending(p, ALOADX(&p->ps->pending_write_ends[ALL_KEYS]));

    return MAX_OF(own, all);
}
