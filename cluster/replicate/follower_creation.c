/* The first records of a new log, on a follower. They are held while a background job creates the log's files
 * (log/creation.h), and are then taken like a response that has just arrived. The leader sends nothing more for
 * the log until it gets a position. */
#include "base/mem.h"
#include "cluster/replicate/private.h"
#include "log/creation.h"

enum { HELD_BYTES_MAX = 8 << 20 }; /* in a shard; beyond that the leader sends the records again */

struct held_response {
    struct log_creation creation;
    struct mail mail;
    struct repl_shard *r;
    struct rlog *log;          /* NULL: it was dropped meanwhile */
    struct fetcher *fetcher;   /* borrowed until the shard is freed; NULL: nothing is held */
    struct fetch_log response; /* its slices point into `bytes` */
    struct buf bytes;
};

static void release_bytes(struct held_response *h)
{
    h->r->held_bytes -= h->bytes.len;
    buf_fini(&h->bytes);
    h->fetcher = NULL;
}

static void deliver(struct worker *w, struct mail *m)
{
    struct held_response *h = CONTAINER_OF(m, struct held_response, mail);
    struct repl_shard *r = h->r;

    (void)w;
    if (h->log != NULL)
        h->log->held = NULL;
    if (h->log != NULL && !r->stopping && h->fetcher != NULL)
        fetcher_take_log(h->fetcher, &h->response);
    else if (h->log != NULL && !r->stopping)
        fetcher_report(h->log, true);
    release_bytes(h);
    mem_free(h);
    __atomic_sub_fetch(&r->jobs, 1, __ATOMIC_ACQ_REL);
}

static void created(struct log_creation *c)
{
    struct held_response *h = CONTAINER_OF(c, struct held_response, creation);

    worker_post(h->r->w, &h->mail);
}

static void start(struct rlog *l)
{
    struct held_response *h = l->held = mem_zalloc(sizeof(*h));

    h->creation.done = created;
    h->mail.deliver = deliver;
    h->r = l->part->r;
    h->log = l;
    __atomic_add_fetch(&h->r->jobs, 1, __ATOMIC_ACQ_REL);
    log_create(l->log, LOG_CREATE_REPLICA, &h->creation);
}

bool creation_holds(struct rlog *l, struct fetcher *f, const struct fetch_log *a)
{
    struct held_response *h;

    if (l->held == NULL) {
        if (l->key.kind == LOG_MAIN || (a->status != FETCH_DATA && a->status != FETCH_LONG) ||
            !log_needs_files(l->log))
            return false;
        start(l);
    }
    h = l->held;
    release_bytes(h); /* a later response answers a later position */
    if (h->r->held_bytes + a->senders.len + a->data.len > HELD_BYTES_MAX)
        return true;
    buf_reserve(&h->bytes, a->senders.len + a->data.len + 1);
    buf_put_slice(&h->bytes, a->senders);
    buf_put_slice(&h->bytes, a->data);
    h->r->held_bytes += h->bytes.len;
    h->fetcher = f;
    h->response = *a;
    h->response.senders = slice_of(h->bytes.data, a->senders.len);
    h->response.data = slice_of(h->bytes.data + a->senders.len, a->data.len);
    return true;
}

void creation_drop_response(struct rlog *l)
{
    if (l->held != NULL)
        release_bytes(l->held);
}

void creation_forget(struct rlog *l)
{
    if (l->held != NULL)
        l->held->log = NULL;
    l->held = NULL;
}
