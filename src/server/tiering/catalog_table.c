/* The catalogs that this node has loaded. */
#include "base/clock.h"
#include "base/err.h"
#include "server/tiering/private.h"

/* So that doctor notices objects that have gone missing. */
#define RELIST_US (UINT64_C(6) * 3600 * 1000000)
#define DOUBT_US UINT64_C(5000000)

struct loaded_catalog {
    struct map_slot slot;
    struct catalog catalog;
    uint64_t used_us, relist_us;
};

struct catalog *catalogs_find(struct tiering *t, const struct tiered *p)
{
    struct loaded_catalog *c = map_lookup(&t->catalogs, tier_partition_key(p->topic_id, &p->state));

    if (c == NULL || c->catalog.lineage != p->state.lineage)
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
    c = catalogs_find(t, p);
    current = c != NULL && c->sequence >= p->state.sequence &&
              clock_mono_us() < CONTAINER_OF(c, struct loaded_catalog, catalog)->relist_us;
    mutex_unlock(&t->lock);
    return current;
}

int catalogs_check(const struct tiered *p, int64_t from, enum missing missing, struct buf *why)
{
    struct tiering *t = p->tiering;
    struct tier_place place = tiered_place(p);
    const struct catalog *c;
    int err = 0;

    mutex_lock(&t->lock);
    c = catalogs_find(t, p);
    if (c != NULL && c->sequence >= p->state.sequence &&
        (missing == ANY_MISSING || catalog_seek(c, from) == NULL))
        err = catalog_check(c, &place, from, p->state.end, why);
    mutex_unlock(&t->lock);
    return err;
}

void catalogs_doubt(const struct tiered *p)
{
    struct tiering *t = p->tiering;
    struct loaded_catalog *c;

    mutex_lock(&t->lock);
    c = map_lookup(&t->catalogs, tier_partition_key(p->topic_id, &p->state));
    if (c != NULL)
        c->relist_us = MIN_OF(c->relist_us, clock_mono_us() + DOUBT_US);
    mutex_unlock(&t->lock);
}

static void install(struct tiering *t, uint64_t key, struct catalog *fresh)
{
    struct loaded_catalog *c;

    mutex_lock(&t->lock);
    c = map_insert(&t->catalogs, key, sizeof(*c));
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
    struct tier_place place = tiered_place(p);
    struct catalog fresh;
    int err;

    if (t->s3 == NULL) {
        buf_printf(why, "topic %s is tiered, but this node has no s3.bucket", p->topic);
        return ERR_ACCESS;
    }
    err = catalog_load(t->s3, &place, &fresh, why);
    if (err == 0)
        install(t, tier_partition_key(p->topic_id, &p->state), &fresh);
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
