/* Stores a stream's entries in packed blocks, ordered by id and limited by stream-node-max-entries and
 * -bytes.
 *
 *   block  the field names of its first entry, then the entries
 *   entry  uvarint 2 * (ms - block's first ms), +1 if it uses the block's names |
 *          [uvarint rest of that delta, which is capped at MS_DELTA_MAX] |
 *          uvarint seq, minus the block's first seq if ms is equal |
 *          [uvarint pairs] | values, or names and values
 *   item   uvarint 2 * length, then the bytes; or 2 * width + 1, then an integer of that width
 *
 * Deleting an entry leaves no hole, so a block shrinks with its contents. */
#include "base/mem.h"
#include "kv/stream_private.h"

struct block_item {
    struct kv_stream_id first; /* base for id deltas; no entry is below it */
    struct block *block;       /* owned */
};

struct block {
    struct kv_stream_id last; /* id of the last entry */
    uint32_t count;           /* entries */
    uint32_t added;           /* entries, including deleted ones */
    uint32_t names;           /* bytes before the first entry */
    uint32_t len, cap;
    uint8_t data[];
};

#define MS_DELTA_MAX (UINT64_C(1) << 62)
#define BLOCK_MIN 64u
#define FORM(kv, field) __atomic_load_n(&(kv)->forms->field, __ATOMIC_RELAXED)

/* ---- items ---- */

/* Integers of three or more digits are shorter in binary. */
static bool is_number(struct slice s, uint64_t *ret)
{
    int64_t v;

    if (s.len < 3 || s.len > 20 || (s.data[0] != '-' && (s.data[0] < '0' || s.data[0] > '9')) ||
        !slice_to_i64(s, &v) || v == 0)
        return false;
    *ret = zigzag_encode(v);
    return true;
}

static unsigned number_bytes(uint64_t v)
{
    return (71 - (unsigned)__builtin_clzll(v | 1)) / 8;
}

static uint8_t *item_put(uint8_t *p, struct slice s)
{
    uint64_t v;

    if (is_number(s, &v)) {
        unsigned n = number_bytes(v);

        *p++ = (uint8_t)(n << 1 | 1);
        memcpy(p, &v, n); /* little endian */
        return p + n;
    }
    p += uvarint_put(p, (uint64_t)s.len << 1);
    if (s.len != 0)
        memcpy(p, s.data, s.len);
    return p + s.len;
}

static const uint8_t *item_skip(const uint8_t *p)
{
    uint64_t head = 0;

    p += uvarint_get(p, p + VARINT_MAX, &head);
    return p + (head >> 1);
}

static const uint8_t *item_get(const uint8_t *p, char digits[24], struct slice *ret)
{
    uint64_t head = 0, v = 0;
    int64_t number;
    char *d = digits + 24;

    p += uvarint_get(p, p + VARINT_MAX, &head);
    if (!(head & 1)) {
        *ret = slice_of(p, (size_t)(head >> 1));
        return p + (head >> 1);
    }
    memcpy(&v, p, (size_t)(head >> 1));
    number = zigzag_decode(v);
    v = number < 0 ? -(uint64_t)number : (uint64_t)number;
    do
        *--d = (char)('0' + v % 10);
    while ((v /= 10) != 0);
    if (number < 0)
        *--d = '-';
    *ret = slice_of(d, (size_t)(digits + 24 - d));
    return p + (head >> 1);
}

void kv_stream_pair(struct kv_stream_entry *e, struct slice *ret_name, struct slice *ret_value)
{
    if (e->names != NULL)
        e->names = item_get(e->names, e->digits[0], ret_name);
    else
        e->at = item_get(e->at, e->digits[0], ret_name);
    e->at = item_get(e->at, e->digits[1], ret_value);
    e->pairs--;
}

/* ---- entries of a block ---- */

static const struct block_item *block_at(const struct kv_stream *s, struct ids_pos at)
{
    return ids_at(&s->blocks, at);
}

static size_t names_count(const struct block *b, const uint8_t **ret_names)
{
    uint64_t n = 0;

    *ret_names = b->data + uvarint_get(b->data, b->data + b->len, &n);
    return (size_t)n;
}

/* Reads the entry id at *p and advances *p. *ret_same is true if the entry uses the block's names. */
static struct kv_stream_id id_read(const struct block_item *i, const uint8_t **p, bool *ret_same)
{
    const uint8_t *end = i->block->data + i->block->len;
    uint64_t ms = 0, rest = 0, seq = 0;

    *p += uvarint_get(*p, end, &ms);
    *ret_same = ms & 1;
    ms >>= 1;
    if (GM_UNLIKELY(ms == MS_DELTA_MAX))
        *p += uvarint_get(*p, end, &rest);
    *p += uvarint_get(*p, end, &seq);
    return (struct kv_stream_id){i->first.ms + ms + rest, seq + (ms == 0 ? i->first.seq : 0)};
}

/* Prepares `e` to read the entry at byte position `at`. Returns the next entry's position. */
static uint32_t entry_read(const struct block_item *i, uint32_t at, struct kv_stream_entry *e)
{
    const struct block *b = i->block;
    const uint8_t *p = b->data + at, *end = b->data + b->len;
    uint64_t skip;
    bool same;

    e->id = id_read(i, &p, &same);
    if (same) {
        skip = e->pairs = names_count(b, &e->names);
    } else {
        e->names = NULL;
        p += uvarint_get(p, end, &e->pairs);
        skip = 2 * e->pairs;
    }
    e->at = p;
    while (skip-- > 0)
        p = item_skip(p);
    return (uint32_t)(p - b->data);
}

/* Returns the byte position of the first entry >= id. *ret_before is the preceding entry's id, or 0-0. */
static uint32_t entry_find(const struct block_item *i, struct kv_stream_id id, struct kv_stream_entry *e,
                           struct kv_stream_id *ret_before, uint32_t *ret_next)
{
    uint32_t at = i->block->names;

    *ret_before = KV_STREAM_ID_MIN;
    if (kv_stream_id_cmp(i->block->last, id) < 0) {
        *ret_before = i->block->last;
        return *ret_next = i->block->len;
    }
    for (;; at = *ret_next) {
        *ret_next = entry_read(i, at, e);
        if (kv_stream_id_cmp(e->id, id) >= 0)
            return at;
        *ret_before = e->id;
    }
}

static bool same_names(const struct block *b, uint64_t n, struct slice pairs)
{
    struct reader rd = reader_of(pairs);
    const uint8_t *names;
    char digits[24];

    if (names_count(b, &names) != n)
        return false;
    for (uint64_t i = 0; i < n; i++) {
        struct slice name, other = reader_lslice(&rd);

        names = item_get(names, digits, &name);
        if (!slice_eq(name, other))
            return false;
        reader_lslice(&rd);
    }
    return true;
}

static bool same_pairs(struct kv_stream_entry *e, uint64_t n, struct slice pairs)
{
    struct reader rd = reader_of(pairs);

    if (e->pairs != n)
        return false;
    while (e->pairs > 0) {
        struct slice name, value;

        kv_stream_pair(e, &name, &value);
        if (!slice_eq(name, reader_lslice(&rd)) || !slice_eq(value, reader_lslice(&rd)))
            return false;
    }
    return true;
}

/* ---- blocks ---- */

static size_t block_bytes(uint32_t cap)
{
    return size_class(sizeof(struct block) + cap);
}

static void block_resize(struct kv_stream *s, struct block_item *i, size_t len)
{
    struct block *b = i->block;
    size_t size = size_class(sizeof(*b) + len);

    s->bytes += size - block_bytes(b->cap);
    i->block = b = mem_realloc(b, size);
    b->cap = (uint32_t)(size - sizeof(*b));
}

static struct block_item *block_new(struct kv_stream *s, struct kv_stream_id first, uint64_t n,
                                    struct slice pairs)
{
    struct block_item *i = ids_add(&s->blocks, first);
    size_t size = size_class(sizeof(struct block) + MAX_OF(pairs.len / 2, (size_t)BLOCK_MIN));
    struct reader rd = reader_of(pairs);
    struct block *b;
    uint8_t *p;

    s->bytes += size;
    i->block = b = mem_alloc(size);
    *b = (struct block){.cap = (uint32_t)(size - sizeof(*b))};
    for (uint64_t k = 0; k < n; k++) {
        b->names += (uint32_t)reader_lslice(&rd).len + VARINT_MAX;
        reader_lslice(&rd);
    }
    if (b->names + VARINT_MAX > b->cap)
        block_resize(s, i, b->names + VARINT_MAX);
    b = i->block;
    p = b->data + uvarint_put(b->data, n);
    rd = reader_of(pairs);
    for (uint64_t k = 0; k < n; k++) {
        p = item_put(p, reader_lslice(&rd));
        reader_lslice(&rd);
    }
    b->len = b->names = (uint32_t)(p - b->data);
    return i;
}

static void block_free(struct kv_stream *s, struct ids_pos at)
{
    const struct block_item *i = block_at(s, at);

    s->bytes -= block_bytes(i->block->cap);
    mem_free(i->block);
    ids_remove(&s->blocks, at);
}

static bool is_full(struct kv *kv, const struct block *b, size_t more)
{
    uint32_t bytes = FORM(kv, stream_node_max_bytes), entries = FORM(kv, stream_node_max_entries);

    return (entries != 0 && b->added >= entries) ||
           sizeof(*b) + b->len + more > (bytes != 0 ? bytes : 1u << 30);
}

/* Inserts an entry at byte position `at`. Its field names may differ from the block's. */
static void entry_insert(struct kv *kv, struct kv_stream *s, struct block_item *i, uint32_t at,
                         struct kv_stream_id id, uint64_t n, struct slice pairs)
{
    struct block *b = i->block;
    bool same = same_names(b, n, pairs);
    size_t bound = 4 * VARINT_MAX + pairs.len, want; /* an item is at most its lslice plus one byte */
    struct reader rd = reader_of(pairs);
    uint8_t stack[512], *begin, *p;
    uint32_t max = FORM(kv, stream_node_max_bytes);
    uint64_t delta = id.ms - i->first.ms;

    bound += 2 * n;
    p = begin = bound <= sizeof(stack) ? stack : mem_alloc(bound);
    p += uvarint_put(p, MIN_OF(delta, MS_DELTA_MAX) << 1 | same);
    if (delta >= MS_DELTA_MAX)
        p += uvarint_put(p, delta - MS_DELTA_MAX);
    p += uvarint_put(p, id.seq - (id.ms == i->first.ms ? i->first.seq : 0));
    if (!same)
        p += uvarint_put(p, n);
    for (uint64_t k = 0; k < n; k++) {
        struct slice name = reader_lslice(&rd);

        if (!same)
            p = item_put(p, name);
        p = item_put(p, reader_lslice(&rd));
    }
    want = (size_t)b->len + (size_t)(p - begin);
    if (want > b->cap) {
        block_resize(s, i, MAX_OF(want, MIN_OF((size_t)b->cap * 2, (size_t)max)));
        b = i->block;
    }
    memmove(b->data + at + (p - begin), b->data + at, b->len - at);
    memcpy(b->data + at, begin, (size_t)(p - begin));
    b->len = (uint32_t)want;
    b->count++;
    b->added++;
    if (at + (size_t)(p - begin) == want)
        b->last = id;
    s->length++;
    if (begin != stack)
        mem_free(begin);
}

/* Moves the entries from byte position `at` onward to `out`, as n x (id, pairs, pairs as lslices). */
static void cut_tail(struct kv_stream *s, struct block_item *i, uint32_t at, struct kv_stream_id before,
                     struct buf *out)
{
    struct block *b = i->block;

    for (uint32_t next = at; next < b->len;) {
        struct kv_stream_entry e;

        next = entry_read(i, next, &e);
        buf_put(out, &e.id, sizeof(e.id));
        buf_put(out, &e.pairs, sizeof(e.pairs));
        while (e.pairs > 0) {
            struct slice name, value;

            kv_stream_pair(&e, &name, &value);
            buf_put_lslice(out, name);
            buf_put_lslice(out, value);
        }
        b->count--;
        s->length--;
    }
    b->len = at;
    b->last = before;
}

static void put_tail(struct kv *kv, struct kv_stream *s, const struct buf *tail)
{
    struct reader rd = reader_of(buf_slice(tail));

    while (reader_left(&rd) > 0) {
        struct kv_stream_id id;
        uint64_t n;
        const uint8_t *from;

        memcpy(&id, reader_take(&rd, sizeof(id)), sizeof(id));
        memcpy(&n, reader_take(&rd, sizeof(n)), sizeof(n));
        from = rd.p;
        for (uint64_t k = 0; k < 2 * n; k++)
            reader_lslice(&rd);
        stream_put(kv, s, id, n, slice_of(from, (size_t)(rd.p - from)));
    }
}

void stream_put(struct kv *kv, struct kv_stream *s, struct kv_stream_id id, uint64_t n, struct slice pairs)
{
    struct ids_pos at = {s->blocks.n, 0};
    struct block_item *i = NULL;
    struct kv_stream_id before;
    struct kv_stream_entry e;
    struct buf tail = {0};
    uint32_t pos, next;

    /* Find the last block whose first id is <= id. */
    if (s->length != 0 && kv_stream_id_cmp(stream_last(s), id) >= 0) {
        at = ids_find(&s->blocks, id);
        if (block_at(s, at) != NULL && kv_stream_id_cmp(block_at(s, at)->first, id) == 0)
            i = ids_at(&s->blocks, at);
    }
    if (i == NULL && ids_prev(&s->blocks, &at))
        i = ids_at(&s->blocks, at);
    if (i == NULL) {
        i = block_new(s, id, n, pairs);
        entry_insert(kv, s, i, i->block->len, id, n, pairs);
        return;
    }
    pos = entry_find(i, id, &e, &before, &next);
    if (pos < i->block->len && kv_stream_id_cmp(e.id, id) == 0) {
        /* Replay found an existing id. The entry is the same unless XSETID allowed the id to be reused. */
        if (!same_pairs(&e, n, pairs)) {
            stream_drop(s, id);
            stream_put(kv, s, id, n, pairs);
        }
        return;
    }
    if (is_full(kv, i->block, pairs.len)) {
        if (pos == i->block->len) {
            if (i->block->cap > i->block->len + 16)
                block_resize(s, i, i->block->len);
            i = block_new(s, id, n, pairs);
            pos = i->block->len;
        } else if (pos > i->block->names) {
            cut_tail(s, i, pos, before, &tail); /* the rest moves to later blocks */
            i->block->added = UINT32_MAX / 2;
            stream_put(kv, s, id, n, pairs);
            put_tail(kv, s, &tail);
            buf_fini(&tail);
            return;
        }
    }
    entry_insert(kv, s, i, pos, id, n, pairs);
}

bool stream_drop(struct kv_stream *s, struct kv_stream_id id)
{
    struct ids_pos at = ids_find(&s->blocks, id);
    struct block_item *i = ids_at(&s->blocks, at);
    struct kv_stream_id before;
    struct kv_stream_entry e;
    uint32_t pos, next;
    struct block *b;

    if (i == NULL || kv_stream_id_cmp(i->first, id) != 0) {
        if (!ids_prev(&s->blocks, &at))
            return false;
        i = ids_at(&s->blocks, at);
    }
    b = i->block;
    pos = entry_find(i, id, &e, &before, &next);
    if (pos == b->len || kv_stream_id_cmp(e.id, id) != 0)
        return false;
    s->length--;
    if (b->count == 1) {
        block_free(s, at);
        return true;
    }
    memmove(b->data + pos, b->data + next, b->len - next);
    if (next == b->len)
        b->last = before;
    b->len -= next - pos;
    b->count--;
    if (b->cap > 4 * BLOCK_MIN && b->len < b->cap / 2)
        block_resize(s, i, b->len);
    return true;
}

uint64_t stream_cut(struct kv_stream *s, struct kv_stream_id last)
{
    uint64_t before = s->length;
    struct block_item *i;

    while ((i = ids_at(&s->blocks, (struct ids_pos){0, 0})) != NULL &&
           kv_stream_id_cmp(i->block->last, last) <= 0) {
        s->length -= i->block->count;
        block_free(s, (struct ids_pos){0, 0});
    }
    if (i != NULL && kv_stream_id_cmp(i->first, last) <= 0) {
        struct block *b = i->block;
        struct kv_stream_entry e;
        uint32_t end = b->names, next;

        for (; next = entry_read(i, end, &e), kv_stream_id_cmp(e.id, last) <= 0; end = next) {
            b->count--;
            s->length--;
        }
        memmove(b->data + b->names, b->data + end, b->len - end);
        b->len -= end - b->names;
        if (b->cap > 4 * BLOCK_MIN && b->len < b->cap / 2)
            block_resize(s, i, b->len);
    }
    return before - s->length;
}

uint64_t stream_block_from(const struct kv_stream *s, struct kv_stream_id from, struct kv_stream_id *ret_last)
{
    struct ids_pos at = ids_find(&s->blocks, from);
    const struct block_item *i = block_at(s, at), *before;

    if (ids_prev(&s->blocks, &at) &&
        (before = block_at(s, at), kv_stream_id_cmp(before->block->last, from) >= 0))
        i = before;
    if (i == NULL)
        return 0;
    *ret_last = i->block->last;
    return i->block->count;
}

/* Finds where Redis would stop (streamTrim in t_stream.c): whole blocks first, then part of a block if the
 * trim is exact or uses DELREF. */
bool stream_cut_at(const struct kv_stream *s, const struct kv_stream_trim *how, struct kv_stream_id *ret)
{
    uint64_t gone = 0, surplus = s->length > how->length ? s->length - how->length : 0;
    struct ids_pos at = {0, 0};
    const struct block_item *i;
    struct kv_stream_entry e;
    uint32_t pos;

    if (how->by == KV_TRIM_NONE || (how->by == KV_TRIM_LENGTH && surplus == 0))
        return false;
    for (; (i = block_at(s, at)) != NULL; ids_next(&s->blocks, &at)) {
        if (how->approx && how->limit != 0 && gone + i->block->count > how->limit)
            return gone != 0;
        if (how->by == KV_TRIM_LENGTH ? gone == surplus || gone + i->block->count > surplus
                                      : kv_stream_id_cmp(i->block->last, how->id) >= 0)
            break;
        gone += i->block->count;
        *ret = i->block->last;
    }
    if (i == NULL || (how->approx && how->refs == KV_REFS_KEEP))
        return gone != 0;
    for (pos = i->block->names; how->by == KV_TRIM_ID || gone < surplus; gone++) {
        pos = entry_read(i, pos, &e);
        if (how->by == KV_TRIM_ID && kv_stream_id_cmp(e.id, how->id) >= 0)
            break;
        *ret = e.id;
    }
    return gone != 0;
}

/* ---- lookup and iteration ---- */

bool stream_get(const struct kv_stream *s, struct kv_stream_id id, struct kv_stream_entry *ret)
{
    struct ids_pos at = ids_find(&s->blocks, id);
    const struct block_item *i = block_at(s, at);
    struct kv_stream_id before;
    uint32_t next;

    if (s->lent != NULL)
        return lent_get(s->lent, id, ret);
    if (i == NULL || kv_stream_id_cmp(i->first, id) != 0) {
        if (!ids_prev(&s->blocks, &at))
            return false;
        i = block_at(s, at);
    }
    return entry_find(i, id, ret, &before, &next) < i->block->len && kv_stream_id_cmp(ret->id, id) == 0;
}

struct walk {
    struct kv_stream_id from, to;
    bool (*fn)(struct kv_stream_entry *e, void *arg);
    void *arg;
};

/* Entries have variable length, so reverse iteration first collects their positions in a forward pass. */
static bool walk_back(const struct block_item *i, const struct walk *w)
{
    const struct block *b = i->block;
    uint32_t few[128], *offsets = b->count <= ARRAY_LEN(few) ? few : mem_alloc(sizeof(offsets[0]) * b->count),
                       n = 0;
    struct kv_stream_entry e;
    bool more = true;

    for (uint32_t at = b->names, next; at < b->len; at = next) {
        next = entry_read(i, at, &e);
        if (kv_stream_id_cmp(e.id, w->to) > 0)
            break;
        offsets[n++] = at;
    }
    while (more && n > 0) {
        entry_read(i, offsets[--n], &e);
        more = kv_stream_id_cmp(e.id, w->from) >= 0 && w->fn(&e, w->arg);
    }
    if (offsets != few)
        mem_free(offsets);
    return more;
}

static bool walk_forward(const struct block_item *i, const struct walk *w)
{
    struct kv_stream_id before;
    struct kv_stream_entry e;
    uint32_t next;

    for (uint32_t at = entry_find(i, w->from, &e, &before, &next); at < i->block->len; at = next) {
        next = entry_read(i, at, &e);
        if (kv_stream_id_cmp(e.id, w->to) > 0 || !w->fn(&e, w->arg))
            return false;
    }
    return true;
}

void stream_walk(const struct kv_stream *s, struct kv_stream_id from, struct kv_stream_id to, bool back,
                 bool (*fn)(struct kv_stream_entry *e, void *arg), void *arg)
{
    struct walk w = {from, to, fn, arg};
    struct ids_pos at = ids_find(&s->blocks, back ? to : from);
    const struct block_item *i = block_at(s, at);

    if (s->lent != NULL) {
        lent_walk(s->lent, from, to, back, fn, arg);
        return;
    }
    if (i == NULL || kv_stream_id_cmp(i->first, back ? to : from) != 0)
        if (!ids_prev(&s->blocks, &at) && back)
            return;
    while ((i = block_at(s, at)) != NULL && (back ? walk_back(i, &w) : walk_forward(i, &w)))
        if (!(back ? ids_prev(&s->blocks, &at) : ids_next(&s->blocks, &at)))
            return;
}

struct kv_stream_id stream_first(const struct kv_stream *s)
{
    const struct block_item *i = block_at(s, (struct ids_pos){0, 0});
    const uint8_t *p;
    bool same;

    if (i == NULL)
        return s->lent != NULL ? s->lent->first : KV_STREAM_ID_MIN;
    p = i->block->data + i->block->names;
    return id_read(i, &p, &same);
}

struct kv_stream_id stream_last(const struct kv_stream *s)
{
    struct ids_pos at = {s->blocks.n, 0};

    if (s->lent != NULL)
        return lent_last(s->lent);
    return ids_prev(&s->blocks, &at) ? block_at(s, at)->block->last : KV_STREAM_ID_MIN;
}

/* ---- lifecycle ---- */

struct kv_stream *stream_new(void)
{
    struct kv_stream *s = mem_zalloc(sizeof(*s));

    s->bytes = STREAM_BYTES;
    ids_init(&s->blocks, sizeof(struct block_item), &s->bytes);
    return s;
}

void stream_free(void *p)
{
    struct kv_stream *s = p;
    struct ids_pos at = {0, 0};

    for (const struct block_item *i; (i = block_at(s, at)) != NULL; ids_next(&s->blocks, &at))
        mem_free(i->block);
    ids_fini(&s->blocks);
    stream_groups_free(s);
    mem_free(s);
}
