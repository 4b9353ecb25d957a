/* Sums the `message_stats` of exchanges over all nodes and workers. A node's report is the age of its sample
 * in ms (uvarint; 0: none), then two lslices: the output of amqp_front_flows at that time and now. */
#include <stdlib.h>

#include "server/status/status.h"

struct counters {
    uint64_t exchange_id, in, out;
    double in_rate, out_rate;
};

static int compare_ids(const void *left, const void *right)
{
    const struct counters *a = left, *b = right;

    return (a->exchange_id > b->exchange_id) - (a->exchange_id < b->exchange_id);
}

/* The earlier sample is subtracted from the rates and does not affect the counts. */
static void add_sample(struct buf *all, struct slice bytes, uint64_t span_ms, bool before)
{
    for (struct reader r = reader_of(bytes); reader_left(&r) > 0 && !r.bad;) {
        uint64_t id = reader_uvarint(&r), in = reader_uvarint(&r), out = reader_uvarint(&r);
        struct counters f = {id, in, out, api_rate(in, 0, span_ms), api_rate(out, 0, span_ms)};

        if (before)
            f = (struct counters){id, 0, 0, -f.in_rate, -f.out_rate};
        buf_put(all, &f, sizeof(f));
    }
}

static void add_up(struct buf *all)
{
    struct counters *stats = (struct counters *)(void *)all->data, *sum = stats;
    size_t count = all->len / sizeof(*stats);

    if (count == 0)
        return;
    qsort(stats, count, sizeof(*stats), compare_ids);
    for (const struct counters *f = stats + 1; f < stats + count; f++) {
        if (f->exchange_id != sum->exchange_id) {
            *++sum = *f;
            continue;
        }
        sum->in += f->in;
        sum->out += f->out;
        sum->in_rate += f->in_rate;
        sum->out_rate += f->out_rate;
    }
    all->len = (size_t)(sum + 1 - stats) * sizeof(*stats);
}

void api_flows_ask(struct server *s, struct api_flows *ret)
{
    struct api_reports reports;
    struct buf query = {0};

    *ret = (struct api_flows){0};
    buf_put_u8(&query, API_QUERY_EXCHANGES);
    api_query_nodes(s, &query, &reports);
    for (unsigned i = 0; reports.whole && i < reports.count; i++) {
        struct reader r = reader_of(buf_slice(&reports.of[i].bytes));
        uint64_t span_ms = reader_uvarint(&r);

        ret->unrated |= span_ms == 0;
        add_sample(&ret->sums, reader_lslice(&r), span_ms, true);
        add_sample(&ret->sums, reader_lslice(&r), span_ms, false);
    }
    api_reports_fini(&reports);
    add_up(&ret->sums);
}

void api_flows_put(const struct api_flows *stats, uint64_t exchange_id, struct row *row)
{
    size_t count = stats->sums.len / sizeof(struct counters);
    const struct counters key = {.exchange_id = exchange_id}, *f = NULL;

    if (count != 0)
        f = bsearch(&key, stats->sums.data, count, sizeof(key), compare_ids);
    if (f == NULL)
        return;
    ROW(row, "message_stats",
        json_pack("{s:I, s:I, s:o*, s:o*}", "publish_in", (json_int_t)f->in, "publish_out",
                  (json_int_t)f->out, "publish_in_details", stats->unrated ? NULL : api_rate_json(f->in_rate),
                  "publish_out_details", stats->unrated ? NULL : api_rate_json(f->out_rate)));
}
