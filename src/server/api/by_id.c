#include "server/api/by_id.h"

#include "base/mem.h"

struct api_place {
    uint64_t id; /* 0: free */
    struct slice record;
};

static size_t home_of(const struct api_by_id *t, uint64_t id)
{
    return (size_t)(id * 0x9e3779b97f4a7c15u >> 32) & t->mask;
}

static struct api_place *place_of(const struct api_by_id *t, uint64_t id)
{
    size_t at = home_of(t, id);

    while (t->places[at].id != 0 && t->places[at].id != id)
        at = (at + 1) & t->mask;
    return &t->places[at];
}

void api_by_id_init(struct api_by_id *t, size_t most)
{
    size_t places = 2;

    while (places <= most + most / 4)
        places *= 2;
    *t = (struct api_by_id){mem_calloc(places, sizeof(*t->places)), places - 1};
}

void api_by_id_fini(struct api_by_id *t)
{
    mem_free(t->places);
}

void api_by_id_put(struct api_by_id *t, uint64_t id, struct slice record)
{
    if (id != 0)
        *place_of(t, id) = (struct api_place){id, record};
}

struct slice api_by_id_find(const struct api_by_id *t, uint64_t id)
{
    return t->places == NULL ? SLICE_NONE : place_of(t, id)->record;
}

void api_by_id_foresee(const struct api_by_id *t, const uint64_t *ids, size_t count)
{
    if (t->places == NULL)
        return;
    for (size_t i = 0; i < count; i++)
        __builtin_prefetch(&t->places[home_of(t, ids[i])]);
    for (size_t i = 0; i < count; i++) {
        struct slice record = place_of(t, ids[i])->record;

        mem_foresee(record.data, record.len);
    }
}
