/* Topics that are Redis streams too: what ties topology, stream engine and keyspace together, and the verb
 * that makes topics. */
#ifndef GM_SERVER_REDIS_STREAMS_H
#define GM_SERVER_REDIS_STREAMS_H

#include "server/internal.h"

/* Before the first stream is opened. */
void server_judge_streams(struct server *s);
/* Both on the thread of changes. Who waits for its key hears of a topic, and its Redis groups go with it. */
void server_tell_new_stream(struct server *s, const struct topology_change *created);
void server_forget_stream_groups(struct server *s, const struct topology_change *deleted);
admin_handler admin_topics_create;

#endif
