#include "search/hits.h"

#include <math.h>
#include <stdlib.h>

#include "base/check.h"

enum { SORT_COST = 64 }; /* of one hit, relative to scanning one id */

static int compare_ids(const void *a, const void *b)
{
    uint32_t x = ((const struct search_hit *)a)->id, y = ((const struct search_hit *)b)->id;

    return (x > y) - (x < y);
}

const struct search_hit *hits_find(const struct search_hits *h, uint32_t id)
{
    return h->count == 0
               ? NULL
               : bsearch(&(struct search_hit){.id = id}, h->items, h->count, sizeof(*h->items), compare_ids);
}

/* Advances *at to the id by galloping, so that a small set is cheap to compare with a large one. */
static bool advance(const struct search_hits *h, uint32_t *at, uint32_t id)
{
    while (*at < h->count && h->items[*at].id < id) {
        uint64_t step = 1;

        while (*at + 2 * step < h->count && h->items[*at + 2 * step].id < id)
            step *= 2;
        *at += (uint32_t)step;
    }
    return *at < h->count && h->items[*at].id == id;
}

void hits_retain(struct search_hits *h, const struct search_hits *other, bool if_present)
{
    uint32_t kept = 0;

    for (uint32_t i = 0, at = 0; i < h->count; i++)
        if (advance(other, &at, h->items[i].id) == if_present)
            h->items[kept++] = h->items[i];
    h->count = kept;
}

void hits_add_values(struct search_hits *h, const struct search_hits *other)
{
    for (uint32_t i = 0, at = 0; i < h->count; i++)
        if (advance(other, &at, h->items[i].id))
            h->items[i].value += other->items[at].value;
}

void hits_fini(struct search_hits *h)
{
    mem_free(h->items);
    *h = (struct search_hits){0};
}

static void merge(const struct hits_union *u, double *into, double value)
{
    if (isnan(*into))
        *into = value;
    else
        *into = u->merge == HITS_SUM   ? *into + value
                : u->merge == HITS_MAX ? fmax(*into, value)
                                       : fmin(*into, value);
}

void hits_union_add(struct hits_union *u, uint32_t id, double value)
{
    struct search_hits *list = &u->list;

    CHECK(id < u->id_limit);
    value = isnan(value) ? 0 : value;
    if (u->by_id != NULL) {
        merge(u, &u->by_id[id], value);
        return;
    }
    u->is_unsorted |= list->count != 0 && list->items[list->count - 1].id >= id;
    hits_add(list, id, value);
    if (!u->is_unsorted || list->count <= u->id_limit / SORT_COST)
        return;
    u->by_id = memset(mem_alloc(u->id_limit * sizeof(double)), 0xff, u->id_limit * sizeof(double));
    for (uint32_t i = 0; i < list->count; i++)
        merge(u, &u->by_id[list->items[i].id], list->items[i].value);
    list->count = 0;
}

struct search_hits hits_union_finish(struct hits_union *u)
{
    struct search_hits h = u->list;

    if (u->by_id != NULL) {
        for (uint32_t id = 0; id < u->id_limit; id++)
            if (!isnan(u->by_id[id]))
                hits_add(&h, id, u->by_id[id]);
        mem_free(u->by_id);
    } else if (u->is_unsorted) {
        qsort(h.items, h.count, sizeof(*h.items), compare_ids);
        h.count = 1;
        for (uint32_t i = 1; i < u->list.count; i++) {
            if (h.items[i].id == h.items[h.count - 1].id)
                merge(u, &h.items[h.count - 1].value, h.items[i].value);
            else
                h.items[h.count++] = h.items[i];
        }
    }
    return h;
}
