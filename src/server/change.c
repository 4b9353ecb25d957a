/* What a change of the topology means for the engines: a deleted queue's log and a deleted topic's streams go. On the metadata thread, before the proposal is answered, so that a
 * client who was told "deleted" finds nothing of it. */
#include <unistd.h>

#include "base/clock.h"
#include "base/diag.h"
#include "base/mem.h"
#include "cluster/member/member.h"
#include "cluster/topology/cluster_link.h"
#include "cluster/topology/commands.h"
#include "cluster/topology/compare_and_set.h"
#include "cluster/topology/hold_epoch.h"
#include "cluster/topology/redis_stream_topic.h"
#include "cluster/topology/tiered_topics.h"
#include "cluster/topology/topic_move.h"
#include "metrics/metrics.h"
#include "partition/standby.h"
#include "protocols/amqp/amqp.h"
#include "protocols/amqp/stats/client_list.h"
#include "protocols/resp/resp.h"
#include "queue/dead_letters.h"
#include "cluster/topology/acl/rule.h"
#include "server/cdc/capture.h"
#include "server/internal.h"
#include "server/link/link.h"
#include "server/loopback_trust.h"
#include "server/monitor/monitor.h"
#include "server/outbox/outbox.h"
#include "server/topic_backed_streams.h"

#define LETTERS_STALL_US 1000000

/* The fewest dead letters seen so far. Only a new minimum is progress, so messages that keep expiring do not
 * prolong a wait. `unrouted` ranks first, because routing to several targets raises `pending`. */
struct letters_left {
    uint64_t unrouted, pending;
};

static bool letters_have_progressed(struct queue *q, struct letters_left *least)
{
    struct letters_left now = {queue_dead_count(q), queue_relay_pending(q)};

    if (now.unrouted > least->unrouted || (now.unrouted == least->unrouted && now.pending >= least->pending))
        return false;
    *least = now;
    return true;
}

/* A client may reject a message and delete the queue, or close its connection, at once: what is on its way
 * to a target that answers gets there first. Entered, before and after. */
static void let_letters_leave(struct partition_guard *g, uint64_t id, const struct topo_queue *declared)
{
    struct letters_left least = {UINT64_MAX, UINT64_MAX};
    struct partition *p = g->p;
    struct queue *q = queue_find(partition_queues(p), id);
    uint64_t until_us = 0;

    if (q != NULL)
        queue_relay_before_delete(q, declared);
    while ((q = queue_find(partition_queues(p), id)) != NULL && queue_relay_can_progress(q)) {
        if (letters_have_progressed(q, &least))
            until_us = clock_mono_us() + LETTERS_STALL_US;
        else if (clock_mono_us() >= until_us)
            break;
        partition_leave(g);
        usleep(1000);
        partition_enter_background(p, PARTITION_NO_KEYS, g);
    }
    if (q == NULL || topo_queue_is_hidden(declared) || queue_relay_pending(q) == 0)
        return;
    metrics_add(METRIC_LETTERS_DROPPED, queue_relay_pending(q));
    DIAG_EVERY(DIAG_WARN, "amqp: undelivered dead letters are deleted with their queue",
               "vhost=\"%.*s\" queue=\"%.*s\" queue_id=%llu messages=%llu", (int)declared->vhost.len,
               (const char *)declared->vhost.data, (int)declared->name.len, (const char *)declared->name.data,
               (unsigned long long)id, (unsigned long long)queue_relay_pending(q));
}

/* A standby may get a deleted object's id again from its source, so a deletion that is replayed at startup must
 * not remove its logs. The sweep after recovery removes those that are really gone. */
static bool id_may_be_reused(struct server *s, const struct topology_change *deleted)
{
    const struct topology *v = topology_pin(s->topology);
    const struct topo_topic *t = deleted->kind == TOPO_TOPIC_DELETED ? topo_topic_find(v, deleted->name) : NULL;
    bool exists = deleted->kind == TOPO_TOPIC_DELETED ? t != NULL && t->id == deleted->id : topo_queue_by_id(v, deleted->id) != NULL;

    topology_unpin(s->topology);
    return exists || (links_are_enabled(s) && topology_node_epoch(s->topology) == 0);
}

static bool stream_is_open(struct server *s, uint64_t topic_id, uint32_t index)
{
    struct stream *stream = stream_find(s->streams, topic_id, index);

    stream_unref(stream);
    return stream != NULL;
}

/* Most replayed deletions were completed before the restart. Looking for their files would delay this node, and
 * every proposal that waits for it, so those that remain are left to the sweep after recovery. */
static void delete_streams(struct server *s, const struct topology_change *c)
{
    for (uint32_t i = 0; i < c->partitions; i++) {
        struct stream_place place = {.topic_id = c->id, .topic = c->name, .index = i};

        if (c->replayed && !stream_is_open(s, c->id, i))
            continue;
        place.partition = topo_topic_first_home(c->topic, i);
        stream_delete(s->streams, &place);
    }
}

static void follow_link_role(struct server *s)
{
    bool standby = partitions_are_standby(s->partitions);

    if (__atomic_load_n(&s->state, __ATOMIC_ACQUIRE) != SERVER_READY)
        return;
    diag_info("the cluster's role has changed", "accepts_writes=%s", standby ? "no" : "yes");
    if (standby)
        amqp_client_list_close(s->amqp, &(struct amqp_conn_filter){0}, slice_str(err_text(ERR_STANDBY)));
}

void server_topology_changed(void *arg, const struct topology_change *c)
{
    struct server *s = arg;
    struct partition_guard g;
    int state;

    if ((c->kind == TOPO_QUEUE_DELETED || c->kind == TOPO_TOPIC_DELETED) && id_may_be_reused(s, c))
        return;
    switch (c->kind) {
    case TOPO_QUEUE_DELETED:
        if (!partitions_ready(s->partitions)) /* its main log may not be open yet; the sweep after recovery takes the queue's */
            break;
        partition_enter_background(partitions_get(s->partitions, c->partition), PARTITION_NO_KEYS, &g);
        let_letters_leave(&g, c->id, c->queue);
        if (!c->replayed || queue_find(partition_queues(g.p), c->id) != NULL)
            queue_delete(partition_queues(g.p), c->id);
        if (monitor_is_serving(s) && monitor_leads(s, c->partition) && !topo_queue_is_hidden(c->queue))
            metrics_add(METRIC_QUEUES_DELETED, 1);
        partition_leave(&g);
        break;
    case TOPO_TOPIC_DELETED:
        delete_streams(s, c);
        server_forget_stream_groups(s, c);
        break;
    case TOPO_VHOST_DELETED:
        diag_info("virtual host deleted", "name=\"%.*s\"", (int)c->name.len, (const char *)c->name.data);
        break;
    case TOPO_PARTITION_DAMAGED:
        if (__atomic_load_n(&s->internal->members_run, __ATOMIC_ACQUIRE))
            member_partition_damaged(s->member, (uint32_t)c->id, c->partition);
        break;
    case TOPO_USER_CHANGED:
        state = __atomic_load_n(&s->state, __ATOMIC_ACQUIRE);
        if (state == SERVER_RECOVERING || state == SERVER_READY) { /* the workers run */
            loopback_trust_update(s, state == SERVER_READY);
            if (c->id == TOPO_USER_IS_GONE)
                logins_user_deleted(s->logins, c->name);
            logins_users_changed(s->logins); /* heard when the next returns */
            amqp_front_rights_changed(s->amqp);
            resp_front_users_changed(s->resp, false);
        }
        break;
    case TOPO_POLICY_CHANGED:
        server_policies_changed(s->internal->policies);
        break;
    case TOPO_CONFIG_CHANGED:
        if (slice_begins_with(c->name, SLICE_LIT(TIER_SETTING_PREFIX)))
            break;
        if (slice_eq(c->name, SLICE_LIT(LINK_SETTING)))
            follow_link_role(s);
        if (slice_eq(c->name, SLICE_LIT("amqp.quorum_queue_ack")))
            server_policies_changed(s->internal->policies);
        captures_reload(s);
        resp_front_settings_changed(s->resp);
        break;
    case TOPO_TOPIC_CREATED:
        stream_table_reuse_id(s->streams, c->id);
        server_notify_new_stream(s, c);
        break;
    case TOPO_TOPIC_CHANGED:
    case TOPO_NODE_CHANGED:
    case TOPO_PARTITION_CHANGED:
        break; /* read from the view where they are used */
    }
}

struct queue_deletion {
    struct topology_proposal proposal; /* first */
    struct server_internal *server; /* borrowed */
    uint8_t id[8];
};

/* A queue repeats its request every few seconds, which must not add proposals while the first one waits for
 * admission. Returns whether one was pending. */
static bool set_pending(struct queue_deletion *d, bool pending)
{
    struct slice id = slice_of(d->id, sizeof(d->id));
    struct pmap *ending = &d->server->ending_queues;
    struct pmap_retired replaced = {0};
    void *was;

    mutex_lock(&d->server->ending_lock);
    was = pending ? pmap_put(ending, id, ending, &replaced) : pmap_remove(ending, id, &replaced);
    mutex_unlock(&d->server->ending_lock);
    pmap_retired_free(&replaced);
    return was != NULL;
}

static void ended_done(struct topology_proposal *p)
{
    /* Already gone is as good: a client deleted it meanwhile. */
    (void)set_pending(CONTAINER_OF(p, struct queue_deletion, proposal), false);
    topology_proposal_free(p);
}

/* The proposal may arrive long after this node's lease has ended, when the queue is in use at another leader.
 * False: that is known already; the next leader decides then (protocols/amqp/auto_delete_handoff.h).
 * An exclusive queue is its connection's, whoever leads. */
static bool guard_leadership(struct server *s, uint64_t queue_id, uint32_t partition, struct buf *out)
{
    const struct topology *v = topology_pin(s->topology);
    const struct topo_queue *q = topo_queue_by_id(v, queue_id);
    const struct topo_partition *record = q != NULL && q->exclusive ? NULL : topo_partition_at(v, partition);
    bool leads = record == NULL || record->leader == topology_node_id(s->topology);

    if (record != NULL)
        topo_cmd_guard_epoch(out, partition, partition_epoch(partitions_get(s->partitions, partition)));
    topology_unpin(s->topology);
    return leads;
}

/* The topology may be closed then. */
static bool has_left_cluster(struct server *s)
{
    return server_is_clustered(s) && __atomic_load_n(&s->bus, __ATOMIC_ACQUIRE) == NULL;
}

bool server_end_hold_epoch(void *arg, uint64_t queue_id, uint32_t hold_epoch)
{
    struct server *s = arg;
    bool exists;

    if (has_left_cluster(s) || !topology_end_hold_epoch(s->topology, hold_epoch))
        return false;
    exists = topo_queue_by_id(topology_pin(s->topology), queue_id) != NULL; /* the deletion may have been first */
    topology_unpin(s->topology);
    if (exists)
        diag(DIAG_WARN, "amqp: an interrupted deletion with if-empty was cancelled", "queue=%llu", (unsigned long long)queue_id);
    return exists;
}

void server_queue_ended(void *arg, uint64_t queue_id, uint32_t partition)
{
    struct server *s = arg;
    struct queue_deletion *d = mem_zalloc(sizeof(*d));
    struct topology_proposal *p = &d->proposal;

    d->server = s->internal;
    be64_put(d->id, queue_id);
    if (set_pending(d, true)) {
        mem_free(d);
        return;
    }
    if (has_left_cluster(s) || (server_is_clustered(s) && !guard_leadership(s, queue_id, partition, &p->command))) {
        ended_done(p);
        return;
    }
    p->done = ended_done;
    topo_cmd_queue_delete(&p->command, queue_id);
    topology_propose(s->topology, p);
}

void server_queue_letters(void *arg, uint32_t partition, uint64_t queue_id, uint64_t opened, bool exclusive)
{
    struct server *s = arg;

    relays_wake_queue(__atomic_load_n(&s->internal->relays, __ATOMIC_ACQUIRE), partition, queue_id, opened, exclusive);
}

bool server_ask_claims(void *arg, uint32_t partition, uint64_t queue_id, uint64_t opened)
{
    struct server *s = arg;

    return amqp_front_ask_claims(__atomic_load_n(&s->amqp, __ATOMIC_ACQUIRE), partition, queue_id, opened);
}
