/* queue.declare, queue.delete and basic.consume of stream queues. Texts are RabbitMQ's. */
#include <inttypes.h>

#include "base/rand.h"
#include "cluster/topology/commands.h"
#include "cluster/topology/redis_stream_topic.h"
#include "protocols/amqp/policy.h"
#include "protocols/amqp/queue_locator.h"
#include "protocols/amqp/queues.h"
#include "protocols/amqp/session_principal.h"
#include "protocols/amqp/streams/stream_private.h"

#define SEGMENT "x-stream-max-segment-size-bytes"
#define REDIS "x-redis-stream"
#define SEGMENT_MAX 3000000000
enum { SEGMENT_MIN = 1 << 20, WHY_MAX = 1000 };

/* ---- declare and delete ---- */

bool amqp_args_want_stream(struct slice declared_args)
{
    struct amqp_value v;

    return amqp_table_find(declared_args, "x-queue-type", &v) && v.type == 'S' &&
           slice_eq(v.bytes, SLICE_LIT("stream"));
}

int amqp_stream_refuse(struct amqp_channel *ch, const struct topo_queue *q, const char *method)
{
    char text[AMQP_RS_MAX];

    return amqp_fail(ch, AMQP_NOT_IMPLEMENTED, "%s not supported by stream queues %s", method,
                     amqp_rs(text, AMQP_QUEUE, q->name, q->vhost));
}

static const char *const retention_args[] = {"x-max-age", "x-max-length-bytes", SEGMENT, NULL};

bool amqp_stream_equivalent(struct amqp_channel *ch, const struct topo_queue *q, struct slice args)
{
    static const char *const redis_args[] = {REDIS, NULL};

    return amqp_args_equivalent(ch, AMQP_QUEUE, q->name, q->args, args, retention_args) &&
           amqp_args_equivalent(ch, AMQP_QUEUE, q->name, q->args, args, redis_args);
}

static const char *first_given(struct slice args, const char *const *names)
{
    struct amqp_value v;

    while (*names != NULL && !amqp_table_find(args, *names, &v))
        names++;
    return *names;
}

__attribute__((format(printf, 2, 3))) static bool refuse(struct buf *why, const char *fmt, ...)
{
    char text[WHY_MAX];
    va_list ap;

    va_start(ap, fmt);
    vsnprintf(text, sizeof(text), fmt, ap);
    va_end(ap);
    buf_put_str(why, text);
    return false;
}

static bool check_number(struct slice args, const char *name, int64_t least, const char *queue,
                         struct buf *why)
{
    struct amqp_value v;

    if (!amqp_table_find(args, name, &v))
        return true;
    if (!amqp_value_is_integer(&v))
        return refuse(why, "invalid arg '%s' for %s: \"expected integer, got %s\"", name, queue,
                      amqp_value_type_name(&v));
    return v.i >= least || refuse(why, "invalid arg '%s' for %s: {%s,%" PRId64 "}", name, queue,
                                  v.i < 0 ? "value_negative" : "value_zero", v.i);
}

static bool check_args(struct slice args, const char *queue, struct buf *why)
{
    static const char *const unsupported[] = {"x-expires",
                                              "x-message-ttl",
                                              "x-dead-letter-exchange",
                                              "x-dead-letter-routing-key",
                                              "x-dead-letter-strategy",
                                              "x-max-length",
                                              "x-max-in-memory-length",
                                              "x-max-in-memory-bytes",
                                              "x-max-priority",
                                              "x-overflow",
                                              "x-queue-mode",
                                              "x-queue-version",
                                              "x-single-active-consumer",
                                              "x-delivery-limit",
                                              "x-quorum-initial-group-size",
                                              NULL};
    const char *other = first_given(args, unsupported);
    struct amqp_value v;

    if (amqp_table_find(args, "x-max-age", &v) && v.type != 'S')
        return refuse(why, "invalid arg 'x-max-age' for %s: {unacceptable_type,%s}", queue,
                      amqp_value_type_name(&v));
    if (v.type != 0 && amqp_stream_age_ms(v.bytes) < 0)
        return refuse(why, "invalid arg 'x-max-age' for %s: invalid_max_age", queue);
    if (!check_number(args, "x-max-length-bytes", 0, queue, why) ||
        !check_number(args, SEGMENT, 0, queue, why) ||
        !check_number(args, "x-initial-cluster-size", 1, queue, why))
        return false;
    if (other != NULL)
        return refuse(why, "invalid arg '%s' for %s of queue type rabbit_stream_queue", other, queue);
    if (amqp_table_find(args, SEGMENT, &v) && v.i > SEGMENT_MAX)
        return refuse(why, "Exceeded max value for " SEGMENT);
    if (amqp_table_find(args, "x-stream-filter-size-bytes", &v) &&
        (!amqp_value_is_integer(&v) || v.i < 16 || v.i > 255))
        return refuse(why, "Invalid value for  x-stream-filter-size-bytes");
    return true;
}

static bool is_for_redis(struct slice args)
{
    struct amqp_value v;

    return amqp_table_find(args, REDIS, &v) && v.type == 't' && v.i != 0;
}

/* The Redis key is named after the topic, so the topic must have the queue's name. */
static bool check_redis(const struct topology *v, const struct topo_queue *q, struct slice topic,
                        const char *queue, struct buf *why)
{
    const struct topo_topic *t = topo_topic_find(v, topic);
    struct amqp_value given;

    if (amqp_table_find(q->args, REDIS, &given) && given.type != 't')
        return refuse(why, "invalid arg '" REDIS "' for %s: {unacceptable_type,%s}", queue,
                      amqp_value_type_name(&given));
    if (!is_for_redis(q->args))
        return true;
    if (!slice_eq(topic, q->name))
        return refuse(why, "invalid arg '" REDIS "' for %s: it needs vhost '/' and a name that Kafka allows",
                      queue);
    return t == NULL || topo_is_redis_stream(t) ||
           refuse(why, "invalid arg '" REDIS "' for %s: the topic exists, and is not a Redis stream", queue);
}

/* An existing topic keeps its Kafka settings. A topic with a vhost in its name is never adopted, because a
 * user who created it in advance could read that vhost's messages. */
static bool check_topic(const struct topology *v, const struct topo_queue *q, struct slice topic,
                        const char *queue, struct buf *why)
{
    const char *retention = first_given(q->args, retention_args);

    if (topic.len == 0)
        return refuse(why, "the name is too long for a stream: %s", queue);
    if (topo_topic_find(v, topic) == NULL)
        return true;
    if (!slice_eq(topic, q->name))
        return refuse(why, "the topic '%.*s' conflicts with %s", SLICE_FMT(topic), queue);
    return retention == NULL ||
           refuse(why, "invalid arg '%s' for %s: the topic exists, with settings of its own", retention,
                  queue);
}

static void put_config(struct buf *out, const char *name, int64_t value)
{
    char text[24];

    snprintf(text, sizeof(text), "%" PRId64, value);
    buf_put_lslice(out, slice_str(name));
    buf_put_lslice(out, slice_str(text));
}

/* Sorted by name. By default a stream retains everything. */
static void put_configs(struct buf *out, const struct topology *view, const struct topo_queue *q)
{
    struct slice args = q->args;
    struct buf space = {0};
    struct amqp_value v;

    if (is_for_redis(args)) {
        buf_put_lslice(out, SLICE_LIT(TOPO_REDIS_STREAM));
        buf_put_lslice(out, SLICE_LIT("true"));
    }
    put_config(out, "retention.bytes", amqp_table_find(args, "x-max-length-bytes", &v) ? v.i : -1);
    put_config(out, "retention.ms",
               amqp_table_find(args, "x-max-age", &v) ? amqp_stream_age_ms(v.bytes) : -1);
    if (amqp_table_find(amqp_queue_effective(view, q, &space).args, SEGMENT, &v))
        put_config(out, "segment.bytes", MIN_OF(MAX_OF(v.i, (int64_t)SEGMENT_MIN), (int64_t)INT32_MAX));
    buf_fini(&space);
}

/* Builds the command that declares a new stream queue from the vhost, name, flags and arguments of `asked`.
 * On false, `why` has the error. */
static bool build_declare(const struct topology *v, const struct topo_queue *asked, struct buf *command,
                          struct buf *why)
{
    const char *property = asked->auto_delete ? "auto-delete"
                           : asked->exclusive ? "exclusive-owner"
                           : !asked->durable  ? "non-durable"
                                              : NULL;
    char queue[AMQP_RS_MAX], text[TOPO_STREAM_NAME_MAX];
    struct slice topic = topo_stream_topic_name(asked->vhost, asked->name, text);
    struct topo_queue q = *asked;
    struct topo_topic t = {0};
    struct buf configs = {0};

    amqp_rs(queue, AMQP_QUEUE, q.name, q.vhost);
    if (!check_args(q.args, queue, why))
        return false;
    if (property != NULL)
        return refuse(why, "invalid property '%s' for %s", property, queue);
    if (!check_topic(v, &q, topic, queue, why) || !check_redis(v, &q, topic, queue, why))
        return false;
    q.owns_topic = topo_topic_find(v, topic) == NULL;
    put_configs(&configs, v, &q);
    t.configs = buf_slice(&configs);
    rand_secure(t.uuid, sizeof(t.uuid));
    topo_cmd_stream_declare(command, &q, &t);
    buf_fini(&configs);
    return true;
}

int amqp_stream_declare(struct amqp_channel *ch, const struct amqp_queue_declare *m, struct slice name)
{
    struct amqp_session *s = ch->session;
    const struct topology *v = amqp_session_view(s);
    struct topo_queue q = {.vhost = s->vhost,
                           .name = name,
                           .durable = m->durable,
                           .exclusive = m->exclusive,
                           .auto_delete = m->auto_delete,
                           .args = m->arguments};
    struct buf *command = &amqp_session_wait(s)->proposal.command, why = {0};
    char text[TOPO_STREAM_NAME_MAX];
    struct slice topic = topo_stream_topic_name(s->vhost, name, text);

    if (m->queue.len == 0)
        return amqp_fail(ch, AMQP_PRECONDITION_FAILED,
                         "Cannot declare a server-named queue for type rabbit_stream_queue");
    if (!amqp_stream_permitted(ch, topo_topic_find(v, topic) == NULL ? MAY_CREATE : MAY_DESCRIBE, &q))
        return 0;
    if (is_for_redis(q.args) && topo_topic_find(v, topic) == NULL &&
        !access_allows_redis_stream(access_cache_get(&s->aw->rights, v, amqp_principal(s)), v, topic, s->host,
                                    false))
        return amqp_fail(ch, AMQP_ACCESS_REFUSED, TOPO_REDIS_STREAM_DENIED);
    buf_clear(command);
    if (build_declare(v, &q, command, &why)) {
        q.stream = true;
        amqp_add_queue_locator(s, &q, command);
        return amqp_propose(s);
    }
    amqp_fail(ch, AMQP_PRECONDITION_FAILED, "%.*s", SLICE_FMT(buf_slice(&why)));
    buf_fini(&why);
    return 0;
}

/* As in RabbitMQ, if-unused and if-empty mean nothing for a stream, and its messages are not counted. */
int amqp_stream_delete(struct amqp_channel *ch, const struct topo_queue *q)
{
    struct amqp_wait *w;

    if (q->owns_topic && !amqp_stream_permitted(ch, MAY_DELETE, q))
        return 0;
    w = amqp_session_wait(ch->session);
    w->count = 0;
    w->queue_id = q->id;
    buf_clear(&w->proposal.command);
    topo_cmd_queue_delete(&w->proposal.command, q->id);
    return amqp_propose(ch->session);
}

/* ---- offset lookup, one topic partition at a time, while the session waits ---- */

struct amqp_stream_look {
    struct stream_call call;
    struct amqp_session *session;
    uint64_t serial; /* of the channel */
    uint64_t queue_id;
    uint32_t index, end;
    enum stream_from from;
    int64_t value, count;
    struct amqp_stream_consumer *consumer; /* owned; NULL: it only counts */
    int err;
};

static void look_free(struct amqp_stream_look *l)
{
    stream_call_fini(&l->call);
    if (l->consumer != NULL)
        amqp_stream_consumer_free(l->consumer);
    mem_free(l);
}

static void lookup_next(struct amqp_stream_look *l)
{
    stream_call_begin(&l->call, l->session->aw, BUS_STREAM_LOOK, l->queue_id, l->index);
    buf_put_u8(&l->call.request, (uint8_t)l->from);
    buf_put_be64(&l->call.request, (uint64_t)l->value);
    l->call.for_client = true;
    l->call.deadline_us = worker_now_us(l->session->aw->worker) + REMOTE_ASK_US;
    stream_call_send(&l->call);
}

static void on_lookup(struct stream_call *call, int err, struct reader *answer)
{
    struct amqp_stream_look *l = CONTAINER_OF(call, struct amqp_stream_look, call);

    l->err = err == 0 && reader_left(answer) != 16 ? ERR_MALFORMED : err;
    if (l->err == 0) {
        int64_t offset = (int64_t)reader_be64(answer);

        l->count += (int64_t)(reader_be64(answer) & UINT32_MAX);
        if (l->consumer != NULL)
            stream_consumer_add(l->consumer, offset);
    }
    if (l->err == 0 && ++l->index < l->end)
        lookup_next(l);
    else
        amqp_session_continue(l->session);
}

static int lookup_begin(struct amqp_channel *ch, const struct amqp_stream_look *what)
{
    struct amqp_session *s = ch->session;
    struct amqp_wait *w = amqp_session_wait(s);

    w->look = mem_alloc(sizeof(*w->look));
    *w->look = *what;
    w->look->session = s;
    w->look->serial = ch->serial;
    w->look->call.done = on_lookup;
    w->look_free = look_free;
    lookup_next(w->look);
    amqp_session_park(s);
    return AMQP_AGAIN;
}

/* Called when the handler reruns. *ret stays NULL while waiting and if the channel was failed. */
static int lookup_end(struct amqp_channel *ch, const struct topo_queue *q, struct amqp_stream_look **ret)
{
    struct amqp_stream_look *l = ch->session->wait->look;

    if (list_linked(&l->call.node)) {
        amqp_session_park(ch->session);
        return AMQP_AGAIN;
    }
    if (l->err != 0 || l->queue_id != q->id)
        return amqp_queue_unavailable(ch, q->name, l->err != 0 ? l->err : ERR_NOT_FOUND);
    *ret = l;
    return 0;
}

static bool has_lookup(const struct amqp_channel *ch)
{
    struct amqp_wait *w = ch->session->wait;

    if (w != NULL && w->look != NULL &&
        w->look->serial != ch->serial) { /* its channel has failed meanwhile */
        look_free(w->look);
        w->look = NULL;
    }
    return w != NULL && w->look != NULL;
}

int amqp_stream_count(struct amqp_channel *ch, const struct topo_queue *q, int64_t *ret_count)
{
    const struct topo_topic *t = topo_stream_topic(amqp_session_view(ch->session), q);
    struct amqp_stream_look *l = NULL;
    int r;

    *ret_count = -1;
    if (!amqp_stream_permitted(ch, MAY_DESCRIBE, q))
        return 0;
    if (!has_lookup(ch))
        return lookup_begin(
            ch, &(struct amqp_stream_look){.queue_id = q->id, .end = t == NULL ? 1 : t->partitions});
    r = lookup_end(ch, q, &l);
    if (l != NULL)
        *ret_count = l->count;
    return r;
}

/* ---- consume ---- */

static bool read_offset(const struct amqp_value *v, int64_t now_ms, struct amqp_stream_look *l)
{
    static const char *const words[] = {
        [STREAM_FIRST] = "first", [STREAM_LAST] = "last", [STREAM_NEXT] = "next"};

    l->from = STREAM_NEXT;
    if (v->type == 0)
        return true;
    if (amqp_value_is_integer(v)) {
        l->from = STREAM_OFFSET;
        l->value = MAX_OF(v->i, 0);
        return true;
    }
    for (size_t i = 0; i < ARRAY_LEN(words) && v->type == 'S'; i++) {
        l->from = (enum stream_from)i;
        if (slice_eq(v->bytes, slice_str(words[i])))
            return true;
    }
    l->from = STREAM_TIME;
    if (v->type == 'T')
        l->value = (int64_t)MIN_OF((uint64_t)v->i, (uint64_t)INT64_MAX / 1000) * 1000;
    else if (v->type == 'S' && amqp_stream_age_ms(v->bytes) >= 0)
        l->value = MAX_OF(now_ms - amqp_stream_age_ms(v->bytes), 0);
    else
        return false;
    return true;
}

static void read_filter(struct slice args, struct buf *out)
{
    struct amqp_value filter, v;
    struct amqp_table_iter it;
    struct slice none;

    if (!amqp_table_find(args, "x-stream-filter", &filter) || (filter.type != 'S' && filter.type != 'A'))
        return;
    buf_put_u8(out, amqp_table_find(args, "x-stream-match-unfiltered", &v) && v.type == 't' && v.i != 0);
    if (filter.type == 'S') {
        buf_put_lslice(out, filter.bytes);
        return;
    }
    for (amqp_array_iter_init(&it, filter.bytes); amqp_table_next(&it, &none, &v);)
        if (v.type == 'S')
            buf_put_lslice(out, v.bytes);
}

static bool read_position(struct slice args, uint32_t partitions, int64_t now_ms, const char *queue,
                          struct amqp_stream_look *l, struct buf *why)
{
    struct amqp_value v;

    amqp_table_find(args, "x-stream-offset", &v);
    if (!read_offset(&v, now_ms, l)) {
        refuse(why, "invalid arg 'x-stream-offset' for %s: {invalid_stream_offset_arg,{%s,<<\"", queue,
               amqp_value_type_name(&v));
        amqp_value_text(&v, why);
        return refuse(why, "\">>}}");
    }
    l->end = partitions;
    if (amqp_table_find(args, "x-stream-partition", &v)) {
        if (!amqp_value_is_integer(&v) || v.i < 0 || v.i >= partitions)
            return refuse(why, "invalid arg 'x-stream-partition' for %s: expected 0 to %u", queue,
                          partitions - 1);
        l->index = (uint32_t)v.i;
        l->end = l->index + 1;
    } else if (partitions > STREAM_READERS_MAX ||
               (partitions > 1 && l->from == STREAM_OFFSET && l->value != 0)) {
        return refuse(why,
                      "%s has %u partitions, each with its own offsets: name one in 'x-stream-partition'",
                      queue, partitions);
    }
    return true;
}

/* consume-ok waits until the positions are known: "next" is then whatever is published after it. */
int amqp_stream_consume(struct amqp_channel *ch, const struct amqp_basic_consume *m,
                        const struct topo_queue *q, struct amqp_stream_consumer **ret)
{
    struct amqp_session *s = ch->session;
    const struct topo_topic *t = topo_stream_topic(amqp_session_view(s), q);
    struct amqp_stream_look look = {.queue_id = q->id}, *done = NULL;
    struct buf text = {0};
    struct amqp_value v;
    char queue[AMQP_RS_MAX];
    int r = 0;

    *ret = NULL;
    if (!amqp_stream_permitted(ch, MAY_READ, q))
        return 0;
    if (has_lookup(ch)) {
        r = lookup_end(ch, q, &done);
        if (done != NULL) {
            *ret = done->consumer;
            done->consumer = NULL;
        }
        return r;
    }
    amqp_rs(queue, AMQP_QUEUE, q->name, q->vhost);
    if (amqp_table_find(m->arguments, "x-priority", &v))
        return amqp_fail(ch, AMQP_PRECONDITION_FAILED,
                         "invalid arg 'x-priority' for %s of queue type rabbit_stream_queue", queue);
    if (ch->prefetch == 0)
        return amqp_fail(ch, AMQP_PRECONDITION_FAILED, "consumer prefetch count is not set for stream %s",
                         queue);
    if (m->no_ack)
        return amqp_fail(ch, AMQP_NOT_IMPLEMENTED, "automatic acknowledgement not supported by stream %s",
                         queue);
    if (ch->prefetch_global != 0)
        return amqp_fail(ch, AMQP_NOT_IMPLEMENTED, "%s does not support global qos", queue);
    if (read_position(m->arguments, t == NULL ? 1 : t->partitions, worker_wall_ms(s->aw->worker), queue,
                      &look, &text)) {
        read_filter(m->arguments, &text);
        look.consumer =
            stream_consumer_new(s->aw, q->id, look.index,
                                amqp_table_find(m->arguments, "x-stream-partition", &v), buf_slice(&text));
        r = lookup_begin(ch, &look);
    } else {
        amqp_fail(ch, AMQP_PRECONDITION_FAILED, "%.*s", SLICE_FMT(buf_slice(&text)));
    }
    buf_fini(&text);
    return r;
}
