/* Converts between AMQP messages and topic records (docs/bridges/streams.md has the table).
 *
 * The body is the value. Headers and some properties are duplicated as plain record headers for Kafka
 * consumers. The last header, x-amqp, holds the data needed to restore the original message. It is base64,
 * because many Kafka consumers treat every header as text:
 *
 *   u8 1 | shortstr exchange | shortstr routing key | properties, from their flags on
 *
 * It is trusted only in batches that this front end wrote, because the server guarantees user-id. Pure; any
 * thread. */
#ifndef GM_AMQP_STREAMS_STREAM_MESSAGE_CONVERT_H
#define GM_AMQP_STREAMS_STREAM_MESSAGE_CONVERT_H

#include "log/batch.h"
#include "protocols/amqp/codec.h"

struct stream_message {
    struct slice exchange, routing_key, properties, body;
};

/* Returns the record's key (data NULL: none), and fills `headers` with their count and bytes. */
struct slice stream_record_prepare(const struct stream_message *m, struct buf *headers, struct buf *scratch);
void stream_record_add(struct batch_builder *b, int64_t now_ms, struct slice key, struct slice value,
                       struct slice headers);
/* The same, but a value with data NULL is a tombstone. */
void stream_record_add_nullable(struct batch_builder *b, int64_t now_ms, struct slice key, struct slice value,
                                struct slice headers);
/* Matches the partitioner of Kafka's Java client. Records without a key use the first partition, to preserve
 * order. */
uint32_t stream_record_partition(struct slice key, uint32_t partitions);

/* A consumer's filter: empty for none, else u8 match-unfiltered, then the values as lslices. */
bool stream_record_matches(const struct record *r, struct slice filter);

/* Settings and buffers for converting records to messages. */
struct stream_reading {
    struct slice queue;
    int64_t partition;  /* sent in a header; -1 for a single-partition topic */
    uint32_t frame_max; /* Kafka headers that do not fit are omitted */
    struct buf envelope, headers, properties;
};
/* *ret borrows from the record and from `how`. `ours`: this front end wrote its batch. */
void stream_record_read(const struct record *r, bool ours, struct stream_reading *how,
                        struct stream_message *ret);

/* Between nodes: uvarint offset | varint time | u8 1 ours, 2 has a key, 4 a null value | lslice key |
 * lslice value | lslice headers. */
void stream_record_put(struct buf *out, const struct record *r, bool ours);
bool stream_record_get(struct reader *in, struct record *ret, bool *ret_ours);

#endif
