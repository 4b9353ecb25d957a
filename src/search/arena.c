#include "search/arena.h"

#include "base/check.h"
#include "base/mem.h"

enum { CHUNK_MIN = 2000, CHUNK_MAX = 1 << 20 };

struct search_arena_chunk {
    struct search_arena_chunk *next; /* owned */
    uint8_t data[];
};

static void *take(struct search_arena *a, size_t size)
{
    size = (size + 7) & ~(size_t)7;
    if (size > a->left || a->chunks == NULL) {
        size_t usual = MIN_OF(a->bytes + CHUNK_MIN, (uint64_t)CHUNK_MAX);
        bool alone = size > usual / 4 && a->chunks != NULL;
        size_t room = alone ? size : MAX_OF(size, usual);
        struct search_arena_chunk *chunk = mem_alloc(sizeof(*chunk) + room);
        struct search_arena_chunk **link = alone ? &a->chunks->next : &a->chunks;

        chunk->next = *link;
        *link = chunk;
        a->bytes += room;
        if (alone)
            return chunk->data;
        a->left = room;
    }
    a->left -= size;
    return a->chunks->data + a->left;
}

void *search_alloc(struct search_arena *a, size_t size)
{
    return memset(take(a, size), 0, size);
}

struct slice search_copy(struct search_arena *a, struct slice s)
{
    uint8_t *copy = take(a, s.len + 1);

    if (s.len != 0)
        memcpy(copy, s.data, s.len);
    copy[s.len] = '\0';
    return slice_of(copy, s.len);
}

void *search_grow(struct search_arena *a, void *items, size_t count, size_t size)
{
    if (count == 0)
        return search_alloc(a, size);
    if ((count & (count - 1)) != 0)
        return items;
    return memcpy(search_alloc(a, 2 * count * size), items, count * size);
}

void search_arena_fini(struct search_arena *a)
{
    for (struct search_arena_chunk *chunk = a->chunks, *next; chunk != NULL; chunk = next) {
        next = chunk->next;
        mem_free(chunk);
    }
    *a = (struct search_arena){0};
}
