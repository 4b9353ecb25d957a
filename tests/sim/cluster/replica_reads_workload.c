/* Reads keys on every node, whatever its role. The leader always has them, so a replica may refuse but must never
 * answer nil. "replica-reads" combines with splits or modes. "replica-swaps" runs in primary mode and keeps
 * replacing the keys with SWAPDB. */
#include <pthread.h>
#include <stdio.h>

#include "clients.h"
#include "resp_client.h"
#include "world.h"

enum { KEYS = 48, TIMEOUT_MS = 700, FSYNC_MS = 3000, READ_PAUSE_MS_MAX = 12, SWAP_PAUSE_MS_MAX = 100 };
enum { LIVE_DB = 3, SPARE_DB = 4 };

static pthread_t readers[MACHINES_MAX + 1], swapper;
static unsigned reader_count;

static bool swaps(void)
{
    return world_has_workload("replica-swaps");
}

/* Between its commands, the live database is empty. A full disk refuses the whole transaction because of MSET,
 * whereas a script would fail alone. */
static bool replace_keys(struct resp *c)
{
    char commands[100 + KEYS * 20];
    size_t len = (size_t)snprintf(commands, sizeof(commands), "SELECT %d\r\nFLUSHDB\r\nSELECT %d\r\nMSET",
                                  LIVE_DB, SPARE_DB);

    for (unsigned key = 0; key < KEYS; key++)
        len += (size_t)snprintf(commands + len, sizeof(commands) - len, " replicated%u 1", key);
    snprintf(commands + len, sizeof(commands) - len, "\r\nSWAPDB %d %d\r\n", LIVE_DB, SPARE_DB);
    return resp_transaction(c, 0, commands, 5) == DONE;
}

void replica_reads_make(void)
{
    struct resp *c = resp_new(5000, 0);

    while (swaps() && !replace_keys(c))
        world_sleep_ms(5);
    for (unsigned key = 0; key < KEYS && !swaps(); key++) {
        redisReply *reply;
        char why[200];

        while (resp_call(c, 0, &reply, why, "SET replicated%u 1", key) != DONE)
            world_sleep_ms(5);
        freeReplyObject(reply);
    }
    resp_free(c);
    world_sleep_ms(FSYNC_MS);
}

/* False: the node has refused. */
static bool check_key(struct resp *c, unsigned host, unsigned number)
{
    redisReply *reply;
    char key[32];

    snprintf(key, sizeof(key), "replicated%u", number);
    reply = resp_read_replica(c, host, swaps() ? LIVE_DB : 0, key);
    if (reply == NULL)
        return false;
    if (reply->type != REDIS_REPLY_STRING)
        world_fail("n%u answers nil for %s, which its leader always had", host, key);
    freeReplyObject(reply);
    clients_note_done();
    return true;
}

static void *read_keys(void *machine)
{
    struct resp *c = resp_new(TIMEOUT_MS, 0);

    for (; !clients_over(); world_sleep_ms(1 + sched_below(READ_PAUSE_MS_MAX)))
        (void)check_key(c, ((const struct machine *)machine)->host, (unsigned)sched_below(KEYS));
    resp_free(c);
    return NULL;
}

static void *swap_keys(void *arg)
{
    struct resp *c = resp_new(TIMEOUT_MS, 2);

    (void)arg;
    for (; swaps() && !clients_over(); world_sleep_ms(1 + sched_below(SWAP_PAUSE_MS_MAX)))
        (void)replace_keys(c);
    resp_free(c);
    return NULL;
}

void replica_reads_start(void)
{
    reader_count = world.machines;
    for (unsigned host = 1; host <= reader_count; host++)
        CHECK(pthread_create(&readers[host], NULL, read_keys, &world.machine[host]) == 0);
    CHECK(pthread_create(&swapper, NULL, swap_keys, NULL) == 0);
}

void replica_reads_join(void)
{
    for (unsigned host = 1; host <= reader_count; host++)
        CHECK(pthread_join(readers[host], NULL) == 0);
    CHECK(pthread_join(swapper, NULL) == 0);
}

/* Refusing is safe, but must end: a follower serves each key again. */
void replica_reads_judge(uint64_t until)
{
    struct resp *c = resp_new(TIMEOUT_MS, 0);

    for (unsigned key = 0; key < KEYS;) {
        unsigned serving = 0;

        for (unsigned host = 1; host <= world.machines; host++)
            serving += check_key(c, host, key);
        if (serving >= MIN_OF(world.machines, 2u))
            key++;
        else if (sched_now_ns() > until)
            world_fail("%u nodes serve replicated%u, long after the last fault", serving, key);
        else
            world_sleep_ms(100);
    }
    resp_free(c);
}
