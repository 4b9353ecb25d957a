#include "search/extract.h"

#include <math.h>

#include "search/text.h"

struct extraction {
    const struct search_field *field;
    struct buf *out;
    size_t start;
    struct search_error *error;
};

static bool fits(const struct extraction *x, size_t len)
{
    return search_within(x->error, SEARCH_LIMIT_DOCUMENT_BYTES, x->out->len - x->start + len);
}

static bool put(const struct extraction *x, struct search_value v)
{
    if (!fits(x, v.len))
        return false;
    search_put_value(x->out, v);
    return true;
}

static bool put_string(const struct extraction *x, struct slice text)
{
    struct geo_point point;
    double number;

    switch (x->field->type) {
    case SEARCH_NUMERIC:
        return slice_to_double(text, &number) && put(x, search_number(number));
    case SEARCH_GEO:
        return search_parse_point(text, &point) && put(x, search_string(text));
    case SEARCH_VECTOR:
        return vector_blob_is_valid(&x->field->vector, text) && put(x, search_string(text));
    default:
        return put(x, search_string(text));
    }
}

static bool put_json_vector(const struct extraction *x, const struct doc_value *array)
{
    const struct vector_params *p = &x->field->vector;
    size_t size = vector_blob_size(p);
    uint8_t *blob;

    if (array->type != DOC_ARRAY || array->len != p->dim || !fits(x, size))
        return false;
    buf_put_u8(x->out, SEARCH_STRING);
    buf_put_uvarint(x->out, size);
    blob = buf_reserve(x->out, size);
    buf_advance(x->out, size);
    for (uint32_t i = 0; i < p->dim; i++)
        if (!doc_is_number(&array->items[i]) || !vector_blob_set(p, blob, i, doc_real(&array->items[i])))
            return false;
    return true;
}

static bool put_json(const struct extraction *x, const struct doc_value *v)
{
    enum search_field_type type = x->field->type;

    if (v->type == DOC_NULL)
        return true;
    if (type == SEARCH_VECTOR)
        return put_json_vector(x, v);
    if (v->type == DOC_ARRAY) {
        for (uint32_t i = 0; i < v->len; i++)
            if (doc_is_container(&v->items[i]) || !put_json(x, &v->items[i]))
                return false;
        return true;
    }
    if (type == SEARCH_NUMERIC)
        return doc_is_number(v) && put(x, search_number(doc_real(v)));
    if (v->type == DOC_BOOL)
        return type == SEARCH_TAG && put_string(x, slice_str(v->integer ? "true" : "false"));
    return v->type == DOC_STRING && put_string(x, doc_text(v));
}

static void put_field(const struct extraction *x, struct key_reader *k)
{
    const struct search_field *f = x->field;
    struct slice text = SLICE_NONE;
    uint32_t count = k->json != NULL ? key_reader_match(k, &f->path, x->error)
                                     : kv_hash_get(k->kv, k->key, f->path.text, &text) == 0;

    buf_put_u8(x->out, count != 0);
    for (uint32_t i = 0; i < count && !search_failed(x->error); i++)
        if (!(k->json != NULL ? put_json(x, doc_match(&k->matches, i)->value) : put_string(x, text)))
            search_fail(x->error, "Invalid %s value in field `%.*s`", search_field_types[f->type],
                        SEARCH_QUOTE(f->name));
    buf_put_u8(x->out, SEARCH_NULL);
}

/* The filter runs under the partition's lock. */
struct filter_meter {
    struct search_meter meter;
    struct search_arena arena;
    unsigned checks;
};

static void check_filter(struct search_meter *m)
{
    enum { CHECKS_MAX = 64 };
    struct filter_meter *f = CONTAINER_OF(m, struct filter_meter, meter);

    if (++f->checks > CHECKS_MAX || f->arena.bytes > SEARCH_DOCUMENT_BYTES_MAX)
        search_fail(&m->error, "The index's FILTER takes too long for this key");
}

static bool passes_filter(const struct search_schema *s, struct key_reader *k, struct search_error *e)
{
    struct filter_meter f = {.meter.check = check_filter};
    struct search_value *row = search_alloc(&f.arena, s->filter_input_count * sizeof(*row));
    bool passes;

    for (uint32_t i = 0; i < s->filter_input_count && !search_failed(&f.meter.error); i++) {
        const struct search_path *p = &s->filter_inputs[i];

        row[i] =
            p->text.data == NULL ? search_string(k->key) : key_reader_get(k, p, KEY_AS_TYPED, &f.meter.error);
        if (row[i].type == SEARCH_STRING && k->json != NULL) {
            row[i] = search_string(search_copy(&f.arena, search_string_of(row[i])));
            (void)search_meter_add(&f.meter, row[i].len / 16);
        }
    }
    passes = search_value_is_true(search_evaluate(s->filter, row, &f.arena, &f.meter));
    search_arena_fini(&f.arena);
    *e = f.meter.error;
    return passes && !search_failed(e);
}

static unsigned language_of(const struct search_schema *s, struct key_reader *k, struct search_error *e)
{
    struct slice name = search_string_of(key_reader_get(k, &s->language_field, KEY_AS_TEXT, e));

    for (unsigned i = 0; name.len != 0 && i < SEARCH_LANGUAGES; i++)
        if (slice_ieq(name, search_languages[i]))
            return i;
    return s->language;
}

bool search_extract(const struct search_schema *s, struct key_reader *k, struct buf *out,
                    struct search_error *e)
{
    struct extraction x = {s->fields, out, out->len, e};
    struct search_value score;

    if (s->filter != NULL && !passes_filter(s, k, e))
        return false;
    buf_put_u8(out, (uint8_t)language_of(s, k, e));
    score = key_reader_get(k, &s->score_field, KEY_AS_NUMBER, e);
    search_put_value(out,
                     score.type == SEARCH_NUMBER && isfinite(score.number) ? score : search_number(s->score));
    for (; x.field < s->fields + s->field_count && !search_failed(e); x.field++)
        put_field(&x, k);
    if (search_failed(e))
        out->len = x.start;
    return !search_failed(e);
}
