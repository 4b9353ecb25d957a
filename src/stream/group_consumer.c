/* The consumer protocol's members: heartbeats, reconciliation, deadlines. See group_consumer.h. */
#include "stream/group_consumer_priv.h"

#include "base/check.h"
#include "base/mem.h"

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

void group_bar(struct group *g, uint64_t now_ms, int64_t wall_ms)
{
    g->changed = g->changed || g->consumers->busy_until_wall_ms != wall_ms + SHARE_BAR_MS;
    g->consumers->busy_until_wall_ms = wall_ms + SHARE_BAR_MS;
    g->consumers->busy_until_ms = now_ms + SHARE_BAR_MS;
}

void group_lift_bar(struct group *g)
{
    g->changed = true;
    g->consumers->busy_until_wall_ms = 0;
    g->consumers->busy_until_ms = 0;
}

static void consumer_free(struct consumer *c)
{
    if (c == NULL)
        return;
    shares_fini(&c->target);
    shares_fini(&c->assigned);
    shares_fini(&c->revoking);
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
    buf_fini(&cs->gone);
    mem_free(cs);
    g->consumers = NULL;
}

void consumers_next_epoch(struct group *g)
{
    g->generation = g->generation == INT32_MAX ? 1 : g->generation + 1;
    g->changed = true;
}

void consumer_touch(struct group *g, struct group_member *m)
{
    m->consumer->changed = g->changed = true;
}

bool consumers_hold(struct consumers *cs, uint64_t share)
{
    struct consumer_topic *t = consumer_topic_find(cs, share_topic(share));

    if (t == NULL || share_index(share) >= t->partitions || t->held[share_index(share)])
        return false;
    t->held[share_index(share)] = true;
    t->held_count++;
    return true;
}

static void release(struct consumers *cs, struct shares *s)
{
    for (uint32_t i = 0; i < s->count && !cs->sharing; i++) {
        struct consumer_topic *t = consumer_topic_find(cs, share_topic(s->keys[i]));

        CHECK(t != NULL && t->held[share_index(s->keys[i])]);
        t->held[share_index(s->keys[i])] = false;
        t->held_count--;
    }
    shares_fini(s);
}

struct group_member *consumer_add(struct group *g, struct slice id, struct slice instance)
{
    struct group_member *m = mem_zalloc(sizeof(*m));

    m->id = mem_strdup_slice(id);
    group_set_text(&m->instance, instance);
    m->consumer = mem_zalloc(sizeof(*m->consumer));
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

    release(g->consumers, &c->assigned);
    release(g->consumers, &c->revoking);
    subscription_unref(g->consumers, c->subscription);
    consumers_forget_member(g->consumers, m);
    consumer_free(c);
    list_remove(&m->node);
    g->member_count--;
    group_member_free(m);
}

void consumers_settle(struct groups *gs, struct group *g, uint64_t now_ms)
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
           c->assigned.count == c->target.count;
}

const char *consumers_state_name(const struct group *g)
{
    if (g->member_count == 0)
        return "Empty";
    if (g->consumers->sharing)
        return "Stable";
    if (g->generation != g->consumers->assignment_epoch)
        return "Assigning";
    EACH_MEMBER (m, g)
        if (!is_reconciled(g, m->consumer))
            return "Reconciling";
    return "Stable";
}

static bool has_given_up(const struct consumer *c, const struct shares *owned)
{
    return c->revoking.count == 0 || (owned != NULL && shares_common(&c->revoking, owned) == 0);
}

/* Moves what is not in the target from `assigned` to `revoking`. */
static void revoke(struct consumer *c)
{
    uint32_t was = c->assigned.count;

    c->assigned.count = 0;
    for (uint32_t i = 0; i < was; i++) {
        uint64_t share = c->assigned.keys[i];

        shares_push(shares_has(&c->target, share) ? &c->assigned : &c->revoking, share);
    }
}

/* Returns whether it got a partition. */
static bool grant(struct consumers *cs, struct consumer *c)
{
    struct shares next = {0};

    for (uint32_t i = 0; i < c->target.count; i++)
        if (cs->sharing || shares_has(&c->assigned, c->target.keys[i]) ||
            consumers_hold(cs, c->target.keys[i]))
            shares_push(&next, c->target.keys[i]);
    return shares_replace(&c->assigned, &next);
}

static bool reconcile(struct group *g, struct group_member *m, const struct shares *owned, uint64_t now_ms)
{
    struct consumers *cs = g->consumers;
    struct consumer *c = m->consumer;
    bool gave_up = c->revoking.count != 0, changed;

    if (!has_given_up(c, owned))
        return false;
    c->rebalance_deadline_ms = 0;
    if (is_reconciled(g, c))
        return false;
    release(cs, &c->revoking);
    if (!cs->sharing)
        revoke(c);
    changed = c->revoking.count != 0;
    if (!has_given_up(c, owned)) {
        c->rebalance_deadline_ms = now_ms + MAX_OF((uint32_t)m->rebalance_timeout_ms, 1u);
        consumer_touch(g, m);
        return true;
    }
    release(cs, &c->revoking);
    changed = grant(cs, c) || changed;
    if (changed || gave_up || c->epoch != cs->assignment_epoch)
        consumer_touch(g, m);
    if (c->epoch != cs->assignment_epoch) {
        c->previous_epoch = c->epoch;
        c->epoch = cs->assignment_epoch;
    }
    return changed;
}

bool consumer_advance(struct group *g, struct group_member *m, const struct group_topics *topics,
                      const struct shares *owned, uint64_t now_ms)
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
        if (g->member_count >= CONSUMER_MEMBERS_MAX)
            return GROUP_ERR_FULL;
        same = consumer_add(g, h->member_id, h->instance);
    } else if (m == NULL) {
        /* A classic static member does not say that it leaves, so its successor need not wait. */
        if (same->consumer->epoch != CONSUMER_EPOCH_AWAY && !consumer_is_classic(same))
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

/* The epoch before is let pass when the answer with the present one may have been lost, and the
 * member owns nothing that was taken from it. */
static bool epoch_is_good(const struct consumer *c, const struct consumer_heartbeat *h)
{
    if (h->epoch == c->epoch)
        return true;
    if (h->sharing)
        return h->epoch == c->previous_epoch;
    return c->epoch > 0 && h->epoch == c->previous_epoch && h->owned != NULL &&
           shares_common(h->owned, &c->assigned) + shares_common(h->owned, &c->revoking) == h->owned->count;
}

static void leave(struct groups *gs, struct group *g, struct group_member *m, int32_t epoch, uint64_t now_ms)
{
    if (epoch == CONSUMER_EPOCH_AWAY && m->instance != NULL) {
        /* Its partitions wait for it until its session ends. */
        release(g->consumers, &m->consumer->revoking);
        m->consumer->epoch = CONSUMER_EPOCH_AWAY;
        m->consumer->rebalance_deadline_ms = 0;
        consumer_touch(g, m);
        return;
    }
    consumer_remove(g, m);
    consumers_settle(gs, g, now_ms);
}

static void update(struct group *g, struct group_member *m, const struct consumer_heartbeat *h)
{
    struct consumer *c = m->consumer;
    bool joins = h->epoch == CONSUMER_EPOCH_JOIN; /* it says all, and what it leaves out is none */
    bool concerns = consumer_subscribe(g, m, joins && h->names.data == NULL ? SLICE_LIT("") : h->names,
                                       joins && h->regex.data == NULL ? SLICE_LIT("") : h->regex);

    if (h->assignor != ASSIGNOR_ANY && h->assignor != c->assignor) {
        c->assignor = h->assignor;
        concerns = true;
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
    if (concerns)
        consumers_next_epoch(g);
}

enum group_error consumer_heartbeat(struct groups *gs, struct group *g, const struct consumer_heartbeat *h,
                                    uint64_t now_ms, struct consumer_answer *ret)
{
    bool joins = h->epoch == CONSUMER_EPOCH_JOIN, tell;
    enum group_error err = GROUP_OK;
    struct group_member *m = NULL;
    const struct consumer *c;

    if (h->sharing ? !(joins ? group_make_share(g) : group_is_share(g)) : group_is_share(g))
        return GROUP_ERR_OTHER_TYPE;
    if (h->sharing && joins && now_ms < g->consumers->busy_until_ms)
        return GROUP_ERR_BUSY;
    if (g->consumers == NULL)
        err = joins ? group_upgrade(gs, g, h->topics, now_ms) : GROUP_ERR_UNKNOWN_MEMBER;
    if (err == GROUP_OK)
        err = joins ? join(g, h, &m) : group_check_member(g, h->member_id, h->instance, &m);
    if (err != GROUP_OK)
        return err;
    if (consumer_is_classic(m))
        return GROUP_ERR_UNKNOWN_MEMBER;
    if (h->epoch < 0) {
        leave(gs, g, m, h->epoch, now_ms);
        *ret = (struct consumer_answer){.epoch = h->epoch};
        return GROUP_OK;
    }
    c = m->consumer;
    if (!joins && !epoch_is_good(c, h))
        return GROUP_ERR_FENCED_EPOCH;
    update(g, m, h);
    tell = consumer_advance(g, m, h->topics, h->owned, now_ms);
    /* A client says everything again after an error, and is told everything again. */
    tell = tell || c->epoch != h->epoch || (h->rebalance_timeout_ms >= 0 && h->owned != NULL);
    tell = tell || (h->sharing && h->names.data != NULL);
    *ret = (struct consumer_answer){
        .epoch = c->epoch,
        .assignment = tell ? &c->assigned : NULL,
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
    return consumer_is_classic(m) ? GROUP_ERR_ILLEGAL_GENERATION : GROUP_ERR_STALE_EPOCH;
}

void consumers_tick(struct groups *gs, struct group *g, uint64_t now_ms)
{
    unsigned was = g->member_count;

    LIST_FOREACH_SAFE (n, &g->members) {
        struct group_member *m = LIST_ENTRY(n, struct group_member, node);
        uint64_t step_ms = m->consumer->rebalance_deadline_ms;

        if (now_ms >= m->deadline_ms || (step_ms != 0 && now_ms >= step_ms))
            consumer_remove(g, m);
    }
    if (g->member_count != was)
        consumers_settle(gs, g, now_ms);
}
