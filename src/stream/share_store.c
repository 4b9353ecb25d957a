/* Stores share group state in hashes of the internal database. See share_state.h. */
#include "stream/share_state.h"

#include "base/err.h"
#include "base/mem.h"

#define STATE_PREFIX "share:"
#define TOPICS_PREFIX "shared:"
enum { FORMAT = 2, FIELD_HEAD = 12 };

struct hash_ref {
    struct buf bytes;
    struct slice key, field;
};

static struct hash_ref hash_ref_of(const char *prefix, const struct share_key *k)
{
    struct hash_ref p = {0};
    size_t n = strlen(prefix) + k->group.len;

    buf_put_str(&p.bytes, prefix);
    buf_put_slice(&p.bytes, k->group);
    buf_put_be64(&p.bytes, k->topic_id);
    buf_put_be32(&p.bytes, k->index);
    buf_put_slice(&p.bytes, k->topic);
    p.key = slice_of(p.bytes.data, n);
    p.field = slice_of(p.bytes.data + n, p.bytes.len - n);
    return p;
}

static void put(struct kv_ctx *c, const char *prefix, const struct share_key *k, struct slice value)
{
    struct hash_ref p = hash_ref_of(prefix, k);
    uint64_t added;

    (void)kv_hash_set(c, p.key, (struct slice[]){p.field, value}, 1, &added);
    buf_fini(&p.bytes);
}

static bool get(struct kv_ctx *c, const char *prefix, const struct share_key *k, struct slice *ret)
{
    struct hash_ref p = hash_ref_of(prefix, k);
    int err = kv_hash_get(c, p.key, p.field, ret);

    buf_fini(&p.bytes);
    return err == 0;
}

/* ---- one topic partition ---- */

static void read_run(struct reader *r, struct share_state *s)
{
    uint64_t length = reader_uvarint(r), state = reader_uvarint(r), deliveries = reader_uvarint(r);
    struct share_run run = {.first = s->end};

    r->bad |= length == 0 || length > (uint64_t)(INT64_MAX - s->end) || state > SHARE_DONE ||
              deliveries > INT16_MAX;
    if (r->bad)
        return;
    run.end = s->end += (int64_t)length;
    run.state = (enum share_run_state)state;
    run.deliveries = (int16_t)deliveries;
    if (state == SHARE_ACQUIRED) {
        run.member = reader_be64(r);
        run.deadline_ms = reader_uvarint(r);
    }
    s->runs[s->count++] = run;
}

int share_state_load(struct kv_ctx *c, const struct share_key *k, struct share_state *ret)
{
    struct slice value;
    struct reader r;

    *ret = (struct share_state){0};
    if (!get(c, STATE_PREFIX, k, &value))
        return ERR_NOT_FOUND;
    r = reader_of(value);
    if (reader_u8(&r) != FORMAT)
        return ERR_CORRUPT;
    ret->term = reader_be64(&r);
    ret->epoch = (int32_t)reader_uvarint(&r);
    ret->start = ret->end = (int64_t)reader_uvarint(&r);
    r.bad |= ret->start < 0;
    ret->cap = (uint32_t)(value.len / 3); /* a run takes at least 3 bytes */
    ret->runs = mem_alloc((ret->cap + 1) * sizeof(*ret->runs));
    while (!r.bad && reader_left(&r) != 0)
        read_run(&r, ret);
    return r.bad ? ERR_CORRUPT : 0;
}

void share_state_save(struct kv_ctx *c, const struct share_key *k, struct share_state *s)
{
    struct buf value = {0};

    if (!s->changed)
        return;
    share_merge_runs(s);
    buf_put_u8(&value, FORMAT);
    buf_put_be64(&value, s->term);
    buf_put_uvarint(&value, (uint32_t)s->epoch);
    buf_put_uvarint(&value, (uint64_t)s->start);
    for (uint32_t i = 0; i < s->count; i++) {
        const struct share_run *r = &s->runs[i];

        buf_put_uvarint(&value, (uint64_t)(r->end - r->first));
        buf_put_uvarint(&value, r->state);
        buf_put_uvarint(&value, (uint64_t)r->deliveries);
        if (r->state == SHARE_ACQUIRED) {
            buf_put_be64(&value, r->member);
            buf_put_uvarint(&value, r->deadline_ms);
        }
    }
    put(c, STATE_PREFIX, k, buf_slice(&value));
    buf_fini(&value);
    s->changed = false;
}

/* ---- by topic ---- */

struct selection {
    share_topic_fn *fn;
    void *arg;
    struct buf fields; /* lslices: the fields that fn selected */
};

static void choose(struct slice field, struct slice value, void *arg)
{
    struct selection *x = arg;

    (void)value;
    if (field.len > FIELD_HEAD &&
        x->fn(be64_get(field.data), slice_of(field.data + FIELD_HEAD, field.len - FIELD_HEAD), x->arg))
        buf_put_lslice(&x->fields, field);
}

static void remove_chosen(struct kv_ctx *c, struct slice key, share_topic_fn *fn, void *arg)
{
    struct selection x = {.fn = fn, .arg = arg};

    (void)kv_hash_each(c, key, choose, &x);
    for (struct reader r = reader_of(buf_slice(&x.fields)); reader_left(&r) != 0;) {
        struct slice field = reader_lslice(&r);
        uint64_t removed;

        (void)kv_hash_del(c, key, &field, 1, &removed);
    }
    buf_fini(&x.fields);
}

static bool has_id(uint64_t topic_id, struct slice topic, void *id)
{
    (void)topic;
    return topic_id == *(uint64_t *)id;
}

static void erase(struct kv_ctx *c, const char *prefix, struct slice group, uint64_t topic_id)
{
    struct hash_ref p = hash_ref_of(prefix, &(struct share_key){.group = group});

    if (topic_id == 0)
        (void)kv_key_del(c, p.key);
    else
        remove_chosen(c, p.key, has_id, &topic_id);
    buf_fini(&p.bytes);
}

void share_state_erase(struct kv_ctx *c, struct slice group, uint64_t topic_id)
{
    erase(c, STATE_PREFIX, group, topic_id);
}

void share_topic_remove(struct kv_ctx *c, struct slice group, uint64_t topic_id)
{
    erase(c, TOPICS_PREFIX, group, topic_id);
}

bool share_topic_is_known(struct kv_ctx *c, struct slice group, uint64_t topic_id, struct slice topic)
{
    struct slice value;

    return get(c, TOPICS_PREFIX, &(struct share_key){group, topic, topic_id, 0}, &value);
}

void share_topic_add(struct kv_ctx *c, struct slice group, uint64_t topic_id, struct slice topic)
{
    if (!share_topic_is_known(c, group, topic_id, topic))
        put(c, TOPICS_PREFIX, &(struct share_key){group, topic, topic_id, 0}, SLICE_LIT(""));
}

bool share_topic_any(struct kv_ctx *c, struct slice group)
{
    struct hash_ref p = hash_ref_of(TOPICS_PREFIX, &(struct share_key){.group = group});
    bool any = kv_key_type(c, p.key) == KV_HASH;

    buf_fini(&p.bytes);
    return any;
}

void share_topic_each(struct kv_ctx *c, struct slice group, share_topic_fn *fn, void *arg)
{
    struct hash_ref p = hash_ref_of(TOPICS_PREFIX, &(struct share_key){.group = group});

    remove_chosen(c, p.key, fn, arg);
    buf_fini(&p.bytes);
}

static void collect_key(struct slice key, enum kv_type type, void *keys)
{
    if (type == KV_HASH &&
        (slice_begins_with(key, SLICE_LIT(STATE_PREFIX)) || slice_begins_with(key, SLICE_LIT(TOPICS_PREFIX))))
        buf_put_lslice(keys, key);
}

static struct buf all_keys(struct kv_ctx *c)
{
    struct buf keys = {0};
    uint64_t cursor = 0;

    do
        cursor = kv_scan(c, cursor, 1000, collect_key, &keys);
    while (cursor != 0);
    return keys;
}

void share_forget_topics(struct kv_ctx *c, share_topic_fn *is_gone, void *arg)
{
    struct buf keys = all_keys(c);

    for (struct reader r = reader_of(buf_slice(&keys)); reader_left(&r) != 0;)
        remove_chosen(c, reader_lslice(&r), is_gone, arg);
    buf_fini(&keys);
}

struct state_export {
    bool (*selects)(uint64_t topic_id, uint32_t index, const void *arg);
    const void *arg;
    struct slice key;
    struct buf *out;
};

static void export_field(struct slice field, struct slice value, void *arg)
{
    struct state_export *x = arg;

    if (field.len <= FIELD_HEAD || !x->selects(be64_get(field.data), be32_get(field.data + 8), x->arg))
        return;
    buf_put_lslice(x->out, x->key);
    buf_put_lslice(x->out, field);
    buf_put_lslice(x->out, value);
}

void share_state_export(struct kv_ctx *c, bool (*selects)(uint64_t topic_id, uint32_t index, const void *arg),
                        const void *arg, struct buf *out)
{
    struct state_export x = {.selects = selects, .arg = arg, .out = out};
    struct buf keys = all_keys(c);

    for (struct reader r = reader_of(buf_slice(&keys)); reader_left(&r) != 0;) {
        x.key = reader_lslice(&r);
        if (slice_begins_with(x.key, SLICE_LIT(STATE_PREFIX)))
            (void)kv_hash_each(c, x.key, export_field, &x);
    }
    buf_fini(&keys);
}
