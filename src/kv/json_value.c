#include "kv/json_value.h"

#include "base/hash.h"
#include "base/mem.h"
#include "base/memory_budget.h"
#include "kv/entry.h"

enum {
    UNINDEXED_MAX = 32, /* members that are searched linearly */
    INDEX_LOG_MIN = 6,
    INDEXED_MEMBER_BYTES = 2 * sizeof(struct doc_value) + 2 * sizeof(uint32_t),
    BYTES_PER_STEP = 64,
};

uint64_t doc_own_bytes(const struct doc_value *v)
{
    if (v->type == DOC_STRING)
        return v->len <= DOC_INLINE_MAX ? 0 : size_class(v->len);
    if (v->index_log != 0)
        return (uint64_t)INDEXED_MEMBER_BYTES << v->index_log;
    return size_class(doc_item_count(v) * sizeof(*v));
}

uint64_t doc_bytes(const struct doc_value *v)
{
    uint64_t bytes = doc_own_bytes(v);

    for (size_t i = 0, n = doc_item_count(v); i < n; i++)
        bytes += doc_bytes(&v->items[i]);
    return bytes;
}

unsigned doc_depth(const struct doc_value *v)
{
    unsigned deepest = 0;

    for (size_t i = 0, n = doc_item_count(v); i < n; i++) {
        unsigned depth = doc_depth(&v->items[i]);

        deepest = MAX_OF(deepest, depth);
    }
    return deepest + doc_is_container(v);
}

void doc_fini(struct doc_value *v)
{
    for (size_t i = 0, n = doc_item_count(v); i < n; i++)
        doc_fini(&v->items[i]);
    if (doc_own_bytes(v) != 0)
        mem_free(v->text);
    *v = (struct doc_value){0};
}

struct doc_value doc_clone(const struct doc_value *v)
{
    struct doc_value copy = *v;
    size_t bytes = doc_own_bytes(v);

    if (bytes != 0)
        copy.text = memcpy(mem_alloc(bytes), v->text, bytes);
    for (size_t i = 0, n = doc_item_count(v); i < n; i++)
        copy.items[i] = doc_clone(&v->items[i]);
    return copy;
}

bool doc_equal(const struct doc_value *a, const struct doc_value *b, uint64_t *steps)
{
    ++*steps;
    if (a->type != b->type || a->len != b->len)
        return false;
    if (a->type == DOC_STRING) {
        *steps += a->len / BYTES_PER_STEP;
        return slice_eq(doc_text(a), doc_text(b));
    }
    if (!doc_is_container(a))
        return a->type == DOC_DOUBLE ? a->real == b->real : a->integer == b->integer;
    for (uint32_t i = 0; i < a->len; i++) {
        const struct doc_value *other = doc_child(b, i);

        if (a->type == DOC_OBJECT) {
            *steps += doc_name(a, i).len / BYTES_PER_STEP;
            other = doc_object_find(b, doc_name(a, i));
        }
        if (other == NULL || !doc_equal(doc_child(a, i), other, steps))
            return false;
    }
    return true;
}

/* Adapts the allocation to a changed `len` or `index_log`. */
static void reallocate(struct doc_value *v, size_t old_bytes)
{
    size_t bytes = doc_own_bytes(v);

    if (bytes == old_bytes)
        return;
    if (bytes == 0)
        mem_free(v->text);
    v->text = bytes == 0 ? NULL : mem_realloc(old_bytes == 0 ? NULL : v->text, bytes);
}

static void set_length(struct doc_value *v, uint32_t len)
{
    size_t old_bytes = doc_own_bytes(v);

    v->len = len;
    reallocate(v, old_bytes);
}

/* ---- strings and arrays ---- */

void doc_string_append(struct doc_value *string, struct slice tail)
{
    struct doc_value old = *string;
    uint8_t *text;

    if (tail.len == 0)
        return;
    set_length(string, old.len + (uint32_t)tail.len);
    text = (uint8_t *)doc_text(string).data;
    if (old.len <= DOC_INLINE_MAX)
        memcpy(text, old.short_text, DOC_INLINE_MAX);
    memcpy(text + old.len, tail.data, tail.len);
}

struct doc_value doc_string(struct slice text)
{
    struct doc_value v = {.type = DOC_STRING};

    doc_string_append(&v, text);
    return v;
}

void doc_array_resize(struct doc_value *array, uint32_t len)
{
    uint32_t i = array->len;

    set_length(array, len);
    for (; i < len; i++)
        array->items[i] = (struct doc_value){0};
}

struct doc_value *doc_array_push(struct doc_value *array)
{
    doc_array_resize(array, array->len + 1);
    return &array->items[array->len - 1];
}

/* ---- objects: the index uses linear probing, and a slot holds a member's position plus one ---- */

static uint32_t slot_count(const struct doc_value *object)
{
    return 2U << object->index_log;
}

static uint32_t *index_of(const struct doc_value *object)
{
    return (uint32_t *)(object->items + slot_count(object));
}

/* The slot of a name, or the free slot where it belongs. */
static uint32_t *find_slot(const struct doc_value *object, struct slice name)
{
    uint32_t *index = index_of(object), mask = slot_count(object) - 1;
    uint32_t at = (uint32_t)hash_bytes(name.data, name.len) & mask;

    while (index[at] != 0 && !slice_eq(doc_name(object, index[at] - 1), name))
        at = (at + 1) & mask;
    return &index[at];
}

static void index_member(struct doc_value *object, uint32_t i)
{
    *find_slot(object, doc_name(object, i)) = i + 1;
}

static void unindex_member(struct doc_value *object, uint32_t i)
{
    uint32_t *index = index_of(object), mask = slot_count(object) - 1;
    uint32_t at = (uint32_t)(find_slot(object, doc_name(object, i)) - index);

    index[at] = 0;
    for (at = (at + 1) & mask; index[at] != 0; at = (at + 1) & mask) {
        uint32_t displaced = index[at] - 1;

        index[at] = 0;
        index_member(object, displaced);
    }
}

static void rebuild_index(struct doc_value *object, unsigned index_log)
{
    size_t old_bytes = doc_own_bytes(object);

    object->index_log = index_log < INDEX_LOG_MIN ? 0 : (uint8_t)index_log;
    reallocate(object, old_bytes);
    if (object->index_log == 0)
        return;
    memset(index_of(object), 0, slot_count(object) * sizeof(uint32_t));
    for (uint32_t i = 0; i < object->len; i++)
        index_member(object, i);
}

struct doc_value *doc_object_find(const struct doc_value *object, struct slice name)
{
    if (object->index_log != 0) {
        uint32_t slot = *find_slot(object, name);

        return slot == 0 ? NULL : doc_child(object, slot - 1);
    }
    for (uint32_t i = 0; i < object->len; i++)
        if (slice_eq(doc_name(object, i), name))
            return doc_child(object, i);
    return NULL;
}

struct doc_value *doc_object_put(struct doc_value *object, struct slice name)
{
    struct doc_value *member = doc_object_find(object, name);
    uint32_t i = object->len;

    if (member != NULL)
        return member;
    if (object->index_log == 0 && i == UNINDEXED_MAX)
        rebuild_index(object, INDEX_LOG_MIN);
    else if (object->index_log != 0 && i == 1U << object->index_log)
        rebuild_index(object, object->index_log + 1U);
    set_length(object, i + 1);
    member = doc_child(object, i);
    member[-1] = doc_string(name);
    member[0] = (struct doc_value){0};
    if (object->index_log != 0)
        index_member(object, i);
    return member;
}

void doc_object_remove(struct doc_value *object, struct doc_value *member)
{
    uint32_t i = (uint32_t)((member - object->items) / 2), last = object->len - 1;

    if (object->index_log != 0) {
        unindex_member(object, i);
        if (i != last)
            *find_slot(object, doc_name(object, last)) = i + 1;
    }
    doc_fini(member - 1);
    doc_fini(member);
    memmove(member - 1, doc_child(object, last) - 1, 2 * sizeof(*member));
    set_length(object, last);
    if (last < (1U << object->index_log) / 4)
        rebuild_index(object, object->index_log - 1U);
}

int doc_meter_add(struct doc_meter *m, uint64_t bytes)
{
    if (m == NULL)
        return 0;
    m->bytes += bytes;
    if (m->bytes > m->max)
        return ERR_TOO_LARGE;
    if (m->bytes - m->claimed < BUDGET_LARGE)
        return 0;
    if (!budget_claim(m->bytes - m->claimed))
        return ERR_NOMEM;
    m->claimed = m->bytes;
    return 0;
}
