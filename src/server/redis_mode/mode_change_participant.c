/* Executes the coordinator's requests (private.h), one at a time. Long work returns STEP_PENDING and
 * continues when the request is repeated. The state is only in memory: a restart ends the attempt. */
#include <unistd.h>

#include "base/fileio.h"
#include "base/partition_array.h"
#include "base/scratch_file.h"
#include "server/redis_mode/private.h"

enum { PURGE_US = 100000, UNCOMMITTED_BYTES = 2 << 20 };
#define RECEIVED_MAX (4 * (uint64_t)KV_SIZE_MAX) /* above a key with one field and its value */

struct led_partition {
    bool begun;
    int32_t epoch; /* like `truncations`, as of the first request */
    uint32_t truncations;
    int64_t outbox_since_ms; /* for preconditions_inspect */
    struct purge_cursor purge;
    uint64_t position;   /* bytes of effects received */
    struct buf received; /* those that are not written yet */
    int64_t awaited;     /* the next write waits until this offset is committed */
    int err;             /* repeated for later requests, since a response may be lost */
};

struct export_job {
    bool running; /* atomic; while it is set, the snapshot thread owns the other members */
    uint64_t generation;
    struct partition *partition;
    int32_t epoch;
    int err;
    struct resync_image image;
};

struct participant {
    struct server *server;
    struct mutex lock;                /* taken before partition locks */
    uint64_t generation;              /* 0: no change is running */
    uint32_t count;                   /* of the partitions that requests have named */
    struct led_partition *partitions; /* owned */
    struct export_job job;
};

struct participant *participant_new(struct server *s)
{
    struct participant *p = mem_alloc(sizeof(*p));

    *p = (struct participant){.server = s, .job.image.fd = -1};
    p->partitions = partition_array_new(sizeof(p->partitions[0]));
    mutex_init(&p->lock);
    return p;
}

static bool is_running(const struct export_job *j)
{
    return __atomic_load_n(&j->running, __ATOMIC_ACQUIRE);
}

static void drop_image(struct export_job *j)
{
    if (j->image.fd >= 0)
        scratch_file_close(j->image.fd);
    *j = (struct export_job){.image.fd = -1};
}

void participant_reset(struct participant *p, uint64_t generation)
{
    mutex_lock(&p->lock);
    for (uint32_t i = 0; i < p->count && generation != p->generation; i++) {
        buf_fini(&p->partitions[i].received);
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
    running = is_running(&p->job);
    if (!running && p->job.generation != p->generation)
        drop_image(&p->job);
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

static enum step_status explain(struct layout_response *ret, enum step_status status, const char *why)
{
    buf_clear(&ret->data);
    buf_put_str(&ret->data, why);
    return status;
}

static enum step_status status_of(int err, struct layout_response *ret)
{
    if (err == 0)
        return STEP_DONE;
    return explain(ret,
                   err == ERR_NOSPACE || err == ERR_NOMEM || err == ERR_TOO_LARGE || err == ERR_CORRUPT
                       ? STEP_REFUSED
                       : STEP_RESTART,
                   err_text(err));
}

/* ---- the source ---- */

static void run_export(void *arg, int err)
{
    struct export_job *j = arg;

    j->err = err != 0 ? err : partition_export_keys(j->partition, j->epoch, &j->image);
    __atomic_store_n(&j->running, false, __ATOMIC_RELEASE);
}

static bool has_image(const struct participant *p, const struct partition *source)
{
    return !is_running(&p->job) && p->job.generation == p->generation && p->job.partition == source;
}

static enum step_status export_keys(struct participant *p, struct partition *source,
                                    struct layout_response *ret)
{
    struct export_job *j = &p->job;

    if (has_image(p, source)) {
        ret->number = j->image.bytes;
        buf_put_be64(&ret->data, (uint64_t)j->image.start);
        return status_of(j->err, ret);
    }
    if (!is_running(j)) {
        drop_image(j);
        *j = (struct export_job){true, p->generation, source, p->partitions[partition_index(source)].epoch,
                                 .image.fd = -1};
        partitions_between_snapshots(p->server->partitions, run_export, j);
    }
    return explain(ret, STEP_PENDING, "the keys are being read");
}

static enum step_status read_image(struct participant *p, const struct partition *source, uint64_t at,
                                   struct layout_response *ret)
{
    size_t n;
    int err;

    if (!has_image(p, source) || at >= p->job.image.bytes)
        return status_of(ERR_NOT_FOUND, ret);
    n = MIN_OF(p->job.image.bytes - at, (uint64_t)CHUNK_BYTES);
    err = scratch_file_read(p->job.image.fd, buf_reserve(&ret->data, n), n, at);
    buf_advance(&ret->data, n);
    return status_of(err, ret);
}

int participant_take_image(struct participant *p)
{
    int fd = -1;

    mutex_lock(&p->lock);
    if (!is_running(&p->job)) {
        fd = p->job.image.fd;
        p->job.image.fd = -1;
    }
    mutex_unlock(&p->lock);
    return fd;
}

/* ---- under a leader's partition lock ---- */

static enum step_status await_commit(const struct partition_guard *g, int64_t offset,
                                     struct layout_response *ret)
{
    ret->number = (uint64_t)log_end(g->main);
    return log_hw(g->main) >= offset ? STEP_DONE : explain(ret, STEP_PENDING, "replicas are behind");
}

static enum step_status write_effects(struct participant *p, struct partition_guard *g,
                                      const struct layout_request *q, struct layout_response *ret)
{
    struct led_partition *led = &p->partitions[q->partition];

    CHECK(led->begun && led->err == 0 && led->received.len <= led->position);
    if (q->number < led->position)
        return STEP_DONE;
    if (q->number > led->position || led->received.len + q->data.len > RECEIVED_MAX)
        return status_of(ERR_OUT_OF_ORDER, ret);
    if (await_commit(g, led->awaited, ret) != STEP_DONE)
        return STEP_PENDING;
    if (preconditions_has_room(p->server, q->data.len, 0, &ret->data) != STEP_DONE)
        return STEP_BLOCKED; /* the copies of an earlier attempt may not be freed yet */
    buf_put_slice(&led->received, q->data);
    led->position += q->data.len;
    if (led->position / UNCOMMITTED_BYTES != q->number / UNCOMMITTED_BYTES)
        led->awaited = log_end(g->main);
    if (q->op == OP_WRITE) {
        led->err = partition_put_effects(g, buf_slice(&led->received));
        buf_fini(&led->received);
    }
    return status_of(led->err, ret);
}

static enum step_status run_locked(struct participant *p, struct partition_guard *g,
                                   const struct layout_request *q, struct layout_response *ret)
{
    struct led_partition *led = &p->partitions[q->partition];

    if (partition_role(g->p) != PARTITION_LEADER || partition_state(g->p) != PARTITION_OPEN ||
        !partitions_lease_ok(p->server->partitions))
        return explain(ret, STEP_PENDING, "the leader does not serve");
    if (q->op == OP_INSPECT)
        return preconditions_inspect(p->server, g, q->number != 0, &led->outbox_since_ms, ret);
    if (q->op == OP_PURGE && !led->begun)
        *led = (struct led_partition){
            .begun = true, .epoch = partition_epoch(g->p), .truncations = partition_cuts(g->p)};
    if (led->err != 0)
        return status_of(led->err, ret);
    if (!led->begun || led->epoch != partition_epoch(g->p) || led->truncations != partition_cuts(g->p))
        return status_of(ERR_NOT_LEADER, ret);
    if (q->op == OP_COMMIT)
        return await_commit(g, (int64_t)q->number, ret);
    if (q->op != OP_PURGE)
        return write_effects(p, g, q, ret);
    led->err = partition_purge_step(g, &led->purge);
    return status_of(led->err, ret);
}

static enum step_status run_on_leader(struct participant *p, const struct layout_request *q,
                                      struct layout_response *ret)
{
    struct partition *partition = partitions_get(p->server->partitions, q->partition);
    struct partition_guard g;
    enum step_status status;
    int err;

    if (partition_state(partition) == PARTITION_FAILED)
        return explain(ret, STEP_BLOCKED, "a partition has failed; see gomsgctl replica list");
    if (partition_state(partition) != PARTITION_OPEN)
        return explain(ret, STEP_PENDING, "the partition is recovering");
    /* Scripts can still run during the first inspection, and must not delay it. */
    partition_enter_background(partition, q->op == OP_INSPECT ? PARTITION_NO_KEYS : KV_DB_INTERNAL, &g);
    status = run_locked(p, &g, q, ret);
    err = partition_leave(&g);
    if (err == 0)
        return status;
    p->partitions[q->partition].err = err;
    return status_of(err, ret);
}

/* ---- dispatch ---- */

static enum step_status purge(struct participant *p, const struct layout_request *q,
                              struct layout_response *ret)
{
    uint64_t until_us = clock_mono_us() + PURGE_US;

    do {
        enum step_status status = run_on_leader(p, q, ret);

        if (status != STEP_DONE || p->partitions[q->partition].purge.db == KV_DATABASES)
            return status;
    } while (clock_mono_us() < until_us);
    return explain(ret, STEP_PENDING, "copies are being deleted");
}

static enum step_status sync_replica(struct server *s, struct partition *replica, int64_t end,
                                     struct layout_response *ret)
{
    if (partition_state(replica) != PARTITION_OPEN || partition_applied(replica) < end)
        return explain(ret, STEP_PENDING, "the replica is behind");
    if (log_durable(partition_main_log(replica)) >= end)
        return STEP_DONE;
    log_store_sync_within(s->logs, 0);
    return explain(ret, STEP_PENDING, "the log is not fsynced yet");
}

static enum step_status run(struct participant *p, uint64_t generation, const struct layout_request *q,
                            struct layout_response *ret)
{
    struct partition *partition = partitions_get(p->server->partitions, q->partition);
    const struct layout *l = p->server->layout;

    if (q->op >= OP_FREEZE && (generation == 0 || generation != p->generation))
        return explain(ret, STEP_PENDING, "a script or transaction is still running");
    switch (q->op) {
    case OP_PROGRESS:
        ret->number = 100 * __atomic_load_n(&l->copied_bytes, __ATOMIC_RELAXED) /
                      (__atomic_load_n(&l->total_bytes, __ATOMIC_RELAXED) + 1);
        return STEP_DONE;
    case OP_HAS_ROOM:
        return preconditions_has_room(p->server, q->number, number_in(q->data), &ret->data);
    case OP_FREEZE:
        return STEP_DONE;
    case OP_SYNC:
        return sync_replica(p->server, partition, (int64_t)q->number, ret);
    case OP_PURGE:
        return purge(p, q, ret);
    case OP_EXPORT:
        return export_keys(p, partition, ret);
    case OP_READ:
        return read_image(p, partition, q->number, ret);
    default:
        return run_on_leader(p, q, ret);
    }
}

int participant_respond(struct server *s, struct reader *question, struct buf *out)
{
    struct participant *p = s->layout->participant;
    unsigned op = reader_u8(question);
    uint64_t generation = reader_be64(question);
    struct layout_request q = {.op = (enum layout_op)op, .partition = reader_be32(question)};
    struct layout_response response = {0};

    q.number = reader_be64(question);
    q.data = reader_lslice(question);
    if (question->bad || op > OP_WRITE || q.partition >= partitions_count(s->partitions) ||
        q.data.len > CHUNK_BYTES)
        return ERR_MALFORMED;
    mutex_lock(&p->lock);
    p->count = MAX_OF(p->count, q.partition + 1);
    buf_put_u8(out, (uint8_t)run(p, generation, &q, &response));
    mutex_unlock(&p->lock);
    buf_put_be64(out, response.number);
    buf_put_lslice(out, buf_slice(&response.data));
    buf_fini(&response.data);
    return 0;
}
