#include "rdb/stream.h"

#include <stdio.h>

#include "base/err.h"
#include "rdb/decode.h"

enum { DELETED = 1, SAME_FIELDS = 2 }; /* flags of an entry */
enum { NODE_ENTRIES = 100, NODE_BYTES = 4096 };

/* ---- reading ---- */

struct parser {
    rdb_stream_fn *fn;
    void *arg;
    struct buf names, fields; /* lslices */
};

static void keep_item(struct buf *b, struct packed_item item)
{
    char digits[24];

    if (item.is_number)
        item.text =
            slice_of(digits, (size_t)snprintf(digits, sizeof(digits), "%lld", (long long)item.number));
    buf_put_lslice(b, item.text);
}

/* Reads an item count, which cannot exceed the remaining bytes. */
static uint64_t next_count(struct reader *r)
{
    struct packed_item item = listpack_next(r);

    if (!item.is_number || item.number < 0 || (uint64_t)item.number > reader_left(r))
        r->bad = 1;
    return r->bad ? 0 : (uint64_t)item.number;
}

static int read_entry(struct parser *w, struct reader *r, struct rdb_id first, uint64_t fields)
{
    struct rdb_stream_part part = {.what = RDB_ENTRY};
    int64_t flags = listpack_next(r).number;
    struct reader names = reader_of(buf_slice(&w->names));

    part.id.ms = first.ms + (uint64_t)listpack_next(r).number;
    part.id.seq = first.seq + (uint64_t)listpack_next(r).number;
    part.pairs = flags & SAME_FIELDS ? fields : next_count(r);
    buf_clear(&w->fields);
    for (uint64_t i = 0; i < part.pairs && !r->bad; i++) {
        if (flags & SAME_FIELDS)
            buf_put_lslice(&w->fields, reader_lslice(&names));
        else
            keep_item(&w->fields, listpack_next(r));
        keep_item(&w->fields, listpack_next(r));
    }
    listpack_next(r); /* lp-count, for reverse traversal */
    part.fields = buf_slice(&w->fields);
    return r->bad ? ERR_MALFORMED : flags & DELETED ? 0 : w->fn(&part, w->arg);
}

static int read_node(struct parser *w, struct slice key, struct slice listpack)
{
    struct reader r, id = reader_of(key);
    struct rdb_id first;
    uint64_t fields;
    int err = listpack_open(listpack, &r);

    first.ms = reader_be64(&id);
    first.seq = reader_be64(&id);
    if (err != 0 || id.bad || reader_left(&id) != 0)
        return ERR_MALFORMED;
    listpack_next(&r); /* entries */
    listpack_next(&r); /* deleted entries, which are still stored */
    fields = next_count(&r);
    buf_clear(&w->names);
    for (uint64_t i = 0; i < fields && !r.bad; i++)
        keep_item(&w->names, listpack_next(&r));
    listpack_next(&r);
    while (err == 0 && !r.bad && reader_left(&r) > 0 && *r.p != 0xff)
        err = read_entry(w, &r, first, fields);
    return err != 0 ? err : !r.bad && reader_left(&r) == 1 ? 0 : ERR_MALFORMED;
}

static int read_nodes(struct parser *w, struct reader *r)
{
    struct buf buffers[2] = {0};
    uint8_t digits[24];
    struct slice key, listpack;
    int err = 0;

    for (uint64_t n = rdb_read_count(r); n > 0 && err == 0; n--) {
        err = rdb_read_string(r, &buffers[0], digits, &key);
        if (err == 0)
            err = rdb_read_string(r, &buffers[1], digits, &listpack);
        if (err == 0)
            err = read_node(w, key, listpack);
    }
    buf_fini(&buffers[0]);
    buf_fini(&buffers[1]);
    return err;
}

static struct rdb_id read_id(struct reader *r)
{
    uint64_t ms = rdb_read_length(r);

    return (struct rdb_id){ms, rdb_read_length(r)};
}

static struct rdb_id read_raw_id(struct reader *r)
{
    uint64_t ms = reader_be64(r);

    return (struct rdb_id){ms, reader_be64(r)};
}

static int64_t read_time(struct reader *r)
{
    const uint8_t *p = reader_take(r, 8);
    int64_t ms = 0;

    if (p != NULL)
        memcpy(&ms, p, sizeof(ms));
    return ms;
}

static int emit(struct parser *w, const struct reader *r, const struct rdb_stream_part *part)
{
    return r->bad ? ERR_MALFORMED : w->fn(part, w->arg);
}

static int read_state(struct parser *w, struct reader *r, uint8_t type)
{
    struct rdb_stream_part part = {.what = RDB_STATE};
    uint64_t length = rdb_read_length(r);

    part.id = read_id(r);
    part.entries_added = length;
    if (type != 15) {
        read_id(r); /* the first id, implied by the entries */
        part.max_deleted = read_id(r);
        part.entries_added = rdb_read_length(r);
    }
    return emit(w, r, &part);
}

static int read_consumer_pel(struct parser *w, struct reader *r)
{
    struct rdb_stream_part owned = {.what = RDB_CONSUMER_PENDING};
    int err = 0;

    for (uint64_t n = rdb_read_count(r); n > 0 && err == 0; n--) {
        owned.id = read_raw_id(r);
        err = emit(w, r, &owned);
    }
    return err;
}

static int read_consumer(struct parser *w, struct reader *r, uint8_t type, struct buf *scratch)
{
    struct rdb_stream_part part = {.what = RDB_CONSUMER};
    uint8_t digits[24];
    int err = rdb_read_string(r, scratch, digits, &part.name);

    part.seen_ms = part.active_ms = read_time(r);
    if (type >= 21)
        part.active_ms = read_time(r);
    if (err == 0)
        err = emit(w, r, &part);
    return err != 0 ? err : read_consumer_pel(w, r);
}

static int ignore(const struct rdb_stream_part *p, void *arg)
{
    (void)p;
    (void)arg;
    return 0;
}

static bool is_at_zero(const struct reader *r)
{
    return reader_left(r) > 0 && *r->p == 0;
}

/* A consumer with the empty name is reported last, so that released entries join its pending list. */
static int read_consumers(struct parser *w, struct reader *r, uint8_t type, struct buf *scratch)
{
    const struct rdb_stream_part unnamed = {.what = RDB_CONSUMER, .name = SLICE_LIT(""), .active_ms = -1};
    struct parser silent = {.fn = ignore};
    struct reader nameless = {0};
    int err = 0;

    for (uint64_t n = rdb_read_count(r); n > 0 && err == 0; n--) {
        bool later = type >= 27 && nameless.p == NULL && is_at_zero(r);

        if (later)
            nameless = *r;
        err = read_consumer(later ? &silent : w, r, type, scratch);
    }
    if (err != 0 || type < 27)
        return err;
    if (nameless.p != NULL)
        err = read_consumer(w, &nameless, type, scratch);
    else if (!is_at_zero(r))
        err = emit(w, r, &unnamed);
    return err != 0 ? err : read_consumer_pel(w, r);
}

static int read_group(struct parser *w, struct reader *r, uint8_t type)
{
    struct rdb_stream_part part = {.what = RDB_GROUP, .entries_read = -2}, pending = {.what = RDB_PENDING};
    struct buf scratch = {0};
    uint8_t digits[24];
    int err = rdb_read_string(r, &scratch, digits, &part.name);

    part.id = read_id(r);
    if (type != 15)
        part.entries_read = (int64_t)rdb_read_length(r);
    if (err == 0)
        err = emit(w, r, &part);
    for (uint64_t n = rdb_read_count(r); n > 0 && err == 0; n--) {
        pending.id = read_raw_id(r);
        pending.delivered_ms = read_time(r);
        pending.deliveries = rdb_read_length(r);
        err = emit(w, r, &pending);
    }
    if (err == 0)
        err = read_consumers(w, r, type, &scratch);
    buf_fini(&scratch);
    return err;
}

int rdb_stream_each(struct reader *r, uint8_t type, rdb_stream_fn *fn, void *arg)
{
    struct parser w = {.fn = fn, .arg = arg};
    enum rdb_kind kind;
    int err;

    if (rdb_kind_of(type, &kind) != 0 || kind != RDB_STREAM)
        return ERR_UNSUPPORTED;
    err = read_nodes(&w, r);
    if (err == 0)
        err = read_state(&w, r, type);
    for (uint64_t n = err == 0 ? rdb_read_count(r) : 0; n > 0 && err == 0; n--)
        err = read_group(&w, r, type);
    if (err == 0 && type >= 26)
        rdb_skip_producers(r);
    buf_fini(&w.names);
    buf_fini(&w.fields);
    return err != 0 ? err : r->bad ? ERR_MALFORMED : 0;
}

/* ---- writing ---- */

void rdb_put_id(struct buf *b, struct rdb_id id)
{
    rdb_put_count(b, id.ms);
    rdb_put_count(b, id.seq);
}

void rdb_put_raw_id(struct buf *b, struct rdb_id id)
{
    buf_put_be64(b, id.ms);
    buf_put_be64(b, id.seq);
}

static void end_node(struct rdb_stream_nodes *n)
{
    struct reader names = reader_of(buf_slice(&n->names));
    struct buf listpack = {0};
    uint64_t items = 4 + n->fields + n->items_count;
    uint16_t count = items < UINT16_MAX ? (uint16_t)items : UINT16_MAX;
    uint32_t bytes = 0;

    if (n->entries == 0)
        return;
    buf_put(&listpack, &bytes, sizeof(bytes));
    buf_put(&listpack, &count, sizeof(count));
    listpack_put_number(&listpack, (int64_t)n->entries);
    listpack_put_number(&listpack, 0);
    listpack_put_number(&listpack, (int64_t)n->fields);
    for (uint64_t i = 0; i < n->fields; i++)
        listpack_put_text(&listpack, reader_lslice(&names));
    listpack_put_number(&listpack, 0);
    buf_put_slice(&listpack, buf_slice(&n->items));
    buf_put_u8(&listpack, 0xff);
    bytes = (uint32_t)listpack.len;
    memcpy(listpack.data, &bytes, sizeof(bytes));
    rdb_put_count(&n->done, 16);
    rdb_put_raw_id(&n->done, n->first);
    rdb_put_count(&n->done, listpack.len);
    buf_put_slice(&n->done, buf_slice(&listpack));
    buf_fini(&listpack);
    buf_clear(&n->items);
    n->entries = n->items_count = 0;
    n->count++;
}

/* Whether the entry's fields have the names of its node's, in the same order. */
static bool has_names(const struct rdb_stream_nodes *n, uint64_t pairs, struct slice fields)
{
    struct reader names = reader_of(buf_slice(&n->names)), r = reader_of(fields);

    for (uint64_t i = 0; i < pairs && i < n->fields; i++) {
        if (!slice_eq(reader_lslice(&names), reader_lslice(&r)))
            return false;
        reader_lslice(&r);
    }
    return pairs == n->fields;
}

static void begin_node(struct rdb_stream_nodes *n, struct rdb_id id, uint64_t pairs, struct slice fields)
{
    struct reader r = reader_of(fields);

    n->first = id;
    n->fields = pairs;
    buf_clear(&n->names);
    for (uint64_t i = 0; i < pairs; i++) {
        buf_put_lslice(&n->names, reader_lslice(&r));
        reader_lslice(&r);
    }
}

void rdb_stream_entry(struct rdb_stream_nodes *n, struct rdb_id id, uint64_t pairs, struct slice fields)
{
    struct reader r = reader_of(fields);
    uint64_t items;
    bool same;

    if (n->entries >= NODE_ENTRIES || n->items.len >= NODE_BYTES)
        end_node(n);
    if (n->entries == 0)
        begin_node(n, id, pairs, fields);
    same = has_names(n, pairs, fields);
    listpack_put_number(&n->items, same ? SAME_FIELDS : 0);
    listpack_put_number(&n->items, (int64_t)(id.ms - n->first.ms));
    listpack_put_number(&n->items, (int64_t)(id.seq - n->first.seq));
    if (!same)
        listpack_put_number(&n->items, (int64_t)pairs);
    for (uint64_t i = 0; i < pairs; i++) {
        struct slice name = reader_lslice(&r);

        if (!same)
            listpack_put_text(&n->items, name);
        listpack_put_text(&n->items, reader_lslice(&r));
    }
    items = same ? 3 + pairs : 4 + 2 * pairs;
    listpack_put_number(&n->items, (int64_t)items);
    n->items_count += items + 1;
    n->entries++;
}

void rdb_stream_end(struct rdb_stream_nodes *n, struct buf *out)
{
    end_node(n);
    rdb_put_count(out, n->count);
    buf_put_slice(out, buf_slice(&n->done));
    buf_fini(&n->done);
    buf_fini(&n->items);
    buf_fini(&n->names);
    *n = (struct rdb_stream_nodes){0};
}
