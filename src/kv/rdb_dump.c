#include "kv/rdb_dump.h"

#include "base/check.h"
#include "kv/bloom.h"
#include "kv/json.h"
#include "kv/stream.h"
#include "rdb/module_fields.h"
#include "rdb/stream.h"

/* ---- streams ---- */

static struct rdb_id to_rdb(struct kv_stream_id id)
{
    return (struct rdb_id){id.ms, id.seq};
}

struct dumped {
    struct kv_ctx *kv;
    struct slice key, group;
    struct buf *out;
    struct rdb_stream_nodes nodes;
    struct buf fields;
};

static void put_entry(struct kv_stream_entry *e, void *arg)
{
    struct dumped *d = arg;
    struct slice name, value;
    uint64_t pairs = e->pairs;

    buf_clear(&d->fields);
    while (e->pairs > 0) {
        kv_stream_pair(e, &name, &value);
        buf_put_lslice(&d->fields, name);
        buf_put_lslice(&d->fields, value);
    }
    rdb_stream_entry(&d->nodes, to_rdb(e->id), pairs, buf_slice(&d->fields));
}

static bool put_pending(const struct kv_pending_info *p, void *arg)
{
    struct buf *out = arg;

    rdb_put_raw_id(out, to_rdb(p->id));
    rdb_put_time(out, p->delivered_ms);
    rdb_put_count(out, p->deliveries);
    return true;
}

static bool put_owned_id(const struct kv_pending_info *p, void *arg)
{
    rdb_put_raw_id(arg, to_rdb(p->id));
    return true;
}

static void put_consumer(const struct kv_consumer_info *c, void *arg)
{
    struct dumped *d = arg;

    rdb_put_string(d->out, c->name);
    rdb_put_time(d->out, c->seen_ms);
    rdb_put_count(d->out, c->pending);
    kv_pending_each(d->kv, d->key, d->group, c->name, KV_STREAM_ID_MIN, KV_STREAM_ID_MAX, put_owned_id,
                    d->out);
}

static void put_group(const struct kv_group_info *g, void *arg)
{
    struct dumped *d = arg;

    d->group = g->name;
    rdb_put_string(d->out, g->name);
    rdb_put_id(d->out, to_rdb(g->last_id));
    rdb_put_count(d->out, (uint64_t)g->entries_read);
    rdb_put_count(d->out, g->pending);
    kv_pending_each(d->kv, d->key, g->name, SLICE_NONE, KV_STREAM_ID_MIN, KV_STREAM_ID_MAX, put_pending,
                    d->out);
    rdb_put_count(d->out, g->consumers);
    kv_consumer_each(d->kv, d->key, g->name, put_consumer, d);
}

static void dump_stream(struct kv_ctx *kv, struct slice key, struct buf *out)
{
    struct dumped d = {.kv = kv, .key = key, .out = out};
    struct kv_stream_info info;
    uint64_t n;

    CHECK(kv_stream_info(kv, key, &info) == 0);
    buf_put_u8(out, RDB_PUT_STREAM);
    kv_stream_range(kv, key, KV_STREAM_ID_MIN, KV_STREAM_ID_MAX, UINT64_MAX, false, put_entry, &d, &n);
    rdb_stream_end(&d.nodes, out);
    buf_fini(&d.fields);
    rdb_put_count(out, info.length);
    rdb_put_id(out, to_rdb(info.last_id));
    rdb_put_id(out, to_rdb(info.first));
    rdb_put_id(out, to_rdb(info.max_deleted));
    rdb_put_count(out, info.entries_added);
    rdb_put_count(out, info.groups);
    kv_group_each(kv, key, put_group, &d);
}

/* ---- JSON documents and Bloom filters ---- */

static void dump_document(const struct doc_value *root, struct buf *out)
{
    struct buf text = {0};

    doc_put_text(&text, root);
    rdb_module_put_begin(out, kv_type_name(KV_JSON), JSON_AS_TEXT);
    rdb_module_put_string(out, buf_slice(&text));
    buf_fini(&text);
}

static void dump_filter(const struct kv_bloom *b, struct buf *out)
{
    rdb_module_put_begin(out, kv_type_name(KV_BLOOM), BLOOM_VERSION);
    rdb_module_put_unsigned(out, bloom_items(b));
    rdb_module_put_unsigned(out, b->count);
    rdb_module_put_unsigned(out, b->options);
    rdb_module_put_unsigned(out, b->expansion);
    for (const struct bloom_layer *l = b->layers; l < b->layers + b->count; l++) {
        rdb_module_put_unsigned(out, l->capacity);
        rdb_module_put_double(out, l->error_rate);
        rdb_module_put_unsigned(out, l->hashes);
        rdb_module_put_double(out, l->bits_per_item);
        rdb_module_put_unsigned(out, 8 * l->bytes);
        rdb_module_put_unsigned(out, l->bits_log);
        rdb_module_put_string(out, slice_of(l->data, l->bytes));
        rdb_module_put_unsigned(out, l->items);
    }
}

static void module_value_dump(struct kv_ctx *kv, struct slice key, struct buf *out)
{
    const struct kv_json *document;
    const struct kv_bloom *filter;

    if (kv_json_get(kv, key, &document) == 0) {
        dump_document(&document->root, out);
    } else {
        CHECK(kv_bloom_get(kv, key, &filter) == 0);
        dump_filter(filter, out);
    }
    rdb_module_put_end(out);
}

/* ---- all types ---- */

static void put_field(struct slice name, struct slice value, void *arg)
{
    rdb_put_string(arg, name);
    rdb_put_string(arg, value);
}

static void put_name(struct slice name, struct slice value, void *arg)
{
    (void)value;
    rdb_put_string(arg, name);
}

static void put_member(struct slice member, double score, void *arg)
{
    rdb_put_string(arg, member);
    rdb_put_score(arg, score);
}

static void put_value(struct slice value, void *arg)
{
    rdb_put_string(arg, value);
}

struct timed_hash {
    struct kv_ctx *kv;
    struct slice key;
    int64_t first_ms;
    struct buf *out;
};

static void put_timed_field(struct slice name, struct slice value, void *arg)
{
    const struct timed_hash *h = arg;
    int64_t at = kv_field_expire_time(h->kv, h->key, name);

    rdb_put_time_after(h->out, h->first_ms, at < 0 ? 0 : at);
    put_field(name, value, h->out);
}

static int dump_timed_hash(struct kv_ctx *kv, struct slice key, uint64_t n, int64_t first_ms, struct buf *out)
{
    struct timed_hash h = {kv, key, first_ms, out};

    buf_put_u8(out, RDB_PUT_TIMED_HASH);
    rdb_put_time(out, first_ms);
    rdb_put_count(out, n);
    return kv_hash_each(kv, key, put_timed_field, &h);
}

enum kv_type dump_type(struct kv_ctx *kv, struct slice key)
{
    enum kv_type type = kv_key_type(kv, key);
    uint64_t n;

    return type == KV_HASH && kv_hash_len(kv, key, &n) == 0 && n == 0 ? KV_NONE : type;
}

void dump_value(struct kv_ctx *kv, struct slice key, enum kv_type type, struct buf *out)
{
    int64_t first = type == KV_HASH ? kv_fields_first(kv, key) : 0;
    uint64_t n;

    if (first == 0)
        dump_value_untimed(kv, key, type, out);
    else
        CHECK(kv_hash_len(kv, key, &n) == 0 && dump_timed_hash(kv, key, n, first, out) == 0);
}

void dump_value_untimed(struct kv_ctx *kv, struct slice key, enum kv_type type, struct buf *out)
{
    struct slice string;
    uint64_t n;
    int err = 0;

    switch (type) {
    case KV_STRING:
        err = kv_string_get(kv, key, &string);
        buf_put_u8(out, RDB_PUT_STRING);
        rdb_put_string(out, string);
        break;
    case KV_LIST:
        CHECK(kv_list_len(kv, key, &n) == 0);
        buf_put_u8(out, RDB_PUT_LIST);
        rdb_put_count(out, n);
        err = kv_list_range(kv, key, 0, -1, put_value, out, &n);
        break;
    case KV_SET:
    case KV_HASH:
        CHECK(kv_elements_len(kv, key, type, &n) == 0);
        buf_put_u8(out, type == KV_SET ? RDB_PUT_SET : RDB_PUT_HASH);
        rdb_put_count(out, n);
        err = kv_elements_each(kv, key, type, type == KV_SET ? put_name : put_field, out);
        break;
    case KV_ZSET:
        CHECK(kv_elements_len(kv, key, type, &n) == 0);
        buf_put_u8(out, RDB_PUT_ZSET);
        rdb_put_count(out, n);
        err = kv_zset_walk(kv, key, 0, n, false, put_member, out);
        break;
    case KV_STREAM:
        dump_stream(kv, key, out);
        break;
    case KV_JSON:
    case KV_BLOOM:
        module_value_dump(kv, key, out);
        break;
    case KV_NONE:
        UNREACHABLE();
    }
    CHECK(err == 0);
}
