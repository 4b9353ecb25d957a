#include "search/scanner.h"

#include "search/text.h"

int scanner_peek(struct search_scanner *s)
{
    while (search_is_space(scanner_byte(s, 0)))
        s->at++;
    return scanner_byte(s, 0);
}

bool scanner_accept(struct search_scanner *s, const char *token)
{
    size_t len = 0;

    (void)scanner_peek(s);
    for (; token[len] != '\0'; len++) {
        int c = scanner_byte(s, len);

        if ((c >= 'A' && c <= 'Z' ? c | 0x20 : c) != token[len])
            return false;
    }
    s->at += len;
    return true;
}

void scanner_expect(struct search_scanner *s, const char *token)
{
    if (!scanner_accept(s, token))
        scanner_fail(s, "Syntax error");
}

bool scanner_is_word(const struct search_scanner *s, size_t ahead)
{
    int c = scanner_byte(s, ahead);

    return c == '\\' ? scanner_byte(s, ahead + 1) != SCANNER_END : search_is_word_byte(c);
}

struct slice scanner_word(struct search_scanner *s)
{
    size_t from;

    (void)scanner_peek(s);
    for (from = s->at; scanner_is_word(s, 0);)
        s->at += scanner_byte(s, 0) == '\\' ? 2 : 1;
    if (s->at == from)
        scanner_fail(s, "Syntax error");
    return scanner_since(s, from);
}

struct slice scanner_quoted(struct search_scanner *s)
{
    int quote = scanner_peek(s);

    for (size_t i = 1; scanner_byte(s, i) != SCANNER_END; i += scanner_byte(s, i) == '\\' ? 2 : 1) {
        if (scanner_byte(s, i) == quote) {
            s->at += i + 1;
            return slice_of(s->text.data + s->at - i, i - 1);
        }
    }
    scanner_fail(s, "Syntax error");
    return SLICE_LIT("");
}

struct slice scanner_number(struct search_scanner *s)
{
    int c = scanner_peek(s);
    size_t from = s->at;

    for (bool sign = true; search_is_word_byte(c) || c == '.' || (sign && (c == '-' || c == '+'));) {
        sign = (c | 0x20) == 'e';
        s->at++;
        c = scanner_byte(s, 0);
    }
    return scanner_since(s, from);
}

struct slice scanner_unescape(struct search_scanner *s, struct slice raw)
{
    uint8_t *text;
    size_t len = 0;

    if (raw.len == 0 || memchr(raw.data, '\\', raw.len) == NULL)
        return raw;
    text = search_alloc(s->arena, raw.len);
    for (size_t i = 0; i < raw.len; i++) {
        i += raw.data[i] == '\\' && i + 1 < raw.len &&
             !(search_is_word_byte(raw.data[i + 1]) && raw.data[i + 1] != '_');
        text[len++] = raw.data[i];
    }
    return slice_of(text, len);
}

void scanner_fail(struct search_scanner *s, const char *what)
{
    size_t from = scanner_byte(s, 0) == '@', to = from + (scanner_byte(s, from) != SCANNER_END);
    struct slice near;

    while (search_is_word_byte(scanner_byte(s, to)))
        to++;
    near = slice_of(s->text.data + s->at + from, to - from);
    search_fail(s->error, "%s at offset %zu near %.*s", what, s->at, SEARCH_QUOTE(near));
}
