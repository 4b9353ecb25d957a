/* Expires group state on a background thread: offsets of deleted topics, expired offsets (KIP-211, KIP-496),
 * empty groups without offsets, and share group state of deleted topics. */
#include "protocols/kafka/offset_expiry.h"

#include "partition/purpose.h"
#include "protocols/kafka/session.h"

#include "base/check.h"
#include "base/clock.h"
#include "base/mem.h"
#include "protocols/kafka/coordinator/offsets_topic.h"
#include "protocols/kafka/retention_policy.h"
#include "stream/group_consumer_heartbeat.h"
#include "stream/share_state.h"
#include "stream/txn_offsets.h"

struct sweep {
    struct kafka_front *f;
    struct kafka_group_part *part;
    struct kv_ctx *kv;
    int64_t expired_ms; /* timestamps up to this have expired */
    bool periodic;
    bool keeps_while_records_exist;
    struct map *starts; /* borrowed: struct kafka_log_start; NULL: none is known or wanted */
    /* for the current group */
    const struct topology *view;
    const struct group *g;
    struct buf to_delete; /* lslice topic, be32 index */
    size_t kept;
};

static bool is_old_and_unused(const struct sweep *x, struct slice topic, uint32_t index,
                              const struct group_offset *o)
{
    const struct group *g = x->g;

    if (o->commit_ms > x->expired_ms)
        return false;
    if (txn_offsets_unstable(x->kv, slice_str(g->id), topic, index)) /* an abort reverts to this offset */
        return false;
    if (g->state == GROUP_EMPTY) /* without a type it never had members, and only keeps offsets */
        return g->protocol_type == NULL || g->empty_since_ms <= x->expired_ms;
    return g->state == GROUP_STABLE && g->protocol_type != NULL &&
           strcmp(g->protocol_type, "consumer") == 0 && !kafka_group_subscribes(g, topic);
}

/* A consumer resets its position in the same way with such an offset as without one. An offset at the log's end
 * stays even if the log is empty, because the group would otherwise skip the next records. */
static bool record_is_deleted(struct sweep *x, struct slice topic, uint32_t index,
                              const struct group_offset *o)
{
    struct kafka_log_start *start;

    if (x->starts == NULL)
        return false;
    start = map_insert(x->starts, o->topic_id << 20 | index, sizeof(*start));
    if (start->topic == NULL)
        *start = (struct kafka_log_start){start->slot, o->topic_id, index, mem_strdup_slice(topic), -1};
    return o->offset < start->offset;
}

static bool has_expired(struct sweep *x, struct slice topic, uint32_t index, const struct group_offset *o)
{
    return is_old_and_unused(x, topic, index, o) &&
           (!x->keeps_while_records_exist || record_is_deleted(x, topic, index, o));
}

static bool topic_is_gone(uint64_t topic_id, struct slice topic, void *sweep)
{
    const struct topology *v = ((struct sweep *)sweep)->view;
    const struct topo_topic *t = topo_topic_find(v, topic);

    /* A view that is older than the topic says nothing about it. */
    return topic_id < v->next_id && (t == NULL || t->id != topic_id);
}

static void check_offset(struct slice topic, uint32_t index, const struct group_offset *o, void *arg)
{
    struct sweep *x = arg;

    if (!topic_is_gone(o->topic_id, topic, x) && !has_expired(x, topic, index, o)) {
        x->kept++;
        return;
    }
    buf_put_lslice(&x->to_delete, topic);
    buf_put_be32(&x->to_delete, index);
}

/* For an empty group without offsets. Kafka removes it at its periodic check, unless it is a share group. */
static bool is_due_for_removal(const struct sweep *x, const struct group *g)
{
    return (x->periodic && !group_is_share(g)) || x->to_delete.len != 0 || g->empty_since_ms <= x->expired_ms;
}

static void sweep_group(struct group *g, void *arg)
{
    struct sweep *x = arg;
    struct slice id = slice_str(g->id);

    x->g = g;
    x->kept = 0;
    buf_clear(&x->to_delete);
    x->view = topology_pin(x->f->options.topology);
    group_offset_each(x->kv, id, check_offset, x);
    topology_unpin(x->f->options.topology);
    if (x->to_delete.len != 0 || x->kept == 0)
        kafka_offsets_topic_touch(x->f, id);
    if (g->state == GROUP_EMPTY && list_empty(&g->pending) && x->kept == 0 && !txn_offsets_any(x->kv, id) &&
        !share_topic_any(x->kv, id) && is_due_for_removal(x, g)) {
        group_erase(x->kv, id);
        group_remove(&x->part->groups, g);
        return;
    }
    for (struct reader r = reader_of(buf_slice(&x->to_delete)); reader_left(&r) != 0;) {
        struct slice topic = reader_lslice(&r);

        (void)group_offset_delete(x->kv, id, topic, reader_be32(&r));
    }
}

static void sweep_all(struct kafka_front *f, int64_t now_ms, bool periodic, struct map *starts)
{
    bool is_explicit = kafka_offsets_retention_is_explicit(f->options.config);

    for (uint32_t i = 0; i < partitions_count(f->options.partitions); i++) {
        struct partition *p = partitions_get(f->options.partitions, i);
        struct partition_guard g;
        struct sweep x = {.f = f,
                          .part = &f->parts[i],
                          .kv = &g.kv,
                          .periodic = periodic,
                          .keeps_while_records_exist = !is_explicit,
                          .starts = starts,
                          .expired_ms = now_ms - CONFIG_GET(f->options.config, kafka_offsets_retention_ms)};

        if (partition_state(p) != PARTITION_OPEN)
            continue;
        partition_enter_background(p, PARTITION_NO_KEYS, &g);
        if (partition_may(p, TO_MAINTAIN)) { /* only the coordinator expires state */
            x.view = topology_pin(f->options.topology);
            share_forget_topics(&g.kv, topic_is_gone, &x);
            topology_unpin(f->options.topology);
        }
        if (i >= f->partition_count) { /* an added partition coordinates no groups */
            (void)partition_leave(&g);
            continue;
        }
        if (partition_may(p, TO_MAINTAIN)) {
            kafka_groups_load_all(f, &g, i, clock_mono_us() / 1000);
            groups_each(&x.part->groups, sweep_group, &x);
        }
        (void)kafka_group_leave(f, &g, i, NULL);
        buf_fini(&x.to_delete);
    }
}

void kafka_groups_forget(struct kafka_front *f, int64_t now_ms, bool periodic)
{
    sweep_all(f, now_ms, periodic, NULL);
}

void kafka_expire_trimmed_offsets(struct kafka_front *f, int64_t now_ms, kafka_log_starts_fn *query,
                                  void *arg)
{
    struct map starts = {0};

    if (kafka_offsets_retention_is_explicit(f->options.config))
        return;
    sweep_all(f, now_ms, false, &starts); /* collects the topic partitions */
    if (starts.count != 0) {
        query(&starts, arg);
        sweep_all(f, now_ms, false, &starts);
    }
    for (struct kafka_log_start *start = NULL; (start = map_next(&starts, start)) != NULL;)
        mem_free(start->topic);
    map_fini(&starts);
}
