/* Tiered topics: uploads, remote reads, retention and the deletion of objects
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

/* ---- history_check.c ---- */
/* On a standby: whether this node has found the remote records of all topics in its bucket. Waits a while for a
 * running check. Not on a worker. */
int tiering_await_history(struct server *s, struct buf *why);

/* ---- subcommands.c, restore_topic.c ---- */
admin_handler admin_tier_list, admin_tier_claims, admin_tier_restore, admin_tier_release, admin_tier_erase;

/* ---- backup_claims.c: the steps claim, objects and release of cluster/backup/protocol.h ---- */
/* ERR_SYNTAX, with no answer: it is another step. */
int tiering_backup_step(struct server *s, unsigned argc, const struct slice *argv, struct buf *answer);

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
