/* Each worker has a relay, which runs tasks for the queues and outboxes that this node leads. All
 * state of a task can be recovered from the logs, so a task may be dropped at any point.
 *
 *   queue task      routes dead-lettered messages and starts a delivery task for each new target
 *   outbox task     starts a delivery task for each backlog after this node becomes leader
 *   delivery task   reads a batch from one target's backlog, waits until its intents are synced,
 *                   sends it to the target's leader, and removes it once the target has synced it
 *
 * After a failure, a task backs off exponentially and reads the batch again. */
#include "base/backoff.h"
#include "base/clock.h"
#include "base/diag.h"
#include "base/mem.h"
#include "base/memory_budget.h"
#include "base/partition_array.h"
#include "metrics/metrics.h"
#include "partition/pause.h"
#include "partition/suspend_with_locked_keys.h"
#include "server/outbox/private.h"

enum {
    TIME_SLICE_US = 2000,
    BACKOFF_MS_MAX = 256,
    DORMANT_FAILURES = 20,
    DORMANT_MS_MAX = 4000,
    WATCH_MS = 50, /* for another leader of the target */
    CALL_MS = 30000,
    BATCH_BYTES = 256 << 10,
    IN_FLIGHT_MAX = 16 << 20, /* above this, a batch has one message */
    SMALL_REQUEST = 4 << 10,  /* ... and a larger request waits */
};

struct relay {
    struct relays *owner;
    struct amqp_front *front;
    struct worker *worker;
    struct mail mail;
    size_t in_flight_bytes; /* of its tasks' requests */
    unsigned dormant;       /* tasks that back off after more than DORMANT_FAILURES */
    struct mutex lock;      /* a leaf lock; guards the fields below */
    struct list all, ready;
    bool posted, stopped;
};

struct relay_task {
    struct list node, ready;
    struct relay *relay;
    uint64_t source, opened;
    uint64_t target; /* 0: a queue or outbox task */
    uint32_t partition;
    bool exclusive;
    bool read_cold;
    bool awaits_room;  /* its request is large, and too many bytes are in flight */
    bool rejected;     /* the last delivery failed */
    bool saw_deletion; /* of its source; earlier failures no longer count */
    struct backoff retry;
    int64_t acked_end; /* the backlog can be trimmed up to here; 0: nothing new */
    struct buf request;
    size_t in_flight_bytes;
    struct io_timer timer;
    struct log_commit commit;
    int64_t commit_end; /* becomes acked_end */
    struct leader_call call;
    struct stream_call stream; /* replaces `call` for a topic or a stream queue */
    /* For an outbox, `opened` is a value of relays.terms. */
    bool from_outbox;
    struct outbox_lane lane;
    size_t batch_max;
    uint64_t cursor; /* of the scan for backlogs */
    struct partition_park park;
};

/* ---- scheduling ---- */

/* Any thread. */
static void make_ready(struct relay_task *task)
{
    struct relay *relay = task->relay;

    mutex_lock(&relay->lock);
    if (!list_linked(&task->node))
        list_push_back(&relay->all, &task->node);
    list_push_back(&relay->ready, &task->ready);
    if (!relay->posted && !relay->stopped) {
        relay->posted = true;
        worker_post(relay->worker, &relay->mail);
    }
    mutex_unlock(&relay->lock);
}

static void drop_request(struct relay_task *task)
{
    task->relay->in_flight_bytes -= task->in_flight_bytes;
    task->in_flight_bytes = 0;
    buf_fini(&task->request);
    stream_call_fini(&task->stream);
}

static void task_free(struct relay_task *task)
{
    mutex_lock(&task->relay->lock);
    list_remove(&task->node);
    mutex_unlock(&task->relay->lock);
    drop_request(task);
    mem_free(task);
}

static bool is_crowded(const struct relay *relay)
{
    uint64_t share = budget_limit() / 16 / workers_client_count(relay->front->o.workers);

    return relay->in_flight_bytes > (share == 0 ? IN_FLIGHT_MAX : MIN_OF(share, (uint64_t)IN_FLIGHT_MAX));
}

/* Counts the task's request as in flight. False: the task must retry later, because one message for thousands
 * of targets would otherwise be in memory once for each. */
static bool admit_request(struct relay_task *task)
{
    task->awaits_room = task->request.len > SMALL_REQUEST && is_crowded(task->relay);
    task->in_flight_bytes = task->awaits_room ? 0 : task->request.len;
    task->relay->in_flight_bytes += task->in_flight_bytes;
    return !task->awaits_room;
}

static void retry_later(struct relay_task *task);

static void backoff_expired(struct worker *w, struct io_timer *t)
{
    struct relay_task *task = CONTAINER_OF(t, struct relay_task, timer);

    (void)w;
    if (task->awaits_room && is_crowded(task->relay))
        retry_later(task);
    else
        make_ready(task);
}

static void dormancy_expired(struct worker *w, struct io_timer *t)
{
    CONTAINER_OF(t, struct relay_task, timer)->relay->dormant--;
    backoff_expired(w, t);
}

/* Tasks that have failed for seconds are spread out to about one retry per millisecond. */
static void retry_later(struct relay_task *task)
{
    struct relay *relay = task->relay;
    bool dormant = task->retry.failures > DORMANT_FAILURES;
    unsigned ms = backoff_next_ms(&task->retry, 1, BACKOFF_MS_MAX);

    drop_request(task);
    if (dormant) {
        relay->dormant++;
        ms = MAX_OF(ms, MIN_OF(relay->dormant, (unsigned)DORMANT_MS_MAX));
    }
    io_timer_init(&task->timer, dormant ? dormancy_expired : backoff_expired);
    io_timer_start(relay->worker, &task->timer, ms, 0);
}

static void cold_read_done(void *arg, struct queue_copy *copy)
{
    struct relay_task *task = arg;

    queue_copy_unref(copy);
    task->read_cold = true;
    make_ready(task);
}

static struct relay_task *task_new(struct relay *relay, uint32_t partition, uint64_t source, uint64_t opened,
                                   bool exclusive)
{
    struct relay_task *task = mem_alloc(sizeof(*task));

    *task = (struct relay_task){
        .relay = relay, .partition = partition, .source = source, .opened = opened, .exclusive = exclusive};
    io_timer_init(&task->timer, backoff_expired);
    log_commit_init(&task->commit, relay->worker, NULL);
    return task;
}

/* ---- delivery ---- */

static void batch_done(struct relay_task *task, int err, int64_t end)
{
    if (err != 0) {
        task->rejected |= err != ERR_BUSY && err != ERR_AGAIN;
        metrics_add(METRIC_LETTERS_RETRIES, task->rejected);
        if (task->retry.failures > DORMANT_FAILURES)
            DIAG_EVERY(DIAG_WARN,
                       task->from_outbox ? "outbox: messages or records wait for their target"
                                         : "amqp: dead letters or delayed messages wait for their target",
                       "source=%llu target=%llu error=\"%s\"", (unsigned long long)task->source,
                       (unsigned long long)task->target, err_text(err));
        retry_later(task);
        return;
    }
    drop_request(task);
    task->acked_end = end;
    backoff_reset(&task->retry);
    task->rejected = false;
    make_ready(task);
}

static void topic_call_done(struct stream_call *call, int err, struct reader *answer)
{
    struct relay_task *task = CONTAINER_OF(call, struct relay_task, stream);

    (void)answer;
    batch_done(task, err, task->commit_end);
}

static struct slice messages_of(const struct relay_task *task)
{
    return slice_of(task->request.data + AMQP_MESSAGE_BATCH_HEAD,
                    task->request.len - AMQP_MESSAGE_BATCH_HEAD);
}

static void send_append(struct relay_task *task, int64_t end)
{
    task->stream.done = topic_call_done;
    task->commit_end = end;
    buf_fini(&task->request);
    if (end == 0)
        batch_done(task, ERR_MALFORMED, 0);
    else
        stream_call_send(&task->stream);
}

static struct leader locate_queue(struct leader_call *call)
{
    const struct relay_task *task = CONTAINER_OF(call, struct relay_task, call);
    struct topology_store *topology = task->relay->front->o.topology;
    const struct topo_queue *q = topo_queue_by_id(topology_view(topology), task->target);

    if (q == NULL)
        return (struct leader){0};
    if (!q->exclusive || call->bus == NULL)
        return leader_of_partition(topology, call->bus, q->partition);
    return (struct leader){.node =
                               q->owner_node == topology_node_id(topology) ? LEADER_LOCAL : q->owner_node};
}

static void local_committed(struct log_commit *commit, int err)
{
    struct relay_task *task = CONTAINER_OF(commit, struct relay_task, commit);
    uint8_t end[8];

    be64_put(end, (uint64_t)task->commit_end);
    leader_call_complete(&task->call, err, slice_of(end, sizeof(end)));
}

static void deliver_local(struct leader_call *call)
{
    struct relay_task *task = CONTAINER_OF(call, struct relay_task, call);
    int err;

    log_commit_init(&task->commit, call->worker, local_committed);
    err = amqp_message_batch_take(task->relay->front, worker_wall_ms(call->worker), buf_slice(&task->request),
                                  &task->commit, &task->commit_end);
    if (err != 0 || log_commit_arm(&task->commit))
        local_committed(&task->commit, err);
}

static void cancel_local(struct leader_call *call)
{
    log_commit_cancel(&CONTAINER_OF(call, struct relay_task, call)->commit);
}

static void queue_call_done(struct leader_call *call, int err, struct slice response)
{
    int64_t end = response.len == 8 ? (int64_t)be64_get(response.data) : 0;

    batch_done(CONTAINER_OF(call, struct relay_task, call), err == 0 && end <= 0 ? ERR_MALFORMED : err, end);
}

static const struct leader_call_ops queue_call_ops = {.locate = locate_queue,
                                                      .run_local = deliver_local,
                                                      .cancel_local = cancel_local,
                                                      .done = queue_call_done,
                                                      .timeout_ms = CALL_MS,
                                                      .watch_ms = WATCH_MS};

/* The intents must be synced first. A source that lost them would dead-letter the messages
 * again, at different offsets. */
static void send_batch(struct log_commit *commit, int err)
{
    struct relay_task *task = CONTAINER_OF(commit, struct relay_task, commit);
    struct relay *relay = task->relay;
    const struct amqp_front *f = relay->front;
    const struct topology *v = topology_view(f->o.topology);
    struct amqp_worker *aw = &f->workers[worker_index(relay->worker)];
    bool to_topic = task->from_outbox && task->lane.index != OUTBOX_QUEUE;
    const struct topo_topic *t = to_topic ? topo_topic_by_uuid(v, task->lane.uuid) : NULL;
    const struct topo_queue *q = to_topic ? NULL : topo_queue_by_id(v, task->target);

    io_timer_stop(relay->worker, &task->timer);
    if (err != 0) {
        batch_done(task, err, 0);
    } else if (t != NULL && t->id == task->target) {
        send_append(task, topic_append_intents(&task->stream, aw, t, task->lane.index, task->source,
                                               messages_of(task)));
    } else if (amqp_letters_need_rerouting(f, task->source, task->target)) {
        batch_done(task, ERR_AGAIN, 0);
    } else if (q == NULL) { /* the target was deleted, or this node's view does not have it yet */
        batch_done(task, task->target < v->next_id ? 0 : ERR_AGAIN, INT64_MAX);
    } else if (q->stream && !amqp_letters_permitted(aw, q)) {
        batch_done(task, ERR_ACCESS, 0);
    } else if (q->stream) {
        send_append(task, topic_append_dead_letters(&task->stream, aw, q, task->source, messages_of(task)));
    } else {
        leader_call_init(&task->call, &queue_call_ops, relay->worker, f->o.bus, BUS_QUEUE_LETTERS,
                         &task->request);
        leader_call_start(&task->call);
        buf_fini(&task->request); /* a retry reads the batch again */
    }
}

/* Followers drop a deleted queue's log, so it cannot commit. It does not need to, because the queue
 * will have no other leader. */
static bool source_is_deleted(const struct relay_task *task)
{
    return topo_queue_by_id(topology_view(task->relay->front->o.topology), task->source) == NULL;
}

static void watch_source(struct worker *w, struct io_timer *t)
{
    struct relay_task *task = CONTAINER_OF(t, struct relay_task, timer);

    (void)w;
    if (!source_is_deleted(task))
        return;
    log_commit_cancel(&task->commit);
    send_batch(&task->commit, 0);
}

/* ---- queues; each step unlocks the partition ---- */

static void start_delivery_tasks(const struct relay_task *task, struct queue *q)
{
    uint64_t target;

    while ((target = queue_backlog_adopt(q)) != 0) {
        struct relay_task *lane =
            task_new(task->relay, task->partition, task->source, task->opened, task->exclusive);

        lane->target = target;
        make_ready(lane);
    }
}

/* Returns false, with the partition still locked, if the deleted target's backlog is empty. */
static bool reroute_backlog(struct relay_task *task, struct queue *q, struct partition_guard *g,
                            bool read_cold)
{
    struct relay *relay = task->relay;
    struct queue_routing r = {.read_cold = read_cold, .deleted_target = task->target};
    int err = amqp_letters_route(relay->front, relay->worker, q, &r);

    if (err == 0 && r.count == 0 && !r.deferred)
        return false;
    start_delivery_tasks(task, q);
    (void)partition_leave(g);
    if (err == ERR_AGAIN)
        amqp_warm(relay->front, relay->worker, &r.cold, cold_read_done, task);
    else if (err != 0 || r.deferred)
        retry_later(task);
    else
        make_ready(task);
    return true;
}

static void deliver_from_queue(struct relay_task *task, struct queue *q, struct partition_guard *g)
{
    struct relay *relay = task->relay;
    struct queue_message_batch p = {.read_cold = task->read_cold, .out = &task->request};
    struct queue_info info;
    int err, left;

    if (queue_relay_declaration(q) != NULL && !task->saw_deletion) {
        task->saw_deletion = true;
        task->rejected = false;
    }
    p.max_bytes = task->rejected || is_crowded(relay) ? 1 : BATCH_BYTES;
    if (task->acked_end != 0)
        queue_message_batch_done(q, task->target, task->acked_end);
    if (task->rejected)
        queue_message_batch_failed(q, task->target);
    task->acked_end = 0;
    task->read_cold = false;
    if (amqp_letters_need_rerouting(relay->front, task->source, task->target) &&
        reroute_backlog(task, q, g, p.read_cold))
        return;
    amqp_message_batch_begin(&task->request, task->target, task->source,
                             amqp_letters_when_full(relay->front, q));
    err = queue_message_batch_read(q, task->target, &p);
    queue_info(q, &info);
    log_commit_init(&task->commit, relay->worker, send_batch);
    if (err == 0 && info.durable && !source_is_deleted(task))
        log_commit_add_synced(&task->commit, queue_log(q), p.end);
    left = partition_leave(g);
    if (err == ERR_NOT_FOUND) {
        task_free(task);
    } else if (err == ERR_AGAIN) {
        drop_request(task);
        amqp_warm(relay->front, relay->worker, &p.cold, cold_read_done, task);
    } else if (err != 0 || left < 0 || !admit_request(task)) {
        log_commit_cancel(&task->commit);
        retry_later(task);
    } else if (log_commit_arm(&task->commit)) {
        send_batch(&task->commit, 0);
    } else if (relay->front->o.bus != NULL) {
        io_timer_init(&task->timer, watch_source);
        io_timer_start(relay->worker, &task->timer, WATCH_MS, WATCH_MS);
    }
}

static void route_dead_letters(struct relay_task *task, struct queue *q, struct partition_guard *g)
{
    struct relay *relay = task->relay;
    struct queue_routing r = {.read_cold = task->read_cold};
    int err = amqp_letters_route(relay->front, relay->worker, q, &r);
    bool idle;

    task->read_cold = false;
    start_delivery_tasks(task, q);
    /* Routing also drives expiry, so the task ends only after a step that found nothing. */
    idle = err == 0 && r.count == 0 && queue_relay_try_idle(q);
    (void)partition_leave(g); /* what it appended is sent only when it is committed */
    if (idle) {
        task_free(task);
    } else if (err == ERR_AGAIN) {
        amqp_warm(relay->front, relay->worker, &r.cold, cold_read_done, task);
    } else if (err != 0 || (r.deferred && r.count == 0)) {
        retry_later(task);
    } else {
        backoff_reset(&task->retry);
        make_ready(task);
    }
}

/* ---- outboxes ---- */

static void start_outbox_task(struct relays *all, uint32_t partition, const struct outbox_lane *lane)
{
    struct relay_task *task =
        task_new(&all->each[partition % all->count], partition, OUTBOX_SOURCE(partition),
                 __atomic_load_n(&all->terms[partition], __ATOMIC_ACQUIRE), false);

    task->from_outbox = true;
    task->batch_max = BATCH_BYTES;
    if (lane != NULL) {
        task->lane = *lane;
        task->target = lane->id;
    }
    make_ready(task);
}

static void wake_outbox(void *arg, uint32_t partition, const struct outbox_lane *lane)
{
    struct relays *all = arg;

    if (lane == NULL)
        __atomic_fetch_add(&all->terms[partition], 1, __ATOMIC_ACQ_REL);
    start_outbox_task(all, partition, lane);
}

static void backlog_found(const struct outbox_backlog *b, void *arg)
{
    const struct relay_task *task = arg;

    start_outbox_task(task->relay->owner, task->partition, &b->lane);
}

static void scan_outbox(struct relay_task *task, struct partition_guard *g)
{
    task->cursor = outbox_scan(g, task->cursor, backlog_found, task);
    (void)partition_leave(g);
    if (task->cursor == 0)
        task_free(task);
    else
        make_ready(task);
}

/* Returns false if another task was first. This ends a duplicate task that a scan started. */
static bool ack_outbox_batch(struct relay_task *task, struct partition_guard *g)
{
    uint64_t count = outbox_batch_done(g, task->lane, task->acked_end);

    metrics_add(task->acked_end == INT64_MAX ? METRIC_OUTBOX_DROPPED : METRIC_OUTBOX_CARRIED, count);
    task->batch_max = MIN_OF(2 * task->batch_max + 1, (size_t)BATCH_BYTES);
    task->acked_end = 0;
    return count != 0;
}

static void deliver_from_outbox(struct relay_task *task, struct partition_guard *g)
{
    struct relay *relay = task->relay;
    bool more = task->acked_end == 0 || ack_outbox_batch(task, g);

    if (task->rejected) /* a topic rejects a partly duplicate batch; halving finds the boundary */
        task->batch_max /= 2;
    amqp_message_batch_begin(&task->request, task->target, task->source, QUEUE_FULL_REJECTS);
    more = more && outbox_batch_read(g, task->lane, is_crowded(relay) ? 1 : task->batch_max, &task->request);
    log_commit_init(&task->commit, relay->worker, send_batch);
    if (more)
        log_commit_add_synced(&task->commit, g->main, log_end(g->main));
    if (partition_leave(g) < 0 || (more && !admit_request(task))) {
        log_commit_cancel(&task->commit);
        retry_later(task);
    } else if (!more) {
        task_free(task);
    } else if (log_commit_arm(&task->commit)) {
        send_batch(&task->commit, 0);
    }
}

static void run_outbox_task(struct relay_task *task);

static void unparked(struct worker *w, struct partition_park *park)
{
    (void)w;
    run_outbox_task(CONTAINER_OF(park, struct relay_task, park));
}

/* Retrying by a timer would rarely hit the gap between two long scripts. */
static int enter_outbox(struct relay_task *task, struct partition_guard *g)
{
    struct partition *p = partitions_get(task->relay->front->o.partitions, task->partition);

    task->park.worker = task->relay->worker;
    task->park.retry = unparked;
    return partition_enter(p, KV_DB_INTERNAL, partition_allows(p, KEYS_INTERNAL) ? NULL : &task->park, g);
}

static void run_outbox_task(struct relay_task *task)
{
    const struct relays *all = task->relay->owner;
    struct partition_guard g;
    int err = task->opened != __atomic_load_n(&all->terms[task->partition], __ATOMIC_ACQUIRE)
                  ? ERR_NOT_LEADER
                  : enter_outbox(task, &g);

    if (err == ERR_PARKED)
        return;
    if (err == 0)
        (task->target == 0 ? scan_outbox : deliver_from_outbox)(task, &g);
    else if (err == ERR_NOT_LEADER) /* the next term has tasks of its own */
        task_free(task);
    else
        retry_later(task);
}

static void run_queue_task(struct relay_task *task)
{
    struct partition_guard g;
    int err = amqp_letters_enter(task->relay->front, task->partition, task->exclusive, &g);
    struct queue *q = err == 0 ? queue_find(partition_queues(g.p), task->source) : NULL;

    if (q != NULL && queue_opened(q) == task->opened) {
        (task->target == 0 ? route_dead_letters : deliver_from_queue)(task, q, &g);
        return;
    }
    if (err == 0)
        (void)partition_leave(&g);
    if (err == 0 || err == ERR_NOT_LEADER) /* closed; reopening starts new tasks */
        task_free(task);
    else
        retry_later(task);
}

static void run_tasks(struct worker *w, struct mail *m)
{
    struct relay *relay = CONTAINER_OF(m, struct relay, mail);
    uint64_t until_us = clock_mono_us() + TIME_SLICE_US;
    struct list *n;

    mutex_lock(&relay->lock);
    while (!relay->stopped && clock_mono_us() < until_us && (n = list_pop_front(&relay->ready)) != NULL) {
        struct relay_task *task = LIST_ENTRY(n, struct relay_task, ready);

        mutex_unlock(&relay->lock);
        (task->from_outbox ? run_outbox_task : run_queue_task)(task);
        mutex_lock(&relay->lock);
    }
    relay->posted = !relay->stopped && !list_empty(&relay->ready);
    if (relay->posted)
        worker_post(w, m);
    mutex_unlock(&relay->lock);
}

/* ---- start and stop ---- */

void relays_wake_queue(struct relays *all, uint32_t partition, uint64_t queue_id, uint64_t opened,
                       bool exclusive)
{
    struct relay *relay = &all->each[partition % all->count];

    make_ready(task_new(relay, partition, queue_id, opened, exclusive));
}

static bool relays_to(void *arg, uint64_t queue_id)
{
    const struct relays *all = arg;
    bool found = false;

    for (unsigned i = 0; i < all->count && !found; i++) {
        struct relay *relay = &all->each[i];

        mutex_lock(&relay->lock);
        LIST_FOREACH (n, &relay->all) {
            const struct relay_task *task = LIST_ENTRY(n, struct relay_task, node);

            /* A scan may still find a backlog for the queue. */
            found |= task->target == queue_id || (task->from_outbox && task->target == 0);
        }
        mutex_unlock(&relay->lock);
    }
    return found;
}

void relays_start(struct relays *all)
{
    for (uint32_t i = 0; i < partitions_count(all->front->o.partitions); i++)
        wake_outbox(all, i, NULL);
}

struct relays *relays_new(struct amqp_front *f)
{
    unsigned count = workers_client_count(f->o.workers);
    struct relays *all = mem_zalloc(sizeof(*all));

    all->front = f;
    all->each = mem_calloc(count, sizeof(all->each[0]));
    all->count = count;
    all->outbox = (struct outbox_host){relays_draft_record, relays_draft_message, wake_outbox, all};
    all->terms = partition_array_new(sizeof(all->terms[0]));
    amqp_arrivals_init(&all->arrivals, f);
    for (unsigned i = 0; i < count; i++) {
        struct relay *relay = &all->each[i];

        relay->owner = all;
        relay->front = f;
        relay->worker = workers_get(f->o.workers, i);
        relay->mail.deliver = run_tasks;
        mutex_init(&relay->lock);
        list_init(&relay->all);
        list_init(&relay->ready);
    }
    outbox_set_host(f->o.partitions, &all->outbox);
    f->relays = all;
    f->relays_to = relays_to;
    return all;
}

static void stop(struct worker *w, void *arg)
{
    struct relays *all = arg;
    struct relay *relay;

    amqp_arrivals_stop(&all->arrivals, w);
    if (worker_index(w) >= all->count)
        return;
    relay = &all->each[worker_index(w)];
    mutex_lock(&relay->lock);
    relay->stopped = true;
    LIST_FOREACH (n, &relay->all) {
        struct relay_task *task = LIST_ENTRY(n, struct relay_task, node);

        io_timer_stop(w, &task->timer);
        log_commit_cancel(&task->commit);
        partition_park_cancel(&task->park);
        leader_call_cancel(&task->call);
        stream_call_fini(&task->stream);
    }
    mutex_unlock(&relay->lock);
}

void relays_stop(struct relays *all)
{
    if (all != NULL)
        workers_run_each(all->front->o.workers, stop, all);
}

void relays_free(struct relays *all)
{
    if (all == NULL)
        return;
    for (unsigned i = 0; i < all->count; i++) {
        struct relay *relay = &all->each[i];

        while (!list_empty(&relay->all))
            task_free(LIST_ENTRY(relay->all.next, struct relay_task, node));
        mutex_fini(&relay->lock);
    }
    mem_free(all->each);
    partition_array_free(all->terms, sizeof(all->terms[0]));
    mem_free(all);
}
