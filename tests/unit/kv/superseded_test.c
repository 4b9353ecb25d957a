/* Which changes need erasure. A command and its replay must agree. */
#include <criterion/criterion.h>

#include "fixture.h"
#include "kv/stream.h"
#include "kv/superseded.h"

#define KEY S("k")
#define ITEMS(...) ((const struct slice[]){__VA_ARGS__})

static struct fixture f;
static struct kv *follower;
static size_t replayed;
static uint64_t n, leader_seen, follower_seen;

static void setup(void)
{
    fixture_init(&f, NULL);
    follower = kv_new(NULL);
}

static void teardown(void)
{
    kv_free(follower);
    fixture_fini(&f);
}

TestSuite(superseded, .init = setup, .fini = teardown);

static void expect(bool supersedes, const char *what)
{
    fixture_commit(&f);
    fixture_replay(&f, replayed, follower);
    replayed = f.n;
    cr_expect_eq(kv_superseded(f.kv) != leader_seen, supersedes, "leader: %s", what);
    cr_expect_eq(kv_superseded(follower) != follower_seen, supersedes, "follower: %s", what);
    leader_seen = kv_superseded(f.kv);
    follower_seen = kv_superseded(follower);
}

#define ADDS(call) ((void)(call), expect(false, #call))
#define SUPERSEDES(call) ((void)(call), expect(true, #call))

Test(superseded, strings_and_keys)
{
    ADDS(kv_string_set(&f.c, KEY, S("old"), 0));
    ADDS(kv_string_append(&f.c, KEY, S("er"), &n));
    ADDS(kv_key_expire_at(&f.c, KEY, f.c.now_ms + 10));
    SUPERSEDES(kv_string_set_range(&f.c, KEY, 0, S("x"), &n));
    SUPERSEDES(kv_string_set(&f.c, KEY, S("new"), KV_EXPIRE_KEEP));
    SUPERSEDES(kv_key_rename(&f.c, KEY, &f.c, S("renamed"), SIZE_MAX));
    ADDS(kv_key_copy(&f.c, S("renamed"), &f.c, KEY, SIZE_MAX));
    SUPERSEDES(kv_key_del(&f.c, KEY));
    ADDS(kv_key_del(&f.c, KEY));
    f.c.now_ms += 20;
    SUPERSEDES(kv_expire_cycle(&f.c, 10));
    ADDS(kv_string_set(&f.c, KEY, S("old"), 0));
    SUPERSEDES(kv_evict(&f.c, &(struct kv_eviction){.policy = KV_ALLKEYS_RANDOM}, 0, 100, 1));
    ADDS(kv_string_set(&f.c, KEY, S("old"), 0));
    SUPERSEDES(kv_db_flush(&f.c));
}

Test(superseded, an_equal_string_supersedes_nothing)
{
    static uint8_t blob[1000];
    const struct slice values[] = {
        S("7"), S("8"), S("08"), S("text"), S("tex"), S(""), slice_of(blob, sizeof(blob))};

    ADDS(kv_hash_set(&f.c, KEY, ITEMS(S("f"), S("7")), 1, &n));
    for (size_t i = 0; i < ARRAY_LEN(values); i++) {
        SUPERSEDES(kv_string_set(&f.c, KEY, values[i], 0));
        ADDS(kv_string_set(&f.c, KEY, values[i], 0));
        ADDS(kv_string_set(&f.c, KEY, values[i], f.c.now_ms + 1000));
    }
    blob[sizeof(blob) - 1] = 1;
    SUPERSEDES(kv_string_set(&f.c, KEY, slice_of(blob, sizeof(blob)), 0));
}

Test(superseded, elements_in_both_encodings)
{
    const char long_name[] = "a name that is too long for the compact encoding of a hash or a set";
    const struct slice keys[] = {S("compact"), S("table")}, other[] = {S("short"), S(long_name)};

    for (int i = 0; i < 2; i++) {
        ADDS(kv_hash_set(&f.c, keys[i], ITEMS(other[i], S("v")), 1, &n));
        ADDS(kv_hash_set(&f.c, keys[i], ITEMS(S("f"), S("old")), 1, &n));
        ADDS(kv_hash_set(&f.c, keys[i], ITEMS(S("f"), S("old")), 1, &n));
        SUPERSEDES(kv_hash_set(&f.c, keys[i], ITEMS(S("f"), S("new")), 1, &n));
        SUPERSEDES(kv_hash_del(&f.c, keys[i], ITEMS(S("f")), 1, &n));
        ADDS(kv_set_add(&f.c, KEY, ITEMS(other[i], S("m")), 2, &n));
        ADDS(kv_set_add(&f.c, KEY, ITEMS(S("m")), 1, &n));
        SUPERSEDES(kv_set_rem(&f.c, KEY, ITEMS(S("m")), 1, &n));
    }
}

Test(superseded, lists)
{
    struct buf out = {0};
    int64_t len;

    ADDS(kv_list_push(&f.c, KEY, KV_TAIL, ITEMS(S("a"), S("b"), S("c"), S("d")), 4, false, &n));
    ADDS(kv_list_push(&f.c, KEY, KV_HEAD, ITEMS(S("e")), 1, false, &n));
    ADDS(kv_list_insert(&f.c, KEY, true, S("c"), S("f"), SIZE_MAX, &len));
    SUPERSEDES(kv_list_set(&f.c, KEY, 1, S("g")));
    SUPERSEDES(kv_list_remove(&f.c, KEY, 1, S("f"), SIZE_MAX, &n));
    SUPERSEDES(kv_list_pop(&f.c, KEY, KV_HEAD, &out));
    SUPERSEDES(kv_list_pop(&f.c, KEY, KV_TAIL, &out));
    buf_fini(&out);
}

Test(superseded, streams)
{
    struct kv_stream_id ids[3];

    for (int i = 0; i < 3; i++)
        ADDS(kv_stream_add(&f.c, KEY, &(struct kv_stream_add){0}, ITEMS(S("f"), S("v")), 1, &ids[i], &n));
    SUPERSEDES(kv_stream_del(&f.c, KEY, &ids[1], 1, &n));
    SUPERSEDES(kv_stream_trim(&f.c, KEY, &(struct kv_stream_trim){.by = KV_TRIM_LENGTH, .length = 1}, &n));
}

#define OFFSET(position, metadata) ITEMS(S("o....topic"), S("topic id" position "epoccommitms" metadata))

Test(superseded, the_stream_time_of_kafka_streams_is_a_position)
{
    f.c.db = KV_DB_INTERNAL;
    ADDS(kv_hash_set(&f.c, S("group:g"), OFFSET("00000001", "AQAAAYHfB4hl"), 1, &n));
    ADDS(kv_hash_set(&f.c, S("group:g"), OFFSET("00000002", "AgAAAYHfB4hm"), 1, &n));
    ADDS(kv_hash_set(&f.c, S("group:g"), OFFSET("00000003", "AgAAAYHfB4hnAAAAAQ=="), 1, &n));
    SUPERSEDES(kv_hash_set(&f.c, S("group:g"), OFFSET("00000004", "twelve bytes"), 1, &n));
    SUPERSEDES(kv_hash_set(&f.c, S("group:g"), OFFSET("00000005", "AgAAAYHfB4ho"), 1, &n));
}

Test(superseded, only_client_data_of_the_internal_database)
{
    f.c.db = KV_DB_INTERNAL;
    ADDS(kv_hash_set(&f.c, S("group:g"), OFFSET("00000001", ""), 1, &n));
    ADDS(kv_hash_set(&f.c, S("group:g"), OFFSET("00000002", "secret"), 1, &n));
    ADDS(kv_hash_set(&f.c, S("group:g"), OFFSET("00000003", "secret"), 1, &n));
    SUPERSEDES(kv_hash_set(&f.c, S("group:g"), OFFSET("00000004", ""), 1, &n));
    for (int i = 0; i < 2; i++)
        ADDS(kv_hash_set(&f.c, S("group:g"), ITEMS(S("m"), S("members")), 1, &n));
    SUPERSEDES(kv_hash_del(&f.c, S("group:g"), ITEMS(S("o....topic")), 1, &n));
    SUPERSEDES(kv_key_del(&f.c, S("group:g")));
    for (int i = 0; i < 2; i++)
        ADDS(kv_hash_set(&f.c, S("txn:t"), ITEMS(S("m"), S("state")), 1, &n));
    ADDS(kv_key_del(&f.c, S("txn:t")));
    ADDS(kv_hash_set(&f.c, S("pops"), ITEMS(S("1"), S("element"), S("2"), S("element")), 2, &n));
    SUPERSEDES(kv_hash_del(&f.c, S("pops"), ITEMS(S("1")), 1, &n));
    ADDS(kv_list_push(&f.c, S(KV_OUTBOX_PREFIX "lane"), KV_TAIL, ITEMS(S("message")), 1, false, &n));
    SUPERSEDES(kv_key_del(&f.c, S(KV_OUTBOX_PREFIX "lane")));
}
