/* Strings: inline up to 512 bytes, integers as such, longer ones as a blob of their own. */
#include "base/decimal.h"
#include "base/err.h"
#include "base/large_block.h"
#include "base/mem.h"
#include "base/memory_budget.h"
#include "kv/shared_string.h"
#include "kv/state.h"

struct slice kv_string_bytes(struct kv *kv, const struct kv_entry *e)
{
    switch (entry_encoding(e)) {
    case ENC_INT: {
        buf_clear(&kv->scratch);
        buf_advance(&kv->scratch, decimal_put_signed(buf_reserve(&kv->scratch, DECIMAL_MAX), (int64_t)entry_payload(e)));
        return buf_slice(&kv->scratch);
    }
    case ENC_BLOB: {
        const struct blob *b = entry_object(e);

        return slice_of(b->data, (size_t)b->len);
    }
    default:
        return entry_inline_value(e);
    }
}

static bool is_integer(struct slice value, int64_t *ret)
{
    if (value.len == 0 || value.len > 20 || value.data[0] > '9')
        return false;
    if (value.data[0] == '-' && (value.len == 1 || value.data[1] == '0'))
        return false;
    return slice_to_i64(value, ret);
}

static struct blob *blob_new(struct kv *kv, size_t len)
{
    size_t n = size_class(sizeof(struct blob) + len);
    struct blob *b = mem_alloc(n);

    CHECK(n <= UINT32_MAX);
    *b = (struct blob){.len = len, .cap = (uint32_t)(n - sizeof(*b)), .refs = 1};
    *kv->bytes += n;
    return b;
}

static bool is_shared(const struct blob *b)
{
    return __atomic_load_n(&b->refs, __ATOMIC_ACQUIRE) != 1;
}

static struct blob *blob_of(struct slice value)
{
    struct blob *b = (struct blob *)((uintptr_t)value.data - offsetof(struct blob, data));

    _Static_assert(KV_SHARED_STRING_MIN > ENTRY_INLINE_MAX, "only a blob can be shared");
    CHECK(value.len >= KV_SHARED_STRING_MIN && b->len == value.len);
    return b;
}

bool kv_string_is_shared(struct slice value)
{
    return is_shared(blob_of(value));
}

/* What the memory budget counts for writable_blob's copy while the blob is shared. That copy cannot be refused. */
static int64_t room_for_copy(const struct blob *b)
{
    return b->len >= LARGE_BLOCK ? b->cap : 0;
}

void *kv_string_ref(struct slice value)
{
    struct blob *b = blob_of(value);

    if (__atomic_add_fetch(&b->refs, 1, __ATOMIC_RELAXED) == 2 && room_for_copy(b) != 0)
        budget_add_unmapped(room_for_copy(b));
    return b;
}

void kv_string_unref(void *ref)
{
    struct blob *b = ref;
    int64_t room = room_for_copy(b);
    uint32_t left = is_shared(b) ? __atomic_sub_fetch(&b->refs, 1, __ATOMIC_ACQ_REL) : 0;

    if (left == 0)
        mem_free(b);
    else if (left == 1 && room != 0)
        budget_add_unmapped(-room);
}

/* Returns the entry's blob, after replacing it with a copy if it is shared. */
static struct blob *writable_blob(struct kv *kv, struct kv_entry *e)
{
    struct blob *old = entry_object(e), *b;

    if (GM_LIKELY(!is_shared(old)))
        return old;
    b = blob_new(kv, old->cap);
    b->len = old->len;
    memcpy(b->data, old->data, (size_t)old->len);
    kv_entry_release_object(kv, e);
    entry_object_set(e, b);
    return b;
}

/* `number` is the value if its encoding is ENC_INT. */
static inline bool has_value(const struct kv_ref *r, struct slice value, enum kv_encoding encoding,
                             int64_t number)
{
    if (entry_type(r->e) != KV_STRING)
        return false;
    if (entry_encoding(r->e) == ENC_INT)
        return encoding == ENC_INT && (int64_t)entry_payload(r->e) == number;
    return slice_eq(kv_string_bytes(r->kv, r->e), value);
}

/* `is_patch`: the caller has decided whether the old value is superseded. */
static void put_value(struct kv_ref *r, struct slice value, int64_t expire_at, bool is_patch)
{
    struct kv_entry *e = r->e;
    int64_t number = 0;
    enum kv_encoding encoding;

    if (is_integer(value, &number))
        encoding = ENC_INT;
    else
        encoding = value.len <= ENTRY_INLINE_MAX ? ENC_RAW : ENC_BLOB;
    if (e != NULL && !is_patch && !has_value(r, value, encoding, number))
        kv_ref_supersede(r);

    /* In place where shape and size class stay the same. */
    if (e != NULL && entry_type(e) == KV_STRING && entry_encoding(e) == encoding &&
        ((e->flags & ENTRY_TTL) != 0) == (expire_at != 0)) {
        bool fits = true;

        if (encoding == ENC_RAW)
            fits = size_class(entry_size_of(e)) ==
                   size_class(entry_size(ENC_RAW, r->key.len, expire_at != 0, value.len));
        else if (encoding == ENC_BLOB)
            fits = size_class(sizeof(struct blob) + value.len) == sizeof(struct blob) + ((struct blob *)entry_object(e))->cap &&
                   !is_shared(entry_object(e));
        if (fits) {
            e->flags &= (uint8_t)~ENTRY_PATCHED;
            if (expire_at != 0)
                memcpy(e->data, &expire_at, 8);
            if (encoding == ENC_INT) {
                entry_payload_set(e, (uint64_t)number);
            } else if (encoding == ENC_RAW) {
                uint8_t *to = (uint8_t *)entry_inline_value(e).data;

                e->value_len = (uint16_t)value.len;
                if (value.len != 0)
                    memcpy(to, value.data, value.len);
            } else {
                struct blob *b = entry_object(e);

                b->len = value.len;
                memcpy(b->data, value.data, value.len);
            }
            return;
        }
    }

    e = entry_new(KV_STRING, encoding, r->key, expire_at, encoding == ENC_RAW ? value.len : 0);
    if (encoding == ENC_INT) {
        entry_payload_set(e, (uint64_t)number);
    } else if (encoding == ENC_RAW) {
        if (value.len != 0)
            memcpy((uint8_t *)entry_inline_value(e).data, value.data, value.len);
    } else {
        struct blob *b = blob_new(r->kv, value.len);

        memcpy(b->data, value.data, value.len);
        entry_object_set(e, b);
    }
    if (r->e == NULL) {
        kv_ref_insert(r, e);
        return;
    }
    kv_ref_part(r);
    kv_entry_release_object(r->kv, r->e);
    kv_ref_replace(r, e);
}

void kv_string_put(struct kv_ref *r, struct slice value, int64_t expire_at)
{
    put_value(r, value, expire_at, false);
}

/* Makes a string a blob of at least `room` bytes, at least doubling when it grows, and returns it. */
static struct blob *make_blob(struct kv_ref *r, size_t room)
{
    struct blob *b;
    struct slice now;
    struct kv_entry *e;

    if (r->e != NULL && entry_encoding(r->e) == ENC_BLOB) {
        size_t n;

        b = writable_blob(r->kv, r->e);
        if (b->cap >= room)
            return b;
        n = size_class(sizeof(*b) + MAX_OF(room, (size_t)b->cap + MIN_OF(b->cap, 1u << 20)));
        CHECK(n <= UINT32_MAX);
        *r->kv->bytes += n - (sizeof(*b) + b->cap);
        b = mem_realloc(b, n);
        b->cap = (uint32_t)(n - sizeof(*b));
        entry_object_set(r->e, b);
        return b;
    }
    now = r->e == NULL ? SLICE_NONE : kv_string_bytes(r->kv, r->e);
    b = blob_new(r->kv, MAX_OF(room, now.len));
    b->len = now.len;
    if (now.len != 0)
        memcpy(b->data, now.data, now.len);
    e = entry_new(KV_STRING, ENC_BLOB, r->key, r->e == NULL ? 0 : entry_expire_at(r->e), 0);
    entry_object_set(e, b);
    if (r->e == NULL)
        kv_ref_insert(r, e);
    else
        kv_ref_replace(r, e);
    return b;
}

int kv_string_put_range(struct kv_ref *r, uint64_t offset, struct slice part)
{
    uint64_t end = offset + part.len, old;
    bool patches = r->e != NULL || offset != 0;

    if (end < offset || end > r->kv->o.size_max)
        return ERR_TOO_LARGE;
    old = r->e == NULL ? 0 : entry_encoding(r->e) == ENC_BLOB ? ((struct blob *)entry_object(r->e))->len
                                                              : kv_string_bytes(r->kv, r->e).len;
    if (offset < old)
        kv_ref_supersede(r);
    if (MAX_OF(end, old) <= ENTRY_INLINE_MAX) {
        uint8_t value[ENTRY_INLINE_MAX];
        struct slice now = r->e == NULL ? SLICE_NONE : kv_string_bytes(r->kv, r->e);

        memset(value, 0, sizeof(value));
        if (now.len != 0)
            memcpy(value, now.data, now.len);
        if (part.len != 0)
            memcpy(value + offset, part.data, part.len);
        put_value(r, slice_of(value, (size_t)MAX_OF(end, old)), r->e == NULL ? 0 : entry_expire_at(r->e),
                  true);
        r->e->flags |= patches ? ENTRY_PATCHED : 0;
    } else {
        struct blob *b = make_blob(r, (size_t)MAX_OF(end, old));

        if (offset > b->len)
            memset(b->data + b->len, 0, (size_t)(offset - b->len));
        if (part.len != 0)
            memcpy(b->data + offset, part.data, part.len);
        b->len = MAX_OF(end, b->len);
    }
    return 0;
}

/* ---- commands --------------------------------------------------------------------------------------------------------- */

int kv_string_get(struct kv_ctx *c, struct slice key, struct slice *ret)
{
    struct kv_ref r;

    if (!kv_ref_read(c, key, &r))
        return ERR_NOT_FOUND;
    if (entry_type(r.e) != KV_STRING)
        return ERR_WRONG_TYPE;
    *ret = kv_string_bytes(c->kv, r.e);
    return 0;
}

static void add_set_effect(struct kv_ctx *c, struct slice key, struct slice value, int64_t expire_at)
{
    uint8_t b[VARINT_MAX];
    struct slice parts[2] = {slice_of(b, varint_put(b, expire_at)), value};

    effect_add_parts(c->fx, EFFECT_KV_STRING_SET, c->db, key, parts, 2);
}

int kv_string_set(struct kv_ctx *c, struct slice key, struct slice value, int64_t expire_at)
{
    struct kv_ref r;

    if (GM_UNLIKELY(value.len > c->kv->o.size_max) || !kv_key_fits(c->kv, key))
        return ERR_TOO_LARGE;
    kv_ref_look_up(c, key, &r);
    if (r.e != NULL && GM_UNLIKELY(entry_is_expired(r.e, c->now_ms))) /* kv_ref_write, inline */
        kv_ref_expired(c, &r);
    if (GM_UNLIKELY(c->kv->tap != NULL))
        kv_tap_writing(c->kv, c->db, key);
    if (expire_at == KV_EXPIRE_KEEP)
        expire_at = r.e != NULL ? entry_expire_at(r.e) : 0;
    add_set_effect(c, key, value, expire_at);
    kv_string_put(&r, value, expire_at);
    kv_ref_touch(&r);
    return 0;
}

int kv_string_incr(struct kv_ctx *c, struct slice key, int64_t by, int64_t *ret)
{
    struct kv_ref r;
    int64_t now = 0;
    uint8_t text[DECIMAL_MAX];

    if (!kv_key_fits(c->kv, key))
        return ERR_TOO_LARGE;
    if (kv_ref_write(c, key, &r)) {
        if (entry_type(r.e) != KV_STRING)
            return ERR_WRONG_TYPE;
        if (entry_encoding(r.e) == ENC_INT)
            now = (int64_t)entry_payload(r.e);
        else if (!slice_to_i64(kv_string_bytes(c->kv, r.e), &now))
            return ERR_NOT_INTEGER;
    }
    if (__builtin_add_overflow(now, by, &now))
        return ERR_OVERFLOW;
    {
        struct slice value = slice_of(text, decimal_put_signed(text, now));
        int64_t expire_at = r.e == NULL ? 0 : entry_expire_at(r.e);

        add_set_effect(c, key, value, expire_at);
        kv_string_put(&r, value, expire_at);
    }
    kv_ref_touch(&r);
    *ret = now;
    return 0;
}

int kv_string_append(struct kv_ctx *c, struct slice key, struct slice tail, uint64_t *ret_len)
{
    uint64_t len;
    int err = kv_string_len(c, key, &len);

    if (err != 0)
        return err;
    return kv_string_set_range(c, key, len, tail, ret_len);
}

int kv_string_set_range(struct kv_ctx *c, struct slice key, uint64_t offset, struct slice part, uint64_t *ret_len)
{
    struct kv_ref r;
    uint64_t end = offset + part.len, old = 0;
    uint8_t b[VARINT_MAX];
    struct slice parts[2] = {slice_of(b, uvarint_put(b, offset)), part};

    if (end < offset || end > c->kv->o.size_max || !kv_key_fits(c->kv, key))
        return ERR_TOO_LARGE;
    if (kv_ref_write(c, key, &r)) {
        if (entry_type(r.e) != KV_STRING)
            return ERR_WRONG_TYPE;
        old = kv_string_bytes(c->kv, r.e).len;
    }
    /* SETRANGE with an empty value makes no key (Redis, t_string.c); APPEND of nothing to nothing does. */
    if (part.len == 0 && (r.e != NULL || offset != 0)) {
        *ret_len = old;
        return 0;
    }
    effect_add_parts(c->fx, EFFECT_KV_STRING_RANGE, c->db, key, parts, 2);
    CHECK(kv_string_put_range(&r, offset, part) == 0);
    kv_ref_touch(&r);
    *ret_len = MAX_OF(end, old);
    return 0;
}

int kv_string_len(struct kv_ctx *c, struct slice key, uint64_t *ret)
{
    struct kv_ref r;

    *ret = 0;
    if (!kv_ref_read(c, key, &r))
        return 0;
    if (entry_type(r.e) != KV_STRING)
        return ERR_WRONG_TYPE;
    *ret = kv_string_bytes(c->kv, r.e).len;
    return 0;
}
