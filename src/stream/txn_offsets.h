/* Pending transactional offset commits (KIP-447). They are stored in the internal database of the group's
 * partition until the transaction's marker arrives:
 *
 *   "txn-offsets:" be64 producer id, group   hash: be32 index, topic -> an offset as in group_store.h
 *   "txn-unstable:" group                    hash: be32 index, topic -> n x be64 producer id (claims)
 *   "txn-ended:" be64 producer id, group     hash: "d" -> be64 time of the last marker's decision
 *
 * Of two offsets, the one written later wins, regardless of commit order. The claims record that order.
 * Timestamps could not, because they stop advancing while the clock is earlier than the log's last effect.
 *
 * For markers and vouchers, see stream.h. Call under the partition lock. */
#ifndef GM_STREAM_TXN_OFFSETS_H
#define GM_STREAM_TXN_OFFSETS_H

#include "stream/group_store.h"

/* False: the transaction has ended since its coordinator gave the voucher. */
bool txn_offsets_vouched(struct kv_ctx *c, struct slice group, int64_t producer_id, int64_t voucher);
void txn_offsets_put(struct kv_ctx *c, struct slice group, int64_t producer_id, struct slice topic,
                     uint32_t index, const struct group_offset *o);
bool txn_offsets_unstable(struct kv_ctx *c, struct slice group, struct slice topic, uint32_t index);
bool txn_offsets_any(struct kv_ctx *c, struct slice group); /* any offset is pending */
/* Invalidate pending offsets, after the group's own offset was committed or deleted, or the group was
 * deleted. */
void txn_offsets_invalidate(struct kv_ctx *c, struct slice group, struct slice topic, uint32_t index);
void txn_offsets_invalidate_all(struct kv_ctx *c, struct slice group);
/* Commits the pending offsets that are still valid, or drops them on abort. Idempotent. */
void txn_offsets_end(struct kv_ctx *c, struct slice group, int64_t producer_id, int64_t decided_ms,
                     bool commit);
/* Incremental scan, like kv_scan. Erases "txn-ended:" entries older than before_ms. */
uint64_t txn_offsets_expire(struct kv_ctx *c, uint64_t cursor, int64_t before_ms);

#endif
