/* Keeps this node's tasks equal to its part of the plan.
 *
 *   API_QUERY_SHOVELS   the id of a task to restart, or nothing
 *   response            {id: shovel_task_report, ..., "full": true if some task could not be started} */
#include "base/clock.h"
#include "base/mem.h"
#include "base/service_thread.h"
#include "server/link/link.h"
#include "server/shovel/task.h"

enum { TASKS_MAX = 1000, STEP_US = 100 * 1000, PAUSE_PER_PLAN_TIME = 20, PAUSE_US_MAX = 2000 * 1000 };

struct shovels {
    struct server *server; /* borrowed */
    struct service_thread thread;
    uint64_t polled_index; /* of shovels_poll */
    struct mutex lock;
    struct list tasks GUARDED_BY(lock); /* owned */
    bool full GUARDED_BY(lock);

    /* The manager's thread. */
    size_t count;
    uint64_t planned_index, next_plan_us; /* index 0: a new plan is needed */
};

static void stop_all(struct shovels *all)
{
    mutex_lock(&all->lock);
    LIST_FOREACH (n, &all->tasks) {
        struct shovel_task *t = LIST_ENTRY(n, struct shovel_task, node);

        if (!shovel_task_is_stopping(t))
            shovel_task_stop(t, SHOVEL_STOP);
    }
    mutex_unlock(&all->lock);
}

static void reap(struct shovels *all, bool waits)
{
    mutex_lock(&all->lock);
    LIST_FOREACH_SAFE (n, &all->tasks) {
        struct shovel_task *t = LIST_ENTRY(n, struct shovel_task, node);

        if (!waits && !__atomic_load_n(&t->ended, __ATOMIC_ACQUIRE))
            continue;
        list_remove(n);
        shovel_task_free(t);
        all->count--;
        all->planned_index = 0;
    }
    mutex_unlock(&all->lock);
}

static bool is_same(const struct shovel_spec *running, const struct shovel_spec *planned)
{
    return planned->problem == NULL && planned->node == running->node &&
           planned->object_id == running->object_id && json_equal(planned->settings, running->settings) &&
           json_equal(planned->owner, running->owner);
}

/* Clears the node of each spec that has a task, so that a replacement starts only after it has ended. */
static void stop_outdated(struct shovels *all, struct map *plan) REQUIRES(all->lock)
{
    LIST_FOREACH (n, &all->tasks) {
        struct shovel_task *t = LIST_ENTRY(n, struct shovel_task, node);
        struct shovel_spec *planned = map_lookup(plan, map_key(&t->spec.slot));

        if (planned == NULL) {
            shovel_task_stop(t, shovel_plan_is_complete(plan) ? SHOVEL_STOP_AND_CLEAN_UP : SHOVEL_STOP);
            continue;
        }
        if (planned->problem == NULL && planned->subscription != t->spec.subscription)
            shovel_task_stop(t, SHOVEL_STOP_AND_CLEAN_UP);
        else if (!is_same(&t->spec, planned))
            shovel_task_stop(t, SHOVEL_STOP);
        planned->node = 0;
    }
}

static void start_missing(struct shovels *all, struct map *plan) REQUIRES(all->lock)
{
    uint32_t self = topology_node_id(all->server->topology);

    all->full = false;
    for (struct shovel_spec *spec = map_next(plan, NULL); spec != NULL; spec = map_next(plan, spec)) {
        struct shovel_task *t;

        if (spec->node != self || spec->problem != NULL)
            continue;
        t = all->count < TASKS_MAX ? shovel_task_start(all->server, spec) : NULL;
        if (t == NULL) {
            all->full = true;
            if (all->count < TASKS_MAX) /* the system may have a thread later */
                all->planned_index = 0;
            return;
        }
        list_push_back(&all->tasks, &t->node);
        all->count++;
    }
}

static void apply_plan(struct shovels *all)
{
    uint64_t start_us = clock_mono_us();
    struct map plan = {0};

    if (!shovel_plan(all->server, &plan))
        all->planned_index = 0;
    all->next_plan_us =
        clock_mono_us() + MIN_OF((clock_mono_us() - start_us) * PAUSE_PER_PLAN_TIME, (uint64_t)PAUSE_US_MAX);
    mutex_lock(&all->lock);
    stop_outdated(all, &plan);
    start_missing(all, &plan);
    mutex_unlock(&all->lock);
    shovel_plan_fini(&plan);
}

static uint64_t step(void *arg)
{
    struct shovels *all = arg;
    const struct topology *v = topology_pin(all->server->topology);
    bool is_held = links_hold_reason(all->server, v) != NULL;
    uint64_t index = v->index;

    topology_unpin(all->server->topology);
    reap(all, false);
    if (is_held || !server_has_majority(all->server)) {
        stop_all(all);
        all->planned_index = 0;
    } else if (index != all->planned_index && clock_mono_us() >= all->next_plan_us) {
        all->planned_index = index;
        apply_plan(all);
        if (!shovels_reencrypt(all->server))
            all->planned_index = 0;
    }
    return all->count == 0 && index == all->planned_index ? SERVICE_IDLE : clock_mono_us() + STEP_US;
}

static bool note_found(const struct topo_parameter *p, void *found)
{
    (void)p;
    *(bool *)found = true;
    return false;
}

bool shovels_are_defined(const struct topology *v)
{
    bool found = false;

    topo_each_parameter(v, PARAMETER_SHOVEL, SLICE_NONE, note_found, &found);
    topo_each_parameter(v, PARAMETER_UPSTREAM, SLICE_NONE, note_found, &found);
    return found;
}

/* While there are tasks, the thread does not need wakeups. */
void shovels_poll(struct server *s)
{
    const struct topology *v = topology_view(s->topology);

    if (v->index == s->shovels->polled_index)
        return;
    if (!shovels_are_defined(v) || service_thread_wake(&s->shovels->thread))
        s->shovels->polled_index = v->index;
}

static int respond(struct server *s, struct reader *query, struct buf *out)
{
    struct slice restart = reader_slice(query, reader_left(query));
    struct shovels *all = s->shovels;
    json_t *reports = json_object();

    mutex_lock(&all->lock);
    LIST_FOREACH (n, &all->tasks) {
        struct shovel_task *t = LIST_ENTRY(n, struct shovel_task, node);

        json_object_set_new(reports, t->spec.id,
                            shovel_task_is_stopping(t) ? json_object() : shovel_task_report(t));
        if (slice_eq(restart, slice_str(t->spec.id)))
            shovel_task_stop(t, SHOVEL_STOP);
    }
    json_object_set_new(reports, "full", json_boolean(all->full));
    mutex_unlock(&all->lock);
    node_query_put_json(out, reports);
    return 0;
}

void shovels_open(struct server *s)
{
    struct shovels *all = mem_zalloc(sizeof(*all));

    all->server = s;
    mutex_init(&all->lock);
    mutex_lock(&all->lock);
    list_init(&all->tasks);
    mutex_unlock(&all->lock);
    service_thread_init(&all->thread, "shovels", step, all);
    s->shovels = all;
    node_queries_register(s->queries, API_QUERY_SHOVELS, respond);
}

void shovels_stop(struct server *s)
{
    if (s->shovels == NULL)
        return;
    service_thread_stop(&s->shovels->thread);
    stop_all(s->shovels);
    reap(s->shovels, true);
}

void shovels_free(struct server *s)
{
    if (s->shovels == NULL)
        return;
    service_thread_fini(&s->shovels->thread);
    mutex_fini(&s->shovels->lock);
    mem_free(s->shovels);
}
