#include "ctl/top/rates.h"

#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/clock.h"
#include "base/mem.h"
#include "metrics/metrics.h"

static const char *const protocols[] = {"resp", "kafka", "amqp"};
static const char *const counters[] = {"requests", "errors", "bytes_in", "bytes_out"};

static json_int_t number(const json_t *o, const char *key)
{
    return json_integer_value(json_object_get(o, key));
}

static void add(json_t *o, const char *key, json_int_t more)
{
    json_object_set_new(o, key, json_integer(number(o, key) + more));
}

static void copy(json_t *to, const json_t *from, const char *key)
{
    if (json_object_get(from, key) != NULL)
        json_object_set(to, key, json_object_get(from, key));
}

/* Returns the counter's increase per `per` milliseconds. */
static json_int_t rate(const json_t *before, const json_t *now, const char *key, json_int_t span_ms,
                       double per)
{
    return (json_int_t)((double)(number(now, key) - number(before, key)) * per / (double)span_ms + 0.5);
}

/* ---- nodes and protocols ---- */

/* Returns the node's previous row and sets *ret_span_ms, or returns NULL if there is no comparable row. */
static const json_t *previous(const json_t *before, const json_t *now, const json_t *node,
                              json_int_t *ret_span_ms)
{
    json_t *was;
    size_t i;

    json_array_foreach (json_object_get(before, "nodes"), i, was) {
        *ret_span_ms = number(node, "uptime_ms") - number(was, "uptime_ms");
        if (number(was, "node") == number(node, "node") && number(was, "uptime_ms") != 0 &&
            *ret_span_ms > 0 && number(node, "cpu_ms") >= number(was, "cpu_ms") &&
            number(node, "uptime_ms") > number(now, "time_ms") - number(before, "time_ms"))
            return was;
    }
    return NULL;
}

static const json_t *protocol_of(const json_t *node, const char *protocol)
{
    return json_object_get(json_object_get(node, "protocols"), protocol);
}

static void add_buckets(struct hist *h, const json_t *protocol, int sign)
{
    const json_t *pairs = json_object_get(protocol, "latency");

    for (size_t i = 0; i + 1 < json_array_size(pairs); i += 2) {
        json_int_t bucket = json_integer_value(json_array_get(pairs, i));

        if (bucket >= 0 && bucket < HIST_BUCKETS)
            h->buckets[bucket] += (uint64_t)(sign * json_integer_value(json_array_get(pairs, i + 1)));
    }
}

static json_t *protocol_row(const json_t *before, const json_t *now, const char *name)
{
    json_t *row = json_pack("{s:s}", "protocol", name), *node;
    struct hist latency = {0};
    size_t i;

    json_array_foreach (json_object_get(now, "nodes"), i, node) {
        json_int_t span_ms;
        const json_t *is = protocol_of(node, name),
                     *was = protocol_of(previous(before, now, node, &span_ms), name);

        add(row, "connections", number(is, "connections"));
        if (was == NULL)
            continue;
        for (size_t k = 0; k < ARRAY_LEN(counters); k++)
            add(row, counters[k], rate(was, is, counters[k], span_ms, 1000));
        add_buckets(&latency, is, 1);
        add_buckets(&latency, was, -1);
    }
    if (hist_count(&latency) != 0) {
        json_object_set_new(row, "p50_us", json_real((double)hist_quantile_ns(&latency, 0.5) / 1000));
        json_object_set_new(row, "p99_us", json_real((double)hist_quantile_ns(&latency, 0.99) / 1000));
    }
    return row;
}

static json_t *alarms_of(const json_t *node)
{
    static const char *const alarms[][2] = {{"cut_off", "no majority"},
                                            {"keys_refused", "out of memory"},
                                            {"disk_full", "disk full"},
                                            {"disk_failed", "disk failed"},
                                            {"paused", "paused"}};
    json_t *list = json_array(), *budgets, *budget;
    const char *engine, *resource;

    for (size_t i = 0; i < ARRAY_LEN(alarms); i++)
        if (json_is_true(json_object_get(node, alarms[i][0])))
            json_array_append_new(list, json_string(alarms[i][1]));
    json_object_foreach (json_object_get(node, "engines"), engine, budgets)
        json_object_foreach (budgets, resource, budget)
            if (json_is_true(json_object_get(budget, "exhausted")))
                json_array_append_new(list, json_sprintf("%s: %s budget", engine, resource));
    return list;
}

static json_t *node_row(const json_t *before, const json_t *now, const json_t *node)
{
    static const char *const kept[] = {"node", "name",         "state",          "leads",
                                       "keys", "memory_bytes", "disk_free_bytes"};
    json_t *row = json_pack("{s:o}", "alarms", alarms_of(node));
    json_int_t span_ms;
    const json_t *was = previous(before, now, node, &span_ms);

    for (size_t i = 0; i < ARRAY_LEN(kept); i++)
        copy(row, node, kept[i]);
    if (was == NULL)
        return row;
    add(row, "cpu_percent", rate(was, node, "cpu_ms", span_ms, 100));
    for (size_t i = 0; i < ARRAY_LEN(protocols); i++)
        add(row, "requests",
            rate(protocol_of(was, protocols[i]), protocol_of(node, protocols[i]), "requests", span_ms, 1000));
    return row;
}

/* ---- topics ---- */

static int busier_first(const void *a, const void *b)
{
    const json_t *x = *(json_t *const *)a, *y = *(json_t *const *)b;
    const char *key = number(x, "in") != number(y, "in") ? "in" : "records";

    if (number(x, key) != number(y, key))
        return number(x, key) < number(y, key) ? 1 : -1;
    return strcmp(json_string_value(json_object_get(x, "name")),
                  json_string_value(json_object_get(y, "name")));
}

static json_t *topic_rows(const json_t *before, const json_t *now, size_t limit)
{
    json_t *was = json_object(), *rows = json_array(), *topic;
    json_t **all = mem_calloc(json_array_size(json_object_get(now, "topics")) + 1, sizeof(json_t *));
    json_int_t span_ms = number(now, "time_ms") - number(before, "time_ms");
    size_t i, count = 0;

    json_array_foreach (json_object_get(before, "topics"), i, topic)
        if (json_object_get(topic, "written") != NULL)
            json_object_set(was, json_string_value(json_object_get(topic, "name")), topic);
    json_array_foreach (json_object_get(now, "topics"), i, topic) {
        const char *name = json_string_value(json_object_get(topic, "name"));
        const json_t *old = json_object_get(was, name);

        if (name == NULL)
            continue;
        all[count] = json_copy(topic);
        if (old != NULL && span_ms > 0 && json_object_get(topic, "written") != NULL &&
            number(topic, "written") >= number(old, "written"))
            add(all[count], "in", rate(old, topic, "written", span_ms, 1000));
        count++;
    }
    qsort(all, count, sizeof(json_t *), busier_first);
    for (i = 0; i < count; i++) {
        if (i < limit)
            json_array_append(rows, all[i]);
        json_decref(all[i]);
    }
    mem_free(all);
    json_decref(was);
    return rows;
}

/* ---- totals ---- */

static json_t *totals_of(const json_t *now, const json_t *nodes, const json_t *protocol_rows)
{
    static const char *const kept[] = {"topic_count", "queue_count", "group_count", "queued", "lag"};
    char when[CLOCK_TEXT];
    json_t *t = json_pack("{s:s}", "time", clock_text(number(now, "time_ms"), when)), *row;
    json_int_t led = 0;
    size_t i;

    json_array_foreach (nodes, i, row) {
        led += number(row, "leads");
        add(t, "nodes", 1);
        add(t, "answering", json_object_get(row, "keys") != NULL);
        add(t, "alarms", (json_int_t)json_array_size(json_object_get(row, "alarms")));
        add(t, "keys", number(row, "keys"));
        add(t, "memory_bytes", number(row, "memory_bytes"));
    }
    if (led < number(now, "partitions")) /* a partial count would look like data loss */
        json_object_del(t, "keys");
    json_array_foreach (protocol_rows, i, row) {
        add(t, "connections", number(row, "connections"));
        if (json_object_get(row, "requests") == NULL)
            continue;
        add(t, protocols[i], number(row, "requests"));
        add(t, "errors", number(row, "errors"));
        if (json_number_value(json_object_get(row, "p99_us")) >
            json_number_value(json_object_get(t, "p99_us")))
            copy(t, row, "p99_us");
    }
    for (i = 0; i < ARRAY_LEN(kept); i++)
        copy(t, now, kept[i]);
    return t;
}

json_t *rates_of(const json_t *before, const json_t *now, size_t rows)
{
    json_t *nodes = json_array(), *protocol_rows = json_array(), *result, *node;
    size_t i;

    json_array_foreach (json_object_get(now, "nodes"), i, node)
        json_array_append_new(nodes, node_row(before, now, node));
    for (i = 0; i < ARRAY_LEN(protocols); i++)
        json_array_append_new(protocol_rows, protocol_row(before, now, protocols[i]));
    result = json_pack("{s:o, s:o, s:o, s:o}", "totals", totals_of(now, nodes, protocol_rows), "nodes", nodes,
                       "protocols", protocol_rows, "topics", topic_rows(before, now, rows));
    copy(result, now, "queues");
    copy(result, now, "groups");
    return result;
}
