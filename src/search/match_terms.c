/* Expands a node to terms, and reads their postings. All terms of one node score as a single term. */
#include "search/match.h"

enum { PROBE_COST = 8 }; /* of finding a document in a posting list, relative to reading one posting */

static void add_term(struct node_state *state, const struct search_term *t)
{
    if (t == NULL)
        return;
    VEC_RESERVE(state->terms, state->term_count, state->term_cap, 2);
    state->terms[state->term_count++] = t;
    state->postings += t->postings.count;
    state->most_postings = MAX_OF(state->most_postings, t->postings.count);
}

static bool is_range(const struct query_node *n)
{
    return n->kind == QUERY_NUMERIC || n->kind == QUERY_GEO;
}

static bool selects(const struct query_node *n, const struct search_term *t)
{
    double distance;

    switch (n->kind) {
    case QUERY_FUZZY:
        return t->len != 0 && search_is_within_edits(n->text, term_text(t), n->edits);
    case QUERY_NUMERIC:
        return term_number(t) >= n->min && term_number(t) <= n->max;
    case QUERY_GEO:
        return geo_is_within(n->area, geo_point_of(term_number(t)), &distance);
    default:
        return true;
    }
}

/* Unlike slice_glob, it can time out, because its cost is the product of both lengths. If it may have
 * released the lock, it has added a whole interval to *work. */
static bool matches_glob(struct matcher *m, struct slice glob, struct slice text, uint64_t *work)
{
    size_t at = 0, after_star = 0, steps = 0;

    for (size_t i = 0, retry = 0; i < text.len;) {
        int c = at < glob.len ? glob.data[at++] : -1;

        if (++steps % (2 * SEARCH_METER_INTERVAL) == 0 && !matcher_work(m, SEARCH_METER_INTERVAL))
            break;
        if (c == '*') {
            after_star = at;
            retry = i;
        } else if (c == '?' || (c == '\\' && at < glob.len ? glob.data[at++] : c) == text.data[i]) {
            i++;
        } else if (after_star != 0) {
            at = after_star;
            i = ++retry;
        } else {
            at = SIZE_MAX;
            break;
        }
    }
    *work += MIN_OF(steps / 2, (size_t)SEARCH_METER_INTERVAL);
    while (at < glob.len && glob.data[at] == '*')
        at++;
    return at == glob.len;
}

/* Tries the terms from `first` to the last one that begins with `last`. */
static void expand_between(struct matcher *m, const struct query_node *n, const struct search_dictionary *d,
                           struct slice first, struct slice last)
{
    struct sorted_position at = dictionary_seek(d, first);
    const struct search_term *t;
    uint64_t work = 0;

    while ((t = dictionary_term(d, at)) != NULL) {
        if (slice_cmp(slice_of(t->text, MIN_OF(t->len, last.len)), last) > 0)
            break;
        if (n->kind == QUERY_GLOB ? matches_glob(m, n->text, term_text(t), &work) : selects(n, t))
            add_term(&m->nodes[n->number], t);
        work += 8 + t->len;
        if (work < SEARCH_METER_INTERVAL) {
            at = dictionary_next(d, at);
            continue;
        }
        if (!matcher_work(m, work))
            return;
        at = dictionary_seek_after(d, term_text(t));
        work = 0;
    }
    (void)matcher_work(m, work);
}

/* Inclusive. */
static unsigned ranges_of(const struct query_node *n, struct geo_range ret[9])
{
    unsigned count;

    if (n->kind == QUERY_NUMERIC) {
        ret[0] = (struct geo_range){n->min, n->max};
        return 1;
    }
    count = geo_ranges(n->area, ret);
    for (unsigned i = 0; i < count; i++)
        ret[i].to = MAX_OF(ret[i].from, ret[i].to - 1);
    return count;
}

static void expand_ranges(struct matcher *m, const struct query_node *n, const struct search_dictionary *d)
{
    struct geo_range ranges[9];
    uint8_t from[8], to[8];

    for (unsigned i = ranges_of(n, ranges); i-- > 0;)
        expand_between(m, n, d, term_of_number(ranges[i].from, from), term_of_number(ranges[i].to, to));
}

static void expand_stem(struct matcher *m, const struct query_node *n, const struct field_index *f)
{
    struct slice stem = search_stem(&m->stemmers, m->query->language, n->text);
    struct node_state *state = &m->nodes[n->number];
    const struct search_term *t;

    if (!slice_eq(stem, n->text))
        add_term(state, dictionary_find(&f->terms, stem));
    for (struct sorted_position at = dictionary_seek(&f->stems, stem);
         (t = dictionary_term(&f->stems, at)) != NULL; at = dictionary_next(&f->stems, at)) {
        struct slice word = term_text(t);

        if (!slice_eq(slice_cut(&word, 0), stem))
            break;
        if (!slice_eq(word, n->text))
            add_term(state, dictionary_find(&f->terms, word));
    }
}

static struct slice literal_prefix(const struct query_node *n)
{
    if (n->kind == QUERY_GLOB)
        return slice_of(n->text.data, strcspn((const char *)n->text.data, "*?\\"));
    return n->kind == QUERY_PREFIX ? n->text : SLICE_LIT("");
}

struct node_state *match_expand(struct matcher *m, const struct query_node *n)
{
    struct node_state *state = &m->nodes[n->number];

    for (uint32_t i = 0; !state->is_expanded && i < n->fields.count && matcher_work(m, 64); i++) {
        const struct field_index *f = &m->snapshot.index->fields[n->fields.items[i]->number];

        if (n->kind == QUERY_MISSING)
            add_term(state, f->missing);
        else if (n->kind == QUERY_TERM)
            add_term(state, dictionary_find(&f->terms, n->text));
        else if (is_range(n))
            expand_ranges(m, n, &f->terms);
        else
            expand_between(m, n, &f->terms, literal_prefix(n), literal_prefix(n));
        if (n->is_stemmed && !(n->fields.items[i]->flags & SEARCH_NOSTEM))
            expand_stem(m, n, f);
    }
    state->is_expanded = true;
    return state;
}

/* A range may have a term for every document, so it is estimated without expanding it. */
uint64_t match_estimate_terms(struct matcher *m, const struct query_node *n)
{
    const struct search_dictionary *d;
    struct geo_range ranges[9];
    uint8_t from[8], to[8];
    uint64_t terms = 1;

    if (!is_range(n) || n->fields.count != 1)
        return match_expand(m, n)->postings;
    d = &m->snapshot.index->fields[n->fields.items[0]->number].terms;
    for (unsigned i = ranges_of(n, ranges); i-- > 0;)
        terms +=
            dictionary_estimate(d, term_of_number(ranges[i].from, from), term_of_number(ranges[i].to, to));
    return terms < 64 ? match_expand(m, n)->postings
                      : MAX_OF(terms, terms * m->snapshot.id_limit / d->entries.count);
}

static struct search_hits check_documents(struct matcher *m, const struct query_node *n,
                                          const struct search_hits *within)
{
    struct search_hits hits = {0};

    for (uint32_t i = 0; i < within->count; i++) {
        const struct search_document *d = search_snapshot_document(&m->snapshot, within->items[i].id);
        bool found = false;

        for (uint32_t k = 0; k < d->value_count && !found; k++)
            found = d->terms[k]->field == n->fields.items[0]->number && d->terms[k]->len != 0 &&
                    selects(n, d->terms[k]);
        if (found)
            hits_add(&hits, d->id, 0);
        if (!matcher_work(m, 8 + 4 * d->value_count))
            break;
    }
    return hits;
}

static double frequency(const struct matcher *m, const struct search_term *t, uint32_t occurrences)
{
    const struct search_schema *s = m->query->schema;

    return s->options & SEARCH_NOFREQS ? 1 : occurrences * s->fields[t->field].weight;
}

static void probe_postings(struct matcher *m, const struct search_term *t, const struct search_hits *within,
                           struct hits_union *u)
{
    for (uint32_t i = 0; i < within->count && matcher_work(m, PROBE_COST); i++) {
        uint32_t occurrences = term_occurrences(t, within->items[i].id);

        if (occurrences != 0)
            hits_union_add(u, within->items[i].id, frequency(m, t, occurrences));
    }
}

static void read_postings(struct matcher *m, const struct search_term *t, struct hits_union *u)
{
    for (uint64_t next = 0, work = 8; matcher_work(m, work);) {
        struct sorted_position at = sorted_seek(&t->postings, 1, next << 32, NULL, NULL);
        const struct sorted_block *b;

        if (at.block == t->postings.block_count)
            return;
        b = sorted_block_at(&t->postings, at.block);
        for (work = b->len; at.word < b->len; at.word++) {
            uint32_t id = (uint32_t)(b->words[at.word] >> 32);

            if (search_snapshot_sees(&m->snapshot, id))
                hits_union_add(u, id, frequency(m, t, (uint32_t)b->words[at.word]));
            next = (uint64_t)id + 1;
        }
    }
}

struct search_hits match_terms(struct matcher *m, const struct query_node *n,
                               const struct search_hits *within)
{
    bool scores = n->kind != QUERY_MISSING && n->fields.count != 0 && n->fields.items[0]->type == SEARCH_TEXT;
    struct hits_union u = {.id_limit = m->snapshot.id_limit};
    const struct node_state *state;
    struct search_hits hits;
    double idf;

    if (within != NULL && is_range(n) && n->fields.count == 1 &&
        within->count < match_estimate_terms(m, n) / 2)
        return check_documents(m, n, within);
    state = match_expand(m, n);
    for (uint32_t i = 0; i < state->term_count; i++) {
        if (within != NULL && within->count < state->terms[i]->postings.count / PROBE_COST)
            probe_postings(m, state->terms[i], within, &u);
        else
            read_postings(m, state->terms[i], &u);
    }
    hits = hits_union_finish(&u);
    if (within != NULL)
        hits_retain(&hits, within, true);
    idf = search_idf(&m->scoring, state->most_postings);
    for (uint32_t i = 0; i < hits.count; i++) {
        struct search_hit *h = &hits.items[i];

        h->value =
            scores ? search_score_term(&m->scoring, &m->snapshot.index->slots[h->id], idf, h->value) : 0;
    }
    return hits;
}
