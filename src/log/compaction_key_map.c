/* Maps each key to its last offset, in bounded memory. A key is identified by a 128-bit keyed hash, where
 * Kafka uses MD5. The secret is random for each pass, so clients cannot construct collisions. */
#include "base/hash.h"
#include "base/mem.h"
#include "base/rand.h"
#include "log/compaction_private.h"

#define SLOTS_MIN 8

struct key_slot {
    uint64_t a, b;
    int64_t next; /* the offset + 1; 0: free */
};

void key_map_init(struct key_map *m, size_t bytes_max)
{
    /* During the last resize, the old half-size table is still allocated. */
    *m = (struct key_map){.size_max = MAX_OF(bytes_max / 3 * 2 / sizeof(struct key_slot), (size_t)SLOTS_MIN)};
    rand_secure(m->secret, sizeof(m->secret));
}

static struct key_slot slot_of(const struct key_map *m, struct slice key, int64_t offset)
{
    return (struct key_slot){siphash13(key.data, key.len, m->secret[0], m->secret[1]),
                             siphash13(key.data, key.len, m->secret[2], m->secret[3]), offset + 1};
}

static struct key_slot *find(const struct key_map *m, const struct key_slot *key)
{
    size_t at = key->a % m->size;

    while (m->slots[at].next != 0 && (m->slots[at].a != key->a || m->slots[at].b != key->b))
        at = at + 1 == m->size ? 0 : at + 1;
    return &m->slots[at];
}

static void grow(struct key_map *m)
{
    struct key_slot *old = m->slots;
    size_t n = m->size;

    for (m->size = m->size_max; m->size / 2 > MAX_OF(n, (size_t)SLOTS_MIN);)
        m->size /= 2;
    m->slots = mem_calloc(m->size, sizeof(*m->slots));
    for (size_t i = 0; i < n; i++)
        if (old[i].next != 0)
            *find(m, &old[i]) = old[i];
    mem_free(old);
}

static bool is_full(const struct key_map *m)
{
    return m->count >= m->size / 4 * 3;
}

bool key_map_put(struct key_map *m, struct slice key, int64_t offset)
{
    struct key_slot fresh = slot_of(m, key, offset), *slot;

    if (is_full(m) && m->size < m->size_max)
        grow(m);
    slot = find(m, &fresh);
    if (slot->next == 0 && is_full(m))
        return false;
    m->count += slot->next == 0;
    if (fresh.next > slot->next)
        *slot = fresh;
    return true;
}

int64_t key_map_get(const struct key_map *m, struct slice key)
{
    struct key_slot wanted;

    if (m->count == 0)
        return -1;
    wanted = slot_of(m, key, 0);
    return find(m, &wanted)->next - 1;
}

void key_map_fini(struct key_map *m)
{
    mem_free(m->slots);
}
