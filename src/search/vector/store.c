#include "search/vector/store.h"

#include <math.h>

#include "base/check.h"
#include "base/vec.h"

enum { PAGE_BYTES_MAX = 512 << 10, MEASURE_BATCH = 64 };

void vector_store_init(struct vector_store *s, const struct vector_params *p, size_t node_size)
{
    *s = (struct vector_store){
        .params = *p,
        .kernel = vector_kernel_best(p),
        .row_size = vector_row_size(p),
        .node_size = node_size,
    };
    while ((s->row_size + node_size) << (s->page_shift + 1) <= PAGE_BYTES_MAX)
        s->page_shift++;
    s->slot_mask = (1u << s->page_shift) - 1;
}

void vector_store_clear(struct vector_store *s)
{
    struct vector_params params = s->params;

    for (uint32_t i = 0; i < s->page_count; i++)
        mem_free(s->pages[i].memory);
    mem_free(s->pages);
    mem_free(s->states);
    vector_store_init(s, &params, s->node_size);
}

static uint32_t lowest_free_handle(const struct vector_store *s)
{
    for (uint32_t from = s->free_from; from < s->limit; from = (from | s->slot_mask) + 1) {
        if (s->pages[from >> s->page_shift].used <= s->slot_mask) {
            const uint8_t *state = memchr(s->states + from, VECTOR_FREE, s->limit - from);

            return state == NULL ? s->limit : (uint32_t)(state - s->states);
        }
    }
    return s->limit;
}

/* Tries the exact size first. jemalloc aligns it, and spare bytes could cost a larger size class. */
static void *allocate_page(size_t size)
{
    void *memory = mem_alloc(size);

    return vector_row_align(memory) == memory ? memory : mem_realloc(memory, size + ROW_ALIGN);
}

static void grow_page(const struct vector_store *s, struct vector_page *page)
{
    struct vector_page old = *page;

    page->slots = page == s->pages ? MAX_OF(1, 2 * old.slots) : s->slot_mask + 1;
    page->memory = allocate_page(page->slots * (s->row_size + s->node_size));
    page->rows = vector_row_align(page->memory);
    page->nodes = page->rows + page->slots * s->row_size;
    if (old.memory != NULL) {
        memcpy(page->rows, old.rows, old.slots * s->row_size);
        memcpy(page->nodes, old.nodes, old.slots * s->node_size);
        mem_free(old.memory);
    }
}

uint32_t vector_store_add(struct vector_store *s, struct slice blob)
{
    uint32_t handle = lowest_free_handle(s);

    CHECK(handle < INT32_MAX);
    if (handle == s->limit) {
        VEC_RESERVE(s->states, s->limit, s->state_cap, 16);
        s->limit++;
    }
    if (handle >> s->page_shift == s->page_count) {
        VEC_RESERVE(s->pages, s->page_count, s->page_cap, 1);
        s->pages[s->page_count++] = (struct vector_page){0};
    }
    struct vector_page *page = &s->pages[handle >> s->page_shift];
    if (page->used == page->slots)
        grow_page(s, page);
    page->used++;
    s->used++;
    s->free_from = handle + 1;
    s->states[handle] = VECTOR_UNLINKED;
    vector_row_from_blob(&s->params, blob, vector_store_row(s, handle));
    return handle;
}

void vector_store_release(struct vector_store *s, uint32_t handle)
{
    struct vector_page *page = &s->pages[handle >> s->page_shift];

    s->states[handle] = VECTOR_FREE;
    s->free_from = MIN_OF(s->free_from, handle);
    if (--s->used == 0) {
        vector_store_clear(s);
    } else if (--page->used == 0) {
        mem_free(page->memory);
        *page = (struct vector_page){0};
        while (s->pages[s->page_count - 1].used == 0)
            s->limit = --s->page_count << s->page_shift;
    }
}

static inline double distance_from_sum(enum vector_metric metric, double sum)
{
    if (metric == VECTOR_L2)
        return sum;
    if (metric == VECTOR_COSINE)
        return sum > 1 ? 0 : sum < -1 ? 2 : 1 - sum;
    /* An inner product is NaN if its terms overflow in both directions. */
    return isnan(sum) ? INFINITY : 1 - sum;
}

static void measure_batch(const struct vector_store *s, const void *row, struct vector_hit *hits,
                          uint32_t count)
{
    const void *rows[MEASURE_BATCH + 2 * KERNEL_ROWS];
    double sums[MEASURE_BATCH];

    for (uint32_t i = 0; i < count; i++) {
        rows[i] = vector_store_row(s, hits[i].handle);
        __builtin_prefetch(rows[i]);
    }
    /* The unused arguments of the last kernel call get a row that is in the cache. */
    for (size_t i = 0; i < 2 * KERNEL_ROWS; i++)
        rows[count + i] = row;
    for (uint32_t i = 0; i < count; i += KERNEL_ROWS)
        s->kernel(row, rows + i, s->row_size, sums + i);
    for (uint32_t i = 0; i < count; i++)
        hits[i].distance = distance_from_sum(s->params.metric, sums[i]);
}

void vector_store_measure(const struct vector_store *s, const void *row, struct vector_hit *hits,
                          uint32_t count)
{
    for (uint32_t i = 0; i < count; i += MEASURE_BATCH)
        measure_batch(s, row, hits + i, MIN_OF(count - i, MEASURE_BATCH));
}
