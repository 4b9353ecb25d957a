/* Enforces cluster-wide connection and channel limits. AMQP_USAGE request: lslice vhost | lslice user. Reply:
 * one be64 per enum counted value. */
#include "protocols/amqp/connection_limits.h"

#include "base/mem.h"
#include "cluster/rpc/broadcast.h"
#include "cluster/topology/policy/parameter.h"
#include "io/connection_limit.h"

enum { QUERY_TIMEOUT_MS = 1000 };
enum counted { VHOST_CONNECTIONS, USER_CONNECTIONS, USER_CHANNELS, COUNTED };

struct amqp_usage {
    struct bus *bus; /* borrowed */
    struct mutex lock;
    struct pmap counts[COUNTED] GUARDED_BY(lock); /* name -> owned int64_t, always positive */
};

struct usage_query {
    struct broadcast broadcast;
    struct amqp_session *session;
};

struct amqp_admission {
    struct listener *place; /* refcounted; may be NULL */
    struct slice vhost;     /* owned */
    int64_t held[COUNTED];
    int64_t total[COUNTED];    /* known so far, including the new one */
    struct usage_query *query; /* owned; not NULL: an admission waits for the other nodes */
};

/* Returns the count afterwards. */
static int64_t add(struct amqp_usage *u, enum counted what, struct slice name, int64_t n)
{
    struct pmap_retired replaced = {0};
    int64_t *count, after;

    mutex_lock(&u->lock);
    count = pmap_get(&u->counts[what], name);
    after = n + (count == NULL ? 0 : *count);
    if (after == 0 && count != NULL) {
        mem_free(pmap_remove(&u->counts[what], name, &replaced));
    } else if (after != 0) {
        if (count == NULL) {
            count = mem_alloc(sizeof(*count));
            (void)pmap_put(&u->counts[what], name, count, &replaced);
        }
        *count = after;
    }
    mutex_unlock(&u->lock);
    pmap_retired_free(&replaced);
    return after;
}

static void hold(struct amqp_session *s, enum counted what, int64_t n)
{
    struct amqp_admission *a = s->admission;

    a->held[what] += n;
    a->total[what] = add(s->front->usage, what, what == VHOST_CONNECTIONS ? a->vhost : s->user, n);
}

static void on_query(void *arg, const struct bus_peer *from, struct bus_request *r, struct slice payload)
{
    struct amqp_usage *u = arg;
    struct reader in = reader_of(payload);
    struct slice vhost = reader_lslice(&in), user = reader_lslice(&in);
    uint8_t answer[8 * COUNTED];

    (void)from;
    if (r == NULL)
        return;
    for (size_t what = 0; what < COUNTED; what++)
        be64_put(answer + 8 * what,
                 (uint64_t)add(u, (enum counted)what, what == VHOST_CONNECTIONS ? vhost : user, 0));
    bus_reply(u->bus, r, in.bad ? ERR_MALFORMED : 0, in.bad ? SLICE_NONE : slice_of(answer, sizeof(answer)));
}

struct amqp_usage *amqp_usage_new(struct amqp_front *f)
{
    struct amqp_usage *u = mem_zalloc(sizeof(*u));

    mutex_init(&u->lock);
    u->bus = f->o.bus;
    if (u->bus != NULL)
        bus_handle(u->bus, BUS_AMQP_USAGE, on_query, u);
    return u;
}

static bool free_count(struct slice name, void *count, void *arg)
{
    (void)name;
    (void)arg;
    mem_free(count);
    return true;
}

void amqp_usage_free(struct amqp_usage *u)
{
    mutex_lock(&u->lock);
    for (size_t what = 0; what < COUNTED; what++) {
        (void)pmap_each_prefix(&u->counts[what], SLICE_NONE, free_count, NULL);
        pmap_free(&u->counts[what]);
    }
    mutex_unlock(&u->lock);
    mutex_fini(&u->lock);
    mem_free(u);
}

/* ---- querying other nodes ---- */

static void add_replies(struct broadcast *b)
{
    struct amqp_session *s = CONTAINER_OF(b, struct usage_query, broadcast)->session;

    for (unsigned i = 0; i < b->count; i++) {
        struct reader r = reader_of(buf_slice(&b->targets[i].reply));

        for (size_t what = 0; b->targets[i].answered && what < COUNTED; what++)
            s->admission->total[what] += (int64_t)(reader_be64(&r) & UINT32_MAX);
    }
    amqp_session_continue(s);
}

static void query_start(struct amqp_session *s)
{
    struct usage_query *q = s->admission->query = mem_alloc(sizeof(*q));

    q->session = s;
    q->broadcast = (struct broadcast){
        .bus = s->front->o.bus, .type = BUS_AMQP_USAGE, .timeout_ms = QUERY_TIMEOUT_MS, .done = add_replies};
    buf_put_lslice(&q->broadcast.request, s->admission->vhost);
    buf_put_lslice(&q->broadcast.request, s->user);
    broadcast_add_peers(&q->broadcast, amqp_session_view(s), topology_node_id(s->front->o.topology));
    (void)broadcast_send(&q->broadcast, s->aw->worker);
}

/* False: replies are pending. */
static bool query_finish(struct amqp_admission *a)
{
    if (a->query != NULL && a->query->broadcast.pending == 0) {
        broadcast_fini(&a->query->broadcast);
        mem_free(a->query);
        a->query = NULL;
    }
    return a->query == NULL;
}

static int64_t limit_of(struct amqp_session *s, enum counted what)
{
    const struct topology *v = amqp_session_view(s);

    if (what == VHOST_CONNECTIONS)
        return topo_limit(v, PARAMETER_VHOST_LIMITS, s->admission->vhost, "max-connections");
    return topo_limit(v, PARAMETER_USER_LIMITS, s->user,
                      what == USER_CHANNELS ? "max-channels" : "max-connections");
}

static int refuse(struct amqp_session *s, enum counted what, long long limit)
{
    if (what == VHOST_CONNECTIONS)
        (void)amqp_connection_fail(
            s, AMQP_NOT_ALLOWED,
            "access to vhost '%.*s' refused for user '%.*s': connection limit (%lld) is reached",
            SLICE_FMT(s->admission->vhost), SLICE_FMT(s->user), limit);
    else if (what == USER_CONNECTIONS)
        (void)amqp_connection_fail(
            s, AMQP_NOT_ALLOWED,
            "connection refused for user '%.*s': user connection limit (%lld) is reached", SLICE_FMT(s->user),
            limit);
    else
        (void)amqp_connection_fail(
            s, AMQP_NOT_ALLOWED,
            "number of channels opened for user '%.*s' has reached the maximum allowed user limit of (%lld)",
            SLICE_FMT(s->user), limit);
    (void)amqp_limits_leave(s);
    return ERR_LIMIT;
}

/* Counts a new connection or channel against each limit from `first` to `last`. */
static int admit(struct amqp_session *s, enum counted first, enum counted last)
{
    struct amqp_admission *a = s->admission;
    bool asked = a->query != NULL, limited = false;

    if (!query_finish(a)) {
        amqp_session_park(s);
        return AMQP_AGAIN;
    }
    for (enum counted what = first; what <= last; what++) {
        int64_t limit = limit_of(s, what);

        if (!asked)
            hold(s, what, 1);
        if (limit >= 0 && a->total[what] > limit)
            return refuse(s, what, limit);
        limited |= limit >= 0;
    }
    if (asked || !limited || s->front->o.bus == NULL || s->aw->left_cluster)
        return 0;
    query_start(s);
    if (!query_finish(a)) {
        amqp_session_park(s);
        return AMQP_AGAIN;
    }
    return 0;
}

int amqp_limits_admit_connection(struct amqp_session *s, struct slice vhost)
{
    if (s->admission == NULL) {
        struct listener *l = conn_listener(s->conn);

        if (l != NULL && !listener_acquire_slot(l)) {
            (void)amqp_connection_fail(s, AMQP_NOT_ALLOWED,
                                       "connection refused: node connection limit (%u) is reached",
                                       listener_slots(l));
            return ERR_LIMIT;
        }
        s->admission = mem_zalloc(sizeof(*s->admission));
        s->admission->place = l;
        s->admission->vhost = slice_of(mem_strdup_slice(vhost), vhost.len);
    }
    return admit(s, VHOST_CONNECTIONS, USER_CONNECTIONS);
}

int amqp_limits_admit_channel(struct amqp_session *s)
{
    return s->admission == NULL ? 0 : admit(s, USER_CHANNELS, USER_CHANNELS);
}

void amqp_limits_channel_closed(struct amqp_session *s)
{
    if (s->admission != NULL)
        hold(s, USER_CHANNELS, -1);
}

bool amqp_limits_leave(struct amqp_session *s)
{
    struct amqp_admission *a = s->admission;

    if (a == NULL)
        return true;
    if (!query_finish(a))
        return false;
    for (enum counted what = VHOST_CONNECTIONS; what < COUNTED; what++)
        hold(s, what, -a->held[what]);
    if (a->place != NULL)
        listener_release_slot(a->place);
    mem_free((void *)a->vhost.data);
    mem_free(a);
    s->admission = NULL;
    return true;
}
