#include "server/status/queue_id_map.h"

#include "base/mem.h"

struct api_by_id_entry {
    uint64_t id;
    const uint8_t *record;
    uint32_t len, next;
};

/* Ids come from a counter, so their remainders collide less often than hashes would. */
static uint32_t *chain_of(const struct api_by_id *t, uint64_t id)
{
    return &t->chains[(uint32_t)id % t->chain_count];
}

static bool is_prime(uint32_t number)
{
    for (uint32_t divisor = 2; divisor <= number / divisor; divisor++)
        if (number % divisor == 0)
            return false;
    return true;
}

void api_by_id_init(struct api_by_id *t, size_t most)
{
    *t = (struct api_by_id){.chain_count = (uint32_t)(most + most / 4 + 2)};
    while (!is_prime(t->chain_count)) /* ids may be evenly spaced */
        t->chain_count++;
    t->places = mem_alloc((most + 1) * sizeof(*t->places));
    t->chains = mem_calloc(t->chain_count, sizeof(*t->chains));
}

void api_by_id_fini(struct api_by_id *t)
{
    mem_free(t->places);
    mem_free(t->chains);
}

void api_by_id_put(struct api_by_id *t, uint64_t id, struct slice record)
{
    uint32_t *chain = chain_of(t, id);

    if (id == 0)
        return;
    t->places[++t->count] = (struct api_by_id_entry){id, record.data, (uint32_t)record.len, *chain};
    *chain = t->count;
}

struct slice api_by_id_find(const struct api_by_id *t, uint64_t id)
{
    for (uint32_t at = t->count == 0 ? 0 : *chain_of(t, id); at != 0; at = t->places[at].next)
        if (t->places[at].id == id)
            return slice_of(t->places[at].record, t->places[at].len);
    return SLICE_NONE;
}

void api_by_id_prefetch(const struct api_by_id *t, const uint64_t *ids, size_t count)
{
    if (t->count == 0)
        return;
    for (size_t i = 0; i < count; i++)
        __builtin_prefetch(&t->places[*chain_of(t, ids[i])]);
    for (size_t i = 0; i < count; i++) {
        struct slice record = api_by_id_find(t, ids[i]);

        if (record.len != 0) {
            __builtin_prefetch(record.data);
            __builtin_prefetch(record.data + record.len - 1);
        }
    }
}
