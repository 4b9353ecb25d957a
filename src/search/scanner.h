/* The lexical rules that queries and expressions share. After an error the text appears to have ended. */
#ifndef GM_SEARCH_SCANNER_H
#define GM_SEARCH_SCANNER_H

#include "search/arena.h"
#include "search/error.h"

enum { SCANNER_END = -1 };

struct search_scanner {
    struct slice text;
    size_t at;
    struct search_arena *arena; /* borrowed */
    struct search_error *error; /* borrowed */
};

static inline int scanner_byte(const struct search_scanner *s, size_t ahead)
{
    return s->at + ahead < s->text.len && !search_failed(s->error) ? s->text.data[s->at + ahead]
                                                                   : SCANNER_END;
}

static inline struct slice scanner_since(const struct search_scanner *s, size_t from)
{
    return slice_of(s->text.data + from, s->at - from);
}

/* These first skip white space. */
int scanner_peek(struct search_scanner *s);
bool scanner_accept(struct search_scanner *s, const char *token); /* a lowercase token matches either case */
void scanner_expect(struct search_scanner *s, const char *token);
struct slice scanner_word(struct search_scanner *s); /* with its escapes; it must not be empty */
struct slice
scanner_quoted(struct search_scanner *s); /* from the opening quote; the same, but may be empty */
struct slice scanner_number(struct search_scanner *s); /* the text of what may be a number */

bool scanner_is_word(const struct search_scanner *s, size_t ahead);
struct slice scanner_unescape(struct search_scanner *s, struct slice raw);
void scanner_fail(struct search_scanner *s, const char *what); /* "WHAT at offset N near TEXT" */

#endif
