/* What the server tells the RESP front end of topics. */
#ifndef GM_RESP_STREAMS_TOPIC_STREAMS_H
#define GM_RESP_STREAMS_TOPIC_STREAMS_H

#include "base/slice.h"

struct resp_front;
struct stream_table;

/* Borrowed; before workers_start. Without it no key is a topic. */
void resp_front_set_streams(struct resp_front *f, struct stream_table *streams);
/* A topic that is a Redis stream was created: who waits for its key waits for the topic. Any thread, while the
 * workers run. */
void resp_front_stream_created(struct resp_front *f, struct slice name);

#endif
