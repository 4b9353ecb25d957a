/* An isolated key has two entries. The private one owns the value. The original one stays in the table, with a
 * pointer that may dangle, until kv_isolation_end replaces or removes it. The private keyspace counts bytes from
 * zero, modulo 2^64, so that its count ends as the difference. */
#include "kv/isolation.h"

#include "base/mem.h"
#include "kv/stream_private.h"

struct kv_isolation {
    struct kv *origin;  /* borrowed */
    struct kv *private; /* owned */
    uint32_t db;
    struct table keys; /* struct kv_name, owned. `gone`: the key has changed; `lapsed`: it has expired */
};

static const uint32_t always = 1;

bool kv_allows_isolation(const struct kv *kv)
{
    return kv->tap == NULL && kv->lent == NULL;
}

bool kv_key_is_awaited(const struct kv *kv, uint32_t db, struct slice key)
{
    return kv->blocked.count != 0 && kv_name_find(&kv->blocked, db, key) != NULL;
}

/* A running snapshot waits for the keys, so its state stays as it is. */
static struct kv *part_new(const struct kv *whole, const struct kv_options *options)
{
    struct kv *part = kv_new(options);

    part->walking = whole->walking;
    part->pins = whole->pins;
    part->pins_count = whole->pins_count;
    return part;
}

static void part_free(struct kv *whole, struct kv *part)
{
    CHECK(part->keys == 0 && part->timed == 0 && part->outbox_bytes == 0);
    whole->expired_total += part->expired_total;
    whole->superseded += part->superseded;
    kv_take_over_let_go(whole, part);
    kv_free(part);
}

/* ---- isolated keys ---- */

static void note_change(void *arg, uint32_t db, struct slice key, bool lapsed)
{
    const struct kv_isolation *i = arg;
    table_slot *slot = kv_name_find(&i->keys, db, key);
    struct kv_name *name;

    CHECK(slot != NULL);
    name = table_slot_entry(*slot);
    if (lapsed)
        name->lapsed = 1;
    else
        name->gone = true;
}

static void has_no_internal(void *arg)
{
    (void)arg;
    UNREACHABLE();
}

struct kv_isolation *kv_isolation_new(struct kv *kv, uint32_t db)
{
    struct kv_isolation *i = mem_alloc(sizeof(*i));
    struct kv_options options = kv->o;

    CHECK(kv_allows_isolation(kv) && db < KV_DATABASES);
    options.changed = note_change;
    options.changed_arg = i;
    options.heeded = &always;
    *i = (struct kv_isolation){.origin = kv, .private = part_new(kv, &options), .db = db};
    i->private->needs_internal = has_no_internal;
    i->private->counting = __atomic_load_n(&kv->counting, __ATOMIC_RELAXED);
    if (kv_counts_uses(kv, db))
        kv_db_set_add(&i->private->counting_dbs, db);
    table_init(&i->keys, kv_name_hash_of);
    return i;
}

/* Puts a copy of the entry at `from` in the place of `to`, and moves its field TTLs there. */
static void copy_entry(const struct kv_ref *from, struct kv_ref *to)
{
    size_t size = entry_size_of(from->e);
    struct kv_entry *e = memcpy(mem_alloc(size_class(size)), from->e, size);

    if (to->e == NULL)
        kv_ref_insert(to, e);
    else
        kv_ref_replace(to, e);
    memcpy(e->lru, from->e->lru, sizeof(e->lru));
    if (elements_timed(e)) {
        kv_ttls_rename(from, to);
        from->kv->timed--;
        to->kv->timed++;
    }
}

void kv_isolation_add(struct kv_isolation *i, struct slice key)
{
    struct kv_ref from, to;

    if (kv_isolation_has(i, key))
        return;
    (void)kv_name_get(&i->keys, i->db, key);
    kv_ref_find(i->origin, i->db, key, &from);
    kv_ref_find(i->private, i->db, key, &to);
    if (from.e != NULL)
        copy_entry(&from, &to);
}

bool kv_isolation_has(const struct kv_isolation *i, struct slice key)
{
    return kv_name_find(&i->keys, i->db, key) != NULL;
}

struct kv *kv_isolation_keyspace(const struct kv_isolation *i)
{
    return i->private;
}

static void return_key(void *element, void *arg)
{
    const struct kv_isolation *i = arg;
    struct kv_name *name = element;
    struct slice key = slice_of(name->key, name->key_len);
    struct kv_ref from, to;

    kv_ref_find(i->private, i->db, key, &from);
    kv_ref_find(i->origin, i->db, key, &to);
    if (from.e != NULL) {
        copy_entry(&from, &to);
        kv_ref_drop_entry(&from);
    } else if (to.e != NULL) {
        kv_ref_drop_entry(&to);
    }
    if (name->lapsed != 0)
        kv_touched(i->origin, i->db, key, true);
    if (name->gone)
        kv_touched(i->origin, i->db, key, false);
    mem_free(name);
}

void kv_isolation_end(struct kv_isolation *i)
{
    struct kv *origin = i->origin, *private = i->private;
    uint64_t bytes;

    table_fini(&i->keys, return_key, i);
    bytes = kv_db_at(private, i->db)->bytes;
    if (bytes != 0)
        origin->dbs[i->db]->bytes += bytes;
    part_free(origin, private);
    mem_free(i);
}

/* ---- the internal database apart ---- */

struct kv *kv_split_internal(struct kv *kv, void (*needs_internal)(void *arg), void *arg)
{
    struct kv_options options = kv->o;
    struct kv *internal;

    CHECK(kv->needs_internal == NULL);
    options.heeded = NULL;
    internal = part_new(kv, &options);
    internal->dbs[KV_DB_INTERNAL] =
        kv->dbs[KV_DB_INTERNAL] != NULL ? kv->dbs[KV_DB_INTERNAL] : kv_db_create(kv, KV_DB_INTERNAL);
    kv->needs_internal = needs_internal;
    kv->needs_internal_arg = arg;
    return internal;
}

void kv_join_internal(struct kv *kv, struct kv *internal)
{
    kv->needs_internal = NULL;
    part_free(kv, internal);
}

/* ---- sizes ---- */

static uint64_t elements_of(const struct kv_entry *e)
{
    switch (entry_encoding(e)) {
    case ENC_TABLE:
        return elements_count(e);
    case ENC_LIST:
        return (uint64_t)(list_tail(entry_object(e)) - list_head(entry_object(e)));
    case ENC_STREAM:
        return ((const struct kv_stream *)entry_object(e))->length;
    default:
        return 1;
    }
}

struct kv_value_size kv_value_size(struct kv_ctx *c, struct slice key)
{
    bool is_known = key.data == c->known.data && key.len == c->known.len && key.len != 0;
    struct kv_ref r;

    kv_ref_find_hashed(c->kv, c->db, key, is_known ? c->known_hash : kv_key_hash(key), &r);
    if (r.e == NULL || entry_is_expired(r.e, c->now_ms))
        return (struct kv_value_size){0};
    if (entry_encoding(r.e) == ENC_COMPACT) { /* the common case, at little cost */
        const struct compact *small = entry_object(r.e);

        return (struct kv_value_size){sizeof(*r.e) + small->len, elements_count(r.e)};
    }
    return (struct kv_value_size){kv_ref_bytes(&r), elements_of(r.e)};
}
