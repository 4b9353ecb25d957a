/* The thread that encodes topology events as JSON and pushes them to clients. */
#include "server/topology_events_push.h"

#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/mem.h"
#include "base/thread.h"
#include "cluster/topology/commands.h"
#include "protocols/amqp/exchanges/event_exchange.h"
#include "protocols/resp/admin/topology_events.h"

enum {
    BATCH_EVENTS = 512,
    RETRY_MS = 20,     /* retry interval */
    PAUSE_US = 5000,   /* between iterations, to batch bursts of declarations */
    REPEAT_MS = 10000, /* a new controller republishes events this recent */
};

struct server_events {
    struct server *server;
    pthread_t thread;
    bool stopping;     /* atomic */
    uint32_t handover; /* atomic: a partition + 1 whose handover begins; 0: none */
    /* events thread only */
    struct topo_event_id channel, own_queues, shared_queues;
    uint64_t term; /* in which it publishes to shared queues; 0: it does not */
    struct events_topic topic;
    struct events_leaders leaders;
};

/* ---- JSON ---- */

static const struct {
    const char *type, *name;
} types[] = {
#define X(NAME, type, name) [EVENT_##NAME] = {type, name},
#include "cluster/topology/events/events.def"
#undef X
};

static void put_name(struct buf *out, const char *member, struct slice name)
{
    json_t *text = admin_json_slice(name);

    buf_printf(out, ",\"%s\":", member);
    CHECK(json_dump_callback(text, admin_json_write, out, JSON_ENCODE_ANY) == 0);
    json_decref(text);
}

static void put_json(struct buf *out, const struct topo_event *e, const char *id)
{
    char time[CLOCK_TEXT];

    buf_printf(out, "{\"id\":\"%s\",\"type\":\"%s\"", id, types[e->type].type);
    if (e->wall_ms != 0)
        buf_printf(out, ",\"time\":\"%s\"", clock_text(e->wall_ms, time));
    if (e->vhost.len != 0)
        put_name(out, "vhost", e->vhost);
    if (types[e->type].name != NULL)
        put_name(out, types[e->type].name, e->name);
    buf_put_slice(out, e->members);
    buf_put_u8(out, '}');
}

bool events_encode_next(struct topo_event_id *cursor, struct buf *ret_messages)
{
    struct buf copies = {0}, json = {0};
    struct topo_event e;

    buf_clear(ret_messages);
    topo_events_read(cursor, BATCH_EVENTS, &copies);
    for (struct reader r = reader_of(buf_slice(&copies)); topo_events_next(&r, &e);) {
        char id[40];

        snprintf(id, sizeof(id), "%" PRIu64 "-%u", e.id.index, e.id.ordinal);
        buf_clear(&json);
        put_json(&json, &e, id);
        buf_put_lslice(ret_messages, slice_str(id));
        buf_put_lslice(ret_messages, slice_str(types[e.type].type));
        buf_put_lslice(ret_messages, buf_slice(&json));
    }
    buf_fini(&copies);
    buf_fini(&json);
    return ret_messages->len != 0;
}

/* ---- the channel and the exchange ---- */

/* `end` was read before checking for subscribers, so a later subscriber misses no event after it. */
static void skip_to(struct topo_event_id *cursor, struct topo_event_id end)
{
    if (topo_event_is_before(*cursor, end))
        *cursor = end;
}

static void feed_channel(struct server_events *ev, struct topo_event_id end)
{
    struct buf messages = {0};

    if (!resp_events_wanted(ev->server->resp))
        skip_to(&ev->channel, end);
    while (topo_event_is_before(ev->channel, end) && events_encode_next(&ev->channel, &messages))
        resp_events_publish(ev->server->resp, buf_slice(&messages));
    buf_fini(&messages);
}

static void feed_queues(struct server_events *ev, enum amqp_events_reach reach, struct topo_event_id *cursor,
                        struct topo_event_id end)
{
    struct buf messages = {0};

    while (topo_event_is_before(*cursor, end) && events_encode_next(cursor, &messages))
        amqp_events_publish(ev->server->amqp, reach, buf_slice(&messages));
    buf_fini(&messages);
}

/* Each node publishes to its own exclusive queues. The controller publishes to all others, and does not know
 * how far its predecessor got. */
static void feed_exchange(struct server_events *ev, struct topo_event_id end)
{
    struct topology_store *topology = ev->server->topology;
    bool standalone = !server_is_clustered(ev->server), wanted = amqp_events_wanted(topology_pin(topology));
    uint64_t term = standalone || topology_is_leading(topology) ? topology_term(topology) : 0;

    topology_unpin(topology);
    if (term != 0 && term != ev->term && !standalone)
        ev->shared_queues = topo_events_since(
            clock_wall_ms() - REPEAT_MS - CONFIG_GET(ev->server->config, cluster_raft_election_timeout_ms));
    ev->term = term;
    if (!wanted) {
        skip_to(&ev->own_queues, end);
        skip_to(&ev->shared_queues, end);
    }
    feed_queues(ev, AMQP_EVENTS_TO_OWN, &ev->own_queues, end);
    if (term != 0)
        feed_queues(ev, AMQP_EVENTS_TO_SHARED, &ev->shared_queues, end);
}

/* ---- the thread ---- */

/* Returns false if it must run again soon, even without a new event. */
static bool run_once(struct server_events *ev, struct topo_event_id end, bool last)
{
    uint32_t handover = __atomic_exchange_n(&ev->handover, 0, __ATOMIC_RELAXED);
    bool done = true;

    if (handover != 0)
        events_leaders_begin(&ev->leaders, ev->server, handover - 1);
    feed_channel(ev, end);
    feed_exchange(ev, end);
    if (server_is_clustered(ev->server))
        done = events_leaders_step(&ev->leaders, ev->server, last);
    return events_topic_step(&ev->topic, ev->server) && done;
}

static void *run(void *arg)
{
    struct server_events *ev = arg;

    for (;;) {
        bool last = __atomic_load_n(&ev->stopping, __ATOMIC_ACQUIRE);
        struct topo_event_id end = topo_events_end();
        bool done = run_once(ev, end, last);

        if (last)
            break;
        usleep(PAUSE_US);
        topo_events_wait(end, done ? 0 : RETRY_MS);
    }
    events_topic_fini(&ev->topic);
    return NULL;
}

void server_events_start(struct server *s)
{
    struct server_events *ev = mem_zalloc(sizeof(*ev));

    ev->server = s;
    /* Events from before startup are not pushed. */
    ev->channel = ev->own_queues = ev->shared_queues = topo_events_end();
    events_leaders_init(&ev->leaders, s);
    CHECK(thread_start(&ev->thread, "events", run, ev) == 0);
    __atomic_store_n(&s->internal->events, ev, __ATOMIC_RELEASE);
}

void server_events_stop(struct server *s)
{
    if (s->internal->events == NULL)
        return;
    __atomic_store_n(&s->internal->events->stopping, true, __ATOMIC_RELEASE);
    topo_events_wake();
    CHECK(pthread_join(s->internal->events->thread, NULL) == 0);
}

void server_events_free(struct server *s)
{
    if (s->internal->events != NULL)
        events_leaders_fini(&s->internal->events->leaders);
    mem_free(s->internal->events);
    s->internal->events = NULL;
    topo_events_close();
}

/* Concurrent handovers produce one begin notification. */
void server_events_handover(struct server *s, uint32_t partition)
{
    struct server_events *ev = __atomic_load_n(&s->internal->events, __ATOMIC_ACQUIRE);

    if (ev == NULL)
        return;
    __atomic_store_n(&ev->handover, partition + 1, __ATOMIC_RELAXED);
    topo_events_wake();
}

void server_events_leading(struct server *s, uint64_t term)
{
    struct topology_proposal *p = mem_zalloc(sizeof(*p));
    struct buf value = {0};

    /* On failure this term has no event, which does not affect the controller. */
    p->done = topology_proposal_free;
    p->only_term = term;
    buf_put_uvarint(&value, topology_node_id(s->topology));
    buf_put_uvarint(&value, term);
    topo_cmd_config_put(&p->command, SLICE_LIT(EVENTS_CONTROLLER_SETTING), buf_slice(&value));
    buf_fini(&value);
    topology_propose(s->topology, p);
    topo_events_wake();
}
