/* This node's recent throughput counters and memory use, for the console's overview. Any thread. */
#ifndef GM_SERVER_STATUS_NODE_HISTORY_H
#define GM_SERVER_STATUS_NODE_HISTORY_H

#include "server/status/status.h"

struct node_history *node_history_new(void);
void node_history_free(struct node_history *h);
void node_history_sample(struct node_history *h, const uint64_t amqp_events[AMQP_EVENTS]);
/* Returns the samples, oldest first. They have ages instead of times, so the nodes' clocks need not agree. */
json_t *node_history_json(struct node_history *h);

struct node_history *api_notes_node_history(struct api_notes *n); /* rate_samples.c owns and samples it */

#endif
