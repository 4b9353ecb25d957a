/* The backlog of the outboxes of the partitions that this node leads. */
#include "server/status/status.h"

#include "base/clock.h"
#include "metrics/metrics.h"
#include "partition/outbox.h"

enum { TRIES_MAX = 100 /* per scan; each waits half a millisecond */, ROWS_MAX = 10000 };

struct backlog_row {
    struct outbox_backlog backlog;
    uint32_t partition;
};

struct scan {
    uint32_t partition; /* currently scanned */
    uint64_t waiting, bytes, full;
    struct backlog_row worst;
    int64_t oldest_ms;
    struct buf *backlogs; /* borrowed; collects struct backlog_row; may be NULL */
};

static void count_backlog(const struct outbox_backlog *b, void *arg)
{
    struct scan *s = arg;
    const struct outbox_backlog *worst = &s->worst.backlog;
    struct backlog_row backlog_row = {*b, s->partition};

    if (s->waiting == 0 || (b->full != worst->full ? b->full : b->oldest_ms < worst->oldest_ms))
        s->worst = backlog_row;
    if (s->waiting == 0 || b->oldest_ms < s->oldest_ms)
        s->oldest_ms = b->oldest_ms;
    s->waiting += b->intents;
    s->bytes += b->bytes;
    s->full += b->full;
    if (s->backlogs != NULL && s->backlogs->len < ROWS_MAX * sizeof(backlog_row))
        buf_put(s->backlogs, &backlog_row, sizeof(backlog_row));
}

static struct scan scan(struct server *server, struct buf *backlogs)
{
    struct scan s = {.backlogs = backlogs};
    unsigned tries = 0;

    for (; partitions_ready(server->partitions) && s.partition < partitions_count(server->partitions);
         s.partition++) {
        struct partition *p = partitions_get(server->partitions, s.partition);
        bool more = !outbox_is_idle(p);
        uint64_t cursor = 0;

        while (more) {
            struct partition_guard g;
            int err = partition_enter(p, PARTITION_NO_KEYS, NULL, &g);

            if (err == 0) {
                cursor = outbox_scan(&g, cursor, count_backlog, &s);
                (void)partition_leave(&g);
            }
            more = err == 0 ? cursor != 0 : err == ERR_BUSY && tries++ < TRIES_MAX;
        }
    }
    return s;
}

static int64_t age_s(int64_t since_ms)
{
    return MAX_OF(clock_wall_ms() - since_ms, (int64_t)0) / 1000;
}

static json_t *backlog_json(const struct topology *v, const struct backlog_row *backlog_row)
{
    const struct outbox_backlog *b = &backlog_row->backlog;
    bool to_queue = b->lane.index == OUTBOX_QUEUE;
    const struct topo_queue *q = to_queue ? topo_queue_by_id(v, b->lane.id) : NULL;
    const struct topo_topic *t = to_queue ? NULL : topo_topic_by_uuid(v, b->lane.uuid);
    struct slice name = q != NULL ? q->name : t != NULL ? t->name : SLICE_LIT("");
    json_t *row = json_pack(
        "{s:I, s:s, s:o, s:o, s:I, s:I, s:I, s:s}", "partition", (json_int_t)backlog_row->partition, "kind",
        to_queue ? "queue" : "topic", "vhost", admin_json_slice(q != NULL ? q->vhost : SLICE_LIT("")),
        "target", admin_json_slice(name), "waiting", (json_int_t)b->intents, "bytes", (json_int_t)b->bytes,
        "age", (json_int_t)age_s(b->oldest_ms), "state", b->full ? "full" : "open");

    if (!to_queue)
        json_object_set_new(row, "index", json_integer(b->lane.index));
    return row;
}

json_t *admin_outbox(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    json_t *rows = json_array();
    struct buf backlogs = {0};
    const struct topology *v;
    struct backlog_row backlog_row;

    (void)argc;
    (void)argv;
    (void)why;
    (void)scan(s, &backlogs);
    v = topology_pin(s->topology);
    for (size_t at = 0; at < backlogs.len; at += sizeof(backlog_row)) {
        memcpy(&backlog_row, backlogs.data + at, sizeof(backlog_row));
        json_array_append_new(rows, backlog_json(v, &backlog_row));
    }
    topology_unpin(s->topology);
    buf_fini(&backlogs);
    return rows;
}

json_t *server_outbox_summary(struct server *s)
{
    struct scan all = scan(s, NULL);
    json_t *summary = json_pack("{s:I, s:I, s:I}", "waiting", (json_int_t)all.waiting, "bytes",
                                (json_int_t)all.bytes, "full", (json_int_t)all.full);

    if (all.waiting != 0) {
        json_object_set_new(summary, "worst", backlog_json(topology_pin(s->topology), &all.worst));
        topology_unpin(s->topology);
    }
    return summary;
}

static double waiting(void *server)
{
    return (double)scan(server, NULL).waiting;
}

static double oldest(void *server)
{
    struct scan all = scan(server, NULL);

    return all.waiting == 0 ? 0 : (double)age_s(all.oldest_ms);
}

void server_outbox_gauges(struct server *s)
{
    metrics_gauge_register("gomsg_outbox_waiting", "Messages and records that wait in this node's outboxes",
                           NULL, 0, waiting, s);
    metrics_gauge_register("gomsg_outbox_oldest_seconds",
                           "Age of the oldest message or record in this node's outboxes", NULL, 0, oldest, s);
}
