/* Executes the coordinator's requests (private.h), one at a time. Long work continues when the request is
 * repeated. */
#include "base/partition_array.h"
#include "base/scratch_file.h"
#include "server/redis_mode/private.h"

struct led_partition {
    struct transfer_session session;
    int64_t outbox_since_ms; /* for preconditions_inspect */
};

struct call {
    struct transfer_call transfer;
    struct layout_request request;
    struct led_partition *led;
};

struct participant {
    struct server *server;
    struct mutex lock;                /* taken before partition locks */
    uint64_t generation;              /* 0: no change is running */
    uint32_t count;                   /* of the partitions that requests have named */
    struct led_partition *partitions; /* owned */
    struct transfer_export job;
    uint64_t job_generation;
};

struct participant *participant_new(struct server *s)
{
    struct participant *p = mem_alloc(sizeof(*p));

    *p = (struct participant){.server = s, .job.image.fd = -1};
    p->partitions = partition_array_new(sizeof(p->partitions[0]));
    mutex_init(&p->lock);
    return p;
}

void participant_reset(struct participant *p, uint64_t generation)
{
    mutex_lock(&p->lock);
    for (uint32_t i = 0; i < p->count && generation != p->generation; i++) {
        buf_fini(&p->partitions[i].session.received);
        p->partitions[i] = (struct led_partition){0};
    }
    p->generation = generation;
    mutex_unlock(&p->lock);
    (void)participant_drop_stale_image(p);
}

bool participant_drop_stale_image(struct participant *p)
{
    bool running;

    mutex_lock(&p->lock);
    running = p->job.running;
    if (!running && p->job_generation != p->generation)
        (void)transfer_export_drop(&p->job);
    mutex_unlock(&p->lock);
    return !running;
}

void participant_free(struct participant *p)
{
    participant_reset(p, 0);
    mutex_fini(&p->lock);
    partition_array_free(p->partitions, sizeof(p->partitions[0]));
    mem_free(p);
}

/* ---- the source ---- */

static int write_image(struct transfer_export *x)
{
    return partition_export_keys(x->source, x->epoch, &x->image);
}

static bool has_image(const struct participant *p, const struct partition *source)
{
    return !p->job.running && p->job_generation == p->generation && p->job.source == source;
}

static enum transfer_status export_keys(struct participant *p, struct partition *source,
                                        struct transfer_response *ret)
{
    struct transfer_export *j = &p->job;

    if (has_image(p, source)) {
        ret->number = j->image.bytes;
        buf_put_be64(&ret->data, (uint64_t)j->image.start);
        return transfer_status_of(j->err, ret);
    }
    if (transfer_export_drop(j)) {
        p->job_generation = p->generation;
        j->write = write_image;
        j->source = source;
        j->epoch = p->partitions[partition_index(source)].session.epoch;
        transfer_export_start(p->server, j);
    }
    return transfer_explain(ret, TRANSFER_PENDING, "the keys are being read");
}

static enum transfer_status read_image(struct participant *p, const struct partition *source, uint64_t at,
                                       struct transfer_response *ret)
{
    size_t n;
    int err;

    if (!has_image(p, source) || at >= p->job.image.bytes)
        return transfer_status_of(ERR_NOT_FOUND, ret);
    n = MIN_OF(p->job.image.bytes - at, (uint64_t)TRANSFER_CHUNK_BYTES);
    err = scratch_file_read(p->job.image.fd, buf_reserve(&ret->data, n), n, at);
    buf_advance(&ret->data, n);
    return transfer_status_of(err, ret);
}

int participant_take_image(struct participant *p)
{
    int fd = -1;

    mutex_lock(&p->lock);
    if (!p->job.running) {
        fd = p->job.image.fd;
        p->job.image.fd = -1;
    }
    mutex_unlock(&p->lock);
    return fd;
}

/* ---- dispatch ---- */

static enum transfer_status run_locked(struct transfer_call *t)
{
    struct call *c = CONTAINER_OF(t, struct call, transfer);
    const struct layout_request *q = &c->request;
    int err;

    if (q->op == OP_INSPECT)
        return preconditions_inspect(t->server, &t->guard, q->number != 0, &c->led->outbox_since_ms,
                                     &t->response);
    if (q->op == OP_PURGE && !t->session->open)
        transfer_open(t);
    err = transfer_check(t);
    if (err != 0)
        return transfer_status_of(err, &t->response);
    if (q->op == OP_COMMIT)
        return transfer_await_commit(t, (int64_t)q->number);
    if (q->op == OP_PURGE)
        return transfer_purge(t, partition_purge_step);
    return transfer_write(t, (struct transfer_chunk){q->number, q->data, q->op == OP_WRITE});
}

static enum transfer_status run(struct participant *p, uint64_t generation, struct call *c)
{
    const struct layout_request *q = &c->request;
    const struct layout *l = p->server->layout;
    struct transfer_call *t = &c->transfer;

    if (q->op >= OP_FREEZE && (generation == 0 || generation != p->generation))
        return transfer_explain(&t->response, TRANSFER_PENDING, "a script or transaction is still running");
    switch (q->op) {
    case OP_PROGRESS:
        t->response.number = 100 * __atomic_load_n(&l->copied_bytes, __ATOMIC_RELAXED) /
                             (__atomic_load_n(&l->total_bytes, __ATOMIC_RELAXED) + 1);
        return TRANSFER_DONE;
    case OP_HAS_ROOM:
        return transfer_has_room(p->server, q->number, number_in(q->data), &t->response.data)
                   ? TRANSFER_DONE
                   : TRANSFER_REFUSED;
    case OP_FREEZE:
        return TRANSFER_DONE;
    case OP_SYNC:
        if (transfer_await_applied(t, (int64_t)q->number) != TRANSFER_DONE)
            return TRANSFER_PENDING;
        return transfer_await_fsync(t, (int64_t)q->number);
    case OP_EXPORT:
        return export_keys(p, t->partition, &t->response);
    case OP_READ:
        return read_image(p, t->partition, q->number, &t->response);
    default:
        /* Scripts can still run during the first inspection, and must not delay it. */
        return transfer_on_leader(t, q->op != OP_INSPECT, run_locked);
    }
}

int participant_respond(struct server *s, struct reader *question, struct buf *out)
{
    struct participant *p = s->layout->participant;
    unsigned op = reader_u8(question);
    uint64_t generation = reader_be64(question);
    uint32_t index = reader_be32(question);
    struct call c = {.transfer.server = s, .request = {.op = (enum layout_op)op, .partition = index}};

    c.request.number = reader_be64(question);
    c.request.data = reader_lslice(question);
    if (question->bad || op > OP_WRITE || index >= partitions_count(s->partitions) ||
        c.request.data.len > TRANSFER_CHUNK_BYTES)
        return ERR_MALFORMED;
    c.led = &p->partitions[index];
    c.transfer.session = &c.led->session;
    c.transfer.partition = partitions_get(s->partitions, index);
    mutex_lock(&p->lock);
    p->count = MAX_OF(p->count, index + 1);
    transfer_respond(out, &layout_codes, run(p, generation, &c), &c.transfer.response);
    mutex_unlock(&p->lock);
    return 0;
}
