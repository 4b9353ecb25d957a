/* GOMSG connections: this node's connections of all protocols. Each worker describes its own. */
#include "base/mutex.h"
#include "cluster/topology/acl/principal.h"
#include "protocols/amqp/backpressure/block_publisher.h"
#include "protocols/amqp/table.h"
#include "protocols/kafka/quotas.h"
#include "protocols/resp/admin/pause.h"
#include "protocols/resp/session.h"
#include "server/internal.h"

enum { NAME_SHOWN = 255 };

/* Borrowed from the session. Empty: there is none. */
struct client {
    struct slice user, name, blocked_by;
};

static struct slice optional(const char *text)
{
    return text == NULL ? SLICE_NONE : slice_str(text);
}

static struct client redis_client(const struct session *s)
{
    struct client client = {.name = optional(s->name)};

    if (s->authenticated && !s->ctl)
        client.user = s->user == NULL ? ACCESS_REDIS_ANONYMOUS : slice_str(s->user);
    if (pause_waits(s))
        client.blocked_by = SLICE_LIT("CLIENT PAUSE");
    else if (s->throttle != NULL)
        client.blocked_by = SLICE_LIT("replication");
    else if (s->blocked != NULL)
        client.blocked_by = SLICE_LIT("blocking command");
    else if (s->full) /* its input is still read, but not executed */
        client.blocked_by = SLICE_LIT("unread output");
    return client;
}

static struct client kafka_client(const struct kafka_session *s)
{
    struct client client = {.user = kafka_user(s), .name = optional(s->client_id)};

    if (client.user.len == 0 && !s->guarded)
        client.user = ACCESS_KAFKA_ANONYMOUS;
    if (s->quota != NULL && kafka_quota_is_muted(s))
        client.blocked_by = SLICE_LIT("quota");
    return client;
}

static struct client amqp_client(struct amqp_session *s)
{
    struct slice properties = buf_slice(&s->client_properties);
    struct client client = {.user = s->user, .blocked_by = amqp_block_reason(s)};
    struct amqp_value name;

    if (amqp_table_check(properties) >= 0 && amqp_table_find(properties, "connection_name", &name) &&
        name.type == 'S')
        client.name = name.bytes;
    return client;
}

static json_t *text_or_null(struct slice text)
{
    return text.len == 0 ? json_null()
                         : admin_json_slice(slice_of(text.data, MIN_OF(text.len, (size_t)NAME_SHOWN)));
}

/* The input handler identifies the session's type. The protocol does not: relays and PROXY handshakes share it. */
static void put_client(const struct server *s, struct conn *c, json_t *row)
{
    struct client client;

    if (c->session == NULL || c->ops->protocol == CONN_BUS)
        return;
    if (c->ops->input == resp_front_ops(s->resp)->input)
        client = redis_client(c->session);
    else if (s->kafka != NULL && c->ops->input == kafka_front_ops(s->kafka)->input)
        client = kafka_client(c->session);
    else if (s->amqp != NULL && c->ops->input == amqp_front_ops(s->amqp)->input)
        client = amqp_client(c->session);
    else
        return;
    if (client.blocked_by.len == 0 && conn_input_paused(c) && conn_output_full(c))
        client.blocked_by = SLICE_LIT("unread output");
    json_object_set_new(row, "user", text_or_null(principal_name(client.user)));
    json_object_set_new(row, "client", text_or_null(client.name));
    json_object_set_new(row, "state", json_string(client.blocked_by.len == 0 ? "running" : "blocked"));
    json_object_set_new(row, "blocked_by", text_or_null(client.blocked_by));
}

struct connection_list {
    const struct server *server;
    struct mutex lock;
    json_t *rows;
};

static void add_connection(struct conn *c, void *arg)
{
    static const char *const protocols[] = {"resp", "kafka", "amqp", "ctl", "bus"};
    struct connection_list *g = arg;
    char peer[128], local[128];
    uint64_t now = worker_now_us(c->worker);
    json_t *row;

    conn_peer_text(c, peer, sizeof(peer));
    conn_local_text(c, local, sizeof(local));
    row = json_pack("{s:I, s:s, s:s, s:s, s:i, s:I, s:I, s:I, s:I}", "id", (json_int_t)c->id, "protocol",
                    protocols[c->ops->protocol], "peer", peer, "local", local, "worker",
                    (int)worker_index(c->worker), "age", (json_int_t)((now - c->opened_us) / 1000000), "idle",
                    (json_int_t)((now - MIN_OF(now, c->last_input_us)) / 1000000), "in",
                    (json_int_t)c->bytes_in, "out", (json_int_t)c->bytes_out);
    json_object_set_new(row, "tls", json_boolean(conn_is_tls(c)));
    if (conn_peer_certificate_name(c, peer, sizeof(peer)))
        json_object_set_new(row, "certificate", admin_json_slice(slice_str(peer)));
    put_client(g->server, c, row);
    mutex_lock(&g->lock);
    json_array_append_new(g->rows, row);
    mutex_unlock(&g->lock);
}

static void gather_worker(struct worker *w, void *arg)
{
    worker_each_conn(w, add_connection, arg);
}

json_t *admin_connections(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    struct connection_list g = {.server = s, .rows = json_array()};

    (void)argc;
    (void)argv;
    (void)why;
    mutex_init(&g.lock);
    workers_run_each(s->workers, gather_worker, &g);
    mutex_fini(&g.lock);
    return g.rows;
}
