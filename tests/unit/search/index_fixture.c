#include "tests/unit/search/index_fixture.h"

#include "base/hash.h"
#include "search/extract.h"

static struct buf encode(struct slice text)
{
    struct buf out = {0};

    while (text.len != 0) {
        uint8_t first = text.data[0];

        if (first == ' ' || first == '`')
            text = slice_of(text.data + 1, text.len - 1);
        if (first != ' ')
            buf_put_lslice(&out, slice_cut(&text, first == '`' ? '`' : ' '));
    }
    return out;
}

bool indexed_init(struct indexed *f, struct slice schema)
{
    struct buf arguments = encode(schema);

    *f = (struct indexed){0};
    f->schema = search_schema_new(buf_slice(&arguments), &f->error);
    buf_fini(&arguments);
    if (f->schema == NULL)
        return false;
    f->index = search_index_new(f->schema);
    batch_begin(&f->batch, 0);
    f->effects.batch = &f->batch;
    f->keys = (struct kv_ctx){.kv = kv_new(NULL), .fx = &f->effects, .now_ms = 1000};
    return true;
}

void indexed_fini(struct indexed *f)
{
    kv_free(f->keys.kv);
    batch_builder_fini(&f->batch);
    search_index_free(f->index);
    search_schema_free(f->schema);
}

static void write_hash(struct indexed *f, const char *key, struct slice value)
{
    struct buf fields = encode(value);

    for (struct reader r = reader_of(buf_slice(&fields)); reader_left(&r) != 0 && !r.bad;) {
        struct slice name = reader_lslice(&r), pair[] = {name, reader_lslice(&r)};

        CHECK(r.bad || kv_hash_set(&f->keys, slice_str(key), pair, 1, &(uint64_t){0}) == 0);
    }
    buf_fini(&fields);
}

void indexed_write(struct indexed *f, const char *key, struct slice value)
{
    struct doc_syntax_error why;
    struct doc_value document;

    (void)kv_key_del(&f->keys, slice_str(key));
    if (!f->schema->on_json)
        write_hash(f, key, value);
    else if (value.len != 0 && doc_parse(value, NULL, &document, &why) == 0)
        kv_json_set_take(&f->keys, slice_str(key), &document);
    batch_begin(&f->batch, 0);
}

void indexed_update(struct indexed *f, const char *key)
{
    struct search_change c = {.partition = crc16_xmodem(key, strlen(key)) % INDEXED_PARTITIONS,
                              .key = slice_str(key),
                              .stamp = ++f->stamp};
    struct key_reader reader = {0};
    struct buf content = {0};

    f->error = (struct search_error){0};
    if (key_reader_open(&reader, &f->keys, c.key, f->schema->on_json) &&
        search_extract(f->schema, &reader, &content, &f->error))
        c.expire_ms = MAX_OF(kv_key_expire_time(&f->keys, c.key), 0);
    c.content = buf_slice(&content);
    f->bytes += search_index_apply(f->index, &c);
    key_reader_fini(&reader);
    buf_fini(&content);
}

void indexed_put(struct indexed *f, const char *key, struct slice value)
{
    indexed_write(f, key, value);
    search_index_lock(f->index);
    indexed_update(f, key);
    search_index_unlock(f->index);
}

struct node {
    struct search_source source;
    struct indexed *f; /* borrowed */
    unsigned number, count;
};

static bool covers(const struct search_source *s, uint32_t partition, uint32_t slot)
{
    const struct node *n = CONTAINER_OF(s, struct node, source);

    (void)slot;
    return partition % n->count == n->number;
}

static struct kv_ctx *enter(struct search_source *s, uint32_t partition, bool *ret_changed)
{
    struct indexed *f = CONTAINER_OF(s, struct node, source)->f;

    (void)partition;
    *ret_changed = f->before_load != NULL;
    if (f->before_load != NULL)
        f->before_load();
    return &f->keys;
}

static void leave(struct search_source *s)
{
    (void)s;
}

struct answer indexed_query(struct indexed *f, bool is_aggregate, unsigned nodes, struct slice arguments)
{
    struct node n = {
        {{.check = f->check}, f->keys.now_ms, covers, 1.0 / nodes, nodes == 1, enter, leave}, f, 0, nodes};
    struct search_meter *m = &n.source.meter;
    struct buf encoded = encode(arguments);
    struct answer a = {.request =
                           search_request_new(f->schema, is_aggregate, 2, buf_slice(&encoded), &m->error)};
    struct slice parts[INDEXED_PARTITIONS] = {0};

    for (; n.number < nodes && !search_failed(&m->error); n.number++) {
        search_execute(f->index, a.request, &n.source, &a.parts[n.number]);
        parts[n.number] = buf_slice(&a.parts[n.number]);
    }
    if (!search_failed(&m->error))
        search_result_init(&a.result, a.request, parts, nodes, 1, m);
    a.error = m->error;
    buf_fini(&encoded);
    return a;
}

struct search_value answer_value(const struct answer *a, size_t row, const char *column)
{
    uint32_t at = columns_find(a->request, slice_str(column));

    CHECK(at != SEARCH_NO_COLUMN && row < a->result.count);
    return a->result.rows[row].values[at];
}

void answer_fini(struct answer *a)
{
    search_result_fini(&a->result);
    search_request_free(a->request);
    for (unsigned i = 0; i < INDEXED_PARTITIONS; i++)
        buf_fini(&a->parts[i]);
}
