/* The workload "operator": disasters in random order, each repaired by following the server's advice.
 *
 *   disasters.c   what happens                   advice.c         the operator
 *   sites.c       the two clusters' machines     applications.c   the writers and their checker */
#ifndef GM_TESTS_SIM_DISASTERS_H
#define GM_TESTS_SIM_DISASTERS_H

/* A whole run, in place of world_make and the other workloads. */
void disasters_run(void);

#endif
