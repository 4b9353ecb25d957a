/* Sentinel's Pub/Sub events. Worker 0 compares the state with the one that it last announced, and sends the
 * differences to all workers. They format each event per subscriber, because addresses depend on TLS. */
#include "base/mem.h"
#include "protocols/resp/primary/sentinel.h"
#include "protocols/resp/primary/sentinel_state.h"
#include "protocols/resp/pubsub.h"

enum event_kind {
    SWITCH_MASTER,
    FAILOVER_END,
    NEW_REPLICA,
    RECONFIGURED,
    NEW_SENTINEL,
    SDOWN,
    SDOWN_END,
    ODOWN,
    ODOWN_END
};

static const char *const channels[] = {
    [SWITCH_MASTER] = "+switch-master",
    [FAILOVER_END] = "+failover-end",
    [NEW_REPLICA] = "+slave",
    [RECONFIGURED] = "+slave-reconf-done",
    [NEW_SENTINEL] = "+sentinel",
    [SDOWN] = "+sdown",
    [SDOWN_END] = "-sdown",
    [ODOWN] = "+odown",
    [ODOWN_END] = "-odown",
};

struct event {
    enum event_kind kind;
    uint32_t node, master; /* its subject, and the master at that time */
};

struct events {
    struct mail mail;
    struct resp_worker *w; /* borrowed */
    unsigned count;
    struct event list[4 + 3 * TOPO_REPLICAS_MAX + SENTINEL_PEERS_MAX];
};

/* ---- subscribers ---- */

bool sentinel_owns_channel(const struct resp_front *f, struct slice channel)
{
    if (channel.len == 0 || (channel.data[0] != '+' && channel.data[0] != '-') || !primary_mode(f))
        return false;
    for (size_t i = 0; i < ARRAY_LEN(channels); i++)
        if (slice_eq(channel, slice_str(channels[i])))
            return true;
    return false;
}

static bool is_application_channel(enum pubsub_kind kind, struct slice name, void *arg)
{
    return kind != PUBSUB_CHANNEL || !sentinel_owns_channel(arg, name);
}

/* Only the last command counts, because some libraries probe with SENTINEL on their data connections. */
bool sentinel_is_client(struct session *s)
{
    const struct command *last = s->last_command;

    if (s->sentinel_port ||
        (last != NULL && (last->container == COMMAND_SENTINEL || last->id == COMMAND_FAILOVER)))
        return true;
    return !pubsub_all(s, is_application_channel, s->w->front);
}

/* ---- delivery ---- */

/* Returns NULL if the subject has no address for this client. The caller frees the text. */
static char *format_event(struct session *s, const struct event *e, const char *name)
{
    struct address a, master;
    char id[SENTINEL_ID_SIZE], *replica, *text;

    sentinel_redis_address(s, e->master, &master);
    if (!(e->kind == NEW_SENTINEL ? sentinel_peer_address : sentinel_redis_address)(s, e->node, &a))
        return NULL;
    if (e->kind == SWITCH_MASTER)
        return mem_printf("%s %s %u %s %u", name, master.host, master.port, a.host, a.port);
    if (e->kind == NEW_SENTINEL)
        return mem_printf("sentinel %s %s %u @ %s %s %u", sentinel_id(s->w->front, e->node, id), a.host,
                          a.port, name, master.host, master.port);
    if (e->node == e->master)
        return mem_printf("master %s %s %u", name, a.host, a.port);
    replica = sentinel_address_text(&a);
    text = mem_printf("slave %s %s %u @ %s %s %u", replica, a.host, a.port, name, master.host, master.port);
    mem_free(replica);
    return text;
}

static void send_events(struct conn *c, void *arg)
{
    const struct events *events = arg;
    struct session *s = session_find(events->w, c->id);
    struct config_list names = sentinel_names(events->w->front);

    if (s == NULL || !session_is_subscribed(s) || !sentinel_is_client(s))
        return;
    for (unsigned i = 0; i < names.count; i++) {
        for (const struct event *e = events->list; e < events->list + events->count; e++) {
            char *text = format_event(s, e, names.items[i]);

            /* An application's patterns on the Redis port do not expect these messages. */
            if (text != NULL)
                pubsub_send(s, slice_str(channels[e->kind]), slice_str(text), s->sentinel_port);
            mem_free(text);
        }
    }
}

static void deliver(struct worker *worker, struct mail *m)
{
    struct events *events = CONTAINER_OF(m, struct events, mail);

    worker_each_conn(worker, send_events, events);
    mem_free(events);
}

/* ---- detecting changes ---- */

static void add(struct events *events, enum event_kind kind, uint32_t node, uint32_t master)
{
    CHECK(events->count < ARRAY_LEN(events->list));
    events->list[events->count++] = (struct event){kind, node, master};
}

static void compare_master(struct events *events, const struct sentinel_state *old,
                           const struct sentinel_state *now)
{
    bool was_odown = old->has_lease && !old->is_up, is_odown = now->has_lease && !now->is_up;

    if (now->master != old->master) {
        add(events, FAILOVER_END, old->master, old->master);
        add(events, SWITCH_MASTER, now->master, old->master);
        return;
    }
    if (now->is_up != old->is_up)
        add(events, now->is_up ? SDOWN_END : SDOWN, now->master, now->master);
    if (is_odown != was_odown)
        add(events, is_odown ? ODOWN : ODOWN_END, now->master, now->master);
}

static void compare_replicas(struct events *events, const struct sentinel_state *old,
                             const struct sentinel_state *now)
{
    bool switched = now->master != old->master;

    for (unsigned i = 0; i < now->replicas.count; i++) {
        uint32_t node = now->replicas.nodes[i];
        bool is_new = !topo_set_has(&old->replicas, node), usable = topo_set_has(&now->usable, node);

        if (is_new || switched)
            add(events, NEW_REPLICA, node, now->master);
        if (switched && usable)
            add(events, RECONFIGURED, node, now->master);
        if (usable != (is_new || topo_set_has(&old->usable, node)))
            add(events, usable ? SDOWN_END : SDOWN, node, now->master);
    }
}

static void compare_peers(struct events *events, const struct sentinel_state *old,
                          const struct sentinel_state *now)
{
    for (uint32_t i = 0; i < now->peer_count; i++) {
        bool known = false;

        for (uint32_t k = 0; k < old->peer_count; k++)
            known = known || old->peers[k] == now->peers[i];
        if (!known)
            add(events, NEW_SENTINEL, now->peers[i], now->master);
    }
}

static void announce(struct resp_front *f, const struct sentinel_state *old, const struct sentinel_state *now)
{
    struct events events = {.mail.deliver = deliver};

    compare_master(&events, old, now);
    compare_replicas(&events, old, now);
    compare_peers(&events, old, now);
    for (unsigned i = 0; events.count != 0 && i < f->workers_count; i++) {
        struct events *copy = mem_alloc(sizeof(*copy));

        *copy = events;
        copy->w = &f->workers[i];
        worker_post(copy->w->worker, &copy->mail);
    }
}

void sentinel_announce_changes(struct resp_front *f)
{
    struct sentinel_state *old = f->sentinel_announced, now;

    if (!cluster_on(f) || !primary_mode(f)) {
        mem_free(old);
        f->sentinel_announced = NULL;
        return;
    }
    now = sentinel_state_of(f);
    if (old == NULL) {
        f->sentinel_announced = mem_alloc(sizeof(now));
    } else if (old->master != 0) {
        if (!now.is_up) { /* clients follow +switch-master without checking, so it needs a confirmed primary */
            now.master = old->master;
            now.replicas = old->replicas;
            now.usable = old->usable;
        }
        announce(f, old, &now);
    }
    *f->sentinel_announced = now;
}

struct recheck {
    struct mail mail;
    struct resp_front *front; /* borrowed */
};

static void deliver_recheck(struct worker *worker, struct mail *m)
{
    struct recheck *r = CONTAINER_OF(m, struct recheck, mail);

    (void)worker;
    sentinel_announce_changes(r->front);
    mem_free(r);
}

void sentinel_topology_changed(struct resp_front *f)
{
    struct recheck *r;

    if (!primary_mode(f))
        return;
    r = mem_alloc(sizeof(*r));
    *r = (struct recheck){.mail.deliver = deliver_recheck, .front = f};
    worker_post(f->workers[0].worker, &r->mail);
}
