/* Administrative queries and commands, and searches of the server logs. Main thread. */
#ifndef GM_TESTS_SIM_NODE_QUERIES_H
#define GM_TESTS_SIM_NODE_QUERIES_H

#include <jansson.h>

#include "world.h"

/* A member of an object; 0 or "" if either is missing. */
json_int_t json_int(const json_t *object, const char *name);
const char *json_text(const json_t *object, const char *name);

/* The response, owned by the caller. NULL: an error, or no response. */
json_t *node_ask(const struct machine *m, const char *command);
/* Runs a command and records it in the trace. A command that fails may still take effect. */
bool node_command(const struct machine *m, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* A node's row in the response to GOMSG cluster nodes, or NULL. */
const json_t *node_row(const json_t *nodes, unsigned node_id);

bool node_sees_all_in_sync(const struct machine *m);
/* Of the initial partitions. A new node is active for a moment before the controller assigns it replicas. */
bool node_sees_three_replicas(const struct machine *m);
bool node_leads_nothing(const struct machine *m);
/* Whether there are three voters and all of them run. A lost disk keeps its vote for cluster.replace_after,
 * and a new node gets replicas before it gets a vote. Also updates each machine's node_id. */
bool cluster_can_lose_voter(void);

/* The lines that contain the text, since the run began. */
unsigned node_count_log_lines(const struct machine *m, const char *text);
unsigned cluster_count_log_lines(const char *text);

#endif
