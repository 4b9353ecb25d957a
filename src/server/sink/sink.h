/* Sinks: topics whose committed records set keys (docs/bridges/sinks.md). Private to src/server.
 *
 * The leader of a topic partition runs a *pump*. It reads a *window* of records as read_committed does, cuts
 * it into one *share* for each partition of keys, and hands those to their leaders. A leader applies what
 * lies behind its *mark* of that topic partition, and moves the mark in the same batch of its main log.
 * When all shares are committed, the pump notes its *progress* and reads on; else it reads the window again.
 * So a record is applied once, and none before an earlier one of its topic partition and key.
 *
 *   sinks.c         the settings in the topology; which pumps run here
 *   sink_reader.c     the life of a window
 *   sink_window.c   records into shares
 *   sink_apply.c    a share at the leader of its keys
 *   sink_store.c    marks, progress and counts in the internal database
 *   sink_admin.c    the verbs */
#ifndef GM_SERVER_SINK_H
#define GM_SERVER_SINK_H

#include "server/common/context.h"

/* On the main thread. */
struct sinks *sinks_new(struct server *s); /* before the workers and the bus start */
void sinks_start(struct sinks *all);       /* the node is ready */
void sinks_stop(struct sinks *all);        /* while the workers run, before bus_close; NULL is fine */
void sinks_free(struct sinks *all);        /* after workers_stop; NULL is fine */

/* This node's answer to API_ASK_SINKS. On a thread that may block. */
int sinks_report(struct server *s, struct reader *question, struct buf *out);

bool topic_is_sink(const struct topology *v, struct slice name); /* any thread */

admin_handler admin_keys_sink, admin_keys_unsink, admin_keys_sinks, admin_keys_lag;

#endif
