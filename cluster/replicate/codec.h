/* The payloads of FETCH, SNAPSHOT_* and LOG_ENDS. Varints are unsigned (u) or zigzag (v), as in base/buf.h. What a peer sent is read strictly and nothing of it is trusted: the reader goes bad, the caller answers ERR_MALFORMED.
 *
 * FETCH request
 *   u8 version | be64 session (0: begin anew) | u max wait ms | u max bytes
 *   with 0x80 in the version (level 15): be64 the follower's machine follows it; with 0x40 (level 15): the follower is stopping
 *   version 2 (only if a node has several shards) has after the version: u8 follower's shard | u8 its shards | u8 leader's shard | u8 its shards
 *   u count, count x partition:  u partition | u8 flags | v epoch
 *                                SUBSCRIBE: its logs follow below, those that are not listed have end 0.  MORE: not all of them yet.  PIECES: always set; level 14 sends no LONG without it
 *   until the end, a position:   u partition | u8 kind | u id | u index | u end | v last epoch (-1: empty) | u durable end
 *                                with 0x80 in the kind: only the durable, applied or pipelined end is new, and this answers no final response
 *                                with 0x40 in the kind: then u unapplied records; with 0x20: clients read from this follower
 *
 * FETCH answer
 *   u8 version | u8 flags (1: the session is unknown: begin anew; 2: the leader has another number of shards) | u8 that number (2) | be64 session
 *   u count, count x verdict:    u partition | u8 verdict | v epoch here
 *   until the end, a log:        u partition | v epoch | u8 kind | u id | u index | u8 status | u start | u high watermark | by status
 *                                with 0x80 in the status: u length | senders (log/trimmed_outbox_dedup.h) behind the high watermark
 *                                with 0x40 in the status: then u offset up to which the follower is to fsync at once
 *                                with 0x20 in the status: the follower is to apply and report at once
 *                                  POSITION   -
 *                                  DATA       u length | whole batches
 *                                  DIVERGED   v epoch | u end         (R10, R11)
 *                                  RANGE      u end                   the asked offset lies beyond the leader's end or before its start (R13, rule 3)
 *                                  LONG       be64 handle | u length | header of the next batch, which is read in pieces by SNAPSHOT_READ
 *
 * SNAPSHOT_OPEN request    u partition | u8 kind | u id | u index
 *               answer     u64 handle | u start S | u size of the file
 * SNAPSHOT_READ request    be64 handle | u position | u length     answer: the bytes
 * SNAPSHOT_CLOSE           be64 handle
 *
 * LOG_ENDS request         u partition | v epoch (the asker's record's)
 *          answer          v epoch | until the end: u8 kind | u id | u index | u start | u end | v last epoch
 *
 * LOG_READ request         a position, as in FETCH | u8 flags (PIECES)           answer: a log, as in FETCH | be32 log_purges, unless 0 */
#ifndef GM_CLUSTER_REPLICATE_CODEC_H
#define GM_CLUSTER_REPLICATE_CODEC_H

#include "base/buf.h"
#include "log/log.h"

#define FETCH_VERSION 1
#define FETCH_SHARDS_VERSION 2
#define FETCH_HAS_MACHINE 0x80
#define FETCH_STOPPING 0x40

/* Which log: of a partition, its main log, a queue's, a topic partition's. */
struct log_key {
    uint32_t partition;
    uint8_t kind;   /* enum log_kind */
    uint32_t index; /* of the topic's partitions */
    uint64_t id;    /* of the topology; the partition for a main log */
};

enum fetch_flag { FETCH_SUBSCRIBE = 1, FETCH_MORE = 2, FETCH_PIECES = 4, FETCH_NEEDS_RESYNC = 8 };
enum fetch_verdict {
    FETCH_OK,
    FETCH_FENCED,  /* a newer epoch is known here, or this node does not lead */
    FETCH_AHEAD,   /* the follower's epoch is newer: ask again in a moment */
};
enum fetch_status { FETCH_POSITION, FETCH_DATA, FETCH_DIVERGED, FETCH_RANGE, FETCH_LONG };

struct fetch_shard {
    unsigned index, count;
};

struct fetch_request {
    uint64_t session;
    uint64_t machine; /* 0: not sent */
    bool is_stopping;
    uint32_t wait_ms, max_bytes;
    uint64_t parts; /* how many partition entries follow */
    struct fetch_shard follower, leader;
};
void fetch_request_put(struct buf *b, const struct fetch_request *q);
void fetch_part_put(struct buf *b, uint32_t partition, unsigned flags, int32_t epoch);
/* Reads the head; the entries follow in the reader. */
int fetch_request_get(struct reader *r, struct fetch_request *ret);
int fetch_part_get(struct reader *r, uint32_t *ret_partition, unsigned *ret_flags, int32_t *ret_epoch);

struct fetch_position {
    struct log_key key;
    int64_t end, durable;
    int32_t epoch;
    bool progress_only, has_readers;
    int64_t unapplied; /* records below `end` that readers do not see yet */
};
void fetch_position_put(struct buf *b, const struct fetch_position *p);
int fetch_position_get(struct reader *r, struct fetch_position *ret);

struct fetch_answer {
    bool unknown_session;
    uint64_t session;
    uint64_t parts;
    unsigned leader_shards; /* 0: as the request assumed */
};
void fetch_answer_put(struct buf *b, const struct fetch_answer *a);
int fetch_answer_get(struct reader *r, struct fetch_answer *ret);
void fetch_verdict_put(struct buf *b, uint32_t partition, enum fetch_verdict verdict, int32_t epoch);
int fetch_verdict_get(struct reader *r, uint32_t *ret_partition, enum fetch_verdict *ret, int32_t *ret_epoch);

struct fetch_log {
    struct log_key key;
    int32_t epoch; /* of the partition */
    enum fetch_status status;
    int64_t start, hw;
    bool awaits_applied;     /* apply up to `hw` and report it at once */
    int64_t fsync_to;        /* 0: no request */
    struct slice senders;    /* of what lies below the start, whenever that may be news */
    struct slice data;       /* DATA; LONG: the batch's header */
    uint64_t handle;         /* LONG */
    int32_t diverged_epoch;  /* DIVERGED */
    int64_t end;             /* DIVERGED, RANGE */
};
/* DATA: the caller puts a length and the bytes behind it. */
void fetch_log_put(struct buf *b, const struct fetch_log *l);
int fetch_log_get(struct reader *r, struct fetch_log *ret);

struct log_end_entry {
    struct log_key key; /* partition is the request's */
    int64_t start, end;
    int32_t epoch;
};
void log_end_put(struct buf *b, const struct log_end_entry *e);
int log_end_get(struct reader *r, uint32_t partition, struct log_end_entry *ret);

void log_key_put(struct buf *b, const struct log_key *k);
int log_key_get(struct reader *r, struct log_key *ret);

#endif
