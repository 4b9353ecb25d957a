/* The steps that --preserve-offsets adds around the copy: checking that a target partition can have the
 * source's offsets, and giving it the source's log start offset. kafka_copy.c builds the batches. */
#include "ctl/migrate/kafka/kafka_migrate.h"

static const struct link_api delete_records =
    LINK_API(DELETE_RECORDS, delete_records, 1, "Topics", "Partitions");

bool move_check_offset_mode(struct move *m, const struct lane *lane)
{
    const struct offset_map *map = &lane->offset_map;
    bool possible = !offset_map_shifts_records(map) && map->target <= lane->from.next;

    if (m->preserve_offsets && !possible)
        return side_fail(&m->target,
                         "topic %s, partition %d already has offsets that differ from those in %s; delete "
                         "the target topic to preserve offsets",
                         lane->to->topic->name, lane->to->index, m->source.options.server);
    if (!m->preserve_offsets && possible && map->preserved)
        return side_fail(&m->target,
                         "topic %s was imported with --preserve-offsets; use that option again, or delete "
                         "the target topic to start over",
                         lane->to->topic->name);
    return true;
}

/* ---- log start offsets ---- */

static void put_head(struct kout *o, void *arg)
{
    (void)arg;
    kout_array(o, "Topics");
}

static void put_topic(struct kout *o, const char *name)
{
    kout_item(o);
    kout_str(o, "Name", name);
    kout_array(o, "Partitions");
}

static void put_part(struct kout *o, const struct side_part *p, void *arg)
{
    const struct lane *lane = p->user;

    (void)arg;
    kout_item(o);
    kout_i32(o, "PartitionIndex", p->index);
    kout_i64(o, "Offset", lane->offset_map.source_start);
}

static void put_tail(struct kout *o)
{
    kout_i32(o, "TimeoutMs", 5000);
}

static bool on_deleted(struct side *s, struct kin *in, struct side_part *p, int16_t code)
{
    const struct lane *lane = p->user;

    (void)in;
    /* cleanup.policy=compact forbids DeleteRecords. The fillers remain, and consumers skip them. */
    if (code == KAFKA_ERR_POLICY_VIOLATION && lane->topic->compacted)
        return true;
    if (code == KAFKA_ERR_TOPIC_AUTHORIZATION_FAILED)
        return side_fail(s, "topic %s: setting its log start offset requires the delete permission",
                         p->topic->name);
    if (code == KAFKA_ERR_OFFSET_OUT_OF_RANGE) /* a new leader's high watermark may lag */
        code = KAFKA_ERR_OFFSET_NOT_AVAILABLE;
    return side_check_part(s, p, code);
}

/* Uses the source's start offset at the first run, not its current one, so that only fillers are deleted. */
bool move_set_start_offsets(struct move *m)
{
    static const struct side_exchange x = {&delete_records, "Name",   "PartitionIndex", put_head,
                                           put_topic,       put_part, put_tail,         on_deleted};
    uint64_t since_us = m->target.error_since_us; /* a data batch may still be failing */

    for (size_t i = 0; i < m->count; i++) {
        struct lane *lane = m->lanes[i];

        lane->to->user = lane;
        lane->to->wanted = !lane->start_is_set && lane->offset_map.source_start != 0;
        lane->start_is_set = true;
    }
    while (!side_send(&m->target, &x, m->target_parts, m->count, NULL))
        if (!side_retry(&m->target))
            return false;
    m->target.error_since_us = since_us;
    return true;
}
