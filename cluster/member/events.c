/* What happened to nodes and partitions, for people: each new version of the view is compared with what was told last. Every node tells the same, since every node sees the same topology; the controller adds its reasons. */
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/diag.h"
#include "base/mem.h"
#include "cluster/member/private.h"
#include "cluster/topology/partition.h"
#include "metrics/metrics.h"

enum { NEWS_MS = 10000, NOW_MS = 1000, SAME_MS = 2000 };

struct told_node {
    uint32_t id;
    uint64_t epoch;
    enum topo_node_state state;
    unsigned flags;
    bool seen;
    char refused[200]; /* told last */
};

void events_init(struct member *m)
{
    m->events = mem_zalloc(EVENTS_MAX * sizeof(m->events[0]));
}

void events_fini(struct member *m)
{
    mem_free(m->events);
    mem_free(m->told);
}

static bool is_within(int64_t wall_ms, int64_t ms)
{
    int64_t ago = clock_wall_ms() - wall_ms;

    return ago > -ms && ago < ms;
}

/* The log of the topology is read again at each start: what is long over is no news, but history. */
static bool is_news(int64_t wall_ms)
{
    return is_within(wall_ms, NEWS_MS);
}

/* A line of diagnostics has the time at which it is written. */
static void diagnose(int64_t wall_ms, const char *text)
{
    char at[CLOCK_TEXT];

    if (is_within(wall_ms, NOW_MS))
        diag_info("cluster", "event=\"%s\"", text);
    else if (is_news(wall_ms))
        diag_info("cluster", "event=\"%s\" at=%s", text, clock_text(wall_ms, at));
}

static struct event *push(struct member *m, int64_t wall_ms, const char *text) REQUIRES(m->lock)
{
    struct event *e;

    e = &m->events[(m->event_first + m->event_count) % EVENTS_MAX];
    if (m->event_count < EVENTS_MAX)
        m->event_count++;
    else
        m->event_first = (m->event_first + 1) % EVENTS_MAX;
    e->kind = TALLY_NONE;
    e->e.wall_ms = wall_ms;
    snprintf(e->e.text, sizeof(e->e.text), "%s", text);
    return e;
}

static void add(struct member *m, int64_t wall_ms, const char *fmt, va_list ap)
{
    char text[sizeof(m->events->e.text)];

    vsnprintf(text, sizeof(text), fmt, ap);
    diagnose(wall_ms, text);
    mutex_lock(&m->lock);
    push(m, wall_ms, text);
    mutex_unlock(&m->lock);
}

void events_add(struct member *m, const char *fmt, ...)
{
    va_list ap;

    va_start(ap, fmt);
    add(m, clock_wall_ms(), fmt, ap);
    va_end(ap);
}

/* Of a version of the topology: every node tells the same, with the same time. */
static void tell(struct member *m, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
static void tell(struct member *m, const char *fmt, ...)
{
    va_list ap;

    if (m->event_ms == 0)
        return;
    va_start(ap, fmt);
    add(m, m->event_ms, fmt, ap);
    va_end(ap);
}

static void count_news(struct member *m, enum metric metric)
{
    if (is_news(m->event_ms))
        metrics_add(metric, 1);
}

unsigned member_events(struct member *m, struct member_event *ret, unsigned max)
{
    unsigned n, from;

    mutex_lock(&m->lock);
    n = MIN_OF(m->event_count, max);
    from = m->event_count - n;
    for (unsigned i = 0; i < n; i++)
        ret[i] = m->events[(m->event_first + from + i) % EVENTS_MAX].e;
    mutex_unlock(&m->lock);
    return n;
}

/* ---- nodes ---------------------------------------------------------------------------------------------------------------- */

static const char *state_text(enum topo_node_state s)
{
    static const char *const texts[] = {"joins", "is active", "is down", "is draining"};

    return texts[s];
}

/* What is new of enum topo_node_flags; NULL: nothing for people. */
static const char *fitness_text(unsigned before, unsigned now)
{
    static const struct {
        unsigned flag;
        const char *begins, *ends;
    } texts[] = {
        {TOPO_NODE_SLOW, "is slow: its disk or its replication is stalled", "is no longer slow"},
        {TOPO_NODE_CLOCK_OFF, "has clock skew: it may not lead", "no longer has clock skew"},
        {TOPO_NODE_FULL, "has less disk space than log.disk_reserve: nodes with free space lead", "has free disk space again"},
        {TOPO_NODE_BUILDING, "is loading its data: other nodes lead meanwhile", "has loaded its data: it may lead again"},
    };

    for (unsigned i = 0; i < ARRAY_LEN(texts); i++)
        if ((before ^ now) & texts[i].flag)
            return now & texts[i].flag ? texts[i].begins : texts[i].ends;
    return NULL;
}

static bool look_at_node(const struct topo_node *n, void *arg)
{
    struct member *m = arg;
    struct told_node *t = NULL;
    const char *fitness;

    for (unsigned i = 0; i < m->told_count; i++)
        if (m->told[i].id == n->id)
            t = &m->told[i];
    if (t == NULL) {
        m->told = mem_realloc(m->told, (m->told_count + 1) * sizeof(m->told[0]));
        t = &m->told[m->told_count++];
        *t = (struct told_node){.id = n->id, .state = TOPO_NODE_JOINING};
    }
    t->seen = true;
    if (t->epoch != n->epoch)
        t->refused[0] = '\0';
    if (t->epoch == 0 && n->state == TOPO_NODE_JOINING)
        tell(m, "node %u (%.*s) is admitted to the cluster", n->id, (int)MIN_OF(n->name.len, 64u), (const char *)n->name.data);
    else if (t->epoch != n->epoch)
        tell(m, "node %u (%.*s) started, epoch %llu%s", n->id, (int)MIN_OF(n->name.len, 64u), (const char *)n->name.data, (unsigned long long)n->epoch, n->unclean ? ", after a system crash" : "");
    if (t->state != n->state && !(t->epoch != n->epoch && n->state == TOPO_NODE_FENCED)) {
        tell(m, "node %u %s", n->id, state_text(n->state));
        if (n->state == TOPO_NODE_FENCED)
            count_news(m, METRIC_CLUSTER_FENCINGS);
    }
    fitness = t->epoch == n->epoch ? fitness_text(t->flags, topo_node_flags_of(n)) : NULL;
    if (fitness != NULL)
        tell(m, "node %u %s", n->id, fitness);
    t->epoch = n->epoch;
    t->state = n->state;
    t->flags = topo_node_flags_of(n);
    return true;
}

static void look_at_nodes(struct member *m, const struct topology *v)
{
    unsigned kept = 0;

    for (unsigned i = 0; i < m->told_count; i++)
        m->told[i].seen = false;
    topo_each_node(v, look_at_node, m);
    for (unsigned i = 0; i < m->told_count; i++) {
        if (m->told[i].seen)
            m->told[kept++] = m->told[i];
        else
            tell(m, "node %u was removed", m->told[i].id);
    }
    m->told_count = kept;
}

/* A node and this one do not talk to each other; told once for each reason. */
void events_refused(struct member *m, uint32_t node_id)
{
    struct bus_peer_info peers[64];
    unsigned n = MIN_OF(bus_peers(m->o.bus, peers, ARRAY_LEN(peers)), (unsigned)ARRAY_LEN(peers));

    for (unsigned i = 0; i < m->told_count; i++) {
        struct told_node *t = &m->told[i];

        for (unsigned k = 0; k < n && t->id == node_id; k++) {
            if (peers[k].node_id != node_id || peers[k].refused[0] == '\0' || strcmp(peers[k].refused, t->refused) == 0)
                continue;
            memcpy(t->refused, peers[k].refused, sizeof(t->refused));
            events_add(m, "node %u: no connection: %s", node_id, t->refused);
        }
    }
}

/* ---- partitions -------------------------------------------------------------------------------------------------------------- */

struct tallies {
    struct tally list[64];
    unsigned count;
};

static void tally(struct tallies *t, uint32_t from, uint32_t to, uint32_t partition)
{
    for (unsigned i = 0; i < t->count; i++) {
        if (t->list[i].from == from && t->list[i].to == to) {
            t->list[i].count++;
            return;
        }
    }
    if (t->count < 64)
        t->list[t->count++] = (struct tally){from, to, 1, partition};
}

static const char *which(const struct tally *t, char *text, size_t size)
{
    if (t->count == 1)
        snprintf(text, size, "partition %u", t->first);
    else
        snprintf(text, size, "%u partitions", t->count);
    return text;
}

static void put_tally(enum tally_kind kind, const struct tally *x, char *text, size_t size)
{
    char what[48];

    which(x, what, sizeof(what));
    if (kind != TALLY_LED)
        snprintf(text, size, "node %u %s the ISR of %s", x->from, kind == TALLY_LEFT ? "left" : "joined", what);
    else if (x->to == 0)
        snprintf(text, size, "%s: no leader, previously node %u", what, x->from);
    else if (x->from == 0)
        snprintf(text, size, "%s: led by node %u", what, x->to);
    else
        snprintf(text, size, "%s: led by node %u instead of node %u", what, x->to, x->from);
}

/* The same said a moment ago: nodes come back partition by partition, and that is one event for people. */
static struct event *find_same(struct member *m, enum tally_kind kind, const struct tally *x) REQUIRES(m->lock)
{
    for (unsigned i = m->event_count; i > 0; i--) {
        struct event *e = &m->events[(m->event_first + i - 1) % EVENTS_MAX];

        if (m->event_ms - e->e.wall_ms > SAME_MS)
            return NULL;
        if (e->kind == kind && e->tally.from == x->from && e->tally.to == x->to)
            return e;
    }
    return NULL;
}

static void tell_tallies(struct member *m, enum tally_kind kind, const struct tallies *t)
{
    for (unsigned i = 0; m->event_ms != 0 && i < t->count; i++) {
        char text[sizeof(m->events->e.text)];
        struct event *e;

        put_tally(kind, &t->list[i], text, sizeof(text));
        diagnose(m->event_ms, text);
        mutex_lock(&m->lock);
        e = find_same(m, kind, &t->list[i]);
        if (e != NULL) {
            e->tally.count += t->list[i].count;
            put_tally(kind, &e->tally, e->e.text, sizeof(e->e.text));
        } else {
            e = push(m, m->event_ms, text);
            e->kind = kind;
            e->tally = t->list[i];
        }
        mutex_unlock(&m->lock);
    }
}

static void look_at_partition(struct member *m, const struct topo_partition *p, struct tallies *leaders, struct tallies *left, struct tallies *joined)
{
    struct mark *mark = &m->marks[p->index];
    struct topo_replica_set now = topo_insync(p);

    if (mark->epoch != 0 && mark->leader != p->leader) {
        tally(leaders, mark->leader, p->leader, p->index);
        if (p->leader != 0)
            count_news(m, METRIC_CLUSTER_ELECTIONS);
    }
    if (mark->epoch != 0) {
        for (unsigned i = 0; i < mark->insync.count; i++)
            if (!topo_set_has(&now, mark->insync.nodes[i]))
                tally(left, mark->insync.nodes[i], 0, p->index);
        for (unsigned i = 0; i < now.count; i++)
            if (!topo_set_has(&mark->insync, now.nodes[i]))
                tally(joined, now.nodes[i], 0, p->index);
    }
    mark->leader = p->leader;
    mark->epoch = p->epoch;
    mark->insync = now;
}

void events_view_changed(struct member *m, const struct topology *v, int64_t wall_ms)
{
    struct tallies leaders = {.count = 0}, left = {.count = 0}, joined = {.count = 0};

    if (v->nodes.root == m->told_nodes && v->partitions == m->told_table)
        return;
    /* What a snapshot holds did not happen now. */
    m->event_ms = m->told_count == 0 && v->nodes.count > 1 ? 0 : wall_ms != 0 ? wall_ms : clock_wall_ms();
    m->told_nodes = v->nodes.root;
    look_at_nodes(m, v);
    if (v->partitions == NULL || v->partitions == m->told_table)
        return;
    m->told_table = v->partitions;
    if (m->mark_count < v->total_partitions) {
        m->marks = mem_realloc(m->marks, v->total_partitions * sizeof(m->marks[0]));
        memset(m->marks + m->mark_count, 0, (v->total_partitions - m->mark_count) * sizeof(m->marks[0]));
        m->mark_count = v->total_partitions;
        if (m->o.bus != NULL)
            tell(m, "%u partitions are placed", v->total_partitions);
    }
    for (uint32_t i = 0; i < m->mark_count; i++)
        look_at_partition(m, topo_partition_at(v, i), &leaders, &left, &joined);
    tell_tallies(m, TALLY_LED, &leaders);
    tell_tallies(m, TALLY_LEFT, &left);
    tell_tallies(m, TALLY_JOINED, &joined);
}

void member_partition_damaged(struct member *m, uint32_t node, uint32_t partition)
{
    const struct topo_partition *p = topo_partition_at(topology_pin(m->o.topology), partition);
    uint32_t leader = p == NULL ? 0 : p->leader;
    bool waits = p != NULL && (p->insync | p->eligible | p->last_known) != 0;

    topology_unpin(m->o.topology);
    if (leader != 0)
        events_add(m, "partition %u: the replica on node %u is corrupt and is fetched again from node %u", partition, node, leader);
    else if (waits)
        events_add(m, "partition %u: the replica on node %u is corrupt; it is fetched again when a complete replica is back", partition, node);
    else
        events_add(m, "partition %u: the replica on node %u is corrupt and was the last eligible leader; gomsgctl partitions recover elects the best remaining one", partition, node);
}
