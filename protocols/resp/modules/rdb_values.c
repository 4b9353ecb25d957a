/* Reads JSON documents and Bloom filters in the formats that Redis exchanges (kv/rdb_dump.h). */
#include "base/mem.h"
#include "kv/rdb_dump.h"
#include "protocols/resp/modules/modules.h"
#include "rdb/module_fields.h"

/* ---- reading ---- */

static int read_document(struct slice encoded, unsigned version, struct doc_value *ret)
{
    struct doc_meter meter = {.max = DOC_BYTES_MAX};
    struct reader cbor = reader_of(encoded);
    struct doc_syntax_error why;
    int err =
        version == JSON_AS_TEXT ? doc_parse(encoded, &meter, ret, &why) : doc_read_cbor(&cbor, &meter, ret);

    return err == ERR_SYNTAX ? ERR_MALFORMED : err;
}

static int read_layer(struct reader *r, struct buf *room, struct kv_bloom *b)
{
    struct bloom_layer l = {0};
    struct slice data;
    uint64_t bits;
    int err;

    l.capacity = rdb_module_read_unsigned(r);
    l.error_rate = rdb_module_read_double(r);
    l.hashes = rdb_module_read_unsigned(r);
    l.bits_per_item = rdb_module_read_double(r);
    bits = rdb_module_read_unsigned(r);
    l.bits_log = rdb_module_read_unsigned(r);
    data = rdb_module_read_string(r, room);
    l.bytes = data.len;
    l.items = rdb_module_read_unsigned(r);
    err = r->bad || bits != 8 * l.bytes ? ERR_MALFORMED : bloom_append_layer(b, &l);
    if (err == 0)
        b->layers[b->count - 1].data = memcpy(mem_alloc(data.len), data.data, data.len);
    return err;
}

static int read_filter(struct reader *r, struct buf *room, struct kv_bloom *b)
{
    uint64_t items = rdb_module_read_unsigned(r), layers = rdb_module_read_unsigned(r);
    int err = layers == 0 ? ERR_MALFORMED : 0;

    b->options = rdb_module_read_unsigned(r);
    b->expansion = rdb_module_read_unsigned(r);
    while (err == 0 && b->count < layers)
        err = read_layer(r, room, b);
    return err == 0 && items != bloom_items(b) ? ERR_MALFORMED : err;
}

int module_value_read(struct reader *r, struct module_value *v)
{
    char name[RDB_MODULE_NAME_LEN + 1];
    unsigned version = rdb_module_read_id(r, name);
    struct buf room = {0};
    int err = ERR_UNSUPPORTED;

    if (strcmp(name, kv_type_name(KV_JSON)) == 0 && (version == JSON_AS_TEXT || version == JSON_AS_CBOR))
        err = read_document(rdb_module_read_string(r, &room), version, &v->document);
    else if (strcmp(name, kv_type_name(KV_BLOOM)) == 0 && version == BLOOM_VERSION)
        err = read_filter(r, &room, &v->filter);
    buf_fini(&room);
    rdb_module_read_end(r);
    return err == 0 && r->bad ? ERR_MALFORMED : err;
}

uint64_t module_value_log_bytes(const struct module_value *v, struct slice key)
{
    return v->filter.count != 0 ? kv_bloom_log_bytes(&v->filter, key) : doc_bytes(&v->document);
}

void module_value_store(struct module_value *v, struct kv_ctx *kv, struct slice key)
{
    if (v->filter.count != 0)
        kv_bloom_create(kv, key, &v->filter);
    else
        kv_json_set_take(kv, key, &v->document);
}

void module_value_fini(struct module_value *v)
{
    doc_fini(&v->document);
    bloom_fini(&v->filter);
}

/* ---- the header of BF.SCANDUMP; little endian ---- */

struct __attribute__((packed)) dumped_filter {
    uint64_t items;
    uint32_t layers, options, expansion;
};

struct __attribute__((packed)) dumped_layer {
    uint64_t bytes, bits, items;
    double error_rate, bits_per_item;
    uint32_t hashes;
    uint64_t capacity;
    uint8_t bits_log;
};

void bloom_header_write(struct buf *out, const struct kv_bloom *b)
{
    struct dumped_filter head = {bloom_items(b), b->count, (uint32_t)b->options, (uint32_t)b->expansion};

    buf_put(out, &head, sizeof(head));
    for (const struct bloom_layer *l = b->layers; l < b->layers + b->count; l++) {
        struct dumped_layer d = {l->bytes,         8 * l->bytes,        l->items,    l->error_rate,
                                 l->bits_per_item, (uint32_t)l->hashes, l->capacity, (uint8_t)l->bits_log};

        buf_put(out, &d, sizeof(d));
    }
}

int bloom_header_read(struct slice header, struct kv_bloom *ret)
{
    struct dumped_filter head = {0};
    struct dumped_layer d;
    int err = 0;

    if (header.len >= sizeof(head))
        memcpy(&head, header.data, sizeof(head));
    *ret = (struct kv_bloom){.options = head.options, .expansion = head.expansion};
    if (head.layers == 0 || header.len != sizeof(head) + head.layers * sizeof(d))
        return ERR_MALFORMED;
    for (size_t at = sizeof(head); at < header.len && err == 0; at += sizeof(d)) {
        struct bloom_layer l;

        memcpy(&d, header.data + at, sizeof(d));
        l = (struct bloom_layer){d.capacity, d.items,      d.hashes,        d.bytes,
                                 d.bits_log, d.error_rate, d.bits_per_item, NULL};
        err = d.bits != 8 * d.bytes ? ERR_MALFORMED : bloom_append_layer(ret, &l);
    }
    return err == 0 && head.items != bloom_items(ret) ? ERR_MALFORMED : err;
}
