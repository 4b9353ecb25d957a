/* `message_stats` and the `…_details` of RabbitMQ's answers. */
#include "server/api/rates.h"

static const char *const names[AMQP_EVENTS] = {
#define X(NAME, text) text,
#include "protocols/amqp/events.def"
#undef X
};

static const char *const details[AMQP_EVENTS] = {
#define X(NAME, text) text "_details",
#include "protocols/amqp/events.def"
#undef X
};

double api_rate(uint64_t now, uint64_t before, uint64_t span_ms)
{
    return span_ms == 0 ? 0 : (double)(int64_t)(now - before) * 1000 / (double)span_ms;
}

json_t *api_rate_json(double rate)
{
    json_t *object = json_object();
    double hundredths = rate * 100 + (rate < 0 ? -0.5 : 0.5);

    json_object_set_new_nocheck(object, "rate", json_real((double)(int64_t)hundredths / 100));
    return object;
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

json_t *api_events_json(const struct api_events *e, unsigned which)
{
    json_t *stats = json_object();
    uint64_t taken = 0;
    double taken_rate = 0;

    for (size_t i = 0; i < AMQP_EVENTS; i++) {
        if ((which >> i & 1) == 0)
            continue;
        json_object_set_new_nocheck(stats, names[i], json_integer((json_int_t)e->counts[i]));
        if (!e->unrated)
            json_object_set_new_nocheck(stats, details[i], api_rate_json(e->rates[i]));
        if (i >= AMQP_EVENT_DELIVER && i <= AMQP_EVENT_GET_NO_ACK) {
            taken += e->counts[i];
            taken_rate += e->rates[i];
        }
    }
    json_object_set_new_nocheck(stats, "deliver_get", json_integer((json_int_t)taken));
    if (!e->unrated)
        json_object_set_new_nocheck(stats, "deliver_get_details", api_rate_json(taken_rate));
    return stats;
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
