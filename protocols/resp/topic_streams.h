/* What the server tells the RESP front end of topics. */
#ifndef GM_RESP_TOPIC_STREAMS_H
#define GM_RESP_TOPIC_STREAMS_H

struct resp_front;
struct stream_table;

/* Borrowed; before workers_start. Without it no key is a topic. */
void resp_front_set_streams(struct resp_front *f, struct stream_table *streams);

#endif
