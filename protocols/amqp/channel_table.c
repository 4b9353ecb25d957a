/* Keeps a session's channels in a sorted array. */
#include "base/mem.h"
#include "base/vec.h"
#include "metrics/metrics.h"
#include "protocols/amqp/connection_limits.h"
#include "protocols/amqp/session.h"

static uint32_t index_of(const struct amqp_session *s, uint16_t number)
{
    uint32_t a = 0, b = s->channel_count;

    while (a < b) {
        uint32_t m = (a + b) / 2;

        if (s->channels[m]->number < number)
            a = m + 1;
        else
            b = m;
    }
    return a;
}

struct amqp_channel *amqp_channel_seek(struct amqp_session *s, uint16_t number)
{
    uint32_t i = index_of(s, number);

    if (i == s->channel_count || s->channels[i]->number != number)
        return NULL;
    s->last = s->channels[i];
    return s->last;
}

struct amqp_channel *amqp_channel_new(struct amqp_session *s, uint16_t number)
{
    struct amqp_channel *ch = mem_zalloc(sizeof(*ch));
    uint32_t i = index_of(s, number);

    ch->session = s;
    ch->number = number;
    ch->serial = ++s->aw->serial;
    list_init(&ch->consumers);
    VEC_RESERVE(s->channels, s->channel_count, s->channel_cap, 1);
    memmove(&s->channels[i + 1], &s->channels[i], (s->channel_count - i) * sizeof(*s->channels));
    s->channels[i] = ch;
    s->channel_count++;
    amqp_count(&s->aw->count.channels, 1);
    metrics_add(METRIC_AMQP_CHANNELS_OPENED, 1);
    return ch;
}

void amqp_channel_unlink(struct amqp_channel *ch)
{
    struct amqp_session *s = ch->session;
    uint32_t i = index_of(s, ch->number);

    CHECK(s->channels[i] == ch);
    memmove(&s->channels[i], &s->channels[i + 1], (s->channel_count - i - 1) * sizeof(*s->channels));
    s->channel_count--;
    amqp_limits_channel_closed(s);
    mem_free(ch->past);
    ch->past = NULL;
    if (s->last == ch)
        s->last = NULL;
    amqp_count(&s->aw->count.channels, (uint64_t)-1);
    metrics_add(METRIC_AMQP_CHANNELS_CLOSED, 1);
    metrics_add(METRIC_AMQP_PUBLISHERS_CLOSED, ch->events[AMQP_EVENT_PUBLISH] != 0);
}
