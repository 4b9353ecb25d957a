/* What faults.c shares with the files that implement further faults. Main thread. */
#ifndef GM_TESTS_SIM_FAULTS_PRIVATE_H
#define GM_TESTS_SIM_FAULTS_PRIVATE_H

#include "world.h"

/* ---- faults.c ---- */

void fault_kill(struct machine *m);
void fault_stop(struct machine *m);
void fault_grow(struct machine *m);
/* Cuts the power of all machines. They restart within two seconds. */
void faults_cut_all_power(uint64_t stalled_ms);
/* Whether the run's checkers know what that may lose. */
bool faults_may_cut_all_power(void);
/* Whether a node is down, paused or isolated. */
bool faults_are_active(void);
/* Whether all machines run and report every replica in sync. */
bool faults_all_in_sync(void);
/* Whether that holds, and no fault or maintenance is in progress. Cancels pending deaths in disk calls. */
bool faults_are_absent(void);
/* A replica may have lost data. No power or disk fails until all replicas are in sync again. */
void faults_note_data_loss(void);
/* Sleeps without injecting faults. Nodes restart and the operator acts meanwhile. */
void faults_wait_ms(uint64_t ms);

/* ---- corruption_faults.c ---- */

void fault_flip_bit(struct machine *m);
void fault_truncate_file(struct machine *m);
void fault_flip_bit_and_cut_all_power(struct machine *m);

/* ---- maintenance_faults.c ---- */

/* These begin an operation, unless one is in progress. */
void fault_drain(struct machine *m);
void fault_decommission(struct machine *m);
bool maintenance_in_progress(void);
/* Continues the operation. Until world.healed, it also kills nodes. */
void maintenance_step(void);
/* Returns true if the node has exited because it was decommissioned. The caller restarts it. */
bool maintenance_handle_exit(struct machine *m);

#endif
