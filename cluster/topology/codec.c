/* The whole topology as bytes, for the Raft log's snapshots.
 *
 *   be32 level, be64 index, 16 cluster id, be32 partitions, be64 next id, be64 next producer id, then objects: a letter and its fields, ended by 'E'.
 *
 * From level 2 on: 'n' instead of 'N', 'S' the cluster's settings, 'R' a partition's record. From level 3 on 'u': a
 * user with rules; 'v': the verifiers of the user in front; 'A': a rule of the table (rule.h); 'p': a parameter.
 * 'F' instead of 'V', also from level 3 on: a virtual host whose firehose is on.
 * From level 11 on, 'O': the use and factor of the partition in front; 'H': the placement of the topic in front.
 * 'c', from level 3 on: the user in front is confined. 'h', from level 4 on: its foreign hash.
 * 'L', from level 8 on: defaults_level. */
#include "base/err.h"
#include "cluster/topology/slot_map.h"
#include "cluster/topology/orphaned_bindings.h"
#include "cluster/topology/state_placement.h"
#include "cluster/topology/state_private.h"
#include "cluster/topology/state_private.h"
#include "cluster/topology/topic_move.h"
#include "log/effect.h"

#define EACH(map, type, body)                                                                                \
    static bool encode_##map(struct slice key, void *value, void *arg)                                       \
    {                                                                                                        \
        const struct type *o = value;                                                                        \
        struct buf *b = arg;                                                                                 \
        (void)key;                                                                                           \
        body;                                                                                                \
        return true;                                                                                         \
    }

/* From level 3 on a node that has listeners with TLS is 't' instead of 'n', and has their endpoints behind the others. */
static unsigned endpoints_of(const struct topo_node *n)
{
    for (unsigned i = TOPO_PLAIN_LISTENERS; i < TOPO_LISTENERS; i++) {
        if (n->endpoints[i].port != 0 || n->endpoints[i].host.len != 0)
            return TOPO_LISTENERS;
    }
    return TOPO_PLAIN_LISTENERS;
}

EACH(nodes, topo_node, {
    buf_put_u8(b, endpoints_of(o) == TOPO_LISTENERS ? 't' : 'n');
    buf_put_be32(b, o->id);
    buf_put(b, o->uuid, 16);
    buf_put_be64(b, o->epoch);
    buf_put_be32(b, o->level);
    buf_put_u8(b, (uint8_t)o->state);
    buf_put_u8(b, (uint8_t)(o->unclean | (topo_node_flags_of(o) & 7) << 1 | (unsigned)o->drain << 4 | (unsigned)o->building << 6 | (unsigned)o->full << 7));
    buf_put_lslice(b, o->name);
    buf_put_lslice(b, o->rack);
    for (unsigned i = 0; i < endpoints_of(o); i++) {
        buf_put_lslice(b, o->endpoints[i].host);
        buf_put_be16(b, o->endpoints[i].port);
    }
})
EACH(vhosts, topo_vhost, {
    buf_put_u8(b, o->traced ? 'F' : 'V');
    buf_put_be64(b, o->id);
    buf_put_lslice(b, o->name);
})
EACH(users, topo_user, {
    buf_put_u8(b, o->rules.len == 0 ? 'U' : 'u');
    buf_put(b, o->salt, 4);
    buf_put(b, o->hash, 32);
    buf_put_lslice(b, o->name);
    buf_put_lslice(b, o->tags);
    if (o->rules.len != 0)
        buf_put_lslice(b, o->rules);
    if (o->verifiers.len != 0) {
        buf_put_u8(b, 'v');
        buf_put_lslice(b, o->name);
        buf_put_lslice(b, o->verifiers);
    }
    if (o->confined) {
        buf_put_u8(b, 'c');
        buf_put_lslice(b, o->name);
    }
    if (o->foreign_hash.len != 0) {
        buf_put_u8(b, 'h');
        buf_put_lslice(b, o->name);
        buf_put_lslice(b, o->foreign_hash);
    }
})
EACH(permissions, topo_permission, {
    buf_put_u8(b, 'P');
    buf_put_lslice(b, o->user);
    buf_put_lslice(b, o->vhost);
    buf_put_lslice(b, o->configure);
    buf_put_lslice(b, o->write);
    buf_put_lslice(b, o->read);
})
EACH(rules, topo_rule, {
    buf_put_u8(b, 'A');
    rule_put(b, o);
})
EACH(parameters, topo_parameter, {
    buf_put_u8(b, 'p');
    parameter_fields_put(b, o);
})
EACH(exchanges, topo_exchange, {
    buf_put_u8(b, 'X');
    buf_put_be64(b, o->id);
    buf_put_be64(b, o->vhost_id);
    buf_put_u8(b, (uint8_t)o->type);
    buf_put_u8(b, (uint8_t)(o->durable | o->auto_delete << 1 | o->internal << 2 | o->had_binding << 3));
    buf_put_lslice(b, o->vhost);
    buf_put_lslice(b, o->name);
    buf_put_lslice(b, o->args);
})
EACH(queues, topo_queue, {
    buf_put_u8(b, 'Q');
    buf_put_be64(b, o->id);
    buf_put_be64(b, o->vhost_id);
    buf_put_u8(b, (uint8_t)(o->durable | o->exclusive << 1 | o->auto_delete << 2 | o->of_level_3 << 5 | o->stream << 6 |
                            o->owns_topic << 7 | o->replicated_transient << 3));
    buf_put_be32(b, o->owner_node);
    buf_put_be64(b, o->owner_node_epoch);
    buf_put_be32(b, o->partition);
    buf_put_lslice(b, o->vhost);
    buf_put_lslice(b, o->name);
    buf_put_lslice(b, o->args);
})
EACH(bindings, topo_binding, {
    buf_put_u8(b, 'B');
    buf_put_be64(b, o->source_id);
    buf_put_u8(b, (uint8_t)o->kind);
    buf_put_be64(b, o->destination_id);
    buf_put_lslice(b, o->routing_key);
    buf_put_lslice(b, o->args);
})
EACH(topics, topo_topic, {
    buf_put_u8(b, 'T');
    buf_put_be64(b, o->id);
    buf_put(b, o->uuid, 16);
    buf_put_be32(b, o->partitions | (uint32_t)o->in_primary << 31);
    buf_put_be16(b, (uint16_t)o->replication_factor);
    buf_put_lslice(b, o->name);
    buf_put_lslice(b, o->configs);
    if (o->homes.len != 0) {
        buf_put_u8(b, 'H');
        buf_put_lslice(b, o->name);
        buf_put_lslice(b, o->homes);
    }
    if (o->moves.len != 0) {
        buf_put_u8(b, 'm');
        buf_put_lslice(b, o->name);
        buf_put_lslice(b, o->moves);
    }
})
EACH(configs, topo_config_item, {
    buf_put_u8(b, 'C');
    buf_put_lslice(b, o->name);
    buf_put_lslice(b, o->value);
})

static void encode_level_2(const struct topology *v, struct buf *b)
{
    buf_put_u8(b, 'S');
    buf_put_be32(b, v->next_node_id);
    buf_put_be32(b, v->replication_factor);
    buf_put_be32(b, v->min_insync);
    for (uint32_t i = 0; v->partitions != NULL && i < v->partitions->count; i++) {
        const struct topo_partition *p = topo_partition_at(v, i);

        buf_put_u8(b, 'R');
        buf_put_be32(b, p->index);
        buf_put_be32(b, p->leader);
        buf_put_be32(b, (uint32_t)p->epoch);
        buf_put_be32(b, p->version);
        buf_put_u8(b, p->replica_count);
        buf_put_u8(b, (uint8_t)(p->adding_count | p->chosen << 7));
        buf_put_u8(b, p->insync);
        buf_put_u8(b, p->eligible);
        buf_put_u8(b, p->last_known);
        for (unsigned k = 0; k < (unsigned)p->replica_count + p->adding_count; k++)
            buf_put_be32(b, p->members[k]);
        if (p->use != TOPO_USE_GENERAL) {
            buf_put_u8(b, 'O');
            buf_put_be32(b, p->index);
            buf_put_u8(b, p->use);
            buf_put_u8(b, p->factor);
        }
        if (p->lag_allowance != 0) {
            buf_put_u8(b, 'l');
            buf_put_be32(b, p->index);
            buf_put_u8(b, p->lag_allowance);
            buf_put_u8(b, p->needs_tail);
        }
    }
}

struct map_encoder {
    const struct topology *view; /* borrowed */
    bool (*encode)(struct slice key, void *value, void *arg);
    struct buf_stream *out; /* borrowed */
};

static bool stream_object(struct slice key, void *value, void *arg)
{
    struct map_encoder *e = arg;

    if (e->encode == encode_bindings && topo_binding_is_orphaned(e->view, value))
        return true;
    buf_stream_flush_if_full(e->out);
    return e->encode(key, value, &e->out->buf);
}

#define STREAM_MAP(v, map, out) pmap_each_prefix(&(v)->map, SLICE_NONE, stream_object, &(struct map_encoder){v, encode_##map, out})

void topo_state_encode(const struct topology *v, struct buf *out)
{
    struct buf_stream stream = {.buf = *out};

    topo_state_stream(v, &stream);
    *out = stream.buf;
}

struct parameter_export {
    topo_parameter_export_fn *fn;
    const void *arg;
    struct buf *out;
};

static bool export_parameter(struct slice key, void *value, void *arg)
{
    const struct parameter_export *e = arg;
    struct topo_parameter copy = *(const struct topo_parameter *)value;
    struct buf text = {0};

    e->fn(e->arg, value, &text);
    if (text.len != 0)
        copy.value = buf_slice(&text);
    (void)encode_parameters(key, &copy, e->out);
    buf_fini(&text);
    return true;
}

/* `export` may be NULL. */
static void stream_state(const struct topology *v, struct parameter_export *export, struct buf_stream *stream)
{
    struct buf *out = &stream->buf;

    buf_put_be32(out, v->level);
    buf_put_be64(out, v->index);
    buf_put(out, v->cluster_id, 16);
    buf_put_be32(out, v->total_partitions);
    buf_put_be64(out, v->next_id);
    buf_put_be64(out, (uint64_t)v->next_producer_id);
    pmap_each_prefix(&v->nodes, SLICE_NONE, encode_nodes, out);
    encode_level_2(v, out);
    if (v->defaults_level != 0) {
        buf_put_u8(out, 'L');
        buf_put_be32(out, v->defaults_level);
    }
    if (v->formed_partitions != v->total_partitions) {
        buf_put_u8(out, 'G');
        buf_put_be32(out, v->formed_partitions);
    }
    if (v->slots != NULL) {
        buf_put_u8(out, 'M');
        topo_slots_encode(v->slots, out);
    }
    STREAM_MAP(v, vhosts, stream);
    STREAM_MAP(v, users, stream);
    STREAM_MAP(v, permissions, stream);
    STREAM_MAP(v, rules, stream);
    if (export == NULL)
        STREAM_MAP(v, parameters, stream);
    else
        pmap_each_prefix(&v->parameters, SLICE_NONE, export_parameter, export);
    STREAM_MAP(v, exchanges, stream);
    STREAM_MAP(v, queues, stream);
    STREAM_MAP(v, bindings, stream);
    STREAM_MAP(v, topics, stream);
    STREAM_MAP(v, configs, stream);
    buf_put_u8(out, 'E');
}

void topo_state_stream(const struct topology *v, struct buf_stream *stream)
{
    stream_state(v, NULL, stream);
}

void topo_state_export(const struct topology *v, topo_parameter_export_fn *fn, const void *arg, struct buf *out)
{
    struct buf_stream stream = {.buf = *out};

    stream_state(v, &(struct parameter_export){fn, arg, &stream.buf}, &stream);
    *out = stream.buf;
}

static const uint8_t nothing[32];

/* Bytes of a fixed field; zeros once the reader has run out, so that decoding may go on to its check. */
static const uint8_t *fixed(struct reader *r, size_t n)
{
    const uint8_t *p = reader_take(r, n);

    return p == NULL ? nothing : p;
}

static int decode_node_with(struct topo_state *s, struct reader *r, unsigned endpoints)
{
    struct topo_node n = {.id = reader_be32(r)};
    uint8_t flags;

    memcpy(n.uuid, fixed(r, 16), 16);
    n.epoch = reader_be64(r);
    n.level = reader_be32(r);
    n.state = (enum topo_node_state)reader_u8(r);
    flags = reader_u8(r);
    n.unclean = flags & 1;
    n.lease_may_run = flags >> 1 & TOPO_NODE_LEASE_MAY_RUN;
    n.slow = flags >> 1 & TOPO_NODE_SLOW;
    n.clock_off = flags >> 1 & TOPO_NODE_CLOCK_OFF;
    n.drain = (enum topo_drain)(flags >> 4 & 3);
    n.building = flags >> 6 & 1;
    n.full = flags >> 7;
    n.name = reader_lslice(r);
    n.rack = reader_lslice(r);
    for (unsigned i = 0; i < endpoints; i++) {
        n.endpoints[i].host = reader_lslice(r);
        n.endpoints[i].port = reader_be16(r);
    }
    if (r->bad || n.state > TOPO_NODE_DRAINING || n.drain > TOPO_DRAIN_REPLICAS)
        return ERR_CORRUPT;
    topo_insert_node(s, &n);
    return 0;
}

static int decode_node(struct topo_state *s, struct reader *r)
{
    return decode_node_with(s, r, TOPO_PLAIN_LISTENERS);
}

static int decode_node_with_tls(struct topo_state *s, struct reader *r)
{
    return decode_node_with(s, r, TOPO_LISTENERS);
}

/* The records come in order, all or none: the table is in reach of the state from the first on, so that a damaged rest frees it too. */
static int decode_partition(struct topo_state *s, struct reader *r)
{
    struct topo_partition p = {.index = reader_be32(r)};
    struct topo_partition_edit e = {.table = s->v.partitions};
    unsigned members;
    uint8_t adding;

    p.leader = reader_be32(r);
    p.epoch = (int32_t)reader_be32(r);
    p.version = reader_be32(r);
    p.replica_count = reader_u8(r);
    adding = reader_u8(r);
    p.adding_count = adding & 0x7f;
    p.chosen = adding >> 7;
    p.insync = reader_u8(r);
    p.eligible = reader_u8(r);
    p.last_known = reader_u8(r);
    members = (unsigned)p.replica_count + p.adding_count;
    if (r->bad || p.replica_count == 0 || members > TOPO_REPLICAS_MAX || p.index >= s->v.total_partitions || s->v.total_partitions > 16384 || (p.insync | p.eligible | p.last_known) >> members != 0)
        return ERR_CORRUPT;
    for (unsigned i = 0; i < members; i++)
        p.members[i] = reader_be32(r);
    if (r->bad)
        return ERR_CORRUPT;
    if (e.table == NULL) {
        topo_partition_edit_begin(&e, NULL, s->v.total_partitions);
        s->v.partitions = e.table;
    }
    topo_partition_edit_put(&e, &p);
    return 0;
}

static bool partitions_whole(const struct topology *v)
{
    for (uint32_t i = 0; v->partitions != NULL && i < v->total_partitions; i++)
        if (v->partitions->chunks[i / TOPO_CHUNK] == NULL || topo_partition_at(v, i)->replica_count == 0)
            return false;
    return true;
}

static int decode_formed_partitions(struct topo_state *s, struct reader *r)
{
    s->v.formed_partitions = reader_be32(r);
    return s->v.formed_partitions == 0 || s->v.formed_partitions > s->v.total_partitions ? ERR_CORRUPT : 0;
}

static int decode_slots(struct topo_state *s, struct reader *r)
{
    return topo_slots_decode(&s->v, r);
}

static int decode_defaults_level(struct topo_state *s, struct reader *r)
{
    s->v.defaults_level = reader_be32(r);
    return r->bad || s->v.defaults_level > s->v.level ? ERR_CORRUPT : 0;
}

static int decode_node_of_level_1(struct topo_state *s, struct reader *r)
{
    struct topo_node o = {.id = reader_be32(r), .level = 1, .state = TOPO_NODE_ACTIVE};

    memcpy(o.uuid, fixed(r, 16), 16);
    o.epoch = reader_be64(r);
    o.name = reader_lslice(r);
    if (!r->bad)
        topo_insert_node(s, &o);
    return 0;
}

static int decode_settings(struct topo_state *s, struct reader *r)
{
    uint32_t next = reader_be32(r);

    s->v.replication_factor = reader_be32(r);
    s->v.min_insync = reader_be32(r);
    s->v.next_node_id = MAX_OF(s->v.next_node_id, next);
    return 0;
}

static int decode_vhost_of(struct topo_state *s, struct reader *r, bool traced)
{
    struct topo_vhost o = {.id = reader_be64(r), .traced = traced};

    o.name = reader_lslice(r);
    if (!r->bad)
        topo_insert_vhost(s, &o);
    return 0;
}

static int decode_vhost(struct topo_state *s, struct reader *r)
{
    return decode_vhost_of(s, r, false);
}

static int decode_vhost_with_firehose(struct topo_state *s, struct reader *r)
{
    return decode_vhost_of(s, r, true);
}

static int decode_user_of(struct topo_state *s, struct reader *r, bool with_rules)
{
    struct topo_user o = {0};

    memcpy(o.salt, fixed(r, 4), 4);
    memcpy(o.hash, fixed(r, 32), 32);
    o.name = reader_lslice(r);
    o.tags = reader_lslice(r);
    if (with_rules)
        o.rules = reader_lslice(r);
    if (!r->bad)
        topo_insert_user(s, &o);
    return 0;
}

static int decode_user(struct topo_state *s, struct reader *r)
{
    return decode_user_of(s, r, false);
}

static int decode_user_with_rules(struct topo_state *s, struct reader *r)
{
    return decode_user_of(s, r, true);
}

static int decode_verifiers(struct topo_state *s, struct reader *r)
{
    const struct topo_user *u = topo_user_find(&s->v, reader_lslice(r));
    struct topo_user o;

    if (u == NULL)
        return ERR_CORRUPT;
    o = *u;
    o.verifiers = reader_lslice(r);
    topo_insert_user(s, &o);
    return 0;
}

static int decode_confined(struct topo_state *s, struct reader *r)
{
    const struct topo_user *u = topo_user_find(&s->v, reader_lslice(r));
    struct topo_user o;

    if (u == NULL)
        return ERR_CORRUPT;
    o = *u;
    o.confined = true;
    topo_insert_user(s, &o);
    return 0;
}

static int decode_foreign_hash(struct topo_state *s, struct reader *r)
{
    const struct topo_user *u = topo_user_find(&s->v, reader_lslice(r));
    struct slice hash = reader_lslice(r);
    struct topo_user o;

    if (u == NULL || !topo_is_foreign_hash(hash))
        return ERR_CORRUPT;
    o = *u;
    o.foreign_hash = hash;
    topo_insert_user(s, &o);
    return 0;
}

static int decode_permission(struct topo_state *s, struct reader *r)
{
    struct topo_permission o = {.user = reader_lslice(r)};

    o.vhost = reader_lslice(r);
    o.configure = reader_lslice(r);
    o.write = reader_lslice(r);
    o.read = reader_lslice(r);
    if (!r->bad)
        topo_insert_permission(s, &o);
    return 0;
}

static int decode_rule(struct topo_state *s, struct reader *r)
{
    struct topo_rule o;

    rule_read(r, &o);
    if (r->bad || rule_check(&o) != NULL)
        return ERR_CORRUPT;
    topo_insert_rule(s, &o);
    return 0;
}

static int decode_parameter(struct topo_state *s, struct reader *r)
{
    struct topo_parameter o;

    parameter_fields_read(r, &o);
    if (!r->bad)
        topo_insert_parameter(s, &o);
    return 0;
}

static int decode_exchange(struct topo_state *s, struct reader *r)
{
    struct topo_exchange o = {.id = reader_be64(r)};
    uint8_t type, flags;

    o.vhost_id = reader_be64(r);
    type = reader_u8(r);
    flags = reader_u8(r);
    o.vhost = reader_lslice(r);
    o.name = reader_lslice(r);
    o.args = reader_lslice(r);
    if (topo_exchange_type_since(type) == 0)
        return ERR_CORRUPT;
    o.type = (enum topo_exchange_type)type;
    o.durable = flags & 1;
    o.auto_delete = flags >> 1 & 1;
    o.internal = flags >> 2 & 1;
    o.had_binding = flags >> 3 & 1;
    if (!r->bad)
        topo_insert_exchange(s, &o);
    return 0;
}

static int decode_queue(struct topo_state *s, struct reader *r)
{
    struct topo_queue o = {.id = reader_be64(r)};
    uint8_t flags;

    o.vhost_id = reader_be64(r);
    flags = reader_u8(r);
    o.durable = flags & 1;
    o.exclusive = flags >> 1 & 1;
    o.auto_delete = flags >> 2 & 1;
    o.replicated_transient = flags >> 3 & 1;
    o.of_level_3 = flags >> 5 & 1;
    o.stream = flags >> 6 & 1;
    o.owns_topic = flags >> 7 & 1;
    o.owner_node = reader_be32(r);
    o.owner_node_epoch = reader_be64(r);
    o.partition = reader_be32(r);
    o.vhost = reader_lslice(r);
    o.name = reader_lslice(r);
    o.args = reader_lslice(r);
    if (!r->bad)
        topo_insert_queue(s, &o);
    return 0;
}

static int decode_binding(struct topo_state *s, struct reader *r)
{
    struct topo_binding o = {.source_id = reader_be64(r)};
    uint8_t kind = reader_u8(r);

    o.destination_id = reader_be64(r);
    o.routing_key = reader_lslice(r);
    o.args = reader_lslice(r);
    if (kind > TOPO_TO_EXCHANGE)
        return ERR_CORRUPT;
    o.kind = (enum topo_binding_kind)kind;
    if (!r->bad)
        topo_insert_binding(s, &o);
    return 0;
}

static int decode_topic(struct topo_state *s, struct reader *r)
{
    struct topo_topic o = {.id = reader_be64(r)};

    memcpy(o.uuid, fixed(r, 16), 16);
    o.partitions = reader_be32(r);
    o.in_primary = o.partitions >> 31;
    o.partitions &= INT32_MAX;
    o.replication_factor = (int16_t)reader_be16(r);
    o.name = reader_lslice(r);
    o.configs = reader_lslice(r);
    if (!r->bad)
        topo_insert_topic(s, &o);
    return 0;
}

static bool has_record(const struct topology *v, uint32_t index)
{
    return v->partitions != NULL && index < v->total_partitions && v->partitions->chunks[index / TOPO_CHUNK] != NULL;
}

static int decode_lag_allowance(struct topo_state *s, struct reader *r)
{
    uint32_t index = reader_be32(r);
    uint8_t allowance = reader_u8(r), needs_tail = reader_u8(r);
    struct topo_partition p;

    if (!has_record(&s->v, index) || allowance == 0 || allowance >= TOPO_REPLICAS_MAX || needs_tail > 1)
        return ERR_CORRUPT;
    p = *topo_partition_at(&s->v, index);
    p.lag_allowance = allowance;
    p.needs_tail = needs_tail;
    topo_partition_edit_put(&(struct topo_partition_edit){.table = s->v.partitions}, &p);
    return 0;
}

static int decode_partition_use(struct topo_state *s, struct reader *r)
{
    uint32_t index = reader_be32(r);
    struct topo_partition p;

    if (!has_record(&s->v, index))
        return ERR_CORRUPT;
    p = *topo_partition_at(&s->v, index);
    p.use = reader_u8(r);
    p.factor = reader_u8(r);
    if (p.use > TOPO_USE_FREE || p.factor > TOPO_FACTOR_MAX)
        return ERR_CORRUPT;
    topo_partition_edit_put(&(struct topo_partition_edit){.table = s->v.partitions}, &p);
    return 0;
}

static int decode_topic_homes(struct topo_state *s, struct reader *r)
{
    const struct topo_topic *t = topo_topic_find(&s->v, reader_lslice(r));
    struct slice homes = reader_lslice(r);
    struct topo_topic o;

    if (t == NULL || homes.len != 2 * (size_t)t->partitions || !has_record(&s->v, 0))
        return ERR_CORRUPT;
    for (size_t at = 0; at < homes.len; at += 2)
        if (!has_record(&s->v, be16_get(homes.data + at)))
            return ERR_CORRUPT;
    o = *t;
    o.homes = homes;
    topo_count_topic(s, &o, 0);
    topo_insert_topic(s, &o);
    return 0;
}

static int decode_topic_moves(struct topo_state *s, struct reader *r)
{
    const struct topo_topic *t = topo_topic_find(&s->v, reader_lslice(r));
    struct slice moves = reader_lslice(r);
    struct topo_topic o;

    if (t == NULL || moves.len % TOPIC_MOVE_BYTES != 0 || moves.len / TOPIC_MOVE_BYTES > t->homes.len / 2)
        return ERR_CORRUPT;
    for (size_t at = 0; at < moves.len; at += TOPIC_MOVE_BYTES)
        if (!has_record(&s->v, be16_get(moves.data + at)))
            return ERR_CORRUPT;
    o = *t;
    o.moves = moves;
    topo_insert_topic(s, &o);
    s->v.topic_move_index = s->v.index + 1;
    return 0;
}

static int decode_config(struct topo_state *s, struct reader *r)
{
    struct topo_config_item o = {.name = reader_lslice(r)};

    o.value = reader_lslice(r);
    if (!r->bad)
        topo_insert_config(s, &o);
    return 0;
}

/* By the letter in front of the fields. */
static int (*const decode[256])(struct topo_state *s, struct reader *r) = {
    ['A'] = decode_rule,
    ['p'] = decode_parameter,
    ['L'] = decode_defaults_level,
    ['G'] = decode_formed_partitions,
    ['M'] = decode_slots,
    ['t'] = decode_node_with_tls,
    ['F'] = decode_vhost_with_firehose,
    ['N'] = decode_node_of_level_1, ['n'] = decode_node,       ['R'] = decode_partition, ['S'] = decode_settings,
    ['V'] = decode_vhost,           ['U'] = decode_user,       ['P'] = decode_permission, ['X'] = decode_exchange,
    ['Q'] = decode_queue,           ['B'] = decode_binding,    ['T'] = decode_topic,      ['C'] = decode_config,
    ['u'] = decode_user_with_rules, ['v'] = decode_verifiers,  ['c'] = decode_confined,
    ['h'] = decode_foreign_hash,
    ['O'] = decode_partition_use,
    ['l'] = decode_lag_allowance,
    ['H'] = decode_topic_homes,
    ['m'] = decode_topic_moves,
};

int topo_state_read(struct topo_state *s, struct reader *r)
{
    uint8_t kind;
    int err = 0;

    s->v.level = reader_be32(r);
    if (s->v.level > EFFECT_LEVEL_MAX)
        return ERR_LEVEL;
    s->v.index = s->v.rights_index = reader_be64(r);
    memcpy(s->v.cluster_id, fixed(r, 16), 16);
    s->v.total_partitions = s->v.formed_partitions = reader_be32(r);
    s->v.next_id = reader_be64(r);
    s->v.next_producer_id = (int64_t)reader_be64(r);
    s->v.next_node_id = 1;
    pmap_batch_begin(&s->retired.nodes);
    while (err >= 0 && (kind = reader_u8(r)) != 'E')
        err = r->bad || decode[kind] == NULL ? ERR_CORRUPT : decode[kind](s, r);
    pmap_batch_end(&s->retired.nodes);
    if (err < 0)
        return err;
    topo_defaults_refresh(s);
    return r->bad || s->v.total_partitions == 0 || !partitions_whole(&s->v) ? ERR_CORRUPT : 0;
}

int topo_state_decode(struct topo_state *s, struct slice in)
{
    struct reader r = reader_of(in);
    int err = topo_state_read(s, &r);

    return err == 0 && reader_left(&r) != 0 ? ERR_CORRUPT : err;
}

/* ---- single objects, for images ---- */

#define OBJECTS(map, letters) {offsetof(struct topology, map), encode_##map, letters}

static const struct {
    size_t map;
    bool (*encode)(struct slice key, void *value, void *arg);
    const char *letters;
} objects[] = {
    [IMAGE_VHOST] = OBJECTS(vhosts, "VF"),          [IMAGE_USER] = OBJECTS(users, "Uuvch"),
    [IMAGE_PERMISSION] = OBJECTS(permissions, "P"), [IMAGE_RULE] = OBJECTS(rules, "A"),
    [IMAGE_PARAMETER] = OBJECTS(parameters, "p"),   [IMAGE_EXCHANGE] = OBJECTS(exchanges, "X"),
    [IMAGE_QUEUE] = OBJECTS(queues, "Q"),           [IMAGE_BINDING] = OBJECTS(bindings, "B"),
    [IMAGE_TOPIC] = OBJECTS(topics, "THm"),         [IMAGE_SETTING] = OBJECTS(configs, "C"),
};

struct pmap *topo_object_map(struct topology *v, enum image_kind kind)
{
    return (struct pmap *)((char *)v + objects[kind].map);
}

void topo_object_encode(enum image_kind kind, void *object, struct buf *out)
{
    (void)objects[kind].encode(SLICE_NONE, object, out);
}

void topo_object_decode(struct topo_state *s, enum image_kind kind, struct slice in)
{
    struct reader r = reader_of(in);

    for (uint8_t letter; (letter = reader_u8(&r)) != 0;)
        if (strchr(objects[kind].letters, letter) == NULL || decode[letter](s, &r) != 0)
            return;
}
