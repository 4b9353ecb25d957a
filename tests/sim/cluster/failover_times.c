/* With the default timers, the controller and another node are each killed once and paused once. Probes write
 * to every partition through each protocol meanwhile. A run fails if a probe makes no progress for a second, if
 * a running node loses its lease, or if one is fenced.
 *
 * The probes stop using the failed node at once, so the times do not include a client's own timeout. */
#include "failover_times.h"

#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "amqp_client.h"
#include "base/mem.h"
#include "client_connection.h"
#include "clients.h"
#include "faults.h"
#include "kafka_client.h"
#include "node_queries.h"
#include "resp_client.h"

#define TOPIC "probes"
#define FENCED_LINE "will be declared down"
#define LEASE_REGAINED_LINE "reaches a majority of the cluster again"

enum { LIMIT_MS = 1000, WARM_UP_MS = 400, OBSERVE_MS = 1300, SETTLE_MS = 30000 };
enum { ATTEMPT_MS = 100, PAUSE_MS = 15, MS = 1000000, RESP_PORT = 6379, ONE_WAY_NS = 2500000 };
enum protocol { REDIS, KAFKA, AMQP, PROTOCOLS };

struct probe {
    unsigned lane, host;
    uint64_t succeeded_ns, longest_gap_ns;
    pthread_t thread;
};

static struct {
    unsigned victim;
    bool has_failed, is_over;
    struct probe probes[PROTOCOLS][MACHINES_MAX];
} trial;

/* ---- probes ---- */

static void next_host(struct probe *p)
{
    do
        p->host = p->host % world.machines + 1;
    while (trial.has_failed && p->host == trial.victim);
}

static void note_success(struct probe *p)
{
    uint64_t now = sched_now_ns();

    if (trial.has_failed)
        p->longest_gap_ns = MAX_OF(p->longest_gap_ns, now - p->succeeded_ns);
    p->succeeded_ns = now;
    clients_note_done();
}

static void end_attempt(struct probe *p, bool succeeded)
{
    if (succeeded)
        note_success(p);
    if (!succeeded || (trial.has_failed && p->host == trial.victim))
        next_host(p);
    world_sleep_ms(succeeded ? PAUSE_MS : 2);
}

static bool set_key(struct link *l, const struct probe *p)
{
    uint64_t until = sched_now_ns() + (uint64_t)ATTEMPT_MS * MS;
    char command[60];

    snprintf(command, sizeof(command), "SET %s 1\r\n", resp_tag(p->lane));
    if (l->fd < 0 && !link_open(l, p->host, RESP_PORT, NULL, until))
        return false;
    link_take(l, l->n);
    if (!link_send(l, command, strlen(command), until))
        return false;
    while (l->n == 0 || l->in[l->n - 1] != '\n')
        if (!link_fill(l, until))
            return false;
    return l->in[0] == '+';
}

static void *probe_redis(void *arg)
{
    struct link *l = mem_alloc(sizeof(*l));
    struct probe *p = arg;

    l->fd = -1;
    while (!trial.is_over) {
        unsigned host = p->host;

        end_attempt(p, set_key(l, p));
        if (p->host != host)
            link_close(l);
    }
    link_close(l);
    mem_free(l);
    return NULL;
}

static void *probe_kafka(void *arg)
{
    struct kafka *k = kafka_new(ATTEMPT_MS);
    struct batch_builder b = {0};
    struct probe *p = arg;

    while (!trial.is_over) {
        int64_t now_ms = (int64_t)time(NULL) * 1000, offset;

        batch_begin(&b, now_ms);
        batch_add(&b, now_ms, SLICE_NONE, SLICE_LIT("1"));
        end_attempt(p, kafka_produce(k, p->host, TOPIC, p->lane, batch_finish(&b), &offset) == 0);
    }
    batch_builder_fini(&b);
    kafka_free(k);
    return NULL;
}

/* Publishes one message, and waits for its confirm and its delivery. False: it was refused. */
static bool pass_message(struct amqp *c, const char *queue)
{
    static unsigned serial;
    bool confirmed = false, delivered = false;
    struct amqp_event e;
    char body[16];

    snprintf(body, sizeof(body), "%u", ++serial);
    amqp_publish(c, queue, body);
    CHECK(amqp_flush(c));
    while (!confirmed || !delivered) {
        if (amqp_next(c, SETTLE_MS, &e) != 1)
            world_fail("%s does not confirm and deliver: %s", queue, amqp_reason(c));
        if (e.kind == AMQP_CONFIRM && !e.positive)
            return false;
        confirmed |= e.kind == AMQP_CONFIRM;
        if (e.kind == AMQP_DELIVERY) {
            delivered |= strcmp(e.body, body) == 0;
            CHECK(amqp_ack(c, e.tag, false));
        }
    }
    return true;
}

/* Keeps one connection, to a node that does not fail. */
static void *probe_amqp(void *arg)
{
    struct probe *p = arg;
    unsigned gateway = 1 + (trial.victim + p->lane % (world.machines - 1)) % world.machines;
    struct amqp *c = amqp_open(gateway, SETTLE_MS);
    char queue[16];

    snprintf(queue, sizeof(queue), "probe%u", p->lane);
    CHECK(c != NULL && amqp_declare(c, queue, true) && amqp_confirm_select(c) && amqp_consume(c, queue));
    while (!trial.is_over)
        end_attempt(p, pass_message(c, queue));
    amqp_close(c);
    return NULL;
}

static void start_probes(void)
{
    static void *(*const run[PROTOCOLS])(void *arg) = {probe_redis, probe_kafka, probe_amqp};

    for (unsigned kind = 0; kind < PROTOCOLS; kind++) {
        for (unsigned i = 0; i < world.partitions; i++) {
            struct probe *p = &trial.probes[kind][i];

            *p = (struct probe){.lane = i, .host = 1};
            CHECK(pthread_create(&p->thread, NULL, run[kind], p) == 0);
        }
    }
    for (unsigned kind = 0; kind < PROTOCOLS; kind++)
        for (unsigned i = 0; i < world.partitions; i++)
            while (trial.probes[kind][i].succeeded_ns == 0)
                world_sleep_ms(PAUSE_MS);
}

static unsigned join_probes(enum protocol kind)
{
    uint64_t longest_ns = 0;

    for (unsigned i = 0; i < world.partitions; i++) {
        struct probe *p = &trial.probes[kind][i];

        longest_ns = MAX_OF(longest_ns, sched_now_ns() - p->succeeded_ns);
        CHECK(pthread_join(p->thread, NULL) == 0);
        longest_ns = MAX_OF(longest_ns, p->longest_gap_ns);
    }
    return (unsigned)(longest_ns / MS);
}

/* ---- failures ---- */

static bool is_controller(const struct machine *m)
{
    json_t *status = node_ask(m, "GOMSG cluster status");
    bool is = status != NULL && json_int(status, "controller") == json_int(status, "node_id");

    json_decref(status);
    return is;
}

/* A node that has returned gets its leaderships back after a few seconds. */
static struct machine *choose_victim(bool controller)
{
    for (unsigned waited_ms = 0; waited_ms < SETTLE_MS; waited_ms += 100) {
        struct machine *m = &world.machine[1 + sched_below(world.machines)];

        if (is_controller(m) == controller && !node_leads_nothing(m))
            return m;
        world_sleep_ms(100);
    }
    world_fail("no suitable node leads a partition");
}

static void run_trial(bool controller, bool pauses)
{
    struct machine *victim = choose_victim(controller);
    unsigned fenced = cluster_count_log_lines(FENCED_LINE);
    unsigned regained = cluster_count_log_lines(LEASE_REGAINED_LINE);
    unsigned ms[PROTOCOLS];

    trial.victim = victim->host;
    trial.has_failed = trial.is_over = false;
    start_probes();
    world_sleep_ms(WARM_UP_MS + sched_below(100));
    trial.has_failed = true;
    if (pauses)
        machine_pause(victim, true);
    else
        machine_kill(victim);
    world_sleep_ms(OBSERVE_MS);
    trial.is_over = true;
    for (unsigned kind = 0; kind < PROTOCOLS; kind++)
        ms[kind] = join_probes((enum protocol)kind);
    printf("%s %s: Redis %u ms, Kafka %u ms, AMQP %u ms\n", controller ? "controller" : "other node",
           pauses ? "paused" : "killed", ms[REDIS], ms[KAFKA], ms[AMQP]);
    if (MAX_OF(ms[REDIS], MAX_OF(ms[KAFKA], ms[AMQP])) >= LIMIT_MS)
        world_fail("the failover from %s took a second or more", victim->name);
    if (cluster_count_log_lines(LEASE_REGAINED_LINE) != regained)
        world_fail("a running node lost its lease when %s failed", victim->name);
    if (cluster_count_log_lines(FENCED_LINE) != fenced + 1)
        world_fail("not only %s was fenced", victim->name);
    if (pauses)
        machine_pause(victim, false);
    else
        machine_start(victim);
    faults_await_whole(SETTLE_MS, "after a failover");
}

static void form_cluster(void)
{
    struct kafka *k;

    world_make();
    world.kv_ack = ACK_SYNCED;
    world.default_acks = true;
    world.fsync_always = false;
    world.partitions = world.seeds = world.seed % 4 >= 2 ? MACHINES_MAX : 3;
    while (world.machines < world.seeds)
        world_add_machine();
    if (world.seed % 2 == 1)
        net_delay(ONE_WAY_NS, ONE_WAY_NS + 1);
    for (unsigned i = 1; i <= world.machines; i++)
        machine_start(&world.machine[i]);
    faults_await_whole(SETTLE_MS, "after its start");
    queues_add_user();
    k = kafka_new(SETTLE_MS);
    CHECK(kafka_create_topic(k, 1, TOPIC, world.partitions) == 0);
    kafka_free(k);
    faults_await_whole(SETTLE_MS, "with its topic");
}

void failover_times_run(void)
{
    form_cluster();
    run_trial(true, true);
    run_trial(true, false);
    run_trial(false, true);
    run_trial(false, false);
}
