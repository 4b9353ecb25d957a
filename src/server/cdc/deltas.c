/* Encodes a change to a large value as a list of deltas. Like the effects they come from (kinds.def), deltas
 * are absolute: each gives an element's current state. The snapshot can therefore emit a value in parts while
 * it is being modified, and applying all deltas in order reproduces the value. Edits of a JSON document are
 * relative, so the snapshot emits a document in one step. */
#include "kv/json_edit.h"
#include "server/cdc/private.h"

enum {
    PIECE_BYTES = 32 << 10,
    DELTAS_BYTES = 192 << 10, /* per record, plus at most one delta */
    ELEMENTS_AT_ONCE = 16,
    BITS_AT_ONCE = 2048,
};

static void open_delta(struct change *ch, const char *what)
{
    if (ch->deltas.len > DELTAS_BYTES)
        record_stage_deltas(ch, true);
    buf_put_str(&ch->deltas, ch->deltas.len == 0 ? "{\"do\":\"" : ",{\"do\":\"");
    buf_put_str(&ch->deltas, what);
    buf_put_u8(&ch->deltas, '"');
}

static void close_delta(struct change *ch)
{
    buf_put_u8(&ch->deltas, '}');
}

static struct buf *member(struct change *ch, const char *name)
{
    buf_put_str(&ch->deltas, ",\"");
    buf_put_str(&ch->deltas, name);
    buf_put_str(&ch->deltas, "\":");
    return &ch->deltas;
}

static struct slice piece_at(struct slice bytes, size_t at)
{
    return slice_of(bytes.data + at, MIN_OF(bytes.len - at, (size_t)PIECE_BYTES));
}

/* Data that might not fit in a record is sent in pieces before its delta. */
static void send_pieces(struct change *ch, struct slice bytes)
{
    for (size_t at = 0; bytes.len > PIECE_BYTES && at < bytes.len; at += PIECE_BYTES) {
        open_delta(ch, "piece");
        image_put_bytes(member(ch, "value"), piece_at(bytes, at));
        close_delta(ch);
    }
}

static void put_bytes(struct change *ch, const char *name, struct slice bytes)
{
    if (bytes.len <= PIECE_BYTES)
        image_put_bytes(member(ch, name), bytes);
    else
        buf_printf(member(ch, name), "{\"pieces\":%zu}", (bytes.len + PIECE_BYTES - 1) / PIECE_BYTES);
}

/* Opens a delta whose first member is a byte string. */
static void open_named(struct change *ch, const char *what, const char *name, struct slice bytes)
{
    send_pieces(ch, bytes);
    open_delta(ch, what);
    put_bytes(ch, name, bytes);
}

static void open_pair(struct change *ch, struct slice field, struct slice value)
{
    send_pieces(ch, field);
    send_pieces(ch, value);
    open_delta(ch, "put");
    put_bytes(ch, "field", field);
    put_bytes(ch, "value", value);
}

/* ---- delta types ---- */

static void clear(struct change *ch)
{
    open_delta(ch, "clear");
    close_delta(ch);
}

static void write_string(struct change *ch, uint64_t offset, struct slice bytes)
{
    for (size_t at = 0; at < bytes.len; at += PIECE_BYTES) {
        open_named(ch, "put", "value", piece_at(bytes, at));
        image_put_int(member(ch, "offset"), (int64_t)(offset + at));
        close_delta(ch);
    }
}

static void put_element(struct change *ch, enum kv_type type, struct slice name, struct slice value)
{
    if (type == KV_HASH)
        open_pair(ch, name, value);
    else
        open_named(ch, "put", "member", name);
    if (type == KV_ZSET)
        image_put_score(member(ch, "score"), value);
    close_delta(ch);
}

static void expire_field(struct change *ch, struct slice field, int64_t at_ms)
{
    open_named(ch, "expire", "field", field);
    if (at_ms == 0)
        buf_put_str(member(ch, "at"), "null");
    else
        image_put_int(member(ch, "at"), at_ms);
    close_delta(ch);
}

static void put_item(struct change *ch, int64_t index, struct slice value)
{
    open_named(ch, "put", "value", value);
    image_put_int(member(ch, "index"), index);
    close_delta(ch);
}

static void remove_items(struct change *ch, const char *which, int64_t index)
{
    open_delta(ch, "remove");
    image_put_int(member(ch, which), index);
    close_delta(ch);
}

static void put_pair(struct change *ch, struct kv_stream_id id, uint64_t index, struct slice field,
                     struct slice value)
{
    open_pair(ch, field, value);
    image_put_id(member(ch, "id"), id);
    image_put_int(member(ch, "index"), (int64_t)index);
    close_delta(ch);
}

static void remove_entries(struct change *ch, const char *which, struct kv_stream_id id)
{
    open_delta(ch, "remove");
    image_put_id(member(ch, which), id);
    close_delta(ch);
}

/* Path and value are JSON texts inside strings, so that they can be sent in pieces. */
static void edit_document(struct change *ch, enum doc_operation operation, const struct doc_value *path,
                          const struct doc_value *argument)
{
    static const char *const names[] = {
        [DOC_PUT] = "put",       [DOC_MERGE] = "merge",   [DOC_APPEND] = "append",
        [DOC_INSERT] = "insert", [DOC_DELETE] = "delete", [DOC_REMOVE] = "remove"};
    struct buf path_text = {0}, value_text = {0};

    doc_put_text(&path_text, path);
    doc_put_text(&value_text, argument);
    send_pieces(ch, buf_slice(&path_text));
    send_pieces(ch, buf_slice(&value_text));
    open_delta(ch, names[operation]);
    put_bytes(ch, "path", buf_slice(&path_text));
    put_bytes(ch, "value", buf_slice(&value_text));
    close_delta(ch);
    buf_fini(&path_text);
    buf_fini(&value_text);
}

static void put_document(struct change *ch, const struct doc_value *root)
{
    edit_document(ch, DOC_PUT, &(struct doc_value){.type = DOC_ARRAY}, root);
}

static void open_filter(struct change *ch, const char *what, uint64_t layer)
{
    open_delta(ch, what);
    image_put_int(member(ch, "filter"), (int64_t)layer);
}

void deltas_begin(struct change *ch, bool from_nothing)
{
    if (ch->key.len > KEY_MAX) {
        open_named(ch, "name", "value", ch->key);
        close_delta(ch);
    }
    if (from_nothing)
        clear(ch);
}

/* ---- deltas from effects that this thread just wrote ---- */

static struct slice rest_of(struct reader *r)
{
    return reader_slice(r, reader_left(r));
}

static void read_elements(struct change *ch, enum kv_type type, struct reader *r)
{
    while (reader_left(r) != 0) {
        struct slice name = reader_lslice(r);

        put_element(ch, type, name, type == KV_SET ? SLICE_NONE : reader_lslice(r));
    }
}

static void read_removed(struct change *ch, const char *name, struct reader *r)
{
    while (reader_left(r) != 0) {
        open_named(ch, "remove", name, reader_lslice(r));
        close_delta(ch);
    }
}

static void read_times(struct change *ch, struct reader *r)
{
    while (reader_left(r) != 0) {
        int64_t at_ms = reader_varint(r);

        expire_field(ch, reader_lslice(r), at_ms);
    }
}

static void read_entries(struct change *ch, struct reader *r)
{
    (void)reader_uvarint(r); /* entries-added */
    while (reader_left(r) != 0) {
        struct kv_stream_id id = kv_stream_id_read(r);

        for (uint64_t i = 0, pairs = reader_uvarint(r); i < pairs; i++) {
            struct slice field = reader_lslice(r);

            put_pair(ch, id, i, field, reader_lslice(r));
        }
    }
}

static void read_listed_ids(struct change *ch, struct reader *r)
{
    for (struct kv_stream_id id = {0, 0}; reader_left(r) != 0;) {
        id.ms += (uint64_t)reader_varint(r);
        id.seq = reader_uvarint(r);
        remove_entries(ch, "id", id);
    }
}

static void read_document(struct change *ch, struct reader *r)
{
    struct doc_value root;

    (void)reader_uvarint(r); /* the version */
    CHECK(doc_read_cbor(r, NULL, &root) == 0);
    clear(ch);
    put_document(ch, &root);
    doc_fini(&root);
}

static void read_edits(struct change *ch, struct reader *r)
{
    (void)reader_uvarint(r); /* the version */
    while (reader_left(r) != 0) {
        struct doc_edit e;

        CHECK(doc_edit_read(r, &e) == 0);
        edit_document(ch, e.operation, &e.path, &e.argument);
        doc_edit_fini(&e);
    }
}

static void read_bloom_layer(struct change *ch, struct reader *r)
{
    struct bloom_layer l;

    open_filter(ch, "create", reader_uvarint(r));
    bloom_read_layer(r, &(struct kv_bloom){0}, &l);
    buf_put_u8(&ch->deltas, ',');
    image_put_bloom_layer(&ch->deltas, &l);
    close_delta(ch);
}

static void read_bloom_range(struct change *ch, struct reader *r)
{
    uint64_t layer = reader_uvarint(r), offset = reader_uvarint(r);
    struct slice bytes = rest_of(r);

    for (size_t at = 0; at < bytes.len; at += PIECE_BYTES) {
        open_filter(ch, "put", layer);
        put_bytes(ch, "value", piece_at(bytes, at));
        image_put_int(member(ch, "offset"), (int64_t)(offset + at));
        close_delta(ch);
    }
}

static void read_bloom_bits(struct change *ch, struct reader *r)
{
    uint64_t layer = reader_uvarint(r), items = reader_uvarint(r);

    while (reader_left(r) != 0) {
        struct buf *out;

        open_filter(ch, "set", layer);
        image_put_int(member(ch, "items"), (int64_t)items);
        out = member(ch, "positions");
        for (int i = 0; i < BITS_AT_ONCE && reader_left(r) != 0; i++) {
            buf_put_u8(out, i == 0 ? '[' : ',');
            image_put_int(out, (int64_t)reader_uvarint(r));
        }
        buf_put_u8(out, ']');
        close_delta(ch);
    }
}

void deltas_of_effect(struct change *ch, const struct effect *e)
{
    struct reader r = reader_of(e->value);
    uint64_t offset;

    switch (e->kind) {
    case EFFECT_KV_DEL:
        clear(ch);
        break;
    case EFFECT_KV_STRING_SET:
        (void)reader_varint(&r); /* the TTL, which is in the image */
        clear(ch);
        write_string(ch, 0, rest_of(&r));
        break;
    case EFFECT_KV_STRING_RANGE:
        offset = reader_uvarint(&r);
        write_string(ch, offset, rest_of(&r));
        break;
    case EFFECT_KV_HASH_SET:
        read_elements(ch, KV_HASH, &r);
        break;
    case EFFECT_KV_SET_ADD:
        read_elements(ch, KV_SET, &r);
        break;
    case EFFECT_KV_ZSET_ADD:
        read_elements(ch, KV_ZSET, &r);
        break;
    case EFFECT_KV_HASH_DEL:
        read_removed(ch, "field", &r);
        break;
    case EFFECT_KV_SET_REM:
    case EFFECT_KV_ZSET_REM:
        read_removed(ch, "member", &r);
        break;
    case EFFECT_KV_HASH_TIMES:
        read_times(ch, &r);
        break;
    case EFFECT_KV_LIST_PUT:
        for (int64_t index = reader_varint(&r); reader_left(&r) != 0; index++)
            put_item(ch, index, reader_lslice(&r));
        break;
    case EFFECT_KV_LIST_HEAD:
    case EFFECT_KV_LIST_TAIL:
        remove_items(ch, e->kind == EFFECT_KV_LIST_HEAD ? "below" : "from", reader_varint(&r));
        break;
    case EFFECT_KV_STREAM_ADD:
        read_entries(ch, &r);
        break;
    case EFFECT_KV_STREAM_TRIM:
        remove_entries(ch, "through", kv_stream_id_read(&r));
        break;
    case EFFECT_KV_STREAM_DEL:
        read_listed_ids(ch, &r);
        break;
    case EFFECT_KV_JSON_SET:
        read_document(ch, &r);
        break;
    case EFFECT_KV_JSON_EDIT:
        read_edits(ch, &r);
        break;
    case EFFECT_KV_BLOOM_LAYER:
        read_bloom_layer(ch, &r);
        break;
    case EFFECT_KV_BLOOM_RANGE:
        read_bloom_range(ch, &r);
        break;
    case EFFECT_KV_BLOOM_BITS:
        read_bloom_bits(ch, &r);
        break;
    default: /* no element has changed */
        break;
    }
}

/* ---- deltas from an existing value ---- */

struct value_reader {
    struct change *ch;
    struct kv_ctx *kv;
    struct deltas_cursor *c;
};

static void emit_element(struct slice name, struct slice value, void *arg)
{
    const struct value_reader *r = arg;
    int64_t at_ms = r->c->type == KV_HASH ? kv_field_expire_time(r->kv, r->ch->key, name) : -1;

    put_element(r->ch, r->c->type, name, value);
    if (at_ms > 0)
        expire_field(r->ch, name, at_ms);
}

static void emit_item(struct slice value, void *arg)
{
    const struct value_reader *r = arg;

    put_item(r->ch, r->c->at++, value);
}

static void emit_entry(struct kv_stream_entry *e, void *arg)
{
    const struct value_reader *r = arg;
    struct slice field, value;

    for (uint64_t i = 0; e->pairs != 0; i++) {
        kv_stream_pair(e, &field, &value);
        put_pair(r->ch, e->id, i, field, value);
    }
    r->c->id = e->id;
}

static bool emit_string(struct value_reader *r)
{
    struct slice all, piece;

    if (kv_string_get(r->kv, r->ch->key, &all) != 0 || (size_t)r->c->at >= all.len)
        return false;
    piece = piece_at(all, (size_t)r->c->at);
    write_string(r->ch, (uint64_t)r->c->at, piece);
    r->c->at += (int64_t)piece.len;
    return r->c->at < r->c->end;
}

static bool emit_list(struct value_reader *r)
{
    int64_t first = kv_list_first_index(r->kv, r->ch->key), place;
    uint64_t n;

    r->c->at = MAX_OF(r->c->at, first);
    place = r->c->at - first;
    (void)kv_list_range(r->kv, r->ch->key, place, place + ELEMENTS_AT_ONCE - 1, emit_item, r, &n);
    return n != 0 && r->c->at < r->c->end;
}

static bool emit_stream(struct value_reader *r)
{
    uint64_t n;

    (void)kv_stream_range(r->kv, r->ch->key, r->c->id, r->c->last_id, ELEMENTS_AT_ONCE, false, emit_entry, r,
                          &n);
    return n == ELEMENTS_AT_ONCE && kv_stream_id_next(&r->c->id);
}

static bool emit_document(struct value_reader *r)
{
    const struct kv_json *document;

    CHECK(kv_json_get(r->kv, r->ch->key, &document) == 0);
    put_document(r->ch, &document->root);
    return false;
}

static bool emit_bloom(struct value_reader *r)
{
    const struct kv_bloom *filter;
    struct effect e = {0};
    struct buf value = {0};
    bool more;

    CHECK(kv_bloom_get(r->kv, r->ch->key, &filter) == 0);
    more = bloom_next_effect(filter, &r->c->bloom, PIECE_BYTES, &value, &e.kind);
    e.value = buf_slice(&value);
    if (value.len != 0)
        deltas_of_effect(r->ch, &e);
    buf_fini(&value);
    return more;
}

/* Elements added after this end are emitted by the write that adds them. */
static void init_cursor(struct value_reader *r)
{
    struct kv_stream_info info;

    *r->c = (struct deltas_cursor){.type = r->ch->now.type, .at = kv_list_first_index(r->kv, r->ch->key)};
    r->c->end = r->c->at + (int64_t)r->ch->now.length;
    if (kv_stream_info(r->kv, r->ch->key, &info) == 0)
        r->c->last_id = info.last;
}

bool deltas_of_value(struct change *ch, struct kv_ctx *kv, struct deltas_cursor *c)
{
    struct value_reader r = {ch, kv, c};

    if (c->type != ch->now.type) {
        init_cursor(&r);
        deltas_begin(ch, true);
    }
    switch (c->type) {
    case KV_STRING:
        return emit_string(&r);
    case KV_LIST:
        return emit_list(&r);
    case KV_STREAM:
        return emit_stream(&r);
    case KV_JSON:
        return emit_document(&r);
    case KV_BLOOM:
        return emit_bloom(&r);
    default:
        c->scan = kv_elements_scan(kv, ch->key, c->type, c->scan, ELEMENTS_AT_ONCE, emit_element, &r);
        return c->scan != 0;
    }
}
