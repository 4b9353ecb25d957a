/* Static analysis that proves that a script uses only its declared keys.
 *
 * Most scripts of lock libraries and rate limiters only make calls like `redis.call('get', KEYS[1], …)`, so
 * they need only the partitions of their keys. The check scans the tokens and is conservative: anything
 * unrecognized gives "no", which costs speed but never correctness. It accepts:
 *
 *   redis     only as `redis.name`; call and pcall need a quoted command followed by keys
 *   server    like redis
 *   KEYS      only `#KEYS` and reads of `KEYS[index]`
 *   a key     `KEYS[index]` or an alias, possibly with suffixes: `.. ':' .. ARGV[1]`
 *   an alias  declared by `local name = key` and never reassigned
 *   function  outside parentheses and table constructors, without an alias as its name or a parameter
 *
 * It rejects any use of load, loadstring, _G or metatables. */
#include "protocols/resp/command.h"
#include "protocols/resp/scripting/script.h"

#define TOKENS_MAX 2000u
#define NAMES_MAX 16u

enum kind { END, NAME, NUMBER, STRING, PUNCT };

struct token {
    enum kind kind;
    struct slice text; /* for a string, without the quotes */
};

struct text {
    struct token tokens[TOKENS_MAX + 4]; /* ends with several END */
    uint32_t count;
    struct slice names[NAMES_MAX]; /* key aliases */
    uint32_t names_count;
    bool has_suffixes;
};

static bool is_letter(uint8_t c)
{
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || c == '_';
}

static bool is_digit(uint8_t c)
{
    return c >= '0' && c <= '9';
}

/* Returns the end of the "[[ … ]]" or "[=[ … ]=]" at p, or NULL if there is none or it is unterminated. */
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

/* Reads the token at p. Returns its end, or NULL if it is invalid. */
static const uint8_t *next_token(const uint8_t *p, const uint8_t *end, struct token *ret)
{
    const uint8_t *from = p;

    if (is_letter(*p)) {
        while (p < end && (is_letter(*p) || is_digit(*p)))
            p++;
        *ret = (struct token){NAME, slice_of(from, (size_t)(p - from))};
    } else if (is_digit(*p)) {
        while (p < end && (is_letter(*p) || is_digit(*p) || *p == '.'))
            p++;
        *ret = (struct token){NUMBER, slice_of(from, (size_t)(p - from))};
    } else if (*p == '"' || *p == '\'') {
        for (p++; p < end && *p != *from; p++)
            p += *p == '\\';
        if (p >= end)
            return NULL;
        *ret = (struct token){STRING, slice_of(from + 1, (size_t)(p - from) - 1)};
        p++;
    } else {
        p += p + 1 < end && p[1] == '=' && (*p == '=' || *p == '~' || *p == '<' || *p == '>') ? 2 : 1;
        *ret = (struct token){PUNCT, slice_of(from, (size_t)(p - from))};
    }
    return p;
}

static bool tokenize(struct slice script, struct text *t)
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
            if (t->count == TOKENS_MAX)
                return false;
            p = next_token(p, end, &t->tokens[t->count++]);
            if (p == NULL)
                return false;
        }
    }
    for (uint32_t i = 0; i < 4; i++)
        t->tokens[t->count + i] = (struct token){0};
    return true;
}

static bool is(const struct token *w, const char *text)
{
    return w->kind != STRING && slice_eq(w->text, slice_str(text));
}

static bool is_api(const struct token *w)
{
    return is(w, "redis") || is(w, "server");
}

/* Skips "[name]" or "[number]", if it is there. */
static const struct token *skip_index(const struct token *w)
{
    return is(w, "[") && (w[1].kind == NUMBER || w[1].kind == NAME) && is(w + 2, "]") ? w + 3 : w;
}

static bool is_key(const struct token *w)
{
    return is(w, "KEYS") && skip_index(w + 1) != w + 1;
}

static bool is_key_alias(const struct text *t, const struct token *w)
{
    for (uint32_t i = 0; i < t->names_count; i++)
        if (w->kind == NAME && slice_eq(w->text, t->names[i]))
            return true;
    return false;
}

/* Returns the token after a key, or NULL if there is no key. */
static const struct token *skip_key(struct text *t, const struct token *w)
{
    if (is_key(w))
        w += 4;
    else if (is_key_alias(t, w))
        w++;
    else
        return NULL;
    while (is(w, ".") && is(w + 1, ".") && w[2].kind != END && w[2].kind != PUNCT && !is(w + 2, "not") &&
           !is(w + 2, "function")) {
        t->has_suffixes = true;
        w = skip_index(w + 3);
    }
    return w;
}

/* Checks the tokens after "redis.call": the quoted command and its keys. */
static bool call_is_safe(struct text *t, const struct token *w)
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
        if (w == NULL || !(is(w, ",") || is(w, ")")))
            return false;
    }
    return c->last > 0 || is(w, ")");
}

/* Whether the statement at `w` is exactly "local name = key". */
static bool declares_alias(struct text *t, const struct token *w)
{
    if (!is(w, "local") || w[1].kind != NAME || !is(w + 2, "=") || (w = skip_key(t, w + 3)) == NULL)
        return false;
    return w->kind == END || is(w, ";") || (w->kind == NAME && !is(w, "and") && !is(w, "or"));
}

static void find_aliases(struct text *t)
{
    t->names_count = 0;
    for (const struct token *w = t->tokens; w->kind != END; w++)
        if (t->names_count < NAMES_MAX && declares_alias(t, w))
            t->names[t->names_count++] = w[1].text;
}

/* Checks the name and the parameters after "function". */
static bool function_is_safe(const struct text *t, const struct token *w)
{
    for (; w->kind != END && !is(w, ")"); w++)
        if (is_key_alias(t, w) || is_api(w) || is(w, ":"))
            return false;
    return true;
}

/* Checks a use of KEYS, which must not change the table or pass it on. */
static bool keys_are_safe(const struct token *first, const struct token *w, unsigned depth)
{
    if (w > first && is(w - 1, "#") && !is(w + 1, ":") && !is(w + 1, "^"))
        return true;
    return is_key(w) && !is(w + 4, "=") && (depth > 0 || !(is(w + 4, ",") || (w > first && is(w - 1, ","))));
}

/* Checks a use of the alias `w`: only its declaration may assign it. */
static bool alias_is_safe(struct text *t, const struct token *w, unsigned depth)
{
    const struct token *first = t->tokens;

    if (w > first && declares_alias(t, w - 1))
        return true;
    if (w > first && (is(w - 1, "local") || is(w - 1, "for")))
        return false;
    return !is(w + 1, "=") && !is(w + 1, "in") &&
           (depth > 0 || !(is(w + 1, ",") || (w > first && is(w - 1, ","))));
}

enum script_keys script_keys_used(struct slice script)
{
    static const char *const never[] = {"load", "loadstring", "_G", "getmetatable", "setmetatable"};
    struct text t;
    unsigned depth = 0;

    if (!tokenize(script, &t))
        return SCRIPT_ANY_KEYS;
    t.has_suffixes = false;
    find_aliases(&t);
    for (const struct token *w = t.tokens; w->kind != END; w++) {
        if (is(w, "(") || is(w, "{"))
            depth++;
        if ((is(w, ")") || is(w, "}")) && depth > 0)
            depth--;
        if (w->kind != NAME)
            continue;
        for (size_t i = 0; i < sizeof(never) / sizeof(never[0]); i++)
            if (is(w, never[i]))
                return SCRIPT_ANY_KEYS;
        if (is_api(w)) {
            if (!is(w + 1, ".") || w[2].kind != NAME)
                return SCRIPT_ANY_KEYS;
            if ((is(w + 2, "call") || is(w + 2, "pcall")) && !call_is_safe(&t, w + 3))
                return SCRIPT_ANY_KEYS;
        }
        if (is(w, "function") && (depth > 0 || !function_is_safe(&t, w + 1)))
            return SCRIPT_ANY_KEYS;
        if (is(w, "KEYS") && !keys_are_safe(t.tokens, w, depth))
            return SCRIPT_ANY_KEYS;
        if (is_key_alias(&t, w) && !alias_is_safe(&t, w, depth))
            return SCRIPT_ANY_KEYS;
    }
    return t.has_suffixes ? SCRIPT_SUFFIXED_KEYS : SCRIPT_DECLARED_KEYS;
}
