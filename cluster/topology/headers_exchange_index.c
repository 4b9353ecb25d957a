/* Indexes the bindings of headers exchanges, so that a message is compared only with bindings that it may
 * match. Each node derives the index from the bindings; it is never stored.
 *
 * A *term* is the hash of a header's name and value, or of the name alone. A message has both terms for each
 * header. An x-match=all binding has one key with its terms in ascending order. An x-match=any binding has
 * one key per term:
 *
 *   be64 source | n x (01 | be64 term) | 00 | kind | be64 destination | be64 hash of the binding
 *
 * Prefix lookups make the map a trie, and a message descends only into the branches of its own terms. The
 * results are candidates, whose arguments the caller compares. Different values may therefore share a term,
 * but values that the exchange treats as equal (1 and 1.0) must have the same term. */
#include <stdlib.h>

#include "base/check.h"
#include "base/hash.h"
#include "cluster/topology/field_table.h"
#include "cluster/topology/match.h"
#include "cluster/topology/orphaned_bindings.h"
#include "cluster/topology/state_private.h"

#define ALL_TERMS_MAX 32  /* further headers are checked only by the caller */
#define ANY_TERMS_MAX 256 /* a binding with more is a candidate for every message */
#define KEY_MAX (8 + 9 * ALL_TERMS_MAX + 18)

static void add_term(struct buf *terms, const struct topo_field *h, bool with_value)
{
    uint64_t term = hash_bytes(h->name.data, h->name.len);

    if (with_value) {
        uint64_t value = h->bytes.data != NULL ? hash_bytes(h->bytes.data, h->bytes.len) : h->number;

        term = hash_bytes((uint64_t[]){term, value}, 2 * sizeof(term));
    }
    buf_put(terms, &term, sizeof(term));
}

static int compare_terms(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;

    return x < y ? -1 : x > y;
}

/* Sorts ascending, removes duplicates and returns the count. */
static size_t sort_terms(struct buf *terms)
{
    uint64_t *t = (uint64_t *)terms->data;
    size_t count = terms->len / sizeof(*t), kept = 0;

    if (count > 1)
        qsort(t, count, sizeof(*t), compare_terms);
    for (size_t i = 0; i < count; i++) {
        if (kept == 0 || t[kept - 1] != t[i])
            t[kept++] = t[i];
    }
    return kept;
}

/* ---- bindings ---- */

static void index_under(struct topo_state *s, const struct topo_binding *b, const uint64_t *terms,
                        size_t count, bool add)
{
    uint8_t space[KEY_MAX];
    struct buf key = {space, 0, sizeof(space)};

    buf_put_be64(&key, b->source_id);
    for (size_t i = 0; i < count; i++) {
        buf_put_u8(&key, 1);
        buf_put_be64(&key, terms[i]);
    }
    buf_put_u8(&key, 0);
    buf_put_u8(&key, (uint8_t)b->kind);
    buf_put_be64(&key, b->destination_id);
    buf_put_be64(
        &key, siphash13(b->args.data, b->args.len, hash_bytes(b->routing_key.data, b->routing_key.len), 0));
    if (add)
        pmap_put(&s->v.bindings_by_terms, buf_slice(&key), (void *)b, &s->retired.nodes);
    else
        topo_map_remove(s, &s->v.bindings_by_terms, buf_slice(&key));
}

void topo_index_terms(struct topo_state *s, const struct topo_binding *b, bool add)
{
    struct slice mode = topo_field_find(b->args, "x-match").bytes;
    bool any = mode.len >= 3 && memcmp(mode.data, "any", 3) == 0, with_x = mode.len > 3;
    struct reader r = reader_of(b->args);
    struct buf terms = {0};
    size_t count;

    for (struct topo_field h; topo_field_next(&r, &h);) {
        bool is_x = h.name.len >= 2 && memcmp(h.name.data, "x-", 2) == 0;

        if (!is_x || (with_x && !slice_eq(h.name, SLICE_LIT("x-match"))))
            add_term(&terms, &h, h.type != 'V');
    }
    count = sort_terms(&terms);
    if (!any || count > ANY_TERMS_MAX) {
        index_under(s, b, (uint64_t *)terms.data, any ? 0 : MIN_OF(count, ALL_TERMS_MAX), add);
    } else {
        for (size_t i = 0; i < count; i++)
            index_under(s, b, (uint64_t *)terms.data + i, 1, add);
    }
    buf_fini(&terms);
}

/* ---- messages ---- */

struct walk {
    const uint64_t *terms;
    size_t count;
    uint8_t key[KEY_MAX];
    int64_t *steps_left;
    bool (*fn)(const struct topo_binding *, void *);
    void *arg;
};

static bool emit(struct slice key, void *value, void *arg)
{
    const struct walk *w = arg;

    (void)key;
    return w->fn(value, w->arg);
}

/* Visits the subtree under the first `len` bytes of the key, using the terms from `next` on. Branches and
 * message terms are intersected by alternating seeks, so the smaller set bounds the work. */
static bool walk_node(struct walk *w, const struct pmap *above, size_t len, size_t next)
{
    struct pmap below = pmap_below(above, slice_of(w->key, len));
    struct slice found;
    void *value;

    w->key[len] = 0;
    if (!pmap_each_prefix(&below, slice_of(w->key, len + 1), emit, w))
        return false;
    w->key[len] = 1;
    while (next < w->count) {
        uint64_t branch;

        *w->steps_left -= 2 * TOPO_LOOKUP_STEPS; /* the seek, and the descent */
        if (*w->steps_left < 0)
            return false;
        be64_put(w->key + len + 1, w->terms[next]);
        if (!pmap_seek(&below, slice_of(w->key, len + 9), &found, &value) || found.len < len + 9 ||
            memcmp(found.data, w->key, len + 1) != 0)
            break;
        branch = be64_get(found.data + len + 1);
        for (; next < w->count && w->terms[next] < branch; next++)
            --*w->steps_left;
        if (next == w->count || w->terms[next] != branch)
            continue;
        be64_put(w->key + len + 1, branch);
        if (!walk_node(w, &below, len + 9, ++next))
            return false;
    }
    return true;
}

void topo_match_headers_within(const struct topology *v, const struct topo_exchange *x, struct slice headers,
                               int64_t *steps_left, bool (*fn)(const struct topo_binding *, void *),
                               void *arg)
{
    struct reader r = reader_of(headers);
    struct walk w = {.steps_left = steps_left, .fn = fn, .arg = arg};
    struct orphan_filter filter;
    struct buf terms = {0};

    if (x->type != TOPO_HEADERS) {
        topo_match_all(v, x->id, fn, arg);
        return;
    }
    for (struct topo_field h; topo_field_next(&r, &h);) {
        add_term(&terms, &h, false);
        if (h.type != 'V')
            add_term(&terms, &h, true);
    }
    orphan_filter_wrap(&filter, v, &w.fn, &w.arg);
    w.count = sort_terms(&terms);
    w.terms = (const uint64_t *)terms.data;
    be64_put(w.key, x->id);
    walk_node(&w, &v->bindings_by_terms, 8, 0);
    buf_fini(&terms);
}

void topo_match_headers(const struct topology *v, const struct topo_exchange *x, struct slice headers,
                        bool (*fn)(const struct topo_binding *, void *), void *arg)
{
    topo_match_headers_within(v, x, headers, &(int64_t){INT64_MAX}, fn, arg);
}
