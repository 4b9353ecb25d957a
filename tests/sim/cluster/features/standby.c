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
#include "os/net.h"

enum { WAIT_MS = 60000, POLL_MS = 100 };

static struct machine machines[3];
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
        char *text = resp_verb(m->name, verb);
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

static bool has_logged(const struct machine *m, const char *text)
{
    char path[32], line[2000];
    bool found = false;
    FILE *f;

    snprintf(path, sizeof(path), "%s.diag", m->name);
    f = fopen(path, "r");
    CHECK(f != NULL);
    while (fgets(line, sizeof(line), f) != NULL)
        found |= strstr(line, text) != NULL;
    fclose(f);
    return found;
}

/* Only a log that was being copied again excuses a refused promotion. */
static json_t *promote(void)
{
    json_t *result = ask(machines, "GOMSG link promote dr --force");
    bool was_copying = false;

    for (unsigned i = 0; i < world.standby_nodes; i++)
        was_copying |= has_logged(&machines[i], "the standby copies");
    if (result == NULL && was_copying) {
        sched_note("the standby has no consistent state, and catches up first");
        cut_link(false);
        await_answer(machines, "GOMSG link list", "following");
        world_sleep_ms(10000);
        result = ask(machines, "GOMSG link promote dr --force");
    }
    if (!json_is_true(json_object_get(result, "consistent")))
        world_fail("standby: the promotion fails");
    return result;
}

void standby_promote(void)
{
    const struct machine *former = &world.machine[1];
    json_t *result;

    await_healthy();
    result = promote();
    loss_note_restore(sched_now_ns() -
                      (uint64_t)(json_integer_value(json_object_get(result, "age_ms")) + 10) * 1000000);
    json_decref(result);
    inject_fault();
    await_healthy();
    cut_link(false);
    await_answer(former, "GOMSG link rejoin dr --discard", "");
    await_answer(former, "GOMSG link list", "following");
    await_answer(former, "GOMSG link switchover dr", "\"lossless\":true");
    await_answer(machines, "GOMSG link list", "following");
    for (unsigned i = 0; i < world.standby_nodes; i++) {
        if (!machine_stop(&machines[i], 30000000000u))
            world_fail("standby: %s does not stop cleanly", machines[i].name);
        disk_close(machines[i].disk, true);
    }
    machines_stopped = true;
    CHECK(pthread_join(thread, NULL) == 0);
    faults_await_whole(WAIT_MS, "after the switchover");
}
