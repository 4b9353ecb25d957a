/* Applies TOPIC_MOVE; see topic_move.h. */
#include "base/err.h"
#include "base/mem.h"
#include "base/slots.h"
#include "cluster/topology/cluster_link.h"
#include "cluster/topology/reassignment.h"
#include "cluster/topology/redis_stream_topic.h"
#include "cluster/topology/state_placement.h"
#include "cluster/topology/state_topic_move.h"

/* ---- settings ---- */

/* An empty value deletes the setting. */
static void store(struct topo_state *s, const char *name, struct slice value)
{
    if (value.len != 0)
        topo_insert_config(s, &(struct topo_config_item){slice_str(name), value});
    else if (pmap_get(&s->v.configs, slice_str(name)) != NULL)
        topo_retire_object(s, pmap_remove(&s->v.configs, slice_str(name), &s->retired.nodes));
}

static bool remove_setting(struct slice name, void *item, void *state)
{
    topo_map_remove(state, &((struct topo_state *)state)->v.configs, name);
    topo_retire_object(state, item);
    return true;
}

void topo_forget_move_settings(struct topo_state *s, const char *prefix)
{
    const struct pmap settings = s->v.configs; /* retired nodes stay readable */

    pmap_each_prefix(&settings, slice_str(prefix), remove_setting, s);
}

static void forget_request(struct topo_state *s, uint64_t topic_id, uint32_t index)
{
    char name[TOPIC_MOVE_NAME_BYTES];

    store(s, topo_move_request_name(topic_id, index, name), SLICE_NONE);
}

void topo_forget_move_requests(struct topo_state *s, const struct topo_topic *t)
{
    for (uint32_t i = topo_has_topic_moves(&s->v) ? t->partitions : 0; i > 0; i--)
        forget_request(s, t->id, i - 1);
}

void topo_set_transit(struct topo_state *s, uint32_t partition, uint32_t source)
{
    char name[TOPIC_MOVE_NAME_BYTES];
    uint8_t value[4];

    be32_put(value, source);
    store(s, topo_transit_name(partition, name), slice_of(value, source == TRANSIT_NONE ? 0 : sizeof(value)));
}

static const struct topo_topic *topic_of(const struct topology *v, const struct topic_move_entry *e)
{
    const struct topo_topic *t = topo_topic_by_number(v, e->topic_id);

    return t != NULL && e->index < t->partitions && topo_topic_is_movable(v, t) ? t : NULL;
}

/* If the move began before its cancellation was applied, the former replicas are wanted. */
static struct topo_replica_set wanted_replicas(const struct topology *v, uint32_t home,
                                               const struct topic_move_entry *e)
{
    struct topo_reassignment running;

    if (v->level >= LATE_CANCEL_LEVEL && e->replicas.count == 0 &&
        topo_move_request(v, e->topic_id, e->index).count == 0 &&
        topo_transit_source(v, home) == TRANSIT_LOADED && topo_reassignment_get(v, home, 0, &running) &&
        !topo_reassignment_is_met(&running, topo_partition_at(v, home)))
        return running.origin;
    return e->replicas;
}

static void request(struct topo_state *s, const struct topic_move_entry *e)
{
    const struct topo_topic *t = topic_of(&s->v, e);
    char name[TOPIC_MOVE_NAME_BYTES];
    struct buf value = {0};

    if (t != NULL) {
        uint32_t home = topo_topic_home(t, e->index);
        struct topo_replica_set wanted = wanted_replicas(&s->v, home, e);
        struct topo_replica_set pinned = topo_pool_replicas(&s->v, home);

        if (wanted.count != 0 && wanted.count <= TOPO_FACTOR_MAX && !topo_set_same_order(&pinned, &wanted))
            topo_put_nodes(&value, &wanted);
    }
    store(s, topo_move_request_name(e->topic_id, e->index, name), buf_slice(&value));
    buf_fini(&value);
}

static void withdraw(struct topo_state *s, const struct topic_move_step *step)
{
    if (step->count == 0)
        topo_forget_move_settings(s, TOPIC_MOVE_REQUEST_PREFIX);
    for (const struct topic_move_entry *e = step->entries; e < step->entries + step->count; e++) {
        struct topo_replica_set stored = topo_move_request(&s->v, e->topic_id, e->index);

        if (topo_set_same_order(&stored, &e->replicas))
            forget_request(s, e->topic_id, e->index);
    }
}

/* ---- transit partitions ---- */

static int reserve(struct topo_state *s, const struct topo_partition *source)
{
    if (source->leader == 0 || source->replica_count > TOPO_FACTOR_MAX)
        return ERR_AGAIN;
    if (s->v.total_partitions == PARTITION_COUNT_MAX)
        return ERR_LIMIT;
    topo_set_transit(s, topo_acquire_like(s, source), source->index);
    return 0;
}

static int release(struct topo_state *s, uint32_t partition)
{
    struct topo_replica_set pinned = topo_pool_replicas(&s->v, partition);
    uint32_t transit = topo_transit_source(&s->v, partition);

    if (transit == TRANSIT_NONE)
        return ERR_NOT_FOUND;
    topo_set_transit(s, partition, TRANSIT_NONE);
    if (transit != TRANSIT_EVACUATING && topo_topic_partitions_in(s, partition) == 0)
        topo_free_partition(s, partition);
    else if (pinned.count != 0) /* later arrivals have other origins */
        topo_pin(s, partition, &(struct topo_reassignment){pinned, pinned});
    return 0;
}

static void start_transit(struct topo_state *s, const struct topo_partition *source, uint32_t partition,
                          const struct topo_replica_set *replicas)
{
    struct topo_reassignment next = {*replicas, topo_replicas(source)}, running;

    if (topo_transit_source(&s->v, source->index) == TRANSIT_LOADED &&
        topo_reassignment_get(&s->v, source->index, 0, &running) &&
        !topo_reassignment_is_met(&running, source))
        next.origin = running.origin;
    topo_pin_pool(s, partition, &next);
    topo_set_transit(s, partition, TRANSIT_LOADED);
}

/* ---- moving ---- */

/* Whether the entry is in the source and still wants these replicas. */
static bool is_due(const struct topology *v, uint32_t source, const struct topic_move_entry *e,
                   const struct topo_replica_set *replicas)
{
    const struct topo_topic *t = topic_of(v, e);
    struct topo_replica_set wanted = topo_move_request(v, e->topic_id, e->index);

    if (wanted.count == 0)
        wanted = topo_pool_replicas(v, source);
    return t != NULL && topo_topic_home(t, e->index) == source && wanted.count != 0 &&
           topo_set_same_order(&wanted, replicas);
}

static bool all_are_due(const struct topology *v, const struct topic_move_step *step,
                        const struct topo_replica_set *replicas)
{
    for (const struct topic_move_entry *e = step->entries; e < step->entries + step->count; e++) {
        bool ascends = e == step->entries || e[-1].topic_id < e->topic_id ||
                       (e[-1].topic_id == e->topic_id && e[-1].index < e->index);

        if (!ascends || !is_due(v, step->source, e, replicas))
            return false;
    }
    return step->count != 0;
}

static int repin(struct topo_state *s, const struct topo_partition *source,
                 const struct topic_move_step *step)
{
    if (source->use != TOPO_USE_POOLED || topo_topic_partitions_in(s, step->source) != step->count ||
        !all_are_due(&s->v, step, &step->entries[0].replicas))
        return ERR_MISMATCH;
    for (uint32_t i = 0; i < step->count; i++)
        forget_request(s, step->entries[i].topic_id, step->entries[i].index);
    start_transit(s, source, step->source, &step->entries[0].replicas);
    return 0;
}

/* A log's leader epochs must keep rising, and every replica of the target must report the new log. */
int32_t topo_begin_move_epoch(struct topo_state *s, uint32_t source, uint32_t target)
{
    struct topo_partition p = *topo_partition_at(&s->v, target);
    const struct topo_partition *from = topo_partition_at(&s->v, source);
    struct topo_partition_change c;

    topo_change_of(&c, &p);
    if (s->v.link_role == LINK_SOURCE)
        c.lag_allowance = MAX_OF(c.lag_allowance, (uint8_t)from->lag_allowance); /* it must cover the log */
    p.epoch = MAX_OF(p.epoch, from->epoch) + 1;
    topo_put_partition(s, &p, &c);
    s->v.topic_move_index = s->v.index + 1;
    return p.epoch;
}

/* Moves the entries of one topic, from `e` on. Returns the next entry. */
static const struct topic_move_entry *move_topic(struct topo_state *s, const struct topic_move_step *step,
                                                 const struct topic_move_entry *e, int32_t epoch)
{
    struct topo_topic t = *topo_topic_by_number(&s->v, e->topic_id);
    struct buf homes = {0}, moves = {0};

    for (uint32_t i = 0; i < t.partitions; i++) {
        bool moved = e < step->entries + step->count && e->topic_id == t.id && e->index == i;

        buf_put_be16(&homes, (uint16_t)(moved ? step->target : topo_topic_home(&t, i)));
        buf_put_be16(&moves, (uint16_t)topo_topic_first_home(&t, i));
        buf_put_be32(&moves, (uint32_t)(moved ? epoch : topo_topic_arrival_epoch(&t, i)));
        if (!moved)
            continue;
        forget_request(s, t.id, i);
        topo_move_link_end(s, t.id, i, step->source, step->target);
        e++;
    }
    t.homes = buf_slice(&homes);
    t.moves = buf_slice(&moves);
    topo_insert_topic(s, &t);
    topo_notify_topic(s, TOPO_TOPIC_CHANGED, &t);
    buf_fini(&homes);
    buf_fini(&moves);
    return e;
}

void topo_change_homes(struct topo_state *s, const struct topic_move_step *step)
{
    int32_t epoch = topo_begin_move_epoch(s, step->source, step->target);

    for (const struct topic_move_entry *e = step->entries; e < step->entries + step->count;)
        e = move_topic(s, step, e, epoch);
}

/* A follower that lags in the source has nothing to lag behind in an empty partition. */
static void adopt_isr(struct topo_state *s, const struct topo_partition *source,
                      const struct topo_partition *target)
{
    struct topo_partition_change c;

    topo_change_of(&c, target);
    c.insync = topo_insync(source);
    topo_put_partition(s, target, &c);
}

static int switch_home(struct topo_state *s, const struct topo_partition *source,
                       const struct topic_move_step *step)
{
    const struct topo_partition *target = topo_partition_at(&s->v, step->target);
    bool reserved = topo_transit_source(&s->v, step->target) == step->source;
    struct topo_replica_set replicas =
        reserved ? step->entries[0].replicas : topo_pool_replicas(&s->v, step->target);
    struct topo_partition_change unchanged;

    if (target == NULL || source->version != step->source_version || target->version != step->target_version)
        return ERR_MISMATCH;
    if (!topo_may_switch(source, target) || !topo_link_allows_moves(&s->v) ||
        !all_are_due(&s->v, step, &replicas) || (reserved && !topo_has_room_for_pool(&s->v))) {
        topo_change_of(&unchanged, target);
        topo_put_partition(s, target, &unchanged);
        return 0;
    }
    if (reserved) {
        adopt_isr(s, source, target);
        start_transit(s, source, step->target, &replicas);
    }
    topo_change_homes(s, step);
    topo_count_moved(s, step->source, step->target, step->count);
    return 0;
}

/* ---- evacuation ---- */

static int evacuate(struct topo_state *s, const struct topo_partition *p, const struct topic_move_step *step)
{
    struct topo_reassignment next = {step->entries[0].replicas, topo_replicas(p)}, running;

    if (p->use != TOPO_USE_GENERAL || next.replicas.count == 0)
        return ERR_INVALID;
    if (topo_reassignment_get(&s->v, p->index, next.replicas.count, &running) &&
        !topo_reassignment_is_met(&running, p))
        next.origin = running.origin;
    topo_pin(s, p->index, &next);
    topo_set_transit(s, p->index, TRANSIT_EVACUATING);
    return 0;
}

static void keep(struct topo_state *s, uint32_t source, const struct topic_move_entry *e)
{
    if (!topo_topic_is_elsewhere(&s->v, e->topic_id, e->index, source) &&
        topo_move_request(&s->v, e->topic_id, e->index).count == 0)
        request(s, e);
}

/* ---- the command ---- */

static int apply(struct topo_state *s, const struct topic_move_step *step)
{
    const struct topo_partition *source = topo_partition_at(&s->v, step->source);

    if (source == NULL)
        return ERR_NOT_FOUND;
    switch (step->op) {
    case MOVE_REQUEST:
        for (uint32_t i = 0; i < step->count; i++)
            request(s, &step->entries[i]);
        return 0;
    case MOVE_RESERVE:
        return reserve(s, source);
    case MOVE_SWITCH:
        return switch_home(s, source, step);
    case MOVE_REPIN:
        return repin(s, source, step);
    case MOVE_RELEASE:
        return release(s, step->target);
    case MOVE_WITHDRAW:
        withdraw(s, step);
        return 0;
    case MOVE_EVACUATE:
        return evacuate(s, source, step);
    case MOVE_KEEP:
        for (uint32_t i = 0; i < step->count; i++)
            keep(s, step->source, &step->entries[i]);
        return 0;
    }
    return ERR_INVALID;
}

int topo_apply_topic_move(struct topo_state *s, struct reader *r, struct topo_result *ret)
{
    struct topic_move_step step = {.op = (enum topic_move_op)reader_u8(r)};
    struct topic_move_entry *entries;
    int err;

    (void)ret;
    step.source = reader_be32(r);
    step.source_version = reader_be32(r);
    step.target = reader_be32(r);
    step.target_version = reader_be32(r);
    step.count = reader_be32(r);
    if (r->bad || step.count > TOPIC_MOVE_ENTRIES_MAX)
        return ERR_CORRUPT;
    step.entries = entries = mem_calloc(step.count + 1, sizeof(*entries));
    for (uint32_t i = 0; i < step.count; i++) {
        entries[i].topic_id = reader_be64(r);
        entries[i].index = reader_be32(r);
        topo_read_nodes(r, &entries[i].replicas);
    }
    err = r->bad ? ERR_CORRUPT : apply(s, &step);
    mem_free(entries);
    return err;
}
