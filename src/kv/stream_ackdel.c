/* Deletes stream entries together with their pending references, or only when no group needs them: XDELEX,
 * XACKDEL, and XTRIM and XADD with DELREF or ACKED.
 *
 * It logs the effects of XACK (per group) and XDEL. Trimmed entries never count toward max_deleted,
 * regardless of their position. */
#include "base/err.h"
#include "kv/stream_private.h"

struct release {
    struct kv_ctx *c;
    struct slice key;
    struct kv_stream *s;
    const struct kv_stream_id *ids;
    size_t n;
    int8_t *ret; /* per id: KV_RELEASE_MISSING to skip it, else KV_RELEASE_DELETED until found to be needed */
    struct kv_stream_id last_removed;
};

/* Acks the ids in a group. With `marks`, ids that were not pending are excluded from the later steps. */
static void acknowledge(struct release *r, struct kv_group *g, bool marks)
{
    struct id_list acked = {.c = r->c, .key = r->key, .kind = EFFECT_KV_STREAM_ACK, .group = g->name};

    for (size_t i = 0; i < r->n; i++) {
        bool was = r->ret[i] != KV_RELEASE_MISSING && pending_drop(g, r->ids[i]);

        if (was)
            id_list_add(&acked, r->ids[i], NULL);
        else if (marks)
            r->ret[i] = KV_RELEASE_MISSING;
    }
    id_list_end(&acked);
}

/* Whether any group has the entry pending or has not read it yet. */
static bool is_needed(const struct kv_stream *s, struct kv_stream_id id)
{
    for (uint32_t i = 0; i < s->groups.n; i++) {
        const struct kv_group *g = s->groups.v[i];

        if (kv_stream_id_cmp(id, g->last_id) > 0 || ids_get(&g->pending, id) != NULL)
            return true;
    }
    return false;
}

/* `acked` means that the ids were pending in the command's group, even if their entries no longer exist. */
static uint64_t remove_entries(struct release *r, enum kv_refs refs, bool acked)
{
    struct id_list gone = {.c = r->c, .key = r->key, .kind = EFFECT_KV_STREAM_DEL};
    uint64_t n = 0;

    for (size_t i = 0; i < r->n; i++) {
        if (r->ret[i] == KV_RELEASE_MISSING)
            continue;
        if (refs == KV_REFS_ACKED && is_needed(r->s, r->ids[i])) {
            r->ret[i] = KV_RELEASE_KEPT;
        } else if (stream_drop(r->s, r->ids[i])) {
            if (kv_stream_id_cmp(r->ids[i], r->last_removed) > 0)
                r->last_removed = r->ids[i];
            id_list_add(&gone, r->ids[i], NULL);
            n++;
        } else if (!acked) {
            r->ret[i] = KV_RELEASE_MISSING;
        }
    }
    id_list_end(&gone);
    return n;
}

int kv_stream_release(struct kv_ctx *c, struct slice key, struct slice group, enum kv_refs refs,
                      const struct kv_stream_id *ids, size_t n, int8_t *ret, uint64_t *ret_removed)
{
    struct release r = {.c = c, .key = key, .ids = ids, .n = n, .ret = ret};
    struct kv_group *own = NULL;
    struct kv_ref ref;
    uint64_t before;
    int err = stream_write(c, key, &ref, &r.s);

    *ret_removed = 0;
    if (err != 0)
        return err;
    if (group.data != NULL && (own = stream_group_find(r.s, group)) == NULL)
        return ERR_NOT_FOUND;
    before = r.s->bytes;
    memset(ret, KV_RELEASE_DELETED, n);
    if (own != NULL)
        acknowledge(&r, own, true);
    for (uint32_t i = 0; refs == KV_REFS_DROP && i < r.s->groups.n; i++)
        if (r.s->groups.v[i] != own)
            acknowledge(&r, r.s->groups.v[i], false);
    *ret_removed = remove_entries(&r, refs, own != NULL);
    if (kv_stream_id_cmp(r.last_removed, r.s->max_deleted) > 0)
        r.s->max_deleted = r.last_removed;
    stream_count_bytes(c->kv, r.s, before);
    if (*ret_removed != 0)
        kv_ref_touch(&ref);
    return 0;
}

/* ---- trimming ---- */

enum { BATCH = 256 };

struct id_batch {
    const struct kv_stream *s;
    bool acked;   /* only entries that no group needs */
    uint64_t max; /* at least 1 */
    struct kv_stream_id ids[BATCH], seen;
    size_t n;
};

static bool collect(struct kv_stream_entry *e, void *arg)
{
    struct id_batch *t = arg;

    t->seen = e->id;
    if (!t->acked || !is_needed(t->s, e->id))
        t->ids[t->n++] = e->id;
    return t->n < MIN_OF(t->max, (uint64_t)BATCH);
}

/* Collects the next batch of ids into `r` and advances *from. Returns false for the last batch. */
static bool next_batch(struct id_batch *t, struct release *r, struct kv_stream_id *from,
                       struct kv_stream_id last)
{
    t->n = 0;
    stream_walk(t->s, *from, last, false, collect, t);
    r->ids = t->ids;
    r->n = t->n;
    memset(r->ret, KV_RELEASE_DELETED, t->n);
    t->max -= t->n;
    *from = t->seen;
    return t->n == BATCH && t->max != 0 && kv_stream_id_next(from) && kv_stream_id_cmp(*from, last) <= 0;
}

/* Computes the last id to scan and the maximum number to remove. Returns false if there is nothing to
 * trim. */
static bool trim_bounds(const struct kv_stream *s, const struct kv_stream_trim *how,
                        struct kv_stream_id *ret_last, uint64_t *ret_max)
{
    *ret_last = KV_STREAM_ID_MAX;
    *ret_max = UINT64_MAX;
    if (how->by == KV_TRIM_ID) {
        *ret_last = how->id;
        return kv_stream_id_prev(ret_last);
    }
    *ret_max = s->length > how->length ? s->length - how->length : 0;
    return how->by == KV_TRIM_LENGTH && *ret_max != 0;
}

uint64_t stream_trim_acked(struct kv_ctx *c, struct slice key, struct kv_stream *s,
                           const struct kv_stream_trim *how)
{
    struct id_batch t = {.s = s, .acked = true};
    struct kv_stream_id from = KV_STREAM_ID_MIN, last, end;
    int8_t marks[BATCH];
    struct release r = {.c = c, .key = key, .s = s, .ret = marks};
    uint64_t removed = 0, n;
    bool more = trim_bounds(s, how, &last, &t.max), again;

    while (more && (n = stream_block_from(s, from, &end)) != 0 &&
           (!how->approx || how->limit == 0 || removed + n <= how->limit)) {
        end = kv_stream_id_cmp(end, last) < 0 ? end : last;
        do {
            again = next_batch(&t, &r, &from, end);
            removed += remove_entries(&r, KV_REFS_KEEP, false);
        } while (again);
        from = end;
        more = t.max != 0 && kv_stream_id_cmp(end, last) < 0 && kv_stream_id_next(&from);
    }
    /* Replay would count them as deleted, so log the correct max_deleted. */
    if (kv_stream_id_cmp(r.last_removed, s->max_deleted) > 0)
        stream_state_effect(c, key, s);
    return removed;
}

void stream_drop_refs(struct kv_ctx *c, struct slice key, struct kv_stream *s, struct kv_stream_id last)
{
    struct id_batch t = {.s = s, .max = UINT64_MAX};
    struct kv_stream_id from = KV_STREAM_ID_MIN;
    int8_t marks[BATCH];
    struct release r = {.c = c, .key = key, .s = s, .ret = marks};
    bool more = s->groups.n != 0;

    while (more) {
        more = next_batch(&t, &r, &from, last);
        for (uint32_t i = 0; i < s->groups.n; i++)
            acknowledge(&r, s->groups.v[i], false);
    }
}
