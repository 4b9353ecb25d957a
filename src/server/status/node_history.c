#include "server/status/node_history.h"

#include "base/clock.h"
#include "base/memory_budget.h"
#include "base/mutex.h"
#include "metrics/metrics.h"
#include "metrics/protocol_totals.h"

enum { SAMPLES = 181 }; /* 15 minutes at AMQP_SAMPLE_US */

struct sample {
    uint64_t at_us, commands, bytes_in, bytes_out, published, delivered, memory;
};

struct node_history {
    struct mutex lock;
    struct sample ring[SAMPLES] GUARDED_BY(lock);
    uint64_t taken GUARDED_BY(lock);
};

struct node_history *node_history_new(void)
{
    struct node_history *h = mem_zalloc(sizeof(*h));

    mutex_init(&h->lock);
    return h;
}

void node_history_free(struct node_history *h)
{
    mutex_fini(&h->lock);
    mem_free(h);
}

void node_history_sample(struct node_history *h, const uint64_t amqp_events[AMQP_EVENTS])
{
    struct sample now = {
        .at_us = clock_mono_us(),
        .bytes_in = metrics_read(METRIC_STREAM_BYTES_IN),
        .bytes_out = metrics_read(METRIC_STREAM_BYTES_OUT),
        .published = amqp_events[AMQP_EVENT_PUBLISH],
        .delivered = amqp_events[AMQP_EVENT_DELIVER] + amqp_events[AMQP_EVENT_DELIVER_NO_ACK] +
                     amqp_events[AMQP_EVENT_GET] + amqp_events[AMQP_EVENT_GET_NO_ACK],
        .memory = budget_used(),
    };
    struct metrics_totals redis;

    metrics_protocol_totals("resp", "gomsg", &redis);
    now.commands = hist_count(&redis.latency);
    mutex_lock(&h->lock);
    h->ring[h->taken++ % SAMPLES] = now;
    mutex_unlock(&h->lock);
}

static json_t *sample_json(const struct sample *s)
{
    return json_pack("{s:I, s:I, s:I, s:I, s:I, s:I, s:I}", "age_ms",
                     (json_int_t)((clock_mono_us() - s->at_us) / 1000), "commands", (json_int_t)s->commands,
                     "bytes_in", (json_int_t)s->bytes_in, "bytes_out", (json_int_t)s->bytes_out, "published",
                     (json_int_t)s->published, "delivered", (json_int_t)s->delivered, "memory",
                     (json_int_t)s->memory);
}

json_t *node_history_json(struct node_history *h)
{
    json_t *samples = json_array();

    mutex_lock(&h->lock);
    for (uint64_t i = h->taken > SAMPLES ? h->taken - SAMPLES : 0; i < h->taken; i++)
        json_array_append_new(samples, sample_json(&h->ring[i % SAMPLES]));
    mutex_unlock(&h->lock);
    return samples;
}
