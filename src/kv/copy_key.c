/* Copies a key within a database or to another database or partition. The effects contain the whole value, or
 * its difference from the target's value (overwrite_as_diff.h). */
#include "base/memory_budget.h"
#include "kv/bloom.h"
#include "kv/change_hook.h"
#include "kv/json.h"
#include "kv/overwrite_as_diff.h"
#include "kv/stream_private.h"

#define EFFECT_BYTES (64u << 10) /* collection bytes per effect */
#define KEY_SHARE 64             /* the key, repeated in each effect, is at most this fraction of it */
#define ADOPTED_CHUNKS_MIN 2     /* a shorter list is copied, which may make it compact again */

struct copy {
    struct kv_ctx *to;
    struct kv_ref ref; /* of the new key */
    enum kv_type type;
    enum effect_kind kind;
    int64_t index; /* of a list's next element */
    bool adopts;   /* the target takes over the source's table or list */
};

/* Call before adding `size` bytes to kv->value. Flushing short effects keeps that buffer from becoming a
 * third copy. */
static void reserve(struct copy *p, enum effect_kind kind, size_t size)
{
    struct buf *b = &p->to->kv->value;

    if (b->len >= EFFECT_BYTES && b->len / KEY_SHARE >= p->ref.key.len) {
        effect_add(p->to->fx, kind, p->to->db, p->ref.key, buf_slice(b));
        buf_clear(b);
    }
    kv_value_room(p->to, kind, p->ref.key, size);
}

static void copy_element(struct slice name, struct slice value, void *arg)
{
    struct copy *p = arg;
    struct buf *b = &p->to->kv->value;
    bool pairs = elements_parts(p->type) == 2;

    if (!p->adopts)
        elements_put(&p->ref, p->type, name, value);
    reserve(p, p->kind, kv_lslice_size(name) + (pairs ? kv_lslice_size(value) : 0));
    buf_put_lslice(b, name);
    if (pairs)
        buf_put_lslice(b, value);
}

/* Logs elements of an adopted table. */
static void log_bucket(struct copy *p, const struct table_bucket *b, bool pairs)
{
    struct buf *out = &p->to->kv->value;
    unsigned n = table_bucket_count(b), i = 0;

    if (n != 0 && kv_effect_max(p->to->kv) >= MEMBERS_SHORT_BUCKET_MAX) {
        reserve(p, p->kind, MEMBERS_SHORT_BUCKET_MAX);
        i = members_encode_short(b, n, pairs, out);
    }
    for (; i < n; i++) {
        struct slice name, value;

        members_element_parts(table_slot_entry(b->slots[i]), pairs, &name, &value);
        copy_element(name, value, p);
    }
}

static void log_table(struct copy *p, const struct members *m)
{
    for (uint32_t bucket = 0; bucket < m->table.buckets; bucket++) {
        table_prefetch_family(&m->table, bucket);
        for (const struct table_bucket *b = table_bucket_at(&m->table, bucket);; b = table_next(b)) {
            log_bucket(p, b, m->pairs);
            if (!(b->meta & TABLE_CHAINED))
                break;
        }
    }
}

static void copy_field_ttl(struct slice field, int64_t at_ms, void *arg)
{
    struct copy *p = arg;
    struct buf *b = &p->to->kv->value;

    kv_ttls_set(&p->ref, field, at_ms);
    reserve(p, EFFECT_KV_HASH_TIMES, VARINT_MAX + kv_lslice_size(field));
    buf_put_varint(b, at_ms);
    buf_put_lslice(b, field);
}

static bool copy_item(int64_t index, struct slice value, void *arg)
{
    struct copy *p = arg;
    struct buf *b = &p->to->kv->value;

    (void)index;
    reserve(p, p->kind, kv_lslice_size(value));
    if (b->len == 0)
        buf_put_varint(b, p->index);
    buf_put_lslice(b, value);
    if (!p->adopts)
        list_put(p->to->kv, entry_object(kv_list_entry(&p->ref)), p->index, value);
    p->index++;
    return true;
}

static void copy_string(struct kv_ctx *from, const struct kv_entry *e, struct kv_ctx *to, struct slice to_key)
{
    struct slice value = kv_string_bytes(from->kv, e);
    uint8_t digits[24];

    if (entry_encoding(e) == ENC_INT) /* rendered into a shared buffer */
        value = slice_of(memcpy(digits, value.data, value.len), value.len);
    CHECK(kv_string_set(to, to_key, value, entry_expire_at(e)) == 0);
}

static void copy_stream(const struct kv_stream *s, struct kv_ctx *to, struct kv_ref *ref)
{
    struct stream_parts parts = {0};
    struct buf *b = kv_value_begin(to->kv);
    enum effect_kind kind;

    while (stream_part(s, &parts, EFFECT_BYTES, b, &kind)) {
        CHECK(stream_apply(ref, kind, buf_slice(b)) == 0);
        effect_add(to->fx, kind, to->db, ref->key, buf_slice(b));
    }
    stream_parts_fini(&parts);
}

static void copy_json_or_bloom(const struct kv_entry *e, struct kv_ctx *to, struct slice to_key)
{
    if (entry_type(e) == KV_JSON) {
        struct doc_value copy = doc_clone(&((const struct kv_json *)entry_object(e))->root);

        kv_json_set_take(to, to_key, &copy);
    } else {
        kv_bloom_create(to, to_key, entry_object(e));
    }
    if (entry_expire_at(e) != 0)
        kv_key_expire_at(to, to_key, entry_expire_at(e));
}

/* A snapshot reads pinned elements without the lock, and change capture reads a key that is deleted. */
static bool can_adopt(const struct kv_ref *source, const struct kv *to)
{
    const struct kv_entry *e = source->e;

    if (source->kv == to || source->kv->pins_count != 0 ||
        kv_tap_wants(source->kv, source->db_index, source->key))
        return false;
    if (entry_type(e) == KV_LIST)
        return list_chunks(entry_object(e)) >= ADOPTED_CHUNKS_MIN;
    return entry_encoding(e) == ENC_TABLE && !elements_timed(e) &&
           elements_count(e) > elements_compact_max(to, entry_type(e));
}

/* Deletes the source key, and gives its value to the target. */
static void adopt(struct kv_ctx *from, struct kv_ref *source, struct kv_ref *target)
{
    struct kv_entry *e = entry_new(entry_type(source->e), entry_encoding(source->e), target->key, 0, 0);

    entry_object_set(e, entry_object(source->e));
    if (from->fx != NULL)
        effect_add(from->fx, EFFECT_KV_DEL, from->db, source->key, SLICE_NONE);
    kv_ref_touch(source);
    *target->kv->bytes += kv_ref_detach(source);
    kv_ref_insert(target, e);
}

/* The value and its log batch; a document is also encoded first. Each CDC target has its records in the outbox
 * and in the batch, as JSON that may be twice as long. */
static uint64_t copies_needed(const struct kv_entry *e, const struct kv_ctx *to, struct slice to_key)
{
    return 2 + (entry_type(e) == KV_JSON) + 4 * (uint64_t)kv_tap_copies(to->kv, to->db, to_key);
}

static int copy_key(struct kv_ctx *from, struct slice key, struct kv_ctx *to, struct slice to_key,
                    size_t room, bool may_adopt)
{
    struct copy p = {.to = to};
    const struct kv_entry *e;
    struct kv_ref r;
    uint64_t bytes;
    int64_t expire_at;

    if (!kv_ref_read(from, key, &r))
        return ERR_NOT_FOUND;
    if (!kv_key_fits(to->kv, to_key) || kv_key_bytes(from, key, &bytes) != 0 || bytes + to_key.len > room)
        return ERR_TOO_LARGE;
    if (entry_type(r.e) == KV_BLOOM && kv_bloom_log_bytes(entry_object(r.e), to_key) > room)
        return ERR_TOO_LARGE;
    if (budget_must_claim(bytes) && !budget_claim_admitted(bytes * copies_needed(r.e, to, to_key)))
        return ERR_NOMEM;
    e = r.e; /* the pointer stays valid when other keys change */
    if (entry_encoding(e) == ENC_BLOB ? kv_patch_string(to, to_key, kv_string_bytes(from->kv, e))
                                      : kv_patch_elements(to, to_key, e)) {
        if (entry_expire_at(e) != 0)
            kv_key_expire_at(to, to_key, entry_expire_at(e));
        return 0;
    }
    if (bytes >= BUDGET_LARGE) /* growing the batch step by step would copy it */
        buf_reserve(&to->fx->batch->bytes, bytes + bytes / KEY_SHARE);
    kv_key_del(to, to_key);
    if (entry_type(e) == KV_STRING) {
        copy_string(from, e, to, to_key);
        return 0;
    }
    if (entry_type(e) == KV_JSON || entry_type(e) == KV_BLOOM) {
        copy_json_or_bloom(e, to, to_key);
        return 0;
    }
    kv_value_begin(to->kv);
    kv_ref_find(to->kv, to->db, to_key, &p.ref);
    p.ref.clock = kv_entry_note_use(to, NULL);
    p.type = entry_type(e);
    p.adopts = may_adopt && can_adopt(&r, to->kv);
    expire_at = entry_expire_at(e);
    if (p.type == KV_STREAM) {
        copy_stream(entry_object(e), to, &p.ref);
    } else if (p.type == KV_LIST) {
        p.kind = EFFECT_KV_LIST_PUT;
        p.index = p.adopts ? list_head(entry_object(e)) : 0;
        list_walk(entry_object(e), list_head(entry_object(e)), copy_item, &p);
    } else {
        p.kind = elements_put_kind(p.type);
        if (p.adopts)
            log_table(&p, entry_object(e));
        else
            elements_walk(e, copy_element, &p);
    }
    if (p.adopts) {
        adopt(from, &r, &p.ref);
        e = p.ref.e;
    }
    if (p.type != KV_STREAM)
        effect_add(to->fx, p.kind, to->db, to_key, buf_slice(&to->kv->value));
    if (elements_timed(e)) {
        kv_ref_find(from->kv, from->db, key, &r);
        kv_ref_find(to->kv, to->db, to_key, &p.ref);
        kv_value_begin(to->kv);
        kv_ttls_each(&r, copy_field_ttl, &p);
        effect_add(to->fx, EFFECT_KV_HASH_TIMES, to->db, to_key, buf_slice(&to->kv->value));
    }
    kv_value_done(to->kv);
    kv_ref_touch(&p.ref);
    kv_blocked_ready(to->kv, to->db, to_key);
    if (expire_at != 0)
        kv_key_expire_at(to, to_key, expire_at);
    return 0;
}

int kv_key_copy(struct kv_ctx *from, struct slice key, struct kv_ctx *to, struct slice to_key, size_t room)
{
    return copy_key(from, key, to, to_key, room, false);
}

int kv_key_take(struct kv_ctx *from, struct slice key, struct kv_ctx *to, struct slice to_key, size_t room)
{
    return copy_key(from, key, to, to_key, room, true);
}
