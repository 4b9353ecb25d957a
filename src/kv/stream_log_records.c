/* Stream effects (log records): encodes them for the commands in stream*.c, applies them in replay, and
 * serializes a whole stream for snapshots and copies. kinds.def lists their fields.
 *
 * Each effect holds absolute state. One for a missing group or consumer is ignored: replay over a fuzzy
 * snapshot can see a later state, which later log records account for (P18). */
#include "base/err.h"
#include "kv/stream_private.h"

#define LIST_BYTES (64u << 10) /* of ids per effect, plus one id */

/* ---- keys ---- */

struct kv_stream *stream_entry(struct kv_ref *r)
{
    struct kv_stream *s;
    struct kv_entry *e;

    if (r->e != NULL)
        return entry_object(r->e);
    s = stream_new();
    e = entry_new(KV_STREAM, ENC_STREAM, r->key, 0, 0);
    entry_object_set(e, s);
    *r->kv->bytes += s->bytes;
    kv_ref_insert(r, e);
    return s;
}

static int stream_of(bool exists, const struct kv_ref *r, struct kv_stream **ret)
{
    if (!exists)
        return ERR_NOT_FOUND;
    if (entry_type(r->e) != KV_STREAM)
        return ERR_WRONG_TYPE;
    *ret = entry_object(r->e);
    return 0;
}

int stream_read(struct kv_ctx *c, struct slice key, struct kv_stream **ret)
{
    struct kv_ref r;

    if (GM_UNLIKELY(c->kv->lent != NULL) && (*ret = kv_lent_stream(c->kv, key)) != NULL)
        return 0;
    return stream_of(kv_ref_read(c, key, &r), &r, ret);
}

int stream_write(struct kv_ctx *c, struct slice key, struct kv_ref *r, struct kv_stream **ret)
{
    return stream_of(kv_ref_write(c, key, r), r, ret);
}

/* ---- writing ---- */

void stream_put_id(struct buf *b, struct kv_stream_id id)
{
    buf_put_uvarint(b, id.ms);
    buf_put_uvarint(b, id.seq);
}

static void put_state(struct buf *b, const struct kv_stream *s)
{
    stream_put_id(b, s->last_id);
    buf_put_uvarint(b, s->entries_added);
    stream_put_id(b, s->max_deleted);
}

static void put_group(struct buf *b, const struct kv_group *g)
{
    buf_put_lslice(b, g->name);
    stream_put_id(b, g->last_id);
    buf_put_varint(b, g->entries_read);
}

static void put_consumer(struct buf *b, const struct kv_group *g, const struct kv_consumer *c)
{
    buf_put_lslice(b, g->name);
    buf_put_lslice(b, c->name);
    buf_put_varint(b, c->seen_ms);
    buf_put_varint(b, c->active_ms);
}

void stream_state_effect(struct kv_ctx *c, struct slice key, const struct kv_stream *s)
{
    put_state(kv_value_begin(c->kv), s);
    effect_add(c->fx, EFFECT_KV_STREAM_STATE, c->db, key, buf_slice(&c->kv->value));
}

void stream_group_effect(struct kv_ctx *c, struct slice key, const struct kv_group *g)
{
    put_group(kv_value_begin(c->kv), g);
    effect_add(c->fx, EFFECT_KV_STREAM_GROUP, c->db, key, buf_slice(&c->kv->value));
    kv_value_done(c->kv);
}

void stream_consumer_effect(struct kv_ctx *c, struct slice key, const struct kv_group *g,
                            const struct kv_consumer *consumer)
{
    put_consumer(kv_value_begin(c->kv), g, consumer);
    effect_add(c->fx, EFFECT_KV_STREAM_CONSUMER, c->db, key, buf_slice(&c->kv->value));
    kv_value_done(c->kv);
}

bool stream_names_fit(const struct kv *kv, struct slice group, struct slice consumer)
{
    return kv_lslice_size(group) + kv_lslice_size(consumer) + 5 * VARINT_MAX <= kv_effect_max(kv);
}

/* ---- lists of ids ---- */

static void put_list_id(struct buf *b, struct kv_stream_id *before, struct kv_stream_id id)
{
    buf_put_varint(b, (int64_t)(id.ms - before->ms));
    buf_put_uvarint(b, id.seq);
    *before = id;
}

static struct kv_stream_id get_list_id(struct reader *rd, struct kv_stream_id *before)
{
    before->ms += (uint64_t)reader_varint(rd);
    before->seq = reader_uvarint(rd);
    return *before;
}

static void put_pending_head(struct buf *b, struct slice group, const struct kv_consumer *c)
{
    buf_put_lslice(b, group);
    buf_put_lslice(b, c->name);
    buf_put_varint(b, c->active_ms);
}

static void put_pending(struct buf *b, struct kv_stream_id *before, int64_t *before_ms,
                        const struct pending *p)
{
    put_list_id(b, before, p->id);
    buf_put_varint(b, (int64_t)((uint64_t)p->delivered_ms - (uint64_t)*before_ms));
    buf_put_uvarint(b, p->deliveries);
    *before_ms = p->delivered_ms;
}

static bool removes_data(enum effect_kind kind)
{
    return kind == EFFECT_KV_STREAM_TRIM || kind == EFFECT_KV_STREAM_DEL ||
           kind == EFFECT_KV_STREAM_GROUP_DEL || kind == EFFECT_KV_STREAM_CONSUMER_DEL;
}

void id_list_add(struct id_list *l, struct kv_stream_id id, const struct pending *p)
{
    l->c->kv->superseded += removes_data(l->kind);
    if (l->b.len + 5 * VARINT_MAX > MIN_OF((size_t)LIST_BYTES, kv_effect_max(l->c->kv)) && l->b.len != 0) {
        effect_add(l->c->fx, l->kind, l->c->db, l->key, buf_slice(&l->b));
        buf_clear(&l->b);
    }
    if (l->b.len == 0) {
        l->before = KV_STREAM_ID_MIN;
        if (l->kind == EFFECT_KV_STREAM_PENDING) {
            put_pending_head(&l->b, l->group, l->consumer);
            l->before_ms = l->consumer->active_ms;
        } else if (l->kind == EFFECT_KV_STREAM_ACK) {
            buf_put_lslice(&l->b, l->group);
        }
    }
    if (p != NULL)
        put_pending(&l->b, &l->before, &l->before_ms, p);
    else
        put_list_id(&l->b, &l->before, id);
}

void id_list_end(struct id_list *l)
{
    if (l->b.len != 0)
        effect_add(l->c->fx, l->kind, l->c->db, l->key, buf_slice(&l->b));
    buf_fini(&l->b);
}

/* ---- applying ---- */

static int apply_add(struct kv_ref *r, struct reader *rd)
{
    uint64_t added = reader_uvarint(rd);
    struct kv_stream *s;

    while (!rd->bad && reader_left(rd) > 0) {
        struct kv_stream_id id = kv_stream_id_read(rd);
        uint64_t n = reader_uvarint(rd), k;
        const uint8_t *from = rd->p;

        for (k = 0; k < n && !rd->bad; k++) {
            reader_lslice(rd);
            reader_lslice(rd);
        }
        if (rd->bad)
            break;
        s = stream_entry(r);
        stream_put(r->kv, s, id, n, slice_of(from, (size_t)(rd->p - from)));
        s->last_id = id;
        s->entries_added = added;
    }
    return rd->bad ? ERR_CORRUPT : 0;
}

static int apply_state(struct kv_ref *r, struct reader *rd)
{
    struct kv_stream_id last = kv_stream_id_read(rd), deleted;
    uint64_t added = reader_uvarint(rd);
    struct kv_stream *s;

    deleted = kv_stream_id_read(rd);
    if (rd->bad)
        return ERR_CORRUPT;
    s = stream_entry(r);
    if (kv_stream_id_cmp(last, s->last_id) < 0)
        stream_ages_forget(s);
    s->last_id = last;
    s->entries_added = added;
    s->max_deleted = deleted;
    return 0;
}

static void note_deleted(struct kv_stream *s, struct kv_stream_id id)
{
    if (kv_stream_id_cmp(id, s->max_deleted) > 0)
        s->max_deleted = id;
}

/* Applies an effect to an existing group. `rd` is positioned after the group name. */
static int apply_group(struct kv_stream *s, struct kv_group *g, enum effect_kind kind, struct reader *rd)
{
    struct kv_stream_id id = KV_STREAM_ID_MIN;
    struct kv_consumer *c;
    struct slice consumer;
    int64_t at, active;

    if (kind == EFFECT_KV_STREAM_ACK) {
        while (reader_left(rd) > 0) {
            get_list_id(rd, &id);
            if (!rd->bad)
                pending_drop(g, id);
        }
        return 0;
    }
    consumer = reader_lslice(rd);
    if (kind == EFFECT_KV_STREAM_CONSUMER_DEL) {
        if (!rd->bad)
            consumer_drop(s, g, consumer);
        return 0;
    }
    at = reader_varint(rd);
    active = kind == EFFECT_KV_STREAM_CONSUMER ? reader_varint(rd) : at;
    if (rd->bad)
        return 0;
    c = consumer_make(s, g, consumer);
    c->seen_ms = at;
    c->active_ms = active;
    while (reader_left(rd) > 0) {
        uint64_t deliveries;
        struct pending *p;

        get_list_id(rd, &id);
        at = (int64_t)((uint64_t)at + (uint64_t)reader_varint(rd));
        deliveries = reader_uvarint(rd);
        if (rd->bad)
            break;
        p = pending_put(g, c, id);
        pending_deliver(g, p, at);
        p->deliveries = deliveries;
    }
    return 0;
}

static int apply(struct kv_stream *s, enum effect_kind kind, struct reader *rd)
{
    struct kv_stream_id id = KV_STREAM_ID_MIN;
    struct kv_group *g;
    struct slice name;
    int64_t read;

    switch (kind) {
    case EFFECT_KV_STREAM_TRIM:
        id = kv_stream_id_read(rd);
        if (!rd->bad)
            stream_cut(s, id);
        break;
    case EFFECT_KV_STREAM_DEL:
        while (reader_left(rd) > 0) {
            get_list_id(rd, &id);
            if (rd->bad)
                break;
            stream_drop(s, id);
            note_deleted(s, id);
        }
        break;
    case EFFECT_KV_STREAM_GROUP:
        name = reader_lslice(rd);
        id = kv_stream_id_read(rd);
        read = reader_varint(rd);
        if (rd->bad)
            break;
        g = stream_group_make(s, name);
        g->last_id = id;
        g->entries_read = read;
        break;
    case EFFECT_KV_STREAM_GROUP_DEL:
        name = reader_lslice(rd);
        if (!rd->bad)
            stream_group_drop(s, name);
        break;
    default:
        name = reader_lslice(rd);
        g = rd->bad ? NULL : stream_group_find(s, name);
        if (g != NULL)
            apply_group(s, g, kind, rd);
        break;
    }
    return rd->bad ? ERR_CORRUPT : 0;
}

int stream_apply(struct kv_ref *r, enum effect_kind kind, struct slice value)
{
    struct reader rd = reader_of(value);
    struct kv_stream *s = r->e != NULL ? entry_object(r->e) : NULL;
    uint64_t before = s != NULL ? s->bytes : 0;
    int err;

    if (kind == EFFECT_KV_STREAM_ADD || kind == EFFECT_KV_STREAM_STATE) {
        err = kind == EFFECT_KV_STREAM_ADD ? apply_add(r, &rd) : apply_state(r, &rd);
        if (r->e == NULL)
            return err;
        if (s == NULL) { /* just created; only its initial size is counted so far */
            s = entry_object(r->e);
            before = STREAM_BYTES;
        }
    } else if (s == NULL) {
        return 0;
    } else {
        r->kv->superseded += removes_data(kind);
        err = apply(s, kind, &rd);
    }
    stream_count_bytes(r->kv, s, before);
    return err;
}

/* ---- serializing a whole stream ---- */

enum { ENTRIES, STATE, GROUP, PENDING, CONSUMER }; /* steps */

struct entry_writer {
    struct buf *value;
    size_t max;
    struct kv_stream_id last; /* last id written */
    uint64_t n;
    bool more;
};

static bool write_entry(struct kv_stream_entry *e, void *arg)
{
    struct entry_writer *g = arg;

    if (g->value->len >= g->max && g->n != 0) {
        g->more = true;
        return false;
    }
    g->n++;
    g->last = e->id;
    stream_put_id(g->value, e->id);
    buf_put_uvarint(g->value, e->pairs);
    while (e->pairs > 0) {
        struct slice name, value;

        kv_stream_pair(e, &name, &value);
        buf_put_lslice(g->value, name);
        buf_put_lslice(g->value, value);
    }
    return true;
}

/* Writes entries starting at p->next. Returns false if there are none. */
static bool entries_part(const struct kv_stream *s, struct stream_parts *p, size_t max, struct buf *value)
{
    struct entry_writer g = {.value = value, .max = max};

    buf_put_uvarint(value, s->entries_added);
    stream_walk(s, p->next, KV_STREAM_ID_MAX, false, write_entry, &g);
    p->next = g.last;
    if (!g.more)
        p->step = STATE;
    else
        kv_stream_id_next(&p->next);
    return g.n != 0;
}

/* Sets the cursor to the smallest name after `name`. */
static void seek_after(struct buf *from, struct slice name)
{
    buf_clear(from);
    buf_put_slice(from, name);
    buf_put_u8(from, 0);
}

static bool pending_part(const struct kv_group *g, const struct kv_consumer *c, struct stream_parts *p,
                         size_t max, struct buf *value)
{
    struct ids_pos at = ids_find(&c->pending, p->next);
    struct kv_stream_id before = KV_STREAM_ID_MIN;
    const struct kv_stream_id *id = ids_at(&c->pending, at);
    int64_t before_ms = c->active_ms;

    if (id == NULL)
        return false;
    put_pending_head(value, g->name, c);
    do { /* write at least one: the names alone may exceed `max` */
        put_pending(value, &before, &before_ms, ids_get(&g->pending, *id));
        p->next = *id;
        ids_next(&c->pending, &at);
        id = ids_at(&c->pending, at);
    } while (id != NULL && value->len < max);
    if (id == NULL || !kv_stream_id_next(&p->next))
        p->step = CONSUMER;
    return true;
}

/* Returns the first group at or after the cursor, or NULL if there is none. */
static const struct kv_group *current_group(const struct kv_stream *s, const struct stream_parts *p)
{
    uint32_t i = names_find(&s->groups, buf_slice(&p->group));

    return i < s->groups.n ? s->groups.v[i] : NULL;
}

bool stream_part(const struct kv_stream *s, struct stream_parts *p, size_t max, struct buf *value,
                 enum effect_kind *ret_kind)
{
    buf_clear(value);
    if (p->step == ENTRIES) {
        *ret_kind = EFFECT_KV_STREAM_ADD;
        if (entries_part(s, p, max, value))
            return true;
        buf_clear(value);
        p->step = STATE;
    }
    if (p->step == STATE) {
        *ret_kind = EFFECT_KV_STREAM_STATE;
        put_state(value, s);
        p->step = GROUP;
        return true;
    }
    for (;;) {
        const struct kv_group *g = current_group(s, p);
        const struct kv_consumer *c = NULL;
        uint32_t i;

        if (g == NULL)
            return false;
        if (p->step == GROUP) {
            *ret_kind = EFFECT_KV_STREAM_GROUP;
            put_group(value, g);
            buf_clear(&p->group);
            buf_put_slice(&p->group, g->name);
            buf_clear(&p->consumer);
            p->next = KV_STREAM_ID_MIN;
            p->step = PENDING;
            return true;
        }
        i = names_find(&g->consumers, buf_slice(&p->consumer));
        if (slice_eq(g->name, buf_slice(&p->group)) && i < g->consumers.n)
            c = g->consumers.v[i];
        if (c == NULL) {
            if (slice_eq(g->name, buf_slice(&p->group)))
                buf_put_u8(&p->group, 0);
            p->step = GROUP;
            continue;
        }
        /* A different consumer: start at its first pending id. */
        if (!slice_eq(c->name, buf_slice(&p->consumer))) {
            buf_clear(&p->consumer);
            buf_put_slice(&p->consumer, c->name);
            p->next = KV_STREAM_ID_MIN;
            p->step = PENDING;
        }
        if (p->step == PENDING) {
            *ret_kind = EFFECT_KV_STREAM_PENDING;
            if (pending_part(g, c, p, max, value))
                return true;
        }
        *ret_kind = EFFECT_KV_STREAM_CONSUMER;
        put_consumer(value, g, c);
        seek_after(&p->consumer, c->name);
        p->next = KV_STREAM_ID_MIN;
        p->step = PENDING;
        return true;
    }
}

void stream_parts_fini(struct stream_parts *p)
{
    buf_fini(&p->group);
    buf_fini(&p->consumer);
}
