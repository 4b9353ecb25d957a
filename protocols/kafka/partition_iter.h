/* Topics and their partitions: the array that most requests have, walked as one row of partitions, while the
 * answer gets the same topics.
 *
 *     struct kafka_walk w;
 *
 *     kafka_walk_request(&w, rq, kafka_view(s), o);
 *     while (kafka_walk_next(&w))
 *         ... w.topic, w.index; further fields with kin_*(w.in, ...); the partition's in the answer with
 *         kout_*(o, ...)
 *
 * The names of the fields come from the tables of the messages. One thread; `in`, `o` and the view outlive
 * the walk. */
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

struct kafka_walk {
    struct kin *in;
    struct kafka_topic_ref ref;
    const struct topo_topic *topic; /* NULL: unknown, see code; or the walk has no view */
    int16_t code;
    int32_t index;
    unsigned nth; /* of the partitions, from 0 */
    bool first;   /* of its topic */
    /* inside */
    struct kin own;
    struct kout *o;
    const struct topology *view;
    const struct kafka_field *name, *uuid, *partitions, *answered;
    int64_t left; /* of a list of indexes */
    bool in_topic;
    unsigned next_nth;
};

/* From where `in` is: opens "Topics" there and in the answer. Returns how many, -1 for null. `view` NULL:
 * topics are not looked up. `o` NULL: only reads. When the array is null, further topics may be written
 * before the first kafka_walk_next. */
int64_t kafka_walk_begin(struct kafka_walk *w, struct kin *in, const struct topology *view, struct kout *o);
/* From the beginning of a request. */
int64_t kafka_walk_request(struct kafka_walk *w, const struct kafka_request *rq, const struct topology *view,
                           struct kout *o);
/* In another turn (time_slicing.h): the view is a new one, and the request may have moved by so many bytes. */
void kafka_walk_go_on(struct kafka_walk *w, const struct topology *view, ptrdiff_t moved);
/* The next partition, of whatever topic, with its item in the answer begun. False: none is left, and both
 * arrays are closed. */
bool kafka_walk_next(struct kafka_walk *w);

struct kafka_session;
/* kafka_topic_refusal for the current partition, which must also exist. */
int16_t kafka_partition_refusal(struct kafka_session *s, uint32_t operation, const struct kafka_walk *w);

#endif
