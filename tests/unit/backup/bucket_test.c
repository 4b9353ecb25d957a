/* Claims, the sweep and manifests, on one topic partition whose objects have ten records each. */
#include <criterion/criterion.h>

#include "base/err.h"
#include "cluster/bucket/object_manifest.h"
#include "cluster/bucket/sweep.h"
#include "memory_bucket.h"

enum { GRACE_S = 1000, RECORDS = 10, OBJECT_SIZE = 200, PRODUCTION = 1, OTHER = 2 };

static struct tier_state state;
static const struct tier_place place = {&state, {(const uint8_t *)"t", 1}, 0};
static struct tier_objects uploaded;
static struct sweep_result result;
static struct buf why, key;

static void copy_uploaded(struct tier_objects *out, void *arg)
{
    (void)arg;
    for (size_t i = 0; i < uploaded.count; i++)
        tier_objects_add(out, &uploaded.items[i]);
}

static void upload(unsigned count, bool with_manifests)
{
    static const uint8_t body[OBJECT_SIZE];

    for (unsigned i = 0; i < count; i++) {
        struct tier_object o = {state.sequence,      tier_random_id(),     state.last_object, state.end,
                                state.end + RECORDS, .bytes = OBJECT_SIZE, .crc = 7,          .blocks = 1};

        cr_assert_eq(s3_put(NULL, object_key(&place, 0, &o, &key), slice_of(body, sizeof(body)), &why), 0);
        if (with_manifests)
            cr_assert_eq(
                object_manifest_write(NULL, &state, &o, copy_uploaded, NULL, SLICE_LIT("producers"), &why),
                0);
        tier_objects_add(&uploaded, &o);
        state.sequence++;
        state.last_object = o.id;
        state.end = o.next;
    }
}

/* Returns its token. */
static uint64_t put(enum claim_kind kind, uint8_t cluster, uint64_t previous, int64_t from, int64_t to)
{
    struct claim_name name = {
        kind, {cluster}, tier_random_id(), previous, kind == CLAIM_TOMBSTONE ? GRACE_S : 0};
    struct claim_entry e = {
        .topic = {.id = 1, .name = place.topic, .partitions = 1}, .from = from, .to = to, .state = state};
    struct buf entries = {0};

    if (from < to)
        claim_put_entry(&entries, &e);
    cr_assert_eq(claim_write(NULL, &name, buf_slice(&entries), &why), 0);
    buf_fini(&entries);
    return name.token;
}

/* A third cluster sweeps after that many seconds. Returns the number of objects that remain. */
static size_t sweep_after(int64_t seconds)
{
    static uint64_t token;
    struct claims claims = {0};

    memory_bucket.now_s += seconds;
    token = put(CLAIM_CLUSTER, 3, token, 0, 0);
    cr_assert_eq(claims_list(NULL, &claims, &why), 0);
    cr_assert_eq(bucket_sweep(NULL, &claims, UINT32_MAX, SLICE_NONE, &result, &why), 0, "%s", s3_text(&why));
    claims_fini(&claims);
    return memory_bucket_count(TOPICS_DIRECTORY);
}

static uint64_t delete_topic(uint64_t claim)
{
    (void)put(CLAIM_TOMBSTONE, PRODUCTION, 0, 0, INT64_MAX);
    return put(CLAIM_CLUSTER, PRODUCTION, claim, 0, 0);
}

static void setup(void)
{
    state = (struct tier_state){.generation = 5, .lineage = 6, .owner_count = 1, .owners = {{PRODUCTION}}};
    memory_bucket.now_s = 1000000;
    upload(3, true);
}

static void teardown(void)
{
    memory_bucket_clear();
    tier_objects_fini(&uploaded);
    buf_fini(&why);
    buf_fini(&key);
}

TestSuite(bucket, .init = setup, .fini = teardown);

Test(bucket, objects_without_a_tombstone_stay)
{
    (void)put(CLAIM_CLUSTER, PRODUCTION, 0, 0, 0);
    cr_assert_eq(sweep_after(100 * GRACE_S), 3);
}

Test(bucket, a_deleted_topic_leaves_nothing_after_its_grace_period)
{
    (void)delete_topic(put(CLAIM_CLUSTER, PRODUCTION, 0, 0, INT64_MAX));
    cr_assert(sweep_after(GRACE_S - 1) == 3 && result.pending);
    cr_assert(sweep_after(1) == 0 && result.deleted_bytes == 3 * OBJECT_SIZE && !result.pending);
    cr_assert_eq(memory_bucket_count("tiering/manifests/"), 0);
    cr_assert_eq(memory_bucket_count(CLAIMS_DIRECTORY "tombstone"), 0);
    (void)sweep_after(GRACE_S);
    cr_assert_eq(memory_bucket_count(CLAIMS_DIRECTORY "cluster-01"), 1);
}

Test(bucket, each_trim_has_its_own_grace_period_and_keeps_a_partly_trimmed_object)
{
    (void)put(CLAIM_TOMBSTONE, PRODUCTION, 0, 0, 15);
    memory_bucket.now_s += 10;
    (void)put(CLAIM_TOMBSTONE, PRODUCTION, 0, 15, 25);
    (void)put(CLAIM_CLUSTER, PRODUCTION, 0, 25, INT64_MAX);
    cr_assert_eq(sweep_after(GRACE_S - 10), 2);
    cr_assert_eq(sweep_after(10), 1);
}

Test(bucket, a_backup_keeps_its_objects_until_a_grace_period_after_its_release)
{
    uint64_t backup = put(CLAIM_BACKUP, PRODUCTION, 0, RECORDS, INT64_MAX);

    upload(2, true);
    (void)delete_topic(0);
    cr_assert_eq(sweep_after(100 * GRACE_S), 2);
    cr_assert_eq(claim_release(NULL, state.owners[0], backup, GRACE_S, &why), 0);
    cr_assert_eq(sweep_after(GRACE_S - 1), 2);
    cr_assert_eq(sweep_after(1), 0);
}

Test(bucket, another_cluster_keeps_what_it_has_claimed)
{
    uint64_t other = put(CLAIM_CLUSTER, OTHER, 0, 0, INT64_MAX);

    upload(1, true);
    (void)delete_topic(0);
    cr_assert_eq(sweep_after(100 * GRACE_S), 4);
    (void)put(CLAIM_CLUSTER, OTHER, other, 0, 0);
    cr_assert_eq(sweep_after(0), 0);
}

Test(bucket, a_copy_of_a_data_directory_cannot_end_the_claim_of_its_original)
{
    uint64_t copied = put(CLAIM_CLUSTER, PRODUCTION, 0, 0, INT64_MAX);

    (void)put(CLAIM_CLUSTER, PRODUCTION, copied, 0, INT64_MAX);
    (void)delete_topic(copied);
    cr_assert_eq(sweep_after(100 * GRACE_S), 3);
    cr_assert_eq(sweep_after(100 * GRACE_S), 3);
}

Test(bucket, a_cluster_that_writes_no_claims_keeps_its_objects_until_it_is_retired)
{
    (void)put(CLAIM_TOMBSTONE, OTHER, 0, 0, INT64_MAX);
    cr_assert_eq(sweep_after(100 * GRACE_S), 3);
    (void)put(CLAIM_RETIRED, PRODUCTION, 0, 0, 0);
    cr_assert_eq(sweep_after(0), 0);
}

Test(bucket, an_erasure_ends_grace_periods_but_no_claim)
{
    uint64_t backup = put(CLAIM_BACKUP, PRODUCTION, 0, 2 * RECORDS, INT64_MAX);

    (void)put(CLAIM_CLUSTER, PRODUCTION, 0, 0, 0);
    (void)put(CLAIM_ERASE, PRODUCTION, put(CLAIM_TOMBSTONE, PRODUCTION, 0, 0, INT64_MAX), 0, INT64_MAX);
    cr_assert(sweep_after(0) == 1 && result.kept == 1 && strncmp(result.keeper, "backup-", 7) == 0);
    cr_assert_eq(claim_release(NULL, state.owners[0], backup, GRACE_S, &why), 0);
    cr_assert_eq(sweep_after(0), 0);
}

Test(bucket, an_erasure_spares_the_deleted_topic_of_another_cluster)
{
    (void)delete_topic(0);
    (void)put(CLAIM_ERASE, OTHER, 0, 0, INT64_MAX);
    cr_assert(sweep_after(GRACE_S - 1) == 3 && strncmp(result.keeper, "tombstone-", 10) == 0);
    cr_assert_eq(sweep_after(1), 0);
}

Test(bucket, a_locked_object_delays_no_other_partition)
{
    struct claims claims = {0};

    (void)delete_topic(0);
    memory_bucket.now_s += 10 * GRACE_S;
    state = (struct tier_state){.generation = 4, .lineage = 6, .owner_count = 1, .owners = {{PRODUCTION}}};
    upload(2, true);
    (void)delete_topic(0);
    memory_bucket.now_s += GRACE_S;
    memory_bucket.retention_s = 5 * GRACE_S;
    (void)put(CLAIM_CLUSTER, OTHER, 0, 0, 0);
    cr_assert_eq(claims_list(NULL, &claims, &why), 0);
    cr_assert_eq(bucket_sweep(NULL, &claims, UINT32_MAX, SLICE_NONE, &result, &why), ERR_ACCESS);
    cr_assert(result.deleted == 3 && result.pending && strstr(s3_text(&why), "is locked") != NULL);
    cr_assert_eq(sweep_after(5 * GRACE_S), 0);
    claims_fini(&claims);
}

Test(bucket, an_unreadable_claim_stops_the_sweep)
{
    struct claim_name name = {.kind = CLAIM_BACKUP, .token = 9};
    char text[CLAIM_NAME_BYTES];
    struct claims claims = {0};

    buf_clear(&key);
    buf_printf(&key, CLAIMS_DIRECTORY "%s", claim_name_text(&name, text));
    cr_assert_eq(s3_put(NULL, s3_text(&key), SLICE_LIT("GMC2 of a later release"), &why), 0);
    (void)delete_topic(0);
    (void)put(CLAIM_ERASE, PRODUCTION, 0, 0, INT64_MAX);
    cr_assert_eq(claims_list(NULL, &claims, &why), 0);
    cr_assert_eq(bucket_sweep(NULL, &claims, UINT32_MAX, SLICE_NONE, &result, &why), ERR_CORRUPT);
    cr_assert_eq(memory_bucket_count(TOPICS_DIRECTORY), 3);
    claims_fini(&claims);
}

Test(bucket, manifests_cover_older_objects_and_name_a_missing_one)
{
    struct buf producers = {0};
    struct catalog c;

    upload(4, false);
    upload(6, true);
    state.owner_count = 2;
    cr_assert_eq(s3_delete(NULL, object_key(&place, 0, &uploaded.items[4], &key), &why), 0);
    cr_assert_eq(catalog_load(NULL, &place, &c, &why), 0);
    cr_assert_eq(c.live.count, 12);
    for (size_t i = 0; i < c.live.count; i++)
        cr_assert_eq(c.live.items[i].crc, 7);
    cr_assert_eq(catalog_check(&c, &place, 50, state.end, &why), 0);
    cr_assert_eq(catalog_check(&c, &place, 0, state.end, &why), ERR_NOT_FOUND);
    cr_assert_not_null(strstr(s3_text(&why), "before offset 50"));
    cr_assert_eq(object_manifest_producers(NULL, &state, &producers, &why), 0);
    cr_assert(slice_eq(buf_slice(&producers), SLICE_LIT("producers")));
    buf_fini(&producers);
    catalog_fini(&c);
}

Test(bucket, ten_times_the_objects_cost_at_most_ten_times_the_requests)
{
    struct memory_bucket written[2], loaded[2];

    for (unsigned i = 0; i < 2; i++) {
        struct catalog c;

        memory_bucket.requests = memory_bucket.bytes = 0;
        upload(i == 0 ? 500 : 5000, true);
        written[i] = memory_bucket;
        memory_bucket.requests = memory_bucket.bytes = 0;
        cr_assert_eq(catalog_load(NULL, &place, &c, &why), 0);
        loaded[i] = memory_bucket;
        cr_assert_eq(c.live.count, uploaded.count);
        catalog_fini(&c);
    }
    cr_assert_leq(written[1].requests, 11 * written[0].requests);
    cr_assert_leq(written[1].bytes, 20 * written[0].bytes); /* n log n rows */
    cr_assert_leq(loaded[1].requests, 2 * loaded[0].requests);
    cr_assert_leq(loaded[1].bytes, 11 * loaded[0].bytes);
}
