/* Publishing the firehose's copies, through the batch of a session without a client; see trace.h. */
#include "base/mem.h"
#include "protocols/amqp/remote.h"
#include "protocols/amqp/exchanges/trace.h"

static void trace_free(struct amqp_trace *t)
{
    amqp_route_free(t->route);
    buf_fini(&t->bytes);
    mem_free(t);
}

static void add_to_batch(struct amqp_tracer *tracer, struct amqp_trace *t)
{
    size_t body_at = t->key_len + t->properties_len, exchange_at = t->bytes.len - t->route->exchange.len;
    struct amqp_publish p = {.channel = &tracer->channel,
                             .exchange = slice_of(t->bytes.data + exchange_at, t->route->exchange.len),
                             .routing_key = slice_of(t->bytes.data, t->key_len),
                             .properties = slice_of(t->bytes.data + t->key_len, t->properties_len),
                             .body = slice_of(t->bytes.data + body_at, exchange_at - body_at),
                             .persistent = t->persistent,
                             .expiration_ms = -1};

    amqp_batch_publish(&tracer->session, &p, t->route, &t->bytes);
}

void amqp_trace_send(struct amqp_worker *aw)
{
    struct amqp_tracer *tracer = aw->tracer;
    struct amqp_session *s = &tracer->session;
    struct list *n;

    if (s->parked || amqp_batch_flush(s) == ERR_PARKED || amqp_remote_is_full(aw))
        return;
    while ((n = list_pop_front(&tracer->waiting)) != NULL) {
        add_to_batch(tracer, LIST_ENTRY(n, struct amqp_trace, node));
        trace_free(LIST_ENTRY(n, struct amqp_trace, node));
    }
    tracer->bytes = 0;
    (void)amqp_batch_flush(s);
}

void amqp_trace_fini(struct amqp_worker *aw)
{
    struct list *n;

    if (aw->tracer == NULL)
        return;
    while ((n = list_pop_front(&aw->tracer->waiting)) != NULL)
        trace_free(LIST_ENTRY(n, struct amqp_trace, node));
    partition_park_cancel(&aw->tracer->session.park);
    amqp_batch_free(aw->tracer->session.batch);
    mem_free(aw->tracer);
}
