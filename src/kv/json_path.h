/* JSONPath in the dialect of Redis 8, and its legacy paths: the parser (json_path_parse.c) and the evaluator
 * (json_path_match.c). docs/redis/json.md has the syntax. */
#ifndef GM_KV_JSON_PATH_H
#define GM_KV_JSON_PATH_H

#include "kv/json_value.h"

enum {
    DOC_PATH_BYTES_MAX = 64 << 10,
    DOC_PATH_NESTING_MAX = 32, /* of filters and parentheses */
    DOC_PATH_STEPS_MAX = 20000000,
};

enum path_kind {
    /* segments */
    PATH_NAMES,   /* value: an array of strings */
    PATH_INDEXES, /* value: an array of integers */
    PATH_SLICE,   /* value: [start, end, step] */
    PATH_WILDCARD,
    PATH_DESCENDANTS,
    PATH_FILTER, /* child: a condition */
    /* conditions; the children are conditions */
    PATH_OR,
    PATH_AND,
    /* conditions; the children are operands */
    PATH_EXISTS,
    PATH_EQ,
    PATH_NE,
    PATH_LE,
    PATH_GE,
    PATH_LT,
    PATH_GT,
    PATH_REGEX,
    /* operands */
    PATH_LITERAL, /* value */
    PATH_CURRENT, /* the children are segments */
    PATH_ROOT,    /* the same */
};

struct path_node {
    enum path_kind kind;
    struct path_node *child, *next; /* owned */
    struct doc_value value;
    struct pattern *regex;       /* owned; the evaluator compiles it when the pattern changes */
    struct automaton *automaton; /* owned; used instead of `regex` unless the pattern needs backtracking */
    struct buf regex_source;
};

/* A legacy path selects one value, where a JSONPath selects a list. */
bool doc_path_is_legacy(struct slice text);
/* *ret is the list of segments, NULL for the root. ERR_SYNTAX, which sets *why. */
int doc_path_parse(struct slice text, struct path_node **ret, struct doc_syntax_error *why);
void doc_path_free(struct path_node *path);

/* A value and the way to it. */
struct doc_location {
    const struct doc_value *value; /* borrowed until the document changes */
    uint32_t parent;               /* in doc_matches.locations */
    uint32_t depth;                /* 0: the root */
};

/* Zero-initialized, and reused for all paths of a command, which share the limit on steps. */
struct doc_matches {
    struct doc_location *locations; /* owned: of matches and their ancestors */
    uint32_t *found;                /* owned: positions in `locations` */
    uint32_t count, cap, locations_count, locations_cap;
    uint64_t steps;
};

static inline const struct doc_location *doc_match(const struct doc_matches *m, uint32_t i)
{
    return &m->locations[m->found[i]];
}
/* Evaluates the segments before `end` (NULL: all). ERR_LIMIT: too many steps. ERR_NOMEM. */
int doc_path_match(struct path_node *path, const struct path_node *end, const struct doc_value *root,
                   struct doc_matches *m);
/* Sorts the matches so that editing one does not move a later one: the deepest first, then in document order.
 * Drops repeated matches, and with `outermost` those inside another. Returns whether there were any of these. */
bool doc_matches_order_for_edit(struct doc_matches *m, bool outermost);
void doc_matches_fini(struct doc_matches *m);

#endif
