/* A job queue as Celery and Sidekiq use it: a producer pushes to lists, and workers pop with BRPOP and RPOP.
 * In the end, each acknowledged job is with one worker or in its list, and not both.
 *
 * The exceptions are those of docs/operate/durability.md, and each accounts for one job:
 *   - A worker that gives up waiting may miss a reply that the server did send.
 *   - A pop that fails may lose its job if the server does not record pops.
 *   - A pop that the administrator restores may repeat its job. */
#include <pthread.h>
#include <stdlib.h>

#include "cluster/node_queries.h"
#include "feature.h"

enum { LANES = 2, WORKERS = 4, WORKER_TIMEOUT_MS = 3000, WORK_MS_MAX = 80 };

static struct {
    pthread_t workers[WORKERS];
    bool is_stopping;
    unsigned timed_out, failed; /* pops without a result */
    unsigned received, restored;
} jobs;

static unsigned draw_lane(void)
{
    return (unsigned)sched_below(MIN_OF((unsigned)LANES, world.partitions));
}

static void receive(struct items *items, const char *job, uint64_t sent_ns)
{
    unsigned n = (unsigned)strtoul(job, NULL, 10);

    items_check_delivery(items, n);
    items_begin_removal(items, n);
    items->removal[n].sent_ns = sent_ns;
    (void)items_end_removal(items, n, DONE);
    jobs.received++;
}

static void pop_one(struct items *items, struct resp *c)
{
    unsigned lane = draw_lane();
    uint64_t sent_ns = sched_now_ns();
    redisReply *reply;
    char why[200];
    enum outcome outcome = resp_call(
        c, lane, &reply, why, sched_below(4) == 0 ? "RPOP %sjobs" : "BRPOP %sjobs 0.3", resp_tag(lane));

    if (outcome == UNSURE && sched_now_ns() - sent_ns >= WORKER_TIMEOUT_MS * 1000000ull)
        jobs.timed_out++;
    else if (outcome != DONE)
        jobs.failed++;
    else if (reply->type != REDIS_REPLY_NIL)
        receive(items, reply->type == REDIS_REPLY_ARRAY ? reply->element[1]->str : reply->str, sent_ns);
    freeReplyObject(reply);
}

static void *run_worker(void *items)
{
    struct resp *c = resp_new(WORKER_TIMEOUT_MS, 2);

    pthread_setname_np(pthread_self(), "job worker");
    while (!jobs.is_stopping) {
        pop_one(items, c);
        world_sleep_ms(1 + sched_below(WORK_MS_MAX));
    }
    resp_free(c);
    return NULL;
}

void jobs_setup(struct workload *w)
{
    w->items.level = world.kv_ack;
    for (unsigned i = 0; i < WORKERS; i++)
        CHECK(pthread_create(&jobs.workers[i], NULL, run_worker, &w->items) == 0);
}

bool jobs_step(struct workload *w)
{
    return items_end(&w->items,
                     keys_write(w, draw_lane(), items_begin(&w->items), "call('LPUSH', tag .. 'jobs', n)"));
}

static void stop_workers(void)
{
    if (jobs.is_stopping)
        return;
    jobs.is_stopping = true;
    for (unsigned i = 0; i < WORKERS; i++)
        CHECK(pthread_join(jobs.workers[i], NULL) == 0);
    if (jobs.received == 0)
        world_fail("jobs: no worker has received a job");
}

/* Follows the advice of the finding. A command that fails may have restored all that was listed. */
static void restore_undecided_pops(void)
{
    const struct machine *m = &world.machine[1 + sched_below(world.machines)];
    json_t *listed = node_ask(m, "GOMSG pops list"), *result = NULL;

    if (json_array_size(listed) != 0) {
        result = node_ask(m, "GOMSG pops restore");
        jobs.restored +=
            result != NULL ? (unsigned)json_int(result, "restored") : (unsigned)json_array_size(listed);
    }
    json_decref(listed);
    json_decref(result);
}

static bool records_all_pops(void)
{
    return (world.kv_ack != ACK_LEADER || world.fsync_always) &&
           cluster_count_log_lines("a pop is not recorded") == 0;
}

static bool is_certain(const struct items *items, const struct item_request *r)
{
    return r->sent_ns != 0 && r->outcome == DONE && !loss_is_allowed(items->level, r->sent_ns, r->ended_ns);
}

bool jobs_verify(struct workload *w)
{
    const struct items *items = &w->items;
    struct view lists = {.items = items, .name = "the lists"};
    unsigned lost = 0, repeated = 0, first_lost = 0;

    stop_workers();
    restore_undecided_pops();
    if (!keys_read_all_lanes(w, "return call('LRANGE', tag .. 'jobs', 0, -1)", &lists))
        return false;
    for (unsigned n = 1; n <= items->count; n++) {
        repeated += lists.seen[n] && is_certain(items, &items->removal[n]);
        if (!lists.seen[n] && items->removal[n].sent_ns == 0 && is_certain(items, &items->write[n]) &&
            lost++ == 0)
            first_lost = n;
    }
    sched_note(
        "jobs: %u received, %u waiting, %u lost, %u repeated; pops: %u timed out, %u failed, %u restored",
        jobs.received, lists.count, lost, repeated, jobs.timed_out, jobs.failed, jobs.restored);
    if (repeated > jobs.restored)
        world_fail("jobs: %u received jobs are in a list again, but only %u pops were restored", repeated,
                   jobs.restored);
    if (lost > jobs.timed_out + (records_all_pops() ? 0 : jobs.failed))
        return feature_pending("%u jobs are lost, the first is %u; %u pops timed out", lost, first_lost,
                               jobs.timed_out);
    return true;
}
