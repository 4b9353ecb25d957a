#include "base/slice.h"

#include <ctype.h>
#include <errno.h>
#include <math.h>
#include <stdlib.h>

struct slice slice_cut(struct slice *rest, uint8_t mark)
{
    const uint8_t *at = rest->len == 0 ? NULL : memchr(rest->data, mark, rest->len);
    struct slice first = at == NULL ? *rest : slice_of(rest->data, (size_t)(at - rest->data));

    *rest = at == NULL ? SLICE_NONE : slice_of(at + 1, rest->len - first.len - 1);
    return first;
}

int slice_order(const void *a, const void *b)
{
    return slice_cmp(*(const struct slice *)a, *(const struct slice *)b);
}

bool slice_ieq(struct slice a, const char *word)
{
    size_t i;

    for (i = 0; i < a.len; i++) {
        if (word[i] == '\0' || tolower(a.data[i]) != tolower((unsigned char)word[i]))
            return false;
    }
    return word[i] == '\0';
}

bool slice_to_i64(struct slice s, int64_t *ret)
{
    size_t i = 0;
    bool neg = false;
    uint64_t v = 0;

    if (s.len == 0 || s.len > 20)
        return false;
    if (s.len == 1 && s.data[0] == '0') {
        *ret = 0;
        return true;
    }
    if (s.data[0] == '-') {
        neg = true;
        i = 1;
    }
    if (i == s.len || s.data[i] < '1' || s.data[i] > '9')
        return false;
    for (; i < s.len; i++) {
        unsigned d = (unsigned)s.data[i] - '0';

        if (d > 9 || v > INT64_MAX / 10)
            return false;
        v = v * 10 + d;
    }
    if (v > (uint64_t)INT64_MAX + (neg ? 1 : 0))
        return false;
    *ret = neg ? (int64_t)(0 - v) : (int64_t)v;
    return true;
}

bool slice_to_double(struct slice s, double *ret)
{
    char text[5120]; /* the largest double has 309 digits, and some write them out */
    char *end;
    int64_t integer;
    double v;

    if (slice_to_i64(s, &integer)) {
        *ret = (double)integer;
        return true;
    }
    if (s.len == 0 || s.len >= sizeof(text) || isspace(s.data[0]))
        return false;
    memcpy(text, s.data, s.len);
    text[s.len] = '\0';
    errno = 0;
    v = strtod(text, &end);
    if (end != text + s.len || isnan(v))
        return false;
    if (errno == ERANGE && (v == HUGE_VAL || v == -HUGE_VAL || fpclassify(v) == FP_ZERO))
        return false;
    *ret = v;
    return true;
}
