/* /api/nodes. */
#include "server/api/pagination.h"

struct nodes {
    const struct topology *view;
    json_t *info, *rows;
    bool majority; /* fencing needs one */
};

/* "partitions" lists network partitions, in which RabbitMQ nodes can keep serving but GoMsg nodes cannot.
 * Older releases of the Rust client reject a node without enabled_plugins, run_queue and proc_total. */
static bool add_node(const struct topo_node *n, void *arg)
{
    struct nodes *ns = arg;
    json_t *row =
        json_pack("{s:o, s:s, s:b, s:b, s:[], s:s, s:[s], s:i, s:i}", "name", api_node_name(ns->view, n->id),
                  "type", "disc", "running", n->state != TOPO_NODE_FENCED, "being_drained",
                  n->drain != TOPO_DRAIN_NONE, "partitions", "rates_mode", "basic", "enabled_plugins",
                  "rabbitmq_management", "run_queue", 0, "proc_total", 0);

    for (size_t i = 0; i < json_array_size(ns->info); i++)
        if (json_integer_value(json_object_get(json_array_get(ns->info, i), "id")) == n->id)
            json_object_update(row, json_array_get(ns->info, i));
    if (!ns->majority)
        json_object_set_new(row, "running", json_boolean(json_object_get(row, "id") != NULL));
    json_array_append_new(ns->rows, row);
    return true;
}

void api_nodes(struct api_request *r)
{
    bool whole;
    struct nodes ns = {.info = api_nodes_facts(r->server, &whole), .rows = json_array()};
    json_t *named = NULL;

    ns.majority = server_has_majority(r->server);
    ns.view = api_pin(r);
    topo_each_node(ns.view, add_node, &ns);
    api_unpin(r);
    for (size_t i = 0; i < json_array_size(ns.rows); i++)
        if (slice_eq(r->path.name, api_slice(json_object_get(json_array_get(ns.rows, i), "name"))))
            named = json_array_get(ns.rows, i);
    if (r->path.name.data == NULL)
        api_reply_rows(r, json_incref(ns.rows));
    else
        api_reply_row(r, json_incref(named));
    json_decref(ns.rows);
    json_decref(ns.info);
}
