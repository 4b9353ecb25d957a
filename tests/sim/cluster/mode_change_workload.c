/* Changes resp.mode back and forth, and cancels some changes. Keys that were durable before the first fault
 * must keep their values, and a deleted key must not return. A counter in each lane must count every
 * acknowledged increment once. As "modes-static", it has no counters and therefore allows a power loss on all
 * nodes without log.fsync: always. */
#include <jansson.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "clients.h"
#include "resp_client.h"
#include "world.h"

enum {
    LISTS = 4,
    ELEMENTS = 12,
    ELEMENT_BYTES = 4000,
    TIMEOUT_MS = 700,
    FSYNC_MS = 3000,
    CHANGE_MS_MAX = 800
};

enum { LANES_MAX = 64 };

static pthread_t thread, writer;
static struct counter {
    long long least, most; /* the bounds of its value */
} counters[LANES_MAX];

static void make_element(unsigned lane, unsigned list, unsigned index, char text[ELEMENT_BYTES])
{
    snprintf(text, ELEMENT_BYTES, "%u %u %*u", lane, list, ELEMENT_BYTES - 32, index);
}

static void push(struct resp *c, unsigned lane, unsigned list, unsigned index)
{
    char why[200], element[ELEMENT_BYTES];
    enum outcome outcome;
    redisReply *reply;

    make_element(lane, list, index, element);
    while ((outcome = resp_call(c, lane, &reply, why, "RPUSH %smodes%u %s", resp_tag(lane), list, element)) ==
           REFUSED)
        world_sleep_ms(50);
    if (outcome != DONE)
        world_fail("a write before the first fault: %s", why);
    freeReplyObject(reply);
}

void modes_make(void)
{
    struct resp *c = resp_new(5000, 0);

    for (unsigned lane = 0; lane < world.partitions; lane++)
        for (unsigned i = 0; i < LISTS * ELEMENTS; i++)
            push(c, lane, i / ELEMENTS, i % ELEMENTS);
    resp_free(c);
    world_sleep_ms(FSYNC_MS);
}

/* Reads the list as a write, which only its leader executes. False: there was no reply. */
static bool check_list(struct resp *c, unsigned lane, unsigned list, char why[200])
{
    char element[ELEMENT_BYTES];
    redisReply *reply;

    if (resp_call(c, lane, &reply, why, "EVAL %s 1 %smodes%u",
                  "#!lua\nreturn redis.call('lrange', KEYS[1], 0, -1)", resp_tag(lane), list) != DONE)
        return false;
    if (reply->elements != ELEMENTS)
        world_fail("list %u of lane %u has %zu elements", list, lane, reply->elements);
    for (unsigned i = 0; i < ELEMENTS; i++) {
        make_element(lane, list, i, element);
        if (strcmp(reply->element[i]->str, element) != 0)
            world_fail("element %u of list %u of lane %u has changed", i, list, lane);
    }
    freeReplyObject(reply);
    clients_note_done();
    return true;
}

static void set_mode(const char *mode)
{
    char verb[64];

    snprintf(verb, sizeof(verb), "GOMSG config set resp.mode %s", mode);
    sched_note("%s", verb);
    mem_free(resp_verb(world.machine[1 + sched_below(world.machines)].name, verb));
}

static void *work(void *arg)
{
    struct resp *c = resp_new(TIMEOUT_MS, 2);
    char why[200];

    (void)arg;
    for (bool primary = true; !clients_over(); primary = !primary) {
        set_mode(primary ? "primary" : "cluster");
        world_sleep_ms(sched_below(CHANGE_MS_MAX));
        for (unsigned lane = 0; lane < world.partitions && !clients_over(); lane++)
            (void)check_list(c, lane, (unsigned)sched_below(LISTS), why);
    }
    resp_free(c);
    return NULL;
}

static bool increment(struct resp *c, unsigned lane)
{
    struct counter *n = &counters[lane];
    redisReply *reply;
    char why[200];
    enum outcome outcome = resp_call(c, lane, &reply, why, "INCR %smodes", resp_tag(lane));

    n->most += outcome != REFUSED;
    if (outcome != DONE)
        return false;
    if (reply->integer <= n->least || reply->integer > n->most)
        world_fail("the counter of lane %u is %lld, not %lld to %lld", lane, reply->integer, n->least + 1,
                   n->most);
    n->least = reply->integer;
    freeReplyObject(reply);
    return true;
}

static void *write_counters(void *arg)
{
    struct resp *c = resp_new(TIMEOUT_MS, 2);

    (void)arg;
    while (!clients_over() && world_has_workload("modes"))
        world_sleep_ms(increment(c, (unsigned)sched_below(world.partitions)) ? sched_below(world.pace_ms)
                                                                             : 5);
    resp_free(c);
    return NULL;
}

void modes_start(void)
{
    CHECK(pthread_create(&writer, NULL, write_counters, NULL) == 0);
    CHECK(pthread_create(&thread, NULL, work, NULL) == 0);
}

static bool is_stable_in(const struct machine *m, const char *wanted, bool *ret_failed)
{
    char *text = resp_verb(m->name, "GOMSG keys mode");
    json_t *status = text == NULL ? NULL : json_loads(text, 0, NULL);
    const char *mode = "", *phase = "";
    bool is;

    (void)json_unpack(status, "{s:s, s:s}", "mode", &mode, "phase", &phase);
    is = strcmp(mode, wanted) == 0 && strcmp(phase, "stable") == 0;
    *ret_failed = strcmp(phase, "failed") == 0;
    json_decref(status);
    mem_free(text);
    return is;
}

/* A change that met a full disk has failed, and must be requested again. */
static void change_to(const char *mode, uint64_t until)
{
    bool failed;

    set_mode(mode);
    for (unsigned i = 1; i <= world.machines; i++) {
        while (!is_stable_in(&world.machine[i], mode, &failed)) {
            if (sched_now_ns() > until)
                world_fail("n%u is not in %s mode, long after the last fault", i, mode);
            set_mode(failed ? "auto" : mode);
            world_sleep_ms(300);
        }
    }
}

void modes_join(void)
{
    CHECK(pthread_join(thread, NULL) == 0);
    CHECK(pthread_join(writer, NULL) == 0);
}

/* Checks all lists but the first `deleted` ones, which must not exist, and then deletes one more. */
static void judge_lane(struct resp *c, unsigned lane, unsigned deleted, uint64_t until)
{
    char why[200] = "";

    for (unsigned list = 0; list < LISTS;) {
        redisReply *reply = NULL;

        if (sched_now_ns() > until)
            world_fail("the last read of lane %u, long after the last fault: %s", lane, why);
        if (!increment(c, lane) || (list >= deleted && !check_list(c, lane, list, why)) ||
            (list <= deleted &&
             resp_call(c, lane, &reply, why, "DEL %smodes%u", resp_tag(lane), list) != DONE)) {
            world_sleep_ms(20);
            continue;
        }
        if (list < deleted && reply->integer != 0)
            world_fail("the deleted list %u of lane %u has returned", list, lane);
        freeReplyObject(reply);
        list++;
    }
}

void modes_judge(uint64_t until)
{
    for (unsigned round = 0; round < 3; round++) {
        struct resp *c = resp_new(5000, 0);

        change_to(round == 1 ? "primary" : "cluster", until);
        for (unsigned lane = 0; lane < world.partitions; lane++)
            judge_lane(c, lane, round, until);
        resp_free(c);
    }
}
