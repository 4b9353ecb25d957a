/* Encodes and decodes a backup manifest: the topology, and the pieces (files) of each log. No I/O.
 *
 *    8  "GMBACKUP"
 *    4  version: 1, 2 with senders (level 6), or 3 with remote records or shared bodies (level 15).
 *       Later builds read it; a new format gets a new number
 *    4  the cluster's feature level, which all embedded formats conform to (rule 10)
 *   16  cluster id
 *    8  time of the backup point, ms since 1970
 *    4  partitions of the cluster
 *       lslice topology (cluster/topology/codec.c)
 *       uvarint n, n x log, by kind and id:
 *           u8 kind; uvarint id, partition, start, end; uvarint k, k x piece, segments in order:
 *               u8 role; uvarint base, next, bytes; be32 CRC32C; with sources: u8 has_crc, uvarint file
 *           from version 2: lslice senders (log/trimmed_outbox_dedup.h)
 *       version 3: lslice remote records (remote_records.h)
 *    4  CRC32C of all preceding bytes
 *
 * A shared body (log/shared_body.h) is listed like a log of the kind BACKUP_BODY, with the body's id and one
 * piece. Its partition only names the node that it came from.
 *
 * File names are not stored; they are derived from these numbers. */
#ifndef GM_CLUSTER_BACKUP_MANIFEST_H
#define GM_CLUSTER_BACKUP_MANIFEST_H

#include "log/body_ref.h"
#include "log/log.h"

#define MANIFEST_VERSION 3
#define BACKUP_BODY ((enum log_kind)(LOG_TOPIC + 1))

/* These values are stored on disk, like those of enum log_kind. */
enum piece_role {
    PIECE_SEGMENT,
    /* Engine state stored next to the log: the keyspace snapshot at `base`, a queue's checkpoint, or a topic
     * partition's producer state (where `base` only distinguishes files). At most one, before the
     * segments. */
    PIECE_STATE,
    PIECE_BODY,
};

struct backup_piece {
    enum piece_role role;
    int64_t base, next;
    uint64_t bytes;
    uint32_t crc;
    /* its source, while it is still on a node */
    bool has_crc;  /* `crc` is known */
    uint64_t file; /* log/backup_pin.h */
};

struct backup_log {
    enum log_kind kind;
    uint64_t id; /* as in its identity file */
    uint32_t partition;
    int64_t start, end;
    size_t first, count; /* range in manifest.pieces */
    size_t senders_at, senders_len;
};

/* A zeroed struct is an empty manifest. */
struct manifest {
    uint32_t level, partitions;
    uint8_t cluster_id[16];
    int64_t time_ms;
    struct buf topology, senders, remote;
    const char *location;        /* not stored: the URL, if it was loaded from a bucket */
    struct backup_log *logs;     /* owned */
    struct backup_piece *pieces; /* owned */
    bool has_bodies;
    size_t log_count, log_cap, piece_count, piece_cap;
};

void manifest_fini(struct manifest *m);
/* Pieces and senders added after this call belong to this log. */
void manifest_add_log(struct manifest *m, const struct backup_log *l);
void manifest_add_senders(struct manifest *m, struct slice senders);
struct slice manifest_senders(const struct manifest *m, const struct backup_log *l);
void manifest_add_piece(struct manifest *m, const struct backup_piece *p);
/* Adds a log of `from` with its senders and pieces. */
void manifest_copy_log(struct manifest *m, const struct manifest *from, const struct backup_log *l);
void manifest_merge(struct manifest *m, const struct manifest *from); /* copies all its logs, and sorts */
void manifest_sort(struct manifest *m);                               /* also drops repeated bodies */
void manifest_add_body(struct manifest *m, struct body_ref ref, uint32_t partition, uint64_t file);
const struct backup_log *manifest_find_body(const struct manifest *m, struct body_ref ref);
const struct backup_log *manifest_find(const struct manifest *m, enum log_kind kind, uint64_t id);
size_t manifest_piece_count(const struct manifest *m);
uint64_t manifest_bytes(const struct manifest *m); /* of all pieces */
/* Whether every partition is present and no log is duplicated. The manifest must be sorted. */
bool manifest_is_complete(const struct manifest *m);

void manifest_encode(const struct manifest *m, bool sources, struct buf *out);
/* Returns ERR_CORRUPT, or ERR_LEVEL if a newer build wrote it. Call manifest_fini on *ret even after an
 * error. */
int manifest_decode(struct slice in, bool sources, struct manifest *ret);

/* A log's id and its directory within a data directory (owned), as the engines make them. */
uint64_t backup_topic_log_id(uint64_t topic_id, uint32_t index);
char *backup_log_dir(const struct backup_log *l, struct slice topic, uint32_t topic_first_home);
/* The path of the PIECE_STATE piece within a data directory (owned). */
char *backup_state_path(const struct backup_log *l, const char *dir, int64_t base);

#endif
