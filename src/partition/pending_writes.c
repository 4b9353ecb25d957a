#include "partition/pending_writes.h"

#include "base/mem.h"
#include "partition/private.h"

enum { ALL_KEYS };             /* an entry that no hash selects */
enum { SHARD_ENTRIES = 1024 }; /* of a partition other than PRIMARY_PARTITION */

/* ---- the entries ---- */

static int64_t *entries_of(const struct partition *p)
{
    return p->index == PRIMARY_PARTITION ? p->ps->pending_write_ends : p->appends.entries;
}

static int64_t *entry_of(const struct partition *p, uint64_t key_hash)
{
    uint64_t count = p->index == PRIMARY_PARTITION ? ARRAY_LEN(p->ps->pending_write_ends) : SHARD_ENTRIES;

    return &entries_of(p)[1 + ((uint32_t)key_hash * (count - 1) >> 32)];
}

static void note_key(struct partition *p, struct slice key, int64_t end)
{
    ASTOREX(entry_of(p, kv_key_hash(key)), end);
}

static void note_effect(struct partition *p, const struct effect *e, int64_t end)
{
    struct reader value = reader_of(e->value);

    if (e->kind < EFFECT_KV_DEL || e->db == KV_DB_INTERNAL)
        return;
    if (e->kind == EFFECT_KV_FLUSH || e->kind == EFFECT_KV_SWAP) {
        ASTOREX(&entries_of(p)[ALL_KEYS], end);
    } else if (e->kind == EFFECT_KV_DEL_MANY) {
        while (reader_left(&value) != 0 && !value.bad)
            note_key(p, reader_lslice(&value), end);
    } else {
        note_key(p, e->name, end);
    }
    if (e->kind == EFFECT_KV_RENAME) {
        (void)reader_uvarint(&value);
        note_key(p, reader_slice(&value, reader_left(&value)), end);
    }
}

static void note_batch(struct partition *p, const struct batch_header *h, struct slice batch, int64_t end)
{
    struct record_iter it;
    struct record rec;
    struct effect e;

    record_iter_init(&it, h, slice_of(batch.data + BATCH_HEADER_SIZE, batch.len - BATCH_HEADER_SIZE));
    while (record_iter_next(&it, &rec) == 1 && effect_read(&rec, &e) == 0)
        note_effect(p, &e, end);
}

/* An entry beyond the end of the log is from before a truncation. */
static int64_t last_write_end(const struct partition *p, uint64_t key_hash, int64_t log_end)
{
    int64_t own = ALOADX(entry_of(p, key_hash)), all = ALOADX(&entries_of(p)[ALL_KEYS]);

    return MAX_OF(own <= log_end ? own : 0, all <= log_end ? all : 0);
}

/* ---- a leader ---- */

void partitions_track_appends(struct partitions *ps, bool on)
{
    if (ALOADX(&ps->tracks_appends) != on)
        ASTOREX(&ps->tracks_appends, on);
}

/* False for the tail that a new leader inherits, and after an append that was not tracked. */
static bool is_tracked_up_to(const struct partition *p, int64_t end)
{
    const struct tracked_appends *t = &p->appends;

    return t->end == end && t->epoch == ALOADX(&p->epoch) && t->cuts == ALOADX(&p->cuts) &&
           entries_of(p) != NULL;
}

void partition_note_append(struct partition *p, const struct batch_builder *b, int64_t start)
{
    const struct batch_header h = {.record_count = b->count, .last_offset_delta = b->count - 1};
    struct tracked_appends *t = &p->appends;

    if (!is_tracked_up_to(p, start)) {
        if (entries_of(p) == NULL)
            t->entries = mem_calloc(SHARD_ENTRIES, sizeof(t->entries[0]));
        ASTOREX(&entries_of(p)[ALL_KEYS], start);
        t->epoch = ALOADX(&p->epoch);
        t->cuts = ALOADX(&p->cuts);
    }
    t->end = log_end(p->main);
    note_batch(p, &h, buf_slice(&b->bytes), t->end);
}

int64_t partition_last_write_end(const struct partition *p, uint64_t key_hash)
{
    int64_t end = log_end(p->main);

    return is_tracked_up_to(p, end) ? last_write_end(p, key_hash, end) : end;
}

/* ---- a follower ---- */

void partition_note_pending_writes(struct partition *p, struct slice batches)
{
    struct batch_header h;

    if (p->index != PRIMARY_PARTITION)
        return;
    for (size_t at = 0; at < batches.len; at += h.length) {
        if (batch_header_read(batches.data + at, batches.len - at, &h) != 0 || h.length > batches.len - at)
            return;
        if ((h.attributes & BATCH_ATTR_CODEC) == 0)
            note_batch(p, &h, slice_of(batches.data + at, h.length), h.base_offset + h.last_offset_delta + 1);
    }
}

void partition_note_all_keys_pending(struct partition *p)
{
    if (p->index == PRIMARY_PARTITION)
        ASTOREX(&entries_of(p)[ALL_KEYS], log_end(p->main));
}

int64_t partition_pending_write_end(const struct partition *p, struct slice key)
{
    int64_t end;

    CHECK(p->index == PRIMARY_PARTITION);
    end = last_write_end(p, kv_key_hash(key), log_end(p->main));
    return end > ALOAD(&p->applied) ? end : 0;
}
