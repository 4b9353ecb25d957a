#include "search/dictionary.h"

#include "base/bytes.h"
#include "base/mem.h"

enum { WIDTH = 2 };
#define SIGN (UINT64_C(1) << 63)

struct search_term *term_new(uint32_t field, struct slice text)
{
    struct search_term *t = mem_zalloc(sizeof(*t) + text.len);

    t->len = (uint32_t)text.len;
    t->field = (uint16_t)field;
    if (text.len != 0)
        memcpy(t->text, text.data, text.len);
    return t;
}

static uint64_t *find_posting(const struct search_term *t, uint32_t id, struct sorted_position *ret_at)
{
    uint64_t *posting;

    *ret_at = sorted_seek(&t->postings, 1, (uint64_t)id << 32, NULL, NULL);
    posting = sorted_entry(&t->postings, *ret_at);
    return posting != NULL && *posting >> 32 == id ? posting : NULL;
}

uint32_t term_add_occurrence(struct search_term *t, uint32_t id)
{
    struct sorted_position at;
    uint64_t *posting = find_posting(t, id, &at);

    if (posting == NULL) {
        posting = sorted_insert(&t->postings, 1, at);
        *posting = (uint64_t)id << 32;
    }
    return (uint32_t)(*posting += 1);
}

uint32_t term_occurrences(const struct search_term *t, uint32_t id)
{
    struct sorted_position at;
    const uint64_t *posting = find_posting(t, id, &at);

    return posting == NULL ? 0 : (uint32_t)*posting;
}

bool term_remove_document(struct search_term *t, uint32_t id)
{
    struct sorted_position at;

    if (find_posting(t, id, &at) == NULL)
        return false;
    sorted_remove(&t->postings, 1, at);
    return true;
}

struct slice term_of_number(double n, uint8_t space[8])
{
    uint64_t bits;

    n += 0.0; /* -0 becomes 0 */
    memcpy(&bits, &n, sizeof(bits));
    be64_put(space, bits & SIGN ? ~bits : bits | SIGN);
    return slice_of(space, 8);
}

double term_number(const struct search_term *t)
{
    uint64_t bits = be64_get(t->text);
    double n;

    bits = bits & SIGN ? bits ^ SIGN : ~bits;
    memcpy(&n, &bits, sizeof(n));
    return n;
}

static uint64_t key_of(struct slice text)
{
    uint8_t first[8] = {0};

    for (size_t i = 0; i < text.len && i < sizeof(first); i++)
        first[i] = text.data[i];
    return be64_get(first);
}

static struct search_term *term_of_entry(const uint64_t *entry)
{
    return entry == NULL ? NULL : (struct search_term *)(uintptr_t)entry[1];
}

static bool is_before(const uint64_t *entry, const void *text)
{
    return slice_cmp(term_text(term_of_entry(entry)), *(const struct slice *)text) < 0;
}

struct sorted_position dictionary_seek(const struct search_dictionary *d, struct slice text)
{
    return sorted_seek(&d->entries, WIDTH, key_of(text), is_before, &text);
}

struct sorted_position dictionary_next(const struct search_dictionary *d, struct sorted_position at)
{
    return sorted_next(&d->entries, WIDTH, at);
}

struct search_term *dictionary_term(const struct search_dictionary *d, struct sorted_position at)
{
    return term_of_entry(sorted_entry(&d->entries, at));
}

static struct search_term *find(const struct search_dictionary *d, struct slice text,
                                struct sorted_position *ret_at)
{
    struct search_term *t = dictionary_term(d, *ret_at = dictionary_seek(d, text));

    return t != NULL && slice_eq(term_text(t), text) ? t : NULL;
}

struct sorted_position dictionary_seek_after(const struct search_dictionary *d, struct slice text)
{
    struct sorted_position at;

    return find(d, text, &at) != NULL ? dictionary_next(d, at) : at;
}

struct search_term *dictionary_find(const struct search_dictionary *d, struct slice text)
{
    return find(d, text, &(struct sorted_position){0});
}

struct search_term *dictionary_intern(struct search_dictionary *d, uint32_t field, struct slice text)
{
    struct sorted_position at;
    struct search_term *t = find(d, text, &at);

    if (t == NULL) {
        uint64_t *entry = sorted_insert(&d->entries, WIDTH, at);

        t = term_new(field, text);
        entry[0] = key_of(text);
        entry[1] = (uintptr_t)t;
    }
    return t;
}

struct search_term *dictionary_take(struct search_dictionary *d, struct slice text)
{
    struct sorted_position at;
    struct search_term *t = find(d, text, &at);

    if (t != NULL)
        sorted_remove(&d->entries, WIDTH, at);
    return t;
}

uint64_t dictionary_estimate(const struct search_dictionary *d, struct slice from, struct slice to)
{
    return sorted_distance(&d->entries, WIDTH, dictionary_seek(d, from), dictionary_seek(d, to));
}

void dictionary_fini(struct search_dictionary *d)
{
    struct search_term *t;

    for (struct sorted_position at = {0}; (t = dictionary_term(d, at)) != NULL; at = dictionary_next(d, at)) {
        sorted_fini(&t->postings);
        mem_free(t);
    }
    sorted_fini(&d->entries);
}
