#include "server/common/engine_budgets.h"

#include "base/memory_budget.h"
#include "base/diag.h"
#include "base/mem.h"
#include "metrics/metrics.h"
#include "partition/memory_accounting.h"
#include "protocols/resp/admin/maxmemory.h"
#include "protocols/resp/admin/write_blockers.h"
#include "server/common/context.h"

enum {
    RESERVE_PERCENT = 5,
    PURGE_MARGIN = 64 << 20, /* about what writers can add between two updates */
};

/* Guards struct server_budgets, so that a periodic update never restores an option's previous value. */
static struct mutex budgets_lock = {.m = PTHREAD_MUTEX_INITIALIZER};

const char *budgets_option(enum engine e, enum engine_resource r)
{
    static const char *const names[ENGINES][ENGINE_RESOURCES] = {
        {"kv.memory_budget", "kv.disk_budget"},
        {"amqp.memory_budget", "amqp.disk_budget"},
        {"kafka.memory_budget", "kafka.disk_budget"},
    };

    return names[e][r];
}

static uint64_t configured(const struct config *c, enum engine e, enum engine_resource r)
{
    const int64_t bytes[ENGINES][ENGINE_RESOURCES] = {
        {CONFIG_GET(c, kv_memory_budget), CONFIG_GET(c, kv_disk_budget)},
        {CONFIG_GET(c, amqp_memory_budget), CONFIG_GET(c, amqp_disk_budget)},
        {CONFIG_GET(c, kafka_memory_budget), CONFIG_GET(c, kafka_disk_budget)},
    };

    return bytes[e][r] == 0 ? ENGINE_UNLIMITED : (uint64_t)bytes[e][r];
}

static uint64_t minus(uint64_t a, uint64_t b)
{
    return a - MIN_OF(a, b);
}

static uint64_t total_usage(enum engine_resource r)
{
    uint64_t bytes = 0;

    for (enum engine e = 0; e < ENGINES; e++)
        bytes += engine_usage(e, r);
    return bytes;
}

/* Free space below the node-wide limit. */
static uint64_t free_bytes(const struct server *s, enum engine_resource r)
{
    return r == ENGINE_DISK ? minus(log_store_disk_capacity(s->logs), total_usage(r))
                            : minus(budget_data_limit(), budget_used());
}

/* Free memory, not reduced by short-lived buffers or by freed pages that the allocator still holds. */
static uint64_t steady_free_memory(struct server *s)
{
    struct server_budgets *b = &s->budgets;
    uint64_t used, overhead = UINT64_MAX;

    if (free_bytes(s, ENGINE_MEMORY) < ENGINES * b->reserves[ENGINE_MEMORY].share + PURGE_MARGIN) {
        mem_give_back();
        budget_sample();
    }
    used = total_usage(ENGINE_MEMORY);
    b->overheads[b->updates++ % ARRAY_LEN(b->overheads)] = minus(budget_used(), used);
    for (size_t i = 0; i < ARRAY_LEN(b->overheads); i++)
        overhead = MIN_OF(overhead, b->overheads[i]);
    return minus(budget_data_limit(), used + overhead);
}

/* A cache that evicts is at its budget by design, unless it finds nothing to evict. */
static bool is_exhausted(const struct server *s, enum engine e, enum engine_resource r)
{
    return engine_budget_exhausted(e, r) &&
           (e != ENGINE_KEYS || r != ENGINE_MEMORY || resp_is_out_of_memory(s->resp, MEMORY_POOL_SHARED));
}

static void log_change(struct server *s, enum engine e, enum engine_resource r)
{
    bool exhausted = is_exhausted(s, e, r);
    unsigned long long used_mib = engine_usage(e, r) >> 20;

    if (exhausted == s->budgets.exhausted[e][r])
        return;
    s->budgets.exhausted[e][r] = exhausted;
    if (exhausted)
        DIAG_EVERY(DIAG_WARN, "engine budget exhausted: its writes are refused or blocked",
                   "engine=%s resource=%s used_mib=%llu option=%s", engine_name(e), engine_resource_name(r),
                   used_mib, budgets_option(e, r));
    else
        DIAG_EVERY(DIAG_INFO, "engine is within its budget again", "engine=%s resource=%s used_mib=%llu",
                   engine_name(e), engine_resource_name(r), used_mib);
}

/* A main log can be truncated only after a snapshot, so disk space for one is reserved in advance. Returns
 * its size and deducts the unwritten part from *available. */
static uint64_t hold_snapshot_workspace(const struct server *s, int64_t *available)
{
    uint64_t written, needed = partitions_snapshot_workspace(s->partitions, &written);

    *available -= (int64_t)(needed - written);
    return needed;
}

static void set_budgets(struct server *s, enum engine_resource r)
{
    for (enum engine e = 0; e < ENGINES; e++)
        engine_budget_set(e, r, MIN_OF(configured(s->config, e, r), s->budgets.automatic[e][r]));
}

static void update_resource(struct server *s, enum engine_resource r, unsigned percent)
{
    struct reserve *reserve = &s->budgets.reserves[r];
    int64_t available = (int64_t)(r == ENGINE_MEMORY ? steady_free_memory(s) : free_bytes(s, r));
    uint64_t used[ENGINES], held[ENGINES] = {0};

    if (r == ENGINE_DISK)
        held[ENGINE_KEYS] = hold_snapshot_workspace(s, &available);
    for (enum engine e = 0; e < ENGINES; e++)
        used[e] = engine_usage(e, r) + held[e];
    reserve_update(reserve, used, available, percent);
    for (enum engine e = 0; e < ENGINES; e++)
        s->budgets.automatic[e][r] =
            percent == 0 ? ENGINE_UNLIMITED : minus(reserve_threshold(reserve, e) + reserve->share, held[e]);
    set_budgets(s, r);
    for (enum engine e = 0; e < ENGINES; e++)
        log_change(s, e, r);
}

/* When value sizes change, or another thread takes over a partition, evicted keys leave holes that new ones
 * do not fit into. Returns how much of the reserve's last share such fragmentation occupies; 0 if buffers
 * or another engine may be the cause. */
static uint64_t reserve_lost_to_keys(const struct reserve *reserve, unsigned percent)
{
    uint64_t limit = budget_data_limit(), share = limit / 100 * percent, resident = budget_used(),
             excess = minus(resident, limit - share), allocated, fragmentation, buffers;

    if (excess == 0 || reserve->taken[ENGINE_QUEUES] + reserve->taken[ENGINE_TOPICS] > share / 2 ||
        reserve->used[ENGINE_KEYS] < total_usage(ENGINE_MEMORY) / 2)
        return 0;
    allocated = mem_allocated();
    fragmentation = minus(resident, allocated);
    buffers = minus(allocated, total_usage(ENGINE_MEMORY));
    return fragmentation > buffers ? excess : 0;
}

/* Eviction runs concurrently with writes, so it starts below the budget. The target is inside the keys' own
 * share of the reserve, so another engine's growth evicts no key. */
static uint64_t eviction_target(const struct server *s, unsigned percent)
{
    const struct reserve *reserve = &s->budgets.reserves[ENGINE_MEMORY];
    uint64_t keys = reserve->used[ENGINE_KEYS], lost;

    if (percent == 0)
        return INT64_MAX;
    lost = reserve_lost_to_keys(reserve, percent);
    if (lost != 0) /* in steps, because it is unknown how many pages an eviction frees */
        return keys - MIN_OF(lost, keys / 16);
    return reserve_threshold(reserve, ENGINE_KEYS) + reserve->share / 4;
}

static void update(struct server *s)
{
    struct server_budgets *b = &s->budgets;
    const struct topology *v = topology_pin(s->topology);
    struct maxmemory_context keys = {.nodes = (uint32_t)v->nodes.count};
    unsigned percent;

    topology_unpin(s->topology);
    b->memory_limit = budget_limit();
    b->reserve_option = CONFIG_GET(s->config, node_engine_reserve);
    percent = b->reserve_option >= 0 ? (unsigned)b->reserve_option : RESERVE_PERCENT;
    for (enum engine_resource r = 0; r < ENGINE_RESOURCES; r++)
        update_resource(s, r, percent);
    keys.eviction_target = eviction_target(s, percent);
    maxmemory_set_context(s->resp, &keys);
}

void budgets_update(struct server *s)
{
    mutex_lock(&budgets_lock);
    update(s);
    mutex_unlock(&budgets_lock);
}

/* Measures only if the automatic budgets have changed, because each update can evict a further step. */
void budgets_apply_options(struct server *s)
{
    const struct server_budgets *b = &s->budgets;

    mutex_lock(&budgets_lock);
    if (b->memory_limit != budget_limit() || b->reserve_option != CONFIG_GET(s->config, node_engine_reserve))
        update(s);
    for (enum engine_resource r = 0; r < ENGINE_RESOURCES; r++)
        set_budgets(s, r);
    mutex_unlock(&budgets_lock);
}

/* ---- reports ---- */

static uint64_t used_bytes(const struct server *s, enum engine e, enum engine_resource r)
{
    (void)s;
    return engine_usage(e, r);
}

/* An engine without a budget of its own can use all that is free. */
static uint64_t budget_bytes(const struct server *s, enum engine e, enum engine_resource r)
{
    uint64_t budget = engine_budget(e, r);

    return budget != ENGINE_UNLIMITED ? budget : engine_usage(e, r) + free_bytes(s, r);
}

static uint64_t exhausted_flag(const struct server *s, enum engine e, enum engine_resource r)
{
    return is_exhausted(s, e, r);
}

json_t *budgets_json(struct server *s)
{
    json_t *engines = json_object();

    for (enum engine e = 0; e < ENGINES; e++) {
        json_t *engine = json_object();

        for (enum engine_resource r = 0; r < ENGINE_RESOURCES; r++)
            json_object_set_new(engine, engine_resource_name(r),
                                json_pack("{s:I, s:I, s:b}", "used_bytes", (json_int_t)engine_usage(e, r),
                                          "budget_bytes", (json_int_t)budget_bytes(s, e, r), "exhausted",
                                          is_exhausted(s, e, r)));
        json_object_set_new(engines, engine_name(e), engine);
    }
    return engines;
}

const json_t *budgets_of_node(const json_t *node, enum engine e, enum engine_resource r)
{
    return json_object_get(json_object_get(json_object_get(node, "engines"), engine_name(e)),
                           engine_resource_name(r));
}

static void put_series(struct buf *out, const char *name, const struct server *s,
                       uint64_t (*value)(const struct server *, enum engine, enum engine_resource))
{
    for (enum engine e = 0; e < ENGINES; e++)
        for (enum engine_resource r = 0; r < ENGINE_RESOURCES; r++)
            buf_printf(out, "%s{engine=\"%s\",resource=\"%s\"} %llu\n", name, engine_name(e),
                       engine_resource_name(r), (unsigned long long)value(s, e, r));
}

static void put_used(struct buf *out, const char *name, void *server)
{
    put_series(out, name, server, used_bytes);
}

static void put_budget(struct buf *out, const char *name, void *server)
{
    put_series(out, name, server, budget_bytes);
}

static void put_exhausted(struct buf *out, const char *name, void *server)
{
    put_series(out, name, server, exhausted_flag);
}

void budgets_register_metrics(struct server *s)
{
    metrics_collector_register("gomsg_engine_used_bytes", "Memory or disk space that an engine uses", 0,
                               put_used, s);
    metrics_collector_register("gomsg_engine_budget_bytes", "Memory or disk space that an engine may use", 0,
                               put_budget, s);
    metrics_collector_register("gomsg_engine_budget_exhausted",
                               "1 while an engine's writes are refused or blocked by its budget", 0,
                               put_exhausted, s);
}
