#include "search/error.h"

#include <stdarg.h>
#include <stdio.h>

bool search_fail(struct search_error *e, const char *fmt, ...)
{
    va_list args;

    va_start(args, fmt);
    if (!search_failed(e))
        vsnprintf(e->text, sizeof(e->text), fmt, args);
    va_end(args);
    return false;
}

bool search_fail_unsupported(struct search_error *e, struct slice name)
{
    return search_fail(e, "ERR %.*s is not implemented", SEARCH_QUOTE(name));
}

bool search_within(struct search_error *e, enum search_limit limit, uint64_t n)
{
    static const struct {
        unsigned max;
        const char *text;
    } limits[] = {
#define X(name, value, text) {value, text},
#include "search/limits.def"
#undef X
    };

    return n <= limits[limit].max ||
           search_fail(e, "ERR the limit of %u %s is exceeded", limits[limit].max, limits[limit].text);
}
