/* Error messages for clients, and the limits that cause some of them. */
#ifndef GM_SEARCH_ERROR_H
#define GM_SEARCH_ERROR_H

#include "base/check.h"
#include "base/slice.h"

enum {
#define X(name, value, text) SEARCH_##name##_MAX = (value),
#include "search/limits.def"
#undef X
};

enum search_limit {
#define X(name, value, text) SEARCH_LIMIT_##name,
#include "search/limits.def"
#undef X
};

struct search_error {
    char text[256]; /* empty: none */
};

/* The arguments of "%.*s" for a client's text. */
#define SEARCH_QUOTE(s) (int)MIN_OF((s).len, (size_t)128), (s).len == 0 ? "" : (const char *)(s).data

static inline bool search_failed(const struct search_error *e)
{
    return e->text[0] != '\0';
}

/* These keep an earlier message, and return false. */
bool search_fail(struct search_error *e, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
bool search_fail_unsupported(struct search_error *e, struct slice name);
/* False, with a message, if n exceeds the limit. */
bool search_within(struct search_error *e, enum search_limit limit, uint64_t n);

#endif
