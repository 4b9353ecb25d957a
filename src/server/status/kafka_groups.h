/* Lists the Kafka groups of all types in the cluster, with their lag. It queries all nodes twice: for the
 * groups they coordinate, and for the end offsets of those groups' topic partitions.
 *
 * Call while the server is ready, with no view pinned and no partition locked, on a thread that may block
 * (for two seconds if a node is unresponsive). */
#ifndef GM_SERVER_STATUS_KAFKA_GROUPS_H
#define GM_SERVER_STATUS_KAFKA_GROUPS_H

#include "server/common/context.h"

/* Returns an owned object:
 *
 *   {"whole": false if a coordinator or a leader did not respond, "unasked": partitions whose groups
 *    are missing, "groups": [{"name", "type": "classic", "consumer", "share" or "streams", "protocol", "state",
 *    "generation", "coordinator": a node, "lag": the sum of the known lags,
 *    "members": [{"id", "instance", "client", "host", "partitions": a count}],
 *    "partitions": [{"topic", "partition", "committed", "start", "end", "lag", "member": an id}]}]}
 *
 * Groups are sorted by name. Unknown values are null, as is the lag without a committed offset. A share
 * group's "committed" is its first unfinished offset. If only.data is set, only that group is listed. */
json_t *server_groups(struct server *s, struct slice only);

/* A topic partition; offsets that are not known are -1. */
struct groups_partition {
    uint64_t topic_id;
    struct slice topic;       /* borrowed, like share_group */
    struct slice share_group; /* empty: none */
    uint32_t index;
    int64_t committed; /* for a share group, reported by the leader */
    int64_t start, end, at_time, lag;
};
/* Queries the leaders for start, end, lag and, unless `time_ms` is -1, at_time. False if any is missing. */
bool server_groups_offsets(struct server *s, struct groups_partition *places, size_t count, int64_t time_ms);
/* Handles API_QUERY_GROUPS for this node. */
int server_groups_report(struct server *s, struct reader *question, struct buf *out);

/* Parser for a group list (protocols/kafka/coordinator/group_offsets_report.h). Read a group's head, then its
 * partitions until false. Slices borrow from the list. */
struct groups_head {
    struct slice id, type, protocol, state;
    int64_t generation;
    uint64_t member_count;
    struct reader members; /* positioned at the first */
};
bool groups_read_head(struct reader *census, struct groups_head *ret); /* false: the partition's end */
/* *ret_member is 1-based; 0: unassigned. */
bool groups_read_partition(struct reader *census, const struct groups_head *group,
                           struct groups_partition *ret, uint64_t *ret_member);

#endif
