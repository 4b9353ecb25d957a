#include "server/listeners.h"

#include <fcntl.h>
#include <stdlib.h>

#include "base/address.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/find_process_on_port.h"
#include "base/mem.h"
#include "config/listener_policies.h"
#include "io/runtime_limits.h"
#include "protocols/amqp/amqp.h"
#include "protocols/kafka/front.h"
#include "protocols/resp/forward/forward.h"
#include "protocols/resp/resp.h"
#include "server/api/api.h"
#include "server/internal.h"
#include "server/monitor/monitor.h"
#include "server/readiness.h"
#include "server/replica_listeners.h"
#include "server/sentinel_listeners.h"

void server_listen_failed(const char *protocol, bool tls, const char *address, int err)
{
    const char *colon = strncmp(address, "unix:", 5) == 0 ? NULL : strrchr(address, ':');
    int port = colon == NULL ? 0 : (int)strtol(colon + 1, NULL, 10);
    const char *section = strcmp(protocol, "forward") == 0   ? "resp."
                          : strcmp(protocol, "metrics") == 0 ? "http."
                                                             : "";
    char *holder = err == ERR_ADDR_IN_USE && port != 0 ? port_holder((uint16_t)port) : NULL;
    const char *advice = "";

    if (err == ERR_ACCESS && port > 0 && port < 1024)
        advice = "ports below 1024 need root: choose another";
    else if (err == ERR_NOT_FOUND && colon != NULL)
        advice = "no interface of this machine has this address, or its name is unknown";
#define FIELDS "protocol=%s address=%s option=%s%s%s%slisten err=\"%s\""
    diag_error("a listener cannot be opened",
               holder != NULL ? FIELDS " held_by=\"%s\"" : FIELDS " advice=\"%s\"", protocol, address,
               section, protocol, section[0] != '\0' ? "_" : ".", tls ? "tls_" : "", err_text(err),
               holder != NULL ? holder : advice);
#undef FIELDS
    mem_free(holder);
}

char *listener_join_address(const char *host, unsigned port)
{
    return mem_printf(host[0] != '[' && strchr(host, ':') != NULL ? "[%s]:%u" : "%s:%u", host, port);
}

void server_add_listener(struct server *s, struct listener *l, const char *protocol, bool tls)
{
    CHECK(s->listener_count < SERVER_LISTENERS_MAX);
    listener_ref(l); /* commands read it while the workers run */
    s->listeners[s->listener_count] = (struct server_listener){l, protocol, tls};
    __atomic_store_n(&s->listener_count, s->listener_count + 1, __ATOMIC_RELEASE);
    diag_info("listening", "protocol=%s%s address=%s", protocol, tls ? "_tls" : "", listener_address(l));
}

static int open_listener(struct server *s, const char *protocol, bool tls, const char *address,
                         const struct conn_ops *ops, void *arg, uint32_t max, const char *refuse)
{
    struct listener_options o = {.address = address,
                                 .ops = ops,
                                 .arg = arg,
                                 .max_connections = max,
                                 .refuse = refuse,
                                 .tls = tls ? s->tls : NULL};
    struct listener *l;
    int err;

    if (strcmp(protocol, "ctl") != 0)
        o.policy =
            config_policy_of(s->config, strcmp(protocol, "forward") == 0 ? "resp" : protocol, tls, address);
    err = listener_open(s->workers, &o, &l);
    if (err < 0) {
        server_listen_failed(protocol, tls, address, err);
        return err;
    }
    server_add_listener(s, l, protocol, tls);
    return 0;
}

static int open_listeners(struct server *s, const char *protocol, const struct config_list *plain,
                          const struct config_list *secure, const struct conn_ops *ops, void *arg,
                          uint32_t max, const char *refuse)
{
    for (unsigned i = 0; i < plain->count + secure->count; i++) {
        bool tls = i >= plain->count;
        const char *address = tls ? secure->items[i - plain->count] : plain->items[i];
        int err =
            open_listener(s, protocol, tls, address, ops,
                          arg == s->kafka ? kafka_front_listener_arg(s->kafka, address) : arg, max, refuse);

        if (err < 0)
            return err;
    }
    return 0;
}

/* If the path is too long for a Unix socket, it is reached through the open directory, as in gomsgctl. */
static char *control_address(struct server *s)
{
    const char *dir = s->config->node_data_dir;
    int fd;

    if (strlen(dir) + strlen("/ctl.sock") <= UNIX_PATH_MAX_LEN)
        return mem_printf("unix:%s/ctl.sock", dir);
    fd = open(dir, O_PATH | O_DIRECTORY | O_CLOEXEC);
    return mem_printf("unix:/proc/self/fd/%d/ctl.sock", fd);
}

int server_open_resp(struct server *s)
{
    char *ctl = control_address(s);
    int err =
        open_listener(s, "ctl", false, ctl, resp_front_ctl_ops(s->resp), s->resp, 256, resp_refuse_text);

    mem_free(ctl);
    if (err < 0)
        return err;
    err = open_listeners(s, "resp", &s->config->resp_listen, &s->config->resp_tls_listen,
                         resp_front_ops(s->resp), s->resp,
                         (uint32_t)CONFIG_GET(s->config, resp_max_connections), resp_refuse_text);
    if (err == 0 && s->config->resp_listen.count > 0)
        resp_front_set_port(s->resp, false, listener_port(s->listeners[1].listener));
    if (err == 0 && s->config->resp_tls_listen.count > 0)
        resp_front_set_port(s->resp, true,
                            listener_port(s->listeners[1 + s->config->resp_listen.count].listener));
    return err;
}

int server_open_forwarding(struct server *s)
{
    s->internal->forward = forward_new(s->resp, s->bus);
    return open_listeners(s, "forward", &s->config->resp_forward_listen, &s->config->resp_forward_tls_listen,
                          &forward_listener_ops, s->internal->forward,
                          (uint32_t)CONFIG_GET(s->config, resp_max_connections), resp_refuse_text);
}

static int open_kafka_and_amqp(struct server *s)
{
    int err =
        open_listeners(s, "kafka", &s->config->kafka_listen, &s->config->kafka_tls_listen,
                       kafka_front_ops(s->kafka), s->kafka, (uint32_t)s->config->kafka_max_connections, NULL);

    if (err < 0)
        return err;
    return open_listeners(s, "amqp", &s->config->amqp_listen, &s->config->amqp_tls_listen,
                          amqp_front_ops(s->amqp), s->amqp, (uint32_t)s->config->amqp_max_connections, NULL);
}

/* Listeners belong to worker 0, which accepts for all: once the workers run, they are opened and closed there. */
struct on_first {
    struct server *server;
    int (*fn)(struct server *s);
    int err;
};

static void run_on_first(struct worker *w, void *arg)
{
    struct on_first *o = arg;

    if (worker_index(w) == 0)
        o->err = o->fn(o->server);
}

static int on_first_worker(struct server *s, int (*fn)(struct server *s))
{
    struct on_first o = {s, fn, 0};

    workers_run_each(s->workers, run_on_first, &o);
    return o.err;
}

int server_open_kafka_and_amqp(struct server *s)
{
    return on_first_worker(s, open_kafka_and_amqp);
}

static void log_http_listener(const char *protocol, const char *address, uint16_t port)
{
    if (address != NULL)
        diag_info("listening", "protocol=%s address=%.*s:%u", protocol,
                  (int)(strrchr(address, ':') - address), address, port);
}

int server_open_http(struct server *s)
{
    struct http_options o = {.metrics = monitor_render,
                             .may_monitor = server_may_monitor,
                             .awaits_keys = server_awaits_token_keys,
                             .ready = server_render_ready,
                             .primary = server_render_primary,
                             .arg = s};
    const char *failed = NULL;
    int err;

    if (s->config->http_listen.count + s->config->http_tls_listen.count +
            s->config->http_metrics_listen.count ==
        0)
        return 0;
    o.address = s->config->http_listen.count == 0 ? NULL : s->config->http_listen.items[0];
    o.tls_address = s->config->http_tls_listen.count == 0 ? NULL : s->config->http_tls_listen.items[0];
    o.tls = s->tls;
    o.policy = config_policy_of(s->config, "http", true, NULL);
    o.metrics_address =
        s->config->http_metrics_listen.count == 0 ? NULL : s->config->http_metrics_listen.items[0];
    o.advertised = s->config->http_advertise;
    o.ret_failed = &failed;
    o.object_metrics = monitor_render_objects;
    o.admit = api_admit;
    o.serve = api_serve;
    o.spill_dir = s->config->node_data_dir;
    err = http_start(&o, &s->internal->http);
    if (err < 0) {
        if (failed == NULL)
            failed = o.address != NULL       ? o.address
                     : o.tls_address != NULL ? o.tls_address
                                             : o.metrics_address;
        server_listen_failed(failed == o.metrics_address ? "metrics" : "http", failed == o.tls_address,
                             failed, err);
        return err;
    }
    s->http_ports[0] = http_port(s->internal->http);
    s->http_ports[1] = http_tls_port(s->internal->http);
    log_http_listener("metrics", o.metrics_address, http_metrics_port(s->internal->http));
    log_http_listener("http", o.address, http_port(s->internal->http));
    log_http_listener("http_tls", o.tls_address, http_tls_port(s->internal->http));
    return 0;
}

void server_set_resp_max_connections(struct server *s)
{
    for (unsigned i = 0; i < __atomic_load_n(&s->listener_count, __ATOMIC_ACQUIRE); i++) {
        const char *protocol = s->listeners[i].protocol;

        if (strcmp(protocol, "resp") == 0 || strcmp(protocol, "forward") == 0 ||
            strcmp(protocol, "sentinel") == 0 || strcmp(protocol, "replica") == 0)
            listener_set_max_connections(s->listeners[i].listener,
                                         (uint32_t)CONFIG_GET(s->config, resp_max_connections));
    }
}

uint64_t server_refused_resp(void *arg)
{
    struct server *s = arg;
    unsigned count = __atomic_load_n(&s->listener_count, __ATOMIC_ACQUIRE);
    uint64_t n = 0;

    for (unsigned i = 0; i < count; i++)
        if (strcmp(s->listeners[i].protocol, "resp") == 0)
            n += listener_refused(s->listeners[i].listener);
    return n;
}

static int close_listeners(struct server *s)
{
    sentinel_listeners_stop(s);
    replica_listeners_stop(s);
    for (unsigned i = 0; i < s->listener_count; i++)
        listener_close(s->listeners[i].listener);
    return 0;
}

void server_close_listeners(struct server *s)
{
    (void)on_first_worker(s, close_listeners);
}
