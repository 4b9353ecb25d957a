/* Fetches batches that are too large for one fetch response, such as a value of hundreds of megabytes.
 *
 * The leader announces such a batch (FETCH_LONG) instead of sending it. The follower requests it in chunks,
 * concurrently with its normal fetches, so other logs keep replicating. Background threads checksum the
 * chunks and write them to a file next to the log (log/chunked_append.c), which the append turns into a
 * segment. Only one chunk is in memory, and lock hold times do not depend on the batch size.
 *
 *     announced -> (chunk requested -> written) ... -> appended -> reported to the leader
 *
 * Fetched data survives a reconnect: if the leader announces a batch with an identical header, the follower
 * requests only the rest. The data is dropped when the leader changes, or when the log is truncated or
 * continues with another batch. */
#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "cluster/replicate/link_private.h"
#include "cluster/replicate/private.h"
#include "log/shared_body.h"

#define CALL_TIMEOUT_MS 30000
#define RETRY_US 200000

struct pieces {
    struct list node; /* r->pieces */
    struct repl_shard *r;
    struct rlog *l;         /* NULL: cancelled; freed after the pending operation */
    struct log_arrival *in; /* owned */
    struct batch_header h;
    uint32_t from;
    uint64_t handle;      /* 0: waiting for a new announcement */
    bool in_flight;       /* a chunk is being requested or written */
    uint64_t sent_handle; /* handle used by the pending request */
    struct bus_call call;
    struct bg_job job;
    struct buf piece;
    int err;
};

static void end(struct pieces *p)
{
    if (p->l != NULL)
        p->l->pieces = NULL;
    log_arrival_free(p->in);
    list_remove(&p->node);
    buf_fini(&p->piece);
    mem_free(p);
}

/* Schedules a report of this log's end, so that the leader announces the next batch again. */
static void retry_later(struct pieces *p)
{
    p->handle = 0;
    p->l->retry_us = replication_now_us() + RETRY_US;
    p->l->part->retry_appends = true;
}

static bool is_complete(const struct pieces *p)
{
    return log_arrival_pos(p->in) == log_arrival_size(p->in);
}

/* A read error is left to the append. */
static bool has_bodies(struct pieces *p)
{
    struct buf batch = {0};
    bool has = log_arrival_body_refs(p->in, &batch) != 0 ||
               bodies_await(p->l, p->from, buf_slice(&batch)) == batch.len;

    buf_fini(&batch);
    return has;
}

static void finish(struct pieces *p)
{
    struct rlog *l = p->l;
    struct rpart *part = l->part;
    size_t size = (size_t)log_arrival_size(p->in);
    int64_t end_now;
    int err;

    if (!rpart_follows(part) || part->working == WORK_STEP || part->step_wanted || l->busy ||
        l->log == NULL) {
        end(p);
        return;
    }
    if (!has_bodies(p)) {
        if (!bodies_are_awaited(l))
            end(p);
        return;
    }
    bodies_cancel(l);
    if (follower_begins_within(l, &p->h)) {
        work_restart_with(l, p->h.base_offset, SLICE_NONE, p->in);
        p->in = NULL;
        end(p);
        return;
    }
    err = l->key.kind == LOG_MAIN ? partition_append_arrival(part->p, p->in, &end_now)
                                  : log_arrival_append(p->in, &end_now);
    end(p);
    follower_appended(l, err, size);
    pull_continue(part);
}

static void request_chunk(struct pieces *p);

static void on_written(struct bg_job *job)
{
    struct pieces *p = CONTAINER_OF(job, struct pieces, job);
    struct rlog *l = p->l;

    __atomic_sub_fetch(&p->r->jobs, 1, __ATOMIC_ACQ_REL);
    p->in_flight = false;
    if (l == NULL) {
        end(p);
    } else if (p->err == ERR_NOSPACE) {
        end(p); /* free its disk space for others */
        follower_appended(l, ERR_NOSPACE, 0);
    } else if (p->err != 0) {
        DIAG_EVERY(DIAG_WARN, "cannot append a large batch; retrying",
                   "log=\"%s\" node=%u bytes=%llu error=%s", log_dir(p->l->log), p->from,
                   (unsigned long long)log_arrival_size(p->in), err_name(p->err));
        retry_later(p);
    } else if (is_complete(p)) {
        finish(p);
    } else if (p->handle != 0) {
        request_chunk(p);
    }
}

static void run_write(struct bg_job *job)
{
    struct pieces *p = CONTAINER_OF(job, struct pieces, job);

    p->err = log_arrival_write(p->in, p->piece.data, p->piece.len);
}

static size_t next_len(const struct pieces *p)
{
    return (size_t)MIN_OF(log_arrival_size(p->in) - log_arrival_pos(p->in), (uint64_t)PIECE_BYTES);
}

static void on_chunk(struct bus_call *c, int err, struct slice payload)
{
    struct pieces *p = CONTAINER_OF(c, struct pieces, call);

    p->in_flight = false;
    if (p->r->stopping)
        return;
    if (p->l == NULL) {
        end(p);
        return;
    }
    if (err == 0 && payload.len != next_len(p))
        err = ERR_MALFORMED;
    if (err != 0) {
        if (p->handle != 0 && p->handle != p->sent_handle)
            request_chunk(p); /* announced again meanwhile */
        else
            retry_later(p);
        return;
    }
    buf_clear(&p->piece);
    buf_put_slice(&p->piece, payload);
    p->job = (struct bg_job){.run = run_write, .done = on_written, .reply_to = p->r->w};
    p->in_flight = true;
    __atomic_add_fetch(&p->r->jobs, 1, __ATOMIC_ACQ_REL);
    bg_submit(p->r->o.workers, BG_TRANSFER, &p->job);
}

static void request_chunk(struct pieces *p)
{
    struct buf b = {0};

    buf_put_be64(&b, p->handle);
    buf_put_uvarint(&b, log_arrival_pos(p->in));
    buf_put_uvarint(&b, next_len(p));
    p->sent_handle = p->handle;
    p->in_flight = true;
    p->call = (struct bus_call){.worker = p->r->w, .done = on_chunk};
    replica_call(p->r, p->from, &p->l->key, BUS_SNAPSHOT_READ, buf_slice(&b), CALL_TIMEOUT_MS, &p->call);
    buf_fini(&b);
}

void pieces_take(struct rlog *l, uint32_t from, const struct fetch_log *a)
{
    struct repl_shard *r = l->part->r;
    struct log_arrival *in;
    struct pieces *p;

    if (l->pieces != NULL && (l->pieces->from != from || !log_arrival_is(l->pieces->in, a->data.data)))
        pieces_cancel(l);
    if (l->pieces == NULL) {
        struct batch_header h;
        bool room = batch_header_read(a->data.data, a->data.len, &h) != 0 || follower_has_room(l, h.length);
        int err = room ? log_arrival_begin(l->log, a->data.data, &in) : ERR_NOSPACE;

        if (err != 0) {
            follower_appended(l, err, 0);
            return;
        }
        p = l->pieces = mem_zalloc(sizeof(*p));
        p->r = r;
        p->l = l;
        p->in = in;
        (void)batch_header_read(a->data.data, a->data.len, &p->h);
        p->from = from;
        list_push_back(&r->pieces, &p->node);
    }
    p = l->pieces;
    p->handle = a->handle;
    if (!p->in_flight && !is_complete(p))
        request_chunk(p);
}

bool pieces_resume(struct rlog *l)
{
    if (l->pieces == NULL || l->pieces->in_flight || !is_complete(l->pieces))
        return false;
    finish(l->pieces);
    return true;
}

bool pieces_come(const struct rlog *l)
{
    return (l->pieces != NULL && l->pieces->in_flight) || bodies_are_awaited(l);
}

void pieces_cancel(struct rlog *l)
{
    struct pieces *p = l->pieces;

    bodies_cancel(l);
    if (p == NULL)
        return;
    p->l = NULL;
    l->pieces = NULL;
    if (!p->in_flight)
        end(p);
}

/* No operation may be in flight. */
void pieces_free(struct repl_shard *r)
{
    while (!list_empty(&r->pieces))
        end(LIST_ENTRY(r->pieces.next, struct pieces, node));
}
