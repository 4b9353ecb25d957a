/* Serves stream queue requests on the leader. Each request is a job. It runs on the data worker if another
 * node sent it, otherwise on the client's worker.
 *
 *   mail -> find the stream, or open it in the background
 *        -> do the work, in the background if it is slow or needs the disk
 *        -> an append waits for its commit, a read for records (then mail again) -> reply */
#include "base/clock.h"
#include "cluster/bus/shards.h"
#include "cluster/topology/redis_stream_topic.h"
#include "log/creation.h"
#include "metrics/metrics.h"
#include "partition/purpose.h"
#include "protocols/amqp/streams/stream_private.h"
#include "stream/producers.h"

enum { POLL_US = 5000000 /* the requesting node may be gone */, POLL_TICK_MS = 1000 };

struct stream_job {
    struct list node;
    struct amqp_worker *aw;
    enum bus_type type;
    struct bus_request *request;                           /* NULL for a local request */
    void (*done)(void *arg, int err, struct slice answer); /* NULL: cancelled or remote */
    void *arg;
    struct buf in, out;
    struct stream *stream; /* refcounted */
    struct stream_place place;
    char topic[TOPO_STREAM_NAME_MAX];
    bool enough; /* enough replicas are in sync */
    int64_t flush_messages, flush_ms;
    struct mail mail;
    bool mailed; /* atomic */
    struct stream_waiter waiter;
    uint64_t until_us; /* of waiting for records */
    struct bg_job bg;
    struct log_creation creation;
    int err; /* of what ran in the background */
    struct log_commit commit;
    bool committing;
};

struct amqp_streams *streams_of(struct amqp_worker *aw)
{
    struct amqp_streams *all = aw->streams;

    if (all != NULL)
        return all;
    all = aw->streams = mem_zalloc(sizeof(*all));
    all->aw = aw;
    list_init(&all->jobs);
    list_init(&all->calls);
    list_init(&all->consumers);
    list_init(&all->unsent);
    for (unsigned i = 0; i < STREAM_BUCKETS; i++)
        list_init(&all->writers[i]);
    return all;
}

void amqp_front_set_record_max(struct amqp_front *f, uint64_t bytes)
{
    __atomic_store_n(&f->record_max, bytes, __ATOMIC_RELAXED);
}

size_t stream_batch_max(const struct amqp_front *f, const struct topo_topic *t)
{
    uint64_t unset = __atomic_load_n(&f->record_max, __ATOMIC_RELAXED);

    return (size_t)topo_topic_number(t, "max.message.bytes", (int64_t)unset);
}

/* Where the batches of an APPEND begin. */
static size_t batches_at(struct slice request)
{
    return STREAM_HEAD + 1 + (be64_get(request.data) == 0 ? 16 : 0);
}

const struct topo_topic *stream_request_topic(const struct topology *v, struct slice request)
{
    uint64_t queue_id = be64_get(request.data);

    if (queue_id != 0)
        return topo_stream_topic(v, topo_queue_by_id(v, queue_id));
    return request.len < batches_at(request) ? NULL : topo_topic_by_uuid(v, request.data + STREAM_HEAD + 1);
}

static void job_free(struct stream_job *j)
{
    list_remove(&j->node);
    if (j->committing)
        log_commit_cancel(&j->commit);
    stream_unwait(&j->waiter);
    stream_unref(j->stream);
    buf_fini(&j->in);
    buf_fini(&j->out);
    mem_free(j);
}

static bool is_transient(int err)
{
    return err == ERR_NOT_LEADER || err == ERR_NO_LEASE || err == ERR_NOT_FOUND || err == ERR_BUSY ||
           err == ERR_AGAIN || err == ERR_NOFILE || err == ERR_CLOSED || err == ERR_CANCELLED;
}

static void answer(struct stream_job *j, int err)
{
    if (err != 0)
        buf_clear(&j->out);
    if (err != 0 && !is_transient(err)) {
        forward_put_refused(&j->out, err);
        err = 0;
    }
    if (j->done != NULL)
        j->done(j->arg, err, buf_slice(&j->out));
    else if (j->request != NULL && !j->aw->left_cluster)
        bus_reply(j->aw->front->o.bus, j->request, err, buf_slice(&j->out));
    job_free(j);
}

static struct reader fields_of(const struct stream_job *j)
{
    return reader_of(slice_of(j->in.data + STREAM_HEAD, j->in.len - STREAM_HEAD));
}

static void in_background(struct stream_job *j, enum bg_class klass, void (*run)(struct bg_job *bg),
                          void (*done)(struct bg_job *bg))
{
    j->bg = (struct bg_job){.reply_to = j->aw->worker, .run = run, .done = done};
    bg_submit(j->aw->front->o.workers, klass, &j->bg);
}

static void answer_from_background(struct bg_job *bg)
{
    struct stream_job *j = CONTAINER_OF(bg, struct stream_job, bg);

    answer(j, j->err);
}

/* Any thread. */
static void wake(struct stream_job *j)
{
    if (!__atomic_exchange_n(&j->mailed, true, __ATOMIC_ACQ_REL))
        worker_post(j->aw->worker, &j->mail);
}

/* ---- APPEND ---- */

static void committed(struct log_commit *commit, int err)
{
    struct stream_job *j = CONTAINER_OF(commit, struct stream_job, commit);

    j->committing = false;
    answer(j, err);
}

/* A duplicate batch is not appended again, but still waits for its commit (rule 16, forwarding). */
static void append_run(struct bg_job *bg)
{
    struct stream_job *j = CONTAINER_OF(bg, struct stream_job, bg);
    uint8_t *data = j->in.data + batches_at(buf_slice(&j->in));
    size_t len = j->in.len - batches_at(buf_slice(&j->in));
    struct stream_appended done;
    struct batch_header h;
    bool relayed;

    do {
        if (batch_header_read(data, len, &h) != 0 || h.length > len ||
            h.record_count != h.last_offset_delta + 1 || !batch_crc_ok(data, &h)) {
            j->err = ERR_MALFORMED;
            return;
        }
        len -= h.length;
        j->err = stream_append(j->stream, data, &h, clock_wall_ms(),
                               j->committing && len == 0 ? &j->commit : NULL, &done);
        if (j->err == 0 && !done.duplicate) {
            metrics_add(METRIC_STREAM_MESSAGES_IN, (uint64_t)h.record_count);
            metrics_add(METRIC_STREAM_BYTES_IN, h.length);
        }
        data += h.length;
    } while (j->err == 0 && len != 0);
    log_store_sync_within(j->aw->front->o.store, j->flush_ms);
    /* A relay deletes its copy when it gets the response (rule 15, intents). */
    relayed = h.producer_id >= 0 && h.producer_id == PRODUCER_OF_LETTERS(h.producer_id);
    if (j->err != 0 || !(relayed || stream_reaches_flush(j->stream, j->flush_messages, 0)))
        return;
    if (j->committing)
        log_commit_add_synced(&j->commit, stream_log(j->stream), done.next);
    else
        (void)log_request_synced(stream_log(j->stream), done.next);
}

static void append_done(struct bg_job *bg)
{
    struct stream_job *j = CONTAINER_OF(bg, struct stream_job, bg);

    if (j->err != 0 || !j->committing)
        answer(j, j->err);
    else if (log_commit_arm(&j->commit))
        committed(&j->commit, 0);
}

static void on_append(struct stream_job *j)
{
    bool waits = j->in.data[STREAM_HEAD] != 0;

    if (!log_store_engine_may_grow(j->aw->front->o.store, ENGINE_TOPICS)) {
        answer(j, ERR_NOSPACE);
        return;
    }
    if (waits && !j->enough) {
        answer(j, ERR_NO_REPLICAS);
        return;
    }
    j->committing = waits;
    log_commit_init(&j->commit, j->aw->worker, committed);
    if (j->in.len >= AMQP_LONG_BODY) {
        in_background(j, BG_MESSAGE, append_run, append_done);
        return;
    }
    append_run(&j->bg);
    append_done(&j->bg);
}

/* ---- READ and LOOK ---- */

static int read_records(struct stream_job *j, bool may_wait)
{
    struct reader r = fields_of(j);
    int64_t offset = (int64_t)reader_be64(&r);
    int err;

    j->out.len = 1;
    buf_put_be64(&j->out, 0);
    err = stream_scan_filtered(j->stream, &offset, reader_slice(&r, reader_left(&r)), may_wait, &j->out);
    be64_put(j->out.data + 1, (uint64_t)offset);
    return err;
}

static void read_run(struct bg_job *bg)
{
    struct stream_job *j = CONTAINER_OF(bg, struct stream_job, bg);

    j->err = read_records(j, true);
}

static void notified(struct stream_waiter *w)
{
    wake(CONTAINER_OF(w, struct stream_job, waiter));
}

static void end_long_waits(struct worker *w, struct io_timer *t)
{
    struct amqp_streams *all = CONTAINER_OF(t, struct amqp_streams, jobs_timer);

    LIST_FOREACH (n, &all->jobs) {
        struct stream_job *j = LIST_ENTRY(n, struct stream_job, node);

        if (j->waiter.stream != NULL && worker_now_us(w) >= j->until_us)
            wake(j);
    }
    if (list_empty(&all->jobs))
        io_timer_stop(w, t);
}

static void on_read(struct stream_job *j)
{
    int64_t offset = (int64_t)be64_get(j->in.data + STREAM_HEAD);
    int err;

    if (offset >= stream_last_stable(j->stream) && worker_now_us(j->aw->worker) < j->until_us) {
        j->waiter.notify = notified;
        stream_wait(j->stream, &j->waiter);
        if (offset < stream_last_stable(j->stream) || stream_is_closed(j->stream) ||
            stream_is_deleted(j->stream))
            wake(j); /* changed before the waiter was registered */
        return;
    }
    err = read_records(j, false);
    if (err == ERR_AGAIN)
        in_background(j, BG_DISK, read_run, answer_from_background);
    else
        answer(j, err);
}

static void lookup_run(struct bg_job *bg)
{
    struct stream_job *j = CONTAINER_OF(bg, struct stream_job, bg);
    struct reader r = fields_of(j);
    enum stream_from from = (enum stream_from)reader_u8(&r);
    int64_t offset;

    j->err = stream_scan_find(j->stream, from, (int64_t)reader_be64(&r), &offset);
    buf_put_be64(&j->out, (uint64_t)offset);
    buf_put_be64(&j->out, (uint64_t)MAX_OF(stream_last_stable(j->stream) - stream_start(j->stream), 0));
}

/* ---- common to all requests ---- */

static void open_run(struct bg_job *bg)
{
    struct stream_job *j = CONTAINER_OF(bg, struct stream_job, bg);

    j->err = stream_open(j->aw->front->o.streams, &j->place, &j->stream);
}

static void open_done(struct bg_job *bg)
{
    struct stream_job *j = CONTAINER_OF(bg, struct stream_job, bg);

    if (j->err != 0)
        answer(j, j->err);
    else
        wake(j);
}

static void log_created(struct log_creation *c)
{
    wake(CONTAINER_OF(c, struct stream_job, creation));
}

static void create_log(struct stream_job *j)
{
    j->creation.done = log_created;
    log_create(stream_log(j->stream), LOG_CREATE_LEADER, &j->creation);
}

static bool has_enough_replicas(const struct topology *v, const struct topo_topic *t, struct partition *p)
{
    const struct topo_partition *record = topo_partition_at(v, partition_index(p));

    return partition_quorum_ok(p) &&
           (record == NULL ||
            topo_insync(record).count >=
                MIN_OF(topo_topic_number(t, "min.insync.replicas", 1), (int64_t)record->replica_count));
}

/* On success, j->stream is NULL if it still has to be opened. */
static int find_stream(struct stream_job *j)
{
    const struct amqp_front *f = j->aw->front;
    const struct topology *v = topology_view(f->o.topology);
    const struct topo_topic *t;
    struct partition *p;

    stream_unref(j->stream);
    j->stream = NULL;
    if (j->in.len < STREAM_HEAD + (j->type == BUS_STREAM_READ ? 8u : 9u))
        return ERR_MALFORMED;
    t = stream_request_topic(v, buf_slice(&j->in));
    if (t == NULL || be32_get(j->in.data + 8) >= t->partitions)
        return ERR_NOT_FOUND; /* or not yet in this node's view */
    j->place = stream_place_of(f->o.partitions, t, be32_get(j->in.data + 8));
    j->place.topic.data = memcpy(j->topic, t->name.data, t->name.len);
    p = partitions_get(f->o.partitions, j->place.partition);
    if (!partition_may(p, TO_SERVE_TOPICS))
        return ERR_NOT_LEADER;
    j->enough = j->type != BUS_STREAM_APPEND || has_enough_replicas(v, t, p);
    j->flush_messages = topo_topic_flush_messages(t);
    j->flush_ms = topo_topic_flush_ms(t);
    j->stream = stream_find(f->o.streams, t->id, j->place.index);
    return 0;
}

static void run(struct worker *w, struct mail *m)
{
    struct stream_job *j = CONTAINER_OF(m, struct stream_job, mail);
    int err;

    (void)w;
    stream_unwait(&j->waiter);
    __atomic_store_n(&j->mailed, false, __ATOMIC_RELEASE);
    err = j->done == NULL && j->request == NULL ? ERR_CANCELLED : find_stream(j);
    if (err != 0)
        answer(j, err);
    else if (j->stream == NULL)
        in_background(j, BG_OPEN, open_run, open_done);
    else if (j->type == BUS_STREAM_APPEND && log_needs_files(stream_log(j->stream)))
        create_log(j);
    else if (j->type == BUS_STREAM_APPEND)
        on_append(j);
    else if (j->type == BUS_STREAM_READ)
        on_read(j);
    else
        in_background(j, BG_DISK, lookup_run, answer_from_background);
}

struct stream_job *stream_job_start(struct amqp_worker *aw, enum bus_type type, struct slice request,
                                    void (*done)(void *arg, int err, struct slice answer), void *arg)
{
    struct stream_job *j = mem_zalloc(sizeof(*j));

    j->aw = aw;
    j->type = type;
    j->done = done;
    j->arg = arg;
    j->until_us = UINT64_MAX;
    j->mail.deliver = run;
    buf_put_slice(&j->in, request);
    buf_put_u8(&j->out, FORWARD_OK);
    list_push_back(&streams_of(aw)->jobs, &j->node);
    wake(j);
    return j;
}

void stream_job_cancel(struct stream_job *j)
{
    j->done = NULL;
    if (j->waiter.stream != NULL)
        wake(j);
}

static void take(struct amqp_front *f, enum bus_type type, struct bus_request *r, struct slice payload)
{
    struct amqp_worker *aw = &f->workers[worker_index(worker_current())];
    struct stream_job *j;

    if (r == NULL || aw->left_cluster)
        return;
    j = stream_job_start(aw, type, payload, NULL, NULL);
    j->request = r;
    j->until_us = worker_now_us(aw->worker) + POLL_US;
    if (!io_timer_active(&aw->streams->jobs_timer)) {
        io_timer_init(&aw->streams->jobs_timer, end_long_waits);
        io_timer_start(aw->worker, &aw->streams->jobs_timer, POLL_TICK_MS, POLL_TICK_MS);
    }
}

#define HANDLER(name)                                                                                        \
    static void take_##name(void *f, const struct bus_peer *from, struct bus_request *r,                     \
                            struct slice payload)                                                            \
    {                                                                                                        \
        (void)from;                                                                                          \
        take(f, BUS_STREAM_##name, r, payload);                                                              \
    }
HANDLER(APPEND)
HANDLER(READ)
HANDLER(LOOK)

void stream_jobs_listen(struct amqp_front *f)
{
    bus_handle_sharded(f->o.bus, BUS_STREAM_APPEND, NULL, take_APPEND, f);
    bus_handle_sharded(f->o.bus, BUS_STREAM_READ, NULL, take_READ, f);
    bus_handle_sharded(f->o.bus, BUS_STREAM_LOOK, NULL, take_LOOK, f);
}

void stream_jobs_fini(struct amqp_streams *all)
{
    LIST_FOREACH_SAFE (n, &all->jobs)
        job_free(LIST_ENTRY(n, struct stream_job, node));
}
