/* Delivers, claims and acknowledges stream entries in a consumer group. Each delivery is logged with its time
 * and count, so the pending entry list survives the loss of the node. */
#include "base/err.h"
#include "kv/stream_private.h"

int kv_stream_has_new(struct kv_ctx *c, struct slice key, struct slice group, struct kv_stream_id after,
                      bool *ret)
{
    const struct kv_group *g = NULL;
    struct kv_stream *s;
    int err = stream_read(c, key, &s);

    *ret = false;
    if (err == 0 && group.data != NULL) {
        g = stream_group_find(s, group);
        err = g != NULL ? 0 : ERR_NOT_FOUND;
    }
    if (err == 0)
        *ret = s->length != 0 && kv_stream_id_cmp(stream_last(s), g != NULL ? g->last_id : after) > 0;
    return err;
}

struct delivery {
    struct kv_ctx *c;
    struct slice key;
    struct kv_stream *s;
    struct kv_group *g;
    struct kv_consumer *consumer;
    bool made;
    uint64_t before;
    struct kv_stream_id last_id; /* the group's last id before the command */
    struct id_list pending, gone;
    kv_stream_fn *fn;
    void *arg;
    uint64_t count, n;
    bool no_ack;
};

static int begin(struct delivery *d, struct kv_ctx *c, struct slice key, struct slice group,
                 struct slice consumer)
{
    struct kv_ref r;
    int err = stream_write(c, key, &r, &d->s);

    if (err != 0)
        return err;
    d->g = stream_group_find(d->s, group);
    if (d->g == NULL)
        return ERR_NOT_FOUND;
    if (!stream_names_fit(c->kv, group, consumer))
        return ERR_TOO_LARGE;
    d->c = c;
    d->key = key;
    d->before = d->s->bytes;
    d->last_id = d->g->last_id;
    d->made = consumer_find(d->g, consumer) == NULL;
    d->consumer = consumer_make(d->s, d->g, consumer);
    d->consumer->seen_ms = c->now_ms;
    d->pending = (struct id_list){
        .c = c, .key = key, .kind = EFFECT_KV_STREAM_PENDING, .group = d->g->name, .consumer = d->consumer};
    d->gone = (struct id_list){.c = c, .key = key, .kind = EFFECT_KV_STREAM_ACK, .group = d->g->name};
    return 0;
}

static void end(struct delivery *d, uint64_t *ret_count, bool *ret_made)
{
    /* A pending-entry effect creates its consumer implicitly. The seen time of an empty read is not
     * logged. */
    if (d->made && d->pending.b.len == 0)
        stream_consumer_effect(d->c, d->key, d->g, d->consumer);
    id_list_end(&d->pending);
    id_list_end(&d->gone);
    if (kv_stream_id_cmp(d->last_id, d->g->last_id) != 0)
        stream_group_effect(d->c, d->key, d->g);
    stream_count_bytes(d->c->kv, d->s, d->before);
    *ret_count = d->n;
    *ret_made = d->made;
}

static void assign(struct delivery *d, struct kv_stream_id id, int64_t delivered_ms, int64_t deliveries,
                   bool one_more)
{
    struct pending *p = pending_put(d->g, d->consumer, id);

    pending_deliver(d->g, p, delivered_ms);
    if (deliveries >= 0)
        p->deliveries = (uint64_t)deliveries;
    else if (one_more)
        p->deliveries++;
    id_list_add(&d->pending, id, p);
}

static void emit(struct delivery *d, struct kv_stream_entry *e)
{
    e->stop = false;
    d->fn(e, d->arg);
    if (e->stop)
        d->count = d->n + 1;
}

static bool deliver(struct kv_stream_entry *e, void *arg)
{
    struct delivery *d = arg;
    struct kv_stream_id id = e->id;

    e->idle_ms = 0;
    e->deliveries = 0;
    emit(d, e);
    stream_group_advance(d->s, d->g, id);
    if (!d->no_ack) {
        d->consumer->active_ms = d->c->now_ms;
        assign(d, id, d->c->now_ms, 1, false);
    }
    return ++d->n != d->count;
}

/* Redelivers the consumer's pending entries with ids above `after`. */
static void deliver_history(struct delivery *d, struct kv_stream_id after)
{
    struct ids *ids = &d->consumer->pending;
    const struct kv_stream_id *id;

    if (!kv_stream_id_next(&after))
        return;
    for (struct ids_pos at = ids_find(ids, after); d->n != d->count && (id = ids_at(ids, at)) != NULL;
         ids_next(ids, &at), d->n++) {
        struct kv_stream_entry e;

        if (stream_get(d->s, *id, &e)) {
            assign(d, *id, d->c->now_ms, -1, true);
            emit(d, &e);
        } else {
            e = (struct kv_stream_entry){.id = *id};
            emit(d, &e);
        }
    }
}

/* Delivers entries of any consumer that have been pending for at least idle_ms. */
static void deliver_idle(struct delivery *d, int64_t idle_ms)
{
    struct ages_walk walk = stream_ages_walk(d->s, d->g);
    const struct pending *p;
    struct kv_stream_entry e;

    while (d->n != d->count && (p = ages_next(&walk, &e)) != NULL &&
           p->delivered_ms <= d->c->now_ms - idle_ms) {
        e.idle_ms = kv_ms_since(p->delivered_ms, d->c->now_ms);
        e.deliveries = p->deliveries;
        d->consumer->active_ms = d->c->now_ms;
        assign(d, e.id, d->c->now_ms, -1, true);
        emit(d, &e);
        d->n++;
    }
}

int kv_stream_deliver(struct kv_ctx *c, struct slice key, const struct kv_deliver *how, kv_stream_fn *fn,
                      void *arg, uint64_t *ret_count, bool *ret_made)
{
    struct delivery d = {.fn = fn, .arg = arg, .count = how->count, .no_ack = how->no_ack};
    struct kv_stream_id from;
    int err = begin(&d, c, key, how->group, how->consumer);

    *ret_count = 0;
    *ret_made = false;
    if (err != 0)
        return err;
    from = d.g->last_id;
    if (how->history)
        deliver_history(&d, how->after);
    else if (how->claim)
        deliver_idle(&d, how->idle_ms);
    if (!how->history && d.n != d.count && kv_stream_id_next(&from))
        stream_walk(d.s, from, KV_STREAM_ID_MAX, false, deliver, &d);
    end(&d, ret_count, ret_made);
    return 0;
}

int kv_stream_ack(struct kv_ctx *c, struct slice key, struct slice group, const struct kv_stream_id *ids,
                  size_t n, uint64_t *ret_acked)
{
    struct id_list gone = {.c = c, .key = key, .kind = EFFECT_KV_STREAM_ACK, .group = group};
    struct kv_stream *s;
    struct kv_group *g;
    struct kv_ref r;
    uint64_t before;
    int err = stream_write(c, key, &r, &s);

    *ret_acked = 0;
    if (err != 0)
        return err;
    g = stream_group_find(s, group);
    if (g == NULL)
        return ERR_NOT_FOUND;
    before = s->bytes;
    for (size_t i = 0; i < n; i++) {
        if (!pending_drop(g, ids[i]))
            continue;
        id_list_add(&gone, ids[i], NULL);
        ++*ret_acked;
    }
    id_list_end(&gone);
    stream_count_bytes(c->kv, s, before);
    return 0;
}

/* Assigns a pending entry, or with `force` any entry, to the consumer. Sets *ret_gone if the id was pending
 * but its entry was deleted. */
static void claim(struct delivery *d, const struct kv_claim *how, struct kv_stream_id id, bool *ret_gone)
{
    const struct pending *p = ids_get(&d->g->pending, id);
    struct kv_stream_entry e;

    *ret_gone = false;
    if (p == NULL && !how->force)
        return;
    if (!stream_get(d->s, id, &e)) {
        if (p != NULL) {
            pending_drop(d->g, id);
            id_list_add(&d->gone, id, NULL);
            *ret_gone = true;
        }
        return;
    }
    if (p != NULL && how->idle_ms != 0 && kv_ms_since(p->delivered_ms, d->c->now_ms) < how->idle_ms)
        return;
    /* A newly pending entry starts with one delivery (streamCreateNACK). */
    if (p == NULL)
        pending_put(d->g, d->consumer, id)->deliveries = 1;
    d->consumer->active_ms = d->c->now_ms;
    assign(d, id, how->delivered_ms, how->deliveries, !how->just_ids);
    d->fn(&e, d->arg);
    d->n++;
}

int kv_stream_claim(struct kv_ctx *c, struct slice key, const struct kv_claim *how,
                    const struct kv_stream_id *ids, size_t n, kv_stream_fn *fn, void *arg,
                    uint64_t *ret_count, bool *ret_made)
{
    struct delivery d = {.fn = fn, .arg = arg};
    int err = begin(&d, c, key, how->group, how->consumer);
    bool gone;

    *ret_count = 0;
    *ret_made = false;
    if (err != 0)
        return err;
    if (kv_stream_id_cmp(how->last_id, d.g->last_id) > 0)
        d.g->last_id = how->last_id;
    for (size_t i = 0; i < n; i++)
        claim(&d, how, ids[i], &gone);
    end(&d, ret_count, ret_made);
    return 0;
}

int kv_stream_autoclaim(struct kv_ctx *c, struct slice key, const struct kv_claim *how,
                        struct kv_stream_id *from, uint64_t count, kv_stream_fn *fn,
                        void (*gone)(struct kv_stream_id id, void *arg), void *arg, uint64_t *ret_count,
                        bool *ret_made)
{
    struct delivery d = {.fn = fn, .arg = arg};
    uint64_t attempts = count * KV_CLAIM_ATTEMPTS, deleted = 0;
    const struct kv_stream_id *next;
    int err = begin(&d, c, key, how->group, how->consumer);

    *ret_count = 0;
    *ret_made = false;
    if (err != 0)
        return err;
    while ((next = ids_at(&d.g->pending, ids_find(&d.g->pending, *from))) != NULL && attempts-- > 0 &&
           d.n + deleted < count) {
        struct kv_stream_id id = *next;
        bool has_gone;

        claim(&d, how, id, &has_gone);
        if (has_gone) {
            gone(id, arg);
            deleted++;
        }
        *from = id;
        if (!kv_stream_id_next(from)) {
            next = NULL;
            break;
        }
    }
    *from = next != NULL ? *next : KV_STREAM_ID_MIN;
    end(&d, ret_count, ret_made);
    return 0;
}
