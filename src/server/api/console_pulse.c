/* The counters and levels of each node, from which the console draws its charts. They cost the same
 * however many keys and queues there are. CONSOLE_PULSE has no fields. */
#include "base/budget.h"
#include "base/clock.h"
#include "metrics/metrics.h"
#include "protocols/resp/session.h"
#include "server/api/console.h"

static uint64_t count_commands(const struct metrics_family *latency)
{
    struct hist *h = mem_alloc(sizeof(*h));
    uint64_t count = 0;

    for (unsigned i = 0; i < latency->count; i++) {
        metrics_family_read_hist(latency, i, h);
        count += hist_count(h);
    }
    mem_free(h);
    return count;
}

static uint64_t count_led_keys(struct server *s)
{
    uint64_t keys = 0;

    for (uint32_t i = 0; i < partitions_count(s->partitions); i++) {
        struct partition *p = partitions_get(s->partitions, i);
        struct partition_info info;

        partition_info(p, &info);
        keys += partition_role(p) == PARTITION_LEADER ? info.keys : 0;
    }
    return keys;
}

static void put(json_t *pulse, const char *name, uint64_t number)
{
    json_object_set_new(pulse, name, json_integer((json_int_t)number));
}

json_t *console_report_pulse(struct server *s, struct reader *question)
{
    json_t *pulse = json_object(), *amqp = api_notes_of_node(api_notes_of(s), s);
    struct log_store_stats logs;

    (void)question;
    log_store_stats(s->logs, &logs);
    put(pulse, "node", topology_node_id(s->topology));
    put(pulse, "uptime_ms", (clock_mono_us() - s->started_us) / 1000);
    put(pulse, "commands", count_commands(s->resp->metrics.latency));
    put(pulse, "records_in", metrics_read(METRIC_STREAM_MESSAGES_IN));
    put(pulse, "bytes_in", metrics_read(METRIC_STREAM_BYTES_IN));
    put(pulse, "bytes_out", metrics_read(METRIC_STREAM_BYTES_OUT));
    put(pulse, "published", (uint64_t)json_integer_value(json_object_get(amqp, "publish")));
    put(pulse, "delivered", (uint64_t)json_integer_value(json_object_get(amqp, "deliver_get")));
    put(pulse, "keys", count_led_keys(s));
    put(pulse, "connections",
        (uint64_t)server_connections(s, "resp") + server_connections(s, "kafka") +
            server_connections(s, "amqp"));
    put(pulse, "memory", budget_used());
    put(pulse, "memory_limit", budget_limit());
    put(pulse, "disk_free", logs.disk_free);
    json_decref(amqp);
    return pulse;
}

void api_console_pulse(struct api_request *r)
{
    const struct topology *v;
    struct buf question;
    json_t *nodes, *answer;
    bool whole;

    if (!console_require_verb(r, "status"))
        return;
    question = console_question(CONSOLE_PULSE);
    nodes = console_ask_all(r->server, &question, &whole);
    answer = json_pack("{s:o, s:b}", "nodes", nodes, "whole", whole);
    v = api_pin(r);
    put(answer, "topics", v->topics.count);
    put(answer, "queues", v->queues.count);
    api_unpin(r);
    api_answer(r, 200, answer);
}
