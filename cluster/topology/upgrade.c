#include "cluster/topology/upgrade.h"

#include <stdio.h>

#include "base/err.h"
#include "base/mem.h"
#include "cluster/topology/acl/rule.h"
#include "cluster/topology/cluster_link.h"
#include "cluster/topology/state_private.h"
#include "log/effect.h"

#define DEFAULT_SETTING "default."

/* Every replay of a Raft log must store the same values, so these rows never change. */
static const struct former_default {
    uint32_t formed_below;
    const char *option, *value;
} former_defaults[] = {
    {8, "node.engine_reserve", "0"},
    {8, "kv.maxmemory_scope", "node"},
    {8, "kv.snapshot_log_bytes", "64MiB"},
    {8, "kv.snapshot_keep_bytes", "256MiB"},
    {11, "cluster.rebalance_by", "count"},
    {11, "kafka.topic_placement", "shared"},
    {12, "amqp.quorum_requeue_order", "published"},
};

void topo_cmd_upgrade(struct buf *out, uint32_t level)
{
    buf_put_u8(out, TOPO_CMD_UPGRADE);
    buf_put_be32(out, level);
}

int topo_apply_upgrade(struct topo_state *s, struct reader *r, struct topo_result *ret)
{
    uint32_t level = reader_be32(r);

    (void)ret;
    if (r->bad)
        return ERR_CORRUPT;
    if (level > EFFECT_LEVEL_MAX)
        return ERR_LEVEL;
    s->v.level = MAX_OF(s->v.level, level);
    return 0;
}

static bool was_formed_below(const struct topology *v, uint32_t level)
{
    return v->total_partitions != 0 && v->defaults_level < level;
}

void topo_each_stored_default(const struct topology *v,
                              void (*fn)(const char *option, struct slice value, void *arg), void *arg)
{
    for (const struct former_default *d = former_defaults; d < former_defaults + ARRAY_LEN(former_defaults);
         d++) {
        char name[64];

        snprintf(name, sizeof(name), DEFAULT_SETTING "%s", d->option);
        fn(d->option, was_formed_below(v, d->formed_below) ? slice_str(d->value) : topo_config(v, name), arg);
    }
}

static void store_default(const char *option, struct slice value, void *arg)
{
    char *name = mem_printf(DEFAULT_SETTING "%s", option);

    if (value.data != NULL)
        topo_insert_config(arg, &(struct topo_config_item){slice_str(name), value});
    mem_free(name);
}

bool topo_user_may_be_deleted(const struct topology *v, struct slice user)
{
    return was_formed_below(v, DELETED_USERS_LEVEL) || topo_user_deletion(v, user) == USER_DELETION_UNKNOWN;
}

static bool mark_principal_without_account(const struct topo_rule *r, void *arg)
{
    struct topo_state *s = arg;

    if (rule_kinds[r->kind].face == FACE_KAFKA && !slice_eq(r->user, RULE_ANY) &&
        topo_user_find(&s->v, r->user) == NULL && topo_user_deletion(&s->v, r->user) == USER_NOT_DELETED)
        topo_set_user_deletion(s, r->user, USER_DELETION_UNKNOWN);
    return true;
}

static void put_setting(struct topo_state *s, const char *name, const char *value)
{
    topo_insert_config(s, &(struct topo_config_item){slice_str(name), slice_str(value)});
}

/* Every cluster stores its timers when it forms, also the defaults. A cluster that changed either keeps both. */
static void shorten_default_timers(struct topo_state *s)
{
    if (!slice_eq(topo_config(&s->v, "cluster.lease"), SLICE_LIT("1s")) ||
        !slice_eq(topo_config(&s->v, "cluster.failure_timeout"), SLICE_LIT("1500ms")))
        return;
    put_setting(s, "cluster.lease", "600ms");
    put_setting(s, "cluster.failure_timeout", "750ms");
}

void topo_migrate_defaults(struct topo_state *s)
{
    if (s->v.level < STORED_DEFAULTS_LEVEL || !was_formed_below(&s->v, STORED_DEFAULTS_LEVEL) ||
        topo_is_standby(&s->v))
        return;
    topo_each_stored_default(&s->v, store_default, s);
    if (was_formed_below(&s->v, DELETED_USERS_LEVEL))
        topo_each_rule_of(&s->v, SLICE_NONE, mark_principal_without_account, s);
    shorten_default_timers(s);
    topo_migrate_access(s);
    s->v.defaults_level = STORED_DEFAULTS_LEVEL;
}
