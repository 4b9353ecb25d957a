/* Streams against a plain model: arrays and linear search. Random commands by seed go to both, and what they
 * wrote is replayed. */
#include <criterion/criterion.h>
#include <stdio.h>

#include "base/err.h"
#include "base/fileio.h"
#include "fixture.h"
#include "kv/snapshot.h"
#include "kv/stream_private.h"

enum { ENTRIES = 6000, GROUPS = 3, CONSUMERS = 4, PENDING = 3000 };

struct mentry {
    struct kv_stream_id id;
    unsigned tag; /* what it holds follows from it */
};
struct mpending {
    struct kv_stream_id id;
    int consumer;
    int64_t at;
    uint64_t deliveries;
};
struct mgroup {
    bool there, has[CONSUMERS];
    struct kv_stream_id last;
    struct mpending pending[PENDING];
    unsigned n;
};
struct model {
    bool there;
    struct mentry e[ENTRIES];
    unsigned n, tags;
    struct kv_stream_id last, deleted;
    uint64_t added;
    struct mgroup g[GROUPS];
};

static const char *const group_names[GROUPS] = {"", "g", "g\1"};
static const char *const consumer_names[CONSUMERS] = {"alice", "", "bob", "b"};

static struct slice G(int i) {
    return slice_str(group_names[i]);
} static struct slice C(int i) {
    return slice_str(consumer_names[i]);
}

/* One to four pairs: names that stay or change, numbers, text of many lengths. */
static size_t
make_pairs(unsigned tag, struct slice pairs[8], char room[8][700])
{
    struct rand r;
    size_t n;

    rand_seed(&r, tag);
    n = tag % 7 == 0 ? 1 + rand_below(&r, 4) : 2;
    for (size_t i = 0; i < n; i++) {
        char *name = room[2 * i], *value = room[2 * i + 1];
        size_t len;

        pairs[2 * i] =
            slice_of(name, (size_t)sprintf(name, tag % 11 == 0 ? "%u" : "name", (unsigned)i * 1000));
        switch (rand_below(&r, 4)) {
        case 0:
            len = (size_t)sprintf(value, "%lld", (long long)rand_u64(&r) >> rand_below(&r, 64));
            break;
        case 1:
            len = (size_t)sprintf(value, "00%u", tag);
            break;
        default:
            len = rand_below(&r, 20) == 0 ? rand_below(&r, 700) : rand_below(&r, 30);
            memset(value, 'a' + (int)(tag % 26), len);
        }
        pairs[2 * i + 1] = slice_of(value, len);
    }
    return n;
}

static int find_entry(const struct model *m, struct kv_stream_id id)
{
    for (unsigned i = 0; i < m->n; i++)
        if (kv_stream_id_cmp(m->e[i].id, id) == 0)
            return (int)i;
    return -1;
}

static int find_pending(const struct mgroup *g, struct kv_stream_id id)
{
    for (unsigned i = 0; i < g->n; i++)
        if (kv_stream_id_cmp(g->pending[i].id, id) == 0)
            return (int)i;
    return -1;
}

static void cut(struct model *m, unsigned at, unsigned n)
{
    memmove(m->e + at, m->e + at + n, (m->n - at - n) * sizeof(m->e[0]));
    m->n -= n;
}

static void drop_pending(struct mgroup *g, unsigned at)
{
    memmove(g->pending + at, g->pending + at + 1, (g->n - at - 1) * sizeof(g->pending[0]));
    g->n--;
}

static void set_pending(struct mgroup *g, struct kv_stream_id id, int consumer, int64_t at,
                        uint64_t deliveries)
{
    int i = find_pending(g, id);

    if (i < 0) {
        unsigned k = 0;

        cr_assert_lt(g->n, PENDING);
        while (k < g->n && kv_stream_id_cmp(g->pending[k].id, id) < 0)
            k++;
        memmove(g->pending + k + 1, g->pending + k, (g->n - k) * sizeof(g->pending[0]));
        g->n++;
        i = (int)k;
    }
    g->pending[i] = (struct mpending){id, consumer, at, deliveries};
    g->has[consumer] = true;
}

static int release_one(struct model *m, struct mgroup *g, enum kv_refs refs, struct kv_stream_id id,
                       uint64_t *removed)
{
    int at = g != NULL ? find_pending(g, id) : 0;

    if (at < 0)
        return KV_RELEASE_MISSING;
    if (g != NULL)
        drop_pending(g, (unsigned)at);
    for (int i = 0; i < GROUPS; i++) {
        struct mgroup *other = &m->g[i];

        at = other->there ? find_pending(other, id) : -1;
        if (refs == KV_REFS_ACKED && other->there && (at >= 0 || kv_stream_id_cmp(id, other->last) > 0))
            return KV_RELEASE_KEPT;
        if (refs == KV_REFS_DROP && at >= 0)
            drop_pending(other, (unsigned)at);
    }
    at = find_entry(m, id);
    if (at < 0)
        return g != NULL ? KV_RELEASE_DELETED : KV_RELEASE_MISSING;
    cut(m, (unsigned)at, 1);
    m->deleted = kv_stream_id_cmp(id, m->deleted) > 0 ? id : m->deleted;
    ++*removed;
    return KV_RELEASE_DELETED;
}

/* Entries come in this order. */
struct expect {
    struct model *m;
    struct kv_stream_id ids[ENTRIES];
    unsigned n, at;
};

static void check_entry(struct kv_stream_entry *e, void *arg)
{
    struct expect *x = arg;
    struct slice pairs[8], name, value;
    char room[8][700];
    int i = find_entry(x->m, e->id);
    size_t n;

    cr_assert_lt(x->at, x->n);
    cr_assert_eq(kv_stream_id_cmp(e->id, x->ids[x->at++]), 0);
    if (i < 0) {
        cr_assert_eq(e->pairs, 0);
        return;
    }
    n = make_pairs(x->m->e[i].tag, pairs, room);
    cr_assert_eq(e->pairs, n);
    for (size_t k = 0; k < n; k++) {
        kv_stream_pair(e, &name, &value);
        cr_assert(slice_eq(name, pairs[2 * k]));
        cr_assert(slice_eq(value, pairs[2 * k + 1]));
    }
}

static struct kv_stream_id some_id(const struct model *m, struct rand *r)
{
    struct kv_stream_id id = {rand_below(r, 4000), rand_below(r, 3)};

    if (m->n != 0 && rand_below(r, 4) != 0)
        id = m->e[rand_below(r, m->n)].id;
    if (rand_below(r, 5) == 0)
        kv_stream_id_next(&id);
    return id;
}

static void release(struct model *m, struct fixture *f, struct rand *r, struct slice key, int gi)
{
    struct mgroup *g = &m->g[gi];
    enum kv_refs refs = (enum kv_refs)rand_below(r, 3);
    bool of_group = rand_below(r, 2) == 0;
    struct kv_stream_id ids[4];
    uint64_t n, removed = 0;
    int8_t got[4];
    int err;

    for (int i = 0; i < 4; i++)
        ids[i] = g->n != 0 && rand_below(r, 2) == 0 ? g->pending[rand_below(r, g->n)].id : some_id(m, r);
    err = kv_stream_release(&f->c, key, of_group ? G(gi) : SLICE_NONE, refs, ids, 4, got, &n);
    cr_assert_eq(err, m->there && (!of_group || g->there) ? 0 : ERR_NOT_FOUND);
    if (err != 0)
        return;
    for (int i = 0; i < 4; i++)
        cr_assert_eq(got[i], release_one(m, of_group ? g : NULL, refs, ids[i], &removed));
    cr_assert_eq(n, removed);
}

static void add(struct model *m, struct fixture *f, struct rand *r, struct slice key)
{
    struct kv_stream_add how = {.how = rand_below(r, 3),
                                .id = {m->last.ms + rand_below(r, 3), rand_below(r, 4)}};
    struct kv_stream_id want = how.id, got;
    struct slice pairs[8];
    char room[8][700];
    uint64_t trimmed;
    size_t n = make_pairs(++m->tags, pairs, room);
    int err;

    if (m->n == ENTRIES)
        return;
    if (how.how == KV_ID_BY_TIME) {
        want = (struct kv_stream_id){(uint64_t)f->c.now_ms, 0};
        if (want.ms <= m->last.ms)
            want = (struct kv_stream_id){m->last.ms, m->last.seq + 1};
    } else if (how.how == KV_ID_OF_MS) {
        want.seq = how.id.ms == m->last.ms ? m->last.seq + 1 : 0;
    }
    err = kv_stream_add(&f->c, key, &how, pairs, n, &got, &trimmed);
    cr_assert_eq(err, kv_stream_id_cmp(want, m->last) > 0 ? 0 : ERR_RANGE);
    if (err != 0)
        return;
    cr_assert_eq(kv_stream_id_cmp(got, want), 0);
    m->there = true;
    m->e[m->n++] = (struct mentry){want, m->tags};
    m->last = want;
    m->added++;
}

static void trim_with_refs(struct model *m, struct fixture *f, struct rand *r, struct slice key,
                           struct kv_stream_trim *how)
{
    struct kv_stream_id deleted = m->deleted; /* what is trimmed does not count */
    uint64_t removed, want = 0;
    unsigned at = 0;

    how->refs = rand_below(r, 2) == 0 ? KV_REFS_DROP : KV_REFS_ACKED;
    cr_assert_eq(kv_stream_trim(&f->c, key, how, &removed), m->there ? 0 : ERR_NOT_FOUND);
    while (at < m->n &&
           (how->by == KV_TRIM_LENGTH ? m->n > how->length : kv_stream_id_cmp(m->e[at].id, how->id) < 0))
        at += release_one(m, NULL, how->refs, m->e[at].id, &want) == KV_RELEASE_KEPT;
    m->deleted = deleted;
    cr_assert_eq(removed, want);
}

static void trim(struct model *m, struct fixture *f, struct rand *r, struct slice key)
{
    struct kv_stream_trim how = {.by = 1 + rand_below(r, 2),
                                 .approx = rand_below(r, 2) == 0,
                                 .length = m->n - rand_below(r, m->n / 4 + 1),
                                 .id = m->n == 0 ? some_id(m, r) : m->e[rand_below(r, m->n / 4 + 1)].id};
    uint64_t removed, want = how.by == KV_TRIM_LENGTH ? m->n - how.length : 0;

    while (how.by == KV_TRIM_ID && want < m->n && kv_stream_id_cmp(m->e[want].id, how.id) < 0)
        want++;
    if (rand_below(r, 2) == 0) {
        trim_with_refs(m, f, r, key, &how);
        return;
    }
    cr_assert_eq(kv_stream_trim(&f->c, key, &how, &removed), m->there ? 0 : ERR_NOT_FOUND);
    cr_assert(how.approx ? removed <= want : removed == want);
    cut(m, 0, (unsigned)removed);
}

static void deliver(struct model *m, struct fixture *f, struct rand *r, struct slice key, int gi)
{
    static struct expect x;
    struct mgroup *g = &m->g[gi];
    int ci = (int)rand_below(r, CONSUMERS);
    struct kv_deliver how = {.group = G(gi),
                             .consumer = C(ci),
                             .history = rand_below(r, 4) == 0,
                             .after = some_id(m, r),
                             .no_ack = rand_below(r, 8) == 0,
                             .count = rand_below(r, 3) == 0 ? UINT64_MAX : 1 + rand_below(r, 20)};
    uint64_t n;
    bool made;

    x.m = m;
    x.n = x.at = 0;
    for (unsigned i = 0; g->there && how.history && i < g->n && x.n < how.count; i++)
        if (g->pending[i].consumer == ci && kv_stream_id_cmp(g->pending[i].id, how.after) > 0) {
            x.ids[x.n++] = g->pending[i].id;
            if (find_entry(m, g->pending[i].id) >= 0) {
                g->pending[i].at = f->c.now_ms;
                g->pending[i].deliveries++;
            }
        }
    for (unsigned i = 0; g->there && !how.history && i < m->n && x.n < how.count; i++) {
        if (kv_stream_id_cmp(m->e[i].id, g->last) <= 0)
            continue;
        x.ids[x.n++] = g->last = m->e[i].id;
        if (!how.no_ack)
            set_pending(g, g->last, ci, f->c.now_ms, 1);
    }
    cr_assert_eq(kv_stream_deliver(&f->c, key, &how, check_entry, &x, &n, &made),
                 g->there ? 0 : ERR_NOT_FOUND);
    cr_assert_eq(n, x.n);
    cr_assert_eq(x.at, x.n);
    g->has[ci] = g->has[ci] || g->there;
}

/* What is pending for long comes first, the oldest in front, and belongs to this consumer then. */
struct idle_expect {
    struct model *m;
    struct mgroup *g;
    const struct fixture *f;
    int consumer;
    uint64_t claims, told;
    int64_t last_at, until;
};

static void check_idle(struct kv_stream_entry *e, void *arg)
{
    struct idle_expect *x = arg;
    int at = find_pending(x->g, e->id);
    int64_t now = x->f->c.now_ms;

    cr_assert_geq(find_entry(x->m, e->id), 0);
    if (x->told++ >= x->claims) {
        cr_assert_gt(kv_stream_id_cmp(e->id, x->g->last), 0);
        cr_assert(e->idle_ms == 0 && e->deliveries == 0);
        x->g->last = e->id;
        set_pending(x->g, e->id, x->consumer, now, 1);
        return;
    }
    cr_assert_geq(at, 0);
    cr_assert_leq(x->last_at, x->g->pending[at].at);
    x->last_at = x->g->pending[at].at;
    cr_assert_leq(x->last_at, x->until);
    cr_assert_eq(e->idle_ms, now - x->last_at);
    cr_assert_eq(e->deliveries, x->g->pending[at].deliveries);
    set_pending(x->g, e->id, x->consumer, now, e->deliveries + 1);
}

static void deliver_idle(struct model *m, struct fixture *f, struct rand *r, struct slice key, int gi)
{
    struct mgroup *g = &m->g[gi];
    int ci = (int)rand_below(r, CONSUMERS);
    struct kv_deliver how = {.group = G(gi),
                             .consumer = C(ci),
                             .count = rand_below(r, 3) == 0 ? UINT64_MAX : 1 + rand_below(r, 20),
                             .claim = true,
                             .idle_ms = (int64_t)rand_below(r, 3) * 200};
    struct idle_expect x = {
        .m = m, .g = g, .f = f, .consumer = ci, .last_at = INT64_MIN, .until = f->c.now_ms - how.idle_ms};
    int64_t next_ms, oldest = INT64_MAX;
    uint64_t n, idle = 0, fresh = 0;
    bool made;

    for (unsigned i = 0; g->there && i < g->n; i++)
        if (find_entry(m, g->pending[i].id) >= 0) {
            idle += g->pending[i].at <= x.until;
            oldest = MIN_OF(oldest, g->pending[i].at);
        }
    for (unsigned i = 0; g->there && i < m->n; i++)
        fresh += kv_stream_id_cmp(m->e[i].id, g->last) > 0;
    cr_assert_eq(kv_stream_idle(&f->c, key, G(gi), how.idle_ms, how.count, &n, &next_ms),
                 g->there ? 0 : ERR_NOT_FOUND);
    x.claims = MIN_OF(idle, how.count);
    cr_assert_eq(n, x.claims);
    if (n == 0)
        cr_assert_eq(next_ms, oldest == INT64_MAX ? INT64_MAX : oldest + how.idle_ms);
    cr_assert_eq(kv_stream_deliver(&f->c, key, &how, check_idle, &x, &n, &made),
                 g->there ? 0 : ERR_NOT_FOUND);
    cr_assert_eq(n, MIN_OF(idle + fresh, how.count));
    cr_assert_eq(x.told, n);
    for (unsigned i = 0; idle > x.claims && i < g->n; i++)
        if (find_entry(m, g->pending[i].id) >= 0)
            cr_assert_geq(g->pending[i].at, x.last_at);
    g->has[ci] = g->has[ci] || g->there;
}

static void note_gone(struct kv_stream_id id, void *arg)
{
    (void)id;
    (void)arg;
}

static void claim(struct model *m, struct fixture *f, struct rand *r, struct slice key, int gi)
{
    static struct expect x;
    struct mgroup *g = &m->g[gi];
    int ci = (int)rand_below(r, CONSUMERS);
    struct kv_claim how = {.group = G(gi),
                           .consumer = C(ci),
                           .idle_ms = (int64_t)rand_below(r, 2) * 50,
                           .delivered_ms = f->c.now_ms - (int64_t)rand_below(r, 2) * 7,
                           .deliveries = (int64_t)rand_below(r, 4) - 1,
                           .just_ids = rand_below(r, 2) == 0,
                           .force = rand_below(r, 2) == 0};
    bool any = rand_below(r, 2) == 0, made;
    struct kv_stream_id ids[5], from = some_id(m, r);
    uint64_t n, count = 1 + rand_below(r, 5);
    unsigned k = 0;

    for (int i = 0; i < 5; i++)
        ids[i] = g->n != 0 && rand_below(r, 2) == 0 ? g->pending[rand_below(r, g->n)].id : some_id(m, r);
    if (any && g->there) { /* the same of what is pending */
        how.force = false;
        how.idle_ms = 0;
        for (unsigned i = 0; i < g->n && k < count; i++)
            if (kv_stream_id_cmp(g->pending[i].id, from) >= 0)
                ids[k++] = g->pending[i].id;
    } else {
        k = 5;
    }
    x.m = m;
    x.n = x.at = 0;
    for (unsigned i = 0; g->there && i < k; i++) {
        int at = find_pending(g, ids[i]);
        uint64_t was = at < 0 ? 1 : g->pending[at].deliveries;

        if (find_entry(m, ids[i]) < 0) {
            if (at >= 0)
                drop_pending(g, (unsigned)at);
            continue;
        }
        if (at < 0 ? !how.force : how.idle_ms != 0 && f->c.now_ms - g->pending[at].at < how.idle_ms)
            continue;
        x.ids[x.n++] = ids[i];
        set_pending(g, ids[i], ci, how.delivered_ms,
                    how.deliveries >= 0 ? (uint64_t)how.deliveries : was + !how.just_ids);
    }
    cr_assert_eq(
        any ? kv_stream_autoclaim(&f->c, key, &how, &from, count, check_entry, note_gone, &x, &n, &made)
            : kv_stream_claim(&f->c, key, &how, ids, 5, check_entry, &x, &n, &made),
        g->there ? 0 : ERR_NOT_FOUND);
    cr_assert_eq(x.at, x.n);
    g->has[ci] = g->has[ci] || g->there;
}

static void step(struct model *m, struct fixture *f, struct rand *r, struct slice key)
{
    int gi = (int)rand_below(r, GROUPS), ci = (int)rand_below(r, CONSUMERS), at;
    struct mgroup *g = &m->g[gi];
    struct kv_stream_id id = some_id(m, r);
    uint64_t n = 0;
    bool was;

    f->c.now_ms += (int64_t)rand_below(r, 3);
    switch (rand_below(r, 61)) {
    case 0:
        cr_assert_eq(kv_group_create(&f->c, key, G(gi), id, KV_ENTRIES_UNKNOWN), g->there ? ERR_EXISTS : 0);
        m->there = true;
        if (!g->there) {
            memset(g, 0, sizeof(*g));
            g->there = true;
            g->last = id;
        }
        break;
    case 1:
        cr_assert_eq(kv_group_set(&f->c, key, G(gi), id, 7), g->there ? 0 : ERR_NOT_FOUND);
        g->last = id;
        break;
    case 2:
        if (rand_below(r, 4) != 0)
            break;
        cr_assert_eq(kv_group_del(&f->c, key, G(gi)), g->there ? 0 : ERR_NOT_FOUND);
        g->there = false;
        break;
    case 3:
        cr_assert_eq(kv_consumer_create(&f->c, key, G(gi), C(ci), &was), g->there ? 0 : ERR_NOT_FOUND);
        cr_assert_eq(was, g->there && !g->has[ci]);
        g->has[ci] = true;
        break;
    case 4:
        cr_assert_eq(kv_consumer_del(&f->c, key, G(gi), C(ci), &was, &n), g->there ? 0 : ERR_NOT_FOUND);
        cr_assert_eq(was, g->there && g->has[ci]);
        for (unsigned i = g->n; g->there && i > 0; i--)
            if (g->pending[i - 1].consumer == ci) {
                drop_pending(g, i - 1);
                n--;
            }
        cr_assert_eq(n, 0);
        g->has[ci] = false;
        break;
    case 5:
        trim(m, f, r, key);
        break;
    case 6:
        if (rand_below(r, 60) == 0) {
            cr_assert_eq(kv_key_del(&f->c, key), m->there);
            memset(m, 0, offsetof(struct model, n));
            m->n = 0;
            m->last = m->deleted = KV_STREAM_ID_MIN;
            m->added = 0;
            memset(m->g, 0, sizeof(m->g));
        }
        break;
    case 7:
    case 8:
    case 9:
    case 10:
    case 11:
        at = find_entry(m, id);
        cr_assert_eq(kv_stream_del(&f->c, key, &id, 1, &n), m->there ? 0 : ERR_NOT_FOUND);
        cr_assert_eq(n, at >= 0);
        if (at >= 0) {
            cut(m, (unsigned)at, 1);
            m->deleted = kv_stream_id_cmp(id, m->deleted) > 0 ? id : m->deleted;
        }
        break;
    case 12:
        release(m, f, r, key, gi);
        break;
    case 13:
    case 14:
    case 15:
        deliver(m, f, r, key, gi);
        break;
    case 16:
    case 17:
    case 18:
        claim(m, f, r, key, gi);
        break;
    case 19:
    case 20:
    case 21:
    case 22:
    case 23:
        for (int i = 0; i < 8; i++) {
            id = g->n != 0 ? g->pending[rand_below(r, g->n)].id : id;
            at = g->there ? find_pending(g, id) : -1;
            cr_assert_eq(kv_stream_ack(&f->c, key, G(gi), &id, 1, &n), g->there ? 0 : ERR_NOT_FOUND);
            cr_assert_eq(n, at >= 0);
            if (at >= 0)
                drop_pending(g, (unsigned)at);
        }
        break;
    case 24:
        deliver_idle(m, f, r, key, gi);
        break;
    default:
        add(m, f, r, key);
    }
    fixture_commit(f);
}

struct pendings {
    const struct mgroup *g;
    unsigned at;
    int consumer; /* -1: all */
};

static bool check_pending(const struct kv_pending_info *p, void *arg)
{
    struct pendings *x = arg;
    const struct mpending *want;

    while (x->consumer >= 0 && x->at < x->g->n && x->g->pending[x->at].consumer != x->consumer)
        x->at++;
    cr_assert_lt(x->at, x->g->n);
    want = &x->g->pending[x->at++];
    cr_assert_eq(kv_stream_id_cmp(p->id, want->id), 0);
    cr_assert(slice_eq(p->consumer, C(want->consumer)));
    cr_assert_eq(p->delivered_ms, want->at);
    cr_assert_eq(p->deliveries, want->deliveries);
    return true;
}

static void compare(struct model *m, struct fixture *f, struct rand *r, struct slice key)
{
    static struct expect x;
    struct kv_stream_id from = some_id(m, r), to = some_id(m, r);
    struct kv_stream_info info;
    uint64_t n;

    cr_assert_eq(kv_stream_info(&f->c, key, &info), m->there ? 0 : ERR_NOT_FOUND);
    if (!m->there)
        return;
    cr_assert_eq(info.length, m->n);
    cr_assert_eq(info.entries_added, m->added);
    cr_assert_eq(kv_stream_id_cmp(info.last_id, m->last), 0);
    cr_assert_eq(kv_stream_id_cmp(info.max_deleted, m->deleted), 0);
    cr_assert_eq(kv_stream_id_cmp(info.first, m->n == 0 ? KV_STREAM_ID_MIN : m->e[0].id), 0);
    cr_assert_eq(kv_stream_id_cmp(info.last, m->n == 0 ? KV_STREAM_ID_MIN : m->e[m->n - 1].id), 0);
    for (int way = 0; way < 4; way++) {
        if (way >= 2) {
            from = KV_STREAM_ID_MIN;
            to = KV_STREAM_ID_MAX;
        }
        x.m = m;
        x.n = x.at = 0;
        for (unsigned i = 0; i < m->n; i++) {
            struct kv_stream_id id = m->e[way % 2 ? m->n - 1 - i : i].id;

            if (kv_stream_id_cmp(id, from) >= 0 && kv_stream_id_cmp(id, to) <= 0)
                x.ids[x.n++] = id;
        }
        cr_assert_eq(kv_stream_range(&f->c, key, from, to, UINT64_MAX, way % 2, check_entry, &x, &n), 0);
        cr_assert_eq(n, x.n);
        cr_assert_eq(x.at, x.n);
    }
    for (int gi = 0; gi < GROUPS; gi++) {
        const struct mgroup *g = &m->g[gi];
        struct kv_group_info group;

        cr_assert_eq(kv_group_info(&f->c, key, G(gi), &group), g->there ? 0 : ERR_NOT_FOUND);
        if (!g->there)
            continue;
        cr_assert_eq(kv_stream_id_cmp(group.last_id, g->last), 0);
        cr_assert_eq(group.pending, g->n);
        for (int ci = -1; ci < CONSUMERS; ci++) {
            struct pendings p = {g, 0, ci};

            kv_pending_each(&f->c, key, G(gi), ci < 0 ? SLICE_NONE : C(ci), KV_STREAM_ID_MIN,
                            KV_STREAM_ID_MAX, check_pending, &p);
            while (ci >= 0 && p.at < g->n && g->pending[p.at].consumer != ci)
                p.at++;
            cr_assert_eq(p.at, g->n);
        }
    }
}

static void check_sound(struct fixture *f, struct slice key)
{
    struct kv_stream *s;

    if (stream_read(&f->c, key, &s) != 0)
        return;
    cr_assert(ids_is_valid(&s->blocks));
    for (uint32_t i = 0; i < s->groups.n; i++) {
        const struct kv_group *g = s->groups.v[i];

        cr_assert(ids_is_valid(&g->pending));
        if (g->last_age != 0) {
            struct ids_pos at = {0, 0};
            const struct pending *p;
            uint64_t n = 0;

            for (; (p = ids_at(&g->pending, at)) != NULL; ids_next(&g->pending, &at))
                n += p->age != 0;
            cr_assert(ids_is_valid(&g->ages));
            cr_assert_eq(g->ages.count, n);
        }
        for (uint32_t k = 0; k < g->consumers.n; k++)
            cr_assert(ids_is_valid(&((const struct kv_consumer *)g->consumers.v[k])->pending));
    }
}

static void note_kinds(const struct fixture *f, bool seen[256])
{
    for (size_t i = 0; i < f->n; i++) {
        const uint8_t *p = f->log.data + f->starts[i];
        struct batch_header h;
        struct record_iter it;
        struct record rec;

        cr_assert_eq(batch_header_read(p, f->log.len - f->starts[i], &h), 0);
        record_iter_init(&it, &h, slice_of(p + BATCH_HEADER_SIZE, h.length - BATCH_HEADER_SIZE));
        while (record_iter_next(&it, &rec) == 1)
            seen[rec.key.data[0]] = true;
    }
}

static void run(uint64_t seed, const struct kv_options *o, int steps, bool seen[256])
{
    struct model *m = calloc(1, sizeof(*m));
    struct kv *other = kv_new(NULL);
    struct kv_stats stats;
    struct fixture f;
    struct rand r;

    fixture_init(&f, o);
    rand_seed(&r, seed);
    for (int i = 0; i < steps; i++) {
        step(m, &f, &r, S("s"));
        if (i % 250 == 0)
            compare(m, &f, &r, S("s"));
    }
    compare(m, &f, &r, S("s"));
    check_sound(&f, S("s"));
    if (m->there) {
        cr_assert_eq(kv_key_copy(&f.c, S("s"), &f.c, S("copy"), SIZE_MAX), 0);
        fixture_commit(&f);
        compare(m, &f, &r, S("copy"));
        check_sound(&f, S("copy"));
    }
    note_kinds(&f, seen);
    /* Replay gives the state, and so does replaying what is known already (P17). */
    for (int again = 0; again < 3; again++) {
        fixture_replay(&f, again == 1 ? f.n / 2 : 0, other);
        cr_assert_eq(kv_state_hash(other), kv_state_hash(f.kv), "seed %llu, %d", (unsigned long long)seed,
                     again);
    }
    kv_db_flush(&f.c);
    kv_stats(f.kv, &stats);
    cr_assert_eq(stats.entry_bytes, 0);
    kv_free(other);
    fixture_fini(&f);
    free(m);
}

Test(stream, random_commands_agree_with_the_model_and_replay_to_the_same_state)
{
    struct kv_options small = {.forms = {.stream_node_max_entries = 3}},
                      bytes = {.forms = {.stream_node_max_bytes = 200}};
    bool seen[256] = {false};

    for (uint64_t seed = 1; seed <= 9; seed++)
        run(seed, seed % 3 == 0 ? NULL : seed % 3 == 1 ? &small : &bytes, 6000, seen);
    for (unsigned kind = EFFECT_KV_STREAM_ADD; kind <= EFFECT_KV_STREAM_ACK; kind++)
        cr_assert(seen[kind], "%s", effect_kind_name(kind));
}

static void count_entry(struct kv_stream_entry *e, void *arg)
{
    (void)e;
    ++*(unsigned *)arg;
}

/* What is pending is left out of that order when its entry has gone, which XSETID may bring back. */
Test(stream, an_entry_that_comes_back_is_claimed_again)
{
    struct kv_deliver how = {.group = S("g"), .consumer = S("c"), .count = 9, .claim = true};
    struct kv_stream_add one = {.how = KV_ID_GIVEN, .id = {1, 1}};
    const struct slice pair[2] = {S("f"), S("v")};
    struct kv_stream_id id;
    struct fixture f;
    unsigned told = 0;
    uint64_t n;
    bool made;

    fixture_init(&f, NULL);
    cr_assert_eq(kv_group_create(&f.c, S("s"), S("g"), KV_STREAM_ID_MIN, 0), 0);
    for (unsigned round = 0; round < 4; round++) {
        if (round != 1)
            cr_assert_eq(kv_stream_add(&f.c, S("s"), &one, pair, 1, &id, &n), round == 3 ? ERR_RANGE : 0);
        cr_assert_eq(kv_stream_deliver(&f.c, S("s"), &how, count_entry, &told, &n, &made), 0);
        cr_assert_eq(n, round != 1, "%u", round);
        if (round == 0)
            cr_assert_eq(kv_stream_del(&f.c, S("s"), &one.id, 1, &n), 0);
        if (round == 1)
            cr_assert_eq(kv_stream_set(&f.c, S("s"), &(struct kv_stream_info){0}), 0);
        fixture_commit(&f);
    }
    cr_assert_eq(told, 3);
    check_sound(&f, S("s"));
    fixture_fini(&f);
}

struct order {
    uint64_t next, end; /* ms */
    const bool *there;
};

static bool check_next(struct kv_stream_entry *e, void *arg)
{
    struct order *o = arg;
    struct slice name, value;
    char want[30];

    while (o->next < o->end && !o->there[o->next])
        o->next++;
    cr_assert_eq(e->id.ms, o->next);
    cr_assert_eq(e->pairs, 1);
    kv_stream_pair(e, &name, &value);
    cr_assert(
        slice_eq(value, slice_of(want, (size_t)sprintf(want, "%llu", (unsigned long long)o->next * 77))));
    o->next++;
    return true;
}

/* Replay puts entries where others are on both sides, and into blocks that are full. */
Test(stream, entries_are_put_in_any_order)
{
    enum { IDS = 1500 };

    for (uint64_t seed = 1; seed <= 6; seed++) {
        struct kv_options o = {.forms = {.stream_node_max_entries = 1 + (uint32_t)seed * 3}};
        struct kv_stream *s = stream_new();
        struct kv *kv = kv_new(&o);
        bool there[IDS] = {false};
        struct order order = {0, IDS, there};
        struct buf pair = {0};
        char value[30];
        struct rand r;

        rand_seed(&r, seed);
        for (int i = 0; i < 3 * IDS; i++) {
            struct kv_stream_id id = {rand_below(&r, IDS), 0};

            buf_clear(&pair);
            buf_put_lslice(&pair, S(id.ms % 3 == 0 ? "name" : "another"));
            buf_put_lslice(&pair,
                           slice_of(value, (size_t)sprintf(value, "%llu", (unsigned long long)id.ms * 77)));
            if (rand_below(&r, 4) != 0) {
                stream_put(kv, s, id, 1, buf_slice(&pair));
                there[id.ms] = true;
            } else {
                cr_assert_eq(stream_drop(s, id), there[id.ms]);
                there[id.ms] = false;
            }
        }
        stream_walk(s, KV_STREAM_ID_MIN, KV_STREAM_ID_MAX, false, check_next, &order);
        while (order.next < IDS && !there[order.next])
            order.next++;
        cr_assert_eq(order.next, IDS);
        cr_assert(ids_is_valid(&s->blocks));
        stream_cut(s, KV_STREAM_ID_MAX);
        cr_assert_eq(s->length, 0);
        buf_fini(&pair);
        stream_free(s);
        kv_free(kv);
    }
}

/* ---- snapshots: commands run wherever the walk gives the lock up ---- */

struct busy {
    struct model *m;
    struct fixture *f;
    struct rand r;
    unsigned left; /* commands: a walk that makes no headway does not end by what they do */
};

static void busy_lock(void *arg)
{
    (void)arg;
}

static void busy_unlock(void *arg)
{
    struct busy *b = arg;

    for (uint64_t n = rand_below(&b->r, 6); n > 0 && b->left > 0; n--, b->left--)
        step(b->m, b->f, &b->r, S("s"));
}

static bool busy_wanted(void *arg)
{
    return rand_below(&((struct busy *)arg)->r, 3) != 0;
}

static int64_t busy_end(void *arg)
{
    return (int64_t)((struct busy *)arg)->f->n;
}

Test(stream, a_snapshot_and_the_log_behind_it_give_the_state_whatever_changed_meanwhile)
{
    static const uint8_t cluster[16] = "a cluster";

    for (uint64_t seed = 1; seed <= 40; seed++) {
        struct kv_options o = {.forms = {.stream_node_max_entries = 4},
                               .element_copy_max = seed % 4 == 0   ? 0
                                                   : seed % 4 == 1 ? 1
                                                                   : 100};
        struct model *m = calloc(1, sizeof(*m));
        struct fixture f;
        struct busy b = {.m = m, .f = &f, .left = 400};
        struct kv_snapshot_lock lock = {busy_lock, busy_unlock, busy_wanted, busy_end, &b, NULL};
        struct kv_snapshot_result result;
        char dir[] = "/tmp/gomsg-kv-XXXXXX";
        struct kv *copy = kv_new(NULL);
        int64_t start;

        cr_assert_not_null(mkdtemp(dir));
        fixture_init(&f, &o);
        rand_seed(&b.r, seed);
        for (uint64_t n = rand_below(&b.r, 2000); n > 0; n--)
            step(m, &f, &b.r, S("s"));
        cr_assert_eq(kv_snapshot_write(f.kv, &lock, dir, cluster, 7, &result), 0);
        cr_assert_eq(kv_snapshot_publish(dir, result.start), 0);
        cr_assert_eq(kv_snapshot_load(copy, dir, cluster, 7, &start), 0);
        for (int n = 0; n < 20; n++)
            step(m, &f, &b.r, S("s"));
        for (int again = 0; again < 2; again++) {
            fixture_replay(&f, (size_t)start, copy);
            cr_assert_eq(kv_state_hash(copy), kv_state_hash(f.kv), "seed %llu: S %lld E %lld of %zu",
                         (unsigned long long)seed, (long long)result.start, (long long)result.end, f.n);
        }
        compare(m, &f, &b.r, S("s"));
        kv_free(copy);
        fixture_fini(&f);
        free(m);
        file_remove_tree(dir);
    }
}
