/* Tracks keys and list elements that move during a snapshot. See snapshot_moved_keys.h. */
#include "kv/snapshot_moved_keys.h"

#include "base/mem.h"
#include "kv/snapshot.h"

enum {
    RUNS_MAX = 65536,  /* each adds a range, which can be several times the size of its elements */
    RUN_BYTES_MIN = 2, /* in a KV_LIST_REMOVE */
};

/* ---- names ---- */

static const struct table *keys_of(const struct origins *o, uint32_t db)
{
    return &kv_db_at(o->kv, permutation_current(&o->swaps, db))->keys;
}

static bool is_scanned(const struct origins *o, uint32_t db, uint64_t hash)
{
    return db < o->db || (db == o->db && (hash & ((UINT64_C(1) << o->level) - 1)) < o->family);
}

static struct origin *origin_at(const struct kv_name *name)
{
    return list_empty(&name->who) ? NULL : LIST_ENTRY(name->who.next, struct origin, link);
}

static void attach(struct origins *o, struct origin *k, uint32_t db, struct slice key)
{
    k->current = kv_name_get(&o->names, db, key);
    CHECK(origin_at(k->current) == NULL);
    list_push_back(&k->current->who, &k->link);
}

/* A name that the scan has not reached stays in the table, because any later value under it is in the log. */
static void detach(struct origins *o, struct origin *k)
{
    struct kv_name *name = k->current;

    if (name == NULL)
        return;
    list_remove(&k->link);
    k->current = NULL;
    if (is_scanned(o, name->db, hash_bytes(name->key, name->key_len)))
        kv_name_drop(&o->names, name);
}

static struct origin *enqueue(struct origins *o, struct list *queue, uint32_t db, struct slice key)
{
    struct origin *k = mem_alloc(sizeof(*k) + key.len);

    *k = (struct origin){.db = db, .key = slice_of(k + 1, key.len)};
    if (key.len != 0)
        memcpy(k + 1, key.data, key.len);
    list_push_back(queue, &k->node);
    attach(o, k, db, key);
    return k;
}

/* Takes a key out of the scan. NULL: the snapshot needs nothing more of it. */
static struct origin *track(const struct kv_ref *r)
{
    struct origins *o = r->kv->origins;
    table_slot *slot;
    uint32_t db;

    if (o == NULL)
        return NULL;
    db = permutation_original(&o->swaps, r->db_index);
    slot = kv_name_find(&o->names, db, r->key);
    if (slot != NULL)
        return origin_at(table_slot_entry(*slot));
    return is_scanned(o, db, r->hash) ? NULL : enqueue(o, &o->moved, db, r->key);
}

void origins_note_rename(const struct kv_ref *from, const struct kv_ref *to)
{
    struct origins *o = from->kv->origins;
    struct origin *moved = track(from), *overwritten = track(to);

    if (overwritten != NULL)
        detach(o, overwritten);
    if (moved != NULL) {
        detach(o, moved);
        attach(o, moved, permutation_original(&o->swaps, to->db_index), to->key);
    }
}

/* The new table has different bucket families, and its future keys are in the log or tracked by name. */
void origins_note_flush(struct kv *kv, uint32_t db)
{
    if (kv->origins != NULL && kv->origins->db == permutation_original(&kv->origins->swaps, db))
        kv->origins->family = UINT64_MAX;
}

bool origin_find(struct kv *kv, const struct origin *k, struct kv_ref *ret)
{
    if (k->current == NULL)
        return false;
    kv_ref_find(kv, permutation_current(&kv->origins->swaps, k->current->db),
                slice_of(k->current->key, k->current->key_len), ret);
    return ret->e != NULL;
}

/* ---- the scan ---- */

static void begin_database(struct origins *o, uint32_t db)
{
    while (db < KV_DB_COUNT && keys_of(o, db)->buckets == 0)
        db++;
    o->db = db;
    o->level = db < KV_DB_COUNT ? keys_of(o, db)->level : 0;
    o->family = 0;
}

void origins_init(struct origins *o, struct kv *kv, uint32_t first_db, bool may_restart)
{
    o->kv = kv;
    o->swaps = (struct db_permutation){0};
    o->runs_left = may_restart ? RUNS_MAX : SIZE_MAX;
    table_init(&o->names, kv_name_hash_of);
    list_init(&o->scanned);
    list_init(&o->moved);
    begin_database(o, first_db);
    kv->origins = o;
}

static void free_name(void *name, void *arg)
{
    (void)arg;
    mem_free(name);
}

void origins_fini(struct origins *o)
{
    o->kv->origins = NULL;
    o->db = KV_DB_COUNT;
    for (struct origin *k; (k = origins_next(o)) != NULL;)
        origins_done(o, k);
    table_fini(&o->names, free_name, NULL);
}

struct scan {
    const struct origins *origins;
    table_visit_fn *visit;
    void *arg;
};

static void visit_untracked(void *entry, void *arg)
{
    const struct scan *s = arg;
    const struct origins *o = s->origins;

    if (o->names.count == 0 || kv_name_find(&o->names, o->db, entry_key(entry)) == NULL)
        s->visit(entry, s->arg);
}

bool origins_scan(struct origins *o, table_visit_fn *visit, void *arg)
{
    const struct table *t;

    if (o->family >= UINT64_C(1) << o->level)
        begin_database(o, o->db + 1);
    if (o->db == KV_DB_COUNT)
        return false;
    t = keys_of(o, o->db);
    table_prefetch_family(t, (uint32_t)o->family);
    table_visit_family(t, o->level, (uint32_t)o->family++, visit_untracked, &(struct scan){o, visit, arg});
    return true;
}

void origins_defer(struct origins *o, struct slice key)
{
    enqueue(o, &o->scanned, o->db, key);
}

struct origin *origins_next(struct origins *o)
{
    struct list *node = list_pop_front(&o->scanned);

    if (node == NULL && o->db == KV_DB_COUNT)
        node = list_pop_front(&o->moved);
    return node == NULL ? NULL : LIST_ENTRY(node, struct origin, node);
}

void origins_done(struct origins *o, struct origin *k)
{
    detach(o, k);
    buf_fini(&k->ranges);
    mem_free(k);
}

/* ---- list indexes ---- */

static size_t range_count(const struct buf *ranges)
{
    return ranges->len / sizeof(struct origin_range);
}

static struct origin_range range_at(const struct buf *ranges, size_t i)
{
    struct origin_range r;

    memcpy(&r, ranges->data + i * sizeof(r), sizeof(r));
    return r;
}

static struct origin_range whole_list(const struct kv_list *l)
{
    return (struct origin_range){list_head(l), list_head(l), list_tail(l) - list_head(l)};
}

/* The part of `r` at the current indexes [from, to). Its count is 0 if there is none. */
static struct origin_range clip(struct origin_range r, int64_t from, int64_t to)
{
    from = MAX_OF(from, r.index);
    to = MIN_OF(to, r.index + r.count);
    if (from >= to)
        return (struct origin_range){0};
    return (struct origin_range){from, r.origin + (from - r.index), to - from};
}

static void put_range(struct origin *k, struct origin_range r, int64_t shift)
{
    r.index += shift;
    if (r.count != 0)
        buf_put(&k->ranges, &r, sizeof(r));
}

/* Hands the ranges over to the caller, who puts them back shifted. */
static struct buf take_ranges(struct origin *k, const struct kv_ref *list)
{
    struct buf ranges;

    if (!k->shifted)
        put_range(k, whole_list(entry_object(list->e)), 0);
    k->shifted = true;
    ranges = k->ranges;
    k->ranges = (struct buf){0};
    return ranges;
}

void origins_note_insert(const struct kv_ref *list, enum kv_end side, int64_t index)
{
    struct origin *k = track(list);
    int64_t shift = side == KV_HEAD ? -1 : 0;
    struct buf old;

    if (k == NULL)
        return;
    old = take_ranges(k, list);
    for (size_t i = 0; i < range_count(&old); i++) {
        put_range(k, clip(range_at(&old, i), INT64_MIN, index), shift);
        put_range(k, clip(range_at(&old, i), index, INT64_MAX), shift + 1);
    }
    buf_fini(&old);
}

/* False: the snapshot restarts. The first run is free, so that removing single elements never causes that. */
static bool reserve_runs(struct origins *o, const struct list_runs *runs)
{
    size_t count = reader_left(&runs->rest) / RUN_BYTES_MIN;

    if (count > o->runs_left) {
        kv_snapshot_restart(o->kv);
        return false;
    }
    o->runs_left -= count;
    return true;
}

void origins_note_remove(const struct kv_ref *list, enum kv_end side, struct list_runs runs)
{
    struct origin *k = track(list);
    int64_t shift = side == KV_HEAD ? runs.total : 0, kept_from = INT64_MIN;
    struct buf old;

    if (k == NULL || !reserve_runs(list->kv->origins, &runs))
        return;
    old = take_ranges(k, list);
    for (size_t i = 0; i < range_count(&old);) {
        struct origin_range r = range_at(&old, i);

        put_range(k, clip(r, kept_from, runs.from), shift);
        if (r.index + r.count <= runs.to) {
            i++;
        } else {
            kept_from = runs.to;
            shift -= list_runs_next(&runs);
        }
    }
    buf_fini(&old);
}

bool origin_next_range(const struct origin *k, const struct kv_list *l, int64_t from,
                       struct origin_range *ret)
{
    struct origin_range r = whole_list(l);
    size_t low = 0, high = range_count(&k->ranges);

    while (low < high) {
        size_t middle = low + (high - low) / 2;

        r = range_at(&k->ranges, middle);
        if (r.origin + r.count <= from)
            low = middle + 1;
        else
            high = middle;
    }
    if (k->shifted) {
        if (low == range_count(&k->ranges))
            return false;
        r = range_at(&k->ranges, low);
    }
    *ret = from <= r.origin ? r : clip(r, r.index + (from - r.origin), INT64_MAX);
    return ret->count != 0;
}
