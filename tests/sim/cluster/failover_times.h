/* --clients failover: measures in virtual time how long clients wait when a node is killed or paused. */
#ifndef GM_TESTS_SIM_FAILOVER_TIMES_H
#define GM_TESTS_SIM_FAILOVER_TIMES_H

/* The whole run, on the main thread. Odd seeds have a round trip of 5 ms. Seeds 2 and 3 of every four have
 * five nodes, the others three. */
void failover_times_run(void);

#endif
