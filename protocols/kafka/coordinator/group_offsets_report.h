/* Lists, resets and deletes groups for monitoring and admin tools that have no Kafka connection. A node
 * reports the groups that it coordinates and the topic partitions that it leads. Numbers are uvarints,
 * offsets are varints with -1 for none, and strings are lslices.
 *
 *   list       for each partition led here: its index, its groups, a zero
 *   page       a list, whose first and last partitions may be partial. If more follows:
 *              GROUP_LIST_MORE, and the partition and group id at which it starts
 *   group      1, id, type, protocol type, state, generation (varint), member count, members,
 *              positions, a zero
 *   member     id, instance, client id, host
 *   position   topic id, topic, index, committed offset, member (from 1; 0: none). A topic
 *              partition may have several entries, which the reader merges.
 *
 *   query      for each: topic id, topic, index, share group (or empty), time (varint, or -1)
 *   ends       for each that is led here: its number in the query, start, high watermark,
 *              offset at the time, the share group's start and lag
 *
 * Call on threads that may block. */
#ifndef GM_KAFKA_COORDINATOR_GROUP_STATUS_H
#define GM_KAFKA_COORDINATOR_GROUP_STATUS_H

#include "protocols/kafka/front.h"
#include "stream/stream.h"

/* Lists one group. */
void kafka_group_list(struct kafka_front *f, struct slice group, struct buf *out);
#define GROUP_LIST_MORE UINT32_MAX
/* Lists about 128 KiB of whole groups, in the order of partition and id, starting at those given. */
void kafka_group_page(struct kafka_front *f, uint32_t partition, struct slice first, struct buf *out);
/* As a time, this asks for the last stable offset. */
enum { GROUP_TIME_LAST_STABLE = -2 };
int kafka_group_ends(struct kafka_front *f, struct reader *question, struct buf *out); /* ERR_MALFORMED */
/* Like stream_open. An opened partition stays in memory, and a report may name very many unused ones. So with
 * over half of the memory in use it opens a limited number of empty partitions, and then returns ERR_NOMEM. */
int kafka_open_for_report(struct stream_table *streams, const struct stream_place *place,
                          struct stream **ret);

/* In group_reset.c. These work on any node and return when the change is committed. ERR_BUSY: the group has
 * members. ERR_NOT_FOUND. ERR_AGAIN: a leader did not respond, and the outcome is unknown. */

/* `offsets` is a list of (topic id, topic, index, uvarint offset). Creates the group if needed. */
int kafka_group_reset(struct kafka_front *f, struct slice id, bool share, struct slice offsets);
int kafka_group_delete(struct kafka_front *f, struct slice id, bool share);

#endif
