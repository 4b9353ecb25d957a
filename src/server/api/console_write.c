/* Shared code of the console's mutating routes. A write to a partition runs on its leader, which gets the
 * authenticated request as API_QUERY_CONSOLE_WRITE. The query is never retried.
 *
 *   query     u8 enum console_write | u8 from loopback | user, host, peer, path name, JSON body (lslices)
 *   response  be16 HTTP status | JSON body (lslice) */
#include "partition/standby.h"
#include "sasl/base64.h"
#include "server/api/console.h"

static const struct {
    const char *route;
    void (*handler)(struct api_request *r);
} writes[] = {
    [CONSOLE_EDIT_KEY] = {"/console/key", console_edit_key_here},
    [CONSOLE_PRODUCE] = {"/console/topics/:name/messages", console_produce_here},
};

bool console_member_bytes(struct api_request *r, const json_t *object, const char *name, struct buf *out)
{
    struct slice text = SLICE_NONE;

    if (!api_member_text(r, object, name, &text))
        return false;
    if (text.data == NULL)
        return true;
    (void)buf_reserve(out, 1);
    return base64_read(out, text, BASE64_PADDED) || api_bad(r, "%s must be base64", name);
}

void console_audit(const struct api_request *r, const char *action, struct slice resource)
{
    struct audit_actor who = api_who(r);
    int err = !api_has_failed(r) ? 0 : r->call->status == 401 ? ERR_ACCESS : ERR_INVALID;

    audit_verb(&who, action, resource, err);
}

/* ---- on the leader ---- */

int console_serve_write(struct server *s, struct reader *query, struct buf *out)
{
    unsigned kind = reader_u8(query);
    struct http_call call = {.method = "POST", .from_loopback = reader_u8(query) != 0};
    struct api_request r = {.server = s, .call = &call, .user = reader_lslice(query)};
    struct slice host = reader_lslice(query), peer = reader_lslice(query), body;

    r.path.name = reader_lslice(query);
    body = reader_lslice(query);
    if (query->bad || kind >= ARRAY_LEN(writes) || host.len != sizeof(r.host) ||
        peer.len >= sizeof(call.peer))
        return ERR_MALFORMED;
    memcpy(r.host, host.data, host.len);
    memcpy(call.peer, peer.data, peer.len);
    r.route = writes[kind].route;
    r.body = json_loadb((const char *)body.data, body.len, JSON_ALLOW_NUL, NULL);
    writes[kind].handler(&r);
    buf_put_be16(out, (uint16_t)call.status);
    buf_put_lslice(out, buf_slice(&call.out));
    json_decref(r.body);
    buf_fini(&r.reason);
    http_call_fini(&call);
    return 0;
}

/* ---- on the node that serves the request ---- */

static struct buf query_of(const struct api_request *r, enum console_write kind)
{
    struct buf query = {0}, body = {0};

    node_query_put_json(&body, json_incref(r->body));
    buf_put_u8(&query, API_QUERY_CONSOLE_WRITE);
    buf_put_u8(&query, (uint8_t)kind);
    buf_put_u8(&query, r->call->from_loopback);
    buf_put_lslice(&query, r->user);
    buf_put_lslice(&query, slice_of(r->host, sizeof(r->host)));
    buf_put_lslice(&query, slice_str(r->call->peer));
    buf_put_lslice(&query, r->path.name);
    buf_put_lslice(&query, buf_slice(&body));
    buf_fini(&body);
    return query;
}

static bool relay_response(struct api_request *r, const struct api_report *report)
{
    struct reader response = reader_of(buf_slice(&report->bytes));
    unsigned status = reader_be16(&response);
    struct slice body = reader_lslice(&response);

    if (response.bad || status < 200 || status > 599)
        return false;
    buf_put_slice(&r->call->out, body);
    api_reply(r, status, NULL);
    return true;
}

void console_write_on_leader(struct api_request *r, uint32_t partition, enum console_write kind)
{
    uint32_t node = console_leader_of(r->server, partition);
    const struct api_report *report;
    struct api_reports reports;
    struct buf query;

    if (partitions_are_standby(r->server->partitions)) {
        api_fail(r, 503, "service_unavailable", "%s", err_text(ERR_STANDBY));
        return;
    }
    if (node == 0) {
        console_forward(r, NULL);
        return;
    }
    query = query_of(r, kind);
    api_query_node(r->server, node, &query, &reports);
    report = &reports.of[reports.count - 1];
    if (!report->answered || !relay_response(r, report))
        api_fail(r, 503, "service_unavailable",
                 "The partition's leader did not respond. Check the result before you retry");
    api_reports_fini(&reports);
}
