/* Indexes a group's pending entries by delivery time, for XREADGROUP with CLAIM: oldest first, and in
 * delivery order within a millisecond.
 *
 * The index (`ages`) is built on first use; other groups pay one word per entry. The id of a deleted entry is
 * dropped from the index when a scan first finds it. */
#include "base/err.h"
#include "kv/stream_private.h"

struct idle_item {
    struct kv_stream_id key; /* the time mapped to unsigned order, then pending.age */
    struct kv_stream_id id;
};

static struct kv_stream_id sort_key(int64_t delivered_ms, uint64_t age)
{
    return (struct kv_stream_id){(uint64_t)delivered_ms ^ (UINT64_C(1) << 63), age};
}

void pending_age_drop(struct kv_group *g, struct pending *p)
{
    if (p->age != 0)
        ids_drop(&g->ages, sort_key(p->delivered_ms, p->age));
    p->age = 0;
}

static void put(struct kv_group *g, struct pending *p)
{
    p->age = ++g->last_age;
    ((struct idle_item *)ids_add(&g->ages, sort_key(p->delivered_ms, p->age)))->id = p->id;
}

void pending_deliver(struct kv_group *g, struct pending *p, int64_t delivered_ms)
{
    pending_age_drop(g, p);
    p->delivered_ms = delivered_ms;
    if (g->last_age != 0)
        put(g, p);
}

static void build_index(struct kv_stream *s, struct kv_group *g)
{
    struct ids_pos at = {0, 0};
    struct pending *p;

    if (g->last_age != 0)
        return;
    ids_init(&g->ages, sizeof(struct idle_item), &s->bytes);
    g->last_age = 1;
    for (; (p = ids_at(&g->pending, at)) != NULL; ids_next(&g->pending, &at))
        put(g, p);
}

void stream_ages_forget(struct kv_stream *s)
{
    for (uint32_t i = 0; i < s->groups.n; i++) {
        struct kv_group *g = s->groups.v[i];
        struct ids_pos at = {0, 0};
        struct pending *p;

        if (g->last_age == 0)
            continue;
        for (; (p = ids_at(&g->pending, at)) != NULL; ids_next(&g->pending, &at))
            p->age = 0;
        ids_fini(&g->ages);
        g->last_age = 0;
    }
}

struct ages_walk stream_ages_walk(struct kv_stream *s, struct kv_group *g)
{
    build_index(s, g);
    return (struct ages_walk){s, g, KV_STREAM_ID_MIN, g->last_age};
}

const struct pending *ages_next(struct ages_walk *w, struct kv_stream_entry *ret)
{
    for (;;) {
        struct ids_pos at = ids_find(&w->g->ages, w->from);
        const struct idle_item *a = ids_at(&w->g->ages, at);
        struct pending *p;

        if (a == NULL || a->key.seq > w->last_age) /* delivered since the walk began */
            return NULL;
        p = ids_get(&w->g->pending, a->id);
        w->from = a->key;
        kv_stream_id_next(&w->from);
        if (stream_get(w->s, p->id, ret))
            return p;
        p->age = 0;
        ids_remove(&w->g->ages, at);
    }
}

int kv_stream_idle(struct kv_ctx *c, struct slice key, struct slice group, int64_t idle_ms, uint64_t max,
                   uint64_t *ret_count, int64_t *ret_next_ms)
{
    const struct pending *p = NULL;
    struct kv_stream_entry e;
    struct ages_walk walk;
    struct kv_stream *s;
    struct kv_group *g;
    uint64_t before;
    int err = stream_read(c, key, &s);

    *ret_count = 0;
    *ret_next_ms = INT64_MAX;
    g = err == 0 ? stream_group_find(s, group) : NULL;
    if (g == NULL)
        return err != 0 ? err : ERR_NOT_FOUND;
    before = s->bytes;
    walk = stream_ages_walk(s, g);
    while (*ret_count < max && (p = ages_next(&walk, &e)) != NULL && p->delivered_ms <= c->now_ms - idle_ms)
        ++*ret_count;
    stream_count_bytes(c->kv, s, before);
    if (*ret_count == 0 && p != NULL && p->delivered_ms <= INT64_MAX - idle_ms)
        *ret_next_ms = p->delivered_ms + idle_ms;
    return 0;
}
