/* Feeds Redis replicas (struct follower): connections that sent SYNC and receive an RDB file followed by the
 * write commands. propagate.h builds the commands; cmd_sync.c writes the file.
 *
 * States of a replica:
 *   copying  The file is being written. Keys that change are recorded, and cmd_sync.c writes them
 *            again. The cutover from file to commands happens with all partitions locked.
 *   live     Commands are buffered in the order of the partitions' logs, and its worker sends them.
 *   lost     A change cannot be propagated, or it reads too slowly. It is disconnected and resyncs.
 *
 * One mutex guards all replicas. It is taken last, under partition locks. Without replicas, a command costs
 * nothing (resp_front.look_ns) and locking a partition costs one counter read. */
#ifndef GM_RESP_REPLICATION_REPLICA_FEED_H
#define GM_RESP_REPLICATION_REPLICA_FEED_H

#include "protocols/resp/session.h"
#include "protocols/resp/strmap.h"

#define FEED_BYTES_MAX (256u << 20) /* limit on a replica's backlog before its worker takes it */

/* A command buffer holds, for each command, this header and its RESP bytes. */
struct feed_head {
    uint32_t db; /* of the keyspace, or FEED_ANY_DB */
    uint32_t len;
    bool timed; /* only for replicas that requested hash field TTLs */
};
#define FEED_ANY_DB UINT32_MAX

struct feed *feed_new(struct resp_front *f);
void feed_free(struct feed *feed);

/* ---- any thread ---- */
static inline bool feed_wanted(const struct resp_front *f)
{
    return GM_UNLIKELY(__atomic_load_n(&f->followers, __ATOMIC_SEQ_CST) != 0);
}
/* Appends the commands atomically for all live replicas. */
void feed_send(struct resp_front *f, struct slice commands);
/* Whether any replica is copying. If so, report each changed key to feed_changed; NULL data means the whole
 * database. */
bool feed_any_copying(const struct resp_front *f);
void feed_changed(struct resp_front *f, uint32_t db, struct slice key);
/* Disconnects the live replicas, and with `all` also those that are copying. */
void feed_disconnect(struct resp_front *f, bool all, const char *why);
/* Call before the database mapping changes to `order`. */
void feed_swapped(struct resp_front *f, const uint8_t order[KV_DATABASES]);
/* The number of live replicas, and their INFO lines numbered from `first`. */
uint32_t feed_count(struct resp_front *f);
void feed_describe(struct resp_front *f, uint32_t first, struct buf *out);

/* ---- for the job that writes the file; any thread ---- */
uint32_t follower_changes(struct follower *fo);
/* Takes the keys that changed since the last call. A node's key is one database byte and the name. The caller
 * frees the nodes. Returns false if the replica is lost. */
bool follower_take_changes(struct follower *fo, struct strmap *ret);
/* Call with all partitions locked and no changes left. Returns false if the replica is lost. */
bool follower_go_live(struct follower *fo);
void follower_unref(struct follower *fo);

/* ---- on the session's worker ---- */
/* Adds a replica in the copying state. The caller gets its own reference. */
struct follower *feed_attach(struct session *s, bool timed);
/* Starts sending commands. Call once the file is queued for output. */
void feed_start_stream(struct session *s);
/* Call once a second. Sends PINGs, and the functions if they changed. */
void feed_tick(struct session *s, uint64_t now_us);
void feed_detach(struct session *s); /* no-op unless it is a replica */

#endif
