/* The workload of ../shuffle.h on one partition, while leaders and followers take snapshots. Every reply is
 * checked, so a replica that replayed a step wrongly is found when it leads, or by its state hash. */
#include <pthread.h>

#include "base/mem.h"
#include "clients.h"
#include "resp_client.h"
#include "shuffle.h"
#include "world.h"

enum { LANE = 0, TIMEOUT_MS = 700, BURST = 8 };

/* Takes step ARGV[1] unless it was taken. Returns the step count and the elements under all names. */
static const char script[] =
    "local step, moved, pivot, length, bytes, names = unpack(ARGV) "
    "local function name(n) return KEYS[1] .. n % names end "
    "local function element(n) return n .. string.rep(' ', bytes - #tostring(n)) end "
    "local done = tonumber(redis.call('GET', KEYS[1]) or 0) "
    "if done == step - 1 then "
    "  if done == 0 then for i = 0, length - 1 do redis.call('RPUSH', name(0), element(i)) end end "
    "  redis.call('LREM', name(done), 1, element(moved)) "
    "  redis.call('LINSERT', name(done), 'BEFORE', element(pivot), element(moved)) "
    "  redis.call('RENAME', name(done), name(step)) "
    "  done = done + 1 "
    "end "
    "redis.call('SET', KEYS[1], done) " /* always, so that the reply to a retry waits for a commit too */
    "local reply = {done} "
    "for n = 1, names do "
    "  for _, e in ipairs(redis.call('LRANGE', name(n), 0, -1)) do reply[#reply + 1] = tonumber(e) end "
    "end "
    "return reply";

static pthread_t thread;
static unsigned acknowledged;

static void check(const redisReply *reply, unsigned step)
{
    unsigned order[SHUFFLE_LENGTH];

    if (reply->element[0]->integer != step)
        world_fail("the shuffled list is at step %lld instead of %u", reply->element[0]->integer, step);
    if (reply->elements != 1 + SHUFFLE_LENGTH)
        world_fail("the shuffled list has %zu elements after step %u", reply->elements - 1, step);
    shuffle_order(step, order);
    for (unsigned i = 0; i < SHUFFLE_LENGTH; i++) {
        if (reply->element[1 + i]->integer != order[i])
            world_fail("element %u of the shuffled list is wrong after step %u", i, step);
    }
}

static bool take_step(struct resp *c, char why[200])
{
    unsigned step = acknowledged + 1;
    redisReply *reply;

    if (resp_call(c, LANE, &reply, why, "EVAL %s 1 %sshuffle %u %u %u %d %d %d", script, resp_tag(LANE), step,
                  shuffle_moved(step), shuffle_pivot(step), SHUFFLE_LENGTH, SHUFFLE_ELEMENT_BYTES,
                  SHUFFLE_NAMES) != DONE)
        return false;
    check(reply, step);
    freeReplyObject(reply);
    acknowledged = step;
    sched_note("shuffle step %u: done", step);
    clients_note_done();
    return true;
}

static void *work(void *arg)
{
    struct resp *c = resp_new(TIMEOUT_MS, 2);
    char why[200];

    (void)arg;
    pthread_setname_np(pthread_self(), "shuffler");
    while (!clients_over()) {
        if (sched_below(3) == 0)
            mem_free(resp_verb(world.machine[1 + sched_below(world.machines)].name, "BGSAVE"));
        for (unsigned i = 0; i < BURST && take_step(c, why); i++)
            continue;
        world_sleep_ms(100 + sched_below(900));
    }
    resp_free(c);
    return NULL;
}

void shuffles_start(void)
{
    CHECK(pthread_create(&thread, NULL, work, NULL) == 0);
}

void shuffles_join(void)
{
    CHECK(pthread_join(thread, NULL) == 0);
}

void shuffles_judge(uint64_t until)
{
    struct resp *c = resp_new(5000, 0);
    char why[200];

    while (!take_step(c, why)) {
        if (sched_now_ns() > until)
            world_fail("the last step of the shuffled list, long after the last fault: %s", why);
        world_sleep_ms(100);
    }
    resp_free(c);
}
