/* Ring buffer of this process's latest topology events, in id order; see events.h.
 *
 * It holds every event after `floor`. When it is full, the oldest is evicted even if unread, so the control
 * worker never waits for a listener. */
#include <pthread.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/mem.h"
#include "base/mutex.h"
#include "cluster/topology/events/events.h"

enum { RING_MAX = 32768 };

struct slot {
    struct topo_event_id id;
    int64_t wall_ms;
    uint16_t len;
    uint8_t type;
    uint8_t texts[]; /* members, name and vhost, each with its length */
};

static struct {
    bool open; /* changed only while single-threaded */
    struct mutex mutex;
    pthread_cond_t cond;
    struct slot **all GUARDED_BY(mutex); /* owned, including the elements */
    uint32_t first GUARDED_BY(mutex), count GUARDED_BY(mutex);
    struct topo_event_id floor GUARDED_BY(mutex), end GUARDED_BY(mutex); /* `end`: published */
    bool woken GUARDED_BY(mutex);
    struct buf scratch GUARDED_BY(mutex);
} ring;

static struct slot *slot_at(uint32_t i) REQUIRES(ring.mutex)
{
    return ring.all[(ring.first + i) % RING_MAX];
}

static void drop_oldest(void) REQUIRES(ring.mutex)
{
    ring.floor = slot_at(0)->id;
    mem_free(slot_at(0));
    ring.first = (ring.first + 1) % RING_MAX;
    ring.count--;
}

/* The cursor just before event i. */
static struct topo_event_id cursor_at(uint32_t i) REQUIRES(ring.mutex)
{
    return i == 0 ? ring.floor : slot_at(i - 1)->id;
}

void topo_events_open(void)
{
    mutex_init(&ring.mutex);
    cond_init_monotonic(&ring.cond);
    mutex_lock(&ring.mutex);
    ring.all = mem_alloc(RING_MAX * sizeof(struct slot *));
    mutex_unlock(&ring.mutex);
    ring.open = true;
}

void topo_events_close(void)
{
    if (!ring.open)
        return;
    ring.open = false;
    mutex_lock(&ring.mutex);
    while (ring.count != 0)
        drop_oldest();
    ring.floor = ring.end = (struct topo_event_id){0};
    mem_free(ring.all);
    buf_fini(&ring.scratch);
    mutex_unlock(&ring.mutex);
    pthread_cond_destroy(&ring.cond);
    mutex_fini(&ring.mutex);
}

/* ---- writing ---- */

static void append(const struct topo_event *e, void *arg)
{
    struct slot *k;

    (void)arg;
    mutex_lock(&ring.mutex);
    buf_clear(&ring.scratch);
    buf_put_lslice(&ring.scratch, e->members);
    buf_put_lslice(&ring.scratch, slice_of(e->name.data, MIN_OF(e->name.len, (size_t)UINT8_MAX)));
    buf_put_lslice(&ring.scratch, e->vhost);
    k = mem_alloc(sizeof(*k) + ring.scratch.len);
    *k = (struct slot){e->id, e->wall_ms, (uint16_t)ring.scratch.len, (uint8_t)e->type};
    memcpy(k->texts, ring.scratch.data, k->len);
    if (ring.count == RING_MAX)
        drop_oldest();
    ring.all[(ring.first + ring.count++) % RING_MAX] = k;
    mutex_unlock(&ring.mutex);
}

void topo_events_record(const struct topo_entry *entry)
{
    if (ring.open)
        topo_events_of(entry, append, NULL);
}

void topo_events_skip(uint64_t index)
{
    if (!ring.open)
        return;
    mutex_lock(&ring.mutex);
    while (ring.count != 0)
        drop_oldest();
    ring.floor = ring.end = (struct topo_event_id){index + 1, 0};
    pthread_cond_signal(&ring.cond);
    mutex_unlock(&ring.mutex);
}

void topo_events_publish(void)
{
    if (!ring.open)
        return;
    mutex_lock(&ring.mutex);
    if (topo_event_is_before(ring.end, cursor_at(ring.count))) {
        ring.end = cursor_at(ring.count);
        pthread_cond_signal(&ring.cond);
    }
    mutex_unlock(&ring.mutex);
}

/* ---- reading ---- */

static void copy_out(const struct slot *k, struct buf *out)
{
    buf_put_uvarint(out, k->id.index);
    buf_put_uvarint(out, k->id.ordinal);
    buf_put_varint(out, k->wall_ms);
    buf_put_u8(out, k->type);
    buf_put_lslice(out, slice_of(k->texts, k->len));
}

static void read_texts(struct slice texts, struct topo_event *ret)
{
    struct reader r = reader_of(texts);

    ret->members = reader_lslice(&r);
    ret->name = reader_lslice(&r);
    ret->vhost = reader_lslice(&r);
}

bool topo_events_next(struct reader *copies, struct topo_event *ret)
{
    if (reader_left(copies) == 0)
        return false;
    ret->id.index = reader_uvarint(copies);
    ret->id.ordinal = (uint32_t)reader_uvarint(copies);
    ret->wall_ms = reader_varint(copies);
    ret->type = (enum topo_event_type)reader_u8(copies);
    read_texts(reader_lslice(copies), ret);
    return true;
}

static uint32_t first_after(struct topo_event_id cursor) REQUIRES(ring.mutex)
{
    uint32_t low = 0, high = ring.count;

    while (low < high) {
        uint32_t middle = low + (high - low) / 2;

        if (topo_event_is_before(cursor, slot_at(middle)->id))
            high = middle;
        else
            low = middle + 1;
    }
    return low;
}

void topo_events_read(struct topo_event_id *cursor, unsigned max, struct buf *out)
{
    mutex_lock(&ring.mutex);
    if (topo_event_is_before(*cursor, ring.floor)) {
        copy_out(&(struct slot){.id = ring.floor, .type = EVENT_GAP}, out);
        *cursor = ring.floor;
    }
    for (uint32_t i = first_after(*cursor), last = MIN_OF(first_after(ring.end), i + max); i < last; i++) {
        copy_out(slot_at(i), out);
        *cursor = slot_at(i)->id;
    }
    mutex_unlock(&ring.mutex);
}

struct topo_event_id topo_events_end(void)
{
    struct topo_event_id end;

    mutex_lock(&ring.mutex);
    end = ring.end;
    mutex_unlock(&ring.mutex);
    return end;
}

struct topo_event_id topo_events_since(int64_t wall_ms)
{
    struct topo_event_id cursor;
    uint32_t i;

    mutex_lock(&ring.mutex);
    for (i = ring.count; i > 0 && slot_at(i - 1)->wall_ms >= wall_ms;)
        i--;
    cursor = cursor_at(i);
    mutex_unlock(&ring.mutex);
    return cursor;
}

struct topo_event_id topo_events_find(enum topo_event_type type, struct slice name)
{
    struct topo_event_id cursor = {0};

    mutex_lock(&ring.mutex);
    for (uint32_t i = ring.count; i > 0; i--) {
        const struct slot *k = slot_at(i - 1);
        struct topo_event e;

        read_texts(slice_of(k->texts, k->len), &e);
        if (k->type == type && slice_eq(e.name, name)) {
            cursor = cursor_at(i - 1);
            break;
        }
    }
    mutex_unlock(&ring.mutex);
    return cursor;
}

void topo_events_wait(struct topo_event_id seen, uint32_t wait_ms)
{
    uint64_t until_us = clock_mono_us() + (uint64_t)wait_ms * 1000;

    mutex_lock(&ring.mutex);
    if (!ring.woken && !topo_event_is_before(seen, ring.end)) {
        if (wait_ms == 0)
            (void)pthread_cond_wait(&ring.cond, &ring.mutex.m);
        else
            (void)cond_wait_until(&ring.cond, &ring.mutex, until_us);
    }
    ring.woken = false;
    mutex_unlock(&ring.mutex);
}

void topo_events_wake(void)
{
    mutex_lock(&ring.mutex);
    ring.woken = true;
    pthread_cond_signal(&ring.cond);
    mutex_unlock(&ring.mutex);
}
