/* Keys that are topics (docs/bridges/streams.md). The handlers of stream commands serve them as they serve others:
 * for one command the topic's entries are lent to the keyspace (kv/stream_lent.h). So a handler says which
 * entries it will need, behind its parsing and before it changes anything. When they are cold or compressed
 * the command is parked, and runs again once a background thread has read them.
 *
 *   topic_key         which commands may, who may, and finding the log
 *   topic_key_add     XADD and XTRIM
 *   topic_key_multi   a transaction of XADDs
 *   topic_key_read    the entries that a handler needs
 *   topic_key_wait    BLOCK
 *
 * On the session's worker. */
#ifndef GM_RESP_STREAMS_TOPIC_KEY_H
#define GM_RESP_STREAMS_TOPIC_KEY_H

#include "cluster/topology/redis_stream.h"
#include "kv/stream.h"
#include "protocols/resp/exec.h"

/* ---- for the executor ---- */
/* One of its keys is a topic. */
bool topic_key_is_named(const struct exec *x);
/* In place of the handler, while topo_has_redis_streams. */
void topic_key_call(struct exec *x);
static inline void topic_key_dispatch(struct exec *x)
{
    if (GM_UNLIKELY(topo_has_redis_streams()) && !x->joined)
        topic_key_call(x);
    else
        x->cmd->handler(x);
}
/* Of a command that MULTI would queue; true: an error was written, or it is parked. */
bool topic_key_refuse_queued(struct exec *x);
/* The EXEC under way adds to a topic, which it does on the worker however large it is. */
bool topic_key_is_exec(const struct session *s);
/* Those that follow are for sessions with `topic_keys`. The requests behind the next one may be added with it,
 * if they are the same XADD but for their fields; topic_key_taken says how many were. */
void topic_key_offer(struct session *s, const struct request *behind, uint32_t n);
uint32_t topic_key_taken(struct session *s);
void topic_key_done(struct session *s); /* a command was answered, and will not run again */
bool topic_key_tick(struct session *s); /* true: a command is under way, so it is not idle */
void topic_key_close(struct session *s);
void topic_key_free_windows(struct resp_worker *w); /* it has stopped */

/* ---- for handlers ---- */
/* Of COPY and MOVE, whose target may lie in another database. True: it is a topic, and an error was written.
 * Any thread. */
bool topic_key_refuse_target(struct exec *x, struct kv_ctx *to, struct slice key);
/* The command has a key that is a topic. Only then the others are called; they do nothing for other keys. */
bool topic_key_is_lent(const struct exec *x);
static inline bool topic_key_used(const struct exec *x)
{
    return GM_UNLIKELY(x->s->topic_keys != NULL) && topic_key_is_lent(x);
}
/* The rest of XADD, whose pairs begin at argv[at], and of XTRIM. */
void topic_key_add(struct exec *x, const struct kv_stream_add *how, uint32_t at);
void topic_key_trim(struct exec *x, const struct kv_stream_trim *how);

/* What the function of kv/stream.h with these arguments needs. False: an error was written, or the command is
 * parked. */
bool topic_key_for_range(struct exec *x, struct slice key, struct kv_stream_id from, struct kv_stream_id to,
                         uint64_t count, bool back);
bool topic_key_for_ends(struct exec *x, struct slice key); /* the first entry and the last */
bool topic_key_for_read(struct exec *x, struct slice key, const struct kv_deliver *how); /* group or none */
bool topic_key_for_claim(struct exec *x, struct slice key, const struct kv_stream_id *ids, size_t n);
bool topic_key_for_claim_any(struct exec *x, struct slice key, const struct kv_claim *how,
                             struct kv_stream_id from, uint64_t count);

/* The id of XREAD's nth stream becomes what it was when the command first ran: "$" is not asked again. */
void topic_key_keep_id(struct exec *x, uint32_t nth, struct kv_stream_id *id);
/* There is nothing for it: parks the command until there may be, or answers that its time is over. */
void topic_key_wait(struct exec *x, uint64_t timeout_ms);

#endif
