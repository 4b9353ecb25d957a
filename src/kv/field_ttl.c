#include "kv/field_ttl.h"

#include "base/err.h"
#include "base/mem.h"
#include "kv/replica_events.h"
#include "kv/state.h"

enum {
    FEW = 16,               /* up to this many fields are searched linearly */
    EFFECT_BYTES = 64 << 10 /* of names per effect, plus one name */
};

struct field_ttl {
    struct due due;
    uint32_t len;
    uint8_t name[];
};

struct hash_ttls {
    struct due due; /* earliest expiry of its fields */
    struct due_heap fields;
    struct table *names; /* owned; index by name if there are many fields, else NULL */
    uint64_t bytes;
    size_t key_len;
    uint8_t key[];
};

/* ---- heaps ---- */

static void heap_set(struct due_heap *h, struct due *d, uint32_t at)
{
    h->items[at] = d;
    d->index = at;
}

/* Restores heap order after `d` changed its time or position. */
static void heap_fix(struct due_heap *h, struct due *d)
{
    uint32_t at = d->index;

    for (; at > 0 && h->items[(at - 1) / 2]->at_ms > d->at_ms; at = (at - 1) / 2)
        heap_set(h, h->items[(at - 1) / 2], at);
    for (uint32_t child = 2 * at + 1; child < h->n; child = 2 * at + 1) {
        if (child + 1 < h->n && h->items[child + 1]->at_ms < h->items[child]->at_ms)
            child++;
        if (h->items[child]->at_ms >= d->at_ms)
            break;
        heap_set(h, h->items[child], at);
        at = child;
    }
    heap_set(h, d, at);
}

static void heap_resize(struct due_heap *h, uint32_t cap)
{
    h->cap = cap;
    h->items = mem_realloc(h->items, sizeof(h->items[0]) * cap);
}

static void heap_add(struct due_heap *h, struct due *d)
{
    if (h->n == h->cap)
        heap_resize(h, MAX_OF(2u, h->cap * 2));
    heap_set(h, d, h->n++);
    heap_fix(h, d);
}

static void heap_remove(struct due_heap *h, const struct due *d)
{
    struct due *last = h->items[--h->n];

    if (last != d) {
        heap_set(h, last, d->index);
        heap_fix(h, last);
    }
    if (h->cap > 64 && h->n < h->cap / 4)
        heap_resize(h, h->cap / 2);
}

static uint64_t heap_due(const struct due_heap *h, uint32_t at, int64_t now_ms)
{
    if (at >= h->n || h->items[at]->at_ms > now_ms)
        return 0;
    return 1 + heap_due(h, 2 * at + 1, now_ms) + heap_due(h, 2 * at + 2, now_ms);
}

static int64_t heap_next(const struct due_heap *h, uint32_t at, int64_t now_ms)
{
    int64_t left, right;

    if (at >= h->n)
        return INT64_MAX;
    if (h->items[at]->at_ms > now_ms)
        return h->items[at]->at_ms;
    left = heap_next(h, 2 * at + 1, now_ms);
    right = heap_next(h, 2 * at + 2, now_ms);
    return MIN_OF(left, right);
}

/* ---- the TTLs of one hash ---- */

static struct slice key_of(const struct hash_ttls *t)
{
    return slice_of(t->key, t->key_len);
}

static uint64_t key_hash(const void *times)
{
    struct slice key = key_of(times);

    return hash_bytes(key.data, key.len);
}

static bool is_of_key(const void *times, const void *key)
{
    return slice_eq(key_of(times), *(const struct slice *)key);
}

static struct slice name_of(const struct field_ttl *f)
{
    return slice_of(f->name, f->len);
}

static uint64_t name_hash(const void *field)
{
    struct slice name = name_of(field);

    return hash_bytes(name.data, name.len);
}

static bool is_of_name(const void *field, const void *name)
{
    return slice_eq(name_of(field), *(const struct slice *)name);
}

static struct field_ttl *field_at(const struct hash_ttls *t, uint32_t i)
{
    return CONTAINER_OF(t->fields.items[i], struct field_ttl, due);
}

static table_slot *find_slot(const struct kv_ref *r)
{
    return table_find(&r->db->timed, r->hash, is_of_key, &r->key);
}

static struct hash_ttls *find(const struct kv_ref *r)
{
    table_slot *slot = find_slot(r);

    CHECK(slot != NULL);
    return table_slot_entry(*slot);
}

static struct field_ttl *find_field(const struct hash_ttls *t, struct slice name)
{
    table_slot *slot;

    if (t->names != NULL) {
        slot = table_find(t->names, hash_bytes(name.data, name.len), is_of_name, &name);
        return slot == NULL ? NULL : table_slot_entry(*slot);
    }
    for (uint32_t i = 0; i < t->fields.n; i++)
        if (slice_eq(name_of(field_at(t, i)), name))
            return field_at(t, i);
    return NULL;
}

static void set_timed(struct kv_entry *e, bool timed)
{
    if (entry_encoding(e) == ENC_TABLE)
        ((struct members *)entry_object(e))->timed = timed;
    else
        ((struct compact *)entry_object(e))->other = timed;
}

static void count_bytes(const struct kv_ref *r, struct hash_ttls *t, size_t add, size_t sub)
{
    t->bytes += add - sub;
    *r->kv->bytes += add - sub;
}

static size_t field_bytes(size_t name_len)
{
    return size_class(sizeof(struct field_ttl) + name_len) + sizeof(struct due *);
}

static void index_names(struct hash_ttls *t)
{
    t->names = mem_alloc(sizeof(*t->names));
    table_init(t->names, name_hash);
    for (uint32_t i = 0; i < t->fields.n; i++)
        table_insert(t->names, name_hash(field_at(t, i)), field_at(t, i));
}

static struct hash_ttls *make(struct kv_ref *r)
{
    struct hash_ttls *t = mem_alloc(sizeof(*t) + r->key.len);

    *t = (struct hash_ttls){.due.at_ms = INT64_MAX, .key_len = r->key.len};
    if (r->key.len != 0)
        memcpy(t->key, r->key.data, r->key.len);
    count_bytes(r, t, size_class(sizeof(*t) + r->key.len), 0);
    table_insert(&r->db->timed, r->hash, t);
    heap_add(&r->db->timed_due, &t->due);
    r->kv->timed++;
    set_timed(r->e, true);
    return t;
}

static void add_field(const struct kv_ref *r, struct hash_ttls *t, struct slice name, int64_t at_ms)
{
    struct field_ttl *f = mem_alloc(size_class(sizeof(*f) + name.len));

    CHECK(name.len <= UINT32_MAX);
    f->due.at_ms = at_ms;
    f->len = (uint32_t)name.len;
    if (name.len != 0)
        memcpy(f->name, name.data, name.len);
    heap_add(&t->fields, &f->due);
    count_bytes(r, t, field_bytes(name.len), 0);
    if (t->names != NULL)
        table_insert(t->names, name_hash(f), f);
    else if (t->fields.n > FEW)
        index_names(t);
}

static void remove_field(const struct kv_ref *r, struct hash_ttls *t, struct field_ttl *f)
{
    heap_remove(&t->fields, &f->due);
    count_bytes(r, t, 0, field_bytes(f->len));
    if (t->names != NULL) {
        uint64_t hash = name_hash(f);
        struct slice name = name_of(f);

        table_remove(t->names, hash, table_find(t->names, hash, is_of_name, &name), true);
    }
    mem_free(f);
}

static void ttls_free(void *times)
{
    struct hash_ttls *t = times;

    for (uint32_t i = 0; i < t->fields.n; i++)
        mem_free(field_at(t, i));
    mem_free(t->fields.items);
    if (t->names != NULL)
        table_fini(t->names, NULL, NULL);
    mem_free(t->names);
    mem_free(t);
}

void kv_ttls_drop(const struct kv_ref *r)
{
    table_slot *slot = find_slot(r);
    struct hash_ttls *t = table_slot_entry(*slot);

    heap_remove(&r->db->timed_due, &t->due);
    table_remove(&r->db->timed, r->hash, slot, true);
    r->kv->timed--;
    set_timed(r->e, false);
    *r->kv->bytes -= t->bytes;
    kv_let_go(r->kv, ttls_free, t, t->fields.n > KV_FREE_LATER);
}

void kv_ttls_rename(const struct kv_ref *r, const struct kv_ref *to)
{
    struct hash_ttls *t = find(r);

    heap_remove(&r->db->timed_due, &t->due);
    table_remove(&r->db->timed, r->hash, find_slot(r), true);
    r->db->bytes -= t->bytes;
    t->bytes += size_class(sizeof(*t) + to->key.len) - size_class(sizeof(*t) + t->key_len);
    t = mem_realloc(t, sizeof(*t) + to->key.len);
    t->key_len = to->key.len;
    if (to->key.len != 0)
        memcpy(t->key, to->key.data, to->key.len);
    to->db->bytes += t->bytes;
    table_insert(&to->db->timed, to->hash, t);
    heap_add(&to->db->timed_due, &t->due);
}

int64_t kv_ttls_get(const struct kv_ref *r, struct slice field)
{
    const struct field_ttl *f = find_field(find(r), field);

    return f == NULL ? 0 : f->due.at_ms;
}

void kv_ttls_set(struct kv_ref *r, struct slice field, int64_t at_ms)
{
    struct hash_ttls *t = elements_timed(r->e) ? find(r) : NULL;
    struct field_ttl *f = t == NULL ? NULL : find_field(t, field);

    if (f == NULL && at_ms == 0)
        return;
    if (t == NULL)
        t = make(r);
    if (at_ms == 0) {
        remove_field(r, t, f);
    } else if (f == NULL) {
        add_field(r, t, field, at_ms);
    } else {
        f->due.at_ms = at_ms;
        heap_fix(&t->fields, &f->due);
    }
    if (t->fields.n == 0) {
        kv_ttls_drop(r);
    } else if (t->due.at_ms != t->fields.items[0]->at_ms) {
        t->due.at_ms = t->fields.items[0]->at_ms;
        heap_fix(&r->db->timed_due, &t->due);
    }
}

uint64_t kv_ttls_due(const struct kv_ref *r, int64_t now_ms)
{
    return heap_due(&find(r)->fields, 0, now_ms);
}

void kv_ttls_each(const struct kv_ref *r, void (*fn)(struct slice field, int64_t at_ms, void *arg), void *arg)
{
    const struct hash_ttls *t = find(r);

    for (uint32_t i = 0; i < t->fields.n; i++)
        fn(name_of(field_at(t, i)), t->fields.items[i]->at_ms, arg);
}

uint64_t kv_ttls_bytes(const struct kv_ref *r)
{
    return find(r)->bytes;
}

void kv_ttls_init(struct kv_db *d)
{
    table_init(&d->timed, key_hash);
    d->timed_due = (struct due_heap){0};
}

static void free_one(void *times, void *arg)
{
    (void)arg;
    ttls_free(times);
}

void kv_ttls_fini(struct kv_db *d)
{
    table_fini(&d->timed, free_one, NULL);
    mem_free(d->timed_due.items);
}

/* ---- commands ---- */

int64_t kv_field_expire_time(struct kv_ctx *c, struct slice key, struct slice field)
{
    struct slice value;
    struct kv_ref r;
    int64_t at;

    if (!kv_ref_read(c, key, &r) || entry_type(r.e) != KV_HASH || !elements_find(r.e, field, &value))
        return -2;
    at = elements_timed(r.e) ? kv_ttls_get(&r, field) : 0;
    return at == 0 ? -1 : at <= c->now_ms ? -2 : at;
}

int64_t kv_fields_first(struct kv_ctx *c, struct slice key)
{
    struct kv_ref r;

    return kv_ref_read(c, key, &r) && elements_timed(r.e) ? find(&r)->due.at_ms : 0;
}

int64_t kv_ttls_next(struct kv_ctx *c, struct slice key)
{
    struct kv_ref r;
    int64_t at_ms;

    if (c->kv->timed == 0 || !kv_ref_read(c, key, &r) || !elements_timed(r.e))
        return 0;
    at_ms = heap_next(&find(&r)->fields, 0, c->now_ms);
    return at_ms == INT64_MAX ? 0 : at_ms;
}

static bool allows(enum kv_when when, int64_t has, int64_t at_ms)
{
    switch (when) {
    case KV_WHEN_NONE:
        return has == 0;
    case KV_WHEN_ANY:
        return has != 0;
    case KV_WHEN_LATER:
        return has != 0 && at_ms > has;
    case KV_WHEN_SOONER:
        return has == 0 || at_ms < has;
    case KV_WHEN_ALWAYS:
        break;
    }
    return true;
}

/* Updates one field and appends it to the effect. */
static enum kv_timed expire_field(struct kv_ctx *c, struct kv_ref *r, struct slice field, int64_t at_ms,
                                  enum kv_when when)
{
    bool deletes = at_ms != KV_EXPIRE_NONE && at_ms <= c->now_ms;
    struct buf *b = &c->kv->value;
    struct slice value;
    int64_t has;

    if (!elements_find(r->e, field, &value))
        return KV_TIMED_MISSING;
    has = elements_timed(r->e) ? kv_ttls_get(r, field) : 0;
    if (has != 0 && has <= c->now_ms)
        return KV_TIMED_MISSING;
    if (at_ms == KV_EXPIRE_NONE && has == 0)
        return KV_TIMED_NONE;
    if (!allows(when, has, at_ms))
        return KV_TIMED_REFUSED;
    kv_value_room(c, deletes ? EFFECT_KV_HASH_DEL : EFFECT_KV_HASH_TIMES, r->key,
                  VARINT_MAX + kv_lslice_size(field));
    if (!deletes)
        buf_put_varint(b, at_ms);
    buf_put_lslice(b, field);
    if (deletes)
        elements_drop(r, field);
    else
        kv_ttls_set(r, field, at_ms);
    return deletes ? KV_TIMED_GONE : KV_TIMED_SET;
}

/* Logs the removal of the fields named in kv->value, or deletes the key if the hash is now empty. */
static void log_removal(struct kv_ctx *c, struct kv_ref *r)
{
    if (elements_count(r->e) != 0) {
        effect_add(c->fx, EFFECT_KV_HASH_DEL, c->db, r->key, buf_slice(&c->kv->value));
        return;
    }
    effect_add(c->fx, EFFECT_KV_DEL, c->db, r->key, SLICE_NONE);
    kv_ref_remove(r);
}

int kv_fields_expire_at(struct kv_ctx *c, struct slice key, const struct slice *fields, size_t n,
                        int64_t at_ms, enum kv_when when, void (*fn)(enum kv_timed done, void *arg),
                        void *arg)
{
    bool deletes = at_ms != KV_EXPIRE_NONE && at_ms <= c->now_ms;
    struct kv_ref r;
    struct buf *b = kv_value_begin(c->kv);

    if (!kv_elements_fit(c->kv, fields, n, 1, VARINT_MAX))
        return ERR_TOO_LARGE;
    if (!kv_ref_write(c, key, &r)) {
        for (size_t i = 0; i < n; i++)
            fn(KV_TIMED_MISSING, arg);
        return 0;
    }
    if (entry_type(r.e) != KV_HASH)
        return ERR_WRONG_TYPE;
    for (size_t i = 0; i < n; i++)
        fn(expire_field(c, &r, fields[i], at_ms, when), arg);
    if (b->len != 0) {
        kv_ref_touch(&r);
        if (deletes)
            log_removal(c, &r);
        else
            effect_add(c->fx, EFFECT_KV_HASH_TIMES, c->db, key, buf_slice(b));
    }
    kv_value_done(c->kv);
    return 0;
}

int kv_fields_update(struct kv_ctx *c, struct slice key, const struct slice *pairs, size_t n)
{
    int64_t *at = c->kv->timed == 0 ? NULL : mem_alloc(sizeof(at[0]) * n);
    struct kv_ref r;
    uint64_t added;
    int err;

    for (size_t i = 0; i < n && at != NULL; i++)
        at[i] = kv_field_expire_time(c, key, pairs[2 * i]);
    err = kv_hash_set(c, key, pairs, n, &added);
    if (err == 0 && at != NULL) {
        kv_ref_find(c->kv, c->db, key, &r);
        kv_value_begin(c->kv);
        for (size_t i = 0; i < n; i++)
            if (at[i] > 0)
                CHECK(expire_field(c, &r, pairs[2 * i], at[i], KV_WHEN_ALWAYS) == KV_TIMED_SET);
        if (c->kv->value.len != 0)
            effect_add(c->fx, EFFECT_KV_HASH_TIMES, c->db, key, buf_slice(&c->kv->value));
        kv_value_done(c->kv);
    }
    mem_free(at);
    return err;
}

/* ---- active expiry ---- */

/* Expires fields of the hash with the earliest expiry. */
static uint32_t expire_hash(struct kv_ctx *c, struct hash_ttls *t, uint32_t max)
{
    struct buf *b = kv_value_begin(c->kv);
    struct kv *kv = c->kv;
    struct kv_ref r;
    uint32_t n = 0;

    kv_ref_find(kv, c->db, key_of(t), &r);
    CHECK(r.e != NULL && elements_timed(r.e));
    r.key = entry_key(r.e); /* t is freed with its last field */
    if (GM_UNLIKELY(kv->tap != NULL))
        kv_tap_lapsing(kv, c->db, r.key, KV_LAPSE_FIELDS);
    for (; n < max && b->len < EFFECT_BYTES && elements_timed(r.e) && t->due.at_ms <= c->now_ms; n++) {
        const struct field_ttl *f = field_at(t, 0);
        size_t len = f->len;

        kv_value_room(c, EFFECT_KV_HASH_DEL, r.key, kv_lslice_size(name_of(f)));
        buf_put_lslice(b, name_of(f));
        elements_drop(&r, slice_of(b->data + b->len - len, len));
    }
    kv_ref_touch(&r);
    if (kv->o.lapsed != NULL) {
        kv->o.lapsed(kv->o.lapsed_arg, c->db, r.key, KV_LAPSE_FIELDS);
        if (elements_count(r.e) == 0)
            kv->o.lapsed(kv->o.lapsed_arg, c->db, r.key, KV_LAPSE_EMPTY);
    }
    if (__atomic_load_n(&kv->forms->logs_events, __ATOMIC_RELAXED) != 0) {
        kv_log_event(c, r.key, 'h', "hdel");
        if (elements_count(r.e) == 0)
            kv_log_event(c, r.key, 'g', "del");
    }
    log_removal(c, &r);
    kv_value_done(kv);
    return n;
}

static uint64_t expired_total; /* atomic */

uint32_t kv_ttls_expire(struct kv_ctx *c, uint32_t max)
{
    const struct due_heap *h = &kv_db_at(c->kv, c->db)->timed_due;
    uint32_t total = 0;

    while (total < max && h->n != 0 && h->items[0]->at_ms <= c->now_ms)
        total += expire_hash(c, CONTAINER_OF(h->items[0], struct hash_ttls, due), max - total);
    if (total != 0)
        __atomic_add_fetch(&expired_total, total, __ATOMIC_RELAXED);
    return total;
}

uint64_t kv_ttls_expired_total(void)
{
    return __atomic_load_n(&expired_total, __ATOMIC_RELAXED);
}

uint64_t kv_ttls_hash_count(const struct kv *kv, uint32_t db)
{
    return kv_db_at(kv, db)->timed_due.n;
}
