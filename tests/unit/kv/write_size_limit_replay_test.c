/* Commands write what replay takes: every kind of write with sizes on both sides of a limit that is low here.
 * Each is refused and changes nothing, or its effects stay within the limit and give the same state. */
#include <criterion/criterion.h>

#include "base/err.h"
#include "fixture.h"
#include "kv/state.h"
#include "kv/stream.h"

enum { MAX = 60, NEAR = 14, COUNT = 5 };

static char bytes[MAX + NEAR + 1];

static struct slice some(size_t len)
{
    return slice_of(bytes, len);
}

/* `COUNT` different elements of the same length, if that is possible. */
static void fill(struct slice *e, size_t len, unsigned step)
{
    static char room[COUNT][MAX + NEAR + 1];

    for (unsigned i = 0; i < COUNT; i++) {
        memset(room[i], 'a' + (int)i, sizeof(room[i]));
        e[i * step] = slice_of(room[i], len);
    }
}

struct write {
    const char *name;
    int (*run)(struct kv_ctx *c, struct slice key, size_t len);
    size_t beside; /* bytes at most beside an element: two lengths and an index, a score, ids */
};

static int set(struct kv_ctx *c, struct slice key, size_t len)
{
    return kv_string_set(c, key, some(len), 0);
}

static int set_for_a_while(struct kv_ctx *c, struct slice key, size_t len)
{
    return kv_string_set(c, key, some(len), INT64_MAX);
}

static int append(struct kv_ctx *c, struct slice key, size_t len)
{
    uint64_t now;
    int err = kv_string_append(c, key, some(len / 2), &now);

    return err == 0 ? kv_string_append(c, key, some(len - len / 2), &now) : err;
}

static int set_range(struct kv_ctx *c, struct slice key, size_t len)
{
    uint64_t now;

    return kv_string_set_range(c, key, len / 3, some(len - len / 3), &now);
}

static int incr(struct kv_ctx *c, struct slice key, size_t len)
{
    int64_t now;

    return kv_string_incr(c, key, (int64_t)len, &now);
}

static int hash_set(struct kv_ctx *c, struct slice key, size_t len)
{
    struct slice pairs[2 * COUNT];
    uint64_t n;

    fill(pairs, len / 2, 2);
    fill(pairs + 1, len - len / 2, 2);
    return kv_hash_set(c, key, pairs, COUNT, &n);
}

static int hash_del(struct kv_ctx *c, struct slice key, size_t len)
{
    struct slice pairs[2 * COUNT], names[COUNT];
    uint64_t n;

    fill(pairs, len, 2);
    for (unsigned i = 0; i < COUNT; i++) {
        pairs[2 * i + 1] = SLICE_LIT("");
        names[i] = pairs[2 * i];
    }
    if (kv_hash_set(c, key, (struct slice[]){SLICE_LIT("stays"), SLICE_LIT("")}, 1, &n) != 0 ||
        kv_hash_set(c, key, pairs, COUNT, &n) != 0)
        return ERR_TOO_LARGE;
    return kv_hash_del(c, key, names, COUNT, &n);
}

static int push(struct kv_ctx *c, struct slice key, size_t len)
{
    struct slice values[COUNT];
    uint64_t n;
    int err;

    fill(values, len, 1);
    err = kv_list_push(c, key, KV_TAIL, values, COUNT, false, &n);
    return err == 0 ? kv_list_push(c, key, KV_HEAD, values, COUNT, false, &n) : err;
}

static int set_add(struct kv_ctx *c, struct slice key, size_t len)
{
    struct slice members[COUNT];
    uint64_t n;

    fill(members, len, 1);
    return kv_set_add(c, key, members, COUNT, &n);
}

static int set_rem(struct kv_ctx *c, struct slice key, size_t len)
{
    struct slice members[COUNT], stays = SLICE_LIT("stays");
    uint64_t n;

    fill(members, len, 1);
    if (kv_set_add(c, key, &stays, 1, &n) != 0 || kv_set_add(c, key, members, COUNT, &n) != 0)
        return ERR_TOO_LARGE;
    return kv_set_rem(c, key, members, COUNT, &n);
}

static int zset_add(struct kv_ctx *c, struct slice key, size_t len)
{
    struct kv_scored items[COUNT];
    struct slice members[COUNT];
    struct kv_zadd done;
    uint64_t n;
    int err;

    fill(members, len, 1);
    for (unsigned i = 0; i < COUNT; i++)
        items[i] = (struct kv_scored){members[i], i};
    err = kv_zset_add(c, key, items, COUNT, 0, &done);
    return err == 0 ? kv_elements_remove(c, key, KV_ZSET, members, COUNT - 1, &n) : err;
}

static int stream_add(struct kv_ctx *c, struct slice key, size_t len)
{
    struct kv_stream_add how = {.how = KV_ID_BY_TIME, .trim = {.by = KV_TRIM_LENGTH, .length = 1}};
    struct slice pair[2] = {some(len / 2), some(len - len / 2)};
    struct kv_stream_id id;
    uint64_t n;

    for (unsigned i = 0; i < COUNT; i++)
        if (kv_stream_add(c, key, &how, pair, 1, &id, &n) != 0)
            return ERR_TOO_LARGE;
    return kv_stream_del(c, key, &id, 1, &n);
}

static void ignore(struct kv_stream_entry *e, void *arg)
{
    (void)e;
    (void)arg;
}

/* A group and a consumer with such names, through all that can happen to them. */
static int stream_group(struct kv_ctx *c, struct slice key, size_t len)
{
    struct kv_deliver all = {.group = some(len / 2), .consumer = some(len - len / 2), .count = UINT64_MAX};
    struct kv_claim claim = {.group = all.group, .consumer = all.consumer, .deliveries = INT64_MAX};
    struct kv_stream_add how = {.how = KV_ID_GIVEN};
    struct kv_stream_id ids[COUNT];
    struct slice pair[2] = {SLICE_LIT("a"), SLICE_LIT("b")};
    uint64_t n;
    bool made;
    int err = kv_group_create(c, key, all.group, KV_STREAM_ID_MIN, INT64_MAX);

    for (unsigned i = 0; i < COUNT && err == 0; i++) {
        how.id = ids[i] =
            (struct kv_stream_id){i % 2 == 0 ? i + 1 : UINT64_MAX / (COUNT - i), UINT64_MAX - i};
        kv_stream_add(c, key, &how, pair, 1, &ids[i], &n);
    }
    if (err != 0 || (err = kv_stream_deliver(c, key, &all, ignore, NULL, &n, &made)) != 0)
        return err;
    cr_assert_eq(kv_stream_claim(c, key, &claim, ids, COUNT, ignore, NULL, &n, &made), 0);
    cr_assert_eq(kv_stream_ack(c, key, all.group, ids, COUNT, &n), 0);
    return kv_consumer_create(c, key, all.group, SLICE_LIT("another"), &made);
}

/* Changes in the midst of a list, which write others again. */
static int change_list(struct kv_ctx *c, struct slice key, size_t len)
{
    struct slice values[COUNT], stays = SLICE_LIT("stays");
    uint64_t n;
    int64_t now;
    int err;

    fill(values, len, 1);
    err = kv_list_push(c, key, KV_TAIL, values, COUNT, false, &n);
    if (err != 0 || (err = kv_list_push(c, key, KV_TAIL, &stays, 1, false, &n)) != 0)
        return err;
    err = kv_list_insert(c, key, true, values[1], values[3], SIZE_MAX, &now);
    if (err != 0 || (err = kv_list_insert(c, key, false, values[4], values[2], SIZE_MAX, &now)) != 0)
        return err;
    cr_assert_eq(kv_list_remove(c, key, 0, values[2], SIZE_MAX, &n), 0);
    return kv_list_set(c, key, 0, some(len));
}

/* Names that are due together. */
static int expire(struct kv_ctx *c, struct slice key, size_t len)
{
    struct slice keys[COUNT];
    int err = kv_string_set(c, key, SLICE_LIT("v"), c->now_ms + 1);

    fill(keys, len, 1);
    for (unsigned i = 0; i < COUNT && err == 0; i++)
        err = kv_string_set(c, keys[i], SLICE_LIT("v"), c->now_ms + 1);
    c->now_ms += 10;
    while (kv_expire_cycle(c, 100) != 0)
        ;
    return err;
}

static const struct write writes[] = {
    {"set", set, 4},
    {"set with a TTL", set_for_a_while, 4},
    {"append", append, 4},
    {"setrange", set_range, 4},
    {"incr", incr, 4},
    {"hset", hash_set, 4},
    {"hdel", hash_del, 4},
    {"push", push, 4},
    {"sadd", set_add, 4},
    {"srem", set_rem, 4},
    {"expire", expire, 4},
    {"changes in a list", change_list, 4},
    {"zadd", zset_add, 10},
    {"xadd", stream_add, 4 * VARINT_MAX},
    {"groups of a stream", stream_group, 5 * VARINT_MAX},
};

/* What the first released version takes. */
static void check_sizes(const struct fixture *f, const char *name)
{
    for (size_t i = 0; i < f->n; i++) {
        const uint8_t *p = f->log.data + f->starts[i];
        struct batch_header h;
        struct record_iter it;
        struct record r;
        struct effect e;

        cr_assert_eq(batch_header_read(p, f->log.len - f->starts[i], &h), 0);
        record_iter_init(&it, &h, slice_of(p + BATCH_HEADER_SIZE, h.length - BATCH_HEADER_SIZE));
        while (record_iter_next(&it, &r) == 1) {
            cr_assert_eq(effect_read(&r, &e), 0);
            cr_assert(e.name.len <= MAX && e.value.len <= MAX + VARINT_MAX, "%s: %s of %zu and %zu bytes",
                      name, effect_kind_name(e.kind), e.name.len, e.value.len);
        }
    }
}

static bool try_write_once(const struct write *w, size_t key_len, size_t len, bool captured)
{
    struct kv_options o = {.size_max = MAX};
    struct kv *copy = kv_new(&o);
    struct fixture f;
    int err;

    fixture_init(&f, &o);
    if (captured)
        fixture_capture_all(&f);
    err = w->run(&f.c, some(key_len), len);
    cr_assert(err == 0 || err == ERR_TOO_LARGE, "%s: key %zu, %zu bytes: %d", w->name, key_len, len, err);
    fixture_commit(&f);
    check_sizes(&f, w->name);
    fixture_replay(&f, 0, copy);
    cr_assert_eq(kv_state_hash(copy), kv_state_hash(f.kv), "%s: key %zu, %zu bytes: %d", w->name, key_len,
                 len, err);
    kv_free(copy);
    fixture_fini(&f);
    return err == 0;
}

static bool try_write(const struct write *w, size_t key_len, size_t len)
{
    bool done = try_write_once(w, key_len, len, true);

    cr_assert_eq(try_write_once(w, key_len, len, false), done, "%s", w->name);
    return done;
}

Test(limits, nothing_is_written_that_replay_refuses)
{
    memset(bytes, 'x', sizeof(bytes));
    for (unsigned i = 0; i < ARRAY_LEN(writes); i++) {
        const struct write *w = &writes[i];

        for (size_t len = 0; len <= MAX + NEAR; len++) {
            bool taken = try_write(w, 3, len);

            cr_assert(taken || len > MAX - w->beside, "%s of %zu bytes is refused", w->name, len);
        }
        for (size_t key_len = MAX - 3; key_len <= MAX + 3; key_len++)
            cr_assert_eq(try_write(w, key_len, 1), key_len <= MAX, "%s: a key of %zu bytes", w->name,
                         key_len);
    }
}

/* Which wrote more all the same, and could not read it. */
Test(limits, what_released_versions_wrote_at_once_is_read)
{
    struct kv_options o = {.size_max = MAX};
    struct kv *kv = kv_new(&o);
    struct slice pairs[2 * COUNT];
    struct fixture f;
    uint64_t n;

    memset(bytes, 'x', sizeof(bytes));
    fixture_init(&f, NULL);
    fill(pairs, MAX / 2, 2);
    fill(pairs + 1, MAX / 2, 2);
    cr_assert_eq(kv_hash_set(&f.c, S("h"), pairs, COUNT, &n), 0);
    cr_assert_eq(kv_list_push(&f.c, S("l"), KV_TAIL, pairs, 2 * COUNT, false, &n), 0);
    fixture_commit(&f);
    fixture_replay(&f, 0, kv);
    cr_assert_eq(kv_state_hash(kv), kv_state_hash(f.kv));
    kv_free(kv);
    fixture_fini(&f);
}

/* A kind has a level when somebody reads it, and not before: a node that met one it cannot read would stop
 * its partition. */
Test(limits, every_kind_that_has_a_level_is_read)
{
    for (unsigned kind = 1; kind < EFFECT_QUEUE_MESSAGE; kind++) {
        struct effect e = {.kind = (enum effect_kind)kind, .name = S("k")};
        struct kv *kv = kv_new(NULL);

        cr_assert_eq(kv_apply(kv, &e) == ERR_LEVEL, effect_kind_since(kind) == 0, "kind %u", kind);
        kv_free(kv);
    }
}

static void gather(struct slice value, void *arg)
{
    buf_put_slice(arg, value);
}

/* One head or one tail says it, whatever the length of the key. */
Test(limits, a_pop_of_many_is_one_effect)
{
    struct slice values[COUNT];
    struct buf out = {0};
    struct fixture f;
    uint64_t n;

    fixture_init(&f, NULL);
    fill(values, 1, 1);
    for (enum kv_end end = KV_HEAD; end <= KV_TAIL; end++) {
        cr_assert_eq(kv_list_push(&f.c, S("l"), KV_TAIL, values, COUNT, false, &n), 0);
        fixture_commit(&f);
        buf_clear(&out);
        cr_assert_eq(kv_list_pop_many(&f.c, S("l"), end, COUNT - 1, gather, &out), 0);
        cr_assert_eq(f.batch.count, 1);
        cr_assert(slice_eq(buf_slice(&out), end == KV_HEAD ? S("abcd") : S("edcb")));
        cr_assert_eq(kv_list_pop_many(&f.c, S("l"), end, 7, gather, &out), 0);
        cr_assert_eq(f.batch.count, 2);
        cr_assert_eq(kv_key_type(&f.c, S("l")), KV_NONE);
        fixture_commit(&f);
    }
    buf_fini(&out);
    fixture_fini(&f);
}
