/* Handlers for /api/connections, /api/channels and /api/consumers, which merge the client lists of all nodes.
 * Users without the monitoring tag see only their own connections and channels. Consumers are visible by
 * vhost. */
#include <stdio.h>

#include "base/address.h"
#include "base/vec.h"
#include "cluster/topology/acl/principal.h"
#include "protocols/amqp/stats/client_list.h"
#include "protocols/amqp/policy.h"
#include "server/api/pagination.h"

enum { NAME_MAX_BYTES = 300 };

/* One item's connection record and, where applicable, its channel and consumer records. */
struct client {
    struct slice connection, channel, consumer;
};

struct client_list {
    struct api_request *request;
    const struct topology *view;
    enum amqp_client_list_depth depth;
    struct api_reports reports;
    struct client *clients; /* owned; they point into the reports */
    size_t count, cap;
};

static void query_nodes(struct api_request *r, enum api_query kind, enum amqp_client_list_depth depth,
                        const struct amqp_conn_filter *which, struct slice reason, struct api_reports *ret)
{
    struct buf query = {0};

    buf_put_u8(&query, (uint8_t)kind);
    if (kind == API_QUERY_CLIENTS)
        buf_put_u8(&query, (uint8_t)depth);
    buf_put_lslice(&query, which->name);
    buf_put_lslice(&query, which->user);
    buf_put_lslice(&query, reason);
    api_query_nodes(r->server, &query, ret);
}

static bool is_shown(const struct client_list *c, const struct amqp_connection_info *seen)
{
    const struct api_request *r = c->request;

    if (r->path.vhost.data != NULL && !slice_eq(seen->vhost, r->path.vhost))
        return false;
    if (c->depth == AMQP_CLIENT_LIST_CONSUMERS)
        return api_can_access(r, c->view, seen->vhost);
    return (r->tags & API_MONITORING) || slice_eq(seen->user, principal_name(r->user));
}

static void read_report(struct client_list *c, struct slice bytes)
{
    struct reader in = reader_of(bytes);
    struct amqp_client_list_record record;
    struct client client = {0};
    bool shown = false;

    while (amqp_client_list_next(&in, &record)) {
        if (record.kind == AMQP_CLIENT_LIST_CONNECTIONS) {
            struct amqp_connection_info seen;

            amqp_client_list_connection(client.connection = record.bytes, &seen);
            shown = is_shown(c, &seen);
        } else {
            *(record.kind == AMQP_CLIENT_LIST_CHANNELS ? &client.channel : &client.consumer) = record.bytes;
        }
        if (!shown ||
            record.kind != MAX_OF(c->depth, (enum amqp_client_list_depth)AMQP_CLIENT_LIST_CONNECTIONS))
            continue;
        VEC_RESERVE(c->clients, c->count, c->cap, 16);
        c->clients[c->count++] = client;
    }
}

/* The view stays pinned until clients_fini. */
static void clients_fetch(struct client_list *c, struct api_request *r, enum amqp_client_list_depth depth)
{
    *c = (struct client_list){.request = r, .depth = depth};
    query_nodes(r, API_QUERY_CLIENTS, depth, &(struct amqp_conn_filter){r->path.connection, r->path.user},
                SLICE_NONE, &c->reports);
    c->view = api_pin(r);
    for (unsigned i = 0; i < c->reports.count; i++)
        read_report(c, buf_slice(&c->reports.of[i].bytes));
}

static void clients_fini(struct client_list *c)
{
    api_unpin(c->request);
    api_reports_fini(&c->reports);
    mem_free(c->clients);
}

/* ---- rows ---- */

/* Formats the name of channel `number`, or of the connection if it is 0. */
static struct slice name_of(const struct amqp_connection_info *c, int64_t number, char text[NAME_MAX_BYTES])
{
    snprintf(text, NAME_MAX_BYTES, number == 0 ? "%.*s -> %.*s" : "%.*s -> %.*s (%d)", SHOWN(c->peer),
             SHOWN(c->local), (int)number);
    return slice_str(text);
}

static void put_address(struct row *row, struct slice text, const char *host, const char *port)
{
    struct address a;
    char *copy;

    if (!row_wants(row, host) && !row_wants(row, port))
        return;
    copy = mem_strdup_slice(text);
    if (address_parse(copy, &a) == 0 && !a.is_unix) {
        ROW(row, host, api_text(slice_str(a.host)));
        ROW_NUMBER(row, port, a.port);
    }
    mem_free(copy);
}

static void put_owner(struct row *row, const struct client_list *client_list,
                      const struct amqp_connection_info *c)
{
    ROW(row, "node", api_node_name(client_list->view, (uint32_t)c->node));
    ROW(row, "user", api_text(c->user));
}

static void fill_connection(struct row *row, const void *item, void *arg)
{
    struct amqp_connection_info c;
    struct amqp_value given;
    char name[NAME_MAX_BYTES];

    amqp_client_list_connection(((const struct client *)item)->connection, &c);
    if (amqp_table_check(c.properties) < 0)
        c.properties = SLICE_NONE;
    ROW(row, "name", api_text(name_of(&c, 0, name)));
    ROW(row, "vhost", api_text(c.vhost));
    put_owner(row, arg, &c);
    put_address(row, c.peer, "peer_host", "peer_port");
    put_address(row, c.local, "host", "port");
    ROW(row, "state", json_string(c.blocked ? "blocked" : "running"));
    ROW(row, "type", json_string("network"));
    ROW(row, "protocol", json_string("AMQP 0-9-1"));
    ROW(row, "auth_mechanism", api_text(c.mechanism));
    ROW(row, "ssl", json_boolean(c.tls));
    ROW(row, "peer_cert_subject",
        c.certificate.len == 0 ? json_null() : json_sprintf("CN=%.*s", SHOWN(c.certificate)));
    ROW_TABLE(row, "client_properties", c.properties);
    if (amqp_table_find(c.properties, "connection_name", &given) && given.type == 'S')
        ROW(row, "user_provided_name", api_text(given.bytes));
    ROW_NUMBER(row, "channels", c.channels);
    ROW_NUMBER(row, "channel_max", c.channel_max);
    ROW_NUMBER(row, "frame_max", c.frame_max);
    ROW_NUMBER(row, "timeout", c.heartbeat_s);
    ROW_NUMBER(row, "connected_at", c.connected_ms);
    ROW_NUMBER(row, "recv_oct", c.bytes_in);
    ROW_NUMBER(row, "send_oct", c.bytes_out);
    ROW_NUMBER(row, "send_pend", c.bytes_waiting);
    if (c.span_ms <= 0)
        return;
    ROW(row, "recv_oct_details",
        api_rate_json(api_rate((uint64_t)c.bytes_in, (uint64_t)c.bytes_in_before, (uint64_t)c.span_ms)));
    ROW(row, "send_oct_details",
        api_rate_json(api_rate((uint64_t)c.bytes_out, (uint64_t)c.bytes_out_before, (uint64_t)c.span_ms)));
}

/* connection_details of a channel; with its `number`, channel_details of a consumer. */
static json_t *details_of(const struct client_list *client_list, const struct amqp_connection_info *c,
                          int64_t number)
{
    struct row row = {.object = json_object()};
    char name[NAME_MAX_BYTES];

    ROW(&row, "name", api_text(name_of(c, number, name)));
    put_address(&row, c->peer, "peer_host", "peer_port");
    if (number != 0) {
        ROW(&row, "connection_name", api_text(name_of(c, 0, name)));
        ROW_NUMBER(&row, "number", number);
        put_owner(&row, client_list, c);
    }
    return row.object;
}

static void put_events(struct row *row, const struct amqp_channel_info *ch)
{
    uint64_t now[AMQP_EVENTS], before[AMQP_EVENTS];
    struct api_events events = {0};

    amqp_client_list_events(ch, now, before);
    api_events_add(&events, now, before, (uint64_t)ch->span_ms);
    if (api_events_any(&events))
        ROW(row, "message_stats", api_events_json(&events, API_EVENTS_OF_CHANNELS));
}

static void fill_channel(struct row *row, const void *item, void *arg)
{
    const struct client *client = item;
    struct amqp_connection_info c;
    struct amqp_channel_info ch;
    char name[NAME_MAX_BYTES];

    amqp_client_list_connection(client->connection, &c);
    amqp_client_list_channel(client->channel, &ch);
    ROW(row, "name", api_text(name_of(&c, ch.number, name)));
    ROW(row, "vhost", api_text(c.vhost));
    put_owner(row, arg, &c);
    ROW(row, "connection_details", details_of(arg, &c, 0));
    ROW(row, "state", json_string(ch.closing ? "closing" : "running"));
    ROW(row, "confirm", json_boolean(ch.confirming));
    ROW(row, "transactional", json_boolean(ch.transactional));
    ROW_NUMBER(row, "number", ch.number);
    ROW_NUMBER(row, "prefetch_count", ch.prefetch);
    ROW_NUMBER(row, "global_prefetch_count", ch.prefetch_global);
    ROW_NUMBER(row, "consumer_count", ch.consumers);
    ROW_NUMBER(row, "messages_unacknowledged", ch.unacked);
    ROW_NUMBER(row, "messages_unconfirmed", ch.unconfirmed_plus_one - 1);
    ROW_NUMBER(row, "messages_uncommitted", ch.tx_publishes);
    ROW_NUMBER(row, "acks_uncommitted", ch.tx_settles);
    put_events(row, &ch);
}

static int64_t timeout_ms_of(const struct topology *v, const struct amqp_consumer_info *s)
{
    int64_t ms =
        s->own_timeout_ms != 0 ? s->own_timeout_ms : amqp_queue_consumer_timeout_ms(v, (uint64_t)s->queue_id);

    return ms >= 0 ? ms : s->node_timeout_ms;
}

static void fill_consumer(struct row *row, const void *item, void *arg)
{
    const struct client *client = item;
    const struct client_list *client_list = arg;
    struct amqp_connection_info c;
    struct amqp_channel_info ch;
    struct amqp_consumer_info s;
    const struct topo_queue *q;
    struct amqp_value single;

    amqp_client_list_connection(client->connection, &c);
    amqp_client_list_channel(client->channel, &ch);
    amqp_client_list_consumer(client->consumer, &s);
    q = topo_queue_by_id(client_list->view, (uint64_t)s.queue_id);
    ROW(row, "consumer_tag", api_text(s.tag));
    ROW(row, "queue",
        json_pack("{s:o, s:o}", "name", api_text(q == NULL ? SLICE_NONE : q->name), "vhost",
                  api_text(c.vhost)));
    ROW(row, "channel_details", details_of(client_list, &c, ch.number));
    ROW(row, "ack_required", json_boolean(!s.no_ack));
    ROW(row, "exclusive", json_boolean(s.exclusive));
    ROW(row, "arguments",
        s.priority == 0 ? json_object() : json_pack("{s:I}", "x-priority", (json_int_t)s.priority));
    ROW_NUMBER(row, "prefetch_count", s.prefetch);
    ROW_NUMBER(row, "consumer_timeout", timeout_ms_of(client_list->view, &s));
    ROW_NUMBER(row, "messages_unacknowledged", s.unacked_plus_one - 1);
    ROW_NUMBER(row, "idle_seconds", s.idle_ms / 1000);
    /* Only the queue knows which of its single active consumers is active. */
    if (q != NULL && !(amqp_table_find(q->args, "x-single-active-consumer", &single) && single.i != 0)) {
        ROW(row, "active", json_true());
        ROW(row, "activity_status", json_string("up"));
    }
}

static json_t *object_of(struct client_list *c, listing_fill *fill, const struct client *client)
{
    struct row row = {.object = json_object()};

    fill(&row, client, c);
    return row.object;
}

static struct slice name_of_client(const struct client *client, char text[NAME_MAX_BYTES])
{
    struct amqp_connection_info c;
    struct amqp_channel_info ch;

    amqp_client_list_connection(client->connection, &c);
    amqp_client_list_channel(client->channel, &ch);
    return name_of(&c, ch.number, text);
}

/* ---- lists ---- */

static void list(struct api_request *r, enum amqp_client_list_depth depth, listing_fill *fill)
{
    char name[NAME_MAX_BYTES];
    struct listing l;
    struct client_list c;

    if (listing_begin(&l, r, fill, &c)) {
        clients_fetch(&c, r, depth);
        for (size_t i = 0; i < c.count; i++)
            listing_add(&l, l.name.len == 0 ? SLICE_NONE : name_of_client(&c.clients[i], name),
                        &c.clients[i]);
        listing_write(&l);
        clients_fini(&c);
    }
    listing_fini(&l);
}

void api_connections(struct api_request *r)
{
    list(r, AMQP_CLIENT_LIST_CONNECTIONS, fill_connection);
}

void api_channels(struct api_request *r)
{
    list(r, AMQP_CLIENT_LIST_CHANNELS, fill_channel);
}

void api_consumers(struct api_request *r)
{
    list(r, AMQP_CLIENT_LIST_CONSUMERS, fill_consumer);
}

/* Lists a queue's consumers or, if queue_id is 0, those of the named channel. */
static json_t *consumers_of(struct api_request *r, uint64_t queue_id, struct slice channel)
{
    json_t *rows = json_array();
    char name[NAME_MAX_BYTES];
    struct client_list c;

    clients_fetch(&c, r, AMQP_CLIENT_LIST_CONSUMERS);
    for (size_t i = 0; i < c.count; i++) {
        struct amqp_consumer_info s;

        amqp_client_list_consumer(c.clients[i].consumer, &s);
        if (queue_id != 0 ? (uint64_t)s.queue_id == queue_id
                          : slice_eq(channel, name_of_client(&c.clients[i], name)))
            json_array_append_new(rows, object_of(&c, fill_consumer, &c.clients[i]));
    }
    clients_fini(&c);
    return rows;
}

json_t *api_consumers_of(struct api_request *r, uint64_t queue_id)
{
    return consumers_of(r, queue_id, SLICE_NONE);
}

void api_count_clients(struct api_request *r, json_t *totals)
{
    json_int_t channels = 0, consumers = 0;
    struct client_list c;

    clients_fetch(&c, r, AMQP_CLIENT_LIST_COUNTS);
    for (size_t i = 0; i < c.count; i++) {
        struct amqp_connection_info seen;

        amqp_client_list_connection(c.clients[i].connection, &seen);
        channels += seen.channels;
        consumers += seen.consumers;
    }
    if (c.reports.whole)
        json_object_update_new(totals, json_pack("{s:I, s:I, s:I}", "connections", (json_int_t)c.count,
                                                 "channels", channels, "consumers", consumers));
    clients_fini(&c);
}

/* ---- single connections and channels ---- */

static json_t *find(struct api_request *r, enum amqp_client_list_depth depth, listing_fill *fill,
                    struct slice name)
{
    char text[NAME_MAX_BYTES];
    json_t *object = NULL;
    struct client_list c;

    clients_fetch(&c, r, depth);
    for (size_t i = 0; i < c.count && object == NULL; i++)
        if (slice_eq(name, name_of_client(&c.clients[i], text)))
            object = object_of(&c, fill, &c.clients[i]);
    clients_fini(&c);
    return object;
}

void api_connection_get(struct api_request *r)
{
    api_reply_row(r, find(r, AMQP_CLIENT_LIST_CONNECTIONS, fill_connection, r->path.connection));
}

void api_channel_get(struct api_request *r)
{
    const uint8_t *blank = memrchr(r->path.name.data, ' ', r->path.name.len);
    json_t *channel;

    r->path.connection = slice_of(r->path.name.data, blank == NULL ? 0 : (size_t)(blank - r->path.name.data));
    channel = find(r, AMQP_CLIENT_LIST_CHANNELS, fill_channel, r->path.name);
    if (channel != NULL)
        json_object_set_new(channel, "consumer_details", consumers_of(r, 0, r->path.name));
    api_reply_row(r, channel);
}

/* Selects the connections to close and checks permission; false on error. An empty name must not match
 * all. */
static bool choose_to_close(struct api_request *r, struct amqp_conn_filter *ret)
{
    json_t *connection = NULL;
    bool own;

    *ret = (struct amqp_conn_filter){r->path.connection, r->path.user};
    if (ret->name.len + ret->user.len == 0)
        return api_not_found(r);
    if (r->tags & API_ADMINISTRATOR)
        return true;
    if (ret->name.len != 0 &&
        (connection = find(r, AMQP_CLIENT_LIST_COUNTS, fill_connection, ret->name)) == NULL)
        return api_not_found(r);
    own = slice_eq(principal_name(r->user),
                   connection != NULL ? api_slice(json_object_get(connection, "user")) : ret->user);
    json_decref(connection);
    ret->user = principal_name(r->user);
    return own || api_refuse(r, "User not authorised to access object");
}

void api_connections_close(struct api_request *r)
{
    struct slice reason = http_call_header(r->call, "X-Reason");
    struct audit_actor who = api_who(r);
    struct api_reports reports;
    struct amqp_conn_filter which;
    uint64_t closed = 0;

    if (!choose_to_close(r, &which))
        return;
    query_nodes(r, API_QUERY_CLOSE, AMQP_CLIENT_LIST_COUNTS, &which,
                reason.len != 0 ? reason : SLICE_LIT("Closed via management plugin"), &reports);
    for (unsigned i = 0; i < reports.count; i++) {
        struct reader in = reader_of(buf_slice(&reports.of[i].bytes));

        closed += reader_uvarint(&in);
    }
    if (closed != 0)
        audit_verb(&who, "connection.close", which.name.len != 0 ? which.name : which.user, 0);
    if (!reports.whole && (closed == 0 || which.name.len == 0))
        api_fail(r, 503, "service_unavailable", "a node does not answer: its connections may still be open");
    else if (closed == 0 && which.name.len != 0)
        api_not_found(r);
    else
        api_reply(r, 204, NULL);
    api_reports_fini(&reports);
}

/* ---- gomsgctl consumers ---- */

static json_t *flat_row(json_t *consumer)
{
    json_t *queue = json_object_get(consumer, "queue"),
           *channel = json_object_get(consumer, "channel_details");
    json_t *row = json_pack(
        "{s:O, s:O, s:O, s:O, s:O, s:O, s:O, s:s}", "vhost", json_object_get(queue, "vhost"), "queue",
        json_object_get(queue, "name"), "tag", json_object_get(consumer, "consumer_tag"), "user",
        json_object_get(channel, "user"), "node", json_object_get(channel, "node"), "channel",
        json_object_get(channel, "name"), "prefetch", json_object_get(consumer, "prefetch_count"), "acks",
        json_is_true(json_object_get(consumer, "ack_required")) ? "yes" : "no");

    json_object_set(row, "unacked", json_object_get(consumer, "messages_unacknowledged"));
    json_object_set(row, "idle", json_object_get(consumer, "idle_seconds"));
    json_decref(consumer);
    return row;
}

bool admin_consumers(struct server *s, struct slice only, struct row_stream *rows, struct buf *why)
{
    struct api_request r = {.server = s, .path.vhost = only};
    bool found;
    struct client_list c;

    clients_fetch(&c, &r, AMQP_CLIENT_LIST_CONSUMERS);
    found = only.data == NULL || topo_vhost_find(c.view, only) != NULL;
    if (!found)
        buf_put_str(why, "no such virtual host");
    for (size_t i = 0; found && i < c.count; i++)
        row_stream_add(rows, flat_row(object_of(&c, fill_consumer, &c.clients[i])));
    clients_fini(&c);
    return found;
}
