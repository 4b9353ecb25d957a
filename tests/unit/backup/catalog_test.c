#include <criterion/criterion.h>

#include "cluster/bucket/catalog.h"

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

static void load(uint8_t owners, uint64_t sequence, uint64_t last, int64_t start, int64_t end)
{
    struct tier_state state = {.sequence = sequence, .last_object = last, .start = start, .end = end};

    state.owner_count = owners;
    catalog_init(&c, &state, &listed);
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

Test(tier_catalog, uploads_that_no_link_reaches_are_ignored)
{
    add(1, 8, 1, 10, 25);
    add(3, 9, 3, 30, 40);
    load(1, 3, 3, 15, 30);
    cr_assert_eq(ids(&c.live), 23);
    catalog_trim(&c, 30);
    cr_assert(c.bytes == 0 && catalog_seek(&c, 0) == NULL);
}

Test(tier_catalog, a_truncated_object_still_links)
{
    add(4, 5, 3, 15, 18);
    load(1, 5, 5, 0, 18);
    cr_assert_eq(ids(&c.live), 125);
    cr_assert(catalog_seek(&c, 14)->id == 2 && catalog_seek(&c, 15)->id == 5);
}

Test(tier_catalog, a_missing_object_leaves_a_gap)
{
    add(1, 8, 1, 10, 25);
    add(4, 5, 4, 40, 50);
    load(1, 5, 5, 0, 50);
    cr_assert(ids(&c.live) == 1235 && catalog_seek(&c, 30)->base == 40);
}

Test(tier_catalog, an_object_of_another_branch_never_replaces_a_missing_one)
{
    add(4, 5, 4, 40, 50);
    load(2, 5, 5, 0, 50);
    cr_assert_eq(ids(&c.live), 5);
}

Test(tier_catalog, the_row_of_a_missing_object_links_to_the_older_ones)
{
    add(3, 4, 2, 20, 40);
    listed.items[3].missing = true;
    add(4, 5, 4, 40, 50);
    load(2, 5, 5, 0, 50);
    cr_assert(ids(&c.live) == 125 && catalog_gap_end(&c, 0, 50) == 40);
}

Test(tier_catalog, an_outdated_state_is_extended_only_with_its_writers_objects)
{
    struct tier_state state = {.sequence = 1, .last_object = 1, .end = 10, .owner_count = 2};

    add(3, 9, 3, 30, 40);
    listed.items[3].owner = 1;
    cr_assert_not(catalog_extend_state(&state, &listed, 35));
    cr_assert(catalog_extend_state(&state, &listed, 25));
    cr_assert(state.start == 0 && state.end == 25 && state.last_object == 3 && state.sequence == 3);
}

Test(tier_catalog, retention_keeps_at_least_its_limits)
{
    load(1, 3, 3, 0, 30);
    cr_assert_eq(catalog_expired_end(&c, &(struct remote_expiry){10, INT64_MAX, INT64_MAX, 201}), 0);
    cr_assert_eq(catalog_expired_end(&c, &(struct remote_expiry){10, INT64_MAX, INT64_MAX, 200}), 10);
    cr_assert_eq(catalog_expired_end(&c, &(struct remote_expiry){21, INT64_MAX, INT64_MAX, INT64_MAX}), 20);
    cr_assert_eq(catalog_expired_end(&c, &(struct remote_expiry){21, INT64_MAX, 19, INT64_MAX}), 10);
    c.live.items[c.first + 1].uploaded_ms = 21;
    cr_assert_eq(catalog_expired_end(&c, &(struct remote_expiry){21, 21, INT64_MAX, INT64_MAX}), 10);
    cr_assert_eq(catalog_expired_end(&c, &(struct remote_expiry){21, 22, INT64_MAX, INT64_MAX}), 20);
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
