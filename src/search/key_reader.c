#include "search/key_reader.h"

bool search_path_init(struct search_path *p, struct slice text, bool on_json)
{
    struct doc_syntax_error why;

    *p = (struct search_path){.text = text};
    if (!on_json)
        return true;
    if (doc_path_parse(text, &p->compiled, &why) != 0) {
        p->compiled = NULL;
        return false;
    }
    /* The evaluator caches a filter's regular expressions in the path, so threads cannot share that. */
    p->is_compiled = memchr(text.data, '?', text.len) == NULL;
    return true;
}

void search_path_fini(struct search_path *p)
{
    doc_path_free(p->compiled);
    *p = (struct search_path){0};
}

bool key_reader_open(struct key_reader *k, struct kv_ctx *kv, struct slice key, bool on_json)
{
    uint64_t fields;

    k->kv = kv;
    k->key = key;
    k->json = NULL;
    k->matches.steps = 0;
    if (on_json)
        return kv_json_get(kv, key, &k->json) == 0;
    return kv_hash_len(kv, key, &fields) == 0 && fields != 0; /* all fields may have expired */
}

void key_reader_fini(struct key_reader *k)
{
    doc_matches_fini(&k->matches);
    buf_fini(&k->text);
}

uint32_t key_reader_match(struct key_reader *k, const struct search_path *p, struct search_error *e)
{
    struct search_path own = {0};
    int err;

    if (!p->is_compiled && !search_path_init(&own, p->text, true))
        return 0;
    err = doc_path_match(p->is_compiled ? p->compiled : own.compiled, NULL, &k->json->root, &k->matches);
    search_path_fini(&own);
    if (err == 0)
        return k->matches.count;
    search_fail(e, "ERR cannot evaluate the path `%.*s`: %s", SEARCH_QUOTE(p->text), err_text(err));
    return 0;
}

static struct search_value print_matches(struct key_reader *k, bool as_list, struct search_error *e)
{
    buf_clear(&k->text);
    for (uint32_t i = 0; i < (as_list ? k->matches.count : 1); i++) {
        buf_put_str(&k->text, !as_list ? "" : i == 0 ? "[" : ",");
        doc_put_text(&k->text, doc_match(&k->matches, i)->value);
        if (!search_within(e, SEARCH_LIMIT_RESULT_BYTES, k->text.len))
            return (struct search_value){0};
    }
    buf_put_str(&k->text, as_list ? "]" : "");
    return search_string(buf_slice(&k->text));
}

static struct search_value get_json(struct key_reader *k, const struct search_path *p, enum key_format format,
                                    struct search_error *e)
{
    const struct doc_value *v;

    if (key_reader_match(k, p, e) == 0)
        return (struct search_value){0};
    if (format == KEY_AS_LIST)
        return print_matches(k, true, e);
    v = doc_match(&k->matches, 0)->value;
    if (v->type == DOC_NULL)
        return (struct search_value){0};
    if (v->type == DOC_STRING)
        return search_string(doc_text(v));
    if (v->type == DOC_BOOL)
        return search_number((double)v->integer);
    /* Redis prints 1.0 as 1. */
    if (doc_is_number(v) &&
        (format != KEY_AS_TEXT ||
         (v->type == DOC_DOUBLE && v->real > -1e15 && v->real < 1e15 && v->real == (double)(int64_t)v->real)))
        return search_number(doc_real(v));
    return print_matches(k, false, e);
}

struct search_value key_reader_get(struct key_reader *k, const struct search_path *p, enum key_format format,
                                   struct search_error *e)
{
    struct search_value v = {0};
    struct slice text;
    double number;

    if (p->text.data == NULL)
        return v;
    if (k->json != NULL)
        v = get_json(k, p, format, e);
    else if (kv_hash_get(k->kv, k->key, p->text, &text) == 0 &&
             search_within(e, SEARCH_LIMIT_RESULT_BYTES, text.len))
        v = search_string(text);
    return format == KEY_AS_NUMBER && slice_to_double(search_string_of(v), &number) ? search_number(number)
                                                                                    : v;
}

struct field_writer {
    struct buf *out;
    struct search_error *error;
};

static void put_field(struct slice name, struct slice value, void *arg)
{
    const struct field_writer *w = arg;

    if (search_within(w->error, SEARCH_LIMIT_RESULT_BYTES, w->out->len + name.len + value.len)) {
        search_put_value(w->out, search_string(name));
        search_put_value(w->out, search_string(value));
    }
}

void key_reader_put_all(struct key_reader *k, enum key_format format, struct buf *out, struct search_error *e)
{
    const struct search_path root = {.text = SLICE_LIT("$"), .is_compiled = true};
    struct field_writer w = {out, e};
    uint64_t count = 1;

    if (k->json == NULL)
        CHECK(kv_hash_len(k->kv, k->key, &count) == 0);
    buf_put_u8(out, SEARCH_ARRAY);
    buf_put_uvarint(out, 2 * count);
    if (k->json == NULL)
        CHECK(kv_hash_each(k->kv, k->key, put_field, &w) == 0);
    else if (key_reader_match(k, &root, e) != 0)
        put_field(root.text, search_string_of(print_matches(k, format == KEY_AS_LIST, e)), &w);
}
