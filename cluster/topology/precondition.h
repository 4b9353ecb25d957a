/* A command that was made from a view would undo what others have changed since. With a guard in front of it,
 * it is applied only while its subject is as that view had it; else the answer is ERR_MISMATCH, and the
 * proposer's view is new enough to make the command again. Pure; any thread.
 *
 *   GUARD   u8 subject | lslice key | lslice the subject as it was | another command */
#ifndef GM_CLUSTER_TOPOLOGY_PRECONDITION_H
#define GM_CLUSTER_TOPOLOGY_PRECONDITION_H

#include "cluster/topology/topology.h"

/* The numbers are in the Raft log. */
enum topo_subject {
    TOPO_OF_SETTING = 1,    /* key: its name. A CONFIG_PUT of the value that it has by now passes, too */
    TOPO_OF_PARAMETER = 2,  /* parameter_key */
    TOPO_OF_USER = 3,       /* its name; what USER_PUT writes */
    TOPO_OF_PERMISSION = 4, /* topo_key_permission */
    TOPO_OF_FACTOR = 5,     /* no key */
    TOPO_OF_MIN_INSYNC = 6, /* no key */
    TOPO_OF_LEADERSHIP = 7, /* be32 partition; its epoch */
    TOPO_OF_TOPIC = 8,      /* its name; its settings */
    TOPO_OF_SETTINGS = 9,   /* a prefix; all settings that have it. A CONFIG_PUT passes as above */
};

enum { TOPO_GUARD_TRIES = 32 }; /* of a proposer that makes its command again */

/* Appends the guard of the command that is appended next; below level 6, or with `v` NULL, nothing. */
void topo_cmd_guard(struct buf *out, const struct topology *v, enum topo_subject subject, struct slice key);
/* What TOPO_OF_SETTINGS compares: the sum of the digests of those settings, named without the prefix. */
uint64_t topo_settings_digest(const struct topology *v, struct slice prefix);
uint64_t topo_setting_digest(struct slice name, struct slice value);
/* The guard of TOPO_OF_SETTINGS for a state that commands under way will make. */
void topo_cmd_guard_digest(struct buf *out, const struct topology *v, struct slice prefix, uint64_t digest);
/* Holds while that node leads the partition, in the epoch that `v` has; if it does not lead there, never. */
void topo_cmd_guard_leader(struct buf *out, const struct topology *v, uint32_t partition, uint32_t node_id);
/* The command without its guard, if it has one. */
struct slice topo_command_unguarded(struct slice command);

#endif
