/* Share groups (KIP-932), from level 3 on. Members are the coordinator's (group_consumers.c). The
 * state of records is kept by the leader of each topic partition (stream/share_state.h), which
 * serves share sessions (share_session.h). RPCs lead between the two:
 *
 *   - Before a leader makes state, the coordinator has noted the topic (RPC_SHARE_ENROL). If
 *     the leader has erased any state meanwhile, it asks again.
 *   - The coordinator reads, sets and erases state for administrators (share_offsets.c), and lets
 *     nobody join or enrol meanwhile. That bar is committed before its RPCs begin, so the next
 *     coordinator keeps it.
 *
 * On the session's worker. */
#ifndef GM_KAFKA_COORDINATOR_SHARE_H
#define GM_KAFKA_COORDINATOR_SHARE_H

#include "base/features.h"
#include "protocols/kafka/coordinator/rpc.h"
#include "stream/share_state.h"

enum {
    SHARE_ID_MAX = 1024, /* bytes of a group's id, which each RPC carries */
};

/* 0, or why the client may not use the share group so. */
int16_t kafka_share_refusal(struct kafka_session *s, uint32_t operation, struct slice group);
void kafka_share_session_free(struct share_session *ss); /* its connection went; NULL is fine */

/* Before a DeleteGroups: erases the state of the empty share groups that it names. 0, or
 * KAFKA_RETRY: hand it up. */
int kafka_share_erase_groups(struct kafka_session *s, const struct kafka_request *rq);
/* Behind that, in the partition of its nth group: 0 when the group may go. */
int16_t kafka_share_end_group(struct kafka_session *s, struct partition_guard *g, struct slice id,
                              unsigned nth);

/* Fits the state to the log as it is now. Before each use, inside the partition. */
void share_follow_stream(struct share_state *state, struct stream *st);

/* The step of an RPC of theirs, inside its partition: share_rpc.c. Returns its code. */
int16_t share_rpc_step(struct kafka_front *f, struct partition_guard *g, struct rpc_result *r, bool open);

#endif
