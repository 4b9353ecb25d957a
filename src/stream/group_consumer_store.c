/* Persists consumer protocol groups (since feature level 3) as fields of the group's hash (group_store.h),
 * replacing field m. A change to one member writes only that member and the header.
 *
 *   C          version 1, or 2 for a share group | epoch | assignment epoch | assignor |
 *              next subscription | zigzag empty since | if joins are blocked, until when
 *   T          n x (id | uuid | lslice name | partitions)
 *   S be32 n   lslice names | text regex | lslice matches | set of topic ids
 *   M id       as a member in m | zigzag epoch and previous epoch | text rack | assignor |
 *              subscription | sets: target, assigned, revoking
 *
 * A Streams group (since feature level 12) has version 3, and these additions:
 *
 *   C          after empty since: u8 shutdown | standby replicas | set of task counts
 *   P          the topology
 *   M id       zigzag revocation epoch | lslices process id, endpoint, tags |
 *              sets: standby target, standby, standby revoking
 *
 * Numbers are uvarints. A set is a count followed by delta-encoded keys. */
#include "stream/group_consumer_priv.h"

#include "base/err.h"
#include "base/mem.h"
#include "kv/kv.h"

enum { FORMAT = 1, FORMAT_SHARE = 2, FORMAT_STREAMS = 3 };
enum { HEAD = 'C', TOPICS = 'T', TOPOLOGY = 'P', SUBSCRIPTION = 'S', MEMBER = 'M', CLASSIC = 'm' };

/* ---- writing ---- */

/* Fields and values are gathered as lslices. */
static void put_member_field(struct buf *out, const struct group_member *m)
{
    buf_put_uvarint(out, 1 + strlen(m->id));
    buf_put_u8(out, MEMBER);
    buf_put_str(out, m->id);
}

static void put_subscription_field(struct buf *out, const struct subscription *s)
{
    buf_put_uvarint(out, 1 + 4);
    buf_put_u8(out, SUBSCRIPTION);
    buf_put_be32(out, s->number);
}

void consumers_forget_member(struct consumers *cs, const struct group_member *m)
{
    put_member_field(&cs->gone, m);
}

void consumers_forget_subscription(struct consumers *cs, const struct subscription *s)
{
    put_subscription_field(&cs->gone, s);
}

static void delete_fields(struct kv_ctx *c, struct slice key, struct buf *fields)
{
    for (struct reader r = reader_of(buf_slice(fields)); reader_left(&r) != 0;) {
        struct slice field = reader_lslice(&r);
        uint64_t removed;

        (void)kv_hash_del(c, key, &field, 1, &removed);
    }
    buf_fini(fields);
}

static void collect_fields(struct slice field, struct slice value, void *fields)
{
    static const char kinds[] = {HEAD, TOPICS, TOPOLOGY, SUBSCRIPTION, MEMBER, CLASSIC};

    (void)value;
    if (field.len != 0 && memchr(kinds, field.data[0], sizeof(kinds)) != NULL)
        buf_put_lslice(fields, field);
}

void group_erase_state(struct kv_ctx *c, struct slice key)
{
    struct buf fields = {0};

    (void)kv_hash_each(c, key, collect_fields, &fields);
    delete_fields(c, key, &fields);
}

static void put_set(struct buf *out, const struct tp_set *s)
{
    buf_put_uvarint(out, s->count);
    for (uint32_t i = 0; i < s->count; i++)
        buf_put_uvarint(out, s->keys[i] - (i == 0 ? 0 : s->keys[i - 1]));
}

static void put_head(struct buf *out, const struct group *g)
{
    const struct streams_group *sg = g->consumers->streams;

    buf_put_u8(out, sg != NULL ? FORMAT_STREAMS : g->consumers->sharing ? FORMAT_SHARE : FORMAT);
    buf_put_uvarint(out, (uint32_t)g->generation);
    buf_put_uvarint(out, (uint32_t)g->consumers->assignment_epoch);
    buf_put_uvarint(out, g->consumers->assignor);
    buf_put_uvarint(out, g->consumers->next_subscription);
    buf_put_varint(out, g->empty_since_ms);
    if (sg != NULL) {
        buf_put_u8(out, sg->shutdown);
        buf_put_uvarint(out, sg->standby_replicas);
        put_set(out, &sg->task_counts);
    }
    if (g->consumers->busy_until_wall_ms != 0)
        buf_put_uvarint(out, (uint64_t)g->consumers->busy_until_wall_ms);
}

static void put_topics(struct buf *out, const struct consumers *cs)
{
    buf_put_uvarint(out, cs->topic_count);
    for (uint32_t i = 0; i < cs->topic_count; i++) {
        const struct consumer_topic *t = &cs->topics[i];

        buf_put_uvarint(out, t->id);
        buf_put(out, t->uuid, sizeof(t->uuid));
        buf_put_lslice(out, slice_str(t->name));
        buf_put_uvarint(out, t->partitions);
    }
}

static void put_subscription(struct buf *out, const struct subscription *s)
{
    buf_put_lslice(out, buf_slice(&s->names));
    group_put_text(out, s->regex);
    buf_put_lslice(out, buf_slice(&s->matches));
    put_set(out, &s->topics);
}

static void put_streams_member(struct buf *out, const struct streams_member *sm)
{
    buf_put_varint(out, sm->revocation_epoch);
    buf_put_lslice(out, buf_slice(&sm->process_id));
    buf_put_lslice(out, buf_slice(&sm->endpoint));
    buf_put_lslice(out, buf_slice(&sm->tags));
    put_set(out, &sm->standby_target);
    put_set(out, &sm->standby);
    put_set(out, &sm->standby_revoking);
}

static void put_member(struct buf *out, const struct group_member *m)
{
    const struct consumer *c = m->consumer;

    group_member_encode(m, out);
    buf_put_varint(out, c->epoch);
    buf_put_varint(out, c->previous_epoch);
    group_put_text(out, c->rack);
    buf_put_uvarint(out, c->assignor);
    buf_put_uvarint(out, c->subscription->number);
    put_set(out, &c->target);
    put_set(out, &c->assigned);
    put_set(out, &c->revoking);
    if (c->streams != NULL)
        put_streams_member(out, c->streams);
}

/* `bytes` has the field as an lslice and then the value, and is emptied. */
static void set_field(struct kv_ctx *c, struct slice key, struct buf *bytes)
{
    struct reader r = reader_of(buf_slice(bytes));
    struct slice pair[2];
    uint64_t added;

    pair[0] = reader_lslice(&r);
    pair[1] = reader_slice(&r, reader_left(&r));
    (void)kv_hash_set(c, key, pair, 1, &added);
    buf_clear(bytes);
}

void consumers_save(struct kv_ctx *c, struct slice key, struct group *g)
{
    struct consumers *cs = g->consumers;
    struct buf bytes = {0};

    delete_fields(c, key, &cs->gone);
    buf_put_lslice(&bytes, slice_of(&(uint8_t){HEAD}, 1));
    put_head(&bytes, g);
    set_field(c, key, &bytes);
    if (cs->streams != NULL && cs->streams->topology_changed) {
        buf_put_lslice(&bytes, slice_of(&(uint8_t){TOPOLOGY}, 1));
        buf_put_slice(&bytes, buf_slice(&cs->streams->topology));
        set_field(c, key, &bytes);
        cs->streams->topology_changed = false;
    }
    if (cs->topics_changed) {
        buf_put_lslice(&bytes, slice_of(&(uint8_t){TOPICS}, 1));
        put_topics(&bytes, cs);
        set_field(c, key, &bytes);
        cs->topics_changed = false;
    }
    LIST_FOREACH (n, &cs->subscriptions) {
        struct subscription *s = LIST_ENTRY(n, struct subscription, node);

        if (!s->changed)
            continue;
        put_subscription_field(&bytes, s);
        put_subscription(&bytes, s);
        set_field(c, key, &bytes);
        s->changed = false;
    }
    EACH_MEMBER (m, g) {
        if (!m->consumer->changed)
            continue;
        put_member_field(&bytes, m);
        put_member(&bytes, m);
        set_field(c, key, &bytes);
        m->consumer->changed = false;
    }
    buf_fini(&bytes);
}

/* ---- reading ---- */

struct loader {
    struct group *g;
    uint8_t kind; /* of the fields that this pass reads */
    uint64_t now_ms;
    bool bad;
};

static void read_set(struct reader *r, struct tp_set *s)
{
    uint64_t key = 0;

    for (uint64_t n = reader_uvarint(r); n > 0 && !r->bad; n--) {
        key += reader_uvarint(r);
        tp_set_push(s, key);
    }
}

static enum consumer_assignor read_assignor(struct reader *r)
{
    uint64_t n = reader_uvarint(r);

    return n > ASSIGNOR_RANGE ? ASSIGNOR_ANY : (enum consumer_assignor)n;
}

static void read_topics(struct reader *r, struct consumers *cs)
{
    uint64_t count = reader_uvarint(r);

    r->bad |= count > reader_left(r) || cs->topics != NULL;
    if (!r->bad)
        cs->topics = mem_calloc(count + 1, sizeof(*cs->topics));
    while (!r->bad && cs->topic_count < count) {
        uint64_t id = reader_uvarint(r);
        const uint8_t *uuid = reader_take(r, 16);
        struct slice name = reader_lslice(r);
        uint64_t partitions = reader_uvarint(r);
        struct consumer_topic *t = &cs->topics[cs->topic_count];

        r->bad |= partitions > 1u << TP_INDEX_BITS;
        if (r->bad)
            return;
        *t = (struct consumer_topic){.id = id,
                                     .name = mem_strdup_slice(name),
                                     .partitions = (uint32_t)partitions,
                                     .held = mem_calloc(partitions + 1, sizeof(bool))};
        memcpy(t->uuid, uuid, sizeof(t->uuid));
        cs->topic_count++;
    }
}

static void read_subscription(struct reader *r, struct consumers *cs, uint32_t number)
{
    struct subscription *s = mem_zalloc(sizeof(*s));

    list_push_back(&cs->subscriptions, &s->node);
    s->number = number;
    buf_put_slice(&s->names, reader_lslice(r));
    s->regex = group_read_text(r);
    buf_put_slice(&s->matches, reader_lslice(r));
    read_set(r, &s->topics);
}

static void read_tasks(struct reader *r, const struct consumers *cs, struct tp_set *s)
{
    read_set(r, s);
    for (uint32_t i = 0; i < s->count; i++)
        r->bad |= consumer_topic_find(cs, tp_topic(s->keys[i])) == NULL;
}

static struct streams_member *read_streams_member(struct reader *r, const struct consumers *cs)
{
    struct streams_member *sm = mem_zalloc(sizeof(*sm));

    sm->revocation_epoch = (int32_t)reader_varint(r);
    buf_put_slice(&sm->process_id, reader_lslice(r));
    buf_put_slice(&sm->endpoint, reader_lslice(r));
    buf_put_slice(&sm->tags, reader_lslice(r));
    read_tasks(r, cs, &sm->standby_target);
    read_tasks(r, cs, &sm->standby);
    read_tasks(r, cs, &sm->standby_revoking);
    return sm;
}

static void read_streams_group(struct reader *r, struct kv_ctx *c, struct slice key, struct group *g)
{
    struct slice topology = SLICE_NONE;
    struct streams_group *sg;

    streams_begin(g);
    sg = g->consumers->streams;
    sg->shutdown = reader_u8(r) != 0;
    sg->standby_replicas = (uint32_t)reader_uvarint(r);
    read_set(r, &sg->task_counts);
    r->bad |= kv_hash_get(c, key, slice_of(&(uint8_t){TOPOLOGY}, 1), &topology) != 0;
    buf_put_slice(&sg->topology, topology);
}

static void read_member(struct reader *r, struct group *g, uint64_t now_ms)
{
    struct group_member *m = group_member_decode(g, r);
    struct consumer *c = m->consumer = mem_zalloc(sizeof(*c));
    struct consumers *cs = g->consumers;
    uint64_t number;

    c->epoch = (int32_t)reader_varint(r);
    c->previous_epoch = (int32_t)reader_varint(r);
    c->rack = group_read_text(r);
    c->assignor = read_assignor(r);
    number = reader_uvarint(r);
    LIST_FOREACH (n, &cs->subscriptions)
        if (LIST_ENTRY(n, struct subscription, node)->number == number)
            c->subscription = LIST_ENTRY(n, struct subscription, node);
    r->bad |= c->subscription == NULL;
    if (c->subscription != NULL)
        c->subscription->members++;
    read_set(r, &c->target);
    read_set(r, &c->assigned);
    read_set(r, &c->revoking);
    if (cs->streams != NULL)
        c->streams = read_streams_member(r, cs);
    for (uint32_t i = 0; i < c->target.count; i++) {
        const struct consumer_topic *t = consumer_topic_find(cs, tp_topic(c->target.keys[i]));

        r->bad |= t == NULL || tp_index(c->target.keys[i]) >= t->partitions;
    }
    for (uint32_t i = 0; i < c->assigned.count; i++)
        r->bad |= cs->sharing ? consumer_topic_find(cs, tp_topic(c->assigned.keys[i])) == NULL
                              : !consumers_hold(cs, c->assigned.keys[i]);
    for (uint32_t i = 0; i < c->revoking.count; i++)
        r->bad |= !consumers_hold(cs, c->revoking.keys[i]);
    if (c->revoking.count != 0 || (c->streams != NULL && c->streams->standby_revoking.count != 0))
        c->rebalance_deadline_ms = now_ms + MAX_OF((uint32_t)m->rebalance_timeout_ms, 1u);
}

static void read_field(struct slice field, struct slice value, void *arg)
{
    struct loader *l = arg;
    struct reader r = reader_of(value);

    if (field.len == 0 || field.data[0] != l->kind)
        return;
    if (l->kind == TOPICS)
        read_topics(&r, l->g->consumers);
    else if (l->kind == MEMBER)
        read_member(&r, l->g, l->now_ms);
    else if (field.len == 1 + 4)
        read_subscription(&r, l->g->consumers, be32_get(field.data + 1));
    l->bad = l->bad || r.bad || reader_left(&r) != 0;
}

static void read_join_block(struct reader *r, struct consumers *cs, uint64_t now_ms, int64_t wall_ms)
{
    int64_t until_ms = (int64_t)reader_uvarint(r);

    if (until_ms <= wall_ms)
        return;
    cs->busy_until_wall_ms = until_ms;
    cs->busy_until_ms = now_ms + (uint64_t)MIN_OF(until_ms - wall_ms, (int64_t)SHARE_BLOCK_MS);
}

int consumers_load(struct kv_ctx *c, struct slice key, struct group *g, uint64_t now_ms)
{
    static const uint8_t passes[] = {TOPICS, SUBSCRIPTION, MEMBER};
    struct loader l = {.g = g, .now_ms = now_ms};
    struct slice head;
    struct reader r;
    uint8_t format;

    if (kv_hash_get(c, key, slice_of(&(uint8_t){HEAD}, 1), &head) != 0)
        return 0;
    r = reader_of(head);
    format = reader_u8(&r);
    if (format == FORMAT || format == FORMAT_STREAMS)
        consumers_begin(g);
    else if (format != FORMAT_SHARE || !group_make_share(g))
        return ERR_CORRUPT;
    g->changed = false;
    g->generation = (int32_t)reader_uvarint(&r);
    g->consumers->assignment_epoch = (int32_t)reader_uvarint(&r);
    g->consumers->assignor = read_assignor(&r);
    g->consumers->next_subscription = (uint32_t)reader_uvarint(&r);
    g->empty_since_ms = reader_varint(&r);
    if (format == FORMAT_STREAMS)
        read_streams_group(&r, c, key, g);
    if (reader_left(&r) != 0)
        read_join_block(&r, g->consumers, now_ms, c->fx->now_ms);
    for (size_t i = 0; i < sizeof(passes); i++) {
        l.kind = passes[i];
        (void)kv_hash_each(c, key, read_field, &l);
    }
    LIST_FOREACH (n, &g->consumers->subscriptions)
        l.bad = l.bad || LIST_ENTRY(n, struct subscription, node)->members == 0;
    g->state = g->member_count == 0 ? GROUP_EMPTY : GROUP_STABLE;
    return r.bad || l.bad ? ERR_CORRUPT : 0;
}
