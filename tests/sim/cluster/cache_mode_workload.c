/* Cache mode, switched off and on during the run. One client appends ascending numbers to a list in each
 * partition. A list may lose acknowledged elements only all at once, and only when a leader has reported that
 * its cache starts empty. faults.c compares the replicas. At the end, all nodes but one restart, which must
 * lose nothing. Runs only when --clients names it. */
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "clients.h"
#include "faults.h"
#include "resp_client.h"
#include "world.h"

enum { LANES_MAX = 64, PUSHES_MAX = 20000, TIMEOUT_MS = 700, SWITCH_EVERY = 150, RECOVERY_MS = 60000 };

static struct lane {
    uint8_t outcomes[PUSHES_MAX]; /* by the number pushed */
    unsigned count;
} lanes[LANES_MAX];
static pthread_t thread;

static void switch_mode(void)
{
    const char *verb =
        sched_below(3) == 0 ? "GOMSG config set kv.persistence log" : "GOMSG config set kv.persistence none";

    sched_note("%s", verb);
    mem_free(resp_verb(world.machine[1 + sched_below(world.machines)].name, verb));
}

static void *work(void *arg)
{
    struct resp *c = resp_new(TIMEOUT_MS, 2);

    (void)arg;
    for (unsigned pushes = 0; !clients_over() && pushes < PUSHES_MAX; pushes++) {
        unsigned index = (unsigned)sched_below(world.partitions);
        struct lane *l = &lanes[index];
        redisReply *reply;
        char why[200];
        enum outcome outcome =
            resp_call(c, index, &reply, why, "RPUSH %scache %u", resp_tag(index), l->count);

        l->outcomes[l->count++] = (uint8_t)outcome;
        freeReplyObject(reply);
        if (outcome == DONE)
            clients_note_done();
        if (sched_below(SWITCH_EVERY) == 0)
            switch_mode();
        world_sleep_ms(outcome == DONE ? 1 + sched_below(world.pace_ms) : 30);
    }
    resp_free(c);
    return NULL;
}

void cache_start(void)
{
    CHECK(pthread_create(&thread, NULL, work, NULL) == 0);
}

void cache_join(void)
{
    CHECK(pthread_join(thread, NULL) == 0);
}

static bool was_reported_empty(unsigned partition)
{
    char path[32], line[1000], report[64];
    bool found = false;

    snprintf(report, sizeof(report), "the cache starts empty\" partition=%u\n", partition);
    for (unsigned i = 1; i <= world.machines && !found; i++) {
        FILE *f;

        snprintf(path, sizeof(path), "%s.diag", world.machine[i].name);
        f = fopen(path, "re");
        CHECK(f != NULL);
        while (!found && fgets(line, sizeof(line), f) != NULL)
            found = strstr(line, report) != NULL;
        fclose(f);
    }
    return found;
}

static void judge_list(unsigned index, const redisReply *list)
{
    const struct lane *l = &lanes[index];
    bool present[PUSHES_MAX] = {0}, may_lack = was_reported_empty(index);

    for (size_t i = 0; i < list->elements; i++) {
        unsigned long n = strtoul(list->element[i]->str, NULL, 10);

        if (n >= l->count || l->outcomes[n] == REFUSED || present[n])
            world_fail("the cache of partition %u has %lu twice, or although it was refused", index, n);
        present[n] = true;
    }
    for (unsigned n = 0; n < l->count; n++) {
        if (l->outcomes[n] != DONE)
            continue;
        if (!present[n] && !may_lack)
            world_fail("the cache of partition %u has lost %u", index, n);
        may_lack = !present[n];
    }
}

/* Returns the total length of the lists. */
static size_t judge_lists(uint64_t until)
{
    struct resp *c = resp_new(5000, 0);
    size_t total = 0;

    for (unsigned i = 0; i < world.partitions; i++) {
        redisReply *list;
        char why[200];

        while (resp_call(c, i, &list, why, "LRANGE %scache 0 -1", resp_tag(i)) != DONE) {
            if (sched_now_ns() > until)
                world_fail("the last read of the cache, long after the last fault: %s", why);
            world_sleep_ms(100);
        }
        judge_list(i, list);
        total += list->elements;
        freeReplyObject(list);
    }
    resp_free(c);
    return total;
}

static void restart_the_others_and_stall(struct machine *survivor)
{
    mem_free(resp_verb(survivor->name, "GOMSG config set kv.persistence none"));
    world_sleep_ms(2000);
    faults_await_whole(RECOVERY_MS, "before two cache nodes restart");
    for (unsigned i = 1; i <= world.machines; i++)
        if (&world.machine[i] != survivor)
            machine_kill(&world.machine[i]);
    for (unsigned i = 1; i <= world.machines; i++)
        if (&world.machine[i] != survivor)
            machine_start(&world.machine[i]);
    world_sleep_ms(sched_below(1 + sched_below(1500)));
    machine_pause(survivor, true);
    world_sleep_ms(3000 + sched_below(1500)); /* less than cluster.replace_after */
    machine_pause(survivor, false);
    faults_await_whole(RECOVERY_MS, "after two cache nodes restarted");
}

void cache_judge(uint64_t until)
{
    size_t total = judge_lists(until);

    if (world.machines != 3) /* with more, the survivor lacks some partitions */
        return;
    restart_the_others_and_stall(&world.machine[1 + sched_below(world.machines)]);
    if (judge_lists(sched_now_ns() + RECOVERY_MS * UINT64_C(1000000)) != total)
        world_fail("the cache has lost keys although one node kept running");
}
