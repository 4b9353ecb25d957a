/* Replicates the shared bodies that queue records refer to (log/shared_body.h).
 *
 * A follower, a new leader that pulls and a standby append only batches whose bodies they have. For the others
 * they fetch the bodies from the same node, and then ask for the batches again. Other logs continue meanwhile. */
#include "base/err.h"
#include "base/mem.h"
#include "cluster/replicate/link_private.h"
#include "cluster/replicate/private.h"
#include "cluster/rpc/body_fetch.h"
#include "metrics/metrics.h"

enum { WINDOW_BODIES = 256, WINDOW_BYTES = 16 << 20 }; /* fetched before a log appends again */

/* ---- fetching ---- */

struct awaited_bodies {
    struct body_wait wait;
    struct rlog *log; /* borrowed; owns this */
};

static void call_node(void *shard, const struct body_source *source, struct slice request, size_t len,
                      struct bus_call *call)
{
    const struct log_key key = {.partition = source->partition, .kind = LOG_QUEUE, .id = source->queue_id};

    if (source->node == SOURCE_NODE)
        link_call_source(shard, &key, BUS_BODY_READ, request, len, call);
    else
        replica_call(shard, source->node, &key, BUS_BODY_READ, request, BODY_READ_TIMEOUT_MS, call);
}

struct body_fetcher *bodies_fetcher_new(struct repl_shard *r)
{
    return body_fetcher_new(&(struct body_fetcher_options){r->o.logs, r->o.workers, r->w, call_node, r});
}

/* The bodies stay held until the next append. */
static void on_arrived(struct body_wait *wait, int err)
{
    struct rlog *l = CONTAINER_OF(wait, struct awaited_bodies, wait)->log;
    struct rpart *part = l->part;

    if (err != 0) {
        pieces_cancel(l);
        follower_appended(l, err, 0);
    } else if (pieces_resume(l)) {
        return;
    } else if (rpart_leads_standby(part) && l->link != NULL) {
        l->link->next_fetch_us = 0;
        link_fetch_start(l);
    } else {
        fetcher_report(l, true);
    }
    pull_continue(part);
}

/* Returns the length of the batches before the first one that lacks a body. If that is 0, *missing holds the
 * bodies of the next few batches, which have *ret_bytes. */
static size_t find_missing(struct log_store *store, struct slice batches, struct body_set *missing,
                           uint64_t *ret_bytes)
{
    struct body_ref_iter it;
    struct body_ref ref;

    for (body_ref_iter_init(&it, batches); body_ref_iter_next(&it, &ref);) {
        struct shared_body *body = shared_body_get(store, ref);
        bool is_ready = body == NULL || shared_body_is_ready(body); /* without one, the append fails */

        if (!is_ready && missing->count == 0 && it.batch != batches.data) {
            shared_body_release(body);
            return (size_t)(it.batch - batches.data);
        }
        if (!is_ready) {
            (void)body_set_add(missing, store, ref);
            *ret_bytes += ref.size;
        }
        shared_body_release(body);
        if (it.batch != batches.data && (missing->count >= WINDOW_BODIES || *ret_bytes >= WINDOW_BYTES))
            break;
    }
    return missing->count == 0 ? batches.len : 0;
}

size_t bodies_await(struct rlog *l, uint32_t from, struct slice batches)
{
    struct repl_shard *r = l->part->r;
    struct body_set missing = {0};
    uint64_t bytes = 0;
    size_t ready =
        l->key.kind != LOG_QUEUE ? batches.len : find_missing(r->o.logs, batches, &missing, &bytes);

    if (missing.count == 0)
        return ready;
    if (!follower_has_room(l, bytes)) {
        body_set_fini(&missing);
        follower_appended(l, ERR_NOSPACE, 0);
        return 0;
    }
    bodies_cancel(l);
    l->bodies = mem_alloc(sizeof(*l->bodies));
    *l->bodies = (struct awaited_bodies){
        .wait = {.bodies = missing, .source = {from, l->key.partition, l->key.id}, .done = on_arrived},
        .log = l};
    return body_wait_start(r->body_fetcher, &l->bodies->wait) ? 0 : bodies_await(l, from, batches);
}

bool bodies_are_awaited(const struct rlog *l)
{
    return l->bodies != NULL && body_wait_is_active(&l->bodies->wait);
}

void bodies_cancel(struct rlog *l)
{
    if (l->bodies == NULL)
        return;
    body_wait_fini(&l->bodies->wait);
    mem_free(l->bodies);
    l->bodies = NULL;
}

/* ---- serving ---- */

struct served_read {
    struct bg_job job;
    struct repl_shard *shard;
    struct bus_request *request;
    struct shared_body *body; /* held */
    struct body_read range;
    struct buf bytes;
    int err;
};

static void run_read(struct bg_job *job)
{
    struct served_read *read = CONTAINER_OF(job, struct served_read, job);

    read->err = shared_body_read(read->body, read->range.pos, read->range.len, &read->bytes);
    shared_body_release(read->body);
}

static void read_done(struct bg_job *job)
{
    struct served_read *read = CONTAINER_OF(job, struct served_read, job);
    struct repl_shard *r = read->shard;

    metrics_add(METRIC_SHARED_BODY_SENT_BYTES, read->err == 0 ? read->bytes.len : 0);
    bus_reply(r->o.bus, read->request, read->err, read->err == 0 ? buf_slice(&read->bytes) : SLICE_NONE);
    buf_fini(&read->bytes);
    mem_free(read);
    __atomic_sub_fetch(&r->jobs, 1, __ATOMIC_ACQ_REL);
}

static void note_read(struct repl_shard *r, uint32_t node, const struct body_read *read)
{
    const struct log_key key = {.partition = read->partition, .kind = LOG_QUEUE, .id = read->queue_id};
    struct rpart *part = rpart_find(r, read->partition);
    struct rlog *l = part == NULL ? NULL : rlog_find(r, &key);

    if (l == NULL)
        return;
    session_progress(l, node, (uint64_t)read->pos + read->len);
    if (seed_is(part, node)) /* the log's next batches wait for the throttle */
        seed_pay(r, read->len);
}

void bodies_handle_read(void *arg, const struct bus_peer *from, struct bus_request *req, struct slice payload)
{
    struct repl_shard *r = requests_shard(arg);
    struct served_read read = {
        .job = {.run = run_read, .done = read_done, .reply_to = r->w}, .shard = r, .request = req};
    int err = r->stopping ? ERR_AGAIN : body_read_decode(payload, &read.range);

    if (req == NULL)
        return;
    read.body = err != 0 ? NULL : shared_body_get(r->o.logs, read.range.ref);
    if (read.body == NULL || !shared_body_has_file(read.body)) {
        shared_body_release(read.body);
        bus_reply(r->o.bus, req, err != 0 ? err : ERR_NO_BODY, SLICE_NONE);
        return;
    }
    note_read(r, from->node_id, &read.range);
    __atomic_add_fetch(&r->jobs, 1, __ATOMIC_ACQ_REL);
    bg_submit(r->o.workers, BG_TRANSFER,
              &((struct served_read *)memcpy(mem_alloc(sizeof(read)), &read, sizeof(read)))->job);
}
