/* Effects that move data (kv/snapshot_moved_keys.h), by seed: a snapshot and the log from its start give the leader's state,
 * whether the leader took it, a follower, or a follower that had itself just loaded one. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/fileio.h"
#include "fixture.h"
#include "kv/snapshot.h"
#include "kv/state.h"

enum { DATABASES = 3, STEPS_MAX = 3000, FAR_MS = 1000000, FILL_KEYS = 1000 };
static const uint8_t cluster[16] = "test cluster id";
static const struct kv_options options = {.forms = {.hash_listpack_max_entries = 4, .list_chunk_bytes = 64},
                                          .element_copy_max = 16};

struct world {
    struct fixture leader;
    struct kv *follower; /* owned; NULL: the leader takes the snapshot */
    size_t applied;      /* batches, by the follower */
    unsigned keys, values, pace, steps;
    bool snapshot_running; /* at the previous unlock */
};

static unsigned draw(struct world *w, unsigned below)
{
    return (unsigned)rand_below(&w->leader.rand, below);
}

static struct slice word(struct world *w, unsigned choices, char room[80])
{
    unsigned n = draw(w, choices);

    return slice_of(room, (size_t)sprintf(room, "%0*u", n % 7 == 3 ? 70 : 1, n));
}

static void ignore_timed(enum kv_timed done, void *arg)
{
    (void)done;
    (void)arg;
}

static void grow(struct world *w, struct slice key)
{
    static const enum kv_type types[] = {KV_LIST, KV_LIST, KV_LIST, KV_HASH, KV_STRING};
    struct kv_ctx *c = &w->leader.c;
    enum kv_type type = kv_key_type(c, key);
    uint64_t n;

    if (type == KV_NONE)
        type = types[draw(w, ARRAY_LEN(types))];
    for (unsigned i = draw(w, 4) == 0 ? draw(w, 60) : 1; i > 0; i--) {
        char a[80], b[80];
        struct slice pair[] = {word(w, w->values, a), word(w, w->values, b)};

        if (type == KV_LIST) {
            kv_list_push(c, key, draw(w, 2), pair, 1, false, &n);
        } else if (type == KV_STRING) {
            kv_string_set_range(c, key, draw(w, draw(w, 40) == 0 ? 80000 : 10), pair[0], &n);
        } else {
            kv_hash_set(c, key, pair, 1, &n);
            kv_fields_expire_at(c, key, &pair[1], 1, FAR_MS + w->steps, KV_WHEN_ALWAYS, ignore_timed, NULL);
        }
    }
}

static void step(struct world *w)
{
    struct kv_ctx *c = &w->leader.c, to = *c;
    char room[4][80];
    struct slice key = word(w, w->keys, room[0]), other = word(w, w->keys, room[1]);
    struct slice value = word(w, w->values, room[2]), pivot = word(w, w->values, room[3]);
    unsigned dice = draw(w, 400);
    uint64_t removed;
    int64_t len;

    c->db = draw(w, DATABASES);
    to.db = draw(w, DATABASES);
    if (dice < 6)
        kv_db_swap(c, to.db);
    else if (dice < 90)
        grow(w, key);
    else if (dice < 190)
        kv_list_insert(c, key, draw(w, 2), pivot, value, SIZE_MAX, &len);
    else if (dice < 290)
        kv_list_remove(c, key, (int64_t)draw(w, 7) - 3, value, SIZE_MAX, &removed);
    else if (dice < 310)
        kv_list_set(c, key, draw(w, 20), value);
    else if (dice < 330)
        kv_list_trim(c, key, draw(w, 4), -1 - (int64_t)draw(w, 4));
    else if (dice < 345)
        kv_key_expire_at(c, key, FAR_MS + w->steps);
    else if (dice < 348)
        kv_key_del(c, key);
    else if (dice < 349)
        kv_db_flush(c);
    else if (c->db != to.db || !slice_eq(key, other))
        (dice < 355 ? kv_key_copy : kv_key_rename)(c, key, &to, other, SIZE_MAX);
    w->steps++;
    fixture_commit(&w->leader);
}

static void follow(struct world *w, size_t batches)
{
    struct fixture part = w->leader;

    part.n = MIN_OF(part.n, w->applied + batches);
    fixture_replay(&part, w->applied, w->follower);
    w->applied = part.n;
}

static void on_lock(void *arg)
{
    (void)arg;
}

static void on_unlock(void *arg)
{
    struct world *w = arg;

    for (unsigned n = draw(w, w->pace); n > 0 && w->steps < STEPS_MAX; n--)
        step(w);
    if (w->follower != NULL)
        follow(w, draw(w, w->pace));
}

/* Always, so that no run depends on the clock. */
static bool is_wanted(void *arg)
{
    (void)arg;
    return true;
}

static int64_t log_end(void *arg)
{
    const struct world *w = arg;

    return (int64_t)(w->follower != NULL ? w->applied : w->leader.n);
}

static void load(struct world *w, const char *dir, int64_t start)
{
    cr_assert_eq(kv_snapshot_rename(dir, start), 0);
    kv_free(w->follower);
    w->follower = kv_new(&options);
    cr_assert_eq(kv_snapshot_load(w->follower, dir, cluster, 0, &start), 0);
    w->applied = (size_t)start;
    file_remove_tree(dir);
}

/* The follower becomes one that has loaded a new snapshot. */
static void snapshot_and_load(struct world *w)
{
    struct kv_snapshot_lock lock = {on_lock, on_unlock, is_wanted, log_end, w, NULL};
    struct kv_snapshot_result result;
    char dir[] = "/tmp/gomsg-kv-XXXXXX";

    cr_assert_not_null(mkdtemp(dir));
    cr_assert_eq(
        kv_snapshot_write(w->follower != NULL ? w->follower : w->leader.kv, &lock, dir, cluster, 0, &result),
        0);
    cr_assert_eq(result.restarts, 0);
    load(w, dir, result.start);
}

/* Key by key: a flush would reset the count. */
static void check_byte_counts(struct kv *kv, struct rand *r)
{
    for (uint32_t db = 0; db < DATABASES; db++) {
        for (struct kv_entry *e; (e = table_random(&kv_db_at(kv, db)->keys, r)) != NULL;) {
            struct kv_ref ref;

            kv_ref_find(kv, db, entry_key(e), &ref);
            kv_ref_remove(&ref);
        }
        cr_assert_eq(kv_db_at(kv, db)->bytes, 0);
    }
    cr_assert_eq(kv->keys + kv->expires + kv->timed, 0);
}

static void run(unsigned seed)
{
    struct world w = {0};

    fixture_init(&w.leader, &options);
    rand_seed(&w.leader.rand, seed);
    w.keys = 1u << draw(&w, 8);
    w.values = 2u << draw(&w, 6);
    w.pace = 2u << draw(&w, 4);
    for (unsigned n = draw(&w, 1000); n > 0; n--)
        step(&w);
    if (seed % 2 == 0) {
        w.follower = kv_new(&options);
        follow(&w, w.leader.n);
    }
    snapshot_and_load(&w);
    if (seed % 3 == 0)
        snapshot_and_load(&w);
    follow(&w, w.leader.n);
    cr_assert_eq(kv_state_hash(w.follower), kv_state_hash(w.leader.kv), "seed %u", seed);
    check_byte_counts(w.follower, &w.leader.rand);
    check_byte_counts(w.leader.kv, &w.leader.rand);
    kv_free(w.follower);
    fixture_fini(&w.leader);
}

/* tier: slow */
Test(moves, any_replica_may_take_a_snapshot_while_data_moves)
{
    const char *wanted = getenv("GOMSG_KV_SEEDS");
    unsigned long seeds = wanted != NULL ? strtoul(wanted, NULL, 10) : 600;

    for (unsigned seed = 1; seed <= seeds; seed++)
        run(seed);
}

static void fill(struct world *w)
{
    for (unsigned i = 0; i < FILL_KEYS; i++) {
        char key[16];

        sprintf(key, "%u", i);
        cr_assert_eq(kv_string_set(&w->leader.c, slice_str(key), S("v"), KV_EXPIRE_NONE), 0);
    }
    fixture_commit(&w->leader);
}

static void flush_and_fill_once(void *arg)
{
    struct world *w = arg;

    if (w->steps++ == 0) {
        kv_db_flush(&w->leader.c);
        fill(w);
    }
}

Test(moves, a_flush_ends_the_scan_of_its_database_only)
{
    struct world w = {0};
    struct kv_snapshot_lock lock = {on_lock, flush_and_fill_once, is_wanted, log_end, &w, NULL};
    struct kv_snapshot_result result;
    char dir[] = "/tmp/gomsg-kv-XXXXXX";

    fixture_init(&w.leader, &options);
    w.leader.c.db = 1;
    fill(&w);
    w.leader.c.db = 0;
    fill(&w);
    cr_assert_not_null(mkdtemp(dir));
    cr_assert_eq(kv_snapshot_write(w.leader.kv, &lock, dir, cluster, 0, &result), 0);
    file_remove_tree(dir);
    cr_assert_eq(result.keys, FILL_KEYS);
    fixture_fini(&w.leader);
}

/* Once for each attempt, right after it has started. */
static void remove_every_fourth(void *arg)
{
    struct world *w = arg;
    bool was_running = w->snapshot_running;
    uint64_t removed;

    w->snapshot_running = kv_snapshot_running(w->leader.kv);
    if (was_running)
        return;
    cr_assert_eq(
        kv_list_remove(&w->leader.c, S("l"), 0, slice_of(&"abcd"[w->steps++], 1), SIZE_MAX, &removed), 0);
    fixture_commit(&w->leader);
}

Test(moves, scattered_removals_restart_a_snapshot_but_do_not_starve_it)
{
    struct world w = {0};
    struct kv_snapshot_lock lock = {on_lock, remove_every_fourth, is_wanted, log_end, &w, NULL};
    struct slice values[] = {S("a"), S("b"), S("c"), S("d")};
    struct kv_snapshot_result result;
    char dir[] = "/tmp/gomsg-kv-XXXXXX";
    uint64_t len;

    fixture_init(&w.leader, NULL);
    for (unsigned i = 0; i < 70000; i++)
        kv_list_push(&w.leader.c, S("l"), KV_TAIL, values, ARRAY_LEN(values), false, &len);
    fixture_commit(&w.leader);
    cr_assert_not_null(mkdtemp(dir));
    cr_assert_eq(kv_snapshot_write(w.leader.kv, &lock, dir, cluster, 0, &result), 0);
    cr_assert_eq(result.restarts, 2);
    load(&w, dir, result.start);
    follow(&w, w.leader.n);
    cr_assert_eq(kv_state_hash(w.follower), kv_state_hash(w.leader.kv));
    kv_free(w.follower);
    fixture_fini(&w.leader);
}

Test(moves, malformed_effects_are_corruption)
{
    const struct effect effects[] = {
        {EFFECT_KV_RENAME, 0, S("k"), SLICE_LIT("")},
        {EFFECT_KV_RENAME, 0, S("k"), SLICE_LIT("\0k")},
        {EFFECT_KV_RENAME, 0, S("k"), SLICE_LIT("\x81\x02other")},
        {EFFECT_KV_LIST_INSERT, 0, S("k"), SLICE_LIT("\1")},
        {EFFECT_KV_LIST_INSERT, 0, S("k"), SLICE_LIT("\2\0v")},
        {EFFECT_KV_LIST_INSERT, 0, S("k"), SLICE_LIT("\0\xff\xff\xff\xff\xff\xff\xff\xff\xff\1v")},
        {EFFECT_KV_LIST_REMOVE, 0, S("k"), SLICE_LIT("\0\0")},
        {EFFECT_KV_LIST_REMOVE, 0, S("k"), SLICE_LIT("\0\0\0\0")},
        {EFFECT_KV_LIST_REMOVE, 0, S("k"), SLICE_LIT("\0\0\0\xff\xff\xff\xff\xff\xff\xff\xff\x7f")},
    };
    struct kv *kv = kv_new(NULL);

    for (size_t i = 0; i < ARRAY_LEN(effects); i++)
        cr_assert_eq(kv_apply(kv, &effects[i]), ERR_CORRUPT, "%zu", i);
    cr_assert_eq(kv_db_size(kv, 0), 0);
    kv_free(kv);
}

Test(moves, removing_most_of_a_list_frees_its_memory)
{
    uint64_t n, before, after;
    struct fixture f;

    fixture_init(&f, NULL);
    for (unsigned i = 0; i < 100000; i++) {
        struct slice value = S(i % 100 == 50 ? "stays" : "goes");

        kv_list_push(&f.c, S("l"), KV_TAIL, &value, 1, false, &n);
    }
    cr_assert_eq(kv_key_bytes(&f.c, S("l"), &before), 0);
    cr_assert_eq(kv_list_remove(&f.c, S("l"), 0, S("goes"), SIZE_MAX, &n), 0);
    cr_assert_eq(n, 99000);
    cr_assert_eq(kv_key_bytes(&f.c, S("l"), &after), 0);
    cr_assert_lt(after, before / 20);
    fixture_fini(&f);
}
