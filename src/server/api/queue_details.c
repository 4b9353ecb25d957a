/* GOMSG queue details: what `gomsgctl queue show` takes from the management API's description of a queue. */
#include "server/api/handler_util.h"

/* Returns NULL if there is no such queue. */
static json_t *describe(struct server *s, struct slice name, struct slice vhost)
{
    struct http_call call = {.method = "GET"};
    struct api_request r = {.server = s, .call = &call, .path = {.vhost = vhost, .queue = name}};
    json_t *queue = NULL;

    buf_put_lslice(&call.query, SLICE_LIT("columns"));
    buf_put_lslice(&call.query,
                   SLICE_LIT("members,online,arguments,policy,operator_policy,effective_policy_"
                             "definition,message_bytes_ready,message_stats,messages,messages_details"));
    api_queue_get(&r);
    if (!api_has_failed(&r))
        queue = json_loadb((const char *)call.out.data, call.out.len, JSON_ALLOW_NUL, NULL);
    buf_fini(&r.reason);
    http_call_fini(&call);
    return queue;
}

/* Removes the prefix that the API gives node names. */
static json_t *plain_names(const json_t *nodes)
{
    json_t *names = nodes == NULL ? NULL : json_array();

    for (size_t i = 0; i < json_array_size(nodes); i++) {
        struct slice name = api_slice(json_array_get(nodes, i));

        (void)slice_cut(&name, '@');
        json_array_append_new(names, api_text(name));
    }
    return names;
}

/* The API omits the statistics of a queue without events. Its rates are 0 if its length has a rate. */
static json_t *rate_of(const json_t *queue, const char *details)
{
    json_t *rate = json_object_get(json_object_get(json_object_get(queue, "message_stats"), details), "rate");

    if (rate != NULL)
        return json_incref(rate);
    return json_object_get(queue, "messages_details") != NULL ? json_real(0) : json_null();
}

json_t *admin_queue_details(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    json_t *q = describe(s, argv[0], argc > 1 ? argv[1] : SLICE_LIT("/")), *details;
    bool is_current = server_has_majority(s) && json_object_get(q, "messages") != NULL;

    if (q == NULL) {
        buf_put_str(why, "no such queue");
        return NULL;
    }
    details = json_pack("{s:O*, s:o*, s:o*, s:O?, s:O?, s:O?, s:O?, s:{s:o, s:o, s:o}}", "ready_body_bytes",
                        json_object_get(q, "message_bytes_ready"), "replicas",
                        plain_names(json_object_get(q, "members")), "insync",
                        is_current ? plain_names(json_object_get(q, "online")) : NULL, "arguments",
                        json_object_get(q, "arguments"), "policy", json_object_get(q, "policy"),
                        "operator_policy", json_object_get(q, "operator_policy"), "effective_policy",
                        json_object_get(q, "effective_policy_definition"), "per_second", "published",
                        rate_of(q, "publish_details"), "delivered", rate_of(q, "deliver_get_details"),
                        "acknowledged", rate_of(q, "ack_details"));
    json_decref(q);
    return details;
}
