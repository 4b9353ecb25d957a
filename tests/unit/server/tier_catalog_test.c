#include <criterion/criterion.h>

#include "server/tiering/catalog.h"

static struct tier_objects listed;
static struct catalog c;

static void add(uint64_t sequence, uint64_t id, uint64_t previous, int64_t base, int64_t next)
{
    tier_objects_add(&listed, &(struct tier_object){sequence, id, previous, base, next, .max_timestamp = next,
                                                    .bytes = 100});
}

static void setup(void)
{
    add(2, 3, 2, 20, 30);
    add(0, 1, 0, 0, 10);
    add(1, 2, 1, 10, 20);
}

static void teardown(void)
{
    catalog_fini(&c);
    tier_objects_fini(&listed);
    cr_assert_eq(engine_usage(ENGINE_TOPICS, ENGINE_MEMORY), 0);
}

static void load(int self, uint64_t sequence, uint64_t last, int64_t start, int64_t end)
{
    catalog_init(&c,
                 &(struct tier_state){.sequence = sequence, .last_object = last, .start = start, .end = end},
                 self, &listed);
}

/* One digit for each. */
static unsigned ids(const struct tier_objects *all)
{
    unsigned digits = 0;

    for (size_t i = 0; i < all->count; i++)
        digits = 10 * digits + (unsigned)all->items[i].id;
    return digits;
}

TestSuite(tier_catalog, .init = setup, .fini = teardown);

Test(tier_catalog, an_upload_is_an_orphan_only_after_its_sequence_was_used)
{
    add(1, 8, 1, 10, 25);
    add(3, 9, 3, 30, 40);
    load(0, 3, 3, 15, 30);
    cr_assert(ids(&c.live) == 23 && ids(&c.garbage) == 18);
}

Test(tier_catalog, objects_of_another_cluster_are_never_garbage)
{
    load(1, 3, 3, 10, 30);
    catalog_trim(&c, 30);
    cr_assert(c.bytes == 0 && c.garbage.count == 0 && catalog_seek(&c, 0) == NULL);
}

Test(tier_catalog, a_truncated_object_still_links)
{
    add(4, 5, 3, 15, 18);
    load(0, 5, 5, 0, 18);
    cr_assert(ids(&c.live) == 125 && c.garbage.count == 0);
    cr_assert(catalog_seek(&c, 14)->id == 2 && catalog_seek(&c, 15)->id == 5);
}

Test(tier_catalog, a_missing_object_leaves_a_gap_and_no_garbage)
{
    add(1, 8, 1, 10, 25);
    add(4, 5, 4, 40, 50);
    load(0, 5, 5, 0, 50);
    cr_assert(ids(&c.live) == 1235 && c.garbage.count == 0 && catalog_seek(&c, 30)->base == 40);
}

Test(tier_catalog, retention_keeps_at_least_its_limits)
{
    load(0, 3, 3, 0, 30);
    cr_assert_eq(catalog_expired_end(&c, 10, 201), 0);
    cr_assert_eq(catalog_expired_end(&c, 10, 200), 10);
    cr_assert_eq(catalog_expired_end(&c, 21, INT64_MAX), 20);
}

Test(tier_catalog, every_bit_of_an_index_is_checked)
{
    struct tier_block blocks[BLOCKS_MAX] = {{.next = 5, .batch_bytes = 70, .bytes = 94}};
    struct tier_object o = {.id = 7, .next = 5, .blocks = 1};
    struct buf index = {0};

    object_put_index(&index, &o, blocks);
    o.bytes = 94 + (uint32_t)index.len;
    cr_assert(object_parse_index(buf_slice(&index), &o, blocks));
    for (size_t bit = 0; bit < 8 * index.len; bit++) {
        index.data[bit / 8] ^= 1 << bit % 8;
        cr_assert_not(object_parse_index(buf_slice(&index), &o, blocks));
        index.data[bit / 8] ^= 1 << bit % 8;
    }
    buf_fini(&index);
}
