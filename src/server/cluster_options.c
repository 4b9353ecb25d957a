/* Cluster-wide options (SHARED and AGREED in options.def).
 *
 * The topology stores their values and every node adopts them. Clients therefore get the same guarantees from
 * any leader, and leases expire when the controller expects (rule 20, leases). An option without a value is
 * initialized from the controller's configuration. `config set` on any node, or reloading a changed file,
 * proposes a new value, which is acknowledged once every unfenced node has it (rule 17, metadata). */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "cluster/topology/cluster_link.h"
#include "cluster/topology/commands.h"
#include "cluster/topology/compare_and_set.h"
#include "partition/standby.h"
#include "server/internal.h"

#define FACTOR "cluster.replication_factor"
#define MIN_INSYNC "cluster.min_insync"
#define KV_ACK "kv.ack"
#define KV_ACK_MIGRATED "migrated.kv.ack" /* set once the stored kv.ack is not a former default */

enum { VALUE_MAX = 64, INIT_RETRY_US = 5000000 };

/* Formats the cluster-wide value; false if it is unset. Two options have dedicated topology fields. */
static bool cluster_value(const struct topology *v, const char *name, char text[VALUE_MAX])
{
    struct slice value = topo_config(v, name);
    uint32_t number = strcmp(name, FACTOR) == 0       ? v->replication_factor
                      : strcmp(name, MIN_INSYNC) == 0 ? v->min_insync
                                                      : 0;

    if (number != 0)
        snprintf(text, VALUE_MAX, "%u", number);
    else if (value.data != NULL && value.len < VALUE_MAX)
        snprintf(text, VALUE_MAX, "%.*s", (int)value.len, (const char *)value.data);
    else
        return false;
    return true;
}

static bool has_own_field(const char *name)
{
    return strcmp(name, FACTOR) == 0 || strcmp(name, MIN_INSYNC) == 0;
}

static void each_shared(struct server *s, void (*fn)(struct server *s, const char *name))
{
    for (unsigned i = 0; i < config_option_count(); i++) {
        struct config_option o;
        char name[VALUE_MAX];

        config_option_at(i, &o);
        if (!o.shared)
            continue;
        CHECK(snprintf(name, sizeof(name), "%s.%s", o.section, o.name) < (int)sizeof(name));
        fn(s, name);
    }
}

/* ---- pending changes ----
 *
 * A client's CONFIG SET applies locally before it commits. Until then the topology has an older value, which
 * must not replace it: a restored eviction policy, for example, would delete keys. */

/* An asynchronous proposal. */
struct option_change {
    struct topology_proposal p;
    struct server *s;
    char *name, *value;           /* owned; NULL unless already applied locally */
    struct option_change *next;   /* borrowed: in pending_options */
    struct config_waiter *waiter; /* counted; may be NULL */
    unsigned tries;
};

/* Returns the link to the option's latest pending change, or the end of the list. */
static struct option_change **find_pending(struct server_internal *in, const char *name)
    REQUIRES(in->pending_options_lock)
{
    struct option_change **at = &in->pending_options;

    while (*at != NULL && strcmp((*at)->name, name) != 0)
        at = &(*at)->next;
    return at;
}

/* Proposes under the lock, so that concurrent changes commit in the order in which they were applied. */
static void apply_and_propose(struct option_change *x)
{
    struct server_internal *in = x->s->internal;
    struct option_change **at;

    mutex_lock(&in->pending_options_lock);
    at = find_pending(in, x->name);
    x->next = *at == NULL ? NULL : (*at)->next;
    *at = x;
    (void)config_take(x->s->config, x->name, x->value);
    topology_propose(x->s->topology, &x->p);
    mutex_unlock(&in->pending_options_lock);
}

static void end_pending(struct option_change *x)
{
    struct server_internal *in = x->s->internal;
    struct option_change **at;

    mutex_lock(&in->pending_options_lock);
    at = find_pending(in, x->name);
    if (*at == x)
        *at = x->next;
    mutex_unlock(&in->pending_options_lock);
}

/* Returns whether the value was stored, and was not in effect before. */
static bool take_unless_pending(struct server *s, const char *name, const char *value)
{
    struct server_internal *in = s->internal;
    bool taken;

    mutex_lock(&in->pending_options_lock);
    taken = *find_pending(in, name) == NULL && config_take(s->config, name, value) == 0;
    mutex_unlock(&in->pending_options_lock);
    return taken;
}

/* ---- adopting cluster values, on the control worker ---- */

static void adopt_value(struct server *s, const char *name)
{
    struct buf own = {0}, where = {0};
    char value[VALUE_MAX];

    if (!cluster_value(topology_view(s->topology), name, value) || !take_unless_pending(s, name, value))
        return;
    if (config_differs(s->config, name, &own, &where))
        diag_warn(
            "local option ignored: the cluster-wide value overrides it",
            "option=%s cluster=%s own=%.*s at=\"%.*s\" hint=\"gomsgctl config set %s VALUE changes it on all "
            "nodes\"",
            name, value, (int)own.len, (const char *)own.data, (int)where.len, (const char *)where.data,
            name);
    buf_fini(&own);
    buf_fini(&where);
}

/* CLUSTER_SETTINGS writes both of its options, so the other one is guarded. */
static void encode(struct server *s, const char *name, const char *value, struct buf *out)
{
    const struct topology *v = topology_pin(s->topology);
    uint32_t number = (uint32_t)strtoul(value, NULL, 10);

    if (strcmp(name, FACTOR) == 0) {
        topo_cmd_guard(out, v, TOPO_OF_MIN_INSYNC, SLICE_NONE);
        topo_cmd_cluster_settings(out, number, MIN_OF(v->min_insync, number));
    } else if (strcmp(name, MIN_INSYNC) == 0) {
        topo_cmd_guard(out, v, TOPO_OF_FACTOR, SLICE_NONE);
        topo_cmd_cluster_settings(out, v->replication_factor, number);
    } else {
        topo_cmd_config_put(out, slice_str(name), slice_str(value));
    }
    topology_unpin(s->topology);
}

/* On the control worker. */
static void done(struct topology_proposal *p)
{
    struct option_change *x = CONTAINER_OF(p, struct option_change, p);

    buf_fini(&p->command);
    if (p->err == ERR_MISMATCH && x->name != NULL && ++x->tries < TOPO_GUARD_TRIES) {
        encode(x->s, x->name, x->value, &p->command);
        topology_propose(x->s->topology, p);
        return;
    }
    if (x->name != NULL)
        end_pending(x);
    if (x->name != NULL && p->err != ERR_CLOSED) {
        if (p->err < 0)
            diag_warn("an option was not changed on all nodes", "error=\"%s\"", topology_answer_text(p->err));
        adopt_value(x->s, x->name); /* after a success too: another node may have changed it since */
    }
    if (x->waiter != NULL)
        config_waiter_release(x->waiter, p->err);
    mem_free(x->name);
    mem_free(x->value);
    mem_free(x);
}

static struct option_change *option_change_new(struct server *s)
{
    struct option_change *x = mem_zalloc(sizeof(*x));

    x->s = s;
    x->p.done = done;
    return x;
}

/* With a view, the proposal fails if the setting has changed since. */
static void propose_setting(struct server *s, const struct topology *v, const char *name, struct slice value)
{
    struct option_change *x = option_change_new(s);

    topo_cmd_guard(&x->p.command, v, TOPO_OF_SETTING, slice_str(name));
    topo_cmd_config_put(&x->p.command, slice_str(name), value);
    topology_propose(s->topology, &x->p);
}

/* Proposes the controller's local value if the cluster has none. */
static void propose_initial(struct server *s, const char *name)
{
    const struct topology *v = topology_view(s->topology);
    char value[VALUE_MAX];
    struct buf own = {0};

    if (has_own_field(name) || cluster_value(v, name, value))
        return;
    CHECK(config_get(s->config, name, &own) == 0);
    propose_setting(s, v, name, buf_slice(&own));
    buf_fini(&own);
}

static void mark_kv_ack_migrated(struct server *s)
{
    bool is_marked = topo_config(topology_pin(s->topology), KV_ACK_MIGRATED).data != NULL;

    topology_unpin(s->topology);
    if (!is_marked)
        propose_setting(s, NULL, KV_ACK_MIGRATED, SLICE_LIT("true"));
}

/* Earlier releases stored their default, leader, as if it had been chosen. The controller replaces that value with
 * its own, once. Nodes of those releases ignore the value auto. */
static void migrate_kv_ack(struct server *s)
{
    const struct topology *v = topology_view(s->topology);
    struct buf own = {0};

    if (topo_config(v, KV_ACK_MIGRATED).data != NULL || topo_config(v, KV_ACK).data == NULL)
        return;
    config_get_own(s->config, KV_ACK, &own);
    if (topo_config_is(v, KV_ACK, "leader") && !slice_eq(buf_slice(&own), SLICE_LIT("leader")))
        propose_setting(s, v, KV_ACK, buf_slice(&own));
    else
        mark_kv_ack_migrated(s);
    buf_fini(&own);
}

void server_follow_shared(struct server *s)
{
    const struct topology *v = topology_view(s->topology);
    uint64_t now = clock_mono_us();

    if (v->configs.root != s->internal->shared_root || v->replication_factor != s->internal->shared_factor ||
        v->min_insync != s->internal->shared_min_insync) {
        s->internal->shared_root = v->configs.root;
        s->internal->shared_factor = v->replication_factor;
        s->internal->shared_min_insync = v->min_insync;
        s->internal->shared_settled_us = 0;
        each_shared(s, adopt_value);
    }
    if (topology_is_leading(s->topology) && v->partitions != NULL &&
        (s->internal->shared_settled_us == 0 || now - s->internal->shared_settled_us > INIT_RETRY_US)) {
        s->internal->shared_settled_us = now;
        each_shared(s, propose_initial);
        migrate_kv_ack(s);
    }
}

/* ---- changing ---- */

int server_share_option(void *arg, const char *name, const char *value, struct config_waiter *waiter,
                        struct buf *why)
{
    struct server *s = arg;
    int err = ERR_MISMATCH;

    if (!server_has_majority(s)) {
        buf_printf(why, "%s is the same on all nodes, and this one reaches no majority of them\n", name);
        return ERR_NO_LEADER;
    }
    if (partitions_are_standby(s->partitions) && !topo_setting_is_local(slice_str(name))) {
        buf_printf(why, "%s: %s\n", name, err_text(ERR_STANDBY));
        return ERR_STANDBY;
    }
    if (strcmp(name, KV_ACK) == 0)
        mark_kv_ack_migrated(s);
    /* A worker cannot wait. It applies the value at once, for the rest of the command or transaction. */
    if (worker_current() != NULL) {
        struct option_change *x = option_change_new(s);

        encode(s, name, value, &x->p.command);
        x->name = mem_strdup(name);
        x->value = mem_strdup(value);
        x->waiter = waiter;
        if (waiter != NULL)
            config_waiter_add(waiter);
        apply_and_propose(x);
        return 0;
    }
    for (unsigned i = 0; i < TOPO_GUARD_TRIES && err == ERR_MISMATCH; i++) {
        struct topology_proposal p = {0};

        encode(s, name, value, &p.command);
        err = topology_propose_wait(s->topology, &p);
        buf_fini(&p.command);
    }
    if (err < 0)
        buf_printf(why, "%s: %s\n", name, topology_answer_text(err));
    return err;
}
