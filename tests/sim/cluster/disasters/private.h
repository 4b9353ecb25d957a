/* Main thread. */
#ifndef GM_TESTS_SIM_DISASTERS_PRIVATE_H
#define GM_TESTS_SIM_DISASTERS_PRIVATE_H

#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "cluster/node_queries.h"

static inline bool contains(const char *text, const char *part)
{
    return strstr(text, part) != NULL;
}

static inline bool one_in(unsigned n)
{
    return sched_below(n) == 0;
}

/* ---- sites.c ---- */

enum site_state {
    SITE_EMPTY,       /* never used, or all its disks are lost */
    SITE_UNREACHABLE, /* given up for now, but it will return */
    SITE_UP,
};

struct site {
    enum site_state state;
    unsigned size;
    struct machine machines[MACHINES_MAX];
    char seeds[100]; /* empty: a standalone node */

    /* In the current disaster. */
    bool lost[MACHINES_MAX]; /* the disk that had the machine's node_id */
    unsigned lost_count;
    struct machine *stale; /* runs from an old copy of its lost disk; NULL: none */
};

/* What an administrator knows without asking a server. */
struct situation {
    struct site *production; /* the cluster that the applications are to use */
    struct site *other;
    uint64_t begun_ns;       /* of the disaster; all replicas were in sync then */
    uint64_t rolled_back_ns; /* when the source got its disks from `begun_ns` back; 0: it did not */
};

extern struct situation situation;

#define FOR_MACHINES(m, site)                                                                                \
    for (struct machine *m = (site)->machines; m < (site)->machines + (site)->size; m++)

void machine_init(struct machine *m, unsigned host, const char *seeds);
void sites_init(void);
/* Sets the number of machines and their seeds. */
void site_configure(struct site *s, unsigned size, bool standalone);
/* Starts the machines that are down; those with a lost disk only if `with_lost`. Returns how many. */
unsigned site_start(struct site *s, bool with_lost);
void site_stop(struct site *s, void (*stop)(struct machine *m));
void site_note_lost(struct site *s, const struct machine *m);
void site_destroy(struct site *s);
/* A running machine that has kept its disk. */
struct machine *site_survivor(struct site *s);
/* Whether all running machines are members, with all the replicas that they can have in sync. */
bool site_is_healthy(struct site *s);
/* Reads the node ids, and forgets the losses. */
void site_take_inventory(struct site *s);

/* ---- applications.c ---- */

/* All writes have the level world.kv_ack. The shovel takes orders from a third broker. */
void applications_init(bool with_shovel);
/* Creates what production lacks, and starts the writers. */
bool applications_define_shovel(void);
void applications_start(void);
void applications_stop(void);
/* Publishes to the third broker, if there is one. */
void applications_place_order(void);
/* Every writer must succeed, and production must have all writes whose loss was not allowed. */
void applications_verify(void);
void applications_allow_loss(uint64_t from_ns, uint64_t to_ns);
void applications_allow_lost_orders(uint64_t from_ns);
/* Allows the loss of all data that a message names, which must have at most `replicas_max` replicas. */
void applications_allow_named_loss(const char *message, unsigned replicas_max);

/* ---- advice.c ---- */

/* Runs a command of the operator's own accord, and follows the advice in its error. */
bool operator_run(struct site *s, const char *command);
/* Follows the first advice of `why writes` that applies, if any. */
void operator_restore_writes(struct site *s);
/* Follows the advice until the clusters that are up have no more problems. */
void operator_repair(void);

#endif
