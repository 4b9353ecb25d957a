/* This node's part of a task:
 *
 *   1. On a background thread, check that it serves the partitions, and index their earlier writes.
 *   2. Run the task, and check again.
 *   3. On the worker, wait until what was read or deleted is committed, if kv.ack demands that. */
#include "base/backoff.h"
#include "base/clock.h"
#include "base/mem.h"
#include "cluster/search/private.h"
#include "config/config.h"
#include "io/blocking.h"
#include "kv/change_hook.h"
#include "partition/pause.h"
#include "partition/purpose.h"
#include "partition/standby.h"
#include "config/database_settings.h"
#include "search/execute.h"

enum { INFO_WAIT_MS = 100, COMMIT_POLL_MS = 100, DELETE_ROOM = 4096 };

static struct local_query *query_of(const struct search_source *s)
{
    return CONTAINER_OF(s, struct local_query, budget.source);
}

static struct search_error *error_of(struct local_query *q)
{
    return &q->budget.source.meter.error;
}

static struct partition *partition_at(const struct local_query *q, uint32_t index)
{
    return partitions_get(q->service->o.partitions, index);
}

static bool fail_attempt(struct local_query *q, uint32_t partition, int err)
{
    if (!search_failed(error_of(q)))
        q->err = ERR_AGAIN;
    return search_fail(error_of(q), SEARCH_UNAVAILABLE, partition, err_text(err));
}

/* Enters as a client would, and waits for the lock. */
static int enter_as_client(struct local_query *q, uint32_t index, bool writes)
{
    struct backoff busy = {.deadline_us = clock_mono_us() + 1000000};
    int err;

    do
        err = (writes ? partition_enter : partition_enter_for_read)(
            partition_at(q, index), q->task->entry->definition.db, NULL, &q->guard);
    while (err == ERR_BUSY && search_meter_add(&q->budget.source.meter, SEARCH_METER_INTERVAL) &&
           backoff_sleep(&busy, 200, 10000));
    return err;
}

static bool serves(struct local_query *q, uint32_t index)
{
    int err;

    if (partition_may(partition_at(q, index), TO_SEARCH))
        return true;
    err = enter_as_client(q, index, false);
    if (err == 0)
        err = partition_leave(&q->guard);
    return err == 0 || fail_attempt(q, index, err);
}

static bool serves_all(struct local_query *q, struct search_layout layout)
{
    for (uint32_t i = 0; i < q->count; i++)
        if (q->all[i].is_covered && !serves(q, i))
            return false;
    if (layout.fingerprint == q->fingerprint && search_layout_is_current(q->service, layout))
        return true;
    q->err = ERR_AGAIN;
    return search_fail(error_of(q), "TRYAGAIN slots are moving");
}

static bool read_partitions(struct local_query *q)
{
    uint32_t held = 0;

    q->count = q->service->indexer_count;
    q->all = mem_calloc(q->count, sizeof(*q->all));
    for (struct reader r = reader_of(q->partitions); reader_left(&r) != 0; q->covered++) {
        uint64_t index = reader_uvarint(&r);

        if (r.bad || index >= q->count)
            return fail_attempt(q, (uint32_t)index, ERR_NOT_FOUND);
        q->all[index].is_covered = true;
    }
    for (uint32_t i = 0; !q->is_alone && i < q->count; i++)
        held +=
            partition_role(partition_at(q, i)) != PARTITION_NONE && partition_has_slots(partition_at(q, i));
    q->budget.source.share = held > q->covered ? (double)q->covered / held : 1;
    return true;
}

/* FT.INFO reports a scan in progress instead of waiting for it. */
static bool catch_up(struct local_query *q)
{
    bool is_info = q->task->kind == SEARCH_TASK_INFO;
    uint64_t until_us = q->budget.began_us + (is_info ? INFO_WAIT_MS : SEARCH_WAIT_MS) * 1000;

    for (uint32_t i = 0; i < q->count; i++)
        q->all[i].mark = indexer_mark(q->service->indexers[i]);
    for (uint32_t i = 0; i < q->count; i++) {
        struct indexer *x = q->service->indexers[i];
        int err = 0;

        while (q->all[i].is_covered &&
               (err = indexer_catch_up(x, q->task->entry, q->all[i].mark)) == ERR_MORE) {
            search_service_wake(q->service); /* for the new vectors */
            if (!search_meter_add(&q->budget.source.meter, SEARCH_METER_INTERVAL))
                return false;
            if (clock_mono_us() > until_us && (!is_info || indexer_has_drained(x, q->all[i].mark)))
                break;
        }
        if (err == ERR_AGAIN)
            return fail_attempt(q, i, err);
        if (err == ERR_MORE && !is_info)
            return search_fail(error_of(q),
                               "TRYAGAIN the index is still being built; FT.INFO shows the progress");
        if (err == ERR_NOMEM && !is_info)
            return search_fail(error_of(q), "OOM the index is incomplete, because a node has no memory left");
    }
    return true;
}

static bool queue_stale(void *query, uint32_t partition, struct slice key)
{
    struct local_query *q = query;

    if (partition >= q->count || !q->all[partition].is_covered)
        return false;
    indexer_expire_fields(q->service->indexers[partition], key, q->budget.source.now_ms);
    return true;
}

/* The expiry of a hash field counts as an earlier write, although the field may not be deleted yet. */
static bool update_index(struct local_query *q)
{
    struct search_source *source = &q->budget.source;

    source->now_ms = clock_wall_ms();
    while (catch_up(q)) {
        int64_t now_ms = clock_wall_ms(); /* it may have been set back */

        source->now_ms = MIN_OF(source->now_ms, now_ms);
        if (!search_index_each_stale(q->task->entry->index, source->now_ms, queue_stale, q))
            return true;
        if (clock_mono_us() > q->budget.began_us + SEARCH_WAIT_MS * 1000)
            return search_fail(error_of(q), "TRYAGAIN expired hash fields are being removed from the index");
    }
    return false;
}

/* ---- the source ---- */

/* A split or a change of the mode leaves copies in partitions that do not own the slot. */
static bool covers(const struct search_source *s, uint32_t partition, uint32_t slot)
{
    const struct local_query *q = query_of(s);

    return partition < q->count && q->all[partition].is_covered &&
           partitions_index_of_slot(q->service->o.partitions, slot) == partition;
}

static struct kv_ctx *enter(struct search_source *s, uint32_t partition, bool *ret_changed)
{
    struct local_query *q = query_of(s);
    int err = indexer_enter(partition_at(q, partition), q->task->entry->definition.db, &q->guard);

    if (err != 0) {
        fail_attempt(q, partition, err);
        return NULL;
    }
    *ret_changed = indexer_mark(q->service->indexers[partition]).changes != q->all[partition].mark.changes;
    return &q->guard.kv;
}

static void leave(struct search_source *s)
{
    (void)partition_leave(&query_of(s)->guard);
}

static bool waits_for_reads(const struct local_query *q)
{
    return config_ack_of(q->service->o.config, 0) >= CONFIG_ACK_QUORUM &&
           !partitions_are_standby(q->service->o.partitions);
}

static int delete_locked(struct local_query *q, struct slice key)
{
    const struct search_service_options *o = &q->service->o;
    struct partition_guard *g = &q->guard;
    int err;

    if (waits_for_reads(q) && !partition_quorum_ok(g->p))
        return ERR_NO_REPLICAS;
    if ((partition_pauses(g->p) & PAUSED_CLIENT_WRITES) || kv_tap_blocks(g->kv.kv, g->kv.db, key) ||
        partitions_index_of_key(o->partitions, key) != partition_index(g->p))
        return ERR_BUSY;
    err = log_append_prepare(g->main, key.len + DELETE_ROOM);
    if (err == 0 && kv_key_type(&g->kv, key) == (q->task->entry->schema->on_json ? KV_JSON : KV_HASH) &&
        kv_key_del(&g->kv, key))
        o->deleted(o->arg, &g->kv, key);
    return err;
}

static void delete_document(struct search_source *s, uint32_t partition, struct slice key)
{
    struct local_query *q = query_of(s);
    int err = enter_as_client(q, partition, true);

    if (err == 0) {
        int refusal = delete_locked(q, key);

        err = partition_leave(&q->guard);
        err = err != 0 ? err : refusal;
    }
    if (err != 0)
        fail_attempt(q, partition, err);
}

static void put_info(struct local_query *q)
{
    const struct catalog_entry *e = q->task->entry;
    struct search_info info = {.partitions = q->covered, .stats = search_index_stats(e->index)};
    uint64_t *sums[] = {&info.stats.added, &info.stats.postings, &info.stats.words, &info.stats.key_bytes,
                        &info.stats.vector_bytes};
    uint64_t held = info.stats.documents;

    /* The status comes first, so that a finished scan implies a complete count. */
    for (uint32_t i = 0; i < q->count; i++)
        if (q->all[i].is_covered)
            indexer_add_status(q->service->indexers[i], e, &info.status);
    info.stats.documents = search_count_documents(e->index, &q->budget.source);
    for (size_t i = 0; i < ARRAY_LEN(sums) && info.stats.documents < held; i++)
        *sums[i] = (uint64_t)((double)*sums[i] * (double)info.stats.documents / (double)held);
    search_put_info(&q->out, &info);
}

static void execute(struct local_query *q)
{
    const struct search_task *t = q->task;
    struct search_source *source = &q->budget.source;
    struct reader arguments = reader_of(buf_slice(&t->arguments));
    const struct search_field *f;

    source->now_ms = clock_wall_ms();
    source->covers = covers;
    source->is_alone = q->is_alone;
    source->enter = enter;
    source->leave = leave;
    query_budget_limit(&q->budget, t);
    if (t->request != NULL)
        search_execute(t->entry->index, t->request, source, &q->out);
    else if (t->kind == SEARCH_TASK_INFO)
        put_info(q);
    else if (t->kind == SEARCH_TASK_DELETE)
        search_each_document(t->entry->index, source, delete_document);
    else if ((f = search_schema_field(t->entry->schema, reader_lslice(&arguments))) == NULL ||
             f->type != SEARCH_TAG)
        search_fail(error_of(q), f == NULL ? "No such field" : "Not a tag field");
    else
        search_list_tags(t->entry->index, f, source, &q->out);
}

/* The index was complete throughout, unless it was dropped, or its keys were replaced or left out for lack of memory. */
static void verify(struct local_query *q)
{
    struct catalog_entry *current = search_service_find(q->service, q->task->entry->definition.name);

    for (uint32_t i = 0; i < q->count; i++) {
        struct indexer_mark now = indexer_mark(q->service->indexers[i]);

        if (q->all[i].is_covered &&
            (current != q->task->entry || now.resets != q->all[i].mark.resets ||
             (now.omissions != q->all[i].mark.omissions && q->task->kind != SEARCH_TASK_INFO)))
            fail_attempt(q, i, ERR_AGAIN);
    }
    catalog_entry_unref(current);
}

static void run(struct bg_job *job)
{
    struct local_query *q = CONTAINER_OF(job, struct local_query, job);
    struct search_layout layout = search_layout(q->service);
    struct search_error *e = error_of(q);

    query_budget_begin(&q->budget, q->service);
    if (search_task_parse(q->task, e) && read_partitions(q) && serves_all(q, layout) && update_index(q))
        execute(q);
    if (!search_failed(e) && serves_all(q, layout))
        verify(q);
    if (!search_failed(e) && q->then != NULL)
        q->then(q);
    if (search_failed(e)) {
        q->err = q->err == ERR_AGAIN || q->service->is_stopping ? ERR_AGAIN : ERR_INVALID;
        buf_fini(&q->out);
        buf_put_str(&q->out, e->text);
    }
    query_budget_end(&q->budget);
}

/* ---- on the worker ---- */

static void committed(struct log_commit *c, int err)
{
    struct local_query *q = CONTAINER_OF(c, struct local_query, commit);

    io_timer_stop(q->job.reply_to, &q->timer);
    if (err != 0) {
        q->err = ERR_AGAIN;
        buf_clear(&q->out);
        buf_printf(&q->out, "CLUSTERDOWN the searched data is not committed: %s", err_text(err));
    }
    mem_free(q->all);
    q->done(q);
}

static void poll_commit(struct worker *w, struct io_timer *t)
{
    struct local_query *q = CONTAINER_OF(t, struct local_query, timer);

    if (q->service->is_stopping || worker_now_us(w) > q->commit_deadline_us) {
        log_commit_cancel(&q->commit);
        committed(&q->commit, ERR_TIMEOUT);
    }
}

static void await_commit(struct bg_job *job)
{
    struct local_query *q = CONTAINER_OF(job, struct local_query, job);
    const struct config *config = q->service->o.config;
    bool synced = config_ack_of(config, 0) == CONFIG_ACK_SYNCED;
    bool waits = waits_for_reads(q) || (q->task->kind == SEARCH_TASK_DELETE &&
                                        CONFIG_GET(config, log_fsync) == CONFIG_FSYNC_ALWAYS);

    for (uint32_t i = 0; waits && q->err == 0 && i < q->count; i++) {
        struct log *log = q->all[i].is_covered ? partition_main_log(partition_at(q, i)) : NULL;

        if (log != NULL && (synced ? log_synced(log) < log_end(log) : !log_committed(log, log_end(log))))
            (synced ? log_commit_add_synced : log_commit_add)(&q->commit, log, log_end(log));
    }
    if (log_commit_arm(&q->commit)) {
        committed(&q->commit, 0);
        return;
    }
    q->commit_deadline_us = worker_now_us(job->reply_to) + SEARCH_WAIT_MS * 1000;
    io_timer_start(job->reply_to, &q->timer, COMMIT_POLL_MS, COMMIT_POLL_MS);
}

void local_query_start(struct local_query *q, struct worker *w)
{
    log_commit_init(&q->commit, w, committed);
    io_timer_init(&q->timer, poll_commit);
    q->job = (struct bg_job){.reply_to = w, .run = run, .done = await_commit};
    bg_submit(q->service->o.workers, BG_QUERY, &q->job);
}
