/* Applies a patch of an image (image.h). Deletions do not cascade, because the patch lists all that changed.
 * Every old object is removed before the first new one is inserted: a new one may have an old one's id. */
#include "cluster/topology/cluster_link.h"
#include "cluster/topology/object.h"
#include "cluster/topology/orphaned_bindings.h"
#include "cluster/topology/placement.h"
#include "cluster/topology/slot_map.h"
#include "cluster/topology/state_placement.h"
#include "cluster/topology/state_private.h"
#include "cluster/topology/state_topic_move.h"
#include "log/log.h"

static bool is_object(enum image_kind kind)
{
    return kind >= IMAGE_VHOST && kind <= IMAGE_SETTING;
}

/* ---- removing ---- */

/* The encodings of queues and topics begin with a letter and the id. */
static bool has_id(struct slice value, uint64_t id)
{
    return value.len >= 9 && be64_get(value.data + 1) == id;
}

bool topo_image_replaces_logs(const struct topology *v, const struct key_value *change)
{
    struct slice key = slice_of(change->key.data + 1, change->key.len - 1);
    const struct topo_queue *q = change->key.data[0] == IMAGE_QUEUE ? pmap_get(&v->queues, key) : NULL;
    const struct topo_topic *t = change->key.data[0] == IMAGE_TOPIC ? pmap_get(&v->topics, key) : NULL;

    return change->value.len != 0 &&
           ((q != NULL && !has_id(change->value, q->id)) || (t != NULL && !has_id(change->value, t->id)));
}

static void remove_from(struct topo_state *s, struct pmap *map, struct slice key)
{
    topo_retire_object(s, pmap_remove(map, key, &s->retired.nodes));
}

static void remove_vhost(struct topo_state *s, const struct topo_vhost *vhost)
{
    topo_add_change(s, TOPO_VHOST_DELETED, vhost->name)->id = vhost->id;
    s->v.traced_vhosts -= vhost->traced;
    remove_from(s, &s->v.vhosts, vhost->name);
}

static void remove_old(struct topo_state *s, enum image_kind kind, struct slice key, struct slice value)
{
    void *old = is_object(kind) ? pmap_get(topo_object_map(&s->v, kind), key) : NULL;
    uint8_t id[8];

    if (old == NULL)
        return;
    switch (kind) {
    case IMAGE_VHOST:
        if (value.len == 0)
            remove_vhost(s, old);
        break;
    case IMAGE_RULE:
        topo_unlink_rule(s, old);
        break;
    case IMAGE_PARAMETER:
        topo_unlink_parameter(s, old);
        break;
    case IMAGE_EXCHANGE:
        topo_map_remove(s, &s->v.exchanges_by_id, topo_key_id(id, ((struct topo_exchange *)old)->id));
        remove_from(s, &s->v.exchanges, key);
        break;
    case IMAGE_QUEUE:
        if (!has_id(value, ((struct topo_queue *)old)->id))
            topo_unlink_queue(s, old);
        break;
    case IMAGE_BINDING:
        topo_count_binding(s, old, -1);
        topo_unlink_binding(s, old);
        break;
    case IMAGE_TOPIC:
        if (!has_id(value, ((struct topo_topic *)old)->id))
            topo_unlink_topic(s, old);
        break;
    default:
        remove_from(s, topo_object_map(&s->v, kind), key);
    }
}

/* ---- inserting ---- */

static void set_counters(struct topology *v, struct reader *r)
{
    uint64_t next_id = reader_be64(r);
    int64_t next_producer_id = (int64_t)reader_be64(r);
    uint32_t defaults_level = reader_be32(r);

    v->next_id = MAX_OF(v->next_id, next_id);
    v->next_producer_id = MAX_OF(v->next_producer_id, next_producer_id);
    v->defaults_level = MIN_OF(defaults_level, v->level);
}

/* A new partition starts on the nodes of an old one, and the controller then balances it. A partition that
 * the source lacks becomes free. */
static void set_partition(struct topo_state *s, uint32_t index, struct reader *r)
{
    struct topo_replica_set replicas =
        topo_replicas(topo_partition_at(&s->v, index % s->v.formed_partitions));
    int32_t epoch = (int32_t)reader_be32(r);
    uint8_t use = reader_u8(r), factor = reader_u8(r);
    struct topo_partition_change unchanged;
    struct topo_partition p;

    if (index == s->v.total_partitions)
        (void)topo_add_partitions(s, &replicas, 1);
    if (index >= s->v.total_partitions || use > TOPO_USE_FREE || factor > TOPO_FACTOR_MAX)
        return;
    if (r->bad)
        use = TOPO_USE_FREE;
    p = *topo_partition_at(&s->v, index);
    if (p.epoch >= epoch && p.use == use && p.factor == factor)
        return;
    topo_change_of(&unchanged, &p);
    p.epoch = MAX_OF(p.epoch, epoch);
    p.use = use;
    p.factor = factor;
    topo_put_partition(s, &p, &unchanged);
}

static void set_slots(struct topo_state *s, struct reader *r)
{
    topo_retire_object(s, s->v.slots);
    s->v.slots = NULL;
    if (reader_left(r) == 0 || topo_slots_decode(&s->v, r) == 0)
        return;
    topo_retire_object(s, s->v.slots);
    s->v.slots = NULL;
}

static void set_end(struct topo_state *s, struct slice key, struct slice value)
{
    struct buf name = {0};

    buf_put_str(&name, LINK_END_SETTING);
    buf_put_slice(&name, key);
    if (value.len == 0)
        remove_from(s, &s->v.configs, buf_slice(&name));
    else
        topo_insert_config(s, &(struct topo_config_item){buf_slice(&name), value});
    buf_fini(&name);
}

static void insert_object(struct topo_state *s, enum image_kind kind, struct slice key, struct slice value)
{
    const void *old = pmap_get(topo_object_map(&s->v, kind), key);
    bool exists = old != NULL;

    if (kind == IMAGE_QUEUE && exists) /* a queue never changes */
        return;
    topo_object_decode(s, kind, value);
    if (kind == IMAGE_TOPIC && exists)
        topo_follow_copied_moves(s, old, topo_topic_find(&s->v, key));
    if (kind == IMAGE_TOPIC && topo_topic_find(&s->v, key) != NULL)
        topo_notify_topic(s, exists ? TOPO_TOPIC_CHANGED : TOPO_TOPIC_CREATED, topo_topic_find(&s->v, key));
    if (kind == IMAGE_SETTING)
        topo_add_change(s, TOPO_CONFIG_CHANGED, key);
}

static void insert_new(struct topo_state *s, enum image_kind kind, struct slice key, struct slice value)
{
    struct reader r = reader_of(value);

    if (kind == IMAGE_COUNTERS)
        set_counters(&s->v, &r);
    else if (kind == IMAGE_PARTITION && key.len == 4)
        set_partition(s, be32_get(key.data), &r);
    else if (kind == IMAGE_SLOTS)
        set_slots(s, &r);
    else if (kind == IMAGE_END)
        set_end(s, key, value);
    else if (is_object(kind))
        insert_object(s, kind, key, value);
}

/* ---- the patch ---- */

static void each_pair(struct topo_state *s, struct slice patch,
                      void (*fn)(struct topo_state *, enum image_kind, struct slice, struct slice))
{
    struct reader r = reader_of(patch);

    for (struct key_value p; sorted_pairs_next(&r, &p);)
        fn(s, (enum image_kind)p.key.data[0], slice_of(p.key.data + 1, p.key.len - 1), p.value);
}

void topo_move_link_end(struct topo_state *s, uint64_t topic_id, uint32_t index, uint32_t source,
                        uint32_t target)
{
    struct link_end e = {.partition = source, .index = index, .kind = LOG_TOPIC, .id = topic_id};
    struct buf patch = {0};

    if (!topo_link_end(&s->v, &e))
        return;
    link_end_put_deletion(&patch, &e);
    e.partition = target;
    link_end_put(&patch, &e);
    each_pair(s, buf_slice(&patch), insert_new);
    buf_fini(&patch);
}

void topo_apply_image_patch(struct topo_state *s, struct slice patch)
{
    const struct topology before = s->v;
    struct reader ends = reader_of(patch);

    topo_free_orphans(s, UINT64_MAX); /* the source may use their ids */
    each_pair(s, patch, remove_old);
    each_pair(s, patch, insert_new);
    if (link_end_next(&ends, &(struct link_end){0}))
        topo_forget_move_settings(s, TOPIC_MOVE_POINT_PREFIX);
    if (before.users.root != s->v.users.root || before.permissions.root != s->v.permissions.root ||
        before.rules.root != s->v.rules.root)
        topo_add_change(s, TOPO_USER_CHANGED, SLICE_NONE);
    if (before.parameters.root != s->v.parameters.root)
        topo_add_change(s, TOPO_POLICY_CHANGED, SLICE_NONE);
    if (before.topics.root != s->v.topics.root)
        topo_defaults_refresh(s);
}
