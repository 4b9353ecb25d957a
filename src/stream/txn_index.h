/* The transactions of one topic partition (KIP-98): those that hold back the last stable offset,
 * and those that were aborted. Deterministic: rebuilt from the log's batches. It holds 32 bytes
 * for each aborted transaction whose marker the log still has. The owner guards it. */
#ifndef GM_STREAM_TXN_INDEX_H
#define GM_STREAM_TXN_INDEX_H

#include "stream/producers.h"
#include "stream/stream.h"

struct txn_rows {
    struct stream_txn *rows; /* owned */
    size_t count, cap;
};

struct txn_index {
    struct txn_rows unstable; /* by first offset: open, or with a marker that may yet be cut */
    struct txn_rows aborted;  /* by marker */
};

void txn_index_fini(struct txn_index *x);
/* Offsets ascend from call to call. */
void txn_index_open(struct txn_index *x, int64_t producer_id, int64_t first);
/* Takes back the last txn_index_open: its batch was not appended. */
void txn_index_unopen(struct txn_index *x);
/* The marker of the open transaction that began at `first`. */
void txn_index_end(struct txn_index *x, int64_t first, int64_t marker, bool commit);
/* Forgets what is stable below `hw`, and aborted transactions that ended below `start`. */
void txn_index_trim(struct txn_index *x, int64_t start, int64_t hw);
/* A part of the log went before it was read, perhaps with their markers: none is open any more. */
void txn_index_forget_open(struct txn_index *x, struct producers *ps);

int64_t txn_index_stable(const struct txn_index *x, int64_t hw);
/* As stream_each_aborted. */
void txn_index_each_aborted(const struct txn_index *x, int64_t from, int64_t to,
                            void (*fn)(const struct stream_txn *t, void *arg), void *arg);

/* The snapshot of a stream that has met transactions.
 *
 *   be32 "GMTX" | be32 length, the snapshot of producers.h |
 *   be32 n, n x (be64 producer id, be64 decided, be32 coordinator epoch, u8 gap) |
 *   unstable, then aborted: be64 n, n x be64 (producer id, first, marker, stable) | be32 CRC32C */
void txn_index_encode(const struct txn_index *x, const struct producers *ps, int64_t offset, int32_t epoch,
                      struct buf *out);
/* Either kind of snapshot, into empty tables. ERR_CORRUPT. */
int txn_index_decode(struct txn_index *x, struct producers *ps, struct slice bytes, int64_t *ret_offset,
                     int32_t *ret_epoch);

#endif
