/* Decides which node replaces which, and when; see replacement.h. */
#include "cluster/topology/replacement.h"

#include <stdio.h>

#include "base/address.h"
#include "cluster/topology/commands.h"
#include "cluster/topology/partition.h"

#define PREFIX "moves.replaced."

enum { NAME_SIZE = 32, VALUE_SIZE = 12 };

static const char *setting_of(uint32_t former, char name[NAME_SIZE])
{
    snprintf(name, NAME_SIZE, PREFIX "%u", former);
    return name;
}

struct name_count {
    const struct topology *view;
    const struct topo_node *joiner;
    unsigned count;
};

static bool count_name(const struct topo_node *n, void *arg)
{
    struct name_count *c = arg;
    char name[NAME_SIZE];
    bool replaced = !topo_node_alive(n) && topo_config(c->view, setting_of(n->id, name)).len != 0;

    c->count += n->id != c->joiner->id && !replaced && slice_eq(n->name, c->joiner->name);
    return true;
}

/* An IP address alone proves nothing, because addresses are reused. Neither does a node name that several
 * members have: it defaults to the host name. */
bool replacement_matches(const struct topology *v, const struct topo_node *former,
                         struct slice former_address, const struct topo_node *joiner, const char *address)
{
    struct name_count members = {v, joiner, 0};
    bool same_name = joiner->name.len != 0 && slice_eq(former->name, joiner->name);
    struct address a;

    if (former->id >= joiner->id)
        return false;
    if (slice_eq(former_address, slice_str(address)))
        return same_name || (address_parse(address, &a) == 0 && address_host_is_name(a.host));
    topo_each_node(v, count_name, &members);
    return same_name && members.count <= 1;
}

void topo_cmd_replacement(struct buf *out, const struct replacement *r)
{
    char name[NAME_SIZE];
    uint8_t value[VALUE_SIZE];

    be32_put(value, r->successor);
    be64_put(value + 4, r->former_epoch);
    topo_cmd_config_put(out, slice_str(setting_of(r->former, name)), slice_of(value, sizeof(value)));
}

void topo_cmd_replacement_end(struct buf *out, uint32_t former)
{
    char name[NAME_SIZE];

    topo_cmd_config_delete(out, slice_str(setting_of(former, name)));
}

struct visit {
    void (*fn)(const struct replacement *r, void *arg);
    void *arg;
};

static bool visit_setting(struct slice name, struct slice value, void *arg)
{
    const struct visit *visit = arg;
    int64_t former;

    if (value.len == VALUE_SIZE && slice_to_i64(name, &former) && former > 0 && former <= UINT32_MAX)
        visit->fn(&(struct replacement){(uint32_t)former, be32_get(value.data), be64_get(value.data + 4)},
                  visit->arg);
    return true;
}

void topo_each_replacement(const struct topology *v, void (*fn)(const struct replacement *r, void *arg),
                           void *arg)
{
    struct visit visit = {fn, arg};

    topo_each_config(v, SLICE_LIT(PREFIX), visit_setting, &visit);
}

enum replacement_step replacement_decide(const struct topology *v, const struct replacement *r)
{
    const struct topo_node *former = topo_node_find(v, r->former),
                           *successor = topo_node_find(v, r->successor);
    const struct topo_partition *p;

    if (former == NULL || successor == NULL || former->epoch != r->former_epoch)
        return REPLACEMENT_END;
    if (topo_node_alive(former) || !topo_node_alive(successor))
        return REPLACEMENT_WAIT;
    /* With fewer nodes than the replication factor, the former node stays a replica until it is removed. */
    for (uint32_t i = 0; (p = topo_partition_at(v, i)) != NULL; i++)
        if (topo_is_replica(p, r->former) && (p->leader == 0 || !topo_is_insync(p, r->successor)))
            return REPLACEMENT_WAIT;
    return REPLACEMENT_REMOVE;
}
