#include "base/map.h"

#include <string.h>

#include "base/mem.h"

void *map_insert(struct map *m, uint64_t key, size_t entry_size)
{
    struct map_slot *slot;

    m->entry_size = entry_size;
    if (map_is_full(m))
        map_rebuild(m, NULL, NULL);
    slot = map_probe(m, key);
    m->count += slot->inverted_key == 0;
    slot->inverted_key = ~key;
    return slot;
}

void *map_next(const struct map *m, const void *previous)
{
    size_t at = previous == NULL ? 0 : (size_t)((const char *)previous - m->entries) + m->entry_size;

    for (; at < m->cap * m->entry_size; at += m->entry_size) {
        struct map_slot *slot = (void *)(m->entries + at);

        if (slot->inverted_key != 0)
            return slot;
    }
    return NULL;
}

void map_rebuild(struct map *m, bool (*keep)(const void *entry, const void *arg), const void *arg)
{
    struct map old = *m;

    if (m->entry_size == 0)
        return;
    for (struct map_slot *slot = NULL; keep != NULL && (slot = map_next(&old, slot)) != NULL;) {
        if (!keep(slot, arg)) {
            slot->inverted_key = 0;
            m->count--;
        }
    }
    for (m->cap = 4; m->cap <= 2 * m->count;)
        m->cap *= 2;
    m->entries = mem_calloc(m->cap, m->entry_size);
    for (const struct map_slot *slot = NULL; (slot = map_next(&old, slot)) != NULL;)
        memcpy(map_probe(m, map_key(slot)), slot, m->entry_size);
    mem_free(old.entries);
}

void map_fini(struct map *m)
{
    mem_free(m->entries);
    *m = (struct map){0};
}
