/* Followers: connections that said SYNC and get, behind the file of all keys, the commands that change them,
 * as a replica of Redis does. propagate.h makes those commands; cmd_sync.c writes the file.
 *
 * States of a follower, each with what ends it:
 *   copying  its file is written while keys change; the names of those are gathered, and cmd_sync.c writes
 *            them again. That ends while all partitions are held: there is the cut between file and commands
 *   live     commands gather for it, in the order of the partitions' logs, and its worker sends them
 *   lost     it cannot be told what happened, or reads too slowly: its connection ends, and it begins again
 *
 * One mutex guards all followers; it is taken last, under partitions' locks. Where nobody follows, a command
 * costs nothing (resp_front.look_ns) and a visit of a partition one look at a counter. */
#ifndef GM_RESP_REPLICATION_REPLICA_FEED_H
#define GM_RESP_REPLICATION_REPLICA_FEED_H

#include "protocols/resp/session.h"
#include "protocols/resp/strmap.h"

#define FEED_BYTES_MAX (256u << 20) /* what may gather for a follower before its worker has taken it */

/* Commands in a row: for each this head, and its bytes in RESP. */
struct feed_head {
    uint32_t db; /* of the keyspace, or FEED_ANY_DB */
    uint32_t len;
    bool timed; /* only for followers that asked for the times of hash fields */
};
#define FEED_ANY_DB UINT32_MAX

struct feed *feed_new(struct resp_front *f);
void feed_free(struct feed *feed);

/* ---- any thread ---- */
static inline bool feed_wanted(const struct resp_front *f)
{
    return GM_UNLIKELY(__atomic_load_n(&f->followers, __ATOMIC_SEQ_CST) != 0);
}
/* To those that are live; nothing comes between them. */
void feed_send(struct resp_front *f, struct slice commands);
/* Whether some are copying; those are told of each key that has changed, with data NULL of a database. */
bool feed_is_copied(const struct resp_front *f);
void feed_changed(struct resp_front *f, uint32_t db, struct slice key);
/* Those that are live are lost, and with `all` those that copy. */
void feed_lose(struct resp_front *f, bool all, const char *why);
/* The databases are about to have this order. */
void feed_swapped(struct resp_front *f, const uint8_t order[KV_DATABASES]);
/* How many get commands; their lines of INFO, numbered from `first`. */
uint32_t feed_count(struct resp_front *f);
void feed_describe(struct resp_front *f, uint32_t first, struct buf *out);

/* ---- for who writes its file; any thread ---- */
uint32_t follower_changes(struct follower *fo);
/* The keys that changed since the last call: a node's key is a byte for the database, and the name. The
 * nodes are the caller's to free. False: it is lost. */
bool follower_take_changes(struct follower *fo, struct strmap *ret);
/* While all partitions are held, and no changes are left. False: it is lost. */
bool follower_go_live(struct follower *fo);
void follower_unref(struct follower *fo);

/* ---- on the session's worker ---- */
/* It is copying from now on; counted for the caller, too. */
struct follower *feed_attach(struct session *s, bool timed);
/* Its file is in the output: commands follow. */
void feed_flow(struct session *s);
/* Once a second: signs of life, and the functions when they have changed. */
void feed_tick(struct session *s, uint64_t now_us);
void feed_detach(struct session *s); /* nothing happens to who does not follow */

#endif
