#include "server/api/samples.h"

#include "base/clock.h"

enum { SAMPLES_MAX = 3601 }; /* per series */

struct object_samples {
    struct map_slot id;
    bool incomplete;
    uint64_t (*values)[HISTORY_VALUES]; /* owned; oldest first */
};

/* A JSON member, and a bit for each value that it sums. */
struct member {
    const char *name;
    unsigned values;
};

static const struct member length_members[] = {
    {"messages", 1 << HISTORY_READY | 1 << HISTORY_UNACKED},
    {"messages_ready", 1 << HISTORY_READY},
    {"messages_unacknowledged", 1 << HISTORY_UNACKED},
    {0},
};

static const struct member rate_members[] = {
#define X(NAME, text) {text, 1 << AMQP_EVENT_##NAME},
#include "protocols/amqp/stats/events.def"
#undef X
    {"deliver_get", 1 << AMQP_EVENT_DELIVER | 1 << AMQP_EVENT_DELIVER_NO_ACK | 1 << AMQP_EVENT_GET |
                        1 << AMQP_EVENT_GET_NO_ACK},
    {"publish_in", 1 << HISTORY_PUBLISH_IN},
    {"publish_out", 1 << HISTORY_PUBLISH_OUT},
    {0},
};

static bool read_range(struct api_request *r, const char *age_name, const char *step_name,
                       struct sample_range *ret)
{
    struct slice age = http_call_parameter(r->call, age_name), step = http_call_parameter(r->call, step_name);
    int64_t age_s, step_s;

    if (age.data == NULL || step.data == NULL)
        return true;
    if (!slice_to_i64(age, &age_s) || !slice_to_i64(step, &step_s) || age_s < 0 || step_s < 0)
        return api_bad(r, "%s and %s must be whole numbers of seconds", age_name, step_name);
    ret->age_ms = MIN_OF(age_s, (int64_t)HISTORY_TOTAL_AGE_S) * 1000;
    ret->step_ms = MIN_OF(step_s, (int64_t)HISTORY_TOTAL_AGE_S) * 1000;
    return true;
}

bool samples_begin(struct samples *s, struct api_request *r)
{
    *s = (struct samples){.server = r->server};
    return read_range(r, "lengths_age", "lengths_incr", &s->lengths) &&
           read_range(r, "msg_rates_age", "msg_rates_incr", &s->rates);
}

static void add_report(struct sample_range *range, struct slice report, const uint64_t *ids, size_t count)
{
    struct reader all = reader_of(report);

    for (size_t i = 0; i < count; i++) {
        struct object_samples *o = map_insert(&range->objects, ids[i], sizeof(*o));
        struct reader r = reader_of(reader_lslice(&all));

        if (o->values == NULL)
            o->values = mem_calloc(range->count, sizeof(*o->values));
        for (size_t sample = 0; sample < range->count; sample++)
            for (size_t k = 0; k < HISTORY_VALUES; k++)
                o->values[sample][k] += reader_uvarint(&r);
        o->incomplete |= r.bad;
    }
}

/* The query has ages instead of times, so the nodes' clocks need not agree. */
static void fetch_range(struct samples *s, struct sample_range *range, const uint64_t *ids, size_t count)
{
    int64_t now_ms = clock_wall_ms(), age_ms = MIN_OF(range->age_ms, (int64_t)history_retention_ms(s->kind));
    struct api_reports reports;
    struct buf query = {0};

    if (range->step_ms == 0 || count == 0)
        return;
    range->count = (size_t)MIN_OF(age_ms / range->step_ms + 1, (int64_t)SAMPLES_MAX);
    range->newest_ms = now_ms - now_ms % range->step_ms;
    if (count * range->count > HISTORY_REPORT_MAX)
        return;
    buf_put_u8(&query, API_QUERY_HISTORY);
    buf_put_uvarint(&query,
                    (uint64_t)(now_ms - range->newest_ms + (int64_t)(range->count - 1) * range->step_ms));
    buf_put_uvarint(&query, (uint64_t)range->step_ms);
    buf_put_uvarint(&query, range->count);
    for (size_t i = 0; i < count; i++)
        buf_put_uvarint(&query, history_key(s->kind, ids[i]));
    api_query_nodes(s->server, &query, &reports);
    for (unsigned i = 0; reports.whole && i < reports.count; i++)
        add_report(range, buf_slice(&reports.of[i].bytes), ids, count);
    api_reports_fini(&reports);
}

bool samples_fetch(struct samples *s, enum history_kind kind, const uint64_t *ids, size_t count)
{
    s->kind = kind;
    if (kind != HISTORY_ALL_CHANNELS && kind != HISTORY_EXCHANGE)
        fetch_range(s, &s->lengths, ids, count);
    if (kind != HISTORY_ALL_QUEUES)
        fetch_range(s, &s->rates, ids, count);
    return s->lengths.objects.count + s->rates.objects.count != 0;
}

static uint64_t value_of(const struct member *m, const uint64_t values[HISTORY_VALUES])
{
    uint64_t sum = 0;

    for (size_t i = 0; i < HISTORY_VALUES; i++)
        sum += (m->values >> i & 1) != 0 ? values[i] : 0;
    return sum;
}

/* As in RabbitMQ, the newest sample is first. */
static void put_series(const struct sample_range *range, const struct object_samples *o,
                       const struct member *m, json_t *details)
{
    size_t last = range->count - 1;
    double sum = 0, rate = api_rate(value_of(m, o->values[last]), value_of(m, o->values[0]),
                                    last * (uint64_t)range->step_ms);
    json_t *list = json_array();

    for (size_t i = 0; i <= last; i++) {
        uint64_t value = value_of(m, o->values[last - i]);
        json_int_t at_ms = range->newest_ms - (int64_t)i * range->step_ms;

        json_array_append_new(list, json_pack("{s:I, s:I}", "sample", (json_int_t)value, "timestamp", at_ms));
        sum += (double)value;
    }
    json_object_set_new(details, "samples", list);
    json_object_set_new(details, "avg", json_real(sum / (double)range->count));
    json_object_set_new(details, "avg_rate", json_real(rate));
}

static void put_members(const struct sample_range *range, uint64_t id, const struct member *members,
                        json_t *object)
{
    const struct object_samples *o = map_lookup(&range->objects, id);

    for (const struct member *m = members; o != NULL && !o->incomplete && m->name != NULL; m++) {
        char name[64];
        json_t *details;

        snprintf(name, sizeof(name), "%s_details", m->name);
        details = json_object_get(object, name);
        if (details != NULL)
            put_series(range, o, m, details);
    }
}

void samples_put(const struct samples *s, uint64_t id, json_t *object)
{
    put_members(&s->lengths, id, length_members, object);
    put_members(&s->rates, id, rate_members, json_object_get(object, "message_stats"));
}

static void range_fini(struct sample_range *range)
{
    for (struct object_samples *o = NULL; (o = map_next(&range->objects, o)) != NULL;)
        mem_free(o->values);
    map_fini(&range->objects);
}

void samples_fini(struct samples *s)
{
    range_fini(&s->lengths);
    range_fini(&s->rates);
}

void samples_add(struct samples *s, enum history_kind kind, uint64_t id, json_t *object)
{
    if (object != NULL && samples_fetch(s, kind, &id, 1))
        samples_put(s, id, object);
    samples_fini(s);
}
