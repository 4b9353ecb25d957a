/* Moves and consumes large allocations without holding their contents twice. Any thread. */
#ifndef GM_BASE_LARGE_BLOCK_H
#define GM_BASE_LARGE_BLOCK_H

#include <stddef.h>

#define LARGE_BLOCK ((size_t)1 << 20)

/* Like mem_realloc, but it never shrinks and keeps only the first `used` bytes. The caller reports the
 * growth to budget_meter. */
void *large_block_grow(void *block, size_t used, size_t size);
/* Returns the whole pages in this part of an allocation to the system. Their contents are lost. */
void large_block_discard(void *from, size_t n);

#endif
