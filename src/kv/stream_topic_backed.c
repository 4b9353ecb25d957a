#include "kv/stream_topic_backed.h"

#include "kv/stream_private.h"

/* ---- windows: items are encoded as in stream_blocks.c, but numbers stay text ---- */

struct slot {
    struct kv_stream_id id;
    uint64_t pairs;
    const uint8_t *names;
    size_t at; /* in `items` */
};

static struct slot *slot_at(const struct kv_window *w, size_t i)
{
    return (struct slot *)(void *)w->index.data + i;
}

size_t kv_window_count(const struct kv_window *w)
{
    return w->index.len / sizeof(struct slot);
}

void kv_window_put(struct kv_window *w, struct kv_stream_id id, const struct kv_window_items *e)
{
    struct slot *p = (void *)buf_reserve(&w->index, sizeof(*p));

    p->id.ms = id.ms;
    p->pairs = e->pairs;
    p->names = e->names;
    p->at = w->items.len;
    p->id.seq = id.seq;
    buf_advance(&w->index, sizeof(*p));
    buf_put_slice(&w->items, e->items);
}

void kv_window_entry(struct kv_window *w, struct kv_stream_id id)
{
    kv_window_put(w, id, &(struct kv_window_items){0});
}

void kv_window_drop(struct kv_window *w, size_t n)
{
    size_t bytes = n < kv_window_count(w) ? slot_at(w, n)->at : w->items.len;

    buf_consume(&w->index, n * sizeof(struct slot));
    buf_consume(&w->items, bytes);
    for (size_t i = 0; i < kv_window_count(w); i++)
        slot_at(w, i)->at -= bytes;
}

void kv_window_pair(struct kv_window *w, struct slice name, struct slice value)
{
    buf_put_uvarint(&w->items, (uint64_t)name.len << 1);
    buf_put_slice(&w->items, name);
    buf_put_uvarint(&w->items, (uint64_t)value.len << 1);
    buf_put_slice(&w->items, value);
    slot_at(w, kv_window_count(w) - 1)->pairs++;
}

size_t kv_window_find(const struct kv_window *w, struct kv_stream_id from)
{
    size_t low = 0, high = kv_window_count(w);

    while (low < high) {
        size_t mid = low + (high - low) / 2;

        if (kv_stream_id_cmp(slot_at(w, mid)->id, from) < 0)
            low = mid + 1;
        else
            high = mid;
    }
    return low;
}

struct kv_stream_id kv_window_id(const struct kv_window *w, size_t i)
{
    return slot_at(w, i)->id;
}

void kv_window_clear(struct kv_window *w)
{
    buf_clear(&w->index);
    buf_clear(&w->items);
}

void kv_window_fini(struct kv_window *w)
{
    buf_fini(&w->index);
    buf_fini(&w->items);
}

/* ---- replacements for the block functions ---- */

static bool entry_at(const struct kv_lent *l, size_t i, struct kv_stream_entry *ret)
{
    const struct slot *p = slot_at(l->window, i);

    if (p->pairs == 0 || p->id.seq < l->start)
        return false;
    ret->id = p->id;
    ret->pairs = p->pairs;
    ret->names = p->names;
    ret->at = l->window->items.data + p->at;
    return true;
}

bool lent_get(const struct kv_lent *l, struct kv_stream_id id, struct kv_stream_entry *ret)
{
    size_t i = l->window == NULL ? 0 : kv_window_find(l->window, id);

    if (l->window != NULL && i < kv_window_count(l->window) &&
        kv_stream_id_cmp(kv_window_id(l->window, i), id) == 0)
        return entry_at(l, i, ret);
    *ret = (struct kv_stream_entry){.id = id};
    return id.seq >= l->start;
}

void lent_walk(const struct kv_lent *l, struct kv_stream_id from, struct kv_stream_id to, bool back,
               bool (*fn)(struct kv_stream_entry *e, void *arg), void *arg)
{
    struct kv_stream_entry e;
    size_t low, high;

    if (l->window == NULL)
        return;
    low = kv_window_find(l->window, from);
    high = kv_stream_id_next(&to) ? kv_window_find(l->window, to) : kv_window_count(l->window);
    while (low < high)
        if (entry_at(l, back ? --high : low++, &e) && !fn(&e, arg))
            return;
}

struct kv_stream_id lent_last(const struct kv_lent *l)
{
    size_t n = l->window == NULL ? 0 : kv_window_count(l->window);

    return n == 0 ? KV_STREAM_ID_MIN : kv_window_id(l->window, n - 1);
}

int64_t lent_lag(const struct kv_lent *l, struct kv_stream_id read)
{
    if (kv_stream_id_cmp(read, l->last_id) >= 0)
        return 0;
    if (kv_stream_id_cmp(read, l->first) < 0)
        return (int64_t)(l->last_id.seq - l->first.seq + 1);
    if (read.seq < l->first.seq || read.seq >= l->last_id.seq)
        return KV_LAG_UNKNOWN; /* a timestamp, not an entry's id */
    return (int64_t)(l->last_id.seq - read.seq);
}

struct kv_stream *kv_lent_stream(const struct kv *kv, struct slice key)
{
    for (const struct kv_lent *l = kv->lent; l != NULL; l = l->next)
        if (slice_eq(l->key, key))
            return l->stream;
    return NULL;
}

/* ---- stubs ---- */

static struct kv_stream_id mark_of(uint64_t topic_id)
{
    return (struct kv_stream_id){UINT64_MAX, topic_id};
}

/* XSETID keeps the max_deleted of other streams at or below their last id. */
static bool is_stub(const struct kv_stream *s)
{
    return s->max_deleted.ms == UINT64_MAX && kv_stream_id_cmp(s->last_id, KV_STREAM_ID_MIN) == 0;
}

bool kv_lent_allowed(struct kv_ctx *c, struct slice key)
{
    struct kv_stream *s;
    int err = stream_read(c, key, &s);

    return err == ERR_NOT_FOUND || (err == 0 && is_stub(s));
}

static struct kv_stream *make_stub(struct kv_ctx *c, const struct kv_lent *l)
{
    struct kv_stream *s;
    struct kv_ref r;

    CHECK(stream_write(c, l->key, &r, &s) == ERR_NOT_FOUND);
    s = stream_entry(&r);
    s->max_deleted = mark_of(l->topic_id);
    stream_state_effect(c, l->key, s);
    kv_ref_touch(&r);
    return s;
}

void kv_lent_begin(struct kv_ctx *c, struct kv_lent *l, enum kv_lend_for use)
{
    struct kv_stream *s = NULL;

    if (stream_read(c, l->key, &s) == 0 && s->max_deleted.seq != l->topic_id) {
        s = NULL; /* left by an earlier topic with this name */
        if (use != KV_LEND_READ)
            kv_key_del(c, l->key);
    }
    if (s == NULL && use == KV_LEND_NEW_GROUP)
        s = make_stub(c, l);
    l->has_stub = s != NULL;
    l->stream = s = s != NULL ? s : stream_new();
    l->first = l->last_id = s->max_deleted = KV_STREAM_ID_MIN;
    s->lent = l;
    s->length = l->end - l->start;
    s->entries_added = l->end;
    l->next = c->kv->lent;
    c->kv->lent = l;
}

void kv_lent_bounds(struct kv_lent *l, struct kv_stream_id first, struct kv_stream_id last)
{
    l->first = first;
    l->last_id = l->stream->last_id = last;
}

void kv_lent_end(struct kv_ctx *c, struct kv_lent *l)
{
    struct kv_stream *s = l->stream;
    struct kv_lent **at = &c->kv->lent;

    while (*at != l)
        at = &(*at)->next;
    *at = l->next;
    s->lent = NULL;
    s->length = s->entries_added = 0;
    s->last_id = KV_STREAM_ID_MIN;
    s->max_deleted = mark_of(l->topic_id);
    if (!l->has_stub)
        stream_free(s);
}

void kv_lent_forget(struct kv_ctx *c, struct slice key, uint64_t topic_id)
{
    struct kv_stream *s;

    if (stream_read(c, key, &s) == 0 && is_stub(s) && s->max_deleted.seq == topic_id)
        kv_key_del(c, key);
}
