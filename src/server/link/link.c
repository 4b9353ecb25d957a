#include <stdarg.h>
#include <stdio.h>

#include "base/rand.h"
#include "base/thread.h"
#include "cluster/topology/commands.h"
#include "io/listener.h"
#include "io/tls.h"
#include "server/link/private.h"

enum { SECRET_MIN = 32, CONNECTIONS_MAX = 1024, IDLE_US = 200000, EDIT_TRIES = 50 };

int link_fail(struct buf *why, int err, const char *format, ...)
{
    char text[1000];
    va_list ap;

    va_start(ap, format);
    vsnprintf(text, sizeof(text), format, ap);
    va_end(ap);
    buf_clear(why);
    buf_put_str(why, text);
    return err;
}

bool links_sleep_ms(struct links *l, uint64_t ms)
{
    thread_sleep_ms(ms);
    return __atomic_load_n(&l->server->state, __ATOMIC_ACQUIRE) != SERVER_STOPPING;
}

uint64_t link_random_id(void)
{
    uint64_t id;

    rand_secure(&id, sizeof(id));
    return id | 1;
}

void link_copy_text(char *to, size_t size, struct slice text)
{
    size_t len = MIN_OF(text.len, size - 1);

    for (size_t i = 0; i < len; i++)
        to[i] = (char)(text.data[i] < ' ' || text.data[i] > '~' || text.data[i] == '"' ? '?' : text.data[i]);
    to[len] = '\0';
}

/* ---- the stored state ---- */

uint64_t link_topology_index(struct server *s)
{
    uint64_t index = topology_pin(s->topology)->index;

    topology_unpin(s->topology);
    return index;
}

void link_read(struct server *s, struct cluster_link *ret)
{
    topo_cluster_link(topology_pin(s->topology), ret);
    topology_unpin(s->topology);
}

int link_update(struct server *s, struct cluster_link *next, struct slice patch, struct buf *why)
{
    for (uint32_t i = 0; i <= link_stored_chunks(patch); i++) {
        struct topology_proposal p = {0};
        int err;

        if (i < link_stored_chunks(patch))
            topo_cmd_link_chunk(&p.command, patch, i);
        else
            topo_cmd_link_update(&p.command, next, patch);
        err = topology_propose_wait(s->topology, &p);
        buf_fini(&p.command);
        if (err == ERR_MISMATCH)
            return link_fail(why, err, "the link was changed meanwhile; repeat the command");
        if (err != 0)
            return link_fail(why, err, "%s; see gomsgctl why writes", topology_answer_text(err));
    }
    next->version++;
    return 0;
}

int link_edit(struct server *s, enum link_role role, void (*edit)(struct cluster_link *, const void *),
              const void *arg, struct buf *why)
{
    int err = ERR_MISMATCH;

    for (unsigned i = 0; i < EDIT_TRIES && err == ERR_MISMATCH; i++) {
        struct cluster_link link;

        link_read(s, &link);
        if (link.role != role)
            return link_fail(why, ERR_MISMATCH, "the cluster's role has changed to %s; see gomsgctl why link",
                             link_role_name(link.role));
        edit(&link, arg);
        err = link_update(s, &link, SLICE_NONE, why);
    }
    return err;
}

/* A fenced node misses updates before its lease ends. An update succeeds only from the current version. */
bool link_confirm_rollback(struct links *l, uint64_t peer_history)
{
    struct cluster_link link;
    struct buf why = {0};

    link_read(l->server, &link);
    if (link.history >= peer_history)
        return false;
    if (l->lost_history != peer_history && link_update(l->server, &link, SLICE_NONE, &why) == 0)
        l->lost_history = peer_history;
    buf_fini(&why);
    return l->lost_history == peer_history;
}

int link_find(struct server *s, struct slice name, struct cluster_link *ret, struct buf *why)
{
    link_read(s, ret);
    if (s->links == NULL)
        return link_fail(
            why, ERR_UNSUPPORTED,
            "a link needs cluster.seeds, cluster.link_listen and cluster.link_secret on every node");
    if (name.len == 0 || !slice_eq(name, slice_str(ret->name)))
        return link_fail(why, ERR_NOT_FOUND, "no such link; see gomsgctl link list");
    return 0;
}

/* ---- this cluster's addresses ---- */

struct address_list {
    const struct topology *view;
    struct buf text;
};

static bool add_address(const struct topo_node *n, void *arg)
{
    struct address_list *list = arg;
    char name[32];
    struct slice address;

    snprintf(name, sizeof(name), LINK_ADDRESS_SETTING "%u", n->id);
    address = topo_config(list->view, name);
    if (address.len != 0 && list->text.len + address.len + 1 < LINK_ADDRESSES_SIZE) {
        buf_put_str(&list->text, list->text.len == 0 ? "" : ",");
        buf_put_slice(&list->text, address);
    }
    return true;
}

void link_put_own_addresses(struct server *s, struct buf *out)
{
    struct address_list list = {.view = topology_pin(s->topology)};

    topo_each_node(list.view, add_address, &list);
    topology_unpin(s->topology);
    buf_put_lslice(out, buf_slice(&list.text));
    buf_fini(&list.text);
}

static void publish_address(struct links *l)
{
    struct server *s = l->server;
    const struct topology *v = topology_pin(s->topology);
    const struct topo_node *self = topo_node_find(v, topology_node_id(s->topology));
    struct topology_proposal p = {0};
    char name[32], host[256], address[320];
    uint16_t bus_port;

    snprintf(name, sizeof(name), LINK_ADDRESS_SETTING "%u", topology_node_id(s->topology));
    snprintf(address, sizeof(address), "%s", s->config->cluster_link_advertise);
    if (address[0] == '\0' && self != NULL &&
        topo_node_address(self, TOPO_BUS, host, sizeof(host), &bus_port))
        snprintf(address, sizeof(address), strchr(host, ':') != NULL ? "[%s]:%u" : "%s:%u", host, l->port);
    if (!slice_eq(topo_config(v, name), slice_str(address)))
        topo_cmd_config_put(&p.command, slice_str(name), slice_str(address));
    topology_unpin(s->topology);
    if (p.command.len != 0)
        (void)topology_propose_wait(s->topology, &p); /* the next step retries */
    buf_fini(&p.command);
}

/* ---- setup ---- */

bool links_are_available(struct links *l)
{
    struct server *s = l->server;

    return __atomic_load_n(&s->state, __ATOMIC_ACQUIRE) == SERVER_READY && server_has_majority(s);
}

static bool is_available(struct wan_server *wan)
{
    return links_are_available(CONTAINER_OF(wan, struct links, wan));
}

static uint64_t step(void *arg)
{
    struct links *l = arg;

    link_probe_standby(l, topology_is_leading(l->server->topology));
    if (links_are_available(l)) {
        publish_address(l);
        link_check_clearance(l);
        if (topology_is_leading(l->server->topology))
            return link_follow(l);
    }
    link_stop_following(l);
    l->standby.leaderless = 0;
    return clock_mono_us() + IDLE_US;
}

bool links_are_enabled(const struct server *s)
{
    return server_is_clustered(s) && s->config->cluster_link_listen.count != 0;
}

static int open_listener(struct links *l)
{
    struct listener_options o = {.address = l->server->config->cluster_link_listen.items[0],
                                 .ops = &wan_server_ops,
                                 .arg = &l->wan,
                                 .worker = l->worker,
                                 .max_connections = CONNECTIONS_MAX,
                                 .tls = l->tls,
                                 .tls_use = TLS_FOR_NODES};
    int err = listener_open(l->server->workers, &o, &l->listener);

    if (err != 0) {
        diag_error("a listener cannot be opened",
                   "protocol=link address=%s option=cluster.link_listen err=\"%s\"", o.address,
                   err_text(err));
        return err;
    }
    l->port = listener_port(l->listener);
    diag_info("listening", "protocol=link address=%s", listener_address(l->listener));
    return 0;
}

int links_open(struct server *s) NO_THREAD_SAFETY_ANALYSIS
{
    struct links *l;

    if (!links_are_enabled(s))
        return 0;
    if (strlen(s->config->cluster_link_secret) < SECRET_MIN) {
        diag_error("cluster.link_listen needs a cluster.link_secret",
                   "min_length=%d hint=\"openssl rand -hex 32\"", SECRET_MIN);
        return ERR_INVALID;
    }
    l = s->links = mem_zalloc(sizeof(*l));
    l->server = s;
    l->bus = s->bus;
    l->worker = workers_get(s->workers, workers_count(s->workers) - 1);
    l->tls = tls_new_psk(false);
    tls_set_link_secret(l->tls, s->config->cluster_link_secret);
    l->wan = (struct wan_server){link_serve_peer, is_available};
    mutex_init(&l->lock);
    cond_init_monotonic(&l->finished);
    list_init(&l->requests);
    service_thread_init(&l->serving, "link-source", link_serve_queued, l);
    service_thread_init(&l->following, "link-standby", step, l);
    link_serve_nodes(l);
    return open_listener(l);
}

struct tls *links_tls(const struct server *s)
{
    return s->links == NULL ? NULL : s->links->tls;
}

void links_start(struct server *s, struct replication *replication)
{
    if (s->links == NULL)
        return;
    __atomic_store_n(&s->links->replication, replication, __ATOMIC_RELEASE);
    worker_run(s->links->worker, link_start_clearance, s->links);
    (void)service_thread_wake(&s->links->following);
}

static void stop_on_worker(struct worker *w, void *links)
{
    struct links *l = links;

    if (w != l->worker)
        return;
    link_end_pause(l);
    if (l->replication != NULL)
        io_timer_stop(w, &l->consumers.timer);
    if (l->listener != NULL)
        listener_close(l->listener);
}

void links_stop(struct server *s)
{
    struct links *l = s->links;

    if (l == NULL)
        return;
    service_thread_stop(&l->serving);
    service_thread_stop(&l->following);
    link_stop_following(l);
    __atomic_store_n(&l->stopping, true, __ATOMIC_SEQ_CST);
    while (__atomic_load_n(&l->running, __ATOMIC_SEQ_CST) != 0)
        thread_sleep_ms(1);
    workers_run_each(s->workers, stop_on_worker, l);
}

void links_free(struct server *s)
{
    struct links *l = s->links;

    if (l == NULL)
        return;
    link_drop_queued(l);
    service_thread_fini(&l->serving);
    service_thread_fini(&l->following);
    buf_fini(&l->source.last.image);
    buf_fini(&l->source.definitions);
    buf_fini(&l->pause.partitions);
    pthread_cond_destroy(&l->finished);
    mutex_fini(&l->lock);
    tls_free(l->tls);
    mem_free(l);
}
