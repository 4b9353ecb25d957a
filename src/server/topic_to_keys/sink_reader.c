/* A pump: the leader's side of one topic partition of a sink. The life of a window:
 *
 *   1. begin     the progress is loaded, if this leadership has not done so; it waits for records
 *   2. read      when there is room among the node's windows, in the background
 *   3. secure    the records are synced: a power cut must not give applied offsets again
 *   4. deliver   all shares at once, until each is committed or has failed
 *   5. advance   the progress is stored; it may be lost, since marks drop what comes again
 *
 * After any error the window is dropped, so that it takes no room, and read again after a delay. */
#include <inttypes.h>

#include "base/backoff.h"
#include "base/diag.h"
#include "cluster/topology/topic_place.h"
#include "server/topic_to_keys/sink_private.h"

enum { WINDOWS_MAX = 16, BACKOFF_MIN_MS = 5, BACKOFF_MAX_MS = 250, CALL_MS = 5000, WATCH_MS = 100 };
enum { PACE_FROM_RECORDS = 100, PACE_FACTOR = 3, PACE_MAX_MS = 30 };

struct delivery {
    struct pump *pump;
    uint32_t partition;
    struct leader_call call;
    struct applying *local;
};

struct pump {
    struct sinks *all;
    char topic[TOPO_STREAM_NAME_MAX + 1], pattern[SINK_PATTERN_MAX];
    struct stream_place place;
    struct stream *stream; /* counted; NULL: not open in this leadership */
    struct sink_progress progress;
    bool placed; /* the progress was held against the log, which may have been cut below it */
    int waits;
    struct backoff retry;
    struct io_timer timer;
    struct stream_waiter waiter;
    struct mail mail;
    bool mailed; /* atomic */
    bool ended;
    struct list waiting;
    /* of the window */
    bool has_room, reading;
    struct window window;
    struct bg_job job;
    struct stream *opened; /* counted; the job's */
    struct log_commit commit;
    struct delivery *deliveries; /* owned */
    uint32_t delivery_count, undelivered;
    uint64_t delivering_us; /* since when */
    int err;
};

static void read_window(struct pump *p);

static struct partition *own_partition(const struct pump *p)
{
    return partitions_get(p->all->server->partitions, p->window.head.partition);
}

static void drop_window(struct pump *p)
{
    struct sinks *all = p->all;
    struct list *next;

    if (!p->has_room)
        return;
    log_commit_cancel(&p->commit);
    for (uint32_t i = 0; i < p->delivery_count; i++)
        leader_call_cancel(&p->deliveries[i].call);
    mem_free(p->deliveries);
    p->deliveries = NULL;
    p->delivery_count = 0;
    window_drop(&p->window);
    p->has_room = false;
    all->windows--;
    if (!all->stopped && (next = list_pop_front(&all->waiting)) != NULL)
        read_window(LIST_ENTRY(next, struct pump, waiting));
}

static void back_off(struct pump *p, int err)
{
    drop_window(p);
    p->waits = err;
    io_timer_start(p->all->worker, &p->timer, backoff_next_ms(&p->retry, BACKOFF_MIN_MS, BACKOFF_MAX_MS), 0);
}

static void free_when_unused(struct pump *p)
{
    if (p->reading || __atomic_load_n(&p->mailed, __ATOMIC_ACQUIRE))
        return;
    drop_window(p);
    stream_unref(p->stream);
    mem_free(p);
}

/* ---- 5. advance ---- */

static int store_progress(struct pump *p)
{
    struct partition_guard g;
    int err = partition_enter(own_partition(p), PARTITION_NO_KEYS, NULL, &g);

    if (err != 0)
        return err;
    sink_store_set_progress(&g.kv, p->place.topic_id, p->place.topic, p->place.index, &p->window.progress);
    return partition_leave(&g);
}

/* Without replicas a window costs a sync of every log that has one of its keys, and producers wait for that
 * round, too. So a sink that keeps up with busy producers leaves them rounds of their own. */
static uint64_t pace_ms(const struct pump *p)
{
    uint64_t took_us = worker_now_us(p->all->worker) - p->delivering_us;

    if (log_replicated(stream_log(p->stream)) || p->window.full ||
        p->window.progress.next.offset - p->progress.next.offset < PACE_FROM_RECORDS)
        return 0;
    return MIN_OF(PACE_FACTOR * took_us / 1000, (uint64_t)PACE_MAX_MS);
}

/* The progress is valid for this log, so the default retention may delete the records below it. */
static void confirm_progress(struct pump *p)
{
    p->placed = true;
    stream_set_sink_progress(p->stream, p->progress.next.offset);
}

static void advance(struct pump *p)
{
    int err = p->err != 0 ? p->err : store_progress(p);
    uint64_t lost = p->window.progress.lost - p->progress.lost;

    if (err != 0) {
        back_off(p, err);
        return;
    }
    __atomic_fetch_add(&p->all->metrics.lost, lost, __ATOMIC_RELAXED);
    if (lost != 0)
        DIAG_EVERY(DIAG_ERROR, "records were deleted before their sink had applied them",
                   "topic=%s index=%u offsets=%" PRIu64, p->topic, p->place.index, lost);
    io_timer_start(p->all->worker, &p->timer, pace_ms(p), 0);
    p->progress = p->window.progress;
    confirm_progress(p);
    p->waits = 0;
    backoff_reset(&p->retry);
    drop_window(p);
}

/* ---- 4. deliver ---- */

static struct leader locate(struct leader_call *call)
{
    const struct delivery *d = CONTAINER_OF(call, struct delivery, call);

    return leader_of_partition(d->pump->all->server->topology, call->bus, d->partition);
}

static void applied(void *call, int err)
{
    leader_call_complete(call, err, SLICE_NONE);
}

static void apply_local(struct leader_call *call)
{
    struct delivery *d = CONTAINER_OF(call, struct delivery, call);

    d->local = sink_apply(d->pump->all, buf_slice(call->request), applied, call);
}

static void cancel_local(struct leader_call *call)
{
    sink_apply_cancel(CONTAINER_OF(call, struct delivery, call)->local);
}

/* A failed delivery is not retried by itself: the whole window is read again. */
static void delivered(struct leader_call *call, int err, struct slice response)
{
    const struct delivery *d = CONTAINER_OF(call, struct delivery, call);
    struct pump *p = d->pump;

    (void)response;
    if (err != 0)
        p->err = err == ERR_NOT_FOUND && d->local == NULL ? ERR_CLOSED : err; /* no bus connection */
    if (--p->undelivered == 0)
        advance(p);
}

static void send_share(struct pump *p, uint32_t partition)
{
    static const struct leader_call_ops ops = {.locate = locate,
                                               .run_local = apply_local,
                                               .cancel_local = cancel_local,
                                               .done = delivered,
                                               .timeout_ms = CALL_MS,
                                               .watch_ms = WATCH_MS,
                                               .watch_local = true};
    struct delivery *d = &p->deliveries[p->delivery_count++];

    *d = (struct delivery){.pump = p, .partition = partition};
    leader_call_init(&d->call, &ops, p->all->worker, p->all->bus, BUS_SINK_APPLY,
                     &p->window.batches[partition]);
    leader_call_start(&d->call);
}

/* The setting is checked after the read, so records produced after a change never use the old one. */
static void deliver(struct pump *p)
{
    const struct topology *v = topology_view(p->all->server->topology);
    struct window *w = &p->window;
    struct sink_setting now;
    uint32_t count = 0;

    if (!sink_setting_find(v, p->place.topic_id, &now) || !slice_eq(now.pattern, w->pattern) ||
        stream_is_closed(p->stream)) {
        back_off(p, ERR_AGAIN);
        return;
    }
    for (uint32_t i = 0; i < w->partitions; i++)
        count += w->batches[i].len != 0;
    p->delivering_us = worker_now_us(p->all->worker);
    p->deliveries = mem_calloc(count + 1, sizeof(*p->deliveries));
    for (uint32_t i = 0; i < w->partitions; i++)
        if (w->batches[i].len != 0)
            send_share(p, i);
    window_drop(w);
    p->undelivered = p->delivery_count;
    if (p->undelivered == 0)
        advance(p);
}

/* ---- 3. secure ---- */

static void secured(struct log_commit *commit, int err)
{
    struct pump *p = CONTAINER_OF(commit, struct pump, commit);

    if (err != 0)
        back_off(p, err);
    else
        deliver(p);
}

static void secure(struct pump *p)
{
    struct log *log = stream_log(p->stream);
    int64_t end = p->window.progress.next.offset;

    if (log_synced(log) < end) {
        log_commit_begin(&p->commit);
        log_commit_add_synced(&p->commit, log, end);
        if (!log_commit_arm(&p->commit))
            return;
    }
    deliver(p);
}

/* ---- 2. read ---- */

static void read_run(struct bg_job *job)
{
    struct pump *p = CONTAINER_OF(job, struct pump, job);

    p->err = p->stream != NULL ? 0 : stream_open(p->all->server->streams, &p->place, &p->opened);
    if (p->err == 0)
        p->err = window_read(&p->window, p->stream != NULL ? p->stream : p->opened);
}

static void read_done(struct bg_job *job)
{
    struct pump *p = CONTAINER_OF(job, struct pump, job);
    const struct sink_mark *after = &p->window.progress.next;

    p->reading = false;
    if (p->opened != NULL)
        p->stream = p->opened;
    p->opened = NULL;
    if (p->ended) {
        free_when_unused(p);
    } else if (p->err != 0) {
        back_off(p, p->err);
    } else if (after->offset == p->progress.next.offset && after->epoch == p->progress.next.epoch) {
        confirm_progress(p);
        back_off(p, 0);
    } else {
        secure(p);
    }
}

static void read_window(struct pump *p)
{
    struct sinks *all = p->all;

    if (all->windows >= WINDOWS_MAX) {
        list_push_back(&all->waiting, &p->waiting);
        return;
    }
    all->windows++;
    p->has_room = p->reading = true;
    p->window.progress = p->progress;
    p->window.routing = all->server->partitions;
    p->window.head.primary = partitions_in_primary_mode(all->server->partitions);
    log_commit_init(&p->commit, all->worker, secured);
    p->job = (struct bg_job){.reply_to = all->worker, .run = read_run, .done = read_done};
    bg_submit(all->server->workers, p->stream == NULL ? BG_OPEN : BG_DISK, &p->job);
}

/* ---- 1. begin ---- */

static int take_over(struct pump *p)
{
    struct server *s = p->all->server;
    const struct topo_topic *t = sink_topic(topology_view(s->topology), p->place.topic_id, p->place.topic);
    struct partition_guard g;
    int err = ERR_NOT_FOUND;

    if (t != NULL) {
        p->window.head.partition = topo_topic_home(t, p->place.index);
        err = partition_enter(own_partition(p), PARTITION_NO_KEYS, NULL, &g);
    }
    stream_unref(p->stream);
    p->stream = NULL;
    p->placed = false;
    if (err != 0)
        return err;
    p->place = stream_place_of(s->partitions, t, p->place.index);
    p->place.topic = p->window.head.topic;
    p->progress = sink_store_progress(&g.kv, t->id, p->place.index);
    return partition_leave(&g);
}

static bool is_stale(const struct pump *p)
{
    return p->stream == NULL || stream_is_closed(p->stream) || stream_is_deleted(p->stream);
}

static void begin(struct worker *w, struct io_timer *t)
{
    struct pump *p = CONTAINER_OF(t, struct pump, timer);
    int err = 0;

    (void)w;
    if (p->placed) {
        stream_wait(p->stream, &p->waiter); /* first, so that nothing happens in between */
        if (!is_stale(p) && stream_last_stable(p->stream) <= p->progress.next.offset)
            return;
        stream_unwait(&p->waiter);
    }
    if (is_stale(p))
        err = take_over(p);
    if (err != 0)
        back_off(p, err);
    else
        read_window(p);
}

/* Any thread. */
static void notified(struct stream_waiter *waiter)
{
    struct pump *p = CONTAINER_OF(waiter, struct pump, waiter);

    if (!__atomic_exchange_n(&p->mailed, true, __ATOMIC_ACQ_REL))
        worker_post(p->all->worker, &p->mail);
}

static void woken(struct worker *w, struct mail *m)
{
    struct pump *p = CONTAINER_OF(m, struct pump, mail);
    bool waited = p->waiter.stream != NULL;

    stream_unwait(&p->waiter);
    __atomic_store_n(&p->mailed, false, __ATOMIC_RELEASE);
    if (p->ended)
        free_when_unused(p);
    else if (waited)
        begin(w, &p->timer);
}

struct pump *sink_reader_new(struct sinks *all, const struct sink_setting *setting, uint32_t index)
{
    struct pump *p = mem_zalloc(sizeof(*p));
    uint32_t partitions = partitions_count(all->server->partitions);
    struct slice topic =
        slice_of(memcpy(p->topic, setting->topic.data, setting->topic.len), setting->topic.len);

    memcpy(p->pattern, setting->pattern.data, setting->pattern.len);
    p->all = all;
    p->place = (struct stream_place){.topic_id = setting->topic_id, .topic = topic, .index = index};
    p->window = (struct window){.head = {topo_topic_home_by_name(all->server->topology, topic, index),
                                         setting->topic_id, topic, index, false},
                                .pattern = slice_of(p->pattern, setting->pattern.len),
                                .partitions = partitions};
    p->waiter.notify = notified;
    p->mail.deliver = woken;
    io_timer_init(&p->timer, begin);
    io_timer_start(all->worker, &p->timer, 0, 0);
    return p;
}

void sink_reader_stop(struct pump *p)
{
    p->ended = true;
    io_timer_stop(p->all->worker, &p->timer);
    stream_unwait(&p->waiter);
    list_remove(&p->waiting);
    if (!p->reading)
        drop_window(p);
    free_when_unused(p);
}

struct sink_reader_state sink_reader_state(const struct pump *p)
{
    struct sink_reader_state state = {.next = -1, .end = -1, .lost = p->progress.lost, .waits = p->waits};

    if (!is_stale(p)) {
        state.next = p->placed ? p->progress.next.offset : sink_resume_offset(p->stream, p->progress.next);
        state.end = log_end(stream_log(p->stream));
    }
    return state;
}
