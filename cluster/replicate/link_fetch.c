/* A standby's leader copies logs from the source (link_source.c) through the follower's append path.
 *
 * A recovery point starts the polling of the logs that it changes. Polling continues beyond the point until
 * the source has nothing more, so the next point's data is mostly there when that point arrives. */
#include <stdio.h>

#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "cluster/replicate/link_private.h"
#include "log/topic_compaction.h"
#include "log/trimmed_producers.h"
#include "metrics/metrics.h"

enum { POLL_US = 100000, RETRY_US = 200000, FIRST_FETCH_BYTES = 16 << 10 };

struct link_fetch {
    struct bus_call call;
    struct link_log *owner; /* NULL: cancelled */
    int64_t from;
    uint64_t point;
};

/* ---- calls ---- */

static void ignore_response(struct bus_call *call, int err, struct slice payload)
{
    (void)call, (void)err, (void)payload;
}

void link_call_source(struct repl_shard *r, const struct log_key *key, enum bus_type type,
                      struct slice payload, size_t expected_bytes, struct bus_call *call)
{
    static struct bus_call one_way = {.done = ignore_response};
    struct buf request = {0};

    if (r->stopping)
        return;
    log_key_put(&request, key);
    buf_put_be32(&request, r->node_id);
    buf_put_u8(&request, (uint8_t)type);
    buf_put_slice(&request, payload);
    wan_call(r->source, WAN_LOG, buf_slice(&request), expected_bytes, call != NULL ? call : &one_way);
    buf_fini(&request);
}

void replica_call(struct repl_shard *r, uint32_t node, const struct log_key *key, enum bus_type type,
                  struct slice payload, uint32_t timeout_ms, struct bus_call *call)
{
    if (node == SOURCE_NODE)
        link_call_source(r, key, type, payload, type == BUS_SNAPSHOT_READ ? PIECE_BYTES : 0, call);
    else if (call != NULL)
        bus_shard_call(r->o.bus, r->index, node, type, payload, timeout_ms, call);
    else
        bus_shard_send(r->o.bus, r->index, node, type, payload);
}

void link_follow_topology(struct repl_shard *r)
{
    const struct topology *v = topology_view(r->o.topology);
    struct cluster_link link;
    char *addresses;

    if (!topo_is_standby(v))
        return;
    RPART_FOREACH (part, r)
        watermark_update_all(part); /* the recovery point may have advanced */
    if (r->o.link_tls == NULL)
        return;
    if (r->source == NULL)
        r->source = wan_client_new(
            &(struct wan_client_options){r->w, r->o.link_tls, &r->all->link_throttle, r->node_id + r->index});
    topo_cluster_link(v, &link);
    addresses = cluster_link_all_addresses(&link);
    wan_client_set_peer(r->source, addresses, v->cluster_id, link.peer_id);
    mem_free(addresses);
    if (__atomic_exchange_n(&r->all->link_throttle.rate, link.throttle, __ATOMIC_RELAXED) != link.throttle)
        ASTOREX(&r->all->link_throttle.paid_us, 0);
}

/* ---- responses ---- */

/* After a rewind, followers must see the shorter log before it grows again. */
static bool may_append(const struct rlog *l)
{
    const struct rpart *part = l->part;

    if (part->link_role != LINK_STANDBY || !rpart_leads(part) || part->step_wanted ||
        part->working == WORK_STEP || part->handover != NULL || part->r->source == NULL || part->r->stopping)
        return false;
    for (unsigned i = 0; i < part->follower_count; i++)
        if (!part->followers[i].subscribed && rpart_in_sync(part, part->followers[i].node_id))
            return false;
    return !l->busy && !pieces_come(l) && log_failed(l->log) == 0;
}

static void begin_rewind(struct rlog *l, const char *reason)
{
    CHECK(l->part->link_role == LINK_STANDBY && !l->busy);
    diag_warn("the standby copies part of a log again", "log=\"%s\" end=%lld reason=\"%s\"", log_dir(l->log),
              (long long)log_end(l->log), reason);
    l->link->rewinding = true;
    l->link->required_end = l->link->valid_from = l->link->source_start = l->leader_start = 0;
}

/* Keys and queues may have a snapshot or checkpoint of the lost records, so those logs start over. */
static void rewind_log(struct rlog *l, const struct fetch_log *a)
{
    begin_rewind(l, "the source has lost records");
    if (l->key.kind != LOG_TOPIC)
        install_want(l, true);
    else if (a->status == FETCH_DIVERGED && a->end > log_start(l->log))
        follower_cut(l, a->diverged_epoch, a->end);
    else
        work_cut(l, 0);
}

static void skip_to_start(struct rlog *l, const struct fetch_log *a)
{
    diag_info("the standby copies a log from the source's start offset", "log=\"%s\" start=%lld",
              log_dir(l->log), (long long)a->start);
    if (l->key.kind == LOG_TOPIC)
        work_restart(l, a->start);
    else
        install_want(l, true);
}

/* The rule of log/topic_compaction.h. A new leader counts purges on its own. */
static bool missed_purge(struct rlog *l, const struct fetch_log *a, uint32_t purges)
{
    uint64_t state = (uint64_t)a->epoch << 32 | purges;

    if (log_end(l->log) == log_start(l->log))
        l->link->purge_state = state;
    return l->key.kind == LOG_TOPIC && l->link->purge_state != state && batches_were_purged(a->data);
}

static void take_batches(struct rlog *l, const struct fetch_log *a)
{
    struct link_log *k = l->link;
    int64_t before = log_end(l->log), missing;

    follower_take_batches(l, SOURCE_NODE, a);
    if (l->busy || log_end(l->log) == before)
        return;
    metrics_add(METRIC_LINK_FETCHED_BYTES, a->data.len);
    missing = MAX_OF(a->hw - log_end(l->log), (int64_t)0);
    k->fetch_bytes =
        (size_t)MIN_OF(2.0 * (double)a->data.len * (1 + (double)missing / (double)(log_end(l->log) - before)),
                       (double)LINK_READ_MAX);
    if (missing > 0)
        k->next_fetch_us = 0;
}

static void stop_polling(struct link_log *k, uint64_t point)
{
    k->exhausted_point = point;
    if (point == k->wanted_point)
        list_remove(&k->node);
    else
        k->next_fetch_us = 0;
}

static int take_response(struct rlog *l, const struct link_fetch *f, struct slice payload)
{
    struct link_log *k = l->link;
    struct reader in = reader_of(payload);
    struct fetch_log a;
    int err = fetch_log_get(&in, &a);
    uint32_t purges = reader_be32(&in);
    int64_t cleaned = (int64_t)reader_uvarint(&in);

    if (err != 0 || in.bad)
        return ERR_MALFORMED;
    if (a.epoch > l->part->epoch) { /* the next point raises ours */
        stop_polling(k, f->point);
        return 0;
    }
    if (f->from < cleaned || !k->heard)
        k->valid_from = MAX_OF(k->valid_from, cleaned);
    k->heard = true;
    k->source_hw = a.hw;
    k->source_start = a.start;
    follower_take_senders(l, &a);
    if (a.status == FETCH_POSITION) {
        stop_polling(k, f->point);
    } else if (a.status == FETCH_RANGE || a.status == FETCH_DIVERGED) {
        pieces_cancel(l);
        (a.start > f->from ? skip_to_start : rewind_log)(l, &a);
    } else if (missed_purge(l, &a, purges)) {
        begin_rewind(l, "it missed tombstones that have been purged");
        pieces_cancel(l);
        work_cut(l, log_start(l->log));
    } else {
        take_batches(l, &a);
    }
    if (l->busy)
        l->part->link_verified = false;
    else
        follower_committed(l, false);
    return 0;
}

static void send_if_due(struct link_log *k, uint64_t now);

static void on_response(struct bus_call *call, int err, struct slice payload)
{
    struct link_fetch f = *CONTAINER_OF(call, struct link_fetch, call);
    struct link_log *k = f.owner;
    struct repl_shard *r;

    CHECK(k == NULL || &k->fetch->call == call);
    mem_free(CONTAINER_OF(call, struct link_fetch, call));
    if (k == NULL)
        return;
    k->fetch = NULL;
    r = k->log->part->r;
    if (err == 0 && may_append(k->log) && f.from == log_end(k->log->log)) {
        err = take_response(k->log, &f, payload);
        payload = SLICE_NONE;
    }
    r->link_problem[0] = '\0';
    if (err == ERR_INELIGIBLE) {
        k->deleted = true;
        list_remove(&k->node);
    } else if (err == ERR_MISMATCH) { /* the request for the next point reports it */
        stop_polling(k, f.point);
    } else if (err != 0) {
        struct slice text = payload.len != 0 ? payload : slice_str(err_text(err));

        snprintf(r->link_problem, sizeof(r->link_problem), "node %u cannot fetch: %.*s", r->node_id,
                 (int)MIN_OF(text.len, (size_t)200), (const char *)text.data);
        k->next_fetch_us = replication_now_us() + RETRY_US;
        if (err == ERR_NO_LEADER &&
            !topo_partition_is_general(topology_view(r->o.topology), k->log->key.partition))
            stop_polling(k, f.point); /* a later point leaves the partition out */
    } else if (list_linked(&k->node)) {
        send_if_due(k, replication_now_us());
    }
}

/* ---- requests ---- */

static void send_if_due(struct link_log *k, uint64_t now)
{
    struct rlog *l = k->log;
    struct fetch_position position = {.key = l->key};
    struct buf request = {0};
    struct cluster_link link;
    size_t bytes;

    if (k->fetch != NULL || now < k->next_fetch_us || !may_append(l))
        return;
    bytes = MAX_OF(k->fetch_bytes, (size_t)FIRST_FETCH_BYTES);
    bytes = MIN_OF(bytes, wan_client_response_max(l->part->r->source));
    k->next_fetch_us = now + POLL_US;
    if (!follower_has_room(l, bytes)) {
        snprintf(l->part->r->link_problem, LINK_PROBLEM_SIZE, "the disk of node %u is full",
                 l->part->r->node_id);
        return;
    }
    position.end = log_end(l->log);
    position.epoch = log_start(l->log) == position.end ? -1 : log_last_epoch(l->log);
    fetch_position_put(&request, &position);
    buf_put_uvarint(&request, bytes);
    topo_cluster_link(topology_view(l->part->r->o.topology), &link);
    buf_put_uvarint(&request, link.history);
    buf_put_u8(&request, position.end != 0 || link.point_ms != 0); /* the first copy begins at the start */
    buf_put_uvarint(&request, (uint64_t)MIN_OF(log_producers_end(l->log), log_start(l->log)));
    k->fetch = mem_alloc(sizeof(*k->fetch));
    *k->fetch = (struct link_fetch){
        .call.done = on_response, .owner = k, .from = position.end, .point = k->wanted_point};
    link_call_source(l->part->r, &l->key, BUS_LOG_READ, buf_slice(&request), bytes, &k->fetch->call);
    buf_fini(&request);
}

void link_fetch_start(struct rlog *l)
{
    struct link_log *k = link_log_of(l);

    if (!list_linked(&k->node))
        list_push_back(&l->part->r->link_polling, &k->node);
    send_if_due(k, replication_now_us());
    replication_arm_soon(l->part->r);
}

void link_fetch_cancel(struct link_log *k)
{
    list_remove(&k->node);
    if (k->fetch != NULL)
        k->fetch->owner = NULL;
    k->fetch = NULL;
}

void link_fetch_soon(struct repl_shard *r, uint64_t now)
{
    LIST_FOREACH (node, &r->link_polling)
        send_if_due(LIST_ENTRY(node, struct link_log, node), now);
    if (!list_empty(&r->link_polling))
        replication_arm_soon(r);
}

void link_fetch_work_done(struct rlog *l)
{
    if (l->link != NULL && l->link->rewinding && l->part->working != WORK_STEP) {
        l->link->rewinding = false;
        l->epoch_start = 0;
        step_resubscribe_followers(l->part);
    }
    if (!l->busy)
        follower_committed(l, true);
}
