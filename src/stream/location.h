/* What the stream table must know of topic partitions that move to another partition. */
#ifndef GM_STREAM_LOCATION_H
#define GM_STREAM_LOCATION_H

#include "stream/stream.h"

struct stream_location {
    uint32_t directory; /* the partition whose directory has the log */
    bool may_open;      /* the place's partition has the log now */
};

/* `locate` runs on any thread. Call before the table is used. */
void stream_table_set_locator(struct stream_table *t,
                              struct stream_location (*locate)(void *arg, const struct stream_place *place),
                              void *arg);
/* Closes the streams that may not be open any more, including those being opened. Waits for their appends. */
void stream_table_close_moved(struct stream_table *t);

#endif
