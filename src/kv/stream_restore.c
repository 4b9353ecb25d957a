/* Loads a complete stream from another server. It is built outside the keyspace, so invalid input has no side
 * effects, and then stored with the same effects as a copy. */
#include "base/err.h"
#include "base/mem.h"
#include "kv/stream_private.h"

#define EFFECT_BYTES (64u << 10)
#define NUMBERS (6 * VARINT_MAX) /* upper bound for the varints of one part */

struct kv_stream_load {
    struct kv *kv; /* borrowed */
    struct kv_stream *s;
    struct kv_group *group; /* the most recently loaded, or NULL */
    struct kv_consumer *consumer;
    uint64_t assigned; /* pending ids of the group that have a consumer */
    uint64_t bytes;    /* upper bound for the size of its effects */
};

struct kv_stream_load *kv_stream_load_new(struct kv *kv)
{
    struct kv_stream_load *l = mem_zalloc(sizeof(*l));

    l->kv = kv;
    l->s = stream_new();
    return l;
}

void kv_stream_load_free(struct kv_stream_load *l)
{
    if (l == NULL)
        return;
    if (l->s != NULL)
        stream_free(l->s);
    mem_free(l);
}

int kv_stream_load_entry(struct kv_stream_load *l, struct kv_stream_id id, uint64_t pairs,
                         struct slice fields)
{
    if (pairs == 0 || kv_stream_id_cmp(id, l->s->last_id) <= 0)
        return ERR_MALFORMED;
    if (fields.len > kv_effect_max(l->kv) - 4 * VARINT_MAX)
        return ERR_TOO_LARGE;
    l->bytes += fields.len + NUMBERS;
    stream_put(l->kv, l->s, id, pairs, fields);
    l->s->last_id = id;
    return 0;
}

int kv_stream_load_state(struct kv_stream_load *l, struct kv_stream_id last_id,
                         struct kv_stream_id max_deleted, uint64_t entries_added)
{
    if (kv_stream_id_cmp(last_id, l->s->last_id) < 0 || entries_added < l->s->length)
        return ERR_MALFORMED;
    l->s->last_id = last_id;
    l->s->max_deleted = max_deleted;
    l->s->entries_added = entries_added;
    return 0;
}

/* Whether every pending entry of the current group has a consumer. */
static bool group_is_whole(const struct kv_stream_load *l)
{
    return l->group == NULL || l->assigned == l->group->pending.count;
}

int kv_stream_load_group(struct kv_stream_load *l, struct slice name, struct kv_stream_id last_id,
                         int64_t entries_read)
{
    if (!group_is_whole(l) || stream_group_find(l->s, name) != NULL)
        return ERR_MALFORMED;
    if (!stream_names_fit(l->kv, name, SLICE_NONE))
        return ERR_TOO_LARGE;
    l->bytes += name.len + NUMBERS;
    l->group = stream_group_make(l->s, name);
    l->group->last_id = last_id;
    l->group->entries_read = entries_read == KV_ENTRIES_GUESS ? stream_added_up_to(l->s, last_id)
                             : entries_read < 0               ? KV_ENTRIES_UNKNOWN
                                                              : entries_read;
    l->consumer = NULL;
    l->assigned = 0;
    return 0;
}

int kv_stream_load_pending(struct kv_stream_load *l, struct kv_stream_id id, int64_t delivered_ms,
                           uint64_t deliveries)
{
    struct pending *p;

    if (l->group == NULL || l->consumer != NULL || ids_get(&l->group->pending, id) != NULL)
        return ERR_MALFORMED;
    l->bytes += NUMBERS;
    p = ids_add(&l->group->pending, id);
    pending_deliver(l->group, p, delivered_ms);
    p->deliveries = deliveries;
    return 0;
}

int kv_stream_load_consumer(struct kv_stream_load *l, struct slice name, int64_t seen_ms, int64_t active_ms)
{
    if (l->group == NULL || consumer_find(l->group, name) != NULL)
        return ERR_MALFORMED;
    if (!stream_names_fit(l->kv, l->group->name, name))
        return ERR_TOO_LARGE;
    l->bytes += 2 * (name.len + l->group->name.len + NUMBERS);
    l->consumer = consumer_make(l->s, l->group, name);
    l->consumer->seen_ms = seen_ms;
    l->consumer->active_ms = active_ms < 0 ? -1 : active_ms;
    return 0;
}

int kv_stream_load_assign(struct kv_stream_load *l, struct kv_stream_id id)
{
    const struct pending *p = l->consumer == NULL ? NULL : ids_get(&l->group->pending, id);

    if (p == NULL || p->consumer != NULL)
        return ERR_MALFORMED;
    pending_put(l->group, l->consumer, id);
    l->assigned++;
    return 0;
}

int kv_stream_load_end(const struct kv_stream_load *l)
{
    return group_is_whole(l) ? 0 : ERR_MALFORMED;
}

uint64_t kv_stream_load_bytes(const struct kv_stream_load *l)
{
    return l->bytes + l->bytes / EFFECT_BYTES * NUMBERS + NUMBERS;
}

void kv_stream_load_store(struct kv_stream_load *l, struct kv_ctx *c, struct slice key)
{
    struct buf *b = kv_value_begin(c->kv);
    struct stream_parts parts = {0};
    enum effect_kind kind;
    struct kv_entry *e;
    struct kv_ref r;

    CHECK(!kv_ref_write(c, key, &r)); /* removes an expired key */
    while (stream_part(l->s, &parts, EFFECT_BYTES, b, &kind))
        effect_add(c->fx, kind, c->db, key, buf_slice(b));
    stream_parts_fini(&parts);
    kv_value_done(c->kv);
    e = entry_new(KV_STREAM, ENC_STREAM, key, 0, 0);
    entry_object_set(e, l->s);
    *c->kv->bytes += l->s->bytes;
    kv_ref_insert(&r, e);
    l->s = NULL;
    kv_ref_touch(&r);
    kv_blocked_ready(c->kv, c->db, key);
}
