#include "cluster/topology/pmap.h"

#include "base/bytes.h"
#include "base/check.h"
#include "base/hash.h"
#include "base/mem.h"

struct pmap_node {
    struct pmap_node *left, *right;
    void *value;
    uint64_t priority; /* a parent's is never below its children's */
    uint64_t batch;    /* that made it; 0: none */
    uint32_t key_len;
    uint8_t key[];
};

static struct slice node_key(const struct pmap_node *n)
{
    return slice_of(n->key, n->key_len);
}

static size_t node_size(size_t key_len)
{
    return MAX_OF(offsetof(struct pmap_node, key) + key_len, sizeof(struct pmap_node));
}

static struct pmap_node *node_new(struct slice key, void *value, uint64_t batch)
{
    struct pmap_node *n = mem_alloc(node_size(key.len));

    n->left = n->right = NULL;
    n->value = value;
    n->batch = batch;
    n->priority = hash_bytes(key.data, key.len);
    n->key_len = (uint32_t)key.len;
    if (key.len != 0)
        memcpy(n->key, key.data, key.len);
    return n;
}

static void retire(struct pmap_retired *r, struct pmap_node *n)
{
    if (r->count == r->cap) {
        r->cap = r->cap == 0 ? 32 : r->cap * 2;
        r->nodes = mem_realloc(r->nodes, r->cap * sizeof(r->nodes[0]));
    }
    r->nodes[r->count++] = n;
}

void pmap_retired_free(struct pmap_retired *r)
{
    CHECK(r->batch_depth == 0);
    for (size_t i = 0; i < r->count; i++)
        mem_free(r->nodes[i]);
    mem_free(r->nodes);
    *r = (struct pmap_retired){0};
}

void pmap_batch_begin(struct pmap_retired *r)
{
    static uint64_t batches;

    if (r->batch_depth++ == 0)
        r->batch = __atomic_add_fetch(&batches, 1, __ATOMIC_RELAXED);
}

void pmap_batch_end(struct pmap_retired *r)
{
    CHECK(r->batch_depth > 0);
    if (--r->batch_depth == 0)
        r->batch = 0;
}

/* The path to a change is made of such copies; the originals stay for readers of the old root. */
static struct pmap_node *node_copy(struct pmap_node *n, struct pmap_retired *r)
{
    struct pmap_node *c;

    if (r->batch != 0 && n->batch == r->batch)
        return n;
    c = mem_alloc(node_size(n->key_len));
    memcpy(c, n, node_size(n->key_len));
    c->batch = r->batch;
    retire(r, n);
    return c;
}

static struct pmap_node *put(struct pmap_node *n, struct slice key, void *value, void **old, struct pmap_retired *r)
{
    struct pmap_node *c, *child;
    int cmp;

    if (n == NULL)
        return node_new(key, value, r->batch);
    c = node_copy(n, r);
    cmp = slice_cmp(key, node_key(c));
    if (cmp == 0) {
        *old = c->value;
        c->value = value;
        return c;
    }
    if (cmp < 0) {
        child = c->left = put(c->left, key, value, old, r);
        if (child->priority > c->priority) {
            c->left = child->right;
            child->right = c;
            return child;
        }
    } else {
        child = c->right = put(c->right, key, value, old, r);
        if (child->priority > c->priority) {
            c->right = child->left;
            child->left = c;
            return child;
        }
    }
    return c;
}

void *pmap_put(struct pmap *m, struct slice key, void *value, struct pmap_retired *retired)
{
    void *old = NULL;

    CHECK(value != NULL);
    m->root = put(m->root, key, value, &old, retired);
    if (old == NULL)
        m->count++;
    return old;
}

/* Joins two treaps whose keys do not overlap. */
static struct pmap_node *merge(struct pmap_node *a, struct pmap_node *b, struct pmap_retired *r)
{
    struct pmap_node *c;

    if (a == NULL)
        return b;
    if (b == NULL)
        return a;
    if (a->priority >= b->priority) {
        c = node_copy(a, r);
        c->right = merge(a->right, b, r);
    } else {
        c = node_copy(b, r);
        c->left = merge(a, b->left, r);
    }
    return c;
}

static struct pmap_node *cut(struct pmap_node *n, struct slice key, struct pmap_retired *r)
{
    int cmp = slice_cmp(key, node_key(n));
    struct pmap_node *c;

    if (cmp == 0) {
        retire(r, n);
        return merge(n->left, n->right, r);
    }
    c = node_copy(n, r);
    if (cmp < 0)
        c->left = cut(n->left, key, r);
    else
        c->right = cut(n->right, key, r);
    return c;
}

void *pmap_remove(struct pmap *m, struct slice key, struct pmap_retired *retired)
{
    void *old = pmap_get(m, key);

    if (old == NULL)
        return NULL;
    m->root = cut(m->root, key, retired);
    m->count--;
    return old;
}

void *pmap_get(const struct pmap *m, struct slice key)
{
    const struct pmap_node *n = m->root;

    while (n != NULL) {
        int cmp = slice_cmp(key, node_key(n));

        if (cmp == 0)
            return n->value;
        n = cmp < 0 ? n->left : n->right;
    }
    return NULL;
}

void pmap_get_numbers(const struct pmap *m, const uint64_t *numbers, size_t count, const void **ret)
{
    const struct pmap_node *at[PMAP_AT_ONCE];
    bool more = m->root != NULL;

    CHECK(count <= PMAP_AT_ONCE);
    for (size_t i = 0; i < count; i++) {
        at[i] = m->root;
        ret[i] = NULL;
    }
    while (more) {
        more = false;
        for (size_t i = 0; i < count; i++) {
            const struct pmap_node *n = at[i];
            uint64_t key;

            if (n == NULL)
                continue;
            key = be64_get(n->key);
            if (GM_UNLIKELY(key == numbers[i])) {
                ret[i] = n->value;
                at[i] = NULL;
                continue;
            }
            at[i] = numbers[i] < key ? n->left : n->right;
            mem_foresee(at[i], sizeof(*n) + sizeof(key));
            more = true;
        }
    }
}

bool pmap_seek(const struct pmap *m, struct slice from, struct slice *ret_key, void **ret_value)
{
    const struct pmap_node *n = m->root, *best = NULL;

    while (n != NULL) {
        if (slice_cmp(node_key(n), from) >= 0) {
            best = n;
            n = n->left;
        } else {
            n = n->right;
        }
    }
    if (best == NULL)
        return false;
    *ret_key = node_key(best);
    *ret_value = best->value;
    return true;
}

struct pmap pmap_below(const struct pmap *m, struct slice prefix)
{
    struct pmap_node *n = m->root;

    while (n != NULL) {
        int cmp = slice_cmp(slice_of(n->key, MIN_OF(n->key_len, prefix.len)), prefix);

        if (cmp == 0)
            break;
        n = cmp < 0 ? n->right : n->left;
    }
    return (struct pmap){.root = n};
}

/* `from_first`, `to_last`: no key of this subtree lies before, or behind, those with the prefix. With both, nothing is compared. */
static bool each(const struct pmap_node *n, struct slice prefix, bool from_first, bool to_last, bool (*fn)(struct slice, void *, void *), void *arg)
{
    while (n != NULL) {
        int cmp = from_first && to_last ? 0 : slice_cmp(slice_of(n->key, MIN_OF(n->key_len, prefix.len)), prefix);

        __builtin_prefetch(n->value); /* a walk through a large map waits for memory */
        __builtin_prefetch(n->right);
        if (cmp == 0 && !(each(n->left, prefix, from_first, true, fn, arg) && fn(node_key(n), n->value, arg)))
            return false;
        from_first |= cmp == 0;
        n = cmp <= 0 ? n->right : n->left;
    }
    return true;
}

bool pmap_each_prefix(const struct pmap *m, struct slice prefix, bool (*fn)(struct slice key, void *value, void *arg),
                      void *arg)
{
    return each(m->root, prefix, false, false, fn, arg);
}

enum { STRETCHES = 64, VALUE_AHEAD = 128 };

struct sweep {
    struct slice prefix;
    bool (*fn)(const void *value, void *arg);
    void *arg;
};

/* A part of a sweep: all of a subtree, then one value. Either may be NULL. */
struct stretch {
    const struct pmap_node *tree;
    const void *value;
};

/* Splits each of at most STRETCHES at its root, level by level, until only values are left. */
static bool sweep_stretches(const struct sweep *s, const struct stretch *stretches, size_t count)
{
    struct stretch split[2 * STRETCHES];
    size_t i = 0, parts = 0;

    for (; i < count && stretches[i].tree == NULL; i++)
        if (stretches[i].value != NULL && !s->fn(stretches[i].value, s->arg))
            return false;
    for (; i < count; i++) {
        const struct pmap_node *n = stretches[i].tree;

        if (n != NULL) {
            __builtin_prefetch(n->left != NULL ? n->left : n);
            __builtin_prefetch(n->right != NULL ? n->right : n);
            mem_foresee(n->value, VALUE_AHEAD);
            split[parts++] = (struct stretch){n->left, n->value};
        }
        split[parts++] = (struct stretch){n != NULL ? n->right : NULL, stretches[i].value};
    }
    if (parts <= STRETCHES)
        return parts == 0 || sweep_stretches(s, split, parts);
    return sweep_stretches(s, split, parts / 2) && sweep_stretches(s, split + parts / 2, parts - parts / 2);
}

/* Goes down both edges of the prefix as each() does; the subtrees between them need no comparing. */
static bool sweep_edges(const struct sweep *s, const struct pmap_node *n, bool from_first, bool to_last)
{
    if (from_first && to_last)
        return sweep_stretches(s, &(struct stretch){n, NULL}, 1);
    n = pmap_below(&(struct pmap){.root = (struct pmap_node *)n}, s->prefix).root;
    return n == NULL || (sweep_edges(s, n->left, from_first, true) && s->fn(n->value, s->arg) &&
                         sweep_edges(s, n->right, true, to_last));
}

bool pmap_sweep(const struct pmap *m, struct slice prefix, bool (*fn)(const void *value, void *arg), void *arg)
{
    return sweep_edges(&(struct sweep){prefix, fn, arg}, m->root, false, false);
}

static void free_nodes(struct pmap_node *n)
{
    if (n == NULL)
        return;
    free_nodes(n->left);
    free_nodes(n->right);
    mem_free(n);
}

void pmap_free(struct pmap *m)
{
    free_nodes(m->root);
    *m = (struct pmap){0};
}
