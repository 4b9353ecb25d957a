/* The keys that were there before a capture, a partition at a time.
 *
 *   1  The names of the matching keys are gathered, in short holds of the lock, and sorted. A keyspace's own
 *      order is another one in each process, and would be of no use to the next leader.
 *   2  A few keys in each hold are told as they are then, through the outbox of the live changes: so both
 *      are in order. The same batch notes the last name.
 *
 * A key that comes after step 1 has begun is told by the write that makes it. A large value takes several
 * holds, and begins again with a new leader. The notes are the fields of a hash in KV_DB_INTERNAL:
 *
 *   captures   be64 id of the capture -> be64 id of its topic | u8 done | the last name */
#include <stdlib.h>

#include "base/clock.h"
#include "base/mem.h"
#include "server/capture/private.h"

#define NOTES SLICE_LIT("captures")

enum {
    HOLD_US = 1000,
    SCAN_KEYS = 128,
    SLICE_BYTES = 128 << 10,
    BACKLOG_BYTES = 2 << 20,
    BATCH_ROOM = 4 << 20,
    BACKLOG_SCANS = 4,
};

struct note {
    bool begun, done;
    struct slice last; /* borrowed from the keyspace */
};

/* While it is the same, what this node has read of a partition holds. */
struct stamp {
    uint64_t topic_id; /* a topic that is made again needs all keys again */
    int32_t epoch;
    uint32_t cuts;
};

struct capture_snapshot {
    struct captures *all; /* borrowed */
    uint64_t id;
    struct stamp *done; /* owned, by partition */
    /* of the partition that is under way */
    uint32_t index;
    enum { IDLE, GATHERING, TELLING } phase;
    struct stamp stamp;
    uint64_t scan;
    struct buf names;     /* lslices */
    struct slice *sorted; /* owned; they borrow from `names` */
    size_t count, next;
    struct steps_cursor within; /* sorted[next] */
};

static void begin_anew(struct capture_snapshot *s)
{
    buf_fini(&s->names);
    mem_free(s->sorted);
    *s = (struct capture_snapshot){.all = s->all, .id = s->id, .done = s->done, .index = s->index};
}

struct capture_snapshot *capture_snapshot_new(struct captures *all, uint64_t id)
{
    struct capture_snapshot *s = mem_zalloc(sizeof(*s));

    s->all = all;
    s->id = id;
    s->done = mem_calloc(partitions_count(all->server->partitions), sizeof(s->done[0]));
    return s;
}

void capture_snapshot_free(struct capture_snapshot *s)
{
    begin_anew(s);
    mem_free(s->done);
    mem_free(s);
}

/* ---- notes ---- */

static struct note read_note(struct kv *kv, uint64_t id, uint64_t topic_id)
{
    struct kv_ctx c = kv_onlooker(kv, KV_DB_INTERNAL);
    struct note note = {.begun = true};
    struct slice value;
    struct reader r;
    uint8_t field[8];

    be64_put(field, id);
    if (kv_hash_get(&c, NOTES, slice_of(field, sizeof(field)), &value) != 0)
        return (struct note){0};
    r = reader_of(value);
    if (reader_be64(&r) != topic_id)
        return (struct note){0};
    note.done = reader_u8(&r) != 0;
    note.last = reader_slice(&r, reader_left(&r));
    return note;
}

static void write_note(const struct capture_snapshot *s, struct partition_guard *g)
{
    bool done = s->next == s->count;
    struct buf value = {0};
    uint8_t field[8];
    uint64_t added;

    be64_put(field, s->id);
    buf_put_be64(&value, s->stamp.topic_id);
    buf_put_u8(&value, done);
    if (!done)
        buf_put_slice(&value, s->sorted[s->next - 1]);
    (void)kv_hash_set(&g->kv, NOTES, (struct slice[]){slice_of(field, sizeof(field)), buf_slice(&value)}, 1,
                      &added);
    buf_fini(&value);
}

/* 0 without a topic. False: the capture lacks a target. */
static bool find_topic(const struct server *server, const struct capture *c, uint64_t *ret_id)
{
    const struct topology *v = topology_pin(server->topology);
    struct buf why = {0};
    bool lacks = capture_lacks_target(server, v, &c->spec, &why);

    *ret_id = lacks || c->spec.topic.len == 0 ? 0 : topo_topic_find(v, c->spec.topic)->id;
    topology_unpin(server->topology);
    buf_fini(&why);
    return !lacks;
}

uint32_t capture_snapshot_count(struct captures *all, const struct capture *c, uint32_t *ret_copies)
{
    struct partitions *ps = all->server->partitions;
    uint32_t done = 0;
    uint64_t topic_id;

    *ret_copies = 0;
    (void)find_topic(all->server, c, &topic_id);
    for (uint32_t i = 0; i < partitions_count(ps); i++) {
        struct partition *p = partitions_get(ps, i);
        struct partition_guard g;

        if (partition_role(p) == PARTITION_NONE)
            continue;
        ++*ret_copies;
        if (partition_state(p) != PARTITION_OPEN)
            continue;
        partition_enter_background(p, KV_DB_INTERNAL, &g);
        done += read_note(g.kv.kv, c->spec.id, topic_id).done;
        (void)partition_leave(&g);
    }
    return done;
}

static bool is_led_here(const struct partition *p)
{
    return partition_role(p) == PARTITION_LEADER && partition_state(p) == PARTITION_OPEN;
}

static bool may_write(const struct captures *all, const struct partition_guard *g)
{
    return is_led_here(g->p) && partition_quorum_ok(g->p) && partitions_lease_ok(all->server->partitions) &&
           log_store_engine_may_grow(all->server->logs, ENGINE_KEYS) &&
           log_append_prepare(g->main, BATCH_ROOM) == 0;
}

struct sweep {
    const struct capture_set *set;
    struct buf gone; /* fields */
};

static void note_gone(struct slice field, struct slice value, void *arg)
{
    struct sweep *s = arg;

    (void)value;
    if (field.len == 8 && capture_set_find(s->set, be64_get(field.data)) == NULL)
        buf_put_slice(&s->gone, field);
}

void capture_snapshots_sweep(struct captures *all)
{
    for (uint32_t i = 0; i < partitions_count(all->server->partitions); i++) {
        struct partition *p = partitions_get(all->server->partitions, i);
        struct partition_guard g;
        struct sweep s = {0};
        uint64_t removed;

        if (!is_led_here(p))
            continue;
        partition_enter_background(p, KV_DB_INTERNAL, &g);
        if (all->taps[i] != NULL) {
            s.set = all->taps[i]->set;
            (void)kv_hash_each(&g.kv, NOTES, note_gone, &s);
        }
        for (size_t at = 0; at < s.gone.len && may_write(all, &g); at += 8)
            (void)kv_hash_del(&g.kv, NOTES, &(struct slice){s.gone.data + at, 8}, 1, &removed);
        (void)partition_leave(&g);
        buf_fini(&s.gone);
    }
}

/* ---- gathering ---- */

struct gathering {
    struct capture_snapshot *s;
    const struct capture *c;
    struct note note;
};

static void gather_name(struct slice key, enum kv_type type, void *arg)
{
    struct gathering *w = arg;

    (void)type;
    if (!capture_matches(w->c, w->c->db, key) || (w->note.begun && slice_cmp(key, w->note.last) <= 0))
        return;
    buf_put_lslice(&w->s->names, key);
    w->s->count++;
}

static bool may_hold(const struct partition_guard *g, uint64_t since_us)
{
    return !partition_is_wanted(g->p) && clock_mono_us() - since_us < HOLD_US;
}

/* True: these are all. */
static bool gather(struct gathering *w, const struct partition_guard *g)
{
    struct kv_ctx kv = kv_onlooker(g->kv.kv, w->c->db);
    uint64_t since_us = clock_mono_us();

    do
        w->s->scan = kv_scan(&kv, w->s->scan, SCAN_KEYS, gather_name, w);
    while (w->s->scan != 0 && may_hold(g, since_us));
    return w->s->scan == 0;
}

/* A scan may see a key twice. */
static void sort_names(struct capture_snapshot *s)
{
    struct reader r = reader_of(buf_slice(&s->names));
    size_t distinct = 0;

    s->sorted = mem_calloc(s->count + 1, sizeof(s->sorted[0]));
    for (size_t i = 0; i < s->count; i++)
        s->sorted[i] = reader_lslice(&r);
    qsort(s->sorted, s->count, sizeof(s->sorted[0]), slice_order);
    for (size_t i = 0; i < s->count; i++)
        if (distinct == 0 || !slice_eq(s->sorted[i], s->sorted[distinct - 1]))
            s->sorted[distinct++] = s->sorted[i];
    s->count = distinct;
    s->phase = TELLING;
}

/* ---- telling ---- */

struct backlog {
    const struct capture *c;
    uint64_t topic_id, bytes;
};

static void add_lane(const struct outbox_backlog *lane, void *arg)
{
    struct backlog *b = arg;

    /* An exchange may lead to any lane: a stream queue has that of its topic. */
    if (b->c->spec.exchange.len != 0 || lane->lane.id == b->topic_id)
        b->bytes = MAX_OF(b->bytes, lane->bytes);
}

/* How much may be told now. The snapshot keeps far from the outbox's bound, where writers are refused. */
static size_t allowance(const struct capture_snapshot *s, const struct capture *c,
                        const struct partition_guard *g)
{
    uint64_t share = (uint64_t)CONFIG_GET(s->all->server->config, kv_outbox_max_bytes) / 8, cursor = 0;
    struct backlog b = {c, s->stamp.topic_id, 0};
    int scans = 0;

    do
        cursor = outbox_scan(g, cursor, add_lane, &b);
    while (cursor != 0 && ++scans < BACKLOG_SCANS);
    return b.bytes > MIN_OF(share, (uint64_t)BACKLOG_BYTES) ? 0 : MIN_OF(share, (uint64_t)SLICE_BYTES);
}

/* True: the key is through. */
static bool tell_key(struct capture_snapshot *s, struct capture_tap *t, const struct capture *c, size_t room)
{
    struct kv_ctx kv = kv_onlooker(t->g->kv.kv, c->db);
    struct change ch = {t, c, s->sorted[s->next], 'r', "set", .now = outline_of(&kv, s->sorted[s->next])};
    bool more;

    if (ch.now.type == KV_NONE || (ch.now.bytes <= VALUE_MAX_NEW && record_stage_whole(&ch, &kv)))
        return true;
    do
        more = steps_of_value(&ch, &kv, &s->within);
    while (more && t->staged.len + ch.steps.len < room);
    record_stage_steps(&ch, more);
    return !more;
}

static bool is_refused(struct capture_tap *t, const struct capture *c, struct slice key)
{
    struct buf why = {0};
    bool refused = records_refused(t, c, key, &why);

    buf_fini(&why);
    return refused;
}

/* False: the next key has to wait. */
static bool tell(struct capture_snapshot *s, struct capture_tap *t, const struct capture *c, size_t room)
{
    uint64_t since_us = clock_mono_us();
    size_t from = s->next;
    bool refused = false;

    while (s->next < s->count) {
        refused = is_refused(t, c, s->sorted[s->next]);
        if (refused || !tell_key(s, t, c, room))
            break;
        s->next++;
        s->within = (struct steps_cursor){0};
        if (t->staged.len >= room || !may_hold(t->g, since_us))
            break;
    }
    if (s->next != from || s->count == 0)
        write_note(s, t->g);
    records_send(t);
    return !refused;
}

/* ---- turns ---- */

static struct stamp stamp_of(const struct partition *p, uint64_t topic_id)
{
    return (struct stamp){topic_id, partition_epoch(p), partition_cuts(p)};
}

static bool stamp_is(struct stamp a, struct stamp b)
{
    return a.topic_id == b.topic_id && a.epoch == b.epoch && a.cuts == b.cuts;
}

/* The next one behind that which had its turn last, so that one that cannot be written holds up no other. */
static bool choose_partition(struct capture_snapshot *s, uint64_t topic_id)
{
    struct partitions *ps = s->all->server->partitions;

    for (uint32_t i = 0; i < partitions_count(ps); i++) {
        const struct partition *p;

        s->index = (s->index + 1) % partitions_count(ps);
        p = partitions_get(ps, s->index);
        s->stamp = stamp_of(p, topic_id);
        if (is_led_here(p) && partition_quorum_ok(p) && !stamp_is(s->stamp, s->done[s->index])) {
            s->phase = GATHERING;
            return true;
        }
    }
    return false;
}

static enum snapshot_pace hold(struct capture_snapshot *s, struct partition_guard *g, uint64_t topic_id,
                               bool *ret_gathered)
{
    struct capture_tap *t = s->all->taps[s->index];
    const struct capture *c = capture_set_find(t->set, s->id);
    struct note note = read_note(g->kv.kv, s->id, topic_id);
    size_t room;

    if (c == NULL || !is_led_here(g->p) || !stamp_is(s->stamp, stamp_of(g->p, topic_id))) {
        begin_anew(s);
        return SNAPSHOT_WAITS;
    }
    if (note.done) {
        s->done[s->index] = s->stamp;
        begin_anew(s);
        return SNAPSHOT_GOES_ON;
    }
    if (s->phase == GATHERING) {
        *ret_gathered = gather(&(struct gathering){s, c, note}, g);
        return SNAPSHOT_GOES_ON;
    }
    if (!may_write(s->all, g)) {
        begin_anew(s);
        return SNAPSHOT_RESTS;
    }
    room = allowance(s, c, g);
    if (room == 0)
        return SNAPSHOT_WAITS;
    return tell(s, t, c, room) ? SNAPSHOT_GOES_ON : SNAPSHOT_RESTS;
}

enum snapshot_pace capture_snapshot_turn(struct capture_snapshot *s, const struct capture *c)
{
    struct partition_guard g;
    enum snapshot_pace pace;
    bool gathered = false;
    uint64_t topic_id;

    if (!find_topic(s->all->server, c, &topic_id) || (s->phase == IDLE && !choose_partition(s, topic_id)))
        return SNAPSHOT_RESTS;
    partition_enter_background(partitions_get(s->all->server->partitions, s->index), KV_DB_INTERNAL, &g);
    pace = hold(s, &g, topic_id, &gathered);
    if (partition_leave(&g) != 0) {
        begin_anew(s);
        return SNAPSHOT_RESTS;
    }
    if (gathered)
        sort_names(s);
    return pace;
}
