/* Opens a task's connections: an internal session for a URI without a host, otherwise TCP. */
#include <netinet/in.h>

#include "base/clock.h"
#include "base/diag.h"
#include "io/wire_connect.h"
#include "protocols/amqp/internal_session.h"
#include "server/shovel/rights.h"
#include "server/shovel/task.h"
#include "server/status/status.h"

enum { REPLY_MS = 30000 };

static const char *or_default(const char *text, const char *fallback)
{
    return text[0] != '\0' ? text : fallback;
}

/* The built-in users are protected only by the client's address, and a task has the server's. */
static bool may_log_in(struct shovel_task *t, struct shovel_end *e)
{
    bool administers = shovel_owner_administers(topology_pin(t->server->topology), &t->owner);
    const char *user = or_default(e->uri.user, "guest");

    topology_unpin(t->server->topology);
    return administers || (strcmp(user, "guest") != 0 && strcmp(user, "default") != 0) ||
           !wire_is_loopback(&e->link.wire) ||
           amqp_link_fail(&e->link, "ACCESS_REFUSED - only an administrator may log in as %s over loopback",
                          user);
}

static bool is_allowed(struct shovel_task *t, struct shovel_end *e)
{
    const struct topology *v = topology_pin(t->server->topology);
    struct buf why = {0};
    bool allowed =
        shovel_may_use(v, &t->owner, &e->uri, e == &t->source ? buf_slice(&t->queue) : SLICE_NONE, &why);

    topology_unpin(t->server->topology);
    if (!allowed)
        (void)amqp_link_fail(&e->link, "ACCESS_REFUSED - %.*s", (int)why.len, (const char *)why.data);
    else if (e->link.open && e->uri.host[0] != '\0')
        allowed = may_log_in(t, e);
    buf_fini(&why);
    return shovel_check(t, e, allowed);
}

bool shovel_is_still_allowed(struct shovel_task *t)
{
    uint64_t index = topology_pin(t->server->topology)->rights_index;

    topology_unpin(t->server->topology);
    if ((index != t->rights_index || shovel_owner_problem(&t->owner) != NULL) &&
        (!is_allowed(t, &t->source) || !is_allowed(t, &t->destination)))
        return false;
    t->rights_index = index;
    return true;
}

/* Both take the only copy of a message, in bulk. */
static bool keeps_head(const struct shovel_task *t)
{
    return shovel_is_move(t) || t->spec.kind == SHOVEL_QUEUE_LINK;
}

static bool connect_locally(struct shovel_task *t, struct shovel_end *e)
{
    struct slice principal = shovel_local_principal(&t->owner, &e->uri);
    struct sockaddr_in6 host = {.sin6_family = AF_INET6};
    struct sockaddr_storage address = {0};
    struct amqp_internal_client client = {.user = principal,
                                          .vhost = slice_str(e->uri.vhost),
                                          .address = t->owner.principal.len == 0 ? NULL : &address,
                                          .all_rights = principal.len == 0,
                                          .keep_head = keeps_head(t)};
    const struct topology *v = topology_pin(t->server->topology);
    bool exists = topo_vhost_find(v, client.vhost) != NULL;
    json_t *name = api_cluster_name(v);
    int fd;

    topology_unpin(t->server->topology);
    snprintf(e->link.cluster_name, sizeof(e->link.cluster_name), "%s", json_string_value(name));
    json_decref(name);
    if (!exists)
        return amqp_link_fail(&e->link, "NOT_ALLOWED - vhost %s not found", e->uri.vhost);
    memcpy(&host.sin6_addr, t->owner.host, sizeof(t->owner.host));
    memcpy(&address, &host, sizeof(host));
    fd = amqp_internal_session_for_shovel(t->server->amqp, &client);
    if (fd < 0)
        return amqp_link_fail(&e->link, "the node is out of file descriptors");
    wire_adopt_socket(&e->link.wire, fd);
    e->uri.heartbeat_s = 0;
    e->link.frame_max = AMQP_INTERNAL_SESSION_FRAME_MAX;
    e->link.open = true;
    return true;
}

static bool start_tls(struct shovel_end *e)
{
    const struct shovel_uri *u = &e->uri;
    struct wire_tls_options tls = {.ca = or_default(u->ca, NULL),
                                   .certificate = or_default(u->certificate, NULL),
                                   .key = or_default(u->key, NULL),
                                   .verify = u->verify};

    if (strcmp(u->server_name, "disable") != 0)
        tls.server_name = or_default(u->server_name, u->host);
    return wire_start_tls(&e->link.wire, &tls);
}

static bool connect_remotely(struct shovel_task *t, struct shovel_end *e)
{
    const struct shovel_uri *u = &e->uri;
    char name[2 * URI_PART_SIZE];
    struct amqp_link_login login = {.user = or_default(u->user, "guest"),
                                    .password = u->has_password ? u->password : "guest",
                                    .vhost = u->vhost,
                                    .product = "GoMsg",
                                    .connection_name = name,
                                    .heartbeat_s = (uint16_t)u->heartbeat_s,
                                    .external = u->external,
                                    .cancel_notify = true,
                                    .keep_head = keeps_head(t)};

    if (t->spec.kind == SHOVEL_DYNAMIC)
        snprintf(name, sizeof(name), "Shovel %s", t->spec.name);
    else
        snprintf(name, sizeof(name), "Federation link (upstream: %s)", t->spec.upstream);
    e->link.wire.timeout_ms = u->connect_ms;
    return wire_connect(&e->link.wire, u->host, (uint16_t)u->port) && may_log_in(t, e) &&
           (!u->tls || start_tls(e)) && amqp_link_handshake(&e->link, &login);
}

static bool connect_to(struct shovel_task *t, struct shovel_end *e, struct slice uri)
{
    amqp_link_close(&e->link);
    e->link.code = 0;
    CHECK(shovel_uri_parse(uri, shovel_default_vhost(&t->spec), &e->uri) == NULL);
    if (!is_allowed(t, e) || !(e->uri.host[0] == '\0' ? connect_locally(t, e) : connect_remotely(t, e)))
        return false;
    e->link.wire.timeout_ms = REPLY_MS;
    t->failed = NULL;
    return true;
}

bool shovel_connect(struct shovel_task *t, struct shovel_end *e, const json_t *uris)
{
    if (uris == NULL)
        return connect_to(t, e, SLICE_LIT("amqp://"));
    for (size_t left = shovel_uri_count(uris); !connect_to(t, e, shovel_uri_at(uris, e->attempts));
         e->attempts++)
        if (--left == 0 || shovel_task_is_stopping(t))
            return false;
    return true;
}

void shovel_send_heartbeat(struct shovel_end *e)
{
    if (!e->link.open || e->uri.heartbeat_s == 0 || clock_mono_us() < e->heartbeat_us)
        return;
    e->heartbeat_us = clock_mono_us() + (uint64_t)e->uri.heartbeat_s * 500000;
    if (e->link.wire.out.len == 0)
        amqp_put_heartbeat(&e->link.wire.out);
    (void)wire_send(&e->link.wire); /* the next read reports a failure */
}

/* ---- declarations ---- */

static bool reopen_if_missing(struct amqp_link *l)
{
    return l->open && l->code == AMQP_NOT_FOUND && amqp_link_reopen_channel(l);
}

static bool declare_queue(struct amqp_link *l, const struct amqp_queue_declare *queue, uint32_t *ret_messages)
{
    struct amqp_queue_declare_ok ok;
    struct slice fields;

    amqp_put_queue_declare(&l->wire.out, AMQP_LINK_CHANNEL, queue);
    if (!amqp_link_expect(l, AMQP_ID_queue_declare_ok, &fields))
        return false;
    if (amqp_get_queue_declare_ok(fields, &ok) != 0)
        return amqp_link_fail(l, "queue.declare-ok is malformed");
    if (ret_messages != NULL)
        *ret_messages = ok.message_count;
    return true;
}

bool shovel_ensure_queue(struct amqp_link *l, struct amqp_queue_declare queue, uint32_t *ret_messages)
{
    return declare_queue(l, &(struct amqp_queue_declare){.queue = queue.queue, .passive = true},
                         ret_messages) ||
           (!queue.passive && reopen_if_missing(l) && declare_queue(l, &queue, ret_messages));
}

void shovel_delete_queue(struct shovel_task *t, bool if_empty)
{
    struct amqp_link *l = &t->source.link;
    struct slice name = buf_slice(&t->queue);

    amqp_put_queue_delete(&l->wire.out, AMQP_LINK_CHANNEL,
                          &(struct amqp_queue_delete){.queue = name, .if_empty = if_empty});
    if (!amqp_link_expect(l, AMQP_ID_queue_delete_ok, NULL))
        diag_warn("the queue of a removed shovel or federation link remains at its source",
                  "uri=\"%s\" queue=\"%.*s\" reason=\"%s\"", t->source.uri.shown, (int)name.len,
                  (const char *)name.data, l->wire.why);
}

static bool declare_exchange(struct amqp_link *l, struct amqp_exchange_declare exchange, bool passive)
{
    exchange.passive = passive;
    amqp_put_exchange_declare(&l->wire.out, AMQP_LINK_CHANNEL, &exchange);
    return amqp_link_expect(l, AMQP_ID_exchange_declare_ok, NULL);
}

bool shovel_ensure_exchange(struct amqp_link *l, struct amqp_exchange_declare exchange)
{
    return declare_exchange(l, exchange, true) ||
           (reopen_if_missing(l) && declare_exchange(l, exchange, false));
}
