/* The manifest of a backup: the topology, and for each log the pieces that hold it. Pure.
 *
 *    8  "GMBACKUP"
 *    4  version: 1, or 2 with senders (level 6). Every later build reads it; another form is another number
 *    4  the cluster's feature level, which all formats within keep to (rule 10)
 *   16  cluster id
 *    8  time of the cut, ms since 1970
 *    4  partitions of the cluster
 *       lslice topology (cluster/topology/codec.c)
 *       uvarint n, n x log, by kind and id:
 *           u8 kind; uvarint id, partition, start, end; uvarint k, k x piece, segments in their order:
 *               u8 role; uvarint base, next, bytes; be32 CRC32C; with sources: u8 summed, uvarint file
 *           version 2: lslice senders (log/trimmed_producers.h)
 *    4  CRC32C of all before
 *
 * It has no names: those of files are made from its numbers. */
#ifndef GM_CLUSTER_BACKUP_MANIFEST_H
#define GM_CLUSTER_BACKUP_MANIFEST_H

#include "log/log.h"

#define MANIFEST_VERSION 2

/* The numbers are on disk, as those of enum log_kind. */
enum piece_role {
    PIECE_SEGMENT,
    /* What the engine keeps beside the log: the snapshot of keys at `base`, a queue's checkpoint, a topic
     * partition's producers, whose `base` only tells such files apart. One at most, before the segments. */
    PIECE_STATE,
};

struct backup_piece {
    enum piece_role role;
    int64_t base, next;
    uint64_t bytes;
    uint32_t crc;
    /* its source, while it is still on a node */
    bool summed;   /* `crc` is known */
    uint64_t file; /* log/pin.h */
};

struct backup_log {
    enum log_kind kind;
    uint64_t id; /* as in its identity file */
    uint32_t partition;
    int64_t start, end;
    size_t first, count; /* its pieces among the manifest's */
    size_t senders_at, senders_len;
};

/* Zeros: an empty one. */
struct manifest {
    uint32_t level, partitions;
    uint8_t cluster_id[16];
    int64_t time_ms;
    struct buf topology, senders;
    struct backup_log *logs;     /* owned */
    struct backup_piece *pieces; /* owned */
    size_t log_count, log_cap, piece_count, piece_cap;
};

void manifest_fini(struct manifest *m);
/* The pieces and the senders that are added next are this log's. */
void manifest_add_log(struct manifest *m, const struct backup_log *l);
void manifest_add_senders(struct manifest *m, struct slice senders);
struct slice manifest_senders(const struct manifest *m, const struct backup_log *l);
void manifest_add_piece(struct manifest *m, const struct backup_piece *p);
void manifest_sort(struct manifest *m);
const struct backup_log *manifest_find(const struct manifest *m, enum log_kind kind, uint64_t id);
uint64_t manifest_bytes(const struct manifest *m); /* of all pieces */
/* Whether every partition is there, and no log twice. Sorted. */
bool manifest_is_whole(const struct manifest *m);

void manifest_encode(const struct manifest *m, bool sources, struct buf *out);
/* ERR_CORRUPT; ERR_LEVEL: of a newer build. *ret is to be finished either way. */
int manifest_decode(struct slice in, bool sources, struct manifest *ret);

/* A log's id and its directory within a data directory (owned), as the engines make them. */
uint64_t backup_topic_log_id(uint64_t topic_id, uint32_t index);
char *backup_log_dir(const struct backup_log *l, struct slice topic);
/* Where the piece of role PIECE_STATE lies there (owned). */
char *backup_state_path(const struct backup_log *l, const char *dir, int64_t base);

#endif
