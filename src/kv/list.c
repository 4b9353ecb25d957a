/* Lists: elements by a 64-bit logical index (P17), in chunks sorted by their first index. A push at the head is "element at head - 1", so that an
 * effect says the same however often it is replayed.
 *
 *   chunk: base index, count, bytes [begin, end) of a buffer of cap; an item is
 *     length (uvarint) | bytes | size of both before (uvarint, reversed: read from its end)
 *
 * so that a chunk is walked from either side, and filled from either side while it has room there. */
#include "base/memory_budget.h"
#include "base/bytes.h"
#include "base/err.h"
#include "base/mem.h"
#include "kv/change_hook.h"
#include "kv/state.h"

static uint32_t chunk_bytes(const struct kv *kv)
{
    return __atomic_load_n(&kv->forms->list_chunk_bytes, __ATOMIC_RELAXED);
}

struct chunk {
    int64_t base;
    uint32_t count;
    uint32_t begin, end, cap;
    uint8_t data[];
};

struct chunk_array {
    uint64_t bytes; /* of the array and its chunks */
    uint32_t first, room;
    struct chunk *items[]; /* [first, first + n) of room */
};

/* A list that never had a second chunk needs no array. */
struct kv_list {
    union {
        struct chunk_array *array;
        struct chunk *only;
    };
    uint32_t n;
    bool has_array;
    bool was_long; /* list_is_short */
};

static size_t chunk_size(const struct chunk *k)
{
    return size_class(sizeof(*k) + k->cap);
}

static int64_t chunk_end(const struct chunk *k)
{
    return k->base + k->count;
}

static struct chunk **chunks(const struct kv_list *l)
{
    return l->has_array ? l->array->items + l->array->first : (struct chunk **)&l->only;
}

static struct chunk *at(const struct kv_list *l, uint32_t i)
{
    return chunks(l)[i];
}

static void count(struct kv *kv, struct kv_list *l, size_t add, size_t sub)
{
    if (l->has_array)
        l->array->bytes += add - sub;
    *kv->bytes += add - sub;
}

static size_t back_put(uint8_t *p, uint64_t v)
{
    uint8_t b[VARINT_MAX];
    size_t n = uvarint_put(b, v);

    for (size_t i = 0; i < n; i++)
        p[i] = b[n - 1 - i];
    return n;
}

static size_t item_size(struct slice value)
{
    size_t n = uvarint_len(value.len) + value.len;

    return n + uvarint_len(n);
}

static void item_write(uint8_t *p, struct slice value)
{
    size_t n = uvarint_put(p, value.len);

    if (value.len != 0)
        memcpy(p + n, value.data, value.len);
    n += value.len;
    back_put(p + n, n);
}

/* The item at `pos`; returns the position behind it. */
static uint32_t item_read(const struct chunk *k, uint32_t pos, struct slice *ret)
{
    uint64_t len = 0;
    size_t n = uvarint_get(k->data + pos, k->data + k->end, &len);

    *ret = slice_of(k->data + pos + n, (size_t)len);
    return (uint32_t)(pos + item_size(*ret));
}

/* The position of the item that ends at `end`. */
static uint32_t item_before(const struct chunk *k, uint32_t end)
{
    uint64_t n = 0;
    unsigned shift = 0;

    for (;;) {
        uint8_t b = k->data[--end];

        n |= (uint64_t)(b & 0x7f) << shift;
        if (!(b & 0x80))
            return (uint32_t)(end - n);
        shift += 7;
    }
}

/* The position of element `index`, from the nearer side. */
static uint32_t item_position(const struct chunk *k, int64_t index)
{
    uint32_t i = (uint32_t)(index - k->base), pos;
    struct slice ignored;

    if (i <= k->count / 2) {
        for (pos = k->begin; i > 0; i--)
            pos = item_read(k, pos, &ignored);
    } else {
        pos = k->end;
        for (i = k->count - i; i > 0; i--)
            pos = item_before(k, pos);
    }
    return pos;
}

static struct kv_list *list_new(void)
{
    return mem_zalloc(sizeof(struct kv_list));
}

void list_free(void *p)
{
    struct kv_list *l = p;

    for (uint32_t i = 0; i < l->n; i++)
        mem_free(at(l, i));
    if (l->has_array)
        mem_free(l->array);
    mem_free(l);
}

uint64_t list_bytes(const struct kv_list *l)
{
    return l->has_array ? l->array->bytes : l->n == 0 ? 0 : chunk_size(l->only);
}

int64_t list_head(const struct kv_list *l)
{
    return l->n == 0 ? 0 : at(l, 0)->base;
}

int64_t list_tail(const struct kv_list *l)
{
    return l->n == 0 ? 0 : chunk_end(at(l, l->n - 1));
}


uint32_t list_chunks(const struct kv_list *l)
{
    return l->n;
}

/* The last chunk whose base is not above index, -1 when all are. */
static int64_t chunk_at_or_before(const struct kv_list *l, int64_t index)
{
    uint32_t lo = 0, hi = l->n;

    if (l->n != 0 && at(l, l->n - 1)->base <= index)
        return (int64_t)l->n - 1;
    while (lo < hi) {
        uint32_t mid = lo + (hi - lo) / 2;

        if (at(l, mid)->base <= index)
            lo = mid + 1;
        else
            hi = mid;
    }
    return (int64_t)lo - 1;
}

static size_t array_size(uint32_t room)
{
    return size_class(sizeof(struct chunk_array) + room * sizeof(struct chunk *));
}

/* As much room before as behind: pushes come from both sides. */
static void array_grow(struct kv *kv, struct kv_list *l)
{
    uint32_t room = l->n * 2 + 2;
    size_t old_size = l->has_array ? array_size(l->array->room) : 0;
    struct chunk_array *a = mem_alloc(array_size(room));

    *a = (struct chunk_array){.bytes = list_bytes(l), .first = (room - l->n) / 2, .room = room};
    memcpy(a->items + a->first, chunks(l), l->n * sizeof(a->items[0]));
    if (l->has_array)
        mem_free(l->array);
    l->array = a;
    l->has_array = true;
    count(kv, l, array_size(room), old_size);
}

static void chunk_insert(struct kv *kv, struct kv_list *l, uint32_t i, struct chunk *k)
{
    if (l->has_array ? l->array->first == 0 || l->array->first + l->n == l->array->room : l->n != 0)
        array_grow(kv, l);
    if (i == 0 && l->has_array)
        l->array->first--;
    else
        memmove(chunks(l) + i + 1, chunks(l) + i, (l->n - i) * sizeof(k));
    chunks(l)[i] = k;
    l->n++;
    count(kv, l, chunk_size(k), 0);
}

static void chunk_drop(struct kv *kv, struct kv_list *l, uint32_t i)
{
    struct chunk *k = at(l, i), **v = chunks(l);

    count(kv, l, 0, chunk_size(k));
    mem_free(k);
    if (i == 0 && l->has_array)
        l->array->first++;
    else
        memmove(v + i, v + i + 1, (l->n - i - 1) * sizeof(v[0]));
    l->n--;
    if (l->n == 0 && l->has_array)
        l->array->first = l->array->room / 2;
}

static struct chunk *chunk_new(int64_t base, uint32_t cap, bool fill_backwards)
{
    size_t n = size_class(sizeof(struct chunk) + cap);
    struct chunk *k = mem_alloc(n);

    cap = (uint32_t)(n - sizeof(*k));
    *k = (struct chunk){.base = base, .cap = cap, .begin = fill_backwards ? cap : 0, .end = fill_backwards ? cap : 0};
    return k;
}

/* Makes room for `need` more bytes on one side of chunk i, by growing or shifting; false when a chunk of its own is due. */
static bool chunk_room(struct kv *kv, struct kv_list *l, uint32_t i, size_t need, enum kv_end side)
{
    struct chunk *k = at(l, i), *bigger;
    uint32_t used = k->end - k->begin, cap;
    bool full;

    if (side == KV_TAIL ? k->cap - k->end >= need : k->begin >= need)
        return true;
    if (used + need > chunk_bytes(kv))
        return false;
    /* A full chunk grows by a size class. Otherwise it gets enough room for later pushes to pay for the shift. */
    cap = (uint32_t)(used + need);
    full = cap > k->cap;
    if (!full)
        cap = MAX_OF(k->cap, MIN_OF(cap + cap / 2, chunk_bytes(kv)));
    bigger = chunk_new(k->base, cap, false);
    bigger->count = k->count;
    if (full)
        bigger->begin = side == KV_TAIL ? 0 : bigger->cap - used;
    else if (i > 0 && side == KV_TAIL)
        bigger->begin = 0; /* never pushed at again on the other side */
    else if (side == KV_TAIL)
        bigger->begin = (bigger->cap - used - (uint32_t)need) / 4;
    else
        bigger->begin = bigger->cap - used - (l->n == 1 ? (bigger->cap - used - (uint32_t)need) / 4 : 0);
    bigger->end = bigger->begin + used;
    memcpy(bigger->data + bigger->begin, k->data + k->begin, used);
    count(kv, l, chunk_size(bigger), chunk_size(k));
    mem_free(k);
    chunks(l)[i] = bigger;
    return true;
}

static void chunk_append(struct chunk *k, struct slice value)
{
    item_write(k->data + k->end, value);
    k->end += (uint32_t)item_size(value);
    k->count++;
}

static void chunk_prepend(struct chunk *k, struct slice value)
{
    k->begin -= (uint32_t)item_size(value);
    item_write(k->data + k->begin, value);
    k->base--;
    k->count++;
}

/* Replaces an element where it stands. */
static void chunk_set(struct kv *kv, struct kv_list *l, uint32_t i, int64_t index, struct slice value)
{
    struct chunk *k = at(l, i), *to;
    uint32_t pos = item_position(k, index), next;
    struct slice old;
    size_t size = item_size(value);

    next = item_read(k, pos, &old);
    if (size == next - pos) {
        item_write(k->data + pos, value);
        return;
    }
    to = chunk_new(k->base, (uint32_t)(k->end - k->begin - (next - pos) + size), false);
    to->count = k->count;
    memcpy(to->data, k->data + k->begin, pos - k->begin);
    item_write(to->data + (pos - k->begin), value);
    memcpy(to->data + (pos - k->begin) + size, k->data + next, k->end - next);
    to->end = (uint32_t)(k->end - k->begin - (next - pos) + size);
    count(kv, l, chunk_size(to), chunk_size(k));
    mem_free(k);
    chunks(l)[i] = to;
}

void list_put(struct kv *kv, struct kv_list *l, int64_t index, struct slice value)
{
    int64_t i = chunk_at_or_before(l, index);
    size_t need = item_size(value);
    struct chunk *k;
    bool at_head;

    CHECK(index > -KV_LIST_INDEX_MAX && index < KV_LIST_INDEX_MAX);
    if (i >= 0 && index < chunk_end(at(l, (uint32_t)i))) {
        kv->superseded++;
        chunk_set(kv, l, (uint32_t)i, index, value);
        return;
    }
    if (i >= 0 && index == chunk_end(at(l, (uint32_t)i)) && chunk_room(kv, l, (uint32_t)i, need, KV_TAIL)) {
        chunk_append(at(l, (uint32_t)i), value);
        return;
    }
    if (i + 1 < (int64_t)l->n && index == at(l, (uint32_t)(i + 1))->base - 1 &&
        chunk_room(kv, l, (uint32_t)(i + 1), need, KV_HEAD)) {
        chunk_prepend(at(l, (uint32_t)(i + 1)), value);
        return;
    }
    at_head = i < 0 && l->n != 0;
    k = chunk_new(index, (uint32_t)MAX_OF(need, l->n == 0 ? (size_t)0 : (size_t)chunk_bytes(kv)), at_head);
    if (at_head) {
        k->base++;
        chunk_prepend(k, value);
    } else {
        chunk_append(k, value);
    }
    chunk_insert(kv, l, (uint32_t)(i + 1), k);
}

void list_cut_head(struct kv *kv, struct kv_list *l, int64_t head)
{
    kv->superseded += l->n != 0 && list_head(l) < head;
    while (l->n != 0 && chunk_end(at(l, 0)) <= head)
        chunk_drop(kv, l, 0);
    if (l->n != 0 && at(l, 0)->base < head) {
        struct chunk *k = at(l, 0);

        k->begin = item_position(k, head);
        k->count -= (uint32_t)(head - k->base);
        k->base = head;
    }
}

void list_cut_tail(struct kv *kv, struct kv_list *l, int64_t tail)
{
    kv->superseded += l->n != 0 && list_tail(l) > tail;
    while (l->n != 0 && at(l, l->n - 1)->base >= tail)
        chunk_drop(kv, l, l->n - 1);
    if (l->n != 0 && chunk_end(at(l, l->n - 1)) > tail) {
        struct chunk *k = at(l, l->n - 1);

        k->end = item_position(k, tail);
        k->count = (uint32_t)(tail - k->base);
    }
}

void list_walk(const struct kv_list *l, int64_t from, bool (*fn)(int64_t index, struct slice value, void *arg), void *arg)
{
    int64_t i = chunk_at_or_before(l, from);

    for (i = i < 0 ? 0 : i; i < (int64_t)l->n; i++) {
        const struct chunk *k = at(l, (uint32_t)i);
        int64_t index = MAX_OF(from, k->base);
        uint32_t pos;
        struct slice value;

        if (index >= chunk_end(k))
            continue;
        for (pos = item_position(k, index); index < chunk_end(k); index++) {
            pos = item_read(k, pos, &value);
            if (!fn(index, value, arg))
                return;
        }
    }
}

/* What an element takes in a listpack of Redis (listpack.c). */
static size_t packed_size(struct slice value)
{
    size_t n = value.len + (value.len < 64 ? 1 : value.len < 4096 ? 2 : 5);
    int64_t v;

    if (slice_to_i64(value, &v))
        n = v >= 0 && v < 128             ? 1
            : v >= -4096 && v < 4096      ? 2
            : v >= INT16_MIN && v <= INT16_MAX ? 3
            : v >= -(1 << 23) && v < 1 << 23 ? 4
            : v >= INT32_MIN && v <= INT32_MAX ? 5
                                               : 9;
    return n + (n < 128 ? 1 : n < 16384 ? 2 : n < 1 << 21 ? 3 : n < 1 << 28 ? 4 : 5);
}

struct packed {
    size_t size, size_max;
    uint64_t count, count_max;
};

static bool pack_one(int64_t index, struct slice value, void *arg)
{
    struct packed *p = arg;

    (void)index;
    p->size += packed_size(value);
    p->count++;
    return p->size <= p->size_max && p->count <= p->count_max;
}

/* Where a number of elements is the bound, a list that has passed it is short again at half of it, as in Redis. */
static void note_length(const struct kv *kv, struct kv_list *l, int64_t before, int64_t after)
{
    int32_t most = __atomic_load_n(&kv->forms->list_listpack_size, __ATOMIC_RELAXED);

    l->was_long = most > 0 && (l->was_long || before > most) && after > most / 2;
}

bool list_is_short(const struct kv *kv, const struct kv_list *l)
{
    int32_t wanted = __atomic_load_n(&kv->forms->list_listpack_size, __ATOMIC_RELAXED);
    struct packed p = {.size = 7, .size_max = 8192, .count_max = (uint64_t)MAX_OF(wanted, 1)};

    if (wanted < 0) {
        p.size_max = (size_t)4096 << (MIN_OF(-(int64_t)wanted, (int64_t)5) - 1);
        p.count_max = UINT64_MAX;
    }
    if (l->was_long)
        return false;
    list_walk(l, list_head(l), pack_one, &p);
    return p.size <= p.size_max && p.count <= p.count_max;
}

void list_walk_back(const struct kv_list *l, int64_t from, bool (*fn)(int64_t index, struct slice value, void *arg), void *arg)
{
    for (int64_t i = chunk_at_or_before(l, from); i >= 0; i--) {
        const struct chunk *k = at(l, (uint32_t)i);
        int64_t index = MIN_OF(from, chunk_end(k) - 1);
        uint32_t pos = index == chunk_end(k) - 1 ? k->end : item_position(k, index + 1);
        struct slice value;

        for (; index >= k->base; index--) {
            pos = item_before(k, pos);
            item_read(k, pos, &value);
            if (!fn(index, value, arg))
                return;
        }
    }
}

struct kv_entry *kv_list_entry(struct kv_ref *r)
{
    if (r->e == NULL) {
        struct kv_entry *e = entry_new(KV_LIST, ENC_LIST, r->key, 0, 0);

        entry_object_set(e, list_new());
        kv_ref_insert(r, e);
    }
    return r->e;
}

/* ---- inserting and removing in the middle: only the chunks concerned are rewritten, the others get another base -------------- */

/* A chunk just large enough for the items at the bytes [from, to) of k and `spare` more bytes. */
static struct chunk *chunk_copy(const struct chunk *k, uint32_t from, uint32_t to, size_t spare)
{
    struct chunk *copy = chunk_new(k->base, (uint32_t)(to - from + spare), false);

    memcpy(copy->data, k->data + from, to - from);
    copy->end = to - from;
    copy->count = k->count;
    return copy;
}

/* Moves chunk i into an allocation of its size and `spare` more bytes. */
static struct chunk *chunk_resize(struct kv *kv, struct kv_list *l, uint32_t i, size_t spare)
{
    struct chunk *k = at(l, i), *to = chunk_copy(k, k->begin, k->end, spare);

    count(kv, l, chunk_size(to), chunk_size(k));
    mem_free(k);
    chunks(l)[i] = to;
    return to;
}

static void chunk_split(struct kv *kv, struct kv_list *l, uint32_t i, int64_t index)
{
    struct chunk *k = at(l, i);
    uint32_t pos = item_position(k, index);
    struct chunk *upper = chunk_copy(k, pos, k->end, 0);

    upper->base = index;
    upper->count = (uint32_t)(chunk_end(k) - index);
    k->count -= upper->count;
    k->end = pos;
    chunk_resize(kv, l, i, 0);
    chunk_insert(kv, l, i + 1, upper);
}

/* Before element `index` of chunk i, or at its end. */
static void chunk_add(struct kv *kv, struct kv_list *l, uint32_t i, int64_t index, struct slice value)
{
    struct chunk *k = at(l, i);
    size_t size = item_size(value);
    uint32_t pos;

    if (k->cap - k->end < size)
        k = chunk_resize(kv, l, i, size);
    pos = item_position(k, index);
    memmove(k->data + pos + size, k->data + pos, k->end - pos);
    item_write(k->data + pos, value);
    k->end += (uint32_t)size;
    k->count++;
}

static bool chunk_accepts(const struct kv *kv, const struct kv_list *l, int64_t i, int64_t index, struct slice value)
{
    const struct chunk *k = i >= 0 && i < (int64_t)l->n ? at(l, (uint32_t)i) : NULL;

    return k != NULL && k->base <= index && index <= chunk_end(k) && k->end - k->begin + item_size(value) <= chunk_bytes(kv);
}

void list_insert_at(struct kv *kv, struct kv_list *l, enum kv_end side, int64_t index, struct slice value)
{
    int64_t i = chunk_at_or_before(l, index - 1);

    if (i >= 0 && index < chunk_end(at(l, (uint32_t)i)) && !chunk_accepts(kv, l, i, index, value))
        chunk_split(kv, l, (uint32_t)i, index);
    if (!chunk_accepts(kv, l, i, index, value)) {
        i++;
        if (!chunk_accepts(kv, l, i, index, value))
            chunk_insert(kv, l, (uint32_t)i, chunk_new(index, (uint32_t)item_size(value), false));
    }
    chunk_add(kv, l, (uint32_t)i, index, value);
    if (side == KV_HEAD) {
        for (uint32_t j = 0; j <= i; j++)
            at(l, j)->base--;
    } else {
        for (uint32_t j = (uint32_t)i + 1; j < l->n; j++)
            at(l, j)->base++;
    }
}

/* Removes the chunk's elements that are in `runs`, whose current run ends above the chunk's base. */
static void chunk_remove_runs(struct chunk *k, struct list_runs runs)
{
    int64_t index = MAX_OF(k->base, runs.from), end = chunk_end(k);
    uint32_t read = item_position(k, index), write = read;
    struct slice ignored;

    for (; runs.from < end; list_runs_next(&runs)) {
        uint32_t kept = read;

        for (; index < runs.from; index++)
            read = item_read(k, read, &ignored);
        memmove(k->data + write, k->data + kept, read - kept);
        write += read - kept;
        for (; index < MIN_OF(runs.to, end); index++, k->count--)
            read = item_read(k, read, &ignored);
    }
    memmove(k->data + write, k->data + read, k->end - read);
    k->end -= read - write;
}

void list_remove_runs(struct kv *kv, struct kv_list *l, enum kv_end side, struct list_runs runs)
{
    int64_t shift = side == KV_HEAD ? runs.total : 0, length = list_tail(l) - list_head(l);
    uint32_t i = side == KV_HEAD ? 0 : (uint32_t)MAX_OF(chunk_at_or_before(l, runs.from), (int64_t)0), kept = i;

    kv->superseded++;
    note_length(kv, l, length, length - runs.total);
    for (; i < l->n && (side == KV_TAIL || shift != 0); i++) {
        struct chunk *k = at(l, i);

        while (runs.to <= k->base)
            shift -= list_runs_next(&runs);
        if (runs.from < chunk_end(k)) {
            chunk_remove_runs(k, runs);
            if (k->count == 0) {
                count(kv, l, 0, chunk_size(k));
                mem_free(k);
                continue;
            }
            if (k->end - k->begin < k->cap / 2)
                k = chunk_resize(kv, l, i, 0);
        }
        k->base = MIN_OF(k->base, runs.from) + shift;
        chunks(l)[kept++] = k;
    }
    if (side == KV_HEAD && kept != i && l->has_array) {
        memmove(chunks(l) + (i - kept), chunks(l), kept * sizeof(chunks(l)[0]));
        l->array->first += i - kept;
    }
    l->n -= i - kept;
}

/* ---- commands --------------------------------------------------------------------------------------------------------- */

int kv_list_push(struct kv_ctx *c, struct slice key, enum kv_end end, const struct slice *values, size_t n, bool only_if_exists,
                 uint64_t *ret_len)
{
    struct kv_ref r;
    struct kv_list *l;
    struct buf *b = kv_value_begin(c->kv);
    int64_t first;

    *ret_len = 0;
    if (!kv_key_fits(c->kv, key))
        return ERR_TOO_LARGE;
    if (kv_ref_write(c, key, &r)) {
        if (entry_type(r.e) != KV_LIST)
            return ERR_WRONG_TYPE;
    } else if (only_if_exists) {
        return 0;
    }
    if (n == 0) {
        if (r.e != NULL)
            *ret_len = (uint64_t)(list_tail(entry_object(r.e)) - list_head(entry_object(r.e)));
        return 0;
    }
    /* LPUSH a b c leaves c b a: the first index is that of the last value. */
    first = r.e == NULL ? 0 : end == KV_TAIL ? list_tail(entry_object(r.e)) : list_head(entry_object(r.e));
    if (end == KV_HEAD)
        first -= (int64_t)n;
    if (!kv_elements_fit(c->kv, values, n, 1, MAX_OF(varint_len(first), varint_len(first + (int64_t)n))))
        return ERR_TOO_LARGE;
    l = entry_object(kv_list_entry(&r));
    buf_put_varint(b, first);
    for (size_t i = 0; i < n; i++) {
        struct slice value = end == KV_TAIL ? values[i] : values[n - 1 - i];

        if (GM_UNLIKELY(b->len + kv_lslice_size(value) > kv_effect_max(c->kv))) {
            kv_value_room(c, EFFECT_KV_LIST_PUT, key, kv_lslice_size(value));
            buf_put_varint(b, first + (int64_t)i);
        }
        buf_put_lslice(b, value);
        list_put(c->kv, l, end == KV_TAIL ? first + (int64_t)i : first + (int64_t)(n - 1 - i), values[i]);
    }
    effect_add(c->fx, EFFECT_KV_LIST_PUT, c->db, key, buf_slice(b));
    kv_value_done(c->kv);
    *ret_len = (uint64_t)(list_tail(l) - list_head(l));
    kv_ref_touch(&r);
    kv_blocked_ready(c->kv, c->db, key);
    return 0;
}

void kv_list_cut(struct kv_ctx *c, struct kv_ref *r, enum kv_end end, int64_t limit)
{
    struct kv_list *l = entry_object(r->e);
    uint8_t b[VARINT_MAX];

    effect_add(c->fx, end == KV_HEAD ? EFFECT_KV_LIST_HEAD : EFFECT_KV_LIST_TAIL, c->db, r->key, slice_of(b, varint_put(b, limit)));
    note_length(c->kv, l, list_tail(l) - list_head(l), end == KV_HEAD ? list_tail(l) - limit : limit - list_head(l));
    if (end == KV_HEAD)
        list_cut_head(c->kv, l, limit);
    else
        list_cut_tail(c->kv, l, limit);
}

struct take {
    uint64_t left;
    void (*fn)(struct slice value, void *arg);
    void *arg;
};

static bool take_one(int64_t index, struct slice value, void *arg)
{
    struct take *t = arg;

    (void)index;
    t->fn(value, t->arg);
    return --t->left != 0;
}

static void put_popped(struct slice value, void *arg)
{
    buf_put_slice(arg, value);
}

int kv_list_pop(struct kv_ctx *c, struct slice key, enum kv_end end, struct buf *out)
{
    return kv_list_pop_many(c, key, end, 1, put_popped, out);
}

int kv_list_pop_many(struct kv_ctx *c, struct slice key, enum kv_end end, uint64_t count, void (*fn)(struct slice value, void *arg), void *arg)
{
    struct kv_ref r;
    struct kv_list *l;
    uint64_t len;
    int64_t limit;

    if (!kv_ref_write(c, key, &r))
        return ERR_NOT_FOUND;
    if (entry_type(r.e) != KV_LIST)
        return ERR_WRONG_TYPE;
    l = entry_object(r.e);
    len = (uint64_t)(list_tail(l) - list_head(l));
    if (len == 0)
        return ERR_NOT_FOUND;
    if (count == 0)
        return 0;
    count = MIN_OF(count, len);
    limit = end == KV_HEAD ? list_head(l) + (int64_t)count : list_tail(l) - (int64_t)count;
    if (end == KV_HEAD)
        list_walk(l, list_head(l), take_one, &(struct take){count, fn, arg});
    else
        list_walk_back(l, list_tail(l) - 1, take_one, &(struct take){count, fn, arg});
    kv_ref_touch(&r);
    if (count == len) {
        effect_add(c->fx, EFFECT_KV_DEL, c->db, key, SLICE_NONE);
        kv_ref_remove(&r);
        return 0;
    }
    kv_list_cut(c, &r, end, limit);
    return 0;
}

int kv_list_len(struct kv_ctx *c, struct slice key, uint64_t *ret)
{
    struct kv_ref r;

    *ret = 0;
    if (!kv_ref_read(c, key, &r))
        return 0;
    if (entry_type(r.e) != KV_LIST)
        return ERR_WRONG_TYPE;
    *ret = (uint64_t)(list_tail(entry_object(r.e)) - list_head(entry_object(r.e)));
    return 0;
}

/* From the list's own index, negative from the tail, to the logical one; false outside of the list. */
static bool index_find(const struct kv_list *l, int64_t index, int64_t *ret)
{
    int64_t len = list_tail(l) - list_head(l);

    if (index < 0)
        index += len;
    if (index < 0 || index >= len)
        return false;
    *ret = list_head(l) + index;
    return true;
}

static bool borrow_one(int64_t index, struct slice value, void *arg)
{
    (void)index;
    *(struct slice *)arg = value;
    return false;
}

int kv_list_get(struct kv_ctx *c, struct slice key, int64_t index, struct slice *ret)
{
    struct kv_ref r;

    if (!kv_ref_read(c, key, &r))
        return ERR_NOT_FOUND;
    if (entry_type(r.e) != KV_LIST)
        return ERR_WRONG_TYPE;
    if (!index_find(entry_object(r.e), index, &index))
        return ERR_RANGE;
    list_walk(entry_object(r.e), index, borrow_one, ret);
    return 0;
}

struct range {
    int64_t last;
    uint64_t count;
    void (*fn)(struct slice value, void *arg);
    void *arg;
};

static bool range_one(int64_t index, struct slice value, void *arg)
{
    struct range *g = arg;

    if (index > g->last)
        return false;
    g->count++;
    g->fn(value, g->arg);
    return true;
}

/* From LRANGE's ends to logical indexes, both inclusive; false: nothing is between them. */
static bool range_find(const struct kv_list *l, int64_t *first, int64_t *last)
{
    int64_t head = list_head(l), len = list_tail(l) - head;

    *first = *first < 0 ? MAX_OF(*first + len, 0) : *first;
    *last = *last < 0 ? *last + len : MIN_OF(*last, len - 1);
    if (*first > *last || *first >= len)
        return false;
    *first += head;
    *last += head;
    return true;
}

int kv_list_range(struct kv_ctx *c, struct slice key, int64_t first, int64_t last, void (*fn)(struct slice value, void *arg), void *arg,
                  uint64_t *ret_count)
{
    struct kv_ref r;
    struct range g;

    *ret_count = 0;
    if (!kv_ref_read(c, key, &r))
        return 0;
    if (entry_type(r.e) != KV_LIST)
        return ERR_WRONG_TYPE;
    if (!range_find(entry_object(r.e), &first, &last))
        return 0;
    g = (struct range){last, 0, fn, arg};
    list_walk(entry_object(r.e), first, range_one, &g);
    *ret_count = g.count;
    return 0;
}

struct place_walk {
    int64_t head;
    bool (*fn)(uint64_t place, struct slice value, void *arg);
    void *arg;
};

static bool place_one(int64_t index, struct slice value, void *arg)
{
    struct place_walk *w = arg;

    return w->fn((uint64_t)(index - w->head), value, w->arg);
}

int kv_list_walk(struct kv_ctx *c, struct slice key, enum kv_end end, bool (*fn)(uint64_t place, struct slice value, void *arg), void *arg)
{
    struct place_walk w = {0, fn, arg};
    const struct kv_list *l;
    struct kv_ref r;

    if (!kv_ref_read(c, key, &r))
        return 0;
    if (entry_type(r.e) != KV_LIST)
        return ERR_WRONG_TYPE;
    l = entry_object(r.e);
    w.head = list_head(l);
    if (end == KV_HEAD)
        list_walk(l, w.head, place_one, &w);
    else
        list_walk_back(l, list_tail(l) - 1, place_one, &w);
    return 0;
}

/* ---- changes within a list -------------------------------------------------------------------------------------------------- */

int kv_list_set(struct kv_ctx *c, struct slice key, int64_t index, struct slice value)
{
    struct buf *b = kv_value_begin(c->kv);
    struct kv_list *l;
    struct kv_ref r;

    if (!kv_ref_write(c, key, &r))
        return ERR_NOT_FOUND;
    if (entry_type(r.e) != KV_LIST)
        return ERR_WRONG_TYPE;
    if (!index_find(entry_object(r.e), index, &index))
        return ERR_RANGE;
    if (!kv_elements_fit(c->kv, &value, 1, 1, varint_len(index)))
        return ERR_TOO_LARGE;
    buf_put_varint(b, index);
    buf_put_lslice(b, value);
    effect_add(c->fx, EFFECT_KV_LIST_PUT, c->db, key, buf_slice(b));
    kv_value_done(c->kv);
    l = entry_object(r.e);
    list_put(c->kv, l, index, value);
    note_length(c->kv, l, list_tail(l) - list_head(l) + 1, list_tail(l) - list_head(l)); /* Redis counts it as one more */
    kv_ref_touch(&r);
    return 0;
}

int kv_list_trim(struct kv_ctx *c, struct slice key, int64_t first, int64_t last)
{
    struct kv_list *l;
    struct kv_ref r;

    if (!kv_ref_write(c, key, &r))
        return 0;
    if (entry_type(r.e) != KV_LIST)
        return ERR_WRONG_TYPE;
    l = entry_object(r.e);
    kv_ref_touch(&r);
    if (!range_find(l, &first, &last)) {
        effect_add(c->fx, EFFECT_KV_DEL, c->db, key, SLICE_NONE);
        kv_ref_remove(&r);
        return 0;
    }
    if (first > list_head(l))
        kv_list_cut(c, &r, KV_HEAD, first);
    if (last + 1 < list_tail(l))
        kv_list_cut(c, &r, KV_TAIL, last + 1);
    return 0;
}

/* In the caller's buffer, the list, the effect and the log batch. Each CDC target has its record in the outbox
 * and in the batch, as JSON that may be twice as long. */
static uint64_t copies_moved(const struct kv_ctx *to, struct slice to_key)
{
    return 4 + 4 * (uint64_t)kv_tap_copies(to->kv, to->db, to_key);
}

int kv_list_move(struct kv_ctx *c, struct slice key, enum kv_end end, struct kv_ctx *to, struct slice to_key, enum kv_end to_end, struct buf *out)
{
    struct slice value;
    uint64_t len;
    int err = kv_list_get(c, key, end == KV_HEAD ? 0 : -1, &value);

    if (err != 0)
        return err == ERR_RANGE ? ERR_NOT_FOUND : err;
    if (GM_UNLIKELY(budget_must_claim(value.len)) && !budget_claim_admitted(copies_moved(to, to_key) * value.len))
        return ERR_NOMEM;
    buf_clear(out);
    buf_put_slice(out, value);
    value = buf_slice(out);
    /* First put, then taken: a list that turns round its only element stays, with its TTL. */
    err = kv_list_push(to, to_key, to_end, &value, 1, false, &len);
    if (err != 0)
        return err;
    /* What was put at the end that is taken from is the element itself. */
    buf_clear(out);
    return kv_list_pop(c, key, end, out);
}
