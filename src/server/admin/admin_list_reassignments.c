/* GOMSG cluster moves and plan: list running and planned reassignments, computed from this node's view. Copy
 * progress is queried from the leaders. */
#include "cluster/topology/redis_stream_topic.h"
#include "cluster/topology/topic_move.h"
#include "server/admin/admin.h"

#include "base/mem.h"
#include "cluster/member/reassignment_forecast.h"
#include "cluster/member/member.h"
#include "cluster/replicate/catchup_throttle.h"
#include "cluster/topology/reassignment_settings.h"
#include "cluster/topology/partition.h"
#include "cluster/topology/reassignment.h"

enum { WAITING_ROWS_MAX = 100 };

struct listing {
    const struct topology *v;
    json_t *jobs, *away, *kafka_throttles, *waiting;
    json_int_t waiting_count;
};

static const char *job_of(const struct topology *v, const struct topo_node *n, uint32_t *ret_successor)
{
    *ret_successor = 0;
    if (topo_retires(v, n->id, ret_successor))
        return *ret_successor == 0 ? "decommission" : "replace";
    return n->drain == TOPO_DRAIN_NONE ? NULL : "drain";
}

static bool add_node(const struct topo_node *n, void *arg)
{
    const struct listing *l = arg;
    uint32_t successor;
    const char *job = job_of(l->v, n, &successor);
    int leads = 0, replicas = 0;

    if (!topo_node_alive(n) && !topo_node_leaves(n))
        json_array_append_new(l->away, json_integer(n->id));
    if (job == NULL)
        return true;
    for (uint32_t i = 0; topo_partition_at(l->v, i) != NULL; i++) {
        leads += topo_partition_at(l->v, i)->leader == n->id;
        replicas += topo_is_replica(topo_partition_at(l->v, i), n->id);
    }
    json_array_append_new(l->jobs, json_pack("{s:i, s:s, s:o*, s:i, s:i}", "node", (int)n->id, "job", job,
                                             "to", successor == 0 ? NULL : json_integer(successor), "leads",
                                             leads, "replicas", replicas));
    return true;
}

static const char *reason_of(const struct topology *v, const struct move *m)
{
    const struct topo_node *from = topo_node_find(v, m->from);
    uint32_t successor;
    struct topo_reassignment target;

    if (from != NULL && (topo_node_leaves(from) || (m->leadership && from->drain != TOPO_DRAIN_NONE)))
        return job_of(v, from, &successor);
    if (topo_reassignment_get(v, m->partition, topo_effective_factor(v, v->replication_factor), &target))
        return "reassignment";
    return from == NULL || !topo_node_alive(from) ? "repair" : "balance";
}

static json_t *move_json(const struct topology *v, const struct move *m)
{
    static const char *const phases[] = {"planned", "seeding", "handover", "shrink"};

    return json_pack("{s:i, s:s, s:o*, s:o*, s:s, s:s, s:i}", "partition", (int)m->partition, "what",
                     m->leadership ? "leader" : "replica", "from",
                     m->from == 0 ? NULL : json_integer(m->from), "to",
                     m->to == 0 ? NULL : json_integer(m->to), "why", reason_of(v, m), "phase",
                     phases[m->phase], "leader", (int)topo_partition_at(v, m->partition)->leader);
}

static json_t *held_json(const struct topology *v)
{
    bool *held = mem_calloc(v->total_partitions + 1, sizeof(bool));
    json_t *list = json_array();

    topo_held(v, held);
    for (uint32_t i = 0; i < v->total_partitions; i++)
        if (held[i])
            json_array_append_new(list, json_integer(i));
    mem_free(held);
    return list;
}

static uint32_t number_of(const json_t *row, const char *name)
{
    return (uint32_t)json_integer_value(json_object_get(row, name));
}

/* Queries each leader once. If a leader does not respond, its rows show no progress. */
static void add_progress(struct server *s, const struct forecast *f, json_t *rows)
{
    bool *asked = mem_calloc(f->count + 1, sizeof(bool));

    for (unsigned i = 0; i < f->count; i++) {
        uint32_t leader = number_of(json_array_get(rows, i), "leader");
        struct buf seeds = {0};
        struct seed_progress p;
        struct reader r;

        if (f->moves[i].phase != MOVE_SEEDING || asked[i] || leader == 0)
            continue;
        for (unsigned k = i; k < f->count; k++)
            asked[k] |= number_of(json_array_get(rows, k), "leader") == leader;
        (void)member_seeds(s->member, leader, &seeds);
        for (r = reader_of(buf_slice(&seeds)); seeds.len != 0 && seed_progress_next(&r, &p);) {
            for (unsigned k = i; k < f->count; k++) {
                const struct move *m = &f->moves[k];

                if (m->phase != MOVE_SEEDING || m->partition != p.partition || m->to != p.node)
                    continue;
                json_object_set_new(json_array_get(rows, k), "bytes", json_integer((json_int_t)p.bytes));
                json_object_set_new(json_array_get(rows, k), "left", json_integer((json_int_t)p.left));
            }
        }
        buf_fini(&seeds);
    }
    mem_free(asked);
}

static bool add_kafka_throttle(const struct topo_node *n, void *arg)
{
    struct listing *l = arg;
    uint64_t rate = topo_node_throttle(l->v, n->id);

    if (rate != topo_throttle(l->v))
        json_array_append_new(l->kafka_throttles,
                              json_pack("{s:i, s:I}", "node", (int)n->id, "throttle", (json_int_t)rate));
    return true;
}

/* The controller plans nothing for a topic partition until it has left the partition that it shares. */
static void add_waiting(const struct topic_move_entry *e, void *arg)
{
    struct listing *l = arg;
    const struct topo_topic *t = topo_topic_by_number(l->v, e->topic_id);

    if (t != NULL && l->waiting_count++ < WAITING_ROWS_MAX)
        json_array_append_new(l->waiting,
                              json_pack("{s:o, s:i, s:i}", "topic", admin_json_slice(t->name), "index",
                                        (int)e->index, "partition", (int)topo_topic_home(t, e->index)));
}

static json_t *moves_json(struct server *s, bool as_if_released)
{
    struct listing l = {.v = topology_pin(s->topology), .jobs = json_array(), .away = json_array()};
    struct plan_options options = plan_defaults;
    json_t *rows = json_array(), *answer;
    struct forecast f;

    options.replication_factor = l.v->replication_factor;
    options.rebalance_permille = (uint32_t)(s->config->cluster_rebalance_threshold * 1000 + 0.5);
    options.ignore_hold = as_if_released;
    forecast_moves(l.v, &options, &f);
    for (unsigned i = 0; i < f.count; i++)
        json_array_append_new(rows, move_json(l.v, &f.moves[i]));
    topo_each_node(l.v, add_node, &l);
    answer = json_pack("{s:I, s:i, s:o, s:o, s:o, s:o, s:b}", "throttle", (json_int_t)topo_throttle(l.v),
                       "partitions", (int)l.v->total_partitions, "held", held_json(l.v), "away", l.away,
                       "jobs", l.jobs, "moves", rows, "complete", f.complete);
    l.kafka_throttles = json_array();
    topo_each_node(l.v, add_kafka_throttle, &l);
    json_object_set_new(answer, "kafka_throttles", l.kafka_throttles);
    l.waiting = json_array();
    topo_each_move_request(l.v, add_waiting, &l);
    json_object_set_new(answer, "waiting", l.waiting);
    json_object_set_new(answer, "waiting_count", json_integer(l.waiting_count));
    topology_unpin(s->topology);
    if (__atomic_load_n(&s->member, __ATOMIC_ACQUIRE) != NULL)
        add_progress(s, &f, rows);
    forecast_fini(&f);
    return answer;
}

json_t *admin_cluster_moves(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    (void)argc, (void)argv, (void)why;
    return moves_json(s, false);
}

json_t *admin_cluster_plan(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    (void)argc, (void)argv, (void)why;
    return moves_json(s, true);
}
