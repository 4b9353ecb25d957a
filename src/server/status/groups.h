/* Kafka's groups of all types, of the whole cluster. Two questions go to all nodes: which groups
 * they coordinate, and where the topic partitions of those end.
 *
 * On a thread that may block, for two seconds if a node is silent, while the server is ready. No
 * view is pinned and no partition held. */
#ifndef GM_SERVER_STATUS_GROUPS_H
#define GM_SERVER_STATUS_GROUPS_H

#include "server/common/context.h"

/* {"whole": false if a coordinator or a leader did not answer, "unasked": partitions whose groups
 *  are missing, "groups": [{"name", "type": "classic", "consumer" or "share", "protocol", "state",
 *  "generation", "coordinator": a node, "lag": the sum of those that are known,
 *  "members": [{"id", "instance", "client", "host", "partitions": how many}],
 *  "partitions": [{"topic", "partition", "committed", "start", "end", "lag", "member": an id}]}]}
 *
 * In the order of names. What is not known is null, as is the lag where nothing was committed. A
 * share group's "committed" is its first offset that is not done. `only` with data: that group
 * alone, if it exists. Owned. */
json_t *server_groups(struct server *s, struct slice only);

/* A topic partition; offsets that are not known are -1. */
struct groups_place {
    uint64_t topic_id;
    struct slice topic;       /* borrowed, as the next */
    struct slice share_group; /* empty: none */
    uint32_t index;
    int64_t committed; /* of a share group, its leader tells */
    int64_t start, end, at_time, lag;
};
/* Asks the leaders for the last four, `at_time` unless `time_ms` is -1. False: one did not tell. */
bool server_groups_measure(struct server *s, struct groups_place *places, size_t count, int64_t time_ms);
/* This node's answer to API_ASK_GROUPS. */
int server_groups_report(struct server *s, struct reader *question, struct buf *out);

/* Reading a census (protocols/kafka/coordinator/group_list.h): a group's head, then its places until false.
 * Slices are borrowed from it. */
struct groups_head {
    struct slice id, type, protocol, state;
    int64_t generation;
    uint64_t member_count;
    struct reader members; /* stands at the first */
};
bool groups_read_head(struct reader *census, struct groups_head *ret); /* false: the partition's end */
/* *ret_member counts from 1; 0: none has it. */
bool groups_read_place(struct reader *census, const struct groups_head *group, struct groups_place *ret,
                       uint64_t *ret_member);

#endif
