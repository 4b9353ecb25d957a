/* Transfers of shared bodies; see body_fetch.h.
 *
 *     queued -> [verifying a file from before the start] -> [deferring to another thread's transfer]
 *            -> (chunk requested -> written) ... -> ended
 *
 * A wait is linked to the transfer of its first body that is not ready. */
#include "cluster/rpc/body_fetch.h"

#include "base/err.h"
#include "base/mem.h"

enum {
    BUCKETS = 1024,
    RUNNING_MAX = 64, /* per source, like the next */
    RUNNING_BYTES_MAX = 4 * BODY_CHUNK_BYTES,
    DEFER_MS = 1,
};

/* An unresponsive node must not delay the transfers from others. */
struct peer {
    struct list node;
    uint32_t id;
    struct list queued;
    uint32_t running, running_bytes;
};

struct transfer {
    struct list hash_node;
    struct list node; /* in peer.queued or fetcher.deferred */
    struct body_fetcher *fetcher;
    struct peer *peer;
    struct body_source source;
    struct body_writer writer; /* its body is held */
    struct list waits;
    struct bus_call call;
    struct bg_job job;
    struct buf chunk;
    bool is_verified;
    int err;
};

struct body_fetcher {
    struct body_fetcher_options o;
    struct list buckets[BUCKETS];
    struct list peers, deferred;
    struct io_timer timer;
    bool stopped;
};

int body_read_decode(struct slice request, struct body_read *ret)
{
    struct reader r = reader_of(request);

    ret->partition = reader_be32(&r);
    ret->queue_id = reader_be64(&r);
    ret->ref = body_ref_decode(reader_slice(&r, BODY_REF_SIZE));
    ret->pos = reader_be32(&r);
    ret->len = reader_be32(&r);
    if (r.bad || reader_left(&r) != 0 || ret->len == 0 || ret->len > BODY_CHUNK_BYTES ||
        (uint64_t)ret->pos + ret->len > ret->ref.size)
        return ERR_MALFORMED;
    return 0;
}

/* ---- one transfer ---- */

static void advance(struct transfer *t);
static void end(struct transfer *t, int err);

static uint32_t chunk_size(const struct transfer *t, uint32_t pos)
{
    return MIN_OF(shared_body_ref(t->writer.body).size - pos, (uint32_t)BODY_CHUNK_BYTES);
}

static void run_verify(struct bg_job *job)
{
    (void)shared_body_adopt(CONTAINER_OF(job, struct transfer, job)->writer.body);
}

static void run_write(struct bg_job *job)
{
    struct transfer *t = CONTAINER_OF(job, struct transfer, job);

    t->err = body_writer_add(&t->writer, buf_slice(&t->chunk));
    buf_fini(&t->chunk);
}

static void job_done(struct bg_job *job)
{
    struct transfer *t = CONTAINER_OF(job, struct transfer, job);

    if (t->fetcher->stopped)
        return;
    if (t->err != 0)
        end(t, t->err);
    else if (shared_body_is_ready(t->writer.body))
        end(t, 0);
    else if (chunk_size(t, t->writer.pos) == 0) /* the new file was found corrupt at once */
        end(t, ERR_IO);
    else
        advance(t);
}

static void submit(struct transfer *t, void (*run)(struct bg_job *job))
{
    t->job = (struct bg_job){.run = run, .done = job_done, .reply_to = t->fetcher->o.worker};
    bg_submit(t->fetcher->o.workers, BG_TRANSFER, &t->job);
}

static void on_chunk(struct bus_call *call, int err, struct slice payload)
{
    struct transfer *t = CONTAINER_OF(call, struct transfer, call);

    if (t->fetcher->stopped)
        return;
    if (err != 0 || payload.len != chunk_size(t, t->writer.pos)) {
        end(t, err != 0 ? err : ERR_MALFORMED);
        return;
    }
    buf_put_slice(&t->chunk, payload);
    submit(t, run_write);
}

static void request_chunk(struct transfer *t)
{
    const struct body_fetcher_options *o = &t->fetcher->o;
    uint32_t len = chunk_size(t, t->writer.pos);
    uint8_t ref[BODY_REF_SIZE];
    struct buf request = {0};

    buf_put_be32(&request, t->source.partition);
    buf_put_be64(&request, t->source.queue_id);
    buf_put_slice(&request, body_ref_encode(shared_body_ref(t->writer.body), ref));
    buf_put_be32(&request, t->writer.pos);
    buf_put_be32(&request, len);
    t->call = (struct bus_call){.worker = o->worker, .done = on_chunk};
    o->call(o->arg, &t->source, buf_slice(&request), len, &t->call);
    buf_fini(&request);
}

/* Begins the next step, and never ends the transfer. */
static void advance(struct transfer *t)
{
    struct body_fetcher *f = t->fetcher;
    struct shared_body *body = t->writer.body;

    if (!t->is_verified && shared_body_has_file(body)) {
        t->is_verified = true;
        submit(t, run_verify);
    } else if (t->writer.pos != 0 || shared_body_claim(body)) {
        request_chunk(t);
    } else {
        list_push_back(&f->deferred, &t->node);
        if (!io_timer_active(&f->timer))
            io_timer_start(f->o.worker, &f->timer, DEFER_MS, 0);
    }
}

static void retry_deferred(struct worker *w, struct io_timer *timer)
{
    struct body_fetcher *f = CONTAINER_OF(timer, struct body_fetcher, timer);
    struct list due, *n;

    (void)w;
    list_init(&due);
    list_splice(&due, &f->deferred);
    while ((n = list_pop_front(&due)) != NULL) {
        struct transfer *t = LIST_ENTRY(n, struct transfer, node);

        if (shared_body_is_ready(t->writer.body))
            end(t, 0);
        else
            advance(t);
    }
}

static void start_queued(struct peer *p)
{
    while (!list_empty(&p->queued) && p->running < RUNNING_MAX && p->running_bytes < RUNNING_BYTES_MAX) {
        struct transfer *t = LIST_ENTRY(list_pop_front(&p->queued), struct transfer, node);

        p->running++;
        p->running_bytes += chunk_size(t, 0);
        advance(t);
    }
}

static void transfer_free(struct transfer *t)
{
    body_writer_fini(&t->writer);
    shared_body_release(t->writer.body);
    buf_fini(&t->chunk);
    mem_free(t);
}

static void end(struct transfer *t, int err)
{
    struct list *n;

    list_remove(&t->hash_node);
    t->peer->running--;
    t->peer->running_bytes -= chunk_size(t, 0);
    if (shared_body_is_ready(t->writer.body))
        err = 0;
    while ((n = list_pop_front(&t->waits)) != NULL) {
        struct body_wait *w = LIST_ENTRY(n, struct body_wait, node);

        if (err != 0 || !body_wait_start(t->fetcher, w))
            w->done(w, err);
    }
    start_queued(t->peer);
    transfer_free(t);
}

/* ---- waits ---- */

static struct peer *peer_of(struct body_fetcher *f, uint32_t id)
{
    struct peer *p;

    LIST_FOREACH (n, &f->peers) {
        if (LIST_ENTRY(n, struct peer, node)->id == id)
            return LIST_ENTRY(n, struct peer, node);
    }
    p = mem_zalloc(sizeof(*p));
    p->id = id;
    list_init(&p->queued);
    list_push_back(&f->peers, &p->node);
    return p;
}

static struct transfer *transfer_of(struct body_fetcher *f, struct shared_body *body,
                                    const struct body_source *source)
{
    struct list *bucket = &f->buckets[shared_body_ref(body).id % BUCKETS];
    struct transfer *t;

    LIST_FOREACH (n, bucket) {
        t = LIST_ENTRY(n, struct transfer, hash_node);
        if (t->writer.body == body && t->source.node == source->node)
            return t;
    }
    t = mem_alloc(sizeof(*t));
    *t = (struct transfer){.fetcher = f,
                           .peer = peer_of(f, source->node),
                           .source = *source,
                           .writer = {.body = body, .fd = -1}};
    shared_body_hold(body);
    list_init(&t->waits);
    list_push_back(bucket, &t->hash_node);
    list_push_back(&t->peer->queued, &t->node);
    return t;
}

bool body_wait_start(struct body_fetcher *f, struct body_wait *w)
{
    struct transfer *first = NULL;

    CHECK(!body_wait_is_active(w));
    for (uint32_t i = 0; i < w->bodies.count; i++) {
        struct shared_body *body = w->bodies.items[i];
        struct transfer *t = shared_body_is_ready(body) ? NULL : transfer_of(f, body, &w->source);

        first = first != NULL ? first : t;
    }
    if (first == NULL)
        return false;
    list_push_back(&first->waits, &w->node);
    if (!f->stopped)
        start_queued(first->peer);
    return true;
}

void body_wait_fini(struct body_wait *w)
{
    list_remove(&w->node);
    body_set_fini(&w->bodies);
}

/* ---- the fetcher ---- */

struct body_fetcher *body_fetcher_new(const struct body_fetcher_options *options)
{
    struct body_fetcher *f = mem_zalloc(sizeof(*f));

    f->o = *options;
    for (unsigned i = 0; i < BUCKETS; i++)
        list_init(&f->buckets[i]);
    list_init(&f->peers);
    list_init(&f->deferred);
    io_timer_init(&f->timer, retry_deferred);
    return f;
}

void body_fetcher_stop(struct body_fetcher *f)
{
    f->stopped = true;
    io_timer_stop(f->o.worker, &f->timer);
}

void body_fetcher_free(struct body_fetcher *f)
{
    struct list *n;

    for (unsigned i = 0; i < BUCKETS; i++) {
        while ((n = list_pop_front(&f->buckets[i])) != NULL) {
            struct transfer *t = LIST_ENTRY(n, struct transfer, hash_node);

            CHECK(list_empty(&t->waits));
            transfer_free(t);
        }
    }
    LIST_FOREACH_SAFE (p, &f->peers)
        mem_free(LIST_ENTRY(p, struct peer, node));
    mem_free(f);
}
