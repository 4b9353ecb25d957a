/* The advice that `doctor`, `why` and docs/operate/troubleshooting.md share. ctl_grammar_test.py compares the
 * page with this file and parses each command, which must end its clause. %u is a node id. */
#ifndef GM_SERVER_FINDINGS_ADVICE_H
#define GM_SERVER_FINDINGS_ADVICE_H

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
#define ADVICE_UNREACHABLE "query that node directly; it may be stopped, starting, stuck or cut off"
#define ADVICE_CORRUPT_REPLICA                                                                               \
    "it is fetched again from its leader automatically; if it was the last one that could lead, restore "    \
    "its files and restart, or run gomsgctl partition recover PARTITION --accept-loss; check the disk with " \
    "smartctl and dmesg"
#define ADVICE_DISK_SLOW                                                                                     \
    "check the device and other I/O on it with iostat and dmesg; meanwhile, run gomsgctl cluster drain NODE"
#define ADVICE_CERTIFICATE "renew it, then send SIGHUP (systemctl reload gomsgd)"
#define ADVICE_QUEUE_STUCK                                                                                   \
    "restart the consumers that hang, which requeues their messages; see gomsgctl consumer list"
#define ADVICE_POPS_UNDECIDED                                                                                \
    "a node that is down settles its pops when it returns; otherwise, see gomsgctl pops list; to put the "   \
    "elements back, which repeats those that a client did receive, run gomsgctl pops restore"
#define ADVICE_GROUP_STUCK                                                                                   \
    "restart that member; if it fails on one record, stop the group and skip the record with gomsgctl "      \
    "group reset GROUP TO TOPIC:PARTITION"
#define ADVICE_UNCOMMITTED                                                                                   \
    "check whether that member fails on its first record; one that began at the end, or stores its offsets " \
    "elsewhere, needs nothing"
#define ADVICE_OPEN_TRANSACTION                                                                              \
    "restart its producer with the same transactional.id, which aborts it, or wait for its timeout"
#define ADVICE_HANGING_TRANSACTION                                                                           \
    "if kafka-transactions find-hanging lists it, end it with kafka-transactions abort"
#define ADVICE_BUCKET                                                                                        \
    "check the network, the s3 options, the credentials and the clock; to test the bucket from that node, "  \
    "run gomsgctl doctor"
#define ADVICE_ADD_NODE "add a node with the same cluster.seeds; partitions move to it automatically"
#define ADVICE_LARGER_NODES "use larger nodes; a further one would not take over this data"

#define ADVICE_STANDBY "send writes to the source, or run gomsgctl link switchover NAME"
#define ADVICE_LINK_LAG                                                                                      \
    "check the bandwidth between the clusters, and the throttle shown by gomsgctl link list"

#endif
