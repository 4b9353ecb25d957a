/* Connects topology, stream engine and keyspace for topic-backed Redis streams. Also implements the `topics
 * create` subcommand. */
#ifndef GM_SERVER_TOPIC_BACKED_STREAMS_H
#define GM_SERVER_TOPIC_BACKED_STREAMS_H

#include "server/internal.h"

/* Before the first stream is opened. */
void server_init_redis_streams(struct server *s);
/* Both run on the changes thread. The first wakes clients blocked on a new topic's key; the second removes a
 * deleted topic's Redis consumer groups. */
void server_notify_new_stream(struct server *s, const struct topology_change *created);
void server_forget_stream_groups(struct server *s, const struct topology_change *deleted);
admin_handler admin_topics_create;

#endif
