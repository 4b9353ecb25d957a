/* Compare-and-set for topology commands. A command built from a view could undo later changes. When a guard
 * precedes it, it is applied only if its subject is unchanged since that view. Otherwise it fails with
 * ERR_MISMATCH, and the proposer's view is then new enough to rebuild it. Pure; any thread.
 *
 *   GUARD   u8 subject | lslice key | lslice expected state of the subject | another command */
#ifndef GM_CLUSTER_TOPOLOGY_PRECONDITION_H
#define GM_CLUSTER_TOPOLOGY_PRECONDITION_H

#include "cluster/topology/topology.h"

/* The numbers are in the Raft log. */
enum topo_subject {
    TOPO_OF_SETTING = 1,    /* key: its name. A CONFIG_PUT of the current value also passes */
    TOPO_OF_PARAMETER = 2,  /* parameter_key */
    TOPO_OF_USER = 3,       /* key: its name; compares what USER_PUT writes */
    TOPO_OF_PERMISSION = 4, /* topo_key_permission */
    TOPO_OF_FACTOR = 5,     /* no key */
    TOPO_OF_MIN_INSYNC = 6, /* no key */
    TOPO_OF_LEADERSHIP = 7, /* key: be32 partition; compares its epoch */
    TOPO_OF_TOPIC = 8,      /* key: its name; compares its settings */
    TOPO_OF_SETTINGS = 9,   /* key: a prefix of setting names. CONFIG_PUT as above */
    TOPO_OF_HOLDS = 10, /* key: be32 partition, or none; compares the hold epoch and the partition's epoch */
};

enum { TOPO_GUARD_TRIES = 32 }; /* attempts to rebuild a command */

/* Appends a guard for the next appended command. Does nothing if `v` is NULL. */
void topo_cmd_guard(struct buf *out, const struct topology *v, enum topo_subject subject, struct slice key);
/* What TOPO_OF_SETTINGS compares: the sum of the digests of those settings, named without the prefix. */
uint64_t topo_settings_digest(const struct topology *v, struct slice prefix);
uint64_t topo_setting_digest(struct slice name, struct slice value);
/* Passes while the node leads the partition in the epoch of `v`. Never passes if it is not the leader in
 * `v`. */
void topo_cmd_guard_leader(struct buf *out, const struct topology *v, uint32_t partition, uint32_t node_id);
/* Passes while the partition has this leader epoch. */
void topo_cmd_guard_epoch(struct buf *out, uint32_t partition, int32_t epoch);
/* The same, and only in this hold epoch (hold_epoch.h). A leader epoch of 0 is not compared. */
void topo_cmd_guard_holds(struct buf *out, uint32_t partition, int32_t epoch, uint32_t hold_epoch);
/* The command without its guard, if it has one. */
struct slice topo_command_unguarded(struct slice command);

#endif
