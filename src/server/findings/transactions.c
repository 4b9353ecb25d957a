/* Findings about Kafka transactions that hold back read_committed consumers. Coordinators know their names.
 * A topic partition's leader also notices one that no coordinator will end. */
#include "server/findings/private.h"
#include "stream/txn_coordinator.h"

enum { NOTEWORTHY_MS = 5000 };

struct listing {
    struct server *server;
    struct kv_ctx *kv;
    json_t *rows;
};

static void note_topic(const struct txn_target *target, void *row)
{
    if (target->topic_id != 0 && json_object_get(row, "topic") == NULL)
        json_object_set_new(row, "topic", admin_json_slice(target->name));
}

static void list_transaction(struct listing *l, struct slice id)
{
    struct txn t;
    json_t *row;
    int64_t age_ms;
    size_t at = 0;

    if (!txn_load(l->kv, id, INT64_MAX / 2, &t) || t.started_ms < 0)
        return;
    age_ms = l->kv->now_ms - t.started_ms;
    while (at < json_array_size(l->rows) &&
           node_stats_number(json_array_get(l->rows, at), "age_ms") >= age_ms)
        at++;
    if (at == NAMED_MAX || (age_ms < NOTEWORTHY_MS && age_ms < stall_limit_ms(l->server)))
        return;
    row = json_pack("{s:o, s:I, s:I, s:I, s:b}", "id", admin_json_slice(id), "producer",
                    (json_int_t)t.producer.id, "age_ms", (json_int_t)age_ms, "timeout_ms",
                    (json_int_t)t.timeout_ms, "decided", txn_is_decided(&t));
    txn_each_target(l->kv, &t, note_topic, row);
    json_array_insert_new(l->rows, at, row);
    json_array_remove(l->rows, NAMED_MAX);
}

static void note_id(struct slice id, int64_t due_ms, void *ids)
{
    (void)due_ms;
    buf_put_lslice(ids, id);
}

json_t *open_transactions(struct server *s)
{
    struct partition_guard g;
    struct listing l = {s, &g.kv, json_array()};

    for (uint32_t i = 0; i < partitions_formed_count(s->partitions); i++) {
        struct buf ids = {0};

        if (partition_enter(partitions_get(s->partitions, i), PARTITION_NO_KEYS, NULL, &g) != 0)
            continue;
        g.stale = true;
        txn_each_incomplete(&g.kv, note_id, &ids);
        for (struct reader r = reader_of(buf_slice(&ids)); reader_left(&r) != 0;)
            list_transaction(&l, reader_lslice(&r));
        (void)partition_leave(&g);
        buf_fini(&ids);
    }
    return l.rows;
}

static void note_oldest(const struct stream_producer *p, void *arg)
{
    struct stream_producer *oldest = arg;

    if (p->txn_first >= 0 && p->txn_first < oldest->txn_first)
        *oldest = *p;
}

static void list_if_blocked(struct stream *stream, void *listing)
{
    const struct listing *l = listing;
    struct stream_place place = stream_place(stream);
    struct stream_producer oldest = {.txn_first = INT64_MAX};
    int64_t end = stream_high_watermark(stream), stable = stream_last_stable(stream), age_ms;

    if (stable >= end ||
        partition_role(partitions_get(l->server->partitions, stream_partition(stream))) != PARTITION_LEADER)
        return;
    age_ms = progress_stalled_ms(l->server, FINDING_OPEN_TRANSACTION, place.topic, place.index, stable);
    if (age_ms < stall_limit_ms(l->server) || json_array_size(l->rows) == NAMED_MAX)
        return;
    stream_each_producer(stream, note_oldest, &oldest);
    if (oldest.txn_first != INT64_MAX)
        json_array_append_new(
            l->rows, json_pack("{s:o, s:I, s:I, s:I, s:I}", "topic", admin_json_slice(place.topic),
                               "partition", (json_int_t)place.index, "producer", (json_int_t)oldest.id,
                               "offset", (json_int_t)oldest.txn_first, "age_ms", (json_int_t)age_ms));
}

json_t *blocked_topic_partitions(struct server *s)
{
    struct listing l = {.server = s, .rows = json_array()};

    stream_table_each(s->streams, list_if_blocked, &l);
    return l.rows;
}

static void report_open(struct diagnosis *q, const json_t *t)
{
    long long age_ms = node_stats_number(t, "age_ms");
    bool is_decided = node_stats_flag(t, "decided");
    struct finding *f =
        finding_add(q, FINDING_OPEN_TRANSACTION, age_ms < stall_limit_ms(q->server) ? LEVEL_NOTE : LEVEL_WARN,
                    is_decided ? "it ends when its partitions accept writes; see gomsgctl why writes"
                               : ADVICE_OPEN_TRANSACTION,
                    "read_committed consumers wait: transaction %.300s has been open for %lld s",
                    node_stats_text(t, "id"), age_ms / 1000);

    if (json_object_get(t, "topic") != NULL)
        finding_add_detail(f, "it writes to topic %s", node_stats_text(t, "topic"));
    if (!is_decided)
        finding_add_detail(f, "its timeout is %lld s", node_stats_number(t, "timeout_ms") / 1000);
}

static bool is_named(const struct diagnosis *q, const json_t *producer)
{
    json_t *n, *t;
    size_t i, k;

    json_array_foreach (q->nodes, i, n)
        json_array_foreach (node_fact(n, "transactions"), k, t)
            if (json_equal(json_object_get(t, "producer"), producer))
                return true;
    return false;
}

void diagnose_transactions(struct diagnosis *q)
{
    json_t *n, *t;
    size_t i, k;

    json_array_foreach (q->nodes, i, n) {
        json_array_foreach (node_fact(n, "transactions"), k, t)
            report_open(q, t);
        json_array_foreach (node_fact(n, "blocked"), k, t)
            if (!is_named(q, json_object_get(t, "producer")))
                finding_add(q, FINDING_OPEN_TRANSACTION, LEVEL_WARN, ADVICE_HANGING_TRANSACTION,
                            "read_committed consumers wait: a transaction of producer %lld has been open for "
                            "at least %lld s at offset %lld of partition %lld of topic %s",
                            node_stats_number(t, "producer"), node_stats_number(t, "age_ms") / 1000,
                            node_stats_number(t, "offset"), node_stats_number(t, "partition"),
                            node_stats_text(t, "topic"));
    }
}
