/* Heartbeats and task reconciliation of Streams groups; see group_streams.h. */
#include "stream/group_consumer_priv.h"

#include "base/check.h"
#include "base/mem.h"

void streams_begin(struct group *g)
{
    if (g->consumers->streams == NULL)
        g->consumers->streams = mem_zalloc(sizeof(*g->consumers->streams));
    group_set_text(&g->protocol_type, SLICE_LIT("streams"));
}

void streams_group_free(struct streams_group *sg)
{
    if (sg == NULL)
        return;
    buf_fini(&sg->topology);
    tp_set_fini(&sg->task_counts);
    mem_free(sg);
}

void streams_member_free(struct streams_member *sm)
{
    if (sm == NULL)
        return;
    buf_fini(&sm->process_id);
    buf_fini(&sm->endpoint);
    buf_fini(&sm->tags);
    tp_set_fini(&sm->standby_target);
    tp_set_fini(&sm->standby);
    tp_set_fini(&sm->standby_revoking);
    mem_free(sm);
}

/* Returns whether the field changed. */
static bool update_field(struct buf *field, struct slice value)
{
    if (value.data == NULL || slice_eq(buf_slice(field), value))
        return false;
    buf_clear(field);
    buf_put_slice(field, value);
    return true;
}

void streams_set_topology(struct group *g, const struct streams_heartbeat *h, uint64_t now_ms)
{
    struct consumers *cs = g->consumers;

    streams_begin(g);
    cs->streams->topology_changed |= update_field(&cs->streams->topology, h->topology);
    cs->streams->shutdown = false;
    cs->streams->delayed_until_ms = now_ms + h->initial_delay_ms;
    tp_set_fini(&cs->streams->task_counts);
    consumers_drop_topics(cs);
    cs->topics = mem_calloc((size_t)h->subtopology_count + 1, sizeof(*cs->topics));
    cs->topic_count = h->subtopology_count;
    for (uint32_t i = 0; i < cs->topic_count; i++)
        cs->topics[i] = (struct consumer_topic){.id = i, .name = mem_strdup_slice(h->subtopologies[i].id)};
}

/* Returns whether the tasks to assign changed. A subtopology's `partitions` never shrinks, because members
 * hold their tasks until they have revoked them. */
static bool update_tasks(struct consumers *cs, const struct streams_heartbeat *h, uint64_t now_ms)
{
    struct streams_group *sg = cs->streams;
    bool assigns = h->ready && now_ms >= sg->delayed_until_ms;
    bool changed = sg->standby_replicas != h->standby_replicas;
    struct tp_set counts = {0};

    for (uint32_t i = 0; assigns && i < MIN_OF(h->subtopology_count, cs->topic_count); i++) {
        const struct streams_subtopology *sub = &h->subtopologies[i];

        tp_set_push(&counts, tp_key(i, 2 * sub->tasks + sub->stateful));
        if (sub->tasks > cs->topics[i].partitions) {
            consumer_topic_grow(&cs->topics[i], sub->tasks);
            cs->topics_changed = true;
        }
    }
    sg->standby_replicas = h->standby_replicas;
    return tp_set_replace(&sg->task_counts, &counts) || changed;
}

/* Returns whether its process changed. */
static bool update_member(struct group *g, struct group_member *m, const struct consumer_heartbeat *h)
{
    struct streams_member *sm = m->consumer->streams;
    bool moved = update_field(&sm->process_id, h->streams->process_id), changed = moved;

    if (h->epoch == CONSUMER_EPOCH_JOIN) { /* it has given up whatever it had under this id */
        sm->revocation_epoch = g->generation - 1;
        buf_clear(&sm->endpoint);
        buf_clear(&sm->tags);
    }
    changed |= update_field(&sm->endpoint, h->streams->endpoint);
    changed |= update_field(&sm->tags, h->streams->tags);
    if (changed)
        consumer_touch(g, m);
    return moved;
}

/* ---- reconciliation ---- */

bool streams_is_reconciled(const struct streams_member *sm)
{
    return sm->standby_revoking.count == 0 && sm->standby.count == sm->standby_target.count;
}

static bool is_revoking(const struct consumer *c)
{
    return c->revoking.count != 0 || c->streams->standby_revoking.count != 0;
}

/* Releases the tasks being revoked. Returns false if the member may still own one. */
static bool finish_revocation(struct group *g, struct group_member *m, const struct consumer_heartbeat *h)
{
    struct consumer *c = m->consumer;

    if (!is_revoking(c))
        return true;
    if (h->owned == NULL || tp_set_common(&c->revoking, h->owned) != 0 ||
        tp_set_common(&c->streams->standby_revoking, h->streams->owned_standby) != 0)
        return false;
    if (c->revoking.count != 0)
        c->streams->revocation_epoch = MAX_OF(c->epoch, c->streams->revocation_epoch);
    consumers_release(g->consumers, &c->revoking);
    tp_set_fini(&c->streams->standby_revoking);
    c->rebalance_deadline_ms = 0;
    consumer_touch(g, m);
    return true;
}

static void collect_process_tasks(const struct group *g, struct slice process_id, struct tp_set *ret)
{
    EACH_MEMBER (m, g) {
        const struct consumer *c = m->consumer;

        if (!slice_eq(buf_slice(&c->streams->process_id), process_id))
            continue;
        tp_set_push_all(ret, &c->assigned);
        tp_set_push_all(ret, &c->revoking);
        tp_set_push_all(ret, &c->streams->standby);
        tp_set_push_all(ret, &c->streams->standby_revoking);
    }
    tp_set_sort(ret);
}

/* Returns whether the member got a task. */
static bool grant(struct group *g, struct consumer *c)
{
    struct streams_member *sm = c->streams;
    uint32_t had = c->assigned.count + sm->standby.count;
    struct tp_set in_process = {0};

    if (had == c->target.count + sm->standby_target.count)
        return false;
    collect_process_tasks(g, buf_slice(&sm->process_id), &in_process);
    for (uint32_t i = 0; i < c->target.count; i++)
        if (!tp_set_has(&in_process, c->target.keys[i]) && consumers_hold(g->consumers, c->target.keys[i]))
            tp_set_push(&c->assigned, c->target.keys[i]);
    for (uint32_t i = 0; i < sm->standby_target.count; i++)
        if (!tp_set_has(&in_process, sm->standby_target.keys[i]))
            tp_set_push(&sm->standby, sm->standby_target.keys[i]);
    tp_set_sort(&c->assigned);
    tp_set_sort(&sm->standby);
    tp_set_fini(&in_process);
    return c->assigned.count + sm->standby.count != had;
}

/* Returns whether the member's tasks or epoch changed. */
static bool reconcile(struct group *g, struct group_member *m, const struct consumer_heartbeat *h,
                      uint64_t now_ms)
{
    struct consumer *c = m->consumer;

    if (!finish_revocation(g, m, h))
        return false;
    if (c->epoch == g->consumers->assignment_epoch)
        return grant(g, c);
    tp_set_split(&c->assigned, &c->target, &c->revoking);
    tp_set_split(&c->streams->standby, &c->streams->standby_target, &c->streams->standby_revoking);
    if (!finish_revocation(g, m, h)) {
        c->rebalance_deadline_ms = now_ms + MAX_OF((uint32_t)m->rebalance_timeout_ms, 1u);
        return true;
    }
    (void)grant(g, c);
    c->previous_epoch = c->epoch;
    c->epoch = g->consumers->assignment_epoch;
    return true;
}

bool streams_advance(struct group *g, struct group_member *m, const struct consumer_heartbeat *h,
                     uint64_t now_ms)
{
    const struct consumer *c = m->consumer;
    bool outdated = update_member(g, m, h);

    outdated |= update_tasks(g->consumers, h->streams, now_ms);
    if (outdated && g->consumers->assignment_epoch == g->generation)
        consumers_next_epoch(g);
    if (g->consumers->assignment_epoch != g->generation)
        streams_assign(g);
    group_session_restart(m, now_ms);
    if (reconcile(g, m, h, now_ms)) {
        consumer_touch(g, m);
        return true;
    }
    /* A client reports its tasks again after a lost response. */
    return h->owned != NULL && !(tp_set_equal(h->owned, &c->assigned) &&
                                 tp_set_equal(h->streams->owned_standby, &c->streams->standby));
}
