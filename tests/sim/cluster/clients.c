#include "clients.h"

#include <stdio.h>
#include <string.h>

#include "world.h"

enum { JUDGE_S = 60 };
enum { DRAWN_KINDS = 4 }; /* the others run only by name */

static const struct kind {
    const char *name;
    void (*make)(void), (*start)(void), (*join)(void), (*judge)(uint64_t until);
} kinds[] = {
    {"keys", NULL, keys_start, keys_join, keys_judge},
    {"topics", topics_make, topics_start, topics_join, topics_judge},
    {"queues", queues_make, queues_start, queues_join, queues_judge},
    {"shuffles", NULL, shuffles_start, shuffles_join, shuffles_judge},
    {"backlogs", backlogs_make, backlogs_start, backlogs_join, backlogs_judge}, /* costly: only by name */
    {"cache", NULL, cache_start, cache_join, cache_judge}, /* keys may be lost: only by name */
    {"primary-quorum", NULL, primary_start, primary_join, primary_judge},
    {"primary-leader", NULL, primary_start, primary_join, primary_judge},
    {"replica-reads", replica_reads_make, replica_reads_start, replica_reads_join, replica_reads_judge},
    {"replica-swaps", replica_reads_make, replica_reads_start, replica_reads_join, replica_reads_judge},
    {"search", search_make, search_start, search_join, search_judge},
    {"modes", modes_make, modes_start, modes_join, modes_judge},
    {"modes-static", modes_make, modes_start, modes_join, modes_judge},
    {"splits", splits_make, splits_start, splits_join, splits_judge},
    {"splits-static", splits_make, splits_start, splits_join, splits_judge},
};

static unsigned wanted; /* bit i: kinds[i] */
static bool over;
static uint64_t done;

bool clients_over(void)
{
    return over;
}

void clients_note_done(void)
{
    done++;
}

uint64_t clients_done(void)
{
    return done;
}

void clients_print_workloads(void)
{
    puts("splits,replica-reads");
    puts("modes,replica-reads");
    puts("splits,search");
    puts("modes,search");
    /* Backlogs alone leave the disks idle, so a node could not notice the fault that stalls its fsyncs. */
    for (unsigned i = 0; i < ARRAY_LEN(kinds); i++)
        if (strcmp(kinds[i].name, "replica-reads") != 0)
            printf("%s%s\n", kinds[i].name, kinds[i].start == backlogs_start ? ",keys" : "");
}

void clients_start(void)
{
    wanted = 1 + (unsigned)sched_below((1u << DRAWN_KINDS) - 1);
    for (unsigned i = 0; i < ARRAY_LEN(kinds); i++) {
        if (world.clients != NULL)
            wanted = (wanted & ~(1u << i)) | (unsigned)world_listed(world.clients, kinds[i].name) << i;
        if ((wanted >> i & 1) == 0)
            continue;
        sched_note("this run uses %s", kinds[i].name);
        if (kinds[i].make != NULL)
            kinds[i].make();
        kinds[i].start();
    }
}

void clients_judge(void)
{
    uint64_t until;

    over = true;
    for (unsigned i = 0; i < ARRAY_LEN(kinds); i++) {
        if (wanted >> i & 1)
            kinds[i].join();
    }
    until = sched_now_ns() + JUDGE_S * 1000000000ull;
    for (unsigned i = 0; i < ARRAY_LEN(kinds); i++) {
        if (wanted >> i & 1)
            kinds[i].judge(until);
    }
}
