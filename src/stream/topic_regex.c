/* Topic patterns on PCRE2. Its backtracking matcher is the faster one for ordinary patterns, above all for lists
 * of names. Nested quantifiers make it exponential, so a pattern that exceeds its limit changes to the DFA
 * matcher, whose time per character is quadratic in the number of active states. */
#include "stream/topic_regex.h"

#define PCRE2_CODE_UNIT_WIDTH 8
#include <ctype.h>
#include <pcre2.h>

#include "base/check.h"
#include "base/mem.h"

enum {
    TEXT_MAX = 8192,
    BACKTRACKING_STEPS_MAX = 100000,
    PROPERTIES_PER_CLASS_MAX = 10,
    HEAP_KIB_MAX = 1024,
    CHARS_PER_STEP = 4,
    DFA_STATES_MIN = 16,
    DFA_WORDS_PER_STATE = 6, /* two lists with three words per state */
    DFA_COMPARISONS_PER_STEP = 16,
};

struct topic_pattern {
    pcre2_code *code; /* owned */
    bool has_counts, needs_dfa;
};

/* ---- compiling ---- */

static bool has_at(struct slice text, size_t at, const char *prefix)
{
    return at <= text.len && slice_begins_with(slice_of(text.data + at, text.len - at), slice_str(prefix));
}

/* The length of the token at `at`, which is one byte unless it is an escape or the end of [:name:]. */
static size_t token_len(struct slice text, size_t at)
{
    const char *last = has_at(text, at, "\\Q")                                ? "\\E"
                       : has_at(text, at, "\\p{") || has_at(text, at, "\\P{") ? "}"
                                                                              : NULL;
    const uint8_t *end;

    if (last != NULL) {
        end = memmem(text.data + at, text.len - at, last, strlen(last));
        return end == NULL ? text.len - at : (size_t)(end - text.data) + strlen(last) - at;
    }
    if (has_at(text, at, "\\p") || has_at(text, at, "\\P"))
        return MIN_OF(text.len - at, (size_t)3);
    return text.data[at] == '\\' || has_at(text, at, ":]") ? MIN_OF(text.len - at, (size_t)2) : 1;
}

/* RE2 takes a hyphen after a class literally, as in [\w-.]; PCRE2 needs it escaped. */
static void put_with_escaped_hyphens(struct buf *out, struct slice text)
{
    for (size_t at = 0, len; at < text.len; at += len) {
        len = token_len(text, at);
        buf_put(out, text.data + at, len);
        if (len > 1 && memchr("]dDsSwWpP", text.data[at + 1], 9) != NULL && !has_at(text, at, "\\]") &&
            has_at(text, at + len, "-"))
            buf_put_u8(out, '\\');
    }
}

/* Lookaround, atomic groups, recursion, conditions, verbs and the like. The DFA matcher lacks them, or would
 * start a nested match for each. */
static int is_unknown_to_re2(pcre2_callout_enumerate_block *block, void *source)
{
    static const char *const prefixes[] = {"(*", "(?<=", "(?<!", "(?<*", "(?P>", "\\g", "\\C", "\\K", "\\X"};
    struct slice item =
        slice_of(((struct buf *)source)->data + block->pattern_position, block->next_item_length);
    size_t flags = has_at(item, 0, "(?-") ? 3 : 2;

    for (size_t i = 0; i < ARRAY_LEN(prefixes); i++)
        if (has_at(item, 0, prefixes[i]))
            return true;
    if (has_at(item, 0, "(?") && item.len > flags)
        return strchr("=!>*(&+R0123456789", item.data[flags]) != NULL;
    return has_at(item, 0, ")") && item.len > 2 && item.data[item.len - 1] == '+';
}

/* Each \p of a class is tested separately, which the count of steps does not see. */
static int has_many_properties(pcre2_callout_enumerate_block *block, void *source)
{
    const uint8_t *item = ((struct buf *)source)->data + block->pattern_position;
    unsigned count = 0;

    for (size_t at = 1; at < block->next_item_length; at++)
        count += item[at - 1] == '\\' && (item[at] == 'p' || item[at] == 'P');
    return count > PROPERTIES_PER_CLASS_MAX;
}

static const char *describe_error(int err)
{
    switch (err) {
    case PCRE2_ERROR_PATTERN_TOO_LARGE:
    case PCRE2_ERROR_PATTERN_TOO_COMPLICATED:
    case PCRE2_ERROR_PARENTHESES_NEST_TOO_DEEP:
        return "expression too large";
    case PCRE2_ERROR_MISSING_CLOSING_PARENTHESIS:
        return "missing closing )";
    case PCRE2_ERROR_UNMATCHED_CLOSING_PARENTHESIS:
        return "unexpected )";
    case PCRE2_ERROR_MISSING_SQUARE_BRACKET:
        return "missing closing ]";
    case PCRE2_ERROR_QUANTIFIER_INVALID:
        return "missing argument to repetition operator";
    default:
        return "invalid syntax";
    }
}

/* Without PCRE2_UTF: topic names are ASCII, and folding the case of wide ranges takes seconds. */
static const char *compile(struct buf *source, pcre2_code **ret)
{
    const uint32_t options = PCRE2_ANCHORED | PCRE2_ENDANCHORED | PCRE2_DOLLAR_ENDONLY | PCRE2_AUTO_CALLOUT |
                             PCRE2_NO_AUTO_POSSESS;
    uint32_t backreferences = 0;
    PCRE2_SIZE at;
    int err;

    *ret = pcre2_compile(source->data, source->len, options, &err, &at, NULL);
    if (*ret == NULL)
        return describe_error(err);
    (void)pcre2_pattern_info(*ret, PCRE2_INFO_BACKREFMAX, &backreferences);
    if (backreferences != 0 || pcre2_callout_enumerate(*ret, is_unknown_to_re2, source) != 0)
        return "invalid or unsupported Perl syntax";
    return pcre2_callout_enumerate(*ret, has_many_properties, source) != 0 ? "expression too large" : NULL;
}

struct repetitions {
    struct slice source;
    size_t *atom_len; /* owned; by the position of the + that follows a one-character atom, else 0 */
};

static int find_repetition(pcre2_callout_enumerate_block *block, void *arg)
{
    struct repetitions *r = arg;
    const uint8_t *item = r->source.data + block->pattern_position;
    size_t len = block->next_item_length;

    len -= len > 2 && item[len - 1] == '?';
    if (len-- < 2 || item[len] != '+')
        return 0;
    if (item[0] == '['    ? item[len - 1] == ']'
        : item[0] == '\\' ? len == 2 && (ispunct(item[1]) || strchr("dDsSwW", item[1]) != NULL)
                          : len == 1 && (isalpha(item[0]) || item[0] == '.'))
        r->atom_len[block->pattern_position + len] = len;
    return 0;
}

/* The DFA matcher keeps a state for each count of x+, but only one for xx*. The original stays if the longer
 * pattern is too large. */
static void unroll_repetitions(struct topic_pattern *p, struct slice source)
{
    struct repetitions r = {source, mem_calloc(source.len, sizeof(size_t))};
    struct buf unrolled = {0};
    pcre2_code *code = NULL;

    (void)pcre2_callout_enumerate(p->code, find_repetition, &r);
    for (size_t at = 0; at < source.len; at++) {
        buf_put(&unrolled, source.data + at - r.atom_len[at], r.atom_len[at]);
        buf_put_u8(&unrolled, r.atom_len[at] != 0 ? '*' : source.data[at]);
    }
    if (unrolled.len != source.len && compile(&unrolled, &code) == NULL) {
        pcre2_code_free(p->code);
        p->code = code;
    } else {
        pcre2_code_free(code);
    }
    buf_fini(&unrolled);
    mem_free(r.atom_len);
}

struct topic_pattern *topic_pattern_new(struct slice text, const char **ret_why)
{
    struct topic_pattern *p = mem_zalloc(sizeof(*p));
    const char *why = "expression too large";
    struct buf source = {0};

    if (text.len <= TEXT_MAX) {
        buf_put_str(&source, "\\E"); /* has no effect, but options such as (*UCP) are invalid after it */
        put_with_escaped_hyphens(&source, text);
        why = compile(&source, &p->code);
        if (why == NULL)
            unroll_repetitions(p, buf_slice(&source));
        p->has_counts = memchr(source.data, '{', source.len) != NULL;
    }
    buf_fini(&source);
    if (why == NULL)
        return p;
    *ret_why = why;
    topic_pattern_free(p);
    return NULL;
}

void topic_pattern_free(struct topic_pattern *p)
{
    if (p == NULL)
        return;
    pcre2_code_free(p->code);
    mem_free(p);
}

/* ---- matching ---- */

struct progress {
    uint64_t steps;
    size_t position;
    bool has_counts;
};

/* No callout shows how far a counted repetition scanned before it failed, so that is charged in advance. */
static int count_step(pcre2_callout_block *block, void *arg)
{
    struct progress *p = arg;

    if (block->current_position > p->position)
        p->steps += (block->current_position - p->position) / CHARS_PER_STEP;
    if (p->has_counts)
        p->steps += (block->subject_length - block->current_position) / (2 * (size_t)CHARS_PER_STEP);
    p->position = block->current_position;
    return ++p->steps > BACKTRACKING_STEPS_MAX ? PCRE2_ERROR_MATCHLIMIT : 0;
}

/* Returns PCRE2's result, as does match_by_dfa. */
static int match_by_backtracking(const struct topic_pattern *p, struct slice name, pcre2_match_data *data,
                                 uint64_t *steps)
{
    pcre2_match_context *limits = pcre2_match_context_create(NULL);
    struct progress own = {.has_counts = p->has_counts};
    int found;

    CHECK(limits != NULL);
    (void)pcre2_set_callout(limits, count_step, &own);
    (void)pcre2_set_heap_limit(limits, HEAP_KIB_MAX);
    found = pcre2_match(p->code, name.data, name.len, 0, 0, data, limits);
    pcre2_match_context_free(limits);
    *steps += own.steps;
    return found;
}

/* The size of the workspace limits the active states, and so the work. It doubles until it suffices. */
static int match_by_dfa(const pcre2_code *code, struct slice name, pcre2_match_data *data, uint64_t *steps,
                        uint64_t steps_max)
{
    int found = PCRE2_ERROR_DFA_WSSIZE;

    for (size_t states = DFA_STATES_MIN; found == PCRE2_ERROR_DFA_WSSIZE; states *= 2) {
        uint64_t cost = (name.len + 1) * (states + states * states / DFA_COMPARISONS_PER_STEP);
        size_t words = 2 + states * DFA_WORDS_PER_STATE;
        int *workspace;

        if (*steps + cost > steps_max)
            break;
        *steps += cost;
        workspace = mem_calloc(words, sizeof(*workspace));
        found = pcre2_dfa_match(code, name.data, name.len, 0, 0, data, NULL, workspace, words);
        mem_free(workspace);
    }
    /* The longest match is reported, even if it ends early. */
    return found >= 0 && pcre2_get_ovector_pointer(data)[1] != name.len ? PCRE2_ERROR_NOMATCH : found;
}

enum pattern_result topic_pattern_match(struct topic_pattern *p, struct slice name, uint64_t *steps)
{
    uint64_t steps_max = *steps + TOPIC_PATTERN_STEPS_MAX;
    pcre2_match_data *data = pcre2_match_data_create(1, NULL);
    int found = PCRE2_ERROR_NOMATCH;

    CHECK(data != NULL);
    name = name.len == 0 ? SLICE_LIT("") : name;
    if (!p->needs_dfa) {
        found = match_by_backtracking(p, name, data, steps);
        p->needs_dfa = found == PCRE2_ERROR_MATCHLIMIT || found == PCRE2_ERROR_HEAPLIMIT;
    }
    if (p->needs_dfa)
        found = match_by_dfa(p->code, name, data, steps, steps_max);
    pcre2_match_data_free(data);
    if (found >= 0)
        return PATTERN_MATCHES;
    return found == PCRE2_ERROR_DFA_WSSIZE ? PATTERN_GAVE_UP : PATTERN_MISSES;
}
