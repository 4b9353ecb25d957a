/* Groups for those who watch and tend them without a Kafka connection. A node tells of the groups
 * that it coordinates and of the topic partitions that it leads. Numbers are uvarints, offsets
 * varints with -1 for none, texts lslices.
 *
 *   census     for each partition that is led here: its index, its groups, a zero
 *   group      1, id, type, protocol type, state, generation (varint), member count, members,
 *              places, a zero
 *   member     id, instance, client id, host
 *   place      topic id, topic, index, committed offset, member (from 1; 0: none). A topic
 *              partition may have several places, which complete each other.
 *
 *   question   for each: topic id, topic, index, share group (or empty), time (varint, or -1)
 *   ends       for each that is led here: its number in the question, start, high watermark,
 *              offset at the time, the share group's start and lag
 *
 * On threads that may block. */
#ifndef GM_KAFKA_COORDINATOR_GROUP_LIST_H
#define GM_KAFKA_COORDINATOR_GROUP_LIST_H

#include "protocols/kafka/front.h"

/* `only` with data: that group alone. */
void kafka_group_list(struct kafka_front *f, struct slice only, struct buf *out);
int kafka_group_ends(struct kafka_front *f, struct reader *question, struct buf *out); /* ERR_MALFORMED */

/* ---- group_reset.c: on any node; they return when the change is committed ----
 * ERR_BUSY: the group has members. ERR_NOT_FOUND. ERR_AGAIN: a leader did not answer, and the
 * change may have been made or not. */

/* `offsets`: for each topic id, topic, index, offset (uvarint). Makes the group if there is none. */
int kafka_group_reset(struct kafka_front *f, struct slice id, bool share, struct slice offsets);
int kafka_group_delete(struct kafka_front *f, struct slice id, bool share);

#endif
