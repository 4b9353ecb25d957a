/* Topic routing: the ordered map of bindings read as a trie of pattern words.
 *
 * A pattern is followed word by word with the set of positions in the routing key it may have reached (a nondeterministic automaton), so each trie node is visited
 * once however many `#` a hostile pattern strings together: the work is bounded by (nodes reached) x (words of the key). */
#include "cluster/topology/match.h"

#include "base/check.h"
#include "cluster/topology/orphaned_bindings.h"
#include "cluster/topology/state.h"

#define WORDS_MAX 256 /* a routing key has at most 255 bytes */
#define PREFIX_MAX 1100 /* the exchange, a pattern, and a word of the key; each byte may be escaped */

struct positions {
    uint64_t bits[(WORDS_MAX + 64) / 64];
};

struct walk {
    const struct slice *words;
    unsigned count;
    struct buf prefix;
    int64_t *steps_left;
    bool (*fn)(const struct topo_binding *, void *);
    void *arg;
};

static bool has(const struct positions *p, unsigned i)
{
    return p->bits[i / 64] >> (i % 64) & 1;
}

static void add(struct positions *p, unsigned i)
{
    p->bits[i / 64] |= 1ull << (i % 64);
}

static bool emit_one(struct slice key, void *value, void *arg)
{
    struct walk *w = arg;

    (void)key;
    return w->fn(value, w->arg);
}

static bool walk_node(struct walk *w, const struct pmap *node, const struct positions *at);

static bool is_none(const struct positions *p)
{
    for (unsigned i = 0; i < ARRAY_LEN(p->bits); i++) {
        if (p->bits[i] != 0)
            return false;
    }
    return true;
}

/* Follows one pattern word below the prefix: bindings that end with it, then those that go on. Each step searches only the part of the map that the one before has left. */
static bool walk_word(struct walk *w, const struct pmap *node, struct slice word, bool escape, const struct positions *at)
{
    size_t mark = w->prefix.len;
    bool go_on = true;
    struct pmap below;

    if (is_none(at))
        return true;
    *w->steps_left -= TOPO_LOOKUP_STEPS + w->count;
    if (*w->steps_left < 0)
        return false;
    if (escape)
        topo_key_word(&w->prefix, word);
    else
        buf_put_slice(&w->prefix, word);
    below = pmap_below(node, buf_slice(&w->prefix));
    if (has(at, w->count)) {
        buf_put_u8(&w->prefix, 0);
        go_on = pmap_each_prefix(&below, buf_slice(&w->prefix), emit_one, w);
        w->prefix.len--;
    }
    buf_put_u8(&w->prefix, 1);
    below = pmap_below(&below, buf_slice(&w->prefix));
    if (go_on && below.root != NULL)
        go_on = walk_node(w, &below, at);
    w->prefix.len = mark;
    return go_on;
}

static bool walk_node(struct walk *w, const struct pmap *node, const struct positions *at)
{
    struct positions star = {{0}}, hash = {{0}}, done = {{0}};
    bool any = false;

    for (unsigned i = 0; i <= w->count; i++) {
        if (has(at, i))
            any = true;
        if (any)
            add(&hash, i);
        if (i < w->count && has(at, i))
            add(&star, i + 1);
    }
    for (unsigned i = 0; i < w->count; i++) {
        struct positions next = {{0}};

        if (!has(at, i) || has(&done, i))
            continue;
        for (unsigned j = i; j < w->count; j++) {
            if (has(at, j) && slice_eq(w->words[i], w->words[j])) {
                add(&done, j);
                add(&next, j + 1);
            }
        }
        if (slice_eq(w->words[i], SLICE_LIT("*")) || slice_eq(w->words[i], SLICE_LIT("#")))
            continue; /* reached below as the wildcard, which covers it */
        if (!walk_word(w, node, w->words[i], true, &next))
            return false;
    }
    return walk_word(w, node, SLICE_LIT("*"), false, &star) && walk_word(w, node, SLICE_LIT("#"), false, &hash);
}

void topo_match_topic_within(const struct topology *v, uint64_t exchange_id, struct slice routing_key,
                             int64_t *steps_left, bool (*fn)(const struct topo_binding *, void *), void *arg)
{
    struct slice words[WORDS_MAX];
    uint8_t space[PREFIX_MAX];
    struct walk w = {.words = words, .prefix = {space, 0, sizeof(space)}, .steps_left = steps_left, .fn = fn, .arg = arg};
    struct orphan_filter filter;
    struct pmap root;
    struct positions at = {{0}};
    size_t start = 0;

    if (routing_key.len > 255)
        return;
    for (size_t i = 0; routing_key.len > 0 && i <= routing_key.len; i++) {
        if (i == routing_key.len || routing_key.data[i] == '.') {
            words[w.count++] = slice_of(routing_key.data + start, i - start);
            start = i + 1;
        }
    }
    orphan_filter_wrap(&filter, v, &w.fn, &w.arg);
    add(&at, 0);
    buf_put_be64(&w.prefix, exchange_id);
    root = pmap_below(&v->bindings, buf_slice(&w.prefix));
    if (w.count == 0) {
        /* The empty key has no words; a binding with the empty pattern is its only literal match. */
        buf_put_u8(&w.prefix, 0);
        if (!pmap_each_prefix(&root, buf_slice(&w.prefix), emit_one, &w))
            return;
        w.prefix.len--;
    }
    walk_node(&w, &root, &at);
}

void topo_match_topic(const struct topology *v, uint64_t exchange_id, struct slice routing_key,
                      bool (*fn)(const struct topo_binding *, void *), void *arg)
{
    topo_match_topic_within(v, exchange_id, routing_key, &(int64_t){INT64_MAX}, fn, arg);
}
