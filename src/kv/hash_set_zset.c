/* Storage and operations shared by hashes, sets and sorted sets. Each element has a name and, except in sets,
 * a value.
 *
 * A small collection is a struct compact. The limits are hash-max-listpack-entries and -value,
 * zset-max-listpack-entries and -value, and set-max-listpack-entries, or set-max-intset-entries while all
 * members are integers. Beyond them it becomes a struct members and, as in Redis, never converts back.
 *
 * Removing the last element logs a KV_DEL. An element removal never implies deleting the key, so that replay
 * over a fuzzy snapshot keeps the key's TTL (P17). */
#include "base/err.h"
#include "kv/intset.h"
#include "kv/state.h"

unsigned elements_parts(enum kv_type type)
{
    return type == KV_SET ? 1 : 2;
}

enum effect_kind elements_put_kind(enum kv_type type)
{
    return type == KV_HASH ? EFFECT_KV_HASH_SET : type == KV_SET ? EFFECT_KV_SET_ADD : EFFECT_KV_ZSET_ADD;
}

static enum effect_kind drop_kind(enum kv_type type)
{
    return type == KV_HASH ? EFFECT_KV_HASH_DEL : type == KV_SET ? EFFECT_KV_SET_REM : EFFECT_KV_ZSET_REM;
}

static bool parse_integer(struct slice s, int64_t *ret)
{
    return s.len <= 20 && slice_to_i64(s, ret);
}

#define FORM(kv, field) __atomic_load_n(&(kv)->forms->field, __ATOMIC_RELAXED)
#define COMPACT_MAX (64u << 20) /* bytes, regardless of the configured limits */

/* Whether one more element may join the compact form. */
static bool stays_compact(const struct kv *kv, const struct compact *c, enum kv_type type, struct slice name,
                          struct slice value)
{
    int64_t number;

    if (GM_UNLIKELY(c->len > COMPACT_MAX))
        return false;
    if (type == KV_HASH)
        return name.len <= FORM(kv, hash_listpack_max_value) &&
               value.len <= FORM(kv, hash_listpack_max_value) &&
               c->count / 2 < FORM(kv, hash_listpack_max_entries);
    if (type == KV_ZSET)
        return name.len <= FORM(kv, zset_listpack_max_value) &&
               c->count / 2 < FORM(kv, zset_listpack_max_entries);
    if (!c->other && parse_integer(name, &number))
        return c->count < FORM(kv, set_intset_max_entries);
    return name.len <= FORM(kv, set_listpack_max_value) && c->count < FORM(kv, set_listpack_max_entries);
}

/* ---- in memory ---- */

static void make_entry(struct kv_ref *r, enum kv_type type)
{
    struct kv_entry *e = entry_new(type, ENC_COMPACT, r->key, 0, 0);
    struct compact *c = compact_new();

    *r->kv->bytes += compact_bytes(c);
    entry_object_set(e, c);
    kv_ref_insert(r, e);
}

struct conversion {
    struct kv *kv;
    struct members *members;
};

static void convert_element(struct slice name, struct slice value, void *arg)
{
    const struct conversion *to = arg;

    members_put(to->kv, to->members, name, value);
}

/* Converts the compact encoding to a table. */
static struct members *grow(struct kv *kv, struct kv_entry *e)
{
    enum kv_type type = entry_type(e);
    struct members *m = members_new(type);

    *kv->bytes += m->bytes;
    elements_walk(e, convert_element, &(struct conversion){kv, m});
    m->timed = elements_timed(e);
    kv_entry_release_object(kv, e);
    e->type_encoding = (uint8_t)(type << 4 | ENC_TABLE);
    entry_object_set(e, m);
    return m;
}

/* *ret_at is an index in an intset, and otherwise a byte position. */
static bool find_compact(const struct kv_entry *e, struct slice name, uint32_t *ret_at)
{
    int64_t number;

    if (elements_are_intset(e))
        return parse_integer(name, &number) && intset_find(entry_object(e), number, ret_at);
    return compact_find(entry_object(e), name, elements_parts(entry_type(e)), ret_at);
}

static void replace_compact(struct kv_ref *r, struct compact *c, size_t bytes_before)
{
    entry_object_set(r->e, c);
    *r->kv->bytes += compact_bytes(c) - bytes_before;
}

static struct slice value_of_pair(const struct compact *c, uint32_t at)
{
    (void)compact_next(c, &at);
    return compact_next(c, &at);
}

static inline enum put_result put_element(struct kv_ref *r, enum kv_type type, struct slice name,
                                          struct slice value)
{
    unsigned parts = elements_parts(type);
    struct kv *kv = r->kv;
    struct compact *c;
    uint32_t at = 0;
    int64_t number;
    size_t before;
    bool found;

    if (r->e == NULL)
        make_entry(r, type);
    else if (GM_UNLIKELY(elements_timed(r->e)))
        kv_ttls_set(r, name, 0);
    if (entry_encoding(r->e) == ENC_TABLE)
        return members_put(kv, entry_object(r->e), name, value);
    c = entry_object(r->e);
    found = find_compact(r->e, name, &at);
    if (found && parts == 1)
        return PUT_UNCHANGED;
    if (found ? type == KV_HASH && value.len > FORM(kv, hash_listpack_max_value)
              : !stays_compact(kv, c, type, name, value))
        return members_put(kv, grow(kv, r->e), name, value);
    if (found && slice_eq(value_of_pair(c, at), value))
        return PUT_UNCHANGED;
    before = compact_bytes(c);
    if (type == KV_ZSET) {
        if (found)
            entry_object_set(r->e, compact_remove(c, at, 2));
        c = zset_compact_put(r->e, name, value);
    } else if (found) {
        compact_next(c, &at);
        c = compact_replace(c, at, value);
    } else if (type == KV_HASH) {
        c = compact_append(compact_append(c, name), value);
    } else if (!c->other && parse_integer(name, &number)) {
        c = intset_insert(c, at, number);
    } else {
        c = compact_append(c->other ? c : intset_to_items(c), name);
    }
    replace_compact(r, c, before);
    return found ? PUT_REPLACED : PUT_NEW;
}

bool elements_put(struct kv_ref *r, enum kv_type type, struct slice name, struct slice value)
{
    bool is_internal = r->db_index == KV_DB_INTERNAL;
    enum put_result result;

    if (GM_UNLIKELY(is_internal))
        kv_supersede_internal_element(r, name, &value);
    result = put_element(r, type, name, value);
    r->kv->superseded += result == PUT_REPLACED && !is_internal;
    return result == PUT_NEW;
}

static inline bool drop_element(struct kv_ref *r, struct slice name)
{
    unsigned parts = elements_parts(entry_type(r->e));
    struct compact *c;
    size_t before;
    uint32_t at;

    if (GM_UNLIKELY(elements_timed(r->e)))
        kv_ttls_set(r, name, 0);
    if (entry_encoding(r->e) == ENC_TABLE)
        return members_del(r->kv, entry_object(r->e), name);
    c = entry_object(r->e);
    if (!find_compact(r->e, name, &at))
        return false;
    before = compact_bytes(c);
    replace_compact(r, elements_are_intset(r->e) ? intset_remove(c, at) : compact_remove(c, at, parts),
                    before);
    return true;
}

bool elements_drop(struct kv_ref *r, struct slice name)
{
    bool is_internal = r->db_index == KV_DB_INTERNAL, existed;

    if (GM_UNLIKELY(is_internal))
        kv_supersede_internal_element(r, name, NULL);
    existed = drop_element(r, name);
    r->kv->superseded += existed && !is_internal;
    return existed;
}

uint64_t elements_count(const struct kv_entry *e)
{
    if (entry_encoding(e) == ENC_TABLE)
        return ((struct members *)entry_object(e))->table.count;
    return ((struct compact *)entry_object(e))->count / elements_parts(entry_type(e));
}

bool elements_find(const struct kv_entry *e, struct slice name, struct slice *ret_value)
{
    unsigned parts = elements_parts(entry_type(e));
    const struct compact *c = entry_object(e);
    uint32_t at;

    if (entry_encoding(e) == ENC_TABLE)
        return members_get(entry_object(e), name, parts == 2 ? ret_value : NULL);
    if (!find_compact(e, name, &at))
        return false;
    if (parts == 2) {
        compact_next(c, &at);
        *ret_value = compact_next(c, &at);
    }
    return true;
}

struct walk {
    const struct members *m;
    kv_element_fn *fn;
    void *arg;
    uint64_t *seen;
};

static void walk_one(void *element, void *arg)
{
    struct walk *w = arg;
    struct slice name, value;

    ++*w->seen;
    members_parts(w->m, element, &name, &value);
    w->fn(name, value, w->arg);
}

static void walk_compact(const struct compact *c, enum kv_type type, kv_element_fn *fn, void *arg)
{
    uint8_t score[8];

    for (uint32_t at = 0; at < c->len;) {
        struct slice name = compact_next(c, &at), value = type != KV_SET ? compact_next(c, &at) : SLICE_NONE;

        fn(name, type == KV_ZSET ? zset_score_bytes(zset_score(value), score) : value, arg);
    }
}

static void walk_intset(const struct compact *c, kv_element_fn *fn, void *arg)
{
    uint8_t text[DECIMAL_MAX];

    for (uint32_t i = 0; i < c->count; i++)
        fn(intset_text(c, i, text), SLICE_NONE, arg);
}

void elements_walk(const struct kv_entry *e, kv_element_fn *fn, void *arg)
{
    if (entry_encoding(e) == ENC_TABLE) {
        uint64_t seen = 0;
        struct walk w = {entry_object(e), fn, arg, &seen};

        table_each(&w.m->table, walk_one, &w);
    } else if (elements_are_intset(e)) {
        walk_intset(entry_object(e), fn, arg);
    } else {
        walk_compact(entry_object(e), entry_type(e), fn, arg);
    }
}

/* ---- hiding expired fields ---- */

static bool is_expired(const struct kv_ref *r, struct slice name, int64_t now_ms)
{
    int64_t at = kv_ttls_get(r, name);

    return at != 0 && at <= now_ms;
}

/* Whether any field of the hash has expired. */
static bool has_expired(const struct kv_ref *r, int64_t now_ms)
{
    return GM_UNLIKELY(elements_timed(r->e)) && kv_ttls_due(r, now_ms) != 0;
}

struct live_filter {
    const struct kv_ref *r;
    int64_t now_ms;
    kv_element_fn *fn;
    void *arg;
};

static void emit_if_live(struct slice name, struct slice value, void *arg)
{
    struct live_filter *l = arg;

    if (!is_expired(l->r, name, l->now_ms))
        l->fn(name, value, l->arg);
}

uint64_t kv_elements_scan(struct kv_ctx *c, struct slice key, enum kv_type type, uint64_t cursor,
                          uint32_t count, kv_element_fn *fn, void *arg)
{
    struct live_filter live_filter = {.now_ms = c->now_ms, .fn = fn, .arg = arg};
    struct walk w = {.fn = fn, .arg = arg};
    uint64_t buckets = 0, seen = 0;
    struct kv_ref r;

    if (!kv_ref_read(c, key, &r) || entry_type(r.e) != type)
        return 0;
    if (has_expired(&r, c->now_ms)) {
        live_filter.r = &r;
        w.fn = emit_if_live;
        w.arg = &live_filter;
    }
    if (entry_encoding(r.e) != ENC_TABLE) {
        elements_walk(r.e, w.fn, w.arg);
        return 0;
    }
    w.m = entry_object(r.e);
    w.seen = &seen;
    do {
        cursor = table_scan(&w.m->table, cursor, walk_one, &w);
    } while (cursor != 0 && seen < count && ++buckets < (uint64_t)count * 10);
    return cursor;
}

/* ---- commands ---- */

int kv_elements_put(struct kv_ctx *c, struct slice key, enum kv_type type, const struct slice *items,
                    size_t n, uint64_t *ret_added)
{
    unsigned parts = elements_parts(type);
    enum effect_kind kind = elements_put_kind(type);
    struct kv_ref r;
    struct buf *b = kv_value_begin(c->kv);

    *ret_added = 0;
    if (!kv_key_fits(c->kv, key) || !kv_elements_fit(c->kv, items, n, parts, 0))
        return ERR_TOO_LARGE;
    if (kv_ref_write(c, key, &r) && entry_type(r.e) != type)
        return ERR_WRONG_TYPE;
    for (size_t i = 0; i < n; i++) {
        const struct slice *item = items + i * parts;
        bool due = r.e != NULL && GM_UNLIKELY(elements_timed(r.e)) && is_expired(&r, item[0], c->now_ms);
        bool is_new = elements_put(&r, type, item[0], parts == 2 ? item[1] : SLICE_NONE);

        *ret_added += is_new || due;
        if (!is_new && parts == 1)
            continue;
        kv_value_room(c, kind, key, kv_lslice_size(item[0]) + (parts == 2 ? kv_lslice_size(item[1]) : 0));
        buf_put_lslice(b, item[0]);
        if (parts == 2)
            buf_put_lslice(b, item[1]);
    }
    if (b->len != 0) {
        effect_add(c->fx, kind, c->db, key, buf_slice(b));
        kv_ref_touch(&r);
    }
    kv_value_done(c->kv);
    return 0;
}

int kv_elements_take(struct kv_ctx *c, struct slice key, enum kv_type type, const struct slice *names,
                     size_t n, kv_element_fn *fn, void *arg, uint64_t *ret_removed)
{
    struct kv_ref r;
    struct buf *b = kv_value_begin(c->kv);

    *ret_removed = 0;
    if (!kv_ref_write(c, key, &r)) {
        for (size_t i = 0; i < n && fn != NULL; i++)
            fn(names[i], SLICE_NONE, arg);
        return 0;
    }
    if (entry_type(r.e) != type)
        return ERR_WRONG_TYPE;
    for (size_t i = 0; i < n; i++) {
        if (fn != NULL) {
            struct slice value = SLICE_NONE;

            if (elements_find(r.e, names[i], &value) && elements_timed(r.e) &&
                is_expired(&r, names[i], c->now_ms))
                value = SLICE_NONE;
            fn(names[i], value, arg);
        }
        if (elements_drop(&r, names[i])) {
            kv_value_room(c, drop_kind(type), key, kv_lslice_size(names[i]));
            buf_put_lslice(b, names[i]);
            ++*ret_removed;
        }
    }
    if (*ret_removed != 0) {
        kv_ref_touch(&r);
        if (elements_count(r.e) == 0) {
            effect_add(c->fx, EFFECT_KV_DEL, c->db, key, SLICE_NONE);
            kv_ref_remove(&r);
        } else {
            effect_add(c->fx, drop_kind(type), c->db, key, buf_slice(b));
        }
    }
    kv_value_done(c->kv);
    return 0;
}

int kv_elements_get(struct kv_ctx *c, struct slice key, enum kv_type type, struct slice name,
                    struct slice *ret_value)
{
    struct kv_ref r;

    if (!kv_ref_read(c, key, &r))
        return ERR_NOT_FOUND;
    if (entry_type(r.e) != type)
        return ERR_WRONG_TYPE;
    if (!elements_find(r.e, name, ret_value))
        return ERR_NOT_FOUND;
    return GM_UNLIKELY(elements_timed(r.e)) && is_expired(&r, name, c->now_ms) ? ERR_NOT_FOUND : 0;
}

const struct kv_entry *kv_set_lookup(struct kv_ctx *c, struct slice key)
{
    struct kv_ref r;

    return kv_ref_read(c, key, &r) && entry_type(r.e) == KV_SET ? r.e : NULL;
}

bool kv_set_contains(const struct kv_entry *set, struct slice member)
{
    struct slice none;

    return set != NULL && elements_find(set, member, &none);
}

int kv_elements_len(struct kv_ctx *c, struct slice key, enum kv_type type, uint64_t *ret)
{
    struct kv_ref r;

    *ret = 0;
    if (!kv_ref_read(c, key, &r))
        return 0;
    if (entry_type(r.e) != type)
        return ERR_WRONG_TYPE;
    *ret = elements_count(r.e);
    if (GM_UNLIKELY(elements_timed(r.e)))
        *ret -= kv_ttls_due(&r, c->now_ms);
    return 0;
}

int kv_elements_each(struct kv_ctx *c, struct slice key, enum kv_type type, kv_element_fn *fn, void *arg)
{
    struct kv_ref r;

    if (!kv_ref_read(c, key, &r))
        return 0;
    if (entry_type(r.e) != type)
        return ERR_WRONG_TYPE;
    if (has_expired(&r, c->now_ms)) {
        struct live_filter live_filter = {&r, c->now_ms, fn, arg};

        elements_walk(r.e, emit_if_live, &live_filter);
    } else {
        elements_walk(r.e, fn, arg);
    }
    return 0;
}
