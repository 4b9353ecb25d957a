/* Combines the plan with the nodes' reports into the status rows of RabbitMQ's plugins. */
#include "server/status/status.h"

#include <stdlib.h>

#include "base/clock.h"
#include "server/shovel/plan.h"
#include "server/shovel/settings.h"
#include "server/shovel/uri.h"

/* Returns the responses (manager.c) in a list, each with its "node". */
static json_t *ask_nodes(struct server *s, const char *restart_id)
{
    json_t *responses = json_array();
    struct api_reports reports;
    struct buf query = {0};

    buf_put_u8(&query, API_QUERY_SHOVELS);
    buf_put_str(&query, restart_id);
    api_query_nodes(s, &query, &reports);
    for (const struct api_report *r = reports.of; r != NULL && r < reports.of + reports.count; r++) {
        json_t *response =
            r->answered ? json_loadb((const char *)r->bytes.data, r->bytes.len, 0, NULL) : NULL;

        json_object_set_new(response, "node", json_integer(r->node));
        json_array_append_new(responses, response);
    }
    api_reports_fini(&reports);
    return responses;
}

static const json_t *response_of(const json_t *responses, uint32_t node)
{
    for (size_t i = 0; i < json_array_size(responses); i++)
        if (node_stats_number(json_array_get(responses, i), "node") == node)
            return json_array_get(responses, i);
    return NULL;
}

static const char *error_of(const struct shovel_spec *spec, const json_t *response)
{
    const json_t *report = json_object_get(response, spec->id);

    if (spec->problem != NULL)
        return spec->problem;
    if (response == NULL)
        return "its node does not respond";
    if (report == NULL && node_stats_flag(response, "full"))
        return "its node has reached the limit of 1000 shovels and federation links, or the system's thread "
               "limit";
    return node_stats_text(report, "error");
}

static void put_text(json_t *row, const char *name, const char *text)
{
    json_object_set_new(row, name, admin_json_slice(slice_str(text)));
}

static void put_uri(json_t *row, const char *name, const struct shovel_spec *spec, const json_t *report,
                    const char *key)
{
    struct slice text =
        shovel_uri_at(shovel_setting(spec->settings, key), (size_t)node_stats_number(report, key));
    struct shovel_uri uri;

    put_text(row, name, shovel_uri_parse(text, shovel_default_vhost(spec), &uri) == NULL ? uri.shown : "");
}

static void describe_shovel(json_t *row, const struct shovel_spec *spec, const json_t *report)
{
    static const char *const copied[][2] = {{"src_protocol", "src-protocol"},
                                            {"dest_protocol", "dest-protocol"},
                                            {"src_queue", "src-queue"},
                                            {"src_exchange", "src-exchange"},
                                            {"src_exchange_key", "src-exchange-key"},
                                            {"dest_queue", "dest-queue"},
                                            {"dest_exchange", "dest-exchange"},
                                            {"dest_exchange_key", "dest-exchange-key"}};
    int64_t remaining = node_stats_number(report, "remaining");

    put_text(row, "name", spec->name);
    put_text(row, "type", "dynamic");
    put_uri(row, "src_uri", spec, report, "src-uri");
    put_uri(row, "dest_uri", spec, report, "dest-uri");
    put_text(row, "src_protocol", "amqp091");
    put_text(row, "dest_protocol", "amqp091");
    for (size_t i = 0; i < ARRAY_LEN(copied); i++)
        if (shovel_text(spec->settings, copied[i][1]).data != NULL)
            json_object_set_new(row, copied[i][0],
                                admin_json_slice(shovel_text(spec->settings, copied[i][1])));
    if (node_stats_flag(report, "running"))
        json_object_set_new(row, "remaining",
                            remaining < 0 ? json_string("unlimited") : json_integer(remaining));
}

static void describe_link(json_t *row, const struct shovel_spec *spec, const json_t *report)
{
    bool of_queue = spec->kind == SHOVEL_QUEUE_LINK;

    put_text(row, "id", spec->id);
    put_text(row, "type", of_queue ? "queue" : "exchange");
    put_text(row, of_queue ? "queue" : "exchange", spec->name);
    put_text(row, of_queue ? "upstream_queue" : "upstream_exchange", spec->upstream_object);
    put_text(row, "upstream", spec->upstream);
    put_uri(row, "uri", spec, report, "src-uri");
}

static void put_timestamp(json_t *row, int64_t wall_ms)
{
    char text[CLOCK_TEXT];

    (void)clock_text(wall_ms != 0 ? wall_ms : clock_wall_ms(), text);
    json_object_set_new(row, "timestamp", json_sprintf("%.10s %.8s", text, text + 11));
}

static json_t *row_of(struct server *s, const struct shovel_spec *spec, const json_t *response)
{
    const json_t *report = json_object_get(response, spec->id);
    const char *error = error_of(spec, response),
               *state = node_stats_flag(report, "running") ? "running" : "starting";
    bool is_shovel = spec->kind == SHOVEL_DYNAMIC;
    json_t *row = json_pack(
        "{s:o, s:I, s:I, s:s}", "node", api_node_name(topology_pin(s->topology), spec->node), "forwarded",
        node_stats_number(report, "forwarded"), "pending", node_stats_number(report, "pending"),
        "blocked_status", node_stats_flag(report, "blocked") ? "blocked" : "running");

    topology_unpin(s->topology);
    put_text(row, "vhost", spec->vhost);
    put_timestamp(row, node_stats_number(report, "changed_ms"));
    (is_shovel ? describe_shovel : describe_link)(row, spec, report);
    if (error[0] != '\0') {
        state = is_shovel ? "terminated" : "error";
        put_text(row, is_shovel ? "reason" : "error", error);
    }
    put_text(row, is_shovel ? "state" : "status", state);
    return row;
}

static bool is_selected(const struct shovel_spec *spec, bool federation, struct slice vhost)
{
    return (spec->kind != SHOVEL_DYNAMIC) == federation &&
           (vhost.data == NULL || slice_eq(vhost, slice_str(spec->vhost)));
}

static int compare_specs(const void *left, const void *right)
{
    const struct shovel_spec *a = left, *b = right;
    int order = strcmp(a->vhost, b->vhost);

    if (order == 0)
        order = strcmp(a->name, b->name);
    return order != 0 ? order : strcmp(a->upstream, b->upstream);
}

json_t *shovels_status(struct server *s, bool federation, struct slice vhost)
{
    json_t *rows = json_array(), *responses;
    struct shovel_spec *selected;
    struct map plan = {0};
    size_t count = 0;

    shovel_plan(s, &plan);
    selected = mem_calloc(plan.count + 1, sizeof(*selected));
    for (const struct shovel_spec *spec = map_next(&plan, NULL); spec != NULL; spec = map_next(&plan, spec))
        if (is_selected(spec, federation, vhost))
            selected[count++] = *spec;
    qsort(selected, count, sizeof(*selected), compare_specs);
    responses = count == 0 ? NULL : ask_nodes(s, "");
    for (size_t i = 0; i < count; i++)
        json_array_append_new(rows, row_of(s, &selected[i], response_of(responses, selected[i].node)));
    json_decref(responses);
    mem_free(selected);
    shovel_plan_fini(&plan);
    return rows;
}

int shovels_restart(struct server *s, bool federation, struct slice vhost, struct slice name)
{
    struct map plan = {0};
    int err = ERR_NOT_FOUND;

    shovel_plan(s, &plan);
    for (const struct shovel_spec *spec = map_next(&plan, NULL); spec != NULL; spec = map_next(&plan, spec)) {
        json_t *responses;

        if (!is_selected(spec, federation, vhost) ||
            !slice_eq(name, slice_str(federation ? spec->id : spec->name)))
            continue;
        responses = ask_nodes(s, spec->id);
        err = spec->problem == NULL && response_of(responses, spec->node) != NULL ? 0 : ERR_AGAIN;
        json_decref(responses);
    }
    shovel_plan_fini(&plan);
    return err;
}

/* Those that are not meant to run are reported as settings without effect. */
void doctor_check_shovels(struct server *s, json_t *out)
{
    struct buf finding = {0};
    struct map plan = {0};
    size_t failed = 0;
    json_t *responses;

    if (__atomic_load_n(&s->state, __ATOMIC_ACQUIRE) != SERVER_READY)
        return;
    shovel_plan(s, &plan);
    responses = plan.count == 0 ? NULL : ask_nodes(s, "");
    for (const struct shovel_spec *spec = map_next(&plan, NULL); spec != NULL; spec = map_next(&plan, spec)) {
        const char *error = error_of(spec, response_of(responses, spec->node));

        if (spec->problem == NULL && error[0] != '\0' && failed++ == 0)
            buf_printf(&finding, "%s %s in vhost %s has failed: %s",
                       spec->kind == SHOVEL_DYNAMIC ? "the shovel" : "a federation link of", spec->name,
                       spec->vhost, error);
    }
    if (failed > 1)
        buf_printf(&finding, "; %zu more have failed", failed - 1);
    if (failed > 0)
        json_array_append_new(out, json_pack("{s:s, s:s, s:o, s:s}", "check", "shovels", "level", "warn",
                                             "finding", admin_json_slice(buf_slice(&finding)), "advice",
                                             "see gomsgctl shovel list and gomsgctl federation list"));
    buf_fini(&finding);
    json_decref(responses);
    shovel_plan_fini(&plan);
}
