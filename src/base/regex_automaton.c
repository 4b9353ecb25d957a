/* The parser translates the structure of a pattern into an NFA. PCRE decides only whether one character
 * belongs to a class, which provides Unicode properties and case folding. The search tracks the set of active
 * states and caches the transitions between sets (a lazy DFA).
 *
 * pcre2_dfa_match is no alternative: it restarts at each position and keeps a state per repetition count. */
#include "base/regex_automaton.h"

#include <ctype.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/utf8.h"
#include "base/vec.h"

enum {
    EMITTED_MAX = 100000, /* states, including those that a quantifier copies or drops */
    UNBOUNDED = -1,
    CLASS_SLOTS = 128,
    CACHE_SLOTS_MIN = 64,
    CACHE_SLOTS_MAX = 16384,
    SET_WORDS_PER_SLOT = 16,
};

/* A step is the work of visiting a few states, or a few bytes of memory. */
enum {
    STEPS_PER_EMITTED = 8,
    STEPS_PER_CLASS = 300,
    STEPS_PER_CLASS_TEST = 10,
    STEPS_PER_CACHE_SLOT = 16,
    STEPS_PER_CACHE_MISS = 4,
    STATES_PER_STEP = 4,
    CHARS_PER_STEP = 4,
};

/* A character is its UTF-8 bytes, the first in the lowest bits. */
#define END_OF_TEXT UINT32_MAX
#define MATCHED UINT32_MAX /* in place of a set */

enum op {
    OP_CHAR,  /* arg: the character */
    OP_CLASS, /* arg: an index of `classes` */
    OP_FORK,  /* arg: a relative target; also continues at the next state */
    OP_JUMP,  /* arg: a relative target */
    OP_TEXT_START,
    OP_TEXT_END,
    OP_LINE_START,
    OP_LINE_END,
    OP_BOUNDARY,
    OP_NO_BOUNDARY,
    OP_MATCH,
};

struct state {
    enum op op;
    uint32_t arg;
};

struct char_class {
    struct pattern *pattern;      /* owned */
    uint32_t tested[CLASS_SLOTS]; /* a character plus 1 */
    bool contains[CLASS_SLOTS];
    size_t test_steps;
};

/* What assertions need to know about an adjacent character. */
enum char_kind { KIND_NONE, KIND_NEWLINE, KIND_WORD, KIND_OTHER };

/* A set is an array of words: its length, the kind of the previous character, and the states. */
enum { SET_LEN, SET_PREVIOUS, SET_STATES };

/* One slot of two direct-mapped caches. Sets are named by their offset in `sets`; 0 is none. */
struct slot {
    uint32_t from, c, to; /* a transition, by the hash of `from` and `c` */
    uint32_t set;         /* a set, by the hash of its words */
};

struct automaton {
    struct state *states;       /* owned */
    struct char_class *classes; /* owned */
    uint32_t count, cap, classes_count, classes_cap;
    bool has_boundaries;
    uint32_t word_class; /* with has_boundaries */

    struct slot *slots; /* owned */
    uint32_t *sets;     /* owned */
    uint32_t slots_count, sets_len, misses;

    uint32_t *queue, *next_set; /* owned: scratch space for one transition */
    bool *queued;               /* owned: all false between transitions */
    uint32_t queue_len;
};

/* `text` is not empty. An invalid byte counts as one character. */
static uint32_t read_char(struct reader *text)
{
    uint32_t c = *text->p;
    size_t len = c < 0x80 ? 1 : utf8_char_len(slice_of(text->p, reader_left(text)));

    text->p++;
    for (size_t i = 1; i < len; i++)
        c |= (uint32_t)*text->p++ << (8 * i);
    return c;
}

/* ---- parsing; false means that the pattern is not supported ---- */

struct flags {
    bool caseless, multiline, dot_all, extended;
};

struct parser {
    struct automaton *a;
    struct reader in;
    struct flags flags;
    uint32_t emitted;
};

static bool next_in(const struct parser *p, const char *chars)
{
    return reader_left(&p->in) != 0 && *p->in.p != 0 && strchr(chars, *p->in.p) != NULL;
}

static bool consume(struct parser *p, const char *token)
{
    if (!slice_begins_with(slice_of(p->in.p, reader_left(&p->in)), slice_str(token)))
        return false;
    p->in.p += strlen(token);
    return true;
}

static void skip_past(struct parser *p, const char *token)
{
    while (reader_left(&p->in) != 0 && !consume(p, token))
        p->in.p++;
}

static void skip_comments(struct parser *p)
{
    while (p->flags.extended && next_in(p, "# \t\n\v\f\r"))
        if (reader_u8(&p->in) == '#')
            skip_past(p, "\n");
}

static bool emit(struct parser *p, enum op op, uint32_t arg)
{
    struct automaton *a = p->a;

    VEC_RESERVE(a->states, a->count, a->cap, 16);
    a->states[a->count++] = (struct state){op, arg};
    return ++p->emitted <= EMITTED_MAX;
}

static bool add_class(struct parser *p, struct slice text, uint32_t *ret_index)
{
    struct automaton *a = p->a;
    struct buf source = {0};

    buf_printf(&source, PATTERN_UNICODE "%s%s", p->flags.caseless ? "(?i)" : "",
               p->flags.dot_all ? "(?s)" : "");
    buf_put_slice(&source, text);
    VEC_RESERVE(a->classes, a->classes_count, a->classes_cap, 1);
    *ret_index = a->classes_count++;
    a->classes[*ret_index] =
        (struct char_class){.pattern = pattern_new(buf_slice(&source), NULL),
                            .test_steps = STEPS_PER_CLASS_TEST + text.len / CHARS_PER_STEP};
    buf_fini(&source);
    return a->classes[*ret_index].pattern != NULL;
}

/* The class is the text from `start` to the current position. */
static bool emit_class(struct parser *p, const uint8_t *start)
{
    uint32_t index;

    return add_class(p, slice_of(start, (size_t)(p->in.p - start)), &index) && emit(p, OP_CLASS, index);
}

static bool emit_boundary(struct parser *p, enum op op)
{
    if (!p->a->has_boundaries)
        p->a->has_boundaries = add_class(p, SLICE_LIT("\\w"), &p->a->word_class);
    return p->a->has_boundaries && emit(p, op, 0);
}

/* After the backslash of an escape that matches one character. */
static bool skip_escape(struct parser *p)
{
    if (consume(p, "p{") || consume(p, "P{") || consume(p, "x{")) {
        skip_past(p, "}");
    } else if (consume(p, "p") || consume(p, "P")) {
        (void)reader_u8(&p->in);
    } else if (consume(p, "x")) {
        for (int i = 0; i < 2 && next_in(p, "0123456789abcdefABCDEF"); i++)
            p->in.p++;
    } else if (next_in(p, "dDhHsSvVwWaefnrt") || (reader_left(&p->in) != 0 && !isalnum(*p->in.p))) {
        (void)read_char(&p->in);
    } else {
        return false;
    }
    return true;
}

/* After the opening bracket. */
static bool skip_brackets(struct parser *p)
{
    (void)consume(p, "^");
    (void)consume(p, "]");
    while (!consume(p, "]")) {
        if (consume(p, "[:")) {
            while (next_in(p, "^abcdefghijklmnopqrstuvwxyz"))
                p->in.p++;
            if (!consume(p, ":]"))
                return false;
        } else if (reader_left(&p->in) == 0 || (reader_u8(&p->in) == '\\' && !skip_escape(p))) {
            return false;
        }
    }
    return true;
}

static void parse_flags(struct parser *p)
{
    for (bool on = true;;) {
        if (consume(p, "-"))
            on = false;
        else if (consume(p, "i"))
            p->flags.caseless = on;
        else if (consume(p, "m"))
            p->flags.multiline = on;
        else if (consume(p, "s"))
            p->flags.dot_all = on;
        else if (p->flags.extended != on && consume(p, "x")) /* "xx" is another flag */
            p->flags.extended = on;
        else if (!consume(p, "U")) /* greediness does not affect whether there is a match */
            return;
    }
}

static bool parse_alternatives(struct parser *p);

/* After the opening parenthesis. PCRE has limited the nesting. */
static bool parse_group(struct parser *p)
{
    struct flags outer = p->flags;

    if (consume(p, "?P<") || consume(p, "?<")) {
        if (next_in(p, "=!*"))
            return false;
        skip_past(p, ">");
    } else if (consume(p, "?")) {
        parse_flags(p);
        if (consume(p, ")"))
            return true;
        if (!consume(p, ":"))
            return false;
    }
    if (!parse_alternatives(p))
        return false;
    p->flags = outer;
    return consume(p, ")");
}

static bool parse_atom(struct parser *p)
{
    const uint8_t *start = p->in.p;
    uint32_t c;

    if (next_in(p, "*+?")) /* a possessive quantifier or a verb */
        return false;
    if (consume(p, "("))
        return parse_group(p);
    if (consume(p, "^"))
        return emit(p, p->flags.multiline ? OP_LINE_START : OP_TEXT_START, 0);
    if (consume(p, "$"))
        return emit(p, p->flags.multiline ? OP_LINE_END : OP_TEXT_END, 0);
    if (consume(p, "\\A") || consume(p, "\\z"))
        return emit(p, start[1] == 'A' ? OP_TEXT_START : OP_TEXT_END, 0);
    if (consume(p, "\\b") || consume(p, "\\B"))
        return emit_boundary(p, start[1] == 'b' ? OP_BOUNDARY : OP_NO_BOUNDARY);
    if (consume(p, "\\"))
        return skip_escape(p) && emit_class(p, start);
    if (consume(p, "["))
        return skip_brackets(p) && emit_class(p, start);
    c = read_char(&p->in);
    return c == '.' || p->flags.caseless ? emit_class(p, start) : emit(p, OP_CHAR, c);
}

/* UNBOUNDED if there are no digits. */
static int parse_count(struct parser *p)
{
    int n = UNBOUNDED;

    while (next_in(p, "0123456789") && n < EMITTED_MAX)
        n = MAX_OF(n, 0) * 10 + (reader_u8(&p->in) - '0');
    return n;
}

/* Replaces the states from `first` on by their repetition. Targets are relative, so states can be copied. */
static bool repeat(struct parser *p, uint32_t first, int min, int max)
{
    struct automaton *a = p->a;
    uint32_t len = a->count - first;
    int copies = max == UNBOUNDED ? MAX_OF(min, 1) : max;
    struct state *body;
    bool ok = true;

    if (len == 0)
        return false;
    body = memcpy(mem_calloc(len, sizeof(*body)), a->states + first, len * sizeof(*body));
    a->count = first;
    for (int i = 0; ok && i < copies; i++) {
        if (i >= min) /* skips all remaining copies, which keeps the sets small */
            ok = emit(p, OP_FORK, (uint32_t)(copies - i) * (len + 1));
        for (uint32_t k = 0; ok && k < len; k++)
            ok = emit(p, body[k].op, body[k].arg);
    }
    mem_free(body);
    return ok && (max != UNBOUNDED || emit(p, OP_FORK, -len));
}

static bool parse_quantifier(struct parser *p, uint32_t first)
{
    int min = 0, max = UNBOUNDED;

    skip_comments(p);
    if (consume(p, "{")) {
        min = parse_count(p);
        max = consume(p, ",") ? parse_count(p) : min;
        if (min == UNBOUNDED || !consume(p, "}"))
            return false;
    } else if (consume(p, "+")) {
        min = 1;
    } else if (consume(p, "?")) {
        max = 1;
    } else if (!consume(p, "*")) {
        return true;
    }
    (void)consume(p, "?");
    return repeat(p, first, min, max);
}

static bool parse_sequence(struct parser *p)
{
    for (skip_comments(p); reader_left(&p->in) != 0 && !next_in(p, "|)"); skip_comments(p)) {
        uint32_t first = p->a->count;

        if (!parse_atom(p) || !parse_quantifier(p, first))
            return false;
    }
    return true;
}

/* Each branch starts with a fork to the next branch, and ends with a jump to the end of that branch. */
static bool parse_alternatives(struct parser *p)
{
    struct automaton *a = p->a;

    for (bool first = true;; first = false) {
        uint32_t start = a->count;

        if (!emit(p, OP_JUMP, 1) || !parse_sequence(p))
            return false;
        if (!first)
            a->states[start - 1].arg = a->count - (start - 1);
        if (!consume(p, "|"))
            return true;
        if (!emit(p, OP_JUMP, 0))
            return false;
        a->states[start] = (struct state){OP_FORK, a->count - start};
    }
}

/* ---- one transition of the NFA ---- */

static uint32_t mix(uint64_t key)
{
    return (uint32_t)(key * UINT64_C(0x9e3779b97f4a7c15) >> 48);
}

static bool class_contains(struct char_class *k, uint32_t c, uint64_t *steps)
{
    uint32_t slot = (c < CLASS_SLOTS ? c : mix(c)) % CLASS_SLOTS;

    if (k->tested[slot] != c + 1) {
        uint8_t bytes[sizeof(c)];
        size_t len = 0;

        for (uint32_t rest = c; len == 0 || rest != 0; rest >>= 8)
            bytes[len++] = (uint8_t)rest;
        k->tested[slot] = c + 1;
        k->contains[slot] = pattern_match(k->pattern, slice_of(bytes, len)) == PATTERN_MATCHES;
        *steps += k->test_steps;
    }
    return k->contains[slot];
}

static enum char_kind kind_of(struct automaton *a, uint32_t c, uint64_t *steps)
{
    if (c == END_OF_TEXT)
        return KIND_NONE;
    if (c == '\n')
        return KIND_NEWLINE;
    return a->has_boundaries && class_contains(&a->classes[a->word_class], c, steps) ? KIND_WORD : KIND_OTHER;
}

static bool assertion_holds(enum op op, enum char_kind before, enum char_kind after)
{
    switch (op) {
    case OP_TEXT_START:
        return before == KIND_NONE;
    case OP_TEXT_END:
        return after == KIND_NONE;
    case OP_LINE_START:
        return before == KIND_NONE || before == KIND_NEWLINE;
    case OP_LINE_END:
        return after == KIND_NONE || after == KIND_NEWLINE;
    default:
        return ((before == KIND_WORD) != (after == KIND_WORD)) == (op == OP_BOUNDARY);
    }
}

static void enqueue(struct automaton *a, uint32_t state)
{
    if (!a->queued[state])
        a->queue[a->queue_len++] = state;
    a->queued[state] = true;
}

/* Computes next_set. Returns true if a match ends before `c`. */
static bool advance(struct automaton *a, const uint32_t *set, uint32_t c, uint64_t *steps)
{
    uint32_t *next = a->next_set;
    bool matched = false;

    next[SET_LEN] = SET_STATES;
    next[SET_PREVIOUS] = kind_of(a, c, steps);
    enqueue(a, 0); /* a match can start anywhere */
    for (uint32_t i = SET_STATES; i < set[SET_LEN]; i++)
        enqueue(a, set[i]);
    for (uint32_t i = 0; i < a->queue_len && !matched; i++) {
        uint32_t at = a->queue[i];
        struct state s = a->states[at];

        if (s.op == OP_CHAR || s.op == OP_CLASS) {
            if (c != END_OF_TEXT &&
                (s.op == OP_CHAR ? s.arg == c : class_contains(&a->classes[s.arg], c, steps)))
                next[next[SET_LEN]++] = at + 1;
        } else if (s.op == OP_FORK || s.op == OP_JUMP) {
            enqueue(a, at + s.arg);
            if (s.op == OP_FORK)
                enqueue(a, at + 1);
        } else if (s.op == OP_MATCH) {
            matched = true;
        } else if (assertion_holds(s.op, set[SET_PREVIOUS], next[SET_PREVIOUS])) {
            enqueue(a, at + 1);
        }
    }
    *steps += STEPS_PER_CACHE_MISS + a->queue_len / STATES_PER_STEP;
    while (a->queue_len != 0)
        a->queued[a->queue[--a->queue_len]] = false;
    return matched;
}

/* ---- the cache ---- */

enum { INITIAL_SET = 1 };

/* Empties the cache, and enlarges it up to the limit. */
static void reset_cache(struct automaton *a, uint64_t *steps)
{
    if (a->slots_count < CACHE_SLOTS_MAX) {
        size_t largest_set = SET_STATES + a->count;

        a->slots_count = a->slots_count == 0 ? CACHE_SLOTS_MIN : 4 * a->slots_count;
        a->slots = mem_realloc(a->slots, a->slots_count * sizeof(a->slots[0]));
        a->sets = mem_realloc(a->sets, ((size_t)a->slots_count * SET_WORDS_PER_SLOT + largest_set) *
                                           sizeof(a->sets[0]));
        *steps += (uint64_t)a->slots_count * STEPS_PER_CACHE_SLOT;
    }
    memset(a->slots, 0, a->slots_count * sizeof(a->slots[0]));
    a->sets[INITIAL_SET + SET_LEN] = SET_STATES;
    a->sets[INITIAL_SET + SET_PREVIOUS] = KIND_NONE;
    a->sets_len = INITIAL_SET + SET_STATES;
    a->misses = 0;
}

static bool cache_is_full(const struct automaton *a)
{
    return a->sets_len > a->slots_count * SET_WORDS_PER_SLOT ||
           (a->misses > a->slots_count && a->slots_count < CACHE_SLOTS_MAX);
}

static uint32_t intern_next_set(struct automaton *a)
{
    uint32_t len = a->next_set[SET_LEN];
    size_t bytes = len * sizeof(a->sets[0]);
    struct slot *s = &a->slots[hash_bytes(a->next_set, bytes) & (a->slots_count - 1)];

    if (s->set == 0 || a->sets[s->set + SET_LEN] != len ||
        memcmp(a->sets + s->set, a->next_set, bytes) != 0) {
        s->set = a->sets_len;
        memcpy(a->sets + s->set, a->next_set, bytes);
        a->sets_len += len;
    }
    return s->set;
}

static uint32_t transition(struct automaton *a, uint32_t from, uint32_t c, uint64_t *steps)
{
    struct slot *s = &a->slots[(mix(from) ^ mix((uint64_t)c << 16)) & (a->slots_count - 1)];

    if (s->from == from && s->c == c)
        return s->to;
    a->misses++;
    if (advance(a, a->sets + from, c, steps)) {
        s->to = MATCHED;
    } else if (cache_is_full(a)) {
        reset_cache(a, steps);
        return intern_next_set(a);
    } else {
        s->to = intern_next_set(a);
    }
    s->from = from;
    s->c = c;
    return s->to;
}

/* ---- the interface ---- */

struct automaton *automaton_new(struct slice pattern, uint64_t *steps)
{
    struct automaton *a = mem_zalloc(sizeof(*a));
    struct parser p = {.a = a, .in = reader_of(pattern.len == 0 ? SLICE_LIT("") : pattern)};
    bool ok = parse_alternatives(&p) && reader_left(&p.in) == 0 && emit(&p, OP_MATCH, 0);

    *steps += (uint64_t)p.emitted * STEPS_PER_EMITTED + (uint64_t)a->classes_count * STEPS_PER_CLASS;
    if (!ok) {
        automaton_free(a);
        return NULL;
    }
    a->queue = mem_calloc(a->count, sizeof(a->queue[0]));
    a->queued = mem_calloc(a->count, sizeof(a->queued[0]));
    a->next_set = mem_calloc(SET_STATES + a->count, sizeof(a->next_set[0]));
    reset_cache(a, steps);
    return a;
}

void automaton_free(struct automaton *a)
{
    if (a == NULL)
        return;
    for (uint32_t i = 0; i < a->classes_count; i++)
        pattern_free(a->classes[i].pattern);
    mem_free(a->classes);
    mem_free(a->states);
    mem_free(a->slots);
    mem_free(a->sets);
    mem_free(a->queue);
    mem_free(a->queued);
    mem_free(a->next_set);
    mem_free(a);
}

enum pattern_result automaton_search(struct automaton *a, struct slice text, uint64_t *steps,
                                     uint64_t steps_max)
{
    struct reader in = reader_of(text);
    uint32_t set = INITIAL_SET;

    for (size_t n = 0; *steps <= steps_max; n++) {
        uint32_t c = reader_left(&in) == 0 ? END_OF_TEXT : read_char(&in);

        set = transition(a, set, c, steps);
        if (set == MATCHED)
            return PATTERN_MATCHES;
        if (c == END_OF_TEXT)
            return PATTERN_MISSES;
        *steps += n % CHARS_PER_STEP == 0;
    }
    return PATTERN_GAVE_UP;
}
