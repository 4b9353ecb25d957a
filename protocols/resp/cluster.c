#include "protocols/resp/cluster.h"

#include <stdio.h>
#include <string.h>

#include "base/address.h"
#include "base/err.h"
#include "base/mem.h"
#include "config/config.h"
#include "io/conn_relay.h"
#include "metrics/metrics.h"
#include "partition/standby.h"
#include "protocols/resp/primary/primary.h"
#include "protocols/resp/replica_address.h"

enum {
    RETRY_MS = 3,          /* between two tries of a partition that is being opened */
    OPENING_MAX_MS = 1000, /* so long a client waits for one */
    APPLY_RETRY_MS = 1,
    APPLY_MAX_US = 50000,   /* how long a read on a replica waits for a received write; the first one needs two timers */
    APPLY_WAIT_SHARE = 20,  /* a connection waits so for at most a twentieth of its time, */
    APPLY_WINDOW_US = 1000000, /* averaged over this period */
};

/* Made when a session first waits for an opening partition; most never do. */
struct cluster_retry {
    struct session *s;
    struct io_timer timer;
    uint64_t since_us; /* 0: not waiting */
    int64_t apply_end;  /* the offset that cluster_await_applied waits for; 0: none */
    uint64_t apply_charged_us; /* until when its earlier waits use up the connection's share */
};

bool cluster_leads(const struct resp_front *f, uint32_t partition)
{
    return partition_role(partitions_get(f->o.partitions, partition)) == PARTITION_LEADER;
}

bool cluster_answers_for(const struct resp_front *f, uint32_t partition)
{
    const struct partition *p = partitions_get(f->o.partitions, partition);

    return partition_role(p) >= PARTITION_LEADER && partition_has_slots(p);
}

bool cluster_covers(const struct resp_front *f, uint32_t partition)
{
    const struct topo_partition *tp;

    if (!partition_has_slots(partitions_get(f->o.partitions, partition)))
        return false;
    if (primary_mode(f) || partition_role(partitions_get(f->o.partitions, partition)) >= PARTITION_OPENING)
        return true;
    tp = topo_partition_at(topology_view(f->o.topology), partition);
    return tp != NULL && tp->leader != 0 && tp->leader == topology_node_id(f->o.topology);
}

bool cluster_session_covers(const struct session *s, uint32_t partition)
{
    return at_replica_address(s) ? replica_covers(s, partition) : cluster_covers(s->w->front, partition);
}

bool cluster_replica_serves(const struct exec *x)
{
    const struct resp_front *f = x->w->front;

    return !primary_command_writes(x) &&
           (at_replica_address(x->s) || primary_is_follower(f) || partitions_are_standby(f->o.partitions));
}

bool cluster_await_opening(struct exec *x)
{
    const struct resp_front *f = x->w->front;

    for (uint32_t i = 0; cluster_on(f) && i < partitions_key_count(f->o.partitions); i++) {
        if (!cluster_answers_for(f, i) && cluster_covers(f, i) && !cluster_replica_serves(x)) {
            cluster_refuse(x, CLUSTER_NO_SLOT, ERR_NOT_LEADER, true);
            return true;
        }
    }
    return false;
}

/* ---- addresses ---- */

uint32_t session_node(const struct session *s)
{
    return s->is_handed_over ? conn_get_origin(s->c)->node_id : topology_node_id(s->w->front->o.topology);
}

const char *database_ports_setting(uint32_t node, char name[DATABASE_PORTS_SETTING_MAX])
{
    snprintf(name, DATABASE_PORTS_SETTING_MAX, "database_ports.%u", node);
    return name;
}

/* At a port with another binding, the client would use another database. False: the node has no such port. */
static bool use_port_with_same_binding(const struct session *s, uint32_t node, uint16_t *port)
{
    char name[DATABASE_PORTS_SETTING_MAX];
    struct slice ports = topo_config(topology_view(s->w->front->o.topology), database_ports_setting(node, name));
    uint16_t binding = listener_policy_binding(s->login.policy);

    if (s->ctl || s->sentinel_port || ports.len == 0)
        return binding == 0 || s->ctl || s->sentinel_port;
    while (ports.len != 0) {
        struct slice item = slice_cut(&ports, ' ');
        int64_t its_binding, is_tls, its_port;

        if (slice_to_i64(slice_cut(&item, ':'), &its_binding) && slice_to_i64(slice_cut(&item, ':'), &is_tls) &&
            slice_to_i64(item, &its_port) && its_binding == binding && is_tls == conn_is_tls(s->c)) {
            *port = its_port != 0 ? (uint16_t)its_port : *port;
            return true;
        }
    }
    return false;
}

bool cluster_node_address(struct session *s, const struct topo_node *n, char *host, size_t size,
                          uint16_t *ret_port)
{
    const struct resp_front *f = s->w->front;
    bool tls = conn_is_tls(s->c);

    if (n->id == session_node(s) &&
        (f->o.config == NULL || (f->o.config->resp_advertise[0] == '\0' && (!tls || f->o.config->resp_tls_advertise[0] == '\0')))) {
        struct address local;
        char text[160];

        /* ctl.sock has no address that a client could be told. */
        conn_local_text(s->c, text, sizeof(text));
        if (address_parse(text, &local) == 0 && !local.is_unix && local.host[0] != '\0') {
            snprintf(host, size, "%s", local.host);
            topo_node_prefer_name(n, host, size);
            *ret_port = local.port - (s->replica_port ? __atomic_load_n(&f->replica_port_offset, __ATOMIC_RELAXED) : 0);
            return true;
        }
    }
    return topo_node_address(n, tls ? TOPO_RESP_TLS : TOPO_RESP, host, size, ret_port) &&
           use_port_with_same_binding(s, n->id, ret_port);
}

/* ---- waiting for a partition that is being opened ---- */

static void retry_fire(struct worker *w, struct io_timer *t)
{
    struct cluster_retry *r = CONTAINER_OF(t, struct cluster_retry, timer);

    (void)w;
    conn_resume_input(r->s->c);
}

bool cluster_retry_later(struct exec *x)
{
    struct session *s = x->s;
    struct cluster_retry *r = s->retry;
    uint64_t now = worker_now_us(x->w->worker);

    if (r == NULL) {
        r = s->retry = mem_zalloc(sizeof(*r));
        r->s = s;
        io_timer_init(&r->timer, retry_fire);
    }
    if (r->since_us == 0)
        r->since_us = now;
    if (now - r->since_us > OPENING_MAX_MS * 1000ull) {
        r->since_us = 0;
        return false;
    }
    if (!io_timer_active(&r->timer))
        conn_pause_input(s->c);
    io_timer_start(x->w->worker, &r->timer, RETRY_MS, 0);
    x->outcome = EXEC_PARKED;
    return true;
}

bool cluster_retry_soon(struct exec *x)
{
    if (!cluster_retry_later(x))
        return false;
    io_timer_start(x->w->worker, &x->s->retry->timer, APPLY_RETRY_MS, 0);
    return true;
}

bool cluster_delay(struct exec *x, uint32_t ms)
{
    const struct cluster_retry *r = x->s->retry;
    uint64_t waited_us = r == NULL || r->since_us == 0 ? 0 : worker_now_us(x->w->worker) - r->since_us;

    if (waited_us < ms * 1000ull && cluster_retry_later(x))
        return true;
    cluster_retry_end(x->s);
    return false;
}

void cluster_retry_end(struct session *s)
{
    if (s->retry == NULL)
        return;
    s->retry->since_us = 0;
    s->retry->apply_end = 0;
}

bool cluster_await_applied(struct exec *x, const struct partition *p, int64_t end)
{
    struct cluster_retry *r = x->s->retry;
    uint64_t now = worker_now_us(x->w->worker);

    if (r != NULL && r->apply_end != 0) {
        if (now - r->since_us >= APPLY_MAX_US)
            return false;
        end = r->apply_end; /* later writes do not extend the wait */
    }
    if (partition_applied(p) >= end || (r != NULL && r->apply_charged_us > now + APPLY_WINDOW_US) ||
        !cluster_retry_later(x))
        return false;
    r = x->s->retry;
    if (r->apply_end == 0)
        metrics_add(METRIC_REPLICA_DELAYED_READS, 1);
    r->apply_end = end;
    r->apply_charged_us = MAX_OF(r->apply_charged_us, now) + APPLY_RETRY_MS * 1000ull * APPLY_WAIT_SHARE;
    io_timer_start(x->w->worker, &r->timer, APPLY_RETRY_MS, 0);
    return true;
}

void cluster_retry_free(struct session *s)
{
    if (s->retry == NULL)
        return;
    io_timer_stop(s->w->worker, &s->retry->timer);
    mem_free(s->retry);
    s->retry = NULL;
}

/* ---- redirecting ---- */

static void write_moved(struct exec *x, const struct topology *v, uint32_t slot, uint32_t leader)
{
    const struct topo_node *n = topo_node_find(v, leader);
    char host[256];
    uint16_t port;

    if (n == NULL || !cluster_node_address(x->s, n, host, sizeof(host), &port)) {
        reply_err(&x->r, ERR_NO_LEADER);
        return;
    }
    reply_errorf(&x->r, "MOVED %u %s:%u", slot, host, port);
    if (!x->s->ctl && !x->s->replica_port && !primary_mode(x->w->front)) /* cluster clients also send scripts and writes to replicas */
        ignored_redirects_note(x->s);
}

void cluster_redirect(struct exec *x, uint32_t slot)
{
    const struct resp_front *f = x->w->front;
    const struct topology *v = topology_view(f->o.topology);
    const struct topo_partition *tp = topo_partition_at(v, partitions_index_of_slot(f->o.partitions, slot));

    write_moved(x, v, slot, tp == NULL ? 0 : tp->leader);
}

static void refuse(struct exec *x, uint32_t slot, int err, bool may_wait)
{
    const struct resp_front *f = x->w->front;
    const struct topology *v = topology_view(f->o.topology);
    const struct topo_partition *tp;
    uint32_t partition, me = topology_node_id(f->o.topology);

    x->error_at = x->r.out->len;
    if (primary_mode(f)) {
        primary_refuse(x, err, may_wait);
        return;
    }
    /* Without a slot there is no node to name: the next try takes the partitions that are led here then. */
    if ((err == ERR_AGAIN || (err == ERR_NOT_LEADER && slot == CLUSTER_NO_SLOT)) && may_wait &&
        cluster_retry_later(x))
        return;
    if ((err != ERR_NOT_LEADER && err != ERR_NO_LEADER) || slot == CLUSTER_NO_SLOT) {
        reply_err(&x->r, err);
        return;
    }
    partition = partitions_index_of_slot(f->o.partitions, slot);
    tp = topo_partition_at(v, partition);
    if (tp == NULL || tp->leader == 0) {
        reply_err(&x->r, ERR_NO_LEADER);
        return;
    }
    if (tp->leader == me) {
        /* Elected, but the role has not stepped yet. */
        if (may_wait && cluster_retry_later(x))
            return;
        reply_err(&x->r, ERR_NO_LEADER);
        return;
    }
    /* A successor that has not heard of it yet would send the client back. */
    if (may_wait && partition_in_transit(partitions_get(f->o.partitions, partition)) && cluster_retry_later(x))
        return;
    write_moved(x, v, slot, tp->leader);
}

void cluster_refuse(struct exec *x, uint32_t slot, int err, bool may_wait)
{
    refuse(x, slot, err, may_wait);
    /* Else the next command's patience would count from this one's first try. */
    if (may_wait && x->outcome != EXEC_PARKED)
        cluster_retry_end(x->s);
}

bool cluster_common_slot(struct exec *x, const struct command_keys *keys, uint32_t *ret_slot)
{
    uint32_t slot = placement_slot(x->argv[keys->first]);

    EACH_KEY(i, keys) {
        if (placement_slot(x->argv[i]) != slot) {
            reply_error(&x->r, "CROSSSLOT Keys in request don't hash to the same slot");
            return false;
        }
    }
    *ret_slot = slot;
    return true;
}

bool cluster_check_here(struct exec *x, uint32_t slot, bool replica_too)
{
    const struct resp_front *f = x->w->front;
    uint32_t partition = partitions_index_of_slot(f->o.partitions, slot);
    enum partition_role role = partition_role(partitions_get(f->o.partitions, partition));

    if (role == PARTITION_LEADER || role == PARTITION_OPENING || role == PARTITION_PARKED)
        return true;
    if (role == PARTITION_FOLLOWER && (replica_too || partitions_are_standby(f->o.partitions)))
        return true;
    cluster_refuse(x, slot, ERR_NOT_LEADER, !x->in_exec && x->guards_count == 0);
    return false;
}
