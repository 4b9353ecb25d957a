/* Online migration between the classic and consumer group protocols (KIP-848, "Supporting Online Consumer
 * Group Upgrade").
 *
 * The first consumer protocol member upgrades a classic group, and the group is downgraded when the last one
 * leaves. In between, a classic member's JoinGroup acts as a heartbeat, its SyncGroup fetches the assignment,
 * and its Heartbeat triggers a rejoin whenever it has to reconcile. Its generation is its member epoch, and
 * no classic member is the group leader.
 *
 * The server must therefore read and write the classic consumers' embedded protocol:
 *
 *   subscription   be16 version | names | user data | from version 1: owned partitions | ...
 *   assignment     be16 version | partitions | user data
 *   partitions     be32 n x (name, be32 n x be32 index) */
#include "stream/group_consumer_priv.h"

#include "base/mem.h"

/* ---- the embedded protocol ---- */

/* Reads the length of an array or byte string; null counts as 0. */
static uint32_t read_count(struct reader *r)
{
    int32_t n = (int32_t)reader_be32(r);

    if (n > 0 && (size_t)n > reader_left(r))
        r->bad = 1;
    return r->bad || n < 0 ? 0 : (uint32_t)n;
}

static struct slice read_name(struct reader *r)
{
    return reader_slice(r, reader_be16(r));
}

/* Adds the partitions that exist to `into`. */
static void read_partitions(struct reader *r, const struct group_topics *topics, struct tp_set *into)
{
    for (uint32_t n = read_count(r); n > 0 && !r->bad; n--) {
        struct slice name = read_name(r);
        struct group_topic t;
        bool known = !r->bad && topics->find(topics->arg, name, &t);

        for (uint32_t k = read_count(r); k > 0 && !r->bad; k--) {
            uint32_t index = reader_be32(r);

            if (known && index < t.partitions)
                tp_set_push(into, tp_key(t.id, index));
        }
    }
    tp_set_sort(into);
}

struct classic {
    struct buf text;
    struct slice names; /* in `text` */
    struct tp_set owned, assigned;
};

static void classic_fini(struct classic *t)
{
    buf_fini(&t->text);
    tp_set_fini(&t->owned);
    tp_set_fini(&t->assigned);
}

static bool read_subscription(struct slice bytes, const struct group_topics *topics, struct classic *ret)
{
    struct reader r = reader_of(bytes);
    int16_t version = (int16_t)reader_be16(&r);
    uint32_t count = read_count(&r);
    struct slice *names;

    if (r.bad || version < 0 || count > CONSUMER_NAMES_MAX)
        return false;
    names = mem_calloc((size_t)count + 1, sizeof(*names));
    for (uint32_t i = 0; i < count; i++)
        names[i] = read_name(&r);
    if (!r.bad)
        ret->names = consumer_names(names, count, &ret->text);
    mem_free(names);
    (void)reader_take(&r, read_count(&r));
    if (version >= 1)
        read_partitions(&r, topics, &ret->owned);
    return !r.bad;
}

/* Fails on user data, which only the client's own assignor can produce. */
static bool read_assignment(struct slice bytes, const struct group_topics *topics, struct classic *ret)
{
    struct reader r = reader_of(bytes);

    if (bytes.len == 0)
        return true;
    (void)reader_be16(&r);
    read_partitions(&r, topics, &ret->assigned);
    return read_count(&r) == 0 && !r.bad;
}

static void write_assignment(const struct consumers *cs, const struct tp_set *s, struct buf *out)
{
    uint32_t topics = 0;

    buf_clear(out);
    buf_put_be16(out, 0);
    buf_put_be32(out, 0);
    for (uint32_t i = 0, end = 0; i < s->count; topics++) {
        const struct consumer_topic *t = consumer_topic_find(cs, tp_topic(s->keys[i]));

        while (end < s->count && tp_topic(s->keys[end]) == t->id)
            end++;
        buf_put_be16(out, (uint16_t)strlen(t->name));
        buf_put_str(out, t->name);
        buf_put_be32(out, end - i);
        for (; i < end; i++)
            buf_put_be32(out, tp_index(s->keys[i]));
    }
    be32_put(out->data + 2, topics);
    buf_put_be32(out, 0);
}

/* ---- upgrade and downgrade ---- */

static void claim(struct consumers *cs, struct consumer *c, const struct tp_set *s)
{
    for (uint32_t i = 0; i < s->count; i++)
        if (consumers_hold(cs, s->keys[i])) {
            tp_set_push(&c->assigned, s->keys[i]);
            tp_set_push(&c->target, s->keys[i]);
        }
    tp_set_sort(&c->assigned);
    tp_set_sort(&c->target);
}

static bool read_members(const struct group *g, const struct group_topics *topics, struct classic *classic)
{
    if (g->member_count != 0 && (g->protocol_type == NULL || strcmp(g->protocol_type, "consumer") != 0))
        return false;
    EACH_MEMBER (m, g) {
        /* A member that rejoined after its last assignment has reported the partitions it still owns. */
        bool has_joined = m->join_wait != NULL || g->state == GROUP_COMPLETING;

        if (m->is_new)
            continue;
        if (m->protocol_count == 0 ||
            !read_subscription(buf_slice(&m->protocols[0].metadata), topics, classic) ||
            !read_assignment(buf_slice(&m->assignment), topics, classic))
            return false;
        if (has_joined)
            tp_set_fini(&classic->assigned);
        classic++;
    }
    return true;
}

/* Aborts a running rebalance; waiting members must rejoin. Members without a generation are removed: they own
 * nothing and may not know their id yet. */
static void end_rebalance(struct groups *gs, struct group *g)
{
    struct list *p;

    while ((p = list_pop_front(&g->pending)) != NULL)
        group_pending_free(LIST_ENTRY(p, struct group_pending, node));
    LIST_FOREACH_SAFE (n, &g->members) {
        struct group_member *m = LIST_ENTRY(n, struct group_member, node);

        if (m->join_wait != NULL)
            gs->ops->joined(m->join_wait, g, NULL, GROUP_ERR_REBALANCING);
        if (m->sync_wait != NULL)
            gs->ops->synced(m->sync_wait, g, NULL, GROUP_ERR_REBALANCING);
        m->join_wait = m->sync_wait = NULL;
        if (m->is_new) {
            list_remove(&m->node);
            g->member_count--;
            group_member_free(m);
        }
    }
    g->sync_deadline_ms = 0;
    g->initial_delay_ms = 0;
    g->state = g->member_count == 0 ? GROUP_EMPTY : GROUP_STABLE;
}

static void convert(struct groups *gs, struct group *g, const struct group_topics *topics,
                    const struct classic *classic, uint64_t now_ms)
{
    unsigned i = 0;

    end_rebalance(gs, g);
    consumers_begin(g);
    g->converted = true;
    EACH_MEMBER (m, g) {
        m->consumer = mem_zalloc(sizeof(*m->consumer));
        m->consumer->epoch = m->consumer->previous_epoch = g->generation;
        (void)consumer_subscribe(g, m, classic[i++].names, SLICE_NONE);
        group_session_restart(m, now_ms);
    }
    consumers_next_epoch(g);
    consumers_resolve(g, topics);
    i = 0;
    EACH_MEMBER (m, g)
        claim(g->consumers, m->consumer, &classic[i++].assigned);
    /* A cooperative member still owns the partitions it must revoke, until it rejoins. */
    i = 0;
    EACH_MEMBER (m, g)
        claim(g->consumers, m->consumer, &classic[i++].owned);
}

enum group_error group_upgrade(struct groups *gs, struct group *g, const struct group_topics *topics,
                               uint64_t now_ms)
{
    unsigned count = g->member_count;
    struct classic *classic = mem_calloc((size_t)count + 1, sizeof(*classic));
    bool can = read_members(g, topics, classic);

    if (can)
        convert(gs, g, topics, classic, now_ms);
    for (unsigned i = 0; i < count; i++)
        classic_fini(&classic[i]);
    mem_free(classic);
    return can ? GROUP_OK : GROUP_ERR_OTHER_TYPE;
}

/* The following rebalance waits for every member, so held partitions need no tracking. The store keeps the
 * old type until it ends, which is safe because nothing is assigned earlier. */
void group_downgrade(struct groups *gs, struct group *g, uint64_t now_ms)
{
    g->generation = 0;
    EACH_MEMBER (m, g) {
        g->generation = MAX_OF(g->generation, m->consumer->epoch);
        write_assignment(g->consumers, &m->consumer->assigned, &m->assignment);
    }
    consumers_end(g);
    g->converted = g->changed = true;
    group_prepare(gs, g, now_ms);
}

/* ---- classic members of an upgraded group ---- */

static void start_deadline(struct group_member *m, uint64_t now_ms)
{
    if (m->consumer->rebalance_deadline_ms == 0)
        m->consumer->rebalance_deadline_ms = now_ms + MAX_OF((uint32_t)m->rebalance_timeout_ms, 1u);
}

static enum group_error find_member(struct group *g, const struct group_join *j, struct group_member **ret)
{
    struct group_member *m = NULL;
    enum group_error err = GROUP_OK;

    if (j->instance.data == NULL && j->member_id.len == 0 && j->id_required)
        return GROUP_ERR_MEMBER_ID_REQUIRED;
    if (j->instance.data == NULL)
        m = group_member_find(g, j->member_id);
    else if (j->member_id.len == 0)
        m = group_static_member(g, j->instance);
    else
        err = group_check_member(g, j->member_id, j->instance, &m);
    if (err != GROUP_OK)
        return err;
    if (!group_fits(g, j, m))
        return GROUP_ERR_INCONSISTENT_PROTOCOL;
    if (m == NULL && g->member_count >= CONSUMER_MEMBERS_MAX)
        return GROUP_ERR_FULL;
    if (m == NULL)
        m = consumer_add(g, j->member_id.len == 0 ? j->new_member_id : j->member_id, j->instance);
    else if (j->member_id.len == 0)
        consumer_rename(g, m, j->new_member_id);
    *ret = m;
    return GROUP_OK;
}

enum group_error consumers_classic_join(struct groups *gs, struct group *g, const struct group_join *j,
                                        uint64_t now_ms)
{
    enum group_error err = GROUP_ERR_INCONSISTENT_PROTOCOL;
    struct group_member *m = NULL;
    struct classic classic = {0};

    if (slice_eq(j->protocol_type, SLICE_LIT("consumer")) && j->protocol_count != 0 &&
        read_subscription(j->metadata[0], j->topics, &classic))
        err = find_member(g, j, &m);
    if (err == GROUP_OK) {
        group_member_set_protocols(m, j);
        group_set_text(&m->client_id, j->client_id);
        group_set_text(&m->client_host, j->client_host);
        m->rebalance_timeout_ms = j->rebalance_timeout_ms;
        m->session_timeout_ms = j->session_timeout_ms;
        consumer_touch(g, m);
        if (consumer_subscribe(g, m, classic.names, SLICE_LIT("")))
            consumers_next_epoch(g);
        (void)consumer_advance(g, m, j->topics, &classic.owned, now_ms);
        start_deadline(m, now_ms);
        gs->ops->joined(j->wait, g, m, GROUP_OK);
    }
    classic_fini(&classic);
    return err;
}

enum group_error consumers_classic_sync(struct groups *gs, struct group *g, struct group_member *m,
                                        const struct group_sync *y, uint64_t now_ms)
{
    struct consumer *c = m->consumer;

    if (!consumer_is_classic(m))
        return GROUP_ERR_UNKNOWN_MEMBER;
    if (y->generation != c->epoch)
        return GROUP_ERR_ILLEGAL_GENERATION;
    if (y->protocol_type.data != NULL && !slice_eq(y->protocol_type, SLICE_LIT("consumer")))
        return GROUP_ERR_INCONSISTENT_PROTOCOL;
    /* A member with partitions to revoke stays at its epoch, and learns here which they are. */
    if (c->epoch != g->generation && c->revoking.count == 0)
        return GROUP_ERR_REBALANCING;
    if (c->revoking.count == 0)
        c->rebalance_deadline_ms = 0;
    group_session_restart(m, now_ms);
    write_assignment(g->consumers, &c->assigned, &m->assignment);
    gs->ops->synced(y->wait, g, m, GROUP_OK);
    return GROUP_OK;
}

/* Rejoin only when all awaited partitions are free, because each join pauses an eager member. */
static bool rest_is_free(const struct consumers *cs, const struct consumer *c)
{
    for (uint32_t i = 0; i < c->target.count; i++) {
        uint64_t key = c->target.keys[i];

        if (!tp_set_has(&c->assigned, key) && consumer_topic_find(cs, tp_topic(key))->held[tp_index(key)])
            return false;
    }
    return c->assigned.count != c->target.count;
}

enum group_error consumers_classic_heartbeat(struct group *g, struct group_member *m, int32_t generation,
                                             uint64_t now_ms)
{
    struct consumer *c = m->consumer;

    if (!consumer_is_classic(m))
        return GROUP_ERR_UNKNOWN_MEMBER;
    if (generation != c->epoch)
        return GROUP_ERR_ILLEGAL_GENERATION;
    group_session_restart(m, now_ms);
    if (c->epoch == g->generation && c->revoking.count == 0 && !rest_is_free(g->consumers, c))
        return GROUP_OK;
    start_deadline(m, now_ms);
    return GROUP_ERR_REBALANCING;
}
