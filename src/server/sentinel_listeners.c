#include "server/sentinel_listeners.h"

#include "base/address.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "config/listener_policies.h"
#include "io/periodic.h"
#include "protocols/resp/primary/sentinel.h"
#include "server/internal.h"
#include "server/listeners.h"
#include "server/node_setting.h"

enum { CHECK_MS = 100 };

/* Used on worker 0. */
struct sentinel_listeners {
    struct server *server; /* borrowed */
    struct io_timer timer;
    uint16_t ports[2]; /* the first plaintext and TLS port; 0: none */
    bool default_pending;
    struct node_setting setting;
};

/* ---- opening ---- */

static int open_address(struct sentinel_listeners *sl, const char *address, bool tls)
{
    struct server *s = sl->server;
    struct listener_options options = {.address = address,
                                       .ops = sentinel_conn_ops(s->resp),
                                       .arg = s->resp,
                                       .max_connections =
                                           (uint32_t)CONFIG_GET(s->config, resp_max_connections),
                                       .refuse = resp_refuse_text,
                                       .tls = tls ? s->tls : NULL,
                                       .policy = config_policy_of(s->config, "resp", tls, NULL)};
    struct listener *l;
    int err = listener_open(s->workers, &options, &l);

    if (err < 0)
        return err;
    server_add_listener(s, l, "sentinel", tls);
    if (sl->ports[tls] == 0)
        sl->ports[tls] = listener_port(l);
    return 0;
}

static int open_configured(struct sentinel_listeners *sl, const struct config_list *addresses, bool tls)
{
    for (unsigned i = 0; i < addresses->count; i++) {
        int err = open_address(sl, addresses->items[i], tls);

        if (err < 0) {
            diag_error("a listener cannot be opened",
                       "protocol=sentinel address=%s option=resp.sentinel_%slisten err=\"%s\"",
                       addresses->items[i], tls ? "tls_" : "", err_text(err));
            return err;
        }
    }
    return 0;
}

static void open_default_if_due(struct sentinel_listeners *sl)
{
    const struct config *c = sl->server->config;

    if (!sl->default_pending || !partitions_in_primary_mode(sl->server->partitions))
        return;
    sl->default_pending = false;
    for (unsigned i = 0; i < c->resp_listen.count; i++) {
        struct address a;
        char *address;
        int err;

        if (address_parse(c->resp_listen.items[i], &a) != 0 || a.is_unix)
            continue;
        address = listener_join_address(a.host, (uint16_t)c->resp_sentinel_port);
        err = open_address(sl, address, false);
        if (err < 0)
            diag_warn("the default Sentinel port cannot be opened; the Redis port still answers SENTINEL",
                      "address=%s option=resp.sentinel_port err=\"%s\"", address, err_text(err));
        mem_free(address);
    }
}

/* ---- advertising ---- */

/* The value of this node's topology setting; empty without a listener. The caller frees it. */
static char *advertised_address(const struct sentinel_listeners *sl, bool tls)
{
    const struct config *c = sl->server->config;
    const char *option = tls ? c->resp_sentinel_tls_advertise : c->resp_sentinel_advertise;
    struct address a;

    if (sl->ports[tls] == 0)
        return mem_strdup("");
    if (address_parse(option, &a) != 0) /* a host without a port, or empty */
        return listener_join_address(option, sl->ports[tls]);
    return listener_join_address(a.host, a.port != 0 ? a.port : sl->ports[tls]);
}

static void advertise(struct sentinel_listeners *sl, bool tls)
{
    struct topology_store *topology = sl->server->topology;
    char name[SENTINEL_SETTING_MAX], *address = advertised_address(sl, tls);

    node_setting_publish(&sl->setting, topology,
                         sentinel_address_setting(topology_node_id(topology), tls, name), address);
    mem_free(address);
}

/* ---- life cycle ---- */

static void check(struct worker *w, struct io_timer *t)
{
    struct sentinel_listeners *sl = CONTAINER_OF(t, struct sentinel_listeners, timer);
    struct server *s = sl->server;

    (void)w;
    if (__atomic_load_n(&s->state, __ATOMIC_ACQUIRE) != SERVER_READY)
        return; /* the main thread reads the list of listeners during startup */
    open_default_if_due(sl);
    if (server_is_clustered(s) && partitions_in_primary_mode(s->partitions) && server_has_majority(s)) {
        advertise(sl, false);
        advertise(sl, true);
    }
}

int sentinel_listeners_open(struct server *s)
{
    const struct config *c = s->config;
    struct sentinel_listeners *sl = mem_zalloc(sizeof(*sl));
    int err;

    s->internal->sentinel = sl;
    sl->server = s;
    sl->default_pending = c->resp_sentinel_port != 0 && c->resp_sentinel_listen.count == 0 &&
                          c->resp_sentinel_tls_listen.count == 0;
    io_timer_init(&sl->timer, check);
    io_periodic_start(workers_get(s->workers, 0), &sl->timer, CHECK_MS);
    open_default_if_due(sl);
    err = open_configured(sl, &c->resp_sentinel_listen, false);
    return err < 0 ? err : open_configured(sl, &c->resp_sentinel_tls_listen, true);
}

void sentinel_listeners_stop(struct server *s)
{
    if (s->internal->sentinel != NULL)
        io_timer_stop(workers_get(s->workers, 0), &s->internal->sentinel->timer);
}

void sentinel_listeners_free(struct server *s)
{
    if (s->internal->sentinel == NULL)
        return;
    node_setting_fini(&s->internal->sentinel->setting);
    mem_free(s->internal->sentinel);
}
