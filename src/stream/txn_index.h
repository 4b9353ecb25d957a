/* Index of one topic partition's transactions (KIP-98): those that hold back the last stable offset, and
 * aborted ones. It is rebuilt deterministically from the log's batches, and takes 32 bytes per aborted
 * transaction whose marker is still in the log. The owner provides locking. */
#ifndef GM_STREAM_TXN_INDEX_H
#define GM_STREAM_TXN_INDEX_H

#include "stream/producers.h"
#include "stream/stream.h"

struct txn_rows {
    struct stream_txn *rows; /* owned */
    size_t count, cap;
};

struct txn_index {
    struct txn_rows unstable; /* by first offset: open, or the marker is uncommitted */
    struct txn_rows aborted;  /* by marker */
};

void txn_index_fini(struct txn_index *x);
/* Offsets ascend from call to call. */
void txn_index_open(struct txn_index *x, int64_t producer_id, int64_t first);
/* Undoes the last txn_index_open after a failed append. */
void txn_index_unopen(struct txn_index *x);
/* Records the marker of the open transaction that began at `first`. */
void txn_index_end(struct txn_index *x, int64_t first, int64_t marker, bool commit);
/* Drops entries that are stable below `hw`, and aborted transactions that ended below `start`. */
void txn_index_trim(struct txn_index *x, int64_t start, int64_t hw);
/* Drops all open transactions. Call if an unread part of the log, which may hold their markers, was
 * deleted. */
void txn_index_forget_open(struct txn_index *x, struct producers *ps);

/* Applies a transactional batch or a marker that is read from a log (txn_markers_and_lso.c). A stream calls it
 * after producers_note. */
void stream_replay_txn(struct producers *ps, struct txn_index *x, const struct batch_header *h,
                       struct slice batch);

int64_t txn_index_stable(const struct txn_index *x, int64_t hw);
/* As stream_each_aborted. */
void txn_index_each_aborted(const struct txn_index *x, int64_t from, int64_t to,
                            void (*fn)(const struct stream_txn *t, void *arg), void *arg);

/* Snapshot format for a stream that has had transactions:
 *
 *   be32 "GMTX" | be32 length, the snapshot of producers.h |
 *   be32 n, n x (be64 producer id, be64 decided, be32 coordinator epoch, u8 gap) |
 *   unstable, then aborted: be64 n, n x be64 (producer id, first, marker, stable) | be32 CRC32C */
void txn_index_encode(const struct txn_index *x, const struct producers *ps, int64_t offset, int32_t epoch,
                      struct buf *out);
/* Decodes either snapshot format into empty tables, or returns ERR_CORRUPT. */
int txn_index_decode(struct txn_index *x, struct producers *ps, struct slice bytes, int64_t *ret_offset,
                     int32_t *ret_epoch);

#endif
