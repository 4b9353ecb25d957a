/* Collects each queue's counters from its leader. A report has one record per queue, an lslice of uvarints:
 * the leading members of struct api_count, then each value of `now` paired with that of `before`, then the
 * rest.
 *
 * Queues open on first use, so after startup a report has to open them. It spends a limited time on that, and
 * omits the queues that are still not open. */
#include <unistd.h>

#include "base/clock.h"
#include "cluster/topology/stream_queue_topic_names.h"
#include "cluster/topology/topic_move.h"
#include "partition/standby.h"
#include "protocols/amqp/table.h"
#include "queue/replica_size.h"
#include "server/status/status.h"

enum { OPEN_FOR_US = 100000, REPLAY_FOR_US = 500000, RETRY_US = 2000, PREFETCH = 32, IDLE_MS = 1000 };
enum {
    MEMBERS = sizeof(struct api_count) / sizeof(uint64_t),
    SINGLES = offsetof(struct api_count, now) / sizeof(uint64_t),
    VALUES = sizeof(struct api_levels) / sizeof(uint64_t)
};

struct slice api_queue_type(const struct topo_queue *q)
{
    struct amqp_value type;

    if (q->stream)
        return SLICE_LIT("stream");
    return q->args.len != 0 && amqp_table_find(q->args, "x-queue-type", &type) && type.type == 'S'
               ? type.bytes
               : SLICE_LIT("classic");
}

/* An exclusive queue is on its connection's node (rule 18, queues in memory). */
uint32_t api_node_of_queue(const struct server *s, const struct topology *v, const struct topo_queue *q)
{
    const struct topo_partition *p = topo_partition_at(v, topo_queue_home(v, q));

    if (q->exclusive)
        return q->owner_node;
    if (!server_is_clustered(s))
        return topology_node_id(s->topology);
    return p == NULL ? 0 : p->leader;
}

/* ---- this node ---- */

struct collector {
    struct server *server;
    const struct topology *view; /* while the queues are chosen */
    uint32_t node;
    struct buf *ids; /* per partition: queues still to count */
    struct buf *out;
    struct api_samples past; /* while a partition is entered */
    int64_t now_ms;
    uint64_t opening_us; /* spent so far */
    bool out_of_time;
    bool sampling; /* for api_counts_sample */
};

/* Maps a record position to a struct member. Other releases read the format, so positions must not change.
 * Loops over the positions are unrolled, which makes the result a constant. */
static inline size_t member_at(size_t pos)
{
    if (pos >= SINGLES + 2 * VALUES)
        return pos;
    return pos < SINGLES ? pos : SINGLES + (pos - SINGLES) / 2 + (pos - SINGLES) % 2 * VALUES;
}

static void put_count(struct collector *c, const struct api_count *count)
{
    uint8_t record[MEMBERS * VARINT_MAX];
    size_t len = 0, least = 0;

#pragma GCC unroll 64
    for (size_t i = 0; i < MEMBERS; i++) {
        uint64_t member;

        memcpy(&member, (const uint8_t *)count + member_at(i) * sizeof(member), sizeof(member));
        len += uvarint_put(record + len, member);
        least = i < SINGLES ? len : least;
    }
    while (len > least && record[len - 1] == 0) /* omitted fields read as 0 */
        len--;
    buf_put_lslice(c->out, slice_of(record, len));
}

/* The engine counts a no-ack delivery as acknowledged; RabbitMQ does not. */
static void put_open_queue(struct collector *c, const struct queue *q)
{
    struct api_noted sample;
    struct api_count count;
    struct queue_info i;

    queue_info(q, &i);
    sample = (struct api_noted){i.id,
                                queue_opened(q),
                                {i.ready,
                                 i.unacked,
                                 {
                                     [AMQP_EVENT_PUBLISH] = i.published,
                                     [AMQP_EVENT_DELIVER] = i.taken[0][0],
                                     [AMQP_EVENT_DELIVER_NO_ACK] = i.taken[0][1],
                                     [AMQP_EVENT_GET] = i.taken[1][0],
                                     [AMQP_EVENT_GET_NO_ACK] = i.taken[1][1],
                                     [AMQP_EVENT_REDELIVER] = i.redelivered,
                                     [AMQP_EVENT_ACK] = i.acked - i.taken[0][1] - i.taken[1][1],
                                 }},
                                0};
    count = (struct api_count){i.id, i.failed != 0, i.consumers, i.memory_bytes, .now = sample.levels};
    count.span_ms = api_samples_recall(&c->past, &sample, &count.before);
    if (c->sampling) {
        sample.since_ms = sample.since_ms != 0 ? sample.since_ms : c->now_ms;
        buf_put(c->out, &sample, sizeof(sample));
        return;
    }
    count.ready_bytes = i.ready == 0 ? 0 : (uint64_t)(queue_ready_bytes(q) + 1);
    count.letters = i.letters;
    count.retries = queue_unacked(q) - i.unacked;
    count.idle_since_ms = sample.since_ms + IDLE_MS <= c->now_ms ? (uint64_t)sample.since_ms : 0;
    put_count(c, &count);
}

/* A stream queue is reported by the node that leads all partitions of its topic. */
static void count_stream(struct collector *c, const struct topo_queue *q)
{
    struct api_count count = {.id = q->id, .stream = 1};
    uint64_t bytes;

    if (amqp_stream_size(c->server->amqp, c->view, q, &count.now.ready, &bytes))
        put_count(c, &count);
}

static bool choose(const struct topo_queue *q, void *arg)
{
    struct collector *c = arg;

    if (q != NULL && q->stream && !c->sampling)
        count_stream(c, q);
    else if (q != NULL && !q->stream && api_node_of_queue(c->server, c->view, q) == c->node)
        buf_put(&c->ids[q->partition], &q->id, sizeof(q->id));
    return true;
}

/* Uses the newest view, so that a queue deleted in the meantime is not recreated. */
static int open_queue(struct collector *c, struct partition *p, uint64_t id, struct queue **ret)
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

/* Under the lock. Returns false if the queue is still opening or waits for claims on its messages. */
static bool count_queue(struct collector *c, struct partition *p, uint64_t id)
{
    struct queue *q = queue_find(partition_queues(p), id);
    int err = q != NULL ? 0 : c->sampling ? ERR_NOT_FOUND : open_queue(c, p, id, &q);

    if (err == ERR_AGAIN || (err == 0 && queue_awaits_claims(q)))
        return false;
    if (err == 0)
        put_open_queue(c, q);
    else if (err != ERR_NOT_FOUND)
        put_count(c, &(struct api_count){.id = id, .failed = 1});
    return true;
}

/* As count_queue. A standby opens no queues, so each count replays the end of a log. */
static bool count_standby_queue(struct collector *c, struct partition *p, uint64_t id)
{
    const struct topo_queue *q = topo_queue_by_id(topology_view(c->server->topology), id);
    struct api_count count = {.id = id};
    uint64_t began_us = clock_mono_us();
    int err;

    if (q == NULL || c->sampling || c->opening_us > REPLAY_FOR_US)
        return true;
    err = topo_queue_is_on_disk(q) ? queue_replica_messages(partition_queues(p), id, &count.now.ready) : 0;
    c->opening_us += clock_mono_us() - began_us;
    if (err == 0)
        put_count(c, &count);
    return err != ERR_AGAIN;
}

/* Returns false if some queues remain to be counted. */
static bool count_partition(struct collector *c, uint32_t index)
{
    struct partition *p = partitions_get(c->server->partitions, index);
    uint64_t *ids = (uint64_t *)(void *)c->ids[index].data;
    size_t count = c->ids[index].len / sizeof(*ids), left = 0;

    for (size_t i = 0; i < count && partition_state(p) == PARTITION_OPEN;) {
        struct partition_guard g;

        (void)topology_pin(c->server->topology);
        partition_enter_background(p, PARTITION_NO_KEYS, &g);
        api_samples_init(&c->past, api_notes_of(c->server));
        do {
            if (i % PREFETCH == 0) /* cache misses dominate with very many queues */
                queue_foresee(partition_queues(p), ids + i, MIN_OF(count - i, (size_t)PREFETCH));
            if (!(partition_leads_standby(p) ? count_standby_queue(c, p, ids[i]) : count_queue(c, p, ids[i])))
                ids[left++] = ids[i];
        } while (++i < count && !partition_is_wanted(p));
        (void)partition_leave(&g);
        api_samples_fini(&c->past);
        topology_unpin(c->server->topology);
    }
    c->ids[index].len = left * sizeof(*ids);
    return left == 0;
}

/* Returns the id that the next queue gets. */
static uint64_t count_all(struct collector *c, struct reader *ids)
{
    struct server *s = c->server;
    uint32_t partitions;
    uint64_t next_id;

    if (!server_has_majority(s)) /* others may lead by now */
        return UINT64_MAX;
    c->node = topology_node_id(s->topology);
    c->now_ms = clock_wall_ms();
    c->view = topology_pin(s->topology);
    partitions = partitions_count(s->partitions);
    c->ids = mem_calloc(partitions, sizeof(*c->ids));
    next_id = c->view->next_id;
    if (reader_left(ids) == 0)
        topo_each_queue(c->view, SLICE_NONE, choose, c);
    while (reader_left(ids) > 0)
        (void)choose(topo_queue_by_id(c->view, reader_uvarint(ids)), c);
    topology_unpin(s->topology);
    for (uint64_t until_us = clock_mono_us() + OPEN_FOR_US;; usleep(RETRY_US)) {
        bool done = true;

        for (uint32_t i = 0; i < partitions; i++)
            done = count_partition(c, i) && done;
        if (done || c->sampling || clock_mono_us() > until_us)
            break;
    }
    for (uint32_t i = 0; i < partitions; i++)
        buf_fini(&c->ids[i]);
    mem_free(c->ids);
    return next_id;
}

bool api_counts_report(struct server *s, struct reader *ids, struct buf *out)
{
    struct collector c = {.server = s, .out = out};

    (void)count_all(&c, ids);
    return c.out_of_time;
}

uint64_t api_counts_note(struct server *s, struct buf *out)
{
    struct reader all = reader_of(SLICE_LIT(""));

    return count_all(&(struct collector){.server = s, .out = out, .sampling = true}, &all);
}

/* ---- all nodes ---- */

static uint64_t id_in(struct slice record)
{
    struct reader r = reader_of(record);

    return reader_uvarint(&r);
}

static void index_report(struct api_counts *c, struct slice bytes)
{
    for (struct reader r = reader_of(bytes); reader_left(&r) > 0;) {
        struct slice record = reader_lslice(&r);

        api_by_id_put(&c->records, id_in(record), record);
    }
}

static void index_reports(struct api_counts *c)
{
    const struct api_reports *reports = &c->reports;
    size_t records = 0;

    for (unsigned i = 0; i < reports->count; i++)
        for (struct reader r = reader_of(buf_slice(&reports->of[i].bytes)); reader_left(&r) > 0; records++)
            (void)reader_lslice(&r);
    api_by_id_init(&c->records, records);
    for (unsigned i = 0; i < reports->count; i++)
        index_report(c, buf_slice(&reports->of[i].bytes));
}

void api_counts_ask(struct server *s, const uint64_t *ids, size_t count, struct api_counts *ret)
{
    struct buf query = {0};

    *ret = (struct api_counts){0};
    if (ids != NULL && count == 0)
        return;
    ret->next_id = topology_pin(s->topology)->next_id;
    topology_unpin(s->topology);
    buf_put_u8(&query, API_QUERY_COUNTS);
    for (size_t i = 0; ids != NULL && i < count; i++)
        buf_put_uvarint(&query, ids[i]);
    api_query_nodes(s, &query, &ret->reports);
    index_reports(ret);
}

bool api_counts_here(struct server *s, struct api_counts *ret)
{
    struct reader all = reader_of(SLICE_LIT(""));
    bool out_of_time;

    *ret = (struct api_counts){.reports = {.of = mem_zalloc(sizeof(*ret->reports.of)), .count = 1}};
    ret->next_id = topology_pin(s->topology)->next_id;
    topology_unpin(s->topology);
    out_of_time = api_counts_report(s, &all, &ret->reports.of->bytes);
    index_reports(ret);
    return out_of_time;
}

/* Flattened, so that the reader stays in registers. */
__attribute__((flatten)) bool api_counts_find(const struct api_counts *c, uint64_t id, struct api_count *ret)
{
    struct reader r = reader_of(api_by_id_find(&c->records, id));

#pragma GCC unroll 64
    for (size_t i = 0; i < MEMBERS; i++) {
        uint64_t member = GM_LIKELY(r.p < r.end && *r.p < 0x80) ? *r.p++ : reader_uvarint(&r);

        memcpy((uint8_t *)ret + member_at(i) * sizeof(member), &member, sizeof(member));
    }
    return ret->id != 0;
}

void api_counts_foresee(const struct api_counts *c, const uint64_t *ids, size_t count)
{
    api_by_id_prefetch(&c->records, ids, count);
}

void api_counts_fini(struct api_counts *c)
{
    api_by_id_fini(&c->records);
    api_reports_fini(&c->reports);
}

struct lookup_batch {
    const struct api_counts *counts;
    api_count_fn *fn;
    void *arg;
    const struct topo_queue *queues[PREFETCH]; /* still to be passed on */
    uint64_t ids[PREFETCH];
    size_t count;
};

static void flush_batch(struct lookup_batch *p)
{
    api_counts_foresee(p->counts, p->ids, p->count);
    for (size_t i = 0; i < p->count; i++) {
        struct api_count count;

        (void)api_counts_find(p->counts, p->ids[i], &count);
        p->fn(p->queues[i], &count, p->arg);
    }
    p->count = 0;
}

static bool take_queue(const struct topo_queue *q, void *arg)
{
    struct lookup_batch *p = arg;

    p->queues[p->count] = q;
    p->ids[p->count] = q->id;
    if (++p->count == PREFETCH)
        flush_batch(p);
    return true;
}

void api_counts_each(const struct api_counts *c, const struct topology *v, struct slice vhost,
                     api_count_fn *fn, void *arg)
{
    struct lookup_batch p = {.counts = c, .fn = fn, .arg = arg};

    topo_each_queue(v, vhost, take_queue, &p);
    flush_batch(&p);
}

/* ---- sums ---- */

struct summing {
    const struct topology *view;
    uint64_t next_id;
    struct api_totals *sum;
};

/* A multi-partition Kafka topic used as a stream queue may have no node that reports it. */
static bool has_reporter(const struct topology *v, const struct topo_queue *q)
{
    const struct topo_topic *topic = topo_stream_topic(v, q);

    return topic == NULL || topic->partitions == 1;
}

void api_totals_add(struct api_totals *sum, const struct api_count *c)
{
    sum->ready += c->now.ready;
    sum->unacked += c->now.unacked;
    sum->letters += c->letters;
    sum->retries += c->retries;
    if (c->stream)
        return;
    sum->ready_rate += api_rate(c->now.ready, c->before.ready, c->span_ms);
    sum->unacked_rate += api_rate(c->now.unacked, c->before.unacked, c->span_ms);
    api_events_add(&sum->events, c->now.events, c->before.events, c->span_ms);
}

static void add_queue(const struct topo_queue *q, const struct api_count *count, void *arg)
{
    struct summing *s = arg;

    s->sum->queues++;
    if (count->id != 0 && !count->failed)
        api_totals_add(s->sum, count);
    else if (q->id < s->next_id && has_reporter(s->view, q))
        s->sum->unknown++;
}

void api_counts_add(const struct api_counts *c, const struct topology *v, struct slice vhost,
                    struct api_totals *sum)
{
    api_counts_each(c, v, vhost, add_queue, &(struct summing){v, c->next_id, sum});
}

void api_totals_put(const struct api_totals *sum, struct row *row)
{
    if (sum->unknown != 0)
        return;
    ROW_NUMBER(row, "messages", sum->ready + sum->unacked + sum->letters + sum->retries);
    ROW_NUMBER(row, "messages_ready", sum->ready);
    ROW_NUMBER(row, "messages_unacknowledged", sum->unacked);
    if (sum->events.unrated)
        return;
    api_rate_put(row, "messages_details", sum->ready_rate + sum->unacked_rate);
    api_rate_put(row, "messages_ready_details", sum->ready_rate);
    api_rate_put(row, "messages_unacknowledged_details", sum->unacked_rate);
}

/* As in RabbitMQ, message_stats is omitted before the first message, which keeps lists of idle queues
 * short. */
void api_totals_put_events(const struct api_totals *sum, struct row *row)
{
    struct row stats;

    if (sum->unknown != 0 || !api_events_any(&sum->events) || !row_wants(row, "message_stats"))
        return;
    stats = row_open(row, "message_stats", '{');
    api_events_put(&sum->events, API_EVENTS_OF_QUEUES, &stats);
    row_close(&stats, '}');
}
