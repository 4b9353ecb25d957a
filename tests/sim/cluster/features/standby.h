/* A standby cluster that follows the simulated one. Main thread. */
#ifndef GM_TESTS_SIM_FEATURES_STANDBY_H
#define GM_TESTS_SIM_FEATURES_STANDBY_H

/* Creates the link, and starts a thread that injects faults into the standby and finally cuts the link. */
void standby_start(void);
void standby_await_faults(void);
/* Promotes the standby. The simulated cluster then rejoins it and takes over again, so that the checkers find
 * the promoted state at the usual addresses. Further disasters follow, by the seed. */
void standby_promote(void);

#endif
