#include "base/backoff.h"
#include "base/vec.h"
#include "cluster/rpc/leader_call.h"
#include "cluster/search/private.h"
#include "io/blocking.h"

/* Retries last longer than a failover with default settings. */
enum { RETRY_FOR_MS = 10000, RETRY_FIRST_MS = 4, RETRY_MAX_MS = 100, WATCH_MS = 50 };

/* One leader's part of an attempt. */
struct part {
    struct local_query query; /* also describes a remote one, and takes its result */
    struct coordinator *coordinator;
    struct leader leader; /* of its first partition */
    struct buf partitions, request;
    uint64_t request_id;
    struct leader_call call;
};

struct coordinator {
    struct search_service *service;
    struct search_scatter *owner;
    struct worker *worker;
    struct part *parts; /* owned */
    uint32_t count, cap, pending;
    struct search_error error;
    struct backoff backoff;
    struct io_timer retry;
    struct bg_job merge_job;
};

static bool is_abandoned(const struct coordinator *c)
{
    return c->service->is_stopping || c->owner->task.is_cancelled;
}

static void end_attempt(struct coordinator *c)
{
    for (uint32_t i = 0; i < c->count; i++) {
        buf_fini(&c->parts[i].query.out);
        buf_fini(&c->parts[i].partitions);
        buf_fini(&c->parts[i].request);
    }
    c->count = 0;
}

static void finish(struct coordinator *c)
{
    end_attempt(c);
    c->owner->done(c->owner, search_failed(&c->error) ? c->error.text : NULL);
    search_query_end(c->service);
    mem_free(c->parts);
    mem_free(c);
}

static void retry_later(struct coordinator *c)
{
    end_attempt(c);
    if (c->backoff.deadline_us == 0)
        c->backoff.deadline_us = worker_now_us(c->worker) + RETRY_FOR_MS * 1000;
    io_timer_start(c->worker, &c->retry, backoff_next_ms(&c->backoff, RETRY_FIRST_MS, RETRY_MAX_MS), 0);
}

/* ---- merging ---- */

static void merge(struct coordinator *c, struct search_meter *m)
{
    struct slice *parts = mem_calloc(c->count, sizeof(*parts));

    for (uint32_t i = 0; i < c->count; i++)
        parts[i] = buf_slice(&c->parts[i].query.out);
    c->owner->merge(c->owner, parts, c->count, m);
    mem_free(parts);
}

static void merge_only_part(struct local_query *q)
{
    merge(CONTAINER_OF(q, struct part, query)->coordinator, &q->budget.source.meter);
}

static void run_merge(struct bg_job *job)
{
    struct coordinator *c = CONTAINER_OF(job, struct coordinator, merge_job);
    struct query_budget budget;

    query_budget_begin(&budget, c->service);
    if (search_task_parse(&c->owner->task, &budget.source.meter.error)) {
        query_budget_limit(&budget, &c->owner->task);
        merge(c, &budget.source.meter);
    }
    c->error = budget.source.meter.error;
    query_budget_end(&budget);
}

static void merged(struct bg_job *job)
{
    finish(CONTAINER_OF(job, struct coordinator, merge_job));
}

/* ---- attempts ---- */

static bool note_error(struct coordinator *c, int err)
{
    for (const struct part *p = c->parts; p < c->parts + c->count; p++)
        if (p->query.err == err)
            return !search_fail(&c->error, "%.*s", (int)p->query.out.len, (const char *)p->query.out.data);
    return false;
}

static void part_done(struct local_query *q)
{
    struct coordinator *c = CONTAINER_OF(q, struct part, query)->coordinator;

    if (--c->pending != 0)
        return;
    if (!note_error(c, ERR_INVALID) && note_error(c, ERR_AGAIN)) {
        retry_later(c);
    } else if (search_failed(&c->error) || q->then != NULL) {
        finish(c);
    } else {
        c->merge_job = (struct bg_job){.reply_to = c->worker, .run = run_merge, .done = merged};
        bg_submit(c->service->o.workers, BG_QUERY, &c->merge_job);
    }
}

static struct leader locate(struct leader_call *call)
{
    const struct part *p = CONTAINER_OF(call, struct part, call);
    const struct search_service *s = p->query.service;
    struct leader now = leader_of_partition(s->o.topology, s->o.bus, p->leader.partition);

    return now.node == p->leader.node && !is_abandoned(p->coordinator) ? now : (struct leader){0};
}

static void responded(struct leader_call *call, int err, struct slice response)
{
    struct part *p = CONTAINER_OF(call, struct part, call);
    bool is_from_peer = err == 0 || (response.len != 0 && (err == ERR_INVALID || err == ERR_AGAIN));

    p->query.err = is_from_peer ? err : ERR_AGAIN;
    if (is_from_peer) {
        buf_put_slice(&p->query.out, response);
    } else {
        search_cancel_request(p->query.service, p->leader, p->request_id);
        buf_printf(&p->query.out, SEARCH_UNAVAILABLE, p->leader.partition,
                   err == ERR_NOT_FOUND ? "its leader is unreachable" : err_text(err));
    }
    part_done(&p->query);
}

static void start_part(struct part *p)
{
    static const struct leader_call_ops ops = {
        .locate = locate, .done = responded, .timeout_ms = 2 * SEARCH_TIMEOUT_MAX_MS, .watch_ms = WATCH_MS};
    const struct coordinator *c = p->coordinator;

    if (p->leader.node == LEADER_LOCAL) {
        p->query.then = c->count == 1 ? merge_only_part : NULL;
        local_query_start(&p->query, c->worker);
        return;
    }
    p->request_id = search_put_request(&p->request, &p->query);
    leader_call_init(&p->call, &ops, c->worker, c->service->o.bus, BUS_SEARCH, &p->request);
    leader_call_start(&p->call);
}

static void assign(struct coordinator *c, uint32_t partition)
{
    const struct search_service_options *o = &c->service->o;
    struct leader leader = leader_of_partition(o->topology, o->bus, partition);
    uint32_t i = 0;

    if (leader.node == 0)
        search_fail(&c->error, SEARCH_UNAVAILABLE, partition, "it has no leader");
    while (i < c->count && c->parts[i].leader.node != leader.node)
        i++;
    if (i == c->count) {
        VEC_RESERVE(c->parts, c->count, c->cap, 1);
        c->parts[c->count++] = (struct part){.coordinator = c, .leader = leader};
    }
    buf_put_uvarint(&c->parts[i].partitions, partition);
}

static void start_attempt(struct coordinator *c)
{
    struct partitions *ps = c->service->o.partitions;
    struct search_layout layout = search_layout(c->service);

    c->error.text[0] = '\0';
    for (uint32_t i = 0, count = partitions_key_count(ps); i < count; i++)
        if (count == 1 || partition_has_slots(partitions_get(ps, i)))
            assign(c, i);
    if (c->count == 0 || !search_layout_is_current(c->service, layout))
        search_fail(&c->error, "TRYAGAIN slots are moving");
    if (search_failed(&c->error)) {
        retry_later(c);
        return;
    }
    c->pending = c->count;
    for (struct part *p = c->parts; p < c->parts + c->count; p++) {
        p->query = (struct local_query){
            .service = c->service,
            .task = &c->owner->task,
            .fingerprint = layout.fingerprint,
            .partitions = buf_slice(&p->partitions),
            .is_alone = c->count == 1,
            .done = part_done,
        };
        start_part(p);
    }
}

/* Follows FT.ALTER. The client's permissions were checked only for this index, not for a successor. */
static bool refresh_index(struct coordinator *c)
{
    struct search_task *t = &c->owner->task;
    struct catalog_entry *now = search_service_find(c->service, t->entry->definition.name);

    if (now == NULL || now->definition.id != t->entry->definition.id) {
        catalog_entry_unref(now);
        c->error.text[0] = '\0';
        return search_fail(&c->error, SEARCH_NO_INDEX, SEARCH_QUOTE(t->entry->definition.name));
    }
    search_request_free(t->request);
    t->request = NULL;
    catalog_entry_unref(t->entry);
    t->entry = now;
    return true;
}

static void on_retry(struct worker *w, struct io_timer *t)
{
    struct coordinator *c = CONTAINER_OF(t, struct coordinator, retry);

    if (is_abandoned(c) || worker_now_us(w) >= c->backoff.deadline_us || !refresh_index(c))
        finish(c);
    else
        start_attempt(c);
}

bool search_scatter_start(struct search_service *service, struct search_scatter *s, struct worker *w)
{
    struct coordinator *c;

    if (!search_query_begin(service))
        return false;
    c = mem_alloc(sizeof(*c));
    *c = (struct coordinator){
        .service = service, .owner = s, .worker = w, .backoff.deadline_us = s->retry_until_us};
    io_timer_init(&c->retry, on_retry);
    start_attempt(c);
    return true;
}
