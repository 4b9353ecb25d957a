/* Calls from the server that connect topics to the RESP front end. */
#ifndef GM_RESP_STREAMS_TOPIC_KEY_HOOKS_H
#define GM_RESP_STREAMS_TOPIC_KEY_HOOKS_H

#include "base/slice.h"

struct resp_front;
struct stream_table;

/* Borrowed; before workers_start. Without it no key is a topic. */
void resp_front_set_streams(struct resp_front *f, struct stream_table *streams);
/* Reports a new topic-backed stream, so that clients blocked on its key wait for the topic. Any thread, while
 * the workers run. */
void resp_front_stream_created(struct resp_front *f, struct slice name);

#endif
