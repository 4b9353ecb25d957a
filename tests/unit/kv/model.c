#include "model.h"

#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/err.h"
#include "kv/state.h"

struct item {
    char *name; /* field, member; NULL in a list */
    size_t name_len;
    char *value;
    size_t value_len;
    int64_t due; /* of a hash's field; 0: never */
};

struct mkey {
    enum kv_type type;
    int64_t expire_at; /* 0: none */
    struct item *items; /* a string is one item */
    size_t n;
};

struct model {
    unsigned keys;
    bool lists; /* only commands of lists: or they do not grow long */
    struct mkey *k; /* [db * keys + key] */
};

struct model *model_new(unsigned keys, bool lists)
{
    struct model *m = calloc(1, sizeof(*m));

    m->lists = lists;
    m->keys = keys;
    m->k = calloc(2 * keys, sizeof(*m->k));
    return m;
}

static void clear(struct mkey *k)
{
    for (size_t i = 0; i < k->n; i++) {
        free(k->items[i].name);
        free(k->items[i].value);
    }
    free(k->items);
    *k = (struct mkey){0};
}

void model_free(struct model *m)
{
    for (unsigned i = 0; i < 2 * m->keys; i++)
        clear(&m->k[i]);
    free(m->k);
    free(m);
}

static char *dup_bytes(struct slice s)
{
    char *p = malloc(s.len + 1);

    if (s.len != 0)
        memcpy(p, s.data, s.len);
    return p;
}

static void insert(struct mkey *k, size_t at, struct slice name, struct slice value)
{
    k->items = realloc(k->items, (k->n + 1) * sizeof(k->items[0]));
    memmove(k->items + at + 1, k->items + at, (k->n - at) * sizeof(k->items[0]));
    k->items[at] = (struct item){name.data == NULL ? NULL : dup_bytes(name), name.len, dup_bytes(value), value.len, 0};
    k->n++;
}

static void erase(struct mkey *k, size_t at)
{
    free(k->items[at].name);
    free(k->items[at].value);
    memmove(k->items + at, k->items + at + 1, (k->n - at - 1) * sizeof(k->items[0]));
    k->n--;
}

static int find(const struct mkey *k, struct slice name)
{
    for (size_t i = 0; i < k->n; i++)
        if (slice_eq(slice_of(k->items[i].name, k->items[i].name_len), name))
            return (int)i;
    return -1;
}

static struct slice value_of(const struct mkey *k, size_t i)
{
    return slice_of(k->items[i].value, k->items[i].value_len);
}

static void set_value(struct mkey *k, size_t i, struct slice v)
{
    char *p = dup_bytes(v);

    free(k->items[i].value);
    k->items[i].value = p;
    k->items[i].value_len = v.len;
    k->items[i].due = 0;
}

/* Bytes of many shapes: integers, empty, short, long, huge. */
static struct slice random_value(struct rand *r, char *room)
{
    size_t n;

    switch (rand_below(r, 8)) {
    case 0:
        return slice_of(room, (size_t)sprintf(room, "%lld", (long long)rand_u64(r) >> rand_below(r, 63)));
    case 1:
        n = 0;
        break;
    case 2:
        n = 100 + rand_below(r, 900);
        break;
    case 3:
        n = rand_below(r, 50) == 0 ? rand_below(r, 150000) : 500 + rand_below(r, 30);
        break;
    default:
        n = rand_below(r, 70);
    }
    for (size_t i = 0; i < n; i++)
        room[i] = (char)('a' + (rand_u64(r) & 15));
    return slice_of(room, n);
}

static struct slice random_name(struct rand *r, char *room)
{
    /* Few names, so that they meet again; sometimes all integers (an intset), sometimes a long one. */
    unsigned v = (unsigned)rand_below(r, 400);

    if (v < 300)
        return slice_of(room, (size_t)sprintf(room, "%u", v));
    if (v == 399) {
        memset(room, 'L', 200);
        return slice_of(room, 200 + rand_below(r, 3));
    }
    return slice_of(room, (size_t)sprintf(room, "name-%u", v));
}

static struct slice key_name(unsigned i, char *room)
{
    if (i == 3) { /* a key longer than 255 bytes */
        memset(room, 'k', 300);
        return slice_of(room, 300);
    }
    return slice_of(room, (size_t)sprintf(room, "key:%u", i));
}

static void one_string(struct mkey *k, struct slice v, int64_t expire_at)
{
    clear(k);
    k->type = KV_STRING;
    k->expire_at = expire_at;
    insert(k, 0, SLICE_NONE, v);
}

static void gather_popped(struct slice value, void *arg)
{
    buf_put_lslice(arg, value);
}

/* A change within a list. */
static void model_list(struct model *m, struct fixture *f, struct rand *r, struct mkey *k, struct slice key, struct slice v)
{
    int wrong = k->type != KV_NONE && k->type != KV_LIST ? ERR_WRONG_TYPE : 0;
    int64_t first = (int64_t)rand_below(r, k->n + 3) - (int64_t)k->n / 2, last = (int64_t)rand_below(r, k->n + 3) - (int64_t)k->n / 2, len;
    struct slice pivot = k->n == 0 ? v : value_of(k, rand_below(r, k->n));
    bool before = rand_below(r, 2) == 0;
    uint64_t removed, want = 0;
    char copy[64];

    (void)m;
    if (pivot.len > sizeof(copy))
        pivot = v;
    else if (pivot.len != 0)
        pivot = slice_of(memcpy(copy, pivot.data, pivot.len), pivot.len); /* the model's own goes away */
    switch (rand_below(r, 5)) {
    case 0:
        if (rand_below(r, 4) != 0) /* or the lists stay short */
            break;
        cr_assert_eq(kv_list_trim(&f->c, key, first, last), wrong);
        if (wrong != 0 || k->type == KV_NONE)
            break;
        first = first < 0 ? MAX_OF(first + (int64_t)k->n, 0) : first;
        last = last < 0 ? last + (int64_t)k->n : MIN_OF(last, (int64_t)k->n - 1);
        for (size_t i = k->n; i > 0; i--)
            if ((int64_t)i - 1 < first || (int64_t)i - 1 > last)
                erase(k, i - 1);
        break;
    case 1:
        len = (int64_t)k->n;
        wrong = wrong != 0 ? wrong : k->type == KV_NONE ? ERR_NOT_FOUND : first >= len || first < -len ? ERR_RANGE : 0;
        cr_assert_eq(kv_list_set(&f->c, key, first, v), wrong);
        if (wrong == 0)
            set_value(k, (size_t)(first < 0 ? first + len : first), v);
        break;
    case 2:
        cr_assert_eq(kv_list_insert(&f->c, key, before, pivot, v, SIZE_MAX, &len), wrong);
        if (wrong != 0 || k->type == KV_NONE)
            break;
        for (size_t i = 0; i < k->n; i++) {
            if (slice_eq(value_of(k, i), pivot)) {
                insert(k, i + !before, SLICE_NONE, v);
                want = k->n;
                break;
            }
        }
        cr_assert_eq(len, want == 0 ? -1 : (int64_t)want);
        break;
    default:
        cr_assert_eq(kv_list_remove(&f->c, key, first, pivot, SIZE_MAX, &removed), wrong);
        if (wrong != 0)
            break;
        for (size_t i = 0, at = first < 0 ? k->n : 0; i < (first < 0 ? at : k->n) && (first == 0 || want < (uint64_t)llabs(first));) {
            size_t here = first < 0 ? at - 1 : i;

            if (slice_eq(value_of(k, here), pivot)) {
                erase(k, here);
                want++;
                at--;
            } else if (first < 0) {
                at--;
            } else {
                i++;
            }
        }
        cr_assert_eq(removed, want);
        break;
    }
    if (k->n == 0)
        clear(k);
}

static void model_move(struct model *m, struct fixture *f, struct rand *r, struct mkey *k, struct slice key)
{
    char kn[400];
    unsigned ki = (unsigned)rand_below(r, m->keys);
    struct slice to_key = key_name(ki, kn), v;
    struct mkey *to = &m->k[f->c.db * m->keys + ki];
    enum kv_end end = rand_below(r, 2) == 0 ? KV_HEAD : KV_TAIL, to_end = rand_below(r, 2) == 0 ? KV_HEAD : KV_TAIL;
    struct buf out = {0};
    size_t at;
    int err = kv_list_move(&f->c, key, end, &f->c, to_key, to_end, &out);

    if (to->type != KV_NONE && to->expire_at != 0 && to->expire_at <= f->c.now_ms)
        clear(to);
    cr_assert_eq(err, k->type == KV_NONE                            ? ERR_NOT_FOUND
                      : k->type != KV_LIST                          ? ERR_WRONG_TYPE
                      : to->type != KV_NONE && to->type != KV_LIST ? ERR_WRONG_TYPE
                                                                    : 0);
    if (err == 0) {
        v = buf_slice(&out);
        cr_assert(slice_eq(v, value_of(k, end == KV_HEAD ? 0 : k->n - 1)));
        to->type = KV_LIST;
        at = to_end == KV_HEAD ? 0 : to->n;
        insert(to, at, SLICE_NONE, v);
        erase(k, end == KV_HEAD ? 0 : k->n - 1);
        if (k->n == 0)
            clear(k);
    }
    buf_fini(&out);
}

/* To another key or database. */
static void model_copy(struct model *m, struct fixture *f, struct rand *r, struct mkey *k, struct slice key)
{
    char kn[400];
    unsigned ki = (unsigned)rand_below(r, m->keys);
    struct slice to_key = key_name(ki, kn);
    struct kv_ctx to = f->c;
    bool renames = rand_below(r, 3) == 0;
    struct mkey *t;
    int err;

    to.db = (uint32_t)rand_below(r, 2);
    t = &m->k[to.db * m->keys + ki];
    if (t == k)
        return;
    err = (renames ? kv_key_rename : kv_key_copy)(&f->c, key, &to, to_key, SIZE_MAX);
    cr_assert_eq(err, k->type == KV_NONE ? ERR_NOT_FOUND : 0);
    if (err != 0)
        return;
    clear(t);
    t->type = k->type;
    t->expire_at = k->expire_at;
    for (size_t i = 0; i < k->n; i++) {
        insert(t, i, k->items[i].name == NULL ? SLICE_NONE : slice_of(k->items[i].name, k->items[i].name_len), value_of(k, i));
        t->items[i].due = k->items[i].due;
    }
    if (renames)
        clear(k);
}

/* The fields of a hash go as they are told. */
struct taken {
    struct mkey *k;
    size_t n;
};

static void check_taken(struct slice field, struct slice value, void *arg)
{
    struct taken *t = arg;
    int at = find(t->k, field);

    cr_assert_eq(value.data != NULL, at >= 0);
    if (at < 0)
        return;
    cr_assert(slice_eq(value, value_of(t->k, (size_t)at)));
    erase(t->k, (size_t)at);
    t->n++;
}

struct sampled {
    struct mkey *k;
    unsigned seen[4096];
    uint64_t n;
    bool repeat;
};

static void check_sampled(struct slice name, struct slice value, void *arg)
{
    struct sampled *s = arg;
    int at = find(s->k, name);

    cr_assert(at >= 0 && at < 4096);
    cr_assert(s->k->type == KV_SET || slice_eq(value, value_of(s->k, (size_t)at)));
    cr_assert(s->seen[at]++ == 0 || s->repeat);
    s->n++;
}

static void model_sample(struct fixture *f, struct rand *r, struct mkey *k, struct slice key)
{
    struct sampled s = {.k = k, .repeat = rand_below(r, 2) == 0};
    uint64_t count = rand_below(r, 2) == 0 ? rand_below(r, 5) : rand_below(r, k->n + 3);

    if (k->type != KV_SET && k->type != KV_HASH)
        return;
    cr_assert_eq(kv_elements_sample(&f->c, key, k->type, count, s.repeat, check_sampled, &s), 0);
    cr_assert_eq(s.n, s.repeat ? count : MIN_OF(count, k->n));
}

/* ---- times to live of fields ---- */

struct timing {
    struct mkey *k;
    const struct slice *names;
    size_t i;
    int64_t at, now;
    enum kv_when when;
};

static enum kv_timed timed(struct timing *t, int at)
{
    struct item *it = at < 0 ? NULL : &t->k->items[at];

    if (it == NULL)
        return KV_TIMED_MISSING;
    if (t->at == KV_EXPIRE_NONE && it->due == 0)
        return KV_TIMED_NONE;
    if ((t->when == KV_WHEN_NONE && it->due != 0) || (t->when == KV_WHEN_ANY && it->due == 0) ||
        (t->when == KV_WHEN_LATER && (it->due == 0 || t->at <= it->due)) ||
        (t->when == KV_WHEN_SOONER && it->due != 0 && t->at >= it->due))
        return KV_TIMED_REFUSED;
    it->due = t->at;
    if (t->at == KV_EXPIRE_NONE || t->at > t->now)
        return KV_TIMED_SET;
    erase(t->k, (size_t)at);
    return KV_TIMED_GONE;
}

static void check_timed(enum kv_timed done, void *arg)
{
    struct timing *t = arg;

    cr_assert_eq(done, timed(t, find(t->k, t->names[t->i++])));
}

static void model_times(struct fixture *f, struct rand *r, struct mkey *k, struct slice key, struct slice *names, size_t n)
{
    struct timing t = {.k = k, .names = names, .now = f->c.now_ms};
    struct slice pair[2] = {names[0], names[1]};
    int at;

    if (rand_below(r, 8) != 0)
        t.at = t.now - 3 + (int64_t)rand_below(r, 300);
    if (t.at != KV_EXPIRE_NONE && rand_below(r, 2) == 0)
        t.when = (enum kv_when)rand_below(r, 5);
    if (k->type != KV_NONE && k->type != KV_HASH) {
        cr_assert_eq(kv_fields_expire_at(&f->c, key, names, n, t.at, t.when, check_timed, &t), ERR_WRONG_TYPE);
        return;
    }
    for (size_t i = 0; i < n && k->n != 0; i += 2) /* some that are there */
        names[i] = slice_of(memcpy((void *)(uintptr_t)names[i].data, k->items[i % k->n].name, k->items[i % k->n].name_len),
                            k->items[i % k->n].name_len);
    cr_assert_eq(kv_fields_expire_at(&f->c, key, names, n, t.at, t.when, check_timed, &t), 0);
    cr_assert_eq(t.i, n);
    at = k->n == 0 ? -1 : find(k, pair[0]);
    if (at >= 0 && rand_below(r, 2) == 0) {
        int64_t due = k->items[at].due;

        cr_assert_eq(kv_fields_update(&f->c, key, pair, 1), 0);
        set_value(k, (size_t)at, pair[1]);
        k->items[at].due = due;
    }
    if (k->n == 0)
        clear(k);
}

static void check_living(struct slice field, struct slice value, void *arg)
{
    struct timing *t = arg;
    int at = find(t->k, field);

    (void)value;
    cr_assert(at >= 0 && (t->k->items[at].due == 0 || t->k->items[at].due > t->now));
    t->i++;
}

/* Time has passed: what is due is seen by nobody, and then it goes. */
static void fields_pass(struct model *m, struct fixture *f, struct rand *r)
{
    static char kn[400];

    for (unsigned i = 0; i < 2 * m->keys; i++) {
        struct mkey *k = &m->k[i];
        struct timing t = {.k = k, .now = f->c.now_ms};
        struct slice key = key_name(i % m->keys, kn);
        size_t living = 0;
        uint64_t len;

        f->c.db = i / m->keys;
        if (k->type != KV_HASH || (k->expire_at != 0 && k->expire_at <= t.now))
            continue;
        for (size_t at = 0; at < k->n; at++)
            living += k->items[at].due == 0 || k->items[at].due > t.now;
        cr_assert(kv_hash_len(&f->c, key, &len) == 0 && len == living);
        kv_hash_each(&f->c, key, check_living, &t);
        cr_assert_eq(t.i, living);
        cr_assert_eq(kv_elements_scan(&f->c, key, KV_HASH, 0, UINT32_MAX, check_living, &t), 0);
        cr_assert_eq(t.i, 2 * living);
        kv_elements_sample(&f->c, key, KV_HASH, 3, true, check_living, &t);
        cr_assert_eq(t.i, 2 * living + (living == 0 ? 0 : 3));
        for (size_t at = k->n; at-- > 0;)
            if (k->items[at].due != 0 && k->items[at].due <= t.now)
                erase(k, at);
        if (k->n == 0)
            clear(k);
    }
    for (f->c.db = 0; f->c.db < 2; f->c.db++)
        while (kv_ttls_expire(&f->c, 1 + (uint32_t)rand_below(r, 20)) != 0)
            ;
}

/* ---- sorted sets: the value of an item is its score, as 8 bytes ---- */

static double score_at(const struct mkey *k, size_t i)
{
    return zset_score(value_of(k, i));
}

static void set_score(struct mkey *k, size_t i, double score)
{
    uint64_t bits;
    uint8_t b[8];

    memcpy(&bits, &score, 8);
    be64_put(b, bits);
    set_value(k, i, slice_of(b, 8));
}

static void model_zadd(struct fixture *f, struct rand *r, struct mkey *k, struct slice key, const struct slice *names, size_t n)
{
    static const unsigned choices[] = {0, 0, 0, 0, KV_ZADD_NX, KV_ZADD_XX, KV_ZADD_GT, KV_ZADD_LT, KV_ZADD_XX | KV_ZADD_GT, KV_ZADD_INCR, KV_ZADD_INCR | KV_ZADD_LT};
    unsigned flags = choices[rand_below(r, ARRAY_LEN(choices))];
    struct kv_scored items[6];
    struct kv_zadd got, want = {0};
    int err;

    if (flags & KV_ZADD_INCR)
        n = 1;
    for (size_t i = 0; i < n; i++)
        items[i] = (struct kv_scored){names[i], (double)((int64_t)rand_below(r, 40) - 20) / 4};
    err = kv_zset_add(&f->c, key, items, n, flags, &got);
    cr_assert_eq(err, k->type != KV_NONE && k->type != KV_ZSET ? ERR_WRONG_TYPE : 0);
    for (size_t i = 0; err == 0 && i < n; i++) {
        int at = k->type == KV_NONE ? -1 : find(k, names[i]);
        double score = items[i].score + (at >= 0 && (flags & KV_ZADD_INCR) ? score_at(k, (size_t)at) : 0);

        if (at >= 0 ? (flags & KV_ZADD_NX) : (flags & KV_ZADD_XX))
            continue;
        if (at >= 0 && (((flags & KV_ZADD_GT) && score <= score_at(k, (size_t)at)) || ((flags & KV_ZADD_LT) && score >= score_at(k, (size_t)at))))
            continue;
        want.done = true;
        want.score = score;
        if (at < 0) {
            want.added++;
            k->type = KV_ZSET;
            insert(k, k->n, names[i], SLICE_NONE);
            at = (int)k->n - 1;
        } else {
            want.changed += score_at(k, (size_t)at) != score;
        }
        set_score(k, (size_t)at, score);
    }
    cr_assert(err != 0 || (got.added == want.added && got.changed == want.changed && got.done == want.done && got.score == want.score));
}

struct ordered {
    struct mkey *k;
    size_t next; /* place */
    int step;
    uint64_t n;
};

static size_t place_of(const struct mkey *k, size_t i)
{
    size_t n = 0;

    for (size_t j = 0; j < k->n; j++)
        n += score_at(k, j) < score_at(k, i) ||
             (score_at(k, j) == score_at(k, i) && slice_cmp(slice_of(k->items[j].name, k->items[j].name_len), slice_of(k->items[i].name, k->items[i].name_len)) < 0);
    return n;
}

static void check_ordered(struct slice member, double score, void *arg)
{
    struct ordered *o = arg;
    int i = find(o->k, member);

    cr_assert_geq(i, 0);
    cr_assert(score_at(o->k, (size_t)i) == score);
    cr_assert_eq(place_of(o->k, (size_t)i), o->next);
    o->next += (size_t)o->step;
    o->n++;
}

static void compare_zset(struct fixture *f, struct mkey *k, struct slice key)
{
    struct ordered o = {k, 0, 1, 0};
    uint64_t first, count, want, rank;
    double score;

    cr_assert_eq(kv_zset_walk(&f->c, key, 0, UINT64_MAX, false, check_ordered, &o), 0);
    cr_assert_eq(o.n, k->n);
    o = (struct ordered){k, k->n / 2, -1, 0};
    cr_assert_eq(kv_zset_walk(&f->c, key, k->n / 2, k->n / 3, true, check_ordered, &o), 0);
    cr_assert_eq(o.n, k->n / 3);
    for (size_t i = 0; i < k->n; i += 1 + k->n / 5) {
        struct slice name = slice_of(k->items[i].name, k->items[i].name_len);

        cr_assert_eq(kv_zset_rank(&f->c, key, name, &rank, &score), 0);
        cr_assert(rank == place_of(k, i) && score == score_at(k, i));
    }
    for (int open = 0; open < 4; open++) {
        struct kv_zrange range = {.by = KV_BY_SCORE, .min = {.score = -1, .open = open & 1}, .max = {.score = 2, .open = open & 2}};

        cr_assert_eq(kv_zset_places(&f->c, key, &range, &first, &count), 0);
        want = 0;
        for (size_t i = 0; i < k->n; i++) {
            score = score_at(k, i);
            want += ((open & 1) ? score > -1 : score >= -1) && ((open & 2) ? score < 2 : score <= 2);
        }
        cr_assert_eq(count, want);
    }
}

void model_step(struct model *m, struct fixture *f, struct rand *r)
{
    static const uint8_t of_lists[] = {19, 20, 21, 22, 26, 27, 28, 29};
    static char a[160000], b[160000], kn[400];
    unsigned ki = (unsigned)rand_below(r, m->keys);
    uint64_t ret, added = 0;
    int64_t number, now = f->c.now_ms;
    struct slice key = key_name(ki, kn), v, out, names[6], pairs[12];
    static char rooms[6][300];
    struct mkey *k;
    size_t n = 1 + rand_below(r, 6);
    int err, at;

    f->c.db = (uint32_t)rand_below(r, 2);
    k = &m->k[f->c.db * m->keys + ki];
    if (k->type != KV_NONE && k->expire_at != 0 && k->expire_at <= now)
        clear(k);
    for (int i = 0; i < 6; i++)
        names[i] = random_name(r, rooms[i]);
    v = random_value(r, a);

    switch (m->lists ? of_lists[rand_below(r, ARRAY_LEN(of_lists))] : rand_below(r, 42)) {
    case 0:
    case 1: {
        int64_t ex = rand_below(r, 3) == 0 ? now + 1 + (int64_t)rand_below(r, 500) : rand_below(r, 3) == 0 ? KV_EXPIRE_KEEP : 0;

        kv_string_set(&f->c, key, v, ex);
        one_string(k, v, ex == KV_EXPIRE_KEEP ? k->expire_at : ex);
        break;
    }
    case 2:
        err = kv_string_get(&f->c, key, &out);
        cr_assert_eq(err, k->type == KV_NONE ? ERR_NOT_FOUND : k->type != KV_STRING ? ERR_WRONG_TYPE : 0);
        if (err == 0)
            cr_assert(slice_eq(out, value_of(k, 0)));
        break;
    case 3: {
        int64_t old = 0, by = (int64_t)rand_u64(r) >> rand_below(r, 63), sum;
        int want = 0;

        if (k->type != KV_NONE && k->type != KV_STRING)
            want = ERR_WRONG_TYPE;
        else if (k->type == KV_STRING && !slice_to_i64(value_of(k, 0), &old))
            want = ERR_NOT_INTEGER;
        else if (__builtin_add_overflow(old, by, &sum))
            want = ERR_OVERFLOW;
        err = kv_string_incr(&f->c, key, by, &number);
        cr_assert_eq(err, want);
        if (err == 0) {
            cr_assert_eq(number, sum);
            one_string(k, slice_of(b, (size_t)sprintf(b, "%lld", (long long)sum)), k->expire_at);
        }
        break;
    }
    case 4:
    case 5: {
        bool append = rand_below(r, 2) == 0;
        size_t old = k->type == KV_STRING ? k->items[0].value_len : 0;
        size_t offset = append ? old : rand_below(r, 700), end;

        if (old + v.len > 100000)
            return;
        err = append ? kv_string_append(&f->c, key, v, &ret) : kv_string_set_range(&f->c, key, offset, v, &ret);
        cr_assert_eq(err, k->type != KV_NONE && k->type != KV_STRING ? ERR_WRONG_TYPE : 0);
        if (err != 0)
            break;
        if (v.len == 0 && (k->type != KV_NONE || offset != 0)) {
            cr_assert_eq(ret, old);
            break;
        }
        end = MAX_OF(old, offset + v.len);
        memset(b, 0, end);
        if (old != 0)
            memcpy(b, k->items[0].value, old);
        if (v.len != 0)
            memcpy(b + offset, v.data, v.len);
        cr_assert_eq(ret, end);
        one_string(k, slice_of(b, end), k->expire_at);
        break;
    }
    case 6:
        cr_assert_eq(kv_key_del(&f->c, key), k->type != KV_NONE);
        clear(k);
        break;
    case 7: {
        int64_t ex = now - 5 + (int64_t)rand_below(r, 500);

        cr_assert_eq(kv_key_expire_at(&f->c, key, ex), k->type != KV_NONE);
        if (k->type != KV_NONE && ex <= now)
            clear(k);
        else if (k->type != KV_NONE)
            k->expire_at = ex;
        break;
    }
    case 8:
        cr_assert_eq(kv_key_persist(&f->c, key), k->expire_at != 0);
        k->expire_at = 0;
        break;
    case 9:
    case 10:
    case 11:
        for (size_t i = 0; i < n; i++) {
            pairs[2 * i] = names[i];
            pairs[2 * i + 1] = i == 0 ? v : names[(i + 1) % 6];
        }
        err = kv_hash_set(&f->c, key, pairs, n, &ret);
        cr_assert_eq(err, k->type != KV_NONE && k->type != KV_HASH ? ERR_WRONG_TYPE : 0);
        if (err != 0)
            break;
        k->type = KV_HASH;
        for (size_t i = 0; i < n; i++) {
            at = find(k, pairs[2 * i]);
            if (at >= 0) {
                set_value(k, (size_t)at, pairs[2 * i + 1]);
            } else {
                insert(k, k->n, pairs[2 * i], pairs[2 * i + 1]);
                added++;
            }
        }
        cr_assert_eq(ret, added);
        break;
    case 12:
        err = kv_hash_get(&f->c, key, names[0], &out);
        if (k->type == KV_NONE || k->type == KV_HASH) {
            at = k->type == KV_HASH ? find(k, names[0]) : -1;
            cr_assert_eq(err, at < 0 ? ERR_NOT_FOUND : 0);
            if (err == 0)
                cr_assert(slice_eq(out, value_of(k, (size_t)at)));
        } else {
            cr_assert_eq(err, ERR_WRONG_TYPE);
        }
        break;
    case 13:
    case 14: {
        enum kv_type type = rand_below(r, 3) == 0 ? KV_HASH : rand_below(r, 2) == 0 ? KV_SET : KV_ZSET;
        struct taken taken = {.k = k};

        for (size_t i = 0; i < n && k->n != 0 && k->items[0].name != NULL; i += 2) { /* some that are there */
            const struct item *it = &k->items[rand_below(r, k->n)];

            names[i] = slice_of(memcpy(rooms[i], it->name, it->name_len), it->name_len);
        }
        err = kv_elements_take(&f->c, key, type, names, n, type == KV_HASH ? check_taken : NULL, &taken, &ret);
        cr_assert_eq(err, k->type != KV_NONE && k->type != type ? ERR_WRONG_TYPE : 0);
        if (err != 0 || k->type == KV_NONE)
            break;
        added = taken.n;
        for (size_t i = 0; i < n; i++) {
            if ((at = find(k, names[i])) >= 0) {
                erase(k, (size_t)at);
                added++;
            }
        }
        cr_assert_eq(ret, added);
        if (k->n == 0)
            clear(k);
        break;
    }
    case 15:
    case 16:
    case 17:
        err = kv_set_add(&f->c, key, names, n, &ret);
        cr_assert_eq(err, k->type != KV_NONE && k->type != KV_SET ? ERR_WRONG_TYPE : 0);
        if (err != 0)
            break;
        k->type = KV_SET;
        for (size_t i = 0; i < n; i++) {
            if (find(k, names[i]) < 0) {
                insert(k, k->n, names[i], SLICE_NONE);
                added++;
            }
        }
        cr_assert_eq(ret, added);
        break;
    case 18: {
        bool has;

        err = kv_set_has(&f->c, key, names[0], &has);
        cr_assert_eq(err, k->type != KV_NONE && k->type != KV_SET ? ERR_WRONG_TYPE : 0);
        if (err == 0)
            cr_assert_eq(has, k->type == KV_SET && find(k, names[0]) >= 0);
        break;
    }
    case 19:
    case 20:
    case 21: {
        enum kv_end end = rand_below(r, 2) == 0 ? KV_HEAD : KV_TAIL;
        bool only = rand_below(r, 5) == 0;

        names[0] = v;
        err = kv_list_push(&f->c, key, end, names, n, only, &ret);
        cr_assert_eq(err, k->type != KV_NONE && k->type != KV_LIST ? ERR_WRONG_TYPE : 0);
        if (err != 0)
            break;
        if (k->type == KV_NONE && only) {
            cr_assert_eq(ret, 0);
            break;
        }
        k->type = KV_LIST;
        for (size_t i = 0; i < n; i++)
            insert(k, end == KV_HEAD ? 0 : k->n, SLICE_NONE, names[i]);
        cr_assert_eq(ret, k->n);
        break;
    }
    case 22:
    case 23: {
        struct buf popped = {0};
        enum kv_end end = rand_below(r, 2) == 0 ? KV_HEAD : KV_TAIL;
        uint64_t count = rand_below(r, 3) == 0 ? 1 + rand_below(r, 6) : 1;
        struct reader rd;

        err = kv_list_pop_many(&f->c, key, end, count, gather_popped, &popped);
        cr_assert_eq(err, k->type == KV_NONE ? ERR_NOT_FOUND : k->type != KV_LIST ? ERR_WRONG_TYPE : 0);
        rd = reader_of(buf_slice(&popped));
        for (; err == 0 && count > 0 && k->n > 0; count--) {
            size_t i = end == KV_HEAD ? 0 : k->n - 1;

            cr_assert(slice_eq(reader_lslice(&rd), value_of(k, i)));
            erase(k, i);
        }
        cr_assert_eq(reader_left(&rd), 0);
        if (err == 0 && k->n == 0)
            clear(k);
        buf_fini(&popped);
        break;
    }
    case 24:
        f->c.now_ms += (int64_t)rand_below(r, 20);
        fields_pass(m, f, r);
        if (rand_below(r, 4) == 0)
            kv_expire_cycle(&f->c, 1000);
        break;
    case 25:
        if (rand_below(r, 200) != 0)
            return;
        kv_db_flush(&f->c);
        for (unsigned i = 0; i < m->keys; i++)
            clear(&m->k[f->c.db * m->keys + i]);
        break;
    case 26:
    case 27:
    case 28:
        model_list(m, f, r, k, key, v);
        break;
    case 29:
    case 30:
    case 31:
        model_move(m, f, r, k, key);
        break;
    case 32:
    case 33:
        model_copy(m, f, r, k, key);
        break;
    case 34:
        model_sample(f, r, k, key);
        break;
    case 35:
    case 36:
    case 37:
    case 38:
        model_zadd(f, r, k, key, names, n);
        break;
    case 39:
    case 40:
    case 41:
        model_times(f, r, k, key, names, n);
        break;
    }
    fixture_commit(f);
}

struct list_check {
    struct mkey *k;
    size_t i;
    size_t due; /* fields that have a time */
};

static void check_element(struct slice v, void *arg)
{
    struct list_check *c = arg;

    cr_assert(slice_eq(v, value_of(c->k, c->i)), "element %zu", c->i);
    c->i++;
}

static void check_field(struct slice field, struct slice v, void *arg)
{
    struct list_check *c = arg;
    int at = find(c->k, field);

    cr_assert_geq(at, 0);
    cr_assert(slice_eq(v, value_of(c->k, (size_t)at)));
    c->due += c->k->items[at].due != 0;
    c->i++;
}

static void check_member(struct slice member, struct slice none, void *arg)
{
    struct list_check *c = arg;

    (void)none;
    cr_assert_geq(find(c->k, member), 0);
    c->i++;
}

void model_compare(struct model *m, struct fixture *f)
{
    char kn[400];

    for (unsigned i = 0; i < 2 * m->keys; i++) {
        struct mkey *k = &m->k[i];
        struct slice key = key_name(i % m->keys, kn), out;
        struct list_check check = {.k = k};
        uint64_t n = 0;

        f->c.db = i / m->keys;
        if (k->type != KV_NONE && k->expire_at != 0 && k->expire_at <= f->c.now_ms)
            clear(k);
        cr_assert_eq(kv_key_type(&f->c, key), k->type);
        cr_assert_eq(kv_key_expire_time(&f->c, key), k->type == KV_NONE ? -2 : k->expire_at == 0 ? -1 : k->expire_at);
        switch (k->type) {
        case KV_STRING:
            cr_assert_eq(kv_string_get(&f->c, key, &out), 0);
            cr_assert(slice_eq(out, value_of(k, 0)));
            break;
        case KV_HASH:
            cr_assert_eq(kv_hash_each(&f->c, key, check_field, &check), 0);
            kv_hash_len(&f->c, key, &n);
            for (size_t at = 0; at < k->n; at++)
                cr_assert_eq(kv_field_expire_time(&f->c, key, slice_of(k->items[at].name, k->items[at].name_len)),
                             k->items[at].due == 0 ? -1 : k->items[at].due);
            cr_assert_eq(kv_fields_first(&f->c, key) != 0, check.due != 0);
            break;
        case KV_SET:
            cr_assert_eq(kv_set_each(&f->c, key, check_member, &check), 0);
            kv_set_len(&f->c, key, &n);
            break;
        case KV_ZSET:
            cr_assert_eq(kv_elements_each(&f->c, key, KV_ZSET, check_field, &check), 0);
            kv_elements_len(&f->c, key, KV_ZSET, &n);
            compare_zset(f, k, key);
            break;
        case KV_LIST:
            cr_assert_eq(kv_list_range(&f->c, key, 0, -1, check_element, &check, &n), 0);
            if (k->n > 4) {
                uint64_t part;

                check.i = k->n / 3;
                kv_list_range(&f->c, key, (int64_t)(k->n / 3), -2, check_element, &check, &part);
                cr_assert_eq(check.i, k->n - 1);
                check.i = k->n;
            }
            for (int64_t at = -(int64_t)k->n - 1; at <= (int64_t)k->n; at += 1 + (int64_t)k->n / 7) {
                int64_t from_head = at < 0 ? at + (int64_t)k->n : at;
                bool inside = from_head >= 0 && from_head < (int64_t)k->n;

                cr_assert_eq(kv_list_get(&f->c, key, at, &out), inside ? 0 : ERR_RANGE);
                cr_assert(!inside || slice_eq(out, value_of(k, (size_t)from_head)));
            }
            cr_assert_eq(kv_list_get(&f->c, key, INT64_MIN, &out), ERR_RANGE);
            cr_assert_eq(kv_list_get(&f->c, key, INT64_MAX, &out), ERR_RANGE);
            kv_list_len(&f->c, key, &n);
            break;
        default:
            cr_assert_eq(kv_list_get(&f->c, key, 0, &out), ERR_NOT_FOUND);
            break;
        }
        if (k->type != KV_NONE && k->type != KV_STRING) {
            cr_assert_eq(check.i, k->n);
            cr_assert_eq(n, k->n);
        }
    }
}
