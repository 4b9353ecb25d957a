/* Under the default kafka.offsets_retention, an offset expires only after its record was deleted. The leader of
 * the topic partition knows that, so the server queries it for the coordinator. */
#ifndef GM_KAFKA_OFFSET_EXPIRY_H
#define GM_KAFKA_OFFSET_EXPIRY_H

#include "base/map.h"
#include "protocols/kafka/front.h"

struct kafka_log_start {
    struct map_slot slot;
    uint64_t topic_id;
    uint32_t index;
    char *topic;    /* owned */
    int64_t offset; /* -1: unknown */
};

/* Fills in the offsets of a map of struct kafka_log_start, as far as it can. No lock is held. */
typedef void kafka_log_starts_fn(struct map *starts, void *arg);
/* Deletes the offsets that are old enough to expire and below their log's start. Not on a worker. */
void kafka_expire_trimmed_offsets(struct kafka_front *f, int64_t now_ms, kafka_log_starts_fn *query,
                                  void *arg);

#endif
