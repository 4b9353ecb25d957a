#include "ctl/migrate/redis/name_set.h"

#include "base/check.h"
#include "base/hash.h"
#include "base/mem.h"

void names_clear(struct names *s)
{
    buf_clear(&s->all);
    if (s->cap != 0)
        memset(s->places, 0, s->cap * sizeof(s->places[0]));
    s->n = 0;
}

static struct slice name_at(const struct names *s, size_t place)
{
    struct reader r = reader_of(slice_of(s->all.data + place - 1, s->all.len - place + 1));

    return reader_lslice(&r);
}

static size_t *name_place(const struct names *s, struct slice name)
{
    size_t i = hash_bytes(name.data, name.len) & (s->cap - 1);

    while (s->places[i] != 0 && !slice_eq(name_at(s, s->places[i]), name))
        i = (i + 1) & (s->cap - 1);
    return &s->places[i];
}

static bool names_add(struct names *s, struct slice name)
{
    size_t *place;

    if (2 * s->n >= s->cap) {
        struct names more = {.all = s->all, .cap = MAX_OF(2 * s->cap, (size_t)4096), .n = s->n};

        more.places = mem_calloc(more.cap, sizeof(more.places[0]));
        for (size_t i = 0; i < s->cap; i++)
            if (s->places[i] != 0)
                *name_place(&more, name_at(s, s->places[i])) = s->places[i];
        mem_free(s->places);
        *s = more;
    }
    place = name_place(s, name);
    if (*place != 0)
        return false;
    *place = s->all.len + 1;
    buf_put_lslice(&s->all, name);
    s->n++;
    return true;
}

bool names_add_key(struct names *s, uint32_t db, struct slice key)
{
    struct buf name = {0};
    bool added;

    buf_put_uvarint(&name, db);
    buf_put_slice(&name, key);
    added = names_add(s, buf_slice(&name));
    buf_fini(&name);
    return added;
}

void names_split_key(struct slice name, uint32_t *ret_db, struct slice *ret_key)
{
    struct reader r = reader_of(name);

    *ret_db = (uint32_t)reader_uvarint(&r);
    *ret_key = reader_slice(&r, reader_left(&r));
}

void names_fini(struct names *s)
{
    buf_fini(&s->all);
    mem_free(s->places);
    *s = (struct names){0};
}
