/* GOMSG cluster: what people ask about nodes and partitions, and the two things an administrator may do to leaderships. On the admin thread. */
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/thread.h"
#include "cluster/bus/bus.h"
#include "cluster/member/member.h"
#include "cluster/replicate/replicate.h"
#include "cluster/topology/empty_replicas.h"
#include "cluster/topology/identity.h"
#include "cluster/rpc/connectivity.h"
#include "cluster/topology/placement.h"
#include "partition/standby.h"
#include "server/common/lost_partitions.h"
#include "server/findings/findings.h"
#include "server/internal.h"
#include "server/status/status.h"

enum { NODES_MAX = 256, TRANSFER_MS = 5000 };

static const char *const state_names[] = {"joining", "active", "failed", "draining"};

/* ---- what is wrong -------------------------------------------------------------------------------------------------------- */

struct health {
    const struct server *s;
    json_t *reasons;
    unsigned nodes, active, partitions, led, whole, quorum; /* quorum: enough are in sync for writes of level quorum */
    unsigned adding, voters, cuts;
    unsigned unfit; /* nodes that cannot take their share now */
    unsigned damaged, out; /* what this node had the only copy of and lost to its disk; of these, partitions */
    bool majority; /* else what is counted here is what was so when this node heard of the others last */
};

#define NAME_OF(n) (int)MIN_OF((n)->name.len, 64u), (const char *)(n)->name.data

static void add_reason(struct health *h, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
static void add_reason(struct health *h, const char *fmt, ...)
{
    char text[1100];
    va_list ap;

    va_start(ap, fmt);
    vsnprintf(text, sizeof(text), fmt, ap);
    va_end(ap);
    json_array_append_new(h->reasons, admin_json_slice(slice_str(text)));
}

/* Without a majority nobody is fenced, so the states of nodes stay as they were. */
static bool is_missed(const struct server *s, uint32_t node)
{
    struct bus_peer_info peers[64];
    unsigned n = s->bus == NULL || server_has_majority(s) ? 0 : bus_peers(s->bus, peers, ARRAY_LEN(peers));

    for (unsigned i = 0; i < n && i < ARRAY_LEN(peers); i++)
        if (peers[i].node_id == node && node != topology_node_id(s->topology))
            return !peers[i].control_up;
    return false;
}

static bool count_node(const struct topo_node *n, void *arg)
{
    struct health *h = arg;
    bool alive = n->state == TOPO_NODE_ACTIVE || n->state == TOPO_NODE_DRAINING;
    /* Of itself a node knows better, and alone nobody else does. */
    bool full = n->id == topology_node_id(h->s->topology) ? n->full || !log_store_may_grow(h->s->logs) : n->full;

    h->nodes++;
    h->active += alive && !is_missed(h->s, n->id);
    h->unfit += alive && (full || n->building || n->slow || n->clock_off);
    if (!alive)
        add_reason(h, n->state == TOPO_NODE_JOINING ? "node %u (%.*s) is joining" : "node %u (%.*s) is down: start it, or check why it is unreachable", n->id, NAME_OF(n));
    if (alive && full)
        add_reason(h, "the disk of node %u (%.*s) is full: less than log.disk_reserve is free; free disk space there", n->id, NAME_OF(n));
    if (alive && n->building)
        add_reason(h, "node %u (%.*s) is loading its data and leads afterwards", n->id, NAME_OF(n));
    if (alive && n->slow)
        add_reason(h, "node %u (%.*s) is slow: its disk or its replication is stalled", n->id, NAME_OF(n));
    if (alive && n->clock_off)
        add_reason(h, "the clock of node %u (%.*s) is off by more than 10 s: set it", n->id, NAME_OF(n));
    return true;
}

enum { DAMAGE_NAMED_MAX = 16 };

static void add_damage(void *arg, const char *what)
{
    struct health *h = arg;

    if (h->damaged++ < DAMAGE_NAMED_MAX)
        add_reason(h, "%s", what);
}

static void add_cuts(struct health *h, const struct topology *v)
{
    struct network_cut cuts[CONNECTIVITY_CUTS_MAX];
    unsigned count = connectivity_cuts(h->s->internal->connectivity, cuts);

    for (unsigned i = 0; i < count; i++) {
        const struct topo_node *from = topo_node_find(v, cuts[i].from), *to = topo_node_find(v, cuts[i].to);

        if (from == NULL || to == NULL)
            continue;
        h->cuts++;
        add_reason(h, "node %u (%.*s) cannot connect to node %u (%.*s): check the network, firewall and DNS between them", from->id, NAME_OF(from), to->id, NAME_OF(to));
    }
}

static struct health health_of(struct server *s, const struct topology *v)
{
    struct health h = {.s = s, .reasons = json_array(), .majority = server_has_majority(s)};
    struct topology_group g;
    unsigned given_up = 0;

    topo_each_node(v, count_node, &h);
    add_cuts(&h, v);
    topology_group_get(s->topology, &g);
    for (unsigned i = 0; i < MIN_OF(g.count, (unsigned)ARRAY_LEN(g.members)); i++)
        h.voters += g.members[i].voter && topo_node_find(v, g.members[i].node_id) != NULL; /* a removed node leaves the group later */
    for (uint32_t i = 0; i < v->total_partitions; i++) {
        const struct topo_partition *p = topo_partition_at(v, i);
        struct topo_replica_set insync;

        if (p == NULL)
            break;
        h.partitions++;
        if (server_partition_is_lost(s, v, i)) {
            h.out++;
            continue;
        }
        if (p->leader == 0 && (p->insync | p->eligible | p->last_known) == 0 && given_up++ < DAMAGE_NAMED_MAX)
            add_reason(&h, "the last replicas of partition %u are corrupt: restore their files and restart their nodes if you can, then gomsgctl partition recover %u --accept-loss", i, i);
        insync = topo_insync(p);
        h.led += p->leader != 0;
        h.whole += p->leader != 0 && insync.count == p->replica_count && p->adding_count == 0;
        h.quorum += p->leader != 0 && insync.count >= topo_partition_min_insync(v, p);
        h.adding += p->adding_count;
    }
    server_damage(s, v, add_damage, &h);
    if (log_store_health(s->logs) != 0)
        add_reason(&h, "an fsync of this node's disk failed (%s): it no longer accepts writes; replace the disk", err_text(log_store_health(s->logs)));
    return h;
}

/* A node that has joined has its copies before its vote. Until three vote, the topology survives no loss. */
static bool votes_lack(const struct health *h)
{
    return h->nodes > 1 && h->voters < MIN_OF(h->nodes, 3u);
}

static bool is_healthy(const struct health *h)
{
    return h->majority && !votes_lack(h) && h->partitions != 0 && h->whole == h->partitions && h->active == h->nodes && h->unfit == 0 && h->cuts == 0 && h->damaged == 0 && log_store_health(h->s->logs) == 0;
}

/* Nodes that are gone with the majority are not fenced: nobody is left to do it. */
static void add_no_majority(struct health *h)
{
    struct bus_peer_info peers[64];
    unsigned n = h->s->bus == NULL ? 0 : MIN_OF(bus_peers(h->s->bus, peers, ARRAY_LEN(peers)), (unsigned)ARRAY_LEN(peers));
    char missing[800] = "";

    for (unsigned i = 0; i < n; i++) {
        size_t at = strlen(missing);

        if (!peers[i].control_up && peers[i].node_id != 0)
            snprintf(missing + at, sizeof(missing) - at, "%s node %u at %s", at == 0 ? "; no connection to" : ",", peers[i].node_id, peers[i].address);
    }
    add_reason(h, "this node reaches no majority of the cluster: it refuses writes, and the rest of this answer may be stale%s", missing);
}

/* There are no partitions: this node is in no cluster, or has not heard from its cluster since it started. */
static void add_phase(struct health *h, const struct topology *v)
{
    struct topology_group g;

    topology_group_get(h->s->topology, &g);
    if (g.phase == TOPOLOGY_LOADING)
        add_reason(h, "this node has not reached its cluster since it started: %s", g.text);
    else if (v->nodes.count == 0)
        add_reason(h, "the cluster is not formed yet: %s", g.text);
    else
        add_reason(h, "the partitions are not placed yet");
}

/* Takes the reasons. */
static json_t *health_json(const struct topology *v, struct health *h)
{
    json_t *o;

    if (h->partitions == 0)
        add_phase(h, v);
    if (!h->majority && h->partitions != 0)
        add_no_majority(h);
    if (votes_lack(h) && h->partitions != 0)
        add_reason(h, "only %u of %u nodes vote so far: keep those running", h->voters, h->nodes);
    if (h->damaged > DAMAGE_NAMED_MAX)
        add_reason(h, "%u more are out of service", h->damaged - DAMAGE_NAMED_MAX);
    if (h->led + h->out < h->partitions)
        add_reason(h, "%u partitions have no leader", h->partitions - h->led - h->out);
    if (h->quorum < h->led)
        add_reason(h, "%u partitions refuse writes at ack level quorum: too few replicas are in sync", h->led - h->quorum);
    if (h->whole < h->led)
        add_reason(h, "%u partitions have replicas that are not in sync", h->led - h->whole);
    o = json_pack("{s:b, s:i, s:i, s:i, s:i, s:i, s:i}", "healthy", is_healthy(h), "nodes", (int)h->nodes, "active", (int)h->active, "partitions", (int)h->partitions, "led", (int)h->led, "quorum",
                  (int)h->quorum, "whole", (int)h->whole);
    json_object_set_new(o, "majority", json_boolean(h->majority));
    json_object_set_new(o, "reasons", h->reasons);
    return o;
}

json_t *admin_cluster_health(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    const struct topology *v = topology_pin(s->topology);
    struct health h = health_of(s, v);
    json_t *o = health_json(v, &h);

    (void)argc, (void)argv, (void)why;
    topology_unpin(s->topology);
    return o;
}

json_t *admin_cluster_status(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    const struct topology *v = topology_pin(s->topology);
    struct health h = health_of(s, v);
    struct topology_group g;
    char cluster[33];
    json_t *o;

    (void)argc, (void)argv, (void)why;
    topology_group_get(s->topology, &g);
    identity_hex(v->cluster_id, cluster);
    o = json_pack("{s:s, s:i, s:i, s:I, s:s, s:b, s:i, s:i}", "cluster_id", cluster, "node_id", (int)topology_node_id(s->topology), "controller", (int)topology_controller(s->topology), "term", (json_int_t)g.term, "phase",
                  g.text, "lease", partitions_lease_ok(s->partitions), "replication_factor", (int)(v->replication_factor == 0 ? 3 : v->replication_factor), "feature_level", (int)v->level);
    json_object_set_new(o, "health", health_json(v, &h));
    topology_unpin(s->topology);
    return o;
}

/* ---- nodes ------------------------------------------------------------------------------------------------------------------ */

struct listing {
    struct server *s;
    const struct topology *v;
    json_t *rows;
    const struct member_node_info *infos;
    int info_count;
};

static json_t *address_json(const struct topo_node *n, enum topo_listener l)
{
    char host[256], text[300];
    uint16_t port;

    if (!topo_node_address(n, l, host, sizeof(host), &port))
        return json_string("");
    snprintf(text, sizeof(text), strchr(host, ':') != NULL ? "[%s]:%u" : "%s:%u", host, port);
    return json_string(text);
}

static bool add_node(const struct topo_node *n, void *arg)
{
    struct listing *l = arg;
    json_t *row = json_pack("{s:i, s:s, s:I}", "node", (int)n->id, "state", state_names[n->state], "epoch", (json_int_t)n->epoch);
    unsigned leads = 0, replicas = 0;
    char notes[160];

    for (uint32_t i = 0; i < l->v->total_partitions; i++) {
        const struct topo_partition *p = topo_partition_at(l->v, i);

        leads += p != NULL && p->leader == n->id;
        replicas += p != NULL && topo_is_replica(p, n->id);
    }
    snprintf(notes, sizeof(notes), "%s%s%s%s%s%s%s%s", is_missed(l->s, n->id) ? "no connection " : "",
             n->id == topology_controller(l->s->topology) ? "controller " : "", n->drain == TOPO_DRAIN_LEADERS ? "gives leaderships up " : n->drain == TOPO_DRAIN_REPLICAS ? "gives replicas up " : "", n->slow ? "slow " : "", n->clock_off ? "clock off " : "", n->full ? "disk full " : "", n->building ? "builds its memory " : "", n->unclean ? "started after a crash " : "");
    if (notes[0] != '\0')
        notes[strlen(notes) - 1] = '\0';
    json_object_set_new(row, "name", admin_json_slice(n->name));
    json_object_set_new(row, "rack", admin_json_slice(n->rack));
    json_object_set_new(row, "address", address_json(n, TOPO_BUS));
    json_object_set_new(row, "resp", address_json(n, TOPO_RESP));
    json_object_set_new(row, "kafka", address_json(n, TOPO_KAFKA));
    json_object_set_new(row, "amqp", address_json(n, TOPO_AMQP));
    json_object_set_new(row, "http", address_json(n, TOPO_HTTP));
    json_object_set_new(row, "resp_tls", address_json(n, TOPO_RESP_TLS));
    json_object_set_new(row, "kafka_tls", address_json(n, TOPO_KAFKA_TLS));
    json_object_set_new(row, "amqp_tls", address_json(n, TOPO_AMQP_TLS));
    json_object_set_new(row, "http_tls", address_json(n, TOPO_HTTP_TLS));
    json_object_set_new(row, "leads", json_integer(leads));
    json_object_set_new(row, "replicas", json_integer(replicas));
    json_object_set_new(row, "notes", json_string(notes));
    for (int i = 0; i < l->info_count; i++) {
        const struct member_node_info *x = &l->infos[i];

        if (x->node_id != n->id)
            continue;
        if (x->heard_ms_ago >= 0)
            json_object_set_new(row, "heard_ms", json_integer(x->heard_ms_ago));
        json_object_set_new(row, "sync_age_ms", json_integer(x->condition.sync_age_ms));
        json_object_set_new(row, "replication_age_ms", json_integer(x->condition.replication_age_ms));
        json_object_set_new(row, "skew_ms", json_integer(x->clock_skew_ms));
        if (x->condition.disk_free != 0)
            json_object_set_new(row, "disk_free", json_integer((json_int_t)x->condition.disk_free));
        json_object_set_new(row, "unapplied", json_integer((json_int_t)x->condition.unapplied));
    }
    json_array_append_new(l->rows, row);
    return true;
}

json_t *admin_cluster_nodes(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    struct member_node_info infos[NODES_MAX];
    struct listing l = {.s = s, .rows = json_array(), .infos = infos};

    (void)argc, (void)argv, (void)why;
    /* Without a controller the rest is shown still. */
    if (__atomic_load_n(&s->member, __ATOMIC_ACQUIRE) != NULL)
        l.info_count = member_nodes(s->member, infos, NODES_MAX);
    l.v = topology_pin(s->topology);
    topo_each_node(l.v, add_node, &l);
    topology_unpin(s->topology);
    return l.rows;
}

/* ---- partitions ---------------------------------------------------------------------------------------------------------------- */

static json_t *set_json(const struct topo_replica_set *set)
{
    char text[TOPO_REPLICAS_MAX * 12 + 1] = "";

    for (unsigned i = 0; i < set->count; i++)
        snprintf(text + strlen(text), sizeof(text) - strlen(text), "%s%u", i == 0 ? "" : ",", set->nodes[i]);
    return json_string(text);
}

static const char *partition_health(const struct server *s, const struct topology *v, const struct topo_partition *p)
{
    struct topo_replica_set insync = topo_insync(p);

    if (topo_awaited_for_keys(v, p).count != 0)
        return "offline: waits for a replica with the cached keys";
    if (p->leader == 0)
        return p->insync != 0     ? "offline: waits for an in-sync replica" :
               p->eligible != 0   ? "offline: waits for an eligible replica" :
               p->last_known != 0 ? "offline: waits for all last known replicas" :
                                    "offline: the last copies are damaged; gomsgctl partitions recover";
    if (!server_has_majority(s))
        return "unknown: no majority";
    if (topo_is_recovering(p))
        return "recovering";
    if (insync.count < topo_partition_min_insync(v, p))
        return "below min_insync";
    return insync.count < p->replica_count ? "degraded" : p->adding_count != 0 ? "adding" : "ok";
}

json_t *admin_cluster_partitions(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    static const char *const roles[] = {"none", "follower", "opening", "leader", "parked"};
    const struct topology *v = topology_pin(s->topology);
    json_t *rows = json_array();

    (void)argc, (void)argv, (void)why;
    for (uint32_t i = 0; i < v->total_partitions; i++) {
        const struct topo_partition *p = topo_partition_at(v, i);
        struct topo_replica_set sets[5];
        struct replica_info lags[TOPO_REPLICAS_MAX];
        unsigned n;
        uint64_t records = 0, ms = 0;
        json_t *row;

        if (p == NULL)
            break;
        sets[0] = topo_replicas(p);
        sets[1] = topo_insync(p);
        sets[2] = topo_eligible(p);
        sets[3] = topo_last_known(p);
        sets[4] = topo_adding(p);
        row = json_pack("{s:i, s:i, s:i, s:I, s:o, s:o, s:o, s:o, s:o, s:s, s:s}", "partition", (int)i, "leader", (int)p->leader, "epoch", (int)p->epoch, "version", (json_int_t)p->version, "replicas", set_json(&sets[0]),
                        "insync", set_json(&sets[1]), "eligible", set_json(&sets[2]), "last_known", set_json(&sets[3]), "adding", set_json(&sets[4]), "health", partition_health(s, v, p), "role",
                        roles[partition_role_for_reads(partitions_get(s->partitions, i))]);
        json_object_set_new(row, "use", json_string(topo_partition_use_name(p)));
        if (__atomic_load_n(&s->internal->replicating, __ATOMIC_ACQUIRE) && p->leader == topology_node_id(s->topology)) {
            n = replication_replicas(s->internal->replication, i, lags, TOPO_REPLICAS_MAX);
            for (unsigned k = 0; k < n && k < TOPO_REPLICAS_MAX; k++) {
                records = MAX_OF(records, lags[k].lag_records);
                ms = MAX_OF(ms, lags[k].lag_ms);
            }
            json_object_set_new(row, "lag_records", json_integer((json_int_t)records));
            json_object_set_new(row, "lag_ms", json_integer((json_int_t)ms));
        }
        json_array_append_new(rows, row);
    }
    topology_unpin(s->topology);
    return rows;
}

/* ---- events -------------------------------------------------------------------------------------------------------------------- */

json_t *admin_cluster_events(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    int64_t count = 100;
    struct member_event *events;
    json_t *rows;
    unsigned n;

    if (argc == 1 && (!slice_to_i64(argv[0], &count) || count < 1 || count > 1000)) {
        buf_put_str(why, "COUNT must be a number from 1 to 1000");
        return NULL;
    }
    rows = json_array();
    events = mem_alloc((size_t)count * sizeof(events[0]));
    n = __atomic_load_n(&s->member, __ATOMIC_ACQUIRE) == NULL ? 0 : member_events(s->member, events, (unsigned)count);
    for (unsigned i = 0; i < n; i++) {
        char text[CLOCK_TEXT];

        json_array_append_new(rows, json_pack("{s:s, s:s}", "time", clock_text(events[i].wall_ms, text), "event", events[i].text));
    }
    mem_free(events);
    findings_add_events(s, rows, (size_t)count);
    return rows;
}

/* ---- leaderships ------------------------------------------------------------------------------------------------------------------ */

static bool partition_arg(struct server *s, struct slice arg, int64_t *ret, struct buf *why)
{
    if (slice_to_i64(arg, ret) && *ret >= 0 && *ret < partitions_count(s->partitions))
        return true;
    buf_printf(why, "a partition is a number from 0 to %u", partitions_count(s->partitions) - 1);
    return false;
}

static uint32_t leader_now(struct server *s, uint32_t partition)
{
    const struct topo_partition *p = topo_partition_at(topology_pin(s->topology), partition);
    uint32_t leader = p == NULL ? 0 : p->leader;

    topology_unpin(s->topology);
    return leader;
}

static bool has_copy(struct server *s, uint32_t partition, uint32_t node)
{
    const struct topo_partition *p = topo_partition_at(topology_pin(s->topology), partition);
    bool has = p != NULL && topo_is_replica(p, node);

    topology_unpin(s->topology);
    return has;
}

/* Why a node may not lead a partition, and what to do about it. */
static void say_unfit(struct server *s, uint32_t partition, uint32_t node, struct buf *why)
{
    const struct topology *v = topology_pin(s->topology);
    const struct topo_partition *p = topo_partition_at(v, partition);
    const struct topo_node *n = topo_node_find(v, node);

    if (n == NULL)
        buf_printf(why, "there is no node %u; gomsgctl node list lists them", node);
    else if (p == NULL || !topo_is_replica(p, node))
        buf_printf(why, "node %u has no replica of partition %u; gomsgctl partition list lists the replicas", node, partition);
    else if (n->drain != TOPO_DRAIN_NONE)
        buf_printf(why, "node %u is drained and leads no partitions; gomsgctl cluster undrain %u reverses that", node, node);
    else if (!topo_is_insync(p, node))
        buf_printf(why, "the replica of partition %u on node %u is not in sync; gomsgctl cluster health --wait waits for that", partition, node);
    else
        buf_printf(why, "node %u is not eligible to lead now; gomsgctl cluster health says why", node);
    topology_unpin(s->topology);
}

json_t *admin_cluster_transfer_leader(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    uint64_t until = clock_mono_us() + TRANSFER_MS * 1000ull;
    int64_t partition, to = 0;
    uint32_t target = 0, again;
    int err;

    if (!partition_arg(s, argv[0], &partition, why))
        return NULL;
    if (argc == 2 && (!slice_to_i64(argv[1], &to) || to < 1 || to > UINT32_MAX)) {
        buf_put_str(why, "a node is a number from 1; gomsgctl node list lists them");
        return NULL;
    }
    if (__atomic_load_n(&s->member, __ATOMIC_ACQUIRE) == NULL) {
        buf_put_str(why, "this node is standalone: it leads every partition");
        return NULL;
    }
    err = member_transfer(s->member, (uint32_t)partition, (uint32_t)to, &target);
    if (err == ERR_INELIGIBLE && to == 0)
        buf_put_str(why, "no other replica of the partition is in sync and eligible to lead");
    else if (err == ERR_INELIGIBLE)
        say_unfit(s, (uint32_t)partition, (uint32_t)to, why);
    else if (err < 0)
        buf_put_str(why, err_text(err));
    if (err < 0)
        return NULL;
    /* A leader gives a handover up rather than keep writes waiting; a moment later it may well do.
     * A target that is unfit for a moment is waited for, one that has lost its copy is not. */
    for (unsigned i = 1; leader_now(s, (uint32_t)partition) != target && clock_mono_us() < until; i++) {
        if (!has_copy(s, (uint32_t)partition, target)) {
            err = ERR_INELIGIBLE;
            break;
        }
        thread_sleep_ms(5);
        if (i % 150 == 0)
            err = member_transfer(s->member, (uint32_t)partition, target, &again);
    }
    if (leader_now(s, (uint32_t)partition) == target)
        return json_pack("{s:i, s:i}", "partition", (int)partition, "leader", (int)target);
    if (err == ERR_INELIGIBLE)
        say_unfit(s, (uint32_t)partition, target, why);
    else
        buf_printf(why, "the leader did not hand over within %d s: a replica may be too far behind, too many writes wait, or its in-memory queues are still being copied; it remains the leader", TRANSFER_MS / 1000);
    return NULL;
}

json_t *admin_partitions_recover(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    int64_t partition = UINT32_MAX;
    uint32_t recovered = 0, left = 0, emptied = 0;
    bool accept = false, allow_empty = false;
    int err;

    if (!slice_ieq(argv[0], "all") && !partition_arg(s, argv[0], &partition, why))
        return NULL;
    for (unsigned i = 1; i < argc; i++) {
        accept |= slice_ieq(argv[i], "--accept-loss");
        allow_empty |= slice_ieq(argv[i], "--allow-empty");
    }
    if (accept && argc != 2u + allow_empty) {
        buf_put_str(why, "the options are --accept-loss and --allow-empty");
        return NULL;
    }
    if (!accept) {
        buf_put_str(why, "data that only the absent replicas have will be lost; pass --accept-loss to continue without them");
        return NULL;
    }
    if (__atomic_load_n(&s->member, __ATOMIC_ACQUIRE) == NULL) {
        buf_put_str(why, "this node is standalone: its partitions have no other replicas");
        return NULL;
    }
    if (allow_empty)
        emptied = lost_partitions_start_empty(s, (uint32_t)partition, true);
    err = member_recover(s->member, (uint32_t)partition, &recovered, &left);
    if (err < 0) {
        buf_put_str(why, err == ERR_NO_LEADER ? "the cluster has no controller now: a majority of the voters must run" : err_text(err));
        return NULL;
    }
    return json_pack("{s:i, s:i}", "recovered", (int)(recovered + emptied), "left", (int)left);
}
