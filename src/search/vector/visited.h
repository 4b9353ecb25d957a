/* The handles that one graph traversal has seen. A word of the bitmap is initialized at its first use, so
 * a traversal starts by clearing only one bit for 64 handles. A zeroed set is empty. */
#ifndef GM_SEARCH_VECTOR_VISITED_H
#define GM_SEARCH_VECTOR_VISITED_H

#include "base/mem.h"

struct visited {
    uint64_t *words;       /* owned */
    uint64_t *initialized; /* owned; a bit for each word */
    size_t groups;         /* of 64 words */
};

/* Makes room for the handles below `limit`. */
static inline void visited_reserve(struct visited *set, uint32_t limit)
{
    size_t groups = limit / (64 * 64) + 1;

    if (groups <= set->groups)
        return;
    set->words = mem_realloc(set->words, groups * 64 * sizeof(uint64_t));
    set->initialized = mem_realloc(set->initialized, groups * sizeof(uint64_t));
    memset(set->initialized + set->groups, 0, (groups - set->groups) * sizeof(uint64_t));
    set->groups = groups;
}

static inline void visited_reset(struct visited *set, uint32_t limit)
{
    visited_reserve(set, limit);
    memset(set->initialized, 0, set->groups * sizeof(uint64_t));
}

/* True: the handle is new. The result is unpredictable, so the function has no branch. */
static inline bool visited_add(struct visited *set, uint32_t handle)
{
    uint32_t at = handle / 64;
    uint64_t *word = &set->words[at], *group = &set->initialized[at / 64];
    uint64_t bits = *word & -(*group >> at % 64 & 1);

    *group |= UINT64_C(1) << at % 64;
    *word = bits | UINT64_C(1) << handle % 64;
    return !(bits >> handle % 64 & 1);
}

static inline void visited_fini(struct visited *set)
{
    mem_free(set->words);
    mem_free(set->initialized);
}

#endif
