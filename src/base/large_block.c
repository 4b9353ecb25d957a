#include "base/large_block.h"

#include <malloc.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/check.h"
#include "base/memory_budget.h"

void large_block_discard(void *from, size_t n)
{
    size_t page = (size_t)sysconf(_SC_PAGESIZE), skip = (page - (uintptr_t)from % page) % page;

    if (n >= skip + page)
        (void)madvise((char *)from + skip, (n - skip) / page * page, MADV_DONTNEED);
}

static void *move_in_steps(char *block, size_t used, size_t size)
{
    char *moved = malloc(size);

    CHECK(moved != NULL);
    for (size_t at = 0; at < used; at += LARGE_BLOCK) {
        size_t n = MIN_OF(used - at, LARGE_BLOCK);

        memcpy(moved + at, block + at, n);
        large_block_discard(block + at, n);
    }
    free(block);
    return moved;
}

void *large_block_grow(void *block, size_t used, size_t size)
{
    size_t before = malloc_usable_size(block);

    if (size <= before)
        return block;
    if (before >= LARGE_BLOCK && !budget_has_room(before + size))
        return move_in_steps(block, used, size);
    budget_meter(before); /* the copy */
    block = realloc(block, size);
    CHECK(block != NULL);
    return block;
}
