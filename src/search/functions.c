#include "search/functions.h"

#include <math.h>
#include <time.h>

#include "search/text.h"

#define NONE ((struct search_value){0})
#define TIME_MAX 1e15 /* seconds; the year then fits an int */

static double number_arg(const struct search_call *c, uint32_t i)
{
    double n;

    return search_value_to_number(c->args[i], &n) ? n : NAN;
}

static struct slice string_arg(const struct search_call *c, uint32_t i)
{
    if (c->args[i].type != SEARCH_STRING)
        search_fail(&c->meter->error, "Invalid type for argument %u in function '%s': a string is required",
                    i, c->function->name);
    return search_string_of(c->args[i]);
}

static const char *c_string_arg(const struct search_call *c, uint32_t i)
{
    return (const char *)search_copy(c->arena, string_arg(c, i)).data;
}

static struct search_value take_string(const struct search_call *c, struct buf *text)
{
    struct search_value v = search_string(search_copy(c->arena, buf_slice(text)));

    buf_fini(text);
    return v;
}

static struct search_value call_math(const struct search_call *c)
{
    return search_number(c->function->of_number(number_arg(c, 0)));
}

static struct search_value call_exists(const struct search_call *c)
{
    return search_number(c->args[0].type != SEARCH_NULL);
}

static struct search_value call_to_number(const struct search_call *c)
{
    if (c->args[0].type != SEARCH_NUMBER && isnan(number_arg(c, 0)))
        search_fail(&c->meter->error, "to_number: cannot convert string '%.*s'",
                    SEARCH_QUOTE(search_string_of(c->args[0])));
    return search_number(number_arg(c, 0));
}

/* ---- strings ---- */

static struct search_value call_to_str(const struct search_call *c)
{
    char space[SEARCH_NUMBER_TEXT];

    return search_string(search_copy(c->arena, search_value_text(c->args[0], space)));
}

static struct search_value map_case(const struct search_call *c, void (*put)(struct buf *, struct slice))
{
    struct buf text = {0};

    if (c->args[0].type != SEARCH_STRING)
        return NONE;
    put(&text, string_arg(c, 0));
    return take_string(c, &text);
}

static struct search_value call_lower(const struct search_call *c)
{
    return map_case(c, search_put_lower);
}

static struct search_value call_upper(const struct search_call *c)
{
    return map_case(c, search_put_upper);
}

static struct search_value call_strlen(const struct search_call *c)
{
    return search_number((double)string_arg(c, 0).len);
}

static struct search_value call_startswith(const struct search_call *c)
{
    return search_number(slice_begins_with(string_arg(c, 0), string_arg(c, 1)));
}

static struct search_value call_contains(const struct search_call *c)
{
    struct slice text = string_arg(c, 0), part = string_arg(c, 1);
    uint32_t count = 0;

    for (size_t at = 0; at <= text.len && search_meter_add(c->meter, 1 + part.len / 8); count++) {
        const uint8_t *found = memmem(text.data + at, text.len - at, part.data, part.len);

        if (found == NULL)
            break;
        at = (size_t)(found - text.data) + 1;
    }
    return search_number(count);
}

/* A negative offset counts from the end, and a negative count leaves out that many bytes. */
static struct search_value call_substr(const struct search_call *c)
{
    struct slice text = string_arg(c, 0);
    double len = (double)text.len, offset = trunc(number_arg(c, 1)), count = trunc(number_arg(c, 2));

    if (offset < -len) /* as in Redis */
        offset = len;
    offset = fmin(fmax(offset < 0 ? len + offset : offset, 0), len);
    count = fmin(fmax(count < 0 ? len - offset + count : count, 0), len - offset);
    return search_string(slice_of(text.data + (size_t)offset, (size_t)count));
}

static struct search_value call_format(const struct search_call *c)
{
    struct slice format = string_arg(c, 0);
    struct search_error *e = &c->meter->error;
    struct buf text = {0};
    char space[SEARCH_NUMBER_TEXT];

    for (size_t i = 0, arg = 1; i < format.len && !search_failed(e); i++) {
        if (format.data[i] != '%' || (++i < format.len && format.data[i] == '%')) {
            buf_put_u8(&text, format.data[i]);
        } else if (i == format.len || format.data[i] != 's') {
            search_fail(e, "Unknown format specifier passed");
        } else if (arg == c->count) {
            search_fail(e, "Not enough arguments for format");
        } else {
            struct search_value v = c->args[arg++];

            if (search_within(e, SEARCH_LIMIT_RESULT_BYTES, text.len + v.len))
                buf_put_slice(&text,
                              v.type == SEARCH_NULL ? SLICE_LIT("(null)") : search_value_text(v, space));
        }
    }
    return take_string(c, &text);
}

static void mark_bytes(bool set[256], struct slice bytes)
{
    for (size_t i = 0; i < bytes.len; i++)
        set[bytes.data[i]] = true;
}

static struct search_value call_split(const struct search_call *c)
{
    struct slice text = string_arg(c, 0);
    struct search_value parts = {.type = SEARCH_ARRAY};
    bool separates[256] = {0}, strips[256] = {0};

    mark_bytes(separates, c->count > 1 ? string_arg(c, 1) : SLICE_LIT(","));
    mark_bytes(strips, c->count > 2 ? string_arg(c, 2) : SLICE_LIT(" "));
    for (size_t at = 0; at < text.len && search_meter_add(c->meter, 1); at++) {
        size_t from = at, to;

        while (at < text.len && !separates[text.data[at]])
            at++;
        for (to = at; to > from && strips[text.data[to - 1]];)
            to--;
        while (from < to && strips[text.data[from]])
            from++;
        if (from < to)
            *SEARCH_PUSH(c->arena, parts.items, parts.len) =
                search_string(slice_of(text.data + from, to - from));
    }
    return parts;
}

/* ---- Unix times, in UTC ---- */

static struct tm date_of(double seconds)
{
    struct tm tm = {0};

    gmtime_r(&(time_t){(time_t)seconds}, &tm);
    return tm;
}

static double start_of_minute(double t)
{
    return floor(t / 60) * 60;
}

static double start_of_hour(double t)
{
    return floor(t / 3600) * 3600;
}

static double start_of_day(double t)
{
    return floor(t / 86400) * 86400;
}

static double start_of_month(double t)
{
    return start_of_day(t) - (date_of(t).tm_mday - 1) * 86400.0;
}

static double day_of_week(double t)
{
    return date_of(t).tm_wday;
}

static double day_of_month(double t)
{
    return date_of(t).tm_mday;
}

static double day_of_year(double t)
{
    return date_of(t).tm_yday;
}

static double month_of_year(double t)
{
    return date_of(t).tm_mon;
}

static double year_of(double t)
{
    return date_of(t).tm_year + 1900;
}

static struct search_value call_date(const struct search_call *c)
{
    double t = number_arg(c, 0);

    return t >= 0 && t < TIME_MAX ? call_math(c) : NONE;
}

static struct search_value call_timefmt(const struct search_call *c)
{
    double t = number_arg(c, 0);
    char text[1024];
    struct tm tm;
    size_t len;

    if (!(fabs(t) < TIME_MAX))
        return NONE;
    tm = date_of(t);
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wformat-nonliteral" /* strftime takes no variable arguments */
    len = strftime(text, sizeof(text), c->count > 1 ? c_string_arg(c, 1) : "%FT%TZ", &tm);
#pragma GCC diagnostic pop
    return len == 0 ? NONE : search_string(search_copy(c->arena, slice_of(text, len)));
}

static struct search_value call_parsetime(const struct search_call *c)
{
    struct tm tm = {0};

    return strptime(c_string_arg(c, 0), c_string_arg(c, 1), &tm) == NULL ? NONE
                                                                         : search_number((double)timegm(&tm));
}

/* ---- positions ---- */

/* A point is one string or two numbers. */
static bool point_arg(const struct search_call *c, uint32_t *at, struct geo_point *ret)
{
    if (*at < c->count && search_parse_point(search_string_of(c->args[*at]), ret)) {
        *at += 1;
        return true;
    }
    if (*at + 2 > c->count)
        return false;
    *ret = (struct geo_point){number_arg(c, *at), number_arg(c, *at + 1)};
    *at += 2;
    return true;
}

static struct search_value call_geodistance(const struct search_call *c)
{
    struct geo_point from, to;
    uint32_t at = 0;

    if (!point_arg(c, &at, &from) || !point_arg(c, &at, &to) || at != c->count)
        return search_number(NAN);
    return search_number(round(geo_distance(from, to) * 100) / 100);
}

const struct search_function *search_function_find(struct slice name)
{
    static const struct search_function functions[] = {
        {"abs", 1, 1, call_math, fabs, false},
        {"ceil", 1, 1, call_math, ceil, false},
        {"contains", 2, 2, call_contains, NULL, false},
        {"day", 1, 1, call_date, start_of_day, false},
        {"dayofmonth", 1, 1, call_date, day_of_month, false},
        {"dayofweek", 1, 1, call_date, day_of_week, false},
        {"dayofyear", 1, 1, call_date, day_of_year, false},
        {"exists", 1, 1, call_exists, NULL, true},
        {"exp", 1, 1, call_math, exp, false},
        {"floor", 1, 1, call_math, floor, false},
        {"format", 1, UINT32_MAX, call_format, NULL, true},
        {"geodistance", 2, 4, call_geodistance, NULL, false},
        {"hour", 1, 1, call_date, start_of_hour, false},
        {"log", 1, 1, call_math, log, false},
        {"log2", 1, 1, call_math, log2, false},
        {"lower", 1, 1, call_lower, NULL, false},
        {"minute", 1, 1, call_date, start_of_minute, false},
        {"month", 1, 1, call_date, start_of_month, false},
        {"monthofyear", 1, 1, call_date, month_of_year, false},
        {"parsetime", 2, 2, call_parsetime, NULL, false},
        {"split", 1, 3, call_split, NULL, false},
        {"sqrt", 1, 1, call_math, sqrt, false},
        {"startswith", 2, 2, call_startswith, NULL, false},
        {"strlen", 1, 1, call_strlen, NULL, false},
        {"substr", 3, 3, call_substr, NULL, false},
        {"timefmt", 1, 2, call_timefmt, NULL, false},
        {"to_number", 1, 1, call_to_number, NULL, false},
        {"to_str", 1, 1, call_to_str, NULL, false},
        {"upper", 1, 1, call_upper, NULL, false},
        {"year", 1, 1, call_date, year_of, false},
    };

    for (size_t i = 0; i < ARRAY_LEN(functions); i++)
        if (slice_ieq(name, functions[i].name))
            return &functions[i];
    return NULL;
}
