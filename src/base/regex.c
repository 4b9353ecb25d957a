#include "base/regex.h"

#define PCRE2_CODE_UNIT_WIDTH 8
#include <pcre2.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"

enum { STEPS_MAX = 100000, BYTES_PER_STEP = 256, HEAP_KIB_MAX = 1024, PREFIX_MAX = 64 };

struct pattern {
    pcre2_code *code; /* owned */
    /* Literal prefix of every match. Most names fail most patterns, and PCRE has a high startup cost. */
    uint8_t prefix[PREFIX_MAX];
    size_t prefix_len;
};

static PCRE2_SPTR bytes_of(struct slice s)
{
    return s.len == 0 ? (PCRE2_SPTR) "" : s.data;
}

static bool is_plain(uint8_t c)
{
    return (c >= '0' && c <= '9') || ((c | 0x20) >= 'a' && (c | 0x20) <= 'z') || c == '_' || c == '-' ||
           c == ':' || c == '/';
}

/* Collects the literal characters and "\." after a leading ^, unless the pattern has an alternation. The last
 * one is kept only if no quantifier can follow it. */
static void find_prefix(struct pattern *p, struct slice text)
{
    size_t at = 1;

    if (text.len == 0 || text.data[0] != '^' || memchr(text.data, '|', text.len) != NULL)
        return;
    while (at < text.len && p->prefix_len < PREFIX_MAX) {
        if (text.data[at] == '\\' && at + 1 < text.len && text.data[at + 1] == '.')
            at++;
        else if (!is_plain(text.data[at]))
            break;
        p->prefix[p->prefix_len++] = text.data[at++];
    }
    if (p->prefix_len != 0 && at < text.len && text.data[at] != '$' && text.data[at] != '.')
        p->prefix_len--;
}

struct pattern *pattern_new(struct slice text, struct buf *why)
{
    PCRE2_UCHAR reason[200];
    PCRE2_SIZE at;
    int err;
    pcre2_code *code =
        pcre2_compile(bytes_of(text), text.len, PCRE2_DOLLAR_ENDONLY | PCRE2_AUTO_CALLOUT, &err, &at, NULL);
    struct pattern *p;

    if (code == NULL) {
        if (why != NULL && pcre2_get_error_message(err, reason, sizeof(reason)) >= 0)
            buf_printf(why, "{\"%s\",%zu}", (const char *)reason, (size_t)at);
        return NULL;
    }
    p = mem_zalloc(sizeof(*p));
    p->code = code;
    find_prefix(p, text);
    return p;
}

void pattern_free(struct pattern *p)
{
    if (p == NULL)
        return;
    pcre2_code_free(p->code);
    mem_free(p);
}

struct progress {
    uint64_t steps;
    size_t position;
};

/* PCRE's own limit begins again at each byte of the name, so the steps are counted here. One item, such as
 * `a*`, can scan the whole of a long text. */
static int count_step(pcre2_callout_block *block, void *arg)
{
    struct progress *p = arg;

    if (block->current_position > p->position)
        p->steps += (block->current_position - p->position) / BYTES_PER_STEP;
    p->position = block->current_position;
    return ++p->steps > STEPS_MAX ? PCRE2_ERROR_MATCHLIMIT : 0;
}

static enum pattern_result run_pcre(const struct pattern *p, struct slice name, uint64_t *steps)
{
    pcre2_match_data *data = pcre2_match_data_create(1, NULL);
    pcre2_match_context *limits = pcre2_match_context_create(NULL);
    struct progress own = {0};
    int found;

    CHECK(data != NULL && limits != NULL);
    (void)pcre2_set_callout(limits, count_step, &own);
    (void)pcre2_set_match_limit(limits, STEPS_MAX);
    (void)pcre2_set_heap_limit(limits, HEAP_KIB_MAX);
    found = pcre2_match(p->code, bytes_of(name), name.len, 0, 0, data, limits);
    pcre2_match_context_free(limits);
    pcre2_match_data_free(data);
    *steps += own.steps;
    if (found == PCRE2_ERROR_NOMATCH)
        return PATTERN_MISSES;
    return found >= 0 ? PATTERN_MATCHES : PATTERN_GAVE_UP;
}

enum pattern_result pattern_match_counted(const struct pattern *p, struct slice name, uint64_t *steps)
{
    if (name.len < p->prefix_len || memcmp(bytes_of(name), p->prefix, p->prefix_len) != 0)
        return PATTERN_MISSES;
    return run_pcre(p, name, steps);
}

enum pattern_result pattern_match(const struct pattern *p, struct slice name)
{
    return pattern_match_counted(p, name, &(uint64_t){0});
}
