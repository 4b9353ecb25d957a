/* Whether a script can only use keys that it is given.
 *
 * Most scripts of lock libraries and rate limiters call `redis.call('get', KEYS[1], …)` and nothing else:
 * they need no partition but those of their keys. The words of the script are looked at, one after another,
 * and whatever is not surely of that kind makes the answer "no", which costs speed and never correctness:
 *
 *   redis    only as `redis.name`, and call and pcall only with a command in quotes and with keys from KEYS
 *            behind it
 *   KEYS     only as `KEYS[number]`, read
 *   a name   stands for a key when it was declared by `local name = KEYS[number]` and is given no other value
 *   function, load, loadstring, _G: none */
#include "protocols/resp/command.h"
#include "protocols/resp/scripting/script.h"

#define WORDS_MAX 2000u
#define NAMES_MAX 16u

enum kind { END, NAME, NUMBER, STRING, SIGN };

struct word {
    enum kind kind;
    struct slice text; /* of a string what is between its quotes */
};

struct text {
    struct word words[WORDS_MAX + 4]; /* ends with several END */
    uint32_t count;
    struct slice names[NAMES_MAX]; /* that stand for keys */
    uint32_t names_count;
};

static bool is_letter(uint8_t c)
{
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || c == '_';
}

static bool is_digit(uint8_t c)
{
    return c >= '0' && c <= '9';
}

/* The end of "[[ … ]]" or "[=[ … ]=]" that begins at p; NULL: none does, or it does not end. */
static const uint8_t *skip_long(const uint8_t *p, const uint8_t *end)
{
    size_t level = 0;

    for (p++; p < end && *p == '='; p++)
        level++;
    if (p == end || *p != '[')
        return NULL;
    for (; p < end; p++) {
        size_t n = 0;

        if (*p != ']')
            continue;
        while (p + 1 + n < end && p[1 + n] == '=')
            n++;
        if (n == level && p + 1 + n < end && p[1 + n] == ']')
            return p + n + 2;
    }
    return NULL;
}

/* One word from p on; where it ends, or NULL for what is not understood. */
static const uint8_t *take_word(const uint8_t *p, const uint8_t *end, struct word *ret)
{
    const uint8_t *from = p;

    if (is_letter(*p)) {
        while (p < end && (is_letter(*p) || is_digit(*p)))
            p++;
        *ret = (struct word){NAME, slice_of(from, (size_t)(p - from))};
    } else if (is_digit(*p)) {
        while (p < end && (is_letter(*p) || is_digit(*p) || *p == '.'))
            p++;
        *ret = (struct word){NUMBER, slice_of(from, (size_t)(p - from))};
    } else if (*p == '"' || *p == '\'') {
        for (p++; p < end && *p != *from; p++)
            p += *p == '\\';
        if (p >= end)
            return NULL;
        *ret = (struct word){STRING, slice_of(from + 1, (size_t)(p - from) - 1)};
        p++;
    } else {
        p += p + 1 < end && p[1] == '=' && (*p == '=' || *p == '~' || *p == '<' || *p == '>') ? 2 : 1;
        *ret = (struct word){SIGN, slice_of(from, (size_t)(p - from))};
    }
    return p;
}

static bool cut_up(struct slice script, struct text *t)
{
    const uint8_t *p = script.data, *end = p + script.len;

    t->count = 0;
    while (p < end) {
        bool comment = *p == '-' && p + 1 < end && p[1] == '-';

        if (*p == ' ' || (*p >= '\t' && *p <= '\r')) {
            p++;
        } else if (comment && p + 2 < end && p[2] == '[' && skip_long(p + 2, end) != NULL) {
            p = skip_long(p + 2, end);
        } else if (comment) {
            while (p < end && *p != '\n')
                p++;
        } else if (*p == '[' && skip_long(p, end) != NULL) {
            return false; /* a long string: rare */
        } else {
            if (t->count == WORDS_MAX)
                return false;
            p = take_word(p, end, &t->words[t->count++]);
            if (p == NULL)
                return false;
        }
    }
    for (uint32_t i = 0; i < 4; i++)
        t->words[t->count + i] = (struct word){0};
    return true;
}

static bool is(const struct word *w, const char *text)
{
    return w->kind != STRING && slice_eq(w->text, slice_str(text));
}

/* "KEYS[number]" */
static bool is_key(const struct word *w)
{
    return is(w, "KEYS") && is(w + 1, "[") && w[2].kind == NUMBER && is(w + 3, "]");
}

static bool stands_for_key(const struct text *t, const struct word *w)
{
    for (uint32_t i = 0; i < t->names_count; i++)
        if (w->kind == NAME && slice_eq(w->text, t->names[i]))
            return true;
    return false;
}

/* An argument that is a key, up to the comma or bracket behind it; NULL: it may be something else. */
static const struct word *skip_key(const struct text *t, const struct word *w)
{
    if (is_key(w))
        w += 4;
    else if (stands_for_key(t, w))
        w++;
    else
        return NULL;
    return is(w, ",") || is(w, ")") ? w : NULL;
}

/* What follows "redis.call": the command in quotes, and its keys. */
static bool call_keeps(const struct text *t, const struct word *w)
{
    const struct command *c;

    if (!is(w, "(") || w[1].kind != STRING || !(is(w + 2, ",") || is(w + 2, ")")))
        return false;
    c = command_find(w[1].text);
    if (c == NULL || c->handler == NULL || (c->flags & (CMD_SPAN | CMD_MOVABLE_KEYS)))
        return false;
    if (c->first == 0 || (c->flags & CMD_NOT_KEY))
        return true;
    if (c->first != 1 || c->step != 1 || is(w + 2, ")"))
        return false;
    w += 2;
    for (int i = 1; c->last < 0 ? c->last == -1 && !is(w, ")") : i <= c->last; i++) {
        if (!is(w, ","))
            return false;
        w = skip_key(t, w + 1);
        if (w == NULL)
            return false;
    }
    return c->last > 0 || is(w, ")");
}

/* Fills t->names from "local name = KEYS[number]". */
static void find_names(struct text *t)
{
    t->names_count = 0;
    for (const struct word *w = t->words; w->kind != END; w++)
        if (is(w, "local") && w[1].kind == NAME && is(w + 2, "=") && is_key(w + 3) && !is(w + 7, ",") &&
            t->names_count < NAMES_MAX)
            t->names[t->names_count++] = w[1].text;
}

/* `w` is a name that stands for a key: only its declaration gives it a value, and what follows that is no
 * part of it. */
static bool name_keeps(const struct word *first, const struct word *w, unsigned depth)
{
    static const char *const more[] = {"..", ".", ":",  "[",  "and", "or", "+",  "-",  "*", "/",
                                       "%",  "^", "==", "~=", "<",   ">",  "<=", ">=", "("};

    if (w > first && is(w - 1, "local") && is(w + 1, "=") && is_key(w + 2)) {
        for (size_t i = 0; i < sizeof(more) / sizeof(more[0]); i++)
            if (is(w + 6, more[i]))
                return false;
        return true;
    }
    if (w > first && (is(w - 1, "local") || is(w - 1, "for")))
        return false;
    return !is(w + 1, "=") && !is(w + 1, "in") &&
           (depth > 0 || !(is(w + 1, ",") || (w > first && is(w - 1, ","))));
}

bool script_keeps_to_keys(struct slice script)
{
    static const char *const never[] = {"function", "load", "loadstring", "_G"};
    struct text t;
    unsigned depth = 0;

    if (!cut_up(script, &t))
        return false;
    find_names(&t);
    for (const struct word *w = t.words; w->kind != END; w++) {
        if (is(w, "(") || is(w, "{"))
            depth++;
        if ((is(w, ")") || is(w, "}")) && depth > 0)
            depth--;
        if (w->kind != NAME)
            continue;
        for (size_t i = 0; i < sizeof(never) / sizeof(never[0]); i++)
            if (is(w, never[i]))
                return false;
        if (is(w, "redis")) {
            if (!is(w + 1, ".") || w[2].kind != NAME)
                return false;
            if ((is(w + 2, "call") || is(w + 2, "pcall")) && !call_keeps(&t, w + 3))
                return false;
        }
        if (is(w, "KEYS") && (!is_key(w) || is(w + 4, "=") ||
                              (depth == 0 && (is(w + 4, ",") || (w > t.words && is(w - 1, ","))))))
            return false;
        if (stands_for_key(&t, w) && !name_keeps(t.words, w, depth))
            return false;
    }
    return true;
}
