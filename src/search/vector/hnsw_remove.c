/* Removal from the graph. Nodes do not record their incoming links, so a sweep over all nodes finds the
 * links to tombstones. It starts when the tombstones reach a fixed share of the graph, which makes the cost
 * per removal constant. It has three phases:
 *
 * 1. Repair: each active node replaces its links to tombstones. Tombstones keep their links, which may be
 *    the only path to the nodes behind them.
 * 2. Detach: the nodes that were removed during the sweep drop their links to the older tombstones.
 * 3. Release: the tombstones from before the sweep are now unreachable, and are freed. */
#include "search/vector/hnsw.h"

#include "base/check.h"

enum {
    ACTIVE_PER_TOMBSTONE = 8, /* a sweep starts at this ratio */
    STEP_WORK_PER_EF = 8,     /* distances and nodes in a repair step, relative to ef_construction */
    STEP_RELEASES = 64,
};

static void make_tombstone(struct vector_index *v, uint32_t handle)
{
    uint32_t parity = (v->sweep.number + 1) % 2;

    hnsw_list_remove(v, &v->active[hnsw_node(v, handle)->level], handle);
    v->active_count--;
    v->store.states[handle] = VECTOR_TOMBSTONE_EVEN + parity;
    hnsw_list_add(v, &v->tombstones[parity], handle);
    v->tombstone_count++;
}

static void remove_duplicate(struct vector_index *v, uint32_t handle)
{
    uint32_t original = hnsw_node(v, handle)->original;
    uint32_t *list = &hnsw_node(v, original)->duplicates;

    hnsw_list_remove(v, list, handle);
    if (*list == HNSW_NONE && v->store.states[original] == VECTOR_PROXY)
        make_tombstone(v, original);
    vector_store_release(&v->store, handle);
}

void hnsw_remove(struct vector_index *v, uint32_t handle)
{
    if (v->store.states[handle] == VECTOR_UNLINKED) {
        hnsw_unlinked_remove(v, handle);
        vector_store_release(&v->store, handle);
    } else if (v->store.states[handle] == VECTOR_DUPLICATE) {
        remove_duplicate(v, handle);
    } else if (hnsw_node(v, handle)->duplicates != HNSW_NONE) {
        v->store.states[handle] = VECTOR_PROXY;
    } else {
        make_tombstone(v, handle);
    }
}

static uint32_t count_tombstones(const struct vector_index *v, const struct hnsw_links *links)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < links->count; i++)
        count += hnsw_is_tombstone(v, links->to[i]);
    return count;
}

static void drop_links(const struct vector_index *v, struct hnsw_links *links,
                       bool (*is_dropped)(const struct vector_index *v, uint32_t handle))
{
    uint32_t kept = 0;

    for (uint32_t i = 0; i < links->count; i++)
        if (!is_dropped(v, links->to[i]))
            links->to[kept++] = links->to[i];
    links->count = kept;
}

static bool is_mostly_active(const struct vector_index *v, const struct hnsw_links *links)
{
    return 2 * count_tombstones(v, links) < links->count;
}

/* Whether the tombstones among these links of level 0 have enough active neighbors to replace them. */
static bool can_repair_locally(const struct vector_index *v, const struct hnsw_links *links)
{
    for (uint32_t i = 0; i < links->count; i++)
        if (hnsw_is_tombstone(v, links->to[i]) && !is_mostly_active(v, hnsw_links(v, links->to[i], 0)))
            return false;
    return is_mostly_active(v, links);
}

/* Adds the active nodes among `links` to w->nearest, and the tombstones to w->frontier. */
static void add_candidates(const struct vector_index *v, struct hnsw_walk *w, const void *row,
                           const struct hnsw_links *links)
{
    struct vector_hit hits[HNSW_LINKS_MAX];
    uint32_t count = hnsw_walk_expand(v, w, row, links, hits);

    for (uint32_t i = 0; i < count; i++) {
        if (hnsw_is_tombstone(v, hits[i].handle))
            hnsw_walk_push(v, w, hits[i]);
        else
            hit_heap_push(&w->nearest, hits[i]);
    }
}

/* Adds the nearest nodes of each level above to the result of a traversal. They reach across a removed
 * region that is too wide for the traversal, whose sides would otherwise be disconnected. */
static void add_distant_candidates(const struct vector_index *v, struct hnsw_walk *w, const void *row,
                                   uint32_t level)
{
    struct hnsw_walk upper = {0};
    struct vector_hit start = hnsw_walk_descend(v, &upper, row, HNSW_LEVELS, 0);

    visited_reset(&w->visited, v->store.limit);
    for (uint32_t i = 0; i < w->nearest.count; i++)
        visited_add(&w->visited, w->nearest.hits[i].handle);
    for (uint32_t above = hnsw_node(v, start.handle)->level; above > level; above--) {
        hnsw_walk_level(v, &upper, row, start, above, 2 * v->store.params.m);
        for (uint32_t i = 0, count = hit_heap_sort(&upper.nearest); i < count; i++)
            if (visited_add(&w->visited, upper.nearest.hits[i].handle))
                hit_heap_push(&w->nearest, upper.nearest.hits[i]);
        start = upper.nearest.hits[0];
    }
    w->compared += upper.compared;
    hnsw_walk_fini(&upper);
}

/* Leaves the candidates for new links in w->nearest. The upper levels are small and affect every search,
 * so they always get a full traversal. */
static void find_candidates(const struct vector_index *v, struct hnsw_walk *w, uint32_t handle,
                            uint32_t level)
{
    const struct hnsw_links *links = hnsw_links(v, handle, level);
    const void *row = vector_store_row(&v->store, handle);
    uint32_t ef = v->store.params.ef_construction, enough = hnsw_links_max(&v->store.params, level);

    if (level == 0 && can_repair_locally(v, links)) {
        hnsw_walk_reset(v, w);
    } else {
        hnsw_walk_level(v, w, row, hnsw_walk_descend(v, w, row, level, ef), level, ef);
        add_distant_candidates(v, w, row, level);
    }
    add_candidates(v, w, row, links);
    for (uint32_t i = 0; i < links->count; i++)
        if (hnsw_is_tombstone(v, links->to[i]))
            add_candidates(v, w, row, hnsw_links(v, links->to[i], level));
    /* Where nodes have few links, the only path to the next active node may pass several tombstones. */
    for (uint32_t i = 0; i < enough && w->nearest.count < enough && w->frontier.count > 0; i++)
        add_candidates(v, w, row, hnsw_links(v, hnsw_walk_pop(v, w).handle, level));
}

static void repair_links(struct vector_index *v, struct hnsw_walk *w, uint32_t handle, uint32_t level)
{
    struct hnsw_links *links = hnsw_links(v, handle, level);
    uint32_t lost = count_tombstones(v, links), kept = links->count - lost;

    if (lost == 0)
        return;
    find_candidates(v, w, handle, level);
    drop_links(v, links, hnsw_is_tombstone);
    /* The node replaces half of its lost links. Other repairs add about as many reverse links to it. */
    hnsw_select_neighbors(v, w, handle, level, MAX_OF(v->store.params.m, kept + (lost + 1) / 2));
    for (uint32_t i = kept; i < links->count; i++)
        hnsw_add_link(v, w, links->to[i], handle, level);
}

static bool is_released_by_this_sweep(const struct vector_index *v, uint32_t handle)
{
    return v->store.states[handle] == VECTOR_TOMBSTONE_EVEN + v->sweep.number % 2;
}

static void sweep_node(struct vector_index *v, struct hnsw_walk *w, uint32_t handle)
{
    bool repairing = v->sweep.phase == HNSW_SWEEP_REPAIR, is_active = !hnsw_is_tombstone(v, handle);

    if (v->store.states[handle] < VECTOR_LINKED || is_active != repairing ||
        is_released_by_this_sweep(v, handle))
        return;
    for (int level = hnsw_node(v, handle)->level; level >= 0; level--) {
        if (repairing)
            repair_links(v, w, handle, level);
        else
            drop_links(v, hnsw_links(v, handle, level), is_released_by_this_sweep);
    }
}

/* The repair and detach phases each pass over all handles. */
static void pass_step(struct vector_index *v)
{
    uint32_t budget = STEP_WORK_PER_EF * v->store.params.ef_construction;
    struct hnsw_walk w = {0};

    for (uint32_t nodes = 0; v->sweep.cursor < v->store.limit && nodes + w.compared < budget; nodes++)
        sweep_node(v, &w, v->sweep.cursor++);
    hnsw_walk_fini(&w);
    if (v->sweep.cursor < v->store.limit)
        return;
    v->sweep.cursor = 0;
    if (v->sweep.phase == HNSW_SWEEP_REPAIR) {
        v->sweep.phase = HNSW_SWEEP_DETACH;
    } else {
        v->sweep.phase = HNSW_SWEEP_RELEASE;
        v->epoch++;
    }
}

static void release_step(struct vector_index *v)
{
    uint32_t *list = &v->tombstones[v->sweep.number % 2];

    for (int i = 0; i < STEP_RELEASES && *list != HNSW_NONE; i++) {
        uint32_t handle = *list;

        hnsw_list_remove(v, list, handle);
        v->tombstone_count--;
        mem_free(hnsw_node(v, handle)->upper);
        vector_store_release(&v->store, handle);
    }
    if (*list == HNSW_NONE)
        v->sweep.phase = HNSW_SWEEP_IDLE;
}

bool hnsw_sweep_is_due(const struct vector_index *v)
{
    return v->sweep.phase != HNSW_SWEEP_IDLE || v->tombstone_count > v->active_count / ACTIVE_PER_TOMBSTONE;
}

void hnsw_sweep_step(struct vector_index *v)
{
    if (v->sweep.phase == HNSW_SWEEP_IDLE) {
        v->sweep.phase = HNSW_SWEEP_REPAIR;
        v->sweep.number++;
    }
    if (v->sweep.phase == HNSW_SWEEP_RELEASE)
        release_step(v);
    else
        pass_step(v);
}
