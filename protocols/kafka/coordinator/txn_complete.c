/* Completes transactions: commits the decision, commits a marker in every target, then records the
 * completion. Also the coordinator's periodic work: it aborts timed-out transactions and resumes completions
 * that failed or that the previous coordinator started. */
#include "partition/purpose.h"
#include "protocols/kafka/coordinator/txn.h"

#include "base/diag.h"
#include "base/mem.h"
#include "metrics/metrics.h"
#include "partition/standby.h"
#include "stream/txn_offsets.h"

#define MARKERS_KEPT_MS 86400000 /* in groups: longer than any RPC or verification lives */

static int64_t max_idle_ms(const struct kafka_front *f)
{
    return CONFIG_GET(f->options.config, kafka_transactional_id_expiration_ms);
}

/* Only this leader knows whether its election may have lost records, so it logs that for later leaders. */
static void log_lossy_election(const struct kafka_front *f, struct partition_guard *g)
{
    int32_t epoch = partition_lossy_epoch(g->p);

    if (!g->stale && epoch != 0 && epoch == partition_epoch(g->p) && !log_store_sync_always(f->options.logs))
        txn_begin_era(&g->kv, epoch);
    if (partition_promotion_epoch(g->p) != 0)
        txn_begin_era(&g->kv, partition_promotion_epoch(g->p));
}

bool kafka_txn_load(const struct kafka_front *f, struct partition_guard *g, struct slice id, struct txn *ret)
{
    log_lossy_election(f, g);
    return txn_load(&g->kv, id, max_idle_ms(f), ret);
}

void kafka_txn_watch(struct kafka_front *f, struct partition_guard *g, const struct txn *t)
{
    struct kafka_txn_part *part = &f->txn_parts[partition_index(g->p)];
    int64_t due_ms = txn_is_decided(t) ? g->fx.now_ms + RPC_RETRY_FOR_MS : t->started_ms + t->timeout_ms;

    if (due_ms < part->due_ms)
        part->due_ms = due_ms;
}

/* ---- completion ---- */

static bool all_marked(const struct kafka_rpcs *markers)
{
    for (unsigned i = 0; i < markers->count; i++) {
        int16_t code = markers->results[i]->code;

        /* A target with a later producer epoch has no open part of this transaction. */
        if (code != 0 && code != KAFKA_ERR_INVALID_PRODUCER_EPOCH)
            return false;
    }
    return true;
}

/* Each after_* function continues from the named step and returns true if no RPC is left to wait for. */
static bool after_markers(struct txn_ending *e)
{
    if (!all_marked(&e->markers))
        return true;
    e->order.kind = RPC_COMPLETE;
    kafka_rpcs_fini(&e->step);
    kafka_rpcs_add(&e->step, &e->order);
    return kafka_rpcs_start(&e->step);
}

static bool after_decision(struct txn_ending *e)
{
    e->decided = e->step.results[0]->code == 0;
    return !e->decided || (kafka_rpcs_start(&e->markers) && after_markers(e));
}

static void finish(struct txn_ending *e)
{
    if (e->done != NULL)
        e->done(e);
    kafka_ending_free(e);
}

static void step_done(struct kafka_rpcs *step)
{
    struct txn_ending *e = CONTAINER_OF(step, struct txn_ending, step);

    if (e->order.kind == RPC_COMPLETE || after_decision(e))
        finish(e);
}

static void markers_done(struct kafka_rpcs *markers)
{
    struct txn_ending *e = CONTAINER_OF(markers, struct txn_ending, markers);

    if (after_markers(e))
        finish(e);
}

static void add_marker(const struct txn_target *target, void *arg)
{
    struct txn_ending *e = arg;

    kafka_rpcs_add(&e->markers,
                   &(struct rpc_args){.kind = RPC_MARK, .target = *target, .marker = e->order.marker});
}

struct txn_ending *kafka_ending_new(struct kafka_front *f, struct partition_guard *g, const struct txn *t)
{
    struct txn_ending *e = mem_zalloc(sizeof(*e) + t->id.len);

    memcpy(e + 1, t->id.data, t->id.len);
    e->producer = t->producer;
    e->order = (struct rpc_args){
        .kind = RPC_DECIDED,
        .id = slice_of(e + 1, t->id.len),
        .marker = {.producer_id = t->marked.id,
                   .producer_epoch = t->marked.epoch,
                   .commit = t->state == TXN_PREPARE_COMMIT,
                   .coordinator_epoch = partition_epoch(g->p),
                   .decided_ms = t->decided_ms},
    };
    kafka_rpcs_init(&e->step, f, worker_current(), step_done);
    kafka_rpcs_init(&e->markers, f, worker_current(), markers_done);
    e->step.only_here = true;
    kafka_rpcs_add(&e->step, &e->order);
    txn_each_target(&g->kv, t, add_marker, e);
    kafka_txn_watch(f, g, t);
    return e;
}

bool kafka_ending_start(struct txn_ending *e)
{
    return kafka_rpcs_start(&e->step) && after_decision(e);
}

void kafka_ending_free(struct txn_ending *e)
{
    if (e == NULL)
        return;
    kafka_rpcs_fini(&e->step);
    kafka_rpcs_fini(&e->markers);
    mem_free(e);
}

/* ---- periodic work ---- */

struct due_scan {
    int64_t now_ms, next_ms;
    bool first, resumes;
    struct buf due; /* lslice ids */
};

static void check_due(struct slice id, int64_t due_ms, void *arg)
{
    struct due_scan *l = arg;
    bool decided = due_ms == 0, due = decided ? l->resumes : due_ms <= l->now_ms;

    if (due || l->first) /* an open transaction may have lost records */
        buf_put_lslice(&l->due, id);
    if (!due)
        l->next_ms = MIN_OF(l->next_ms, decided ? l->now_ms + RPC_RETRY_FOR_MS : due_ms);
}

static void collect_due(struct kafka_front *f, struct partition_guard *g, uint64_t now_us,
                        struct list *endings)
{
    struct kafka_txn_part *part = &f->txn_parts[partition_index(g->p)];
    struct due_scan l = {.now_ms = g->fx.now_ms, .next_ms = INT64_MAX};
    struct txn t;

    log_lossy_election(f, g);
    l.first = part->epoch != partition_epoch(g->p);
    l.resumes = l.first || now_us >= part->resume_us;
    if (l.resumes)
        part->resume_us = now_us + RPC_RETRY_FOR_MS * 1000 / 2;
    txn_each_incomplete(&g->kv, check_due, &l);
    part->epoch = partition_epoch(g->p);
    part->due_ms = l.next_ms;
    for (struct reader r = reader_of(buf_slice(&l.due)); reader_left(&r) != 0;) {
        if (kafka_txn_load(f, g, reader_lslice(&r), &t) && t.state == TXN_ONGOING &&
            (t.stale_era || t.started_ms + t.timeout_ms <= l.now_ms)) {
            DIAG_EVERY(DIAG_INFO, "a transaction is aborted", "producer=%lld timeout_ms=%d why=\"%s\"",
                       (long long)t.producer.id, t.timeout_ms,
                       t.stale_era ? "some of its records may be lost" : "it has timed out");
            txn_time_out(&g->kv, &t);
            metrics_add(METRIC_TXN_TIMED_OUT, 1);
        }
        if (txn_is_decided(&t))
            list_push_back(endings, &kafka_ending_new(f, g, &t)->node);
    }
    buf_fini(&l.due);
}

void kafka_txns_tick(struct kafka_front *f, struct worker *w)
{
    for (uint32_t i = 0; i < f->partition_count; i++) {
        struct partition *p = partitions_get(f->options.partitions, i);
        struct kafka_txn_part *part = &f->txn_parts[i];
        struct partition_guard g;
        struct list endings;
        int err;

        if (partition_role(p) != PARTITION_LEADER ||
            (part->epoch == partition_epoch(p) && part->due_ms > worker_wall_ms(w)) ||
            partition_enter(p, PARTITION_NO_KEYS, NULL, &g) != 0)
            continue;
        list_init(&endings);
        collect_due(f, &g, worker_now_us(w), &endings);
        err = partition_leave(&g);
        for (struct list *n; (n = list_pop_front(&endings)) != NULL;) {
            struct txn_ending *e = LIST_ENTRY(n, struct txn_ending, node);

            if (err != 0 || kafka_ending_start(e))
                kafka_ending_free(e);
        }
    }
}

void kafka_txns_forget(struct kafka_front *f)
{
    for (uint32_t i = 0; i < f->partition_count; i++) {
        struct partition *p = partitions_get(f->options.partitions, i);
        uint64_t cursor = 0;

        do {
            struct partition_guard g;
            uint64_t from = cursor;

            if (partition_state(p) != PARTITION_OPEN)
                break;
            partition_enter_background(p, PARTITION_NO_KEYS, &g);
            cursor = 0;
            if (partition_may(p, TO_MAINTAIN)) {
                (void)txn_offsets_expire(&g.kv, from, g.fx.now_ms - MARKERS_KEPT_MS);
                cursor = txn_expire_ids(&g.kv, from, max_idle_ms(f));
            }
            (void)partition_leave(&g);
        } while (cursor != 0);
    }
}
