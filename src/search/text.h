/* Words: tokenizing, case folding, Snowball stemming and edit distance. Invalid UTF-8 is kept as it is. */
#ifndef GM_SEARCH_TEXT_H
#define GM_SEARCH_TEXT_H

#include "base/buf.h"

enum { SEARCH_LANGUAGES = 27 };
extern const char *const search_languages[SEARCH_LANGUAGES + 1]; /* English first, NULL last */

static inline bool search_is_digit(int c)
{
    return c >= '0' && c <= '9';
}

static inline bool search_is_space(int c)
{
    return c == ' ' || (c >= '\t' && c <= '\r');
}

/* All other bytes separate words, unless a backslash precedes them. */
static inline bool search_is_word_byte(int c)
{
    return ((c | 0x20) >= 'a' && (c | 0x20) <= 'z') || search_is_digit(c) || c == '_' || c >= 0x80;
}

struct slice search_trim(struct slice text);
void search_put_lower(struct buf *out, struct slice text);
void search_put_upper(struct buf *out, struct slice text);
/* Replaces `word` with the next word of *rest, unescaped and in lower case. False: there is none. */
bool search_next_word(struct slice *rest, struct buf *word);
/* Whether the Levenshtein distance, in characters, is at most `max`, which is at most 3. */
bool search_is_within_edits(struct slice a, struct slice b, unsigned max);

/* Zero-initialized. For one thread at a time. */
struct search_stemmers {
    struct sb_stemmer *of[SEARCH_LANGUAGES]; /* owned */
};
/* The result is valid until the next call. */
struct slice search_stem(struct search_stemmers *s, unsigned language, struct slice word);
void search_stemmers_fini(struct search_stemmers *s);

#endif
