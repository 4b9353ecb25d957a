/* Follows the topic moves of a link's source, and ends this cluster's own moves when its role changes.
 *
 * A standby stores a topic's new home before the recovery point that has its share group state there. A
 * promotion between the two therefore returns the topic partition to its home in the stored point. */
#include "cluster/topology/redis_stream_topic.h"
#include "cluster/topology/state_placement.h"
#include "cluster/topology/state_topic_move.h"
#include "log/log.h"

enum { HOME_KEY_BYTES = 8 + 4 };

static void put_home_key(struct buf *out, uint64_t topic_id, uint32_t index)
{
    buf_put_str(out, TOPIC_MOVE_POINT_PREFIX);
    buf_put_be64(out, topic_id);
    buf_put_be32(out, index);
}

bool topo_moved_since_point(const struct topology *v, const struct link_end *e)
{
    struct buf name = {0};
    bool moved;

    put_home_key(&name, e->id, e->index);
    moved = e->kind == LOG_TOPIC && pmap_get(&v->configs, buf_slice(&name)) != NULL;
    buf_fini(&name);
    return moved;
}

static void note_home_at_point(struct topo_state *s, uint64_t topic_id, uint32_t index, uint32_t home)
{
    struct buf name = {0};
    uint8_t value[4];

    put_home_key(&name, topic_id, index);
    be32_put(value, home);
    if (pmap_get(&s->v.configs, buf_slice(&name)) == NULL)
        topo_insert_config(s, &(struct topo_config_item){buf_slice(&name), slice_of(value, sizeof(value))});
    buf_fini(&name);
}

void topo_follow_copied_moves(struct topo_state *s, const struct topo_topic *old, const struct topo_topic *t)
{
    for (uint32_t i = 0; i < MIN_OF(old->partitions, t->partitions); i++) {
        uint32_t source = topo_topic_home(old, i), target = topo_topic_home(t, i);

        if (source == target)
            continue;
        if (s->v.link_role == LINK_STANDBY)
            note_home_at_point(s, t->id, i, source);
        topo_move_link_end(s, t->id, i, source, target);
        (void)topo_begin_move_epoch(s, source, target);
    }
}

/* The source may have freed the partition since, or reused it for a topic with fewer replicas. */
static void share_partition(struct topo_state *s, uint32_t index, uint8_t factor)
{
    struct topo_partition p = *topo_partition_at(&s->v, index);
    struct topo_partition_change unchanged;

    if (p.use == TOPO_USE_GENERAL)
        return;
    topo_change_of(&unchanged, &p);
    p.use = TOPO_USE_POOLED;
    p.factor = MAX_OF(p.factor, factor);
    topo_put_partition(s, &p, &unchanged);
}

static bool return_to_home_at_point(struct slice name, struct slice value, void *state)
{
    struct topo_state *s = state;
    struct topic_move_entry e = {0};
    struct topic_move_step step = {.entries = &e, .count = 1};

    if (name.len != HOME_KEY_BYTES || value.len != 4)
        return true;
    e.topic_id = be64_get(name.data);
    e.index = be32_get(name.data + 8);
    step.target = be32_get(value.data);
    if (step.target >= s->v.total_partitions ||
        !topo_topic_is_elsewhere(&s->v, e.topic_id, e.index, step.target))
        return true;
    step.source = topo_topic_home(topo_topic_by_number(&s->v, e.topic_id), e.index);
    share_partition(s, step.target, topo_partition_at(&s->v, step.source)->factor);
    topo_change_homes(s, &step);
    return true;
}

/* The former source had reserved them for moves, or their topic partitions have returned. */
static void free_empty_partitions(struct topo_state *s)
{
    for (uint32_t i = s->v.formed_partitions; i < s->v.total_partitions; i++) {
        uint8_t use = topo_partition_at(&s->v, i)->use;

        if ((use == TOPO_USE_DEDICATED || use == TOPO_USE_POOLED) && topo_topic_partitions_in(s, i) == 0)
            topo_free_partition(s, i);
    }
}

void topo_moves_change_role(struct topo_state *s, enum link_role from, enum link_role to)
{
    const struct topology before = s->v; /* retired nodes stay readable */

    if (s->v.level < TOPIC_MOVE_LEVEL || (from <= LINK_DEMOTED && to <= LINK_DEMOTED))
        return;
    if (to == LINK_PROMOTING)
        topo_each_config(&before, SLICE_LIT(TOPIC_MOVE_POINT_PREFIX), return_to_home_at_point, s);
    if (to == LINK_SOURCE)
        free_empty_partitions(s);
    if (from < LINK_STANDBY || to < LINK_STANDBY) /* otherwise the stored point stays in use */
        topo_forget_move_settings(s, TOPIC_MOVE_PREFIX);
}
