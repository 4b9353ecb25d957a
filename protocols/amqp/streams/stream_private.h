/* Internal declarations of stream queues. A worker's state is used only on that worker.
 *
 *   request   u64 queue id | u32 topic partition | then
 *     APPEND    u8 wait for the commit | record batches with producer id and sequence;
 *               with queue id 0 the topic's uuid precedes the batches
 *     READ      u64 offset | a filter (stream_message_convert.h); waits until there are records
 *     LOOK      u8 enum stream_from | u64 offset or time (an offset lookup)
 *   reply     u8 FORWARD_OK or FORWARD_REFUSED (forward.h) | then
 *     READ      u64 next offset | records (stream_message_convert.h)
 *     LOOK      u64 offset | u64 offsets between start and end
 *
 * An error instead of a reply means that the caller should retry. */
#ifndef GM_AMQP_STREAMS_STREAM_PRIVATE_H
#define GM_AMQP_STREAMS_STREAM_PRIVATE_H

#include "cluster/topology/stream_queue_topic_names.h"
#include "cluster/topology/topic_place.h"
#include "protocols/amqp/remote_private.h"
#include "protocols/amqp/streams/stream.h"
#include "protocols/amqp/streams/stream_leader_call.h"
#include "protocols/amqp/streams/stream_message_convert.h"
#include "stream/stream.h"

enum {
    STREAM_HEAD = 12,
    STREAM_BUCKETS = 256,
    STREAM_READERS_MAX = 1024, /* topic partitions of one consumer */
};

enum stream_from { STREAM_FIRST, STREAM_LAST, STREAM_NEXT, STREAM_OFFSET, STREAM_TIME };

/* Per worker; created on first use. */
struct amqp_streams {
    struct amqp_worker *aw;
    struct list jobs;      /* stream_job.node */
    struct list calls;     /* stream_call.node */
    struct list consumers; /* amqp_stream_consumer.node */
    struct list writers[STREAM_BUCKETS];
    struct list unsent; /* writers to flush at the end of the loop iteration */
    struct worker_hook send;
    struct io_timer jobs_timer, consumers_timer, writers_timer;
    uint64_t consumers_index; /* view index at the last check of the consumers */
    struct stream_reading reading;
    struct buf headers;
};

/* ---- stream_seek_and_filter.c: any thread ---- */
/* Like stream_scan; appends the records that pass the filter to `out`. */
int stream_scan_filtered(struct stream *s, int64_t *offset, struct slice filter, bool may_wait,
                         struct buf *out);
/* Reads the disk. */
int stream_scan_find(struct stream *s, enum stream_from from, int64_t value, int64_t *ret);

/* ---- stream_leader.c ---- */
struct amqp_streams *streams_of(struct amqp_worker *aw);
/* The topic that a request is about; NULL: there is none in this view. */
const struct topo_topic *stream_request_topic(const struct topology *v, struct slice request);
struct stream_job;
/* Starts a request on this node. `done` is never called synchronously. */
struct stream_job *stream_job_start(struct amqp_worker *aw, enum bus_type type, struct slice request,
                                    void (*done)(void *arg, int err, struct slice answer), void *arg);
void stream_job_cancel(struct stream_job *j);
void stream_jobs_listen(struct amqp_front *f);
void stream_jobs_fini(struct amqp_streams *all);

/* ---- stream_leader_call.c ---- */
void stream_calls_stop(struct amqp_streams *all);   /* before the bus closes */
void stream_calls_detach(struct amqp_streams *all); /* after the workers have stopped */

/* ---- stream_write.c, stream_consumer.c ---- */
void stream_writers_fini(struct amqp_streams *all);
/* The consumer reads all topic partitions from `first` on, or only that one if `alone` is set. */
struct amqp_stream_consumer *stream_consumer_new(struct amqp_worker *aw, uint64_t queue_id, uint32_t first,
                                                 bool alone, struct slice filter);
void stream_consumer_add(struct amqp_stream_consumer *sc, int64_t offset); /* adds the next partition */

#endif
