/* Selects and evicts keys when memory is full (kv.maxmemory_policy).
 *
 * Redis samples a few keys and evicts the best candidate (evict.c). Here keys are spread over partitions with
 * separate locks, and one partition's best candidate may be a poor choice overall. Each key therefore has an
 * eviction score that is comparable across the node. The caller samples all partitions (kv_evict_sample),
 * derives a threshold (`bar`), and evicts keys that reach it (kv_evict). A probe reads a whole bucket, one
 * cache line for several keys, so it ends quickly even in a sparse table.
 *
 * Three bytes of each entry hold its last access time or, with an LFU policy, a logarithmic counter that
 * decays over time (8 bits) and the minute of its last update (the 16 bits above), as in
 * https://redis.io/docs/reference/eviction. */
#include "base/err.h"
#include "kv/state.h"
#include "log/batch.h"

enum {
    COUNT_NEW = 5, /* gives a new key a chance to be reused */
    COUNT_MAX = 255,
    FOUND_MAX = 128,     /* more than the keys of FEW_BUCKETS */
    FEW_BUCKETS = 8,     /* tables up to this size are scanned fully */
    NAMES_MAX = 8 << 10, /* bytes of key names logged per call, plus one name; a longer name needs its own
                           * batch */
};

/* ---- access frequency ---- */

static uint32_t count_word(int64_t now_ms, uint32_t count)
{
    return (uint32_t)(now_ms / 60000) << 16 | count << 8;
}

static uint32_t count_now(const struct kv_ctx *c, const struct kv_entry *e)
{
    uint32_t word = entry_used(e), count = word >> 8 & 0xff;
    uint32_t minutes = ((uint32_t)(c->now_ms / 60000) - (word >> 16)) & 0xffff;
    uint32_t every = __atomic_load_n(&c->kv->forms->lfu_decay_minutes, __ATOMIC_RELAXED);

    if (word == 0) /* not accessed since it was loaded */
        return COUNT_NEW;
    return every == 0 ? count : count - MIN_OF(count, minutes / every);
}

uint32_t kv_entry_note_use(struct kv_ctx *c, struct kv_entry *e)
{
    uint32_t count, factor = __atomic_load_n(&c->kv->forms->lfu_log_factor, __ATOMIC_RELAXED);

    if (!kv_counts_uses(c->kv, c->db)) {
        if (c->uses != KV_USES_UNTOLD && e != NULL)
            entry_use(e, entry_clock(c->now_ms));
        return entry_clock(c->now_ms);
    }
    if (c->uses == KV_USES_UNTOLD || e == NULL)
        return count_word(c->now_ms, COUNT_NEW);
    count = count_now(c, e);
    if (count < COUNT_MAX &&
        rand_below(c->rand, (uint64_t)(MAX_OF(count, (uint32_t)COUNT_NEW) - COUNT_NEW) * factor + 1) == 0)
        count++;
    entry_use(e, count_word(c->now_ms, count));
    return count_word(c->now_ms, COUNT_NEW);
}

void kv_set_counting(struct kv *kv, const struct kv_db_set *dbs)
{
    uint64_t any = 0;

    for (size_t i = 0; i < ARRAY_LEN(dbs->words); i++) {
        __atomic_store_n(&kv->counting_dbs.words[i], dbs->words[i], __ATOMIC_RELAXED);
        any |= dbs->words[i];
    }
    __atomic_store_n(&kv->counting, any != 0, __ATOMIC_RELAXED);
}

void kv_set_apply_time(struct kv *kv, int64_t now_ms)
{
    kv->apply_clock = entry_clock(now_ms);
}

bool kv_ctx_ready(struct kv_ctx *c)
{
    c->uses = __atomic_load_n(&c->kv->counting, __ATOMIC_RELAXED) ? KV_USES_COUNTED : KV_USES_TIMED;
    return c->kv->walking;
}

bool kv_counts_uses(const struct kv *kv, uint32_t db)
{
    return db < KV_DATABASES &&
           (__atomic_load_n(&kv->counting_dbs.words[db / 64], __ATOMIC_RELAXED) >> db % 64 & 1);
}

/* Looks up a key without counting an access. */
static bool find_no_touch(struct kv_ctx *c, struct slice key, struct kv_ref *ret)
{
    uint8_t uses = c->uses;
    bool found;

    c->uses = KV_USES_UNTOLD;
    found = kv_ref_read(c, key, ret);
    c->uses = uses;
    return found;
}

int kv_key_frequency(struct kv_ctx *c, struct slice key, uint32_t *ret)
{
    struct kv_ref r;

    if (!find_no_touch(c, key, &r))
        return ERR_NOT_FOUND;
    *ret = count_now(c, r.e);
    return 0;
}

void kv_key_set_frequency(struct kv_ctx *c, struct slice key, uint32_t count)
{
    struct kv_ref r;

    if (kv_counts_uses(c->kv, c->db) && find_no_touch(c, key, &r))
        entry_use(r.e, count_word(c->now_ms, MIN_OF(count, (uint32_t)COUNT_MAX)));
}

int kv_key_idle(struct kv_ctx *c, struct slice key, int64_t *ret_s)
{
    struct kv_ref r;
    uint32_t used;

    if (!find_no_touch(c, key, &r))
        return ERR_NOT_FOUND;
    used = entry_used(r.e);
    *ret_s = used == 0 || kv_counts_uses(c->kv, c->db)
                 ? -1
                 : (int64_t)((entry_clock(c->now_ms) - used) >> 8) * 1024 / 1000;
    return 0;
}

void kv_key_set_idle(struct kv_ctx *c, struct slice key, int64_t idle_s)
{
    const int64_t max_s = (INT64_C(1) << 24) * 1024 / 1000 - 2; /* the clock wraps */
    struct kv_ref r;

    idle_s = MIN_OF(MIN_OF(idle_s, max_s), c->now_ms / 1000);
    /* Round up to whole clock ticks, so that the reported idle time is never lower. */
    if (!kv_counts_uses(c->kv, c->db) && find_no_touch(c, key, &r))
        entry_use(r.e, entry_clock(c->now_ms - MIN_OF((idle_s * 1000 + 1023) / 1024 * 1024, c->now_ms)));
}

/* ---- choosing victims ---- */

/* Keys with the highest score are evicted first. For LRU and TTL the score is an absolute time, so a
 * threshold stays valid as time passes. */
static uint64_t score(const struct kv_ctx *c, enum kv_policy policy, const struct kv_entry *e)
{
    switch (policy) {
    case KV_ALLKEYS_LRU:
    case KV_VOLATILE_LRU: {
        uint32_t used = entry_used(e), idle = (entry_clock(c->now_ms) - used) >> 8;

        return used == 0 ? UINT64_MAX - 1 : (UINT64_C(1) << 62) - (uint64_t)((c->now_ms >> 10) - idle);
    }
    case KV_ALLKEYS_LFU:
    case KV_VOLATILE_LFU:
        return COUNT_MAX - count_now(c, e);
    case KV_VOLATILE_TTL:
        return UINT64_MAX - (uint64_t)entry_expire_at(e);
    case KV_ALLKEYS_RANDOM:
    case KV_VOLATILE_RANDOM:
    case KV_NOEVICTION:
        break;
    }
    return 0;
}

/* The evictable keys of a database. */
static const struct table *candidates(const struct kv *kv, const struct kv_eviction *how, uint32_t db)
{
    const struct kv_db *d =
        how->policy == KV_NOEVICTION || kv_db_set_has(&how->spared, db) ? &kv_db_unused : kv_db_at(kv, db);

    return kv_policy_spares(how->policy) ? &d->expires : &d->keys;
}

/* Visits a random bucket of evictable keys, or all of a small table, and sets c->db to its database. Returns
 * false if no key is evictable. */
static bool visit_some(struct kv_ctx *c, const struct kv_eviction *how, table_visit_fn *visit, void *arg)
{
    uint64_t all = 0, at;

    for (uint32_t db = 0; db < KV_DATABASES; db = kv_db_next(c->kv, db))
        all += candidates(c->kv, how, db)->count;
    if (all == 0)
        return false;
    at = rand_below(c->rand, all);
    for (c->db = 0; c->db < KV_DATABASES; c->db = kv_db_next(c->kv, c->db)) {
        const struct table *t = candidates(c->kv, how, c->db);

        if (at >= t->count) {
            at -= t->count;
            continue;
        }
        if (t->buckets <= FEW_BUCKETS)
            table_each(t, visit, arg);
        else
            table_visit_family(t, t->level, (uint32_t)rand_below(c->rand, UINT64_C(1) << t->level), visit,
                               arg);
        return true;
    }
    return false;
}

struct sample {
    struct kv_ctx *c;
    enum kv_policy policy;
    uint32_t max;
    uint64_t seen;
    uint64_t *ret;
};

/* Reservoir sampling: every visited key is equally likely to be kept. */
static void sample_score(void *entry, void *arg)
{
    struct sample *s = arg;
    uint64_t at = s->seen < s->max ? s->seen : rand_below(s->c->rand, s->seen + 1);

    if (at < s->max)
        s->ret[at] = score(s->c, s->policy, entry);
    s->seen++;
}

uint32_t kv_evict_sample(struct kv_ctx *c, const struct kv_eviction *how, uint64_t *ret, uint32_t max)
{
    struct sample s = {.c = c, .policy = how->policy, .max = max, .ret = ret};
    uint32_t db = c->db;

    for (uint32_t tries = 8 * max; tries > 0 && s.seen < max && visit_some(c, how, sample_score, &s); tries--)
        ;
    c->db = db;
    return (uint32_t)MIN_OF(s.seen, (uint64_t)max);
}

struct find {
    const struct kv_ctx *c;
    enum kv_policy policy;
    uint64_t bar;
    size_t names; /* bytes of evicted key names */
    uint32_t n;
    struct {
        struct kv_entry *e;
        uint64_t score;
    } found[FOUND_MAX];
};

/* Entries are read only afterwards, so that their cache misses overlap. */
static void add_candidate(void *entry, void *arg)
{
    struct find *f = arg;

    __builtin_prefetch(entry);
    if (f->n < FOUND_MAX)
        f->found[f->n++].e = entry;
}

/* Keeps the candidates that reach the threshold. */
static void score_candidates(struct find *f)
{
    uint32_t kept = 0;

    for (uint32_t i = 0; i < f->n; i++) {
        f->found[kept].e = f->found[i].e;
        f->found[kept].score = score(f->c, f->policy, f->found[i].e);
        kept += f->found[kept].score >= f->bar;
    }
    f->n = kept;
}

/* Takes a candidate with the highest score, breaking ties randomly. */
static struct kv_entry *take_best(struct find *f, struct rand *rand)
{
    uint32_t from = (uint32_t)rand_below(rand, f->n), best = from;
    struct kv_entry *e;

    for (uint32_t i = 1; i < f->n; i++) {
        uint32_t at = from + i < f->n ? from + i : from + i - f->n;

        if (f->found[at].score > f->found[best].score)
            best = at;
    }
    e = f->found[best].e;
    f->found[best] = f->found[--f->n];
    return e;
}

static void evict(struct kv_ctx *c, struct slice key, const struct kv_entry *e)
{
    struct kv *kv = c->kv;
    struct kv_ref r;

    kv_value_room(c, EFFECT_KV_DEL_MANY, SLICE_NONE, kv_lslice_size(key));
    buf_put_lslice(&kv->value, key);
    kv_ref_find(kv, c->db, key, &r);
    CHECK(r.e == e);
    if (GM_UNLIKELY(kv->tap != NULL))
        kv_tap_lapsing(kv, c->db, key, KV_LAPSE_EVICTED);
    kv_touched(kv, c->db, key, true);
    if (kv->o.lapsed != NULL)
        kv->o.lapsed(kv->o.lapsed_arg, c->db, key, KV_LAPSE_EVICTED);
    kv_ref_remove(&r);
    r.db->evicted++;
    kv->evicted_total++;
}

/* Evicts the candidates in one effect. */
static uint64_t evict_found(struct kv_ctx *c, struct find *f, uint64_t bytes)
{
    struct kv *kv = c->kv;
    const uint64_t *now = &kv_db_at(kv, c->db)->bytes;
    uint64_t before = *now, freed;

    kv_value_begin(kv);
    while (f->n != 0 && kv_bytes_with_derived(kv, c->db, before - *now) < bytes && f->names < NAMES_MAX) {
        const struct kv_entry *e = take_best(f, c->rand);
        struct slice key = entry_key(e);

        if (key.len > NAMES_MAX && (kv->value.len != 0 || !batch_is_empty(c->fx->batch)))
            continue;
        if (GM_UNLIKELY(kv->tap != NULL) && kv_tap_blocks(kv, c->db, key))
            continue;
        f->names += key.len;
        evict(c, key, e);
    }
    if (kv->value.len != 0)
        effect_add(c->fx, EFFECT_KV_DEL_MANY, c->db, SLICE_NONE, buf_slice(&kv->value));
    kv_value_done(kv);
    /* The derived data follows a moment later. Counting it until then would evict more keys. */
    freed = kv_bytes_with_derived(kv, c->db, before - *now);
    kv->derived_bytes -= freed - (before - *now);
    return freed;
}

uint64_t kv_evict(struct kv_ctx *c, const struct kv_eviction *how, uint64_t bar, uint32_t looks,
                  uint64_t bytes)
{
    struct find f;
    uint32_t db = c->db;
    uint64_t freed = 0;

    f.c = c;
    f.policy = how->policy;
    f.bar = bar;
    f.names = 0;
    for (; looks > 0 && freed < bytes && f.names < NAMES_MAX; looks--) {
        f.n = 0;
        if (!visit_some(c, how, add_candidate, &f))
            break;
        score_candidates(&f);
        freed += evict_found(c, &f, bytes - freed);
    }
    c->db = db;
    return freed;
}
