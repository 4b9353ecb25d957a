/* A sorted array in blocks, so that an insertion moves at most one block. It holds posting lists and
 * dictionaries. An entry has `width` 64-bit words and is ordered by the first, then by the caller's
 * comparison. A zeroed array is empty. Positions are valid until the next change. */
#ifndef GM_SEARCH_SORTED_ARRAY_H
#define GM_SEARCH_SORTED_ARRAY_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct sorted_block {
    uint32_t len, cap; /* in words; never empty */
    uint64_t words[];
};

struct sorted_array {
    uint32_t count, block_count;
    union {
        struct sorted_block *only;    /* owned */
        struct sorted_block **blocks; /* owned; if there are several */
    };
};

struct sorted_position {
    uint32_t block, word;
};

static inline struct sorted_block *sorted_block_at(const struct sorted_array *a, uint32_t i)
{
    return a->block_count == 1 ? a->only : a->blocks[i];
}

/* NULL at the end. */
static inline uint64_t *sorted_entry(const struct sorted_array *a, struct sorted_position at)
{
    return at.block < a->block_count ? sorted_block_at(a, at.block)->words + at.word : NULL;
}

static inline struct sorted_position sorted_next(const struct sorted_array *a, unsigned width,
                                                 struct sorted_position at)
{
    at.word += width;
    return at.word < sorted_block_at(a, at.block)->len ? at : (struct sorted_position){at.block + 1, 0};
}

/* Whether an entry with the wanted first word comes before the wanted entry. */
typedef bool sorted_before_fn(const uint64_t *entry, const void *arg);

static inline bool sorted_is_before(const uint64_t *entry, uint64_t key, sorted_before_fn *before,
                                    const void *arg)
{
    return *entry < key || (before != NULL && *entry == key && before(entry, arg));
}

/* The first entry that is not before the wanted one. `before` may be NULL. */
static inline struct sorted_position sorted_seek(const struct sorted_array *a, unsigned width, uint64_t key,
                                                 sorted_before_fn *before, const void *arg)
{
    struct sorted_position at = {0};
    const struct sorted_block *b;

    /* The last block comes first, because ids and timestamps mostly ascend. */
    for (uint32_t high = a->block_count, mid = high - 1; at.block < high; mid = (at.block + high) / 2) {
        b = sorted_block_at(a, mid);
        if (sorted_is_before(b->words + b->len - width, key, before, arg))
            at.block = mid + 1;
        else
            high = mid;
    }
    if (at.block == a->block_count)
        return at;
    b = sorted_block_at(a, at.block);
    for (uint32_t high = b->len / width - 1; at.word < high;) {
        uint32_t mid = (at.word + high) / 2;

        if (sorted_is_before(b->words + mid * width, key, before, arg))
            at.word = mid + 1;
        else
            high = mid;
    }
    at.word *= width;
    return at;
}

uint64_t *sorted_insert(struct sorted_array *a, unsigned width,
                        struct sorted_position at); /* the caller fills the entry */
void sorted_remove(struct sorted_array *a, unsigned width, struct sorted_position at);
/* Estimates the number of entries in [from, to). */
uint64_t sorted_distance(const struct sorted_array *a, unsigned width, struct sorted_position from,
                         struct sorted_position to);
void sorted_fini(struct sorted_array *a);

#endif
