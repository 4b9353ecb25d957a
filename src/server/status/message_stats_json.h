/* Message counters and their per-second rates (protocols/amqp/stats/rates.h). Pure. */
#ifndef GM_SERVER_STATUS_MESSAGE_STATS_JSON_H
#define GM_SERVER_STATUS_MESSAGE_STATS_JSON_H

#include "protocols/amqp/amqp.h"
#include "server/status/json_row.h"

/* Counters of a channel, queue or node, or a sum of them. */
struct api_events {
    uint64_t counts[AMQP_EVENTS];
    double rates[AMQP_EVENTS];
    bool unrated; /* some part has no earlier sample yet */
};

enum {
    API_EVENTS_OF_CHANNELS = (1 << AMQP_EVENTS) - 1,
    API_EVENTS_OF_QUEUES = API_EVENTS_OF_CHANNELS & ~(1 << AMQP_EVENT_CONFIRM | 1 << AMQP_EVENT_RETURN |
                                                      1 << AMQP_EVENT_DROP | 1 << AMQP_EVENT_GET_EMPTY),
};

double api_rate(uint64_t now, uint64_t before, uint64_t span_ms);
json_t *api_rate_json(double rate);
void api_rate_put_any(struct row *row, const char *name, double rate);
/* Writes the rate if its column is requested. */
ROW_INLINE void api_rate_put(struct row *row, const char *name, double rate)
{
    if (!row_wants(row, name))
        return;
    if (rate == 0 && row->text != NULL) /* the common case */
        row_put_json(row, name, SLICE_LIT("{\"rate\":0.0}"));
    else
        api_rate_put_any(row, name, rate);
}

/* span_ms 0: `before` is not known. */
void api_events_add(struct api_events *sum, const uint64_t *now, const uint64_t *before, uint64_t span_ms);
void api_events_add_json(struct api_events *sum, const json_t *stats);
bool api_events_any(const struct api_events *e);
json_t *api_events_json(const struct api_events *e, unsigned which); /* bit n: event n */
void api_events_put(const struct api_events *e, unsigned which, struct row *stats);

#endif
