#include "cluster/rpc/connectivity.h"

#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/mutex.h"
#include "cluster/topology/partition.h"
#include "io/periodic.h"

enum {
    SAMPLE_MS = 250,
    /* These three are added to cluster.failure_timeout, within which a stopped node is fenced. */
    REPORT_AFTER_MS = 1000,
    IMPAIRED_AFTER_MS = 2000, /* the reports of other nodes have arrived by then */
    LOST_AFTER_MS = 8000,
    NO_LEASE_MS = 30000,
    REPORT_LIFETIME_MS = 1000,
    LINKS_MAX = 1024,
};

/* Times are counted in samples, so a pause of this process does not look like a lasting cut. */
struct entry {
    struct network_cut cut;
    uint32_t age_ms; /* of an own cut: its duration; of a reported one: since the last report */
};

struct table {
    struct entry entries[CONNECTIVITY_CUTS_MAX / 2];
    unsigned count;
};

struct connectivity {
    struct connectivity_options o;
    struct io_timer timer;
    struct bus_link_info links[LINKS_MAX]; /* of the current sample */
    unsigned link_count;
    bool has_trouble; /* atomic; false lets connectivity_is_lost skip the lock */
    struct mutex lock;
    struct table own GUARDED_BY(lock), reported GUARDED_BY(lock);
    uint32_t no_lease_ms GUARDED_BY(lock);
};

static struct entry *find(struct table *t, struct network_cut cut)
{
    for (struct entry *e = t->entries; e < t->entries + t->count; e++)
        if (e->cut.from == cut.from && e->cut.to == cut.to)
            return e;
    return NULL;
}

static void add(struct table *t, struct network_cut cut)
{
    if (t->count < ARRAY_LEN(t->entries))
        t->entries[t->count++] = (struct entry){cut, 0};
}

static uint32_t aged(uint32_t age_ms)
{
    return age_ms > UINT32_MAX - SAMPLE_MS ? age_ms : age_ms + SAMPLE_MS;
}

static bool has_lasted(const struct connectivity *c, const struct entry *e, uint32_t margin_ms)
{
    return e != NULL && e->age_ms >= (uint64_t)c->o.failure_timeout_ms(c->o.arg) + margin_ms;
}

/* ---- sampling ---- */

struct sample {
    const struct connectivity *c;
    struct table missing;
};

static bool is_connected(const struct connectivity *c, uint32_t node, bool ours)
{
    unsigned channels = 0;

    for (unsigned i = 0; i < c->link_count; i++)
        if (c->links[i].node_id == node && c->links[i].ours == ours)
            channels |= 1u << c->links[i].channel;
    return channels == (1u << BUS_CONTROL | 1u << BUS_DATA);
}

static bool sample_node(const struct topo_node *n, void *arg)
{
    struct sample *s = arg;
    uint32_t self = topology_node_id(s->c->o.topology);

    if (n->id == self || !topo_node_alive(n))
        return true;
    if (!is_connected(s->c, n->id, true))
        add(&s->missing, (struct network_cut){self, n->id});
    if (!is_connected(s->c, n->id, false))
        add(&s->missing, (struct network_cut){n->id, self});
    return true;
}

static void update_own(struct connectivity *c, struct table *missing, struct buf *report) REQUIRES(c->lock)
{
    for (struct entry *e = missing->entries; e < missing->entries + missing->count; e++) {
        const struct entry *before = find(&c->own, e->cut);

        e->age_ms = before == NULL ? 0 : aged(before->age_ms);
        if (!has_lasted(c, e, REPORT_AFTER_MS))
            continue;
        if (!has_lasted(c, before, REPORT_AFTER_MS))
            diag_warn("an active node cannot connect to another", "from=%u to=%u", e->cut.from, e->cut.to);
        buf_put_be32(report, e->cut.from);
        buf_put_be32(report, e->cut.to);
    }
    c->own = *missing;
}

static void expire_reports(struct table *t)
{
    for (unsigned i = t->count; i-- > 0;) {
        t->entries[i].age_ms += SAMPLE_MS;
        if (t->entries[i].age_ms > REPORT_LIFETIME_MS)
            t->entries[i] = t->entries[--t->count];
    }
}

static void take_sample(struct worker *w, struct io_timer *timer)
{
    struct connectivity *c = CONTAINER_OF(timer, struct connectivity, timer);
    const struct topology *v = topology_view(c->o.topology);
    bool has_lease = c->o.has_lease(c->o.arg);
    struct sample s = {.c = c};
    struct buf report = {0};

    (void)w;
    c->link_count = bus_links(c->o.bus, c->links, LINKS_MAX);
    if (has_lease && c->link_count <= LINKS_MAX) /* without a lease, the node states may be stale */
        topo_each_node(v, sample_node, &s);
    mutex_lock(&c->lock);
    update_own(c, &s.missing, &report);
    expire_reports(&c->reported);
    c->no_lease_ms = has_lease ? 0 : aged(c->no_lease_ms);
    mutex_unlock(&c->lock);
    __atomic_store_n(&c->has_trouble, !has_lease || report.len != 0, __ATOMIC_RELAXED);
    if (report.len != 0)
        (void)bus_cast(c->o.bus, BUS_CUTS, buf_slice(&report));
    buf_fini(&report);
}

static void on_report(void *arg, const struct bus_peer *from, struct bus_request *r, struct slice payload)
{
    struct connectivity *c = arg;
    uint32_t self = topology_node_id(c->o.topology);

    (void)from;
    if (r != NULL) {
        bus_reply(c->o.bus, r, ERR_MALFORMED, SLICE_NONE);
        return;
    }
    mutex_lock(&c->lock);
    for (size_t at = 0; at + 8 <= payload.len; at += 8) {
        struct network_cut cut = {be32_get(payload.data + at), be32_get(payload.data + at + 4)};
        struct entry *known = find(&c->reported, cut);

        if (known != NULL)
            known->age_ms = 0;
        else if (cut.from != self && cut.to != self)
            add(&c->reported, cut);
    }
    mutex_unlock(&c->lock);
}

/* ---- life cycle ---- */

struct connectivity *connectivity_new(const struct connectivity_options *options)
{
    struct connectivity *c = mem_zalloc(sizeof(*c));

    c->o = *options;
    mutex_init(&c->lock);
    io_timer_init(&c->timer, take_sample);
    bus_handle(c->o.bus, BUS_CUTS, on_report, c);
    return c;
}

static void start_timer(struct worker *w, void *timer)
{
    io_periodic_start(w, timer, SAMPLE_MS);
}

static void stop_timer(struct worker *w, void *timer)
{
    io_timer_stop(w, timer);
}

void connectivity_start(struct connectivity *c)
{
    worker_run(c->o.control, start_timer, &c->timer);
}

void connectivity_stop(struct connectivity *c)
{
    worker_run(c->o.control, stop_timer, &c->timer);
}

void connectivity_free(struct connectivity *c)
{
    if (c == NULL)
        return;
    mutex_fini(&c->lock);
    mem_free(c);
}

/* ---- queries ---- */

static unsigned list_cuts(struct connectivity *c, uint32_t margin_ms, struct network_cut *ret)
{
    unsigned count = 0;

    if (c == NULL)
        return 0;
    mutex_lock(&c->lock);
    for (unsigned i = 0; i < c->own.count; i++)
        if (has_lasted(c, &c->own.entries[i], margin_ms))
            ret[count++] = c->own.entries[i].cut;
    for (unsigned i = 0; i < c->reported.count; i++)
        ret[count++] = c->reported.entries[i].cut;
    mutex_unlock(&c->lock);
    return count;
}

unsigned connectivity_cuts(struct connectivity *c, struct network_cut ret[CONNECTIVITY_CUTS_MAX])
{
    return list_cuts(c, REPORT_AFTER_MS, ret);
}

static unsigned count_cuts_of(uint32_t node, const struct network_cut *cuts, unsigned count)
{
    unsigned found = 0;

    for (unsigned i = 0; i < count; i++)
        found += cuts[i].from == node || cuts[i].to == node;
    return found;
}

bool connectivity_is_impaired(struct connectivity *c)
{
    struct network_cut cuts[CONNECTIVITY_CUTS_MAX];
    unsigned count = list_cuts(c, IMPAIRED_AFTER_MS, cuts);
    uint32_t self, controller;

    if (count == 0)
        return false;
    self = topology_node_id(c->o.topology);
    controller = topology_controller(c->o.topology);
    for (unsigned i = 0; i < count && self != controller; i++) {
        uint32_t peer = cuts[i].from == self ? cuts[i].to : cuts[i].to == self ? cuts[i].from : 0;

        if (peer != 0 && count_cuts_of(peer, cuts, count) <= count_cuts_of(self, cuts, count))
            return true;
    }
    return false;
}

bool connectivity_is_lost(struct connectivity *c, uint32_t node, enum connectivity_direction direction)
{
    struct network_cut cut;
    uint32_t self;
    bool lost, has_lease;

    if (c == NULL || !__atomic_load_n(&c->has_trouble, __ATOMIC_RELAXED))
        return false;
    self = topology_node_id(c->o.topology);
    cut = direction == CONNECTIVITY_OUT ? (struct network_cut){self, node} : (struct network_cut){node, self};
    has_lease = c->o.has_lease(c->o.arg); /* a new lease counts at once, as it does for readiness */
    mutex_lock(&c->lock);
    lost = (!has_lease && c->no_lease_ms >= NO_LEASE_MS) || has_lasted(c, find(&c->own, cut), LOST_AFTER_MS);
    mutex_unlock(&c->lock);
    return lost;
}
