/* Iterates over the nested topics and partitions of a request as a flat sequence, and writes the same topics
 * to the response.
 *
 *     struct kafka_iter w;
 *
 *     kafka_iter_request(&w, rq, kafka_view(s), o);
 *     while (kafka_iter_next(&w))
 *         ... use w.topic and w.index, read further fields with kin_*(w.in, ...), and write the
 *         partition's response with kout_*(o, ...)
 *
 * Field names come from the message tables. Single-threaded; `in`, `o` and the view must outlive the
 * iterator. */
#ifndef GM_KAFKA_PARTITION_ITER_H
#define GM_KAFKA_PARTITION_ITER_H

#include "cluster/topology/topology.h"
#include "protocols/kafka/message.h"

struct kafka_request;

struct kafka_topic_ref { /* how a request names a topic */
    struct slice name;
    const uint8_t *uuid; /* NULL: by name */
};
const struct topo_topic *kafka_topic_resolve(const struct topology *v, const struct kafka_topic_ref *ref);

struct kafka_iter {
    struct kin *in;
    struct kafka_topic_ref ref;
    const struct topo_topic *topic; /* NULL if unknown (see `code`) or without a view */
    int16_t code;
    int32_t index;
    unsigned nth; /* of the partitions, from 0 */
    bool first;   /* of its topic */
    /* private */
    struct kin own;
    struct kout *o;
    const struct topology *view;
    const struct kafka_field *name, *uuid, *partitions, *answered;
    int64_t left; /* of a list of indexes */
    bool in_topic;
    unsigned next_nth;
};

/* Opens "Topics" at the position of `in` and in the response. Returns their count, or -1 for null. If `view`
 * is NULL, topics are not looked up; if `o` is NULL, nothing is written. For a null array, further topics may
 * be written before the first kafka_iter_next. */
int64_t kafka_iter_begin(struct kafka_iter *w, struct kin *in, const struct topology *view, struct kout *o);
/* From the beginning of a request. */
int64_t kafka_iter_request(struct kafka_iter *w, const struct kafka_request *rq, const struct topology *view,
                           struct kout *o);
/* Resumes in a new time slice (time_slicing.h) with a new view. The request has moved by `moved` bytes. */
void kafka_iter_resume(struct kafka_iter *w, const struct topology *view, ptrdiff_t moved);
/* Advances to the next partition of any topic and starts its response item. At the end, closes both arrays
 * and returns false. */
bool kafka_iter_next(struct kafka_iter *w);

struct kafka_session;
/* kafka_topic_refusal for the current partition, which must also exist. */
int16_t kafka_partition_refusal(struct kafka_session *s, uint32_t operation, const struct kafka_iter *w);

#endif
