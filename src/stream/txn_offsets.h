/* Offsets that a transaction commits for a group (KIP-447). They wait beside the group's own, in
 * the internal database of its partition, until the transaction's marker comes:
 *
 *   "txn-offsets:" be64 producer id, group   a hash: be32 index, topic -> an offset as in group_store.h
 *   "txn-unstable:" group                    a hash: be32 index, topic -> n x be64 producer id: the claims
 *   "txn-ended:" be64 producer id, group     a hash: "d" -> be64 time of the last marker's decision
 *
 * Of two offsets the one that was written later counts, whichever is committed first. The claims keep
 * that order; times could not: they stand still while the clock is behind the log's last effect.
 *
 * Markers and vouchers are those of stream.h. Under the partition's lock. */
#ifndef GM_STREAM_TXN_OFFSETS_H
#define GM_STREAM_TXN_OFFSETS_H

#include "stream/group_store.h"

/* False: the transaction has ended since its coordinator gave the voucher. */
bool txn_offsets_vouched(struct kv_ctx *c, struct slice group, int64_t producer_id, int64_t voucher);
void txn_offsets_put(struct kv_ctx *c, struct slice group, int64_t producer_id, struct slice topic,
                     uint32_t index, const struct group_offset *o);
bool txn_offsets_unstable(struct kv_ctx *c, struct slice group, struct slice topic, uint32_t index);
bool txn_offsets_any(struct kv_ctx *c, struct slice group); /* is unstable */
/* The group's own offset was committed or deleted, or the group was: what waits will not count. */
void txn_offsets_outdate(struct kv_ctx *c, struct slice group, struct slice topic, uint32_t index);
void txn_offsets_outdate_all(struct kv_ctx *c, struct slice group);
/* They become the group's, unless they are outdated, or are dropped. A repeat does nothing. */
void txn_offsets_end(struct kv_ctx *c, struct slice group, int64_t producer_id, int64_t decided_ms,
                     bool commit);
/* Erases a part of the traces of markers that are older than that, as kv_scan. */
uint64_t txn_offsets_forget(struct kv_ctx *c, uint64_t cursor, int64_t before_ms);

#endif
