/* Which keys go, by policy, and what is known of their use. */
#include <criterion/criterion.h>
#include <stdio.h>

#include "base/err.h"
#include "fixture.h"

#define EVICT_BY(p) (&(struct kv_eviction){.policy = (p)})

static void set_policy(struct kv *kv, enum kv_policy policy)
{
    kv_set_counting(kv, &(struct kv_db_set){{kv_policy_counts_uses(policy) ? UINT64_MAX : 0}});
}

enum { KEYS = 20, NOW = 1000000000 }; /* so few are all looked at: the ripest is known */

static struct slice name_of(int i)
{
    static char name[20];

    return slice_of(name, (size_t)sprintf(name, "k%d", i));
}

static void fill(struct fixture *f, bool expires)
{
    fixture_init(f, NULL);
    f->c.now_ms = NOW;
    for (int i = 0; i < KEYS; i++)
        kv_string_set(&f->c, name_of(i), S("v"), expires ? NOW + 1000000 + i : KV_EXPIRE_NONE);
    fixture_commit(f);
}

static bool is_there(struct fixture *f, int i)
{
    return kv_key_type(&f->c, name_of(i)) != KV_NONE;
}

/* Keys go one at a time from k0 on, and what replays the log loses the same. */
static void go_in_order(struct fixture *f, enum kv_policy policy)
{
    struct kv *other = kv_new(NULL);
    struct kv_stats s;

    f->c.uses = KV_USES_UNTOLD;
    cr_assert_eq(kv_evict(&f->c, EVICT_BY(policy), UINT64_MAX, 100, 1), 0, "nothing is so ripe");
    for (int i = 0; i < KEYS; i++) {
        cr_assert(is_there(f, i), "policy %d, key %d", policy, i);
        cr_assert_gt(kv_evict(&f->c, EVICT_BY(policy), 0, 1, 1), 0);
        cr_assert_not(is_there(f, i), "policy %d, key %d", policy, i);
        cr_assert_eq(kv_db_size(f->kv, 0), KEYS - i - 1);
        fixture_commit(f);
    }
    cr_assert_eq(kv_evict(&f->c, EVICT_BY(policy), 0, 1, 1), 0);
    kv_stats(f->kv, &s);
    cr_assert_eq(s.evicted_total, KEYS);
    cr_assert_eq(s.entry_bytes, 0);
    fixture_replay(f, 0, other);
    cr_assert_eq(kv_db_size(other, 0), 0);
    kv_free(other);
    fixture_fini(f);
}

Test(evict, the_key_that_was_not_used_for_longest_goes_first)
{
    for (int policy = KV_ALLKEYS_LRU; policy <= KV_VOLATILE_LRU; policy++) {
        struct fixture f;
        struct slice value;

        fill(&f, policy == KV_VOLATILE_LRU);
        for (int i = 0; i < KEYS; i++) {
            f.c.now_ms += 2000;
            cr_assert_eq(kv_string_get(&f.c, name_of(i), &value), 0);
        }
        go_in_order(&f, (enum kv_policy)policy);
    }
}

Test(evict, the_key_that_is_used_least_goes_first)
{
    for (int policy = KV_ALLKEYS_LFU; policy <= KV_VOLATILE_LFU; policy++) {
        struct fixture f;

        fill(&f, policy == KV_VOLATILE_LFU);
        set_policy(f.kv, (enum kv_policy)policy);
        for (int i = 0; i < KEYS; i++)
            kv_key_set_frequency(&f.c, name_of(i), (uint32_t)i * 10);
        go_in_order(&f, (enum kv_policy)policy);
    }
}

Test(evict, the_key_that_ends_soonest_goes_first)
{
    struct fixture f;

    fill(&f, true);
    go_in_order(&f, KV_VOLATILE_TTL);
}

static void note(void *arg, uint32_t db, struct slice key, enum kv_lapse how)
{
    cr_assert_eq(db, 3);
    cr_assert(slice_eq(key, *(int *)arg == 0 ? S("ends") : S("stays")));
    *(int *)arg += how == KV_LAPSE_EVICTED;
}

Test(evict, keys_without_a_time_to_live_stay_and_the_others_are_told_of)
{
    int told = 0;
    struct kv_options o = {.lapsed = note, .lapsed_arg = &told};
    struct kv_watch w = {0};
    struct fixture f;
    uint64_t ripe[4];

    fixture_init(&f, &o);
    f.c.db = 3;
    kv_string_set(&f.c, S("stays"), S("v"), KV_EXPIRE_NONE);
    kv_string_set(&f.c, S("ends"), S("v"), 1 << 30);
    f.c.db = KV_DB_INTERNAL;
    kv_string_set(&f.c, S("of a group"), S("v"), 1 << 30);
    f.c.db = 3;
    kv_watch_add(&f.c, &w, S("ends"));
    f.c.db = 0;
    cr_assert_geq(kv_evict_sample(&f.c, EVICT_BY(KV_VOLATILE_RANDOM), ripe, 4), 1);
    cr_assert_gt(kv_evict(&f.c, EVICT_BY(KV_VOLATILE_RANDOM), 0, 9, 1000), 0);
    cr_assert_eq(kv_evict(&f.c, EVICT_BY(KV_VOLATILE_RANDOM), 0, 9, 1000), 0);
    cr_assert_eq(kv_evict(&f.c, EVICT_BY(KV_NOEVICTION), 0, 9, 1000), 0);
    cr_assert_eq(kv_evict_sample(&f.c, EVICT_BY(KV_VOLATILE_RANDOM), ripe, 4), 0);
    cr_assert_eq(f.c.db, 0);
    cr_assert_eq(told, 1);
    cr_assert(w.dirty);
    cr_assert_eq(kv_db_size(f.kv, 3), 1);
    cr_assert_gt(kv_evict(&f.c, EVICT_BY(KV_ALLKEYS_RANDOM), 0, 9, 1000), 0);
    cr_assert_eq(told, 2);
    cr_assert_eq(kv_db_size(f.kv, 3), 0);
    cr_assert_eq(kv_db_size(f.kv, KV_DB_INTERNAL), 1);
    kv_watch_remove(f.kv, &w);
    fixture_fini(&f);
}

/* The bar that some random keys make spares those in use, in a table that is not looked at whole. */
Test(evict, of_many_keys_those_in_use_stay)
{
    enum { MANY = 4000 };
    struct fixture f;
    struct slice value;

    fixture_init(&f, NULL);
    f.c.now_ms = NOW;
    for (int i = 0; i < MANY; i++)
        kv_string_set(&f.c, name_of(i), S("v"), KV_EXPIRE_NONE);
    f.c.now_ms += 60000;
    for (int i = 0; i < MANY / 2; i++)
        kv_string_get(&f.c, name_of(i), &value);
    while (kv_db_size(f.kv, 0) > MANY / 2) {
        uint64_t ripe[64], bar = 0, least = UINT64_MAX;
        uint32_t n = kv_evict_sample(&f.c, EVICT_BY(KV_ALLKEYS_LRU), ripe, 64);

        cr_assert_eq(n, 64);
        for (uint32_t i = 0; i < n; i++) {
            bar = bar > ripe[i] ? bar : ripe[i];
            least = least < ripe[i] ? least : ripe[i];
        }
        if (bar == least) /* the last of the old ones are in no sample */
            break;
        kv_evict(&f.c, EVICT_BY(KV_ALLKEYS_LRU), bar, 4, 1000);
    }
    cr_assert_lt(kv_db_size(f.kv, 0), MANY / 2 + MANY / 4);
    fixture_commit(&f);
    for (int i = 0; i < MANY / 2; i++)
        cr_assert(is_there(&f, i), "%d", i);
    fixture_fini(&f);
}

static uint32_t count_of(struct fixture *f, const char *key)
{
    uint32_t count;

    cr_assert_eq(kv_key_frequency(&f->c, S(key), &count), 0);
    return count;
}

Test(evict, uses_are_counted_ever_more_seldom_and_forgotten_with_time)
{
    struct kv_forms forms = {0};
    struct kv_options o = {.shared = &forms};
    struct fixture f;
    struct slice value;
    uint32_t count;

    kv_forms_default(&forms);
    fixture_init(&f, &o);
    f.c.now_ms = NOW;
    set_policy(f.kv, KV_ALLKEYS_LFU);
    cr_assert_not(kv_ctx_ready(&f.c));
    kv_string_set(&f.c, S("k"), S("v"), KV_EXPIRE_NONE);
    cr_assert_eq(count_of(&f, "k"), 5);
    for (int i = 0; i < 1000; i++)
        kv_string_get(&f.c, S("k"), &value);
    count = count_of(&f, "k"); /* 18 in Redis' table */
    cr_assert(count >= 11 && count <= 28, "%u", count);
    forms.lfu_log_factor = 0;
    for (int i = 0; i < 1000; i++)
        kv_string_get(&f.c, S("k"), &value);
    cr_assert_eq(count_of(&f, "k"), 255);
    kv_key_set_frequency(&f.c, S("k"), 50);
    f.c.uses = KV_USES_UNTOLD;
    kv_string_set(&f.c, S("k"), S("a longer value"), NOW + 10000000); /* another entry knows it, too */
    cr_assert_eq(count_of(&f, "k"), 50);
    f.c.now_ms += 10 * 60000;
    cr_assert_eq(count_of(&f, "k"), 40);
    forms.lfu_decay_minutes = 3;
    cr_assert_eq(count_of(&f, "k"), 47);
    forms.lfu_decay_minutes = 0;
    cr_assert_eq(count_of(&f, "k"), 50);
    cr_assert_eq(kv_key_frequency(&f.c, S("none"), &count), ERR_NOT_FOUND);
    fixture_fini(&f);
}
