/* What a visit of partitions changed, told again as commands that Redis 7.2 replays to the same state: for
 * followers (replica_feed.h).
 *
 * The effects in the visit's batches are the truth, and each is told once (partition_guard.propagated). Most say
 * absolutely what is there now and become a command each (propagate_effects.c). Those of lists name places that
 * Redis does not know, so the command that made them is told in their stead, as are some that are shorter
 * than their effects. An effect that was not told either way loses the followers: none stays wrong.
 *
 * What one command of a client did, be it EXEC or a script, is a *unit*, and stands between MULTI and EXEC
 * when it is several commands. All of it is kept with the visit until the batches are in their logs, and goes
 * to the followers while the partitions are still held.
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

/* The handler of a command has run. */
void propagate_command(struct exec *x);
/* The others only where propagate_wanted. What was done since the last time is told as this command; `to`
 * is another keyspace that it changed, or NULL. */
void propagate_as(struct kv_ctx *kv, struct kv_ctx *to, const struct slice *argv, size_t argc);
/* The same for "name key count", or without a count of 0. */
void propagate_popped(struct kv_ctx *kv, const char *name, struct slice key, uint64_t count);
/* A unit ends that no handler made: a client that waited is served. */
void propagate_end(struct kv_ctx *kv);
/* FLUSHDB or FLUSHALL has run, with all partitions held. */
void propagate_flushed(struct exec *x);
/* DEL, or UNLINK where lazyfree-lazy-server-del says so: of a value that a command took away by the way. */
void propagate_deleted(const struct resp_front *f, struct kv_ctx *kv, struct slice key);

/* ---- between propagate.c and propagate_effects.c ---- */
void say_begin(uint32_t db, const char *name);
void say(struct slice argument);
void say_int(int64_t argument);
void say_end(void);
/* Ends a command that Redis 7.2 does not get (feed_head.timed). It is no reason for MULTI and EXEC. */
void say_end_timed(void);

/* The effects of a visit from some place on. */
struct effect_walk {
    struct batch_header header;
    struct reader r;
};
struct effect_walk effect_walk_from(const struct partition_guard *g, size_t at);
/* Only those of the databases that clients reach; false: there are no more. */
bool effect_walk_next(struct effect_walk *w, struct effect *ret);
/* Says one; false: no command has its meaning. `all`: those of the same command. `new_lists`: lists in it
 * were made from nothing, from head to tail. */
bool say_effect(struct partition_guard *g, const struct effect *e, struct effect_walk all, bool new_lists);

#endif
