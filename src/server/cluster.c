/* The server's part of a cluster: the bus, what this node tells of itself, the phases of getting in.
 *
 *   1. bus_open            binds cluster.listen, so that its port is known
 *   2. topology_open       identity and the disk's log; registers its handlers
 *   3. topology_start      the control worker starts the bus and forms, joins or goes on; RESP, ctl.sock and HTTP answer meanwhile
 *   4. the cluster id is known: the partitions recover
 *   5. member and recovered: membership and replication start, Kafka and AMQP open, their ports are registered
 *
 * What the control worker has to say to the main thread goes through an eventfd. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>

#include "base/address.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/hash.h"
#include "base/mem.h"
#include "cluster/bus/bus.h"
#include "cluster/member/member.h"
#include "cluster/replicate/replicate.h"
#include "cluster/replicate/catchup_throttle.h"
#include "cluster/search/service.h"
#include "cluster/topology/identity.h"
#include "cluster/topology/reassignment_settings.h"
#include "io/periodic.h"
#include "io/tls.h"
#include "log/effect.h"
#include "log/partition_usage.h"
#include "metrics/metrics.h"
#include "partition/standby.h"
#include "partition/usage.h"
#include "protocols/amqp/amqp.h"
#include "protocols/http/http.h"
#include "protocols/kafka/front.h"
#include "protocols/resp/primary/sentinel.h"
#include "protocols/resp/resp.h"
#include "cluster/rpc/connectivity.h"
#include "server/cdc/capture.h"
#include "server/link/link.h"
#include "server/topology_events_push.h"
#include "server/internal.h"
#include "server/pops/pops.h"
#include "server/listeners.h"
#include "server/lost_manifest.h"
#include "server/synced_partitions.h"
#include "server/redis_mode/layout.h"
#include "server/notify.h"
#include "server/snapshot_thresholds.h"

enum { GIVE_UP_MS = 1000, HAND_OVER_MS = 2000, UNAPPLIED_FEW = 10000, RECORD_BYTES = 2048 };

/* ---- the bus ------------------------------------------------------------------------------------------------------- */

static void peer_up(void *arg, const struct bus_peer *peer)
{
    struct server *s = arg;

    if (!__atomic_load_n(&s->internal->members_run, __ATOMIC_ACQUIRE))
        return;
    member_peer_up(s->member, peer);
    kafka_front_peer(s->kafka, peer->node_id, true);
}

static void peer_down(void *arg, const struct bus_peer *peer, enum bus_down why)
{
    struct server *s = arg;

    if (!__atomic_load_n(&s->internal->members_run, __ATOMIC_ACQUIRE))
        return;
    member_peer_down(s->member, peer, why);
    workers_notify_idle_timers(s->workers);
    kafka_front_peer(s->kafka, peer->node_id, false);
}

static void peer_silent(void *arg, const struct bus_peer *peer, bool silent)
{
    struct server *s = arg;

    if (__atomic_load_n(&s->internal->members_run, __ATOMIC_ACQUIRE))
        kafka_front_peer(s->kafka, peer->node_id, !silent);
}

/* `advertise` is HOST:PORT or HOST; what it leaves out is the listener's. */
static void set_endpoint(struct topo_endpoint *e, const char *advertise, uint16_t port)
{
    const char *colon = strrchr(advertise, ':');
    struct address a;

    *e = (struct topo_endpoint){.host = SLICE_LIT(""), .port = port};
    if (advertise[0] == '\0')
        return;
    if (address_parse(advertise, &a) < 0) {
        e->host = slice_str(advertise);
        return;
    }
    e->port = a.port != 0 ? a.port : port;
    e->host = advertise[0] == '[' ? slice_of(advertise + 1, (size_t)(colon - advertise) - 2) : slice_of(advertise, (size_t)(colon - advertise));
}

static uint16_t port_of_text(const char *address)
{
    struct address a;

    return address != NULL && address_parse(address, &a) == 0 && !a.is_unix ? a.port : 0;
}

/* cluster.advertise with the port that it may leave out, else this node's entry in cluster.seeds: by that the others find it wherever it was before. */
char *server_bus_advertise(const struct server *s)
{
    const struct config *c = s->config;
    const char *listen = c->cluster_listen.items[0];
    uint16_t port = s->bus != NULL ? bus_port(s->bus) : port_of_text(listen);
    struct topo_endpoint e;

    if (c->cluster_advertise[0] != '\0') {
        set_endpoint(&e, c->cluster_advertise, port);
        return mem_printf(memchr(e.host.data, ':', e.host.len) != NULL ? "[%.*s]:%u" : "%.*s:%u", (int)e.host.len, (const char *)e.host.data, e.port);
    }
    for (unsigned i = 0; i < c->cluster_seeds.count; i++)
        if (strcmp(c->cluster_seeds.items[i], listen) == 0)
            return mem_strdup(listen);
    return c->own_seed != NULL && port_of_text(c->own_seed) == port ? mem_strdup(c->own_seed) : NULL;
}

int server_open_bus(struct server *s)
{
    struct identity id;
    char why[400], *advertise = server_bus_advertise(s);
    struct bus_options o = {
        .workers = s->workers,
        .control = workers_extra(s->workers, 0),
        .data = workers_extra(s->workers, 1),
        .data_count = workers_count(s->workers) - worker_index(workers_extra(s->workers, 1)) - links_are_enabled(s),
        .listen = s->config->cluster_listen.items[0],
        .secret = s->config->cluster_secret,
        .former_secret = s->config->cluster_former_secret,
        .tls = s->config->cluster_tls == CONFIG_BUS_TLS_OFF ? NULL : s->tls,
        .tls_optional = s->config->cluster_tls == CONFIG_BUS_TLS_OPTIONAL,
        .total_partitions = (uint32_t)s->config->cluster_total_partitions,
        .level_min = FEATURE_LEVEL_MIN,
        .level_max = EFFECT_LEVEL_MAX,
        .peer_up = peer_up,
        .peer_down = peer_down,
        .peer_silent = peer_silent,
        .arg = s,
    };
    int err = identity_open(s->config->node_data_dir, &id, why, sizeof(why));

    if (err < 0) {
        diag_error("the data directory is refused", "reason=\"%s\"", why);
        mem_free(advertise);
        return err;
    }
    memcpy(o.node_uuid, id.node_uuid, 16);
    s->internal->awaits_upgrade = id.level > 1 && id.level < FEATURE_LEVEL_MIN; /* a new node has level 1 */
    /* As a node that joins says it to the controller. */
    o.advertise = advertise = advertise != NULL ? advertise : server_bus_address(s);
    for (unsigned i = 0; i < ARRAY_LEN(o.keys); i++)
        o.keys[i] = s->internal->bus_keys[i] = tls_new_psk(s->config->tls_kernel != 0);
    err = bus_open(&o, &s->bus);
    mem_free(advertise);
    if (err < 0) {
        server_listen_failed("cluster", false, o.listen, err);
        return err;
    }
    diag_info("listening", "protocol=cluster address=%.*s:%u", (int)(strrchr(o.listen, ':') - o.listen), o.listen, bus_port(s->bus));
    return 0;
}

/* ---- addresses ----------------------------------------------------------------------------------------------------- */

static uint16_t port_of(struct server *s, const char *protocol, bool tls, const struct config_list *listen)
{
    struct address a;

    for (unsigned i = 0; i < s->listener_count; i++) {
        if (strcmp(s->listeners[i].protocol, protocol) == 0 && s->listeners[i].tls == tls)
            return listener_port(s->listeners[i].listener);
    }
    return listen->count > 0 && address_parse(listen->items[0], &a) == 0 && !a.is_unix ? a.port : 0;
}

static bool is_local(const struct config_list *listen)
{
    for (unsigned i = 0; i < listen->count; i++) {
        struct address a;

        if (address_parse(listen->items[i], &a) < 0 || !address_is_loopback(&a))
            return false;
    }
    return true;
}

/* Without an advertised address of its own a listener with TLS has the host of the plain one. */
static void set_tls_endpoint(struct topo_endpoint *e, const struct topo_endpoint *plain, const char *advertise, uint16_t port)
{
    set_endpoint(e, port == 0 ? "" : advertise, port);
    if (port != 0 && advertise[0] == '\0')
        e->host = plain->host;
}

/* Borrowed from the configuration. The hosts that stay empty are this node's in cluster.seeds. */
void server_endpoints(struct server *s, struct topo_endpoint ret[TOPO_LISTENERS])
{
    const struct config *c = s->config;

    memset(ret, 0, sizeof(ret[0]) * TOPO_LISTENERS);
    set_endpoint(&ret[TOPO_RESP], c->resp_advertise, port_of(s, "resp", false, &c->resp_listen));
    set_endpoint(&ret[TOPO_KAFKA], c->kafka_advertise, port_of(s, "kafka", false, &c->kafka_listen));
    set_endpoint(&ret[TOPO_AMQP], c->amqp_advertise, port_of(s, "amqp", false, &c->amqp_listen));
    set_endpoint(&ret[TOPO_HTTP], c->http_advertise, c->http_listen.count == 0 || s->internal->http == NULL ? 0 : http_port(s->internal->http));
    if (c->http_advertise[0] == '\0' && is_local(&c->http_listen) && !is_local(&c->cluster_listen))
        ret[TOPO_HTTP].port = 0; /* others would find nobody there */
    set_tls_endpoint(&ret[TOPO_RESP_TLS], &ret[TOPO_RESP], c->resp_tls_advertise, port_of(s, "resp", true, &c->resp_tls_listen));
    set_tls_endpoint(&ret[TOPO_KAFKA_TLS], &ret[TOPO_KAFKA], c->kafka_tls_advertise, port_of(s, "kafka", true, &c->kafka_tls_listen));
    set_tls_endpoint(&ret[TOPO_AMQP_TLS], &ret[TOPO_AMQP], "", port_of(s, "amqp", true, &c->amqp_tls_listen));
    set_tls_endpoint(&ret[TOPO_HTTP_TLS], &ret[TOPO_HTTP], "", s->internal->http == NULL ? 0 : http_tls_port(s->internal->http));
    if (s->bus != NULL)
        set_endpoint(&ret[TOPO_BUS], c->cluster_advertise, bus_port(s->bus));
}

/* Where the bus listens, when that is an address others can use. */
char *server_bus_address(struct server *s)
{
    const char *listen = s->config->cluster_listen.items[0];
    struct address a;

    CHECK(address_parse(listen, &a) == 0);
    if (s->bus != NULL)
        a.port = bus_port(s->bus);
    if (a.is_unix || a.port == 0 || a.host[0] == '\0' || strcmp(a.host, "0.0.0.0") == 0 || strcmp(a.host, "::") == 0)
        return NULL;
    return mem_printf(strchr(a.host, ':') != NULL ? "[%s]:%u" : "%s:%u", a.host, a.port);
}

/* ---- news of the control worker -------------------------------------------------------------------------------------- */

void server_cluster_phase(void *arg, enum topology_phase phase, const char *text)
{
    struct server *s = arg;

    if (phase == TOPOLOGY_FORMING || phase == TOPOLOGY_LOADING)
        notify_send("STATUS=%s", text);
    CHECK(eventfd_write(s->internal->news_fd, 1) == 0);
}

void server_cluster_applied(void *arg, const struct topology *state, int64_t wall_ms)
{
    struct server *s = arg;

    if (s->member != NULL)
        member_applied(s->member, state, wall_ms);
}

/* The view is a new one: membership and replication look at what concerns them. */
/* Logs are kept short for replicas that fell behind since their disk is full: otherwise they never had room again, whatever is deleted. */
static void spare_full_nodes(struct server *s)
{
    const struct topology *v = topology_view(s->topology);
    uint32_t me = topology_node_id(s->topology);

    if (v->nodes.root == s->internal->spared_nodes && v->partitions == s->internal->spared_table)
        return;
    s->internal->spared_nodes = v->nodes.root;
    s->internal->spared_table = v->partitions;
    for (uint32_t i = 0; v->partitions != NULL && i < v->total_partitions && i < partitions_count(s->partitions); i++) {
        const struct topo_partition *record = topo_partition_at(v, i);
        bool full = false, lagging = record != NULL && record->adding_count != 0;

        for (unsigned k = 0; record != NULL && k < record->replica_count; k++) {
            const struct topo_node *n = topo_is_insync(record, record->members[k]) ? NULL : topo_node_find(v, record->members[k]);

            full |= n != NULL && n->full && record->leader == me;
            lagging |= n != NULL;
        }
        partition_set_replica_full(partitions_get(s->partitions, i), full);
        partition_set_replica_lagging(partitions_get(s->partitions, i), lagging);
    }
}

void server_cluster_published(void *arg)
{
    struct server *s = arg;

    if (s->logs != NULL)
        log_store_set_level(s->logs, topology_view(s->topology)->level);
    server_adopt_stored_defaults(s);
    server_follow_shared(s);
    captures_reload(s); /* before this view makes the node a leader */
    layout_refresh(s);
    if (__atomic_load_n(&s->state, __ATOMIC_ACQUIRE) == SERVER_READY) {
        /* A Raft snapshot reports no changed settings, and a new primary must not use an old database order. */
        resp_front_settings_changed(s->resp);
        sentinel_topology_changed(s->resp);
    }
    spare_full_nodes(s);
    workers_notify_idle_timers(s->workers);
    if (__atomic_load_n(&s->internal->members_run, __ATOMIC_ACQUIRE))
        member_topology_changed(s->member);
    if (__atomic_load_n(&s->internal->replicating, __ATOMIC_ACQUIRE))
        replication_topology_changed(s->internal->replication);
}

void server_cluster_leading(void *arg, bool leading, uint64_t term)
{
    struct server *s = arg;

    diag_info(leading ? "this node is the controller" : "this node is no longer the controller", "term=%llu", (unsigned long long)term);
    if (leading)
        server_events_leading(s, term);
    member_leading(s->member, leading, term);
}

/* Of a partition's main log. Replay takes its time by bytes, too: long records count as one for each RECORD_BYTES. */
static uint64_t records_lacking(struct partition *p, bool standby)
{
    struct log *log = partition_main_log(p);
    int64_t start = log_start(log), end = log_end(log), lacks = (standby ? log_hw(log) : end) - partition_applied(p);

    if (lacks <= 0 || end <= start)
        return 0;
    return (uint64_t)lacks * MAX_OF(log_bytes(log) / (uint64_t)(end - start) / RECORD_BYTES, (uint64_t)1);
}

/* Records of the main logs that memory lacks. Looked at once a second when there were few. */
static uint64_t unapplied(struct server *s)
{
    const struct topology *v = topology_view(s->topology);
    uint32_t self = topology_node_id(s->topology);
    uint64_t now = clock_mono_us();

    if (s->internal->unapplied < UNAPPLIED_FEW && s->internal->unapplied_us != 0 && now - s->internal->unapplied_us < 1000000)
        return s->internal->unapplied;
    s->internal->unapplied_us = now;
    s->internal->unapplied = 0;
    for (uint32_t i = 0; i < partitions_count(s->partitions); i++) {
        const struct topo_partition *record = topo_partition_at(v, i);
        struct partition *p = partitions_get(s->partitions, i);

        if (record == NULL || !topo_is_replica(record, self) || partition_state(p) != PARTITION_OPEN)
            continue;
        s->internal->unapplied += records_lacking(p, partitions_are_standby(s->partitions));
    }
    return s->internal->unapplied;
}

/* Full below the reserve, and until there is some room above it: leaderships are not moved to and fro. */
static bool disk_is_full(struct server *s)
{
    s->internal->disk_full = !log_store_may_grow(s->logs) || (s->internal->disk_full && log_store_disk_left(s->logs) < (uint64_t)s->config->log_disk_reserve / 4);
    return s->internal->disk_full;
}

static void condition(void *arg, struct member_condition *ret)
{
    struct server *s = arg;
    uint32_t raft_ms = topology_disk_busy_ms(s->topology);

    ret->sync_age_ms = MAX_OF(log_store_sync_age_ms(s->logs), raft_ms); /* one disk, two who write to it */
    ret->replication_age_ms = __atomic_load_n(&s->internal->replicating, __ATOMIC_ACQUIRE) ? replication_age_ms(s->internal->replication) : 0;
    ret->disk_full = disk_is_full(s);
    server_review_lost_manifest(s);
    ret->lost_manifest = log_store_incomplete(s->logs);
    ret->disk_free = log_store_disk_free(s->logs);
    ret->unapplied = unapplied(s);
}

struct usage_table {
    struct member_usage *partitions;
    uint32_t count;
};

static void add_log_usage(void *arg, uint32_t partition, uint64_t bytes, uint64_t appended)
{
    struct usage_table *t = arg;

    if (partition < t->count) {
        t->partitions[partition].bytes += bytes;
        t->partitions[partition].written += appended;
    }
}

static bool usage(void *arg, struct member_usage *ret, uint32_t count)
{
    struct server *s = arg;

    for (uint32_t i = 0; i < count; i++) {
        ret[i].requests = partition_entries(partitions_get(s->partitions, i));
        ret[i].bytes = partition_snapshot_file_bytes(partitions_get(s->partitions, i));
    }
    return log_store_each_usage(s->logs, add_log_usage, &(struct usage_table){ret, count});
}

static bool healthy(void *arg)
{
    struct server *s = arg;

    return log_store_health(s->logs) == 0;
}

static void hand_over(void *arg, uint32_t partition, uint32_t to)
{
    struct server *s = arg;

    server_events_handover(s, partition);
    if (__atomic_load_n(&s->internal->replicating, __ATOMIC_ACQUIRE))
        replication_hand_over(s->internal->replication, partition, to);
}

static void seeds(void *arg, struct buf *out)
{
    struct server *s = arg;

    if (__atomic_load_n(&s->internal->replicating, __ATOMIC_ACQUIRE))
        replication_put_seeds(s->internal->replication, out);
}

static void lease_ended(void *arg)
{
    struct server *s = arg;

    diag_warn("this node cannot reach a majority of the cluster: it refuses writes", "hint=\"are the other nodes running, and does the network reach them? gomsgctl doctor\"");
    if (__atomic_load_n(&s->internal->members_run, __ATOMIC_ACQUIRE))
        kafka_front_lease_ended(s->kafka);
    workers_notify_idle_timers(s->workers);
}

/* 0 when nobody asked: rule 12's default, 2, but 1 for fewer than three replicas. Who asks for 2 gets 2 where there are two. */
static uint32_t min_insync_asked(const struct config *c)
{
    struct buf source = {0};
    bool asked = config_get_source(c, "cluster.min_insync", &source) == 0 && !slice_eq(buf_slice(&source), SLICE_LIT("default"));

    buf_fini(&source);
    return asked ? (uint32_t)c->cluster_min_insync : 0;
}

static void timing(void *arg, struct member_timing *ret)
{
    const struct config *c = ((struct server *)arg)->config;

    *ret = (struct member_timing){(uint32_t)CONFIG_GET(c, cluster_lease_ms), (uint32_t)CONFIG_GET(c, cluster_failure_timeout_ms), (uint32_t)CONFIG_GET(c, cluster_replace_after_ms),
                                  (uint32_t)CONFIG_GET(c, cluster_replica_lag_max_ms)};
}

void server_set_timing(struct server *s)
{
    struct replication *r = __atomic_load_n(&s->internal->replication, __ATOMIC_ACQUIRE);

    if (r == NULL)
        return;
    replication_set_timing(r, (uint32_t)CONFIG_GET(s->config, cluster_lease_ms), (uint32_t)CONFIG_GET(s->config, cluster_replica_lag_max_ms));
    replication_set_discard_after(r, 2 * (uint64_t)CONFIG_GET(s->config, cluster_replace_after_ms));
}

static bool has_lease(void *arg)
{
    return server_has_majority(arg);
}

static uint32_t failure_timeout_ms(void *arg)
{
    struct member_timing t;

    timing(arg, &t);
    return t.failure_timeout_ms;
}

struct connectivity *server_new_connectivity(struct server *s)
{
    if (s->bus == NULL)
        return NULL;
    return connectivity_new(&(struct connectivity_options){workers_extra(s->workers, 0), s->bus, s->topology, has_lease, failure_timeout_ms, s});
}

static bool balances_by_count(void *arg)
{
    struct server *s = arg;

    return CONFIG_GET(s->config, cluster_rebalance_by) == CONFIG_REBALANCE_COUNT;
}

static int make_member(struct server *s)
{
    const struct config *c = s->config;
    struct member_options o = {
        .control = workers_extra(s->workers, 0),
        .bus = s->bus,
        .topology = s->topology,
        .partitions = s->partitions,
        .heartbeat_ms = (uint32_t)c->cluster_health_check_interval_ms,
        .timing_now = timing,
        .rebalance_permille = (uint32_t)(c->cluster_rebalance_threshold * 1000 + 0.5),
        .replication_factor = (uint32_t)c->cluster_replication_factor,
        .min_insync = min_insync_asked(c),
        .balances_by_count = balances_by_count,
        .usage = usage,
        .condition = condition,
        .healthy = healthy,
        .mark_synced = server_mark_synced_partitions,
        .hand_over = hand_over,
        .seeds = seeds,
        .lease_ended = lease_ended,
        .arg = s,
    };

    return member_new(&o, &s->member);
}

/* ---- the fronts ------------------------------------------------------------------------------------------------------ */

int server_cast_pubsub(void *arg, struct slice message)
{
    struct server *s = arg;
    struct bus *bus = __atomic_load_n(&s->bus, __ATOMIC_ACQUIRE);
    unsigned lost;

    if (message.len > BUS_MESSAGE_MAX)
        return ERR_TOO_LARGE;
    lost = bus == NULL ? 0 : bus_cast(bus, BUS_PUBSUB, message);
    if (lost != 0) {
        metrics_add(METRIC_PUBSUB_LOST, lost);
        DIAG_EVERY(DIAG_WARN, "a Pub/Sub message was dropped for nodes whose send queue is full", "nodes=%u", lost);
    }
    return 0;
}

bool server_pubsub_crowded(void *arg)
{
    struct server *s = arg;
    struct bus *bus = __atomic_load_n(&s->bus, __ATOMIC_ACQUIRE);

    return bus != NULL && bus_is_crowded(bus, BUS_PUBSUB);
}

unsigned server_list_links(void *arg, struct bus_link_info *ret, unsigned max)
{
    struct server *s = arg;
    struct bus *bus = __atomic_load_n(&s->bus, __ATOMIC_ACQUIRE);

    return bus == NULL ? 0 : bus_links(bus, ret, max);
}

static void hear_pubsub(void *arg, const struct bus_peer *from, struct bus_request *r, struct slice payload)
{
    struct server *s = arg;

    (void)r;
    if (resp_front_receive(s->resp, payload) < 0)
        DIAG_EVERY(DIAG_WARN, "cannot decode a Pub/Sub message from another node", "node=%u", from->node_id);
}

/* Any thread; may only post. */
static void role_changed(void *arg, uint32_t partition, bool leader)
{
    struct server *s = arg;

    if (leader) {
        server_leads(s, partition);
        resp_front_became_leader(s->resp, partition);
        pops_examine(s, partition);
    } else {
        resp_front_role_changed(s->resp, partition);
    }
}

bool server_has_only_copy(void *arg, uint32_t partition)
{
    struct server *s = arg;
    const struct topo_partition *p = topo_partition_at(topology_pin(s->topology), partition);
    uint32_t self = topology_node_id(s->topology);
    bool only = p != NULL && self != 0 && p->leader == self && topo_is_insync(p, self) && topo_insync(p).count == 1;

    topology_unpin(s->topology);
    return only;
}

/* Containers have the boot ID of their host. */
static uint64_t machine_of(const struct server *s)
{
    struct slice name = s->config->node_machine[0] != '\0' ? slice_str(s->config->node_machine) : log_store_boot_id(s->logs);

    return siphash13(name.data, name.len, 0, 0) | 1;
}

int server_start_cluster(struct server *s)
{
    struct replication_options o = {
        .workers = s->workers,
        .bus = s->bus,
        .topology = s->topology,
        .partitions = s->partitions,
        .streams = s->streams,
        .logs = s->logs,
        .link_tls = links_tls(s),
        .data_dir = s->config->node_data_dir,
        .replica_lag_max_ms = (uint32_t)s->config->cluster_replica_lag_max_ms,
        .lease_ms = (uint32_t)s->config->cluster_lease_ms,
        .min_insync = (uint32_t)s->config->cluster_min_insync,
        .machine = machine_of(s),
        .role_changed = role_changed,
        .mark_synced = server_mark_synced_partitions,
        .arg = s,
    };
    int err = replication_new(&o, &s->internal->replication);

    if (err == 0)
        err = make_member(s);
    if (err < 0)
        return err;
    server_set_timing(s);
    resp_front_set_replication(s->resp, s->internal->replication);
    bus_handle(s->bus, BUS_PUBSUB, hear_pubsub, s);
    if (log_store_incomplete(s->logs))
        diag_warn("this node lost its ledger file or commit journal, or has an old copy, so its replicas may lack data",
                  "hint=\"they catch up from other replicas; if a partition stays offline: gomsgctl partitions recover PARTITION --accept-loss\"");
    topology_set_unclean(s->topology, log_store_power_lost(s->logs) || log_store_incomplete(s->logs));
    bus_show_metrics(s->bus);
    err = topology_start(s->topology);
    if (err < 0)
        return err;
    member_start(s->member);
    __atomic_store_n(&s->internal->members_run, true, __ATOMIC_RELEASE);
    return 0;
}

/* On the main thread, whenever there is news. 0, or why the node must end. */
int server_cluster_news(struct server *s)
{
    static const uint8_t none[16];
    struct topology_group g;
    uint8_t cluster[16];
    int err;

    topology_group_get(s->topology, &g);
    if (g.phase == TOPOLOGY_FAILED) {
        diag_error("the node cannot take part in its cluster", "reason=\"%s\"", g.text);
        return strncmp(g.text, TOPO_REMOVED_TEXT, strlen(TOPO_REMOVED_TEXT)) == 0 ? ERR_FENCED : ERR_FOREIGN;
    }
    topology_cluster_id(s->topology, cluster);
    /* Until the upgrade is committed the former build can be put back, so no log may get a newer format. */
    s->internal->awaits_upgrade &= g.phase != TOPOLOGY_MEMBER;
    if (!s->internal->recovering && !s->internal->awaits_upgrade && memcmp(cluster, none, 16) != 0) {
        if (!s->internal->cluster_known) {
            err = log_store_set_cluster(s->logs, cluster);
            if (err < 0) {
                diag_error("the cluster's id cannot be written", "err=\"%s\"", err_text(err));
                return err;
            }
            partitions_set_cluster(s->partitions, cluster);
            s->internal->cluster_known = true;
        }
        server_recover(s);
    }
    s->internal->member_of_cluster = g.phase == TOPOLOGY_MEMBER;
    if (s->internal->member_of_cluster)
        log_store_power_loss_told(s->logs);
    return 0;
}

/* Recovered, registered, all listeners open: their ports are what the topology shall tell, and what it says of the partitions is followed from now on. */
void server_cluster_ready(struct server *s)
{
    struct topo_endpoint endpoints[TOPO_LISTENERS];

    resp_front_users_changed(s->resp, true);
    replication_start(s->internal->replication);
    __atomic_store_n(&s->internal->replicating, true, __ATOMIC_RELEASE);
    replication_topology_changed(s->internal->replication); /* what was published in between */
    member_serve(s->member);
    links_start(s, s->internal->replication);
    connectivity_start(s->internal->connectivity);
    server_endpoints(s, endpoints);
    topology_set_endpoints(s->topology, endpoints);
}

static void take_turn(struct worker *w, void *arg)
{
    (void)w, (void)arg;
}

/* Before the workers stop: somebody else leads the group first, so that nobody waits for an election. */
void server_leave_cluster(struct server *s)
{
    /* Clients are told where to go on by those who lead then, instead of by a failure. */
    if (s->internal->replicating)
        replication_leave(s->internal->replication, HAND_OVER_MS);
    pops_await_questions(s);
    search_service_stop(s->search);
    if (s->internal->replicating)
        connectivity_stop(s->internal->connectivity);
    server_events_stop(s); /* its clients hear who leads now */
    if (s->topology != NULL)
        topology_give_up_leading(s->topology, GIVE_UP_MS);
    if (s->internal->members_run)
        member_stop(s->member);
    if (s->internal->replicating)
        replication_stop(s->internal->replication);
    amqp_front_leave_cluster(s->amqp);
    kafka_front_end_rpcs(s->kafka);
    topology_leave(s->topology);
    if (s->bus == NULL)
        return;
    struct bus *bus = s->bus;

    /* Clients' commands still run: whoever took the bus for one is through with it a turn later. */
    __atomic_store_n(&s->bus, NULL, __ATOMIC_RELEASE);
    workers_run_each(s->workers, take_turn, NULL);
    bus_close(bus);
}
