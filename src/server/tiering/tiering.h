/* Tiered topics: uploads, remote reads, retention and the collection of orphans
 * (docs/internals/tiered-topics.md). */
#ifndef GM_SERVER_TIERING_TIERING_H
#define GM_SERVER_TIERING_TIERING_H

#include "server/common/context.h"

/* Main thread. Opening logs its error. */
int tiering_open(struct server *s);
void tiering_init_streams(struct server *s);
void tiering_stop(struct server *s);
void tiering_free(struct server *s); /* after the background threads */
/* Before a view is published. */
void tiering_follow(struct server *s, const struct topology *next);

/* ---- status.c: any thread but a worker ---- */

struct tier_usage {
    uint64_t remote_bytes;
    uint64_t lag_bytes; /* of sealed segments that are not uploaded yet */
};
void tiering_add_usage(struct server *s, struct stream *stream, struct tier_usage *sum);
void tiering_put_metrics(struct server *s, uint64_t topics_max, struct buf *out);
bool tiering_recent_failure(struct server *s, struct buf *out); /* appends its text */
/* Sends requests to the bucket. */
void doctor_check_bucket(struct server *s, json_t *out);

#endif
