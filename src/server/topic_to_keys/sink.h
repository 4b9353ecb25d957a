/* Sinks: topics whose committed records set keys (docs/bridges/sinks.md). Private to src/server.
 *
 * The leader of a topic partition runs a *reader* (struct pump). It reads a *window* of records with
 * read_committed isolation, splits it into one *batch* per key partition, and sends these to their leaders.
 * Each leader applies the records after its *mark* for that topic partition, and advances the mark atomically
 * in its main log. When all batches are committed, the reader stores its *progress* and continues; otherwise
 * it rereads the window. Each record is thus applied once, in order per topic partition and key.
 *
 *   sink_manager.c   settings in the topology; starts and stops this node's readers
 *   sink_reader.c    reads and delivers windows
 *   sink_batch.c     converts records to batches
 *   sink_apply.c     applies a batch on the leader of its keys
 *   sink_progress.c  marks, progress and counters in the internal database
 *   sink_admin.c     subcommands */
#ifndef GM_SERVER_SINK_H
#define GM_SERVER_SINK_H

#include "server/common/context.h"

/* On the main thread. */
struct sinks *sinks_new(struct server *s); /* before the workers and the bus start */
void sinks_start(struct sinks *all);       /* the node is ready */
void sinks_stop(struct sinks *all);        /* while the workers run, before bus_close; NULL is fine */
void sinks_free(struct sinks *all);        /* after workers_stop; NULL is fine */

/* Handles API_QUERY_SINKS for this node. On a thread that may block. */
int sinks_report(struct server *s, struct reader *question, struct buf *out);

bool topic_is_sink(const struct topology *v, struct slice name); /* any thread */

/* For a change of the key layout. `e` is from a snapshot of the internal database of `source`. Appends the
 * value that the effect must have in the partitions that receive its keys, if they need it. Any thread. */
void sink_export_marks(const struct effect *e, uint32_t source, struct buf *out);
/* Appends the effects that the target of a split needs. Under the lock of its source. */
void sink_export_split_marks(struct kv_ctx *internal, struct buf *effects);

/* Appends a reader's progress for its new partition, as lslices: hash key, field, value. Under the lock. */
void sink_export_progress(struct kv_ctx *internal, uint64_t topic_id, uint32_t index, struct buf *out);

admin_handler admin_keys_sink, admin_keys_unsink, admin_keys_sinks, admin_keys_lag;

#endif
