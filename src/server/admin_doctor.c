/* GOMSG DOCTOR: what usually goes wrong around a node, looked at by the node itself. Each finding says what is so and what to do; level ok, warn or bad. On the admin thread, which may block. */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/statfs.h>
#include <sys/statvfs.h>

#include "base/address.h"
#include "base/err.h"
#include "base/fileio.h"
#include "base/mem.h"
#include "cluster/bus/bus.h"
#include "cluster/member/member.h"
#include "cluster/replicate/replicate.h"
#include "cluster/rpc/connectivity.h"
#include "cluster/topology/placement.h"
#include "cluster/topology/reassignment.h"
#include "cluster/topology/reassignment_settings.h"
#include "config/listener_policies.h"
#include "server/admin/admin.h"
#include "server/findings/advice.h"
#include "server/findings/findings.h"
#include "server/no_effect_settings.h"
#include "server/out_of_range_db_warning.h"
#include "server/internal.h"
#include "server/link/link.h"
#include "server/common/system_limits.h"
#include "server/redis_mode/layout.h"
#include "server/shovel/shovel.h"
#include "server/status/status.h"
#include "server/tiering/tiering.h"

enum level { OK, WARN, BAD };

static void find(json_t *out, const char *check, enum level level, const char *advice, const char *fmt, ...) __attribute__((format(printf, 5, 6)));
static void find(json_t *out, const char *check, enum level level, const char *advice, const char *fmt, ...)
{
    static const char *const levels[] = {"ok", "warn", "bad"};
    char text[400];
    va_list ap;

    va_start(ap, fmt);
    vsnprintf(text, sizeof(text), fmt, ap);
    va_end(ap);
    json_array_append_new(out, json_pack("{s:s, s:s, s:s, s:s}", "check", check, "level", levels[level], "finding", text, "advice", advice));
}

/* ---- addresses: the first thing that breaks behind NAT and in containers --------------------------------------------------- */

static bool is_loopback(const char *host)
{
    return strcmp(host, "localhost") == 0 || strncmp(host, "127.", 4) == 0 || strcmp(host, "::1") == 0;
}

struct address_walk {
    json_t *out;
    unsigned nodes, loopback_buses;
    bool bad;
};

static bool count_bus(const struct topo_node *n, void *arg)
{
    struct address_walk *walk = arg;
    char host[256];
    uint16_t port;

    walk->nodes++;
    if (topo_node_address(n, TOPO_BUS, host, sizeof(host), &port) && is_loopback(host))
        walk->loopback_buses++;
    return true;
}

static bool check_node_addresses(const struct topo_node *n, void *arg)
{
    static const char *const names[TOPO_LISTENERS] = {"resp", "kafka", "amqp", "http", "cluster", "resp", "kafka", "amqp", "http"};
    struct address_walk *walk = arg;
    bool all_local = walk->loopback_buses == walk->nodes;

    for (unsigned i = 0; i < TOPO_LISTENERS; i++) {
        char host[256], *advice;
        uint16_t port;

        if (n->endpoints[i].port == 0)
            continue;
        if (!topo_node_address(n, (enum topo_listener)i, host, sizeof(host), &port)) {
            advice = mem_printf("set %s.advertise on node %u, or name it in cluster.seeds by an address others can use", names[i], n->id);
            find(walk->out, "addresses", BAD, advice, "node %u has no address to advertise for %s", n->id, names[i]);
        } else if (is_loopback(host) && !all_local) {
            advice = mem_printf("set %s.advertise on node %u", names[i], n->id);
            find(walk->out, "addresses", BAD, advice, "node %u advertises %s:%u for %s to clients on other machines", n->id, host, port, names[i]);
        } else {
            continue;
        }
        walk->bad = true;
        mem_free(advice);
    }
    return true;
}

static void check_addresses(struct server *s, json_t *out)
{
    struct address_walk walk = {.out = out};
    const struct topology *v = topology_pin(s->topology);

    topo_each_node(v, count_bus, &walk);
    if (walk.nodes > 1) /* one node tells each client the address that the client came by */
        topo_each_node(v, check_node_addresses, &walk);
    topology_unpin(s->topology);
    if (!walk.bad && walk.nodes != 0)
        find(out, "addresses", OK, "", "%u node%s, each with addresses that can be advertised", walk.nodes, walk.nodes == 1 ? "" : "s");
}

/* ---- the other nodes -------------------------------------------------------------------------------------------------------- */

/* Of a seed that does not answer: no node of the cluster belongs there, as far as a majority knows. */
static bool is_no_member(struct server *s, const struct bus_peer_info *peer)
{
    bool member = topo_node_find(topology_pin(s->topology), peer->node_id) != NULL;

    topology_unpin(s->topology);
    return !member && server_has_majority(s);
}

static void find_replaced(json_t *out, const struct bus_peer_info *peer)
{
    find(out, "peers", WARN, ADVICE_EMPTY_DISK, "a node with another disk answers at %s, where node %u was", peer->address, peer->node_id);
}

json_t *server_network_cuts(struct server *s)
{
    struct network_cut cuts[CONNECTIVITY_CUTS_MAX];
    unsigned count = connectivity_cuts(s->internal->connectivity, cuts);
    json_t *pairs = json_array();

    for (unsigned i = 0; i < count; i++)
        json_array_append_new(pairs, json_pack("[I, I]", (json_int_t)cuts[i].from, (json_int_t)cuts[i].to));
    return pairs;
}

static const char *advice_for_peer(struct server *s, const struct bus_peer_info *peer)
{
    const struct topo_node *n = topo_node_find(topology_pin(s->topology), peer->node_id);
    bool fenced = n != NULL && n->state == TOPO_NODE_FENCED;

    topology_unpin(s->topology);
    if (peer->refused[0] != '\0')
        return "see the reason";
    return fenced ? ADVICE_NODE_DOWN : server_has_majority(s) ? ADVICE_NETWORK_CUT : "start it if it is down; " ADVICE_NETWORK_CUT;
}

static void check_peers(struct server *s, json_t *out)
{
    struct bus_peer_info peers[64];
    unsigned n, up = 0, unknown = 0;
    char who[24];

    if (s->bus == NULL)
        return;
    n = bus_peers(s->bus, peers, ARRAY_LEN(peers));
    n = n > ARRAY_LEN(peers) ? ARRAY_LEN(peers) : n;
    for (unsigned i = 0; i < n; i++) {
        if (peers[i].control_up && peers[i].data_up) {
            up++;
            continue;
        }
        if (peers[i].wrong_node) {
            find_replaced(out, &peers[i]);
            continue;
        }
        if (peers[i].refused[0] == '\0' && is_no_member(s, &peers[i])) {
            find(out, "peers", WARN, "start the node that belongs there; if it has moved or was removed, change cluster.seeds", "no node answers at %s, which cluster.seeds names", peers[i].address);
            unknown++;
            continue;
        }
        snprintf(who, sizeof(who), peers[i].node_id == 0 ? "a node" : "node %u", peers[i].node_id);
        find(out, "peers", BAD, advice_for_peer(s, &peers[i]),
             "no connection to %s at %s%s%s", who, peers[i].address, peers[i].refused[0] != '\0' ? ": " : "", peers[i].refused);
    }
    if (up + unknown == n && (up != 0 || n == 0))
        find(out, "peers", OK, "", "connected to %u other node%s", up, up == 1 ? "" : "s");
}

static void check_clocks(struct server *s, json_t *out)
{
    struct member_node_info nodes[64];
    int64_t worst = 0;
    int n;

    if (__atomic_load_n(&s->member, __ATOMIC_ACQUIRE) == NULL || topology_node_id(s->topology) == 0)
        return;
    n = member_nodes(s->member, nodes, ARRAY_LEN(nodes));
    if (n < 0) {
        find(out, "clocks", WARN, "try again when the cluster has a controller", "the clocks cannot be compared: %s", n == ERR_NO_LEADER ? "the cluster has no controller" : err_text(n));
        return;
    }
    for (int i = 0; i < MIN_OF(n, (int)ARRAY_LEN(nodes)); i++) {
        int64_t skew = nodes[i].clock_skew_ms < 0 ? -nodes[i].clock_skew_ms : nodes[i].clock_skew_ms;

        worst = MAX_OF(worst, skew);
        if (skew > 500)
            find(out, "clocks", skew > 10000 ? BAD : WARN, ADVICE_CLOCK, "the clock of node %u is off by %lld ms", nodes[i].node_id,
                 (long long)nodes[i].clock_skew_ms);
    }
    if (worst <= 500)
        find(out, "clocks", OK, "", "clocks agree within %lld ms", (long long)worst);
}

/* ---- partitions --------------------------------------------------------------------------------------------------------------- */

uint32_t server_corrupt_replicas(struct server *s)
{
    struct replication_totals totals = {0};

    if (__atomic_load_n(&s->internal->replicating, __ATOMIC_ACQUIRE))
        replication_totals(s->internal->replication, &totals);
    return totals.damaged;
}

struct short_topics {
    const struct topology *view;
    unsigned count;
};

static bool count_short_topic(const struct topo_topic *t, void *arg)
{
    struct short_topics *found = arg;

    if (topo_topic_own_factor(found->view, t) == 0)
        found->count += topo_factor_is_below(found->view, t->replication_factor) || topo_factor_is_below_min_insync(found->view, t);
    return true;
}

/* The factor may have been lowered since the topics were created. */
static void check_requested_replicas(const struct topology *v, json_t *out)
{
    struct short_topics found = {.view = v};

    topo_each_topic(v, count_short_topic, &found);
    if (found.count != 0)
        find(out, "copies", WARN, "gomsgctl config set cluster.replication_factor N", "%u topics requested more replicas than cluster.replication_factor gives", found.count);
}

static void check_partitions(struct server *s, json_t *out)
{
    const struct topology *v = topology_pin(s->topology);
    uint32_t factor = v->replication_factor == 0 ? 3 : v->replication_factor, few = 0;
    uint32_t led = 0, me = topology_node_id(s->topology), workers = workers_client_count(s->workers);

    for (uint32_t i = 0; i < v->total_partitions; i++) {
        const struct topo_partition *p = topo_partition_at(v, i);

        if (p == NULL)
            continue;
        led += p->leader == me;
        few += p->replica_count < (p->factor != 0 && p->use != TOPO_USE_FREE ? p->factor : factor);
    }
    check_requested_replicas(v, out);
    topology_unpin(s->topology);
    if (few != 0 && server_is_clustered(s))
        find(out, "copies", WARN, "start more nodes; or, if fewer replicas are enough: gomsgctl config set cluster.replication_factor N", "%u partitions have fewer replicas than cluster.replication_factor (%u)", few, factor);
    if (led != 0 && led < 4 * workers)
        find(out, "parallelism", WARN, "a partition is used by one thread at a time: add partitions with gomsgctl config set cluster.total_partitions N", "this node leads %u partitions for %u worker threads", led, workers);
}

/* ---- this machine ---------------------------------------------------------------------------------------------------------------- */

static void check_disk(struct server *s, json_t *out)
{
    const char *dir = s->config->node_data_dir;
    struct statvfs v;
    struct statfs f;
    uint64_t free_bytes, reserve = (uint64_t)s->config->log_disk_reserve;

    if (statvfs(dir, &v) < 0 || statfs(dir, &f) < 0) {
        find(out, "disk", BAD, "", "%s: %s", dir, strerror(errno));
        return;
    }
    free_bytes = (uint64_t)v.f_bavail * v.f_frsize;
    if (free_bytes < reserve)
        find(out, "disk", BAD, ADVICE_DISK_SPACE, "%s has %llu MiB left, less than log.disk_reserve", dir, (unsigned long long)(free_bytes >> 20));
    else if (limits_lack_inodes(s->config))
        find(out, "disk", BAD, ADVICE_INODES, "%s is out of inodes", dir);
    else if (free_bytes < 4 * reserve || v.f_bavail < v.f_blocks / 10)
        find(out, "disk", WARN, ADVICE_DISK_SPACE, "%s has %llu MiB left", dir, (unsigned long long)(free_bytes >> 20));
    else
        find(out, "disk", OK, "", "%s has %llu MiB left", dir, (unsigned long long)(free_bytes >> 20));
    switch ((unsigned long)f.f_type) {
    case 0x01021994: /* tmpfs */
        find(out, "file system", WARN, "put node.data_dir on a disk", "%s is in memory (tmpfs): nothing survives a reboot", dir);
        break;
    case 0x6969: /* NFS */
        find(out, "file system", WARN, "put node.data_dir on a local disk", "%s is on NFS, where fsync may not be reliable", dir);
        break;
    default:
        break;
    }
    if (log_store_health(s->logs) != 0)
        find(out, "disk", BAD, ADVICE_DISK_FAILED, "an fsync failed (%s): disk failure: this node rejects all writes", err_name(log_store_health(s->logs)));
    if (log_store_suspects(s->logs) != 0)
        find(out, "disk", BAD, "the server log names the files. A partition with replicas fetches them again automatically; check the disk, and back up data that has no replica", "%u logs have a segment that fails its checksum", log_store_suspects(s->logs));
}

/* A number of /proc or /sys; -1: not to be had. */
static long long number_of(const char *path)
{
    struct buf b = {0};
    long long v = -1;

    if (file_read(path, 4096, &b) == 0) {
        buf_put_u8(&b, 0);
        if (sscanf((const char *)b.data, "%lld", &v) != 1)
            v = -1;
    }
    buf_fini(&b);
    return v;
}

static void find_limit(void *arg, const char *finding, const char *advice)
{
    find(arg, "limits", WARN, advice, "%s", finding);
}

static void check_limits(struct server *s, json_t *out)
{
    long long backlog = number_of("/proc/sys/net/core/somaxconn");
    struct buf b = {0};
    bool all = limits_check(s->config, find_limit, out) == 0;

    if (backlog >= 0 && backlog < 511) {
        find(out, "limits", WARN, "sysctl -w net.core.somaxconn=4096", "net.core.somaxconn is %lld: bursts of connections are dropped", backlog);
        all = false;
    }
    if (file_read("/sys/kernel/mm/transparent_hugepage/enabled", 256, &b) == 0) {
        buf_put_u8(&b, 0);
        if (strstr((const char *)b.data, "[always]") != NULL) {
            find(out, "limits", WARN, "echo madvise > /sys/kernel/mm/transparent_hugepage/enabled", "transparent huge pages are always used: memory grows beyond what the keys need");
            all = false;
        }
    }
    buf_fini(&b);
    if (all)
        find(out, "limits", OK, "", "file descriptors, mappings and backlog suffice");
}

/* Options that the cluster keeps for all nodes (cluster_options.c). */
static void check_shared(struct server *s, json_t *out)
{
    for (unsigned i = 0; i < config_option_count(); i++) {
        struct buf own = {0}, where = {0}, value = {0};
        struct config_option o;
        char name[80], advice[240];

        config_option_at(i, &o);
        snprintf(name, sizeof(name), "%s.%s", o.section, o.name);
        if (o.shared && config_differs(s->config, name, &own, &where) && config_get(s->config, name, &value) == 0) {
            snprintf(advice, sizeof(advice), "to change it on all nodes, run gomsgctl config set %s %.*s; or put the cluster's value in the file", name, (int)own.len, (const char *)own.data);
            find(out, "settings", WARN, advice, "%s is %.*s in this cluster, and not %.*s as configured on this node (%.*s)", name, (int)value.len, (const char *)value.data, (int)own.len,
                 (const char *)own.data, (int)where.len, (const char *)where.data);
        }
        buf_fini(&own);
        buf_fini(&where);
        buf_fini(&value);
    }
}

static void check_databases(struct server *s, json_t *out)
{
    struct hidden_databases hidden = hidden_databases_find(s);
    char advice[80];

    if (hidden.keys == 0)
        return;
    snprintf(advice, sizeof(advice), "raise %s to %u", hidden.option, hidden.needed);
    find(out, "settings", WARN, advice, "keys in databases beyond the configured number: %llu",
         (unsigned long long)hidden.keys);
}

static void check_settings(struct server *s, json_t *out)
{
    check_shared(s, out);
    check_databases(s, out);
    if (CONFIG_GET(s->config, log_fsync) == LOG_FSYNC_NEVER)
        find(out, "settings", WARN, "log.fsync: interval limits the data lost if all replicas lose power", "log.fsync is never");
    if (CONFIG_GET(s->config, security_allow_unauthenticated))
        find(out, "settings", WARN, "keep the ports behind a firewall", "security.allow_unauthenticated lets other machines reach listeners without authentication");
    if (s->config->security_development)
        find(out, "settings", WARN, "remove it outside development", "security.development opens all protocols and administration to every client");
    if (s->config->security_guest == CONFIG_GUEST_OPEN)
        find(out, "settings", WARN, "create users with their own passwords, and set security.guest: local", "security.guest is open, so guest can log in as an administrator from any address");
    if (s->config->security_open_protocols.count != 0)
        find(out, "settings", WARN, "keep the ports behind a firewall", "security.open_protocols admits remote clients without authentication");
    if (config_has_open_listener(s->config))
        find(out, "settings", WARN, "keep the ports behind a firewall", "security.listeners admits remote clients without authentication");
    if (s->bus != NULL && s->config->cluster_secret[0] == '\0')
        find(out, "settings", WARN, "set cluster.secret, the same on every node", "nodes do not have to prove that they belong to this cluster, and their traffic is not encrypted");
}

static void check_key_layout(struct server *s, json_t *out)
{
    json_t *mode = admin_keys_mode(s, 0, NULL, NULL);
    const char *reason = json_string_value(json_object_get(mode, "reason"));

    if (reason[0] != '\0')
        find(out, "settings", WARN, "remove the cause, or set resp.mode back", "resp.mode is not applied: %s", reason);
    json_decref(mode);
}

static void check_link(struct server *s, json_t *out)
{
    json_t *rows = admin_link_list(s, 0, NULL, NULL);
    const char *name, *role, *state;

    if (json_unpack(rows, "[{s:s, s:s, s:s}]", "name", &name, "role", &role, "state", &state) == 0) {
        bool healthy = strcmp(state, "following") == 0;

        find(out, "link", healthy ? OK : WARN, healthy ? "" : "see gomsgctl why link", "this cluster is the %s of link %s, which is %s",
             strcmp(role, "source") == 0 ? "source" : "read-only standby", name, state);
    }
    json_decref(rows);
}

json_t *admin_doctor(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    json_t *out = json_array();

    (void)argc;
    (void)argv;
    (void)why;
    check_addresses(s, out);
    check_peers(s, out);
    check_clocks(s, out);
    check_partitions(s, out);
    check_link(s, out);
    check_disk(s, out);
    check_limits(s, out);
    server_check_tls(s, out);
    doctor_check_access(s, out);
    doctor_check_token_keys(s, out);
    doctor_check_patterns(s, out);
    doctor_check_bucket(s, out);
    check_settings(s, out);
    doctor_check_no_effect(s, out);
    doctor_check_shovels(s, out);
    check_key_layout(s, out);
    findings_add_to_doctor(s, out);
    return out;
}
