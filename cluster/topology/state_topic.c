/* Applies topology commands for topics, producer id blocks and named cluster settings. */
#include "base/err.h"
#include "cluster/topology/cluster_link.h"
#include "cluster/topology/key_layout.h"
#include "cluster/topology/libraries.h"
#include "cluster/topology/redis_stream_topic.h"
#include "cluster/topology/state_placement.h"
#include "cluster/topology/state_topic_move.h"
#include "cluster/topology/state_private.h"
#include "cluster/topology/stream_queue_topic_names.h"
#include "cluster/topology/tiered_topics.h"

#define TOPIC_NAME_MAX 249 /* Kafka's limit */
#define TOPIC_PARTITIONS_MAX 100000

void topo_notify_topic(struct topo_state *s, enum topology_change_kind kind, const struct topo_topic *o)
{
    struct topology_change *c = topo_add_change(s, kind, o->name);

    c->id = o->id;
    c->partitions = o->partitions;
    c->partition = topo_topic_home(o, 0);
    if (kind == TOPO_TOPIC_DELETED)
        c->topic = topo_topic_copy(o);
}

void topo_add_topic(struct topo_state *s, struct topo_topic *o)
{
    o->id = s->v.next_id++;
    o->in_primary = topo_is_redis_stream(o) && topo_key_layout(&s->v).primary;
    topo_insert_topic(s, o);
    topo_notify_topic(s, TOPO_TOPIC_CREATED, topo_topic_find(&s->v, o->name));
}

void topo_unlink_topic(struct topo_state *s, const struct topo_topic *o)
{
    uint8_t id[8];

    topo_notify_topic(s, TOPO_TOPIC_DELETED, o);
    topo_forget_move_requests(s, o);
    s->v.topic_changes++;
    s->v.topic_deletions++;
    topo_map_remove(s, &s->v.topics, o->name);
    topo_map_remove(s, &s->v.topics_by_id, slice_of(o->uuid, 16));
    topo_map_remove(s, &s->v.topics_by_number, topo_key_id(id, o->id));
    topo_retire_object(s, (void *)o);
}

/* For its tombstone. A standby gets the description from its source. */
static void keep_description(struct topo_state *s, const struct topo_topic *o)
{
    char name[TIER_SETTING_BYTES];
    struct buf value = {0};

    if (s->v.level < TIER_CLAIMS_LEVEL || topo_is_standby(&s->v) || !topo_has_tier_states(&s->v, o->id))
        return;
    tier_topic_encode(o, &value);
    topo_insert_config(s, &(struct topo_config_item){tier_setting_name(o->id, -1, name), buf_slice(&value)});
    buf_fini(&value);
}

void topo_remove_topic(struct topo_state *s, const struct topo_topic *o)
{
    keep_description(s, o);
    topo_unlink_topic(s, o);
    topo_release_topic(s, o);
}

static bool is_invalid_redis_stream(const struct topo_state *s, const struct topo_topic *t,
                                    const struct topo_topic *was)
{
    return (s->v.level < TOPO_REDIS_STREAM_LEVEL && topo_is_redis_stream(t)) ||
           topo_redis_stream_refusal(t, was) != NULL;
}

int topo_apply_topic_create(struct topo_state *s, struct reader *r, struct topo_result *ret)
{
    struct topo_topic o = {.name = reader_lslice(r)};
    const uint8_t *uuid = reader_take(r, sizeof(o.uuid));
    const struct topo_topic *old;
    struct topo_placement placement;
    struct buf homes = {0};
    int err;

    o.partitions = reader_be32(r);
    o.replication_factor = (int16_t)reader_be16(r);
    o.configs = reader_lslice(r);
    placement = topo_read_placement(&s->v, r);
    if (r->bad)
        return ERR_CORRUPT;
    if (o.name.len == 0 || o.name.len > TOPIC_NAME_MAX || o.partitions == 0 ||
        o.partitions > TOPIC_PARTITIONS_MAX)
        return ERR_INVALID;
    old = topo_topic_find(&s->v, o.name);
    if (old != NULL) {
        ret->id = old->id;
        return ERR_EXISTS;
    }
    if (is_invalid_redis_stream(s, &o, NULL))
        return ERR_INVALID;
    if (topo_is_redis_stream(&o) && topo_key_layout(&s->v).phase != LAYOUT_STABLE)
        return ERR_BUSY;
    memcpy(o.uuid, uuid, sizeof(o.uuid));
    err = topo_place_topic(s, &o, 0, &placement, &homes);
    if (err == 0)
        topo_add_topic(s, &o);
    ret->id = o.id;
    buf_fini(&homes);
    return err;
}

int topo_apply_topic_adopt(struct topo_state *s, struct reader *r, struct topo_result *ret)
{
    struct reader states, creation;
    char name[TIER_SETTING_BYTES];
    struct tier_state state;
    int err;

    (void)reader_lslice(r); /* for the audit log */
    states = reader_of(reader_lslice(r));
    creation = reader_of(reader_lslice(r));
    for (struct reader ahead = states; !r->bad && reader_left(&ahead) != 0;)
        r->bad =
            reader_be32(&ahead) >= TOPIC_PARTITIONS_MAX || !tier_state_decode(reader_lslice(&ahead), &state);
    err = r->bad ? ERR_CORRUPT : topo_apply_topic_create(s, &creation, ret);
    while (err == 0 && reader_left(&states) != 0) {
        struct slice setting = tier_setting_name(ret->id, reader_be32(&states), name);

        topo_insert_config(s, &(struct topo_config_item){setting, reader_lslice(&states)});
    }
    return err;
}

int topo_apply_topic_delete(struct topo_state *s, struct reader *r, struct topo_result *ret)
{
    struct slice name = reader_lslice(r);
    const struct topo_topic *o;
    const struct topo_queue *q;

    (void)ret;
    if (r->bad)
        return ERR_CORRUPT;
    o = topo_topic_find(&s->v, name);
    if (o == NULL)
        return ERR_NOT_FOUND;
    q = topo_stream_queue(&s->v, name);
    topo_remove_topic(s, o);
    if (q != NULL)
        topo_remove_queue(s, q);
    return 0;
}

static void change(struct topo_state *s, const struct topo_topic *o)
{
    topo_insert_topic(s, o);
    topo_notify_topic(s, TOPO_TOPIC_CHANGED, o);
}

int topo_apply_topic_partitions(struct topo_state *s, struct reader *r, struct topo_result *ret)
{
    struct slice name = reader_lslice(r);
    uint32_t count = reader_be32(r);
    struct topo_placement placement = topo_read_placement(&s->v, r);
    const struct topo_topic *old;
    struct topo_topic o;
    struct buf homes = {0};
    int err;

    (void)ret;
    if (r->bad)
        return ERR_CORRUPT;
    old = topo_topic_find(&s->v, name);
    if (old == NULL)
        return ERR_NOT_FOUND;
    if (count <= old->partitions || count > TOPIC_PARTITIONS_MAX || topo_is_redis_stream(old))
        return ERR_INVALID;
    o = *old;
    o.partitions = count;
    err = topo_place_topic(s, &o, old->partitions, &placement, &homes);
    if (err == 0)
        change(s, &o);
    buf_fini(&homes);
    return err;
}

static int set_configs(struct topo_state *s, const struct topo_topic *old, struct slice configs)
{
    struct topo_topic o;

    if (old == NULL)
        return ERR_NOT_FOUND;
    o = *old;
    o.configs = configs;
    if (is_invalid_redis_stream(s, &o, old))
        return ERR_INVALID;
    change(s, &o);
    return 0;
}

int topo_apply_topic_configs(struct topo_state *s, struct reader *r, struct topo_result *ret)
{
    struct slice name = reader_lslice(r), configs = reader_lslice(r);

    (void)ret;
    return r->bad ? ERR_CORRUPT : set_configs(s, topo_topic_find(&s->v, name), configs);
}

static bool has_key(struct slice pairs, struct slice key)
{
    for (struct reader r = reader_of(pairs); reader_left(&r) > 0 && !r.bad; (void)reader_lslice(&r))
        if (slice_eq(reader_lslice(&r), key))
            return true;
    return false;
}

/* Copies the pairs, which are sorted by key, up to `before`. SLICE_NONE copies all remaining ones. */
static void put_before(struct buf *out, struct reader *pairs, struct slice before)
{
    for (struct reader r = *pairs; reader_left(&r) > 0; *pairs = r) {
        struct slice key = reader_lslice(&r), value = reader_lslice(&r);

        if (r.bad || (before.data != NULL && slice_cmp(key, before) > 0))
            return;
        buf_put_lslice(out, key);
        buf_put_lslice(out, value);
    }
}

void topo_pairs_edit(struct buf *out, struct slice pairs, struct slice set, struct slice unset)
{
    struct reader was = reader_of(pairs), added = reader_of(set);

    while (reader_left(&was) > 0 && !was.bad) {
        struct slice key = reader_lslice(&was), value = reader_lslice(&was);

        if (has_key(set, key) || has_key(unset, key))
            continue;
        put_before(out, &added, key);
        buf_put_lslice(out, key);
        buf_put_lslice(out, value);
    }
    put_before(out, &added, SLICE_NONE);
}

int topo_apply_topic_configs_edit(struct topo_state *s, struct reader *r, struct topo_result *ret)
{
    struct slice name = reader_lslice(r), set = reader_lslice(r), unset = reader_lslice(r);
    const struct topo_topic *old = topo_topic_find(&s->v, name);
    struct buf configs = {0};
    int err;

    (void)ret;
    if (r->bad)
        return ERR_CORRUPT;
    topo_pairs_edit(&configs, old == NULL ? SLICE_NONE : old->configs, set, unset);
    err = set_configs(s, old, buf_slice(&configs));
    buf_fini(&configs);
    return err;
}

int topo_apply_allocate_producer_ids(struct topo_state *s, struct reader *r, struct topo_result *ret)
{
    uint32_t count = reader_be32(r);

    if (r->bad)
        return ERR_CORRUPT;
    ret->producer_id = s->v.next_producer_id;
    s->v.next_producer_id += count;
    return 0;
}

int topo_apply_config_put(struct topo_state *s, struct reader *r, struct topo_result *ret)
{
    struct topo_config_item o = {.name = reader_lslice(r)};

    (void)ret;
    o.value = reader_lslice(r);
    if (r->bad)
        return ERR_CORRUPT;
    if (topo_setting_bypasses_index(&s->v, o.name))
        return ERR_MISMATCH;
    topo_insert_config(s, &o);
    topo_add_change(s, TOPO_CONFIG_CHANGED, o.name);
    topo_follow_reassignment(s, &o);
    return 0;
}

void topo_edit_config(struct topo_state *s, struct slice name, struct slice set, struct slice unset)
{
    struct topo_config_item *old = pmap_get(&s->v.configs, name);
    struct buf pairs = {0};

    topo_pairs_edit(&pairs, old == NULL ? SLICE_NONE : old->value, set, unset);
    if (pairs.len != 0) {
        topo_insert_config(s, &(struct topo_config_item){.name = name, .value = buf_slice(&pairs)});
    } else if (old != NULL) {
        topo_map_remove(s, &s->v.configs, name);
        topo_retire_object(s, old);
    }
    topo_add_change(s, TOPO_CONFIG_CHANGED, name);
    buf_fini(&pairs);
}

int topo_apply_config_edit(struct topo_state *s, struct reader *r, struct topo_result *ret)
{
    struct slice name = reader_lslice(r), set = reader_lslice(r), unset = reader_lslice(r);

    (void)ret;
    if (r->bad)
        return ERR_CORRUPT;
    topo_edit_config(s, name, set, unset);
    return 0;
}

int topo_apply_config_delete(struct topo_state *s, struct reader *r, struct topo_result *ret)
{
    struct slice name = reader_lslice(r);
    struct topo_config_item *o;

    (void)ret;
    if (r->bad)
        return ERR_CORRUPT;
    if (topo_setting_bypasses_index(&s->v, name))
        return ERR_MISMATCH;
    o = pmap_get(&s->v.configs, name);
    if (o == NULL)
        return ERR_NOT_FOUND;
    topo_map_remove(s, &s->v.configs, name);
    topo_retire_object(s, o);
    topo_add_change(s, TOPO_CONFIG_CHANGED, name);
    return 0;
}
