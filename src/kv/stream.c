/* Adds, deletes, trims and reads stream entries. An add logs one effect with the chosen id, and a trim one
 * with the last removed id. */
#include "base/err.h"
#include "kv/stream_private.h"

/* ERR_OVERFLOW, ERR_RANGE. */
static int choose_id(const struct kv_stream_add *how, struct kv_stream_id last, int64_t now_ms,
                     struct kv_stream_id *ret)
{
    uint64_t now = (uint64_t)now_ms;

    if (kv_stream_id_cmp(last, KV_STREAM_ID_MAX) == 0)
        return ERR_OVERFLOW;
    *ret = last;
    if (how->how == KV_ID_BY_TIME && now > last.ms)
        *ret = (struct kv_stream_id){now, 0};
    else if (how->how == KV_ID_BY_TIME)
        kv_stream_id_next(ret);
    else if (how->how == KV_ID_OF_MS && how->id.ms == last.ms && last.seq != UINT64_MAX)
        ret->seq++;
    else if (how->how == KV_ID_OF_MS)
        *ret = (struct kv_stream_id){how->id.ms, 0};
    else
        *ret = how->id;
    return kv_stream_id_cmp(*ret, last) > 0 ? 0 : ERR_RANGE;
}

static bool entry_fits(const struct kv *kv, const struct slice *pairs, size_t n)
{
    size_t size = 4 * VARINT_MAX;

    for (size_t i = 0; i < 2 * n; i++) {
        size += kv_lslice_size(pairs[i]);
        if (size > kv_effect_max(kv))
            return false;
    }
    return true;
}

static uint64_t trim(struct kv_ctx *c, struct slice key, struct kv_stream *s,
                     const struct kv_stream_trim *how)
{
    struct kv_stream_id last;
    uint64_t n;

    if (how->refs == KV_REFS_ACKED)
        return stream_trim_acked(c, key, s, how);
    if (!stream_cut_at(s, how, &last))
        return 0;
    if (how->refs == KV_REFS_DROP)
        stream_drop_refs(c, key, s, last);
    n = stream_cut(s, last);
    c->kv->superseded += n;
    stream_put_id(kv_value_begin(c->kv), last);
    effect_add(c->fx, EFFECT_KV_STREAM_TRIM, c->db, key, buf_slice(&c->kv->value));
    return n;
}

int kv_stream_add(struct kv_ctx *c, struct slice key, const struct kv_stream_add *how,
                  const struct slice *pairs, size_t n, struct kv_stream_id *ret, uint64_t *ret_trimmed)
{
    struct kv_stream *s = NULL;
    struct kv_ref r;
    uint64_t before;
    struct buf *b;
    size_t at;
    int err;

    *ret_trimmed = 0;
    err = stream_write(c, key, &r, &s);
    if (err != 0 && (err != ERR_NOT_FOUND || how->only_if_exists))
        return err;
    err = choose_id(how, s != NULL ? s->last_id : KV_STREAM_ID_MIN, c->now_ms, ret);
    if (err == 0 && (!kv_key_fits(c->kv, key) || !entry_fits(c->kv, pairs, n)))
        err = ERR_TOO_LARGE;
    if (err != 0)
        return err;
    s = stream_entry(&r);
    before = s->bytes;
    b = kv_value_begin(c->kv);
    buf_put_uvarint(b, ++s->entries_added);
    stream_put_id(b, *ret);
    buf_put_uvarint(b, n);
    at = b->len;
    for (size_t i = 0; i < 2 * n; i++)
        buf_put_lslice(b, pairs[i]);
    stream_put(c->kv, s, *ret, n, slice_of(b->data + at, b->len - at));
    s->last_id = *ret;
    effect_add(c->fx, EFFECT_KV_STREAM_ADD, c->db, key, buf_slice(b));
    if (how->trim.by != KV_TRIM_NONE)
        *ret_trimmed = trim(c, key, s, &how->trim);
    kv_value_done(c->kv);
    stream_count_bytes(c->kv, s, before);
    kv_ref_touch(&r);
    kv_blocked_ready(c->kv, c->db, key);
    return 0;
}

int kv_stream_del(struct kv_ctx *c, struct slice key, const struct kv_stream_id *ids, size_t n,
                  uint64_t *ret_removed)
{
    struct id_list gone = {.c = c, .key = key, .kind = EFFECT_KV_STREAM_DEL};
    struct kv_stream *s;
    struct kv_ref r;
    uint64_t before;
    int err = stream_write(c, key, &r, &s);

    *ret_removed = 0;
    if (err != 0)
        return err;
    before = s->bytes;
    for (size_t i = 0; i < n; i++) {
        if (!stream_drop(s, ids[i]))
            continue;
        if (kv_stream_id_cmp(ids[i], s->max_deleted) > 0)
            s->max_deleted = ids[i];
        id_list_add(&gone, ids[i], NULL);
        ++*ret_removed;
    }
    id_list_end(&gone);
    stream_count_bytes(c->kv, s, before);
    if (*ret_removed != 0)
        kv_ref_touch(&r);
    return 0;
}

int kv_stream_trim(struct kv_ctx *c, struct slice key, const struct kv_stream_trim *how,
                   uint64_t *ret_removed)
{
    struct kv_stream *s;
    struct kv_ref r;
    uint64_t before;
    int err = stream_write(c, key, &r, &s);

    *ret_removed = 0;
    if (err != 0)
        return err;
    before = s->bytes;
    *ret_removed = trim(c, key, s, how);
    stream_count_bytes(c->kv, s, before);
    if (*ret_removed != 0)
        kv_ref_touch(&r);
    return 0;
}

struct range {
    kv_stream_fn *fn;
    void *arg;
    uint64_t count, n;
};

static bool emit(struct kv_stream_entry *e, void *arg)
{
    struct range *t = arg;

    e->stop = false;
    t->fn(e, t->arg);
    return ++t->n != t->count && !e->stop;
}

int kv_stream_range(struct kv_ctx *c, struct slice key, struct kv_stream_id from, struct kv_stream_id to,
                    uint64_t count, bool back, kv_stream_fn *fn, void *arg, uint64_t *ret_count)
{
    struct range t = {fn, arg, count, 0};
    struct kv_stream *s;
    int err = stream_read(c, key, &s);

    if (err == 0 && count != 0 && kv_stream_id_cmp(from, to) <= 0)
        stream_walk(s, from, to, back, emit, &t);
    *ret_count = t.n;
    return err;
}

int kv_stream_info(struct kv_ctx *c, struct slice key, struct kv_stream_info *ret)
{
    struct kv_stream *s;
    int err = stream_read(c, key, &s);

    if (err == 0)
        *ret = (struct kv_stream_info){s->length,      s->blocks.count,  s->groups.n,     s->last_id,
                                       s->max_deleted, s->entries_added, stream_first(s), stream_last(s)};
    return err;
}

int kv_stream_set(struct kv_ctx *c, struct slice key, const struct kv_stream_info *info)
{
    struct kv_stream *s;
    struct kv_ref r;
    uint64_t before;
    int err = stream_write(c, key, &r, &s);

    if (err != 0)
        return err;
    before = s->bytes;
    if (kv_stream_id_cmp(info->last_id, s->last_id) < 0)
        stream_ages_forget(s);
    stream_count_bytes(c->kv, s, before);
    s->last_id = info->last_id;
    s->entries_added = info->entries_added;
    s->max_deleted = info->max_deleted;
    stream_state_effect(c, key, s);
    return 0;
}
