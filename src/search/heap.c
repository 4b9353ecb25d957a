#include "search/heap.h"

static uint8_t *item(const struct search_heap *h, size_t i)
{
    return (uint8_t *)h->items + i * h->size;
}

static void swap(const struct search_heap *h, size_t i, size_t k)
{
    uint8_t *a = item(h, i), *b = item(h, k), saved[8];

    for (size_t at = 0, size = i == k ? 0 : h->size; at < size; at += sizeof(saved)) {
        memcpy(saved, a + at, sizeof(saved));
        memcpy(a + at, b + at, sizeof(saved));
        memcpy(b + at, saved, sizeof(saved));
    }
}

static void sift_down(const struct search_heap *h, size_t i)
{
    for (size_t child; (child = 2 * i + 1) < h->count; i = child) {
        child += child + 1 < h->count && h->compare(item(h, child + 1), item(h, child), h->arg) < 0;
        if (h->compare(item(h, child), item(h, i), h->arg) >= 0)
            return;
        swap(h, i, child);
    }
}

void search_heap_build(struct search_heap *h, struct search_meter *m)
{
    CHECK(h->size % 8 == 0);
    for (size_t i = h->count / 2; i > 0 && search_meter_add(m, 4); i--)
        sift_down(h, i - 1);
}

void *search_heap_pop(struct search_heap *h)
{
    CHECK(h->count != 0);
    swap(h, 0, --h->count);
    sift_down(h, 0);
    return item(h, h->count);
}

size_t search_heap_sort(struct search_heap h, size_t max, struct search_meter *m)
{
    size_t all = h.count, sorted = 0;

    for (search_heap_build(&h, m); sorted < MIN_OF(max, all) && search_meter_add(m, 32); sorted++)
        (void)search_heap_pop(&h);
    for (size_t i = 0; i < MIN_OF(sorted, all / 2); i++)
        swap(&h, i, all - 1 - i);
    return sorted;
}
