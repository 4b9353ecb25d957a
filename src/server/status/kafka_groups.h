/* Visits the Kafka groups of all types in the cluster, with their lag. It fetches a page of groups from a
 * coordinator, and then the end offsets of those groups' topic partitions, so its memory does not grow with
 * the number of offsets.
 *
 * Call while the server is ready, with no view pinned and no partition locked, on a thread that may block
 * (for two seconds if a node is unresponsive). */
#ifndef GM_SERVER_STATUS_KAFKA_GROUPS_H
#define GM_SERVER_STATUS_KAFKA_GROUPS_H

#include "server/common/context.h"

/* A topic partition; offsets that are not known are -1. */
struct groups_partition {
    uint64_t topic_id;
    struct slice topic;       /* borrowed, like share_group */
    struct slice share_group; /* empty: none */
    uint32_t index;
    int64_t committed; /* for a share group, reported by the leader */
    int64_t start, end, at_time, lag;
    uint64_t member; /* its position in the group, from 1; 0: unassigned */
};
/* The records of an assigned partition without a committed offset. Its member may have read none or all. */
static inline int64_t groups_uncommitted(const struct groups_partition *p)
{
    return p->member != 0 && p->committed < 0 && p->end > p->start ? p->end - p->start : 0;
}
/* Queries the leaders for start, end, lag and, unless `time_ms` is -1, at_time. False if any is missing. */
bool server_groups_offsets(struct server *s, struct groups_partition *places, size_t count, int64_t time_ms);
/* For a series of such queries; see api_query_responsive. */
bool server_groups_offsets_among(struct server *s, struct buf *silent, struct groups_partition *parts,
                                 size_t count, int64_t time_ms);

/* A kafka_log_starts_fn (protocols/kafka/offset_expiry.h). */
struct map;
void server_groups_log_starts(struct map *starts, void *server);

/* Everything is borrowed during the visit. */
struct group_status {
    /* {"name", "type": "classic", "consumer", "share" or "streams", "protocol", "state", "generation",
     *  "coordinator": a node, "lag": null unless it is known, "known_lag": the sum of the known lags,
     *  "uncommitted": the sum of groups_uncommitted, "members", "partitions": counts} */
    json_t *summary;
    json_t *members;                      /* [{"id", "instance", "client", "host", "partitions": a count}] */
    const struct groups_partition *parts; /* sorted by topic and index; at_time is the last stable offset */
    size_t count;
};
struct groups_coverage {
    bool whole;       /* every coordinator and leader responded */
    unsigned missing; /* partitions whose groups were not all visited */
};
typedef void group_visitor(const struct group_status *group, void *arg);
/* In no particular order. If only.data is set, it visits only that group. */
struct groups_coverage server_groups_each(struct server *s, struct slice only, group_visitor *visit,
                                          void *arg);
/* Maintains an array of the `most` summaries with the highest lag. Ties are sorted by name. */
void groups_rank_by_lag(json_t *ranking, json_t *summary, unsigned most);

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
bool groups_read_partition(struct reader *census, const struct groups_head *group,
                           struct groups_partition *ret);

#endif
