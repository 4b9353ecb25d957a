/* CLUSTER, ASKING, READONLY, READWRITE: https://redis.io/commands/?group=cluster
 *
 * Read from the topology, never from gossip. In cluster mode every node is a master, and may be one master's replica
 * at another address (replica_address.h). Primary mode is one shard. What an administrator
 * does there by hand (ADDSLOTS, SETSLOT, MEET ...) is the controller's work here: such commands are refused with
 * the name of the command to use. */
#include <openssl/evp.h>
#include <stdio.h>

#include "base/err.h"
#include "base/mem.h"
#include "cluster/topology/slot_map.h"
#include "protocols/resp/cluster.h"
#include "protocols/resp/forward/forward.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/primary/primary.h"
#include "protocols/resp/redisson.h"
#include "protocols/resp/replica_address.h"

/* StackExchange.Redis becomes a cluster client if CLUSTER NODES succeeds, and then refuses other databases and
 * commands with several slots. Its older versions tell their name only in the default client name. The
 * forwarding listener is for such clients: they may be unable to reach any other address. */
static bool must_stay_plain(const struct session *s)
{
    return (!s->is_handed_over && forward_has_accepted(s)) || (s->lib_name != NULL && strstr(s->lib_name, "SE.Redis") != NULL) ||
           (s->name != NULL && strstr(s->name, "SE.Redis") != NULL);
}

static bool is_on(struct exec *x)
{
    if (cluster_has_slots(x->w->front) || (cluster_on(x->w->front) && !must_stay_plain(x->s)))
        return true;
    reply_error(&x->r, "ERR This instance has cluster support disabled");
    return false;
}

/* NULL: an error was written. */
static const struct topology *view_of(struct exec *x)
{
    if (!is_on(x) || (at_replica_address(x->s) && replica_refuse_unlisted(x)))
        return NULL;
    return topology_view(x->w->front->o.topology);
}

/* The same for what clients route by. A node that is cut off may name leaders that are none any more, itself first of all, and a client that asks it again and again (redis-py keeps the order of its start
 * nodes) would never get away; refused, it asks the next one. CLUSTER NODES, for people, says what is known. */
static const struct topology *map_of(struct exec *x)
{
    const struct topology *v = view_of(x);

    if (v != NULL && !partitions_lease_ok(x->w->front->o.partitions)) {
        reply_err(&x->r, ERR_NO_LEASE);
        return NULL;
    }
    x->s->is_cluster_client |= v != NULL;
    return v;
}

void cmd_asking(struct exec *x)
{
    /* No slot is ever half here and half there, so there is nothing to be asked for. */
    if (is_on(x))
        reply_ok(&x->r);
}

void cmd_readonly(struct exec *x)
{
    if (!is_on(x))
        return;
    x->s->readonly = x->s->is_cluster_client = true;
    reply_ok(&x->r);
}

void cmd_readwrite(struct exec *x)
{
    if (!is_on(x))
        return;
    x->s->readonly = false;
    reply_ok(&x->r);
}

/* ---- names of nodes and shards ---- */

enum { NODE_ID_LEN = 40 };

enum id_kind { ID_MASTER, ID_REPLICA = 'r', ID_SHARD = 's' };

/* 40 hex digits: SHA-1 of the cluster id, the kind and the node id. */
static void redis_id(const struct topology *v, uint32_t node, enum id_kind kind, char ret[NODE_ID_LEN + 1])
{
    uint8_t text[16 + 1 + 4], sum[EVP_MAX_MD_SIZE];
    size_t n = 16;

    memcpy(text, v->cluster_id, 16);
    if (kind != ID_MASTER)
        text[n++] = (uint8_t)kind;
    be32_put(text + n, node);
    CHECK(EVP_Digest(text, n + 4, sum, NULL, EVP_sha1(), NULL) == 1);
    for (int i = 0; i < NODE_ID_LEN / 2; i++)
        snprintf(ret + i * 2, 3, "%02x", sum[i]);
}

/* ---- walking nodes and ranges ---- */

/* An address as clients see it. */
struct member {
    const struct topo_node *node; /* borrowed */
    uint32_t master;              /* 0: it is a master */
    char id[NODE_ID_LEN + 1];
    char host[256]; /* empty: unknown */
    uint16_t port;
};

/* The masters by node id, each followed by its node's replica address if that is listed. */
struct members {
    struct session *s;
    const struct topology *v;
    struct member *list; /* owned */
    size_t count, cap;
    bool lists_self; /* the client's node is listed even if it cannot serve reads */
};

static void add_member(struct members *all, const struct topo_node *n, uint32_t master)
{
    struct member *m;

    if (all->count == all->cap) {
        all->cap = MAX_OF(all->cap * 2, (size_t)8);
        all->list = mem_realloc(all->list, all->cap * sizeof(all->list[0]));
    }
    m = &all->list[all->count++];
    *m = (struct member){.node = n, .master = master};
    redis_id(all->v, n->id, master == 0 || primary_mode(all->s->w->front) ? ID_MASTER : ID_REPLICA, m->id);
    if (!(master == 0 ? cluster_node_address : replica_node_address)(all->s, n, m->host, sizeof(m->host), &m->port))
        m->host[0] = '\0';
}

/* A replica outside the ISR may be loading or far behind. */
static void add_primary_mode_node(struct members *all, const struct topo_node *n)
{
    const struct topo_partition *p = topo_partition_at(all->v, PRIMARY_PARTITION);

    if (p == NULL || p->leader == 0)
        return;
    if (p->leader == n->id)
        add_member(all, n, 0);
    else if ((cluster_node_is_up(n) && topo_is_insync(p, n->id)) || (all->lists_self && n->id == session_node(all->s)))
        add_member(all, n, p->leader);
}

static bool add_node(const struct topo_node *n, void *arg)
{
    struct members *all = arg;
    uint32_t master = replica_master_of(all->v, n);

    if (primary_mode(all->s->w->front)) {
        add_primary_mode_node(all, n);
        return true;
    }
    add_member(all, n, 0);
    if (master != 0)
        add_member(all, n, master);
    return true;
}

static struct members members_of(const struct exec *x, const struct topology *v)
{
    struct members all = {.s = x->s, .v = v, .lists_self = x->cmd->id == COMMAND_CLUSTER_NODES};

    topo_each_node(v, add_node, &all);
    return all;
}

#define EACH_MEMBER(m, all) for (const struct member *m = (all)->list; m != (all)->list + (all)->count; m++)

static bool is_master(const struct member *m, uint32_t node)
{
    return m->master == 0 && m->node->id == node;
}

/* Writes an array element for the master and then for each of its replicas. Returns their number. */
static size_t reply_shard_members(struct exec *x, const struct members *all, uint32_t master,
                                  void (*write)(struct exec *x, const struct member *m))
{
    size_t n = 0;

    for (int replicas = 0; replicas < 2; replicas++) {
        EACH_MEMBER(m, all) {
            if (replicas ? m->master == master : is_master(m, master)) {
                write(x, m);
                n++;
            }
        }
    }
    return n;
}

/* A run of slots with one leader. */
struct range {
    uint32_t leader, first, last;
};

static uint32_t leader_of_slot(const struct topology *v, uint32_t slot)
{
    const struct topo_partition *p = topo_partition_at(v, topo_slot_owner(v, slot));

    return p == NULL || topo_node_find(v, p->leader) == NULL ? 0 : p->leader;
}

/* The next range with a leader from slot *at on; false: no more. */
static bool next_range(const struct members *all, uint32_t *at, struct range *ret)
{
    const struct topology *v = all->v;

    if (primary_mode(all->s->w->front)) {
        *ret = (struct range){.leader = *at == 0 ? primary_node(all->s->w->front) : 0, .last = SLOT_COUNT - 1};
        *at = SLOT_COUNT;
        return ret->leader != 0;
    }
    while (*at < SLOT_COUNT && leader_of_slot(v, *at) == 0)
        *at = topo_slot_run_end(v, *at);
    if (*at == SLOT_COUNT)
        return false;
    *ret = (struct range){.leader = leader_of_slot(v, *at), .first = *at};
    while (*at < SLOT_COUNT && leader_of_slot(v, *at) == ret->leader)
        *at = topo_slot_run_end(v, *at);
    ret->last = *at - 1;
    return true;
}

/* ---- SLOTS ---- */

static void slots_node(struct exec *x, const struct member *m)
{
    reply_array(&x->r, 4);
    if (m->host[0] == '\0')
        reply_null(&x->r); /* "unknown endpoint": never an empty host, which some clients dial for ever */
    else
        reply_bulk_str(&x->r, m->host);
    reply_int(&x->r, m->port);
    reply_bulk_str(&x->r, m->id);
    reply_array(&x->r, 0);
}

void cmd_cluster_slots(struct exec *x)
{
    const struct topology *v = map_of(x);
    size_t count = 0, at_reply;
    struct members all;
    struct range r;

    if (v == NULL)
        return;
    all = members_of(x, v);
    at_reply = reply_deferred_begin(&x->r);
    for (uint32_t at = 0; next_range(&all, &at, &r); count++) {
        size_t at_entry = reply_deferred_begin(&x->r);

        reply_int(&x->r, r.first);
        reply_int(&x->r, r.last);
        reply_deferred_array(&x->r, at_entry, 2 + reply_shard_members(x, &all, r.leader, slots_node));
    }
    reply_deferred_array(&x->r, at_reply, count);
    mem_free(all.list);
}

/* ---- SHARDS ---- */

static const char *host_text(const struct member *m)
{
    return m->host[0] != '\0' ? m->host : "?";
}

static void shards_node(struct exec *x, const struct member *m)
{
    reply_map(&x->r, conn_is_tls(x->s->c) ? 8 : 7);
    reply_bulk_str(&x->r, "id");
    reply_bulk_str(&x->r, m->id);
    reply_bulk_str(&x->r, "port");
    reply_int(&x->r, m->port);
    if (conn_is_tls(x->s->c)) { /* some clients look here, others take "port" */
        reply_bulk_str(&x->r, "tls-port");
        reply_int(&x->r, m->port);
    }
    reply_bulk_str(&x->r, "ip");
    reply_bulk_str(&x->r, host_text(m));
    reply_bulk_str(&x->r, "endpoint");
    reply_bulk_str(&x->r, host_text(m));
    reply_bulk_str(&x->r, "role");
    reply_bulk_str(&x->r, m->master == 0 ? "master" : "replica");
    /* Offsets belong to partitions, not to nodes: `gomsgctl cluster partitions` shows a replica's lag. */
    reply_bulk_str(&x->r, "replication-offset");
    reply_int(&x->r, 0);
    reply_bulk_str(&x->r, "health");
    reply_bulk_str(&x->r, cluster_node_is_up(m->node) ? "online" : "fail");
}

static size_t count_ranges(const struct members *all, uint32_t leader)
{
    size_t n = 0;
    struct range r;

    for (uint32_t at = 0; next_range(all, &at, &r);)
        n += r.leader == leader;
    return n;
}

void cmd_cluster_shards(struct exec *x)
{
    const struct topology *v = map_of(x);
    size_t at_reply, count = 0;
    struct members all;

    if (v == NULL)
        return;
    all = members_of(x, v);
    at_reply = reply_deferred_begin(&x->r);
    EACH_MEMBER(m, &all) {
        size_t ranges = m->master == 0 ? count_ranges(&all, m->node->id) : 0, at_nodes;
        struct range r;

        if (ranges == 0)
            continue;
        reply_map(&x->r, 2);
        reply_bulk_str(&x->r, "slots");
        reply_array(&x->r, 2 * ranges);
        for (uint32_t at = 0; next_range(&all, &at, &r);) {
            if (r.leader == m->node->id) {
                reply_int(&x->r, r.first);
                reply_int(&x->r, r.last);
            }
        }
        reply_bulk_str(&x->r, "nodes");
        at_nodes = reply_deferred_begin(&x->r);
        reply_deferred_array(&x->r, at_nodes, reply_shard_members(x, &all, m->node->id, shards_node));
        count++;
    }
    reply_deferred_array(&x->r, at_reply, count);
    mem_free(all.list);
}

/* ---- NODES, REPLICAS ---- */

static int32_t epoch_of(const struct topology *v, uint32_t node)
{
    int32_t epoch = 0;

    for (uint32_t i = 0; i < v->total_partitions; i++) {
        const struct topo_partition *p = topo_partition_at(v, i);

        if (p != NULL && p->leader == node && topo_partition_is_general(v, i))
            epoch = MAX_OF(epoch, p->epoch);
    }
    return epoch;
}

static void node_slots(const struct session *s, const struct topology *v, uint32_t node, struct buf *b)
{
    uint32_t first = 0, last = 0;
    bool open = false;

    for (uint32_t at = 0; at < SLOT_COUNT; at = topo_slot_run_end(v, at)) {
        const struct topo_partition *p = topo_partition_at(v, topo_slot_owner(v, at));

        if (p == NULL || redisson_listed_leader(s, v, p) != node)
            continue;
        if (open && at == last + 1) {
            last = topo_slot_run_end(v, at) - 1;
            continue;
        }
        if (open)
            buf_printf(b, first == last ? " %u" : " %u-%u", first, last);
        first = at;
        last = topo_slot_run_end(v, at) - 1;
        open = true;
    }
    if (open)
        buf_printf(b, first == last ? " %u" : " %u-%u", first, last);
}

/* "id ip:port@cport[,hostname] flags master ping pong epoch link slots", as Redis' clusterGenNodeDescription. */
static void node_line(struct exec *x, const struct topology *v, const struct member *m, struct buf *b)
{
    const struct topo_node *n = m->node;
    char master_id[NODE_ID_LEN + 1] = "-";
    bool is_local = n->id == session_node(x->s), is_up = is_local || cluster_node_is_up(n);
    bool has_slots = cluster_has_slots(x->w->front);

    if (m->master != 0)
        redis_id(v, m->master, ID_MASTER, master_id);
    buf_printf(b, "%s %s:%u@%u", m->id, host_text(m), m->port, n->endpoints[TOPO_BUS].port);
    if (has_slots)
        redisson_append_alias(x->s, v, n->id, m->host, b);
    buf_printf(b, " %s%s%s %s 0 0 %d %s", is_local && (!has_slots || (m->master != 0) == at_replica_address(x->s)) ? "myself," : "",
               m->master != 0 ? "slave" : "master", is_up ? "" : ",fail", master_id,
               epoch_of(v, m->master != 0 ? m->master : n->id), is_up ? "connected" : "disconnected");
    if (m->master == 0 && has_slots)
        node_slots(x->s, v, n->id, b);
    else if (m->master == 0)
        buf_printf(b, " 0-%u", SLOT_COUNT - 1);
}

void cmd_cluster_nodes(struct exec *x)
{
    const struct topology *v = view_of(x);
    struct members all;
    struct buf b = {0};

    if (v == NULL)
        return;
    all = members_of(x, v);
    EACH_MEMBER(m, &all) {
        if (m->master != 0 && cluster_has_slots(x->w->front) && redisson_is_client(x->s) && !at_replica_address(x->s))
            continue;
        node_line(x, v, m, &b);
        buf_put_u8(&b, '\n');
    }
    reply_verbatim(&x->r, "txt", buf_slice(&b));
    buf_fini(&b);
    mem_free(all.list);
}

static bool replicates(const struct topology *v, uint32_t node, uint32_t leader)
{
    for (uint32_t i = 0; i < v->total_partitions; i++) {
        const struct topo_partition *p = topo_partition_at(v, i);

        if (p != NULL && p->leader == leader && topo_is_replica(p, node) && topo_partition_is_general(v, i))
            return true;
    }
    return false;
}

struct follower_count {
    const struct topology *v;
    uint32_t leader, count;
};

static bool count_follower(const struct topo_node *n, void *arg)
{
    struct follower_count *c = arg;

    c->count += n->id != c->leader && cluster_node_is_up(n) && replicates(c->v, n->id, c->leader);
    return true;
}

uint32_t cluster_followers(const struct resp_front *f)
{
    struct follower_count c = {.v = topology_view(f->o.topology), .leader = topology_node_id(f->o.topology)};

    topo_each_node(c.v, count_follower, &c);
    return c.count;
}

static void reply_replica_lines(struct exec *x, const struct members *all, uint32_t master)
{
    size_t at_reply = reply_deferred_begin(&x->r), n = 0;

    EACH_MEMBER(m, all) {
        struct buf b = {0};

        if (m->master != master)
            continue;
        node_line(x, all->v, m, &b);
        reply_bulk(&x->r, buf_slice(&b));
        buf_fini(&b);
        n++;
    }
    reply_deferred_array(&x->r, at_reply, n);
}

void cmd_cluster_replicas(struct exec *x)
{
    const struct topology *v = view_of(x);
    const struct member *named = NULL;
    struct members all;

    if (v == NULL)
        return;
    all = members_of(x, v);
    EACH_MEMBER(m, &all) {
        if (slice_eq(x->argv[2], slice_str(m->id)))
            named = m;
    }
    if (named == NULL)
        reply_errorf(&x->r, "ERR Unknown node %.*s", (int)MIN_OF(x->argv[2].len, (size_t)128),
                     (const char *)x->argv[2].data);
    else if (named->master != 0)
        reply_error(&x->r, "ERR The specified node is not a master");
    else
        reply_replica_lines(x, &all, named->node->id);
    mem_free(all.list);
}

/* ---- INFO, MYID, slots of keys ---- */

void cmd_cluster_info(struct exec *x)
{
    const struct resp_front *f = x->w->front;
    const struct topology *v = view_of(x);
    uint32_t ok = 0, size = 0;
    int32_t epoch = 0;
    struct members all;
    struct buf b = {0};
    struct range r;

    if (v == NULL)
        return;
    all = members_of(x, v);
    for (uint32_t at = 0; next_range(&all, &at, &r);)
        ok += r.last - r.first + 1;
    EACH_MEMBER(m, &all) {
        int32_t e = m->master == 0 ? epoch_of(v, m->node->id) : 0;

        size += e > 0;
        epoch = MAX_OF(epoch, e);
    }
    buf_printf(&b,
               "cluster_state:%s\r\ncluster_slots_assigned:%u\r\ncluster_slots_ok:%u\r\ncluster_slots_pfail:0\r\n"
               "cluster_slots_fail:%u\r\ncluster_known_nodes:%zu\r\ncluster_size:%u\r\ncluster_current_epoch:%d\r\n"
               "cluster_my_epoch:%d\r\n",
               ok == CLUSTER_SLOTS && partitions_lease_ok(f->o.partitions) ? "ok" : "fail", CLUSTER_SLOTS, ok,
               CLUSTER_SLOTS - ok, all.count, size, epoch, epoch_of(v, topology_node_id(f->o.topology)));
    reply_verbatim(&x->r, "txt", buf_slice(&b));
    buf_fini(&b);
    mem_free(all.list);
}

static void reply_id(struct exec *x, uint32_t node, enum id_kind kind)
{
    char id[NODE_ID_LEN + 1];

    redis_id(topology_view(x->w->front->o.topology), node, kind, id);
    reply_bulk_str(&x->r, id);
}

void cmd_cluster_myid(struct exec *x)
{
    if (is_on(x))
        reply_id(x, session_node(x->s), at_replica_address(x->s) ? ID_REPLICA : ID_MASTER);
}

void cmd_cluster_myshardid(struct exec *x)
{
    if (view_of(x) == NULL)
        return;
    if (primary_mode(x->w->front))
        reply_id(x, 0, ID_SHARD);
    else
        reply_id(x, at_replica_address(x->s) ? replica_own_master(x->s) : topology_node_id(x->w->front->o.topology), ID_SHARD);
}

void cmd_cluster_keyslot(struct exec *x)
{
    if (is_on(x))
        reply_int(&x->r, placement_slot(x->argv[2]));
}

struct slot_walk {
    struct exec *x;
    uint32_t slot;
    uint64_t found, max; /* max: keys to name; 0: only count */
};

static void visit_slot_key(struct slice key, enum kv_type type, void *arg)
{
    struct slot_walk *walk = arg;

    (void)type;
    if (placement_slot(key) != walk->slot || (walk->max != 0 && walk->found == walk->max))
        return;
    if (walk->max != 0)
        reply_bulk(&walk->x->r, key);
    walk->found++;
}

/* False: parked, or an error was written. What this node holds of the slot, led or copied. */
static bool walk_slot(struct slot_walk *walk)
{
    struct exec *x = walk->x;
    struct partitions *ps = x->w->front->o.partitions;
    struct partition *p = partitions_get(ps, partitions_index_of_slot(ps, walk->slot));
    struct partition_guard g;
    uint64_t cursor = 0;
    int err = partition_enter(p, x->s->db, &x->s->park, &g);

    if (err == ERR_NOT_LEADER)
        err = partition_enter_stale(p, x->s->db, &x->s->park, &g);
    if (err == ERR_NOT_LEADER && !cluster_covers(x->w->front, partition_index(p)))
        return true;
    if (err != 0) {
        if (err == ERR_PARKED)
            x->outcome = EXEC_PARKED;
        else
            cluster_refuse(x, walk->slot, err, true);
        return false;
    }
    do {
        cursor = kv_scan(&g.kv, cursor, 1024, visit_slot_key, walk);
    } while (cursor != 0 && (walk->max == 0 || walk->found < walk->max));
    err = partition_leave(&g);
    if (err != 0)
        cluster_refuse(x, walk->slot, err, false);
    return err == 0;
}

static bool arg_slot(struct exec *x, uint32_t *ret)
{
    int64_t slot;

    if (!exec_arg_int(x, 2, &slot))
        return false;
    if (slot < 0 || slot >= CLUSTER_SLOTS) {
        reply_error(&x->r, "ERR Invalid slot");
        return false;
    }
    *ret = (uint32_t)slot;
    return true;
}

void cmd_cluster_countkeysinslot(struct exec *x)
{
    struct slot_walk walk = {.x = x};

    if (is_on(x) && arg_slot(x, &walk.slot) && walk_slot(&walk))
        reply_int(&x->r, (int64_t)walk.found);
}

void cmd_cluster_getkeysinslot(struct exec *x)
{
    struct slot_walk walk = {.x = x};
    size_t at;
    int64_t max;

    if (!is_on(x) || !arg_slot(x, &walk.slot) || !exec_arg_int(x, 3, &max))
        return;
    if (max < 0) {
        reply_error(&x->r, "ERR Invalid slot or number of keys");
        return;
    }
    at = reply_deferred_begin(&x->r);
    walk.max = (uint64_t)max;
    if (max != 0 && !walk_slot(&walk)) {
        if (x->outcome == EXEC_DONE)
            exec_keep_last_error(x, at);
        return;
    }
    reply_deferred_array(&x->r, at, walk.found);
}

/* ---- LINKS ---- */

enum { LINKS_MAX = 1024 };

/* A pair of nodes has four: two each way, control and data. */
void cmd_cluster_links(struct exec *x)
{
    const struct resp_options *o = &x->w->front->o;
    const struct topology *v = view_of(x);
    struct bus_link_info *links;
    unsigned n;

    if (v == NULL)
        return;
    links = mem_calloc(LINKS_MAX, sizeof(links[0]));
    n = o->links == NULL ? 0 : o->links(o->links_arg, links, LINKS_MAX);
    n = MIN_OF(n, (unsigned)LINKS_MAX);
    reply_array(&x->r, n);
    for (unsigned i = 0; i < n; i++) {
        char id[NODE_ID_LEN + 1];

        redis_id(v, links[i].node_id, false, id);
        reply_map(&x->r, 6);
        reply_bulk_str(&x->r, "direction");
        reply_bulk_str(&x->r, links[i].ours ? "to" : "from");
        reply_bulk_str(&x->r, "node");
        reply_bulk_str(&x->r, id);
        reply_bulk_str(&x->r, "create-time");
        reply_int(&x->r, links[i].since_wall_ms);
        reply_bulk_str(&x->r, "events");
        reply_bulk_str(&x->r, links[i].waiting_bytes != 0 ? "rw" : "r");
        reply_bulk_str(&x->r, "send-buffer-allocated");
        reply_int(&x->r, (int64_t)links[i].allocated_bytes);
        reply_bulk_str(&x->r, "send-buffer-used");
        reply_int(&x->r, (int64_t)links[i].waiting_bytes);
    }
    mem_free(links);
}

/* ---- what is done otherwise here ---- */

void cmd_cluster_refused(struct exec *x)
{
    static const struct {
        uint16_t id;
        const char *instead;
    } hints[] = {
        {COMMAND_CLUSTER_ADDSLOTS, "slots are always placed; see gomsgctl cluster partitions"},
        {COMMAND_CLUSTER_ADDSLOTSRANGE, "slots are always placed; see gomsgctl cluster partitions"},
        {COMMAND_CLUSTER_BUMPEPOCH, "epochs are managed by the controller; see gomsgctl cluster partitions"},
        {COMMAND_CLUSTER_COUNT_FAILURE_REPORTS, "the controller detects failed nodes; see gomsgctl cluster nodes"},
        {COMMAND_CLUSTER_DELSLOTS, "slots are always placed; see gomsgctl cluster partitions"},
        {COMMAND_CLUSTER_DELSLOTSRANGE, "slots are always placed; see gomsgctl cluster partitions"},
        {COMMAND_CLUSTER_FAILOVER, "use gomsgctl cluster transfer-leader"},
        {COMMAND_CLUSTER_FLUSHSLOTS, "slots are always placed; see gomsgctl cluster partitions"},
        {COMMAND_CLUSTER_FORGET, "the controller replaces nodes that stay down; see gomsgctl cluster nodes"},
        {COMMAND_CLUSTER_MEET, "a node joins by the cluster.seeds of its configuration"},
        {COMMAND_CLUSTER_REPLICATE, "the controller places replicas; see cluster.replication_factor"},
        {COMMAND_CLUSTER_RESET, "a node leaves by stopping it and removing its data directory"},
        {COMMAND_CLUSTER_SAVECONFIG, "the topology is saved with every change"},
        {COMMAND_CLUSTER_SET_CONFIG_EPOCH, "epochs are managed by the controller; see gomsgctl cluster partitions"},
        {COMMAND_CLUSTER_SETSLOT, "partitions are moved whole; use gomsgctl cluster transfer-leader"},
    };

    if (!is_on(x))
        return;
    for (size_t i = 0; i < ARRAY_LEN(hints); i++) {
        if (hints[i].id == x->cmd->id) {
            reply_errorf(&x->r, "ERR %s is not supported: %s", x->cmd->fullname, hints[i].instead);
            return;
        }
    }
    CHECK(false);
}
