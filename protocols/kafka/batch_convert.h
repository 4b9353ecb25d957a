/* Produced records made anew before they are appended: batch_convert.c. On the connection's worker. */
#ifndef GM_KAFKA_BATCH_CONVERT_H
#define GM_KAFKA_BATCH_CONVERT_H

#include "protocols/kafka/session.h"

struct kafka_convert;

#define KAFKA_UNPACKED_AT_ONCE (128u << 10) /* bytes of one request that its worker unpacks */

/* Whether the records of a request's part must go to the background. A compressed batch that need not is
 * checked here, and may get a higher maximum timestamp. *room: what is left of KAFKA_UNPACKED_AT_ONCE. */
bool kafka_needs_conversion(const struct kafka_session *s, const struct topo_topic *t, int version,
                            uint8_t *records, size_t len, size_t *room);
/* Adds records that need it; m NULL: none so far. */
struct kafka_convert *kafka_convert_add(struct kafka_convert *m, const struct kafka_session *s,
                                        const struct topo_topic *t, int version, unsigned part,
                                        struct slice records);
/* KAFKA_RETRY: the request runs again with session->remade set. Takes m. */
int kafka_convert_start(struct kafka_session *s, struct kafka_convert *m);
/* Whether a part was made anew: a batch, or why not. *ret_keyless: the places (be32) of its records that lack the key
 * that their topic asks for. Both are m's. */
bool kafka_converted(const struct kafka_convert *m, unsigned part, struct buf **ret_batch,
                     struct slice *ret_keyless, int *ret_err);
void kafka_convert_free(struct kafka_convert *m); /* NULL is fine */

#endif
