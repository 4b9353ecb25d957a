/* Formats the `message_stats` and `…_details` members of RabbitMQ API responses. */
#include "server/status/message_stats_json.h"

static const char *const names[AMQP_EVENTS] = {
#define X(NAME, text) text,
#include "protocols/amqp/stats/events.def"
#undef X
};

static const char *const details[AMQP_EVENTS] = {
#define X(NAME, text) text "_details",
#include "protocols/amqp/stats/events.def"
#undef X
};

double api_rate(uint64_t now, uint64_t before, uint64_t span_ms)
{
    return span_ms == 0 || now == before ? 0 : (double)(int64_t)(now - before) * 1000 / (double)span_ms;
}

static void put_rate(struct row *details_of, double rate)
{
    row_put_hundredths(details_of, "rate", (int64_t)(rate * 100 + (rate < 0 ? -0.5 : 0.5)));
}

json_t *api_rate_json(double rate)
{
    struct row row = {.object = json_object()};

    put_rate(&row, rate);
    return row.object;
}

void api_rate_put_any(struct row *row, const char *name, double rate)
{
    struct row inner = row_open(row, name, '{');

    put_rate(&inner, rate);
    row_close(&inner, '}');
}

void api_events_add(struct api_events *sum, const uint64_t *now, const uint64_t *before, uint64_t span_ms)
{
    sum->unrated |= span_ms == 0;
    for (size_t i = 0; i < AMQP_EVENTS; i++) {
        if (now[i] == 0)
            continue;
        sum->counts[i] += now[i];
        sum->rates[i] += api_rate(now[i], before[i], span_ms);
    }
}

void api_events_put(const struct api_events *e, unsigned which, struct row *stats)
{
    uint64_t taken = 0;
    double taken_rate = 0;

    for (size_t i = 0; i < AMQP_EVENTS; i++) {
        if ((which >> i & 1) == 0)
            continue;
        ROW_NUMBER(stats, names[i], e->counts[i]);
        if (!e->unrated)
            api_rate_put(stats, details[i], e->rates[i]);
        if (i >= AMQP_EVENT_DELIVER && i <= AMQP_EVENT_GET_NO_ACK) {
            taken += e->counts[i];
            taken_rate += e->rates[i];
        }
    }
    ROW_NUMBER(stats, "deliver_get", taken);
    if (!e->unrated)
        api_rate_put(stats, "deliver_get_details", taken_rate);
}

json_t *api_events_json(const struct api_events *e, unsigned which)
{
    struct row stats = {.object = json_object()};

    api_events_put(e, which, &stats);
    return stats.object;
}

void api_events_add_json(struct api_events *sum, const json_t *stats)
{
    for (size_t i = 0; i < AMQP_EVENTS; i++) {
        const json_t *rate = json_object_get(json_object_get(stats, details[i]), "rate");

        sum->counts[i] += (uint64_t)json_integer_value(json_object_get(stats, names[i]));
        sum->rates[i] += json_number_value(rate);
        sum->unrated |= rate == NULL;
    }
}

bool api_events_any(const struct api_events *e)
{
    for (size_t i = 0; i < AMQP_EVENTS; i++)
        if (e->counts[i] != 0)
            return true;
    return false;
}
