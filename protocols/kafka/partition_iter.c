/* Iterates over the topic partitions of a request; see partition_iter.h. */
#include "protocols/kafka/partition_iter.h"

#include "base/check.h"
#include "protocols/kafka/session.h"
#include "protocols/kafka/access.h"

/* The first field of this type in this version, or NULL. */
static const struct kafka_field *find(const struct kafka_field *fields, int version, uint8_t type,
                                      uint8_t arity)
{
    for (const struct kafka_field *f = fields; f != NULL && f->name != NULL; f++)
        if (f->type == type && f->arity == arity && f->tag == KAFKA_UNTAGGED && version >= f->first &&
            version <= f->last)
            return f;
    return NULL;
}

static const struct kafka_field *find_partitions(const struct kafka_field *fields, int version)
{
    const struct kafka_field *f = find(fields, version, KAFKA_STRUCT_, KAFKA_ARRAY_);

    return f != NULL ? f : find(fields, version, KAFKA_I32, KAFKA_ARRAY_);
}

int64_t kafka_iter_begin(struct kafka_iter *w, struct kin *in, const struct topology *view, struct kout *o)
{
    int64_t n = kin_array(in, "Topics");
    const struct kafka_field *topic = in->frames[in->depth].all;

    w->in = in;
    w->view = view;
    w->o = o;
    w->name = find(topic, in->version, KAFKA_STRING, KAFKA_ONE_);
    w->uuid = find(topic, in->version, KAFKA_UUID, KAFKA_ONE_);
    w->partitions = find_partitions(topic, in->version);
    w->in_topic = false;
    w->next_nth = 0;
    if (o != NULL) {
        kout_array(o, "Topics");
        w->answered = o->frames[o->depth].all;
    }
    return n;
}

int64_t kafka_iter_request(struct kafka_iter *w, const struct kafka_request *rq, const struct topology *view,
                           struct kout *o)
{
    kin_init(&w->own, rq->api->request, rq->version, rq->body);
    return kafka_iter_begin(w, &w->own, view, o);
}

static void find_topic(struct kafka_iter *w)
{
    w->topic = w->view == NULL ? NULL : kafka_topic_resolve(w->view, &w->ref);
    w->code = w->topic != NULL || w->view == NULL ? 0
              : w->ref.uuid != NULL               ? KAFKA_ERR_UNKNOWN_TOPIC_ID
                                                  : KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION;
}

void kafka_iter_resume(struct kafka_iter *w, const struct topology *view, ptrdiff_t moved)
{
    w->view = view;
    if (!w->in_topic)
        return;
    if (w->ref.name.data != NULL)
        w->ref.name.data += moved;
    if (w->ref.uuid != NULL)
        w->ref.uuid += moved;
    find_topic(w);
}

/* Writes the topic as the request named it and opens its partition array. */
static void answer_topic(struct kafka_iter *w)
{
    struct kout *o = w->o;

    kout_item(o);
    for (const struct kafka_field *f = w->answered; f != NULL && f->name != NULL; f++) {
        if (f->arity == KAFKA_ARRAY_) {
            kout_array(o, f->name);
            return;
        }
        if (f->type == KAFKA_STRING)
            kout_string(o, f->name, w->ref.name);
        else
            kout_uuid(o, f->name, w->ref.uuid);
    }
    UNREACHABLE();
}

static bool next_topic(struct kafka_iter *w)
{
    if (!kin_item(w->in)) {
        if (w->o != NULL)
            kout_array_end(w->o);
        return false;
    }
    w->ref.name = w->name == NULL ? SLICE_NONE : kin_string(w->in, w->name->name);
    w->ref.uuid = w->uuid == NULL ? NULL : kin_uuid(w->in, w->uuid->name);
    find_topic(w);
    if (w->partitions->type == KAFKA_STRUCT_)
        (void)kin_array(w->in, w->partitions->name);
    else
        w->left = kin_list(w->in, w->partitions->name);
    if (w->o != NULL)
        answer_topic(w);
    w->in_topic = w->first = true;
    return true;
}

/* Within the topic. */
static bool next_partition(struct kafka_iter *w)
{
    if (w->partitions->type == KAFKA_STRUCT_) {
        if (!kin_item(w->in))
            return false;
        w->index = kin_i32(w->in, w->partitions->fields->name, 0);
        return true;
    }
    if (w->left <= 0)
        return false;
    w->left--;
    w->index = kin_elem_i32(w->in);
    return true;
}

bool kafka_iter_next(struct kafka_iter *w)
{
    w->first = false;
    for (;;) {
        if (w->in_topic && next_partition(w)) {
            if (w->o != NULL)
                kout_item(w->o);
            w->nth = w->next_nth++;
            return true;
        }
        if (w->in_topic && w->o != NULL)
            kout_array_end(w->o);
        w->in_topic = false;
        if (!next_topic(w))
            return false;
    }
}

int16_t kafka_partition_refusal(struct kafka_session *s, uint32_t operation, const struct kafka_iter *w)
{
    int16_t code = kafka_topic_refusal(s, operation, w->topic, w->ref.name);

    if (code == 0 && (w->topic == NULL || w->index < 0 || (uint32_t)w->index >= w->topic->partitions))
        return KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION;
    return code;
}
