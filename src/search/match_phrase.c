/* Checks the positions of words in one pass over a document. As in Redis, stop words have no position, and the
 * slop is the number of other words between the operands. */
#include <stdlib.h>

#include "search/match.h"

enum { VALUE_GAP = 100 }; /* positions between two values of a field */

struct phrase {
    struct matcher *m;
    const struct query_node **operands; /* owned: those that have positions */
    /* By operand; 0: none yet. Its last position, or if the order matters, the latest start of a sequence up to it. */
    int64_t *positions;
    uint32_t count;
    uint64_t leaves;
};

static int compare_addresses(const void *a, const void *b)
{
    uintptr_t x = (uintptr_t) * (const void *const *)a, y = (uintptr_t) * (const void *const *)b;

    return (x > y) - (x < y);
}

/* Whether every match of the node has one of its words. */
static bool prepare(struct phrase *p, const struct query_node *n)
{
    struct node_state *state;
    uint32_t with_words = 0;

    p->leaves++;
    if (n->kind == QUERY_AND || n->kind == QUERY_OR) {
        for (uint32_t i = 0; i < n->count; i++)
            with_words += prepare(p, n->children[i]);
        return n->kind == QUERY_AND ? with_words != 0 : with_words == n->count;
    }
    if (n->kind < QUERY_TERM || n->kind > QUERY_FUZZY || n->fields.count == 0 ||
        n->fields.items[0]->type != SEARCH_TEXT)
        return false;
    state = match_expand(p->m, n);
    if (!state->is_sorted && state->term_count != 0) {
        qsort(state->terms, state->term_count, sizeof(*state->terms), compare_addresses);
        state->is_sorted = true;
    }
    return true;
}

static bool has_word(const struct matcher *m, const struct query_node *n, const struct search_term *word)
{
    const struct node_state *state = &m->nodes[n->number];

    for (uint32_t i = 0; i < n->count && n->kind <= QUERY_OR; i++)
        if (has_word(m, n->children[i], word))
            return true;
    return state->is_sorted &&
           bsearch(&word, state->terms, state->term_count, sizeof(word), compare_addresses) != NULL;
}

/* Returns the start of the shortest window with all operands that ends here, or 0. */
static int64_t advance(struct phrase *p, bool in_order, const struct search_term *word, int64_t position)
{
    int64_t start = position;

    for (uint32_t i = p->count; i-- > 0;) {
        if (has_word(p->m, p->operands[i], word))
            p->positions[i] = in_order && i > 0 ? p->positions[i - 1] : position;
        start = MIN_OF(start, p->positions[i]);
    }
    return start;
}

static bool occurs_in(struct phrase *p, const struct query_node *n, const struct search_document *d)
{
    int64_t position = 0;

    memset(p->positions, 0, p->count * sizeof(*p->positions));
    for (uint32_t i = 0; i < d->word_count && matcher_work(p->m, p->leaves); i++) {
        const struct search_term *word = d->terms[d->value_count + i];
        int64_t start;

        position += word == NULL ? VALUE_GAP - 1 : 1;
        start = advance(p, n->in_order, word, position);
        if (start != 0 && (n->slop < 0 || position - start + 1 - p->count <= n->slop))
            return true;
    }
    return false;
}

void match_phrase(struct matcher *m, const struct query_node *n, struct search_hits *hits)
{
    struct phrase p = {.m = m,
                       .operands = mem_calloc(n->count, sizeof(*p.operands)),
                       .positions = mem_calloc(n->count, sizeof(*p.positions))};
    uint32_t kept = 0;

    for (uint32_t i = 0; i < n->count; i++)
        if (prepare(&p, n->children[i]))
            p.operands[p.count++] = n->children[i];
    for (uint32_t i = 0; i < hits->count && matcher_work(m, 8); i++)
        if (p.count < 2 || occurs_in(&p, n, search_snapshot_document(&m->snapshot, hits->items[i].id)))
            hits->items[kept++] = hits->items[i];
    hits->count = kept;
    mem_free(p.operands);
    mem_free(p.positions);
}
