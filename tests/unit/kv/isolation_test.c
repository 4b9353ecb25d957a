/* Isolated keys come back as if the commands had run in their own keyspace. */
#include <criterion/criterion.h>
#include <stdlib.h>

#include "base/fileio.h"
#include "fixture.h"
#include "kv/isolation.h"
#include "kv/snapshot.h"

enum { KEYS = 3, STEPS = 6 };
static const char *const names[KEYS] = {"a", "b", "c"};

static void ignore(enum kv_timed done, void *arg)
{
    (void)done;
    (void)arg;
}

static void step(struct kv_ctx *c, struct rand *r)
{
    static const char text[600] = "long";
    struct slice key = S(names[rand_below(r, KEYS)]), other = S(names[rand_below(r, KEYS)]);
    struct slice pair[] = {other, slice_of(text, rand_below(r, 2) ? 1 : sizeof(text))};
    uint64_t n;

    switch (rand_below(r, 8)) {
    case 0:
        kv_string_set(c, key, pair[1], 0);
        break;
    case 1:
        kv_hash_set(c, key, pair, 1, &n);
        break;
    case 2:
        kv_fields_expire_at(c, key, pair, 1, c->now_ms + 1000000, 0, ignore, NULL);
        break;
    case 3:
        kv_list_push(c, key, KV_TAIL, pair, 2, false, &n);
        break;
    case 4:
        kv_key_expire_at(c, key, c->now_ms + 2);
        break;
    case 5:
        kv_key_del(c, key);
        break;
    default:
        if (!slice_eq(key, other))
            (rand_below(r, 2) ? kv_key_copy : kv_key_rename)(c, key, c, other, SIZE_MAX);
    }
}

static void run_isolated(struct fixture *f, struct rand *r, int steps)
{
    struct kv_isolation *i = kv_isolation_new(f->kv, f->c.db);

    for (int k = 0; k <= KEYS; k++)
        kv_isolation_add(i, S(names[k % KEYS]));
    f->c.kv = kv_isolation_keyspace(i);
    for (int k = 0; k < steps; k++)
        step(&f->c, r);
    f->c.kv = f->kv;
    kv_isolation_end(i);
    fixture_commit(f);
}

static void expect_same_stats(const struct kv *a, const struct kv *b)
{
    struct kv_stats x, y;

    kv_stats(a, &x);
    kv_stats(b, &y);
    cr_assert(x.keys == y.keys && x.expires == y.expires && x.timed == y.timed);
    cr_assert(x.entry_bytes == y.entry_bytes && x.expired_total == y.expired_total);
}

Test(isolation, state_memory_and_watches_match_a_plain_run)
{
    struct fixture isolated, plain;
    struct rand r, same;

    fixture_init(&isolated, NULL);
    fixture_init(&plain, NULL);
    rand_seed(&r, 1);
    for (int round = 0; round < 5000; round++) {
        struct kv_watch watch = {0}, plain_watch = {0};

        plain.c.now_ms = ++isolated.c.now_ms;
        plain.c.db = isolated.c.db = (uint32_t)round / 100 % 2;
        kv_watch_add(&isolated.c, &watch, S("a"));
        kv_watch_add(&plain.c, &plain_watch, S("a"));
        same = r;
        run_isolated(&isolated, &r, 1 + round % STEPS);
        for (int k = 0; k < 1 + round % STEPS; k++)
            step(&plain.c, &same);
        fixture_commit(&plain);
        cr_assert_eq(kv_state_hash(isolated.kv), kv_state_hash(plain.kv));
        cr_assert_eq(watch.dirty, plain_watch.dirty);
        expect_same_stats(isolated.kv, plain.kv);
        kv_watch_remove(isolated.kv, &watch);
        kv_watch_remove(plain.kv, &plain_watch);
    }
    fixture_fini(&isolated);
    fixture_fini(&plain);
}

static void lock(void *f)
{
    (void)f;
}

static void unlock_and_change(void *f)
{
    run_isolated(f, &((struct fixture *)f)->rand, 2);
}

static bool always_wanted(void *f)
{
    (void)f;
    return true;
}

static int64_t batch_count(void *f)
{
    return (int64_t)((struct fixture *)f)->n;
}

Test(isolation, a_running_snapshot_stays_valid)
{
    static const uint8_t cluster[16];
    static const char large[70000];
    char dir[] = "/tmp/gomsg-kv-XXXXXX";
    uint64_t added;

    cr_assert_not_null(mkdtemp(dir));
    for (uint64_t seed = 1; seed <= 40; seed++) {
        struct fixture f;
        struct kv_snapshot_lock walk = {lock, unlock_and_change, always_wanted, batch_count, &f, NULL};
        struct kv_snapshot_result result;
        struct kv *copy = kv_new(NULL);
        int64_t start;

        fixture_init(&f, NULL);
        rand_seed(&f.rand, seed);
        for (int k = 0; k < KEYS * KEYS; k++) /* the snapshot pins these values */
            kv_hash_set(&f.c, S(names[k / KEYS]),
                        (struct slice[]){S(names[k % KEYS]), slice_of(large, sizeof(large))}, 1, &added);
        fixture_commit(&f);
        cr_assert_eq(kv_snapshot_write(f.kv, &walk, dir, cluster, 0, &result), 0);
        cr_assert_eq(kv_snapshot_publish(dir, result.start), 0);
        cr_assert_eq(kv_snapshot_load(copy, dir, cluster, 0, &start), 0);
        fixture_replay(&f, (size_t)start, copy);
        cr_assert_eq(kv_state_hash(copy), kv_state_hash(f.kv), "seed %d", (int)seed);
        kv_free(copy);
        fixture_fini(&f);
    }
    file_remove_tree(dir);
}
