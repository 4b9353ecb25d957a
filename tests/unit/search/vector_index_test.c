/* Searches are compared with an exhaustive model while vectors are added and removed. */
#include <criterion/criterion.h>
#include <math.h>

#include "base/check.h"
#include "base/err.h"
#include "search/vector/hnsw.h"

enum { DIM = 12, COUNT = 2000, CLUSTERS = 20, HANDLES_MAX = 20000, K = 10, EF = 24, QUERIES = 40 };

static struct vector_params params;
static struct vector_index *v;
static struct rand rng;
static bool present[HANDLES_MAX], accepted[HANDLES_MAX];
static uint32_t handles[COUNT]; /* vector i begins in cluster i % CLUSTERS */
static uint32_t handle_limit, filter_calls, proceed_calls;

static void teardown(void)
{
    vector_index_free(v);
    v = NULL;
}

TestSuite(vector_index, .fini = teardown);

/* The blob is valid until the next call. */
static struct slice point(uint32_t cluster, double spread)
{
    static uint8_t blob[DIM * sizeof(float)];
    struct rand center;

    rand_seed(&center, cluster);
    for (int i = 0; i < DIM; i++)
        CHECK(vector_blob_set(&params, blob, i,
                              rand_below(&center, 4000) / 1e3 - 2 +
                                  spread * (rand_below(&rng, 1000) / 1e3 - 0.5)));
    return slice_of(blob, sizeof(blob));
}

static uint32_t add(struct slice blob)
{
    uint32_t handle = vector_index_add(v, blob);

    CHECK(handle < HANDLES_MAX && !present[handle]);
    present[handle] = accepted[handle] = true;
    handle_limit = MAX_OF(handle_limit, handle + 1);
    return handle;
}

static void drop(uint32_t handle)
{
    vector_index_remove(v, handle);
    present[handle] = accepted[handle] = false;
}

static void maintain(uint32_t steps)
{
    while (steps > 0 && vector_index_maintain(v))
        steps--;
}

static void create_empty(bool hnsw, enum vector_metric metric)
{
    teardown();
    params =
        (struct vector_params){.metric = metric, .dim = DIM, .hnsw = hnsw, .m = 8, .ef_construction = 48};
    v = vector_index_new(&params, 1);
    rand_seed(&rng, 12345);
    memset(present, 0, sizeof(present));
    memset(accepted, 0, sizeof(accepted));
}

static void create(bool hnsw, enum vector_metric metric)
{
    create_empty(hnsw, metric);
    for (int i = 0; i < COUNT; i++)
        handles[i] = add(point(i % CLUSTERS, 1));
    maintain(UINT32_MAX);
}

static bool accepts(void *arg __attribute__((unused)), uint32_t handle)
{
    CHECK(present[handle]);
    filter_calls++;
    return accepted[handle];
}

/* Leaves the exact results in `want`. */
static void search_model(const struct vector_search *s, struct hit_heap *want)
{
    for (uint32_t handle = 0; handle < handle_limit; handle++) {
        if (!accepted[handle])
            continue;
        struct vector_hit hit = {vector_index_distance(v, s->query, handle), handle};
        if (s->k > 0 || hit.distance <= s->radius)
            hit_heap_offer(want, s->k > 0 ? s->k : UINT32_MAX, hit);
    }
}

/* Checks what every search guarantees, and returns its recall. */
static double search(struct slice blob, struct vector_search s)
{
    struct vector_query *q = vector_query_new(&params, blob);
    bool seen[HANDLES_MAX] = {false};
    struct hit_heap want = {0};
    struct vector_hit *hits;
    uint32_t count, correct = 0;

    s.query = q;
    s.accepts = accepts;
    search_model(&s, &want);
    cr_assert_eq(vector_index_search(v, &s, &hits, &count), 0);
    cr_assert(s.k == 0 ? count <= want.count : count == want.count);
    for (uint32_t i = 0; i < count; i++) {
        CHECK(accepted[hits[i].handle] && !seen[hits[i].handle]);
        CHECK(hits[i].distance == vector_index_distance(v, q, hits[i].handle));
        CHECK(i == 0 || hits[i - 1].distance <= hits[i].distance);
        CHECK(s.k > 0 || hits[i].distance <= s.radius);
        seen[hits[i].handle] = true;
        correct += hits[i].distance <= want.hits[0].distance;
    }
    mem_free(hits);
    mem_free(want.hits);
    mem_free(q);
    return want.count == 0 ? 1 : (double)correct / want.count;
}

static const struct vector_search knn = {.k = K, .ef = EF};

static void expect_recall(struct vector_search s, uint32_t first_cluster, uint32_t clusters, double min)
{
    double sum = 0;

    for (uint32_t i = 0; i < QUERIES; i++)
        sum += search(point(first_cluster + i % clusters, 1), s);
    cr_assert_geq(sum / QUERIES, min, "recall %.3f", sum / QUERIES);
}

Test(vector_index, flat_is_exact)
{
    create(false, VECTOR_L2);
    for (int i = 0; i < COUNT; i += 3)
        drop(handles[i]);
    cr_assert_not(vector_index_maintain(v));
    expect_recall(knn, 0, CLUSTERS, 1);
    expect_recall((struct vector_search){.radius = 2}, 0, CLUSTERS, 1);
}

Test(vector_index, graph_finds_neighbors_without_a_scan)
{
    for (int metric = VECTOR_L2; metric <= VECTOR_COSINE; metric++) {
        create(true, metric);
        filter_calls = 0;
        expect_recall(knn, 0, CLUSTERS, 0.95);
        cr_assert_lt(filter_calls / QUERIES, COUNT / 10);
    }
}

Test(vector_index, range_may_hold_more_than_ef)
{
    create(true, VECTOR_L2);
    expect_recall((struct vector_search){.radius = 3, .epsilon = 0.01}, 0, CLUSTERS, 0.95);
    cr_assert_eq(search(point(0, 1), (struct vector_search){.radius = INFINITY}), 1);
    create(true, VECTOR_IP);
    expect_recall((struct vector_search){.radius = -16, .epsilon = 0.1}, 0, CLUSTERS, 1);
}

Test(vector_index, filters_return_k_whenever_k_are_accepted)
{
    create(true, VECTOR_L2);
    for (int every = 3; every < 3 * COUNT; every *= 3) {
        for (int i = 0; i < COUNT; i++)
            accepted[handles[i]] = (i + 1) % every == 0;
        expect_recall(knn, 0, CLUSTERS, 0.95);
        cr_assert_eq(search(point(0, 1), (struct vector_search){.k = UINT32_MAX, .ef = UINT32_MAX}), 1);
    }
}

Test(vector_index, replacing_vectors_keeps_recall_and_reuses_handles)
{
    create(true, VECTOR_L2);
    for (int i = 0; i < 6 * COUNT; i++) {
        uint32_t at = rand_below(&rng, COUNT);

        drop(handles[at]);
        handles[at] = add(point(at % CLUSTERS, 1));
        while (vector_index_unlinked(v) > 10)
            maintain(1);
    }
    expect_recall(knn, 0, CLUSTERS, 0.95);
    cr_assert_lt(handle_limit, COUNT * 3 / 2);
}

Test(vector_index, clusters_expire_in_fifo_order)
{
    create(true, VECTOR_L2);
    for (int round = 1; round <= 3; round++) {
        for (int i = 0; i < COUNT; i++) {
            drop(handles[i]);
            handles[i] = add(point(round * CLUSTERS + i * CLUSTERS / COUNT, 1));
            maintain(UINT32_MAX);
        }
        expect_recall(knn, round * CLUSTERS, CLUSTERS, 0.95);
    }
    cr_assert_lt(handle_limit, COUNT * 5 / 4);
}

Test(vector_index, recall_survives_the_removal_of_nine_tenths)
{
    for (int whole_clusters = 0; whole_clusters <= 1; whole_clusters++) {
        create(true, VECTOR_L2);
        for (int i = COUNT; i < 2 * COUNT; i++)
            cr_assert_eq(add(point(i % CLUSTERS, 1)), (uint32_t)i);
        maintain(UINT32_MAX);
        for (int i = 0; i < 2 * COUNT; i++)
            if (whole_clusters ? i % CLUSTERS >= 2 : rand_below(&rng, 10) > 0)
                drop(i);
        for (uint32_t steps = 100; hnsw_sweep_is_due(v); steps *= 2) {
            expect_recall(knn, 0, whole_clusters ? 2 : CLUSTERS, 0.95);
            maintain(steps);
        }
        expect_recall(knn, 0, whole_clusters ? 2 : CLUSTERS, 0.95);
        cr_assert_eq(v->store.used, v->count);
    }
}

/* The blob is valid until the next call. */
static struct slice point_on_line(double x)
{
    static uint8_t blob[DIM * sizeof(float)];

    CHECK(vector_blob_set(&params, blob, 0, x));
    return slice_of(blob, sizeof(blob));
}

/* On a line, each node has few links, so a single lost link changes results. */
static void create_line(void)
{
    create_empty(true, VECTOR_L2);
    for (int i = 0; i < COUNT; i++)
        handles[i] = add(point_on_line(i));
    maintain(UINT32_MAX);
}

static void expect_exact_results_on_line(void)
{
    cr_assert_eq(v->tombstone_count, 0);
    for (int i = 0; i < COUNT; i++)
        if (present[handles[i]])
            cr_assert_eq(search(point_on_line(i + 0.25), (struct vector_search){.k = 3}), 1, "near %d", i);
}

Test(vector_index, repair_passes_adjacent_tombstones)
{
    create_line();
    for (int i = 0; i < COUNT; i++)
        if (i % 10 < 3)
            drop(handles[i]);
    maintain(UINT32_MAX);
    expect_exact_results_on_line();
}

Test(vector_index, repair_passes_vectors_removed_during_the_sweep)
{
    create_line();
    for (int i = 0; i < COUNT; i += 8)
        drop(handles[i]);
    maintain(1);
    cr_assert_eq(v->sweep.phase, HNSW_SWEEP_REPAIR);
    for (int i = 0; i < COUNT; i++)
        if (i % 8 > 0 && i % 64 < 52)
            drop(handles[i]);
    maintain(UINT32_MAX);
    expect_exact_results_on_line();
}

Test(vector_index, repair_links_both_sides_of_a_removed_region)
{
    create_line();
    for (int i = COUNT / 4; i < COUNT * 3 / 4; i++)
        drop(handles[i]);
    maintain(UINT32_MAX);
    expect_exact_results_on_line();
    cr_assert_eq(
        search(point_on_line(COUNT / 2.0), (struct vector_search){.radius = pow(COUNT / 4.0 + 50, 2)}), 1);
}

Test(vector_index, emptied_index_frees_its_pages)
{
    for (int hnsw = 0; hnsw <= 1; hnsw++) {
        create(hnsw, VECTOR_L2);
        while (v->store.page_count < 3)
            add(point(0, 1));
        for (uint32_t i = 0; i < handle_limit; i++)
            if (present[i])
                drop(i);
        search(point(0, 1), knn);
        maintain(UINT32_MAX);
        cr_assert_null(v->store.pages);
        cr_assert_eq(add(point(0, 1)), 0);
        maintain(UINT32_MAX);
        cr_assert_eq(search(point(0, 1), knn), 1);
    }
}

Test(vector_index, identical_vectors_share_one_node)
{
    create(true, VECTOR_L2);
    uint32_t first = add(point(0, 0));
    for (int i = 0; i < 3000; i++) {
        maintain(UINT32_MAX);
        add(point(0, 0));
    }
    cr_assert_eq(v->active_count, COUNT + 1);
    drop(first);
    expect_recall(knn, 0, 1, 0.95);
    expect_recall(knn, 0, CLUSTERS, 0.95);
    cr_assert_eq(search(point(0, 0), (struct vector_search){.radius = 0}), 1);
    for (uint32_t i = first + 1; i < handle_limit; i++)
        drop(i);
    cr_assert_eq(v->active_count, COUNT);
}

/* Removes a share of the rejected vectors, adds others, and runs maintenance. */
static bool mutate(void *arg __attribute__((unused)))
{
    uint32_t every = ++proceed_calls % 8 == 0 ? 2 : 100;

    for (uint32_t i = 0, limit = handle_limit; i < limit; i++) {
        if (present[i] && !accepted[i] && rand_below(&rng, every) == 0) {
            drop(i);
            accepted[add(point(i % CLUSTERS, i % 4 > 0))] = false;
        }
    }
    maintain(proceed_calls % 3 == 0 ? UINT32_MAX : 200);
    return true;
}

Test(vector_index, index_may_change_during_a_search)
{
    for (int hnsw = 0; hnsw <= 1; hnsw++) {
        create(hnsw, VECTOR_L2);
        for (int i = 0; i < 3 * COUNT; i++)
            accepted[add(point(i % CLUSTERS, i % 10 > 0))] = i % 3 > 0;
        maintain(UINT32_MAX);
        proceed_calls = 0;
        for (int round = 0; round < 12; round++) {
            /* The nearest vectors are unlinked when the search begins. */
            for (int i = 0; i < K; i++)
                add(point(CLUSTERS + round, i % 2));
            cr_assert_eq(search(point(CLUSTERS + round, 0),
                                (struct vector_search){.k = K, .ef = 400, .proceed = mutate}),
                         1);
            cr_assert_geq(
                search(point(round, 1), (struct vector_search){.k = 100, .ef = 400, .proceed = mutate}),
                0.95);
        }
        cr_assert_geq(proceed_calls, 12);
    }
}

static bool remove_everything(void *arg __attribute__((unused)))
{
    for (uint32_t i = 0; i < handle_limit; i++)
        if (present[i])
            drop(i);
    maintain(UINT32_MAX);
    return true;
}

Test(vector_index, index_may_be_emptied_during_a_search)
{
    create(true, VECTOR_L2);
    memset(accepted, 0, sizeof(accepted));
    search(point(0, 1), (struct vector_search){.k = K, .proceed = remove_everything});
    cr_assert_eq(v->store.used, 0);
}

static bool cancel(void *arg __attribute__((unused)))
{
    proceed_calls++;
    return false;
}

Test(vector_index, search_can_be_cancelled)
{
    for (int hnsw = 0; hnsw <= 1; hnsw++) {
        create(hnsw, VECTOR_L2);
        for (int i = 0; !hnsw && i < 2 * COUNT; i++)
            add(point(0, 1));
        struct vector_query *q = vector_query_new(&params, point(0, 1));
        struct vector_search s = {.query = q, .radius = INFINITY, .proceed = cancel};
        struct vector_hit *hits;
        uint32_t count;

        proceed_calls = 0;
        cr_assert_eq(vector_index_search(v, &s, &hits, &count), ERR_CANCELLED);
        cr_assert_eq(proceed_calls, 1);
        mem_free(q);
    }
}
