#include "kv/swap.h"

#include "kv/snapshot_moved_keys.h"

uint32_t kv_db_original(const struct kv *kv, uint32_t db)
{
    return permutation_original(&kv->swaps, db);
}

uint32_t kv_db_current(const struct kv *kv, uint32_t original)
{
    return permutation_current(&kv->swaps, original);
}

void permutation_swap(struct db_permutation *p, uint32_t a, uint32_t b)
{
    uint32_t from_a, from_b;

    CHECK(a < KV_DATABASES && b < KV_DATABASES);
    from_a = permutation_original(p, a);
    from_b = permutation_original(p, b);
    p->original[a] = p->current[from_b] = (uint8_t)(a ^ from_b);
    p->original[b] = p->current[from_a] = (uint8_t)(b ^ from_a);
}

static void set_contents(struct kv_db *d, struct kv_db contents)
{
    contents.next = d->next;
    contents.number = d->number;
    contents.evicted = d->evicted;
    *d = contents;
}

static void swap(struct kv *kv, uint32_t a, uint32_t b, int64_t now_ms)
{
    struct kv_db *first = kv->dbs[a] != NULL ? kv->dbs[a] : kv_db_create(kv, a);
    struct kv_db *second = kv->dbs[b] != NULL ? kv->dbs[b] : kv_db_create(kv, b);
    struct kv_db saved = *first;

    kv_watch_swapping(kv, a, b, now_ms);
    set_contents(first, *second);
    set_contents(second, saved);
    permutation_swap(&kv->swaps, a, b);
    if (kv->origins != NULL)
        permutation_swap(&kv->origins->swaps, a, b);
    kv_blocked_gone_all(kv, a);
    kv_blocked_gone_all(kv, b);
    kv_observe_database(kv, a);
    kv_observe_database(kv, b);
}

void kv_db_swap(struct kv_ctx *c, uint32_t other)
{
    uint8_t value[VARINT_MAX];

    CHECK(c->db < KV_DATABASES && other < KV_DATABASES);
    if (c->db == other || kv_db_size(c->kv, c->db) + kv_db_size(c->kv, other) == 0)
        return;
    effect_add(c->fx, EFFECT_KV_SWAP, c->db, SLICE_NONE,
               slice_of(value, uvarint_put(value, effect_convert_db(other))));
    swap(c->kv, c->db, other, c->now_ms);
}

int kv_apply_swap(struct kv *kv, const struct effect *e)
{
    struct reader rd = reader_of(e->value);
    uint64_t other = effect_convert_db(reader_uvarint(&rd));

    if (rd.bad || e->db >= KV_DATABASES || other >= KV_DATABASES || other == e->db)
        return ERR_CORRUPT;
    swap(kv, e->db, (uint32_t)other, 0);
    if (__atomic_load_n(kv->o.heeded, __ATOMIC_RELAXED) != 0)
        kv->o.changed(kv->o.changed_arg, e->db, SLICE_NONE, false);
    return 0;
}
