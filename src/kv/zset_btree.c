#include "kv/zset_btree.h"

#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "kv/state.h"

/* Nodes of 1 KiB. */
enum { LEAF_ITEMS = 63, BRANCHES = 31 };

struct leaf {
    uint32_t n;
    struct order_item items[LEAF_ITEMS];
};

struct branch {
    struct order_item first; /* smallest item of the subtree */
    uint64_t count;          /* items in the subtree */
    void *node;              /* owned */
};

struct inner {
    uint32_t n;
    struct branch at[BRANCHES];
};

struct order {
    void *root; /* owned: a leaf at height 0, else an inner node */
    unsigned height;
    uint64_t bytes;
};

static int compare(const struct order_item *a, const struct order_item *b)
{
    struct slice name, other, ignored;

    if (a->score != b->score)
        return a->score < b->score ? -1 : 1;
    if (a->element == b->element)
        return 0;
    members_element_parts(a->element, true, &name, &ignored);
    members_element_parts(b->element, true, &other, &ignored);
    return slice_cmp(name, other);
}

/* ---- nodes ---- */

static void *node_new(struct order *o, size_t size)
{
    o->bytes += size_class(size);
    return mem_alloc(size);
}

static void node_free(struct order *o, void *node, unsigned height)
{
    o->bytes -= size_class(height == 0 ? sizeof(struct leaf) : sizeof(struct inner));
    mem_free(node);
}

static uint32_t node_size(const void *node, unsigned height)
{
    return height == 0 ? ((const struct leaf *)node)->n : ((const struct inner *)node)->n;
}

static struct order_item first_of(const void *node, unsigned height)
{
    return height == 0 ? ((const struct leaf *)node)->items[0] : ((const struct inner *)node)->at[0].first;
}

static struct branch branch_to(void *node, unsigned height)
{
    struct branch b = {first_of(node, height), 0, node};

    if (height == 0)
        b.count = ((struct leaf *)node)->n;
    for (uint32_t i = 0; height != 0 && i < ((struct inner *)node)->n; i++)
        b.count += ((struct inner *)node)->at[i].count;
    return b;
}

struct order *order_new(void)
{
    struct order *o = mem_zalloc(sizeof(*o));

    o->bytes = size_class(sizeof(*o));
    o->root = node_new(o, sizeof(struct leaf));
    ((struct leaf *)o->root)->n = 0;
    return o;
}

static void free_below(void *node, unsigned height)
{
    for (uint32_t i = 0; height != 0 && i < ((struct inner *)node)->n; i++)
        free_below(((struct inner *)node)->at[i].node, height - 1);
    mem_free(node);
}

void order_free(struct order *o)
{
    if (o == NULL)
        return;
    free_below(o->root, o->height);
    mem_free(o);
}

uint64_t order_bytes(const struct order *o)
{
    return o->bytes;
}

/* Returns the item's index or insertion point. */
static uint32_t index_in_leaf(const struct leaf *l, const struct order_item *item)
{
    uint32_t low = 0, high = l->n;

    while (low < high) {
        uint32_t mid = (low + high) / 2;

        if (compare(&l->items[mid], item) < 0)
            low = mid + 1;
        else
            high = mid;
    }
    return low;
}

/* Returns the last branch whose first item is <= item, or else the first branch. */
static uint32_t branch_for(const struct inner *in, const struct order_item *item)
{
    uint32_t low = 1, high = in->n;

    while (low < high) {
        uint32_t mid = (low + high) / 2;

        if (compare(&in->at[mid].first, item) <= 0)
            low = mid + 1;
        else
            high = mid;
    }
    return low - 1;
}

/* ---- inserting ---- */

/* Splits a full array before an insert at `place`, moving its second half to `right`. An insert at the end
 * leaves the left node full, because scores often ascend. */
#define SPLIT(left, right, array, max, place)                                                                \
    do {                                                                                                     \
        uint32_t keep_ = (place) == (max) ? (max) : (max) / 2;                                               \
                                                                                                             \
        (right)->n = (max)-keep_;                                                                            \
        memcpy((right)->array, (left)->array + keep_, (right)->n * sizeof((left)->array[0]));                \
        (left)->n = keep_;                                                                                   \
    } while (0)
#define INSERT(node, array, place, what)                                                                     \
    do {                                                                                                     \
        memmove((node)->array + (place) + 1, (node)->array + (place),                                        \
                ((node)->n - (place)) * sizeof((node)->array[0]));                                           \
        (node)->array[place] = (what);                                                                       \
        (node)->n++;                                                                                         \
    } while (0)

/* Returns the new right sibling if the leaf split, else NULL. */
static void *insert_in_leaf(struct order *o, struct leaf *l, const struct order_item *item)
{
    uint32_t place = index_in_leaf(l, item);
    struct leaf *right = NULL;

    if (l->n == LEAF_ITEMS) {
        right = node_new(o, sizeof(*right));
        SPLIT(l, right, items, LEAF_ITEMS, place);
        if (place > l->n || l->n == LEAF_ITEMS) {
            place -= l->n;
            l = right;
        }
    }
    INSERT(l, items, place, *item);
    return right;
}

/* Rebalances a full leaf with its emptier neighbour, so that it splits only between full ones. Leaves are
 * then five sixths full instead of half to two thirds. Returns true if items moved. */
static bool rebalance(struct inner *in, uint32_t i)
{
    struct leaf *left, *right;
    uint32_t keep;

    if (in->at[i].count < LEAF_ITEMS || in->n == 1)
        return false;
    if (i + 1 == in->n || (i > 0 && in->at[i - 1].count < in->at[i + 1].count))
        i--;
    if (in->at[i].count + in->at[i + 1].count > 2 * (LEAF_ITEMS - 1))
        return false;
    left = in->at[i].node;
    right = in->at[i + 1].node;
    keep = (left->n + right->n) / 2;
    if (left->n > keep) {
        memmove(right->items + (left->n - keep), right->items, right->n * sizeof(right->items[0]));
        memcpy(right->items, left->items + keep, (left->n - keep) * sizeof(left->items[0]));
    } else {
        memcpy(left->items + left->n, right->items, (keep - left->n) * sizeof(left->items[0]));
        memmove(right->items, right->items + (keep - left->n),
                (left->n + right->n - keep) * sizeof(right->items[0]));
    }
    right->n = left->n + right->n - keep;
    left->n = keep;
    in->at[i] = branch_to(left, 0);
    in->at[i + 1] = branch_to(right, 0);
    return true;
}

static void *insert(struct order *o, void *node, unsigned height, const struct order_item *item)
{
    struct inner *in = node, *right = NULL;
    struct branch other;
    uint32_t i;

    if (height == 0)
        return insert_in_leaf(o, node, item);
    i = branch_for(in, item);
    if (height == 1 && rebalance(in, i))
        i = branch_for(in, item);
    other.node = insert(o, in->at[i].node, height - 1, item);
    if (other.node == NULL) {
        in->at[i].first = first_of(in->at[i].node, height - 1);
        in->at[i].count++;
        return NULL;
    }
    in->at[i] = branch_to(in->at[i].node, height - 1);
    other = branch_to(other.node, height - 1);
    i++;
    if (in->n == BRANCHES) {
        right = node_new(o, sizeof(*right));
        SPLIT(in, right, at, BRANCHES, i);
        if (i > in->n || in->n == BRANCHES) {
            i -= in->n;
            in = right;
        }
    }
    INSERT(in, at, i, other);
    return right;
}

void order_insert(struct order *o, double score, const void *element)
{
    struct order_item item = {score, element};
    void *right = insert(o, o->root, o->height, &item);

    if (right != NULL) {
        struct inner *root = node_new(o, sizeof(*root));

        root->n = 2;
        root->at[0] = branch_to(o->root, o->height);
        root->at[1] = branch_to(right, o->height);
        o->root = root;
        o->height++;
    }
}

/* ---- removing ---- */

static void drop_branch(struct inner *in, uint32_t i)
{
    memmove(in->at + i, in->at + i + 1, (in->n - i - 1) * sizeof(in->at[0]));
    in->n--;
}

/* Merges branch i with the next one if both fit in one node. */
static void merge(struct order *o, struct inner *in, uint32_t i, unsigned height)
{
    void *left = in->at[i].node, *right = in->at[i + 1].node;
    uint32_t n = node_size(left, height), more = node_size(right, height);

    if (n + more > (height == 0 ? LEAF_ITEMS : BRANCHES))
        return;
    if (height == 0) {
        memcpy(((struct leaf *)left)->items + n, ((struct leaf *)right)->items,
               more * sizeof(struct order_item));
        ((struct leaf *)left)->n += more;
    } else {
        memcpy(((struct inner *)left)->at + n, ((struct inner *)right)->at, more * sizeof(struct branch));
        ((struct inner *)left)->n += more;
    }
    in->at[i].count += in->at[i + 1].count;
    node_free(o, right, height);
    drop_branch(in, i + 1);
}

static void remove_item(struct order *o, void *node, unsigned height, const struct order_item *item)
{
    struct inner *in = node;
    uint32_t i, left;

    if (height == 0) {
        struct leaf *l = node;

        i = index_in_leaf(l, item);
        CHECK(i < l->n && l->items[i].element == item->element);
        memmove(l->items + i, l->items + i + 1, (l->n - i - 1) * sizeof(l->items[0]));
        l->n--;
        return;
    }
    i = branch_for(in, item);
    remove_item(o, in->at[i].node, height - 1, item);
    in->at[i].count--;
    left = node_size(in->at[i].node, height - 1);
    if (left == 0) {
        node_free(o, in->at[i].node, height - 1);
        drop_branch(in, i);
        return;
    }
    in->at[i].first = first_of(in->at[i].node, height - 1);
    if (left < (height == 1 ? LEAF_ITEMS : BRANCHES) / 4 && in->n > 1)
        merge(o, in, i + 1 < in->n ? i : i - 1, height - 1);
}

void order_remove(struct order *o, double score, const void *element)
{
    struct order_item item = {score, element};

    remove_item(o, o->root, o->height, &item);
    while (o->height != 0 && ((struct inner *)o->root)->n == 1) {
        void *root = ((struct inner *)o->root)->at[0].node;

        node_free(o, o->root, o->height);
        o->root = root;
        o->height--;
    }
}

/* ---- lookup ---- */

uint64_t order_rank(const struct order *o, bool (*before)(const struct order_item *item, const void *arg),
                    const void *arg)
{
    const void *node = o->root;
    const struct leaf *l;
    uint64_t rank = 0;
    uint32_t low, high;

    for (unsigned height = o->height; height != 0; height--) {
        const struct inner *in = node;

        for (low = 0, high = in->n; low < high;) {
            uint32_t mid = (low + high) / 2;

            if (before(&in->at[mid].first, arg))
                low = mid + 1;
            else
                high = mid;
        }
        if (low == 0)
            return rank;
        for (uint32_t i = 0; i + 1 < low; i++)
            rank += in->at[i].count;
        node = in->at[low - 1].node;
    }
    l = node;
    for (low = 0, high = l->n; low < high;) {
        uint32_t mid = (low + high) / 2;

        if (before(&l->items[mid], arg))
            low = mid + 1;
        else
            high = mid;
    }
    return rank + low;
}

/* Returns the leaf that holds rank *place, or NULL, and makes *place the index within it. */
static const struct leaf *leaf_at(const struct order *o, uint64_t *place)
{
    const void *node = o->root;

    for (unsigned height = o->height; height != 0; height--) {
        const struct inner *in = node;
        uint32_t i = 0;

        for (; i < in->n && *place >= in->at[i].count; i++)
            *place -= in->at[i].count;
        if (i == in->n)
            return NULL;
        node = in->at[i].node;
    }
    return *place < ((const struct leaf *)node)->n ? node : NULL;
}

void order_walk(const struct order *o, uint64_t place, bool back,
                bool (*fn)(const struct order_item *item, void *arg), void *arg)
{
    for (;;) {
        uint64_t i = place;
        const struct leaf *l = leaf_at(o, &i);

        if (l == NULL)
            return;
        if (!back) {
            place += l->n - i;
            for (; i < l->n; i++)
                if (!fn(&l->items[i], arg))
                    return;
        } else {
            place -= i;
            for (;; i--) {
                if (!fn(&l->items[i], arg))
                    return;
                if (i == 0)
                    break;
            }
            if (place-- == 0)
                return;
        }
    }
}

static bool is_valid(const void *node, unsigned height, bool is_root)
{
    const struct inner *in = node;
    const struct leaf *l = node;

    if (node_size(node, height) == 0)
        return is_root && height == 0;
    for (uint32_t i = 1; height == 0 && i < l->n; i++)
        if (compare(&l->items[i - 1], &l->items[i]) >= 0)
            return false;
    for (uint32_t i = 0; height != 0 && i < in->n; i++) {
        struct branch b = branch_to(in->at[i].node, height - 1);

        if (!is_valid(b.node, height - 1, false) || b.count != in->at[i].count ||
            b.first.element != in->at[i].first.element ||
            (i != 0 && compare(&in->at[i - 1].first, &b.first) >= 0))
            return false;
    }
    return true;
}

bool order_is_valid(const struct order *o, uint64_t count)
{
    return is_valid(o->root, o->height, true) && (count == 0 || branch_to(o->root, o->height).count == count);
}
