/* A binary heap of hits with the greatest distance on top. A zeroed heap is empty. */
#ifndef GM_SEARCH_VECTOR_HIT_HEAP_H
#define GM_SEARCH_VECTOR_HIT_HEAP_H

#include "base/vec.h"
#include "search/vector/vector_index.h"

struct hit_heap {
    struct vector_hit *hits; /* owned */
    uint32_t count, cap;
};

static inline void hit_heap_push(struct hit_heap *heap, struct vector_hit hit)
{
    VEC_RESERVE(heap->hits, heap->count, heap->cap, 64);
    struct vector_hit *hits = heap->hits;
    size_t at = heap->count++;

    for (; at > 0 && hits[(at - 1) / 2].distance < hit.distance; at = (at - 1) / 2)
        hits[at] = hits[(at - 1) / 2];
    hits[at] = hit;
}

static inline void hit_heap_replace_top(struct hit_heap *heap, struct vector_hit hit)
{
    struct vector_hit *hits = heap->hits;
    size_t at = 0, count = heap->count;

    for (size_t child = 1; child < count; at = child, child = 2 * at + 1) {
        if (child + 1 < count)
            child += hits[child + 1].distance > hits[child].distance;
        if (hits[child].distance <= hit.distance)
            break;
        hits[at] = hits[child];
    }
    hits[at] = hit;
}

static inline struct vector_hit hit_heap_pop(struct hit_heap *heap)
{
    struct vector_hit top = heap->hits[0];

    heap->count--;
    hit_heap_replace_top(heap, heap->hits[heap->count]);
    return top;
}

/* Whether a hit at this distance would be among the nearest `limit`, which is at least 1. */
static inline bool hit_heap_admits(const struct hit_heap *heap, uint32_t limit, double distance)
{
    return heap->count < limit || distance < heap->hits[0].distance;
}

/* Adds the hit, and keeps the nearest `limit`. */
static inline void hit_heap_offer(struct hit_heap *heap, uint32_t limit, struct vector_hit hit)
{
    if (heap->count < limit)
        hit_heap_push(heap, hit);
    else if (hit.distance < heap->hits[0].distance)
        hit_heap_replace_top(heap, hit);
}

/* One step of heapsort: moves the top to the position just past the remaining heap. */
static inline void hit_heap_sort_step(struct hit_heap *heap)
{
    struct vector_hit top = hit_heap_pop(heap);

    heap->hits[heap->count] = top;
}

/* Empties the heap and leaves its hits in the array, nearest first. Returns their number. */
static inline uint32_t hit_heap_sort(struct hit_heap *heap)
{
    uint32_t count = heap->count;

    while (heap->count > 0)
        hit_heap_sort_step(heap);
    return count;
}

#endif
