/* The catalogs that this node has loaded, by generation. */
#include "base/clock.h"
#include "base/err.h"
#include "server/tiering/private.h"

/* A request of a former leader may still create an object after a listing. */
#define RELIST_US (UINT64_C(6) * 3600 * 1000000)
#define DOUBT_US UINT64_C(5000000)

struct loaded_catalog {
    struct map_slot slot;
    struct catalog catalog;
    uint64_t used_us, relist_us;
};

struct catalog *catalogs_find(struct tiering *t, const struct tier_state *state)
{
    struct loaded_catalog *c = map_lookup(&t->catalogs, state->generation);

    if (c == NULL || c->catalog.lineage != state->lineage)
        return NULL;
    c->used_us = clock_mono_us();
    return &c->catalog;
}

bool catalogs_is_current(const struct tiered *p)
{
    struct tiering *t = p->tiering;
    struct catalog *c;
    bool current;

    mutex_lock(&t->lock);
    c = catalogs_find(t, &p->state);
    current = c != NULL && c->sequence >= p->state.sequence &&
              clock_mono_us() < CONTAINER_OF(c, struct loaded_catalog, catalog)->relist_us;
    mutex_unlock(&t->lock);
    return current;
}

int catalogs_check(const struct tiered *p, int64_t from, enum missing missing, struct buf *why)
{
    struct tiering *t = p->tiering;
    const struct catalog *c;
    int64_t gap_end = -1;

    mutex_lock(&t->lock);
    c = catalogs_find(t, &p->state);
    if (c != NULL && c->sequence >= p->state.sequence &&
        (missing == ANY_MISSING || catalog_seek(c, from) == NULL))
        gap_end = catalog_gap_end(c, MAX_OF(from, c->start), p->state.end);
    mutex_unlock(&t->lock);
    if (gap_end < 0)
        return 0;
    buf_printf(why,
               "the bucket lacks records of partition %u of topic %s; check s3.bucket and s3.prefix on all "
               "nodes, restore "
               "the objects, or give them up with DeleteRecords before offset %lld",
               p->index, p->topic, (long long)gap_end);
    return ERR_NOT_FOUND;
}

void catalogs_doubt(const struct tiered *p)
{
    struct tiering *t = p->tiering;
    struct loaded_catalog *c;

    mutex_lock(&t->lock);
    c = map_lookup(&t->catalogs, p->state.generation);
    if (c != NULL)
        c->relist_us = MIN_OF(c->relist_us, clock_mono_us() + DOUBT_US);
    mutex_unlock(&t->lock);
}

struct listing {
    struct tier_objects objects;
    uint8_t owner;
};

static void add_listed(const struct s3_entry *e, void *listing)
{
    struct listing *l = listing;
    struct tier_object o;

    if (object_parse_name(e->name, e->bytes, &o)) {
        o.owner = l->owner;
        tier_objects_add(&l->objects, &o);
    }
}

static void install(struct tiering *t, uint64_t generation, struct catalog *fresh)
{
    struct loaded_catalog *c;

    mutex_lock(&t->lock);
    c = map_insert(&t->catalogs, generation, sizeof(*c));
    if (c->catalog.lineage == fresh->lineage && c->catalog.sequence > fresh->sequence) {
        catalog_fini(fresh);
    } else {
        catalog_fini(&c->catalog);
        c->catalog = *fresh;
        c->used_us = clock_mono_us();
        c->relist_us = c->used_us + RELIST_US;
    }
    mutex_unlock(&t->lock);
}

int catalogs_load(const struct tiered *p, struct buf *why)
{
    struct tiering *t = p->tiering;
    struct listing l = {0};
    struct catalog fresh;
    struct buf key = {0};
    int err = 0;

    if (t->s3 == NULL) {
        buf_printf(why, "topic %s is tiered, but this node has no s3.bucket", p->topic);
        return ERR_ACCESS;
    }
    for (; l.owner < p->state.owner_count && err == 0; l.owner++)
        err = s3_list(t->s3, tiered_key(p, l.owner, NULL, &key), add_listed, &l, why);
    if (err == 0) {
        catalog_init(&fresh, &p->state, tiered_own_index(p), &l.objects);
        install(t, p->state.generation, &fresh);
    }
    tier_objects_fini(&l.objects);
    buf_fini(&key);
    return err;
}

static bool is_in_use(const void *entry, const void *before_us)
{
    return ((const struct loaded_catalog *)entry)->used_us >= *(const uint64_t *)before_us;
}

void catalogs_drop_unused(struct tiering *t, uint64_t before_us)
{
    size_t dropped = 0;

    mutex_lock(&t->lock);
    for (struct loaded_catalog *c = NULL; (c = map_next(&t->catalogs, c)) != NULL;) {
        if (!is_in_use(c, &before_us)) {
            catalog_fini(&c->catalog);
            dropped++;
        }
    }
    if (dropped == t->catalogs.count)
        map_fini(&t->catalogs);
    else if (dropped != 0)
        map_rebuild(&t->catalogs, is_in_use, &before_us);
    mutex_unlock(&t->lock);
}
