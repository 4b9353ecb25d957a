/* Periodic samples of the counters of this node and the queues it leads, for computing rates
 * (protocols/amqp/stats/rates.h). The reports thread takes them; any thread reads them. Only open queues are
 * sampled. */
#include "base/clock.h"
#include "protocols/amqp/stats/rates.h"
#include "protocols/amqp/stats/sample_history.h"
#include "server/status/node_history.h"
#include "server/status/status.h"

/* With very many queues the interval grows, so that sampling takes 1/500 of a core. Only CPU time counts: on a busy machine, one preemption would cost a minute of samples. */
enum { INTERVAL_FACTOR = 500, INTERVAL_MAX_US = 60000000 };

/* Immutable once published. */
struct api_note {
    unsigned refs; /* atomic */
    uint64_t at_us;
    uint64_t next_id;  /* queues from this id on were declared later */
    struct buf queues; /* struct api_queue_sample */
    struct api_by_id by_id;
    struct buf flows; /* of amqp_front_flows */
};

struct api_notes {
    struct mutex lock;                          /* taken after a partition lock */
    struct api_note *of[2] GUARDED_BY(lock);    /* references; the latest first */
    struct amqp_samples *node GUARDED_BY(lock); /* owned */
    struct history *history;                    /* owned */
    struct node_history *node_history;          /* owned */
    uint64_t last_opened;                       /* reports thread only: the highest api_noted.opened so far */
};

static struct api_note *sample_new(uint64_t at_us)
{
    struct api_note *sample = mem_alloc(sizeof(*sample));

    *sample = (struct api_note){.refs = 1, .at_us = at_us};
    return sample;
}

static void sample_unref(struct api_note *sample)
{
    if (__atomic_sub_fetch(&sample->refs, 1, __ATOMIC_ACQ_REL) != 0)
        return;
    buf_fini(&sample->queues);
    api_by_id_fini(&sample->by_id);
    buf_fini(&sample->flows);
    mem_free(sample);
}

struct api_notes *api_notes_new(void)
{
    struct api_notes *n = mem_alloc(sizeof(*n));

    *n = (struct api_notes){.of = {sample_new(0), sample_new(0)}, .history = history_new()};
    n->node_history = node_history_new();
    mutex_init(&n->lock);
    return n;
}

void api_notes_free(struct api_notes *n)
{
    mutex_lock(&n->lock);
    sample_unref(n->of[0]);
    sample_unref(n->of[1]);
    mem_free(n->node);
    mutex_unlock(&n->lock);
    history_free(n->history);
    node_history_free(n->node_history);
    mutex_fini(&n->lock);
    mem_free(n);
}

static void index_queues(struct api_note *sample)
{
    const struct api_noted *queues = (const struct api_noted *)(void *)sample->queues.data;
    size_t count = sample->queues.len / sizeof(*queues);

    api_by_id_init(&sample->by_id, count);
    for (size_t i = 0; i < count; i++)
        api_by_id_put(&sample->by_id, queues[i].id, slice_of(&queues[i], sizeof(*queues)));
}

static const struct api_noted *look_up(struct api_bookmark *b, uint64_t id)
{
    const struct api_noted *queues = (const void *)b->note->queues.data, *found;

    if (id >= b->note->next_id)
        return NULL;
    if (b->next < b->note->queues.len / sizeof(*queues) && queues[b->next].id == id)
        return &queues[b->next++];
    found = (const void *)api_by_id_find(&b->note->by_id, id).data;
    if (found != NULL)
        b->next = (size_t)(found - queues) + 1;
    return found;
}

/* A queue's counters restart when it is opened, so the history gets their increase. That is unknown if the
 * previous sample missed an open queue. */
static void record_queue(struct api_notes *n, const struct topology *v, const struct api_noted *now,
                         const struct api_noted *then)
{
    static const uint64_t zeros[HISTORY_VALUES];
    uint64_t values[HISTORY_VALUES] = {
        [HISTORY_READY] = now->levels.ready, [HISTORY_UNACKED] = now->levels.unacked};
    bool continues = then != NULL && then->opened == now->opened;
    const struct topo_queue *q;

    for (size_t i = 0; i < AMQP_EVENTS && (continues || now->opened > n->last_opened); i++)
        values[i] = now->levels.events[i] - (continues ? then->levels.events[i] : 0);
    if (memcmp(values, zeros, sizeof(zeros)) == 0 || (q = topo_queue_by_id(v, now->id)) == NULL)
        return;
    history_add(n->history, history_key(HISTORY_ALL_QUEUES, 0), values);
    history_add(n->history, history_key(HISTORY_VHOST, q->vhost_id), values);
    history_add(n->history, history_key(HISTORY_QUEUE, q->id), values);
}

static void record_queues(struct api_notes *n, const struct topology *v, const struct api_note *sample)
{
    const struct api_noted *queues = (const void *)sample->queues.data;
    uint64_t last_opened = n->last_opened;
    struct api_samples past;

    api_samples_init(&past, n);
    for (size_t i = 0; i < sample->queues.len / sizeof(*queues); i++) {
        record_queue(n, v, &queues[i], look_up(&past.of[0], queues[i].id));
        last_opened = MAX_OF(last_opened, queues[i].opened);
    }
    api_samples_fini(&past);
    n->last_opened = last_opened;
}

static bool object_exists(uint64_t key, const void *view)
{
    if (history_kind_of(key) == HISTORY_QUEUE)
        return topo_queue_by_id(view, history_id_of(key)) != NULL;
    return history_kind_of(key) != HISTORY_EXCHANGE || topo_exchange_by_id(view, history_id_of(key)) != NULL;
}

static void record_history(struct api_notes *n, struct server *s, const struct api_note *sample,
                           const uint64_t events[HISTORY_VALUES])
{
    const struct topology *v = topology_pin(s->topology);

    history_add(n->history, history_key(HISTORY_ALL_CHANNELS, 0), events);
    record_queues(n, v, sample);
    for (struct reader r = reader_of(buf_slice(&sample->flows)); reader_left(&r) > 0;) {
        uint64_t id = reader_uvarint(&r), in = reader_uvarint(&r), out = reader_uvarint(&r);

        history_add(n->history, history_key(HISTORY_EXCHANGE, id),
                    (uint64_t[HISTORY_VALUES]){[HISTORY_PUBLISH_IN] = in, [HISTORY_PUBLISH_OUT] = out});
    }
    history_commit(n->history, sample->at_us / 1000, object_exists, v);
    topology_unpin(s->topology);
}

int api_history_report(struct server *s, struct reader *question, struct buf *out)
{
    return history_report(api_notes_of(s)->history, clock_mono_us() / 1000, question, out);
}

struct node_history *api_notes_node_history(struct api_notes *n)
{
    return n->node_history;
}

uint64_t api_notes_take(struct api_notes *n, struct server *s)
{
    struct api_note *sample = sample_new(clock_mono_us()), *oldest;
    uint64_t events[HISTORY_VALUES] = {0}, cpu_us = clock_thread_cpu_us(), wait_us;

    amqp_front_events(s->amqp, events);
    node_history_sample(n->node_history, events);
    amqp_front_flows(s->amqp, &sample->flows);
    sample->next_id = api_counts_note(s, &sample->queues);
    index_queues(sample);
    record_history(n, s, sample, events);
    mutex_lock(&n->lock);
    amqp_samples_add(&n->node, sample->at_us, events, AMQP_EVENTS);
    oldest = n->of[1];
    n->of[1] = n->of[0];
    n->of[0] = sample;
    mutex_unlock(&n->lock);
    sample_unref(oldest);
    wait_us = MIN_OF((clock_thread_cpu_us() - cpu_us) * INTERVAL_FACTOR, (uint64_t)INTERVAL_MAX_US);
    return MAX_OF(wait_us, (uint64_t)AMQP_SAMPLE_US);
}

void api_samples_init(struct api_samples *past, struct api_notes *n)
{
    uint64_t now_us = clock_mono_us();

    mutex_lock(&n->lock);
    for (size_t i = 0; i < ARRAY_LEN(past->of); i++) {
        struct api_note *sample = n->of[i];

        __atomic_add_fetch(&sample->refs, 1, __ATOMIC_RELAXED);
        past->of[i] = (struct api_bookmark){.note = sample};
        if (amqp_sample_is_older(sample->at_us, now_us, AMQP_SPAN_MIN_US))
            past->of[i].age_ms = (now_us - sample->at_us) / 1000;
    }
    mutex_unlock(&n->lock);
}

void api_samples_fini(struct api_samples *past)
{
    for (size_t i = 0; i < ARRAY_LEN(past->of); i++)
        sample_unref(past->of[i].note);
}

static bool is_unchanged(const struct api_noted *then, const struct api_noted *now)
{
    return then != NULL && then->opened == now->opened &&
           memcmp(&then->levels, &now->levels, sizeof(now->levels)) == 0;
}

/* A reopened queue has restarted its counters, so its sample is ignored. A new queue started at zero. */
uint64_t api_samples_recall(struct api_samples *past, struct api_noted *now, struct api_levels *ret)
{
    for (size_t i = 0; i < ARRAY_LEN(past->of); i++) {
        struct api_bookmark *b = &past->of[i];
        const struct api_noted *then = look_up(b, now->id);

        if (i == 0)
            now->since_ms = is_unchanged(then, now) ? then->since_ms : 0;
        if (b->age_ms != 0 && (then != NULL ? then->opened == now->opened : now->id >= b->note->next_id)) {
            *ret = then != NULL ? then->levels : (struct api_levels){0};
            return b->age_ms;
        }
    }
    return 0;
}

json_t *api_notes_of_node(struct api_notes *n, struct server *s)
{
    uint64_t now[AMQP_EVENTS], before[AMQP_EVENTS] = {0}, span_ms;
    struct api_events events = {0};

    mutex_lock(&n->lock);
    span_ms = amqp_samples_get(n->node, clock_mono_us(), before, AMQP_EVENTS);
    mutex_unlock(&n->lock);
    amqp_front_events(s->amqp, now);
    api_events_add(&events, now, before, span_ms);
    return api_events_json(&events, API_EVENTS_OF_CHANNELS);
}

void api_notes_of_flows(struct api_notes *n, struct server *s, struct buf *out)
{
    uint64_t now_us = clock_mono_us();
    const struct api_note *then = NULL;
    struct buf now = {0};

    mutex_lock(&n->lock);
    for (size_t i = 0; i < 2 && then == NULL; i++)
        if (amqp_sample_is_older(n->of[i]->at_us, now_us, AMQP_SPAN_MIN_US))
            then = n->of[i];
    buf_put_uvarint(out, then == NULL ? 0 : (now_us - then->at_us) / 1000);
    buf_put_lslice(out, then == NULL ? SLICE_NONE : buf_slice(&then->flows));
    mutex_unlock(&n->lock);
    amqp_front_flows(s->amqp, &now);
    buf_put_lslice(out, buf_slice(&now));
    buf_fini(&now);
}
