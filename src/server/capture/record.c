/* Records in Debezium's envelope (https://debezium.io/documentation/reference/stable/connectors/
 * postgresql.html#postgresql-events). They are made in the midst of the keyspace's functions, where no
 * outbox may be written, and wait in the tap until the partition is left:
 *
 *   uvarint place of the capture in the set | u8 op | lslice routing key | lslice key | lslice value */
#include "base/diag.h"
#include "server/capture/private.h"

enum { ROUTING_KEY_MAX = 255, STAGED_KEPT = 64 << 10 };

static void put_routing_key(struct buf *out, const char *event, struct slice key)
{
    size_t from = out->len, len;

    buf_put_str(out, event);
    buf_put_u8(out, '.');
    len = MIN_OF(key.len, ROUTING_KEY_MAX - (out->len - from));
    while (len < key.len && len != 0 && (key.data[len] & 0xc0) == 0x80) /* not within a character */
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
    put_number(out, ",\"offset\":", log_end(g->main));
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
    buf_clear(part);
}

void record_stage(const struct change *ch, struct slice after)
{
    struct capture_tap *t = ch->tap;
    struct buf part = {0};

    (void)buf_reserve(&part, 512 + ch->before.len + after.len);
    buf_put_uvarint(&t->staged, (uint64_t)(ch->capture - t->set->all));
    buf_put_u8(&t->staged, (uint8_t)ch->op);
    put_routing_key(&part, ch->event, ch->key);
    stage_part(t, &part);
    buf_put_str(&part, "{\"key\":");
    image_put_key(&part, ch->key);
    buf_put_u8(&part, '}');
    stage_part(t, &part);
    put_envelope(&part, ch, after);
    stage_part(t, &part);
    t->ordinal++;
    buf_fini(&part);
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

void record_stage_steps(struct change *ch, bool more)
{
    struct buf after = {0};

    image_put_open(&after, ch->key, &ch->now);
    buf_put_str(&after, ",\"changes\":[");
    buf_put_slice(&after, buf_slice(&ch->steps));
    buf_put_str(&after, more ? "],\"more\":true}" : "]}");
    record_stage(ch, buf_slice(&after));
    buf_fini(&after);
    buf_fini(&ch->steps);
    ch->before = SLICE_NONE;
    if (ch->op == 'c')
        ch->op = 'u';
}

/* ---- into the outbox ---- */

static int draft_message(const struct capture_tap *t, const struct topology *v, const struct capture *c,
                         struct slice routing_key, struct slice body, struct outbox_draft *d)
{
    const struct slice properties[] = {SLICE_LIT("content-type"), SLICE_LIT("application/json")};
    struct outbox_message m = {.vhost = c->spec.vhost,
                               .exchange = c->spec.exchange,
                               .routing_key = routing_key,
                               .body = body,
                               .properties = properties,
                               .property_count = 1};

    return outbox_draft_message(t->all->server->partitions, v, &m, d);
}

/* A target that is gone has taken its readers along, and the keeper makes it again. Writers are refused
 * before any other error can occur, but expiry cannot be. */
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
    r.value = SLICE_NONE; /* a tombstone, by which compaction forgets the key */
    if (deleted)
        add(t, c, outbox_draft_record(ps, v, &r, d), d);
}

void records_send(struct capture_tap *t)
{
    struct topology_store *topology = t->all->server->topology;
    struct outbox_draft d = {0};
    const struct topology *v;

    if (t->staged.len == 0)
        return;
    v = topology_pin(topology);
    for (struct reader r = reader_of(buf_slice(&t->staged)); reader_left(&r) != 0;)
        send_next(t, v, &r, &d);
    topology_unpin(topology);
    outbox_draft_fini(&d);
    buf_clear(&t->staged);
    if (t->staged.cap > STAGED_KEPT)
        buf_fini(&t->staged);
}

/* Only the queues that a change of this key would go to count. */
static bool has_full_queue(struct capture_tap *t, const struct topology *v, const struct capture *c,
                           struct slice key)
{
    static const char *const events[] = {"set", "del", "expired", "evicted"};
    struct outbox_draft d = {0};
    struct buf routing_key = {0};
    bool full = false;

    for (size_t i = 0; i < ARRAY_LEN(events) && !full; i++) {
        buf_clear(&routing_key);
        put_routing_key(&routing_key, events[i], key);
        full = draft_message(t, v, c, buf_slice(&routing_key), SLICE_LIT(""), &d) == 0 &&
               !outbox_has_room(t->g, &d);
    }
    buf_fini(&routing_key);
    outbox_draft_fini(&d);
    return full;
}

static bool is_behind(struct capture_tap *t, const struct topology *v, const struct capture *c,
                      struct slice key, struct buf *why)
{
    const char *which;

    if (c->spec.topic.len != 0 && outbox_is_full(t->g, topo_topic_find(v, c->spec.topic)->id))
        which = "its topic";
    else if (c->spec.exchange.len != 0 && outbox_is_full(t->g, 0) && has_full_queue(t, v, c, key))
        which = "a queue of its exchange";
    else
        return false;
    buf_printf(why, "%s is too far behind (kv.outbox_max_bytes)", which);
    return true;
}

bool records_refused(struct capture_tap *t, const struct capture *c, struct slice key, struct buf *why)
{
    const struct server *s = t->all->server;
    const struct topology *v = topology_pin(s->topology);
    struct buf reason = {0};
    bool refused = capture_lacks_target(s, v, &c->spec, &reason) || is_behind(t, v, c, key, &reason);

    topology_unpin(s->topology);
    if (refused)
        buf_printf(why, "capture '%.*s' takes no changes now: %.*s", (int)c->spec.name.len,
                   (const char *)c->spec.name.data, (int)reason.len, (const char *)reason.data);
    buf_fini(&reason);
    return refused;
}
