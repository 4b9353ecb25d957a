/* AlterPartitionReassignments 0-1 (KIP-455; rule 23). A topic partition that shares its GoMsg partition moves out
 * of it (cluster/topology/topic_move.h). For a dedicated partition, for topics that cannot move and on a standby,
 * the whole partition is reassigned (cluster/topology/reassignment.h), and all its entries must agree. */
#include "protocols/kafka/access.h"
#include "protocols/kafka/admin/topic_placement.h"
#include "protocols/kafka/time_slicing.h"

#include "base/err.h"
#include "base/hash.h"
#include "base/map.h"
#include "base/mem.h"
#include "cluster/topology/cluster_link.h"
#include "cluster/topology/compare_and_set.h"
#include "cluster/topology/redis_stream_topic.h"
#include "cluster/topology/reassignment.h"
#include "cluster/topology/topic_move.h"

unsigned kafka_replication_factor(const struct kafka_session *s)
{
    const struct topology *v = kafka_view(s);

    return topo_effective_factor(v, v->replication_factor != 0
                                        ? v->replication_factor
                                        : (unsigned)KAFKA_CONFIG(s, cluster_replication_factor));
}

/* Many entries share an item. The items are, in order: the refusal of the whole request, distinct refusals of
 * entries, one for each partition, and one for each command with requests. `kept` has each entry's item. */
enum {
    WHOLE_REQUEST,
    FIRST_REFUSAL,
    FIRST_PARTITION = FIRST_REFUSAL + 64,
    DETAILED_REFUSALS_END = FIRST_PARTITION - 8
};

struct asked {
    struct topo_replica_set replicas; /* empty: cancel */
    struct slice topic;               /* borrowed from the request */
};

static unsigned factor_of(const struct kafka_session *s, const struct topo_partition *p)
{
    return p == NULL || topo_partition_factor(kafka_view(s), p) == 0 ? kafka_replication_factor(s)
                                                                     : p->factor;
}

static void check_factor(const struct kafka_session *s, uint32_t partition, unsigned count, bool may_change,
                         struct kafka_admin_item *item)
{
    const struct topo_partition *p = topo_partition_at(kafka_view(s), partition);
    unsigned factor = factor_of(s, p);

    if (item->code != 0 || count == 0 || count == factor)
        return;
    if (p == NULL || p->use != TOPO_USE_DEDICATED)
        kafka_admin_fail(item, KAFKA_ERR_INVALID_REPLICA_ASSIGNMENT,
                         "This topic partition shares its %u replicas with other data, so their number "
                         "cannot change; see kafka.topic_placement and cluster.replication_factor.",
                         factor);
    else if (!may_change)
        kafka_admin_fail(item, KAFKA_ERR_INVALID_REPLICATION_FACTOR,
                         "The replication factor is changed from %u to %u", factor, count);
}

static void answer_alter(struct kafka_session *s, const struct kafka_request *rq, struct kafka_admin *a)
{
    const struct kafka_admin_item *whole = &a->items[WHOLE_REQUEST];
    struct kafka_reply r;
    struct kout *o = kafka_reply_begin(s, rq, &r);
    struct kafka_iter w;
    struct kin in;

    kin_init(&in, rq->api->request, rq->version, rq->body);
    kout_i32(o, "ThrottleTimeMs", 0);
    kout_bool(o, "AllowReplicationFactorChange", kin_bool(&in, "AllowReplicationFactorChange", true));
    kafka_admin_tell(o, whole);
    kout_array(o, "Responses");
    kafka_iter_begin(&w, &in, kafka_view(s), NULL);
    while (whole->code == 0 && kafka_iter_next(&w)) {
        if (w.first && w.nth != 0)
            kout_array_end(o);
        if (w.first) {
            kout_item(o);
            kout_string(o, "Name", w.ref.name);
            kout_array(o, "Partitions");
        }
        kout_item(o);
        kout_i32(o, "PartitionIndex", w.index);
        kafka_admin_tell(o, &a->items[((const uint32_t *)a->kept)[w.nth]]);
    }
    if (o->depth == 2)
        kout_array_end(o);
    kout_array_end(o);
    kafka_reply_end(s, &r);
}

static void put_evacuation(struct buf *out, uint32_t partition, const struct topo_replica_set *replicas)
{
    struct topic_move_entry e = {.replicas = *replicas};

    topo_cmd_topic_move(
        out, &(struct topic_move_step){.op = MOVE_EVACUATE, .source = partition, .entries = &e, .count = 1});
}

static void reassign(struct kafka_session *s, struct kafka_admin *a, uint32_t partition,
                     const struct topo_replica_set *asked, struct slice topic)
{
    const struct topology *v = kafka_view(s);
    struct kafka_leadership l = kafka_leadership_of(s, partition);
    struct kafka_admin_item *item = &a->items[FIRST_PARTITION + partition];
    struct topo_reassignment target = {*asked, kafka_replicas_of(s, &l).all}, was;
    bool requested =
        l.record != NULL && topo_reassignment_get(v, partition, kafka_replication_factor(s), &was);
    bool moving = requested && !topo_reassignment_is_met(&was, l.record);

    if (moving)
        target.origin = was.origin;
    if (asked->count == 0)
        target.replicas = target.origin;
    if (asked->count == 0 && !moving)
        (void)kafka_admin_refused(item, KAFKA_ERR_NO_REASSIGNMENT_IN_PROGRESS);
    else if (!moving && topo_set_same_order(asked, &target.origin) && (requested || l.record == NULL))
        return; /* otherwise even the current replicas are stored, so that balancing leaves them */
    else if (l.record == NULL)
        (void)kafka_admin_refused(item, KAFKA_ERR_LEADER_NOT_AVAILABLE);
    if (item->code != 0 || l.record == NULL)
        return;
    if (l.record->use != TOPO_USE_GENERAL) /* after a deletion, another topic may have the partition */
        topo_cmd_guard(&item->proposal.command, v, TOPO_OF_TOPIC, topic);
    if (l.record->use == TOPO_USE_GENERAL && !topo_is_standby(v) && asked->count != 0 &&
        !topo_reassignment_is_met(&target, l.record))
        put_evacuation(&item->proposal.command, partition, asked);
    else
        topo_cmd_reassignment(&item->proposal.command, partition, &target);
    kafka_admin_propose(a, item);
}

struct alteration {
    struct kafka_session *s;
    const struct topology *view;
    struct kafka_admin *admin;
    bool may_change_factor;
    struct asked *asked;               /* owned; by partition */
    struct topic_move_entry *requests; /* owned */
    uint32_t request_count;
    struct map lists; /* hashes of the replica lists that need a pooled partition */
};

static uint32_t add_refusal(struct kafka_admin *a, const struct kafka_admin_item *refusal)
{
    for (uint32_t i = FIRST_REFUSAL;; i++) {
        struct kafka_admin_item *item = &a->items[i];
        const char *why = i < DETAILED_REFUSALS_END ? refusal->why : kafka_error_text(refusal->code);

        CHECK(i < FIRST_PARTITION); /* there are fewer codes than items without details */
        if (item->code == 0)
            kafka_admin_fail(item, refusal->code, "%s", why);
        if (item->code == refusal->code && (i >= DETAILED_REFUSALS_END || strcmp(item->why, why) == 0))
            return i;
    }
}

/* ---- whole partitions ---- */

static uint32_t add_to_partition(struct alteration *x, const struct kafka_iter *w,
                                 struct topo_replica_set replicas, struct kafka_admin_item *refusal)
{
    uint32_t home = topo_topic_home(w->topic, (uint32_t)w->index);
    struct kafka_admin_item *item = &x->admin->items[FIRST_PARTITION + home];

    check_factor(x->s, home, replicas.count, x->may_change_factor, refusal);
    if (item->code == 0 && refusal->code != 0)
        kafka_admin_fail(item, refusal->code, "%s", refusal->why);
    else if (item->code == 0 && x->asked[home].topic.data != NULL &&
             !topo_set_same_order(&replicas, &x->asked[home].replicas))
        kafka_admin_fail(item, KAFKA_ERR_INVALID_REPLICA_ASSIGNMENT,
                         "Partition %u of the cluster owns %.*s-%d and others of this request, whose "
                         "replicas differ; it moves as a whole.",
                         home, (int)MIN_OF(w->ref.name.len, (size_t)70), (const char *)w->ref.name.data,
                         w->index);
    x->asked[home] = (struct asked){replicas, w->ref.name};
    return FIRST_PARTITION + home;
}

/* ---- single topic partitions ---- */

/* False: there are too many other lists. */
static bool note_list(struct map *lists, const struct topo_replica_set *list)
{
    uint64_t key = hash_bytes(list->nodes, list->count * sizeof(list->nodes[0])) >> 1;

    if (lists->count < TOPIC_MOVE_LISTS_MAX)
        (void)map_insert(lists, key, sizeof(struct map_slot));
    return map_lookup(lists, key) != NULL;
}

static void note_requested_list(const struct topic_move_entry *e, void *lists)
{
    (void)note_list(lists, &e->replicas);
}

static void note_existing_lists(struct alteration *x)
{
    const struct topo_partition *p;

    for (uint32_t i = 0; (p = topo_partition_at(x->view, i)) != NULL; i++) {
        struct topo_replica_set pinned = topo_pool_replicas(x->view, i);

        if (pinned.count != 0)
            (void)note_list(&x->lists, &pinned);
        else if (p->use == TOPO_USE_POOLED)
            (void)map_insert(&x->lists, i, sizeof(struct map_slot));
    }
    topo_each_move_request(x->view, note_requested_list, &x->lists);
}

/* Requests the former replicas if the move has begun, and otherwise withdraws the request. */
static void cancel(const struct alteration *x, const struct topo_partition *home, struct topic_move_entry *e,
                   struct kafka_admin_item *refusal)
{
    struct topo_reassignment running,
        requested = {.replicas = topo_move_request(x->view, e->topic_id, e->index)};
    /* A request overrides the reassignment that it is about to replace. */
    bool is_met = requested.replicas.count != 0 && topo_reassignment_is_met(&requested, home);

    if (!is_met && topo_transit_source(x->view, home->index) != TRANSIT_EVACUATING &&
        topo_reassignment_get(x->view, home->index, kafka_replication_factor(x->s), &running) &&
        !topo_reassignment_is_met(&running, home))
        e->replicas = running.origin;
    else if (requested.replicas.count == 0 || is_met)
        (void)kafka_admin_refused(refusal, KAFKA_ERR_NO_REASSIGNMENT_IN_PROGRESS);
}

static void check_request(struct alteration *x, const struct topo_partition *home, struct topic_move_entry *e,
                          struct kafka_admin_item *refusal)
{
    unsigned factor = topo_move_request(x->view, e->topic_id, e->index).count;

    if (factor == 0)
        factor = factor_of(x->s, home);
    if (e->replicas.count == 0)
        cancel(x, home, e, refusal);
    else if (!x->may_change_factor && e->replicas.count != factor)
        kafka_admin_fail(refusal, KAFKA_ERR_INVALID_REPLICATION_FACTOR,
                         "The replication factor is changed from %u to %u", factor, e->replicas.count);
    else if (!note_list(&x->lists, &e->replicas))
        kafka_admin_fail(refusal, KAFKA_ERR_POLICY_VIOLATION,
                         "A cluster can have at most %d different replica lists.", TOPIC_MOVE_LISTS_MAX);
}

static uint32_t item_of_request(const struct alteration *x, uint32_t nth)
{
    return FIRST_PARTITION + x->view->total_partitions + nth / TOPIC_MOVE_ENTRIES_MAX;
}

/* ---- the request ---- */

/* Returns the entry's item. */
static uint32_t add_entry(struct alteration *x, const struct kafka_iter *w)
{
    struct kafka_admin_item refusal = {0};
    struct topic_move_entry e = {
        .index = (uint32_t)w->index,
        .replicas = kafka_read_replicas(x->view, w->in, kin_list(w->in, "Replicas"), &refusal)};
    const struct topo_partition *home;

    if (w->topic == NULL || e.index >= w->topic->partitions) {
        (void)kafka_admin_refused(&refusal, KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION);
        return add_refusal(x->admin, &refusal);
    }
    home = topo_partition_at(x->view, topo_topic_home(w->topic, e.index));
    if (!topo_topic_is_movable(x->view, w->topic) || home->use == TOPO_USE_DEDICATED ||
        x->view->nodes.count == 1 || topo_is_standby(x->view))
        return add_to_partition(x, w, e.replicas, &refusal);
    e.topic_id = w->topic->id;
    if (refusal.code == 0)
        check_request(x, home, &e, &refusal);
    if (refusal.code != 0)
        return add_refusal(x->admin, &refusal);
    x->requests[x->request_count] = e;
    return item_of_request(x, x->request_count++);
}

static void propose_all(struct alteration *x)
{
    for (uint32_t i = 0; i < x->view->total_partitions; i++)
        if (x->asked[i].topic.data != NULL && x->admin->items[FIRST_PARTITION + i].code == 0)
            reassign(x->s, x->admin, i, &x->asked[i].replicas, x->asked[i].topic);
    for (uint32_t i = 0; i < x->request_count; i += TOPIC_MOVE_ENTRIES_MAX) {
        struct kafka_admin_item *item = &x->admin->items[item_of_request(x, i)];
        struct topic_move_step step = {.op = MOVE_REQUEST,
                                       .entries = x->requests + i,
                                       .count =
                                           MIN_OF(x->request_count - i, (uint32_t)TOPIC_MOVE_ENTRIES_MAX)};

        topo_cmd_topic_move(&item->proposal.command, &step);
        kafka_admin_propose(x->admin, item);
    }
}

int kafka_handle_alter_partition_reassignments(struct kafka_session *s, struct kafka_request *rq)
{
    struct alteration x = {.s = s, .view = kafka_view(s)};
    uint32_t entries = 0, *items;
    struct kafka_iter w;
    struct kin in;

    for (kafka_iter_request(&w, rq, NULL, NULL); kafka_iter_next(&w); entries++)
        if (w.nth >= KAFKA_ADMIN_PARTITIONS_MAX)
            return ERR_TOO_LARGE;
    x.admin = kafka_admin_begin(s, rq, item_of_request(&x, entries) + 1, answer_alter);
    if (kafka_admin_refused(&x.admin->items[WHOLE_REQUEST], kafka_cluster_refusal(s, MAY_ALTER)))
        return kafka_admin_run(x.admin);
    kin_init(&in, rq->api->request, rq->version, rq->body);
    x.may_change_factor = kin_bool(&in, "AllowReplicationFactorChange", true);
    x.admin->kept = items = mem_calloc(entries + 1, sizeof(*items));
    x.asked = mem_calloc(x.view->total_partitions, sizeof(*x.asked));
    x.requests = mem_calloc(entries + 1, sizeof(*x.requests));
    note_existing_lists(&x);
    for (kafka_iter_request(&w, rq, x.view, NULL); kafka_iter_next(&w);)
        items[w.nth] = add_entry(&x, &w);
    propose_all(&x);
    map_fini(&x.lists);
    mem_free(x.requests);
    mem_free(x.asked);
    return kafka_admin_run(x.admin);
}
