/* Lifecycle of the Kafka front end. It is created after recovery, runs its timers on worker 0 (group
 * deadlines ten times a second, and maintenance), and is freed after the workers stop. See front.h. */
#include "base/partition_array.h"
#include "io/periodic.h"
#include "protocols/kafka/listeners.h"
#include "protocols/kafka/quotas.h"
#include "protocols/kafka/coordinator/txn.h"

#include "base/check.h"
#include "base/mem.h"
#include "base/rand.h"
#include "protocols/kafka/coordinator/offsets_topic.h"

#define GROUP_TICK_MS 100
#define UPKEEP_MS 5000 /* the tick unit of upkeep.c */

/* Registered once per process; a recreated front end reuses the metrics. */
static void register_metrics(struct kafka_front *f)
{
    static const char *apis[128];
    static struct metrics_protocol metrics;
    static bool done;

    for (unsigned i = 0; !done && i < kafka_api_count; i++)
        apis[i] = kafka_apis[i].name;
    if (!done)
        metrics_protocol_register(&metrics, "kafka", "api", apis, kafka_api_count, kafka_error_names,
                                  kafka_error_rows);
    done = true;
    f->metrics = metrics;
}

struct kafka_front *kafka_front_new(const struct kafka_front_options *options)
{
    struct kafka_front *f = mem_zalloc(sizeof(*f));
    int32_t first_session;

    MAGIC_INIT(f, KAFKA_FRONT_MAGIC);
    f->options = *options;
    f->ops = kafka_session_ops();
    /* A response may refer to a file-backed batch of any size; input stops at the soft limit. */
    f->ops.output_hard_max = (size_t)1 << 31;
    f->ops.input_max = (size_t)CONFIG_GET(options->config, kafka_max_request_bytes) + 4;
    mutex_init(&f->ids_mu);
    mutex_init(&f->away_mu);
    f->partition_count = f->parts_initialized = partitions_formed_count(options->partitions);
    f->parts = partition_array_new(sizeof(*f->parts)); /* added partitions use only share_erasures */
    f->txn_parts = mem_calloc(f->partition_count, sizeof(*f->txn_parts));
    for (uint32_t i = 0; i < f->partition_count; i++) {
        f->txn_parts[i].epoch = -1;
        groups_init(&f->parts[i].groups, &kafka_group_ops, options->group_initial_rebalance_delay_ms);
        list_init(&f->parts[i].ready);
        f->parts[i].deadline_ms = UINT64_MAX;
    }
    f->scratch = mem_calloc(workers_count(options->workers), sizeof(*f->scratch));
    for (unsigned i = 0; i < workers_count(options->workers); i++) {
        list_init(&f->scratch[i].sessions);
        list_init(&f->scratch[i].rpcs);
    }
    kafka_rpcs_serve(f);
    rand_secure(&first_session, sizeof(first_session));
    f->next_fetch_session = first_session;
    rand_secure(&f->share_reign, sizeof(f->share_reign));
    kafka_listeners_init(f);
    f->super_rights = access_rights_new_super_user();
    kafka_quotas_init(f);
    kafka_offsets_topic_init(f);
    register_metrics(f);
    return f;
}

void kafka_front_lower_partition_count(struct kafka_front *f, uint32_t formed)
{
    f->partition_count = MIN_OF(formed, f->parts_initialized);
}

const struct conn_ops *kafka_front_ops(const struct kafka_front *f)
{
    return &f->ops;
}

static void group_tick_timer(struct worker *w, struct io_timer *t)
{
    struct kafka_front *f = CONTAINER_OF(t, struct kafka_front, group_timer);

    kafka_groups_tick(f, w);
    kafka_txns_tick(f, w);
    kafka_away_tick(f);
    kafka_listeners_tick(f, w);
    kafka_quotas_tick(f, w);
    kafka_offsets_topic_tick(f, w);
}

void kafka_front_start(struct kafka_front *f)
{
    struct worker *w = workers_get(f->options.workers, 0);

    io_timer_init(&f->group_timer, group_tick_timer);
    io_timer_init(&f->upkeep_timer, kafka_upkeep_tick);
    io_periodic_start(w, &f->group_timer, GROUP_TICK_MS);
    io_periodic_start(w, &f->upkeep_timer, UPKEEP_MS);
}

void kafka_front_stop(struct kafka_front *f)
{
    if (f == NULL)
        return;
    atomic_store(&f->stopping, true);
}

void kafka_front_free(struct kafka_front *f)
{
    if (f == NULL)
        return;
    kafka_groups_fini(f);
    for (unsigned i = 0; i < workers_count(f->options.workers); i++) {
        buf_fini(&f->scratch[i].text);
        buf_fini(&f->scratch[i].pieces);
        buf_fini(&f->scratch[i].chosen);
        buf_fini(&f->scratch[i].parts);
        access_cache_fini(&f->scratch[i].rights);
    }
    mem_free(f->scratch);
    partition_array_free(f->parts, sizeof(*f->parts));
    mem_free(f->txn_parts);
    mutex_fini(&f->ids_mu);
    kafka_away_fini(f);
    kafka_listeners_fini(f);
    access_rights_free(f->super_rights);
    kafka_quotas_fini(f);
    kafka_offsets_topic_fini(f);
    MAGIC_FINI(f, KAFKA_FRONT_MAGIC);
    mem_free(f);
}
