/* Selects and runs the feature workloads. Main thread. */
#ifndef GM_TESTS_SIM_FEATURES_RUNNER_H
#define GM_TESTS_SIM_FEATURES_RUNNER_H

#include <stdbool.h>

/* Selects those that --clients names, and a random subset for "features". False: it names none. */
bool features_select(void);
/* Prints a value of --clients for each workload, one per line. */
void features_print_workloads(void);
bool feature_is_selected(const char *name);
/* Whether a workload waits for a wall-clock deadline, which a clock jump could postpone beyond the run. */
bool features_use_timers(void);
void features_start(void);
/* Stops the workloads and verifies them. The cluster is healthy again. */
void features_judge(void);
/* If the run took backups, restores the last one and verifies the workloads again. */
void features_judge_backup(void);

#endif
