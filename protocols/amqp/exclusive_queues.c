/* Tracks which connection owns each exclusive queue, and deletes the queue when that connection closes.
 *
 * If the outcome of a declare or delete is unknown (for example, there was no controller), the queue may
 * exist without an owner. For the next ten minutes the node scans for such queues and deletes any that is
 * unowned in two scans. A pending declare completes, and claims its queue, before the second scan. */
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

enum { SCAN_US = 2 * TOPOLOGY_PROPOSE_MS * 1000, SCAN_FOR_US = 600000000 };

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
    uint64_t queue_id;
};

static void exclusive_ended(struct topology_proposal *p)
{
    struct exclusive_end *end = CONTAINER_OF(p, struct exclusive_end, proposal);
    struct amqp_session *s = end->waiting;

    amqp_exclusive_drop(end->front, end->queue_id);
    if (p->err != 0 && p->err != ERR_NOT_FOUND)
        start_orphan_scans(end->front);
    buf_fini(&p->command);
    mem_free(end);
    if (s != NULL && --s->ending == 0)
        amqp_session_continue(s);
}

/* If `waiting` is NULL, the result is handled on the metadata thread, since the worker may be stopping. */
static void delete_queue(struct amqp_front *f, uint64_t queue_id, struct amqp_session *waiting)
{
    struct exclusive_end *end = mem_zalloc(sizeof(*end));

    end->front = f;
    end->queue_id = queue_id;
    end->proposal.done = exclusive_ended;
    if (waiting != NULL) {
        end->waiting = waiting;
        end->proposal.worker = waiting->aw->worker;
        waiting->ending++;
    }
    topo_cmd_queue_delete(&end->proposal.command, queue_id);
    topology_propose(f->o.topology, &end->proposal);
}

bool amqp_exclusive_delete_all(struct amqp_session *s, bool wait)
{
    struct reader r = reader_of(buf_slice(&s->exclusive));

    while (reader_left(&r) > 0) {
        uint64_t id = reader_be64(&r);

        if (amqp_exclusive_is_mine(s, id)) /* else deleted by its owner */
            delete_queue(s->front, id, wait ? s : NULL);
    }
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
        buf_put(&l->unowned, &q->id, sizeof(q->id));
    return true;
}

static bool contains(const struct buf *ids, uint64_t id)
{
    for (size_t at = 0; at < ids->len; at += sizeof(id)) {
        if (memcmp(ids->data + at, &id, sizeof(id)) == 0)
            return true;
    }
    return false;
}

void amqp_exclusive_tick(struct amqp_front *f, uint64_t now_us)
{
    struct topology_store *t = f->o.topology;
    uint64_t next_us = __atomic_load_n(&f->unowned.next_us, __ATOMIC_RELAXED);
    struct scan scan = {.front = f, .node = topology_node_id(t), .epoch = topology_node_epoch(t)};

    if (now_us < next_us || !__atomic_compare_exchange_n(&f->unowned.next_us, &next_us, now_us + SCAN_US,
                                                         false, __ATOMIC_RELAXED, __ATOMIC_RELAXED))
        return;
    topo_each_queue(topology_view(t), SLICE_NONE, check_queue, &scan);
    mutex_lock(&f->unowned.mutex);
    for (size_t at = 0; at < scan.unowned.len; at += sizeof(uint64_t)) {
        uint64_t id;

        memcpy(&id, scan.unowned.data + at, sizeof(id));
        if (contains(&f->unowned.seen, id))
            delete_queue(f, id, NULL);
    }
    buf_fini(&f->unowned.seen);
    f->unowned.seen = scan.unowned;
    mutex_unlock(&f->unowned.mutex);
}
