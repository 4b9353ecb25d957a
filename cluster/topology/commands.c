#include "cluster/topology/commands.h"

#include "base/check.h"

static const char *const names[256] = {
#define X(name, number, since, function) [number] = #name,
#include "cluster/topology/commands.def"
#undef X
};

static const uint8_t sinces[256] = {
#define X(name, number, since, function) [number] = since,
#include "cluster/topology/commands.def"
#undef X
};

unsigned topo_command_since(unsigned number)
{
    return number < ARRAY_LEN(sinces) ? sinces[number] : 0;
}

const char *topo_command_name(unsigned number)
{
    return number < ARRAY_LEN(names) ? names[number] : NULL;
}

void topo_cmd_form(struct buf *out, const uint8_t cluster_id[16], uint32_t total_partitions, uint32_t level,
                   const uint8_t salt[4])
{
    buf_put_u8(out, TOPO_CMD_FORM);
    buf_put(out, cluster_id, 16);
    buf_put_be32(out, total_partitions);
    buf_put_be32(out, level);
    buf_put(out, salt, 4);
}

static void put_named(struct buf *out, enum topo_command cmd, struct slice name)
{
    buf_put_u8(out, (uint8_t)cmd);
    buf_put_lslice(out, name);
}

void topo_cmd_vhost_add(struct buf *out, struct slice name)
{
    put_named(out, TOPO_CMD_VHOST_ADD, name);
}

void topo_cmd_vhost_delete(struct buf *out, struct slice name)
{
    put_named(out, TOPO_CMD_VHOST_DELETE, name);
}

void topo_cmd_vhost_trace(struct buf *out, struct slice name, bool on)
{
    put_named(out, TOPO_CMD_VHOST_TRACE, name);
    buf_put_u8(out, on);
}

void topo_cmd_user_put(struct buf *out, const struct topo_user *u)
{
    bool foreign = u->foreign_hash.len != 0;

    put_named(out, foreign ? TOPO_CMD_USER_PUT_FOREIGN : u->confined ? TOPO_CMD_USER_PUT_CONFINED : TOPO_CMD_USER_PUT, u->name);
    buf_put(out, u->salt, 4);
    if (foreign)
        buf_put_lslice(out, u->foreign_hash);
    else
        buf_put(out, u->hash, 32);
    buf_put_lslice(out, u->tags);
}

void topo_cmd_user_rules(struct buf *out, struct slice name, struct slice was, struct slice rules, bool keep_password)
{
    put_named(out, TOPO_CMD_USER_RULES, name);
    buf_put_u8(out, keep_password);
    buf_put_lslice(out, was);
    buf_put_lslice(out, rules);
}

void topo_cmd_user_verifiers(struct buf *out, struct slice name, struct slice verifiers)
{
    put_named(out, TOPO_CMD_USER_VERIFIERS, name);
    buf_put_lslice(out, verifiers);
}

void topo_cmd_user_credential(struct buf *out, struct slice name, uint8_t mechanism, struct slice verifier)
{
    put_named(out, TOPO_CMD_USER_CREDENTIAL, name);
    buf_put_u8(out, mechanism);
    buf_put_lslice(out, verifier);
}

void topo_cmd_user_delete(struct buf *out, struct slice name)
{
    put_named(out, TOPO_CMD_USER_DELETE, name);
}

void topo_cmd_permission_put(struct buf *out, const struct topo_permission *p)
{
    put_named(out, TOPO_CMD_PERMISSION_PUT, p->user);
    buf_put_lslice(out, p->vhost);
    buf_put_lslice(out, p->configure);
    buf_put_lslice(out, p->write);
    buf_put_lslice(out, p->read);
}

void topo_cmd_permission_delete(struct buf *out, struct slice user, struct slice vhost)
{
    put_named(out, TOPO_CMD_PERMISSION_DELETE, user);
    buf_put_lslice(out, vhost);
}

void topo_cmd_exchange_declare(struct buf *out, const struct topo_exchange *x)
{
    put_named(out, TOPO_CMD_EXCHANGE_DECLARE, x->vhost);
    buf_put_lslice(out, x->name);
    buf_put_u8(out, (uint8_t)x->type);
    buf_put_u8(out, (uint8_t)(x->durable | x->auto_delete << 1 | x->internal << 2));
    buf_put_lslice(out, x->args);
}

void topo_cmd_exchange_delete(struct buf *out, struct slice vhost, struct slice name, bool if_unused)
{
    put_named(out, TOPO_CMD_EXCHANGE_DELETE, vhost);
    buf_put_lslice(out, name);
    buf_put_u8(out, if_unused);
}

void topo_cmd_queue_declare(struct buf *out, const struct topo_queue *q)
{
    put_named(out, TOPO_CMD_QUEUE_DECLARE, q->vhost);
    buf_put_lslice(out, q->name);
    buf_put_u8(out, (uint8_t)(q->durable | q->exclusive << 1 | q->auto_delete << 2 | q->replicated_transient << 3));
    buf_put_be32(out, q->owner_node);
    buf_put_be64(out, q->owner_node_epoch);
    buf_put_lslice(out, q->args);
}

void topo_cmd_queues_delete(struct buf *out, struct slice ids)
{
    put_named(out, TOPO_CMD_QUEUES_DELETE, ids);
}

void topo_cmd_queue_delete(struct buf *out, uint64_t queue_id)
{
    buf_put_u8(out, TOPO_CMD_QUEUE_DELETE);
    buf_put_be64(out, queue_id);
}

static void put_binding(struct buf *out, enum topo_command cmd, const struct topo_binding *b)
{
    buf_put_u8(out, (uint8_t)cmd);
    buf_put_be64(out, b->source_id);
    buf_put_u8(out, (uint8_t)b->kind);
    buf_put_be64(out, b->destination_id);
    buf_put_lslice(out, b->routing_key);
    buf_put_lslice(out, b->args);
}

void topo_cmd_bind(struct buf *out, const struct topo_binding *b)
{
    put_binding(out, TOPO_CMD_BIND, b);
}

void topo_cmd_unbind(struct buf *out, const struct topo_binding *b)
{
    put_binding(out, TOPO_CMD_UNBIND, b);
}

void topo_cmd_topic_create(struct buf *out, const struct topo_topic *t)
{
    put_named(out, TOPO_CMD_TOPIC_CREATE, t->name);
    buf_put(out, t->uuid, 16);
    buf_put_be32(out, t->partitions);
    buf_put_be16(out, (uint16_t)t->replication_factor);
    buf_put_lslice(out, t->configs);
}

void topo_cmd_topic_delete(struct buf *out, struct slice name)
{
    put_named(out, TOPO_CMD_TOPIC_DELETE, name);
}

void topo_cmd_topic_partitions(struct buf *out, struct slice name, uint32_t partitions)
{
    put_named(out, TOPO_CMD_TOPIC_PARTITIONS, name);
    buf_put_be32(out, partitions);
}

void topo_cmd_topic_configs(struct buf *out, struct slice name, struct slice configs)
{
    put_named(out, TOPO_CMD_TOPIC_CONFIGS, name);
    buf_put_lslice(out, configs);
}

void topo_cmd_topic_configs_edit(struct buf *out, struct slice name, struct slice set, struct slice unset)
{
    put_named(out, TOPO_CMD_TOPIC_CONFIGS_EDIT, name);
    buf_put_lslice(out, set);
    buf_put_lslice(out, unset);
}

void topo_cmd_allocate_producer_ids(struct buf *out, uint32_t count)
{
    buf_put_u8(out, TOPO_CMD_ALLOCATE_PRODUCER_IDS);
    buf_put_be32(out, count);
}

void topo_cmd_config_put(struct buf *out, struct slice name, struct slice value)
{
    put_named(out, TOPO_CMD_CONFIG_PUT, name);
    buf_put_lslice(out, value);
}

void topo_cmd_config_edit(struct buf *out, struct slice name, struct slice set, struct slice unset)
{
    put_named(out, TOPO_CMD_CONFIG_EDIT, name);
    buf_put_lslice(out, set);
    buf_put_lslice(out, unset);
}

void topo_cmd_config_delete(struct buf *out, struct slice name)
{
    put_named(out, TOPO_CMD_CONFIG_DELETE, name);
}

static void put_endpoints(struct buf *out, const struct topo_endpoint endpoints[TOPO_LISTENERS], unsigned from, unsigned to)
{
    for (unsigned i = from; i < to; i++) {
        buf_put_lslice(out, endpoints[i].host);
        buf_put_be16(out, endpoints[i].port);
    }
}

void topo_cmd_node_enter(struct buf *out, const struct topo_node *n, bool alone)
{
    buf_put_u8(out, TOPO_CMD_NODE_ENTER);
    buf_put_be32(out, n->id);
    buf_put(out, n->uuid, 16);
    buf_put_lslice(out, n->name);
    buf_put_lslice(out, n->rack);
    buf_put_be32(out, n->level);
    buf_put_u8(out, n->unclean);
    put_endpoints(out, n->endpoints, 0, TOPO_PLAIN_LISTENERS);
    buf_put_u8(out, alone);
}

void topo_cmd_node_endpoints(struct buf *out, uint32_t id, uint64_t epoch, const struct topo_endpoint endpoints[TOPO_LISTENERS])
{
    buf_put_u8(out, TOPO_CMD_NODE_ENDPOINTS);
    buf_put_be32(out, id);
    buf_put_be64(out, epoch);
    put_endpoints(out, endpoints, 0, TOPO_PLAIN_LISTENERS);
}

void topo_cmd_node_tls_endpoints(struct buf *out, uint32_t id, uint64_t epoch, const struct topo_endpoint endpoints[TOPO_LISTENERS])
{
    buf_put_u8(out, TOPO_CMD_NODE_TLS_ENDPOINTS);
    buf_put_be32(out, id);
    buf_put_be64(out, epoch);
    put_endpoints(out, endpoints, TOPO_PLAIN_LISTENERS, TOPO_LISTENERS);
}

void topo_cmd_node_state(struct buf *out, uint32_t id, uint64_t epoch, enum topo_node_state state, unsigned flags)
{
    buf_put_u8(out, TOPO_CMD_NODE_STATE);
    buf_put_be32(out, id);
    buf_put_be64(out, epoch);
    buf_put_u8(out, (uint8_t)state);
    buf_put_u8(out, (uint8_t)flags);
}

void topo_cmd_node_state_add_silence(struct buf *out, uint32_t silent_ms)
{
    buf_put_be32(out, silent_ms);
}

void topo_cmd_node_drain(struct buf *out, uint32_t id, enum topo_drain drain)
{
    buf_put_u8(out, TOPO_CMD_NODE_DRAIN);
    buf_put_be32(out, id);
    buf_put_u8(out, (uint8_t)drain);
}

void topo_cmd_node_remove(struct buf *out, uint32_t id)
{
    buf_put_u8(out, TOPO_CMD_NODE_REMOVE);
    buf_put_be32(out, id);
}

void topo_cmd_cluster_settings(struct buf *out, uint32_t replication_factor, uint32_t min_insync)
{
    buf_put_u8(out, TOPO_CMD_CLUSTER_SETTINGS);
    buf_put_be32(out, replication_factor);
    buf_put_be32(out, min_insync);
}

static void put_set(struct buf *out, const struct topo_replica_set *s)
{
    buf_put_u8(out, s->count);
    for (unsigned i = 0; i < s->count; i++)
        buf_put_be32(out, s->nodes[i]);
}

void topo_cmd_partitions_place(struct buf *out, const struct topo_replica_set *replicas, uint32_t count)
{
    buf_put_u8(out, TOPO_CMD_PARTITIONS_PLACE);
    buf_put_be32(out, count);
    for (uint32_t i = 0; i < count; i++)
        put_set(out, &replicas[i]);
}

void topo_cmd_partitions_add(struct buf *out, uint32_t expected_total, const struct topo_replica_set *replicas, uint32_t count)
{
    buf_put_u8(out, TOPO_CMD_PARTITIONS_ADD);
    buf_put_be32(out, expected_total);
    buf_put_be32(out, count);
    for (uint32_t i = 0; i < count; i++)
        put_set(out, &replicas[i]);
}

void topo_cmd_partition_change(struct buf *out, uint32_t by, const struct topo_partition_change *changes, uint32_t count)
{
    buf_put_u8(out, TOPO_CMD_PARTITION_CHANGE);
    buf_put_be32(out, by);
    buf_put_be32(out, count);
    for (uint32_t i = 0; i < count; i++) {
        const struct topo_partition_change *c = &changes[i];

        buf_put_be32(out, c->index);
        buf_put_be32(out, c->version);
        buf_put_be32(out, c->leader);
        buf_put_u8(out, (uint8_t)(c->unclean | (c->chosen != 0 && c->chosen == c->replicas.nodes[0]) << 1 | c->accepts_loss << 2));
        put_set(out, &c->replicas);
        put_set(out, &c->insync);
        put_set(out, &c->eligible);
        put_set(out, &c->last_known);
        put_set(out, &c->adding);
    }
}

void topo_cmd_partition_insync(struct buf *out, const struct topo_insync_request *q)
{
    buf_put_u8(out, TOPO_CMD_PARTITION_INSYNC);
    buf_put_be32(out, q->node);
    buf_put_be64(out, q->node_epoch);
    buf_put_be32(out, q->partition);
    buf_put_be32(out, (uint32_t)q->leader_epoch);
    buf_put_be32(out, q->version);
    put_set(out, &q->insync);
    for (unsigned i = 0; i < q->insync.count; i++)
        buf_put_be64(out, q->epochs[i]);
    if (q->sets_allowance)
        buf_put_u8(out, q->lag_allowance);
}

void topo_cmd_synced_partition_damaged(struct buf *out, uint32_t node, uint64_t node_epoch, uint32_t partition)
{
    topo_cmd_partition_damaged(out, node, node_epoch, partition);
    buf_put_u8(out, true);
}

void topo_cmd_partition_damaged(struct buf *out, uint32_t node, uint64_t node_epoch, uint32_t partition)
{
    buf_put_u8(out, TOPO_CMD_PARTITION_DAMAGED);
    buf_put_be32(out, node);
    buf_put_be64(out, node_epoch);
    buf_put_be32(out, partition);
}
