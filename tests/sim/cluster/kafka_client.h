/* One thread's Kafka client: single requests to a host it chooses itself. */
#ifndef GM_TESTS_SIM_KAFKA_CLIENT_H
#define GM_TESTS_SIM_KAFKA_CLIENT_H

#include "base/buf.h"

struct kafka;

struct kafka *kafka_new(uint64_t timeout_ms);
void kafka_free(struct kafka *k);
/* *ret: the body of the answer, borrowed until the next call. False: there was none. */
bool kafka_ask(struct kafka *k, unsigned host, int api, int version, const struct buf *body,
               struct reader *ret);
/* Is it an error that only says "ask again", or "ask somebody else"? */
bool kafka_retriable(int error);
void kafka_put_string(struct buf *b, const char *s);

/* Each returns the error code, -1 when there was no answer. */
int kafka_create_topic(struct kafka *k, unsigned host, const char *name, unsigned partitions);
int kafka_producer_id(struct kafka *k, unsigned host, int64_t *ret_id, int16_t *ret_epoch);
int kafka_produce(struct kafka *k, unsigned host, const char *topic, unsigned partition, struct slice batch,
                  int64_t *ret_offset);
/* each: of every record from `offset` on. */
int kafka_fetch(struct kafka *k, unsigned host, const char *topic, unsigned partition, int64_t offset,
                int64_t *ret_hw, void (*each)(void *arg, int64_t offset, struct slice value), void *arg);

#endif
