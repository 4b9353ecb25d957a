/* Reads and updates the replicated state of tiered topic partitions. */
#include "base/err.h"
#include "cluster/topology/cluster_link.h"
#include "cluster/topology/compare_and_set.h"
#include "cluster/topology/redis_stream_topic.h"
#include "cluster/topology/topic_cleanup_policy.h"
#include "cluster/topology/topic_segment_size.h"
#include "partition/purpose.h"
#include "protocols/kafka/retention_policy.h"
#include "protocols/kafka/session.h"
#include "server/tiering/private.h"

static bool read_state(struct tiered *p, const struct topology *v, struct slice topic)
{
    CHECK(topic.len < sizeof(p->topic));
    memcpy(p->topic, topic.data, topic.len);
    p->topic[topic.len] = '\0';
    memcpy(p->cluster_id, v->cluster_id, sizeof(p->cluster_id));
    return topo_tier_state(v, p->topic_id, p->index, &p->state);
}

bool tiered_init(struct tiered *p, struct tiering *t, const struct stream *s)
{
    struct topology_store *store = t->server->topology;
    struct stream_place place = stream_place(s);
    bool pins = worker_current() == NULL, found;

    p->tiering = t;
    p->topic_id = place.topic_id;
    p->index = place.index;
    p->stream = NULL;
    found = read_state(p, pins ? topology_pin(store) : topology_view(store), place.topic);
    if (pins)
        topology_unpin(store);
    return found;
}

int tiered_own_index(const struct tiered *p)
{
    for (int i = 0; i < p->state.owner_count; i++)
        if (memcmp(p->state.owners[i], p->cluster_id, sizeof(p->cluster_id)) == 0)
            return i;
    return -1;
}

bool tiered_may_be_outdated(const struct tiered *p)
{
    return tiered_own_index(p) != p->state.writer || !server_is_clustered(p->tiering->server);
}

struct digest_walk {
    const struct topology *view;
    struct tier_digest sum;
};

static void add_to_digest(uint64_t topic_id, uint32_t index, const struct tier_state *state, void *walk)
{
    struct digest_walk *w = walk;
    const struct topo_topic *t = topo_topic_by_number(w->view, topic_id);

    w->sum.topics += state->lineage + topo_is_standby(w->view);
    if (t != NULL)
        w->sum.topics += topo_setting_digest(t->name, t->configs) * (t->partitions + index);
    w->sum.starts += (uint64_t)state->start;
}

struct tier_digest tier_digest_of(struct tiering *t)
{
    struct digest_walk w = {.view = topology_pin(t->server->topology)};

    topo_each_tier_state(w.view, add_to_digest, &w);
    topology_unpin(t->server->topology);
    return w.sum;
}

uint32_t tiering_grace_s(const struct tiering *t)
{
    return (uint32_t)(CONFIG_GET(t->server->config, s3_deletion_grace_ms) / 1000);
}

/* ---- on the leader ---- */

bool tiering_is_active(struct tiering *t)
{
    struct server *s = t->server;

    return !t->stopping && __atomic_load_n(&s->state, __ATOMIC_ACQUIRE) == SERVER_READY &&
           server_has_majority(s);
}

bool tiered_has_gap(const struct tiered *p)
{
    int64_t local_start = log_start(stream_log(p->stream));

    return p->state.generation != 0 && p->state.end < local_start && stream_start(p->stream) < local_start;
}

/* A role can lag behind the view, whose state may then be that of the next leader. */
static bool leads(struct server *s, const struct topology *v, uint32_t home)
{
    const struct topo_partition *record = topo_partition_at(v, home);
    const struct partition *p = partitions_get(s->partitions, home);

    if (topo_is_standby(v))
        return false;
    if (!server_is_clustered(s))
        return partition_may(p, TO_RETAIN);
    return record != NULL && record->leader == topology_node_id(s->topology) &&
           partition_token_holds((struct partition_token){p, TO_RETAIN, record->epoch});
}

static struct stream_retention local_retention(const struct config *cfg, const struct topo_topic *t)
{
    return (struct stream_retention){.max_age_ms = kafka_topic_number(cfg, t, "local.retention.ms"),
                                     .max_bytes = kafka_topic_number(cfg, t, "local.retention.bytes")};
}

/* Returns NULL unless this node leads it. */
static const struct topo_topic *read_as_leader(struct tiered *p, const struct topology *v)
{
    static const struct stream_retention unlimited = {.max_age_ms = -1, .max_bytes = -1};
    struct server *s = p->tiering->server;
    const struct topo_topic *t = topo_topic_by_number(v, p->topic_id);

    if (t == NULL || p->index >= t->partitions || !leads(s, v, topo_topic_home(t, p->index)))
        return NULL;
    (void)read_state(p, v, t->name);
    p->uploads = topo_topic_uploads(t);
    p->total = topo_topic_drops_old_records(t) ? kafka_topic_retention(s->config, v, t) : unlimited;
    p->local = p->uploads ? local_retention(s->config, t) : unlimited;
    return t;
}

static bool open_as_leader(struct tiered *p)
{
    struct server *s = p->tiering->server;
    const struct topo_topic *t = read_as_leader(p, topology_pin(s->topology));
    struct stream_place place = {.topic_id = p->topic_id, .topic = slice_str(p->topic), .index = p->index};

    if (t != NULL) {
        place.partition = topo_topic_home(t, p->index);
        place.epoch = partition_epoch(partitions_get(s->partitions, place.partition));
        place.segment_bytes = topo_topic_segment_bytes(t);
    }
    topology_unpin(s->topology);
    return t != NULL && ((p->stream = stream_find(s->streams, p->topic_id, p->index)) != NULL ||
                         stream_open(s->streams, &place, &p->stream) == 0);
}

struct topic_list {
    const struct topology *view;
    struct buf rows;
};

static bool list_topic(const struct topo_topic *t, void *topic_list)
{
    struct topic_list *list = topic_list;

    if (topo_topic_is_tiered(t) || topo_has_tier_states(list->view, t->id)) {
        buf_put_be64(&list->rows, t->id);
        buf_put_be32(&list->rows, t->partitions);
    }
    return true;
}

void tiered_each(struct tiering *t, unsigned share, unsigned shares, void (*fn)(struct tiered *p, void *arg),
                 void *arg)
{
    struct topic_list list = {.view = topology_pin(t->server->topology)};

    topo_each_topic(list.view, list_topic, &list);
    topology_unpin(t->server->topology);
    for (struct reader r = reader_of(buf_slice(&list.rows)); reader_left(&r) != 0;) {
        struct tiered p = {.tiering = t, .topic_id = reader_be64(&r)};

        for (uint32_t count = reader_be32(&r); p.index < count && tiering_is_active(t); p.index++) {
            /* A node often leads every second or fourth partition of a topic. */
            if (((p.topic_id + p.index) * UINT64_C(0x9e3779b97f4a7c15) >> 48) * shares >> 16 != share ||
                !open_as_leader(&p))
                continue;
            fn(&p, arg);
            stream_unref(p.stream);
        }
    }
    buf_fini(&list.rows);
}

static int try_update(struct tiered *p, int (*change)(struct tiered *p, void *arg), void *arg)
{
    struct topology_store *store = p->tiering->server->topology;
    const struct topology *v = topology_pin(store);
    struct topology_proposal proposal = {0};
    int err = tiering_is_active(p->tiering) && read_as_leader(p, v) != NULL ? change(p, arg) : ERR_NOT_LEADER;

    if (stream_is_closed(p->stream))
        err = ERR_NOT_LEADER;
    if (err == 1)
        topo_cmd_tier_state(&proposal.command, v, p->topic_id, p->index, &p->state);
    topology_unpin(store);
    if (err == 1)
        err = topology_propose_wait(store, &proposal);
    buf_fini(&proposal.command);
    return err;
}

int tiered_update(struct tiered *p, int (*change)(struct tiered *p, void *arg), void *arg)
{
    int err = ERR_MISMATCH;

    for (unsigned i = 0; i < TOPO_GUARD_TRIES && err == ERR_MISMATCH; i++)
        err = try_update(p, change, arg);
    return err == ERR_MISMATCH ? ERR_TIMEOUT : err;
}

void tier_state_set_end(struct tier_state *state, int64_t end)
{
    state->end = end;
    state->start = MIN_OF(state->start, end);
    state->lineage = tier_random_id();
    state->sequence++;
}

void tier_state_trim(struct tier_state *state, int64_t start)
{
    if (start > state->end)
        tier_state_set_end(state, start);
    state->start = MAX_OF(state->start, start);
    if (state->start == state->end) {
        state->bytes = 0;
        state->max_timestamp = -1;
    }
}
