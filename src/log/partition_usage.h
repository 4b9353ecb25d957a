/* The size and write volume of each partition's logs, for load balancing. Any thread. */
#ifndef GM_LOG_PARTITION_USAGE_H
#define GM_LOG_PARTITION_USAGE_H

#include "log/log.h"

/* Calls fn for every log on disk, with its size and the bytes appended since startup. Does not block: returns
 * false if the store is busy. */
bool log_store_each_usage(struct log_store *s,
                          void (*fn)(void *arg, uint32_t partition, uint64_t bytes, uint64_t appended),
                          void *arg);
/* The same with each log's kind and id. */
bool log_store_each_size(struct log_store *s,
                         void (*fn)(void *arg, enum log_kind kind, uint64_t id, uint64_t bytes), void *arg);

#endif
