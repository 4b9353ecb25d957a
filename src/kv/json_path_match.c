/* Evaluates a path depth first. All work is counted in steps, because a short path can take exponential time. */
#include <stdlib.h>

#include "base/err.h"
#include "base/hash.h"
#include "base/regex_automaton.h"
#include "base/regex_cost.h"
#include "base/vec.h"
#include "kv/json_path.h"
#include "kv/table.h"

enum {
    RECURSION_MAX = 512, /* each nested filter can descend from the root again */
    BYTES_PER_STEP = 32,
    REGEX_COMPILE_STEPS = 200,
    REGEX_MATCH_STEPS = 10,
};
#define UNSAVED UINT32_MAX

/* The way to the current value, on the stack. It is saved only for a match. */
struct frame {
    const struct doc_value *value;
    struct frame *parent;
    uint32_t saved;
};

/* The result of a path inside a filter. */
struct operand {
    const struct doc_value *last;
    uint32_t count;
};

struct evaluation {
    const struct doc_value *root;
    const struct path_node *end;
    struct doc_matches *matches;
    struct operand *operand; /* NULL outside filters */
    struct doc_meter memory;
    unsigned recursion;
    int err;
};

static bool spend(struct evaluation *e, uint64_t steps)
{
    e->matches->steps += steps;
    if (e->err == 0 && (e->matches->steps > DOC_PATH_STEPS_MAX || e->recursion > RECURSION_MAX))
        e->err = ERR_LIMIT;
    return e->err == 0;
}

static uint32_t save(struct doc_matches *m, struct frame *f)
{
    struct doc_location l = {.value = f->value};

    if (f->saved != UNSAVED)
        return f->saved;
    if (f->parent != NULL) {
        l.parent = save(m, f->parent);
        l.depth = m->locations[l.parent].depth + 1;
    }
    VEC_RESERVE(m->locations, m->locations_count, m->locations_cap, 8);
    m->locations[m->locations_count] = l;
    f->saved = m->locations_count++;
    return f->saved;
}

static void add_match(struct evaluation *e, struct frame *f)
{
    struct doc_matches *m = e->matches;
    uint32_t before = m->locations_count;

    if (e->operand != NULL) {
        *e->operand = (struct operand){f->value, e->operand->count + 1};
        return;
    }
    VEC_RESERVE(m->found, m->count, m->cap, 4);
    m->found[m->count++] = save(m, f);
    if (spend(e, m->locations[f->saved].depth)) /* an edit follows the way again */
        e->err = doc_meter_add(&e->memory, 2 * sizeof(m->locations[0]) * (m->locations_count - before));
}

/* ---- filters ---- */

static void visit(struct evaluation *e, struct path_node *segment, struct frame *f);

/* NULL unless the operand is exactly one value. */
static const struct doc_value *operand_of(struct evaluation *e, struct path_node *node,
                                          const struct doc_value *current)
{
    struct operand result = {0}, *outer = e->operand;

    if (node->kind == PATH_LITERAL)
        return &node->value;
    e->operand = &result;
    visit(e, node->child, &(struct frame){.value = node->kind == PATH_ROOT ? e->root : current});
    e->operand = outer;
    return result.count == 1 ? result.last : NULL;
}

static bool is_compiled(struct evaluation *e, const struct path_node *node, struct slice pattern)
{
    const struct buf *source = &node->regex_source;
    size_t prefix = strlen(PATTERN_UNICODE);

    return source->len != 0 && (node->kind == PATH_LITERAL ||
                                (spend(e, pattern.len / BYTES_PER_STEP) &&
                                 slice_eq(slice_of(source->data + prefix, source->len - prefix), pattern)));
}

/* PCRE compiles the pattern, and then each of its classes for the automaton. */
static uint64_t compile_steps(struct slice pattern)
{
    return REGEX_COMPILE_STEPS + 16 * pattern.len + 2 * pattern_folding_steps(pattern);
}

static void compile_regex(struct evaluation *e, struct path_node *node, struct slice pattern)
{
    pattern_free(node->regex);
    automaton_free(node->automaton);
    buf_clear(&node->regex_source);
    buf_put_str(&node->regex_source, PATTERN_UNICODE);
    buf_put_slice(&node->regex_source, pattern);
    node->regex = pattern_new(buf_slice(&node->regex_source), NULL);
    node->automaton = node->regex == NULL ? NULL : automaton_new(pattern, &e->matches->steps);
}

/* As in Redis, an invalid pattern matches nothing. */
static bool matches_regex(struct evaluation *e, struct slice text, struct path_node *node,
                          struct slice pattern)
{
    enum pattern_result result = PATTERN_GAVE_UP;

    if (!is_compiled(e, node, pattern) && spend(e, compile_steps(pattern)))
        compile_regex(e, node, pattern);
    if (node->regex == NULL || !spend(e, REGEX_MATCH_STEPS))
        return false;
    if (node->automaton != NULL)
        result = automaton_search(node->automaton, text, &e->matches->steps, DOC_PATH_STEPS_MAX);
    else if (spend(e, text.len / 8))
        result = pattern_match_counted(node->regex, text, &e->matches->steps);
    if (result == PATTERN_GAVE_UP)
        e->err = ERR_LIMIT;
    return result == PATTERN_MATCHES;
}

/* False: the values have no order. */
static bool compare(struct evaluation *e, const struct doc_value *a, const struct doc_value *b, int *ret)
{
    if (a->type == b->type && a->type <= DOC_UINT)
        *ret = (a->integer > b->integer) - (a->integer < b->integer);
    else if (doc_is_number(a) && doc_is_number(b))
        *ret = (doc_real(a) > doc_real(b)) - (doc_real(a) < doc_real(b));
    else if (a->type == DOC_STRING && b->type == DOC_STRING &&
             spend(e, MIN_OF(a->len, b->len) / BYTES_PER_STEP))
        *ret = slice_cmp(doc_text(a), doc_text(b));
    else
        return false;
    return true;
}

static bool comparison_holds(struct evaluation *e, struct path_node *node, const struct doc_value *current)
{
    const struct doc_value *a = operand_of(e, node->child, current),
                           *b = operand_of(e, node->child->next, current);
    enum path_kind kind = node->kind;
    int order;

    if (a == NULL || b == NULL)
        return kind == PATH_NE;
    if (kind == PATH_REGEX)
        return a->type == DOC_STRING && b->type == DOC_STRING &&
               matches_regex(e, doc_text(a), node->child->next, doc_text(b));
    if (!compare(e, a, b, &order))
        return kind == (doc_equal(a, b, &e->matches->steps) ? PATH_EQ : PATH_NE);
    if (order == 0)
        return kind == PATH_EQ || kind == PATH_LE || kind == PATH_GE;
    return kind == PATH_NE ||
           (order < 0 ? kind == PATH_LT || kind == PATH_LE : kind == PATH_GT || kind == PATH_GE);
}

static bool holds(struct evaluation *e, struct path_node *node, const struct doc_value *current)
{
    bool decisive = node->kind == PATH_OR;

    if (!spend(e, 1))
        return false;
    if (node->kind == PATH_EXISTS)
        return operand_of(e, node->child, current) != NULL;
    if (node->kind != PATH_OR && node->kind != PATH_AND)
        return comparison_holds(e, node, current);
    for (struct path_node *part = node->child; part != NULL; part = part->next)
        if (holds(e, part, current) == decisive)
            return decisive;
    return !decisive;
}

/* ---- segments ---- */

static void visit_child(struct evaluation *e, struct path_node *segment, struct frame *f,
                        const struct doc_value *child)
{
    if (child != NULL)
        visit(e, segment, &(struct frame){child, f, UNSAVED});
}

/* As in Redis, an index before the first element selects the first. */
static int64_t clamp_index(int64_t index, int64_t len)
{
    return index < 0 ? MAX_OF(index + len, (int64_t)0) : MIN_OF(index, len);
}

static const struct doc_value *select_one(const struct doc_value *v, const struct doc_value *key)
{
    int64_t index;

    if (key->type == DOC_STRING)
        return v->type == DOC_OBJECT ? doc_object_find(v, doc_text(key)) : NULL;
    index = clamp_index(key->integer, v->len);
    return v->type == DOC_ARRAY && index < v->len ? &v->items[index] : NULL;
}

static void select_children(struct evaluation *e, struct path_node *segment, struct frame *f)
{
    const struct doc_value *v = f->value, *args = segment->value.items;

    switch (segment->kind) {
    case PATH_NAMES:
    case PATH_INDEXES:
        for (uint32_t i = 0; i < segment->value.len && spend(e, 1 + args[i].len / BYTES_PER_STEP); i++)
            visit_child(e, segment->next, f, select_one(v, &args[i]));
        break;
    case PATH_SLICE:
        for (int64_t i = clamp_index(args[0].integer, v->len), end = clamp_index(args[1].integer, v->len);
             v->type == DOC_ARRAY && i < end && e->err == 0; i += args[2].integer)
            visit_child(e, segment->next, f, &v->items[i]);
        break;
    case PATH_DESCENDANTS:
        visit(e, segment->next, f);
        for (uint32_t i = 0; i < v->len && e->err == 0; i++)
            visit_child(e, segment, f, doc_child(v, i));
        break;
    default:
        for (uint32_t i = 0; i < v->len && e->err == 0; i++)
            if (segment->kind == PATH_WILDCARD || holds(e, segment->child, doc_child(v, i)))
                visit_child(e, segment->next, f, doc_child(v, i));
    }
}

static void visit(struct evaluation *e, struct path_node *segment, struct frame *f)
{
    if (!spend(e, 1))
        return;
    e->recursion++;
    if (segment == NULL || segment == e->end)
        add_match(e, f);
    else if (doc_is_container(f->value))
        select_children(e, segment, f);
    e->recursion--;
}

int doc_path_match(struct path_node *path, const struct path_node *end, const struct doc_value *root,
                   struct doc_matches *m)
{
    struct evaluation e = {.root = root, .end = end, .matches = m, .memory.max = UINT64_MAX};

    m->count = m->locations_count = 0;
    visit(&e, path, &(struct frame){root, NULL, UNSAVED});
    return e.err;
}

/* ---- the order of edits ---- */

static int edit_order(const void *left, const void *right, void *locations)
{
    const struct doc_location *all = locations, *a = &all[*(const uint32_t *)left],
                              *b = &all[*(const uint32_t *)right];

    if (a->depth != b->depth)
        return a->depth > b->depth ? -1 : 1;
    while (all[a->parent].value != all[b->parent].value) {
        a = &all[a->parent];
        b = &all[b->parent];
    }
    return (a->value > b->value) - (a->value < b->value);
}

static uint64_t hash_address(const void *value)
{
    return hash_bytes(&value, sizeof(value));
}

static bool is_same(const void *a, const void *b)
{
    return a == b;
}

static bool has_ancestor_in(const struct table *values, const struct doc_matches *m,
                            const struct doc_location *l)
{
    while (values->count != 0 && l->depth != 0) {
        l = &m->locations[l->parent];
        if (table_find(values, hash_address(l->value), is_same, l->value) != NULL)
            return true;
    }
    return false;
}

static bool find_nested(struct doc_matches *m, bool drop)
{
    struct table containers;
    uint32_t kept = 0;
    bool any = false;

    table_init(&containers, hash_address);
    for (uint32_t i = 0; i < m->count; i++) {
        const struct doc_location *l = doc_match(m, i);

        if (l->depth < doc_match(m, 0)->depth && doc_is_container(l->value))
            table_insert(&containers, hash_address(l->value), (void *)l->value);
    }
    for (uint32_t i = 0; i < m->count; i++) {
        bool nested = has_ancestor_in(&containers, m, doc_match(m, i));

        any |= nested;
        if (!nested || !drop)
            m->found[kept++] = m->found[i];
    }
    m->count = kept;
    table_fini(&containers, NULL, NULL);
    return any;
}

bool doc_matches_order_for_edit(struct doc_matches *m, bool outermost)
{
    uint32_t all = m->count;

    if (all < 2)
        return false;
    qsort_r(m->found, all, sizeof(m->found[0]), edit_order, m->locations);
    m->count = 1;
    for (uint32_t i = 1; i < all; i++)
        if (doc_match(m, i)->value != doc_match(m, m->count - 1)->value)
            m->found[m->count++] = m->found[i];
    return find_nested(m, outermost) || m->count != all;
}

void doc_matches_fini(struct doc_matches *m)
{
    mem_free(m->locations);
    mem_free(m->found);
}
