/* The advice that `doctor`, `why` and docs/operate/troubleshooting.md share. ctl_grammar_test.py compares the
 * page with this file and parses each command, which must end its clause. %u is a node id. */
#ifndef GM_SERVER_ADMIN_ADVICE_H
#define GM_SERVER_ADMIN_ADVICE_H

#define ADVICE_NODE_DOWN                                                                                     \
    "start it, and check that the nodes reach each other's cluster.listen ports; if it is lost, run "        \
    "gomsgctl cluster forget NODE"
#define ADVICE_NETWORK_CUT                                                                                   \
    "check cluster.advertise, DNS and the firewall in front of each cluster.listen port"
#define ADVICE_NO_MAJORITY                                                                                   \
    "start the other nodes, and check the network; if their disks are permanently lost, run gomsgctl "       \
    "cluster recover, which lists the loss; then, on the node with the highest log_end, run gomsgctl "       \
    "cluster recover --accept-loss, which also loses the writes that the remaining nodes have missed"
#define ADVICE_EMPTY_DISK                                                                                    \
    "it joins as a new node; if the old one is not removed automatically, run gomsgctl cluster replace OLD " \
    "NEW; without a majority, run gomsgctl cluster recover"
#define ADVICE_DRAINED "when its maintenance is over, run gomsgctl cluster undrain %u"
#define ADVICE_LEAVING                                                                                       \
    "follow the progress with gomsgctl cluster moves; to keep the node, run gomsgctl cluster undrain %u"
#define ADVICE_CLOCK "synchronize the clocks with NTP; a node that is off by more than 10 s cannot lead"
#define ADVICE_NO_LEADER                                                                                     \
    "start the nodes that hold them, as shown by gomsgctl partition list; if those are lost, run gomsgctl "  \
    "partition recover all --accept-loss, which loses the writes that only they have"
#define ADVICE_NO_REPLICA                                                                                    \
    "start all nodes that are down; if those are lost, run gomsgctl partition recover all --accept-loss "    \
    "--allow-empty, which loses all data of these partitions, also on a standby, and elsewhere loses the "   \
    "writes that only they have"
#define ADVICE_FEW_IN_SYNC                                                                                   \
    "writes at ack level quorum are refused there; start or replace the missing nodes, as shown by "         \
    "gomsgctl node list"
#define ADVICE_CORRUPT                                                                                       \
    "restore the files named in the server log and restart, or restore a backup; check the disk with "       \
    "smartctl and dmesg"
#define ADVICE_DISK_SPACE                                                                                    \
    "free disk space, delete keys, topics or queues, or shorten their retention; refused writes resume "     \
    "automatically"
#define ADVICE_INODES "delete files there, or topics and queues; df -i counts the inodes"
#define ADVICE_DISK_FAILED "replace the disk and restart the node; the other nodes keep serving"
#define ADVICE_MEMORY "delete keys, let consumers empty queues, or raise node.memory_limit"

#define ADVICE_STANDBY "send writes to the source, or run gomsgctl link switchover NAME"
#define ADVICE_LINK_LAG                                                                                      \
    "check the bandwidth between the clusters, and the throttle shown by gomsgctl link list"

#endif
