/* The consumer protocol's members: heartbeats, reconciliation, deadlines. See group_consumer_heartbeat.h. */
#include "stream/group_consumer_priv.h"

#include "base/check.h"
#include "base/mem.h"
#include "stream/group_log.h"

/* ---- the group and its members ---- */

void consumers_begin(struct group *g)
{
    g->consumers = mem_zalloc(sizeof(*g->consumers));
    g->consumers->assignment_epoch = g->generation;
    list_init(&g->consumers->subscriptions);
    group_set_text(&g->protocol_type, SLICE_LIT("consumer"));
    group_set_text(&g->protocol, SLICE_NONE);
    group_set_text(&g->leader, SLICE_NONE);
}

bool group_make_share(struct group *g)
{
    if (g->consumers == NULL && g->generation == 0 && g->empty_since_ms < 0 && g->member_count == 0 &&
        list_empty(&g->pending)) {
        consumers_begin(g);
        group_set_text(&g->protocol_type, SLICE_LIT("share"));
        g->consumers->sharing = g->changed = true;
    }
    return group_is_share(g);
}

const char *group_type_name(const struct group *g)
{
    if (g->consumers == NULL)
        return "classic";
    return group_is_share(g) ? "share" : group_is_streams(g) ? "streams" : "consumer";
}

void group_block_joins(struct group *g, uint64_t now_ms, int64_t wall_ms)
{
    g->changed = g->changed || g->consumers->busy_until_wall_ms != wall_ms + SHARE_BLOCK_MS;
    g->consumers->busy_until_wall_ms = wall_ms + SHARE_BLOCK_MS;
    g->consumers->busy_until_ms = now_ms + SHARE_BLOCK_MS;
}

void group_unblock_joins(struct group *g)
{
    g->changed = true;
    g->consumers->busy_until_wall_ms = 0;
    g->consumers->busy_until_ms = 0;
}

static void consumer_free(struct consumer *c)
{
    if (c == NULL)
        return;
    tp_set_fini(&c->target);
    tp_set_fini(&c->assigned);
    tp_set_fini(&c->revoking);
    streams_member_free(c->streams);
    mem_free(c->rack);
    mem_free(c);
}

void consumers_end(struct group *g)
{
    struct consumers *cs = g->consumers;

    if (cs == NULL)
        return;
    EACH_MEMBER (m, g) {
        consumer_free(m->consumer);
        m->consumer = NULL;
    }
    LIST_FOREACH_SAFE (n, &cs->subscriptions)
        subscription_free(LIST_ENTRY(n, struct subscription, node));
    consumers_drop_topics(cs);
    streams_group_free(cs->streams);
    buf_fini(&cs->gone);
    mem_free(cs);
    g->consumers = NULL;
}

void consumers_next_epoch(struct group *g)
{
    g->generation = g->generation == INT32_MAX ? 1 : g->generation + 1;
    group_log_new_generation(g);
    g->changed = true;
}

void consumer_touch(struct group *g, struct group_member *m)
{
    m->consumer->changed = g->changed = true;
}

bool consumers_hold(struct consumers *cs, uint64_t key)
{
    struct consumer_topic *t = consumer_topic_find(cs, tp_topic(key));

    if (t == NULL || tp_index(key) >= t->partitions || t->held[tp_index(key)])
        return false;
    t->held[tp_index(key)] = true;
    t->held_count++;
    return true;
}

void consumers_release(struct consumers *cs, struct tp_set *s)
{
    for (uint32_t i = 0; i < s->count && !cs->sharing; i++) {
        struct consumer_topic *t = consumer_topic_find(cs, tp_topic(s->keys[i]));

        CHECK(t != NULL && t->held[tp_index(s->keys[i])]);
        t->held[tp_index(s->keys[i])] = false;
        t->held_count--;
    }
    tp_set_fini(s);
}

struct group_member *consumer_add(struct group *g, struct slice id, struct slice instance)
{
    struct group_member *m = mem_zalloc(sizeof(*m));

    m->id = mem_strdup_slice(id);
    group_set_text(&m->instance, instance);
    m->consumer = mem_zalloc(sizeof(*m->consumer));
    if (group_is_streams(g))
        m->consumer->streams = mem_zalloc(sizeof(*m->consumer->streams));
    group_member_report_memory(m);
    list_push_back(&g->members, &m->node);
    g->member_count++;
    g->state = GROUP_STABLE;
    g->empty_since_ms = -1;
    return m;
}

void consumer_remove(struct group *g, struct group_member *m)
{
    struct consumer *c = m->consumer;

    consumers_release(g->consumers, &c->assigned);
    consumers_release(g->consumers, &c->revoking);
    subscription_unref(g->consumers, c->subscription);
    consumers_forget_member(g->consumers, m);
    consumer_free(c);
    list_remove(&m->node);
    g->member_count--;
    group_member_free(m);
}

void consumers_after_removal(struct groups *gs, struct group *g, uint64_t now_ms)
{
    bool all_classic = g->member_count != 0;

    EACH_MEMBER (m, g)
        all_classic = all_classic && consumer_is_classic(m);
    if (all_classic) {
        group_downgrade(gs, g, now_ms);
        return;
    }
    consumers_next_epoch(g);
    if (g->member_count != 0)
        return;
    g->state = GROUP_EMPTY;
    g->consumers->assignment_epoch = g->generation;
    consumers_drop_topics(g->consumers);
}

void consumer_rename(struct group *g, struct group_member *m, struct slice id)
{
    consumers_forget_member(g->consumers, m);
    group_set_text(&m->id, id);
    m->consumer->epoch = m->consumer->previous_epoch = CONSUMER_EPOCH_JOIN;
    consumer_touch(g, m);
}

/* ---- reconciliation ---- */

static bool is_reconciled(const struct group *g, const struct consumer *c)
{
    return c->epoch == g->consumers->assignment_epoch && c->revoking.count == 0 &&
           c->assigned.count == c->target.count && (c->streams == NULL || streams_is_reconciled(c->streams));
}

const char *consumers_state_name(const struct group *g)
{
    if (g->member_count == 0)
        return "Empty";
    if (g->consumers->sharing)
        return "Stable";
    if (group_is_streams(g) && g->consumers->streams->task_counts.count == 0)
        return "NotReady";
    if (g->generation != g->consumers->assignment_epoch)
        return "Assigning";
    EACH_MEMBER (m, g)
        if (!is_reconciled(g, m->consumer))
            return "Reconciling";
    return "Stable";
}

static bool has_revoked(const struct consumer *c, const struct tp_set *owned)
{
    return c->revoking.count == 0 || (owned != NULL && tp_set_common(&c->revoking, owned) == 0);
}

/* Returns whether it got a partition. */
static bool grant(struct consumers *cs, struct consumer *c)
{
    struct tp_set next = {0};

    for (uint32_t i = 0; i < c->target.count; i++)
        if (cs->sharing || tp_set_has(&c->assigned, c->target.keys[i]) ||
            consumers_hold(cs, c->target.keys[i]))
            tp_set_push(&next, c->target.keys[i]);
    return tp_set_replace(&c->assigned, &next);
}

static bool reconcile(struct group *g, struct group_member *m, const struct tp_set *owned, uint64_t now_ms)
{
    struct consumers *cs = g->consumers;
    struct consumer *c = m->consumer;
    bool revoked = c->revoking.count != 0, changed;

    if (!has_revoked(c, owned))
        return false;
    c->rebalance_deadline_ms = 0;
    if (is_reconciled(g, c))
        return false;
    consumers_release(cs, &c->revoking);
    if (!cs->sharing)
        tp_set_split(&c->assigned, &c->target, &c->revoking);
    changed = c->revoking.count != 0;
    if (!has_revoked(c, owned)) {
        c->rebalance_deadline_ms = now_ms + MAX_OF((uint32_t)m->rebalance_timeout_ms, 1u);
        consumer_touch(g, m);
        return true;
    }
    consumers_release(cs, &c->revoking);
    changed = grant(cs, c) || changed;
    if (changed || revoked || c->epoch != cs->assignment_epoch)
        consumer_touch(g, m);
    if (c->epoch != cs->assignment_epoch) {
        c->previous_epoch = c->epoch;
        c->epoch = cs->assignment_epoch;
    }
    return changed;
}

bool consumer_advance(struct group *g, struct group_member *m, const struct group_topics *topics,
                      const struct tp_set *owned, uint64_t now_ms)
{
    subscription_search(m->consumer->subscription, topics);
    consumers_resolve(g, topics);
    if (g->consumers->assignment_epoch != g->generation)
        consumers_assign(g);
    group_session_restart(m, now_ms);
    return reconcile(g, m, owned, now_ms);
}

/* ---- heartbeats ---- */

static enum group_error join(struct group *g, const struct consumer_heartbeat *h, struct group_member **ret)
{
    struct group_member *m = group_member_find(g, h->member_id);
    struct group_member *same = h->instance.data == NULL ? m : group_static_member(g, h->instance);

    if (m != NULL && m != same)
        return GROUP_ERR_FENCED_INSTANCE;
    if (same == NULL) {
        if (g->member_count >= (h->streams != NULL ? STREAMS_MEMBERS_MAX : CONSUMER_MEMBERS_MAX))
            return GROUP_ERR_FULL;
        same = consumer_add(g, h->member_id, h->instance);
    } else if (m == NULL) {
        /* A classic static member never announces that it leaves, so its replacement need not wait. */
        if (same->consumer->epoch != CONSUMER_EPOCH_LEAVE_STATIC && !consumer_is_classic(same))
            return GROUP_ERR_UNRELEASED_INSTANCE;
        consumer_rename(g, same, h->member_id);
    }
    group_member_set_protocols(same, &(struct group_join){0});
    group_set_text(&same->client_id, h->client_id);
    group_set_text(&same->client_host, h->client_host);
    consumer_touch(g, same);
    *ret = same;
    return GROUP_OK;
}

/* The previous epoch is accepted, because the response with the current one may have been lost, provided that
 * the member owns no partition that was taken from it. */
static bool epoch_is_valid(const struct consumer *c, const struct consumer_heartbeat *h)
{
    if (h->epoch == c->epoch)
        return true;
    if (h->sharing)
        return h->epoch == c->previous_epoch;
    return c->epoch > 0 && h->epoch == c->previous_epoch && h->owned != NULL &&
           tp_set_common(h->owned, &c->assigned) + tp_set_common(h->owned, &c->revoking) == h->owned->count;
}

static void leave(struct groups *gs, struct group *g, struct group_member *m, int32_t epoch, uint64_t now_ms)
{
    group_log_member(g, m, "left");
    if (epoch == CONSUMER_EPOCH_LEAVE_STATIC && m->instance != NULL) {
        /* Its partitions stay reserved until its session expires. */
        consumers_release(g->consumers, &m->consumer->revoking);
        if (group_is_streams(g))
            tp_set_fini(&m->consumer->streams->standby_revoking);
        m->consumer->epoch = CONSUMER_EPOCH_LEAVE_STATIC;
        m->consumer->rebalance_deadline_ms = 0;
        consumer_touch(g, m);
        return;
    }
    consumer_remove(g, m);
    consumers_after_removal(gs, g, now_ms);
}

static void update(struct group *g, struct group_member *m, const struct consumer_heartbeat *h)
{
    struct consumer *c = m->consumer;
    bool joins = h->epoch == CONSUMER_EPOCH_JOIN; /* in a join, omitted fields mean "none" */
    bool new_epoch = consumer_subscribe(g, m, joins && h->names.data == NULL ? SLICE_LIT("") : h->names,
                                        joins && h->regex.data == NULL ? SLICE_LIT("") : h->regex);

    if (h->assignor != ASSIGNOR_ANY && h->assignor != c->assignor) {
        c->assignor = h->assignor;
        new_epoch = true;
        consumer_touch(g, m);
    }
    if (h->rack.data != NULL && (c->rack == NULL || !slice_eq(h->rack, slice_str(c->rack)))) {
        group_set_text(&c->rack, h->rack);
        consumer_touch(g, m);
    }
    if (h->rebalance_timeout_ms >= 0 && h->rebalance_timeout_ms != m->rebalance_timeout_ms) {
        m->rebalance_timeout_ms = h->rebalance_timeout_ms;
        consumer_touch(g, m);
    }
    if (h->session_timeout_ms != m->session_timeout_ms) {
        m->session_timeout_ms = h->session_timeout_ms;
        consumer_touch(g, m);
    }
    if (new_epoch)
        consumers_next_epoch(g);
}

/* Only an empty group can become a Streams group or stop being one. It keeps its offsets. */
static enum group_error convert_for(struct groups *gs, struct group *g, const struct consumer_heartbeat *h,
                                    uint64_t now_ms)
{
    bool joins = h->epoch == CONSUMER_EPOCH_JOIN;
    enum group_error err = GROUP_OK;

    if ((h->streams != NULL) != group_is_streams(g)) {
        if (g->member_count != 0)
            return GROUP_ERR_OTHER_TYPE;
        if (!joins)
            return GROUP_ERR_UNKNOWN_MEMBER;
        consumers_end(g);
    }
    if (g->consumers == NULL)
        err = joins ? group_upgrade(gs, g, h->topics, now_ms) : GROUP_ERR_UNKNOWN_MEMBER;
    if (err == GROUP_OK && joins && h->streams != NULL && g->member_count == 0)
        streams_set_topology(g, h->streams, now_ms);
    return err;
}

enum group_error consumer_heartbeat(struct groups *gs, struct group *g, const struct consumer_heartbeat *h,
                                    uint64_t now_ms, struct consumer_response *ret)
{
    bool joins = h->epoch == CONSUMER_EPOCH_JOIN, send_assignment;
    enum group_error err;
    struct group_member *m = NULL;
    const struct consumer *c;

    if (h->sharing ? !(joins ? group_make_share(g) : group_is_share(g)) : group_is_share(g))
        return GROUP_ERR_OTHER_TYPE;
    if (h->sharing && joins && now_ms < g->consumers->busy_until_ms)
        return GROUP_ERR_BUSY;
    err = convert_for(gs, g, h, now_ms);
    if (err == GROUP_OK)
        err = joins ? join(g, h, &m) : group_check_member(g, h->member_id, h->instance, &m);
    if (err != GROUP_OK)
        return err;
    if (consumer_is_classic(m))
        return GROUP_ERR_UNKNOWN_MEMBER;
    if (h->streams != NULL && h->streams->shutdown && !g->consumers->streams->shutdown)
        g->consumers->streams->shutdown = g->changed = true;
    if (h->epoch < 0) {
        leave(gs, g, m, h->epoch, now_ms);
        *ret = (struct consumer_response){.epoch = h->epoch};
        return GROUP_OK;
    }
    c = m->consumer;
    if (!joins && !epoch_is_valid(c, h))
        return GROUP_ERR_FENCED_EPOCH;
    if (joins)
        group_log_member(g, m, "joined");
    update(g, m, h);
    send_assignment = h->streams != NULL ? streams_advance(g, m, h, now_ms)
                                         : consumer_advance(g, m, h->topics, h->owned, now_ms);
    /* After an error a client resends all its fields, and gets the full assignment again. */
    send_assignment =
        send_assignment || c->epoch != h->epoch || (h->rebalance_timeout_ms >= 0 && h->owned != NULL);
    send_assignment = send_assignment || (h->sharing && h->names.data != NULL);
    *ret = (struct consumer_response){
        .epoch = c->epoch,
        .assignment = send_assignment ? &c->assigned : NULL,
        .searching = c->subscription->search_version != 0,
        .waiting = c->revoking.count == 0 && c->assigned.count != c->target.count,
    };
    return GROUP_OK;
}

enum group_error consumer_check_epoch(const struct group *g, struct slice member_id, int32_t epoch)
{
    const struct group_member *m = group_member_find(g, member_id);

    if (m == NULL)
        return GROUP_ERR_UNKNOWN_MEMBER;
    if (epoch == m->consumer->epoch)
        return GROUP_OK;
    if (group_is_streams(g) && epoch > m->consumer->streams->revocation_epoch && epoch < m->consumer->epoch)
        return GROUP_OK;
    return consumer_is_classic(m) ? GROUP_ERR_ILLEGAL_GENERATION : GROUP_ERR_STALE_EPOCH;
}

void consumers_tick(struct groups *gs, struct group *g, uint64_t now_ms)
{
    unsigned was = g->member_count;

    LIST_FOREACH_SAFE (n, &g->members) {
        struct group_member *m = LIST_ENTRY(n, struct group_member, node);
        uint64_t step_ms = m->consumer->rebalance_deadline_ms;

        if (now_ms >= m->deadline_ms || (step_ms != 0 && now_ms >= step_ms)) {
            group_log_member(g, m, now_ms >= m->deadline_ms ? "session timeout" : "rebalance timeout");
            consumer_remove(g, m);
        }
    }
    if (g->member_count != was)
        consumers_after_removal(gs, g, now_ms);
}
