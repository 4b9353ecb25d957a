/* Derives the events of one Raft log entry by comparing the topology before and after it.
 *
 * Nodes and partitions are scanned only if the entry changed them; queues, topics and virtual hosts are never
 * scanned. Event ids depend on the order of the events. */
#include <inttypes.h>

#include "cluster/topology/events/events.h"

struct diff {
    const struct topo_entry *entry;
    const struct topology *before, *after;
    topo_event_fn *fn;
    void *arg;
    uint32_t count;
    struct buf members; /* of the next event */
};

static void emit_named(struct diff *d, enum topo_event_type type, struct slice name, struct slice vhost)
{
    struct topo_event e = {.id = {d->after->index, ++d->count},
                           .wall_ms = d->entry->wall_ms,
                           .type = type,
                           .members = buf_slice(&d->members),
                           .name = name,
                           .vhost = vhost};

    d->fn(&e, d->arg);
    buf_clear(&d->members);
}

static void emit(struct diff *d, enum topo_event_type type)
{
    emit_named(d, type, SLICE_NONE, SLICE_NONE);
}

static void put_text(struct diff *d, const char *name, const char *json)
{
    buf_put_str(&d->members, ",\"");
    buf_put_str(&d->members, name);
    buf_put_str(&d->members, "\":");
    buf_put_str(&d->members, json);
}

static void put_flag(struct diff *d, const char *name, bool on)
{
    put_text(d, name, on ? "true" : "false");
}

static void put_number(struct diff *d, const char *name, uint64_t n)
{
    buf_printf(&d->members, ",\"%s\":%" PRIu64, name, n);
}

static void put_node_or_null(struct diff *d, const char *name, uint32_t node)
{
    if (node == 0)
        put_text(d, name, "null");
    else
        put_number(d, name, node);
}

static void put_set(struct diff *d, const char *name, const struct topo_replica_set *set)
{
    put_text(d, name, "[");
    for (unsigned i = 0; i < set->count; i++)
        buf_printf(&d->members, "%s%u", i == 0 ? "" : ",", set->nodes[i]);
    buf_put_u8(&d->members, ']');
}

/* ---- nodes ---- */

static void emit_node(struct diff *d, enum topo_event_type type, const struct topo_node *n)
{
    put_number(d, "node", n->id);
    emit_named(d, type, n->name, SLICE_NONE);
}

static void emit_drain(struct diff *d, enum topo_event_type type, const struct topo_node *n)
{
    put_text(d, "of", n->drain == TOPO_DRAIN_LEADERS ? "\"leaders\"" : "\"replicas\"");
    emit_node(d, type, n);
}

static bool is_active(const struct topo_node *n)
{
    return n->state == TOPO_NODE_ACTIVE || n->state == TOPO_NODE_DRAINING;
}

static void compare_condition(struct diff *d, const struct topo_node *was, const struct topo_node *n)
{
    if (was->slow == n->slow && was->clock_off == n->clock_off && was->full == n->full &&
        was->building == n->building)
        return;
    put_flag(d, "slow", n->slow);
    put_flag(d, "clock_off", n->clock_off);
    put_flag(d, "full", n->full);
    put_flag(d, "building", n->building);
    emit_node(d, EVENT_NODE_CONDITION, n);
}

static bool compare_node(const struct topo_node *n, void *arg)
{
    static const struct topo_node none = {.state = TOPO_NODE_JOINING};
    struct diff *d = arg;
    const struct topo_node *was = topo_node_find(d->before, n->id);

    if (was == NULL) {
        emit_node(d, EVENT_NODE_JOINED, n);
        was = &none;
    }
    if (was->epoch != n->epoch) {
        put_number(d, "epoch", n->epoch);
        put_flag(d, "unclean", n->unclean);
        emit_node(d, EVENT_NODE_STARTED, n);
    }
    if (n->state == TOPO_NODE_FENCED && was->state != TOPO_NODE_FENCED)
        emit_node(d, EVENT_NODE_FENCED, n);
    if (is_active(n) && !is_active(was))
        emit_node(d, EVENT_NODE_ACTIVE, n);
    compare_condition(d, was, n);
    if (was->drain != n->drain && n->drain == TOPO_DRAIN_NONE)
        emit_node(d, EVENT_NODE_UNDRAINED, n);
    else if (was->drain != n->drain)
        emit_drain(d, EVENT_NODE_DRAINING, n);
    return true;
}

static bool is_drained(const struct topology *v, const struct topo_node *n)
{
    if (n->drain == TOPO_DRAIN_NONE)
        return false;
    for (uint32_t i = 0; v->partitions != NULL && i < v->total_partitions; i++) {
        const struct topo_partition *p = topo_partition_at(v, i);

        if (n->drain == TOPO_DRAIN_LEADERS ? p->leader == n->id : topo_is_replica(p, n->id))
            return false;
    }
    return true;
}

static bool compare_drained(const struct topo_node *n, void *arg)
{
    struct diff *d = arg;
    const struct topo_node *was = topo_node_find(d->before, n->id);

    if (is_drained(d->after, n) && (was == NULL || was->drain != n->drain || !is_drained(d->before, was)))
        emit_drain(d, EVENT_NODE_DRAINED, n);
    return true;
}

static bool find_removed(const struct topo_node *was, void *arg)
{
    struct diff *d = arg;

    if (topo_node_find(d->after, was->id) == NULL)
        emit_node(d, EVENT_NODE_REMOVED, was);
    return true;
}

/* ---- partitions ---- */

static void emit_move(struct diff *d, enum topo_event_type type, uint32_t partition, uint32_t node)
{
    put_number(d, "partition", partition);
    put_number(d, "to", node);
    emit(d, type);
}

static void compare_moves(struct diff *d, const struct topo_partition *was, const struct topo_partition *p)
{
    struct topo_replica_set former = topo_adding(was), adding = topo_adding(p);

    for (unsigned i = 0; i < former.count; i++) {
        uint32_t node = former.nodes[i];

        if (!topo_set_has(&adding, node))
            emit_move(d, topo_is_replica(p, node) ? EVENT_MOVE_FINISHED : EVENT_MOVE_CANCELLED, p->index,
                      node);
    }
    for (unsigned i = 0; i < adding.count; i++)
        if (!topo_set_has(&former, adding.nodes[i]))
            emit_move(d, EVENT_MOVE_STARTED, p->index, adding.nodes[i]);
}

static void compare_sets(struct diff *d, enum topo_event_type type, uint32_t partition,
                         struct topo_replica_set former, struct topo_replica_set now)
{
    if (topo_set_equal(&former, &now))
        return;
    put_number(d, "partition", partition);
    put_set(d, "nodes", &now);
    put_set(d, "former", &former);
    emit(d, type);
}

static void compare_partition(struct diff *d, const struct topo_partition *was,
                              const struct topo_partition *p)
{
    if (was->leader != p->leader) {
        put_number(d, "partition", p->index);
        put_node_or_null(d, "leader", p->leader);
        put_node_or_null(d, "former", was->leader);
        put_number(d, "epoch", (uint64_t)p->epoch);
        emit(d, EVENT_PARTITION_LEADER);
    }
    compare_sets(d, EVENT_PARTITION_INSYNC, p->index, topo_insync(was), topo_insync(p));
    compare_sets(d, EVENT_PARTITION_REPLICAS, p->index, topo_replicas(was), topo_replicas(p));
    compare_moves(d, was, p);
}

static void compare_partitions(struct diff *d)
{
    static const struct topo_partition unplaced;

    for (uint32_t i = 0; i < d->after->total_partitions; i++) {
        const struct topo_partition *was = topo_partition_at(d->before, i),
                                    *p = topo_partition_at(d->after, i);

        if (p != NULL && p != was)
            compare_partition(d, was == NULL ? &unplaced : was, p);
    }
}

/* ---- virtual hosts, queues, topics ---- */

static void emit_queue(struct diff *d, enum topo_event_type type, const struct topo_queue *q)
{
    if (topo_queue_is_hidden(q))
        return;
    put_flag(d, "durable", q->durable);
    put_flag(d, "exclusive", q->exclusive);
    emit_named(d, type, q->name, q->vhost);
}

/* Ids are never reused, so the entry created exactly the objects from the previous next_id on. */
static void find_created(struct diff *d)
{
    if (d->after->vhosts.count > d->before->vhosts.count) {
        /* A virtual host is made with its exchanges. */
        const struct topo_exchange *x = topo_exchange_by_id(d->after, d->after->next_id - 1);

        if (x != NULL)
            emit_named(d, EVENT_VHOST_CREATED, x->vhost, SLICE_NONE);
    }
    for (const struct topo_queue *q = topo_queue_from(d->after, d->before->next_id); q != NULL;
         q = topo_queue_from(d->after, q->id + 1))
        emit_queue(d, EVENT_QUEUE_CREATED, q);
}

static void emit_topic(struct diff *d, enum topo_event_type type, const struct topology_change *c)
{
    put_number(d, "partitions", c->partitions);
    emit_named(d, type, c->name, SLICE_NONE);
}

static void emit_controller(struct diff *d)
{
    struct reader r = reader_of(topo_config(d->after, EVENTS_CONTROLLER_SETTING));
    uint64_t node = reader_uvarint(&r), term = reader_uvarint(&r);

    if (r.bad)
        return;
    put_number(d, "node", node);
    put_number(d, "term", term);
    emit(d, EVENT_CONTROLLER_CHANGED);
}

static void emit_change(struct diff *d, const struct topology_change *c)
{
    /* One event stands for a virtual host with all its queues, of which there may be 100,000. */
    bool vhost_deleted = d->after->vhosts.count < d->before->vhosts.count;

    if (c->kind == TOPO_QUEUE_DELETED && !vhost_deleted)
        emit_queue(d, EVENT_QUEUE_DELETED, c->queue);
    else if (c->kind == TOPO_VHOST_DELETED)
        emit_named(d, EVENT_VHOST_DELETED, c->name, SLICE_NONE);
    else if (c->kind == TOPO_TOPIC_CREATED)
        emit_topic(d, EVENT_TOPIC_CREATED, c);
    else if (c->kind == TOPO_TOPIC_CHANGED)
        emit_topic(d, EVENT_TOPIC_CHANGED, c);
    else if (c->kind == TOPO_TOPIC_DELETED)
        emit_topic(d, EVENT_TOPIC_DELETED, c);
    else if (c->kind == TOPO_CONFIG_CHANGED && slice_eq(c->name, SLICE_LIT(EVENTS_CONTROLLER_SETTING)))
        emit_controller(d);
}

void topo_events_of(const struct topo_entry *entry, topo_event_fn *fn, void *arg)
{
    struct diff d = {.entry = entry, .before = entry->before, .after = entry->after, .fn = fn, .arg = arg};
    bool nodes = d.before->nodes.root != d.after->nodes.root;
    bool partitions = d.before->partitions != d.after->partitions;

    if (nodes)
        topo_each_node(d.after, compare_node, &d);
    if (partitions)
        compare_partitions(&d);
    if (nodes || partitions)
        topo_each_node(d.after, compare_drained, &d);
    if (nodes)
        topo_each_node(d.before, find_removed, &d);
    if (d.before->level != d.after->level) {
        put_number(&d, "level", d.after->level);
        emit(&d, EVENT_LEVEL_RAISED);
    }
    find_created(&d);
    for (size_t i = entry->changes_from; i < entry->changes_to; i++)
        emit_change(&d, &entry->changes[i]);
    buf_fini(&d.members);
}
