/* Converts and validates produced records before they are appended; see batch_convert.c. On the connection's
 * worker. */
#ifndef GM_KAFKA_BATCH_CONVERT_H
#define GM_KAFKA_BATCH_CONVERT_H

#include "protocols/kafka/session.h"

struct kafka_convert;

#define KAFKA_INLINE_UNPACK_MAX (128u << 10) /* bytes per request that the worker decompresses itself */

/* Whether one partition's records must be processed in the background. Otherwise a compressed batch is
 * validated here, which may raise its maximum timestamp. *room is the remainder of
 * KAFKA_INLINE_UNPACK_MAX. */
bool kafka_needs_conversion(const struct kafka_session *s, const struct topo_topic *t, int version,
                            uint8_t *records, size_t len, size_t *room);
/* Adds records that need conversion. `m` is NULL on the first call. */
struct kafka_convert *kafka_convert_add(struct kafka_convert *m, const struct kafka_session *s,
                                        const struct topo_topic *t, int version, unsigned part,
                                        struct slice records);
/* KAFKA_RETRY: the request runs again with session->remade set. Takes m. */
int kafka_convert_start(struct kafka_session *s, struct kafka_convert *m);
/* Whether a part was converted; if so, returns its batch or error. *ret_keyless has the be32 indexes of
 * records that lack a key although the topic requires one. `m` owns both. ERR_RANGE: a record is too old. */
bool kafka_converted(const struct kafka_convert *m, unsigned part, struct buf **ret_batch,
                     struct slice *ret_keyless, int *ret_err);
void kafka_convert_free(struct kafka_convert *m); /* NULL is fine */

#endif
