#include "cluster/topology/topic_move.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "cluster/topology/acl/audit.h"
#include "cluster/topology/cluster_link.h"
#include "cluster/topology/commands.h"
#include "cluster/topology/offsets_topic_name.h"
#include "cluster/topology/partition.h"
#include "cluster/topology/reassignment.h"
#include "cluster/topology/redis_stream_topic.h"
#include "cluster/topology/stream_queue_topic_names.h"

void topo_cmd_topic_move(struct buf *out, const struct topic_move_step *step)
{
    CHECK(step->count <= TOPIC_MOVE_ENTRIES_MAX);
    buf_put_u8(out, TOPO_CMD_TOPIC_MOVE);
    buf_put_u8(out, (uint8_t)step->op);
    buf_put_be32(out, step->source);
    buf_put_be32(out, step->source_version);
    buf_put_be32(out, step->target);
    buf_put_be32(out, step->target_version);
    buf_put_be32(out, step->count);
    for (uint32_t i = 0; i < step->count; i++) {
        buf_put_be64(out, step->entries[i].topic_id);
        buf_put_be32(out, step->entries[i].index);
        topo_put_nodes(out, &step->entries[i].replicas);
    }
}

/* ---- topics ---- */

uint32_t topo_topic_first_home(const struct topo_topic *t, uint32_t index)
{
    size_t at = (size_t)index * TOPIC_MOVE_BYTES;

    return at < t->moves.len ? be16_get(t->moves.data + at) : topo_topic_home(t, index);
}

int32_t topo_topic_arrival_epoch(const struct topo_topic *t, uint32_t index)
{
    size_t at = (size_t)index * TOPIC_MOVE_BYTES;

    return at < t->moves.len ? (int32_t)be32_get(t->moves.data + at + 2) : 0;
}

uint32_t topo_queue_home(const struct topology *v, const struct topo_queue *q)
{
    const struct topo_topic *t = topo_stream_topic(v, q);

    return t != NULL ? topo_topic_home(t, 0) : q->partition;
}

bool topo_topic_is_elsewhere(const struct topology *v, uint64_t topic_id, uint32_t index, uint32_t partition)
{
    const struct topo_topic *t = topo_topic_by_number(v, topic_id);

    return t != NULL && index < t->partitions && topo_topic_home(t, index) != partition;
}

bool topo_topic_is_movable(const struct topology *v, const struct topo_topic *t)
{
    return v->level >= TOPIC_MOVE_LEVEL && v->partitions != NULL && !topo_is_redis_stream(t) &&
           !slice_eq(t->name, OFFSETS_TOPIC) && !slice_eq(t->name, AUDIT_TOPIC);
}

/* Equal numbers of replicas keep the minimum ISR, and the majority of ack level synced. */
bool topo_may_switch(const struct topo_partition *source, const struct topo_partition *target)
{
    struct topo_replica_set isr = topo_insync(source);
    bool is_reserved = target->use == TOPO_USE_DEDICATED; /* and empty, so it can adopt the source's ISR */

    for (unsigned i = 0; i < isr.count; i++)
        if (!topo_is_insync(target, isr.nodes[i]))
            return false;
    return source != target && source->leader != 0 && source->leader == target->leader &&
           source->replica_count == target->replica_count &&
           (is_reserved || topo_insync(target).count == isr.count) &&
           (source->eligible | source->last_known | target->eligible | target->last_known) == 0 &&
           !source->needs_tail && !target->needs_tail;
}

bool topo_link_allows_moves(const struct topology *v)
{
    struct cluster_link link;

    topo_cluster_link(v, &link);
    return link.role == LINK_SOURCE && !link.truncates;
}

/* ---- settings ---- */

const char *topo_move_request_name(uint64_t topic_id, uint32_t index, char name[TOPIC_MOVE_NAME_BYTES])
{
    snprintf(name, TOPIC_MOVE_NAME_BYTES, TOPIC_MOVE_REQUEST_PREFIX "%" PRIu64 ".%u", topic_id, index);
    return name;
}

const char *topo_transit_name(uint32_t partition, char name[TOPIC_MOVE_NAME_BYTES])
{
    snprintf(name, TOPIC_MOVE_NAME_BYTES, TOPIC_MOVE_PREFIX "transit.%u", partition);
    return name;
}

static bool note_found(struct slice name, struct slice value, void *found)
{
    (void)name, (void)value;
    *(bool *)found = true;
    return false;
}

bool topo_has_topic_moves(const struct topology *v)
{
    bool found = false;

    topo_each_config(v, SLICE_LIT(TOPIC_MOVE_PREFIX), note_found, &found);
    return found;
}

static struct topo_replica_set nodes_in(struct slice value)
{
    struct reader r = reader_of(value);
    struct topo_replica_set set = {0};

    topo_read_nodes(&r, &set);
    return set;
}

struct topo_replica_set topo_move_request(const struct topology *v, uint64_t topic_id, uint32_t index)
{
    char name[TOPIC_MOVE_NAME_BYTES];

    return nodes_in(topo_config(v, topo_move_request_name(topic_id, index, name)));
}

struct request_visitor {
    void (*fn)(const struct topic_move_entry *e, void *arg);
    void *arg;
};

static bool visit_request(struct slice name, struct slice value, void *arg)
{
    const struct request_visitor *visitor = arg;
    struct topic_move_entry e = {.replicas = nodes_in(value)};
    char text[TOPIC_MOVE_NAME_BYTES + 2] = "", *dot;

    memcpy(text, name.data, MIN_OF(name.len, (size_t)TOPIC_MOVE_NAME_BYTES));
    e.topic_id = strtoull(text, &dot, 10);
    e.index = (uint32_t)strtoul(dot + 1, NULL, 10);
    visitor->fn(&e, visitor->arg);
    return true;
}

void topo_each_move_request(const struct topology *v, void (*fn)(const struct topic_move_entry *e, void *arg),
                            void *arg)
{
    topo_each_config(v, SLICE_LIT(TOPIC_MOVE_REQUEST_PREFIX), visit_request,
                     &(struct request_visitor){fn, arg});
}

uint32_t topo_transit_source(const struct topology *v, uint32_t partition)
{
    char name[TOPIC_MOVE_NAME_BYTES];
    struct slice value = topo_config(v, topo_transit_name(partition, name));

    return value.len == 4 ? be32_get(value.data) : TRANSIT_NONE;
}

struct topo_replica_set topo_pool_replicas(const struct topology *v, uint32_t partition)
{
    const struct topo_partition *p = topo_partition_at(v, partition);
    struct topo_reassignment pinned;

    if (p == NULL || p->use != TOPO_USE_POOLED || !topo_reassignment_get(v, partition, 0, &pinned))
        return (struct topo_replica_set){0};
    return pinned.replicas;
}
