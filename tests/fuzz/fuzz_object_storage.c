/* What a bucket can send: listings, errors, the names and indexes of objects, claims, and the rows of manifests. */
#include "base/check.h"
#include "cluster/bucket/claim.h"
#include "cluster/bucket/object_manifest.h"
#include "s3/private.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void add_listed(const struct s3_entry *e, void *listed)
{
    struct claim_name name;
    struct tier_object o;

    (void)claim_name_parse(e->name, &name);
    if (object_parse_name(e->name, e->bytes, &o))
        tier_objects_add(listed, &o);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct slice input = slice_of(data, size);
    struct tier_objects listed = {0};
    struct tier_block blocks[BLOCKS_MAX];
    struct buf text = {0};
    struct catalog c;

    CHECK(s3_status_error(403, input, &text) < 0 && memchr(text.data, '\n', text.len) == NULL);
    (void)s3_status_error(200, input, &text);
    (void)s3_parse_listing(input, "d/", add_listed, &listed, &text);
    (void)object_rows_decode(input, &listed);
    (void)claim_entries_are_valid(input);
    (void)catalog_extend_state(&(struct tier_state){.owner_count = 1}, &listed, INT64_MAX);
    catalog_init(&c, &(struct tier_state){.sequence = 2, .last_object = 2, .end = 9, .owner_count = 1},
                 &listed);
    for (size_t i = 0; i < c.live.count; i++)
        CHECK(c.live.items[i].base < c.live.items[i].end &&
              (i == 0 || c.live.items[i - 1].end <= c.live.items[i].base));
    (void)object_parse_index(input, &(struct tier_object){.id = 1, .next = 9, .bytes = 148, .blocks = 1},
                             blocks);
    catalog_fini(&c);
    tier_objects_fini(&listed);
    buf_fini(&text);
    return 0;
}
