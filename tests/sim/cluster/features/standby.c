#include "standby.h"

#include <jansson.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>

#include "cluster/allowed_loss.h"
#include "cluster/faults.h"
#include "cluster/resp_client.h"
#include "cluster/world.h"
#include "base/check.h"
#include "base/mem.h"
#include "feature.h"
#include "os/net.h"
#include "small_topics.h"

enum { WAIT_MS = 60000, POLL_MS = 100, DISASTERS = 2, ORDERS = 10 };

static struct machine machines[5];
static struct workload orders, test_orders;
static pthread_t thread;
static bool faults_ended, machines_stopped;

static json_t *ask(const struct machine *m, const char *verb)
{
    char *text = resp_verb(m->name, verb);
    json_t *answer = text == NULL ? NULL : json_loads(text, 0, NULL);

    mem_free(text);
    return answer;
}

static void await_answer(const struct machine *m, const char *verb, const char *expected)
{
    for (unsigned ms = 0;; ms += POLL_MS) {
        /* A switchover cannot be repeated, and also waits as long as the controller's clock is behind. */
        char *text = resp_verb_or_error(m->name, verb, WAIT_MS, NULL);
        bool found = text != NULL && strstr(text, expected) != NULL;

        if (!found && ms > WAIT_MS)
            world_fail("standby: %s on %s answers %s", verb, m->name, text == NULL ? "with an error" : text);
        mem_free(text);
        if (found)
            return;
        world_sleep_ms(POLL_MS);
    }
}

static void await_healthy(void)
{
    for (unsigned i = 0; i < world.standby_nodes; i++)
        await_answer(&machines[i], "GOMSG cluster health", "\"healthy\":true");
}

static void cut_link(bool cut)
{
    sched_note("the link is %s", cut ? "cut" : "restored");
    for (unsigned i = 0; i < world.standby_nodes; i++) {
        for (unsigned host = 1; host <= MACHINES_MAX; host++) {
            net_cut(machines[i].host, host, cut);
            net_cut(host, machines[i].host, cut);
        }
    }
}

static void restart(unsigned first, unsigned count, void (*stop)(struct machine *m))
{
    for (unsigned i = first; i < first + count; i++)
        stop(&machines[i]);
    world_sleep_ms(sched_below(1000));
    for (unsigned i = first; i < first + count; i++)
        machine_start(&machines[i]);
}

static void inject_fault(void)
{
    switch (sched_below(5)) {
    case 0:
        restart((unsigned)sched_below(world.standby_nodes), 1, machine_kill);
        break;
    case 1:
        restart(0, world.standby_nodes, machine_cut_power);
        break;
    default:
        break;
    }
}

static void *run_faults(void *arg)
{
    pthread_setname_np(pthread_self(), "standby");
    do {
        inject_fault();
        world_sleep_ms(sched_below(2500));
    } while (!world.healed && sched_below(3) != 0);
    cut_link(true);
    inject_fault();
    faults_ended = true;
    while (!machines_stopped) /* a node is killed when the thread that started it exits */
        world_sleep_ms(POLL_MS);
    return arg;
}

void standby_start(void)
{
    world.standby_nodes = sched_below(2) == 0 ? 1 : 3;
    if (world_has_workload("topic-moves") && sched_below(2) == 0)
        world.standby_nodes = ARRAY_LEN(machines); /* the homes of a log are on different nodes */
    for (unsigned i = 0; i < world.standby_nodes; i++) {
        struct machine *m = &machines[i];

        *m = (struct machine){.host = STANDBY_HOST + i, .powered = true};
        snprintf(m->name, sizeof(m->name), "s%c", '1' + i);
        m->disk = disk_open(m->name);
        disk_format(m->disk, sched_below(1000000));
        machine_start(m);
    }
    await_healthy();
    await_answer(machines, "GOMSG link create dr 10.0.0.1:9001", "");
    await_answer(machines, "GOMSG link list", "following");
    CHECK(pthread_create(&thread, NULL, run_faults, NULL) == 0);
}

void standby_await_faults(void)
{
    while (!faults_ended)
        world_sleep_ms(POLL_MS);
}

static unsigned count_logged(const struct machine *m, const char *text)
{
    char path[32], line[2000];
    unsigned found = 0;
    FILE *f;

    snprintf(path, sizeof(path), "%s.diag", m->name);
    f = fopen(path, "r");
    CHECK(f != NULL);
    while (fgets(line, sizeof(line), f) != NULL)
        found += strstr(line, text) != NULL;
    fclose(f);
    return found;
}

static unsigned count_copies(void)
{
    unsigned count = 0;

    for (unsigned i = 0; i < world.standby_nodes; i++)
        count += count_logged(&machines[i], "the standby copies");
    return count;
}

/* Only a log that was being copied again excuses a refused promotion. */
static json_t *promote(void)
{
    json_t *result = ask(machines, "GOMSG link promote dr --force");

    if (result == NULL && count_copies() != 0) {
        sched_note("the standby has no consistent state, and catches up first");
        cut_link(false);
        await_answer(machines, "GOMSG link list", "following");
        world_sleep_ms(10000);
        result = ask(machines, "GOMSG link promote dr --force");
    }
    return result;
}

/* Allows the loss that a promotion has announced. */
static void note_promotion(json_t *result)
{
    if (!json_is_true(json_object_get(result, "consistent")))
        world_fail("standby: the promotion fails");
    loss_note_restore(sched_now_ns() -
                      (uint64_t)(json_integer_value(json_object_get(result, "age_ms")) + 10) * 1000000);
    json_decref(result);
}

/* Waits for a recovery point from after this call. */
static void catch_up(const struct machine *m)
{
    for (json_int_t ms = 0, lag_us = INT64_MAX; lag_us / 1000 + POLL_MS >= ms; ms += POLL_MS) {
        json_t *rows = ask(m, "GOMSG link list");

        lag_us = INT64_MAX;
        (void)json_unpack(rows, "[{s:I}]", "lag_us", &lag_us);
        if (ms > WAIT_MS)
            world_fail("standby: %s does not catch up: %s", m->name,
                       rows == NULL ? "no answer" : json_dumps(rows, 0));
        json_decref(rows);
        world_sleep_ms(POLL_MS);
    }
}

static void await_advice(const struct machine *m, const char *command)
{
    char advice[100];

    snprintf(advice, sizeof(advice), "gomsgctl %s", command);
    await_answer(m, "GOMSG why link", advice);
}

static void fail_back(void)
{
    const struct machine *former = &world.machine[1];

    await_advice(former, "link rejoin dr");
    await_answer(former, "GOMSG link rejoin dr --discard", "");
    await_answer(former, "GOMSG link list", "following");
    await_answer(former, "GOMSG link switchover dr", "\"lossless\":true");
    await_answer(machines, "GOMSG link list", "following");
}

/* ---- disasters: each begins and ends with a healthy link ---- */

static void each_source_node(void (*fn)(struct machine *m))
{
    for (unsigned i = 1; i <= world.machines; i++)
        fn(&world.machine[i]);
}

static void start_source(void)
{
    each_source_node(machine_start);
    faults_await_whole(WAIT_MS, "after its restart");
}

/* Commands run on the first node. NULL: there is no other. */
static struct machine *kill_standby_node(void)
{
    struct machine *m = world.standby_nodes == 1 ? NULL : &machines[1 + sched_below(world.standby_nodes - 1)];

    if (m != NULL)
        machine_kill(m);
    return m;
}

static void lose_standby_node(void)
{
    struct machine *m = kill_standby_node();

    if (m == NULL)
        return;
    small_topics_write();
    catch_up(machines);
    if (sched_below(2) == 0)
        machine_new_disk(m);
    machine_start(m);
}

static void trim_ahead_of_standby(void)
{
    unsigned copies = count_copies();

    cut_link(true);
    small_topics_write();
    small_topics_trim();
    world_sleep_ms(sched_below(2000));
    cut_link(false);
    catch_up(machines);
    if (count_copies() != copies)
        world_fail("standby: trimming at the source costs the recovery point");
}

/* To the standby's first node, once it accepts writes. */
static bool publish_order(struct workload *w, const char *queue)
{
    if (w->publisher == NULL && ((w->publisher = amqp_open(STANDBY_HOST, FEATURE_TIMEOUT_MS)) == NULL ||
                                 !amqp_confirm_select(w->publisher))) {
        queue_disconnect(&w->publisher);
        return false;
    }
    return items_end(&w->items, queue_write(w, "", queue, "", items_begin(&w->items)));
}

static void publish_orders(struct workload *w, const char *queue)
{
    w->items.name = queue;
    w->items.level = ACK_SYNCED;
    for (unsigned i = 0; i < ORDERS; i++)
        SETUP(publish_order(w, queue));
    queue_disconnect(&w->publisher);
}

static void run_drill(void)
{
    await_answer(machines, "GOMSG link drill dr", "\"consistent\":true");
    publish_orders(&test_orders, "test-orders");
    small_topics_write();
    inject_fault();
    await_advice(&world.machine[1], "link rejoin dr --discard on the drill's cluster");
    if (ask(&world.machine[1], "GOMSG link rejoin dr --discard") != NULL)
        world_fail("standby: production is discarded during a drill");
    await_answer(machines, "GOMSG link rejoin dr --discard", "");
}

static void roll_source_back(void)
{
    uint64_t copied_ns = sched_now_ns();

    each_source_node(machine_kill);
    each_source_node(machine_keep_disk);
    start_source();
    small_topics_write();
    catch_up(machines);
    each_source_node(machine_kill);
    each_source_node(machine_old_disk);
    start_source();
    if (sched_below(2) == 0) {
        await_advice(machines, "link rejoin dr --discard");
        await_answer(machines, "GOMSG link rejoin dr --discard", "");
        loss_note_restore(copied_ns);
    } else {
        await_advice(machines, "link promote dr --force");
        note_promotion(ask(machines, "GOMSG link promote dr --force"));
        fail_back();
    }
}

/* The promoted cluster is also the other broker of the shovel, so a returning source could take its orders. */
static void lose_source(void)
{
    struct machine *down;

    feature_admin("GOMSG definitions import "
                  "{\"parameters\":[{\"vhost\":\"/\",\"component\":\"shovel\",\"name\":\"orders\","
                  "\"value\":{\"src-uri\":\"amqp://"
                  "rig:rig@10.0.0.8\",\"src-queue\":\"new-orders\",\"dest-uri\":\"amqp://\","
                  "\"dest-queue\":\"orders\",\"reconnect-delay\":1}}]}");
    catch_up(machines);
    small_topics_write();
    each_source_node(machine_kill);
    down = sched_below(2) == 0 ? kill_standby_node() : NULL;
    world_sleep_ms(3000);
    await_advice(machines, "link promote dr");
    note_promotion(ask(machines, "GOMSG link promote dr"));
    if (down != NULL)
        machine_start(down);
    start_source();
    world_sleep_ms(2000);
    publish_orders(&orders, "new-orders");
    fail_back();
}

static bool has_only_real_orders(void)
{
    struct view real = {.items = &orders.items, .name = "the queues", .allows_duplicates = true};
    struct view test = {.items = &test_orders.items, .name = "the queue"};

    if (!queue_read("test-orders", "", &test) || !queue_read("new-orders", "", &real) ||
        !queue_read("orders", "", &real))
        return false;
    if (test.count != 0)
        world_fail("standby: messages of a drill have reached production");
    return orders.items.count == 0 || view_is_complete(&real);
}

static void settle(void)
{
    faults_await_whole(WAIT_MS, "between disasters");
    small_topics_write();
    catch_up(machines);
    await_healthy();
}

/* The last one replaces the source's data with the standby's, which the checkers then read. */
static void run_disasters(void)
{
    static void (*const disasters[])(void) = {lose_standby_node, trim_ahead_of_standby, run_drill,
                                              roll_source_back};

    settle();
    queue_create("orders", ACK_SYNCED, "");
    queue_create("new-orders", ACK_SYNCED, "");
    queue_create("test-orders", ACK_SYNCED, "");
    catch_up(machines);
    for (unsigned i = 0; i < DISASTERS; i++) {
        unsigned drawn = (unsigned)sched_below(ARRAY_LEN(disasters));

        sched_note("disaster %u begins", drawn);
        disasters[drawn]();
        settle();
    }
    lose_source();
    small_topics_verify("after the disasters");
    for (unsigned ms = 0; !has_only_real_orders(); ms += 1000) {
        if (ms > WAIT_MS)
            world_fail("standby: %s", feature_pending_reason());
        world_sleep_ms(1000);
    }
}

void standby_promote(void)
{
    await_healthy();
    note_promotion(promote());
    inject_fault();
    await_healthy();
    cut_link(false);
    fail_back();
    run_disasters();
    for (unsigned i = 0; i < world.standby_nodes; i++) {
        if (!machine_stop(&machines[i], 30000000000u))
            world_fail("standby: %s does not stop cleanly", machines[i].name);
        disk_close(machines[i].disk, true);
    }
    machines_stopped = true;
    CHECK(pthread_join(thread, NULL) == 0);
    faults_await_whole(WAIT_MS, "after the switchover");
}
