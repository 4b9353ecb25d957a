#include "search/arguments.h"

#include <strings.h>

#include "base/buf.h"

struct search_args search_args_decode(struct search_arena *arena, struct slice encoded,
                                      struct search_error *e)
{
    struct reader r = reader_of(search_copy(arena, encoded)), counter = r;
    struct slice *argv;
    uint32_t argc = 0;

    for (; reader_left(&counter) != 0 && !counter.bad; argc++)
        (void)reader_lslice(&counter);
    if (counter.bad)
        search_fail(e, "ERR malformed arguments");
    argv = search_alloc(arena, argc * sizeof(*argv));
    for (uint32_t i = 0; i < argc; i++)
        argv[i] = reader_lslice(&r);
    return (struct search_args){argv, argc, SLICE_LIT("the command"), e};
}

bool search_arg_is(struct search_args *a, const char *keyword)
{
    if (!search_args_left(a) || !slice_ieq(*a->next, keyword))
        return false;
    a->option = search_arg_text(a);
    return true;
}

static void fail(struct search_args *a, const char *why)
{
    search_fail(a->error, "Bad arguments for %.*s: %s", SEARCH_QUOTE(a->option), why);
}

struct slice search_arg_text(struct search_args *a)
{
    if (!search_args_left(a)) {
        fail(a, "Expected an argument, but none provided");
        return SLICE_LIT("");
    }
    a->left--;
    return *a->next++;
}

double search_arg_number(struct search_args *a, double min, double max)
{
    double n;

    if (!slice_to_double(search_arg_text(a), &n))
        fail(a, "Could not convert argument to expected type");
    else if (n < min || n > max)
        search_fail(a->error, "Bad arguments for %.*s: Value is outside acceptable bounds (%.10g to %.10g)",
                    SEARCH_QUOTE(a->option), min, max);
    else
        return n;
    return min;
}

int64_t search_arg_integer(struct search_args *a, int64_t min, int64_t max)
{
    double n = search_arg_number(a, (double)min, (double)max);
    int64_t whole = n >= (double)max ? max : (int64_t)n;

    if ((double)whole != n)
        fail(a, "Could not convert argument to expected type");
    return whole;
}

unsigned search_arg_choice(struct search_args *a, const char *const *names)
{
    struct slice word = search_arg_text(a);

    for (unsigned i = 0; names[i] != NULL; i++)
        if (slice_ieq(word, names[i]))
            return i;
    search_fail(a->error, "Bad arguments for %.*s: Unknown argument `%.*s`", SEARCH_QUOTE(a->option),
                SEARCH_QUOTE(word));
    return 0;
}

struct search_args search_arg_list(struct search_args *a)
{
    uint32_t count = (uint32_t)search_arg_integer(a, 0, UINT32_MAX);
    struct search_args list = *a;

    if (count > a->left)
        fail(a, "Expected an argument, but none provided");
    list.left = MIN_OF(count, a->left);
    a->next += list.left;
    a->left -= list.left;
    return list;
}

bool search_arg_is_unsupported(struct search_args *a, const char *words)
{
    for (struct slice rest = slice_str(words); search_args_left(a) && rest.len != 0;) {
        struct slice word = slice_cut(&rest, ' ');

        if (word.len == a->next->len &&
            strncasecmp((const char *)word.data, (const char *)a->next->data, word.len) == 0)
            search_fail_unsupported(a->error, word);
    }
    return search_failed(a->error);
}

void search_arg_unknown(struct search_args *a)
{
    struct slice word = search_arg_text(a);

    search_fail(a->error, "Unknown argument `%.*s`", SEARCH_QUOTE(word));
}
