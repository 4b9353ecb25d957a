#include "search/text.h"

#include <libstemmer.h>
#include <utf8proc.h>

#include "base/check.h"
#include "base/utf8.h"

enum { STEMMED_BYTES_MIN = 4, STEMMED_BYTES_MAX = 128 }; /* the minimum is Redis' */

const char *const search_languages[SEARCH_LANGUAGES + 1] = {
    "english", "arabic",  "armenian",   "basque",  "catalan",   "danish",     "dutch",
    "finnish", "french",  "german",     "greek",   "hindi",     "hungarian",  "indonesian",
    "irish",   "italian", "lithuanian", "nepali",  "norwegian", "portuguese", "romanian",
    "russian", "serbian", "spanish",    "swedish", "tamil",     "turkish",    NULL,
};

static struct slice after(struct slice s, size_t n)
{
    return slice_of(s.data + n, s.len - n);
}

struct slice search_trim(struct slice text)
{
    while (text.len != 0 && search_is_space(text.data[0]))
        text = after(text, 1);
    while (text.len != 0 && search_is_space(text.data[text.len - 1]))
        text.len--;
    return text;
}

/* Moves the first character of *text to `out`. */
static inline void put_mapped(struct buf *out, struct slice *text, bool upper)
{
    utf8proc_int32_t c = text->data[0];
    utf8proc_ssize_t len = c < 0x80 ? -1 : utf8proc_iterate(text->data, (utf8proc_ssize_t)text->len, &c);

    if (len < 0) {
        uint8_t byte = text->data[0];

        buf_put_u8(out, (uint8_t)(byte - (upper ? 'a' : 'A')) < 26 ? byte ^ 0x20 : byte);
    } else {
        c = upper ? utf8proc_toupper(c) : utf8proc_tolower(c);
        buf_advance(out, (size_t)utf8proc_encode_char(c, buf_reserve(out, 4)));
    }
    *text = after(*text, len < 0 ? 1 : (size_t)len);
}

void search_put_lower(struct buf *out, struct slice text)
{
    while (text.len != 0)
        put_mapped(out, &text, false);
}

void search_put_upper(struct buf *out, struct slice text)
{
    while (text.len != 0)
        put_mapped(out, &text, true);
}

bool search_next_word(struct slice *rest, struct buf *word)
{
    struct slice text = *rest;

    buf_clear(word);
    while (text.len != 0) {
        bool escaped = text.data[0] == '\\' && text.len > 1;

        text = after(text, escaped);
        if (escaped || search_is_word_byte(text.data[0]))
            put_mapped(word, &text, false);
        else if (word->len == 0)
            text = after(text, 1);
        else
            break;
    }
    *rest = text;
    return word->len != 0;
}

static size_t first_char_len(struct slice s)
{
    return s.len == 0 ? 0 : s.data[0] < 0x80 || utf8_char_len(s) == 0 ? 1 : utf8_char_len(s);
}

bool search_is_within_edits(struct slice a, struct slice b, unsigned max)
{
    while (a.len + b.len != 0) {
        size_t of_a = first_char_len(a), of_b = first_char_len(b);

        if (of_a != of_b || memcmp(a.data, b.data, of_a) != 0)
            return max != 0 && (search_is_within_edits(after(a, of_a), after(b, of_b), max - 1) ||
                                search_is_within_edits(after(a, of_a), b, max - 1) ||
                                search_is_within_edits(a, after(b, of_b), max - 1));
        a = after(a, of_a);
        b = after(b, of_b);
    }
    return true;
}

struct slice search_stem(struct search_stemmers *s, unsigned language, struct slice word)
{
    const sb_symbol *stem;

    if (word.len < STEMMED_BYTES_MIN || word.len > STEMMED_BYTES_MAX || !utf8_is_valid(word))
        return word;
    if (s->of[language] == NULL)
        s->of[language] = sb_stemmer_new(search_languages[language], NULL);
    CHECK(s->of[language] != NULL);
    stem = sb_stemmer_stem(s->of[language], word.data, (int)word.len);
    CHECK(stem != NULL);
    return sb_stemmer_length(s->of[language]) == 0
               ? word
               : slice_of(stem, (size_t)sb_stemmer_length(s->of[language]));
}

void search_stemmers_fini(struct search_stemmers *s)
{
    for (unsigned i = 0; i < SEARCH_LANGUAGES; i++)
        if (s->of[i] != NULL)
            sb_stemmer_delete(s->of[i]);
}
