#include "kv/stream_id_map.h"

#include "base/mem.h"
#include "kv/entry.h"

#define PAGE_MAX 256u
#define PAGE_MIN 4u

struct ids_page {
    uint32_t first, n, cap; /* items [first, first + n) of cap */
    uint32_t zero;
    uint8_t data[];
};

static size_t page_bytes(const struct ids *m, uint32_t cap)
{
    return size_class(sizeof(struct ids_page) + (size_t)cap * m->size);
}

static uint8_t *item(const struct ids *m, const struct ids_page *p, uint32_t i)
{
    return (uint8_t *)p->data + (size_t)(p->first + i) * m->size;
}

static int compare(const struct ids *m, const struct ids_page *p, uint32_t i, struct kv_stream_id id)
{
    return kv_stream_id_cmp(*(const struct kv_stream_id *)(const void *)item(m, p, i), id);
}

void ids_init(struct ids *m, uint32_t size, uint64_t *bytes)
{
    CHECK(size >= sizeof(struct kv_stream_id) && size % 8 == 0);
    *m = (struct ids){.size = size, .bytes = bytes};
}

void ids_fini(struct ids *m)
{
    for (uint32_t i = 0; i < m->n; i++) {
        *m->bytes -= page_bytes(m, m->pages[i]->cap);
        mem_free(m->pages[i]);
    }
    if (m->cap != 0)
        *m->bytes -= size_class(m->cap * sizeof(m->pages[0]));
    mem_free(m->pages);
    ids_init(m, m->size, m->bytes);
}

/* ---- positions ---- */

struct ids_pos ids_find(const struct ids *m, struct kv_stream_id id)
{
    uint32_t low = 0, high = m->n;
    struct ids_pos at;

    if (m->n == 0 || compare(m, m->pages[m->n - 1], m->pages[m->n - 1]->n - 1, id) < 0)
        return (struct ids_pos){m->n, 0};
    while (low < high) {
        uint32_t mid = low + (high - low) / 2;

        if (compare(m, m->pages[mid], m->pages[mid]->n - 1, id) < 0)
            low = mid + 1;
        else
            high = mid;
    }
    at.page = low;
    low = 0;
    high = m->pages[at.page]->n;
    while (low < high) {
        uint32_t mid = low + (high - low) / 2;

        if (compare(m, m->pages[at.page], mid, id) < 0)
            low = mid + 1;
        else
            high = mid;
    }
    at.item = low;
    return at;
}

void *ids_at(const struct ids *m, struct ids_pos at)
{
    return at.page < m->n ? item(m, m->pages[at.page], at.item) : NULL;
}

void *ids_get(const struct ids *m, struct kv_stream_id id)
{
    struct kv_stream_id *found = ids_at(m, ids_find(m, id));

    return found != NULL && kv_stream_id_cmp(*found, id) == 0 ? found : NULL;
}

bool ids_next(const struct ids *m, struct ids_pos *at)
{
    if (at->page >= m->n)
        return false;
    if (++at->item == m->pages[at->page]->n)
        *at = (struct ids_pos){at->page + 1, 0};
    return at->page < m->n;
}

bool ids_prev(const struct ids *m, struct ids_pos *at)
{
    if (at->item > 0) {
        at->item--;
        return true;
    }
    if (at->page == 0)
        return false;
    at->page--;
    at->item = m->pages[at->page]->n - 1;
    return true;
}

/* ---- pages ---- */

static struct ids_page *page_new(struct ids *m, uint32_t cap)
{
    struct ids_page *p = mem_alloc(page_bytes(m, cap));

    *p = (struct ids_page){.cap = cap};
    *m->bytes += page_bytes(m, cap);
    return p;
}

static void page_free(struct ids *m, struct ids_page *p)
{
    *m->bytes -= page_bytes(m, p->cap);
    mem_free(p);
}

static void page_insert(struct ids *m, uint32_t at, struct ids_page *p)
{
    if (m->n == m->cap) {
        uint32_t new_cap = m->cap == 0 ? 2 : m->cap * 2;

        m->pages = mem_realloc(m->pages, size_class(new_cap * sizeof(m->pages[0])));
        *m->bytes += size_class(new_cap * sizeof(m->pages[0])) -
                     (m->cap == 0 ? 0 : size_class(m->cap * sizeof(m->pages[0])));
        m->cap = new_cap;
    }
    memmove(m->pages + at + 1, m->pages + at, (m->n - at) * sizeof(m->pages[0]));
    m->pages[at] = p;
    m->n++;
}

static void page_drop(struct ids *m, uint32_t at)
{
    page_free(m, m->pages[at]);
    m->n--;
    memmove(m->pages + at, m->pages + at + 1, (m->n - at) * sizeof(m->pages[0]));
}

/* Moves a page's items to the start of a new page with capacity `cap`. */
static void page_resize(struct ids *m, uint32_t at, uint32_t cap)
{
    struct ids_page *old = m->pages[at], *p = page_new(m, cap);

    memcpy(p->data, item(m, old, 0), (size_t)old->n * m->size);
    p->n = old->n;
    page_free(m, old);
    m->pages[at] = p;
}

static void page_append(struct ids *m, struct ids_page *p, const struct ids_page *from, uint32_t i,
                        uint32_t n)
{
    memcpy(item(m, p, p->n), item(m, from, i), (size_t)n * m->size);
    p->n += n;
}

/* Ensures that the page at *at has a free slot. May move *at to another page. */
static void make_room(struct ids *m, struct ids_pos *at)
{
    struct ids_page *p;

    if (at->page == m->n && at->page > 0) {
        at->page--;
        at->item = m->pages[at->page]->n;
    }
    if (m->n == 0) {
        page_insert(m, 0, page_new(m, PAGE_MIN));
        return;
    }
    p = m->pages[at->page];
    if (p->first + p->n < p->cap || (p->first > 0 && p->n <= p->cap / 2))
        return;
    if (p->cap < PAGE_MAX) {
        page_resize(m, at->page, p->cap * 2);
    } else if (at->item == p->n && at->page == m->n - 1) {
        page_insert(m, ++at->page, page_new(m, PAGE_MAX / 4));
        at->item = 0;
    } else if (p->n == p->cap) {
        struct ids_page *half = page_new(m, PAGE_MAX);

        page_append(m, half, p, p->n / 2, p->n - p->n / 2);
        p->n /= 2;
        page_insert(m, at->page + 1, half);
        if (at->item > p->n) {
            at->page++;
            at->item -= p->n;
        }
    }
}

void *ids_add(struct ids *m, struct kv_stream_id id)
{
    struct ids_pos at = ids_find(m, id);
    struct ids_page *p;
    uint8_t *to;

    make_room(m, &at);
    p = m->pages[at.page];
    if (p->first + p->n == p->cap) {
        memmove(p->data, item(m, p, 0), (size_t)p->n * m->size);
        p->first = 0;
    }
    to = item(m, p, at.item);
    memmove(to + m->size, to, (size_t)(p->n - at.item) * m->size);
    memset(to, 0, m->size);
    *(struct kv_stream_id *)(void *)to = id;
    p->n++;
    m->count++;
    return to;
}

/* Merges a nearly empty page with the next one, or shrinks it. */
static void rebalance(struct ids *m, uint32_t at)
{
    struct ids_page *p = m->pages[at];

    if (p->n == 0) {
        page_drop(m, at);
    } else if (p->n <= PAGE_MAX / 8 && at + 1 < m->n && m->pages[at + 1]->n <= PAGE_MAX / 2) {
        page_resize(m, at, PAGE_MAX);
        page_append(m, m->pages[at], m->pages[at + 1], 0, m->pages[at + 1]->n);
        page_drop(m, at + 1);
    } else if (p->n <= p->cap / 4 && p->cap > PAGE_MIN) {
        page_resize(m, at, p->cap / 2);
    }
}

void ids_remove(struct ids *m, struct ids_pos at)
{
    struct ids_page *p = m->pages[at.page];
    uint8_t *head = item(m, p, 0), *gone = item(m, p, at.item);

    if (at.item < p->n / 2) {
        memmove(head + m->size, head, (size_t)at.item * m->size);
        p->first++;
    } else {
        memmove(gone, gone + m->size, (size_t)(p->n - at.item - 1) * m->size);
    }
    p->n--;
    m->count--;
    rebalance(m, at.page);
}

bool ids_drop(struct ids *m, struct kv_stream_id id)
{
    struct ids_pos at = ids_find(m, id);
    const struct kv_stream_id *found = ids_at(m, at);

    if (found == NULL || kv_stream_id_cmp(*found, id) != 0)
        return false;
    ids_remove(m, at);
    return true;
}

bool ids_is_valid(const struct ids *m)
{
    struct ids_pos at = {0, 0};
    const struct kv_stream_id *before = NULL, *id;
    uint64_t n = 0;

    for (; (id = ids_at(m, at)) != NULL; ids_next(m, &at), n++) {
        const struct ids_page *p = m->pages[at.page];

        if (p->n == 0 || p->n > p->cap || p->first + p->n > p->cap || p->cap > PAGE_MAX ||
            (before != NULL && kv_stream_id_cmp(*before, *id) >= 0))
            return false;
        before = id;
    }
    return n == m->count;
}
