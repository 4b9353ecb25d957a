/* DescribeProducers 0 (KIP-664): the idempotent producers a topic partition remembers. Two walks over the
 * request: the first finds which streams have to be opened, the second answers. */
#include "base/err.h"
#include "partition/standby.h"
#include "protocols/kafka/access.h"

/* A partition may be named again and again: beyond this many bytes the rest of the answer is refused. */
#define ANSWER_MAX (16u << 20)

static void put_producer(const struct stream_producer *p, void *arg)
{
    struct kout *o = arg;

    kout_item(o);
    kout_i64(o, "ProducerId", p->id);
    kout_i32(o, "ProducerEpoch", p->epoch);
    kout_i32(o, "LastSequence", p->last_sequence);
    kout_i64(o, "LastTimestamp", p->last_timestamp);
    kout_i32(o, "CoordinatorEpoch", p->coordinator_epoch);
    kout_i64(o, "CurrentTxnStartOffset", p->txn_first);
}

/* Followers answer too: `kafka-transactions find-hanging --broker-id` asks about all replicas of a broker. */
static struct stream *local_replica(struct kafka_session *s, const struct kafka_iter *w,
                                    struct kafka_open **open, int16_t *ret_code)
{
    *ret_code = kafka_topic_refusal(s, MAY_READ, w->topic, w->ref.name);
    return *ret_code != 0 ? NULL : kafka_stream_to_read(s, w->topic, w->index, open, ret_code);
}

static void put_partition(struct kafka_session *s, const struct kafka_iter *w, size_t begin, struct kout *o)
{
    struct kafka_open *open = NULL;
    const char *why = NULL;
    int16_t code;
    struct stream *st = local_replica(s, w, &open, &code);

    if (open != NULL) { /* it was open a moment ago */
        kafka_open_drop(open);
        code = KAFKA_ERR_NOT_LEADER_OR_FOLLOWER;
    }
    if (w->topic == NULL || code == KAFKA_ERR_TOPIC_AUTHORIZATION_FAILED)
        why = kafka_error_text(code);
    if (code == 0 && partitions_are_standby(s->front->options.partitions)) { /* it does not track producers */
        code = kafka_error_of(ERR_STANDBY);
        why = err_text(ERR_STANDBY);
    }
    if (code == 0 && o->b->len - begin > ANSWER_MAX) {
        code = KAFKA_ERR_INVALID_REQUEST;
        why = "too many producers for one answer";
    }
    kout_i32(o, "PartitionIndex", w->index);
    kout_i16(o, "ErrorCode", code);
    kout_str(o, "ErrorMessage", why);
    kout_array(o, "ActiveProducers");
    if (code == 0)
        stream_each_producer(st, put_producer, o);
    kout_array_end(o);
    stream_unref(st);
}

int kafka_handle_describe_producers(struct kafka_session *s, struct kafka_request *rq)
{
    struct kafka_open *open = NULL;
    struct kafka_reply r;
    struct kafka_iter w;
    struct kout *o;
    size_t begin;

    kafka_iter_request(&w, rq, kafka_view(s), NULL);
    while (kafka_iter_next(&w)) {
        int16_t code;

        stream_unref(local_replica(s, &w, &open, &code));
    }
    if (open != NULL)
        return kafka_open_start(s, open);

    o = kafka_reply_begin(s, rq, &r);
    begin = o->b->len;
    kout_i32(o, "ThrottleTimeMs", 0);
    kafka_iter_request(&w, rq, kafka_view(s), o);
    while (kafka_iter_next(&w))
        put_partition(s, &w, begin, o);
    kafka_reply_end(s, &r);
    return KAFKA_DONE;
}
