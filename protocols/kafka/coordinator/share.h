/* Share groups (KIP-932). The coordinator tracks members (group_heartbeat_describe.c). The leader of
 * each topic partition keeps the record state (stream/share_state.h) and serves share sessions
 * (share_session.h). RPCs connect the two:
 *
 *   - A leader registers the topic with the coordinator (RPC_SHARE_ENROL) before it creates state.
 *     If it has erased any state meanwhile, it registers again.
 *   - The coordinator reads, sets and erases state for administrators (share_offsets.c), and blocks
 *     joins and registrations meanwhile. The block is committed before the RPCs start, so the next
 *     coordinator keeps it.
 *
 * On the session's worker. */
#ifndef GM_KAFKA_COORDINATOR_SHARE_H
#define GM_KAFKA_COORDINATOR_SHARE_H

#include "protocols/kafka/coordinator/internode_rpc_transport.h"
#include "stream/share_state.h"

enum {
    SHARE_ID_MAX = 1024, /* bytes of a group's id, which each RPC carries */
};

/* Returns 0, or the error code if the client may not do this with the share group. */
int16_t kafka_share_refusal(struct kafka_session *s, uint32_t operation, struct slice group);
void kafka_share_session_free(struct share_session *ss); /* on connection close; NULL is fine */

/* Before DeleteGroups, erases the state of the empty share groups that it names. Returns 0, or KAFKA_RETRY,
 * which the caller must propagate. */
int kafka_share_erase_groups(struct kafka_session *s, const struct kafka_request *rq);
/* Call afterwards, under the partition lock of the nth group. Returns 0 if the group may be deleted. */
int16_t kafka_share_end_group(struct kafka_session *s, struct partition_guard *g, struct slice id,
                              unsigned nth);

/* Reconciles the state with the current log. Call before each use, under the partition lock. */
void share_follow_stream(struct share_state *state, struct stream *st);

/* Executes a share group RPC under its partition lock (share_internode_handlers.c). Returns its code. */
int16_t share_rpc_step(struct kafka_front *f, struct partition_guard *g, struct rpc_result *r, bool open);

#endif
