/* The counts of queues, each from the node that leads it. A report is a record a queue: a lslice of
 * the members of struct api_count as uvarints.
 *
 * Queues open on first use, so after a start a report has to open them. It does so for a short
 * while; what is not open by then has no counts in that report. */
#include <assert.h>
#include <unistd.h>

#include "base/clock.h"
#include "cluster/topology/stream_queue.h"
#include "server/api/reports.h"

enum { OPEN_FOR_US = 100000, AGAIN_US = 2000 };
enum { MEMBERS = sizeof(struct api_count) / sizeof(uint64_t) };

struct slice api_queue_type(const struct topo_queue *q)
{
    struct amqp_value type;

    if (q->stream)
        return SLICE_LIT("stream");
    return q->args.len != 0 && amqp_table_find(q->args, "x-queue-type", &type) && type.type == 'S'
               ? type.bytes
               : SLICE_LIT("classic");
}

/* An exclusive queue lives with its connection (rule 18, queues in memory). */
uint32_t api_node_of_queue(const struct server *s, const struct topology *v, const struct topo_queue *q)
{
    const struct topo_partition *p = topo_partition_at(v, q->partition);

    if (q->exclusive)
        return q->owner_node;
    if (!server_is_clustered(s))
        return topology_node_id(s->topology);
    return p == NULL ? 0 : p->leader;
}

/* ---- this node's ---- */

struct counting {
    struct server *server;
    const struct topology *view; /* while the queues are chosen */
    uint32_t node;
    struct buf *ids; /* a partition: those whose counts are still to come */
    struct buf *out;
    uint64_t opening_us; /* spent so far */
    bool out_of_time;
};

static void put_count(struct counting *c, const struct api_count *count)
{
    uint8_t *record = buf_reserve(c->out, 1 + MEMBERS * VARINT_MAX);
    uint64_t members[MEMBERS];
    size_t len = 0;

    static_assert(MEMBERS * VARINT_MAX < 128, "the length is one byte");
    memcpy(members, count, sizeof(members));
    for (size_t i = 0; i < MEMBERS; i++)
        len += uvarint_put(record + 1 + len, members[i]);
    record[0] = (uint8_t)len;
    buf_advance(c->out, 1 + len);
}

/* Of a stream, the node tells that leads all partitions of its topic. */
static void count_stream(struct counting *c, const struct topo_queue *q)
{
    struct api_count count = {.id = q->id, .stream = 1};
    uint64_t bytes;

    if (amqp_stream_size(c->server->amqp, c->view, q, &count.ready, &bytes))
        put_count(c, &count);
}

static bool choose(const struct topo_queue *q, void *arg)
{
    struct counting *c = arg;

    if (q != NULL && q->stream)
        count_stream(c, q);
    else if (q != NULL && api_node_of_queue(c->server, c->view, q) == c->node)
        buf_put(&c->ids[q->partition], &q->id, sizeof(q->id));
    return true;
}

/* By the newest view, so that a queue that was deleted meanwhile does not come to life again. */
static int open_queue(struct counting *c, struct partition *p, uint64_t id, struct queue **ret)
{
    const struct topology *v = topology_view(c->server->topology);
    const struct topo_queue *q;
    uint64_t began_us;
    int err;

    c->out_of_time = c->opening_us > OPEN_FOR_US;
    if (c->out_of_time)
        return ERR_NOT_FOUND;
    q = topo_queue_by_id(v, id);
    if (q == NULL || (!q->exclusive && partition_role(p) != PARTITION_LEADER))
        return ERR_NOT_FOUND;
    began_us = clock_mono_us();
    err = amqp_queue_open_in(v, partition_queues(p), id, clock_wall_ms(), ret);
    c->opening_us += clock_mono_us() - began_us;
    return err;
}

/* Under the lock. False: it is being opened, or waits to hear who holds its messages. */
static bool count_queue(struct counting *c, struct partition *p, uint64_t id)
{
    struct queue *q = queue_find(partition_queues(p), id);
    int err = q == NULL ? open_queue(c, p, id, &q) : 0;
    struct queue_info i;

    if (err == ERR_AGAIN || (err == 0 && queue_awaits_claims(q)))
        return false;
    if (err == 0) {
        queue_info(q, &i);
        put_count(c, &(struct api_count){id, i.failed != 0, i.ready, i.unacked, i.consumers, i.memory_bytes,
                                         i.published, i.delivered, i.redelivered, i.acked, 0});
    } else if (err != ERR_NOT_FOUND) {
        put_count(c, &(struct api_count){.id = id, .failed = 1});
    }
    return true;
}

/* False: some are left in its ids. */
static bool count_partition(struct counting *c, uint32_t index)
{
    struct partition *p = partitions_get(c->server->partitions, index);
    uint64_t *ids = (uint64_t *)(void *)c->ids[index].data;
    size_t count = c->ids[index].len / sizeof(*ids), left = 0;

    for (size_t i = 0; i < count && partition_state(p) == PARTITION_OPEN;) {
        struct partition_guard g;

        (void)topology_pin(c->server->topology);
        partition_enter_background(p, 0, &g);
        do {
            if (!count_queue(c, p, ids[i]))
                ids[left++] = ids[i];
        } while (++i < count && !partition_is_wanted(p));
        (void)partition_leave(&g);
        topology_unpin(c->server->topology);
    }
    c->ids[index].len = left * sizeof(*ids);
    return left == 0;
}

bool api_counts_report(struct server *s, struct reader *ids, struct buf *out)
{
    uint32_t partitions = partitions_count(s->partitions);
    struct counting c = {.server = s, .node = topology_node_id(s->topology), .out = out};

    if (!server_has_majority(s)) /* others may lead by now */
        return false;
    c.ids = mem_calloc(partitions, sizeof(*c.ids));
    c.view = topology_pin(s->topology);
    if (reader_left(ids) == 0)
        topo_each_queue(c.view, SLICE_NONE, choose, &c);
    while (reader_left(ids) > 0)
        (void)choose(topo_queue_by_id(c.view, reader_uvarint(ids)), &c);
    topology_unpin(s->topology);
    for (uint64_t until_us = clock_mono_us() + OPEN_FOR_US;; usleep(AGAIN_US)) {
        bool done = true;

        for (uint32_t i = 0; i < partitions; i++)
            done = count_partition(&c, i) && done;
        if (done || clock_mono_us() > until_us)
            break;
    }
    for (uint32_t i = 0; i < partitions; i++)
        buf_fini(&c.ids[i]);
    mem_free(c.ids);
    return c.out_of_time;
}

/* ---- all nodes' ---- */

static struct api_count *place_of(const struct api_counts *c, uint64_t id)
{
    size_t at = (size_t)(id * 0x9e3779b97f4a7c15u >> 32) & c->mask;

    while (c->places[at].id != 0 && c->places[at].id != id)
        at = (at + 1) & c->mask;
    return &c->places[at];
}

static void take_report(struct api_counts *c, struct slice bytes)
{
    for (struct reader r = reader_of(bytes); reader_left(&r) > 0;) {
        struct reader record = reader_of(reader_lslice(&r));
        uint64_t members[MEMBERS];

        for (size_t i = 0; i < MEMBERS; i++)
            members[i] = reader_uvarint(&record);
        memcpy(place_of(c, members[0]), members, sizeof(members));
    }
}

void api_counts_ask(struct server *s, const uint64_t *ids, size_t count, struct api_counts *ret)
{
    struct buf question = {0};
    struct api_reports reports;
    size_t records = 0, places = 2;

    *ret = (struct api_counts){0};
    if (ids != NULL && count == 0)
        return;
    ret->next_id = topology_pin(s->topology)->next_id;
    topology_unpin(s->topology);
    buf_put_u8(&question, API_ASK_COUNTS);
    for (size_t i = 0; ids != NULL && i < count; i++)
        buf_put_uvarint(&question, ids[i]);
    api_ask_nodes(s, &question, &reports);
    for (unsigned i = 0; i < reports.count; i++)
        for (struct reader r = reader_of(buf_slice(&reports.of[i].bytes)); reader_left(&r) > 0; records++)
            (void)reader_lslice(&r);
    while (places <= records + records / 4)
        places *= 2;
    ret->places = mem_calloc(places, sizeof(*ret->places));
    ret->mask = places - 1;
    for (unsigned i = 0; i < reports.count; i++)
        take_report(ret, buf_slice(&reports.of[i].bytes));
    api_reports_fini(&reports);
}

const struct api_count *api_counts_find(const struct api_counts *c, uint64_t id)
{
    const struct api_count *count = c->places == NULL ? NULL : place_of(c, id);

    return count != NULL && count->id != 0 ? count : NULL;
}

void api_counts_fini(struct api_counts *c)
{
    mem_free(c->places);
}

struct summing {
    const struct topology *view;
    const struct api_counts *counts;
    struct api_totals *sum;
};

/* A Kafka topic of several partitions that is read as a stream may have no node that tells of it. */
static bool has_teller(const struct topology *v, const struct topo_queue *q)
{
    const struct topo_topic *topic = topo_stream_topic(v, q);

    return topic == NULL || topic->partitions == 1;
}

static bool add_queue(const struct topo_queue *q, void *arg)
{
    const struct summing *s = arg;
    const struct api_count *count = api_counts_find(s->counts, q->id);

    s->sum->queues++;
    if (count != NULL && !count->failed) {
        s->sum->ready += count->ready;
        s->sum->unacked += count->unacked;
    } else if (q->id < s->counts->next_id && has_teller(s->view, q)) {
        s->sum->unknown++;
    }
    return true;
}

void api_counts_add(const struct api_counts *c, const struct topology *v, struct slice vhost,
                    struct api_totals *sum)
{
    topo_each_queue(v, vhost, add_queue, &(struct summing){v, c, sum});
}

void api_totals_put(const struct api_totals *sum, json_t *object)
{
    if (sum->unknown != 0)
        return;
    json_object_set_new(object, "messages", json_integer((json_int_t)(sum->ready + sum->unacked)));
    json_object_set_new(object, "messages_ready", json_integer((json_int_t)sum->ready));
    json_object_set_new(object, "messages_unacknowledged", json_integer((json_int_t)sum->unacked));
}
