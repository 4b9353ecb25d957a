/* The protocol that gomsgctl uses to take a backup: `GOMSG backup STEP ...`, with decimal numbers.
 *
 * A backup is a consistent cut of all logs in the cluster, as if all nodes lost power at once without losing
 * data. Every cross-partition action (a dead letter, a marker, the end of a transaction) has its cause or its
 * effect in a main log or a queue. The cut is therefore consistent if all end offsets are read while those
 * two kinds of log are paused on all nodes. Each step completes on every leader before the next starts on
 * any:
 *
 *   begin plain|tls   hard-links the files of the partitions that the node leads (log/backup_pin.h).
 *                     Reply: be64 handle, 16 cluster id, be32 partitions, be32 node, and all leaders
 *                     as n x (be32 node, lslice HOST:PORT)
 *   hold H            pauses those partitions, for at most BACKUP_HOLD_MS
 *   cut H             reads their end offsets and the topology
 *   resume H          resumes them; an error means that the pause had already ended
 *   finish H          waits until the whole cut is committed. Reply: be64 topology index, be64 size
 *                     of the cut, which is a manifest with sources (manifest.h)
 *   list H POS LEN    returns a range of that manifest
 *   read H FILE POS LEN       returns a range of a pinned file
 *   sum H FILE POS LEN CRC    be32: the CRC32C extended over such a range
 *   check H FILE      verifies a file that arrived corrupt. Reply: u8, 1 if the node's file is corrupt
 *                     too. A segment's log then becomes suspect and is replaced if another replica
 *                     exists; a snapshot or checkpoint is rewritten
 *   touch H           keeps the handle alive; it expires after BACKUP_IDLE_MS without use
 *   end H
 *
 * Once all pieces are stored, any one node runs these for tiered topics (remote_records.h):
 *
 *   claim AGE ENTRIES   writes a claim (cluster/bucket/claim.h) for a backup point that is AGE ms old.
 *                       Reply: lslice bucket, lslice prefix, be64 token
 *   objects ENTRY       checks that the bucket has that range. Reply: the rows of its objects
 *   release TOKEN       ends the claim of a backup after the grace period
 *
 * Replies are binary, not JSON. After any error, gomsgctl takes a new cut and fetches the missing pieces. */
#ifndef GM_CLUSTER_BACKUP_PROTOCOL_H
#define GM_CLUSTER_BACKUP_PROTOCOL_H

enum {
    BACKUP_HOLD_MS = 1000,
    BACKUP_IDLE_MS = 60000,
    BACKUP_RANGE_MAX = 1 << 20,
};

/* `GOMSG backup completed now` stores the time in this setting: be64 ms since 1970. */
#define BACKUP_TIME_SETTING "backup.completed"

#endif
