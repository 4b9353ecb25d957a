/* INFO: https://redis.io/commands/info. Sections and fields as Redis 7.4 has them, where this server has what
 * they say; and CONFIG RESETSTAT. */
#include <math.h>
#include <pthread.h>
#include <stdio.h>
#include <sys/resource.h>
#include <sys/utsname.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/decimal.h"
#include "base/err.h"
#include "base/mem.h"
#include "config/config.h"
#include "kv/field_ttl.h"
#include "kv/snapshot.h"
#include "partition/cache_mode.h"
#include "partition/key_count.h"
#include "partition/redis_mode_key_copy.h"
#include "partition/replica_reads.h"
#include "protocols/resp/acl/acl.h"
#include "protocols/resp/cluster.h"
#include "protocols/resp/modules/modules.h"
#include "protocols/resp/search/search.h"
#include "protocols/resp/database_binding.h"
#include "protocols/resp/exec.h"
#include "protocols/resp/replication/replica_feed.h"
#include "protocols/resp/scripting/functions.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/info.h"
#include "protocols/resp/admin/config_parameters.h"
#include "protocols/resp/pubsub.h"
#include "protocols/resp/replication/role.h"
#include "protocols/resp/admin/bgsave.h"
#include "protocols/resp/scripting/script.h"
#include "protocols/resp/client_tracking.h"
#include "protocols/resp/primary/sentinel.h"

static uint64_t sum(const struct resp_front *f, size_t offset)
{
    uint64_t n = 0;

    for (unsigned i = 0; i < f->workers_count; i++)
        n += __atomic_load_n((uint64_t *)((char *)&f->workers[i] + offset), __ATOMIC_RELAXED);
    return n;
}
#define SUM(f, field) sum(f, __builtin_offsetof(struct resp_worker, field))

/* A statistic since CONFIG RESETSTAT. */
enum base {
    BASE_COMMANDS,
    BASE_CONNECTIONS,
    BASE_ERRORS,
    BASE_HITS,
    BASE_MISSES,
    BASE_EXPIRED,
    BASE_EXPIRED_FIELDS,
    BASE_EVICTED,
    BASE_NET_IN,
    BASE_NET_OUT,
    BASE_REFUSED,
    BASE_FREED,
    BASE_SCRIPTS,
    BASE_CALLS
};
static uint64_t since_reset(const struct resp_front *f, unsigned i, uint64_t now)
{
    uint64_t base = __atomic_load_n(&f->reset_base[i], __ATOMIC_RELAXED);

    return now > base ? now - base : 0;
}

enum { PER_COMMAND = 4 }; /* calls, ns, rejected, failed: bases behind BASE_CALLS */
static void command_numbers(const struct resp_front *f, int id, uint64_t ret[PER_COMMAND])
{
    struct hist h;

    metrics_family_read_hist(f->metrics.latency, (unsigned)id, &h);
    ret[0] = hist_count(&h);
    ret[1] = h.sum_ns;
    ret[2] = metrics_family_read(f->rejected, (unsigned)id);
    ret[3] = metrics_family_read(f->failed, (unsigned)id);
}
static unsigned base_of_command(int id)
{
    return BASE_CALLS + (unsigned)id * PER_COMMAND;
}
static unsigned base_of_code(int code)
{
    return BASE_CALLS + COMMANDS * PER_COMMAND + (unsigned)code;
}
size_t info_base_count(void)
{
    return BASE_CALLS + COMMANDS * PER_COMMAND + CODES;
}

static void set_base(struct resp_front *f, unsigned i, uint64_t v)
{
    __atomic_store_n(&f->reset_base[i], v, __ATOMIC_RELAXED);
}

/* Buckets only: sums have bases of their own. */
static void set_hist(struct resp_front *f, int id)
{
    struct hist now, *base = f->reset_hists[id];

    metrics_family_read_hist(f->metrics.latency, (unsigned)id, &now);
    if (hist_count(&now) == 0)
        return;
    if (base == NULL) {
        base = mem_calloc(1, sizeof(*base));
        __atomic_store_n(&f->reset_hists[id], base, __ATOMIC_RELEASE);
    }
    for (unsigned i = 0; i < HIST_BUCKETS; i++)
        __atomic_store_n(&base->buckets[i], now.buckets[i], __ATOMIC_RELAXED);
}

void info_read_hist(const struct resp_front *f, int id, struct hist *ret)
{
    const struct hist *base = __atomic_load_n(&f->reset_hists[id], __ATOMIC_ACQUIRE);

    metrics_family_read_hist(f->metrics.latency, (unsigned)id, ret);
    for (unsigned i = 0; base != NULL && i < HIST_BUCKETS; i++)
        ret->buckets[i] -= MIN_OF(ret->buckets[i], __atomic_load_n(&base->buckets[i], __ATOMIC_RELAXED));
}

void info_free(struct resp_front *f)
{
    for (int i = 0; i < COMMANDS; i++)
        mem_free(f->reset_hists[i]);
    mem_free(f->reset_hists);
    mem_free(f->reset_base);
    mem_free(f->codes);
}

/* ---- codes that nobody knows in advance ---- */

enum { CODES_MAX = 128 }; /* whatever more there are counts as OTHER */
struct codes {
    uint32_t count;
    struct code {
        char name[32];
        uint64_t errors;
    } all[CODES_MAX];
};

void info_count_code(struct resp_front *f, struct slice code)
{
    struct codes *c;
    uint32_t i = 0;

    mutex_lock(&f->rare);
    c = f->codes;
    if (c == NULL)
        c = f->codes = mem_zalloc(sizeof(*c));
    while (i < c->count && !slice_eq(slice_str(c->all[i].name), code))
        i++;
    if (i == c->count && i < CODES_MAX && code.len < sizeof(c->all[i].name)) {
        memcpy(c->all[i].name, code.data, code.len);
        c->count++;
    }
    if (i < c->count)
        c->all[i].errors++;
    mutex_unlock(&f->rare);
}

/* Writes them; returns how many errors they were. */
static uint64_t write_codes(struct resp_front *f, struct buf *b)
{
    uint64_t n = 0;

    mutex_lock(&f->rare);
    for (uint32_t i = 0; f->codes != NULL && i < f->codes->count; i++) {
        const struct code *c = &f->codes->all[i];

        buf_printf(b, "errorstat_%s:count=%llu\r\n", c->name, (unsigned long long)c->errors);
        n += c->errors;
    }
    mutex_unlock(&f->rare);
    return n;
}

/* Keys that went by themselves. */
static uint64_t keys_gone(struct resp_front *f, bool evicted)
{
    uint64_t n = 0;

    for (uint32_t i = 0, count = partitions_count(f->o.partitions); i < count; i++)
        n += (evicted ? partition_evicted_keys : partition_expired_keys)(partitions_get(f->o.partitions, i));
    return n;
}

void cmd_config_resetstat(struct exec *x)
{
    struct resp_front *f = x->w->front;
    uint64_t freeing, freed;

    partitions_freeing(f->o.partitions, &freeing, &freed);
    set_base(f, BASE_FREED, freed);
    __atomic_store_n(&f->query_limit_closes, 0, __ATOMIC_RELAXED);
    __atomic_store_n(&f->output_limit_closes, 0, __ATOMIC_RELAXED);
    set_base(f, BASE_SCRIPTS, scripts_totals(f->scripts).evicted);
    set_base(f, BASE_COMMANDS, SUM(f, commands));
    set_base(f, BASE_CONNECTIONS, SUM(f, connections_total));
    set_base(f, BASE_ERRORS, SUM(f, error_replies));
    set_base(f, BASE_HITS, metrics_read(METRIC_KEYSPACE_HITS));
    set_base(f, BASE_MISSES, metrics_read(METRIC_KEYSPACE_MISSES));
    set_base(f, BASE_EXPIRED, keys_gone(f, false));
    set_base(f, BASE_EXPIRED_FIELDS, kv_ttls_expired_total());
    set_base(f, BASE_EVICTED, keys_gone(f, true));
    set_base(f, BASE_NET_IN, SUM(f, net_in));
    set_base(f, BASE_NET_OUT, SUM(f, net_out));
    if (f->o.refused != NULL)
        set_base(f, BASE_REFUSED, f->o.refused(f->o.refused_arg));
    for (int i = 0; i < COMMANDS; i++) {
        uint64_t n[PER_COMMAND];

        command_numbers(f, i, n);
        for (int k = 0; k < PER_COMMAND; k++)
            set_base(f, base_of_command(i) + (unsigned)k, n[k]);
    }
    mutex_lock(&f->rare);
    for (int i = 0; i < COMMANDS; i++)
        set_hist(f, i);
    mem_free(f->codes);
    f->codes = NULL;
    mutex_unlock(&f->rare);
    for (int i = 0; i < CODES; i++)
        set_base(f, base_of_code(i), metrics_family_read(f->metrics.errors, (unsigned)i));
    reply_ok(&x->r);
}

/* ---- rates ---- */

void info_sample(struct resp_front *f)
{
    struct info_samples *s = &f->samples;
    const struct info_sample *oldest;
    struct info_sample now = {clock_mono_us(), {SUM(f, commands), SUM(f, net_in), SUM(f, net_out)}};

    oldest = &s->ring[s->count < ARRAY_LEN(s->ring) ? 0 : s->count % ARRAY_LEN(s->ring)];
    for (int i = 0; s->count != 0 && i < INFO_RATES; i++)
        __atomic_store_n(&f->rates[i], (now.total[i] - oldest->total[i]) * 1000000 / MAX_OF(now.at_us - oldest->at_us, 1ull),
                         __ATOMIC_RELAXED);
    s->ring[s->count++ % ARRAY_LEN(s->ring)] = now;
}

/* ---- sections ---- */

/* What only the partitions know; asked once an INFO, for those that this node leads. */
struct keyspace {
    uint64_t keys[KV_DATABASES], expires[KV_DATABASES], timed_hashes[KV_DATABASES], ttl_ms[KV_DATABASES]; /* sum of all that expire */
    uint64_t blocking, blocking_on_gone;                                      /* keys that clients wait for */
    uint64_t watched;                                                         /* keys */
    uint32_t snapshots; /* under way */
};

/* Fields avoid printf, which would take most of the time of INFO. */
static inline void put_texts(struct buf *b, const char *text, const char *suffix)
{
    buf_put_str(b, text);
    buf_put_str(b, suffix);
}

static void put_number(struct buf *b, uint64_t v)
{
    buf_advance(b, decimal_put(buf_reserve(b, DECIMAL_MAX), v));
}

/* Ends a line with a number that is not negative, rounded to two decimals, and its unit. */
static void put_fraction(struct buf *b, double v, const char *unit)
{
    uint64_t hundredths = (uint64_t)llrint(v * 100);
    uint8_t decimals[] = {'.', (uint8_t)('0' + hundredths / 10 % 10), (uint8_t)('0' + hundredths % 10)};

    put_number(b, hundredths / 100);
    buf_put(b, decimals, sizeof(decimals));
    put_texts(b, unit, "\r\n");
}

static void put_field(struct buf *b, struct slice name, uint64_t v)
{
    uint8_t *start = buf_reserve(b, name.len + DECIMAL_MAX + 3), *p = slice_copy(start, name);

    *p++ = ':';
    p = slice_copy(p + decimal_put(p, v), SLICE_LIT("\r\n"));
    buf_advance(b, (size_t)(p - start));
}

/* Inline, so that the length of the name is a constant. */
static inline void field(struct buf *b, const char *name, uint64_t v)
{
    put_field(b, slice_str(name), v);
}

static void field_signed(struct buf *b, const char *name, int64_t v)
{
    put_texts(b, name, ":");
    buf_advance(b, decimal_put_signed(buf_reserve(b, DECIMAL_MAX), v));
    buf_put_str(b, "\r\n");
}

static void field_text(struct buf *b, const char *name, const char *text)
{
    put_texts(b, name, ":");
    put_texts(b, text, "\r\n");
}

static void field_fraction(struct buf *b, const char *name, double v, const char *unit)
{
    put_texts(b, name, ":");
    put_fraction(b, v, unit);
}

/* Bytes, and the same for people. */
static void field_memory(struct buf *b, const char *name, uint64_t v)
{
    field(b, name, v);
    put_texts(b, name, "_human:");
    if (v < 1024) {
        put_number(b, v);
        buf_put_str(b, "B\r\n");
    } else if (v < 1 << 20) {
        put_fraction(b, (double)v / 1024, "K");
    } else if (v < 1 << 30) {
        put_fraction(b, (double)v / (1 << 20), "M");
    } else {
        put_fraction(b, (double)v / (1 << 30), "G");
    }
}

/* What does not change while the process runs. */
static struct {
    char platform[512]; /* whole lines */
    char executable[4096];
} process;

static void describe_process(void)
{
    struct utsname u;

    uname(&u);
    snprintf(process.platform, sizeof(process.platform),
             "os:%s %s %s\r\narch_bits:%d\r\n"
             "redis_git_sha1:00000000\r\nredis_git_dirty:0\r\n" /* as a Redis that was not built from its repository */
             "multiplexing_api:libev\r\ngcc_version:%d.%d.%d\r\nprocess_id:%ld\r\n",
             u.sysname, u.release, u.machine, (int)sizeof(long) * 8, __GNUC__, __GNUC_MINOR__, __GNUC_PATCHLEVEL__, (long)getpid());
    if (readlink("/proc/self/exe", process.executable, sizeof(process.executable) - 1) < 0)
        process.executable[0] = '\0';
}

static void section_server(struct exec *x, const struct keyspace *ks, struct buf *b)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    struct resp_front *f = x->w->front;
    uint64_t up_s = (clock_mono_us() - f->started_us) / 1000000;
    char hz[32];

    (void)ks;
    pthread_once(&once, describe_process);
    field_text(b, "redis_version", RESP_REDIS_VERSION);
    field_text(b, "gomsg_version", PACKAGE_VERSION);
    field_text(b, "redis_mode", cluster_has_slots(f) ? "cluster" : "standalone");
    buf_put_str(b, process.platform);
    field_text(b, "run_id", f->run_id);
    field(b, "tcp_port", f->o.tcp_port);
    field(b, "server_time_usec", (uint64_t)clock_wall_us());
    field(b, "uptime_in_seconds", up_s);
    field(b, "uptime_in_days", up_s / 86400);
    parameter_text(x, parameter_find(SLICE_LIT("hz")), hz, sizeof(hz));
    field_text(b, "hz", hz);
    field_text(b, "configured_hz", hz);
    field(b, "lru_clock", (uint64_t)(clock_wall_ms() / 1000) & 0xffffff); /* as DEBUG OBJECT dates a use */
    if (process.executable[0] != '\0')
        field_text(b, "executable", process.executable);
    field_text(b, "config_file", f->o.config_file != NULL ? f->o.config_file : "");
    field(b, "io_threads_active", f->workers_count > 1);
}

static void section_clients(struct exec *x, const struct keyspace *ks, struct buf *b)
{
    struct resp_front *f = x->w->front;
    struct tracking_totals tracking;

    tracking_totals(f, &tracking);
    field(b, "connected_clients", SUM(f, connections_now));
    field(b, "maxclients", f->o.config != NULL ? (uint64_t)CONFIG_GET(f->o.config, resp_max_connections) : 0);
    field(b, "blocked_clients", SUM(f, blocked_now));
    field(b, "tracking_clients", tracking.clients);
    field(b, "pubsub_clients", pubsub_client_count(f));
    field(b, "watching_clients", SUM(f, watching_now));
    field(b, "total_watched_keys", ks->watched);
    field(b, "total_blocking_keys", ks->blocking);
    field(b, "total_blocking_keys_on_nokey", ks->blocking_on_gone);
}

/* By how much `more` exceeds `less`, in both ways. */
static void field_excess(struct buf *b, const char *name, uint64_t more, uint64_t less)
{
    buf_put_str(b, name);
    field_fraction(b, "_ratio", less == 0 ? 1.0 : (double)more / (double)less, "");
    buf_put_str(b, name);
    field_signed(b, "_bytes", (int64_t)more - (int64_t)less);
}

static void fields_of_dataset(struct buf *b, uint64_t used, uint64_t at_start, uint64_t dataset)
{
    uint64_t net = used - MIN_OF(used, at_start);

    field(b, "used_memory_overhead", used - MIN_OF(used, dataset));
    field(b, "used_memory_startup", at_start);
    field(b, "used_memory_dataset", dataset);
    field_fraction(b, "used_memory_dataset_perc", net == 0 ? 0.0 : 100.0 * (double)MIN_OF(dataset, net) / (double)net, "%");
}

static void fields_of_allocator(struct buf *b, uint64_t used, uint64_t rss)
{
    size_t active, resident;

    field(b, "allocator_allocated", used);
    if (!mem_pages(&active, &resident))
        return;
    field(b, "allocator_active", active);
    field(b, "allocator_resident", resident);
    field_excess(b, "allocator_frag", active, used);
    field_excess(b, "allocator_rss", resident, active);
    field_excess(b, "rss_overhead", rss, resident);
}

static void fields_of_texts(struct buf *b, uint64_t of_scripts, uint64_t of_libraries)
{
    field(b, "used_memory_scripts_eval", of_scripts);
    field(b, "used_memory_functions", of_libraries);
    field_memory(b, "used_memory_scripts", of_scripts + of_libraries);
}

/* Each reading takes the allocator's locks and opens a file, and many clients send INFO when they connect. */
static void sample_process_memory(uint64_t *ret_allocated, uint64_t *ret_rss, uint64_t *ret_system)
{
    enum { VALID_NS = 10000000 };
    static __thread uint64_t allocated, rss, system_bytes, valid_until_ns;

    if (clock_mono_ns() >= valid_until_ns) {
        allocated = mem_allocated();
        rss = mem_rss();
        system_bytes = (uint64_t)sysconf(_SC_PHYS_PAGES) * (uint64_t)sysconf(_SC_PAGESIZE);
        valid_until_ns = clock_mono_ns() + VALID_NS;
    }
    *ret_allocated = allocated;
    *ret_rss = rss;
    *ret_system = system_bytes;
}

static void section_memory(struct exec *x, const struct keyspace *ks, struct buf *b)
{
    struct resp_front *f = x->w->front;
    struct functions_totals functions = functions_totals(x->w);
    struct maxmemory_usage usage = maxmemory_usage(f);
    uint64_t used = usage.used, peak = usage.peak, allocated, rss, system_bytes;
    uint64_t freeing, freed, of_scripts = lua_memory_used(false), of_functions = lua_memory_used(true);
    struct scripts_totals scripts = scripts_totals(f->scripts);
    struct database_setting limits = selected_memory_settings(f->o.config, x->s);

    (void)ks;
    sample_process_memory(&allocated, &rss, &system_bytes);
    field_memory(b, "used_memory", used);
    field_memory(b, "used_memory_rss", rss);
    field_memory(b, "used_memory_peak", peak);
    field_fraction(b, "used_memory_peak_perc", peak == 0 ? 100.0 : 100.0 * (double)used / (double)peak, "%");
    fields_of_dataset(b, used, f->memory_start, usage.dataset);
    field(b, "used_memory_replicas", usage.replicas);
    fields_of_allocator(b, allocated, rss);
    field_memory(b, "total_system_memory", system_bytes);
    field_memory(b, "used_memory_lua", of_scripts);
    field(b, "used_memory_vm_eval", of_scripts);
    field(b, "used_memory_vm_functions", of_functions);
    field_memory(b, "used_memory_vm_total", of_scripts + of_functions);
    fields_of_texts(b, scripts.bytes, functions.source_bytes);
    field_memory(b, "maxmemory", limits.maxmemory);
    field(b, "number_of_cached_scripts", scripts.count);
    field(b, "number_of_functions", functions.functions);
    field(b, "number_of_libraries", functions.libraries);
    field_text(b, "maxmemory_policy", database_policy_name(limits.policy));
    field_excess(b, "mem_fragmentation", rss, allocated);
    field(b, "mem_not_counted_for_evict", usage.not_counted);
    field(b, "mem_replication_backlog", 0);
#ifdef HAVE_JEMALLOC
    buf_put_str(b, "mem_allocator:jemalloc\r\n");
#else
    buf_put_str(b, "mem_allocator:libc\r\n");
#endif
    field(b, "active_defrag_running", 0);
    partitions_freeing(f->o.partitions, &freeing, &freed);
    field(b, "lazyfree_pending_objects", freeing);
    field(b, "lazyfreed_objects", since_reset(f, BASE_FREED, freed));
}

static const char *status(bool ok)
{
    return ok ? "ok" : "err";
}

/* Snapshots stand for Redis' RDB files, logs for its AOF. */
static void section_persistence(struct exec *x, const struct keyspace *ks, struct buf *b)
{
    struct resp_front *f = x->w->front;
    bool ok = f->o.store == NULL || (log_store_engine_may_grow(f->o.store, ENGINE_KEYS) && log_store_health(f->o.store) == 0);
    uint64_t changes = 0, bytes = 0;
    struct save_info save, rewrite;

    saves_info(f->saves, SAVE_SNAPSHOT, &save);
    saves_info(f->saves, SAVE_REWRITE, &rewrite);
    for (uint32_t i = 0; i < partitions_count(f->o.partitions); i++) {
        struct partition_info info;

        partition_info(partitions_get(f->o.partitions, i), &info);
        changes += (uint64_t)(info.log_end - MAX_OF(info.snapshot_start, info.log_start));
        bytes += info.log_bytes;
    }
    field(b, "loading", !partitions_ready(f->o.partitions) || partitions_keys_frozen(f->o.partitions) ||
                            partitions_primary_replica_is_loading(f->o.partitions));
    field(b, "async_loading", 0);
    field(b, "rdb_changes_since_last_save", changes);
    field(b, "rdb_bgsave_in_progress", save.running || save.scheduled || (ks->snapshots != 0 && !rewrite.running));
    field_signed(b, "rdb_last_save_time", saves_last(f->saves));
    field_text(b, "rdb_last_bgsave_status", status(!save.failed));
    field_signed(b, "rdb_last_bgsave_time_sec", save.last_took_s);
    field_signed(b, "rdb_current_bgsave_time_sec", save.running_s);
    field(b, "rdb_saves", save.done);
    field(b, "rdb_last_cow_size", 0); /* no snapshot forks */
    field(b, "aof_enabled", !partitions_in_cache_mode(f->o.partitions));
    field(b, "cache_backlog_bytes", partitions_backlog_bytes(f->o.partitions));
    field(b, "aof_rewrite_in_progress", rewrite.running);
    field(b, "aof_rewrite_scheduled", rewrite.scheduled);
    field_signed(b, "aof_last_rewrite_time_sec", rewrite.last_took_s);
    field_signed(b, "aof_current_rewrite_time_sec", rewrite.running_s);
    field_text(b, "aof_last_bgrewrite_status", status(!rewrite.failed));
    field(b, "aof_rewrites", rewrite.done);
    field_text(b, "aof_last_write_status", status(ok));
    field(b, "aof_last_cow_size", 0);
    field(b, "aof_current_size", bytes);
    if (f->o.store != NULL) {
        struct log_store_stats st;

        log_store_stats(f->o.store, &st);
        field(b, "log_hot", st.hot_logs);
        field(b, "log_sync_rounds", st.sync_rounds);
        field(b, "log_sync_last_usec", st.sync_last_us);
        field(b, "log_sync_max_usec", st.sync_max_us);
    }
}

/* Bytes on the network are counted once a second, rates are those of the last seconds. */
static void section_stats(struct exec *x, const struct keyspace *ks, struct buf *b)
{
    struct resp_front *f = x->w->front;
    uint64_t rates[INFO_RATES];
    struct tracking_totals tracking;

    (void)ks;
    tracking_totals(f, &tracking);
    for (int i = 0; i < INFO_RATES; i++)
        rates[i] = __atomic_load_n(&f->rates[i], __ATOMIC_RELAXED);
    field(b, "total_connections_received", since_reset(f, BASE_CONNECTIONS, SUM(f, connections_total)));
    field(b, "total_commands_processed", since_reset(f, BASE_COMMANDS, SUM(f, commands)));
    field(b, "instantaneous_ops_per_sec", rates[RATE_COMMANDS]);
    field(b, "total_net_input_bytes", since_reset(f, BASE_NET_IN, SUM(f, net_in)));
    field(b, "total_net_output_bytes", since_reset(f, BASE_NET_OUT, SUM(f, net_out)));
    field_fraction(b, "instantaneous_input_kbps", (double)rates[RATE_NET_IN] / 1024, "");
    field_fraction(b, "instantaneous_output_kbps", (double)rates[RATE_NET_OUT] / 1024, "");
    if (f->o.refused != NULL)
        field(b, "rejected_connections", since_reset(f, BASE_REFUSED, f->o.refused(f->o.refused_arg)));
    field(b, "expired_subkeys", since_reset(f, BASE_EXPIRED_FIELDS, kv_ttls_expired_total()));
    field(b, "expired_keys", since_reset(f, BASE_EXPIRED, keys_gone(f, false)));
    field(b, "evicted_keys", since_reset(f, BASE_EVICTED, keys_gone(f, true)));
    field(b, "evicted_scripts", since_reset(f, BASE_SCRIPTS, scripts_totals(f->scripts).evicted));
    field(b, "keyspace_hits", since_reset(f, BASE_HITS, metrics_read(METRIC_KEYSPACE_HITS)));
    field(b, "keyspace_misses", since_reset(f, BASE_MISSES, metrics_read(METRIC_KEYSPACE_MISSES)));
    field(b, "pubsub_channels", pubsub_channel_count(f));
    field(b, "pubsub_patterns", pubsub_pattern_count(f));
    field(b, "pubsubshard_channels", pubsub_shard_count(f));
    field(b, "latest_fork_usec", 0); /* no snapshot forks */
    field(b, "migrate_cached_sockets", 0);
    field(b, "tracking_total_keys", tracking.keys);
    field(b, "tracking_total_items", tracking.items);
    field(b, "tracking_total_prefixes", tracking.prefixes);
    field(b, "total_error_replies", since_reset(f, BASE_ERRORS, SUM(f, error_replies)));
    field(b, "client_query_buffer_limit_disconnections", __atomic_load_n(&f->query_limit_closes, __ATOMIC_RELAXED));
    field(b, "client_output_buffer_limit_disconnections", __atomic_load_n(&f->output_limit_closes, __ATOMIC_RELAXED));
    field(b, "acl_access_denied_auth", acl_log_denied(f->acl_log, ACL_NO_LOGIN));
    field(b, "acl_access_denied_cmd", acl_log_denied(f->acl_log, ACL_NO_COMMAND));
    field(b, "acl_access_denied_key", acl_log_denied(f->acl_log, ACL_NO_KEY));
    field(b, "acl_access_denied_channel", acl_log_denied(f->acl_log, ACL_NO_CHANNEL));
    field(b, "acl_access_denied_db", acl_log_denied(f->acl_log, ACL_NO_DATABASE));
}

/* A node leads some partitions and follows others: as a master it has the followers of those it leads, and its offset is
 * the sum of their logs. */
static void section_replication(struct exec *x, const struct keyspace *ks, struct buf *b)
{
    struct resp_front *f = x->w->front;
    struct role_followers followers = role_followers(x->s);

    (void)ks;
    role_describe(x->s, b);
    field(b, "connected_slaves", (cluster_on(f) && !role_is_replica(x->s) ? cluster_followers(f) : 0) + feed_count(f));
    for (uint32_t i = 0; i < followers.count; i++)
        buf_printf(b, "slave%u:ip=%s,port=%u,state=online,offset=%lld,lag=%llu\r\n", i, followers.list[i].host, followers.list[i].port,
                   (long long)followers.list[i].offset, (unsigned long long)followers.list[i].lag_ms / 1000);
    feed_describe(f, followers.count, b);
    mem_free(followers.list);
    field_text(b, "master_failover_state", "no-failover");
    field_text(b, "master_replid", f->run_id);
    field_signed(b, "master_repl_offset", role_offset(x->s));
    /* A Redis that follows always begins with a whole copy: there is no backlog, and no earlier history. */
    buf_put_str(b, "master_replid2:0000000000000000000000000000000000000000\r\nsecond_repl_offset:-1\r\n");
    buf_put_str(b, "repl_backlog_active:0\r\nrepl_backlog_first_byte_offset:0\r\nrepl_backlog_histlen:0\r\n");
}

static void field_seconds(struct buf *b, const char *name, struct timeval t)
{
    size_t point;

    put_texts(b, name, ":");
    put_number(b, (uint64_t)t.tv_sec);
    point = b->len;
    put_number(b, 1000000 + (uint64_t)t.tv_usec); /* the point replaces the leading 1 */
    b->data[point] = '.';
    buf_put_str(b, "\r\n");
}

static void section_cpu(struct exec *x, const struct keyspace *ks, struct buf *b)
{
    struct rusage u;

    (void)x;
    (void)ks;
    getrusage(RUSAGE_SELF, &u);
    field_seconds(b, "used_cpu_sys", u.ru_stime);
    field_seconds(b, "used_cpu_user", u.ru_utime);
    getrusage(RUSAGE_CHILDREN, &u);
    field_seconds(b, "used_cpu_sys_children", u.ru_stime);
    field_seconds(b, "used_cpu_user_children", u.ru_utime);
}

static void section_search(struct exec *x, const struct keyspace *ks, struct buf *b)
{
    (void)ks;
    search_put_info_section(x, b);
}

static void section_modules(struct exec *x, const struct keyspace *ks, struct buf *b)
{
    (void)x;
    (void)ks;
    modules_put_info(b);
}

static void section_commandstats(struct exec *x, const struct keyspace *ks, struct buf *b)
{
    struct resp_front *f = x->w->front;

    (void)ks;
    for (int i = 0; i < COMMANDS; i++) {
        uint64_t n[PER_COMMAND];

        command_numbers(f, i, n);
        for (int k = 0; k < PER_COMMAND; k++)
            n[k] = since_reset(f, base_of_command(i) + (unsigned)k, n[k]);
        if (n[0] + n[2] == 0)
            continue;
        buf_printf(
            b, "cmdstat_%s:calls=%llu,usec=%llu,usec_per_call=%.2f,rejected_calls=%llu,failed_calls=%llu\r\n",
            command_table[i].fullname, (unsigned long long)n[0], (unsigned long long)n[1] / 1000,
            n[0] == 0 ? 0.0 : (double)n[1] / 1000 / (double)n[0], (unsigned long long)n[2],
            (unsigned long long)n[3]);
    }
}

static void section_latencystats(struct exec *x, const struct keyspace *ks, struct buf *b)
{
    (void)ks;
    for (int i = 0; i < COMMANDS; i++) {
        struct hist h;

        info_read_hist(x->w->front, i, &h);
        if (hist_count(&h) == 0)
            continue;
        buf_printf(b, "latency_percentiles_usec_%s:p50=%.3f,p99=%.3f,p99.9=%.3f\r\n",
                   command_table[i].fullname, (double)hist_quantile_ns(&h, 0.5) / 1000,
                   (double)hist_quantile_ns(&h, 0.99) / 1000, (double)hist_quantile_ns(&h, 0.999) / 1000);
    }
}

static void section_errorstats(struct exec *x, const struct keyspace *ks, struct buf *b)
{
    static const char *const names[] = {
#define X(name) #name,
        RESP_CODES(X)
#undef X
    };
    struct resp_front *f = x->w->front;
    uint64_t named = write_codes(f, b);

    (void)ks;
    for (int i = 0; i < CODES; i++) {
        uint64_t n = since_reset(f, base_of_code(i), metrics_family_read(f->metrics.errors, (unsigned)i));

        if (i == CODE_OTHER)
            n -= MIN_OF(n, named);
        if (n != 0)
            buf_printf(b, "errorstat_%s:count=%llu\r\n", names[i], (unsigned long long)n);
    }
}

static void section_cluster(struct exec *x, const struct keyspace *ks, struct buf *b)
{
    (void)ks;
    field(b, "cluster_enabled", cluster_has_slots(x->w->front));
}

/* The session's number for a database; -1 if it is bound to another. */
static int shown_index(const struct session *s, uint32_t index)
{
    if (!session_is_bound(s))
        return (int)index;
    return index != session_database(s) ? -1 : s->uses_real_index ? (int)index : 0;
}

struct database_lines {
    const struct session *s;
    struct buf *out;
};

static void put_database(uint32_t index, const struct database_report *r, void *arg)
{
    const struct database_lines *lines = arg;

    if (shown_index(lines->s, index) >= 0)
        buf_printf(lines->out, "database_%d:used_memory=%llu,maxmemory=%llu,maxmemory_policy=%s,evicted_keys=%llu\r\n",
                   shown_index(lines->s, index), (unsigned long long)r->bytes, (unsigned long long)r->maxmemory, r->policy,
                   (unsigned long long)r->evicted);
}

static void section_databases(struct exec *x, const struct keyspace *ks, struct buf *b)
{
    (void)ks;
    maxmemory_report_databases(x->w->front, false, put_database, &(struct database_lines){x->s, b});
}

static void section_keyspace(struct exec *x, const struct keyspace *ks, struct buf *b)
{
    for (uint32_t i = 0; i < KV_DATABASES; i++) {
        uint32_t db = database_of(x->w->front, i);

        if (ks->keys[db] != 0 && shown_index(x->s, i) >= 0)
            buf_printf(b, "db%d:keys=%llu,expires=%llu,avg_ttl=%llu,subexpiry=%llu\r\n", shown_index(x->s, i), (unsigned long long)ks->keys[db],
                       (unsigned long long)ks->expires[db],
                       (unsigned long long)(ks->expires[db] == 0 ? 0 : ks->ttl_ms[db] / ks->expires[db]), (unsigned long long)ks->timed_hashes[db]);
    }
}

/* ---- INFO ---- */

enum { IN_DEFAULT = 1, IN_ALL = 2, WALKS = 4 };
static const struct section {
    const char *name, *title;
    void (*write)(struct exec *x, const struct keyspace *ks, struct buf *b);
    int in;
} sections[] = {
    {"server", "Server", section_server, IN_DEFAULT | IN_ALL},
    {"clients", "Clients", section_clients, IN_DEFAULT | IN_ALL | WALKS},
    {"memory", "Memory", section_memory, IN_DEFAULT | IN_ALL},
    {"persistence", "Persistence", section_persistence, IN_DEFAULT | IN_ALL | WALKS},
    {"stats", "Stats", section_stats, IN_DEFAULT | IN_ALL},
    {"replication", "Replication", section_replication, IN_DEFAULT | IN_ALL},
    {"cpu", "CPU", section_cpu, IN_DEFAULT | IN_ALL},
    {"modules", "Modules", section_modules, IN_DEFAULT | IN_ALL},
    {"search", "Search", section_search, IN_ALL},
    {"commandstats", "Commandstats", section_commandstats, IN_ALL},
    {"latencystats", "Latencystats", section_latencystats, IN_ALL},
    {"errorstats", "Errorstats", section_errorstats, IN_DEFAULT | IN_ALL},
    {"cluster", "Cluster", section_cluster, IN_DEFAULT | IN_ALL},
    {"databases", "Databases", section_databases, IN_ALL},
    {"keyspace", "Keyspace", section_keyspace, IN_DEFAULT | IN_ALL | WALKS},
};

static bool wanted(const struct exec *x, const struct section *s)
{
    bool want = x->argc == 1 && (s->in & IN_DEFAULT);

    for (uint32_t k = 1; k < x->argc; k++)
        want = want || exec_arg_is(x, k, s->name) || (exec_arg_is(x, k, "default") && (s->in & IN_DEFAULT)) ||
               ((exec_arg_is(x, k, "all") || exec_arg_is(x, k, "everything")) && (s->in & IN_ALL));
    return want;
}

static bool add_keyspace(struct exec *x, struct kv_ctx *kv, uint32_t index, void *arg)
{
    struct keyspace *ks = arg;
    uint64_t gone;

    (void)index;
    ks->watched += kv_watched_keys(kv->kv);
    ks->blocking += kv_blocking_keys(kv->kv, &gone);
    ks->blocking_on_gone += gone;
    kv->rand = &x->w->rand;
    ks->snapshots += kv_snapshot_running(kv->kv);
    for (uint32_t db = 0; db < KV_DATABASES; db = kv_db_next(kv->kv, db)) {
        uint64_t expires = kv_db_expires(kv->kv, db);

        ks->keys[db] += kv_db_size(kv->kv, db);
        ks->timed_hashes[db] += kv_ttls_hash_count(kv->kv, db);
        ks->expires[db] += expires;
        ks->ttl_ms[db] += expires == 0 ? 0 : expires * kv_db_average_ttl(kv, db);
    }
    return true;
}

void cmd_info(struct exec *x)
{
    struct keyspace ks = {0};
    struct buf b = {0};
    size_t mark = x->r.out->len;
    bool walks = false;

    if (x->s->sentinel_port) {
        sentinel_reply_info(x);
        return;
    }
    for (size_t i = 0; i < ARRAY_LEN(sections); i++)
        walks = walks || ((sections[i].in & WALKS) && wanted(x, &sections[i]));
    if (walks && partitions_ready(x->w->front->o.partitions) && !partitions_keys_frozen(x->w->front->o.partitions) &&
        !exec_each_partition(x, 0, add_keyspace, &ks)) {
        if (x->outcome != EXEC_DONE)
            return;
        /* A partition that is out of service is no reason to say nothing of the others. */
        x->r.out->len = mark;
        x->error_at = 0;
    }
    buf_reserve(&b, 8192); /* the default sections */
    for (size_t i = 0; i < ARRAY_LEN(sections); i++) {
        if (!wanted(x, &sections[i]))
            continue;
        if (b.len != 0)
            buf_put_str(&b, "\r\n");
        buf_put_str(&b, "# ");
        put_texts(&b, sections[i].title, "\r\n");
        sections[i].write(x, &ks, &b);
    }
    reply_verbatim(&x->r, "txt", buf_slice(&b));
    buf_fini(&b);
}
