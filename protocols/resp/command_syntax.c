#include "protocols/resp/command_syntax.h"

#include <ctype.h>
#include <string.h>

#include "base/mem.h"

/* A cursor over the words of a syntax: brackets and bars are words of their own. */
struct words {
    const char *p;
    struct slice word; /* the current one; len 0 at the end */
};

static void next_word(struct words *w)
{
    const char *p = w->p + strspn(w->p, " ");
    size_t n = strcspn(p, " []<>|");

    if (n == 0 && *p != '\0')
        n = 1;
    /* "ip:port" and "yes/no" are plain words; "[name ...]" ends with dots. */
    w->word = slice_of(p, n);
    w->p = p + n;
}

static bool is_mark(const struct words *w, char c)
{
    return w->word.len == 1 && w->word.data[0] == (uint8_t)c;
}

static bool is_dots(const struct words *w)
{
    return slice_eq(w->word, SLICE_LIT("..."));
}

static bool is_token(struct slice s)
{
    if (s.len == 0 || !isupper(s.data[0]))
        return false;
    for (size_t i = 0; i < s.len; i++)
        if (islower(s.data[i]))
            return false;
    return true;
}

static const char *type_of(struct slice name)
{
    static const char *const integers[] = {"seconds",   "milliseconds", "count",    "index",    "offset",
                                           "start",     "stop",         "end",      "cursor",   "numreplicas",
                                           "increment", "decrement",    "protover", "client-id", "integer",
                                           "maxcount",  "maxsize"};
    static const char *const doubles[] = {"timeout", "score", "longitude", "latitude",
                                          "radius",  "width", "height",    "float"};

    if (slice_eq(name, SLICE_LIT("key")))
        return "key";
    if (slice_eq(name, SLICE_LIT("pattern")))
        return "pattern";
    for (size_t i = 0; i < sizeof(doubles) / sizeof(doubles[0]); i++)
        if (slice_eq(name, slice_str(doubles[i])))
            return "double";
    if (name.len > 9 && memcmp(name.data, "unix-time", 9) == 0)
        return "unix-time";
    for (size_t i = 0; i < sizeof(integers) / sizeof(integers[0]); i++)
        if (slice_eq(name, slice_str(integers[i])))
            return "integer";
    return "string";
}

/* ---- the text as a tree ---- */

enum kind { VALUE, TOKEN, BLOCK, CHOICE };

struct arg {
    enum kind kind;
    struct slice name, token; /* token.data NULL: none */
    const char *text;         /* where it begins in the syntax */
    bool optional, multiple, multiple_token;
    struct arg *first, *next; /* owned: the parts of a block or choice; what follows it */
};

static void args_free(struct arg *a)
{
    while (a != NULL) {
        struct arg *next = a->next;

        args_free(a->first);
        mem_free(a);
        a = next;
    }
}

static bool is_end(const struct words *w)
{
    return w->word.len == 0 || is_mark(w, ']') || is_mark(w, '>') || is_mark(w, '|');
}

static bool is_opening(const struct words *w)
{
    return is_mark(w, '[') || is_mark(w, '<');
}

/* Arguments as one. A token in front of plain values becomes the block's, so that it can be repeated with it. */
static struct arg *group(struct arg *first, enum kind kind)
{
    bool plain = kind == BLOCK && first->kind == VALUE && !first->optional;
    struct arg *a;

    if (first->next == NULL)
        return first;
    a = mem_zalloc(sizeof(*a));
    *a = (struct arg){.kind = kind, .text = first->text, .first = first};
    a->name = kind == BLOCK ? SLICE_LIT("block") : SLICE_LIT("option");
    for (const struct arg *part = first->next; part != NULL; part = part->next)
        plain = plain && part->kind == VALUE && !part->optional && part->token.data == NULL;
    if (plain) {
        a->token = first->token;
        first->token = SLICE_NONE;
    }
    return a;
}

/* At "[words ...]" where the last arguments of a list are those words: they become one that is repeated, and the
 * bracket is passed over. */
static bool take_repeat(struct words *w, struct arg **list)
{
    const char *open = (const char *)w->word.data, *dots = strstr(open, " ...]");
    size_t len = dots == NULL ? 0 : (size_t)(dots - open) - 1;

    for (; *list != NULL && len != 0; list = &(*list)->next) {
        bool whole = (*list)->text + len + 1 == open;
        const char *from = whole ? (*list)->text : (const char *)(*list)->name.data;

        if ((!whole && (*list)->kind != VALUE) || from + len + 1 != open || memcmp(from, open + 1, len) != 0)
            continue;
        *list = group(*list, BLOCK);
        (*list)->multiple = true;
        (*list)->multiple_token = whole && (*list)->token.data != NULL;
        w->p = dots + strlen(" ...]");
        next_word(w);
        return true;
    }
    return false;
}

/* A value, a token, or a value behind a token. */
static struct arg *read_word(struct words *w)
{
    struct arg *a = mem_zalloc(sizeof(*a));

    a->name = w->word;
    next_word(w);
    if (slice_eq(a->name, SLICE_LIT("\"\""))) {
        *a = (struct arg){.kind = TOKEN, .name = SLICE_LIT("empty-string"), .token = SLICE_LIT("")};
    } else if (is_token(a->name)) {
        a->token = a->name;
        if (is_end(w) || is_opening(w) || is_dots(w) || is_token(w->word)) {
            a->kind = TOKEN;
        } else {
            a->name = w->word;
            next_word(w);
        }
    }
    return a;
}

static struct arg *read_bracket(struct words *w);

/* Arguments up to a closing bracket, a bar or the end. NULL: there are none, or the text is malformed.
 * *ret_dots: they end with "...". */
static struct arg *read_list(struct words *w, bool *ret_dots)
{
    struct arg *list = NULL;

    *ret_dots = false;
    while (!is_end(w)) {
        const char *text = (const char *)w->word.data;
        struct arg **end = &list;

        if (is_dots(w)) {
            *ret_dots = true;
            next_word(w);
            continue;
        }
        if (is_mark(w, '[') && take_repeat(w, &list))
            continue;
        while (*end != NULL)
            end = &(*end)->next;
        *end = is_opening(w) ? read_bracket(w) : read_word(w);
        if (*end == NULL) {
            args_free(list);
            return NULL;
        }
        (*end)->text = text;
    }
    return list;
}

/* One argument, or a choice between several. */
static struct arg *read_bracket(struct words *w)
{
    bool optional = is_mark(w, '['), dots;
    struct arg *choices = NULL, **end = &choices, *one;

    do {
        next_word(w);
        one = read_list(w, &dots);
        if (one == NULL)
            break;
        *end = group(one, BLOCK);
        end = &(*end)->next;
    } while (is_mark(w, '|'));
    if (one == NULL || !is_mark(w, optional ? ']' : '>')) {
        args_free(choices);
        return NULL;
    }
    next_word(w);
    one = group(choices, CHOICE);
    one->optional |= optional;
    one->multiple |= dots;
    return one;
}

/* ---- the tree as a reply ---- */

static unsigned reply_args(struct reply *r, const struct arg *list);

static void reply_arg(struct reply *r, const struct arg *a)
{
    static const char *const types[] = {[TOKEN] = "pure-token", [BLOCK] = "block", [CHOICE] = "oneof"};
    const char *type = a->kind == VALUE ? type_of(a->name) : types[a->kind];
    bool is_key = strcmp(type, "key") == 0;
    size_t flags = (size_t)a->optional + a->multiple + a->multiple_token;
    char lower[64];
    size_t n = a->name.len < sizeof(lower) ? a->name.len : sizeof(lower);

    for (size_t i = 0; i < n; i++)
        lower[i] = (char)tolower(a->name.data[i]);
    reply_map(r, (size_t)2 + is_key + (a->token.data != NULL) + (flags != 0) + (a->first != NULL));
    reply_bulk_str(r, "name");
    reply_bulk(r, slice_of(lower, n));
    reply_bulk_str(r, "type");
    reply_bulk_str(r, type);
    if (is_key) {
        reply_bulk_str(r, "key_spec_index");
        reply_int(r, 0);
    }
    if (a->token.data != NULL) {
        reply_bulk_str(r, "token");
        reply_bulk(r, a->token);
    }
    if (flags != 0) {
        reply_bulk_str(r, "flags");
        reply_array(r, flags);
        if (a->optional)
            reply_simple(r, "optional");
        if (a->multiple)
            reply_simple(r, "multiple");
        if (a->multiple_token)
            reply_simple(r, "multiple_token");
    }
    if (a->first != NULL) {
        reply_bulk_str(r, "arguments");
        reply_args(r, a->first);
    }
}

static unsigned reply_args(struct reply *r, const struct arg *list)
{
    unsigned n = 0;

    for (const struct arg *a = list; a != NULL; a = a->next)
        n++;
    reply_array(r, n);
    for (const struct arg *a = list; a != NULL; a = a->next)
        reply_arg(r, a);
    return n;
}

bool command_syntax_reply(struct reply *r, const char *syntax, unsigned *ret_count)
{
    struct words w = {.p = syntax};
    struct arg *list;
    bool dots, ok;

    next_word(&w);
    list = read_list(&w, &dots);
    ok = w.word.len == 0 && (list != NULL || syntax[0] == '\0');
    if (ok)
        *ret_count = reply_args(r, list);
    args_free(list);
    return ok;
}
