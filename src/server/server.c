#include "server/server.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/file.h>
#include <sys/resource.h>
#include <sys/signalfd.h>
#include <unistd.h>

#include "base/address.h"
#include "base/cgroup.h"
#include "base/memory_budget.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/fileio.h"
#include "base/hash.h"
#include "base/mem.h"
#include "base/rand.h"
#include "cluster/login/amqp_delay.h"
#include "base/version.h"
#include "cluster/rpc/connectivity.h"
#include "cluster/member/member.h"
#include "cluster/replicate/replicate.h"
#include "cluster/search/service.h"
#include "cluster/topology/commands.h"
#include "cluster/topology/identity.h"
#include "cluster/topology/slot_map.h"
#include "config/change.h"
#include "config/seeds.h"
#include "io/conn_relay.h"
#include "io/inline_mail.h"
#include "io/periodic.h"
#include "io/proxy_accept.h"
#include "metrics/metrics.h"
#include "partition/cache_mode.h"
#include "partition/standby.h"
#include "protocols/amqp/amqp.h"
#include "protocols/amqp/policy.h"
#include "protocols/amqp/stats/client_list.h"
#include "protocols/http/http.h"
#include "protocols/kafka/front.h"
#include "protocols/resp/admin/maxmemory.h"
#include "protocols/resp/forward/forward.h"
#include "protocols/resp/primary/shared_parameters.h"
#include "protocols/resp/resp.h"
#include "protocols/resp/streams/topic_key_hooks.h"
#include "s3/s3.h"
#include "server/added_partitions.h"
#include "server/api/api.h"
#include "server/cdc/capture.h"
#include "server/findings/findings.h"
#include "server/link/link.h"
#include "server/listeners.h"
#include "server/loopback_trust.h"
#include "server/no_effect_settings.h"
#include "server/shovel/shovel.h"
#include "server/split/split.h"
#include "server/tiering/tiering.h"
#include "server/topic_move/topic_mover.h"
#include "server/topology_events_push.h"
#include "server/out_of_range_db_warning.h"
#include "server/cluster_listing.h"
#include "server/internal.h"
#include "server/lost_manifest.h"
#include "server/common/system_limits.h"
#include "server/redis_mode/layout.h"
#include "server/monitor/monitor.h"
#include "server/notify.h"
#include "server/outbox/outbox.h"
#include "server/pops/pops.h"
#include "server/readiness.h"
#include "server/replica_listeners.h"
#include "server/sentinel_listeners.h"
#include "server/topic_to_keys/sink.h"
#include "server/topic_backed_streams.h"
#include "server/snapshot_thresholds.h"
#include "server/status/status.h"

/* ---- the process -------------------------------------------------------------------------------------------------- */

static void raise_file_limit(void)
{
    struct rlimit r;

    if (getrlimit(RLIMIT_NOFILE, &r) == 0 && r.rlim_cur < r.rlim_max) {
        r.rlim_cur = r.rlim_max;
        setrlimit(RLIMIT_NOFILE, &r);
    }
}

/* Connections at most: a quarter of the descriptors is for segment files (P11), some are for HTTP's connections, and 64 for everything else. */
static uint32_t sockets_limit(void)
{
    struct rlimit r;

    if (getrlimit(RLIMIT_NOFILE, &r) < 0 || r.rlim_cur == RLIM_INFINITY)
        return 0;
    return (uint32_t)MAX_OF((int64_t)(r.rlim_cur - r.rlim_cur / 4) - http_connection_limit() - 64, 24);
}

static int open_signals(void)
{
    sigset_t set;

    signal(SIGPIPE, SIG_IGN);
    sigemptyset(&set);
    sigaddset(&set, SIGTERM);
    sigaddset(&set, SIGINT);
    sigaddset(&set, SIGHUP);
    CHECK(pthread_sigmask(SIG_BLOCK, &set, NULL) == 0);
    return signalfd(-1, &set, SFD_CLOEXEC | SFD_NONBLOCK);
}

/* One process a data directory; the file names who holds it. */
static int lock_data_dir(struct server *s)
{
    char *path = mem_printf("%s/gomsgd.pid", s->config->node_data_dir), text[32] = "";
    int err = file_make_dirs(s->config->node_data_dir);

    if (err < 0) {
        diag_error("the data directory cannot be created", "dir=%s option=node.data_dir err=\"%s\"", s->config->node_data_dir, err_text(err));
        goto done;
    }
    s->internal->lock_fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0640);
    if (s->internal->lock_fd < 0) {
        int errnum = errno;

        err = err_from_errno(errnum);
        diag_error("the data directory cannot be used", "file=%s option=node.data_dir err=\"%s\"", path, strerror(errnum));
        goto done;
    }
    if (flock(s->internal->lock_fd, LOCK_EX | LOCK_NB) < 0) {
        if (pread(s->internal->lock_fd, text, sizeof(text) - 1, 0) < 0)
            text[0] = '\0';
        diag_error("the data directory is in use by another gomsgd", "dir=%s pid=%.*s", s->config->node_data_dir,
                   (int)strcspn(text, "\n"), text);
        err = ERR_IN_USE;
        goto done;
    }
    log_spare_give(s->config->node_data_dir);
    snprintf(text, sizeof(text), "%ld\n", (long)getpid());
    if (ftruncate(s->internal->lock_fd, 0) < 0 || pwrite(s->internal->lock_fd, text, strlen(text), 0) < 0)
        err = err_from_errno(errno);
done:
    mem_free(path);
    return err;
}

static char *own_host_name(void)
{
    char name[256] = "";

    if (gethostname(name, sizeof(name) - 1) < 0 || name[0] == '\0')
        return mem_strdup("localhost");
    return mem_strdup(name);
}

/* ---- callbacks ------------------------------------------------------------------------------------------------------- */

static void elect(void *arg, uint32_t partition, bool unclean)
{
    struct server *s = arg;

    if (__atomic_load_n(&s->internal->members_run, __ATOMIC_ACQUIRE))
        member_elect(s->member, partition, unclean);
}

/* The front is there before the first partition is. */
static void server_key_lapsed(void *arg, uint32_t db, struct slice key, enum kv_lapse how)
{
    struct server *s = arg;

    resp_front_lapsed(s->resp, db, key, how);
}

static void server_partitions_left(void *arg, struct partition_guard *guards, uint32_t n, bool appended)
{
    struct server *s = arg;

    resp_front_left(s->resp, guards, n, appended);
}

static void server_key_changed(void *arg, uint32_t db, struct slice key, bool lapsed)
{
    struct server *s = arg;

    resp_front_changed(s->resp, db, key, lapsed);
}

static void server_key_replicated(void *arg, uint32_t db, struct slice key, char class_letter, struct slice event)
{
    struct server *s = arg;

    resp_front_replicated(s->resp, db, key, class_letter, event);
}

static void server_key_created(void *arg, uint32_t db, struct slice key)
{
    struct server *s = arg;

    resp_front_created(s->resp, db, key);
}

static void server_document_deleted(void *arg, const struct kv_ctx *kv, struct slice key)
{
    struct server *s = arg;

    resp_front_deleted(s->resp, kv, key);
}

static void server_keys_swept(void *arg, uint64_t us)
{
    struct server *s = arg;

    if (__atomic_load_n(&s->state, __ATOMIC_ACQUIRE) != SERVER_STOPPING)
        resp_front_swept(s->resp, us);
}

/* ---- memory --------------------------------------------------------------------------------------------------------------- */

enum { MEMORY_LOOK_MS = 100 };

#define MIB(bytes) ((unsigned long long)(bytes) >> 20)

/* What is refused when, is in base/memory_budget.h. Data that does not fit at the start can only end in the kernel's killer, which says nothing: a node that may
 * not take more says so first. */
static void look_at_memory(struct worker *w, struct io_timer *t)
{
    struct server *s = CONTAINER_OF(t, struct server_internal, memory_timer)->server;
    uint64_t used, limit = budget_limit();
    bool is_short;

    (void)w;
    budget_sample();
    used = budget_used();
    is_short = budget_is_short();
    if (__atomic_load_n(&s->state, __ATOMIC_ACQUIRE) == SERVER_RECOVERING && used > s->internal->memory_there / 16 * 15) {
        diag_error("the data does not fit in memory; the node exits", "recovered=%u of=%u used_mib=%llu there_mib=%llu",
                   __atomic_load_n(&s->recovered, __ATOMIC_RELAXED), partitions_count(s->partitions), MIB(used), MIB(s->internal->memory_there));
        _exit(EXIT_FAILURE); /* as if killed now, which costs nothing that was acknowledged */
    }
    if (__atomic_load_n(&s->state, __ATOMIC_ACQUIRE) == SERVER_READY) {
        budgets_update(s);
        shovels_poll(s);
        no_effect_watch_poll(s->internal->no_effect);
    }
    if (is_short == s->internal->told_memory)
        return;
    s->internal->told_memory = is_short;
    if (is_short)
        DIAG_EVERY(DIAG_WARN, "memory is low: writes that add data are refused", "used_mib=%llu limit_mib=%llu option=node.memory_limit", MIB(used), MIB(limit));
    else
        DIAG_EVERY(DIAG_INFO, "memory is available again", "used_mib=%llu limit_mib=%llu", MIB(used), MIB(limit));
}

/* ---- parts ---------------------------------------------------------------------------------------------------------------- */

/* More threads mean smaller batches, which pays only if there are cores for them. */
static unsigned data_thread_count(const struct config *c, unsigned workers)
{
    enum { SHARED_UP_TO = 2, AUTOMATIC_MAX = 16 };

    if (c->cluster_data_threads != 0)
        return (unsigned)c->cluster_data_threads;
    return workers <= SHARED_UP_TO ? 1 : MIN_OF(workers, (unsigned)AUTOMATIC_MAX);
}

/* Not the control worker, whose heartbeats nothing may delay, nor the link's, which keeps locks while it polls. */
static void allow_inline_mail(struct server *s)
{
    unsigned control = workers_client_count(s->workers);
    unsigned data = server_is_clustered(s) ? data_thread_count(s->config, control) : 0;

    for (unsigned i = 0; i <= control + data; i++)
        if (i != control)
            worker_allow_inline_mail(workers_get(s->workers, i));
}

static int open_workers(struct server *s)
{
    struct workers_options o = {.count = (unsigned)s->config->node_threads, .coalesce_us = (unsigned)s->config->amqp_coalesce_us,
                                .extra = 1, .sockets_max = sockets_limit()};
    int err;

    if (o.count == 0)
        o.count = MIN_OF(cgroup_available_cpus(), 256u);
    if (server_is_clustered(s)) {
        uint32_t random;

        o.extra += data_thread_count(s->config, o.count) + links_are_enabled(s);
        rand_secure(&random, sizeof(random));
        conn_randomize_redis_ids(random);
    }
    err = workers_new(&o, &s->workers);
    if (err < 0)
        diag_error("cannot create the worker threads", "err=\"%s\"", err_text(err));
    else
        allow_inline_mail(s);
    for (unsigned i = 0; err == 0 && i < s->config->security_proxy_networks.count; i++) {
        struct ip_network network;

        CHECK(ip_network_parse(s->config->security_proxy_networks.items[i], &network));
        workers_add_proxy_network(s->workers, &network);
    }
    return err;
}

static int open_topology(struct server *s)
{
    char why[512], *listen = NULL, *advertise = NULL;
    struct topology_options o = {
        .data_dir = s->config->node_data_dir,
        .workers = s->workers,
        .control = workers_extra(s->workers, 0),
        .node_name = s->config->node_name,
        .rack = s->config->node_rack,
        .total_partitions = (uint32_t)s->config->cluster_total_partitions,
        .bus = s->bus,
        .seeds = (const char *const *)s->config->cluster_seeds.items,
        .seed_count = s->config->cluster_seeds.count,
        .expected_nodes = config_has_shared_seeds(s->config) ? (unsigned)s->config->cluster_expected_nodes : 0,
        .election_timeout_ms = (uint32_t)s->config->cluster_raft_election_timeout_ms,
        .heartbeat_ms = (uint32_t)s->config->cluster_raft_heartbeat_ms,
        .replace_after_ms = (uint32_t)s->config->cluster_replace_after_ms,
        .changed = server_topology_changed,
        .publishing = server_follow_partitions,
        .changed_arg = s,
    };
    int err;

    if (s->bus != NULL) {
        o.listen = listen = server_bus_address(s);
        o.address = advertise = server_bus_advertise(s);
        o.phase = server_cluster_phase;
        o.published = server_cluster_published;
        o.applied = server_cluster_applied;
        o.leading = server_cluster_leading;
        o.arg = s;
    }
    server_endpoints(s, o.endpoints);
    s->internal->expects_manifest = server_expects_manifest(s);
    err = topology_open(&o, why, sizeof(why), &s->topology);
    mem_free(listen);
    mem_free(advertise);
    if (err < 0)
        diag_error("the data directory is refused", "reason=\"%s\"", why);
    else
        server_adopt_stored_defaults(s);
    return err;
}

/* Logs without their ledger may have lost their end, and give offsets again. Sinks, share groups and Kafka's
 * consumers tell those from the former ones by the epoch. A node of a cluster gets new epochs at each start, by
 * being fenced; a node alone takes the same two steps here. */
static int begin_new_epochs(struct server *s)
{
    static const enum topo_node_state steps[] = {TOPO_NODE_FENCED, TOPO_NODE_ACTIVE};
    int err = 0;

    for (size_t i = 0; i < ARRAY_LEN(steps) && err == 0; i++) {
        struct topology_proposal p = {0};

        topo_cmd_node_state(&p.command, topology_node_id(s->topology), topology_node_epoch(s->topology), steps[i], 0);
        err = topology_propose_wait(s->topology, &p);
        buf_fini(&p.command);
    }
    if (err < 0)
        diag_error("the partitions cannot begin new epochs", "err=\"%s\"", err_text(err));
    return err;
}

static int open_engines(struct server *s)
{
    struct log_store_options logs = {
        .data_dir = s->config->node_data_dir,
        .fsync = (enum log_fsync)CONFIG_GET(s->config, log_fsync),
        .acks_synced = config_logs_ack_synced(s->config),
        .sync_interval_ms = (uint32_t)CONFIG_GET(s->config, log_fsync_interval_ms),
        .segment_bytes = (uint64_t)s->config->log_segment_bytes,
        .disk_reserve_bytes = (uint64_t)s->config->log_disk_reserve,
        .hot_max = (uint32_t)s->config->log_hot_max,
        .failpoint = getenv("GOMSG_FAILPOINT"),
        .is_replicated = server_is_clustered(s) && CONFIG_GET(s->config, cluster_replication_factor) != 1,
        .expects_manifest = s->internal->expects_manifest,
        .witness = MANIFEST_WITNESS_FILE,
    };
    struct partitions_options partitions = {
        .count = topology_formed_partitions(s->topology),
        .workers = s->workers,
        .data_dir = s->config->node_data_dir,
        .clustered = server_is_clustered(s),
        .queue_ended = server_queue_ended,
        .queue_ended_arg = s,
        .end_hold_epoch = server_end_hold_epoch,
        .queue_claims = server_ask_claims,
        .queue_letters = server_queue_letters,
        .only_copy = server_has_only_copy,
        .only_copy_arg = s,
        .swept = server_keys_swept,
        .swept_arg = s,
        .left = server_partitions_left,
        .left_arg = s,
        .kv = {.lapsed = server_key_lapsed,
               .lapsed_arg = s,
               .shared = &s->internal->forms,
               .changed = server_key_changed,
               .changed_arg = s,
               .heeded = &s->internal->heeded,
               .replicated = server_key_replicated,
               .replicated_arg = s,
               .created = server_key_created,
               .created_arg = s},
    };
    struct identity id;
    int err;

    static const uint8_t none[16];

    kv_forms_default(&s->internal->forms);
    if (identity_load(s->config->node_data_dir, &id) == 0)
        logs.level = id.level;
    topology_cluster_id(s->topology, logs.cluster_id);
    s->internal->cluster_known = memcmp(logs.cluster_id, none, 16) != 0;
    memcpy(partitions.cluster_id, logs.cluster_id, 16);
    err = log_store_open(&logs, s->workers, &s->logs);
    if (err < 0) {
        diag_error("the logs cannot be opened", "dir=%s err=\"%s\"", s->config->node_data_dir, err_text(err));
        return err;
    }
    pops_open(s);
    if (!server_is_clustered(s)) {
        err = server_check_topology(s);
        if (err == 0 && log_store_incomplete(s->logs))
            err = begin_new_epochs(s);
        if (err < 0)
            return err;
        log_store_power_loss_told(s->logs); /* there is nobody to tell: the only copy is what it is */
        log_store_set_complete(s->logs);
    }
    log_store_set_scrub(s->logs, (uint64_t)CONFIG_GET(s->config, log_scrub_interval_ms), (uint64_t)CONFIG_GET(s->config, log_scrub_rate));
    partitions.store = s->logs;
    splits_open(s);
    topic_mover_open(s);
    err = tiering_open(s);
    if (err < 0)
        return err;
    err = partitions_new(&partitions, &s->partitions);
    if (err == 0)
        err = server_find_partitions(s);
    if (err < 0) {
        diag_error("cannot create the partitions", "err=\"%s\"", err_text(err));
        return err;
    }
    server_set_snapshot_sizes(s);
    partitions_set_cache_mode(s->partitions, CONFIG_GET(s->config, kv_persistence) == CONFIG_PERSISTENCE_NONE);
    s->streams = stream_table_new(&(struct stream_table_options){s->logs, s->workers, s->config->node_data_dir});
    server_init_redis_streams(s);
    topic_mover_init_streams(s);
    tiering_init_streams(s);
    return 0;
}

/* In a cluster a message goes to its queue's leader, and to consumers on other nodes, in one message of the bus. */
static struct amqp_limits amqp_limits_of(const struct server *s, const struct config *c)
{
    uint64_t body_max = (uint64_t)CONFIG_GET(c, amqp_message_max_bytes);

    return (struct amqp_limits){
        .frame_max = (uint32_t)CONFIG_GET(c, amqp_frame_max_bytes),
        .channel_max = (uint16_t)CONFIG_GET(c, amqp_channel_max),
        .heartbeat_s = (uint16_t)(CONFIG_GET(c, amqp_heartbeat_ms) / 1000),
        .handshake_timeout_ms = (uint32_t)CONFIG_GET(c, amqp_handshake_timeout_ms),
        .consumer_timeout_ms = (uint32_t)CONFIG_GET(c, amqp_consumer_timeout_ms),
        .max_queues = (uint32_t)CONFIG_GET(c, amqp_max_queues),
        .max_exchanges = (uint32_t)CONFIG_GET(c, amqp_max_exchanges),
        .early_transient_confirm = CONFIG_GET(c, amqp_early_transient_confirm) != 0,
        .non_durable_queues = (uint8_t)CONFIG_GET(c, amqp_non_durable_queues),
        .queue_leader_locator = (uint8_t)CONFIG_GET(c, amqp_queue_leader_locator),
        .dead_letter_overflow = (uint8_t)CONFIG_GET(c, amqp_dead_letter_overflow),
        .max_message_bytes = server_is_clustered(s) ? MIN_OF(body_max, (uint64_t)BUS_MESSAGE_MAX - (4u << 20)) : body_max,
    };
}

static void set_outbox_limits(struct server *s)
{
    outbox_set_bound(s->partitions, (uint64_t)CONFIG_GET(s->config, kv_outbox_max_bytes));
    amqp_front_set_record_max(s->amqp, (uint64_t)CONFIG_GET(s->config, kafka_message_max_bytes));
}

/* Returns whether it changed. */
static bool set_requeue_order(struct server *s)
{
    return amqp_set_published_requeue_order(CONFIG_GET(s->config, amqp_quorum_requeue_order) == CONFIG_REQUEUE_PUBLISHED);
}

static int open_fronts(struct server *s)
{
    struct resp_options resp = {
        .logins = s->logins,
        .workers = s->workers,
        .partitions = s->partitions,
        .config = s->config,
        .config_file = s->internal->config_file,
        .store = s->logs,
        .admin = admin_submit,
        .cluster_mode = server_is_clustered(s),
        .topology = s->topology,
        .cast = server_is_clustered(s) ? server_cast_pubsub : NULL,
        .crowded = server_is_clustered(s) ? server_pubsub_crowded : NULL,
        .cast_arg = s,
        .links = server_is_clustered(s) ? server_list_links : NULL,
        .links_arg = s,
        .forms = &s->internal->forms,
        .heeded = &s->internal->heeded,
        .refused = server_refused_resp,
        .refused_arg = s,
    };
    struct kafka_front_options kafka = {
        .workers = s->workers,
        .partitions = s->partitions,
        .streams = s->streams,
        .topology = s->topology,
        .logins = s->logins,
        .config = s->config,
        .logs = s->logs,
        .group_initial_rebalance_delay_ms = (uint32_t)CONFIG_GET(s->config, kafka_group_initial_rebalance_delay_ms),
        .bus = s->bus,
        .farewell_ms = 10000,
        .elect = elect,
        .elect_arg = s,
    };
    struct amqp_front_options amqp = {
        .workers = s->workers,
        .partitions = s->partitions,
        .topology = s->topology,
        .logins = s->logins,
        .store = s->logs,
        .streams = s->streams,
        .bus = s->bus,
        .data = s->bus != NULL ? workers_extra(s->workers, 1) : NULL,
        .limits = amqp_limits_of(s, s->config),
    };
    int err;

    (void)set_requeue_order(s);
    amqp.connectivity = s->internal->connectivity = server_new_connectivity(s);
    s->queries = node_queries_new(s);
    node_queries_register(s->queries, API_QUERY_CONSOLE, console_report);
    node_queries_register(s->queries, API_QUERY_CONSOLE_WRITE, console_serve_write);
    node_queries_register(s->queries, API_QUERY_SINKS, sinks_report);
    node_queries_register(s->queries, API_QUERY_LISTING, cluster_listing_report);
    node_queries_register(s->queries, API_QUERY_SPLIT, splits_respond);
    findings_open(s);
    s->sinks = sinks_new(s);
    shovels_open(s);
    layout_open(s);
    s->admin = admin_new(s);
    resp.admin_arg = s->admin;
    pops_configure_front(s, &resp);
    resp.search = s->search = search_service_new(&(struct search_service_options){
        s->workers, s->partitions, s->topology, s->bus, s->config, server_document_deleted, s});
    err = resp_front_new(&resp, &s->resp);
    if (err < 0)
        return err;
    resp_front_set_streams(s->resp, s->streams);
    s->kafka = kafka_front_new(&kafka);
    kafka_front_start(s->kafka);
    s->internal->cleaner = cleaner_start(s);
    if (err == 0)
        err = amqp_front_new(&amqp, &s->amqp);
    if (err == 0) {
        set_outbox_limits(s);
        __atomic_store_n(&s->internal->relays, relays_new(s->amqp), __ATOMIC_RELEASE);
    }
    return err;
}

/* Updates the copies of options after a change (config_on_change). Other code reads an option when it needs it. */
static void apply_config(void *arg)
{
    struct server *s = arg;
    const struct amqp_limits amqp = amqp_limits_of(s, s->config);
    struct log_store *logs = __atomic_load_n(&s->logs, __ATOMIC_ACQUIRE);

    diag_set_level((enum diag_level)CONFIG_GET(s->config, diag_level));
    if (logs != NULL) {
        log_store_set_fsync(logs, (enum log_fsync)CONFIG_GET(s->config, log_fsync), (uint32_t)CONFIG_GET(s->config, log_fsync_interval_ms));
        log_store_set_acks_synced(logs, config_logs_ack_synced(s->config));
        log_store_set_scrub(logs, (uint64_t)CONFIG_GET(s->config, log_scrub_interval_ms), (uint64_t)CONFIG_GET(s->config, log_scrub_rate));
    }
    budget_set((uint64_t)CONFIG_GET(s->config, node_memory_limit));
    if (__atomic_load_n(&s->state, __ATOMIC_ACQUIRE) == SERVER_READY)
        budgets_apply_options(s);
    server_set_snapshot_sizes(s);
    amqp_front_set_limits(s->amqp, &amqp);
    if (s->amqp != NULL)
        set_outbox_limits(s);
    if (set_requeue_order(s) && __atomic_load_n(&s->state, __ATOMIC_ACQUIRE) == SERVER_READY)
        server_policies_wake(s->internal->policies);
    if (s->partitions != NULL)
        partitions_set_cache_mode(s->partitions, CONFIG_GET(s->config, kv_persistence) == CONFIG_PERSISTENCE_NONE);
    server_set_resp_max_connections(s);
    hidden_databases_warn(s);
    layout_refresh(s);
    server_set_logins(s);
    server_set_timing(s);
    s3_set_upload_rate((uint64_t)CONFIG_GET(s->config, s3_upload_rate));
    maxmemory_apply_options(s->resp);
}

/* ---- recovery ---------------------------------------------------------------------------------------------------------------- */

static void recovery_progress(void *arg, uint32_t done, uint32_t total, uint64_t bytes)
{
    static struct diag_limit limit;
    uint64_t left_out;
    struct server *s = arg;

    __atomic_store_n(&s->recovered, done, __ATOMIC_RELAXED);
    /* Called for each partition, on several threads; people and systemd hear of it once a second. */
    if (!diag_limit_pass(&limit, &left_out))
        return;
    diag_info("recovering", "partitions=%u of=%u bytes=%llu", done, total, (unsigned long long)bytes);
    notify_send("STATUS=recovering: %u of %u partitions\nEXTEND_TIMEOUT_USEC=60000000", done, total);
}

static void recovery_done(void *arg)
{
    struct server *s = arg;

    __atomic_store_n(&s->recovered, partitions_count(s->partitions), __ATOMIC_RELAXED);
    CHECK(eventfd_write(s->internal->recovered_fd, 1) == 0);
}

void server_recover(struct server *s)
{
    CHECK(!s->internal->recovering);
    s->internal->recovering = true;
    partitions_recover(s->partitions, recovery_progress, recovery_done, s);
}

/* A node that was a cluster's only one leads on in the epochs that the cluster had reached, by which clients know its partitions. */
static void lead_alone(struct server *s)
{
    const struct topology *v = topology_pin(s->topology);

    for (uint32_t i = 0; i < partitions_count(s->partitions); i++) {
        const struct topo_partition *record = topo_partition_at(v, i);
        struct partition *p = partitions_get(s->partitions, i);

        if (record != NULL && record->epoch > partition_epoch(p))
            partition_set_role(p, PARTITION_LEADER, record->epoch);
    }
    topology_unpin(s->topology);
}

/* A standalone node serves Redis once it has logged this. */
static void log_ready(struct server *s)
{
    if (s->internal->logged_ready || (!server_is_clustered(s) && layout_delays_startup(s)))
        return;
    s->internal->logged_ready = true;
    diag_info("ready", "start_ms=%llu partitions=%u", (unsigned long long)(s->internal->recovery_us / 1000), partitions_count(s->partitions));
}

/* Redis clients get LOADING until the declared passwords are in force. AMQP clients also wait for their queues. */
static int apply_declared_metadata(struct server *s)
{
    int err;

    if (s->internal->definitions == NULL)
        return 0;
    logins_delay_amqp(s->logins, true);
    err = definitions_apply(s->internal->definitions, s, DEFINITIONS_METADATA);
    if (err == 0 && !server_is_clustered(s))
        resp_front_users_changed(s->resp, true);
    return err;
}

/* Recovered, and the view is as new as this start: only then is what the topology does not know really gone. */
static int become_ready(struct server *s)
{
    int err = server_check_topology(s);

    if (err < 0)
        return err;
    server_sweep_logs(s->logs, s->topology);
    if (!server_is_clustered(s)) {
        lead_alone(s);
        err = topology_start(s->topology);
    }
    if (err == 0)
        server_open_expiring_queues(s);
    if (err == 0)
        err = apply_declared_metadata(s);
    if (err == 0) {
        loopback_trust_update(s, true);
        err = server_open_kafka_and_amqp(s);
    }
    if (err < 0)
        return err;
    server_warn_of_partitions_option(s);
    layout_start(s);
    relays_start(s->internal->relays);
    server_events_start(s);
    sinks_start(s->sinks);
    captures_start(s);
    pops_start(s);
    if (server_is_clustered(s)) {
        server_adopt_options(s);
        resp_front_settings_changed(s->resp); /* what came in a snapshot, or before this node was in a cluster */
        server_cluster_ready(s);
    }
    err = definitions_apply(s->internal->definitions, s, DEFINITIONS_ROUTING);
    if (err < 0)
        return err;
    logins_delay_amqp(s->logins, false);
    s->internal->recovery_us = clock_mono_us() - s->started_us;
    __atomic_store_n(&s->state, SERVER_READY, __ATOMIC_RELEASE);
    findings_start(s);
    log_ready(s);
    return 0;
}

enum { READY_LOOK_MS = 100 };

/* systemd hears it when /readyz says it. False: look again soon. */
static bool tell_ready(struct server *s)
{
    const char *state;

    if (s->internal->told_ready || !s->internal->served)
        return true;
    if (!server_is_ready(s, &state))
        return false;
    log_ready(s);
    s->internal->told_ready = true;
    /* Only now have the leaders replayed their logs, and the mode is final. */
    __atomic_store_n(&s->internal->databases_checked, 0, __ATOMIC_RELAXED);
    hidden_databases_warn(s);
    notify_send("READY=1\nSTATUS=serving");
    return true;
}

/* ---- running --------------------------------------------------------------------------------------------------------------------- */

/* A report of several lines as one value of a line of diagnostics. */
static void join_lines(struct buf *text)
{
    while (text->len != 0 && text->data[text->len - 1] == '\n')
        text->len--;
    for (size_t i = 0; i < text->len; i++)
        text->data[i] = text->data[i] == '\n' ? ';' : text->data[i] == '"' ? '\'' : text->data[i];
}

static void reload(struct server *s, const char *file, int argc, char **argv)
{
    struct config *next = NULL;
    struct buf text = {0};
    int err;

    notify_send("RELOADING=1\nMONOTONIC_USEC=%llu", (unsigned long long)clock_mono_us());
    server_reload_tls(s);
    err = config_load(file, argc, argv, &next, &text);
    if (err == 0) {
        struct config_change kept = config_change_of(next);

        shared_parameters_note_configured(s->resp, &kept);
        err = config_reload(s->config, next, &kept, &text);
        config_change_fini(&kept);
        if (server_is_clustered(s))
            server_adopt_options(s);
    }
    if (err == 0 && s->bus != NULL)
        bus_set_secrets(s->bus, next->cluster_secret, next->cluster_former_secret);
    if (err == 0)
        (void)server_read_token_keys(s);
    config_free(next);
    audit_verb(&(struct audit_actor){.protocol = "signal"}, "reload", slice_str(file == NULL ? "" : file), err < 0 ? ERR_INVALID : 0);
    join_lines(&text);
    diag(err < 0 ? DIAG_ERROR : DIAG_INFO, err < 0 ? "the configuration was not reloaded" : "the configuration was reloaded",
         "report=\"%.*s\"", (int)MIN_OF(text.len, 1000u), text.len == 0 ? "" : (const char *)text.data);
    buf_fini(&text);
    notify_send("READY=1");
}

/* Waits for signals and the end of recovery. 0 when told to end. */
static int serve(struct server *s, int signals, const char *file, int argc, char **argv)
{
    uint64_t watchdog = notify_watchdog_us();
    int timeout = watchdog == 0 ? -1 : (int)MAX_OF(watchdog / 1000, 1u);

    for (;;) {
        struct pollfd fds[3] = {{signals, POLLIN, 0}, {s->internal->recovered_fd, POLLIN, 0}, {s->internal->news_fd, POLLIN, 0}};
        struct signalfd_siginfo info;
        eventfd_t unused;
        int n = poll(fds, 3, tell_ready(s) ? timeout : READY_LOOK_MS);

        if (n < 0 && errno != EINTR)
            return err_from_errno(errno);
        if (watchdog != 0)
            notify_send("WATCHDOG=1");
        if (fds[1].revents != 0 && eventfd_read(s->internal->recovered_fd, &unused) == 0)
            s->internal->recovery_over = true;
        if (fds[2].revents != 0 && eventfd_read(s->internal->news_fd, &unused) == 0) {
            int err = server_cluster_news(s);

            if (err < 0)
                return err;
        }
        if (s->internal->recovery_over && !s->internal->served && (s->internal->member_of_cluster || !server_is_clustered(s))) {
            int err = become_ready(s);

            if (err == ERR_CLOSED) /* told to end while it applied the definitions */
                return 0;
            if (err < 0)
                return err;
            s->internal->served = true;
        }
        if (fds[0].revents == 0 || read(signals, &info, sizeof(info)) != sizeof(info))
            continue;
        if (info.ssi_signo == SIGHUP) {
            server_audit_reopen(s);
            reload(s, file, argc, argv);
            continue;
        }
        diag_info("stopping", "signal=%s", info.ssi_signo == SIGTERM ? "TERM" : "INT");
        return 0;
    }
}

static void prepare_worker(struct worker *w, void *arg)
{
    (void)arg;
    mem_thread_own_arena();
    metrics_thread_init(worker_index(w) + 1);
}

static int start(struct server *s)
{
    int err = lock_data_dir(s);

    topo_events_open();
    loopback_trust_load(s);
    if (err == 0)
        err = definitions_begin(s->internal->definitions, s->config->node_data_dir);
    if (err == 0)
        err = server_open_tls(s);
    if (err == 0)
        err = server_audit_start(s);
    if (err == 0)
        err = open_workers(s);
    if (err == 0)
        err = server_open_http(s);
    if (err == 0 && server_is_clustered(s))
        err = server_open_bus(s);
    if (err == 0)
        err = open_topology(s);
    if (err == 0)
        err = server_open_logins(s);
    if (err == 0)
        loopback_trust_update(s, false);
    if (err == 0)
        err = open_engines(s);
    if (err == 0)
        err = captures_open(s);
    if (err == 0)
        err = open_fronts(s);
    if (err == 0)
        err = resp_front_configure(s->resp);
    if (err == 0)
        shared_parameters_note_configured(s->resp, NULL);
    if (err < 0)
        return err;
    s3_set_upload_rate((uint64_t)CONFIG_GET(s->config, s3_upload_rate));
    config_on_change(s->config, apply_config, s);
    if (server_is_clustered(s))
        server_share_options(s);
    err = server_open_resp(s);
    if (err == 0)
        err = sentinel_listeners_open(s);
    if (err == 0)
        replica_listeners_start(s);
    if (err == 0)
        err = server_open_forwarding(s);
    if (err == 0)
        err = links_open(s);
    if (err < 0)
        return err;
    server_register_gauges(s);
    server_register_tls_gauges(s);
    links_register_metrics(s);
    s->internal->memory_there = budget_of_system();
    budget_set((uint64_t)s->config->node_memory_limit);
    io_timer_init(&s->internal->memory_timer, look_at_memory);
    io_periodic_start(workers_get(s->workers, 0), &s->internal->memory_timer, MEMORY_LOOK_MS);
    err = workers_start(s->workers);
    if (err < 0)
        return err;
    workers_run_each(s->workers, prepare_worker, NULL);
    __atomic_store_n(&s->state, SERVER_RECOVERING, __ATOMIC_RELEASE);
    if (server_is_clustered(s))
        return server_start_cluster(s);
    server_recover(s);
    return 0;
}

static void stop(struct server *s)
{
    __atomic_store_n(&s->state, SERVER_STOPPING, __ATOMIC_RELEASE);
    notify_send("STOPPING=1");
    resp_front_stop(s->resp);
    kafka_front_stop(s->kafka);
    cleaner_stop(s->internal->cleaner);
    /* What looks at listeners and partitions from other threads goes first. */
    http_stop(s->internal->http);
    monitor_stop(s);
    findings_stop(s);
    metrics_gauges_clear();
    admin_stop(s->admin);
    shovels_stop(s);
    links_stop(s);
    layout_stop(s);
    splits_stop(s);
    topic_mover_stop(s);
    tiering_stop(s);
    pops_stop(s);
    node_queries_stop(s->queries);
    server_policies_stop(s->internal->policies);
    captures_stop(s);
    if (s->workers != NULL)
        server_close_listeners(s);
    forward_stop(s->internal->forward);
    server_audit_leave(s);
    sinks_stop(s->sinks);
    relays_stop(s->internal->relays);
    server_leave_cluster(s);
    partitions_stop(s->partitions);
    if (s->amqp != NULL) /* AMQP has no redirect: these words of RabbitMQ's send clients to another node */
        amqp_client_list_close(s->amqp, &(struct amqp_conn_filter){0}, SLICE_LIT("broker forced connection closure with reason 'shutdown'"));
    if (s->workers != NULL)
        workers_stop(s->workers);
    partitions_join(s->partitions);
    admin_free(s->admin);
    node_queries_free(s->queries);
    findings_free(s);
    api_fini(s);
    sinks_free(s->sinks);
    shovels_free(s);
    topology_close(s->topology);
    if (s->workers != NULL) /* the last changes may have begun jobs, which use the fronts */
        bg_await(s->workers);
    server_policies_free(s->internal->policies);
    no_effect_watch_free(s->internal->no_effect);
    sentinel_listeners_free(s);
    replica_listeners_free(s);
    server_events_free(s);
    server_audit_stop(s);
    replication_free(s->internal->replication); /* what it proposed was answered, or never will be */
    member_free(s->member);
    relays_free(s->internal->relays);
    amqp_front_free(s->amqp);
    connectivity_free(s->internal->connectivity);
    if (s->kafka != NULL)
        kafka_front_free(s->kafka);
    forward_free(s->internal->forward);
    resp_front_free(s->resp);
    logins_free(s->logins);
    if (s->streams != NULL)
        stream_table_free(s->streams);
    partitions_free(s->partitions);
    search_service_free(s->search);
    layout_free(s);
    splits_free(s);
    topic_mover_free(s);
    tiering_free(s);
    captures_free(s);
    pops_free(s);
    if (s->logs != NULL)
        log_store_close(s->logs);
    for (unsigned i = 0; i < s->listener_count; i++)
        listener_unref(s->listeners[i].listener);
    workers_free(s->workers);
    tls_free(s->tls);
    for (unsigned i = 0; i < ARRAY_LEN(s->internal->bus_keys); i++)
        tls_free(s->internal->bus_keys[i]);
    links_free(s);
    if (s->internal->lock_fd >= 0)
        close(s->internal->lock_fd);
}

static void warn_of_limit(void *arg, const char *finding, const char *advice)
{
    (void)arg;
    diag_warn("a system limit is lower than the configuration requires", "finding=\"%s\" advice=\"%s\"", finding, advice);
}

int server_run(struct config *config, const struct definitions *definitions, const char *file, int argc, char **argv)
{
    static const struct server_ops ops = {
        .is_ready = server_is_ready,
        .state_text = server_state_text,
        .has_subcommand = admin_has_verb,
        .submit = admin_submit,
        .cluster_health = admin_cluster_health,
        .cluster_remove = admin_cluster_remove,
        .network_cuts = server_network_cuts,
        .corrupt_replicas = server_corrupt_replicas,
        .is_consumed = api_partition_is_consumed,
        .user_delete = admin_user_delete,
    };
    struct server_internal internal = {.definitions = definitions, .config_file = file, .lock_fd = -1, .ending_lock = {PTHREAD_MUTEX_INITIALIZER},
                                       .options.lock = {PTHREAD_MUTEX_INITIALIZER}};
    struct server s = {.ops = &ops, .config = config, .internal = &internal, .started_us = clock_mono_us()};
    uint8_t seed[16];
    int signals, err;

    internal.server = &s;
    diag_set_level((enum diag_level)config->diag_level);
    raise_file_limit();
    clock_calibrate();
    rand_secure(seed, sizeof(seed));
    hash_seed(seed);
    signals = open_signals();
    internal.recovered_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    internal.news_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    CHECK(signals >= 0 && internal.recovered_fd >= 0 && internal.news_fd >= 0);
    if (config->node_name[0] == '\0') {
        mem_free(config->node_name);
        config->node_name = own_host_name();
    }
    diag_info("starting", "version=%s pid=%ld data_dir=%s build=\"%s\"", PACKAGE_VERSION, (long)getpid(), config->node_data_dir,
              build_version);
    limits_check(config, warn_of_limit, NULL);
    internal.policies = server_policies_new(&s);
    internal.no_effect = no_effect_watch_new(&s);
    err = start(&s);
    if (err == 0)
        err = serve(&s, signals, file, argc, argv);
    stop(&s);
    close(signals);
    close(internal.recovered_fd);
    close(internal.news_fd);
    diag_info("stopped", "code=%s", err_name(err));
    return err;
}
