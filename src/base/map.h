/* A hash map from 64-bit keys to fixed-size entries, stored inline with linear probing. An entry is a
 * struct that begins with a map_slot. Entries move when the map is rebuilt. UINT64_MAX is not a key.
 *
 * For byte strings, start at the key hash_bytes() >> 1 and increment it while it belongs to another string.
 * A zero-initialized map is empty. Not synchronized. */
#ifndef GM_BASE_MAP_H
#define GM_BASE_MAP_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct map_slot {
    uint64_t inverted_key; /* 0: free */
};

struct map {
    char *entries; /* owned */
    size_t entry_size, count, cap;
};

static inline uint64_t map_key(const struct map_slot *slot)
{
    return ~slot->inverted_key;
}

/* Internal: the key's slot, or the free one that it would get. */
static inline struct map_slot *map_probe(const struct map *m, uint64_t key)
{
    for (size_t i = key * UINT64_C(0x9e3779b97f4a7c15) >> 32;; i++) {
        struct map_slot *slot = (void *)(m->entries + (i & (m->cap - 1)) * m->entry_size);

        if (map_key(slot) == key || slot->inverted_key == 0)
            return slot;
    }
}

static inline void *map_lookup(const struct map *m, uint64_t key)
{
    struct map_slot *slot = m->count == 0 ? NULL : map_probe(m, key);

    return slot != NULL && slot->inverted_key != 0 ? slot : NULL;
}

/* Whether the next map_insert rebuilds the map. */
static inline bool map_is_full(const struct map *m)
{
    return m->count >= m->cap / 4 * 3;
}

/* The key's entry. A new one is zeroed after its slot. */
void *map_insert(struct map *m, uint64_t key, size_t entry_size);
/* The entry after `previous`, or the first one for NULL; NULL at the end. */
void *map_next(const struct map *m, const void *previous);
/* Removes the entries that `keep` rejects (none if it is NULL) and resizes to less than half full. */
void map_rebuild(struct map *m, bool (*keep)(const void *entry, const void *arg), const void *arg);
void map_fini(struct map *m); /* leaves it empty */

#endif
