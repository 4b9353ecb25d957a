#include "protocols/amqp/inbound_backlog.h"

#include "base/clock.h"
#include "base/mem.h"
#include "base/vec.h"
#include "cluster/rpc/broadcast.h"
#include "cluster/topology/hold_epoch.h"
#include "partition/outbox.h"

enum {
    POLL_MS = 5,
    CALL_MS = 1000,
    BACKLOG_US = 2000 * 1000,
    SILENCE_US = TOPOLOGY_PROPOSE_MS * 1000,
    OVERDUE_US = 10 * 1000 * 1000, /* then a refused message ends the hold epoch */
    END_AGAIN_US = 1000 * 1000,
};
enum backlog { NO_MESSAGES, SOME_MESSAGES, NOT_KNOWN };

struct answer {
    enum backlog backlog;
    uint64_t epochs;
};

struct hold_id {
    uint64_t queue_id, serial;
    uint32_t node, epoch;
};

struct hold {
    struct hold_id id;
    uint64_t overdue_us;
    uint64_t grace; /* in force once graces_ended has reached this; removed then if it is obsolete */
    bool obsolete;  /* in the latest view. A worker with an older one still needs it */
};

struct amqp_holds {
    struct mutex lock; /* a leaf lock */
    struct hold *all;
    size_t count, cap;
    uint64_t graces_begun;
    _Atomic uint64_t graces_ended, serial;
    _Atomic bool any;
    _Atomic unsigned references; /* the front and each grace period */
};

struct amqp_inbound {
    struct amqp_session *session; /* borrowed */
    struct hold_id id;
    uint64_t started_us;
    int result; /* AMQP_AGAIN until it is known */
    bool closing;
    struct broadcast peers;
    struct io_timer timer;
};

/* ---- holds ---- */

static void holds_unref(struct amqp_holds *h)
{
    if (--h->references != 0)
        return;
    mutex_fini(&h->lock);
    mem_free(h->all);
    mem_free(h);
}

static void grace_ended(void *arg)
{
    struct amqp_holds *h = arg;

    h->graces_ended++;
    holds_unref(h);
}

static void remove_hold(struct amqp_holds *h, size_t i)
{
    h->all[i] = h->all[--h->count];
    h->any = h->count != 0;
}

static bool is_obsolete(const struct hold *hold, const struct topology *v)
{
    return topo_hold_epoch(v) > hold->id.epoch ||
           (hold->id.queue_id < v->next_id && topo_queue_by_id(v, hold->id.queue_id) == NULL);
}

static void remove_obsolete(const struct amqp_front *f)
{
    const struct topology *v = topology_view(f->o.topology);
    struct amqp_holds *h = f->holds;
    bool needs_grace = false;

    mutex_lock(&h->lock);
    for (size_t i = h->count; i-- > 0;) {
        struct hold *hold = &h->all[i];

        if (hold->obsolete && h->graces_ended >= hold->grace) {
            remove_hold(h, i);
        } else if (!hold->obsolete && is_obsolete(hold, v)) {
            hold->obsolete = needs_grace = true;
            hold->grace = h->graces_begun + 1;
        }
    }
    h->graces_begun += needs_grace;
    h->references += needs_grace;
    mutex_unlock(&h->lock);
    if (needs_grace)
        workers_after_grace(f->o.workers, grace_ended, h);
}

/* Returns its index, or the count. */
static size_t find_hold(const struct amqp_holds *h, struct hold_id id)
{
    size_t i = 0;

    while (i < h->count && (h->all[i].id.node != id.node || h->all[i].id.serial != id.serial))
        i++;
    return i;
}

/* Adds or renews a hold. Returns false while a worker may still add a message that it admitted earlier. */
static bool hold(const struct amqp_front *f, struct hold_id id)
{
    struct amqp_holds *h = f->holds;
    bool is_new, in_force;
    size_t i;

    remove_obsolete(f);
    mutex_lock(&h->lock);
    i = find_hold(h, id);
    is_new = i == h->count;
    if (is_new) {
        VEC_RESERVE(h->all, h->count, h->cap, 4);
        h->all[h->count++] = (struct hold){.id = id, .grace = ++h->graces_begun};
        h->any = true;
        h->references++;
    }
    h->all[i].overdue_us = clock_mono_us() + OVERDUE_US;
    in_force = h->all[i].obsolete || h->graces_ended >= h->all[i].grace;
    mutex_unlock(&h->lock);
    if (is_new)
        workers_after_grace(f->o.workers, grace_ended, h);
    return in_force;
}

static void release(struct amqp_holds *h, struct hold_id id)
{
    size_t i;

    mutex_lock(&h->lock);
    i = find_hold(h, id);
    if (i != h->count)
        remove_hold(h, i);
    mutex_unlock(&h->lock);
}

bool amqp_inbound_is_held(const struct amqp_front *f, const struct topology *v, uint64_t queue_id)
{
    struct amqp_holds *h = f->holds;
    uint32_t overdue_epoch = 0;
    bool held = false;
    uint64_t now_us;

    if (!h->any)
        return false;
    remove_obsolete(f);
    now_us = clock_mono_us();
    mutex_lock(&h->lock);
    for (struct hold *hold = h->all; hold != h->all + h->count && !held; hold++) {
        held = hold->id.queue_id == queue_id && !is_obsolete(hold, v);
        if (held && hold->overdue_us <= now_us) {
            hold->overdue_us = now_us + END_AGAIN_US;
            overdue_epoch = hold->id.epoch;
        }
    }
    mutex_unlock(&h->lock);
    if (overdue_epoch != 0)
        (void)topology_end_hold_epoch(f->o.topology, overdue_epoch);
    return held;
}

/* ---- answering ---- */

/* An outbox has relay tasks only while its partition has a leader. */
static bool has_unattended_outbox(const struct amqp_front *f)
{
    const struct topology *v = topology_view(f->o.topology);

    for (uint32_t i = 0; f->o.bus != NULL && i < partitions_count(f->o.partitions); i++) {
        const struct topo_partition *p = topo_partition_at(v, i);
        const struct topo_node *leader = p == NULL ? NULL : topo_node_find(v, p->leader);

        if (p == NULL || p->replica_count == 0)
            continue;
        if (leader == NULL || leader->state == TOPO_NODE_FENCED)
            return true;
        if (p->leader == topology_node_id(f->o.topology) &&
            !outbox_is_relayed(partitions_get(f->o.partitions, i)))
            return true;
    }
    return false;
}

static uint64_t sum_of_epochs(const struct amqp_front *f)
{
    const struct topology *v = topology_view(f->o.topology);
    uint64_t sum = 0;

    for (uint32_t i = 0; i < v->total_partitions; i++)
        sum += topo_partition_at(v, i) != NULL ? (uint32_t)topo_partition_at(v, i)->epoch : 0;
    return sum;
}

static struct answer hold_and_look(const struct amqp_front *f, struct hold_id id)
{
    struct answer a = {NOT_KNOWN, sum_of_epochs(f)};

    if (f->relays_to == NULL)
        return (struct answer){NO_MESSAGES, a.epochs};
    if (!hold(f, id) || has_unattended_outbox(f))
        return a;
    if (f->relays_to(f->relays, id.queue_id))
        a.backlog = SOME_MESSAGES;
    else if (!has_unattended_outbox(f) &&
             sum_of_epochs(f) == a.epochs) /* a handover ends the relay's tasks */
        a.backlog = NO_MESSAGES;
    return a;
}

static void on_query(void *arg, const struct bus_peer *from, struct bus_request *r, struct slice payload)
{
    const struct amqp_front *f = arg;
    struct reader in = reader_of(payload);
    struct answer answer = {.backlog = NOT_KNOWN};
    uint8_t reply[9];
    struct hold_id id;
    bool releases;

    (void)from;
    id.queue_id = reader_be64(&in);
    id.node = reader_be32(&in);
    id.serial = reader_be64(&in);
    id.epoch = reader_be32(&in);
    releases = reader_u8(&in) != 0;
    if (!in.bad && releases)
        release(f->holds, id);
    else if (!in.bad)
        answer = hold_and_look(f, id);
    reply[0] = (uint8_t)answer.backlog;
    be64_put(reply + 1, answer.epochs);
    if (r != NULL)
        bus_reply(f->o.bus, r, in.bad ? ERR_MALFORMED : 0, slice_of(reply, sizeof(reply)));
}

void amqp_inbound_init(struct amqp_front *f)
{
    f->holds = mem_zalloc(sizeof(*f->holds));
    mutex_init(&f->holds->lock);
    f->holds->references = 1;
    f->holds->serial = clock_mono_us(); /* peers may still have holds from before a restart */
    if (f->o.bus != NULL)
        bus_handle(f->o.bus, BUS_QUEUE_INBOUND, on_query, f);
}

void amqp_inbound_fini(struct amqp_front *f)
{
    holds_unref(f->holds);
}

/* ---- asking ---- */

static bool has_peers(const struct amqp_session *s)
{
    return s->front->o.bus != NULL && !s->aw->left_cluster &&
           topology_view(s->front->o.topology)->level >= CLOSED_QUEUES_LEVEL;
}

static void put_request(struct buf *out, struct hold_id id, bool releases)
{
    buf_put_be64(out, id.queue_id);
    buf_put_be32(out, id.node);
    buf_put_be64(out, id.serial);
    buf_put_be32(out, id.epoch);
    buf_put_u8(out, releases);
}

/* Sets the result, or schedules another round. */
static void evaluate(struct amqp_inbound *in)
{
    struct worker *w = in->session->aw->worker;
    uint64_t elapsed_us = worker_now_us(w) - in->started_us;
    struct answer own = hold_and_look(in->session->front, in->id);
    bool found = own.backlog == SOME_MESSAGES, complete = own.backlog != NOT_KNOWN;

    for (unsigned i = 0; i < in->peers.count; i++) {
        struct reader r = reader_of(buf_slice(&in->peers.targets[i].reply));
        uint8_t backlog = reader_u8(&r);
        uint64_t epochs = reader_be64(&r);

        complete &= !r.bad && backlog != NOT_KNOWN && epochs == own.epochs;
        found |= !r.bad && backlog == SOME_MESSAGES;
    }
    broadcast_fini(&in->peers);
    if (!found && complete)
        in->result = 0;
    else if (elapsed_us >= (found ? BACKLOG_US : SILENCE_US))
        in->result = found ? ERR_EXISTS : ERR_TIMEOUT;
    else
        io_timer_start(w, &in->timer, POLL_MS, 0);
}

static void continue_if_known(const struct amqp_inbound *in)
{
    if (in->result != AMQP_AGAIN)
        amqp_session_continue(in->session);
}

static void peers_answered(struct broadcast *b)
{
    struct amqp_inbound *in = CONTAINER_OF(b, struct amqp_inbound, peers);

    evaluate(in);
    continue_if_known(in);
}

static void start_round(struct amqp_inbound *in)
{
    const struct amqp_session *s = in->session;
    const struct topology *v = topology_view(s->front->o.topology);

    if (has_peers(s)) {
        in->peers = (struct broadcast){
            .bus = s->front->o.bus, .type = BUS_QUEUE_INBOUND, .timeout_ms = CALL_MS, .done = peers_answered};
        put_request(&in->peers.request, in->id, false);
        broadcast_add_peers(&in->peers, v, topology_node_id(s->front->o.topology));
        if (broadcast_send(&in->peers, s->aw->worker))
            return;
    }
    evaluate(in);
}

static void poll_again(struct worker *w, struct io_timer *t)
{
    struct amqp_inbound *in = CONTAINER_OF(t, struct amqp_inbound, timer);

    (void)w;
    start_round(in);
    continue_if_known(in);
}

int amqp_inbound_await(struct amqp_session *s, uint64_t queue_id)
{
    struct amqp_wait *w = s->wait;

    if (amqp_inbound_is_for(w->inbound, queue_id))
        return w->inbound->result;
    amqp_inbound_free(w->inbound);
    w->inbound = mem_alloc(sizeof(*w->inbound));
    *w->inbound = (struct amqp_inbound){.session = s,
                                        .id = {queue_id, ++s->front->holds->serial,
                                               topology_node_id(s->front->o.topology),
                                               topo_hold_epoch(topology_view(s->front->o.topology))},
                                        .started_us = worker_now_us(s->aw->worker),
                                        .result = AMQP_AGAIN};
    io_timer_init(&w->inbound->timer, poll_again);
    start_round(w->inbound);
    return w->inbound->result;
}

uint32_t amqp_inbound_hold_epoch(const struct amqp_inbound *in)
{
    return topology_view(in->session->front->o.topology)->level >= CLOSED_QUEUES_LEVEL ? in->id.epoch : 0;
}

bool amqp_inbound_is_for(const struct amqp_inbound *in, uint64_t queue_id)
{
    return in != NULL && in->id.queue_id == queue_id;
}

void amqp_inbound_set_closing(struct amqp_inbound *in, bool closing)
{
    if (in != NULL)
        in->closing = closing;
}

static void release_everywhere(const struct amqp_inbound *in)
{
    const struct amqp_front *f = in->session->front;
    struct buf request = {0};

    release(f->holds, in->id);
    if (!has_peers(in->session))
        return;
    put_request(&request, in->id, true);
    (void)bus_cast(f->o.bus, BUS_QUEUE_INBOUND, buf_slice(&request));
    buf_fini(&request);
}

void amqp_inbound_free(struct amqp_inbound *in)
{
    if (in == NULL)
        return;
    io_timer_stop(in->session->aw->worker, &in->timer);
    broadcast_cancel(&in->peers);
    broadcast_fini(&in->peers);
    if (!in->closing || amqp_inbound_hold_epoch(in) == 0)
        release_everywhere(in);
    else if (!in->session->aw->left_cluster &&
             topo_queue_by_id(topology_view(in->session->front->o.topology), in->id.queue_id) != NULL)
        (void)topology_end_hold_epoch(in->session->front->o.topology, in->id.epoch);
    mem_free(in);
}
