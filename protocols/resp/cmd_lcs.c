/* LCS (https://redis.io/commands/lcs), by dynamic programming over all prefixes of both strings. */
#include "base/err.h"
#include "base/mem.h"
#include "protocols/resp/exec.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/slow_command.h"

struct lcs {
    struct slice a, b;
    uint32_t *lengths; /* owned: (a.len + 1) x (b.len + 1) */
    bool len_only, ranges, with_len;
    int64_t min_len;
};

static uint32_t *at(const struct lcs *l, size_t i, size_t j)
{
    return &l->lengths[i * (l->b.len + 1) + j];
}

static void fill(struct lcs *l)
{
    for (size_t i = 0; i <= l->a.len; i++) {
        for (size_t j = 0; j <= l->b.len; j++) {
            if (i == 0 || j == 0)
                *at(l, i, j) = 0;
            else if (l->a.data[i - 1] == l->b.data[j - 1])
                *at(l, i, j) = *at(l, i - 1, j - 1) + 1;
            else
                *at(l, i, j) = MAX_OF(*at(l, i - 1, j), *at(l, i, j - 1));
        }
    }
}

/* Writes a match of `len` bytes that starts at a[i] and b[j]. */
static size_t reply_match(struct exec *x, const struct lcs *l, size_t i, size_t j, size_t len)
{
    if (len == 0 || (int64_t)len < l->min_len)
        return 0;
    reply_array(&x->r, 2 + l->with_len);
    reply_array(&x->r, 2);
    reply_int(&x->r, (int64_t)i);
    reply_int(&x->r, (int64_t)(i + len - 1));
    reply_array(&x->r, 2);
    reply_int(&x->r, (int64_t)j);
    reply_int(&x->r, (int64_t)(j + len - 1));
    if (l->with_len)
        reply_int(&x->r, (int64_t)len);
    return 1;
}

/* Backtracks from the end of both strings, which is also the order of matches in the reply. */
static void trace(struct exec *x, const struct lcs *l, uint8_t *text)
{
    size_t i = l->a.len, j = l->b.len, left = *at(l, i, j), run = 0, matches = 0,
           mark = reply_deferred_begin(&x->r);

    while (i > 0 && j > 0) {
        if (l->a.data[i - 1] == l->b.data[j - 1]) {
            text[--left] = l->a.data[i - 1];
            i--, j--, run++;
            continue;
        }
        if (l->ranges)
            matches += reply_match(x, l, i, j, run);
        run = 0;
        if (*at(l, i - 1, j) > *at(l, i, j - 1))
            i--;
        else
            j--;
    }
    if (l->ranges) {
        matches += reply_match(x, l, i, j, run);
        reply_deferred_array(&x->r, mark, matches);
    }
}

static void reply_lcs(struct exec *x, struct lcs *l)
{
    uint32_t len;
    uint8_t *text;

    l->lengths = mem_alloc((l->a.len + 1) * (l->b.len + 1) * sizeof(l->lengths[0]));
    fill(l);
    len = *at(l, l->a.len, l->b.len);
    if (l->len_only) {
        reply_int(&x->r, len);
    } else {
        text = mem_alloc(len + 1);
        if (l->ranges) {
            reply_map(&x->r, 2);
            reply_bulk_str(&x->r, "matches");
            trace(x, l, text);
            reply_bulk_str(&x->r, "len");
            reply_int(&x->r, len);
        } else {
            trace(x, l, text);
            reply_bulk(&x->r, slice_of(text, len));
        }
        mem_free(text);
    }
    mem_free(l->lengths);
}

static bool string_of(struct exec *x, uint32_t i, struct slice *ret)
{
    int err = kv_string_get(exec_kv(x, x->argv[i]), x->argv[i], ret);

    if (err == ERR_NOT_FOUND)
        *ret = SLICE_LIT("");
    if (err != 0 && err != ERR_NOT_FOUND)
        reply_error(&x->r, "ERR The specified keys must contain string values");
    return err == 0 || err == ERR_NOT_FOUND;
}

void cmd_lcs(struct exec *x)
{
    struct lcs l = {0};
    uint8_t digits[24];
    uint64_t table_bytes;

    if (!string_of(x, 1, &l.a))
        return;
    if (l.a.len < sizeof(digits)) /* the next lookup reuses the buffer for integer values */
        l.a = slice_of(memcpy(digits, l.a.data, l.a.len), l.a.len);
    if (!string_of(x, 2, &l.b))
        return;
    for (uint32_t i = 3; i < x->argc; i++) {
        if (exec_arg_is(x, i, "idx")) {
            l.ranges = true;
        } else if (exec_arg_is(x, i, "len")) {
            l.len_only = true;
        } else if (exec_arg_is(x, i, "withmatchlen")) {
            l.with_len = true;
        } else if (exec_arg_is(x, i, "minmatchlen") && i + 1 < x->argc) {
            if (!exec_arg_int(x, ++i, &l.min_len))
                return;
        } else {
            exec_syntax_error(x);
            return;
        }
    }
    table_bytes = (l.a.len + 1) * (l.b.len + 1) * sizeof(l.lengths[0]);
    if (l.ranges && l.len_only)
        reply_error(&x->r, "ERR If you want both the length and indexes, please just use IDX.");
    else if ((l.a.len + 1) * (l.b.len + 1) > exec_string_max(x) / sizeof(l.lengths[0]))
        reply_error(&x->r, "ERR Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len");
    else if (!slow_command_defers(x, table_bytes) && exec_claim(x, table_bytes))
        reply_lcs(x, &l);
}
