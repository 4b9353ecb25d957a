/* Threads that use the cluster while it is hurt, and what they learn. Each kind has its file: keys_workload.c,
 * topics_workload.c, queues_workload.c. Main thread, if nothing else is said. */
#ifndef GM_TESTS_SIM_CLIENTS_H
#define GM_TESTS_SIM_CLIENTS_H

#include <stdbool.h>
#include <stdint.h>

/* Prints a value of --clients for each kind, one per line. */
void clients_print_workloads(void);
void clients_start(void);
/* Operations that were done since the run began. */
uint64_t clients_done(void);
/* Ends them, reads everything back, and judges it. The cluster is whole again. */
void clients_judge(void);

/* ---- the clients' side: any thread ---- */

bool clients_over(void); /* time to end */
void clients_note_done(void);

/* What a kind has: threads that run until clients_over; reading back and judging, until that time. */
void keys_start(void);
void keys_join(void);
void keys_judge(uint64_t until);
void shuffles_start(void);
void shuffles_join(void);
void shuffles_judge(uint64_t until);
void cache_start(void);
void cache_join(void);
void cache_judge(uint64_t until);
void primary_start(void);
void primary_join(void);
void primary_judge(uint64_t until);
void search_make(void);
void search_start(void);
void search_join(void);
void search_judge(uint64_t until);
void modes_make(void);
void modes_start(void);
void modes_join(void);
void modes_judge(uint64_t until);
void splits_make(void);
void splits_start(void);
void splits_join(void);
void splits_judge(uint64_t until);

void replica_reads_make(void);
void replica_reads_start(void);
void replica_reads_join(void);
void replica_reads_judge(uint64_t until);
void topics_make(void);
void topics_start(void);
void topics_join(void);
void topics_judge(uint64_t until);
void backlogs_make(void);
void backlogs_start(void);
void backlogs_join(void);
void backlogs_judge(uint64_t until);

void queues_add_user(void);
void queues_make(void);
void queues_start(void);
void queues_join(void);
void queues_judge(uint64_t until);

#endif
