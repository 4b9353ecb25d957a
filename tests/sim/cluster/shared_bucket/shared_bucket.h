/* The workload "shared-bucket": several clusters keep their tiered topics in one bucket.
 *
 *   steps.c      what happens, and the final checks     histories.c   the topics' records and their checker
 *   clusters.c   the clusters' machines and commands */
#ifndef GM_TESTS_SIM_SHARED_BUCKET_H
#define GM_TESTS_SIM_SHARED_BUCKET_H

/* A whole run, in place of world_make and the other workloads. */
void shared_bucket_run(void);

#endif
