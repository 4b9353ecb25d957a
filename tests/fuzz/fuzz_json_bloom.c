/* The parsers of JSON documents and Bloom filters. The first byte selects one:
 *
 *     t  JSON text          p  a path, a newline and a document     e  effects: u8 kind, lslice value
 *     c  CBOR               r  the RDB value of a module            h  the header of BF.SCANDUMP */
#include "base/check.h"
#include "kv/json_edit.h"
#include "protocols/resp/modules/modules.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_round_trips(const struct doc_value *v)
{
    struct buf text = {0}, cbor = {0};
    struct doc_syntax_error why;
    struct doc_value again;
    struct reader r;

    doc_put_text(&text, v);
    CHECK(doc_parse(buf_slice(&text), NULL, &again, &why) == 0 && doc_equal(v, &again, &(uint64_t){0}));
    doc_fini(&again);
    doc_put_cbor(&cbor, v);
    r = reader_of(buf_slice(&cbor));
    CHECK(doc_read_cbor(&r, NULL, &again) == 0 && doc_equal(v, &again, &(uint64_t){0}));
    doc_fini(&again);
    buf_fini(&text);
    buf_fini(&cbor);
}

/* Edits of all matches must fit, also where matches contain each other. */
static void try_path(struct slice input, struct doc_value *root)
{
    struct slice text = slice_cut(&input, '\n');
    struct doc_matches m = {.steps = DOC_PATH_STEPS_MAX - 100000};
    struct doc_syntax_error why;
    struct path_node *path;
    struct buf edits = {0};

    if (doc_path_parse(text, &path, &why) == 0 && doc_parse(input, NULL, root, &why) == 0 &&
        doc_path_match(path, NULL, root, &m) == 0) {
        uint64_t bytes = doc_bytes(root);

        (void)doc_matches_order_for_edit(&m, input.len % 2 == 0);
        for (uint32_t i = 0; i < m.count; i++)
            doc_edit_write(&edits, DOC_PUT, &m, doc_match(&m, i), NULL, &(struct doc_value){0});
        CHECK(doc_apply_edits(root, buf_slice(&edits), &bytes, &(uint64_t){0}) == 0 &&
              bytes == doc_bytes(root));
    }
    buf_fini(&edits);
    doc_matches_fini(&m);
    doc_path_free(path);
}

static void try_effects(struct reader *r)
{
    static const enum effect_kind kinds[] = {EFFECT_KV_JSON_SET, EFFECT_KV_JSON_EDIT, EFFECT_KV_BLOOM_LAYER,
                                             EFFECT_KV_BLOOM_RANGE, EFFECT_KV_BLOOM_BITS};
    struct kv_ctx c = {.kv = kv_new(NULL)};
    struct effect e = {.name = SLICE_LIT("key")};
    const struct kv_json *document;
    const struct kv_bloom *filter;

    while (reader_left(r) != 0) {
        e.kind = kinds[reader_u8(r) % ARRAY_LEN(kinds)];
        e.value = reader_lslice(r);
        (void)kv_apply(c.kv, &e);
    }
    if (kv_json_get(&c, e.name, &document) == 0) {
        CHECK(document->bytes == sizeof(*document) + doc_bytes(&document->root));
        check_round_trips(&document->root);
    }
    if (kv_bloom_get(&c, e.name, &filter) == 0)
        (void)bloom_contains(filter, e.name);
    kv_free(c.kv);
}

static void try_header(struct slice header, struct kv_bloom *b)
{
    struct buf again = {0};

    if (bloom_header_read(header, b) != 0)
        return;
    bloom_header_write(&again, b);
    CHECK(slice_eq(header, buf_slice(&again)));
    buf_fini(&again);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct reader r = reader_of(slice_of(data, size));
    uint8_t parser = reader_u8(&r);
    struct slice input = slice_of(r.p, reader_left(&r));
    struct module_value v = {0};
    struct doc_syntax_error why;

    if (parser == 't')
        (void)doc_parse(input, NULL, &v.document, &why);
    else if (parser == 'c')
        (void)doc_read_cbor(&r, NULL, &v.document);
    else if (parser == 'p')
        try_path(input, &v.document);
    else if (parser == 'e')
        try_effects(&r);
    else if (parser == 'h')
        try_header(input, &v.filter);
    else if (module_value_read(&r, &v) == 0)
        (void)bloom_contains(&v.filter, input);
    check_round_trips(&v.document);
    module_value_fini(&v);
    return 0;
}
