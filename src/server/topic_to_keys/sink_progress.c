/* Stores a partition's sink state as hashes in its internal database:
 *
 *   "sinks"                 be64 topic id -> lslice topic | uvarints: struct sink_counts
 *   "sink:" be64 topic id   'm' be32 topic partition -> varints epoch, offset: the mark
 *                           'M' be32 topic partition -> the same for primary mode
 *                           's' be32 topic partition | be32 shard -> in partition 0: a copy of a shard's 'm'
 *                           'p' be32 topic partition -> varints epoch, offset | uvarint lost: progress
 *
 * The state lives as long as the topic, so a re-enabled sink applies no record twice. */
#include "server/topic_to_keys/sink_private.h"

#define INDEX SLICE_LIT("sinks")

struct names {
    uint8_t bytes[22];
    struct slice key, id, field;
};

static void name(struct names *n, uint64_t topic_id, char kind, uint32_t index)
{
    memcpy(n->bytes, "sink:", 5);
    be64_put(n->bytes + 5, topic_id);
    n->bytes[13] = (uint8_t)kind;
    be32_put(n->bytes + 14, index);
    n->key = slice_of(n->bytes, 13);
    n->id = slice_of(n->bytes + 5, 8);
    n->field = slice_of(n->bytes + 13, 5);
}

static struct reader load(struct kv_ctx *c, struct slice key, struct slice field)
{
    struct slice value;

    return reader_of(kv_hash_get(c, key, field, &value) == 0 ? value : SLICE_NONE);
}

static void save_take(struct kv_ctx *c, struct slice key, struct slice field, struct buf *value)
{
    uint64_t added;

    CHECK(kv_hash_set(c, key, (struct slice[]){field, buf_slice(value)}, 1, &added) == 0);
    buf_fini(value);
}

static struct sink_mark get_mark(struct reader *r)
{
    struct sink_mark mark = {.epoch = reader_varint(r)};

    mark.offset = reader_varint(r);
    return r->bad ? (struct sink_mark){-1, -1} : mark;
}

static void put_mark(struct buf *out, struct sink_mark mark)
{
    buf_put_varint(out, mark.epoch);
    buf_put_varint(out, mark.offset);
}

struct sink_mark sink_store_mark(struct kv_ctx *c, uint64_t topic_id, uint32_t index, bool primary)
{
    struct names n;
    struct reader r;

    name(&n, topic_id, primary ? 'M' : 'm', index);
    r = load(c, n.key, n.field);
    return get_mark(&r);
}

void sink_store_set_mark(struct kv_ctx *c, uint64_t topic_id, uint32_t index, bool primary,
                         struct sink_mark mark)
{
    struct buf value = {0};
    struct names n;

    name(&n, topic_id, primary ? 'M' : 'm', index);
    put_mark(&value, mark);
    save_take(c, n.key, n.field, &value);
}

static void name_shard_mark(struct names *n, uint64_t topic_id, uint32_t index, uint32_t shard)
{
    name(n, topic_id, 's', index);
    be32_put(n->bytes + 18, shard);
    n->field.len += 4;
}

struct sink_mark sink_store_shard_mark(struct kv_ctx *c, uint64_t topic_id, uint32_t index, uint32_t shard)
{
    struct names n;
    struct reader r;

    if (shard == PRIMARY_PARTITION)
        return sink_store_mark(c, topic_id, index, false);
    name_shard_mark(&n, topic_id, index, shard);
    r = load(c, n.key, n.field);
    return get_mark(&r);
}

void sink_export_marks(const struct effect *e, uint32_t source, struct buf *out)
{
    bool from_primary = source == PRIMARY_PARTITION;

    if (e->kind != EFFECT_KV_HASH_SET || e->name.len != 13 || memcmp(e->name.data, "sink:", 5) != 0)
        return;
    for (struct reader r = reader_of(e->value); reader_left(&r) != 0 && !r.bad;) {
        struct slice field = reader_lslice(&r), value = reader_lslice(&r);
        struct names n;

        if (field.len != 5 || field.data[0] != (from_primary ? 'M' : 'm'))
            continue;
        name_shard_mark(&n, 0, be32_get(field.data + 1), source);
        buf_put_lslice(out, from_primary ? field : n.field);
        buf_put_lslice(out, value);
    }
}

struct mark_export {
    struct kv_ctx *kv;
    struct buf *effects;
    struct names names;
};

static void export_mark(struct slice field, struct slice value, void *arg)
{
    struct mark_export *x = arg;

    if (field.len == 5 && (field.data[0] == 'm' || field.data[0] == 'M'))
        split_put_internal_field(x->effects, x->names.key, field, value);
}

/* The counters stay in the source, but the sweep needs an entry. */
static void export_topic(struct slice field, struct slice value, void *arg)
{
    struct mark_export *x = arg;
    struct reader id = reader_of(field), r = reader_of(value);
    struct buf entry = {0};

    buf_put_lslice(&entry, reader_lslice(&r));
    sink_counts_put(&entry, &(struct sink_counts){0});
    split_put_internal_field(x->effects, INDEX, field, buf_slice(&entry));
    buf_fini(&entry);
    name(&x->names, reader_be64(&id), 0, 0);
    (void)kv_hash_each(x->kv, x->names.key, export_mark, x);
}

void sink_export_split_marks(struct kv_ctx *internal, struct buf *effects)
{
    (void)kv_hash_each(internal, INDEX, export_topic,
                       &(struct mark_export){.kv = internal, .effects = effects});
}

void sink_counts_put(struct buf *out, const struct sink_counts *counts)
{
    buf_put_uvarint(out, counts->applied);
    buf_put_uvarint(out, counts->skipped);
    buf_put_uvarint(out, counts->last_ms);
    buf_put_uvarint(out, counts->last_index);
    buf_put_uvarint(out, counts->last_offset);
    buf_put_uvarint(out, counts->last_fault);
}

struct sink_counts sink_counts_get(struct reader *r)
{
    struct sink_counts counts = {.applied = reader_uvarint(r)};

    counts.skipped = reader_uvarint(r);
    counts.last_ms = reader_uvarint(r);
    counts.last_index = reader_uvarint(r);
    counts.last_offset = reader_uvarint(r);
    counts.last_fault = reader_uvarint(r);
    return counts;
}

struct sink_counts sink_store_counts(struct kv_ctx *c, uint64_t topic_id)
{
    struct names n;
    struct reader r;

    name(&n, topic_id, 0, 0);
    r = load(c, INDEX, n.id);
    (void)reader_lslice(&r);
    return sink_counts_get(&r);
}

void sink_store_set_counts(struct kv_ctx *c, uint64_t topic_id, struct slice topic,
                           const struct sink_counts *counts)
{
    struct buf value = {0};
    struct names n;

    name(&n, topic_id, 0, 0);
    buf_put_lslice(&value, topic);
    sink_counts_put(&value, counts);
    save_take(c, INDEX, n.id, &value);
}

struct sink_progress sink_store_progress(struct kv_ctx *c, uint64_t topic_id, uint32_t index)
{
    struct sink_progress progress;
    struct names n;
    struct reader r;

    name(&n, topic_id, 'p', index);
    r = load(c, n.key, n.field);
    progress.next = get_mark(&r);
    progress.lost = reader_uvarint(&r);
    return progress;
}

void sink_store_set_progress(struct kv_ctx *c, uint64_t topic_id, struct slice topic, uint32_t index,
                             const struct sink_progress *progress)
{
    struct buf value = {0};
    struct slice unused;
    struct names n;

    name(&n, topic_id, 'p', index);
    if (kv_hash_get(c, INDEX, n.id, &unused) != 0) /* the sweep needs this entry */
        sink_store_set_counts(c, topic_id, topic, &(struct sink_counts){0});
    put_mark(&value, progress->next);
    buf_put_uvarint(&value, progress->lost);
    save_take(c, n.key, n.field, &value);
}

void sink_export_progress(struct kv_ctx *internal, uint64_t topic_id, uint32_t index, struct buf *out)
{
    struct buf entry = {0};
    struct slice progress;
    struct names n;
    struct reader r;

    name(&n, topic_id, 'p', index);
    if (kv_hash_get(internal, n.key, n.field, &progress) != 0)
        return;
    buf_put_lslice(out, n.key);
    buf_put_lslice(out, n.field);
    buf_put_lslice(out, progress);
    r = load(internal, INDEX, n.id);
    buf_put_lslice(&entry, reader_lslice(&r));
    sink_counts_put(&entry, &(struct sink_counts){0}); /* the new partition has no keys */
    buf_put_lslice(out, INDEX);
    buf_put_lslice(out, n.id);
    buf_put_lslice(out, buf_slice(&entry));
    buf_fini(&entry);
}

struct sweep {
    const struct topology *view;
    struct buf gone; /* be64 each */
};

static void collect_deleted(struct slice field, struct slice value, void *arg)
{
    struct sweep *s = arg;
    struct reader id = reader_of(field), r = reader_of(value);
    uint64_t topic_id = reader_be64(&id);

    /* A higher id belongs to a topic that this node's view does not have yet. */
    if (topic_id < s->view->next_id && sink_topic(s->view, topic_id, reader_lslice(&r)) == NULL)
        buf_put_be64(&s->gone, topic_id);
}

void sink_store_sweep(struct kv_ctx *c, const struct topology *v)
{
    struct sweep s = {.view = v};

    (void)kv_hash_each(c, INDEX, collect_deleted, &s);
    for (struct reader r = reader_of(buf_slice(&s.gone)); reader_left(&r) != 0;) {
        uint64_t removed;
        struct names n;

        name(&n, reader_be64(&r), 0, 0);
        (void)kv_key_del(c, n.key);
        (void)kv_hash_del(c, INDEX, &n.id, 1, &removed);
    }
    buf_fini(&s.gone);
}

const char *sink_fault_text(uint64_t fault)
{
    static const char *const texts[SINK_FAULTS] = {
        [SINK_OK] = "",
        [SINK_NO_KEY] = "it has no key",
        [SINK_NO_MATCH] = "its key does not match the pattern",
        [SINK_BAD_HEADER] = "a header that begins with redis- is not understood",
        [SINK_UNREADABLE] = "its batch cannot be decoded",
        [SINK_WRONG_TYPE] = "its key holds another type",
        [SINK_NOT_INTEGER] = "a value is not an integer, or the sum would overflow",
        [SINK_TOO_LARGE] = "it is too large",
        [SINK_NOT_JSON] = "its value is not valid JSON",
    };

    return fault < SINK_FAULTS ? texts[fault] : "unknown";
}
