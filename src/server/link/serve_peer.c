/* The worker answers status requests and relays log requests to the leaders. Requests that block are queued
 * for a thread. */
#include "cluster/rpc/leader_call.h"
#include "partition/cache_mode.h"
#include "server/link/private.h"

#define CACHE_MODE_REFUSAL "the source has kv.persistence: none, so its keys are in no log"

enum { HISTORY_INTERVAL_US = 1000000 };

/* ---- relaying ---- */

struct relay {
    struct leader_call call;
    struct server *server;
    struct wan_request request;
    struct buf payload;
    uint32_t partition;
};

/* Requests for this node use the bus too, which takes them to the partition's data thread. */
static struct leader locate_leader(struct leader_call *call)
{
    struct relay *r = CONTAINER_OF(call, struct relay, call);
    const struct topo_partition *p = topo_partition_at(topology_view(r->server->topology), r->partition);

    if (p == NULL || __atomic_load_n(&r->server->state, __ATOMIC_ACQUIRE) != SERVER_READY)
        return (struct leader){0};
    return (struct leader){p->leader, p->epoch, p->index};
}

static void relay_response(struct leader_call *call, int err, struct slice response)
{
    struct relay *r = CONTAINER_OF(call, struct relay, call);

    wan_respond(&r->request, err, response);
    __atomic_sub_fetch(&r->server->links->running, 1, __ATOMIC_SEQ_CST);
    buf_fini(&r->payload);
    mem_free(r);
}

static void relay_request(struct links *l, const struct wan_request *q, struct slice payload)
{
    /* The leader may have to write a snapshot first. */
    static const struct leader_call_ops ops = {
        .locate = locate_leader, .done = relay_response, .timeout_ms = 600000, .watch_ms = 100};
    struct relay *r = mem_zalloc(sizeof(*r));
    struct reader in = reader_of(payload);

    __atomic_add_fetch(&l->running, 1, __ATOMIC_SEQ_CST);
    r->server = l->server;
    r->request = *q;
    r->partition = (uint32_t)reader_uvarint(&in);
    buf_put_slice(&r->payload, payload);
    leader_call_init(&r->call, &ops, l->worker, l->server->bus, BUS_LINK_LOG, &r->payload);
    leader_call_start(&r->call);
}

/* ---- requests that block ---- */

struct queued_request {
    struct list node;
    struct mail mail;
    struct wan_request request;
    struct buf payload, response;
    int err;
};

static int check_request(const struct cluster_link *link, const struct wan_request *q, struct buf *why)
{
    bool is_peer = link->name[0] != '\0' && memcmp(link->peer_id, q->sender, sizeof(q->sender)) == 0;

    if (link->role > (q->type == WAN_ATTACH ? LINK_SOURCE : LINK_DEMOTED))
        return link_fail(why, ERR_STANDBY,
                         "the other cluster is a standby itself; see gomsgctl why link there");
    if (q->type == WAN_ATTACH && !is_peer && link->name[0] != '\0')
        return link_fail(why, ERR_EXISTS,
                         "the source already has a standby; to replace it, run gomsgctl link delete %s there",
                         link->name);
    if (q->type != WAN_ATTACH && !is_peer)
        return link_fail(why, ERR_ACCESS,
                         "the link was deleted on the other cluster; to restore it, run gomsgctl link create "
                         "NAME ADDRESS on the standby");
    return 0;
}

static int attach(struct links *l, struct cluster_link *link, const struct wan_request *q, struct reader *in,
                  struct buf *why)
{
    link_copy_text(link->name, sizeof(link->name), reader_lslice(in));
    link_copy_text(link->advertised, sizeof(link->advertised), reader_lslice(in));
    memcpy(link->peer_id, q->sender, sizeof(link->peer_id));
    if (in->bad || link->name[0] == '\0')
        return ERR_MALFORMED;
    if (partitions_in_cache_mode(l->server->partitions))
        return link_fail(why, ERR_UNSUPPORTED, CACHE_MODE_REFUSAL);
    link_tolerate_generation(l->server, link, reader_left(in) == 0 ? 0 : reader_be32(in));
    return link_update(l->server, link, SLICE_NONE, why);
}

static void increment_history(struct cluster_link *link, const void *arg)
{
    (void)arg;
    link->history++;
}

/* A standby learns of new epochs and ids only after the history has been raised, so a source that could issue them
 * again has a lower history. New records raise it at intervals; the epochs reveal a smaller loss. */
static int raise_history(struct links *l, enum link_role role, struct slice patch, struct buf *why)
{
    struct reader in = reader_of(patch);
    struct key_value first;
    bool has_definitions = sorted_pairs_next(&in, &first) && first.key.data[0] != IMAGE_END;
    int err;

    l->source.history_is_due |= patch.len != 0;
    if (!l->source.history_is_due ||
        (!has_definitions && clock_mono_us() < l->source.history_us + HISTORY_INTERVAL_US))
        return 0;
    err = link_edit(l->server, role, increment_history, NULL, why);
    if (err == 0) {
        l->source.history_is_due = false;
        l->source.history_us = clock_mono_us();
    }
    return err;
}

static int put_point(struct links *l, enum link_role role, uint8_t flags, struct buf *out)
{
    struct recovery_point *last = &l->source.last, next = {0};
    struct cluster_link link;
    struct buf patch = {0};
    int err = link_take_point(l, role, &next, out);

    if (err != 0)
        return err;
    sorted_pairs_diff(flags & POINT_WHOLE ? SLICE_NONE : buf_slice(&last->image), buf_slice(&next.image),
                      &patch);
    buf_fini(&last->image);
    *last = next;
    err = raise_history(l, role, buf_slice(&patch), out);
    if (err == 0) {
        link_read(l->server, &link);
        buf_clear(out); /* may describe an update that was retried */
        buf_put_be64(out, next.id);
        buf_put_u8(out, flags | POINT_HISTORY);
        link_put_own_addresses(l->server, out);
        buf_put_be64(out, link.history);
        buf_put_slice(out, buf_slice(&patch));
    }
    buf_fini(&patch);
    return err;
}

static int send_point(struct links *l, struct cluster_link *link, struct reader *in, struct buf *out)
{
    bool whole = reader_be64(in) != l->source.last.id || l->source.last.id == 0;
    uint8_t flags = (whole ? POINT_WHOLE : 0) | (link_has_source_data(link) ? 0 : POINT_FINAL);
    struct slice addresses = reader_lslice(in);
    uint32_t level = reader_be32(in);
    uint64_t history = reader_be64(in);
    int err = in->bad ? ERR_MALFORMED : 0;

    if (partitions_in_cache_mode(l->server->partitions))
        return link_fail(out, ERR_UNSUPPORTED, CACHE_MODE_REFUSAL);
    if (level < log_store_level(l->server->logs))
        return link_fail(out, ERR_UNSUPPORTED,
                         "the source runs a newer version; upgrade all nodes of the standby");
    if (history > link->history)
        return link_confirm_rollback(l, history)
                   ? link_fail(out, ERR_MISMATCH, LINK_ROLLED_BACK)
                   : link_fail(out, ERR_AGAIN, "a node of the source has stale metadata");
    if (err == 0 && !slice_eq(addresses, slice_str(link->advertised))) {
        link_copy_text(link->advertised, sizeof(link->advertised), addresses);
        err = link_update(l->server, link, SLICE_NONE, out);
    }
    return err != 0 ? err : put_point(l, link->role, flags, out);
}

static void set_demoted(struct cluster_link *link, const void *standby)
{
    link->role = LINK_DEMOTED;
    link->replaced_version = 0;
    link->throttle = ((const struct cluster_link *)standby)->throttle;
}

static int demote(struct links *l, struct cluster_link *link, struct buf *why)
{
    struct peer_status standby;
    int err = link_peer_status(l, link, 0, &standby, why);

    if (err != 0)
        return link_fail(
            why, err,
            "the source could not follow this cluster afterwards (check cluster.link_advertise): %.*s",
            (int)why->len, (const char *)why->data);
    if (standby.link.role != LINK_STANDBY)
        return link_fail(why, ERR_MISMATCH, "this cluster is no longer a standby");
    if (link_count_leaderless(l->server) != 0)
        return link_fail(why, ERR_AGAIN,
                         "partitions of the source have no leader; see gomsgctl why writes there");
    return link_edit(l->server, link->role, set_demoted, &standby.link, why);
}

static int execute(struct links *l, struct queued_request *q)
{
    struct reader in = reader_of(buf_slice(&q->payload));
    struct cluster_link link;
    int err;

    link_read(l->server, &link);
    err = check_request(&link, &q->request, &q->response);
    if (err != 0)
        return err;
    switch (q->request.type) {
    case WAN_ATTACH:
        return attach(l, &link, &q->request, &in, &q->response);
    case WAN_POINT:
        return send_point(l, &link, &in, &q->response);
    case WAN_DEMOTE:
        return demote(l, &link, &q->response);
    case WAN_PROMOTION_POINT:
        topo_image_ends(topology_pin(l->server->topology), &q->response);
        topology_unpin(l->server->topology);
        return 0;
    default:
        return ERR_UNSUPPORTED;
    }
}

static void free_request(struct queued_request *q)
{
    buf_fini(&q->payload);
    buf_fini(&q->response);
    mem_free(q);
}

static void deliver_response(struct worker *w, struct mail *m)
{
    struct queued_request *q = CONTAINER_OF(m, struct queued_request, mail);

    (void)w;
    wan_respond(&q->request, q->err, buf_slice(&q->response));
    free_request(q);
}

static struct queued_request *dequeue(struct links *l)
{
    struct list *node;

    mutex_lock(&l->lock);
    node = list_pop_front(&l->requests);
    mutex_unlock(&l->lock);
    return node == NULL ? NULL : LIST_ENTRY(node, struct queued_request, node);
}

uint64_t link_serve_queued(void *arg)
{
    struct links *l = arg;
    struct queued_request *q = dequeue(l);

    if (q == NULL)
        return SERVICE_IDLE;
    q->err = execute(l, q);
    q->mail.deliver = deliver_response;
    worker_post(l->worker, &q->mail);
    return SERVICE_AGAIN;
}

void link_drop_queued(struct links *l)
{
    for (struct queued_request *q; (q = dequeue(l)) != NULL;)
        free_request(q);
}

static void enqueue(struct links *l, const struct wan_request *request, struct slice payload)
{
    struct queued_request *q = mem_zalloc(sizeof(*q));

    q->request = *request;
    buf_put_slice(&q->payload, payload);
    mutex_lock(&l->lock);
    list_push_back(&l->requests, &q->node);
    mutex_unlock(&l->lock);
    (void)service_thread_wake(&l->serving);
}

/* ---- dispatch ---- */

static bool is_for_us(const struct topology *v, const struct wan_request *q)
{
    static const uint8_t any[16];

    return memcmp(q->receiver, v->cluster_id, sizeof(any)) == 0 ||
           (q->type == WAN_STATUS && memcmp(q->receiver, any, sizeof(any)) == 0);
}

void link_serve_peer(struct wan_server *wan, const struct wan_request *q, struct slice payload)
{
    struct links *l = CONTAINER_OF(wan, struct links, wan);
    const struct topology *v = topology_view(l->server->topology);
    struct cluster_link link;
    struct buf out = {0};
    int err = 0;

    topo_cluster_link(v, &link);
    if (!is_for_us(v, q))
        err = link_fail(&out, ERR_FOREIGN, LINK_FOREIGN);
    else if (q->type == WAN_STATUS)
        link_put_status(l->server, &out);
    else
        err = check_request(&link, q, &out);
    if (err != 0 || q->type == WAN_STATUS)
        wan_respond(q, err, buf_slice(&out));
    else
        (q->type == WAN_LOG ? relay_request : enqueue)(l, q, payload);
    buf_fini(&out);
}
