/* Builds CDC records in Debezium's envelope and adds them to the outbox. The format is described at
 *   https://debezium.io/documentation/reference/stable/connectors/postgresql.html#postgresql-events
 *
 * Records are built inside keyspace functions, which must not write the outbox, so they are staged in the tap
 * until partition_leave:
 *
 *   uvarint index of the capture in the set | u8 op | lslice routing key | lslice key | lslice value */
#include "base/diag.h"
#include "base/large_block.h"
#include "base/memory_budget.h"
#include "cluster/topology/stream_queue_topic_names.h"
#include "partition/slot_split.h"
#include "protocols/amqp/route.h"
#include "server/cdc/private.h"

enum {
    ROUTING_KEY_MAX = 255,
    STAGED_KEPT = 64 << 10,
    STAGED_MAX = 256 << 20, /* per lock hold: bounds an endless script's memory */
};

/* What this thread has staged since it locked partitions, in all of them. */
static _Thread_local struct {
    uint64_t bytes;
    bool memory_is_low;
} pending;

void records_begin(void)
{
    pending.bytes = 0;
    budget_request_set_deferred(0);
    pending.memory_is_low = false;
}

void records_count_pending(size_t bytes)
{
    pending.bytes += bytes;
    budget_request_set_deferred(2 * pending.bytes); /* in the outbox and in the log batch */
}

bool records_memory_is_low(void)
{
    if (pending.bytes > LARGE_BLOCK && !pending.memory_is_low)
        pending.memory_is_low = !budget_has_room(6 * pending.bytes);
    return pending.memory_is_low;
}

static void put_routing_key(struct buf *out, const char *event, struct slice key)
{
    size_t from = out->len, len;

    buf_put_str(out, event);
    buf_put_u8(out, '.');
    len = MIN_OF(key.len, ROUTING_KEY_MAX - (out->len - from));
    while (len < key.len && len != 0 && (key.data[len] & 0xc0) == 0x80) /* UTF-8 boundary */
        len--;
    for (size_t i = 0; i < len; i++)
        buf_put_u8(out, key.data[i] == ':' ? '.' : key.data[i]);
}

static void put_number(struct buf *out, const char *text_before, int64_t n)
{
    buf_put_str(out, text_before);
    image_put_int(out, n);
}

static void put_source(struct buf *out, const struct change *ch)
{
    const struct partition_guard *g = ch->tap->g;

    buf_put_str(out, "{\"connector\":\"gomsg\",\"name\":");
    image_put_bytes(out, ch->capture->spec.name);
    put_number(out, ",\"ts_ms\":", g->fx.now_ms);
    buf_put_str(out, ch->op == 'r' ? ",\"snapshot\":\"true\"" : ",\"snapshot\":\"false\"");
    put_number(out, ",\"db\":", ch->capture->spec.database);
    buf_put_str(out, ",\"event\":\"");
    buf_put_str(out, ch->event);
    put_number(out, "\",\"partition\":", partition_index(g->p));
    put_number(out, ",\"offset\":",
               log_end(g->main) + (int64_t)partitions_offset_base(ch->tap->all->server->partitions) +
                   (int64_t)__atomic_load_n(&ch->tap->all->offset_base, __ATOMIC_RELAXED));
    put_number(out, ",\"ordinal\":", ch->tap->ordinal);
    buf_put_u8(out, '}');
}

static void put_envelope(struct buf *out, const struct change *ch, struct slice after)
{
    buf_put_str(out, "{\"before\":");
    buf_put_slice(out, ch->before.len == 0 ? SLICE_LIT("null") : ch->before);
    buf_put_str(out, ",\"after\":");
    buf_put_slice(out, after.len == 0 ? SLICE_LIT("null") : after);
    buf_put_str(out, ",\"op\":\"");
    buf_put_u8(out, (uint8_t)ch->op);
    buf_put_str(out, "\",\"source\":");
    put_source(out, ch);
    put_number(out, ",\"ts_ms\":", ch->tap->g->fx.now_ms);
    buf_put_u8(out, '}');
}

/* Empties `part`. */
static void stage_part(struct capture_tap *t, struct buf *part)
{
    buf_put_lslice(&t->staged, buf_slice(part));
    records_count_pending(part->len);
    buf_clear(part);
}

void record_stage(const struct change *ch, struct slice after)
{
    struct capture_tap *t = ch->tap;
    struct buf *part = &t->part;

    buf_put_uvarint(&t->staged, (uint64_t)(ch->capture - t->set->all));
    buf_put_u8(&t->staged, (uint8_t)ch->op);
    put_routing_key(part, ch->event, ch->key);
    stage_part(t, part);
    buf_put_str(part, "{\"key\":");
    image_put_key(part, ch->key);
    buf_put_u8(part, '}');
    stage_part(t, part);
    put_envelope(part, ch, after);
    stage_part(t, part);
    t->ordinal++;
}

bool record_stage_whole(const struct change *ch, struct kv_ctx *kv)
{
    struct buf after = {0};
    bool fits = ch->key.len <= KEY_MAX && image_put_whole(&after, kv, ch->key, &ch->now);

    if (fits)
        record_stage(ch, buf_slice(&after));
    buf_fini(&after);
    return fits;
}

void record_stage_deltas(struct change *ch, bool more)
{
    struct buf after = {0};

    image_put_open(&after, ch->key, &ch->now);
    buf_put_str(&after, ",\"changes\":[");
    buf_put_slice(&after, buf_slice(&ch->deltas));
    buf_put_str(&after, more ? "],\"more\":true}" : "]}");
    record_stage(ch, buf_slice(&after));
    buf_fini(&after);
    buf_fini(&ch->deltas);
    ch->before = SLICE_NONE;
    if (ch->op == 'c')
        ch->op = 'u';
}

/* ---- into the outbox ---- */

/* Sinks skip records with this redis- header, which prevents an endless capture loop. */
static int draft_message(const struct capture_tap *t, const struct topology *v, const struct capture *c,
                         struct slice routing_key, struct slice body, struct outbox_draft *d)
{
    const struct slice properties[] = {SLICE_LIT("content-type"), SLICE_LIT("application/json")};
    const struct slice headers[] = {SLICE_LIT("redis-capture"), c->spec.name};
    struct outbox_message m = {.vhost = c->spec.vhost,
                               .exchange = c->spec.exchange,
                               .routing_key = routing_key,
                               .body = body,
                               .headers = headers,
                               .header_count = 1,
                               .properties = properties,
                               .property_count = 1};

    return outbox_draft_message(t->all->server->partitions, v, &m, d);
}

/* A deleted target has no consumers left, and the captures thread recreates it. Writes are rejected before
 * any other error can occur, but expiry cannot be rejected. */
static void add(struct capture_tap *t, struct capture *c, int err, const struct outbox_draft *d)
{
    if (err == 0) {
        outbox_add(t->g, d);
    } else if (err != ERR_NOT_FOUND) {
        __atomic_add_fetch(&c->lost, 1, __ATOMIC_RELAXED);
        DIAG_EVERY(DIAG_ERROR, "a change of a captured key is lost", "capture=%.*s err=\"%s\"",
                   (int)c->spec.name.len, (const char *)c->spec.name.data, err_text(err));
    }
}

static void send_next(struct capture_tap *t, const struct topology *v, struct reader *staged,
                      struct outbox_draft *d)
{
    struct partitions *ps = t->all->server->partitions;
    struct capture *c = &t->set->all[reader_uvarint(staged)];
    bool deleted = reader_u8(staged) == 'd';
    struct slice routing_key = reader_lslice(staged);
    struct outbox_record r = {.topic = c->spec.topic, .key = reader_lslice(staged)};

    r.value = reader_lslice(staged);
    if (c->spec.exchange.len != 0)
        add(t, c, draft_message(t, v, c, routing_key, r.value, d), d);
    if (c->spec.topic.len == 0)
        return;
    add(t, c, outbox_draft_record(ps, v, &r, d), d);
    r.value = SLICE_NONE; /* a tombstone, so that compaction drops the key */
    if (deleted)
        add(t, c, outbox_draft_record(ps, v, &r, d), d);
}

void records_send(struct capture_tap *t)
{
    struct topology_store *topology = t->all->server->topology;
    struct outbox_draft d = {0};
    const struct topology *v;
    size_t released = 0;

    budget_request_set_deferred(0);
    if (t->staged.len == 0)
        return;
    v = topology_pin(topology);
    for (struct reader r = reader_of(buf_slice(&t->staged)); reader_left(&r) != 0;) {
        send_next(t, v, &r, &d);
        for (; t->staged.len - reader_left(&r) >= released + LARGE_BLOCK; released += LARGE_BLOCK)
            large_block_discard(t->staged.data + released, LARGE_BLOCK);
    }
    topology_unpin(topology);
    outbox_draft_fini(&d);
    buf_clear(&t->staged);
    if (t->staged.cap > STAGED_KEPT)
        buf_fini(&t->staged);
    if (t->part.cap > STAGED_KEPT)
        buf_fini(&t->part);
}

/* ---- rejecting writes ---- */

uint32_t records_copies(const struct capture_tap *t, const struct capture *c, struct slice key)
{
    struct topology_store *topology = t->all->server->topology;
    uint32_t copies = c->spec.topic.len != 0;
    struct outbox_draft d = {0};
    struct buf routing_key = {0};

    if (c->spec.exchange.len == 0)
        return copies;
    put_routing_key(&routing_key, CAPTURE_EVENT_SET, key);
    if (draft_message(t, topology_pin(topology), c, buf_slice(&routing_key), SLICE_LIT(""), &d) == 0)
        copies += d.answer;
    topology_unpin(topology);
    buf_fini(&routing_key);
    outbox_draft_fini(&d);
    return MAX_OF(copies, 1u);
}

struct search {
    const struct server *server;
    bool found;
};

static bool find_small_limit(const struct topo_topic *topic, void *arg)
{
    struct search *s = arg;

    s->found = capture_topic_too_small(s->server, topic);
    return !s->found;
}

/* Writes need routing in advance only if some topic's size limit is too small. Cached per view. */
static bool may_have_small_limit(struct captures *all, const struct topology *v)
{
    uint64_t known = __atomic_load_n(&all->limit_cache, __ATOMIC_RELAXED);
    struct search s = {all->server, false};

    if (CONFIG_GET(all->server->config, kafka_message_max_bytes) < RECORD_MAX)
        return true;
    if (known / 2 == v->index)
        return known % 2 != 0;
    topo_each_topic(v, find_small_limit, &s);
    __atomic_store_n(&all->limit_cache, 2 * v->index + s.found, __ATOMIC_RELAXED);
    return s.found;
}

typedef bool route_test(struct capture_tap *t, const struct topology *v, const struct capture *c,
                        struct slice routing_key);

/* A message that one stream queue refuses goes to no queue at all. */
static bool has_small_stream(struct capture_tap *t, const struct topology *v, const struct capture *c,
                             struct slice routing_key)
{
    const struct server *s = t->all->server;
    struct amqp_routed m = {.vhost = c->spec.vhost,
                            .exchange = c->spec.exchange,
                            .routing_key = routing_key,
                            .properties = &(struct amqp_properties){0},
                            .node = topology_node_id(s->topology),
                            .inside = true};
    struct amqp_route *route;
    bool too_small = false;

    if (amqp_route_message(v, &m, &route) != 0)
        return false;
    for (const struct amqp_target *q = route->targets; q < route->targets + route->count && !too_small; q++) {
        const struct topo_topic *topic =
            q->stream ? topo_stream_topic(v, topo_queue_by_id(v, q->queue_id)) : NULL;

        too_small = topic != NULL && capture_topic_too_small(s, topic);
    }
    amqp_route_free(route);
    return too_small;
}

static bool has_full_queue(struct capture_tap *t, const struct topology *v, const struct capture *c,
                           struct slice routing_key)
{
    struct outbox_draft d = {0};
    bool full = draft_message(t, v, c, routing_key, SLICE_LIT(""), &d) == 0 && !outbox_has_room(t->g, &d);

    outbox_draft_fini(&d);
    return full;
}

/* Only the queues that a change of this key would go to count. */
static bool any_route(route_test *test, struct capture_tap *t, const struct topology *v,
                      const struct capture *c, struct slice key)
{
    static const char *const events[] = {CAPTURE_EVENTS};
    struct buf routing_key = {0};
    bool found = false;

    for (size_t i = 0; i < ARRAY_LEN(events) && !found; i++) {
        buf_clear(&routing_key);
        put_routing_key(&routing_key, events[i], key);
        found = test(t, v, c, buf_slice(&routing_key));
    }
    buf_fini(&routing_key);
    return found;
}

static bool cannot_accept(struct capture_tap *t, const struct topology *v, const struct capture *c,
                          struct slice key, struct buf *why)
{
    bool routed = c->spec.exchange.len != 0;

    if (t->staged.len > STAGED_MAX)
        buf_printf(why, "a script or pipeline has produced %d MiB of records", STAGED_MAX >> 20);
    else if (records_memory_is_low() && !budget_has_room(2 * pending.bytes * records_copies(t, c, key)))
        buf_put_str(why, "there is no memory for more records (node.memory_limit)");
    else if (c->spec.topic.len != 0 && outbox_is_full(t->g, topo_topic_find(v, c->spec.topic)->id))
        buf_put_str(why, "its topic is too far behind (kv.outbox_max_bytes)");
    else if (routed && outbox_has_full_lane(t->g) && any_route(has_full_queue, t, v, c, key))
        buf_put_str(why, "a queue of its exchange is too far behind (kv.outbox_max_bytes)");
    else if (routed && may_have_small_limit(t->all, v) && any_route(has_small_stream, t, v, c, key))
        buf_printf(why, "a stream queue of its exchange has a max.message.bytes below %d", RECORD_MAX);
    return why->len != 0;
}

bool records_refused(struct capture_tap *t, const struct capture *c, struct slice key, struct buf *why)
{
    const struct server *s = t->all->server;
    const struct topology *v = topology_pin(s->topology);
    struct buf reason = {0};
    bool refused = capture_lacks_target(s, v, &c->spec, &reason) || cannot_accept(t, v, c, key, &reason);

    topology_unpin(s->topology);
    if (refused)
        buf_printf(why, "capture '%.*s' cannot accept changes now: %.*s", (int)c->spec.name.len,
                   (const char *)c->spec.name.data, (int)reason.len, (const char *)reason.data);
    buf_fini(&reason);
    return refused;
}
