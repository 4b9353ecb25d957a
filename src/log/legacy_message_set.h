/* Converts legacy message sets, the record format before Kafka 0.11. They exist only on the wire; logs hold
 * record batches (batch.h).
 *
 *   offset size field
 *        0    8 offset
 *        8    4 size of the rest
 *       12    4 CRC-32 of the rest
 *       16    1 magic: 0, or 1 with a timestamp (KIP-32)
 *       17    1 attributes: 0-2 codec, 3 timestamp type
 *       18    8 timestamp, ms                  (magic 1)
 *               key length (-1: null), key, value length (-1: null), value
 *
 * The value of a message with a codec is a compressed message set. Pure functions. */
#ifndef GM_LOG_LEGACY_MESSAGE_SET_H
#define GM_LOG_LEGACY_MESSAGE_SET_H

#include "log/batch.h"

/* Adds all messages of a set to the open batch `b`, and stores the producer's codec in *ret_codec. max_bytes
 * limits the decompressed size. Errors: ERR_CORRUPT (bad CRC or truncated), ERR_MALFORMED, ERR_UNSUPPORTED
 * (codec), ERR_TOO_LARGE. */
int message_set_read(struct slice set, size_t max_bytes, struct batch_builder *b,
                     enum batch_codec *ret_codec);
/* Appends the records of whole batches, starting at `offset`, as uncompressed messages; record headers are
 * dropped. Stops once more than max_bytes were written. Errors: ERR_CORRUPT, or ERR_TOO_LARGE if the first
 * batch decompresses to more. */
int message_set_write(struct slice batches, int64_t offset, int magic, size_t max_bytes, struct buf *out);

#endif
