/* The statistics of each node and its counts of messages, from which the console draws its charts. They cost
 * the same however many keys and queues there are. CONSOLE_PULSE has no fields. */
#include "metrics/metrics.h"
#include "server/api/console.h"

static void put(json_t *pulse, const char *name, uint64_t number)
{
    json_object_set_new(pulse, name, json_integer((json_int_t)number));
}

json_t *console_report_pulse(struct server *s, struct reader *question)
{
    json_t *pulse = server_own_node_stats(s), *amqp = api_notes_of_node(api_notes_of(s), s);

    (void)question;
    put(pulse, "records_in", metrics_read(METRIC_STREAM_MESSAGES_IN));
    put(pulse, "bytes_in", metrics_read(METRIC_STREAM_BYTES_IN));
    put(pulse, "bytes_out", metrics_read(METRIC_STREAM_BYTES_OUT));
    put(pulse, "published", (uint64_t)node_stats_number(amqp, "publish"));
    put(pulse, "delivered", (uint64_t)node_stats_number(amqp, "deliver_get"));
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
