/* Memory that is freed all at once: that of a schema, a request or a result. A zeroed arena is empty. */
#ifndef GM_SEARCH_ARENA_H
#define GM_SEARCH_ARENA_H

#include "base/slice.h"

struct search_arena {
    struct search_arena_chunk *chunks; /* owned */
    size_t left;                       /* in the first chunk */
    uint64_t bytes;
};

void *search_alloc(struct search_arena *a, size_t size);          /* zeroed */
struct slice search_copy(struct search_arena *a, struct slice s); /* followed by a NUL */
/* Returns the array with room for one more item. Its capacity follows from `count`. */
void *search_grow(struct search_arena *a, void *items, size_t count, size_t size);
void search_arena_fini(struct search_arena *a);

/* Appends a zeroed item and returns its address. */
#define SEARCH_PUSH(arena, items, count)                                                                     \
    ((items) = search_grow(arena, items, count, sizeof(*(items))), &(items)[(count)++])

#endif
