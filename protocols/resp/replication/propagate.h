/* Translates the changes made while partitions were locked into commands that Redis 7.2 replays to the same
 * state, for Redis replicas (replica_feed.h).
 *
 * The effects in the partitions' batches are authoritative, and each is propagated once
 * (partition_guard.propagated). Most are absolute and map to a command (effects_to_commands.c). List effects
 * use positions that Redis does not have, so the original command is sent instead, as are some commands that
 * are shorter than their effects. If neither works for an effect, the replicas are disconnected so that none
 * diverges.
 *
 * The changes of one client command, including EXEC or a script, form a *unit*. A unit of several commands is
 * wrapped in MULTI and EXEC. The commands are buffered until the batches are in their logs, and passed to the
 * replicas while the partitions are still locked.
 *
 * Any thread, under the partitions' locks. */
#ifndef GM_RESP_REPLICATION_PROPAGATE_H
#define GM_RESP_REPLICATION_PROPAGATE_H

#include "protocols/resp/exec.h"

static inline struct partition_guard *propagate_guard(const struct kv_ctx *kv)
{
    return CONTAINER_OF(kv->fx, struct partition_guard, fx);
}
static inline bool propagate_wanted(const struct kv_ctx *kv)
{
    return GM_UNLIKELY(propagate_guard(kv)->followed);
}

/* Call after a command's handler has run. */
void propagate_command(struct exec *x);
/* Propagates the changes since the last call as this command. `to` is a second keyspace that it changed, or
 * NULL. Call this and the functions below only if propagate_wanted. */
void propagate_as(struct kv_ctx *kv, struct kv_ctx *to, const struct slice *argv, size_t argc);
/* The same for "name key count". A count of 0 is omitted. */
void propagate_popped(struct kv_ctx *kv, const char *name, struct slice key, uint64_t count);
/* Ends a unit outside any handler, after serving a blocked client. */
void propagate_end(struct kv_ctx *kv);
/* FLUSHDB, FLUSHALL or SWAPDB has run, with all partitions held. */
void propagate_flushed(struct exec *x);
/* Propagates a command's implicit deletion of a key as DEL, or as UNLINK with lazyfree-lazy-server-del. */
void propagate_deleted(const struct resp_front *f, struct kv_ctx *kv, struct slice key);

/* ---- shared by propagate.c and effects_to_commands.c ---- */
void prop_begin(uint32_t db, const char *name);
void prop_arg(struct slice argument);
void prop_int(int64_t argument);
void prop_end(void);
/* Ends a command that Redis 7.2 does not get (feed_head.timed). It does not count toward MULTI and EXEC. */
void prop_end_timed(void);

/* Iterator over the effects in a guard's batch, from a byte offset. */
struct effect_walk {
    struct batch_header header;
    struct reader r;
};
struct effect_walk effect_walk_from(const struct partition_guard *g, size_t at);
/* Skips internal databases. Returns false at the end. */
bool effect_walk_next(struct effect_walk *w, struct effect *ret);
/* Emits one effect, or returns false if no command expresses it. `all` iterates over the effects of the same
 * command. `new_lists` means that its lists were created from scratch, head to tail. */
bool prop_effect(struct partition_guard *g, const struct effect *e, struct effect_walk all, bool new_lists);

#endif
