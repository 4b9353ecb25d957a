#include "cluster/topology/redis_stream_topic.h"
#include "server/topic_move/private.h"
#include "stream/location.h"

enum { POLL_US = 50000, REST_FACTOR = 10 };

void mover_propose(struct topic_mover *m, const struct topic_move_step *step)
{
    struct topology_proposal p = {0};

    CHECK(worker_current() == NULL);                              /* it blocks */
    CHECK(step->op != MOVE_REQUEST && step->op != MOVE_EVACUATE); /* only clients ask for these */
    topo_cmd_topic_move(&p.command, step);
    (void)topology_propose_wait(m->server->topology, &p);
    buf_fini(&p.command);
}

static bool may_move(struct server *s)
{
    return __atomic_load_n(&s->state, __ATOMIC_ACQUIRE) == SERVER_READY && server_has_majority(s);
}

/* Every view wakes the thread, so it sleeps between rounds, in proportion to the cost of planning. */
static uint64_t run_round(void *arg)
{
    struct topic_mover *m = arg;
    struct server *s = m->server;
    uint64_t begun_us = clock_mono_us(), rest_us;
    struct move_plan plan = {0};
    const struct topology *v;
    bool has_moves, is_current;

    if (!may_move(s))
        return begun_us + POLL_US;
    v = topology_pin(s->topology);
    has_moves = topo_has_topic_moves(v) && topo_link_allows_moves(v);
    is_current = v->index >= m->view_index;
    if (has_moves)
        plan = plan_topic_moves(v, topology_node_id(s->topology));
    topology_unpin(s->topology);
    rest_us = POLL_US + REST_FACTOR * (clock_mono_us() - begun_us);
    for (size_t i = 0; i < plan.count && may_move(s) && !service_thread_is_stopping(&m->thread); i++) {
        if (plan.steps[i].op == MOVE_SWITCH)
            mover_switch(m, &plan.steps[i]);
        else
            mover_propose(m, &plan.steps[i]);
    }
    move_plan_fini(&plan);
    (void)service_thread_sleep(&m->thread, begun_us + rest_us);
    return plan.count != 0 || !is_current ? SERVICE_AGAIN : SERVICE_IDLE;
}

void topic_mover_follow(struct server *s, const struct topology *next)
{
    if (!topo_has_topic_moves(next))
        return;
    s->topic_mover->view_index = next->index;
    (void)service_thread_wake(&s->topic_mover->thread);
}

/* Before its arrival epoch, the new home would stamp batches with an epoch that the log has had. */
static struct stream_location locate_stream(void *server, const struct stream_place *place)
{
    struct server *s = server;
    const struct topo_topic *t = topo_topic_by_number(topology_pin(s->topology), place->topic_id);
    struct stream_location found = {place->partition, true};

    if (t != NULL && place->index < t->partitions) {
        found.directory = topo_topic_first_home(t, place->index);
        found.may_open =
            place->partition == topo_topic_home(t, place->index) &&
            (!server_is_clustered(s) || partition_epoch(partitions_get(s->partitions, place->partition)) >=
                                            topo_topic_arrival_epoch(t, place->index));
    }
    topology_unpin(s->topology);
    return found;
}

void topic_mover_init_streams(struct server *s)
{
    stream_table_set_locator(s->streams, locate_stream, s);
}

void topic_mover_open(struct server *s)
{
    struct topic_mover *m = mem_zalloc(sizeof(*m));

    m->server = s;
    service_thread_init(&m->thread, "topic-mover", run_round, m);
    s->topic_mover = m;
}

void topic_mover_stop(struct server *s)
{
    if (s->topic_mover != NULL)
        service_thread_stop(&s->topic_mover->thread);
}

void topic_mover_free(struct server *s)
{
    if (s->topic_mover != NULL)
        service_thread_fini(&s->topic_mover->thread);
    mem_free(s->topic_mover);
}
