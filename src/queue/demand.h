/* Tells queue federation when to fetch messages. Under the partition's lock. */
#ifndef GM_QUEUE_DEMAND_H
#define GM_QUEUE_DEMAND_H

#include "queue/queue.h"

/* No message is ready, and a consumer could take one. Consumers with a negative priority do not count,
 * because the links of other brokers have one. */
bool queue_has_demand(const struct queue *q);

#endif
