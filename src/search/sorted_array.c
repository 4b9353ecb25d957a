#include "search/sorted_array.h"

#include "base/check.h"
#include "base/mem.h"

enum { BLOCK_WORDS = 254 }; /* 2 KiB with the header */

static struct sorted_block **block_slot(struct sorted_array *a, uint32_t i)
{
    return a->block_count == 1 ? &a->only : &a->blocks[i];
}

static struct sorted_block *resize(struct sorted_block *b, uint32_t cap)
{
    b = mem_realloc(b, sizeof(*b) + cap * sizeof(b->words[0]));
    b->cap = cap;
    return b;
}

static struct sorted_block *insert_block(struct sorted_array *a, uint32_t i, uint32_t cap)
{
    struct sorted_block *b = resize(NULL, cap), *only = a->only;
    uint32_t n = a->block_count++;

    b->len = 0;
    if (n != 0 && (n & (n - 1)) == 0)
        a->blocks = mem_realloc(n == 1 ? NULL : a->blocks, 2 * n * sizeof(b));
    if (n == 1)
        a->blocks[0] = only;
    if (i < n)
        memmove(a->blocks + i + 1, a->blocks + i, (n - i) * sizeof(b));
    return *block_slot(a, i) = b;
}

static void remove_block(struct sorted_array *a, uint32_t i)
{
    struct sorted_block **blocks = block_slot(a, 0);

    mem_free(blocks[i]);
    a->block_count--;
    memmove(blocks + i, blocks + i + 1, (a->block_count - i) * sizeof(*blocks));
    if (a->block_count == 1) {
        a->only = blocks[0];
        mem_free(blocks);
    }
}

/* An append starts a new block, so ascending entries leave full blocks. */
static struct sorted_position split(struct sorted_array *a, unsigned width, struct sorted_position at)
{
    uint32_t kept = at.word == BLOCK_WORDS ? BLOCK_WORDS : BLOCK_WORDS / 2 / width * width;
    struct sorted_block *full = sorted_block_at(a, at.block),
                        *next = insert_block(a, at.block + 1, BLOCK_WORDS - kept + width);

    next->len = BLOCK_WORDS - kept;
    memcpy(next->words, full->words + kept, next->len * sizeof(uint64_t));
    full->len = kept;
    return at.word < kept ? at : (struct sorted_position){at.block + 1, at.word - kept};
}

uint64_t *sorted_insert(struct sorted_array *a, unsigned width, struct sorted_position at)
{
    struct sorted_block *b;

    CHECK(BLOCK_WORDS % width == 0 && a->count < UINT32_MAX);
    if (a->block_count == 0)
        insert_block(a, 0, width);
    else if (at.block == a->block_count)
        at.word = sorted_block_at(a, --at.block)->len;
    if (sorted_block_at(a, at.block)->len == BLOCK_WORDS)
        at = split(a, width, at);
    b = sorted_block_at(a, at.block);
    if (b->len + width > b->cap)
        b = *block_slot(a, at.block) = resize(b, MIN_OF(b->cap * 3 / 2 + 2, (uint32_t)BLOCK_WORDS));
    memmove(b->words + at.word + width, b->words + at.word, (b->len - at.word) * sizeof(uint64_t));
    b->len += width;
    a->count++;
    return b->words + at.word;
}

void sorted_remove(struct sorted_array *a, unsigned width, struct sorted_position at)
{
    struct sorted_block *b = sorted_block_at(a, at.block);

    a->count--;
    b->len -= width;
    memmove(b->words + at.word, b->words + at.word + width, (b->len - at.word) * sizeof(uint64_t));
    if (b->len == 0)
        remove_block(a, at.block);
    else if (b->len < b->cap / 4)
        *block_slot(a, at.block) = resize(b, b->cap / 2);
}

uint64_t sorted_distance(const struct sorted_array *a, unsigned width, struct sorted_position from,
                         struct sorted_position to)
{
    if (from.block == to.block)
        return (to.word - from.word) / width;
    return (sorted_block_at(a, from.block)->len - from.word + to.word) / width +
           (uint64_t)(to.block - from.block - 1) * a->count / a->block_count;
}

void sorted_fini(struct sorted_array *a)
{
    while (a->block_count != 0)
        remove_block(a, a->block_count - 1);
    a->count = 0;
}
