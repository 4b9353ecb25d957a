/* BUS_SCANS: (be16 client slot | be64 topology index at the scan's first page | u8 scans since the last message |
 * u8 whether a page was just read)... */
#include "protocols/resp/scan_tracker.h"

#include <string.h>

#include "base/clock.h"
#include "base/hash.h"
#include "base/mem.h"
#include "base/slots.h"
#include "cluster/bus/bus.h"
#include "partition/standby.h"
#include "protocols/resp/cluster.h"
#include "protocols/resp/leader_query.h"

#define MINUTE_US UINT64_C(60000000)
#define SILENCE_US MINUTE_US           /* without a page; it ends an activity */
#define ALL_CLIENTS_US MINUTE_US       /* after a move */
#define REPEAT_FOR_US (10 * MINUTE_US) /* after a page, for nodes that restart */
#define PAUSE_MAX_US (60 * MINUTE_US)  /* a scan without a page for so long is over */
#define STILL_LEADS UINT64_MAX

enum { FIRST_START_EPOCH = 2 }; /* a node is added, and then registers itself */
enum { CLIENT_SLOTS = 1024, NODE_SLOTS = 16, SEND_GAP_US = 100000, REPEAT_GAP_US = 1000000 };

/* Times are those of clock_mono_us. 0 means none, also as an index. */
struct activity {
    uint64_t index; /* the lowest at which a scan has begun, since the last silence */
    uint64_t page_us;
};

struct client_scans {
    struct activity activity;        /* on any node */
    uint64_t own_index, own_page_us; /* its latest scan of this node */
    uint64_t unsent_index;           /* the earliest of those that the other nodes have yet to hear of */
    uint64_t other_index, heard_us;  /* its earliest scan of another node since it completed one here */
    uint64_t other_since_us;
    uint8_t unsent_count;
    uint8_t unmatched[NODE_SLOTS];  /* by node: scans begun there, less those completed here since */
    bool is_running, has_completed; /* on this node */
};

struct former_role {
    uint64_t index; /* of the view in which this node no longer led the partition, or STILL_LEADS */
    uint64_t lost_us, all_clients_until_us;
};

struct scan_tracker {
    struct mutex mutex;       /* guards everything; a leaf */
    struct activity activity; /* of any client on any node */
    uint64_t own_page_us, sent_us, repeated_us;
    uint64_t first_index, first_us; /* of the view, and the time, when this process first had a lease */
    struct client_scans clients[CLIENT_SLOTS];
    struct former_role partitions[PARTITION_COUNT_MAX];
};

struct scan_tracker *scan_tracker_new(void)
{
    struct scan_tracker *t = mem_calloc(1, sizeof(*t));

    mutex_init(&t->mutex);
    return t;
}

void scan_tracker_free(struct scan_tracker *t)
{
    mutex_fini(&t->mutex);
    mem_free(t);
}

static uint16_t slot_of(const struct session *s)
{
    return (uint16_t)(fnv1a32(s->host, sizeof(s->host)) % CLIENT_SLOTS);
}

static bool is_within(uint64_t then_us, uint64_t period_us)
{
    return then_us != 0 && clock_mono_us() < then_us + period_us;
}

static void note_activity(struct activity *a, uint64_t index)
{
    a->index = is_within(a->page_us, SILENCE_US) ? MIN_OF(a->index, index) : index;
    a->page_us = clock_mono_us();
}

static bool is_active_since(const struct activity *a, uint64_t index)
{
    return is_within(a->page_us, SILENCE_US) && a->index < index;
}

/* ---- telling the other nodes ---- */

static void encode_scans(struct scan_tracker *t, struct buf *out)
{
    bool repeats = !is_within(t->repeated_us, REPEAT_GAP_US);
    uint64_t now_us = clock_mono_us();

    for (unsigned slot = 0; slot < CLIENT_SLOTS; slot++) {
        struct client_scans *c = &t->clients[slot];

        if (c->unsent_index == 0 && !(repeats && is_within(c->own_page_us, REPEAT_FOR_US)))
            continue;
        buf_put_be16(out, (uint16_t)slot);
        buf_put_be64(out, c->unsent_index != 0 ? c->unsent_index : c->own_index);
        buf_put_u8(out, c->unsent_count);
        buf_put_u8(out, c->unsent_index != 0 || is_within(c->own_page_us, 2 * REPEAT_GAP_US));
        t->sent_us = c->unsent_index != 0 ? now_us : t->sent_us;
        c->unsent_index = c->unsent_count = 0;
    }
    t->repeated_us = repeats ? now_us : t->repeated_us;
}

/* Releases the mutex. */
static void send_scans(struct resp_worker *w, bool is_due) NO_THREAD_SAFETY_ANALYSIS
{
    struct scan_tracker *t = w->front->scan_tracker;
    struct buf message = {0};

    if (is_due)
        encode_scans(t, &message);
    mutex_unlock(&t->mutex);
    if (message.len != 0 && leader_queries_are_possible(w))
        (void)bus_cast(w->front->bus, BUS_SCANS, buf_slice(&message));
    buf_fini(&message);
}

void scan_tracker_tick(struct resp_worker *w) NO_THREAD_SAFETY_ANALYSIS
{
    struct resp_front *f = w->front;
    struct scan_tracker *t = f->scan_tracker;

    if (!cluster_has_slots(f) || f->bus == NULL)
        return;
    mutex_lock(&t->mutex);
    if (t->first_index == 0 && partitions_lease_ok(f->o.partitions)) {
        t->first_index = topology_view(f->o.topology)->index;
        t->first_us = clock_mono_us();
    }
    send_scans(w, is_within(t->own_page_us, REPEAT_FOR_US));
}

void scan_tracker_note_page(const struct session *s, bool is_first) NO_THREAD_SAFETY_ANALYSIS
{
    struct scan_tracker *t = s->w->front->scan_tracker;
    struct client_scans *c = &t->clients[slot_of(s)];

    mutex_lock(&t->mutex);
    t->own_page_us = c->own_page_us = clock_mono_us();
    if (is_first) {
        c->is_running = true;
        c->unsent_count += !s->repeats_scan && c->unsent_count < UINT8_MAX;
        c->own_index = topology_view(s->w->front->o.topology)->index;
        c->unsent_index = c->unsent_index != 0 ? c->unsent_index : c->own_index;
    }
    note_activity(&t->activity, c->own_index);
    note_activity(&c->activity, c->own_index);
    send_scans(s->w, is_first && !is_within(t->sent_us, SEND_GAP_US));
}

void scan_tracker_note_end(const struct session *s)
{
    struct scan_tracker *t = s->w->front->scan_tracker;
    struct client_scans *c = &t->clients[slot_of(s)];
    bool awaits_more = false;

    mutex_lock(&t->mutex);
    c->is_running = false;
    c->has_completed = true;
    /* A client may abandon scans, so the counts expire. */
    for (size_t i = 0; i < NODE_SLOTS; i++) {
        c->unmatched[i] = is_within(c->other_since_us, PAUSE_MAX_US) ? MAX_OF(c->unmatched[i], 1) - 1 : 0;
        awaits_more |= c->unmatched[i] != 0;
    }
    c->other_index = awaits_more ? c->other_index : 0;
    mutex_unlock(&t->mutex);
}

static void hear_scans(void *front, const struct bus_peer *from, struct bus_request *request,
                       struct slice payload)
{
    struct resp_front *f = front;
    struct scan_tracker *t = f->scan_tracker;
    struct reader r = reader_of(payload);

    if (request != NULL)
        bus_reply(f->bus, request, 0, SLICE_NONE);
    mutex_lock(&t->mutex);
    while (reader_left(&r) != 0) {
        struct client_scans *c = &t->clients[reader_be16(&r) % CLIENT_SLOTS];
        uint64_t index = reader_be64(&r);
        uint8_t count = reader_u8(&r), *unmatched = &c->unmatched[from->node_id % NODE_SLOTS];
        bool is_reading = reader_u8(&r) != 0;

        if (r.bad)
            break;
        if (is_reading) {
            note_activity(&t->activity, index);
            note_activity(&c->activity, index);
        }
        if (!is_within(c->heard_us, PAUSE_MAX_US))
            c->other_index = 0;
        c->heard_us = clock_mono_us();
        if (count == 0 && c->has_completed) /* a repetition */
            continue;
        if (c->other_index == 0) {
            memset(c->unmatched, 0, sizeof(c->unmatched));
            c->other_since_us = c->heard_us;
        }
        c->other_index = c->other_index == 0 ? index : MIN_OF(c->other_index, index);
        *unmatched = (uint8_t)MIN_OF(*unmatched + count, UINT8_MAX);
    }
    mutex_unlock(&t->mutex);
}

void scan_tracker_start(struct resp_front *f)
{
    bus_handle(f->bus, BUS_SCANS, hear_scans, f);
}

/* ---- partitions that have moved away ---- */

static void note_loss(const struct scan_tracker *t, struct former_role *role, uint64_t index)
{
    role->index = index;
    role->lost_us = clock_mono_us();
    if (is_active_since(&t->activity, index))
        role->all_clients_until_us = clock_mono_us() + ALL_CLIENTS_US;
}

void scan_tracker_set_role(struct resp_front *f, uint32_t partition, bool leads)
{
    struct scan_tracker *t = f->scan_tracker;
    struct former_role *role = &t->partitions[partition];
    const struct topo_partition *p;
    const struct topology *v;

    if (f->bus == NULL)
        return;
    v = topology_pin(f->o.topology);
    p = topo_partition_at(v, partition);
    mutex_lock(&t->mutex);
    if (leads)
        role->index = STILL_LEADS;
    else if (role->index == STILL_LEADS && p != NULL && p->leader != topology_node_id(f->o.topology))
        note_loss(t, role, v->index);
    mutex_unlock(&t->mutex);
    topology_unpin(f->o.topology);
}

/* For a partition that this node does not lead. */
static bool is_needed(const struct resp_front *f, const struct client_scans *c, uint32_t partition)
{
    struct scan_tracker *t = f->scan_tracker;
    const struct topology *v = topology_view(f->o.topology);
    const struct topo_partition *p = topo_partition_at(v, partition);
    struct former_role *role = &t->partitions[partition];
    uint64_t lost, lost_us;

    if (role->index == STILL_LEADS)
        note_loss(t, role, v->index);
    lost = role->index;
    lost_us = role->lost_us;
    /* Before a restart, a node has probably led the partitions that prefer it. */
    if (lost == 0 && p != NULL && p->members[0] == topology_node_id(f->o.topology) &&
        topology_node_epoch(f->o.topology) > FIRST_START_EPOCH) {
        if (t->first_index == 0 || is_within(t->first_us, 2 * REPEAT_GAP_US))
            return true; /* it may not have heard of the scan yet */
        lost = t->first_index;
        lost_us = t->first_us;
    }
    return clock_mono_us() < role->all_clients_until_us || (c->is_running && c->own_index < lost) ||
           (is_active_since(&c->activity, lost) && is_within(lost_us, PAUSE_MAX_US)) ||
           (c->other_index != 0 && c->other_index < lost && is_within(c->heard_us, PAUSE_MAX_US));
}

uint32_t scan_tracker_next_moved(const struct session *s, uint32_t from, uint32_t to)
{
    const struct resp_front *f = s->w->front;
    struct scan_tracker *t = f->scan_tracker;

    if (!leader_queries_are_possible(s->w) || partitions_are_standby(f->o.partitions))
        return to;
    mutex_lock(&t->mutex);
    while (from < to && (!partition_has_slots(partitions_get(f->o.partitions, from)) ||
                         cluster_covers(f, from) || !is_needed(f, &t->clients[slot_of(s)], from)))
        from++;
    mutex_unlock(&t->mutex);
    return MIN_OF(from, to);
}
