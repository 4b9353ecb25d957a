/* ListOffsets 0-11, OffsetForLeaderEpoch 2-4, DeleteRecords 0-2: all of them may read the disk or move files,
 * so what is more than a look at a number runs on a background thread over a copy of the request; the reply
 * is encoded there and sent from the worker. */
#include "partition/standby.h"
#include "protocols/kafka/access.h"
#include "protocols/kafka/config_table.h"
#include "protocols/kafka/coordinator/internode_rpc_transport.h"
#include "protocols/kafka/time_slicing.h"

#include "base/err.h"
#include "base/mem.h"
#include "cluster/topology/topic_cleanup_policy.h"
#include "io/blocking.h"
#include "stream/remote.h"

/* Timestamps of ListOffsets that are places (KIP-79, KIP-734, KIP-405, KIP-1005, KIP-1023). */
enum {
    AT_LATEST = -1,
    AT_EARLIEST = -2,
    AT_MAX_TIMESTAMP = -3,
    AT_EARLIEST_LOCAL = -4,
    AT_LATEST_TIERED = -5,
    AT_EARLIEST_PENDING = -6
};

#define HERE_MAX 1000 /* partitions that are answered on the worker */
#define RPCS_MAX 20000 /* of a DeleteRecords; its client asks again for the rest */

struct offsets_job {
    struct kafka_async async;
    struct bg_job job;
    struct kafka_front *front;
    struct stream **streams; /* one a partition of the request, in its order; NULL with a code */
    int16_t *codes;
    unsigned count, cap;
    struct buf reply;
    void (*write)(struct offsets_job *j, struct kout *o);
    /* DeleteRecords */
    int64_t *starts; /* owned, beside `codes`; NULL: nothing is deleted yet */
    struct kafka_rpcs rpcs;
};

static void add_stream(struct offsets_job *j, struct stream *st, int16_t code)
{
    if (j->count == j->cap) {
        j->cap = j->cap == 0 ? 8 : j->cap * 2;
        j->streams = mem_realloc(j->streams, j->cap * sizeof(*j->streams));
        j->codes = mem_realloc(j->codes, j->cap * sizeof(*j->codes));
    }
    j->streams[j->count] = st;
    j->codes[j->count++] = code;
}

static void let_go(struct offsets_job *j)
{
    for (unsigned i = 0; i < j->count; i++)
        stream_unref(j->streams[i]);
    j->count = 0;
}

static void job_free(struct offsets_job *j)
{
    let_go(j);
    mem_free(j->streams);
    mem_free(j->codes);
    mem_free(j->starts);
    buf_fini(&j->reply);
    mem_free(j);
}

static void job_run(struct bg_job *job)
{
    struct offsets_job *j = CONTAINER_OF(job, struct offsets_job, job);
    struct kafka_reply r;

    kafka_frame_begin(&r, &j->async.rq, &j->reply);
    j->write(j, &r.out);
    kafka_frame_end(&r);
    kafka_count_error(j->front, r.out.error, r.out.error_count);
    let_go(j); /* of a million, it takes a while */
}

static void answer_was_sent(void *arg)
{
    job_free(arg);
}

static void send_answer(struct offsets_job *j)
{
    struct kafka_session *s = j->async.session;

    kafka_async_end(&j->async);
    if (s != NULL)
        conn_write_ref(s->conn, j->reply.data, j->reply.len, answer_was_sent, j);
    else
        job_free(j);
}

static void followers_answered(struct kafka_rpcs *all)
{
    struct offsets_job *j = CONTAINER_OF(all, struct offsets_job, rpcs);
    bool changed = all->count >= RPCS_MAX;

    for (unsigned i = 0; i < all->count; i++)
        if (all->results[i]->code != 0 && rpc_follower_is_in_sync(j->front, &all->results[i]->order)) {
            j->codes[all->results[i]->order.nth] = KAFKA_ERR_REQUEST_TIMED_OUT;
            changed = true;
        }
    kafka_rpcs_fini(all);
    if (changed) {
        buf_clear(&j->reply);
        job_run(&j->job);
    }
    send_answer(j);
}

/* Any follower in sync may lead next, and would serve the deleted records again (R20). */
static void ask_followers(struct offsets_job *j, struct kafka_session *s)
{
    const struct topology *v = kafka_view(s);
    struct kafka_iter w;

    kafka_rpcs_init(&j->rpcs, j->front, s->conn->worker, followers_answered);
    kafka_iter_request(&w, &j->async.rq, v, NULL);
    while (kafka_iter_next(&w)) {
        struct rpc_args order = {.kind = RPC_START_SEEN, .offset = j->starts[w.nth], .nth = w.nth};
        const struct topo_partition *p;

        if (j->codes[w.nth] != 0 || order.offset == 0 || w.topic == NULL)
            continue;
        if (j->rpcs.count >= RPCS_MAX) {
            j->codes[w.nth] = KAFKA_ERR_REQUEST_TIMED_OUT;
            continue;
        }
        order.target = (struct txn_target){.name = w.topic->name, .topic_id = w.topic->id, .index = (uint32_t)w.index};
        p = topo_partition_at(v, rpc_partition(j->front, &order));
        for (unsigned i = 0; p != NULL && i < TOPO_REPLICAS_MAX; i++) {
            order.follower = p->members[i];
            if ((p->insync >> i & 1) != 0 && order.follower != (uint32_t)kafka_node_id(s))
                kafka_rpcs_add(&j->rpcs, &order);
        }
    }
    if (kafka_rpcs_start(&j->rpcs))
        followers_answered(&j->rpcs);
}

static void job_done(struct bg_job *job)
{
    struct offsets_job *j = CONTAINER_OF(job, struct offsets_job, job);

    if (j->starts != NULL && j->async.session != NULL)
        ask_followers(j, j->async.session);
    else
        send_answer(j);
}

/* The streams of a request, found in turns. */
struct gathering {
    struct kafka_turns turns;
    struct kafka_iter walk;
    struct offsets_job *j;   /* owned */
    struct kafka_open *open; /* owned */
};

static void gathering_free(struct kafka_turns *t)
{
    struct gathering *g = CONTAINER_OF(t, struct gathering, turns);

    if (g->j != NULL)
        job_free(g->j);
    if (g->open != NULL)
        kafka_open_drop(g->open);
    mem_free(g);
}

/* KAFKA_DONE: *ret has them. KAFKA_RETRY: it goes on in another turn, or when those that were not open are. */
static int gather(struct kafka_session *s, const struct kafka_request *rq, struct offsets_job **ret)
{
    uint32_t operation = rq->api->key == KAFKA_API_DELETE_RECORDS ? MAY_DELETE : MAY_DESCRIBE;
    struct gathering *g;
    struct kafka_open *open;

    if (s->turns == NULL) {
        g = mem_zalloc(sizeof(*g));
        g->j = mem_zalloc(sizeof(*g->j));
        kafka_turns_begin(s, rq, &g->turns, gathering_free);
        kafka_iter_begin(&g->walk, &g->turns.in, kafka_view(s), NULL);
    }
    g = CONTAINER_OF(kafka_turns_resume(s, rq), struct gathering, turns);
    kafka_iter_resume(&g->walk, kafka_view(s), g->turns.moved);
    while (kafka_iter_next(&g->walk)) {
        int16_t code;
        struct stream *st = kafka_walked_stream(s, operation, &g->walk, &g->open, &code);

        if (code == 0 && st != NULL && operation == MAY_DELETE && topo_topic_is_compacted(g->walk.topic) &&
            !topo_topic_drops_old_records(g->walk.topic))
            code = KAFKA_ERR_POLICY_VIOLATION;
        add_stream(g->j, st, code);
        if (kafka_turn_is_over(&g->turns))
            return kafka_turns_yield(&g->turns);
    }
    open = g->open;
    g->open = NULL;
    if (open == NULL) {
        *ret = g->j;
        g->j = NULL;
    }
    kafka_turns_drop(s);
    return open == NULL ? KAFKA_DONE : kafka_open_start(s, open);
}

/* `reads`: whether the answer may need the disk, and so a background thread. */
static int run(struct kafka_session *s, struct kafka_request *rq, bool (*reads)(const struct kafka_request *rq), void (*write)(struct offsets_job *j, struct kout *o))
{
    struct offsets_job *j = NULL;

    if (gather(s, rq, &j) != KAFKA_DONE)
        return KAFKA_RETRY;
    j->front = s->front;
    j->write = write;
    if (j->count <= HERE_MAX && !reads(rq)) {
        struct kafka_reply r;

        j->async.rq = *rq;
        write(j, kafka_reply_begin(s, rq, &r));
        kafka_reply_end(s, &r);
        job_free(j);
        return KAFKA_DONE;
    }
    kafka_async_begin(&j->async, s, rq, true);
    j->job.reply_to = s->conn->worker;
    j->job.run = job_run;
    j->job.done = job_done;
    bg_submit(s->front->options.workers, BG_LOOKUP, &j->job);
    return KAFKA_WAIT;
}

static struct partition *owner(const struct offsets_job *j, const struct stream *st)
{
    return partitions_get(j->front->options.partitions, stream_partition(st));
}

/* R9. */
static int16_t check_epoch(const struct offsets_job *j, const struct stream *st, int32_t epoch)
{
    int32_t mine = partition_epoch(owner(j, st));

    if (stream_is_behind_remote(st))
        return KAFKA_ERR_NOT_LEADER_OR_FOLLOWER;
    if (epoch < 0 || epoch == mine)
        return 0;
    return epoch < mine ? KAFKA_ERR_FENCED_LEADER_EPOCH : KAFKA_ERR_UNKNOWN_LEADER_EPOCH;
}

/* R19: a new leader does not know yet how far its predecessor committed, until its own high watermark reaches the epoch's first offset. */
static bool watermark_is_known(const struct offsets_job *j, struct stream *st)
{
    int32_t epoch;
    int64_t began;

    /* A standby's log is ahead of its high watermark whenever the source is written to. */
    if (!log_replicated(stream_log(st)) || partition_leads_standby(owner(j, st)))
        return true;
    if (log_epoch_end(stream_log(st), partition_epoch(owner(j, st)) - 1, &epoch, &began) != 0)
        return true;
    return stream_high_watermark(st) >= began;
}

/* ---- ListOffsets -------------------------------------------------------------------------------------- */

static int16_t find_offset(struct stream *st, int64_t at, bool committed, int64_t *ret_offset, int64_t *ret_timestamp)
{
    int64_t end = committed ? stream_last_stable(st) : stream_high_watermark(st);
    struct remote_range remote;
    int err = 0;

    *ret_offset = *ret_timestamp = -1;
    switch (at) {
    case AT_LATEST:
        *ret_offset = end;
        return 0;
    case AT_EARLIEST:
        *ret_offset = stream_start(st);
        return 0;
    case AT_EARLIEST_LOCAL:
        *ret_offset = log_start(stream_log(st));
        return 0;
    case AT_LATEST_TIERED:
    case AT_EARLIEST_PENDING:
        if (stream_remote_range(st, &remote) && stream_start(st) < remote.end)
            *ret_offset = remote.end - (at == AT_LATEST_TIERED);
        return 0;
    case AT_MAX_TIMESTAMP:
        err = stream_find_max_time(st, ret_offset, ret_timestamp);
        break;
    default:
        if (at < 0)
            return KAFKA_ERR_INVALID_REQUEST;
        err = stream_find_time(st, at, ret_offset, ret_timestamp);
        break;
    }
    if (err == ERR_NOT_FOUND || (err == 0 && *ret_offset >= end)) {
        *ret_offset = *ret_timestamp = -1;
        return 0;
    }
    return err == ERR_BUSY ? KAFKA_ERR_KAFKA_STORAGE_ERROR : kafka_error_of(err); /* consumers retry it */
}

/* As in Kafka the epoch of the record that was found, of the newest offset the leader's: a consumer asks with it whether its log is still the same. */
static int32_t found_epoch(const struct offsets_job *j, struct stream *st, int64_t at, int64_t offset)
{
    if (offset < log_start(stream_log(st))) /* or remote, where the log knows no epochs */
        return -1;
    return at == AT_LATEST ? partition_epoch(owner(j, st)) : log_epoch_at(stream_log(st), offset);
}

/* Version 0 (before KIP-79) has a list of offsets, from the one at which the wanted time begins. */
static void put_old_offset(struct kout *o, struct stream *st, int16_t code, int64_t offset)
{
    kout_list(o, "OldStyleOffsets");
    if (code == 0)
        kout_elem_i64(o, offset >= 0 ? offset : stream_high_watermark(st));
    kout_list_end(o);
}

static void write_list(struct offsets_job *j, struct kout *o)
{
    int version = j->async.rq.version;
    struct kafka_iter w;
    struct kin in;
    bool committed;

    kin_init(&in, j->async.rq.api->request, version, j->async.rq.body);
    committed = kin_i8(&in, "IsolationLevel", 0) == 1;
    kout_i32(o, "ThrottleTimeMs", 0);
    kafka_iter_request(&w, &j->async.rq, NULL, o);
    while (kafka_iter_next(&w)) {
        struct stream *st = j->streams[w.nth];
        int16_t code = j->codes[w.nth];
        int64_t offset = -1, timestamp = -1, at;

        if (code == 0)
            code = check_epoch(j, st, kin_i32(w.in, "CurrentLeaderEpoch", -1));
        at = kin_i64(w.in, "Timestamp", AT_LATEST);
        if (code == 0 && (at >= 0 || at == AT_LATEST || at == AT_MAX_TIMESTAMP) && !watermark_is_known(j, st))
            code = version >= 5 ? KAFKA_ERR_OFFSET_NOT_AVAILABLE : KAFKA_ERR_LEADER_NOT_AVAILABLE;
        if (code == 0 && committed && worker_current() == NULL && partition_leads_standby(owner(j, st)))
            stream_refresh_stable(st);
        if (code == 0)
            code = find_offset(st, at, committed, &offset, &timestamp);
        kout_i32(o, "PartitionIndex", w.index);
        kout_i16(o, "ErrorCode", code);
        put_old_offset(o, st, code, offset);
        kout_i64(o, "Timestamp", timestamp);
        kout_i64(o, "Offset", offset);
        kout_i32(o, "LeaderEpoch", code == 0 ? found_epoch(j, st, at, offset) : -1);
    }
}

static bool asks_for_time(const struct kafka_request *rq)
{
    struct kafka_iter w;
    bool time = false;

    kafka_iter_request(&w, rq, NULL, NULL);
    while (kafka_iter_next(&w)) {
        int64_t at = kin_i64(w.in, "Timestamp", AT_LATEST);

        time = time || at >= 0 || at == AT_MAX_TIMESTAMP;
    }
    return time;
}

static bool always(const struct kafka_request *rq)
{
    (void)rq;
    return true;
}

/* A standby may have to read a log for its last stable offset. */
int kafka_handle_list_offsets(struct kafka_session *s, struct kafka_request *rq)
{
    return run(s, rq, partitions_are_standby(s->front->options.partitions) ? always : asks_for_time, write_list);
}

/* ---- OffsetForLeaderEpoch (KIP-320) ------------------------------------------------------------------- */

static bool never(const struct kafka_request *rq)
{
    (void)rq;
    return false;
}

/* R4, by the log's own list. */
static void write_epochs(struct offsets_job *j, struct kout *o)
{
    struct kafka_iter w;

    kout_i32(o, "ThrottleTimeMs", 0);
    kafka_iter_request(&w, &j->async.rq, NULL, o);
    while (kafka_iter_next(&w)) {
        struct stream *st = j->streams[w.nth];
        int16_t code = j->codes[w.nth];
        int32_t current = kin_i32(w.in, "CurrentLeaderEpoch", -1), epoch = kin_i32(w.in, "LeaderEpoch", -1), found = -1;
        int64_t end = -1;

        if (code == 0)
            code = check_epoch(j, st, current);
        if (code == 0 && log_epoch_end(stream_log(st), epoch, &found, &end) != 0) {
            found = -1;
            end = -1;
        }
        kout_i16(o, "ErrorCode", code);
        kout_i32(o, "Partition", w.index);
        kout_i32(o, "LeaderEpoch", code == 0 ? found : -1);
        kout_i64(o, "EndOffset", code == 0 ? end : -1);
    }
}

int kafka_handle_offset_for_leader_epoch(struct kafka_session *s, struct kafka_request *rq)
{
    return run(s, rq, never, write_epochs);
}

/* ---- DeleteRecords (KIP-107) -------------------------------------------------------------------------- */

static void write_deleted(struct offsets_job *j, struct kout *o)
{
    struct kafka_iter w;
    bool any = false, first = j->starts == NULL; /* the second time only codes have changed */

    if (first)
        j->starts = mem_calloc(j->count + 1, sizeof(*j->starts));
    kout_i32(o, "ThrottleTimeMs", 0);
    kafka_iter_request(&w, &j->async.rq, NULL, o);
    while (kafka_iter_next(&w)) {
        int16_t *code = &j->codes[w.nth];

        if (first && *code == 0) {
            int err = stream_delete_records(j->streams[w.nth], kin_i64(w.in, "Offset", -1), &j->starts[w.nth]);

            any = any || err == 0;
            *code = kafka_error_of(err);
        }
        kout_i32(o, "PartitionIndex", w.index);
        kout_i64(o, "LowWatermark", *code == 0 ? j->starts[w.nth] : -1);
        kout_i16(o, "ErrorCode", *code);
    }
    /* No batch says where a log starts: a process that dies before the next sync round would find the records
     * again. A full disk may put that off; they are gone for whoever asks now. */
    if (any) {
        bg_set_blocked(true);
        (void)log_store_sync(j->front->options.logs);
        bg_set_blocked(false);
    }
}

int kafka_handle_delete_records(struct kafka_session *s, struct kafka_request *rq)
{
    return run(s, rq, always, write_deleted);
}
