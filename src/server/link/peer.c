#include "server/link/private.h"

enum { DEFAULT_TIMEOUT_MS = 10000, LARGE_TIMEOUT_MS = 60000, STOP_CHECK_US = 100000 };
/* A node that hangs must not make its cluster look lost, so a late status request is sent to others too. */
enum { HEDGE_MS = 500, HEDGED_CALLS = 6 };
struct peer_call {
    struct bus_call call;
    struct links *links;
    const struct cluster_link *link;
    struct peer_request request;
    struct wan_client *temporary;
    unsigned first_address;
    struct buf response;
    int err;
    bool finished; /* under the lock */
};

static void on_response(struct bus_call *call, int err, struct slice payload)
{
    struct peer_call *c = CONTAINER_OF(call, struct peer_call, call);
    struct links *l = c->links;

    buf_put_slice(&c->response, payload);
    c->err = err;
    mutex_lock(&l->lock);
    c->finished = true;
    pthread_cond_broadcast(&l->finished);
    mutex_unlock(&l->lock);
}

static void send_request(struct worker *w, void *arg)
{
    struct peer_call *c = arg;
    struct wan_client **client = c->request.client;
    char *addresses = cluster_link_all_addresses(c->link);

    if (*client == NULL)
        *client = wan_client_new(&(struct wan_client_options){
            .worker = w, .tls = c->links->tls, .first_address = c->first_address});
    wan_client_set_peer(*client, addresses, topology_view(c->links->server->topology)->cluster_id,
                        c->link->peer_id);
    wan_call(*client, c->request.type, c->request.payload, 0, &c->call);
    mem_free(addresses);
}

static void free_client(struct worker *w, void *client)
{
    (void)w;
    wan_client_free(client);
}

void link_disconnect(struct links *l, struct wan_client **client)
{
    if (*client != NULL)
        worker_run(l->worker, free_client, *client);
    *client = NULL;
}

/* Returns a call that has finished, or NULL. */
static struct peer_call *await_any(struct links *l, struct peer_call *calls, unsigned count,
                                   uint64_t timeout_ms)
{
    uint64_t until_us = clock_mono_us() + timeout_ms * 1000;
    struct peer_call *finished = NULL;

    mutex_lock(&l->lock);
    for (;;) {
        for (unsigned i = 0; i < count; i++)
            if (calls[i].finished)
                finished = &calls[i];
        if (finished != NULL || clock_mono_us() >= until_us ||
            __atomic_load_n(&l->server->state, __ATOMIC_ACQUIRE) == SERVER_STOPPING)
            break;
        (void)cond_wait_until(&l->finished, &l->lock, clock_mono_us() + STOP_CHECK_US);
    }
    mutex_unlock(&l->lock);
    return finished;
}

static void start_call(struct peer_call *c, const struct peer_call *prototype, unsigned address_offset)
{
    *c = *prototype;
    c->first_address += address_offset;
    if (c->request.client == NULL)
        c->request.client = &c->temporary;
    worker_run(c->links->worker, send_request, c);
}

static int take_result(const struct peer_call *c, struct buf *response, struct buf *why)
{
    char text[2 * LINK_PROBLEM_SIZE];

    if (c == NULL)
        return link_fail(why, ERR_TIMEOUT, "the other cluster does not respond");
    if (c->err != 0) {
        link_copy_text(text, sizeof(text),
                       c->response.len != 0 ? buf_slice(&c->response) : slice_str(err_text(c->err)));
        return link_fail(why, c->err, "%s", text);
    }
    if (c->request.type == WAN_STATUS)
        c->links->good_address = c->first_address;
    if (response != NULL)
        buf_put_slice(response, buf_slice(&c->response));
    return 0;
}

int link_call_peer(struct links *l, const struct cluster_link *link, struct peer_request q,
                   struct buf *response, struct buf *why)
{
    const struct peer_call prototype = {
        .call.done = on_response, .links = l, .link = link, .request = q, .first_address = l->good_address};
    struct peer_call calls[HEDGED_CALLS], *finished;
    unsigned count = 1;
    int err;

    start_call(calls, &prototype, 0);
    if (q.type == WAN_STATUS && await_any(l, calls, 1, HEDGE_MS) == NULL)
        for (; count < HEDGED_CALLS; count++)
            start_call(&calls[count], &prototype, count);
    finished = await_any(l, calls, count, q.timeout_ms != 0 ? q.timeout_ms : DEFAULT_TIMEOUT_MS);
    err = take_result(finished, response, why);
    for (unsigned i = 0; i < count; i++) {
        link_disconnect(l, finished == NULL ? calls[i].request.client : &calls[i].temporary);
        buf_fini(&calls[i].response);
    }
    return err;
}

void link_put_status(struct server *s, struct buf *out)
{
    const struct topology *v = topology_view(s->topology);
    struct cluster_link link;

    topo_cluster_link(v, &link);
    buf_put(out, v->cluster_id, sizeof(v->cluster_id));
    buf_put_be32(out, v->level);
    buf_put_be32(out, v->formed_partitions);
    buf_put_varint(out, link_lag_ms(&link));
    cluster_link_encode(&link, out);
}

int link_peer_status(struct links *l, const struct cluster_link *link, uint64_t timeout_ms,
                     struct peer_status *ret, struct buf *why)
{
    struct buf response = {0};
    int err = link_call_peer(l, link, (struct peer_request){.type = WAN_STATUS, .timeout_ms = timeout_ms},
                             &response, why);
    struct reader r = reader_of(buf_slice(&response));
    const uint8_t *id = reader_take(&r, sizeof(ret->id));

    ret->level = reader_be32(&r);
    ret->formed_partitions = reader_be32(&r);
    ret->lag_ms = reader_varint(&r);
    if (cluster_link_decode(reader_slice(&r, reader_left(&r)), &ret->link) && id != NULL)
        memcpy(ret->id, id, sizeof(ret->id));
    else if (err == 0)
        err = link_fail(why, ERR_MALFORMED, "the other cluster sent a malformed status");
    if (err == 0 && ret->level < FEATURE_LEVEL_MIN)
        err = link_fail(why, ERR_LEVEL,
                        "the other cluster is at feature level %u, and a link needs level %d; upgrade all "
                        "nodes of that cluster",
                        ret->level, FEATURE_LEVEL_MIN);
    ret->is_linked =
        memcmp(ret->link.peer_id, topology_pin(l->server->topology)->cluster_id, sizeof(ret->id)) == 0;
    topology_unpin(l->server->topology);
    buf_fini(&response);
    return err;
}

int link_adopt_promotion_point(struct links *l, const struct cluster_link *link, struct buf *point,
                               struct buf *patch, struct buf *why)
{
    struct peer_request q = {.type = WAN_PROMOTION_POINT, .timeout_ms = LARGE_TIMEOUT_MS};
    struct buf stored = {0};
    int err = link_call_peer(l, link, q, point, why);

    if (err != 0)
        return err;
    if (!sorted_pairs_are_valid(buf_slice(point)))
        return link_fail(why, ERR_MALFORMED, "the other cluster sent a malformed recovery point");
    topo_image_ends(topology_pin(l->server->topology), &stored);
    topology_unpin(l->server->topology);
    sorted_pairs_diff(buf_slice(&stored), buf_slice(point), patch);
    buf_fini(&stored);
    return 0;
}
