/* Produced records made anew before they are appended: remake.c. On the connection's worker. */
#ifndef GM_KAFKA_REMAKE_H
#define GM_KAFKA_REMAKE_H

#include "protocols/kafka/session.h"

struct kafka_remake;

/* Messages of before KIP-98, which no log takes. */
bool kafka_is_message_set(int version, struct slice records);
/* A compressed batch whose header does not have the maximum timestamp of its records. */
bool kafka_lacks_max_time(struct slice records);
/* Adds the records of a request's part when they need it; m NULL: none so far, and NULL again when there
 * still are none. */
struct kafka_remake *kafka_remake_add(struct kafka_remake *m, const struct kafka_session *s,
                                      const struct topo_topic *t, int version, unsigned part,
                                      struct slice records);
/* KAFKA_RETRY: the request runs again with session->remade set. Takes m. */
int kafka_remake_start(struct kafka_session *s, struct kafka_remake *m);
/* Whether a part was made anew: a batch, or why not. *ret_keyless: the places (be32) of its records that lack the key
 * that their topic asks for. Both are m's. */
bool kafka_remade(const struct kafka_remake *m, unsigned part, struct buf **ret_batch,
                  struct slice *ret_keyless, int *ret_err);
void kafka_remake_free(struct kafka_remake *m); /* NULL is fine */

#endif
