/* GOMSG keys sink, unsink, sinks and lag. The status is queried from all nodes:
 *
 *   query      be64 topic id, for each sink in ascending order
 *   response   per sink: uvarint partitions counted | their summed struct sink_counts; then per
 *              reader: be64 topic id | uvarint topic partition | varints next, end | uvarint lost |
 *              lslice error text */
#include <inttypes.h>

#include "cluster/topology/cdc_config.h"
#include "partition/purpose.h"
#include "partition/standby.h"
#include "server/status/node_query.h"
#include "server/topic_to_keys/sink_private.h"

/* ---- this node's report ---- */

static void add_counts(struct sink_counts *sum, struct sink_counts more)
{
    uint64_t applied = sum->applied + more.applied, skipped = sum->skipped + more.skipped;

    if (more.last_ms > sum->last_ms)
        *sum = more;
    sum->applied = applied;
    sum->skipped = skipped;
}

static void report_counts(struct server *s, struct slice ids, struct buf *out)
{
    size_t count = ids.len / 8;
    struct sink_counts *sums = mem_calloc(count + 1, sizeof(*sums));
    uint32_t counted = 0;

    for (uint32_t i = 0; i < partitions_count(s->partitions); i++) {
        struct partition *p = partitions_get(s->partitions, i);
        struct partition_guard g;

        if (!partition_may(p, TO_READ_SINK_PROGRESS))
            continue;
        partition_enter_background(p, PARTITION_NO_KEYS, &g);
        for (size_t k = 0; k < count; k++)
            add_counts(&sums[k], sink_store_counts(&g.kv, be64_get(ids.data + 8 * k)));
        (void)partition_leave(&g);
        counted++;
    }
    for (size_t k = 0; k < count; k++) {
        buf_put_uvarint(out, counted);
        sink_counts_put(out, &sums[k]);
    }
    mem_free(sums);
}

struct reader_report {
    struct sinks *all;
    struct reader ids;
    struct buf *out;
};

static void report_sink(const struct sink *k, struct buf *out)
{
    for (uint32_t i = 0; i < k->count; i++) {
        struct sink_reader_state state;

        if (k->readers[i] == NULL)
            continue;
        state = sink_reader_state(k->readers[i]);
        buf_put_be64(out, k->setting.topic_id);
        buf_put_uvarint(out, i);
        buf_put_varint(out, state.next);
        buf_put_varint(out, state.end);
        buf_put_uvarint(out, state.lost);
        buf_put_lslice(out, slice_str(state.waits == 0 ? "" : err_text(state.waits)));
    }
}

static void report_readers(struct worker *w, void *arg)
{
    struct reader_report *r = arg;
    uint64_t wanted = reader_be64(&r->ids);

    (void)w;
    LIST_FOREACH (n, &r->all->list) {
        const struct sink *k = LIST_ENTRY(n, struct sink, node);

        while (wanted < k->setting.topic_id && !r->ids.bad)
            wanted = reader_be64(&r->ids);
        if (wanted == k->setting.topic_id)
            report_sink(k, r->out);
    }
}

int sinks_report(struct server *s, struct reader *query, struct buf *out)
{
    struct slice ids = reader_slice(query, reader_left(query));

    report_counts(s, ids, out);
    worker_run(s->sinks->worker, report_readers, &(struct reader_report){s->sinks, reader_of(ids), out});
    return 0;
}

/* ---- merging all nodes' reports ---- */

struct sink_status {
    uint64_t topic_id, counted;
    struct sink_counts counts;
    json_t *sink, *partitions; /* owned: a row of `keys sinks`, the rows of `keys lag` */
};

struct summary {
    struct sink_status *of; /* owned, by topic id */
    size_t count;
};

static void summary_add(struct summary *x, const struct sink_setting *setting, uint32_t partitions)
{
    struct sink_status *k = &x->of[x->count++];

    k->topic_id = setting->topic_id;
    k->sink = json_pack("{s:o, s:o, s:I}", "topic", admin_json_slice(setting->topic), "pattern",
                        admin_json_slice(setting->pattern), "partitions", (json_int_t)partitions);
    k->partitions = json_array();
    for (uint32_t i = 0; i < partitions; i++)
        json_array_append_new(k->partitions,
                              json_pack("{s:I, s:n, s:n, s:n, s:n, s:s}", "partition", (json_int_t)i, "next",
                                        "end", "lag", "lost", "error", "waits: no leader has reported"));
}

static void parse_reader(struct reader *r, const struct sink_status *k)
{
    json_t *row = json_array_get(k->partitions, reader_uvarint(r));
    int64_t next = reader_varint(r), end = reader_varint(r);
    uint64_t lost = reader_uvarint(r);
    struct slice waits = reader_lslice(r);

    if (row == NULL || r->bad)
        return;
    if (waits.len != 0)
        json_object_set_new(row, "error", json_sprintf("waits: %.*s", (int)waits.len, waits.data));
    else if (end >= 0)
        json_object_set_new(row, "error", json_string(""));
    if (end < 0)
        return;
    json_object_set_new(row, "next", json_integer(next));
    json_object_set_new(row, "end", json_integer(end));
    json_object_set_new(row, "lag", json_integer(MAX_OF(end - next, (int64_t)0)));
    json_object_set_new(row, "lost", json_integer((json_int_t)lost));
}

static void read_report(struct summary *x, struct slice bytes)
{
    struct reader r = reader_of(bytes);
    size_t at = 0;

    for (size_t i = 0; i < x->count; i++) {
        x->of[i].counted += reader_uvarint(&r);
        add_counts(&x->of[i].counts, sink_counts_get(&r));
    }
    while (reader_left(&r) != 0) {
        uint64_t topic_id = reader_be64(&r);

        while (at < x->count && x->of[at].topic_id != topic_id)
            at++;
        if (at == x->count)
            return;
        parse_reader(&r, &x->of[at]);
    }
}

/* If only.data is set, queries only that topic's sink. */
static struct summary summary_fetch(struct server *s, struct slice only)
{
    const struct topology *v = topology_pin(s->topology);
    struct buf settings = {0}, query = {0};
    struct api_reports reports = {0};
    struct summary x = {0};

    sink_settings(v, &settings);
    x.of = mem_calloc(settings.len / sizeof(struct sink_setting) + 1, sizeof(*x.of));
    buf_put_u8(&query, API_QUERY_SINKS);
    for (size_t at = 0; at < settings.len; at += sizeof(struct sink_setting)) {
        const struct sink_setting *setting = (const void *)(settings.data + at);
        const struct topo_topic *t = sink_topic(v, setting->topic_id, setting->topic);

        if (t == NULL || (only.data != NULL && !slice_eq(only, t->name)))
            continue;
        summary_add(&x, setting, t->partitions);
        buf_put_be64(&query, t->id);
    }
    topology_unpin(s->topology);
    if (x.count != 0)
        api_query_nodes(s, &query, &reports);
    for (unsigned i = 0; i < reports.count; i++)
        read_report(&x, buf_slice(&reports.of[i].bytes));
    api_reports_fini(&reports);
    buf_fini(&query);
    buf_fini(&settings);
    return x;
}

static void summary_fini(struct summary *x)
{
    for (size_t i = 0; i < x->count; i++) {
        json_decref(x->of[i].sink);
        json_decref(x->of[i].partitions);
    }
    mem_free(x->of);
}

/* Returns JSON null if any value is unknown. */
static json_t *sum_of(const json_t *rows, const char *member)
{
    json_int_t sum = 0;

    for (size_t i = 0; i < json_array_size(rows); i++) {
        const json_t *n = json_object_get(json_array_get(rows, i), member);

        if (!json_is_integer(n))
            return json_null();
        sum += json_integer_value(n);
    }
    return json_integer(sum);
}

static json_t *error_of(const struct sink_status *k)
{
    const struct sink_counts *c = &k->counts;

    for (size_t i = 0; i < json_array_size(k->partitions); i++) {
        json_t *waits = json_object_get(json_array_get(k->partitions, i), "error");

        if (json_string_length(waits) != 0)
            return json_incref(waits);
    }
    if (c->skipped == 0)
        return json_string("");
    return json_sprintf("skipped offset %" PRIu64 " of partition %" PRIu64 ": %s", c->last_offset,
                        c->last_index, sink_fault_text(c->last_fault));
}

json_t *admin_keys_sinks(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    struct summary x = summary_fetch(s, SLICE_NONE);
    json_t *rows = json_array();

    (void)argc, (void)argv, (void)why;
    for (const struct sink_status *k = x.of; k < x.of + x.count; k++) {
        bool whole = k->counted == partitions_shard_count(s->partitions);

        json_object_set_new(k->sink, "lag", sum_of(k->partitions, "lag"));
        json_object_set_new(k->sink, "applied",
                            whole ? json_integer((json_int_t)k->counts.applied) : json_null());
        json_object_set_new(k->sink, "skipped",
                            whole ? json_integer((json_int_t)k->counts.skipped) : json_null());
        json_object_set_new(k->sink, "lost", sum_of(k->partitions, "lost"));
        json_object_set_new(k->sink, "error", error_of(k));
        json_array_append(rows, k->sink);
    }
    summary_fini(&x);
    return rows;
}

#define NO_SINK "this topic is not a key sink; gomsgctl sink list lists the sinks"

json_t *admin_keys_lag(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    struct summary x = summary_fetch(s, argv[0].len == 0 ? SLICE_LIT("") : argv[0]);
    json_t *rows = x.count == 0 ? NULL : json_incref(x.of[0].partitions);

    (void)argc;
    if (rows == NULL)
        buf_put_str(why, NO_SINK);
    summary_fini(&x);
    return rows;
}

/* ---- changes ---- */

static json_t *propose(struct server *s, struct topology_proposal *p, struct buf *why)
{
    int err = topology_propose_wait(s->topology, p);

    buf_fini(&p->command);
    if (err == 0)
        return json_pack("{s:b}", "ok", 1);
    buf_put_str(why, err == ERR_NOT_FOUND ? NO_SINK : topology_answer_text(err));
    return NULL;
}

/* Returns 0, with a reason, if the topic cannot be a sink. */
static uint64_t topic_id_of(struct server *s, struct slice name, struct buf *why)
{
    const struct topology *v = topology_pin(s->topology);
    const struct topo_topic *t = topo_topic_find(v, name);
    uint64_t id = t == NULL ? 0 : t->id;

    if (t == NULL)
        buf_put_str(why, "no such topic; create it, or declare the stream queue, first");
    topology_unpin(s->topology);
    return id;
}

static bool is_capture_target(struct server *s, struct slice topic)
{
    bool found = topo_is_capture_target(topology_pin(s->topology), topic);

    topology_unpin(s->topology);
    return found;
}

json_t *admin_keys_sink(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    struct sink_setting setting = {topic_id_of(s, argv[0], why), argv[0],
                                   argc > 1 ? argv[1] : SLICE_LIT("*")};
    struct topology_proposal p = {0};

    if (setting.topic_id == 0)
        return NULL;
    if (is_capture_target(s, setting.topic)) {
        buf_put_str(why, "a capture writes to this topic: a sink would create an endless loop");
        return NULL;
    }
    if (setting.pattern.len == 0 || setting.pattern.len > SINK_PATTERN_MAX) {
        buf_printf(why, "a pattern must have 1 to %u bytes", SINK_PATTERN_MAX);
        return NULL;
    }
    sink_setting_put(&p.command, &setting);
    return propose(s, &p, why);
}

json_t *admin_keys_unsink(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    uint64_t topic_id = topic_id_of(s, argv[0], why);
    struct topology_proposal p = {0};

    (void)argc;
    if (topic_id == 0)
        return NULL;
    sink_setting_delete(&p.command, topic_id);
    return propose(s, &p, why);
}
