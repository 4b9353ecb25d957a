/* Finds the live messages of a queue in a copy of its checkpoint and log, such as a backup. It needs no log
 * store, and applies records exactly as recovery does. Single-threaded. */
#ifndef GM_QUEUE_OFFLINE_REPLAY_H
#define GM_QUEUE_OFFLINE_REPLAY_H

#include "log/batch.h"

struct queue_offline;

/* `checkpoint` may be empty; `start` is the log's start offset. Free *ret also after an error. */
int queue_offline_new(uint64_t id, struct slice checkpoint, int64_t start, struct queue_offline **ret);
void queue_offline_free(struct queue_offline *o); /* accepts NULL */
/* Applies the next batch of the log. ERR_CORRUPT, ERR_LEVEL. */
int queue_offline_apply(struct queue_offline *o, const struct batch_header *h, struct slice batch);

bool queue_offline_is_live(const struct queue_offline *o, int64_t offset);
int64_t queue_offline_next_live(const struct queue_offline *o, int64_t from); /* INT64_MAX: none */
uint64_t queue_offline_messages(const struct queue_offline *o);
uint64_t queue_offline_dead_letters(const struct queue_offline *o); /* not yet delivered to their targets */

#endif
