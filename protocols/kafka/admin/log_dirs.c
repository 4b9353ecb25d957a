/* DescribeLogDirs 1-4. A node has one log directory, which holds all its replicas. Logs that are not open are
 * measured on disk, so a background thread builds the response. */
#include "protocols/kafka/access.h"

#include <stdlib.h>
#include <sys/statvfs.h>

#include "base/mem.h"

struct log_dirs {
    struct kafka_async async;
    struct bg_job job;
    struct kafka_front *front;
    int16_t refusal;
    struct buf reply;
};

struct measuring {
    struct kafka_front *front;
    struct kout *o;
    struct buf name; /* the current topic; no view is pinned during disk reads */
    uint64_t id;
    uint32_t partitions;
    bool begun; /* its response item is open */
};

/* The topic of this name, or the one after it. False: there is none. */
static bool take_topic(struct measuring *m, struct slice name, bool after)
{
    const struct topology *v = topology_pin(m->front->options.topology);
    const struct topo_topic *t = after ? topo_topic_after(v, name) : topo_topic_find(v, name);

    if (t != NULL) {
        buf_clear(&m->name);
        buf_put_slice(&m->name, t->name);
        m->id = t->id;
    }
    m->partitions = t == NULL ? 0 : t->partitions;
    topology_unpin(m->front->options.topology);
    return m->partitions != 0;
}

static void put_replica(struct measuring *m, uint32_t index)
{
    struct stream_place place;

    if (index >= m->partitions)
        return;
    place = kafka_stream_place(m->front, m->id, buf_slice(&m->name), index, 0);
    if (partition_role(partitions_get(m->front->options.partitions, place.partition)) == PARTITION_NONE)
        return;
    if (!m->begun) {
        kout_item(m->o);
        kout_string(m->o, "Name", buf_slice(&m->name));
        kout_array(m->o, "Partitions");
        m->begun = true;
    }
    kout_item(m->o);
    kout_i32(m->o, "PartitionIndex", (int32_t)index);
    kout_i64(m->o, "PartitionSize", (int64_t)stream_bytes(m->front->options.streams, &place));
    kout_i64(m->o, "OffsetLag", 0); /* a replica's own high watermark is never beyond its end */
    kout_bool(m->o, "IsFutureKey", false);
}

static void end_topic(struct measuring *m)
{
    if (m->begun)
        kout_array_end(m->o);
    m->begun = false;
}

static void put_topics(struct kafka_front *f, const struct kafka_request *rq, struct kout *o)
{
    struct measuring m = {.front = f, .o = o};
    struct kin in;
    bool all;

    kin_init(&in, rq->api->request, rq->version, rq->body);
    all = kin_array(&in, "Topics") < 0;
    kout_array(o, "Topics");
    while (all && take_topic(&m, buf_slice(&m.name), true)) {
        for (uint32_t i = 0; i < m.partitions; i++)
            put_replica(&m, i);
        end_topic(&m);
    }
    while (kin_item(&in)) {
        (void)take_topic(&m, kin_string(&in, "Topic"), false);
        for (int64_t n = kin_list(&in, "Partitions"); n > 0; n--)
            put_replica(&m, (uint32_t)kin_elem_i32(&in));
        end_topic(&m);
    }
    kout_array_end(o);
    buf_fini(&m.name);
}

static void measure(struct bg_job *job)
{
    struct log_dirs *d = CONTAINER_OF(job, struct log_dirs, job);
    const char *dir = d->front->options.config->node_data_dir;
    struct kafka_reply r;
    struct statvfs disk;

    kafka_frame_begin(&r, &d->async.rq, &d->reply);
    kout_i32(&r.out, "ThrottleTimeMs", 0);
    kout_i16(&r.out, "ErrorCode", d->refusal);
    kout_array(&r.out, "Results");
    if (d->refusal == 0) {
        bool known = statvfs(dir, &disk) == 0;
        char *absolute = realpath(dir, NULL);

        kout_item(&r.out);
        kout_i16(&r.out, "ErrorCode", 0);
        kout_str(&r.out, "LogDir", absolute != NULL ? absolute : dir);
        put_topics(d->front, &d->async.rq, &r.out);
        kout_i64(&r.out, "TotalBytes", known ? (int64_t)(disk.f_blocks * disk.f_frsize) : -1);
        kout_i64(&r.out, "UsableBytes", known ? (int64_t)(disk.f_bavail * disk.f_frsize) : -1);
        free(absolute);
    }
    kout_array_end(&r.out);
    kafka_frame_end(&r);
}

static void answer(struct bg_job *job)
{
    struct log_dirs *d = CONTAINER_OF(job, struct log_dirs, job);

    if (d->async.session != NULL) {
        conn_write(d->async.session->conn, d->reply.data, d->reply.len);
        kafka_count_error(d->front, d->refusal, 1);
    }
    kafka_async_end(&d->async);
    buf_fini(&d->reply);
    mem_free(d);
}

int kafka_handle_describe_log_dirs(struct kafka_session *s, struct kafka_request *rq)
{
    struct log_dirs *d = mem_zalloc(sizeof(*d));

    d->front = s->front;
    d->refusal = kafka_cluster_refusal(s, MAY_DESCRIBE);
    kafka_async_begin(&d->async, s, rq, true);
    d->job = (struct bg_job){.reply_to = s->conn->worker, .run = measure, .done = answer};
    bg_submit(s->front->options.workers, BG_LOOKUP, &d->job);
    return KAFKA_WAIT;
}
