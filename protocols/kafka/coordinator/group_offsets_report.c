/* Reports groups, their offsets and topic partition end offsets for monitoring; see group_offsets_report.h. */
#include "protocols/kafka/coordinator/group_offsets_report.h"

#include <stdlib.h>

#include "base/clock.h"
#include "base/err.h"
#include "base/memory_budget.h"
#include "cluster/topology/redis_stream_topic.h"
#include "cluster/topology/topic_segment_size.h"
#include "partition/purpose.h"
#include "partition/standby.h"
#include "protocols/kafka/coordinator/share.h"
#include "protocols/kafka/coordinator/streams_topology.h"
#include "stream/group_consumer_heartbeat.h"
#include "stream/stream.h"

/* ---- groups ---- */

struct listing {
    const struct topology *view;
    struct buf *out;
    unsigned member;                 /* the member being written, from 1 */
    struct streams_topology streams; /* of a Streams group */
};

static void put_text(struct buf *out, const char *text)
{
    buf_put_lslice(out, slice_str(text == NULL ? "" : text));
}

static void put_position(struct listing *c, const struct topo_topic *t, uint32_t index, int64_t committed)
{
    if (t == NULL || index >= t->partitions)
        return;
    buf_put_uvarint(c->out, t->id);
    buf_put_lslice(c->out, t->name);
    buf_put_uvarint(c->out, index);
    buf_put_varint(c->out, committed);
    buf_put_uvarint(c->out, c->member);
}

static void put_offset(struct slice topic, uint32_t index, const struct group_offset *o, void *arg)
{
    struct listing *c = arg;
    const struct topo_topic *t = topo_topic_find(c->view, topic);

    if (t != NULL && t->id == o->topic_id)
        put_position(c, t, index, MAX_OF(o->offset, (int64_t)-1));
}

static bool put_shared_topic(uint64_t topic_id, struct slice topic, void *arg)
{
    struct listing *c = arg;
    const struct topo_topic *t = topo_topic_find(c->view, topic);

    for (uint32_t i = 0; t != NULL && t->id == topic_id && i < t->partitions; i++)
        put_position(c, t, i, -1);
    return false;
}

/* Parses a ConsumerProtocolAssignment from the group leader, which may contain arbitrary bytes. */
static void put_classic_assignment(struct listing *c, struct slice assignment)
{
    struct reader r = reader_of(assignment);

    (void)reader_be16(&r);
    for (uint32_t topics = reader_be32(&r); topics > 0 && !r.bad; topics--) {
        const struct topo_topic *t = topo_topic_find(c->view, reader_slice(&r, reader_be16(&r)));

        for (uint32_t n = reader_be32(&r); n > 0 && reader_left(&r) >= 4; n--)
            put_position(c, t, reader_be32(&r), -1);
    }
}

static void put_task_inputs(struct listing *c, uint64_t task)
{
    const struct streams_topology *t = &c->streams;

    if (tp_topic(task) >= t->count)
        return;
    for (uint32_t i = t->ranges[tp_topic(task)].first; i < t->ranges[tp_topic(task)].end; i++)
        if (streams_topic_is_input(&t->topics[i]))
            put_position(c, topo_topic_find(c->view, t->topics[i].name), tp_index(task), -1);
}

static void put_assignment(struct listing *c, const struct group *g, const struct group_member *m)
{
    if (m->consumer == NULL) {
        if (g->state == GROUP_STABLE && g->protocol_type != NULL && strcmp(g->protocol_type, "consumer") == 0)
            put_classic_assignment(c, buf_slice(&m->assignment));
        return;
    }
    for (uint32_t i = 0; i < m->consumer->assigned.count; i++) {
        uint64_t key = m->consumer->assigned.keys[i];
        const struct consumer_topic *topic = consumer_topic_find(g->consumers, tp_topic(key));

        if (group_is_streams(g))
            put_task_inputs(c, key);
        else
            put_position(c, topo_topic_find(c->view, slice_str(topic->name)), tp_index(key), -1);
    }
}

static void put_group(struct kafka_front *f, struct kv_ctx *kv, const struct group *g, struct buf *out)
{
    struct listing c = {.view = topology_pin(f->options.topology), .out = out};

    buf_put_u8(out, 1);
    put_text(out, g->id);
    put_text(out, group_type_name(g));
    put_text(out, g->protocol_type);
    put_text(out, g->consumers != NULL ? consumers_state_name(g) : group_state_name(g->state));
    buf_put_varint(out, g->generation);
    buf_put_uvarint(out, g->member_count);
    LIST_FOREACH (n, &g->members) {
        const struct group_member *m = LIST_ENTRY(n, struct group_member, node);

        put_text(out, m->id);
        put_text(out, m->instance);
        put_text(out, m->client_id);
        put_text(out, m->client_host);
    }
    group_offset_each(kv, slice_str(g->id), put_offset, &c);
    share_topic_each(kv, slice_str(g->id), put_shared_topic, &c);
    if (group_is_streams(g))
        (void)streams_topology_parse(&c.streams, buf_slice(&g->consumers->streams->topology));
    LIST_FOREACH (n, &g->members) {
        c.member++;
        put_assignment(&c, g, LIST_ENTRY(n, struct group_member, node));
    }
    buf_put_u8(out, 0);
    streams_topology_fini(&c.streams);
    topology_unpin(f->options.topology);
}

enum { PAGE_BYTES = 128 << 10 };

struct selection {
    struct slice only, first; /* borrowed */
    size_t end_max;           /* no group starts beyond this length of the output */
    struct buf ids;           /* lslices */
};

static void note_id(struct group *g, void *arg)
{
    struct selection *s = arg;

    if (s->first.len == 0 || slice_cmp(slice_str(g->id), s->first) >= 0)
        put_text(&s->ids, g->id);
}

static int by_id(const void *a, const void *b)
{
    return slice_cmp(*(const struct slice *)a, *(const struct slice *)b);
}

/* Fills `sorted` with slices that borrow from `ids`, and returns their number. */
static size_t sort_ids(const struct buf *ids, struct buf *sorted)
{
    size_t count = 0;

    for (struct reader r = reader_of(buf_slice(ids)); reader_left(&r) != 0; count++) {
        struct slice id = reader_lslice(&r);

        buf_put(sorted, &id, sizeof(id));
    }
    if (count != 0)
        qsort(sorted->data, count, sizeof(struct slice), by_id);
    return count;
}

static void select_ids(struct kafka_front *f, struct partition *p, struct selection *s, uint64_t now_ms)
{
    uint32_t index = partition_index(p);
    struct partition_guard g;

    if (s->only.data != NULL) {
        buf_put_lslice(&s->ids, s->only);
        return;
    }
    partition_enter_background(p, PARTITION_NO_KEYS, &g);
    if (partition_may(p, TO_REPORT_GROUPS)) {
        kafka_groups_load_all(f, &g, index, now_ms);
        groups_each(&f->parts[index].groups, note_id, s);
    }
    (void)kafka_group_leave(f, &g, index, NULL);
}

/* Returns false if it ended the page. Yields the partition lock to waiting clients between groups. */
static bool put_partition(struct kafka_front *f, uint32_t index, struct selection s, struct buf *out)
{
    struct partition *p = partitions_get(f->options.partitions, index);
    uint64_t now_ms = clock_mono_us() / 1000;
    size_t before = out->len, left;
    struct partition_guard g;
    struct buf sorted = {0};
    const struct slice *id;

    if (!partition_may(p, TO_REPORT_GROUPS))
        return true;
    select_ids(f, p, &s, now_ms);
    left = sort_ids(&s.ids, &sorted);
    partition_enter_background(p, PARTITION_NO_KEYS, &g);
    buf_put_uvarint(out, index);
    for (id = (const void *)sorted.data;
         left != 0 && out->len <= s.end_max && partition_may(p, TO_REPORT_GROUPS); left--) {
        const struct group *group = kafka_group_at(f, &g, *id++, now_ms);

        /* Kafka also omits a group that was looked up but never joined. */
        if (group != NULL &&
            (group->state != GROUP_EMPTY || group->generation != 0 || group->empty_since_ms >= 0))
            put_group(f, &g.kv, group, out);
        if (partition_is_wanted(p)) {
            (void)kafka_group_leave(f, &g, index, NULL);
            partition_enter_background(p, PARTITION_NO_KEYS, &g);
        }
    }
    buf_put_u8(out, 0);
    if (!partition_may(p, TO_REPORT_GROUPS) || (left != 0 && out->len <= s.end_max)) {
        out->len = before;
        left = 0;
    } else if (left != 0) {
        buf_put_uvarint(out, GROUP_LIST_MORE);
        buf_put_uvarint(out, index);
        buf_put_lslice(out, *id);
    }
    (void)kafka_group_leave(f, &g, index, NULL);
    buf_fini(&sorted);
    buf_fini(&s.ids);
    return left == 0;
}

void kafka_group_list(struct kafka_front *f, struct slice group, struct buf *out)
{
    (void)put_partition(f, placement_of_group(group, f->partition_count),
                        (struct selection){.only = group, .end_max = SIZE_MAX}, out);
}

void kafka_group_page(struct kafka_front *f, uint32_t partition, struct slice first, struct buf *out)
{
    struct selection s = {.first = first, .end_max = out->len + PAGE_BYTES};

    for (uint32_t i = partition; i < f->partition_count && put_partition(f, i, s, out); i++)
        s.first = SLICE_NONE;
}

/* ---- ends of topic partitions ---- */

int kafka_open_for_report(struct stream_table *streams, const struct stream_place *place, struct stream **ret)
{
    enum { OPEN_BYTES = 1024, MEMORY_SHARE = 64 };
    static uint64_t spent_bytes; /* atomic: on empty partitions, while memory was low */

    *ret = stream_find(streams, place->topic_id, place->index);
    if (*ret != NULL)
        return 0;
    if (budget_used() > budget_limit() / 2 && stream_bytes(streams, place) == 0 &&
        __atomic_add_fetch(&spent_bytes, OPEN_BYTES, __ATOMIC_RELAXED) > budget_limit() / MEMORY_SHARE)
        return ERR_NOMEM;
    return stream_open(streams, place, ret);
}

/* Returns NULL if it does not exist, cannot be opened, or another node leads it. */
static struct stream *open_stream(struct kafka_front *f, const struct share_key *k)
{
    uint32_t partition = topo_topic_home_by_name(f->options.topology, k->topic, k->index);
    const struct topo_topic *t;
    struct stream_place place;
    struct stream *st = NULL;
    bool exists;

    if (!partition_may(partitions_get(f->options.partitions, partition), TO_REPORT_GROUPS))
        return NULL;
    t = topo_topic_find(topology_pin(f->options.topology), k->topic);
    exists = t != NULL && t->id == k->topic_id && k->index < t->partitions;
    if (exists)
        place = kafka_stream_place(f, t->id, k->topic, k->index, topo_topic_segment_bytes(t));
    topology_unpin(f->options.topology);
    return exists && kafka_open_for_report(f->options.streams, &place, &st) == 0 ? st : NULL;
}

static void put_share_position(struct kafka_front *f, const struct share_key *k, struct stream *st,
                               struct buf *out)
{
    struct partition *p = partitions_get(f->options.partitions, stream_partition(st));
    struct share_state state = {0};
    struct partition_guard g;
    bool known = false;

    if (k->group.len != 0) {
        partition_enter_background(p, PARTITION_NO_KEYS, &g);
        known = partition_may(p, TO_REPORT_GROUPS) && share_state_load(&g.kv, k, &state) == 0;
        if (known)
            share_follow_stream(&state, st);
        (void)partition_leave(&g);
    }
    buf_put_varint(out, known ? state.start : -1);
    buf_put_varint(out, known ? share_lag(&state, stream_high_watermark(st)) : -1);
    share_state_fini(&state);
}

/* A time after the last record gives the end offset, as with Kafka's tool. */
static int64_t offset_at(struct stream *st, int64_t time_ms, int64_t end)
{
    int64_t offset, found_ms;
    int err = time_ms < 0 ? ERR_INVALID : stream_find_time(st, time_ms, &offset, &found_ms);

    return err == 0 ? offset : err == ERR_NOT_FOUND ? end : -1;
}

int kafka_group_ends(struct kafka_front *f, struct reader *question, struct buf *out)
{
    for (uint64_t nth = 0; reader_left(question) != 0; nth++) {
        struct share_key k = {.topic_id = reader_uvarint(question)};
        struct stream *st;
        int64_t time_ms, end;

        k.topic = reader_lslice(question);
        k.index = (uint32_t)reader_uvarint(question);
        k.group = reader_lslice(question);
        time_ms = reader_varint(question);
        if (question->bad)
            return ERR_MALFORMED;
        st = open_stream(f, &k);
        if (st == NULL)
            continue;
        end = stream_high_watermark(st);
        buf_put_uvarint(out, nth);
        buf_put_varint(out, stream_start(st));
        buf_put_varint(out, end);
        buf_put_varint(out, time_ms == GROUP_TIME_LAST_STABLE ? stream_last_stable(st)
                                                              : offset_at(st, time_ms, end));
        put_share_position(f, &k, st, out);
        stream_unref(st);
    }
    return 0;
}
