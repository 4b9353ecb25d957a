/* Runs gomsgctl's backup and restore code in the simulation. Main thread. */
#ifndef GM_TESTS_SIM_FEATURES_BACKUP_RESTORE_H
#define GM_TESTS_SIM_FEATURES_BACKUP_RESTORE_H

#include "cluster/world.h"

/* `gomsgctl backup`, `backup verify` and `restore`. A bucket keeps one backup, like a directory. */
bool backup_write(char *path);
bool backup_verify_at(char *path);
void backup_restore_to(const char *path, struct machine *m);

/* Takes a backup, and starts a thread that updates it until the faults are over. */
void backups_start(void);
void backups_join(void);
/* Updates the backup while topics with one replica may be offline. Call backups_restore next. */
void backups_take_with_node_down(void);
/* Replaces the cluster with one restored from the last successful backup. By the seed, its first node takes writes
 * as a standalone node before it grows. */
void backups_restore(void);

#endif
