/* Getters and setters for the CONFIG parameters, and the option resp.parameters, which persists them across
 * restarts. */
#include "protocols/resp/admin/config_parameters.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>

#include "base/address.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/no_effect.h"
#include "cluster/topology/topology.h"
#include "config/change.h"
#include "kv/number.h"
#include "partition/cache_mode.h"
#include "partition/replica_reads.h"
#include "protocols/resp/acl/acl.h"
#include "protocols/resp/exec.h"
#include "protocols/resp/keyspace_events.h"
#include "protocols/resp/slowlog.h"
#include "protocols/resp/database_binding.h"
#include "protocols/resp/client_tracking.h"
#include "protocols/resp/cluster.h"

#define NOT_A_NUMBER "argument couldn't be parsed into an integer"
#define NOT_MEMORY "argument must be a memory value"
#define OUT_OF_RANGE "argument is out of range"
#define AFFECTS_OTHERS "it would change other databases too; see kv.databases for the settings of this one"
#define IMMUTABLE "can't set immutable config"

/* ---- parameters that take effect ---- */

static const struct config *config_of(const struct exec *x)
{
    return x->config_change != NULL ? x->config_change->cfg : x->w->front->o.config;
}

/* Returns an error message or NULL. */
static const char *parse_between(struct slice value, int64_t min, int64_t max, int64_t *ret)
{
    if (!slice_to_i64(value, ret))
        return NOT_A_NUMBER;
    return *ret < min || *ret > max ? OUT_OF_RANGE : NULL;
}

static void get_slow(struct exec *x, char *text, size_t size)
{
    uint64_t us = __atomic_load_n(&x->w->front->slow_us, __ATOMIC_RELAXED);

    snprintf(text, size, "%lld", us == UINT64_MAX ? -1LL : (long long)us);
}

static const char *set_slow(struct exec *x, struct slice value, bool apply)
{
    int64_t v;
    const char *wrong = parse_between(value, -1, INT64_MAX, &v);

    if (wrong != NULL)
        return wrong;
    if (apply)
        __atomic_store_n(&x->w->front->slow_us, v < 0 ? UINT64_MAX : (uint64_t)v, __ATOMIC_SEQ_CST);
    front_set_look(x->w->front);
    return NULL;
}

static void get_latency(struct exec *x, char *text, size_t size)
{
    snprintf(text, size, "%llu",
             (unsigned long long)__atomic_load_n(&x->w->front->latency_ms, __ATOMIC_RELAXED));
}

static const char *set_latency(struct exec *x, struct slice value, bool apply)
{
    int64_t v;
    const char *wrong = parse_between(value, 0, INT64_MAX / 1000, &v);

    if (wrong != NULL)
        return wrong;
    if (apply)
        __atomic_store_n(&x->w->front->latency_ms, (uint64_t)v, __ATOMIC_SEQ_CST);
    front_set_look(x->w->front);
    return NULL;
}

static void get_tracking_max(struct exec *x, char *text, size_t size)
{
    snprintf(text, size, "%llu", (unsigned long long)tracking_max(x->w->front));
}

static const char *set_tracking_max(struct exec *x, struct slice value, bool apply)
{
    int64_t v;
    const char *wrong = parse_between(value, 0, INT64_MAX, &v);

    if (wrong == NULL && apply)
        tracking_set_max(x->w->front, (uint64_t)v);
    return wrong;
}

static void get_acl_log_max(struct exec *x, char *text, size_t size)
{
    snprintf(text, size, "%u", acl_log_max(x->w->front->acl_log));
}

static const char *set_acl_log_max(struct exec *x, struct slice value, bool apply)
{
    int64_t v;
    const char *wrong = parse_between(value, 0, 100000, &v);

    if (wrong == NULL && apply)
        acl_log_set_max(x->w->front->acl_log, (uint32_t)v);
    return wrong;
}

static void get_slow_max(struct exec *x, char *text, size_t size)
{
    snprintf(text, size, "%u", slowlog_max(x->w->front->slowlog));
}

static const char *set_slow_max(struct exec *x, struct slice value, bool apply)
{
    int64_t v;
    const char *wrong = parse_between(value, 0, 1000000, &v);

    if (wrong == NULL && apply)
        slowlog_set_max(x->w->front->slowlog, (uint32_t)v);
    return wrong;
}

#define GET_OPTION(name, field, unit)                                                                        \
    static void name(struct exec *x, char *text, size_t size)                                                \
    {                                                                                                        \
        snprintf(text, size, "%lld",                                                                         \
                 config_of(x) == NULL ? 0LL : (long long)CONFIG_GET(config_of(x), field) / (unit));          \
    }
GET_OPTION(get_max_clients, resp_max_connections, 1)
GET_OPTION(get_timeout, resp_idle_timeout_ms, 1000)
GET_OPTION(get_search_timeout, resp_search_timeout_ms, 1)
GET_OPTION(get_search_dialect, resp_search_dialect, 1)
GET_OPTION(get_bulk_max, resp_max_bulk_bytes, 1)
GET_OPTION(get_busy, resp_busy_reply_threshold_ms, 1)
GET_OPTION(get_node_timeout, cluster_failure_timeout_ms, 1)

static void get_maxmemory(struct exec *x, char *text, size_t size)
{
    snprintf(text, size, "%llu", (unsigned long long)selected_memory_settings(config_of(x), x->s).maxmemory);
}

static void get_output_limit(struct exec *x, char *text, size_t size)
{
    buffer_limits_format_output(x->w->front, text, size);
}

static const char *set_output_limit(struct exec *x, struct slice value, bool apply)
{
    return buffer_limits_set_output(x->w->front, value, apply);
}

static void get_query_limit(struct exec *x, char *text, size_t size)
{
    snprintf(text, size, "%llu",
             (unsigned long long)__atomic_load_n(&x->w->front->limits.query_bytes, __ATOMIC_RELAXED));
}

static const char *set_query_limit(struct exec *x, struct slice value, bool apply)
{
    uint64_t v;

    if (!number_parse_memory(value, &v))
        return NOT_MEMORY;
    /* Older releases saved any value in resp.parameters, which must not prevent a start. */
    if (v < QUERY_BUFFER_MIN)
        return x->s == NULL ? NULL : "argument must be between 1048576 and 9223372036854775807 inclusive";
    if (apply)
        __atomic_store_n(&x->w->front->limits.query_bytes, v, __ATOMIC_RELAXED);
    return NULL;
}

static void get_appendfsync(struct exec *x, char *text, size_t size)
{
    const struct config *cfg = config_of(x);
    int64_t level = cfg == NULL    ? CONFIG_ACK_LEADER
                    : x->s == NULL ? CONFIG_GET(cfg, kv_ack)
                                   : config_ack_of(cfg, session_database(x->s));
    int64_t fsync = cfg == NULL ? CONFIG_FSYNC_INTERVAL : CONFIG_GET(cfg, log_fsync);
    const char *word = "everysec";

    if (level == CONFIG_ACK_SYNCED || (level != CONFIG_ACK_NONE && fsync == CONFIG_FSYNC_ALWAYS))
        word = "always";
    else if (level == CONFIG_ACK_NONE || fsync == CONFIG_FSYNC_NEVER)
        word = "no";
    snprintf(text, size, "%s", word);
}

static void get_port(struct exec *x, char *text, size_t size)
{
    snprintf(text, size, "%u", x->w->front->o.tcp_port);
}

static void get_tls_port(struct exec *x, char *text, size_t size)
{
    snprintf(text, size, "%u", x->w->front->o.tls_port);
}

#define GET_TEXT(name, of_cfg)                                                                               \
    static void name(struct exec *x, char *text, size_t size)                                                \
    {                                                                                                        \
        const struct config *cfg = config_of(x);                                                             \
                                                                                                             \
        snprintf(text, size, "%s", cfg == NULL ? "" : (of_cfg));                                             \
    }
GET_TEXT(get_dir, cfg->node_data_dir)
GET_TEXT(get_tls_certificate, cfg->tls_certificate)
GET_TEXT(get_tls_key, cfg->tls_key)
GET_TEXT(get_tls_ca, cfg->tls_ca)
GET_TEXT(get_tls_ciphers, cfg->tls_ciphers)
GET_TEXT(get_tls_cluster, cfg->cluster_tls ? "yes" : "no")
GET_TEXT(get_tls_protocols, cfg->tls_min_version == 0 ? "TLSv1.2 TLSv1.3" : "TLSv1.3")
GET_TEXT(get_tls_clients, ((const char *[]){"no", "optional", "yes"})[cfg->tls_client_certificates])

static const char *set_port(struct exec *x, struct slice value, bool apply)
{
    int64_t v;

    (void)apply;
    if (!slice_to_i64(value, &v))
        return NOT_A_NUMBER;
    return v == x->w->front->o.tcp_port ? NULL
                                        : "Unable to listen on this port: only a restart changes resp.listen";
}

/* The hosts of resp.listen, or its unix sockets. */
static void put_listeners(const struct exec *x, bool is_unix, char *text, size_t size)
{
    const struct config *cfg = config_of(x);
    size_t n = 0;

    text[0] = '\0';
    for (unsigned i = 0; cfg != NULL && i < cfg->resp_listen.count && n < size; i++) {
        struct address a;

        if (address_parse(cfg->resp_listen.items[i], &a) == 0 && a.is_unix == is_unix)
            n += (size_t)snprintf(text + n, size - n, "%s%s", n == 0 ? "" : " ",
                                  a.host[0] != '\0' ? a.host : "*");
    }
}

static void get_bind(struct exec *x, char *text, size_t size)
{
    put_listeners(x, false, text, size);
}

static void get_unixsocket(struct exec *x, char *text, size_t size)
{
    put_listeners(x, true, text, size);
}

static void get_zero(struct exec *x, char *text, size_t size)
{
    (void)x;
    snprintf(text, size, "0");
}

/* Bytes, or percent of maxmemory. */
static const char *set_clients_memory(struct exec *x, struct slice value, bool apply)
{
    bool percent = value.len > 1 && value.data[value.len - 1] == '%';
    uint64_t v;

    (void)x;
    (void)apply;
    if (!number_parse_memory(slice_of(value.data, value.len - percent), &v))
        return "argument must be a memory or percent value";
    if (percent && v > 100)
        return "percentage argument must be less or equal to 100";
    return v == 0 ? NULL : "each client's output is limited separately: client-output-buffer-limit";
}

/* protected-mode is "no" if remote clients are admitted without a password. */
static void get_protected(struct exec *x, char *text, size_t size)
{
    bool open = config_of(x) != NULL && config_allows_unauthenticated(config_of(x));

    snprintf(text, size, "%s", open ? "no" : "yes");
}

static void get_cluster(struct exec *x, char *text, size_t size)
{
    snprintf(text, size, "%s", cluster_has_slots(x->w->front) ? "yes" : "no");
}

static void get_databases(struct exec *x, char *text, size_t size)
{
    snprintf(text, size, "%u", databases_configured(x->w->front));
}

static void get_cluster_databases(struct exec *x, char *text, size_t size)
{
    const struct config *cfg = x->w->front->o.config;

    snprintf(text, size, "%lld", cfg == NULL ? 1ll : (long long)CONFIG_GET(cfg, resp_cluster_databases));
}

static void get_debug(struct exec *x, char *text, size_t size)
{
    static const char *const words[] = {"no", "local", "yes"};

    snprintf(
        text, size, "%s",
        words[config_of(x) == NULL ? CONFIG_DEBUG_YES : CONFIG_GET(config_of(x), resp_enable_debug_command)]);
}

static void get_keepalive(struct exec *x, char *text, size_t size)
{
    snprintf(text, size, "%u", __atomic_load_n(&x->w->front->keepalive_s, __ATOMIC_RELAXED));
}

/* As in Redis, applies only to new connections. */
static const char *set_keepalive(struct exec *x, struct slice value, bool apply)
{
    int64_t v;
    const char *wrong = parse_between(value, 0, 32767, &v); /* the range of TCP_KEEPIDLE */

    if (wrong == NULL && apply)
        __atomic_store_n(&x->w->front->keepalive_s, (uint32_t)v, __ATOMIC_RELAXED);
    return wrong;
}

static void get_ping_period(struct exec *x, char *text, size_t size)
{
    snprintf(text, size, "%u", __atomic_load_n(&x->w->front->ping_follower_s, __ATOMIC_RELAXED));
}

static const char *set_ping_period(struct exec *x, struct slice value, bool apply)
{
    int64_t v;
    const char *wrong = parse_between(value, 1, INT32_MAX, &v);

    if (wrong == NULL && apply)
        __atomic_store_n(&x->w->front->ping_follower_s, (uint32_t)v, __ATOMIC_RELAXED);
    return wrong;
}

/* Affects only propagation to Redis replicas. Here, large values are always freed in the background. */
static void get_followers_unlink(struct exec *x, char *text, size_t size)
{
    snprintf(text, size, "%s",
             __atomic_load_n(&x->w->front->followers_unlink, __ATOMIC_RELAXED) ? "yes" : "no");
}

static const char *set_followers_unlink(struct exec *x, struct slice value, bool apply)
{
    if (!slice_ieq(value, "yes") && !slice_ieq(value, "no"))
        return "argument must be 'yes' or 'no'";
    if (apply)
        __atomic_store_n(&x->w->front->followers_unlink, slice_ieq(value, "yes"), __ATOMIC_RELAXED);
    return NULL;
}

/* Limits for a type's compact encoding. As in Redis, existing values are not converted. */
#define FORM(name, field)                                                                                    \
    static void get_##name(struct exec *x, char *text, size_t size)                                          \
    {                                                                                                        \
        snprintf(text, size, "%u", __atomic_load_n(&x->w->front->o.forms->field, __ATOMIC_RELAXED));         \
    }                                                                                                        \
    static const char *set_##name(struct exec *x, struct slice value, bool apply)                            \
    {                                                                                                        \
        return set_form(&x->w->front->o.forms->field, value, apply);                                         \
    }

static const char *set_form(uint32_t *at, struct slice value, bool apply)
{
    int64_t v;
    const char *wrong = parse_between(value, 0, INT32_MAX, &v);

    if (wrong == NULL && apply)
        __atomic_store_n(at, (uint32_t)v, __ATOMIC_RELAXED);
    return wrong;
}

FORM(hash_entries, hash_listpack_max_entries)
FORM(hash_value, hash_listpack_max_value)
FORM(intset_entries, set_intset_max_entries)
FORM(set_entries, set_listpack_max_entries)
FORM(set_value, set_listpack_max_value)
FORM(zset_entries, zset_listpack_max_entries)
FORM(zset_value, zset_listpack_max_value)
FORM(stream_entries, stream_node_max_entries)
FORM(stream_bytes, stream_node_max_bytes)
FORM(lfu_factor, lfu_log_factor)
FORM(lfu_decay, lfu_decay_minutes)

static void get_min_replicas(struct exec *x, char *text, size_t size)
{
    snprintf(text, size, "%u", __atomic_load_n(&x->w->front->min_replicas, __ATOMIC_RELAXED));
}

static const char *set_min_replicas(struct exec *x, struct slice value, bool apply)
{
    return set_form(&x->w->front->min_replicas, value, apply);
}

static void get_serve_stale(struct exec *x, char *text, size_t size)
{
    snprintf(text, size, "%s", partitions_serve_stale(x->w->front->o.partitions) ? "yes" : "no");
}

static const char *set_serve_stale(struct exec *x, struct slice value, bool apply)
{
    if (!slice_ieq(value, "yes") && !slice_ieq(value, "no"))
        return "argument must be 'yes' or 'no'";
    if (apply)
        partitions_set_serve_stale(x->w->front->o.partitions, slice_ieq(value, "yes"));
    return NULL;
}

static void get_save_delay(struct exec *x, char *text, size_t size)
{
    snprintf(text, size, "%u", partitions_snapshot_delay(x->w->front->o.partitions));
}

static const char *set_save_delay(struct exec *x, struct slice value, bool apply)
{
    uint32_t us = 0;
    const char *wrong = set_form(&us, value, true);

    if (wrong == NULL && apply)
        partitions_set_snapshot_delay(x->w->front->o.partitions, us);
    return wrong;
}

static void get_list_size(struct exec *x, char *text, size_t size)
{
    snprintf(text, size, "%d", __atomic_load_n(&x->w->front->o.forms->list_listpack_size, __ATOMIC_RELAXED));
}

static const char *set_list_size(struct exec *x, struct slice value, bool apply)
{
    int64_t v;
    const char *wrong = parse_between(value, INT32_MIN, INT32_MAX, &v);

    if (wrong == NULL && apply)
        __atomic_store_n(&x->w->front->o.forms->list_listpack_size, (int32_t)v, __ATOMIC_RELAXED);
    return wrong;
}

static void get_samples(struct exec *x, char *text, size_t size)
{
    snprintf(text, size, "%u", __atomic_load_n(&x->w->front->o.forms->evict_samples, __ATOMIC_RELAXED));
}

static const char *set_samples(struct exec *x, struct slice value, bool apply)
{
    int64_t v;

    if (slice_to_i64(value, &v) && v < 1)
        return "argument must be between 1 and 2147483647 inclusive";
    return set_form(&x->w->front->o.forms->evict_samples, value, apply);
}

static void get_notify(struct exec *x, char *text, size_t size)
{
    char letters[24];

    notify_text(__atomic_load_n(&x->w->front->notify, __ATOMIC_RELAXED), letters);
    snprintf(text, size, "%s", letters);
}

static const char *set_notify(struct exec *x, struct slice value, bool apply)
{
    uint32_t kinds;
    const char *wrong = notify_parse(value, &kinds);

    if (wrong == NULL && apply) {
        __atomic_store_n(&x->w->front->notify, kinds, __ATOMIC_RELAXED);
        notify_update_engine(x->w->front);
    }
    return wrong;
}

void parameters_keepalive(int fd, uint32_t seconds)
{
    int on = seconds != 0, idle = (int)seconds, every = MAX_OF(idle / 3, 1), tries = 3;

    /* Accepted sockets inherit the default. Unix sockets neither support nor need keepalive. */
    if (seconds == KEEPALIVE_DEFAULT_S || setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &on, sizeof(on)) != 0 ||
        !on || setsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &idle, sizeof(idle)) != 0)
        return;
    setsockopt(fd, IPPROTO_TCP, TCP_KEEPINTVL, &every, sizeof(every));
    setsockopt(fd, IPPROTO_TCP, TCP_KEEPCNT, &tries, sizeof(tries));
}

/* Adds a value to the change that is being collected, if any. */
static const char *set_option(struct exec *x, const char *name, const char *text)
{
    struct config_change unused = config_change_of(config_of(x));
    struct buf errors = {0};
    int err = config_of(x) == NULL ? ERR_INVALID
                                   : config_change_set(x->config_change != NULL ? x->config_change : &unused,
                                                       name, text, &errors);

    config_change_fini(&unused);
    buf_fini(&errors);
    return err == 0 ? NULL : OUT_OF_RANGE;
}

/* The password itself is not stored. GET returns its hash as in ACL LIST, and setting that hash is a
 * no-op. The hash allows offline guessing, so a client that can only read parameters does not get it. */
static void get_password(struct exec *x, char *text, size_t size)
{
    const struct buf *all = &acl_find(x->w, SLICE_LIT("default"))->passwords;
    size_t shown = acl_has_command(x->s, "config|set") || acl_has_command(x->s, "config|rewrite")
                       ? TOPO_PASSWORD_WORD
                       : 0;

    snprintf(text, size, "%.*s", (int)MIN_OF(all->len, shown), (const char *)all->data);
}

bool parameters_is_password(struct exec *x, struct slice value)
{
    char text[TOPO_PASSWORD_WORD + 1];

    get_password(x, text, sizeof(text));
    return value.len == 0 ? acl_find(x->w, SLICE_LIT("default"))->nopass : slice_eq(value, slice_str(text));
}

/* cmd_config_set proposes it when the others are set. */
static const char *set_password(struct exec *x, struct slice value, bool apply)
{
    (void)x;
    (void)value;
    (void)apply;
    return NULL;
}

static void get_hll_sparse(struct exec *x, char *text, size_t size)
{
    snprintf(text, size, "%llu",
             (unsigned long long)__atomic_load_n(&x->w->front->hll_sparse_max, __ATOMIC_RELAXED));
}

static const char *set_hll_sparse(struct exec *x, struct slice value, bool apply)
{
    uint64_t v;

    if (!number_parse_memory(value, &v))
        return NOT_MEMORY;
    if (apply)
        __atomic_store_n(&x->w->front->hll_sparse_max, v, __ATOMIC_RELAXED);
    return NULL;
}

static const char *set_maxmemory(struct exec *x, struct slice value, bool apply)
{
    char text[32];
    uint64_t v;

    if (!number_parse_memory(value, &v))
        return NOT_MEMORY;
    if (!apply && session_has_own_settings(x->s))
        return v == selected_memory_settings(config_of(x), x->s).maxmemory ? NULL : AFFECTS_OTHERS;
    snprintf(text, sizeof(text), "%llu", (unsigned long long)v);
    return apply ? NULL : set_option(x, "kv.maxmemory", text);
}

static void get_policy(struct exec *x, char *text, size_t size)
{
    snprintf(text, size, "%s",
             database_policy_name(selected_memory_settings(x->w->front->o.config, x->s).policy));
}

static const char *set_policy(struct exec *x, struct slice value, bool apply)
{
    static const char *const words[] = {"volatile-lru", "volatile-lfu", "volatile-random", "volatile-ttl",
                                        "allkeys-lru",  "allkeys-lfu",  "allkeys-random",  "noeviction"};

    if (!apply && session_has_own_settings(x->s))
        return slice_ieq(value, database_policy_name(selected_memory_settings(config_of(x), x->s).policy))
                   ? NULL
                   : AFFECTS_OTHERS;
    for (size_t i = 0; i < ARRAY_LEN(words); i++)
        if (slice_ieq(value, words[i]))
            return apply ? NULL : set_option(x, "kv.maxmemory_policy", words[i]);
    return "argument(s) must be one of the following: volatile-lru, volatile-lfu, volatile-random, "
           "volatile-ttl, "
           "allkeys-lru, allkeys-lfu, allkeys-random, noeviction";
}

static const char *set_bulk_max(struct exec *x, struct slice value, bool apply)
{
    char text[32];
    uint64_t v;

    if (!number_parse_memory(value, &v))
        return NOT_MEMORY;
    if (v < 1024 * 1024 || v > REQUEST_BULK_MAX)
        return "argument must be between 1048576 and 536870912 inclusive";
    snprintf(text, sizeof(text), "%llu", (unsigned long long)v);
    return apply ? NULL : set_option(x, "resp.max_bulk_bytes", text);
}

/* Sets a numeric option. `unit` is "s", "ms" or empty. */
static const char *set_number(struct exec *x, const char *option, struct slice value, const char *unit,
                              int64_t min, int64_t max, bool apply)
{
    char text[32];
    int64_t v;
    const char *wrong = parse_between(value, min, max, &v);

    if (wrong != NULL)
        return wrong;
    snprintf(text, sizeof(text), "%lld%s", (long long)v, unit);
    return apply ? NULL : set_option(x, option, text);
}

static const char *set_search_timeout(struct exec *x, struct slice value, bool apply)
{
    return set_number(x, "resp.search_timeout", value, "ms", 0, 300000, apply);
}

static const char *set_search_dialect(struct exec *x, struct slice value, bool apply)
{
    return set_number(x, "resp.search_dialect", value, "", 1, 4, apply);
}

static const char *set_timeout(struct exec *x, struct slice value, bool apply)
{
    return set_number(x, "resp.idle_timeout", value, "s", 0, 31536000, apply);
}

static const char *set_max_clients(struct exec *x, struct slice value, bool apply)
{
    return set_number(x, "resp.max_connections", value, "", 1, 1000000, apply);
}

static const char *set_busy(struct exec *x, struct slice value, bool apply)
{
    return set_number(x, "resp.busy_reply_threshold", value, "ms", 1, 3600000, apply);
}

static void forget_lowered_ack(struct resp_front *f);

static bool may_change_durability(const struct session *s)
{
    return acl_restrictions(s) == 0 || acl_may_set_option(s, SLICE_LIT("log.fsync"));
}

/* Sets kv.ack, so topics and queues keep their ack level. */
static const char *set_appendfsync(struct exec *x, struct slice value, bool apply)
{
    const char *level = slice_ieq(value, "everysec") ? "leader"
                        : slice_ieq(value, "always") ? "synced"
                        : slice_ieq(value, "no")     ? "none"
                                                     : NULL;

    if (level == NULL)
        return "argument(s) must be one of the following: everysec, always, no";
    if (!apply && session_has_own_settings(x->s)) {
        char current[16];

        get_appendfsync(x, current, sizeof(current));
        return slice_ieq(value, current) ? NULL : AFFECTS_OTHERS;
    }
    if (!may_change_durability(x->s))
        return "it applies to the writes of all users: it needs the tag administrator, or a rule for "
               "verb:config.set";
    if (apply)
        return NULL;
    /* GET reports everysec at ack level quorum, and setting that value again must not lower the level. */
    if (config_of(x) != NULL && CONFIG_GET(config_of(x), kv_ack) == CONFIG_ACK_QUORUM &&
        !slice_ieq(value, "always"))
        return NULL;
    forget_lowered_ack(x->w->front);
    return set_option(x, "kv.ack", level);
}

static void get_loglevel(struct exec *x, char *text, size_t size)
{
    static const char *const words[] = {"debug", "notice", "warning", "nothing"};

    snprintf(text, size, "%s",
             words[config_of(x) == NULL ? DIAG_INFO : CONFIG_GET(config_of(x), diag_level)]);
}

/* Errors are always logged. */
static const char *set_loglevel(struct exec *x, struct slice value, bool apply)
{
    static const char *const words[][2] = {{"debug", "debug"},
                                           {"verbose", "debug"},
                                           {"notice", "info"},
                                           {"warning", "warn"},
                                           {"nothing", "error"}};

    for (size_t i = 0; i < ARRAY_LEN(words); i++)
        if (slice_ieq(value, words[i][0]))
            return apply ? NULL : set_option(x, "diag.level", words[i][1]);
    return "argument(s) must be one of the following: debug, verbose, notice, warning, nothing";
}

/* ---- the table ---- */

static const struct parameter parameters[] = {
#define LIVE(name, old, get, set) {name, old, get, set, .why = IMMUTABLE},
#define KEPT(name, old, get, set) {name, old, get, set, .why = IMMUTABLE, .kept = true},
#define HIDDEN(name, get, set) {name, NULL, get, set, .why = IMMUTABLE, .hidden = true},
#define FIXED(name, old, text, reason) {name, old, .value = (text), .why = (reason)},
#define ONCE(name, value, why) FIXED(name, NULL, value, IMMUTABLE ": " why)
#define TUNING(name, old, values, value, why) {name, old, NULL, NULL, value, values, why, .warns = false},
#define IGNORED(name, old, values, value, why) {name, old, NULL, NULL, value, values, why, .warns = true},
#include "protocols/resp/admin/config_parameters.def"
#undef LIVE
#undef KEPT
#undef HIDDEN
#undef FIXED
#undef ONCE
#undef TUNING
#undef IGNORED
};

/* The values that clients set for TUNING and IGNORED parameters. */
struct parameters {
    struct mutex mutex;
    uint64_t version;                   /* atomic */
    char *taken[ARRAY_LEN(parameters)]; /* owned; NULL: as in the table */
    char *first[ARRAY_LEN(parameters)]; /* owned: the defaults of those in resp.parameters; NULL for others */
    bool client_enabled_aof;            /* atomic: its last CONFIG SET appendonly said yes */
    const struct parameter *lowered_ack; /* atomic, borrowed: it changed kv.ack from auto; or NULL */
};

static void forget_lowered_ack(struct resp_front *f)
{
    __atomic_store_n(&f->parameters->lowered_ack, NULL, __ATOMIC_RELAXED);
}

struct parameters *parameters_new(void)
{
    struct parameters *p = mem_zalloc(sizeof(*p));

    mutex_init(&p->mutex);
    return p;
}

void parameters_free(struct parameters *p)
{
    for (size_t i = 0; i < ARRAY_LEN(parameters); i++) {
        mem_free(p->taken[i]);
        mem_free(p->first[i]);
    }
    mutex_fini(&p->mutex);
    mem_free(p);
}

const struct parameter *parameter_at(size_t i)
{
    return i < ARRAY_LEN(parameters) ? &parameters[i] : NULL;
}

const struct parameter *parameter_find(struct slice name)
{
    for (size_t i = 0; i < ARRAY_LEN(parameters); i++)
        if (slice_ieq(name, parameters[i].name) ||
            (parameters[i].old != NULL && slice_ieq(name, parameters[i].old)))
            return &parameters[i];
    return NULL;
}

static void stored_text(struct exec *x, const struct parameter *p, char *text, size_t size)
{
    struct parameters *all = x->w->front->parameters;
    const char *taken;

    if (p->get != NULL) {
        p->get(x, text, size);
        return;
    }
    mutex_lock(&all->mutex);
    taken = all->taken[p - parameters];
    snprintf(text, size, "%s", taken != NULL ? taken : p->value);
    mutex_unlock(&all->mutex);
}

static bool is_disabled_by_cache_mode(const struct resp_front *f, const struct parameter *p)
{
    return strcmp(p->name, "appendonly") == 0 && partitions_in_cache_mode(f->o.partitions);
}

void parameter_text(struct exec *x, const struct parameter *p, char *text, size_t size)
{
    if (is_disabled_by_cache_mode(x->w->front, p))
        snprintf(text, size, "no");
    else
        stored_text(x, p, text, size);
}

/* `words` is space-separated. */
static bool is_one_of(struct slice value, const char *words)
{
    for (size_t len; *words != '\0'; words += len + (words[len] == ' ')) {
        char word[32];

        len = strcspn(words, " ");
        snprintf(word, sizeof(word), "%.*s", (int)len, words);
        if (slice_ieq(value, word))
            return true;
    }
    return false;
}

/* Validates the value of a parameter without effect as Redis would. */
static const char *check_taken(const struct parameter *p, struct slice value)
{
    uint64_t bytes;
    int64_t number;

    if (value.len >= PARAMETER_TEXT_MAX || (value.len != 0 && memchr(value.data, '\0', value.len) != NULL))
        return OUT_OF_RANGE;
    if (strcmp(p->values, "*") == 0)
        return NULL;
    if (strcmp(p->values, "#") == 0)
        return slice_to_i64(value, &number) ? NULL : NOT_A_NUMBER;
    if (strcmp(p->values, "B") == 0)
        return number_parse_memory(value, &bytes) ? NULL : NOT_MEMORY;
    if (is_one_of(value, p->values))
        return NULL;
    return strcmp(p->values, "yes no") == 0 ? "argument must be 'yes' or 'no'"
                                            : "argument(s) must be one of the values that Redis accepts";
}

/* A client that turns persistence off does not want to wait for the disk. That lowers only the default of kv.ack,
 * and turning the same parameter on again, as after a bulk load, restores it. So does `appendonly yes`. */
static const char *follow_persistence(struct exec *x, const struct parameter *p, struct slice value)
{
    struct parameters *all = x->w->front->parameters;
    bool is_save = strcmp(p->name, "save") == 0;
    const struct parameter *lowered_by;
    int64_t setting;

    if (x->s == NULL || config_of(x) == NULL || (!is_save && strcmp(p->name, "appendonly") != 0))
        return NULL;
    if (!may_change_durability(x->s) || session_has_own_settings(x->s))
        return NULL;
    if (!is_save)
        __atomic_store_n(&all->client_enabled_aof, slice_ieq(value, "yes"), __ATOMIC_RELAXED);
    setting = CONFIG_GET(config_of(x), kv_ack_setting);
    if (is_save ? value.len == 0 && !__atomic_load_n(&all->client_enabled_aof, __ATOMIC_RELAXED)
                : slice_ieq(value, "no")) {
        if (setting != CONFIG_ACK_AUTO || CONFIG_GET(config_of(x), kv_ack) != CONFIG_ACK_SYNCED)
            return NULL;
        __atomic_store_n(&all->lowered_ack, p, __ATOMIC_RELAXED);
        return set_option(x, "kv.ack", "leader");
    }
    lowered_by = __atomic_load_n(&all->lowered_ack, __ATOMIC_RELAXED);
    if (lowered_by == NULL || (lowered_by != p && (is_save || !slice_ieq(value, "yes"))))
        return NULL;
    /* It is still auto if the same change has lowered it. */
    return setting == CONFIG_ACK_LEADER || setting == CONFIG_ACK_AUTO ? set_option(x, "kv.ack", "auto")
                                                                      : NULL;
}

static const char *set_taken(struct exec *x, const struct parameter *p, struct slice value, bool apply)
{
    struct parameters *all = x->w->front->parameters;
    const char *wrong = check_taken(p, value);
    char **at = &all->taken[p - parameters];

    if (wrong == NULL && !apply)
        wrong = follow_persistence(x, p, value);
    if (wrong != NULL || !apply)
        return wrong;
    if (config_of(x) != NULL && CONFIG_GET(config_of(x), kv_ack_setting) != CONFIG_ACK_LEADER)
        forget_lowered_ack(x->w->front);
    mutex_lock(&all->mutex);
    mem_free(*at);
    *at = mem_strdup_slice(value);
    mutex_unlock(&all->mutex);
    return NULL;
}

static const char *set_by_kind(struct exec *x, const struct parameter *p, struct slice value, bool apply)
{
    char text[PARAMETER_TEXT_MAX];

    if (p->set != NULL)
        return p->set(x, value, apply);
    if (p->values != NULL)
        return set_taken(x, p, value, apply);
    parameter_text(x, p, text, sizeof(text));
    return slice_eq(value, slice_str(text)) ? NULL : p->why;
}

const char *parameter_set(struct exec *x, const struct parameter *p, struct slice value, bool apply)
{
    const char *wrong = set_by_kind(x, p, value, apply);

    __atomic_add_fetch(&x->w->front->parameters->version, apply, __ATOMIC_RELEASE);
    return wrong;
}

const char *parameter_set_now(struct resp_front *f, const struct parameter *p, struct slice value,
                              struct config_change *options)
{
    struct exec x = {.w = &f->workers[0], .config_change = options};
    const char *wrong = parameter_set(&x, p, value, false);

    return wrong != NULL ? wrong : parameter_set(&x, p, value, true);
}

/* ---- parameters without effect ---- */

static bool is_default(const struct resp_front *f, const struct parameter *p, struct slice value)
{
    uint64_t bytes, default_bytes;

    if (number_parse_memory(value, &bytes) && number_parse_memory(slice_str(p->value), &default_bytes))
        return bytes == default_bytes;
    return slice_ieq(value, is_disabled_by_cache_mode(f, p) ? "no" : p->value);
}

void parameters_find_no_effect(struct resp_front *f, struct no_effect_report *r)
{
    struct parameters *all = f->parameters;

    mutex_lock(&all->mutex);
    for (size_t i = 0; i < ARRAY_LEN(parameters); i++) {
        const struct parameter *p = &parameters[i];
        struct no_effect setting = {
            .name = slice_str(p->name), .kind = "this node", .reason = p->why, .tuning = !p->warns};

        if (all->taken[i] != NULL && !is_default(f, p, slice_str(all->taken[i])))
            no_effect_add(r, &setting);
    }
    mutex_unlock(&all->mutex);
    if (__atomic_load_n(&f->limits.query_bytes, __ATOMIC_RELAXED) > f->ops.input_max)
        no_effect_add(r, &(struct no_effect){.name = SLICE_LIT("client-query-buffer-limit"),
                                             .kind = "this node",
                                             .reason = "a request is limited to 1088 MiB"});
}

uint64_t parameters_version(const struct resp_front *f)
{
    return __atomic_load_n(&f->parameters->version, __ATOMIC_ACQUIRE);
}

/* ---- resp.parameters ---- */

static bool is_in_option(const struct parameter *p)
{
    return p->values != NULL || (p->set != NULL && !p->kept && !p->hidden && p->set != set_port);
}

/* Applies one "name value" entry, which ends at a semicolon. Returns an error message or NULL. */
static const char *apply_pair(struct resp_front *f, const char *pair, size_t len,
                              struct config_change *options)
{
    size_t name_len = MIN_OF(strcspn(pair, " "), len), from = name_len + strspn(pair + name_len, " ");
    const struct parameter *p = parameter_find(slice_of(pair, name_len));

    while (len > from && pair[len - 1] == ' ')
        len--;
    if (p == NULL)
        return "there is no such parameter";
    if (p->kept && p->set != set_max_clients) /* older releases accepted maxclients here */
        return "it is an option under another name, or kept with the users";
    return parameter_set_now(f, p, slice_of(pair + from, len - from), options);
}

int resp_front_configure(struct resp_front *f)
{
    struct exec x = {.w = &f->workers[0]};
    const char *at = f->o.config != NULL ? f->o.config->resp_parameters : "", *wrong = NULL;
    struct config_change options = config_change_of(f->o.config);
    char text[PARAMETER_TEXT_MAX];

    for (size_t i = 0; i < ARRAY_LEN(parameters); i++) {
        if (!is_in_option(&parameters[i]))
            continue;
        stored_text(&x, &parameters[i], text, sizeof(text));
        f->parameters->first[i] = mem_strdup(text);
    }
    for (size_t len; wrong == NULL && *(at += strspn(at, "; ")) != '\0'; at += len) {
        wrong = apply_pair(f, at, len = strcspn(at, ";"), &options);
        if (wrong != NULL)
            diag_error("resp.parameters is invalid", "parameter=\"%.*s\" why=\"%s\"", (int)len, at, wrong);
    }
    config_publish(f->o.config, &options);
    config_change_fini(&options);
    return wrong == NULL ? 0 : ERR_INVALID;
}

bool parameters_put_changed(struct exec *x, struct buf *out)
{
    char text[PARAMETER_TEXT_MAX];

    for (size_t i = 0; i < ARRAY_LEN(parameters); i++) {
        const char *first = x->w->front->parameters->first[i];

        if (first == NULL)
            continue;
        stored_text(x, &parameters[i], text, sizeof(text));
        if (strcmp(text, first) == 0)
            continue;
        if (strpbrk(text, ";\r\n") != NULL) {
            reply_errorf(&x->r, "ERR Rewriting config file: the value of %s has a semicolon or a line break",
                         parameters[i].name);
            return false;
        }
        buf_printf(out, "%s%s %s", out->len == 0 ? "" : "; ", parameters[i].name, text);
    }
    buf_put_u8(out, 0);
    return true;
}
