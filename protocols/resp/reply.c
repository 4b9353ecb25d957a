#include "protocols/resp/reply.h"

#include <math.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/memory_budget.h"
#include "base/decimal.h"
#include "base/mem.h"

static inline __attribute__((always_inline)) size_t header_put(uint8_t *p, char mark, int64_t n)
{
    size_t len = 1;

    p[0] = (uint8_t)mark;
    len += decimal_put_signed(p + len, n);
    p[len++] = '\r';
    p[len++] = '\n';
    return len;
}

void reply_header(struct reply *r, char mark, int64_t n)
{
    if (GM_LIKELY(!r->starved))
        buf_advance(r->out, header_put(buf_reserve(r->out, 24), mark, n));
}

/* A refusable reply grows this early, since what stands between its strings does not ask for memory. */
#define HEADROOM 16384
#define ERROR_BYTES 64 /* rejecting a shorter string saves nothing */

/* What a string takes that is long, or for which a long reply has to grow by a step (base/buf.c). */
static size_t room_for(const struct buf *b, size_t len, size_t beside)
{
    if (b->cap - b->len < len + beside && b->cap >= REPLY_LONG)
        return REPLY_LONG + len;
    /* The errors of a transaction's rejected reads grow its reply too. That must not make room for the next reads. */
    return len >= BUDGET_LARGE || (len >= ERROR_BYTES && b->cap >= REPLY_LONG && budget_request_is_exhausted()) ? len : 0;
}

bool reply_has_room(const struct reply *r, size_t len)
{
    size_t need = room_for(r->out, len, 26);

    /* A short reply may use the same margin as the write that it belongs to. */
    return need < BUDGET_LARGE ? budget_claim_admitted(need) : budget_claim(need);
}

bool reply_starves(struct reply *r, size_t len)
{
    size_t need = room_for(r->out, len, HEADROOM);

    if (need == 0 || !r->refusable || r->starved)
        return r->starved;
    r->starved = !budget_claim(need);
    if (!r->starved && reply_is_long(r))
        (void)buf_reserve(r->out, len + HEADROOM);
    return r->starved;
}

void reply_bulk_long(struct reply *r, struct slice s)
{
    uint8_t *p;
    size_t len;

    if (GM_UNLIKELY(reply_starves(r, s.len)))
        return;
    p = buf_reserve(r->out, s.len + 26);
    len = header_put(p, '$', (int64_t)s.len);
    if (s.len != 0)
        memcpy(p + len, s.data, s.len);
    p[len + s.len] = '\r';
    p[len + s.len + 1] = '\n';
    buf_advance(r->out, len + s.len + 2);
}

void reply_simple(struct reply *r, const char *text)
{
    buf_put_u8(r->out, '+');
    buf_put_str(r->out, text);
    REPLY_LIT(r, "\r\n");
}

void reply_map(struct reply *r, size_t pairs)
{
    if (r->proto == 3)
        reply_header(r, '%', (int64_t)pairs);
    else
        reply_header(r, '*', (int64_t)pairs * 2);
}

void reply_set(struct reply *r, size_t n)
{
    reply_header(r, r->proto == 3 ? '~' : '*', (int64_t)n);
}

void reply_push(struct reply *r, size_t n)
{
    reply_header(r, r->proto == 3 ? '>' : '*', (int64_t)n);
}

void reply_null(struct reply *r)
{
    if (r->proto == 3)
        REPLY_LIT(r, "_\r\n");
    else
        REPLY_LIT(r, "$-1\r\n");
}

void reply_null_array(struct reply *r)
{
    if (r->proto == 3)
        REPLY_LIT(r, "_\r\n");
    else
        REPLY_LIT(r, "*-1\r\n");
}

void reply_bool(struct reply *r, bool v)
{
    if (r->proto == 3)
        reply_raw(r, v ? "#t\r\n" : "#f\r\n", 4);
    else
        reply_int(r, v);
}

/* shortest_digits for a fraction that fits in 64-bit fixed point. It adds decimals until the remainder is within
 * half a unit in the last place. */
static int fraction_digits(double v, char *digits, int *ret_point)
{
    int exponent;
    uint64_t rest = (uint64_t)(frexp(v, &exponent) * 0x1p54), margin = 1;
    unsigned shift = (unsigned)(54 - exponent);
    uint64_t one = UINT64_C(1) << shift, number = rest >> shift;
    int decimals = 0, n;

    for (rest &= one - 1; rest >= margin && one - rest >= margin; decimals++) {
        number = number * 10 + (rest * 10 >> shift);
        rest = rest * 10 & (one - 1);
        margin *= 10;
    }
    number += rest > one / 2 || (rest == one / 2 && number % 2 != 0);
    n = (int)decimal_put_signed((uint8_t *)digits, (int64_t)number);
    digits[n] = '\0';
    *ret_point = n - decimals;
    return n;
}

/* The fewest digits that say the number, from 1 to 17; it is 0.ddd * 10^*ret_point. */
static int shortest_digits(double v, char *digits, int *ret_point)
{
    char text[40];
    int n = 0;

    if (v >= 0x1p-6 && v < 0x1p52)
        return fraction_digits(v, digits, ret_point);
    for (int precision = 14; precision <= 16; precision++) {
        snprintf(text, sizeof(text), "%.*e", precision, v);
        if (strtod(text, NULL) == v)
            break;
    }
    for (const char *p = text; *p != 'e'; p++)
        if (*p != '.')
            digits[n++] = *p;
    *ret_point = atoi(strchr(text, 'e') + 1) + 1;
    while (n > 1 && digits[n - 1] == '0')
        n--;
    digits[n] = '\0';
    return n;
}

/* As d2string of Redis 7.2: a number is written in full where that takes few zeros. */
int reply_double_text(char *text, size_t size, double v)
{
    const char *sign = v < 0 ? "-" : "";
    char digits[24], *end;
    int n, point;

    if (isnan(v))
        return snprintf(text, size, "nan");
    if (isinf(v))
        return snprintf(text, size, v > 0 ? "inf" : "-inf");
    if (v == 0 && signbit(v))
        return snprintf(text, size, "-0");
    CHECK(size > DECIMAL_MAX);
    if (fabs(v) <= 0x1p62 && v == (double)(long long)v) {
        n = (int)decimal_put_signed((uint8_t *)text, (int64_t)v);
        text[n] = '\0';
        return n;
    }
    n = shortest_digits(fabs(v), digits, &point);
    if (point >= n && point - 1 < n + 7)
        return snprintf(text, size, "%s%s%.*s", sign, digits, point - n, "0000000");
    if (point < n && (point - n > -7 || abs(point - 1) < 4)) {
        if (point <= 0)
            return snprintf(text, size, "%s0.%.*s%s", sign, -point, "0000000", digits);
        end = mempcpy(stpcpy(text, sign), digits, (size_t)point);
        *end++ = '.';
        return (int)(stpcpy(end, digits + point) - text);
    }
    return snprintf(text, size, "%s%c%s%se%+d", sign, digits[0], n > 1 ? "." : "", digits + 1, point - 1);
}

void reply_double(struct reply *r, double v)
{
    char text[40];
    int n = reply_double_text(text, sizeof(text), v);

    if (r->proto == 3) {
        buf_put_u8(r->out, ',');
        buf_put(r->out, text, (size_t)n);
        REPLY_LIT(r, "\r\n");
    } else {
        reply_bulk(r, slice_of(text, (size_t)n));
    }
}

static void reply_scored(struct reply *r, struct slice member, double score, bool with_score)
{
    if (with_score && r->proto == 3)
        reply_array(r, 2);
    reply_bulk(r, member);
    if (with_score)
        reply_double(r, score);
}

void reply_scored_each(struct slice member, double score, void *arg)
{
    const struct scored_reply *t = arg;

    reply_scored(t->r, member, score, t->with_scores);
}

void reply_verbatim(struct reply *r, const char *format, struct slice text)
{
    if (r->proto != 3) {
        reply_bulk(r, text);
        return;
    }
    if (GM_UNLIKELY(reply_starves(r, text.len)))
        return;
    reply_header(r, '=', (int64_t)text.len + 4);
    buf_put(r->out, format, 3);
    buf_put_u8(r->out, ':');
    buf_put_slice(r->out, text);
    REPLY_LIT(r, "\r\n");
}

void reply_bulk_int(struct reply *r, int64_t v)
{
    uint8_t text[DECIMAL_MAX];

    reply_bulk(r, slice_of(text, decimal_put_signed(text, v)));
}

static void error_put(struct reply *r, const char *text, size_t n)
{
    uint8_t *p = buf_reserve(r->out, n + 3);

    p[0] = '-';
    for (size_t i = 0; i < n; i++)
        p[1 + i] = text[i] == '\r' || text[i] == '\n' ? ' ' : (uint8_t)text[i];
    p[n + 1] = '\r';
    p[n + 2] = '\n';
    buf_advance(r->out, n + 3);
}

void reply_error(struct reply *r, const char *text)
{
    error_put(r, text, strlen(text));
}

void reply_errorf(struct reply *r, const char *fmt, ...)
{
    char text[512];
    va_list ap;
    int n;

    va_start(ap, fmt);
    n = vsnprintf(text, sizeof(text), fmt, ap);
    va_end(ap);
    if (n < 0)
        n = 0;
    error_put(r, text, (size_t)n < sizeof(text) ? (size_t)n : sizeof(text) - 1);
}

size_t reply_deferred_begin(struct reply *r)
{
    return r->out->len;
}

static void deferred_header(struct reply *r, size_t at, char mark, size_t n)
{
    uint8_t head[24];
    size_t len = header_put(head, mark, (int64_t)n);

    buf_reserve(r->out, len);
    memmove(r->out->data + at + len, r->out->data + at, r->out->len - at);
    memcpy(r->out->data + at, head, len);
    buf_advance(r->out, len);
}

void reply_deferred_array(struct reply *r, size_t at, size_t n)
{
    deferred_header(r, at, '*', n);
}

void reply_deferred_set(struct reply *r, size_t at, size_t n)
{
    deferred_header(r, at, r->proto == 3 ? '~' : '*', n);
}

void reply_deferred_map(struct reply *r, size_t at, size_t pairs)
{
    if (r->proto == 3)
        deferred_header(r, at, '%', pairs);
    else
        deferred_header(r, at, '*', pairs * 2);
}
