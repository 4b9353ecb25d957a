#include "kv/number.h"

#include <ctype.h>
#include <errno.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"

/* A long double as Redis stores it: 17 decimals, trailing zeros cut (ld2string, LD_STR_HUMAN). */
size_t number_text(char *text, size_t size, long double v)
{
    int n = snprintf(text, size, "%.17Lf", v);

    if (n <= 0 || (size_t)n >= size)
        return 0;
    if (strchr(text, '.') != NULL) {
        while (text[n - 1] == '0')
            n--;
        if (text[n - 1] == '.')
            n--;
    }
    if (n == 2 && text[0] == '-' && text[1] == '0') {
        text[0] = '0';
        n = 1;
    }
    return (size_t)n;
}

/* Like Redis' getLongDoubleFromObject. */
bool number_parse(struct slice s, long double *ret)
{
    char text[NUMBER_TEXT_MAX], *end;

    if (s.len == 0 || s.len >= sizeof(text) || isspace(s.data[0]))
        return false;
    memcpy(text, s.data, s.len);
    text[s.len] = '\0';
    errno = 0;
    *ret = strtold(text, &end);
    return (size_t)(end - text) == s.len && !isnan(*ret) && (errno != ERANGE || (!isinf(*ret) && *ret != 0));
}

uint64_t number_to_u64(double v)
{
    if (v >= 0x1p63)
        return v < 0x1p64 ? (uint64_t)v : 0;
    return v >= -0x1p63 ? (uint64_t)(int64_t)v : (uint64_t)INT64_MIN; /* also NaN */
}

bool number_parse_memory(struct slice s, uint64_t *ret)
{
    static const struct {
        const char *unit;
        uint64_t times;
    } units[] = {{"", 1},        {"b", 1},        {"k", 1000},       {"kb", 1024},
                 {"m", 1000000}, {"mb", 1 << 20}, {"g", 1000000000}, {"gb", 1 << 30}};
    size_t n = 0;
    uint64_t v = 0;

    for (; n < s.len && n < 18 && s.data[n] >= '0' && s.data[n] <= '9'; n++)
        v = v * 10 + (uint64_t)(s.data[n] - '0');
    if (n == 0)
        return false;
    for (size_t i = 0; i < ARRAY_LEN(units); i++)
        if (slice_ieq(slice_of(s.data + n, s.len - n), units[i].unit))
            return !__builtin_mul_overflow(v, units[i].times, ret) && *ret <= INT64_MAX;
    return false;
}
