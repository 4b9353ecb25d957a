/* `message_stats` of exchanges: the sums over all nodes and their workers. A node's report is the age
 * of its note in ms (uvarint; 0: it has none), then as lslices what amqp_front_flows said at that time
 * and what it says now. */
#include <stdlib.h>

#include "server/status/status.h"

struct flow {
    uint64_t exchange_id, in, out;
    double in_rate, out_rate;
};

static int compare_ids(const void *left, const void *right)
{
    const struct flow *a = left, *b = right;

    return (a->exchange_id > b->exchange_id) - (a->exchange_id < b->exchange_id);
}

/* What was counted before takes from the rate, and is in no count. */
static void take(struct buf *all, struct slice bytes, uint64_t span_ms, bool before)
{
    for (struct reader r = reader_of(bytes); reader_left(&r) > 0 && !r.bad;) {
        uint64_t id = reader_uvarint(&r), in = reader_uvarint(&r), out = reader_uvarint(&r);
        struct flow f = {id, in, out, api_rate(in, 0, span_ms), api_rate(out, 0, span_ms)};

        if (before)
            f = (struct flow){id, 0, 0, -f.in_rate, -f.out_rate};
        buf_put(all, &f, sizeof(f));
    }
}

static void add_up(struct buf *all)
{
    struct flow *flows = (struct flow *)(void *)all->data, *sum = flows;
    size_t count = all->len / sizeof(*flows);

    if (count == 0)
        return;
    qsort(flows, count, sizeof(*flows), compare_ids);
    for (const struct flow *f = flows + 1; f < flows + count; f++) {
        if (f->exchange_id != sum->exchange_id) {
            *++sum = *f;
            continue;
        }
        sum->in += f->in;
        sum->out += f->out;
        sum->in_rate += f->in_rate;
        sum->out_rate += f->out_rate;
    }
    all->len = (size_t)(sum + 1 - flows) * sizeof(*flows);
}

void api_flows_ask(struct server *s, struct api_flows *ret)
{
    struct api_reports reports;
    struct buf question = {0};

    *ret = (struct api_flows){0};
    buf_put_u8(&question, API_ASK_FLOWS);
    api_ask_nodes(s, &question, &reports);
    for (unsigned i = 0; reports.whole && i < reports.count; i++) {
        struct reader r = reader_of(buf_slice(&reports.of[i].bytes));
        uint64_t span_ms = reader_uvarint(&r);

        ret->unrated |= span_ms == 0;
        take(&ret->sums, reader_lslice(&r), span_ms, true);
        take(&ret->sums, reader_lslice(&r), span_ms, false);
    }
    api_reports_fini(&reports);
    add_up(&ret->sums);
}

void api_flows_put(const struct api_flows *flows, uint64_t exchange_id, struct row *row)
{
    size_t count = flows->sums.len / sizeof(struct flow);
    const struct flow key = {.exchange_id = exchange_id}, *f = NULL;

    if (count != 0)
        f = bsearch(&key, flows->sums.data, count, sizeof(key), compare_ids);
    if (f == NULL)
        return;
    ROW(row, "message_stats",
        json_pack("{s:I, s:I, s:o*, s:o*}", "publish_in", (json_int_t)f->in, "publish_out",
                  (json_int_t)f->out, "publish_in_details", flows->unrated ? NULL : api_rate_json(f->in_rate),
                  "publish_out_details", flows->unrated ? NULL : api_rate_json(f->out_rate)));
}
