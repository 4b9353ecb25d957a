/* How gomsgctl takes a backup from the nodes: `GOMSG backup STEP ...`, with numbers in decimal.
 *
 * A backup is one cut through all logs of the cluster, such as a power cut of all nodes would leave that
 * lost nothing. Whatever one partition does because of another (a dead letter, a marker, the end of a
 * transaction) has its cause or its effect in a main log or a queue. So the cut is consistent when the ends
 * of all logs are read while those two kinds stand still on all nodes. Each step is done on every node that
 * leads, before the next is begun on any:
 *
 *   begin plain|tls   links the files of the partitions that it leads (log/pin.h). Answers: be64 handle,
 *                     16 cluster id, be32 partitions, be32 node, n x (be32 node, lslice HOST:PORT): all leaders
 *   hold H            holds those partitions still, for BACKUP_HOLD_MS at most
 *   cut H             reads the ends of their logs, and the topology
 *   resume H          lets them go on; an error says that the hold had ended before
 *   finish H          waits until all of the cut is committed. Answers: be64 index of the topology,
 *                     be64 bytes of the cut, which is a manifest with sources (manifest.h)
 *   list H POS LEN    a range of that
 *   read H FILE POS LEN       a range of a kept file
 *   sum H FILE POS LEN CRC    be32: the CRC32C continued over such a range
 *   check H FILE      reads a file that came damaged. Answers: u8, 1 if the node's own is damaged too. A
 *                     segment's log is suspect then, and is replaced where there is another copy; a snapshot
 *                     or checkpoint is written again
 *   touch H           a handle that is not used for BACKUP_IDLE_MS ends by itself
 *   end H
 *
 * Answers are bytes, not JSON. After any error gomsgctl takes another cut, and fetches what it lacks. */
#ifndef GM_CLUSTER_BACKUP_STEPS_H
#define GM_CLUSTER_BACKUP_STEPS_H

enum {
    BACKUP_HOLD_MS = 1000,
    BACKUP_IDLE_MS = 60000,
    BACKUP_RANGE_MAX = 1 << 20,
};

#endif
