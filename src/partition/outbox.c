/* Stores the lanes of an outbox; see outbox.h.
 *
 * A target identifies an intent by offset and time (queue/dead_letter_target_dedup.c). Offsets within a lane are
 * consecutive, so that a topic receives large batches. An empty lane restarts at the main log's end offset.
 * Each intent also uses a main log offset, so that is above all of the lane's earlier offsets, and an empty
 * lane needs no key. A log that lost its tail reuses offsets, but with a later time. */
#include "partition/outbox.h"

#include "base/check.h"
#include "partition/private.h"

#define PREFIX KV_OUTBOX_PREFIX
#define LANES SLICE_LIT(PREFIX "lanes")
#define FULL SLICE_LIT(PREFIX "full")

enum {
    PREFIX_BYTES = sizeof(PREFIX) - 1,
    LANE_BYTES = 28,
    INTENT_OVERHEAD = 320, /* its header, and the effects on the list and both sets */
    SCAN_LANES = 256,
};

struct target {
    struct outbox_lane lane;
    uint64_t filter;
    size_t from, len;
};

struct lane_name {
    uint8_t bytes[PREFIX_BYTES + LANE_BYTES];
};

static struct slice key_of(struct outbox_lane lane, struct lane_name *space)
{
    memcpy(space->bytes, PREFIX, PREFIX_BYTES);
    be64_put(space->bytes + PREFIX_BYTES, lane.id);
    be32_put(space->bytes + PREFIX_BYTES + 8, lane.index);
    memcpy(space->bytes + PREFIX_BYTES + 12, lane.uuid, sizeof(lane.uuid));
    return slice_of(space->bytes, sizeof(space->bytes));
}

static struct slice member_of(struct slice key)
{
    return slice_of(key.data + PREFIX_BYTES, LANE_BYTES);
}

static struct outbox_lane lane_of(struct slice member)
{
    struct outbox_lane lane = {0};

    if (member.len == LANE_BYTES) {
        lane.id = be64_get(member.data);
        lane.index = be32_get(member.data + 8);
        memcpy(lane.uuid, member.data + 12, sizeof(lane.uuid));
    }
    return lane;
}

static struct kv_ctx internal(const struct partition_guard *g)
{
    struct kv_ctx c = g->kv;

    c.db = KV_DB_INTERNAL;
    c.known = SLICE_NONE;
    return c;
}

/* ---- drafts ---- */

void outbox_set_host(struct partitions *ps, const struct outbox_host *host)
{
    ASTORE(&ps->outbox_host, host);
}

void outbox_set_bound(struct partitions *ps, uint64_t bytes)
{
    if (__atomic_exchange_n(&ps->outbox_bound, bytes, __ATOMIC_RELAXED) == bytes)
        return;
    /* New RPCs reread every lane, even one whose target never responds. */
    for (uint32_t i = 0; ALOAD(&ps->outbox_host) != NULL && i < partitions_count(ps); i++)
        partition_wake_outbox(partitions_get(ps, i), NULL);
}

void outbox_draft_fini(struct outbox_draft *d)
{
    buf_fini(&d->why);
    buf_fini(&d->payloads);
    buf_fini(&d->targets);
}

/* Clears the draft and returns the host. Without a host, sets d->why and returns NULL. */
static const struct outbox_host *draft_begin(struct partitions *ps, struct outbox_draft *d)
{
    const struct outbox_host *host = ALOAD(&ps->outbox_host);

    d->answer = 0;
    buf_clear(&d->why);
    buf_clear(&d->payloads);
    buf_clear(&d->targets);
    if (host == NULL)
        buf_put_slice(&d->why, SLICE_LIT("this server has no outbox"));
    return host;
}

int outbox_draft_record(struct partitions *ps, const struct topology *v, const struct outbox_record *r,
                        struct outbox_draft *d)
{
    const struct outbox_host *host = draft_begin(ps, d);

    return host == NULL ? ERR_INVALID : host->draft_record(host->arg, v, r, d);
}

int outbox_draft_message(struct partitions *ps, const struct topology *v, const struct outbox_message *m,
                         struct outbox_draft *d)
{
    const struct outbox_host *host = draft_begin(ps, d);

    return host == NULL ? ERR_INVALID : host->draft_message(host->arg, v, m, d);
}

void outbox_draft_target(struct outbox_draft *d, struct outbox_lane lane, uint64_t filter, size_t from)
{
    struct target s = {lane, filter, from, d->payloads.len - from};

    buf_put(&d->targets, &s, sizeof(s));
}

static bool target_at(const struct outbox_draft *d, size_t i, struct target *ret)
{
    if (i >= d->targets.len / sizeof(*ret))
        return false;
    memcpy(ret, d->targets.data + i * sizeof(*ret), sizeof(*ret));
    return true;
}

size_t outbox_draft_bytes(const struct outbox_draft *d)
{
    size_t bytes = 0;
    struct target s;

    for (size_t i = 0; target_at(d, i, &s); i++)
        bytes += s.len + INTENT_OVERHEAD;
    return bytes;
}

/* ---- size limit ---- */

static bool is_marked_full(struct kv_ctx *c, struct slice key)
{
    bool full;

    return kv_set_has(c, FULL, member_of(key), &full) == 0 && full;
}

static void mark_fullness(const struct partition_guard *g, struct kv_ctx *c, struct slice key)
{
    struct slice member = member_of(key);
    uint64_t bytes, changed;
    bool full = kv_key_bytes(c, key, &bytes) == 0 && bytes >= ALOADX(&g->p->ps->outbox_bound);

    if (full == is_marked_full(c, key))
        return;
    if (full)
        (void)kv_set_add(c, FULL, &member, 1, &changed);
    else
        (void)kv_set_rem(c, FULL, &member, 1, &changed);
}

bool outbox_has_room(const struct partition_guard *g, const struct outbox_draft *d)
{
    struct kv_ctx c = internal(g);
    struct lane_name name;
    struct target s;

    for (size_t i = 0; target_at(d, i, &s); i++)
        if (is_marked_full(&c, key_of(s.lane, &name)))
            return false;
    return true;
}

bool outbox_has_full_lane(const struct partition_guard *g)
{
    struct kv_ctx c = internal(g);

    return kv_key_type(&c, FULL) != KV_NONE;
}

struct search {
    uint64_t topic_id;
    bool found;
};

static void match_topic(struct slice member, struct slice value, void *arg)
{
    struct outbox_lane lane = lane_of(member);
    struct search *s = arg;

    (void)value;
    s->found |= lane.id == s->topic_id;
}

bool outbox_is_full(const struct partition_guard *g, uint64_t topic_id)
{
    struct kv_ctx c = internal(g);
    struct search s = {topic_id, false};

    (void)kv_set_each(&c, FULL, match_topic, &s);
    return s.found;
}

/* ---- intents ---- */

bool outbox_intent_next(struct reader *message_batch, struct outbox_intent *ret)
{
    if (reader_left(message_batch) == 0)
        return false;
    ret->offset = (int64_t)(reader_uvarint(message_batch) & INT64_MAX / 2);
    ret->time_ms = (int64_t)(reader_uvarint(message_batch) & INT64_MAX);
    ret->filter = reader_uvarint(message_batch);
    ret->payload = reader_lslice(message_batch);
    return !message_batch->bad;
}

static bool intent_at(struct kv_ctx *c, struct slice key, int64_t pos, struct outbox_intent *ret)
{
    struct slice element;
    struct reader r;

    if (kv_list_get(c, key, pos, &element) != 0)
        return false;
    r = reader_of(element);
    return outbox_intent_next(&r, ret);
}

void partition_wake_outbox(struct partition *p, const struct outbox_lane *lane)
{
    const struct outbox_host *host = ALOAD(&p->ps->outbox_host);

    ASTOREX(&p->outbox_idle, false);
    if (host != NULL)
        host->wake(host->arg, p->index, lane);
}

static void add_intent(struct partition_guard *g, const struct target *s, struct slice payload,
                       struct buf *scratch)
{
    struct kv_ctx c = internal(g);
    struct lane_name name;
    struct slice key = key_of(s->lane, &name), member = member_of(key), intent;
    struct outbox_intent last;
    bool first = !intent_at(&c, key, -1, &last);
    uint64_t n;

    buf_clear(scratch);
    buf_put_uvarint(scratch, (uint64_t)(first ? log_end(g->main) + g->fx.batch->count : last.offset + 1));
    buf_put_uvarint(scratch, (uint64_t)g->fx.now_ms);
    buf_put_uvarint(scratch, s->filter);
    buf_put_lslice(scratch, payload);
    intent = buf_slice(scratch);
    CHECK(kv_list_push(&c, key, KV_TAIL, &intent, 1, false, &n) == 0); /* drafts are far below KV_SIZE_MAX */
    mark_fullness(g, &c, key);
    if (first) {
        (void)kv_set_add(&c, LANES, &member, 1, &n);
        partition_wake_outbox(g->p, &s->lane);
    }
}

void outbox_add(struct partition_guard *g, const struct outbox_draft *d)
{
    struct buf scratch = {0};
    struct target s;

    for (size_t i = 0; target_at(d, i, &s); i++)
        add_intent(g, &s, slice_of(d->payloads.data + s.from, s.len), &scratch);
    buf_fini(&scratch);
}

/* ---- message batches ---- */

struct packing {
    struct buf *out;
    size_t end_max;
};

static bool pack(uint64_t pos, struct slice intent, void *arg)
{
    struct packing *p = arg;

    if (pos != 0 && p->out->len + intent.len > p->end_max)
        return false;
    buf_put_slice(p->out, intent);
    return true;
}

bool outbox_batch_read(const struct partition_guard *g, struct outbox_lane lane, size_t max_bytes,
                       struct buf *out)
{
    struct kv_ctx c = internal(g);
    struct lane_name name;
    struct slice key = key_of(lane, &name);
    size_t before = out->len;

    mark_fullness(g, &c, key); /* the bound may have changed */
    (void)kv_list_walk(&c, key, KV_HEAD, pack, &(struct packing){out, before + max_bytes});
    return out->len != before;
}

uint64_t outbox_batch_done(struct partition_guard *g, struct outbox_lane lane, int64_t end)
{
    struct kv_ctx c = internal(g);
    struct lane_name name;
    struct slice key = key_of(lane, &name), member = member_of(key);
    struct outbox_intent first;
    uint64_t len, taken, n;

    if (!intent_at(&c, key, 0, &first) || first.offset >= end)
        return 0;
    (void)kv_list_len(&c, key, &len);
    taken = MIN_OF(len, (uint64_t)(end - first.offset));
    if (taken == len) {
        (void)kv_key_del(&c, key);
        (void)kv_set_rem(&c, LANES, &member, 1, &n);
    } else {
        (void)kv_list_trim(&c, key, (int64_t)taken, -1);
    }
    mark_fullness(g, &c, key);
    return taken;
}

/* ---- backlog scan ---- */

bool outbox_is_idle(const struct partition *p)
{
    return ALOADX(&p->outbox_idle);
}

bool outbox_is_relayed(const struct partition *p)
{
    return partition_role(p) == PARTITION_LEADER && !ALOAD(&p->outbox_starting);
}

static void collect_lane(struct slice member, struct slice value, void *arg)
{
    (void)value;
    buf_put_lslice(arg, member);
}

uint64_t outbox_scan(const struct partition_guard *g, uint64_t cursor,
                     void (*fn)(const struct outbox_backlog *b, void *arg), void *arg)
{
    struct kv_ctx c = internal(g);
    struct buf members = {0};

    ASTOREX(&g->p->outbox_idle, kv_key_type(&c, LANES) == KV_NONE);
    cursor = kv_elements_scan(&c, LANES, KV_SET, cursor, SCAN_LANES, collect_lane, &members);
    for (struct reader r = reader_of(buf_slice(&members)); reader_left(&r) != 0;) {
        struct outbox_backlog b = {.lane = lane_of(reader_lslice(&r))};
        struct lane_name name;
        struct slice key = key_of(b.lane, &name);
        struct outbox_intent first;

        if (!intent_at(&c, key, 0, &first))
            continue;
        b.oldest_ms = first.time_ms;
        b.full = is_marked_full(&c, key);
        (void)kv_list_len(&c, key, &b.intents);
        (void)kv_key_bytes(&c, key, &b.bytes);
        fn(&b, arg);
    }
    buf_fini(&members);
    return cursor;
}

static void note_oldest(const struct outbox_backlog *b, void *arg)
{
    int64_t *oldest_ms = arg;

    *oldest_ms = MIN_OF(*oldest_ms, b->oldest_ms);
}

int64_t outbox_oldest_ms(const struct partition_guard *g)
{
    int64_t oldest_ms = INT64_MAX;
    uint64_t cursor = 0;

    do
        cursor = outbox_scan(g, cursor, note_oldest, &oldest_ms);
    while (cursor != 0);
    return oldest_ms;
}
