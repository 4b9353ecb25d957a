/* The front end as a whole: options, server properties, numbers. */
#include "base/mem.h"
#include "cluster/topology/commands.h"
#include "protocols/amqp/backpressure/alarm.h"
#include "protocols/amqp/batch.h"
#include "protocols/amqp/keep_unacked_on_failover.h"
#include "protocols/amqp/connection_limits.h"
#include "protocols/amqp/inbound_backlog.h"
#include "protocols/amqp/methods.h"
#include "protocols/amqp/remote.h"
#include "protocols/amqp/serve.h"
#include "protocols/amqp/streams/stream.h"
#include "protocols/amqp/exchanges/trace.h"

/* The version of RabbitMQ whose behaviour this is: clients parse it (kombu decides about qos by it). */
#define COMPATIBLE_VERSION "4.2.5"

#define ASSEMBLY_SLACK 64
enum { FRAME_MAX_MAX = 16 << 20 }; /* of amqp.frame_max_bytes */

/* Clients decide by these (specs: pika, amqplib, kombu, the Java client). */
static void put_server_properties(struct buf *out, const char *cluster_name)
{
    static const char *const capabilities[] = {
        "publisher_confirms",           "exchange_exchange_bindings", "basic.nack",
        "consumer_cancel_notify",       "connection.blocked",         "consumer_priorities",
        "authentication_failure_close", "per_consumer_qos",           "direct_reply_to"};
    struct buf table = {0};

    for (size_t i = 0; i < ARRAY_LEN(capabilities); i++)
        amqp_table_put_bool(&table, capabilities[i], true);
    amqp_table_put_table(out, "capabilities", buf_slice(&table));
    amqp_table_put_str(out, "cluster_name", slice_str(cluster_name));
    amqp_table_put_str(out, "copyright", SLICE_LIT("Copyright (c) The GoMsg authors"));
    amqp_table_put_str(out, "information", SLICE_LIT("Licensed under the Apache License 2.0"));
    amqp_table_put_str(out, "platform", SLICE_LIT("GoMsg " PACKAGE_VERSION));
    amqp_table_put_str(out, "product", SLICE_LIT("RabbitMQ"));
    amqp_table_put_str(out, "version", SLICE_LIT(COMPATIBLE_VERSION));
    buf_fini(&table);
}

void amqp_front_set_limits(struct amqp_front *f, const struct amqp_limits *l)
{
#define SET(field, value, otherwise) __atomic_store_n(&f->limits.field, (value) != 0 ? (value) : (otherwise), __ATOMIC_RELAXED)
    SET(frame_max, l->frame_max, 131072u);
    SET(channel_max, l->channel_max, 2047);
    SET(heartbeat_s, l->heartbeat_s, 0);
    SET(handshake_timeout_ms, l->handshake_timeout_ms, 10000u);
    SET(max_message_bytes, l->max_message_bytes, 16ull << 20);
    SET(consumer_timeout_ms, l->consumer_timeout_ms, 0u);
    SET(max_queues, l->max_queues, 0u);
    SET(max_exchanges, l->max_exchanges, 0u);
    SET(non_durable_queues, l->non_durable_queues, AMQP_NON_DURABLE_AUTO);
    SET(early_transient_confirm, l->early_transient_confirm, false);
    SET(queue_leader_locator, l->queue_leader_locator, 0);
    SET(dead_letter_overflow, l->dead_letter_overflow, AMQP_OVERFLOW_AUTO);
#undef SET
}

#define DEFAULT(field, value) f->o.field = options->field != 0 ? options->field : (value)

int amqp_front_new(const struct amqp_front_options *options, struct amqp_front **ret)
{
    struct amqp_front *f = mem_zalloc(sizeof(*f));

    MAGIC_INIT(f, AMQP_FRONT_MAGIC);
    f->o = *options;
    DEFAULT(cluster_name, "gomsg");
    DEFAULT(max_content_bytes, 64u << 20);
    amqp_front_set_limits(f, &options->limits);
    if (f->limits.frame_max < AMQP_FRAME_MIN) {
        mem_free(f);
        return ERR_INVALID;
    }
    amqp_stats_register();
    f->ops = (struct conn_ops){
        .protocol = CONN_AMQP,
        .name = "amqp",
        .open = amqp_session_open,
        .input = amqp_session_input,
        .writable = amqp_session_writable,
        .tick = amqp_session_tick,
        .closed = amqp_session_closed,
        /* What a session agreed on bounds its frames; this is for all that may still be agreed on. */
        .input_max = MAX_OF(f->limits.frame_max, FRAME_MAX_MAX) + AMQP_FRAME_OVERHEAD + ASSEMBLY_SLACK,
        .output_hard_max = (size_t)1 << 31, /* one message may be of any length that was taken; deliveries stop at the soft limit */
    };
    f->go_on = amqp_session_resume;
    put_server_properties(&f->server_properties, f->o.cluster_name);
    amqp_ids_init(&f->exclusive);
    mutex_init(&f->unowned.mutex);
    amqp_ids_init(&f->replies);
    f->usage = amqp_usage_new(f);
    amqp_inbound_init(f);
    f->workers = mem_calloc(workers_count(options->workers), sizeof(*f->workers));
    for (unsigned i = 0; i < workers_count(options->workers); i++)
        amqp_worker_init(&f->workers[i], f, workers_get(options->workers, i));
    if (options->bus != NULL) {
        CHECK(options->data != NULL);
        amqp_remote_init(f);
        f->serve = amqp_serve_new(f);
        f->claims = amqp_claims_new(f);
        f->alarms = amqp_alarms_new(f);
    }
    amqp_streams_init(f);
    *ret = f;
    return 0;
}

static void leave_cluster(struct worker *w, void *arg)
{
    struct amqp_front *f = arg;

    amqp_remote_stop(&f->workers[worker_index(w)]);
    amqp_streams_stop(&f->workers[worker_index(w)]);
    amqp_claims_leave(&f->workers[worker_index(w)]);
    amqp_serve_stop(f->serve, w);
    if (w == f->o.data) {
        amqp_claims_stop(f->claims);
        amqp_alarms_stop(f->alarms);
    }
}

void amqp_front_leave_cluster(struct amqp_front *f)
{
    if (f != NULL && f->serve != NULL)
        workers_run_each(f->o.workers, leave_cluster, f);
}

void amqp_front_free(struct amqp_front *f)
{
    if (f == NULL)
        return;
    amqp_serve_free(f->serve);
    amqp_claims_free(f->claims);
    for (unsigned i = 0; i < workers_count(f->o.workers); i++) {
        amqp_trace_fini(&f->workers[i]);
        amqp_streams_fini(&f->workers[i]);
        amqp_remote_fini(&f->workers[i]);
        amqp_batch_free(f->workers[i].spare);
        access_cache_fini(&f->workers[i].rights);
        buf_fini(&f->workers[i].scratch);
        buf_fini(&f->workers[i].fitted);
        map_fini(&f->workers[i].flows);
    }
    mem_free(f->workers);
    mem_free(f->keeper);
    mem_free(f->alarms);
    amqp_ids_fini(&f->exclusive);
    mutex_fini(&f->unowned.mutex);
    buf_fini(&f->unowned.seen);
    amqp_ids_fini(&f->replies);
    amqp_usage_free(f->usage);
    amqp_inbound_fini(f);
    buf_fini(&f->server_properties);
    MAGIC_FINI(f, AMQP_FRONT_MAGIC);
    mem_free(f);
}

const struct conn_ops *amqp_front_ops(const struct amqp_front *f)
{
    return &f->ops;
}

/* ---- numbers ------------------------------------------------------------------------------------------- */

void amqp_front_events(const struct amqp_front *f, uint64_t ret[AMQP_EVENTS])
{
    for (size_t k = 0; k < AMQP_EVENTS; k++) {
        ret[k] = 0;
        for (unsigned i = 0; i < workers_count(f->o.workers); i++)
            ret[k] += __atomic_load_n(&f->workers[i].events[k], __ATOMIC_RELAXED);
    }
}

void amqp_front_stats(struct amqp_front *f, struct amqp_front_stats *ret)
{
    uint64_t *sum = (uint64_t *)ret, e[AMQP_EVENTS];

    static_assert(offsetof(struct amqp_front_stats, published) == sizeof(struct amqp_counters), "one list of numbers");
    amqp_front_events(f, e);
    *ret = (struct amqp_front_stats){.published = e[AMQP_EVENT_PUBLISH],
                                     .returned = e[AMQP_EVENT_RETURN],
                                     .unroutable = e[AMQP_EVENT_RETURN] + e[AMQP_EVENT_DROP],
                                     .confirmed = e[AMQP_EVENT_CONFIRM],
                                     .got = e[AMQP_EVENT_GET] + e[AMQP_EVENT_GET_NO_ACK],
                                     .get_empty = e[AMQP_EVENT_GET_EMPTY],
                                     .acked = e[AMQP_EVENT_ACK],
                                     .redelivered = e[AMQP_EVENT_REDELIVER]};
    for (unsigned i = 0; i < workers_count(f->o.workers); i++) {
        const uint64_t *one = (const uint64_t *)&f->workers[i].count;

        for (size_t k = 0; k < sizeof(struct amqp_counters) / sizeof(uint64_t); k++)
            sum[k] += __atomic_load_n(&one[k], __ATOMIC_RELAXED);
    }
}
