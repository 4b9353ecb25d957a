/* Batches that are too long for one answer to a fetch: a value of hundreds of megabytes is one.
 *
 * The leader tells of such a batch instead of sending it (FETCH_LONG), and this node asks for it
 * piece by piece, beside its fetches, so that all other logs go on. The pieces are written and
 * summed on background threads into a file beside the log (log/chunked_append.c), which the append makes a
 * segment: memory holds one piece, and no lock is held for longer because the batch is long.
 *
 *     told -> (a piece is asked for -> it is written) ... -> appended -> the leader is told of it
 *
 * What was fetched stays when the connection breaks: the leader tells of the batch again, and if it
 * is the same one, byte by byte of its header, this node asks for the rest. It goes when another
 * leader is followed, or when the log is cut or goes on with something else. */
#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "cluster/replicate/private.h"

#define CALL_TIMEOUT_MS 30000
#define AGAIN_US 200000

struct pieces {
    struct list node; /* r->pieces */
    struct replication *r;
    struct rlog *l;         /* NULL: given up; it ends with what is under way */
    struct log_arrival *in; /* owned */
    struct batch_header h;
    uint32_t from;
    uint64_t handle; /* 0: the leader is to tell of it again */
    bool under_way;  /* a piece is asked for, or being written */
    uint64_t asked;  /* the handle it was asked for by */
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

/* The leader hears where this log ends, and tells of its next batch again. */
static void ask_anew(struct pieces *p)
{
    p->handle = 0;
    p->l->retry_us = replication_now_us() + AGAIN_US;
    p->l->part->retry_appends = true;
}

static void finish(struct pieces *p)
{
    struct rlog *l = p->l;
    struct rpart *part = l->part;
    size_t size = (size_t)log_arrival_size(p->in);
    int64_t end_now;
    int err;

    if (part->role != PARTITION_FOLLOWER || part->working == WORK_STEP || part->step_wanted || l->busy ||
        l->log == NULL) {
        end(p);
        return;
    }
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

static void ask(struct pieces *p);

static void written(struct bg_job *job)
{
    struct pieces *p = CONTAINER_OF(job, struct pieces, job);
    struct rlog *l = p->l;

    __atomic_sub_fetch(&p->r->jobs, 1, __ATOMIC_ACQ_REL);
    p->under_way = false;
    if (l == NULL) {
        end(p);
    } else if (p->err == ERR_NOSPACE) {
        end(p); /* others need what it took */
        follower_appended(l, ERR_NOSPACE, 0);
    } else if (p->err != 0) {
        DIAG_EVERY(DIAG_WARN, "cannot append a large batch; retrying",
                   "log=\"%s\" node=%u bytes=%llu error=%s", log_dir(p->l->log), p->from,
                   (unsigned long long)log_arrival_size(p->in), err_name(p->err));
        ask_anew(p);
    } else if (log_arrival_pos(p->in) == log_arrival_size(p->in)) {
        finish(p);
    } else if (p->handle != 0) {
        ask(p);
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

static void got_piece(struct bus_call *c, int err, struct slice payload)
{
    struct pieces *p = CONTAINER_OF(c, struct pieces, call);

    p->under_way = false;
    if (p->r->stopping)
        return;
    if (p->l == NULL) {
        end(p);
        return;
    }
    if (err == 0 && payload.len != next_len(p))
        err = ERR_MALFORMED;
    if (err != 0) {
        if (p->handle != 0 && p->handle != p->asked)
            ask(p); /* it was told of again meanwhile */
        else
            ask_anew(p);
        return;
    }
    buf_clear(&p->piece);
    buf_put_slice(&p->piece, payload);
    p->job = (struct bg_job){.run = run_write, .done = written, .reply_to = p->r->w};
    p->under_way = true;
    __atomic_add_fetch(&p->r->jobs, 1, __ATOMIC_ACQ_REL);
    bg_submit(p->r->o.workers, BG_DISK, &p->job);
}

static void ask(struct pieces *p)
{
    struct buf b = {0};

    buf_put_be64(&b, p->handle);
    buf_put_uvarint(&b, log_arrival_pos(p->in));
    buf_put_uvarint(&b, next_len(p));
    p->asked = p->handle;
    p->under_way = true;
    p->call = (struct bus_call){.worker = p->r->w, .done = got_piece};
    bus_call(p->r->o.bus, p->from, BUS_SNAPSHOT_READ, buf_slice(&b), CALL_TIMEOUT_MS, &p->call);
    buf_fini(&b);
}

void pieces_take(struct rlog *l, uint32_t from, const struct fetch_log *a)
{
    struct replication *r = l->part->r;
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
    if (!p->under_way)
        ask(p);
}

bool pieces_come(const struct rlog *l)
{
    return l->pieces != NULL && l->pieces->under_way;
}

void pieces_cancel(struct rlog *l)
{
    struct pieces *p = l->pieces;

    if (p == NULL)
        return;
    p->l = NULL;
    l->pieces = NULL;
    if (!p->under_way)
        end(p);
}

/* Nothing is under way any more. */
void pieces_free(struct replication *r)
{
    while (!list_empty(&r->pieces))
        end(LIST_ENTRY(r->pieces.next, struct pieces, node));
}
