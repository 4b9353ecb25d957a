/* The terms of one field in bytewise order, each with the documents that have it. Words and tags are their
 * own terms. Numbers and geohashes are eight bytes that sort like the number. */
#ifndef GM_SEARCH_DICTIONARY_H
#define GM_SEARCH_DICTIONARY_H

#include "base/slice.h"
#include "search/sorted_array.h"

struct search_term {
    struct sorted_array postings; /* document id << 32 | occurrences */
    uint32_t len;
    uint32_t languages; /* one bit for each language in which it was stemmed */
    uint16_t field;
    uint8_t text[];
};

static inline struct slice term_text(const struct search_term *t)
{
    return slice_of(t->text, t->len);
}

struct search_term *term_new(uint32_t field, struct slice text);
uint32_t term_add_occurrence(struct search_term *t, uint32_t id); /* returns the document's occurrences */
uint32_t term_occurrences(const struct search_term *t, uint32_t id);
bool term_remove_document(struct search_term *t, uint32_t id); /* false: it was not listed */

struct slice term_of_number(double n, uint8_t space[8]);
double term_number(const struct search_term *t);

/* A zeroed dictionary is empty. */
struct search_dictionary {
    struct sorted_array entries; /* the first eight bytes, and the term (owned) */
};

struct sorted_position dictionary_seek(const struct search_dictionary *d, struct slice text);
struct sorted_position dictionary_seek_after(const struct search_dictionary *d, struct slice text);
struct sorted_position dictionary_next(const struct search_dictionary *d, struct sorted_position at);
struct search_term *dictionary_term(const struct search_dictionary *d,
                                    struct sorted_position at); /* NULL at the end */
struct search_term *dictionary_find(const struct search_dictionary *d, struct slice text);
struct search_term *dictionary_intern(struct search_dictionary *d, uint32_t field, struct slice text);
struct search_term *dictionary_take(struct search_dictionary *d, struct slice text); /* NULL: it is absent */
uint64_t dictionary_estimate(const struct search_dictionary *d, struct slice from,
                             struct slice to); /* terms between them */
void dictionary_fini(struct search_dictionary *d);

#endif
