/* Returns the items of an array in order. Unlike qsort, it costs little if only the first few are needed, and
 * a timeout can end it. */
#ifndef GM_SEARCH_HEAP_H
#define GM_SEARCH_HEAP_H

#include "search/meter.h"

struct search_heap {
    void *items; /* borrowed */
    size_t count;
    size_t size; /* a multiple of 8 */
    int (*compare)(const void *a, const void *b, const void *arg);
    const void *arg;
};

void search_heap_build(struct search_heap *h, struct search_meter *m);
/* Moves the least item behind the heap, which is not empty. */
void *search_heap_pop(struct search_heap *h);
/* Leaves the least `max` items in order at the start of the array. Returns their number. */
size_t search_heap_sort(struct search_heap h, size_t max, struct search_meter *m);

#endif
