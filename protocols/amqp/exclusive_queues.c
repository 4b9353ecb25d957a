/* Tracks which connection owns each exclusive queue, and deletes the queue when that connection closes.
 *
 * If the outcome of a declare or delete is unknown (for example, there was no controller), the queue may
 * exist without an owner. For the next ten minutes the node scans for such queues and deletes any that is
 * unowned in two scans. A pending declare completes, and claims its queue, before the second scan. */
#include <stdlib.h>

#include "base/clock.h"
#include "base/err.h"
#include "base/mem.h"
#include "cluster/topology/commands.h"
#include "protocols/amqp/session.h"

/* Returns false if another connection owns it. */
static bool amqp_exclusive_claim(struct amqp_session *s, uint64_t queue_id)
{
    return amqp_ids_claim(&s->front->exclusive, queue_id, s->conn_id, worker_index(s->aw->worker));
}

bool amqp_exclusive_is_mine(struct amqp_session *s, uint64_t queue_id)
{
    uint64_t conn_id;
    unsigned worker;

    return amqp_ids_find(&s->front->exclusive, queue_id, &conn_id, &worker) && conn_id == s->conn_id;
}

void amqp_exclusive_drop(struct amqp_front *f, uint64_t queue_id)
{
    amqp_ids_drop(&f->exclusive, queue_id);
}

enum { SCAN_US = 2 * TOPOLOGY_PROPOSE_MS * 1000, SCAN_FOR_US = 600000000, DELETIONS_PER_COMMAND = 128 };

static void start_orphan_scans(struct amqp_front *f)
{
    __atomic_store_n(&f->unowned.until_us, clock_mono_us() + SCAN_FOR_US, __ATOMIC_RELAXED);
}

/* A connection may declare and delete one reply queue per call for months, so the ids of deleted queues are
 * pruned before the list grows. Half the capacity is free afterwards, so a declare costs two lookups,
 * amortized. */
static void remember(struct amqp_session *s, uint64_t queue_id)
{
    struct buf *ids = &s->exclusive;

    if (ids->cap - ids->len < sizeof(queue_id)) {
        size_t kept = 0;

        for (size_t at = 0; at < ids->len; at += sizeof(queue_id)) {
            uint64_t id = be64_get(ids->data + at);

            if (topo_queue_by_id(amqp_session_view(s), id) == NULL) {
                amqp_exclusive_drop(s->front, id); /* it may have ended by itself */
                continue;
            }
            be64_put(ids->data + kept, id);
            kept += sizeof(id);
        }
        ids->len = kept;
        buf_reserve(ids, kept + sizeof(queue_id));
    }
    buf_put_be64(ids, queue_id);
}

void amqp_exclusive_declared(struct amqp_session *s, int err, uint64_t queue_id)
{
    /* If two connections declared it concurrently, the first to get here owns it. */
    if (err == 0 && amqp_exclusive_claim(s, queue_id))
        remember(s, queue_id);
    else if (err == ERR_TIMEOUT)
        start_orphan_scans(s->front);
}

struct exclusive_end {
    struct topology_proposal proposal;
    struct amqp_front *front;
    struct amqp_session *waiting; /* may be NULL */
    struct buf ids;               /* be64 */
};

static void exclusive_ended(struct topology_proposal *p)
{
    struct exclusive_end *end = CONTAINER_OF(p, struct exclusive_end, proposal);
    struct amqp_session *s = end->waiting;

    for (size_t at = 0; at < end->ids.len; at += sizeof(uint64_t))
        amqp_exclusive_drop(end->front, be64_get(end->ids.data + at));
    buf_fini(&end->ids);
    if (p->err != 0 && p->err != ERR_NOT_FOUND)
        start_orphan_scans(end->front);
    buf_fini(&p->command);
    mem_free(end);
    if (s != NULL && --s->ending == 0)
        amqp_session_continue(s);
}

/* If `waiting` is NULL, the result is handled on the metadata thread, since the worker may be stopping. */
static void propose_deletion(struct amqp_front *f, struct slice ids, struct amqp_session *waiting)
{
    struct exclusive_end *end = mem_zalloc(sizeof(*end));

    end->front = f;
    buf_put_slice(&end->ids, ids);
    end->proposal.done = exclusive_ended;
    if (waiting != NULL) {
        end->waiting = waiting;
        end->proposal.worker = waiting->aw->worker;
        waiting->ending++;
    }
    if (ids.len == sizeof(uint64_t))
        topo_cmd_queue_delete(&end->proposal.command, be64_get(ids.data));
    else
        topo_cmd_queues_delete(&end->proposal.command, ids);
    topology_propose(f->o.topology, &end->proposal);
}

/* Frees `ids`. */
static void delete_queues(struct amqp_front *f, struct buf *ids, struct amqp_session *waiting)
{
    const size_t bytes = DELETIONS_PER_COMMAND * sizeof(uint64_t);

    for (struct reader r = reader_of(buf_slice(ids)); reader_left(&r) > 0;)
        propose_deletion(f, reader_slice(&r, MIN_OF(bytes, reader_left(&r))), waiting);
    buf_fini(ids);
}

bool amqp_exclusive_delete_all(struct amqp_session *s, bool wait)
{
    struct reader r = reader_of(buf_slice(&s->exclusive));
    struct buf ids = {0};

    while (reader_left(&r) > 0) {
        uint64_t id = reader_be64(&r);

        if (amqp_exclusive_is_mine(s, id)) /* else deleted by its owner */
            buf_put_be64(&ids, id);
    }
    delete_queues(s->front, &ids, wait ? s : NULL);
    buf_clear(&s->exclusive);
    return s->ending == 0;
}

/* ---- orphaned queues ---- */

struct scan {
    struct amqp_front *front;
    uint32_t node;
    uint64_t epoch;
    struct buf unowned; /* ids */
};

static bool check_queue(const struct topo_queue *q, void *arg)
{
    struct scan *l = arg;
    uint64_t conn_id;
    unsigned worker;

    if (q->exclusive && q->owner_node == l->node && q->owner_node_epoch == l->epoch &&
        !amqp_ids_find(&l->front->exclusive, q->id, &conn_id, &worker))
        buf_put_be64(&l->unowned, q->id);
    return true;
}

static int compare_ids(const void *a, const void *b)
{
    return memcmp(a, b, sizeof(uint64_t));
}

static bool contains(const struct buf *sorted, const uint8_t *id)
{
    return sorted->len != 0 &&
           bsearch(id, sorted->data, sorted->len / sizeof(uint64_t), sizeof(uint64_t), compare_ids) != NULL;
}

void amqp_exclusive_tick(struct amqp_front *f, uint64_t now_us)
{
    struct topology_store *t = f->o.topology;
    uint64_t next_us = __atomic_load_n(&f->unowned.next_us, __ATOMIC_RELAXED);
    struct scan scan = {.front = f, .node = topology_node_id(t), .epoch = topology_node_epoch(t)};
    struct buf orphans = {0};

    if (now_us < next_us || !__atomic_compare_exchange_n(&f->unowned.next_us, &next_us, now_us + SCAN_US,
                                                         false, __ATOMIC_RELAXED, __ATOMIC_RELAXED))
        return;
    topo_each_queue(topology_view(t), SLICE_NONE, check_queue, &scan);
    if (scan.unowned.len != 0)
        qsort(scan.unowned.data, scan.unowned.len / sizeof(uint64_t), sizeof(uint64_t), compare_ids);
    mutex_lock(&f->unowned.mutex);
    for (size_t at = 0; at < scan.unowned.len; at += sizeof(uint64_t)) {
        if (contains(&f->unowned.seen, scan.unowned.data + at))
            buf_put(&orphans, scan.unowned.data + at, sizeof(uint64_t));
    }
    delete_queues(f, &orphans, NULL);
    buf_fini(&f->unowned.seen);
    f->unowned.seen = scan.unowned;
    mutex_unlock(&f->unowned.mutex);
}
