/* redis_* metrics, named as redis_exporter names the INFO fields. */
#include "base/memory_budget.h"
#include "base/clock.h"
#include "base/mem.h"
#include "metrics/metrics.h"
#include "metrics/prometheus_format.h"
#include "partition/key_count.h"
#include "protocols/resp/admin/metrics_counters.h"
#include "protocols/resp/admin/maxmemory.h"
#include "server/monitor/monitor.h"

static void put_commands(struct buf *out)
{
    static const char calls[] = "redis_commands_total", seconds[] = "redis_commands_duration_seconds_total";
    const struct metrics_family *latency =
        metrics_family_find("gomsg_request_duration_seconds", "protocol=\"resp\"");
    struct buf labels = {0}, durations = {0};
    struct hist h;

    metrics_put_head(out, calls, "Calls of a command");
    metrics_put_head(&durations, seconds, "Time spent in a command");
    for (unsigned i = 0; i < latency->count; i++) {
        metrics_family_read_hist(latency, i, &h);
        if (hist_count(&h) == 0)
            continue;
        buf_clear(&labels);
        metrics_put_label(&labels, "cmd", slice_str(latency->values[i]));
        metrics_put_series(out, calls, buf_slice(&labels), (double)hist_count(&h));
        metrics_put_series(&durations, seconds, buf_slice(&labels), (double)h.sum_ns / 1e9);
    }
    buf_put_slice(out, buf_slice(&durations));
    buf_fini(&durations);
    buf_fini(&labels);
}

static void put_removed_keys(struct server *s, struct buf *out)
{
    struct metrics_scalar figures[] = {
        {"redis_expired_keys_total", "Keys removed because they expired", 0},
        {"redis_evicted_keys_total", "Keys evicted to free memory", 0},
    };

    for (uint32_t i = 0; i < partitions_count(s->partitions); i++) {
        struct partition_info info;

        partition_info(partitions_get(s->partitions, i), &info);
        figures[0].value += (double)info.expired_total;
        figures[1].value += (double)info.evicted_total;
    }
    metrics_put_scalars(out, figures, ARRAY_LEN(figures));
}

static uint64_t refused_connections(struct server *s)
{
    unsigned count = __atomic_load_n(&s->listener_count, __ATOMIC_ACQUIRE);
    uint64_t sum = 0;

    for (const struct server_listener *l = s->listeners; l < s->listeners + count; l++)
        sum += strcmp(l->protocol, "resp") == 0 ? listener_refused(l->listener) : 0;
    return sum;
}

/* Without maxmemory, Redis reports 0 for "unlimited". A GoMsg node always has a limit. */
static void put_memory(struct server *s, struct buf *out)
{
    uint64_t maxmemory = (uint64_t)CONFIG_GET(s->config, kv_maxmemory);
    struct maxmemory_usage usage = maxmemory_usage(s->resp);
    double used = (double)(usage.used - (maxmemory != 0 ? usage.own_pools : 0)), resident = (double)mem_rss();
    const struct metrics_scalar figures[] = {
        {"redis_memory_used_bytes", "Memory that counts against kv.maxmemory", used},
        {"redis_memory_used_rss_bytes", "Resident memory of the process", resident},
        {"redis_memory_max_bytes", "kv.maxmemory, or without one the memory at which writes are refused",
         (double)(maxmemory != 0 ? maxmemory
                                 : MIN_OF(budget_data_limit(), engine_budget(ENGINE_KEYS, ENGINE_MEMORY)))},
        {"redis_mem_fragmentation_ratio", "Resident memory over allocated memory",
         resident / (double)mem_allocated()},
    };

    metrics_put_scalars(out, figures, ARRAY_LEN(figures));
}

static void add_database(uint32_t index, const struct database_report *r, void *arg)
{
    struct metrics_table *table = arg;

    buf_printf(&table->labels, "db=\"db%u\"", index);
    metrics_table_add(table,
                      (const int64_t[]){(int64_t)r->bytes, (int64_t)r->maxmemory, (int64_t)r->evicted});
}

static void put_databases(struct server *s, struct buf *out)
{
    static const struct metrics_column columns[] = {
        {"redis_db_memory_used_bytes", "Memory of a database's keys, in the partitions that this node leads"},
        {"redis_db_memory_max_bytes", "A database's own maxmemory, for the whole cluster; 0: it has none"},
        {"redis_db_evicted_keys_total", "Keys of a database that this node has evicted"},
    };
    struct metrics_table table = {.columns = columns, .column_count = ARRAY_LEN(columns)};

    maxmemory_report_databases(s->resp, true, add_database, &table);
    metrics_table_put(&table, out);
}

static void put_front(struct server *s, const struct resp_stats *front, struct buf *out)
{
    const struct metrics_scalar figures[] = {
        {"redis_up", "1 when commands are served", monitor_is_serving(s) && server_has_majority(s)},
        {"redis_uptime_in_seconds", "Time since the process started",
         (double)(clock_mono_us() - s->started_us) / 1e6},
        {"redis_connected_clients", "Redis client connections", server_connections(s, "resp")},
        {"redis_blocked_clients", "Clients that wait in a blocking command", (double)front->blocked},
        {"redis_connections_received_total", "Connections accepted", (double)front->connections},
        {"redis_rejected_connections_total", "Connections refused because of a limit",
         (double)refused_connections(s)},
        {"redis_commands_processed_total", "Commands", (double)front->commands},
        {"redis_net_input_bytes_total", "Bytes read from clients", (double)front->net_in},
        {"redis_net_output_bytes_total", "Bytes written to clients", (double)front->net_out},
        {"redis_keyspace_hits_total", "Reads of a key that found it",
         (double)metrics_read(METRIC_KEYSPACE_HITS)},
        {"redis_keyspace_misses_total", "Reads of a key that did not exist",
         (double)metrics_read(METRIC_KEYSPACE_MISSES)},
    };

    metrics_put_scalars(out, figures, ARRAY_LEN(figures));
}

void monitor_put_redis(struct server *s, struct buf *out)
{
    struct resp_stats front;
    struct buf labels = {0};

    resp_front_stats(s->resp, &front);
    metrics_put_label(&labels, "redis_version", SLICE_LIT(RESP_REDIS_VERSION));
    metrics_put_label(&labels, "role", slice_str(front.is_replica ? "slave" : "master"));
    metrics_put_info(out, "redis_instance_info", "As reported by INFO", &labels);
    put_front(s, &front, out);
    put_memory(s, out);
    put_removed_keys(s, out);
    put_databases(s, out);
    put_commands(out);
}

enum { KEYS, EXPIRING, COLUMNS };

static void count_keys(struct partition *p, int64_t counts[KV_DATABASES][COLUMNS])
{
    for (uint32_t db = 0; db < KV_DATABASES; db++) {
        counts[db][KEYS] += (int64_t)partition_database_usage(p, db).keys;
        counts[db][EXPIRING] += (int64_t)partition_database_usage(p, db).expires;
    }
}

void monitor_collect_redis(struct server *s, struct monitor_result *f)
{
    static const struct metrics_column columns[] = {
        [KEYS] = {"redis_db_keys", "Keys of a database, in the partitions that this node leads"},
        [EXPIRING] = {"redis_db_keys_expiring", "Keys with a TTL, in the partitions that this node leads"},
    };
    struct metrics_table table = {.columns = columns, .column_count = COLUMNS};
    int64_t counts[KV_DATABASES][COLUMNS] = {0};
    struct resp_stats front;

    for (uint32_t i = 0; i < partitions_count(s->partitions); i++)
        if (monitor_leads(s, i) && partition_state(partitions_get(s->partitions, i)) == PARTITION_OPEN)
            count_keys(partitions_get(s->partitions, i), counts);
    resp_front_stats(s->resp, &front);
    for (uint32_t i = 0; i < KV_DATABASES; i++) {
        if (i != 0 && counts[front.databases[i]][KEYS] == 0)
            continue;
        buf_printf(&table.labels, "db=\"db%u\"", i);
        metrics_table_add(&table, counts[front.databases[i]]);
    }
    metrics_table_put(&table, &f->text);
}
