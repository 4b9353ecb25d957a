/* Performs the manual repairs of docs/operate/cluster.md ("Repair"). It acts only in states for which the docs
 * require that, so a cluster that should recover by itself still has to. Main thread. */
#ifndef GM_TESTS_SIM_OPERATOR_H
#define GM_TESTS_SIM_OPERATOR_H

#include "world.h"

enum { EXIT_REMOVED = 3 }; /* of gomsgd */

/* The faults report what they did. Each machine's node_id must be current. */
void operator_note_corruption(const struct machine *m, const char *path);
void operator_note_lost_disk(const struct machine *m);
void operator_note_old_disk(const struct machine *m);
void operator_note_total_power_failure(void);
/* All disks were replaced, and node ids are assigned anew. */
void operator_note_restore(void);
/* The machine whose disk may still have a corrupt file, or NULL. */
struct machine *operator_corrupt_machine(void);

/* Returns true if the node refused to start for a documented reason, and now has an empty disk. The caller
 * restarts it. */
bool operator_handle_exit(struct machine *m);
/* Looks for states that need a repair, and repairs them. Call it only while no node is paused or isolated,
 * and all nodes that still have their disks run. */
void operator_step(void);
/* Runs `cluster recover --accept-loss` on the only node that still has its disk. */
void operator_recover_cluster(const struct machine *survivor);

#endif
