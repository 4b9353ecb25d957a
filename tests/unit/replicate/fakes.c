/* Stand-ins for the topology's store and the bus, with their functions: the test links them in place of the real ones. */
#include "fakes.h"

#include <pthread.h>
#include <string.h>
#include <unistd.h>

#include "base/err.h"
#include "base/mem.h"
#include "cluster/bus/interim_reply.h"
#include "cluster/bus/shards.h"
#include "base/rand.h"

/* ---- topology ----------------------------------------------------------------------------------------------------------- */

struct topology_store {
    struct sim *sim;
    uint32_t id;
    const struct topology *view; /* atomic; owned by the sim */
};

struct topology_store *fake_topology_new(struct sim *s, uint32_t id)
{
    struct topology_store *t = mem_zalloc(sizeof(*t));

    t->sim = s;
    t->id = id;
    return t;
}

void fake_topology_publish(struct topology_store *t, const struct topology *v)
{
    __atomic_store_n(&t->view, v, __ATOMIC_RELEASE);
}

void fake_topology_free(struct topology_store *t)
{
    mem_free(t);
}

const struct topology *topology_view(struct topology_store *t)
{
    return __atomic_load_n(&t->view, __ATOMIC_ACQUIRE);
}

const struct topology *topology_pin(struct topology_store *t)
{
    return topology_view(t);
}

void topology_unpin(struct topology_store *t)
{
    (void)t;
}

void topology_cluster_id(const struct topology_store *t, uint8_t ret[16])
{
    (void)t;
    memcpy(ret, "the test cluster", 16);
}

uint32_t topology_node_id(const struct topology_store *t)
{
    return t->id;
}

uint64_t topology_node_epoch(const struct topology_store *t)
{
    return topo_node_find(topology_view((struct topology_store *)t), t->id)->epoch;
}

static void deliver_proposal(struct worker *w, struct mail *m)
{
    struct topology_proposal *p = CONTAINER_OF(m, struct topology_proposal, mail);

    (void)w;
    p->done(p);
}

void topology_propose(struct topology_store *t, struct topology_proposal *p)
{
    struct buf copy = {0};

    buf_put_slice(&copy, buf_slice(&p->command));
    /* A node that is cut off reaches no controller: the fourth node's column stands for it. */
    p->err = __atomic_load_n(&t->sim->cut[t->id][0], __ATOMIC_SEQ_CST) ? ERR_TIMEOUT : sim_apply(t->sim, &copy);
    if (p->err == ERR_TIMEOUT) {
        if (copy.len > __atomic_load_n(&t->sim->unanswered, __ATOMIC_SEQ_CST))
            __atomic_store_n(&t->sim->unanswered, copy.len, __ATOMIC_SEQ_CST);
        buf_fini(&copy);
    }
    p->mail.deliver = deliver_proposal;
    worker_post(p->worker, &p->mail);
}

/* ---- bus ------------------------------------------------------------------------------------------------------------------ */

struct handler {
    bus_handler *fn;
    void *arg;
    bus_interim_handler *interim;
};

struct bus {
    struct sim *sim;
    uint32_t id;
    uint64_t epoch; /* of the node that it was made for */
    struct worker *data;
    bool up; /* under lock */
    struct bus *next;
    struct handler handlers[128];
};

struct bus_request {
    struct mail mail;
    struct list node; /* of all that are under way, under lock */
    struct bus *from, *to;
    struct bus_call *call; /* NULL: one way, or cancelled */
    struct worker *worker; /* the caller's */
    enum bus_type type;
    struct buf payload;
    int err;
    bool replied, handed, interim, one_way;
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct list under_way = {&under_way, &under_way};
static struct rand chance;
static uint64_t seeded_for;
static struct bus *current[SIM_NODES + 1]; /* by node */

struct bus *fake_bus_new(struct sim *s, uint32_t id, struct worker *data)
{
    struct bus *b = mem_zalloc(sizeof(*b));

    b->sim = s;
    b->id = id;
    b->data = data;
    b->epoch = sim_epoch(s, id);
    pthread_mutex_lock(&lock);
    if (seeded_for != s->seed || s->seed == 0)
        rand_seed(&chance, s->seed);
    seeded_for = s->seed;
    current[id] = b;
    pthread_mutex_unlock(&lock);
    return b;
}

static struct bus *old; /* buses of nodes that were stopped: what is under way may name them */

static void free_request(struct bus_request *q)
{
    buf_fini(&q->payload);
    mem_free(q);
}

static void deliver_reply(struct worker *w, struct mail *m)
{
    struct bus_request *q = CONTAINER_OF(m, struct bus_request, mail);

    (void)w;
    pthread_mutex_lock(&lock);
    list_remove(&q->node);
    pthread_mutex_unlock(&lock);
    if (q->interim)
        q->from->handlers[q->type].interim(q->call, buf_slice(&q->payload));
    else if (q->call != NULL)
        q->call->done(q->call, q->err, buf_slice(&q->payload));
    free_request(q);
}

/* Under lock. */
static void post_reply(struct bus_request *q)
{
    list_remove(&q->node);
    q->replied = true;
    if (!q->from->up || q->call == NULL) {
        free_request(q); /* nobody is there to hear it */
        return;
    }
    list_push_back(&under_way, &q->node);
    q->mail.deliver = deliver_reply;
    worker_post(q->worker, &q->mail);
}

static bool broken(struct bus *a, struct bus *b)
{
    struct sim *s = a->sim;

    return !a->up || !b->up || __atomic_load_n(&s->cut[a->id][b->id], __ATOMIC_SEQ_CST) || rand_below(&chance, 1000) < __atomic_load_n(&s->loss, __ATOMIC_SEQ_CST);
}

static void deliver_request(struct worker *w, struct mail *m)
{
    struct bus_request *q = CONTAINER_OF(m, struct bus_request, mail);
    struct bus_peer peer;
    struct handler *h = &q->to->handlers[q->type];
    struct buf payload;

    (void)w;
    pthread_mutex_lock(&lock);
    if (broken(q->from, q->to) || (q->type == BUS_LOG_READ && __atomic_load_n(&q->to->sim->pulls_break, __ATOMIC_SEQ_CST))) {
        q->err = ERR_CLOSED;
        buf_clear(&q->payload);
        post_reply(q);
        pthread_mutex_unlock(&lock);
        return;
    }
    q->handed = true;
    peer = (struct bus_peer){.node_id = q->from->id, .node_epoch = q->from->epoch, .address = "fake"};
    payload = q->payload;
    q->payload = (struct buf){0};
    pthread_mutex_unlock(&lock);
    CHECK(h->fn != NULL);
    if (q->type == BUS_SNAPSHOT_READ) /* at once: a busy machine lengthens every sleep */
        usleep(1000 * __atomic_load_n(&q->to->sim->slow_ms, __ATOMIC_SEQ_CST));
    if (q->one_way) {
        h->fn(h->arg, &peer, NULL, buf_slice(&payload));
        pthread_mutex_lock(&lock);
        list_remove(&q->node);
        pthread_mutex_unlock(&lock);
        free_request(q);
    } else {
        h->fn(h->arg, &peer, q, buf_slice(&payload));
    }
    buf_fini(&payload);
}

void fake_bus_up(struct bus *b, bool up)
{
    pthread_mutex_lock(&lock);
    b->up = up;
    pthread_mutex_unlock(&lock);
}

void fake_bus_set_epoch(struct bus *b, uint64_t epoch)
{
    pthread_mutex_lock(&lock);
    b->epoch = epoch;
    pthread_mutex_unlock(&lock);
}

/* Its workers are stopped. */
void fake_bus_free(struct bus *b)
{
    pthread_mutex_lock(&lock);
    for (struct list *n = under_way.next, *next; n != &under_way; n = next) {
        struct bus_request *q = LIST_ENTRY(n, struct bus_request, node);

        next = n->next;
        if (q->from == b && q->replied) {
            list_remove(&q->node);
            free_request(q);
        } else if (q->to == b && !q->handed && !q->replied) {
            q->err = ERR_CLOSED;
            buf_clear(&q->payload);
            post_reply(q);
        }
    }
    if (current[b->id] == b)
        current[b->id] = NULL;
    b->next = old;
    old = b;
    pthread_mutex_unlock(&lock);
}

/* The fake bus has one shard. */
unsigned bus_shard_count(const struct bus *b)
{
    (void)b;
    return 1;
}

unsigned bus_current_shard(const struct bus *b)
{
    (void)b;
    return 0;
}

struct worker *bus_shard_worker(const struct bus *b, unsigned shard)
{
    CHECK(shard == 0);
    return b->data;
}

void bus_shard_call(struct bus *b, unsigned shard, uint32_t node_id, enum bus_type type, struct slice payload, uint32_t timeout_ms, struct bus_call *c)
{
    CHECK(shard == 0);
    bus_call(b, node_id, type, payload, timeout_ms, c);
}

bool bus_shard_send(struct bus *b, unsigned shard, uint32_t node_id, enum bus_type type, struct slice payload)
{
    CHECK(shard == 0);
    return bus_send(b, node_id, type, payload);
}

void bus_handle_sharded(struct bus *b, enum bus_type type, bus_router *route, bus_handler *fn, void *arg)
{
    (void)route;
    bus_handle(b, type, fn, arg);
}

void bus_handle(struct bus *b, enum bus_type type, bus_handler *fn, void *arg)
{
    b->handlers[type].fn = fn;
    b->handlers[type].arg = arg;
}

void bus_reply(struct bus *b, struct bus_request *q, int err, struct slice payload)
{
    pthread_mutex_lock(&lock);
    if (payload.len > __atomic_load_n(&b->sim->longest, __ATOMIC_SEQ_CST))
        __atomic_store_n(&b->sim->longest, payload.len, __ATOMIC_SEQ_CST);
    q->err = err;
    buf_clear(&q->payload);
    if (broken(q->to, q->from))
        q->err = ERR_CLOSED;
    else
        buf_put_slice(&q->payload, payload);
    post_reply(q);
    pthread_mutex_unlock(&lock);
}

void bus_handle_interim(struct bus *b, enum bus_type type, bus_interim_handler *fn)
{
    b->handlers[type].interim = fn;
}

bool bus_reply_interim(struct bus *b, struct bus_request *q, struct slice payload)
{
    bool sent;

    pthread_mutex_lock(&lock);
    sent = !broken(q->to, q->from);
    if (sent) {
        struct bus_request *part = mem_alloc(sizeof(*part));

        *part = (struct bus_request){.from = q->from, .to = q->to, .call = q->call, .worker = q->worker, .type = q->type, .interim = true};
        buf_put_slice(&part->payload, payload);
        __atomic_add_fetch(&b->sim->interim_replies, 1, __ATOMIC_SEQ_CST);
        post_reply(part);
    }
    pthread_mutex_unlock(&lock);
    return sent;
}

void bus_call(struct bus *b, uint32_t node_id, enum bus_type type, struct slice payload, uint32_t timeout_ms, struct bus_call *c)
{
    struct bus_request *q = mem_zalloc(sizeof(*q));
    struct bus *to;

    (void)timeout_ms;
    q->from = b;
    q->call = c;
    q->worker = c->worker;
    q->type = type;
    buf_put_slice(&q->payload, payload);
    pthread_mutex_lock(&lock);
    q->to = to = current[node_id];
    list_push_back(&under_way, &q->node);
    if (to == NULL || broken(b, to)) {
        q->err = ERR_NOT_FOUND;
        buf_clear(&q->payload);
        post_reply(q);
    } else {
        q->mail.deliver = deliver_request;
        worker_post(to->data, &q->mail);
    }
    pthread_mutex_unlock(&lock);
}

void bus_call_cancel(struct bus_call *c)
{
    pthread_mutex_lock(&lock);
    LIST_FOREACH (n, &under_way) {
        struct bus_request *q = LIST_ENTRY(n, struct bus_request, node);

        if (q->call == c)
            q->call = NULL;
    }
    pthread_mutex_unlock(&lock);
}

bool bus_send(struct bus *b, uint32_t node_id, enum bus_type type, struct slice payload)
{
    struct bus_request *q;
    struct bus *to;

    pthread_mutex_lock(&lock);
    to = current[node_id];
    if (to == NULL || broken(b, to)) {
        pthread_mutex_unlock(&lock);
        return false;
    }
    q = mem_zalloc(sizeof(*q));
    q->one_way = true;
    q->from = b;
    q->to = to;
    q->type = type;
    buf_put_slice(&q->payload, payload);
    q->mail.deliver = deliver_request;
    list_push_back(&under_way, &q->node);
    worker_post(to->data, &q->mail);
    pthread_mutex_unlock(&lock);
    return true;
}

struct question {
    struct bus_call call;
    struct buf *answer;
    int err;
    bool done; /* atomic */
};

static void answered(struct bus_call *c, int err, struct slice payload)
{
    struct question *q = CONTAINER_OF(c, struct question, call);

    q->err = err;
    buf_put_slice(q->answer, payload);
    __atomic_store_n(&q->done, true, __ATOMIC_RELEASE);
}

int fake_bus_ask(struct bus *b, struct worker *w, uint32_t to, enum bus_type type, struct slice payload, struct buf *answer)
{
    struct question q = {.call = {.worker = w, .done = answered}, .answer = answer};

    bus_call(b, to, type, payload, 5000, &q.call);
    while (!__atomic_load_n(&q.done, __ATOMIC_ACQUIRE))
        sim_nap();
    return q.err;
}
