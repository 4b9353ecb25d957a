/* Encodes keys and values as JSON images for CDC records. The encoding is lossless: binary data is base64. */
#include <inttypes.h>
#include <math.h>
#include <openssl/sha.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/decimal.h"
#include "base/utf8.h"
#include "sasl/base64.h"
#include "server/cdc/private.h"

struct key_summary key_summary_of(struct kv_ctx *kv, struct slice key)
{
    struct key_summary o = {.type = kv_key_type(kv, key)};
    struct kv_stream_info info;
    const struct kv_json *document;
    const struct kv_bloom *filter;

    if (o.type == KV_NONE)
        return o;
    o.expires_at = MAX_OF(kv_key_expire_time(kv, key), (int64_t)0);
    if (o.type == KV_STRING) {
        (void)kv_string_len(kv, key, &o.length);
        o.bytes = o.length;
        return o;
    }
    (void)kv_key_bytes(kv, key, &o.bytes);
    if (o.type == KV_LIST)
        (void)kv_list_len(kv, key, &o.length);
    else if (o.type == KV_JSON && kv_json_get(kv, key, &document) == 0)
        o.length = doc_is_container(&document->root) ? document->root.len : 1;
    else if (o.type == KV_BLOOM && kv_bloom_get(kv, key, &filter) == 0)
        o.length = bloom_items(filter);
    else if (o.type != KV_STREAM)
        (void)kv_elements_len(kv, key, o.type, &o.length);
    else if (kv_stream_info(kv, key, &info) == 0)
        o.length = info.length;
    return o;
}

/* ---- scalars ---- */

void image_put_int(struct buf *out, int64_t n)
{
    buf_advance(out, decimal_put_signed(buf_reserve(out, DECIMAL_MAX), n));
}

/* Other control characters would take six bytes each. */
static bool is_text(struct slice s)
{
    for (size_t i = 0; i < s.len; i++)
        if (s.data[i] < ' ' && s.data[i] != '\t' && s.data[i] != '\n' && s.data[i] != '\r')
            return false;
    return utf8_is_valid(s);
}

static void put_text(struct buf *out, struct slice s)
{
    uint8_t *start = buf_reserve(out, 2 * s.len + 2), *p = start;

    *p++ = '"';
    for (size_t i = 0; i < s.len; i++) {
        uint8_t c = s.data[i];

        if (c == '"' || c == '\\' || c < ' ')
            *p++ = '\\';
        *p++ = c == '\t' ? 't' : c == '\n' ? 'n' : c == '\r' ? 'r' : c;
    }
    *p++ = '"';
    buf_advance(out, (size_t)(p - start));
}

/* ASCII that needs no escape, as most keys and many values are. */
static bool is_plain(struct slice s)
{
    for (size_t i = 0; i < s.len; i++)
        if (s.data[i] < ' ' || s.data[i] > '~' || s.data[i] == '"' || s.data[i] == '\\')
            return false;
    return true;
}

void image_put_bytes(struct buf *out, struct slice bytes)
{
    if (is_plain(bytes)) {
        buf_put_u8(out, '"');
        buf_put_slice(out, bytes);
        buf_put_u8(out, '"');
        return;
    }
    if (is_text(bytes)) {
        put_text(out, bytes);
        return;
    }
    buf_put_str(out, "{\"base64\":\"");
    base64_put(out, bytes);
    buf_put_str(out, "\"}");
}

void image_put_key(struct buf *out, struct slice key)
{
    uint8_t digest[SHA256_DIGEST_LENGTH];

    if (key.len <= KEY_MAX) {
        image_put_bytes(out, key);
        return;
    }
    SHA256(key.data, key.len, digest);
    buf_put_str(out, "{\"sha256\":\"");
    for (size_t i = 0; i < sizeof(digest); i++)
        buf_printf(out, "%02x", digest[i]);
    buf_put_str(out, "\"}");
}

/* The fewest digits that give the same double. JSON has no infinity. */
void image_put_score(struct buf *out, struct slice stored)
{
    double score = zset_score(stored);
    char text[32];

    if (isinf(score)) {
        buf_put_str(out, score > 0 ? "\"inf\"" : "\"-inf\"");
        return;
    }
    for (int digits = 15; digits <= 17; digits++) {
        (void)snprintf(text, sizeof(text), "%.*g", digits, score);
        if (strtod(text, NULL) == score)
            break;
    }
    buf_put_str(out, text);
}

void image_put_id(struct buf *out, struct kv_stream_id id)
{
    buf_printf(out, "\"%llu-%llu\"", (unsigned long long)id.ms, (unsigned long long)id.seq);
}

void image_put_bloom_layer(struct buf *out, const struct bloom_layer *l)
{
    buf_printf(out,
               "\"capacity\":%" PRIu64 ",\"items\":%" PRIu64 ",\"hashes\":%" PRIu64 ",\"bits\":%" PRIu64
               ",\"error_rate\":",
               l->capacity, l->items, l->hashes, bloom_layer_bits(l));
    doc_put_text(out, &(struct doc_value){.type = DOC_DOUBLE, .real = l->error_rate});
}

void image_put_open(struct buf *out, struct slice key, const struct key_summary *o)
{
    buf_put_str(out, "{\"key\":");
    image_put_key(out, key);
    buf_put_str(out, ",\"type\":\"");
    buf_put_str(out, kv_type_name(o->type));
    buf_put_str(out, "\",\"expires_at\":");
    if (o->expires_at == 0)
        buf_put_str(out, "null");
    else
        image_put_int(out, o->expires_at);
    buf_put_str(out, ",\"length\":");
    image_put_int(out, (int64_t)o->length);
}

/* ---- whole values ---- */

struct encoder {
    struct buf *out;
    size_t end_max;
    struct kv_ctx *kv;
    struct slice key;
    bool in_pairs; /* a hash field is not a valid JSON member name */
};

/* Returns false once the size limit is exceeded. */
static bool next_item(struct encoder *l)
{
    uint8_t last = l->out->data[l->out->len - 1];

    if (l->out->len > l->end_max)
        return false;
    if (last != '[' && last != '{')
        buf_put_u8(l->out, ',');
    return true;
}

static void put_item(struct slice value, void *arg)
{
    struct encoder *l = arg;

    if (next_item(l))
        image_put_bytes(l->out, value);
}

static void put_member(struct slice member, struct slice value, void *arg)
{
    (void)value;
    put_item(member, arg);
}

static void put_scored(struct slice member, struct slice score, void *arg)
{
    struct encoder *l = arg;

    if (!next_item(l))
        return;
    buf_put_str(l->out, "{\"member\":");
    image_put_bytes(l->out, member);
    buf_put_str(l->out, ",\"score\":");
    image_put_score(l->out, score);
    buf_put_u8(l->out, '}');
}

static void put_entry(struct kv_stream_entry *e, void *arg)
{
    struct encoder *l = arg;
    struct slice name, value;

    if (!next_item(l))
        return;
    buf_put_str(l->out, "{\"id\":");
    image_put_id(l->out, e->id);
    buf_put_str(l->out, ",\"fields\":[");
    while (e->pairs != 0) {
        kv_stream_pair(e, &name, &value);
        put_item(name, l);
        put_item(value, l);
    }
    buf_put_str(l->out, "]}");
}

static void note_binary_field(struct slice field, struct slice value, void *arg)
{
    (void)value;
    ((struct encoder *)arg)->in_pairs |= !is_text(field);
}

static bool open_field(struct encoder *l, struct slice field)
{
    if (!next_item(l))
        return false;
    buf_put_str(l->out, l->in_pairs ? "[" : "");
    image_put_bytes(l->out, field);
    buf_put_u8(l->out, l->in_pairs ? ',' : ':');
    return true;
}

static void put_field(struct slice field, struct slice value, void *arg)
{
    struct encoder *l = arg;

    if (!open_field(l, field))
        return;
    image_put_bytes(l->out, value);
    buf_put_str(l->out, l->in_pairs ? "]" : "");
}

static void put_field_time(struct slice field, struct slice value, void *arg)
{
    struct encoder *l = arg;
    int64_t at_ms = kv_field_expire_time(l->kv, l->key, field);

    (void)value;
    if (at_ms < 0 || !open_field(l, field))
        return;
    image_put_int(l->out, at_ms);
    buf_put_str(l->out, l->in_pairs ? "]" : "");
}

static void put_fields(struct encoder *l, kv_element_fn *fn)
{
    buf_put_u8(l->out, l->in_pairs ? '[' : '{');
    (void)kv_hash_each(l->kv, l->key, fn, l);
    buf_put_u8(l->out, l->in_pairs ? ']' : '}');
}

static void put_hash(struct encoder *l)
{
    (void)kv_hash_each(l->kv, l->key, note_binary_field, l);
    put_fields(l, put_field);
    if (kv_fields_first(l->kv, l->key) == 0)
        return;
    buf_put_str(l->out, ",\"fields_expire_at\":");
    put_fields(l, put_field_time);
}

static void put_array(struct encoder *l, enum kv_type type)
{
    uint64_t n;

    buf_put_u8(l->out, '[');
    if (type == KV_LIST)
        (void)kv_list_range(l->kv, l->key, 0, -1, put_item, l, &n);
    else if (type == KV_STREAM)
        (void)kv_stream_range(l->kv, l->key, KV_STREAM_ID_MIN, KV_STREAM_ID_MAX, UINT64_MAX, false, put_entry,
                              l, &n);
    else
        (void)kv_elements_each(l->kv, l->key, type, type == KV_SET ? put_member : put_scored, l);
    buf_put_u8(l->out, ']');
}

static void put_document(struct encoder *l)
{
    const struct kv_json *document;

    CHECK(kv_json_get(l->kv, l->key, &document) == 0);
    doc_put_text(l->out, &document->root);
}

static void put_bloom(struct encoder *l)
{
    const struct kv_bloom *b;

    CHECK(kv_bloom_get(l->kv, l->key, &b) == 0);
    buf_put_u8(l->out, '[');
    for (uint32_t i = 0; i < b->count && next_item(l); i++) {
        buf_put_u8(l->out, '{');
        image_put_bloom_layer(l->out, &b->layers[i]);
        buf_put_str(l->out, ",\"value\":");
        image_put_bytes(l->out, slice_of(b->layers[i].data, b->layers[i].bytes));
        buf_put_u8(l->out, '}');
    }
    buf_put_u8(l->out, ']');
}

bool image_put_whole(struct buf *out, struct kv_ctx *kv, struct slice key, const struct key_summary *o)
{
    size_t from = out->len;
    struct encoder l = {.out = out, .end_max = from + IMAGE_TEXT_MAX, .kv = kv, .key = key};
    struct slice string;

    image_put_open(out, key, o);
    if (o->type == KV_LIST) {
        buf_put_str(out, ",\"first_index\":");
        image_put_int(out, kv_list_first_index(kv, key));
    }
    buf_put_str(out, ",\"value\":");
    if (o->type == KV_HASH)
        put_hash(&l);
    else if (o->type == KV_JSON)
        put_document(&l);
    else if (o->type == KV_BLOOM)
        put_bloom(&l);
    else if (o->type != KV_STRING)
        put_array(&l, o->type);
    else if (kv_string_get(kv, key, &string) == 0)
        image_put_bytes(out, string);
    buf_put_u8(out, '}');
    if (out->len <= l.end_max)
        return true;
    out->len = from;
    return false;
}
