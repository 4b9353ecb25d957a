/* Turns the content of a key into terms, and removes them again. */
#include <math.h>

#include "base/mem.h"
#include "search/index_private.h"

/* For the memory estimate, with the allocator's rounding and partly filled blocks. A term counts for a
 * document that shares it with no other key at that time. */
enum { POSTING_BYTES = 11, TERM_BYTES = 72, DOCUMENT_BYTES = 96 };

struct builder {
    struct search_index *x;
    struct search_document *head; /* borrowed: its fixed part */
    struct buf values, words, vectors, stored, text;
    const struct search_field *field;
    struct field_index *index;
    unsigned language;
    uint32_t older_vector; /* the next one that may be reused */
    double length;
    uint64_t bytes;
};

/* False: the word is its own stem. */
static bool stem_entry(struct search_index *x, const struct search_term *t, unsigned language,
                       struct buf *out)
{
    struct slice stem = search_stem(&x->stemmers, language, term_text(t));

    if (slice_eq(stem, term_text(t)))
        return false;
    buf_clear(out);
    buf_put_slice(out, stem);
    buf_put_u8(out, 0);
    buf_put_slice(out, term_text(t));
    return true;
}

static uint32_t add_occurrence(struct builder *b, struct buf *list, struct search_term *t)
{
    uint32_t count = term_add_occurrence(t, b->head->id);

    buf_put(list, &t, sizeof(t));
    if (count == 1) {
        const struct search_document *older = b->head->older;
        bool is_own = t->postings.count == 1 ||
                      (t->postings.count == 2 && older != NULL && term_occurrences(t, older->id) != 0);

        b->x->stats.postings++;
        b->bytes += POSTING_BYTES + (is_own ? TERM_BYTES + t->len : 0);
    }
    return count;
}

static struct search_term *intern(const struct builder *b, struct slice text)
{
    return dictionary_intern(&b->index->terms, b->field->number, text);
}

static void add_word(struct builder *b, struct slice word)
{
    struct search_term *t = intern(b, word);
    double frequency = add_occurrence(b, &b->words, t) * b->field->weight;

    b->head->max_frequency = fmaxf(b->head->max_frequency, (float)frequency);
    b->length += b->field->weight;
    if ((b->field->flags & SEARCH_NOSTEM) || (t->languages >> b->language & 1))
        return;
    t->languages |= 1u << b->language;
    if (stem_entry(b->x, t, b->language, &b->text)) {
        (void)dictionary_intern(&b->index->stems, t->field, buf_slice(&b->text));
        b->bytes += TERM_BYTES + b->text.len;
    }
}

static void add_text(struct builder *b, struct slice text, bool is_first)
{
    static const struct search_term *const gap = NULL;

    if (!is_first)
        buf_put(&b->words, &gap, sizeof(gap));
    if (text.len == 0 && (b->field->flags & SEARCH_INDEXEMPTY))
        add_word(b, text);
    while (search_next_word(&text, &b->text))
        if (!search_is_stopword(b->x->schema, buf_slice(&b->text)))
            add_word(b, buf_slice(&b->text));
}

static struct slice in_lower_case(struct builder *b, struct slice text)
{
    buf_clear(&b->text);
    search_put_lower(&b->text, text);
    return text.len == 0 ? text : buf_slice(&b->text);
}

static void add_tags(struct builder *b, struct slice rest)
{
    const struct search_field *f = b->field;

    do {
        struct slice tag = f->separator == 0 ? rest : search_trim(slice_cut(&rest, f->separator));

        if (tag.len != 0 || (f->flags & SEARCH_INDEXEMPTY))
            add_occurrence(b, &b->values,
                           intern(b, f->flags & SEARCH_CASESENSITIVE ? tag : in_lower_case(b, tag)));
    } while (f->separator != 0 && rest.data != NULL);
}

/* A change of other fields leaves the vector graph alone. */
static uint32_t reuse_vector(struct builder *b, struct slice blob)
{
    const struct search_document *older = b->head->older;

    while (older != NULL && b->older_vector < older->vector_count &&
           document_vectors(older)[b->older_vector].field <= b->field->number) {
        struct document_vector v = document_vectors(older)[b->older_vector++];

        if (v.field == b->field->number)
            return vector_index_equals(b->index->vectors, v.handle, blob) ? v.handle : SEARCH_NO_ID;
    }
    return SEARCH_NO_ID;
}

static void add_vector(struct builder *b, struct slice blob)
{
    struct document_vector v = {b->field->number, reuse_vector(b, blob)};
    size_t bytes = vector_index_bytes_per_vector(&b->field->vector);
    struct field_index *f = b->index;

    if (v.handle == SEARCH_NO_ID) {
        v.handle = vector_index_add(f->vectors, blob);
        b->x->stats.vector_bytes += bytes;
    }
    if (v.handle >= f->owners_cap) {
        f->owners_cap = v.handle + v.handle / 2 + 8;
        f->owners = mem_realloc(f->owners, f->owners_cap * sizeof(*f->owners));
    }
    f->owners[v.handle] = b->head->id;
    buf_put(&b->vectors, &v, sizeof(v));
    b->bytes += bytes;
}

static void add_value(struct builder *b, struct search_value v, bool is_first)
{
    struct geo_point point;
    uint8_t space[8];

    switch (b->field->type) {
    case SEARCH_TEXT:
        add_text(b, search_string_of(v), is_first);
        break;
    case SEARCH_TAG:
        add_tags(b, search_string_of(v));
        break;
    case SEARCH_NUMERIC:
        add_occurrence(b, &b->values, intern(b, term_of_number(v.number, space)));
        break;
    case SEARCH_GEO:
        CHECK(search_parse_point(search_string_of(v), &point));
        add_occurrence(b, &b->values, intern(b, term_of_number(geo_score(point), space)));
        break;
    case SEARCH_VECTOR:
        add_vector(b, search_string_of(v));
        break;
    }
}

static void add_field(struct builder *b, struct reader *content)
{
    bool is_present = reader_u8(content);
    struct search_value v = search_read_value(content, NULL), stored = {0};

    if (!is_present && b->index->missing != NULL)
        add_occurrence(b, &b->values, b->index->missing);
    if (search_field_is_stored(b->field))
        stored = v;
    if (stored.type == SEARCH_STRING && (b->field->flags & (SEARCH_SORTABLE | SEARCH_UNF)) == SEARCH_SORTABLE)
        stored = search_string(in_lower_case(b, search_string_of(v)));
    search_put_value(&b->stored, stored);
    for (bool is_first = true; v.type != SEARCH_NULL; v = search_read_value(content, NULL), is_first = false)
        if (!(b->field->flags & SEARCH_NOINDEX))
            add_value(b, v, is_first);
}

static struct search_document *assemble(struct builder *b, struct slice key)
{
    const struct slice parts[] = {buf_slice(&b->values), buf_slice(&b->words), buf_slice(&b->vectors), key,
                                  buf_slice(&b->stored)};
    size_t size = sizeof(*b->head);
    struct search_document *d;
    uint8_t *to;

    for (size_t i = 0; i < ARRAY_LEN(parts); i++)
        size += parts[i].len;
    d = mem_alloc(size);
    *d = *b->head;
    d->value_count = (uint32_t)(b->values.len / sizeof(d->terms[0]));
    d->word_count = (uint32_t)(b->words.len / sizeof(d->terms[0]));
    d->vector_count = (uint32_t)(b->vectors.len / sizeof(struct document_vector));
    d->key_len = (uint32_t)key.len;
    d->stored_len = (uint32_t)b->stored.len;
    d->bytes = (uint32_t)MIN_OF(b->bytes + size + size / 8 + DOCUMENT_BYTES, (uint64_t)UINT32_MAX);
    to = (uint8_t *)d->terms;
    for (size_t i = 0; i < ARRAY_LEN(parts); i++)
        to = parts[i].len == 0 ? to : mempcpy(to, parts[i].data, parts[i].len);
    return d;
}

struct search_document *document_link(struct search_index *x, uint32_t id, const struct search_change *c,
                                      struct search_document *older)
{
    struct reader content = reader_of(c->content);
    struct search_document head = {.older = older, .stamp = c->stamp, .id = id, .partition = c->partition};
    struct builder b = {.x = x, .head = &head, .language = reader_u8(&content)};
    struct document_slot *slot = &x->slots[id];

    slot->score = (float)fmax(fmin(search_read_value(&content, NULL).number, 1e30), -1e30);
    for (uint32_t i = 0; i < x->schema->field_count; i++) {
        b.field = &x->schema->fields[i];
        b.index = &x->fields[i];
        add_field(&b, &content);
    }
    CHECK(!content.bad && reader_left(&content) == 0);
    slot->length = (float)b.length;
    slot->document = assemble(&b, c->key);
    if (older != NULL)
        older->newer = slot->document;
    buf_fini(&b.values);
    buf_fini(&b.words);
    buf_fini(&b.vectors);
    buf_fini(&b.stored);
    buf_fini(&b.text);
    return slot->document;
}

static uint64_t value_cost(const struct search_field *f, struct slice text)
{
    enum { COPIES = 4 }; /* in a term, in the document, and in the builder's buffers */
    uint64_t terms = 1;

    if (f->type == SEARCH_VECTOR)
        return vector_index_bytes_per_vector(&f->vector);
    for (size_t i = 1; i < text.len && !(f->flags & SEARCH_NOINDEX); i++)
        terms += f->type == SEARCH_TEXT
                     ? search_is_word_byte(text.data[i - 1]) && !search_is_word_byte(text.data[i])
                     : text.data[i] == f->separator;
    return terms * (TERM_BYTES + POSTING_BYTES + 2 * sizeof(struct search_term *)) + COPIES * text.len;
}

uint64_t document_cost(const struct search_schema *s, struct slice content)
{
    struct reader r = reader_of(content);
    uint64_t bytes = DOCUMENT_BYTES;

    (void)reader_u8(&r);
    (void)search_read_value(&r, NULL);
    for (uint32_t i = 0; i < s->field_count; i++) {
        (void)reader_u8(&r);
        for (struct search_value v; (v = search_read_value(&r, NULL)).type != SEARCH_NULL;)
            bytes += value_cost(&s->fields[i], search_string_of(v));
    }
    return bytes;
}

/* A running query may still point to the term. */
static void retire_term(struct search_index *x, struct search_term *t)
{
    struct field_index *f = &x->fields[t->field];
    struct retired_term *r = mem_alloc(sizeof(*r));
    struct buf entry = {0};

    for (uint32_t rest = t->languages; rest != 0; rest &= rest - 1)
        if (stem_entry(x, t, (unsigned)__builtin_ctz(rest), &entry))
            mem_free(dictionary_take(&f->stems, buf_slice(&entry)));
    buf_fini(&entry);
    *r = (struct retired_term){NULL, dictionary_take(&f->terms, term_text(t)), ++x->version};
    CHECK(r->term == t);
    *(x->retired_terms == NULL ? &x->retired_terms : &x->last_retired_term->next) = r;
    x->last_retired_term = r;
}

void document_unlink(struct search_index *x, struct search_document *d)
{
    CHECK(d->older == NULL);
    for (uint32_t i = 0; i < d->value_count + d->word_count; i++) {
        struct search_term *t = d->terms[i];

        if (t == NULL || !term_remove_document(t, d->id))
            continue;
        x->stats.postings--;
        if (t->postings.count == 0 && t != x->fields[t->field].missing)
            retire_term(x, t);
    }
    for (const struct document_vector *v = document_vectors(d); v < document_vectors(d) + d->vector_count;
         v++) {
        struct field_index *f = &x->fields[v->field];

        if (f->owners[v->handle] != d->id)
            continue;
        f->owners[v->handle] = SEARCH_NO_ID;
        vector_index_remove(f->vectors, v->handle);
        x->stats.vector_bytes -= vector_index_bytes_per_vector(&x->schema->fields[v->field].vector);
    }
    if (d->newer != NULL)
        d->newer->older = NULL;
    mem_free(d);
}

struct search_value document_stored(const struct search_document *d, uint32_t field)
{
    struct reader r = reader_of(slice_of(document_key(d).data + d->key_len, d->stored_len));

    for (; field > 0; field--)
        (void)search_read_value(&r, NULL);
    return search_read_value(&r, NULL);
}
