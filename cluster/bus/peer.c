/* Peers: whom to keep connections to, who was found there, who is up.
 *
 * A peer is an address that somebody named. Who lives there is known from the hello: the same node under two addresses is kept as one (the later one rests: dialled once in a while, in case that changes), and our own
 * address rests too. Matching new targets with peers goes by uuid, then id, then address, so that a node whose address or id becomes known keeps its connections. */
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "cluster/bus/private.h"

enum { REFUSED_AGAIN_US = 30000000, CALLER_KEPT_US = 3000000 };

static const uint8_t nobody[16];

static bool known(const uint8_t uuid[16])
{
    return memcmp(uuid, nobody, sizeof(nobody)) != 0;
}

static bool same_uuid(const uint8_t a[16], const uint8_t b[16])
{
    return known(a) && memcmp(a, b, sizeof(nobody)) == 0;
}

/* ---- asking a link's worker to do something ---- */

struct errand {
    struct mail mail;
    struct link *link; /* counted */
    void (*fn)(struct link *l);
};

static void run_errand(struct worker *w, struct mail *m)
{
    struct errand *e = CONTAINER_OF(m, struct errand, mail);

    (void)w;
    if (e->link->state != LINK_GONE)
        e->fn(e->link);
    link_unref(e->link);
    mem_free(e);
}

static void on_link(struct link *l, void (*fn)(struct link *l))
{
    struct errand *e = mem_alloc(sizeof(*e));

    *e = (struct errand){{.deliver = run_errand}, link_ref(l), fn};
    worker_post(l->worker, &e->mail);
}

static void start(struct link *l)
{
    if (l->bus->closing) {
        l->state = LINK_GONE;
        link_unref(l);
        return;
    }
    list_push_back(&l->bus->links[l->slot], &l->node);
    link_dial(l);
}

static void wake(struct link *l)
{
    l->resting = false;
    if (l->state == LINK_IDLE)
        link_dial(l);
}

/* ---- any thread ---- */

/* Counts the peer's connections that are up, from slot `first` on. */
static unsigned links_up(const struct bus *b, const struct peer *p, unsigned first)
{
    unsigned n = 0;

    for (unsigned slot = first; slot < b->slot_count; slot++)
        n += p->up[slot];
    return n;
}

static bool data_is_up(const struct bus *b, const struct peer *p)
{
    return links_up(b, p, BUS_DATA) == bus_shard_count(b);
}

static struct link *choose(struct bus *b, const struct peer *p, unsigned slot)
{
    while (p->same_as != NULL)
        p = p->same_as;
    return link_ref(p->self ? b->loop[slot] : p->links[slot]);
}

struct link *peer_link(struct bus *b, uint32_t node_id, unsigned slot)
{
    const struct peer *best = NULL;
    struct link *l = NULL;

    mutex_lock(&b->lock);
    if (node_id != 0 && node_id == b->node_id) {
        l = link_ref(b->loop[slot]);
    } else if (node_id != 0) {
        LIST_FOREACH (n, &b->peers) {
            const struct peer *p = LIST_ENTRY(n, struct peer, node);

            if (p->node_id == node_id && !p->self && (best == NULL || p->up[slot]))
                best = p;
        }
        if (best != NULL)
            l = choose(b, best, slot);
    }
    mutex_unlock(&b->lock);
    return l;
}

struct link *peer_link_at(struct bus *b, const char *address, unsigned slot)
{
    struct link *l = NULL;

    mutex_lock(&b->lock);
    LIST_FOREACH (n, &b->peers) {
        const struct peer *p = LIST_ENTRY(n, struct peer, node);

        if (l == NULL && strcmp(p->address, address) == 0)
            l = choose(b, p, slot);
    }
    mutex_unlock(&b->lock);
    return l;
}

/* No epoch is an earlier one, too: that of a disk from before the founding. Who has not registered yet has none that anybody knows of. */
bool peers_knows_newer(struct bus *b, const struct hello *h)
{
    bool newer = false;

    mutex_lock(&b->lock);
    LIST_FOREACH (n, &b->peers) {
        const struct peer *p = LIST_ENTRY(n, struct peer, node);

        newer |= same_uuid(p->target_uuid, h->uuid) && p->target_epoch > h->node_epoch;
    }
    mutex_unlock(&b->lock);
    return newer;
}

bool peers_is_member(struct bus *b, const struct hello *h)
{
    bool member = false;

    mutex_lock(&b->lock);
    LIST_FOREACH (n, &b->peers) {
        const struct peer *p = LIST_ENTRY(n, struct peer, node);

        member |= h->node_id != 0 && p->target_id == h->node_id && same_uuid(p->target_uuid, h->uuid);
    }
    mutex_unlock(&b->lock);
    return member;
}

bool peers_id_taken(struct bus *b, const struct hello *h)
{
    bool taken = false;

    if (h->node_id == 0)
        return false;
    mutex_lock(&b->lock);
    LIST_FOREACH (n, &b->peers) {
        const struct peer *p = LIST_ENTRY(n, struct peer, node);

        if (p->target_id == h->node_id && known(p->target_uuid) && memcmp(p->target_uuid, h->uuid, sizeof(h->uuid)) != 0)
            taken = true;
    }
    mutex_unlock(&b->lock);
    return taken;
}

unsigned bus_cast(struct bus *b, enum bus_type type, struct slice payload)
{
    enum bus_channel channel = bus_row(type)->channel;
    struct link *to[256];
    unsigned n = 0, refused = 0;

    mutex_lock(&b->lock);
    LIST_FOREACH (i, &b->peers) {
        struct peer *p = LIST_ENTRY(i, struct peer, node);

        if (p->up[channel] && !p->self && p->same_as == NULL && n < ARRAY_LEN(to))
            to[n++] = link_ref(p->links[channel]);
    }
    mutex_unlock(&b->lock);
    for (unsigned i = 0; i < n; i++) {
        enum send_result result = link_queue(to[i], (uint16_t)type, 0, 0, payload);

        refused += result == SEND_FULL || result == SEND_TOO_LARGE;
        link_unref(to[i]);
    }
    return refused;
}

static bool is_crowded(struct bus *b, enum bus_type type, uint16_t flags)
{
    bool any = false, this_type = false;

    if (!atomic_load_explicit(&b->crowded, memory_order_relaxed))
        return false;
    mutex_lock(&b->lock);
    LIST_FOREACH (n, &b->all_links) {
        struct link *l = LIST_ENTRY(n, struct link, all);

        mutex_lock(&l->lock);
        for (unsigned i = 0; i < STREAMS; i++)
            any |= l->bulk_bytes[i] > b->options.waiting_max / 2;
        this_type |= l->bulk_bytes[row_key((uint16_t)type, flags)] > b->options.waiting_max / 2;
        mutex_unlock(&l->lock);
    }
    mutex_unlock(&b->lock);
    if (!any)
        b->crowded = false; /* the next message of a stream that is says so again */
    return this_type;
}

bool bus_is_crowded(struct bus *b, enum bus_type type)
{
    return is_crowded(b, type, 0);
}

bool bus_answers_are_crowded(struct bus *b, enum bus_type type)
{
    return is_crowded(b, type, FRAME_REPLY);
}

bool bus_called_by_member(struct bus *b, char ret_address[300])
{
    LIST_FOREACH (n, &b->links[BUS_CONTROL]) {
        const struct link *l = LIST_ENTRY(n, struct link, node);

        if (l->dialled || l->loopback || l->state != LINK_UP || l->theirs.node_id == 0 || !known(l->theirs.cluster_id) || strchr(l->who_address, ':') == NULL)
            continue;
        snprintf(ret_address, HELLO_ADDRESS_MAX + 1, "%s", l->who_address);
        return true;
    }
    /* A member that expected another node here disconnects after the handshake. */
    memcpy(ret_address, b->member_caller, sizeof(b->member_caller));
    return b->member_caller[0] != '\0' && clock_mono_us() - b->member_called_us < CALLER_KEPT_US;
}

unsigned bus_peers(struct bus *b, struct bus_peer_info *ret, unsigned max)
{
    unsigned count = 0;

    mutex_lock(&b->lock);
    LIST_FOREACH (n, &b->peers) {
        const struct peer *p = LIST_ENTRY(n, struct peer, node);
        struct bus_peer_info *i = &ret[count];

        if (p->self || p->same_as != NULL || count++ >= max)
            continue;
        memset(i, 0, sizeof(*i));
        i->node_id = p->node_id;
        i->said_id = p->said_id;
        i->wrong_node = strcmp(p->refused, WRONG_NODE_TEXT) == 0;
        snprintf(i->address, sizeof(i->address), "%s", p->address);
        i->control_up = p->up[BUS_CONTROL];
        i->data_up = data_is_up(b, p);
        snprintf(i->refused, sizeof(i->refused), "%s", p->refused);
        i->round_trip_us = atomic_load_explicit(&p->links[BUS_CONTROL]->round_trip_us, memory_order_relaxed);
        for (unsigned c = 0; c < b->slot_count; c++) {
            i->bytes_in += atomic_load_explicit(&p->links[c]->bytes_in, memory_order_relaxed);
            i->bytes_out += atomic_load_explicit(&p->links[c]->bytes_out, memory_order_relaxed);
            i->frames_in += atomic_load_explicit(&p->links[c]->frames_in, memory_order_relaxed);
            i->frames_out += atomic_load_explicit(&p->links[c]->frames_out, memory_order_relaxed);
            i->reconnects += atomic_load_explicit(&p->links[c]->reconnects, memory_order_relaxed);
        }
    }
    mutex_unlock(&b->lock);
    return count;
}

bool bus_is_own_address(struct bus *b, const char *address)
{
    bool own = false;

    mutex_lock(&b->lock);
    LIST_FOREACH (n, &b->peers) {
        const struct peer *p = LIST_ENTRY(n, struct peer, node);

        own |= p->self && strcmp(p->target, address) == 0;
    }
    mutex_unlock(&b->lock);
    return own;
}

/* Whether this is our first data connection to a peer and an additional one is down. Under the bus's lock. */
static bool lacks_additional(const struct bus *b, const struct link *l)
{
    LIST_FOREACH (n, &b->peers) {
        const struct peer *p = LIST_ENTRY(n, struct peer, node);

        if (p->links[BUS_DATA] == l)
            return links_up(b, p, BUS_DATA + 1) != bus_shard_count(b) - 1;
    }
    return false;
}

unsigned bus_links(struct bus *b, struct bus_link_info *ret, unsigned max)
{
    unsigned count = 0;

    mutex_lock(&b->lock);
    LIST_FOREACH (n, &b->all_links) {
        struct link *l = LIST_ENTRY(n, struct link, all);

        if (l->loopback)
            continue;
        mutex_lock(&l->lock);
        if (l->up && l->up_node != 0 && !l->additional && !lacks_additional(b, l) && count++ < max)
            ret[count - 1] = (struct bus_link_info){l->up_node, l->channel, l->dialled, l->up_method != BUS_PLAINTEXT, l->up_method == BUS_BY_CERTIFICATE, l->up_wall_ms, l->out_bytes, l->out.cap + l->spare.cap + l->out_bytes - MIN_OF(l->out_bytes, l->out.len)};
        mutex_unlock(&l->lock);
    }
    mutex_unlock(&b->lock);
    return count;
}

static void set_address(struct bus *b, struct peer *p, const char *address)
{
    snprintf(p->address, sizeof(p->address), "%s", address);
    for (unsigned c = 0; c < b->slot_count; c++) {
        mutex_lock(&p->links[c]->lock);
        snprintf(p->links[c]->dial_address, sizeof(p->links[c]->dial_address), "%s", address);
        mutex_unlock(&p->links[c]->lock);
    }
}

/* ---- the control worker: what happened to a link ---- */

static void tell_up(struct bus *b, struct peer *p)
{
    if (!p->told_up)
        diag_info("a node is reachable", "node=%u address=%s", p->node_id, p->address);
    show_peer(b, p->node_id);
    p->told_up = true;
    if (b->options.peer_up != NULL)
        b->options.peer_up(b->options.arg, &p->who);
}

static void tell_down(struct bus *b, struct peer *p, enum bus_down why)
{
    if (p->told_up)
        diag_info("the connection to a node is lost", "node=%u address=%s", p->node_id, p->address);
    p->told_up = false;
    if (b->options.peer_down != NULL)
        b->options.peer_down(b->options.arg, &p->who, why);
}

static void rest(struct bus *b, struct peer *p, bool self, struct peer *same_as)
{
    mutex_lock(&b->lock);
    p->self = self;
    p->same_as = same_as;
    memset(p->up, 0, sizeof(p->up));
    mutex_unlock(&b->lock);
    for (unsigned c = 0; b->started && c < b->slot_count; c++)
        on_link(p->links[c], link_rest);
}

static void end_rest(struct bus *b, struct peer *p)
{
    mutex_lock(&b->lock);
    p->same_as = NULL;
    p->self = false;
    mutex_unlock(&b->lock);
    for (unsigned c = 0; b->started && c < b->slot_count; c++)
        on_link(p->links[c], wake);
}

/* Once a node is disconnected, its other addresses may belong to any node. */
static void release_aliases(struct bus *b, const struct peer *p)
{
    LIST_FOREACH (n, &b->peers) {
        struct peer *o = LIST_ENTRY(n, struct peer, node);

        if (o->same_as == p)
            end_rest(b, o);
    }
}

static bool targets_other_than(const struct peer *p, const uint8_t uuid[16])
{
    return known(p->target_uuid) && !same_uuid(p->target_uuid, uuid);
}

static struct peer *other_up_with(struct bus *b, const struct peer *p, const uint8_t uuid[16])
{
    LIST_FOREACH (n, &b->peers) {
        struct peer *o = LIST_ENTRY(n, struct peer, node);

        if (o != p && o->same_as == NULL && !o->self && links_up(b, o, BUS_CONTROL) != 0 && same_uuid(o->uuid, uuid))
            return o;
    }
    return NULL;
}

/* The address of a link's peer, of the link's thread's making: a copy, as the link lives elsewhere. */
struct news {
    struct mail mail;
    struct link *link; /* counted */
    enum link_event event;
    enum bus_down why;
    bool ourselves;
    struct hello theirs;
    char address[HELLO_ADDRESS_MAX + 1];
    char dialled_to[HELLO_ADDRESS_MAX + 1];
    char reason[200];
};

static void note_who(struct bus *b, struct peer *p, const struct news *v)
{
    mutex_lock(&b->lock);
    memcpy(p->uuid, v->theirs.uuid, sizeof(p->uuid));
    p->node_id = v->theirs.node_id != 0 ? v->theirs.node_id : p->target_id;
    p->said_id = v->theirs.node_id;
    p->who.node_id = p->node_id;
    p->who.node_epoch = v->theirs.node_epoch;
    memcpy(p->who.uuid, p->uuid, sizeof(p->uuid));
    snprintf(p->who_address, sizeof(p->who_address), "%s", v->address);
    p->refused[0] = '\0';
    mutex_unlock(&b->lock);
}

static void link_is_up(struct bus *b, struct peer *p, const struct news *v)
{
    struct peer *other = other_up_with(b, p, v->theirs.uuid);

    if (targets_other_than(p, v->theirs.uuid))
        return; /* the target changed meanwhile; link_judge_again ends the link */
    if (other != NULL) {
        rest(b, p, false, other);
        return;
    }
    if (p->same_as != NULL || p->self) /* it was somebody's second address */
        end_rest(b, p);
    for (unsigned c = 0; c < b->slot_count; c++) {
        if (c == v->link->slot || !p->up[c] || memcmp(p->uuid, v->theirs.uuid, sizeof(p->uuid)) == 0)
            continue;
        /* Another node answers there now; the older connection is about to notice. */
        on_link(p->links[c], link_rest);
        on_link(p->links[c], wake);
    }
    note_who(b, p, v);
    mutex_lock(&b->lock);
    p->up[v->link->slot] = true;
    /* Of two addresses this is the right one, for the other connection, too. */
    if (strcmp(v->dialled_to, p->address) != 0 && (strcmp(v->dialled_to, p->target) == 0 || strcmp(v->dialled_to, p->called) == 0))
        set_address(b, p, v->dialled_to);
    mutex_unlock(&b->lock);
    if (p->up[BUS_CONTROL] && data_is_up(b, p) && !p->told_up)
        tell_up(b, p);
}

static void note_refused(struct bus *b, struct peer *p, const char *reason)
{
    uint64_t now = clock_mono_us();

    if (strcmp(p->refused, reason) != 0 || now - p->refused_us > REFUSED_AGAIN_US) {
        diag_warn("cannot talk to a node", "address=%s node=%u reason=\"%s\"", p->address, p->node_id, reason);
        p->refused_us = now;
    }
    mutex_lock(&b->lock);
    snprintf(p->refused, sizeof(p->refused), "%s", reason);
    mutex_unlock(&b->lock);
}

/* Nobody listens where it was dialled: that says something of a node that is not connected, and of its own address,
 * not of one that it only seemed to call from. */
static bool is_gone(const struct peer *p, const struct news *v)
{
    return !p->up[BUS_CONTROL] && strcmp(v->dialled_to, p->target) == 0;
}

static void link_is_down(struct bus *b, struct peer *p, const struct news *v)
{
    enum bus_channel channel = v->link->channel;
    bool resting = p->self || p->same_as != NULL;

    /* An address that a caller gave for itself may be ours, too, in another network. */
    if (v->ourselves && strcmp(v->dialled_to, p->target) == 0 && !targets_other_than(p, b->options.node_uuid)) {
        if (!p->self)
            rest(b, p, true, NULL);
        return;
    }
    mutex_lock(&b->lock);
    p->up[v->link->slot] = false;
    if (p->called[0] != '\0' && channel == BUS_CONTROL) /* either may be the one that counts */
        set_address(b, p, strcmp(p->address, p->called) == 0 ? p->target : p->called);
    mutex_unlock(&b->lock);
    if (links_up(b, p, BUS_CONTROL) == 0)
        release_aliases(b, p);
    if (resting && p->target_id == 0 && v->why != BUS_DOWN_CLOSED)
        end_rest(b, p); /* the seed no longer leads to the same node */
    /* A node that moved is looked for where it was, too: that nobody answers there says nothing about it. */
    if (resting || (!p->told_up && known(p->uuid) && other_up_with(b, p, p->uuid) != NULL))
        return;
    if (v->why == BUS_DOWN_REJECTED) {
        note_refused(b, p, v->reason);
    } else if (strcmp(v->reason, WRONG_NODE_TEXT) == 0) {
        mutex_lock(&b->lock);
        p->said_id = v->theirs.node_id;
        mutex_unlock(&b->lock);
        note_refused(b, p, v->reason);
    } else if (v->why == BUS_DOWN_REFUSED || v->why == BUS_DOWN_UNREACHABLE || v->why == BUS_DOWN_TIMEOUT) {
        /* nobody is there any more who could refuse */
        mutex_lock(&b->lock);
        p->refused[0] = '\0';
        mutex_unlock(&b->lock);
    }
    if (p->told_up || channel == BUS_CONTROL || p->up[BUS_CONTROL])
        tell_down(b, p, v->why == BUS_DOWN_REFUSED && !is_gone(p, v) ? BUS_DOWN_CLOSED : v->why);
}

/* The host of one address with the port of another, in brackets where it needs them. */
static void join_address(const char *host_of, const char *port_of, char *text, size_t size)
{
    const char *colon = strrchr(host_of, ':'), *port = strrchr(port_of, ':');

    snprintf(text, size, "%.*s%s", (int)(colon == NULL ? strlen(host_of) : (size_t)(colon - host_of)), host_of, port == NULL ? "" : port);
}

/* A node that we look for in vain dialled us: it has another address than we know. The topology learns of it from the node itself, but that has to be reached first. */
static void peer_called(struct bus *b, const struct news *v)
{
    if (v->theirs.node_id != 0 && known(v->theirs.cluster_id) && strchr(v->address, ':') != NULL) {
        memcpy(b->member_caller, v->address, sizeof(b->member_caller));
        b->member_called_us = clock_mono_us();
    }
    LIST_FOREACH (n, &b->peers) {
        struct peer *p = LIST_ENTRY(n, struct peer, node);
        char address[sizeof(p->called)];

        if (!same_uuid(p->target_uuid, v->theirs.uuid) || p->self || p->same_as != NULL || p->up[BUS_CONTROL])
            continue;
        if (v->theirs.address[0] != '\0')
            snprintf(address, sizeof(address), "%s", v->theirs.address);
        else
            join_address(v->address, p->target, address, sizeof(address));
        if (strcmp(address, p->address) == 0 || strcmp(address, p->called) == 0)
            return;
        diag_info("a node connects from an address other than its registered one", "node=%u address=%s known=%s", p->node_id, address, p->target);
        mutex_lock(&b->lock);
        snprintf(p->called, sizeof(p->called), "%s", address);
        set_address(b, p, address);
        mutex_unlock(&b->lock);
        for (unsigned c = 0; c < b->slot_count; c++)
            on_link(p->links[c], wake);
        return;
    }
}

static void take_news(const struct news *v)
{
    struct link *l = v->link;
    struct peer *p = l->peer;
    struct bus *b = l->bus;

    if (v->event == EVENT_CALLED && !b->closing)
        peer_called(b, v);
    if (p == NULL || b->closing)
        return;
    switch (v->event) {
    case EVENT_UP:
        link_is_up(b, p, v);
        break;
    case EVENT_IDENTITY:
        note_who(b, p, v);
        if (p->told_up)
            tell_up(b, p);
        break;
    case EVENT_DOWN:
        link_is_down(b, p, v);
        break;
    case EVENT_SILENT:
    case EVENT_HEARD:
        if (p->told_up && b->options.peer_silent != NULL)
            b->options.peer_silent(b->options.arg, &p->who, v->event == EVENT_SILENT);
        break;
    case EVENT_CALLED:
        break;
    }
}

static void deliver_news(struct worker *w, struct mail *m)
{
    struct news *v = CONTAINER_OF(m, struct news, mail);

    (void)w;
    take_news(v);
    link_unref(v->link);
    mem_free(v);
}

/* Always by mail: no callback runs inside what a link is doing. */
void peer_tell(struct link *l, enum link_event event, enum bus_down why, const char *reason)
{
    struct news *v = mem_zalloc(sizeof(*v));

    v->mail.deliver = deliver_news;
    v->link = link_ref(l);
    v->event = event;
    v->why = why;
    v->theirs = l->theirs;
    v->ourselves = event == EVENT_DOWN && strcmp(reason, refusal_text(REFUSAL_OURSELVES)) == 0;
    snprintf(v->address, sizeof(v->address), "%s", l->who_address);
    snprintf(v->dialled_to, sizeof(v->dialled_to), "%s", l->dialled_to);
    snprintf(v->reason, sizeof(v->reason), "%s", reason);
    worker_post(l->bus->workers[BUS_CONTROL], &v->mail);
}

/* ---- targets ---- */

/* In order of preference. */
enum { BY_CONNECTION, BY_TARGET_UUID, BY_UUID, BY_ID, BY_ADDRESS, MATCH_KINDS };

static struct peer *find_target(struct bus *b, const struct bus_target *t, unsigned by)
{
    LIST_FOREACH (n, &b->peers) {
        struct peer *p = LIST_ENTRY(n, struct peer, node);

        if (p->kept)
            continue;
        if ((by == BY_CONNECTION && same_uuid(t->uuid, p->uuid) && p->up[BUS_CONTROL] && p->up[BUS_DATA]) ||
            (by == BY_TARGET_UUID && same_uuid(t->uuid, p->target_uuid) && p->same_as == NULL) ||
            (by == BY_UUID && same_uuid(t->uuid, p->uuid) && p->same_as == NULL) ||
            (by == BY_ID && t->node_id != 0 && (t->node_id == p->node_id || t->node_id == p->target_id) && (!known(t->uuid) || !known(p->uuid))) ||
            (by == BY_ADDRESS && strcmp(p->target, t->address) == 0 && (!known(t->uuid) || !known(p->uuid) || same_uuid(t->uuid, p->uuid))))
            return p;
    }
    return NULL;
}

static struct peer *peer_new(struct bus *b, const char *address)
{
    struct peer *p = mem_zalloc(sizeof(*p));

    p->who.address = p->who_address;
    snprintf(p->who_address, sizeof(p->who_address), "%s", address);
    for (unsigned c = 0; c < b->slot_count; c++) {
        p->links[c] = link_new(b, c);
        p->links[c]->dialled = true;
        p->links[c]->peer = p;
        link_ref(p->links[c]); /* the worker's, from `start` on */
    }
    set_address(b, p, address);
    snprintf(p->target, sizeof(p->target), "%s", address);
    return p;
}

void peer_free(struct bus *b, struct peer *p)
{
    for (unsigned c = 0; c < b->slot_count; c++) {
        p->links[c]->peer = NULL;
        link_unref(p->links[c]);
    }
    mem_free(p);
}

static void drop(struct bus *b, struct peer *p)
{
    mutex_lock(&b->lock);
    list_remove(&p->node);
    LIST_FOREACH (n, &b->peers) {
        struct peer *o = LIST_ENTRY(n, struct peer, node);

        if (o->same_as == p) {
            o->same_as = NULL;
            for (unsigned c = 0; c < b->slot_count; c++)
                on_link(o->links[c], wake);
        }
    }
    mutex_unlock(&b->lock);
    for (unsigned c = 0; c < b->slot_count; c++) {
        if (b->started)
            on_link(p->links[c], link_remove);
        else
            link_remove(p->links[c]);
    }
    if (p->told_up)
        tell_down(b, p, BUS_DOWN_CLOSED);
    peer_free(b, p);
}

static void set_expectation(struct bus *b, struct peer *p, const struct bus_target *t)
{
    for (unsigned c = 0; c < b->slot_count; c++) {
        struct link *l = p->links[c];

        mutex_lock(&l->lock);
        memcpy(l->expected_uuid, t->uuid, sizeof(l->expected_uuid));
        snprintf(l->dial_seed, sizeof(l->dial_seed), "%s", t->seed != NULL ? t->seed : "");
        mutex_unlock(&l->lock);
    }
}

static void keep(struct bus *b, struct peer *p, const struct bus_target *t)
{
    bool us = same_uuid(t->uuid, b->options.node_uuid) || (t->node_id != 0 && t->node_id == b->node_id);

    p->kept = true;
    set_expectation(b, p, t);
    mutex_lock(&b->lock);
    if (strcmp(p->target, t->address) != 0) {
        snprintf(p->target, sizeof(p->target), "%s", t->address);
        p->called[0] = '\0';
        if (strcmp(p->address, t->address) != 0)
            set_address(b, p, t->address);
    }
    p->target_id = t->node_id;
    memcpy(p->target_uuid, t->uuid, sizeof(p->target_uuid));
    p->target_epoch = t->node_epoch;
    if (t->node_id != 0 || !known(p->uuid)) {
        p->node_id = t->node_id;
        p->who.node_id = t->node_id;
    }
    if (known(t->uuid)) {
        memcpy(p->uuid, t->uuid, sizeof(p->uuid));
        memcpy(p->who.uuid, t->uuid, sizeof(p->uuid));
    }
    mutex_unlock(&b->lock);
    if (us && !p->self)
        rest(b, p, true, NULL);
    if (!us && known(t->uuid) && (p->self || (p->same_as != NULL && !same_uuid(t->uuid, p->same_as->uuid))))
        end_rest(b, p);
}

static void add(struct bus *b, const struct bus_target *t)
{
    struct peer *p = peer_new(b, t->address);

    set_expectation(b, p, t);
    mutex_lock(&b->lock);
    list_push_back(&b->peers, &p->node);
    mutex_unlock(&b->lock);
    if (b->started)
        peer_start(b, p);
    keep(b, p, t);
}

void peer_start(struct bus *b, struct peer *p)
{
    for (unsigned c = 0; c < b->slot_count; c++) {
        on_link(p->links[c], start);
        if (p->self)
            on_link(p->links[c], link_rest);
    }
}

void bus_set_targets(struct bus *b, const struct bus_target *targets, unsigned n)
{
    struct peer **found = mem_calloc(n + 1, sizeof(found[0]));

    MAGIC_CHECK(b, BUS_MAGIC);
    LIST_FOREACH (i, &b->peers)
        LIST_ENTRY(i, struct peer, node)->kept = false;
    for (unsigned by = 0; by < MATCH_KINDS; by++) {
        for (unsigned i = 0; i < n; i++) {
            if (found[i] == NULL && (found[i] = find_target(b, &targets[i], by)) != NULL)
                keep(b, found[i], &targets[i]);
        }
    }
    LIST_FOREACH_SAFE (i, &b->peers) {
        struct peer *p = LIST_ENTRY(i, struct peer, node);

        if (!p->kept)
            drop(b, p);
    }
    for (unsigned i = 0; i < n; i++) {
        if (found[i] == NULL)
            add(b, &targets[i]);
    }
    if (b->started)
        bus_judge_again(b);
    mem_free(found);
}
