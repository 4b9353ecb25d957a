/* The records of __consumer_offsets, in Kafka's format. Strings have a be16 length, bytes a be32 length.
 *
 *   OffsetCommitKey      be16 1 | group | topic | be32 partition
 *   OffsetCommitValue    be16 3 | be64 offset | be32 leader epoch | metadata | be64 commit time
 *   GroupMetadataKey     be16 2 | group
 *   GroupMetadataValue   be16 version | protocol type | be32 generation | protocol | leader |
 *                        be64 state time (version 3) | be32 count | members
 *   member               id | instance id (version 3) | client id | host | be32 rebalance timeout |
 *                        be32 session timeout | subscription bytes | assignment bytes
 *
 * Pure. Each encoder replaces the contents of `out` and returns them. */
#ifndef GM_KAFKA_COORDINATOR_OFFSETS_TOPIC_RECORDS_H
#define GM_KAFKA_COORDINATOR_OFFSETS_TOPIC_RECORDS_H

#include "stream/group_store.h"

/* The common prefix of a group's offset keys. */
struct slice offsets_record_commit_prefix(struct buf *out, struct slice group);
struct slice offsets_record_commit_key(struct buf *out, struct slice group, struct slice topic,
                                       uint32_t index);
struct slice offsets_record_commit_value(struct buf *out, const struct group_offset *o);
struct slice offsets_record_group_key(struct buf *out, struct slice group);
struct slice offsets_record_group_value(struct buf *out, const struct group *g);
/* The group id in either kind of key. */
struct slice offsets_record_group_of(struct slice key);

#endif
