/* Applies a sink batch on the leader of its keys, then waits for the commit. Each short step locks the
 * partition and logs its key changes atomically with the new mark. A duplicate batch changes nothing, but
 * still waits for the commit. */
#include <inttypes.h>

#include "base/diag.h"
#include "cluster/bus/shards.h"
#include "server/topic_to_keys/sink_private.h"

enum {
    STEP_RECORDS = 256,
    STEP_BYTES = 256 << 10,
    APPLYING_MAX = 64 << 20, /* pending batch bytes; beyond it, senders retry */
};

struct applying {
    struct list node;
    struct sinks *all;
    struct buf bytes;
    struct sink_batch_head head; /* this and `rest` borrow from `bytes` */
    struct reader rest;
    struct bus_request *request; /* NULL: a local batch */
    void (*done)(void *arg, int err);
    void *arg;
    struct io_timer next;
    struct partition_park park;
    struct log_commit commit;
    struct sink_mark primary_mark; /* as of this step */
    uint32_t truncations;
    int32_t epoch; /* like `truncations`, as of the first step */
    bool begun;
};

void sink_apply_cancel(struct applying *a)
{
    list_remove(&a->node);
    io_timer_stop(a->all->worker, &a->next);
    partition_park_cancel(&a->park);
    log_commit_cancel(&a->commit);
    a->all->applying_bytes -= a->bytes.len;
    buf_fini(&a->bytes);
    mem_free(a);
}

static void finish(struct applying *a, int err)
{
    void (*done)(void *arg, int err) = a->done;
    void *arg = a->arg;

    if (a->request != NULL)
        bus_reply(a->all->bus, a->request, err, SLICE_NONE);
    sink_apply_cancel(a);
    if (done != NULL)
        done(arg, err);
}

static void committed(struct log_commit *commit, int err)
{
    finish(CONTAINER_OF(commit, struct applying, commit), err);
}

static enum sink_fault fault_of(int err)
{
    if (err == 0)
        return SINK_OK;
    if (err == ERR_SYNTAX)
        return SINK_NOT_JSON;
    return err == ERR_WRONG_TYPE ? SINK_WRONG_TYPE : err == ERR_TOO_LARGE ? SINK_TOO_LARGE : SINK_NOT_INTEGER;
}

static void count(const struct applying *a, const struct sink_item *item, int64_t now_ms,
                  struct sink_counts *counts)
{
    if (item->fault == SINK_OK) {
        counts->applied++;
        return;
    }
    counts->skipped++;
    counts->last_ms = (uint64_t)now_ms;
    counts->last_index = a->head.index;
    counts->last_offset = (uint64_t)item->mark.offset;
    counts->last_fault = item->fault;
    DIAG_EVERY(DIAG_WARN, "a sink skips a record", "topic=%.*s index=%u offset=%" PRId64 " reason=\"%s\"",
               (int)a->head.topic.len, (const char *)a->head.topic.data, a->head.index, item->mark.offset,
               sink_fault_text(item->fault));
}

/* A change of the key layout can interrupt a window that only some partitions have applied. */
static bool applied_in_other_layout(const struct applying *a, struct kv_ctx kv, const struct sink_item *item)
{
    const struct sink_batch_head *h = &a->head;
    uint32_t shard;

    if (!h->primary || item->fault != SINK_OK)
        return !sink_mark_before(a->primary_mark, item->mark);
    kv.db = KV_DB_INTERNAL;
    shard = partitions_shard_of_key(a->all->server->partitions, item->write.key);
    return !sink_mark_before(sink_store_shard_mark(&kv, h->topic_id, h->index, shard), item->mark);
}

/* Stops before a record that cannot be applied yet. */
static int apply_items(struct applying *a, struct kv_ctx *kv, struct sink_mark *mark,
                       struct sink_counts *counts)
{
    const uint8_t *began = a->rest.p;

    for (unsigned n = 0; n < STEP_RECORDS && a->rest.p - began < STEP_BYTES; n++) {
        struct sink_item item;

        if (reader_left(&a->rest) == 0)
            break;
        if (!sink_item_get(&a->rest, &item))
            return ERR_MALFORMED;
        if (item.fault == SINK_OK &&
            partitions_index_of_key(a->all->server->partitions, item.write.key) != a->head.partition)
            return ERR_AGAIN; /* a split has moved the key; the mark says nothing about it */
        if (!sink_mark_before(*mark, item.mark))
            continue;
        if (applied_in_other_layout(a, *kv, &item))
            continue;
        if (item.fault == SINK_OK) {
            int err = key_write_apply(a->all->server->resp, kv, &item.write);

            if (err == ERR_NOMEM || err == ERR_NOSPACE || err == ERR_BUSY)
                return err;
            item.fault = fault_of(err);
        }
        count(a, &item, kv->now_ms, counts);
        *mark = item.mark;
    }
    return 0;
}

static int apply_locked(struct applying *a, struct partition_guard *g)
{
    const struct sink_batch_head *h = &a->head;
    struct resp_front *resp = a->all->server->resp;
    struct sink_mark before = sink_store_mark(&g->kv, h->topic_id, h->index, h->primary), mark = before;
    struct sink_counts was = sink_store_counts(&g->kv, h->topic_id), counts = was;
    int err;

    /* Earlier steps may have been rolled back, and the mark must not skip their records. */
    if (a->begun && (a->truncations != partition_cuts(g->p) || a->epoch != partition_epoch(g->p)))
        return ERR_NOT_LEADER;
    a->begun = true;
    a->truncations = partition_cuts(g->p);
    a->epoch = partition_epoch(g->p);
    if (!partition_quorum_ok(g->p))
        return ERR_NO_REPLICAS;
    if (!partition_allows(g->p, KEYS_SINK))
        return ERR_READ_ONLY;
    if (h->primary != partitions_in_primary_mode(a->all->server->partitions) || !partition_has_slots(g->p))
        return ERR_AGAIN;
    a->primary_mark = sink_store_mark(&g->kv, h->topic_id, h->index, true);
    g->kv.db = key_write_database(resp);
    err = apply_items(a, &g->kv, &mark, &counts);
    g->kv.db = KV_DB_INTERNAL;
    if (sink_mark_before(before, mark)) {
        sink_store_set_mark(&g->kv, h->topic_id, h->index, h->primary, mark);
        sink_store_set_counts(&g->kv, h->topic_id, h->topic, &counts);
        __atomic_fetch_add(&a->all->metrics.applied, counts.applied - was.applied, __ATOMIC_RELAXED);
        __atomic_fetch_add(&a->all->metrics.skipped, counts.skipped - was.skipped, __ATOMIC_RELAXED);
    }
    return err;
}

static void apply_step(struct applying *a)
{
    struct partitions *partitions = a->all->server->partitions;
    struct partition_guard g;
    int err = ERR_MALFORMED, left;

    if (a->head.partition < partitions_count(partitions))
        err = partition_enter(partitions_get(partitions, a->head.partition), KV_DB_INTERNAL, &a->park, &g);
    if (err == ERR_PARKED)
        return;
    if (err == 0) {
        err = apply_locked(a, &g);
        left = partition_leave(&g);
        err = left != 0 ? left : err;
    }
    if (err != 0) {
        finish(a, err);
    } else if (reader_left(&a->rest) != 0) {
        io_timer_start(a->all->worker, &a->next, 0, 0);
    } else {
        log_commit_since(&a->commit, g.mark);
        log_commit_add_synced(&a->commit, g.main, partition_guard_end(&g));
        if (log_commit_arm(&a->commit))
            finish(a, 0);
    }
}

static void on_timer(struct worker *w, struct io_timer *t)
{
    (void)w;
    apply_step(CONTAINER_OF(t, struct applying, next));
}

static void unparked(struct worker *w, struct partition_park *park)
{
    (void)w;
    apply_step(CONTAINER_OF(park, struct applying, park));
}

struct applying *sink_apply(struct sinks *all, struct slice batch, void (*done)(void *arg, int err),
                            void *arg)
{
    struct applying *a = mem_alloc(sizeof(*a));

    *a = (struct applying){
        .all = all, .done = done, .arg = arg, .park = {.worker = all->worker, .retry = unparked}};
    buf_put_slice(&a->bytes, batch);
    a->rest = reader_of(buf_slice(&a->bytes));
    if (!sink_batch_head_get(&a->rest, &a->head))
        a->head.partition = UINT32_MAX;
    all->applying_bytes += batch.len;
    list_push_back(&all->applying, &a->node);
    log_commit_init(&a->commit, all->worker, committed);
    io_timer_init(&a->next, on_timer);
    io_timer_start(all->worker, &a->next, 0, 0);
    return a;
}

/* Another node's batch on its way from the data thread, which must not parse and apply values. */
struct received_batch {
    struct mail mail;
    struct sinks *all;
    struct bus_request *request;
    struct buf bytes;
};

static void apply_received(struct worker *w, struct mail *mail)
{
    struct received_batch *b = CONTAINER_OF(mail, struct received_batch, mail);
    struct sinks *all = b->all;

    (void)w;
    if (!all->started || all->stopped || all->applying_bytes > APPLYING_MAX)
        bus_reply(all->bus, b->request, ERR_BUSY, SLICE_NONE);
    else
        sink_apply(all, buf_slice(&b->bytes), NULL, NULL)->request = b->request;
    __atomic_sub_fetch(&all->received_bytes, b->bytes.len, __ATOMIC_RELAXED);
    buf_fini(&b->bytes);
    mem_free(b);
}

static void on_request(void *arg, const struct bus_peer *from, struct bus_request *request,
                       struct slice payload)
{
    struct sinks *all = arg;
    struct received_batch *b;

    (void)from;
    if (request == NULL)
        return;
    if (all->refuses_batches || __atomic_load_n(&all->received_bytes, __ATOMIC_RELAXED) > APPLYING_MAX) {
        bus_reply(all->bus, request, ERR_BUSY, SLICE_NONE);
        return;
    }
    b = mem_alloc(sizeof(*b));
    *b = (struct received_batch){.mail.deliver = apply_received, .all = all, .request = request};
    buf_put_slice(&b->bytes, payload);
    __atomic_add_fetch(&all->received_bytes, payload.len, __ATOMIC_RELAXED);
    worker_post(all->worker, &b->mail);
}

static void refuse_batches(struct worker *w, void *all)
{
    (void)w;
    ((struct sinks *)all)->refuses_batches = true;
}

void sink_apply_stop_listening(struct sinks *all)
{
    worker_run(bus_shard_worker(all->bus, 0), refuse_batches, all);
}

void sink_apply_listen(struct sinks *all)
{
    bus_handle(all->bus, BUS_SINK_APPLY, on_request, all);
}

void sink_apply_stop(struct sinks *all)
{
    LIST_FOREACH_SAFE (n, &all->applying)
        finish(LIST_ENTRY(n, struct applying, node), ERR_CLOSED);
}
