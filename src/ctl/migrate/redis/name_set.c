#include "ctl/migrate/redis/name_set.h"

#include "base/hash.h"

struct name {
    struct map_slot slot;
    size_t place; /* its offset in `all`, plus 1 */
};

void names_clear(struct names *s)
{
    buf_clear(&s->all);
    map_fini(&s->index);
}

static struct slice name_at(const struct names *s, size_t place)
{
    struct reader r = reader_of(slice_of(s->all.data + place - 1, s->all.len - place + 1));

    return reader_lslice(&r);
}

static bool names_add(struct names *s, struct slice name)
{
    uint64_t key = hash_bytes(name.data, name.len) >> 1;
    struct name *entry;

    while ((entry = map_insert(&s->index, key++, sizeof(*entry)))->place != 0)
        if (slice_eq(name_at(s, entry->place), name))
            return false;
    entry->place = s->all.len + 1;
    buf_put_lslice(&s->all, name);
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
    map_fini(&s->index);
    *s = (struct names){0};
}
