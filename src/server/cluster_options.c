/* Cluster-wide options (SHARED and AGREED in options.def).
 *
 * The topology stores their values and every node adopts them. Clients therefore get the same guarantees from
 * any leader, and leases expire when the controller expects (rule 20, leases). An option without a value is
 * initialized from the controller's configuration. `config set` on any node, or reloading a changed file,
 * proposes a new value, which is acknowledged once every unfenced node has it (rule 17, metadata).
 *
 * A change that also sets options of the proposing node carries them in the same command (config/change.h). Each
 * becomes a setting NODE_OPTION, whose value is `be64 process | be64 number | text`. Only that process adopts it,
 * once. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/rand.h"
#include "cluster/topology/cluster_link.h"
#include "cluster/topology/commands.h"
#include "cluster/topology/compare_and_set.h"
#include "cluster/topology/settings.h"
#include "cluster/topology/settings_change.h"
#include "config/change.h"
#include "config/database_settings.h"
#include "partition/standby.h"
#include "protocols/resp/primary/shared_parameters.h"
#include "server/internal.h"

#define FACTOR "cluster.replication_factor"
#define MIN_INSYNC "cluster.min_insync"
#define NODE_OPTION "cluster.node_option.%u.%s" /* node id, option */
#define KV_ACK "kv.ack"
#define KV_ACK_MIGRATED "migrated.kv.ack" /* set once the stored kv.ack is not a former default */

enum {
    NAME_SIZE = 64,
    VALUE_MAX = CONFIG_DATABASES_TEXT_MAX + 1,
    NODE_OPTION_MAX = 128,
    INIT_RETRY_US = 5000000
};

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

static void name_option(unsigned index, struct config_option *ret, char name[NAME_SIZE])
{
    config_option_at(index, ret);
    CHECK(snprintf(name, NAME_SIZE, "%s.%s", ret->section, ret->name) < NAME_SIZE);
}

/* ---- adopting ---- */

static void adopt_shared(struct config_change *c, const struct topology *v, const char *name)
{
    struct buf own = {0}, source = {0};
    char value[VALUE_MAX];

    if (cluster_value(v, name, value) && config_change_take(c, name, value) == 0 &&
        config_own_differs(c->cfg, name, value, &own, &source))
        diag_warn(
            "local option ignored: the cluster-wide value overrides it",
            "option=%s cluster=%s own=%.*s at=\"%.*s\" hint=\"gomsgctl config set %s VALUE changes it on all "
            "nodes\"",
            name, value, (int)own.len, (const char *)own.data, (int)source.len, (const char *)source.data,
            name);
    buf_fini(&own);
    buf_fini(&source);
}

static void adopt_own(struct server *s, struct config_change *c, const struct topology *v, const char *name,
                      uint64_t *adopted)
{
    char setting[NODE_OPTION_MAX], *value;
    struct buf errors = {0};
    uint64_t process, number;
    struct reader r;

    snprintf(setting, sizeof(setting), NODE_OPTION, topology_node_id(s->topology), name);
    r = reader_of(topo_config(v, setting));
    process = reader_be64(&r);
    number = reader_be64(&r);
    if (r.bad || process != s->internal->options.process || number == *adopted)
        return;
    *adopted = number;
    value = mem_strdup_slice(reader_slice(&r, reader_left(&r)));
    CHECK(config_change_set(c, name, value, &errors) == 0); /* this process has validated it */
    mem_free(value);
    buf_fini(&errors);
}

void server_adopt_options(struct server *s)
{
    struct cluster_options *state = &s->internal->options;
    struct config_change c = config_change_of(s->config);
    const struct topology *v;

    mutex_lock(&state->lock); /* first, so that no older view is adopted after a newer one */
    v = topology_pin(s->topology);
    for (unsigned i = 0; i < config_option_count(); i++) {
        struct config_option o;
        char name[NAME_SIZE];

        name_option(i, &o, name);
        if (o.shared)
            adopt_shared(&c, v, name);
        else if (o.reloadable)
            adopt_own(s, &c, v, name, &state->adopted[i]);
    }
    shared_parameters_adopt(s->resp, v, &c);
    topology_unpin(s->topology);
    config_publish(s->config, &c);
    mutex_unlock(&state->lock);
    config_change_fini(&c);
}

/* ---- initial values, on the control worker ---- */

/* With a view, the proposal fails if the setting has changed since. */
static void propose_setting(struct server *s, const struct topology *v, const char *name, struct slice value)
{
    struct topology_proposal *p = mem_zalloc(sizeof(*p));

    p->done = topology_proposal_free;
    topo_cmd_guard(&p->command, v, TOPO_OF_SETTING, slice_str(name));
    topo_cmd_config_put(&p->command, slice_str(name), value);
    topology_propose(s->topology, p);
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
    bool has_parameters = shared_parameters_apply(s->resp);
    uint64_t now = clock_mono_us();

    if (v->configs.root != s->internal->shared_root || v->replication_factor != s->internal->shared_factor ||
        v->min_insync != s->internal->shared_min_insync ||
        has_parameters != s->internal->options.had_shared_parameters) {
        s->internal->options.had_shared_parameters = has_parameters;
        s->internal->shared_root = v->configs.root;
        s->internal->shared_factor = v->replication_factor;
        s->internal->shared_min_insync = v->min_insync;
        s->internal->shared_settled_us = 0;
        server_adopt_options(s);
    }
    if (topology_is_leading(s->topology) && v->partitions != NULL &&
        (s->internal->shared_settled_us == 0 || now - s->internal->shared_settled_us > INIT_RETRY_US)) {
        s->internal->shared_settled_us = now;
        for (unsigned i = 0; i < config_option_count(); i++) {
            struct config_option o;
            char name[NAME_SIZE];

            name_option(i, &o, name);
            if (o.shared)
                propose_initial(s, name);
        }
        migrate_kv_ack(s);
    }
}

/* ---- changing ---- */

struct encoding {
    struct server *s;
    uint32_t level;
    struct buf settings;         /* lslices of commands */
    uint32_t factor, min_insync; /* 0: unchanged */
    const char *refused;         /* an option that a standby gets from its source, or NULL */
    bool needs_upgrade;          /* older nodes would ignore it */
};

static void encode_option(void *arg, const char *name, const char *value, bool is_shared)
{
    struct encoding *e = arg;
    struct cluster_options *state = &e->s->internal->options;
    struct buf command = {0}, stamped = {0};
    char setting[NODE_OPTION_MAX];

    if (has_own_field(name)) {
        *(strcmp(name, FACTOR) == 0 ? &e->factor : &e->min_insync) = (uint32_t)strtoul(value, NULL, 10);
        return;
    }
    if (is_shared) {
        if (partitions_are_standby(e->s->partitions) && topo_setting_is_copied(e->level, slice_str(name)))
            e->refused = name;
        else if (strcmp(name, KV_ACK) == 0)
            mark_kv_ack_migrated(e->s);
        e->needs_upgrade |= strcmp(name, "kv.databases") == 0 && e->level < DATABASE_SETTINGS_LEVEL;
        topo_cmd_config_put(&command, slice_str(name), slice_str(value));
    } else {
        snprintf(setting, sizeof(setting), NODE_OPTION, topology_node_id(e->s->topology), name);
        buf_put_be64(&stamped, state->process);
        buf_put_be64(&stamped, __atomic_add_fetch(&state->last_number, 1, __ATOMIC_RELAXED));
        buf_put_str(&stamped, value);
        topo_cmd_config_put(&command, slice_str(setting), buf_slice(&stamped));
    }
    buf_put_lslice(&e->settings, buf_slice(&command));
    buf_fini(&command);
    buf_fini(&stamped);
}

/* CLUSTER_SETTINGS writes both of its options, so one that is to stay is guarded. */
static void encode_replication(const struct encoding *e, const struct topology *v, struct buf *commands)
{
    struct buf command = {0};

    if (e->factor == 0 && e->min_insync == 0)
        return;
    if (e->factor == 0 || e->min_insync == 0)
        topo_cmd_guard(&command, v, e->factor == 0 ? TOPO_OF_FACTOR : TOPO_OF_MIN_INSYNC, SLICE_NONE);
    topo_cmd_cluster_settings(&command, e->factor != 0 ? e->factor : v->replication_factor,
                              e->min_insync != 0 ? e->min_insync : MIN_OF(v->min_insync, e->factor));
    buf_put_lslice(commands, buf_slice(&command));
    buf_fini(&command);
}

static int encode_change(void *arg, const struct config_change *c, struct slice other, struct buf *out,
                         struct buf *why)
{
    struct encoding e = {.s = arg};
    struct buf commands = {0};
    const struct topology *v;
    size_t start = out->len;
    int err = 0;

    if (!server_has_majority(e.s)) {
        buf_put_str(why, "the option is the same on all nodes, and this one reaches no majority of them\n");
        return ERR_NO_LEADER;
    }
    e.level = topology_pin(e.s->topology)->level;
    topology_unpin(e.s->topology);
    config_change_each(c, encode_option, &e);
    v = topology_pin(e.s->topology);
    encode_replication(&e, v, &commands);
    buf_put_slice(&commands, buf_slice(&e.settings));
    if (other.len != 0)
        buf_put_lslice(&commands, other);
    topo_cmd_settings_change(out, buf_slice(&commands));
    if (e.refused != NULL) {
        buf_printf(why, "%s: %s\n", e.refused, err_text(ERR_STANDBY));
        err = ERR_STANDBY;
    } else if (e.needs_upgrade) {
        buf_put_str(why, "kv.databases cannot be changed until all nodes are upgraded\n");
        err = ERR_UNSUPPORTED;
    } else if (topo_command_since(out->data[start]) > v->level) {
        buf_put_str(why,
                    "until all nodes are upgraded, a cluster-wide option can only be changed on its own\n");
        err = ERR_UNSUPPORTED;
    }
    topology_unpin(e.s->topology);
    buf_fini(&commands);
    buf_fini(&e.settings);
    return err;
}

static int commit_change(void *arg, const struct config_change *c, struct buf *why)
{
    struct server *s = arg;
    int err = ERR_MISMATCH;

    for (unsigned i = 0; i < TOPO_GUARD_TRIES && err == ERR_MISMATCH; i++) {
        struct topology_proposal p = {0};
        int refusal = encode_change(s, c, SLICE_NONE, &p.command, why);

        err = refusal == 0 ? topology_propose_wait(s->topology, &p) : 0;
        buf_fini(&p.command);
        if (refusal != 0)
            return refusal;
    }
    if (err < 0)
        buf_printf(why, "%s\n", topology_answer_text(err));
    return err;
}

void server_share_options(struct server *s)
{
    static const struct config_cluster cluster = {.encode = encode_change, .commit = commit_change};

    rand_secure(&s->internal->options.process, sizeof(s->internal->options.process));
    config_on_share(s->config, &cluster, s);
}
