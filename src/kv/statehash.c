/* A hash over what the keyspace means, whatever its layout: keys, types, TTLs and elements; order counts in lists only. Fixed keys, so that two
 * processes agree. */
#include "kv/bloom.h"
#include "kv/json.h"
#include "kv/stream_private.h"

static uint64_t h(uint64_t seed, struct slice s)
{
    return siphash13(s.data, s.len, seed, 0x676f6d7367);
}

static void add_field(struct slice field, struct slice value, void *arg)
{
    *(uint64_t *)arg += h(h(1, field), value);
}

static void add_member(struct slice member, struct slice none, void *arg)
{
    (void)none;
    *(uint64_t *)arg += h(2, member);
}

static void add_time(struct slice field, int64_t at_ms, void *arg)
{
    *(uint64_t *)arg += h((uint64_t)at_ms, field);
}

static bool add_element(int64_t index, struct slice value, void *arg)
{
    uint64_t *sum = arg;

    (void)index;
    *sum = h(*sum + 3, value);
    return true;
}

static bool add_stream_entry(struct kv_stream_entry *e, void *arg)
{
    uint64_t one = h(7, slice_of(&e->id, sizeof(e->id)));

    while (e->pairs > 0) {
        struct slice name, value;

        kv_stream_pair(e, &name, &value);
        one = h(h(one, name), value);
    }
    *(uint64_t *)arg += one;
    return true;
}

/* When a consumer looked and found nothing is in no log. */
static uint64_t group_hash(const struct kv_group *g)
{
    uint64_t sum = h((uint64_t)g->entries_read, slice_of(&g->last_id, sizeof(g->last_id)));
    const struct pending *p;

    for (uint32_t i = 0; i < g->consumers.n; i++) {
        const struct kv_consumer *c = g->consumers.v[i];

        sum += h((uint64_t)c->active_ms + c->pending.count, c->name);
    }
    for (struct ids_pos at = {0, 0}; (p = ids_at(&g->pending, at)) != NULL; ids_next(&g->pending, &at)) {
        uint64_t parts[4] = {p->id.ms, p->id.seq, (uint64_t)p->delivered_ms, p->deliveries};

        sum += h(h(8, p->consumer->name), slice_of(parts, sizeof(parts)));
    }
    return h(sum, g->name);
}

static uint64_t stream_hash(const struct kv_stream *s)
{
    uint64_t parts[5] = {s->last_id.ms, s->last_id.seq, s->max_deleted.ms, s->max_deleted.seq, s->entries_added};
    uint64_t sum = h(9, slice_of(parts, sizeof(parts)));

    stream_walk(s, KV_STREAM_ID_MIN, KV_STREAM_ID_MAX, false, add_stream_entry, &sum);
    for (uint32_t i = 0; i < s->groups.n; i++)
        sum += group_hash(s->groups.v[i]);
    return sum;
}

static uint64_t document_hash(uint64_t sum, const struct doc_value *v)
{
    uint64_t parts[2] = {v->type, v->type < DOC_STRING ? v->large : v->len};

    sum = h(sum, slice_of(parts, sizeof(parts)));
    for (size_t i = 0; i < doc_item_count(v); i++)
        sum = document_hash(sum, &v->items[i]);
    return v->type == DOC_STRING ? h(sum, doc_text(v)) : sum;
}

static uint64_t bloom_hash(const struct kv_bloom *b)
{
    uint64_t sum = b->expansion << 8 | b->options;

    for (const struct bloom_layer *l = b->layers; l < b->layers + b->count; l++)
        sum = h(h(sum, slice_of(l, offsetof(struct bloom_layer, data))), slice_of(l->data, l->bytes));
    return sum;
}

struct state {
    struct kv *kv;
    uint32_t db;
    uint64_t sum;
    bool value_only;
};

static void add_entry(void *entry, void *arg)
{
    struct state *s = arg;
    struct kv_entry *e = entry;
    uint64_t content = 0, parts[4];

    switch (entry_type(e)) {
    case KV_STRING:
        content = h(4, kv_string_bytes(s->kv, e));
        break;
    case KV_HASH:
    case KV_ZSET:
        elements_walk(e, add_field, &content);
        if (elements_timed(e)) {
            struct kv_ref r;

            kv_ref_find(s->kv, s->db, entry_key(e), &r);
            kv_ttls_each(&r, add_time, &content);
        }
        break;
    case KV_SET:
        elements_walk(e, add_member, &content);
        break;
    case KV_LIST:
        list_walk(entry_object(e), list_head(entry_object(e)), add_element, &content);
        break;
    case KV_STREAM:
        content = stream_hash(entry_object(e));
        break;
    case KV_JSON:
        content = document_hash(10, &((const struct kv_json *)entry_object(e))->root);
        break;
    case KV_BLOOM:
        content = bloom_hash(entry_object(e));
        break;
    default:
        UNREACHABLE();
    }
    if (s->value_only) {
        s->sum = content;
        return;
    }
    parts[0] = effect_convert_db(s->db) << 8 | entry_type(e);
    parts[1] = (uint64_t)entry_expire_at(e);
    parts[2] = content;
    parts[3] = h(5, entry_key(e));
    s->sum += h(6, slice_of(parts, sizeof(parts)));
}

uint64_t kv_state_hash(struct kv *kv)
{
    struct state s = {.kv = kv};

    for (s.db = 0; s.db < KV_DB_COUNT; s.db++)
        table_each(&kv_db_at(kv, s.db)->keys, add_entry, &s);
    return s.sum;
}

uint64_t kv_value_hash(struct kv_ctx *c, struct slice key)
{
    struct state s = {.kv = c->kv, .db = c->db, .value_only = true};
    struct kv_ref r;

    if (!kv_ref_read(c, key, &r))
        return 0;
    add_entry(r.e, &s);
    return s.sum + 1 + entry_type(r.e);
}
