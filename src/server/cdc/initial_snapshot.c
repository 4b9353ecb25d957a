/* A capture's initial snapshot: emits the existing keys, one partition at a time.
 *
 *   1  Collect the matching key names, holding the lock briefly each time, and sort them. The hash
 *      table's order differs per process, so the next leader could not resume from it.
 *   2  Emit the current values, a few per lock hold, through the same outbox as live changes, which
 *      keeps both in order. The same batch records the last name as the progress.
 *
 * A key created after step 1 began is emitted by its own write. A large value takes several lock holds, and
 * restarts after a leader change. Progress is stored in a hash in KV_DB_INTERNAL:
 *
 *   captures   be64 id of the capture -> be64 id of its topic | u8 done | the last name */
#include <stdlib.h>

#include "base/clock.h"
#include "base/crc32c.h"
#include "base/mem.h"
#include "base/partition_array.h"
#include "partition/purpose.h"
#include "partition/redis_mode_key_copy.h"
#include "partition/slot_split.h"
#include "server/cdc/private.h"

#define PROGRESS_KEY SLICE_LIT("captures")

enum {
    HOLD_US = 1000,
    SCAN_KEYS = 128,
    SLICE_BYTES = 128 << 10,
    BACKLOG_BYTES = 2 << 20,
    BATCH_ROOM = 4 << 20,
    BACKLOG_SCANS = 4,
};

struct progress {
    bool begun, done;
    struct slice last; /* borrowed from the keyspace */
};

/* Data read from a partition is valid as long as its stamp is unchanged. */
struct stamp {
    uint64_t topic_id; /* a recreated topic needs a new snapshot */
    int32_t epoch;
    uint32_t truncations;
};

struct capture_snapshot {
    struct captures *all; /* borrowed */
    uint64_t id;
    struct stamp *done; /* owned, by partition */
    /* state of the current partition */
    uint32_t index;
    enum { IDLE, COLLECTING, EMITTING } phase;
    struct stamp stamp;
    bool primary_mode;     /* when the names were collected */
    uint32_t slot_version; /* likewise */
    uint64_t scan;
    struct buf names;     /* lslices */
    struct slice *sorted; /* owned; they borrow from `names` */
    size_t count, next;
    struct deltas_cursor within; /* position in sorted[next] */
};

static void reset(struct capture_snapshot *s)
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
    s->done = partition_array_new(sizeof(s->done[0]));
    return s;
}

void capture_snapshot_free(struct capture_snapshot *s)
{
    reset(s);
    partition_array_free(s->done, sizeof(s->done[0]));
    mem_free(s);
}

/* ---- progress entries ---- */

static struct progress read_progress(struct kv *kv, uint64_t id, uint64_t topic_id)
{
    struct kv_ctx c = kv_peek_ctx(kv, KV_DB_INTERNAL);
    struct progress progress = {.begun = true};
    struct slice value;
    struct reader r;
    uint8_t field[8];

    be64_put(field, id);
    if (kv_hash_get(&c, PROGRESS_KEY, slice_of(field, sizeof(field)), &value) != 0)
        return (struct progress){0};
    r = reader_of(value);
    if (reader_be64(&r) != topic_id)
        return (struct progress){0};
    progress.done = reader_u8(&r) != 0;
    progress.last = reader_slice(&r, reader_left(&r));
    return progress;
}

static void write_progress(const struct capture_snapshot *s, struct partition_guard *g)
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
    (void)kv_hash_set(&g->kv, PROGRESS_KEY,
                      (struct slice[]){slice_of(field, sizeof(field)), buf_slice(&value)}, 1, &added);
    buf_fini(&value);
}

/* *ret_id is 0 if the capture has no topic. Returns false if a target is missing. */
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

        if (partition_role(p) == PARTITION_NONE || !partition_has_slots(p))
            continue;
        ++*ret_copies;
        if (partition_state(p) != PARTITION_OPEN)
            continue;
        partition_enter_background(p, KV_DB_INTERNAL, &g);
        done += read_progress(g.kv.kv, c->spec.id, topic_id).done;
        (void)partition_leave(&g);
    }
    return done;
}

uint64_t captures_snapshot_state(struct server *s, const struct partition_guard *g)
{
    struct capture_set *set = capture_set_ref(s->captures);
    bool running = false;
    uint32_t digest = 0;

    for (const struct capture *c = set->all; c < set->all + set->count; c++) {
        struct progress progress;
        uint64_t topic_id;
        uint8_t id[8];

        (void)find_topic(s, c, &topic_id);
        progress = read_progress(g->kv.kv, c->spec.id, topic_id);
        running |= progress.begun && !progress.done;
        be64_put(id, c->spec.id);
        if (progress.done)
            digest = crc32c(digest, id, sizeof(id));
    }
    capture_set_unref(set);
    return running ? CAPTURE_SNAPSHOT_RUNNING : digest;
}

static void export_progress(struct slice field, struct slice value, void *effects)
{
    split_put_internal_field(effects, PROGRESS_KEY, field, value);
}

/* Keys are emitted in name order, so the progress is valid for any subset of them. */
void captures_export_progress(struct kv_ctx *internal, struct buf *effects)
{
    (void)kv_hash_each(internal, PROGRESS_KEY, export_progress, effects);
}

static bool may_write(const struct captures *all, const struct partition_guard *g)
{
    return partition_may(g->p, TO_CDC_WRITE) && log_store_engine_may_grow(all->server->logs, ENGINE_KEYS) &&
           log_append_prepare(g->main, BATCH_ROOM) == 0;
}

struct sweep {
    const struct capture_set *set;
    struct buf gone; /* fields */
};

static void collect_removed(struct slice field, struct slice value, void *arg)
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

        if (!partition_may(p, TO_CDC_SCAN))
            continue;
        partition_enter_background(p, KV_DB_INTERNAL, &g);
        if (all->taps[i] != NULL) {
            s.set = all->taps[i]->set;
            (void)kv_hash_each(&g.kv, PROGRESS_KEY, collect_removed, &s);
        }
        for (size_t at = 0; at < s.gone.len && may_write(all, &g); at += 8)
            (void)kv_hash_del(&g.kv, PROGRESS_KEY, &(struct slice){s.gone.data + at, 8}, 1, &removed);
        (void)partition_leave(&g);
        buf_fini(&s.gone);
    }
}

/* ---- collecting names ---- */

struct collector {
    struct capture_snapshot *s;
    const struct capture *c;
    struct progress progress;
};

static void collect_name(struct slice key, enum kv_type type, void *arg)
{
    struct collector *w = arg;

    (void)type;
    if (!capture_matches(w->c, w->c->db, key) || (w->progress.begun && slice_cmp(key, w->progress.last) <= 0))
        return;
    buf_put_lslice(&w->s->names, key);
    w->s->count++;
}

static bool may_hold(const struct partition_guard *g, uint64_t since_us)
{
    return !partition_is_wanted(g->p) && clock_mono_us() - since_us < HOLD_US;
}

/* Returns true when the scan is complete. */
static bool collect(struct collector *w, const struct partition_guard *g)
{
    struct kv_ctx kv = kv_peek_ctx(g->kv.kv, w->c->db);
    uint64_t since_us = clock_mono_us();

    do
        w->s->scan = kv_scan(&kv, w->s->scan, SCAN_KEYS, collect_name, w);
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
    s->phase = EMITTING;
}

/* ---- emitting values ---- */

struct backlog {
    const struct capture *c;
    uint64_t topic_id, bytes;
};

static void add_backlog(const struct outbox_backlog *lane, void *arg)
{
    struct backlog *b = arg;

    /* An exchange can route to any backlog, because a stream queue uses its topic's. */
    if (b->c->spec.exchange.len != 0 || lane->lane.id == b->topic_id)
        b->bytes = MAX_OF(b->bytes, lane->bytes);
}

/* Bytes that may be emitted now. The snapshot stays well below the outbox limit, at which writes are
 * rejected. */
static size_t allowance(const struct capture_snapshot *s, const struct capture *c,
                        const struct partition_guard *g)
{
    uint64_t share = (uint64_t)CONFIG_GET(s->all->server->config, kv_outbox_max_bytes) / 8, cursor = 0;
    struct backlog b = {c, s->stamp.topic_id, 0};
    int scans = 0;

    do
        cursor = outbox_scan(g, cursor, add_backlog, &b);
    while (cursor != 0 && ++scans < BACKLOG_SCANS);
    return b.bytes > MIN_OF(share, (uint64_t)BACKLOG_BYTES) ? 0 : MIN_OF(share, (uint64_t)SLICE_BYTES);
}

/* Returns true once the whole value has been emitted. */
static bool emit_key(struct capture_snapshot *s, struct capture_tap *t, const struct capture *c, size_t room)
{
    struct kv_ctx kv = kv_peek_ctx(t->g->kv.kv, c->db);
    struct change ch = {
        t, c, s->sorted[s->next], 'r', CAPTURE_EVENT_SET, .now = key_summary_of(&kv, s->sorted[s->next])};
    bool more;

    if (ch.now.type == KV_NONE || (ch.now.bytes <= VALUE_MAX_NEW && record_stage_whole(&ch, &kv)))
        return true;
    do
        more = deltas_of_value(&ch, &kv, &s->within);
    while (more && t->staged.len + ch.deltas.len < room);
    record_stage_deltas(&ch, more);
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
static bool emit_keys(struct capture_snapshot *s, struct capture_tap *t, const struct capture *c, size_t room)
{
    uint64_t since_us = clock_mono_us();
    size_t from = s->next;
    bool refused = false;

    while (s->next < s->count) {
        refused = is_refused(t, c, s->sorted[s->next]);
        if (refused || !emit_key(s, t, c, room))
            break;
        s->next++;
        s->within = (struct deltas_cursor){0};
        if (t->staged.len >= room || !may_hold(t->g, since_us))
            break;
    }
    if (s->next != from || s->count == 0)
        write_progress(s, t->g);
    records_send(t);
    return !refused;
}

/* ---- scheduling ---- */

static struct stamp stamp_of(const struct partition *p, uint64_t topic_id)
{
    return (struct stamp){topic_id, partition_epoch(p), partition_cuts(p)};
}

static bool stamp_is(struct stamp a, struct stamp b)
{
    return a.topic_id == b.topic_id && a.epoch == b.epoch && a.truncations == b.truncations;
}

/* Round-robin, so that an unwritable partition does not block the others. */
static bool choose_partition(struct capture_snapshot *s, uint64_t topic_id)
{
    struct partitions *ps = s->all->server->partitions;

    for (uint32_t i = 0; i < partitions_count(ps); i++) {
        const struct partition *p;

        s->index = (s->index + 1) % partitions_count(ps);
        p = partitions_get(ps, s->index);
        s->stamp = stamp_of(p, topic_id);
        if (partition_may(p, TO_CDC_SCAN) && partition_quorum_ok(p) &&
            !stamp_is(s->stamp, s->done[s->index])) {
            s->phase = COLLECTING;
            s->slot_version = partitions_slot_version(ps);
            s->primary_mode = partitions_in_primary_mode(ps);
            return true;
        }
    }
    return false;
}

static enum capture_pace step_locked(struct capture_snapshot *s, struct partition_guard *g, uint64_t topic_id,
                                     bool *ret_collected)
{
    struct capture_tap *t = s->all->taps[s->index];
    const struct capture *c = capture_set_find(t->set, s->id);
    struct progress progress = read_progress(g->kv.kv, s->id, topic_id);
    size_t room;

    if (s->primary_mode != partitions_in_primary_mode(s->all->server->partitions)) {
        reset(s);
        return CAPTURE_IDLE;
    }
    if (c == NULL || s->slot_version != partitions_slot_version(s->all->server->partitions) ||
        !partition_may(g->p, TO_CDC_SCAN) || !stamp_is(s->stamp, stamp_of(g->p, topic_id))) {
        reset(s);
        return CAPTURE_WAIT;
    }
    if (progress.done) {
        s->done[s->index] = s->stamp;
        reset(s);
        return CAPTURE_CONTINUE;
    }
    if (s->phase == COLLECTING) {
        *ret_collected = collect(&(struct collector){s, c, progress}, g);
        return CAPTURE_CONTINUE;
    }
    if (!may_write(s->all, g)) {
        reset(s);
        return CAPTURE_IDLE;
    }
    room = allowance(s, c, g);
    if (room == 0)
        return CAPTURE_WAIT;
    return emit_keys(s, t, c, room) ? CAPTURE_CONTINUE : CAPTURE_IDLE;
}

enum capture_pace capture_snapshot_step(struct capture_snapshot *s, const struct capture *c)
{
    struct partition_guard g;
    enum capture_pace pace;
    bool collected = false;
    uint64_t topic_id;

    if (!find_topic(s->all->server, c, &topic_id) || (s->phase == IDLE && !choose_partition(s, topic_id)))
        return CAPTURE_IDLE;
    partition_enter_background(partitions_get(s->all->server->partitions, s->index), KV_DB_INTERNAL, &g);
    pace = step_locked(s, &g, topic_id, &collected);
    if (partition_leave(&g) != 0) {
        reset(s);
        return CAPTURE_IDLE;
    }
    if (collected)
        sort_names(s);
    return pace;
}
