/* A stream's consumer groups, their consumers, and the pending entry list (PEL) of delivered but
 * unacknowledged entries.
 *
 * A group holds its PEL by id, and each consumer the ids assigned to it. An id stays pending when its entry
 * is deleted. */
#include "base/err.h"
#include "base/mem.h"
#include "kv/stream_private.h"

/* ---- names ---- */

static struct slice name_at(const struct names *l, uint32_t i)
{
    return *(const struct slice *)l->v[i];
}

uint32_t names_find(const struct names *l, struct slice name)
{
    uint32_t low = 0, high = l->n;

    while (low < high) {
        uint32_t mid = low + (high - low) / 2;

        if (slice_cmp(name_at(l, mid), name) < 0)
            low = mid + 1;
        else
            high = mid;
    }
    return low;
}

static void *named(const struct names *l, struct slice name)
{
    uint32_t i = names_find(l, name);

    return i < l->n && slice_eq(name_at(l, i), name) ? l->v[i] : NULL;
}

/* Allocates and inserts an object of `size` bytes, followed by its name. */
static void *names_add(struct names *l, struct slice name, size_t size, uint64_t *bytes)
{
    uint8_t *p = mem_zalloc(size_class(size + name.len));
    uint32_t at = names_find(l, name);

    if (l->n == l->cap) {
        uint32_t cap = l->cap == 0 ? 2 : l->cap * 2;

        l->v = mem_realloc(l->v, size_class(cap * sizeof(l->v[0])));
        *bytes +=
            size_class(cap * sizeof(l->v[0])) - (l->cap == 0 ? 0 : size_class(l->cap * sizeof(l->v[0])));
        l->cap = cap;
    }
    if (name.len != 0)
        memcpy(p + size, name.data, name.len);
    *(struct slice *)(void *)p = slice_of(p + size, name.len);
    *bytes += size_class(size + name.len);
    memmove(l->v + at + 1, l->v + at, (l->n - at) * sizeof(l->v[0]));
    l->v[at] = p;
    l->n++;
    return p;
}

static void names_remove(struct names *l, void *object, size_t size, uint64_t *bytes)
{
    struct slice name = *(struct slice *)object;
    uint32_t at = names_find(l, name);

    *bytes -= size_class(size + name.len);
    l->n--;
    memmove(l->v + at, l->v + at + 1, (l->n - at) * sizeof(l->v[0]));
    mem_free(object);
}

static void names_fini(struct names *l, uint64_t *bytes)
{
    if (l->cap != 0)
        *bytes -= size_class(l->cap * sizeof(l->v[0]));
    mem_free(l->v);
    *l = (struct names){0};
}

/* ---- groups, consumers, pending ---- */

struct kv_group *stream_group_find(const struct kv_stream *s, struct slice name)
{
    return named(&s->groups, name);
}

struct kv_group *stream_group_make(struct kv_stream *s, struct slice name)
{
    struct kv_group *g = stream_group_find(s, name);

    if (g == NULL) {
        g = names_add(&s->groups, name, sizeof(*g), &s->bytes);
        ids_init(&g->pending, sizeof(struct pending), &s->bytes);
    }
    return g;
}

static void group_free(struct kv_stream *s, struct kv_group *g)
{
    while (g->consumers.n > 0) {
        struct kv_consumer *c = g->consumers.v[g->consumers.n - 1];

        ids_fini(&c->pending);
        names_remove(&g->consumers, c, sizeof(*c), &s->bytes);
    }
    names_fini(&g->consumers, &s->bytes);
    ids_fini(&g->pending);
    if (g->last_age != 0)
        ids_fini(&g->ages);
    names_remove(&s->groups, g, sizeof(*g), &s->bytes);
}

bool stream_group_drop(struct kv_stream *s, struct slice name)
{
    struct kv_group *g = stream_group_find(s, name);

    if (g != NULL)
        group_free(s, g);
    return g != NULL;
}

void stream_groups_free(struct kv_stream *s)
{
    while (s->groups.n > 0)
        group_free(s, s->groups.v[s->groups.n - 1]);
    names_fini(&s->groups, &s->bytes);
}

uint64_t stream_parts(const struct kv_stream *s)
{
    uint64_t n = s->blocks.count;

    for (uint32_t i = 0; i < s->groups.n; i++)
        n += ((const struct kv_group *)s->groups.v[i])->pending.count / 16 +
             ((const struct kv_group *)s->groups.v[i])->consumers.n;
    return n;
}

struct kv_consumer *consumer_find(const struct kv_group *g, struct slice name)
{
    return named(&g->consumers, name);
}

struct kv_consumer *consumer_make(struct kv_stream *s, struct kv_group *g, struct slice name)
{
    struct kv_consumer *c = consumer_find(g, name);

    if (c == NULL) {
        c = names_add(&g->consumers, name, sizeof(*c), &s->bytes);
        c->active_ms = -1;
        ids_init(&c->pending, sizeof(struct kv_stream_id), &s->bytes);
    }
    return c;
}

static void pending_remove(struct kv_group *g, struct kv_stream_id id)
{
    struct ids_pos at = ids_find(&g->pending, id);

    pending_age_drop(g, ids_at(&g->pending, at));
    ids_remove(&g->pending, at);
}

bool consumer_drop(struct kv_stream *s, struct kv_group *g, struct slice name)
{
    struct kv_consumer *c = consumer_find(g, name);
    const struct kv_stream_id *id;

    if (c == NULL)
        return false;
    for (struct ids_pos at = {0, 0}; (id = ids_at(&c->pending, at)) != NULL; ids_next(&c->pending, &at))
        pending_remove(g, *id);
    ids_fini(&c->pending);
    names_remove(&g->consumers, c, sizeof(*c), &s->bytes);
    return true;
}

struct pending *pending_put(struct kv_group *g, struct kv_consumer *c, struct kv_stream_id id)
{
    struct pending *p = ids_get(&g->pending, id);

    if (p == NULL)
        p = ids_add(&g->pending, id);
    if (p->consumer != c) {
        if (p->consumer != NULL)
            ids_drop(&p->consumer->pending, id);
        ids_add(&c->pending, id);
        p->consumer = c;
    }
    return p;
}

bool pending_drop(struct kv_group *g, struct kv_stream_id id)
{
    const struct pending *p = ids_get(&g->pending, id);

    if (p == NULL)
        return false;
    ids_drop(&p->consumer->pending, id);
    pending_remove(g, id);
    return true;
}

/* ---- group progress, as in Redis (streamEstimateDistanceFromFirstEverEntry and its callers in t_stream.c)
 * ---- */

/* Whether entries after `id` may have been deleted from the middle of the stream. */
static bool has_holes_after(const struct kv_stream *s, struct kv_stream_id id)
{
    return s->length != 0 && kv_stream_id_cmp(s->max_deleted, KV_STREAM_ID_MIN) != 0 &&
           kv_stream_id_cmp(id, s->max_deleted) <= 0;
}

int64_t stream_added_up_to(const struct kv_stream *s, struct kv_stream_id id)
{
    int to_last = kv_stream_id_cmp(id, s->last_id), to_first;
    struct kv_stream_id first = stream_first(s);

    if (s->entries_added == 0)
        return 0;
    if (to_last == 0 || (s->length == 0 && to_last < 0))
        return (int64_t)s->entries_added;
    if (to_last > 0)
        return KV_ENTRIES_UNKNOWN;
    to_first = kv_stream_id_cmp(id, first);
    if (kv_stream_id_cmp(s->max_deleted, KV_STREAM_ID_MIN) == 0 ||
        kv_stream_id_cmp(s->max_deleted, first) < 0) {
        if (to_first < 0)
            return (int64_t)(s->entries_added - s->length);
        if (to_first == 0)
            return (int64_t)(s->entries_added - s->length + 1);
    }
    return KV_ENTRIES_UNKNOWN;
}

void stream_group_advance(const struct kv_stream *s, struct kv_group *g, struct kv_stream_id id)
{
    if (s->lent != NULL)
        g->entries_read = (int64_t)id.seq + 1;
    else if (g->entries_read != KV_ENTRIES_UNKNOWN && kv_stream_id_cmp(g->last_id, stream_first(s)) >= 0 &&
             !has_holes_after(s, g->last_id))
        g->entries_read = (int64_t)((uint64_t)g->entries_read + 1);
    else if (s->entries_added != 0)
        g->entries_read = stream_added_up_to(s, id);
    g->last_id = id;
}

static int64_t group_lag(const struct kv_stream *s, const struct kv_group *g)
{
    int64_t read = g->entries_read;

    if (s->length == 0)
        return 0;
    if (s->lent != NULL)
        return lent_lag(s->lent, g->last_id);
    if (kv_stream_id_cmp(g->last_id, stream_first(s)) < 0 &&
        kv_stream_id_cmp(s->max_deleted, stream_first(s)) < 0)
        return (int64_t)s->length; /* all entries, regardless of SETID */
    if (read == KV_ENTRIES_UNKNOWN || has_holes_after(s, g->last_id))
        read = stream_added_up_to(s, g->last_id);
    if (read == KV_ENTRIES_UNKNOWN)
        return KV_LAG_UNKNOWN;
    /* XSETID can lower entries_added, and an imported group can have any count. */
    return (int64_t)(s->entries_added - MIN_OF((uint64_t)read, s->entries_added));
}

/* ---- commands ---- */

static int find_group(struct kv_ctx *c, struct slice key, struct slice group, bool write,
                      struct kv_stream **ret_s, struct kv_group **ret)
{
    struct kv_ref r;
    int err = write ? stream_write(c, key, &r, ret_s) : stream_read(c, key, ret_s);

    if (err != 0)
        return err;
    *ret = stream_group_find(*ret_s, group);
    return *ret != NULL ? 0 : ERR_NOT_FOUND;
}

int kv_group_create(struct kv_ctx *c, struct slice key, struct slice group, struct kv_stream_id last_id,
                    int64_t entries_read)
{
    struct kv_stream *s;
    struct kv_group *g;
    struct kv_ref r;
    uint64_t before = 0;
    int err;

    if (!kv_key_fits(c->kv, key) || !stream_names_fit(c->kv, group, SLICE_NONE))
        return ERR_TOO_LARGE;
    err = stream_write(c, key, &r, &s);
    if (err == ERR_NOT_FOUND) {
        s = stream_entry(&r);
        stream_state_effect(c, key, s);
        kv_ref_touch(&r);
    } else if (err != 0) {
        return err;
    }
    if (stream_group_find(s, group) != NULL)
        return ERR_EXISTS;
    before = s->bytes;
    g = stream_group_make(s, group);
    g->last_id = last_id;
    g->entries_read = entries_read;
    stream_count_bytes(c->kv, s, before);
    stream_group_effect(c, key, g);
    return 0;
}

int kv_group_set(struct kv_ctx *c, struct slice key, struct slice group, struct kv_stream_id last_id,
                 int64_t entries_read)
{
    struct kv_stream *s;
    struct kv_group *g;
    int err = find_group(c, key, group, true, &s, &g);

    if (err != 0)
        return err;
    g->last_id = last_id;
    g->entries_read = entries_read;
    stream_group_effect(c, key, g);
    return 0;
}

int kv_group_del(struct kv_ctx *c, struct slice key, struct slice group)
{
    struct buf *b = kv_value_begin(c->kv);
    struct kv_stream *s;
    struct kv_group *g;
    uint64_t before;
    int err = find_group(c, key, group, true, &s, &g);

    if (err != 0)
        return err;
    before = s->bytes;
    c->kv->superseded += stream_group_drop(s, group);
    stream_count_bytes(c->kv, s, before);
    buf_put_lslice(b, group);
    effect_add(c->fx, EFFECT_KV_STREAM_GROUP_DEL, c->db, key, buf_slice(b));
    kv_value_done(c->kv);
    kv_blocked_gone(c->kv, c->db, key);
    return 0;
}

int kv_group_find(struct kv_ctx *c, struct slice key, struct slice group)
{
    struct kv_stream *s;
    struct kv_group *g;

    return find_group(c, key, group, false, &s, &g);
}

static struct kv_group_info info_of(const struct kv_stream *s, const struct kv_group *g)
{
    const struct kv_stream_id *first = ids_at(&g->pending, (struct ids_pos){0, 0});
    struct ids_pos last = {g->pending.n, 0};
    struct kv_stream_id none = KV_STREAM_ID_MIN;

    ids_prev(&g->pending, &last);
    return (struct kv_group_info){
        .name = g->name,
        .last_id = g->last_id,
        .entries_read = g->entries_read,
        .lag = group_lag(s, g),
        .consumers = g->consumers.n,
        .pending = g->pending.count,
        .first_pending = first != NULL ? *first : none,
        .last_pending = first != NULL ? *(struct kv_stream_id *)ids_at(&g->pending, last) : none};
}

int kv_group_info(struct kv_ctx *c, struct slice key, struct slice group, struct kv_group_info *ret)
{
    struct kv_stream *s;
    struct kv_group *g;
    int err = find_group(c, key, group, false, &s, &g);

    if (err == 0)
        *ret = info_of(s, g);
    return err;
}

int kv_group_each(struct kv_ctx *c, struct slice key, void (*fn)(const struct kv_group_info *g, void *arg),
                  void *arg)
{
    struct kv_stream *s;
    int err = stream_read(c, key, &s);

    for (uint32_t i = 0; err == 0 && i < s->groups.n; i++) {
        struct kv_group_info info = info_of(s, s->groups.v[i]);

        fn(&info, arg);
    }
    return err;
}

int kv_consumer_create(struct kv_ctx *c, struct slice key, struct slice group, struct slice consumer,
                       bool *ret_made)
{
    struct kv_consumer *made;
    struct kv_stream *s;
    struct kv_group *g;
    uint64_t before;
    int err = find_group(c, key, group, true, &s, &g);

    *ret_made = err == 0 && consumer_find(g, consumer) == NULL;
    if (!*ret_made)
        return err;
    if (!stream_names_fit(c->kv, group, consumer)) {
        *ret_made = false;
        return ERR_TOO_LARGE;
    }
    before = s->bytes;
    made = consumer_make(s, g, consumer);
    made->seen_ms = c->now_ms;
    stream_count_bytes(c->kv, s, before);
    stream_consumer_effect(c, key, g, made);
    return 0;
}

int kv_consumer_del(struct kv_ctx *c, struct slice key, struct slice group, struct slice consumer,
                    bool *ret_was, uint64_t *ret_pending)
{
    struct buf *b = kv_value_begin(c->kv);
    const struct kv_consumer *was;
    struct kv_stream *s;
    struct kv_group *g;
    uint64_t before;
    int err = find_group(c, key, group, true, &s, &g);

    *ret_was = false;
    *ret_pending = 0;
    was = err == 0 ? consumer_find(g, consumer) : NULL;
    if (was == NULL)
        return err;
    *ret_was = true;
    *ret_pending = was->pending.count;
    before = s->bytes;
    c->kv->superseded += consumer_drop(s, g, consumer);
    stream_count_bytes(c->kv, s, before);
    buf_put_lslice(b, group);
    buf_put_lslice(b, consumer);
    effect_add(c->fx, EFFECT_KV_STREAM_CONSUMER_DEL, c->db, key, buf_slice(b));
    kv_value_done(c->kv);
    return 0;
}

int kv_consumer_each(struct kv_ctx *c, struct slice key, struct slice group,
                     void (*fn)(const struct kv_consumer_info *i, void *arg), void *arg)
{
    struct kv_stream *s;
    struct kv_group *g;
    int err = find_group(c, key, group, false, &s, &g);

    for (uint32_t i = 0; err == 0 && i < g->consumers.n; i++) {
        const struct kv_consumer *k = g->consumers.v[i];

        fn(&(struct kv_consumer_info){k->name, k->pending.count, k->seen_ms, k->active_ms}, arg);
    }
    return err;
}

int kv_pending_each(struct kv_ctx *c, struct slice key, struct slice group, struct slice consumer,
                    struct kv_stream_id from, struct kv_stream_id to,
                    bool (*fn)(const struct kv_pending_info *p, void *arg), void *arg)
{
    const struct kv_consumer *one;
    const struct kv_stream_id *id;
    const struct ids *ids;
    struct kv_stream *s;
    struct kv_group *g;
    struct ids_pos at;
    int err = find_group(c, key, group, false, &s, &g);

    if (err != 0)
        return err;
    one = consumer.data != NULL ? consumer_find(g, consumer) : NULL;
    if (consumer.data != NULL && one == NULL)
        return 0;
    ids = one != NULL ? &one->pending : &g->pending;
    for (at = ids_find(ids, from); (id = ids_at(ids, at)) != NULL && kv_stream_id_cmp(*id, to) <= 0;
         ids_next(ids, &at)) {
        const struct pending *p = one != NULL ? ids_get(&g->pending, *id) : (const void *)id;

        if (!fn(&(struct kv_pending_info){*id, p->consumer->name, p->delivered_ms, p->deliveries}, arg))
            break;
    }
    return 0;
}
