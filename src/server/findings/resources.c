/* Findings about memory, disks, connections and capacity. */
#include "protocols/resp/ignored_redirects.h"
#include "server/findings/private.h"

enum { SLOW_FSYNC_MS = 1000, BUSY_PERCENT = 75 };

static long long mib(const json_t *row, const char *key)
{
    return node_stats_number(row, key) >> 20;
}

bool has_exhausted(const json_t *node, enum engine e, enum engine_resource r)
{
    return node_stats_flag(budgets_of_node(node, e, r), "exhausted");
}

static void check_budget(struct diagnosis *q, enum engine e, enum engine_resource r)
{
    static const char *const effects[ENGINES][ENGINE_RESOURCES] = {
        {"Redis writes get OOM", "Redis writes get MISCONF"},
        {"AMQP publishers are blocked", "AMQP publishers are blocked"},
        {"new Kafka groups and producers are refused", "writes to topics are refused"},
    };
    static const char *const remedies[ENGINES][ENGINE_RESOURCES] = {
        {"delete keys (redis-cli --memkeys finds large ones)",
         "delete keys (redis-cli --memkeys finds large ones)"},
        {"consume or purge queues", "consume or purge queues"},
        {"delete unused groups", "delete topics or shorten their retention"},
    };
    struct finding *f = NULL;
    char advice[200];
    json_t *n;
    size_t i;

    snprintf(advice, sizeof(advice), "%s; or raise %s if it is set, else %s", remedies[e][r],
             budgets_option(e, r), r == ENGINE_MEMORY ? "node.memory_limit" : "add disk space");
    json_array_foreach (q->nodes, i, n) {
        if (!has_exhausted(n, e, r))
            continue;
        f = finding_add_node(q, n, r == ENGINE_MEMORY ? FINDING_MEMORY_BUDGET : FINDING_DISK_BUDGET,
                             LEVEL_BAD, advice, "%s: the %s budget of %s is exhausted on {nodes}",
                             effects[e][r], engine_resource_name(r), engine_name(e));
        finding_add_figure(f, "uses %lld of %lld MiB", mib(budgets_of_node(n, e, r), "used_bytes"),
                           mib(budgets_of_node(n, e, r), "budget_bytes"));
    }
    if (f != NULL)
        finding_add_largest(q, f, e, r);
}

static void report_usage(struct diagnosis *q, const json_t *node, enum engine_resource r)
{
    struct finding *f =
        finding_add(q, FINDING_MEMORY_BUDGET, LEVEL_OK, "", "%s usage on node %lld:", engine_resource_name(r),
                    node_stats_number(node, "node"));

    for (enum engine e = 0; e < ENGINES; e++)
        buf_printf(&f->details, "%s %s %lld of %lld MiB", e == 0 ? "" : ",", engine_name(e),
                   mib(budgets_of_node(node, e, r), "used_bytes"),
                   mib(budgets_of_node(node, e, r), "budget_bytes"));
}

/* The findings from `first` on are about a whole node's resource. */
static void check_engines(struct diagnosis *q, uint32_t first, enum engine_resource r)
{
    json_t *n;
    size_t i;

    for (; first < q->count; first++)
        finding_add_largest(q, &q->findings[first], ENGINES, r);
    for (enum engine e = 0; e < ENGINES; e++)
        check_budget(q, e, r);
    json_array_foreach (q->nodes, i, n)
        if (q->subjects == 1u << q->subject && budgets_of_node(n, ENGINE_KEYS, r) != NULL)
            report_usage(q, n, r);
}

static void add_memory_figure(struct finding *f, const json_t *n)
{
    finding_add_figure(f, "uses %lld of %lld MiB, %lld for keys", mib(n, "memory_bytes"),
                       mib(n, "memory_limit_bytes"),
                       mib(budgets_of_node(n, ENGINE_KEYS, ENGINE_MEMORY), "used_bytes"));
}

static bool is_mostly_keys(const json_t *n, enum engine_resource r)
{
    long long others = mib(budgets_of_node(n, ENGINE_QUEUES, r), "used_bytes") +
                       mib(budgets_of_node(n, ENGINE_TOPICS, r), "used_bytes");

    return mib(budgets_of_node(n, ENGINE_KEYS, r), "used_bytes") > others;
}

/* A cache is full by design, and refuses nothing while it can evict. */
static bool is_low_on_memory(const json_t *n)
{
    if (json_is_true(node_fact(n, "evicts")) && !node_stats_flag(n, "keys_refused") &&
        is_mostly_keys(n, ENGINE_MEMORY))
        return false;
    return node_stats_number(n, "memory_bytes") >
           node_stats_number(n, "memory_limit_bytes") / 100 * BUSY_PERCENT;
}

static void diagnose_databases(struct diagnosis *q, json_t *node)
{
    json_t *db;
    size_t i;

    json_array_foreach (json_object_get(node, "databases"), i, db)
        if (node_stats_flag(db, "full"))
            finding_add_node(
                q, node, FINDING_MAXMEMORY, LEVEL_BAD,
                "delete keys, or raise its maxmemory or set its maxmemory_policy in kv.databases",
                "Redis writes to database %lld get OOM: on {nodes} it is above its maxmemory (%lld MiB) and "
                "cannot evict keys",
                (long long)node_stats_number(db, "database"), mib(db, "maxmemory_bytes"));
}

void diagnose_memory(struct diagnosis *q)
{
    uint32_t first;
    json_t *n;
    size_t i;

    json_array_foreach (q->nodes, i, n)
        if (node_stats_flag(n, "keys_refused") && !node_stats_flag(n, "memory_short") &&
            !has_exhausted(n, ENGINE_KEYS, ENGINE_MEMORY))
            finding_add_node(
                q, n, FINDING_MAXMEMORY, LEVEL_BAD,
                "delete keys, raise kv.maxmemory, or let kv.maxmemory_policy evict",
                "Redis writes get OOM: {nodes} {is|are} above kv.maxmemory (%lld MiB) and cannot evict keys",
                mib(n, "maxmemory_bytes"));
    json_array_foreach (q->nodes, i, n)
        diagnose_databases(q, n);
    first = q->count;
    json_array_foreach (q->nodes, i, n) {
        if (node_stats_flag(n, "memory_short"))
            add_memory_figure(
                finding_add_node(q, n, FINDING_MEMORY_FULL, LEVEL_BAD, ADVICE_MEMORY,
                                 "writes that add data are refused: {nodes} {is|are} out of memory"),
                n);
        else if (is_low_on_memory(n))
            add_memory_figure(
                finding_add_node(q, n, FINDING_MEMORY_LOW, LEVEL_WARN, ADVICE_MEMORY,
                                 "writes that add data will soon be refused: {nodes} {is|are} low on memory"),
                n);
    }
    check_engines(q, first, ENGINE_MEMORY);
}

static void check_device(struct diagnosis *q, json_t *n)
{
    long long fsync_ms = json_integer_value(node_fact(n, "fsync_ms"));

    if (node_stats_flag(n, "disk_failed"))
        finding_add_node(q, n, FINDING_DISK_FAILED, LEVEL_BAD, ADVICE_DISK_FAILED,
                         "{nodes} {is|are} read-only: an fsync of the disk failed");
    else if (fsync_ms >= SLOW_FSYNC_MS)
        finding_add_figure(
            finding_add_node(q, n, FINDING_DISK_SLOW, LEVEL_WARN, ADVICE_DISK_SLOW,
                             "durable writes and declarations may wait: the disk of {nodes} is slow"),
            "needs at least %.1f s for an fsync", (double)fsync_ms / 1000);
    else if (node_stats_flag(n, "slow"))
        finding_add_node(q, n, FINDING_DISK_SLOW, LEVEL_WARN, ADVICE_DISK_SLOW,
                         "fewer nodes can lead: the disk or the replication of {nodes} is slow");
    if (node_stats_flag(n, "no_inodes"))
        finding_add_node(q, n, FINDING_DISK_FULL, LEVEL_BAD, ADVICE_INODES,
                         "writes that need a new file are refused: the disk of {nodes} is out of inodes");
}

static void check_space(struct diagnosis *q, json_t *n)
{
    long long left = mib(n, "disk_free_bytes"), reserve = mib(n, "disk_reserve_bytes");
    struct finding *f = NULL;

    if (node_stats_flag(n, "disk_full"))
        f = finding_add_node(q, n, FINDING_DISK_FULL, LEVEL_BAD, ADVICE_DISK_SPACE,
                             "{nodes} {is|are} read-only except for deletions: the disk is full");
    else if (left != 0 && left < 4 * reserve)
        f = finding_add_node(q, n, FINDING_DISK_LOW, LEVEL_WARN, ADVICE_DISK_SPACE,
                             "writes will soon be refused: {nodes} {is|are} low on disk");
    if (f != NULL)
        finding_add_figure(f, "has %lld MiB free, and log.disk_reserve is %lld MiB", left, reserve);
}

/* A write waits for the fsync under way and then for its own. The slow disk may be a follower's. */
static void check_redis_waits(struct diagnosis *q)
{
    json_int_t wait_ms = 0;
    json_t *n;
    size_t i;

    json_array_foreach (q->nodes, i, n)
        wait_ms = MAX_OF(wait_ms, json_integer_value(node_fact(n, "redis_wait_ms")));
    json_array_foreach (q->nodes, i, n) {
        json_int_t fsync_ms = json_integer_value(node_fact(n, "fsync_ms"));

        if (wait_ms != 0 && 2 * fsync_ms > wait_ms / 2)
            finding_add_figure(
                finding_add_node(
                    q, n, FINDING_REDIS_FSYNC, LEVEL_NOTE,
                    "use a faster disk, or lower kv.ack: leader waits for no fsync, but a failure "
                    "can lose the latest writes; in a cluster, quorum still survives a failover",
                    "Redis writes spend most of their time waiting for the disk of {nodes}"),
                "needs %lld ms for an fsync", (long long)fsync_ms);
    }
}

void diagnose_disk(struct diagnosis *q)
{
    uint32_t first;
    json_t *n;
    size_t i;

    json_array_foreach (q->nodes, i, n)
        check_device(q, n);
    check_redis_waits(q);
    first = q->count;
    json_array_foreach (q->nodes, i, n)
        if (!node_stats_flag(n, "disk_failed"))
            check_space(q, n);
    check_engines(q, first, ENGINE_DISK);
}

static void check_certificate(struct diagnosis *q, json_t *n)
{
    const json_t *c = node_fact(n, "certificate");
    bool expired = node_stats_flag(c, "expired");

    if (c != NULL)
        finding_add_figure(
            finding_add_node(q, n, FINDING_CERTIFICATE, expired ? LEVEL_BAD : LEVEL_WARN, ADVICE_CERTIFICATE,
                             "TLS connections %s: a certificate of {nodes} %s",
                             expired ? "fail" : "will fail", expired ? "has expired" : "expires soon"),
            "has %s, valid until %.10s", node_stats_text(c, "file"), node_stats_text(c, "expires"));
}

static void check_redirects(struct diagnosis *q, json_t *n)
{
    const char *client = json_string_value(node_fact(n, "ignores_redirects"));

    if (client != NULL)
        finding_add_figure(
            finding_add_node(q, n, FINDING_REDIRECTS_IGNORED, LEVEL_NOTE, IGNORED_REDIRECTS_ADVICE,
                             "Redis commands fail or are slow: a client of {nodes} keeps getting MOVED"),
            "has the client %s", client);
}

void diagnose_connections(struct diagnosis *q)
{
    json_t *n, *protocol;
    const char *name;
    size_t i;

    json_array_foreach (q->nodes, i, n) {
        if (node_stats_flag(n, "no_descriptors"))
            finding_add_node(
                q, n, FINDING_CONNECTION_LIMIT, LEVEL_BAD,
                "raise LimitNOFILE or ulimit -n, or look for a leak with gomsgctl connection list",
                "new clients are refused: {nodes} {has|have} no file descriptors left for them");
        json_object_foreach (json_object_get(n, "protocols"), name, protocol)
            if (node_stats_flag(protocol, "full"))
                finding_add_node(q, n, FINDING_CONNECTION_LIMIT, LEVEL_BAD,
                                 "raise that option, or look for a leak with gomsgctl connection list",
                                 "new clients are refused: %s.max_connections is reached on {nodes}", name);
        check_redirects(q, n);
        check_certificate(q, n);
    }
}

/* Only the node's own data counts, because another node would not help against other files. */
static bool is_low_on_disk(const json_t *n)
{
    long long used = 0;

    for (enum engine e = 0; e < ENGINES; e++)
        used += mib(budgets_of_node(n, e, ENGINE_DISK), "used_bytes");
    return used * 100 > (used + mib(n, "disk_free_bytes")) * BUSY_PERCENT;
}

static bool is_low_on_cpu(const json_t *n)
{
    return json_integer_value(node_fact(n, "cpu_percent")) > BUSY_PERCENT;
}

/* If only some nodes are busy, balancing helps, and so does the return of a missing node. */
static void check_capacity(struct diagnosis *q, const char *resource, bool (*is_low)(const json_t *n),
                           bool is_sharded)
{
    for (size_t i = 0; i < json_array_size(q->nodes); i++)
        if (!is_low(json_array_get(q->nodes, i)))
            return;
    finding_add(q, FINDING_ADD_NODE, LEVEL_WARN, is_sharded ? ADVICE_ADD_NODE : ADVICE_LARGER_NODES,
                "the cluster has little room for more load: every node uses over %d%% of its %s",
                BUSY_PERCENT, resource);
}

void diagnose_capacity(struct diagnosis *q)
{
    const json_t *any = json_array_get(q->nodes, 0);
    bool shards_keys = !partitions_in_primary_mode(q->server->partitions);
    bool shares_data =
        json_array_size(q->nodes) >= (size_t)CONFIG_GET(q->server->config, cluster_replication_factor);

    if (!server_is_clustered(q->server) || any == NULL)
        return;
    check_capacity(q, "CPU", is_low_on_cpu, true);
    check_capacity(q, "memory", is_low_on_memory,
                   shares_data && (shards_keys || !is_mostly_keys(any, ENGINE_MEMORY)));
    check_capacity(q, "disk", is_low_on_disk,
                   shares_data && (shards_keys || !is_mostly_keys(any, ENGINE_DISK)));
}
