/* Running one command: what a handler is given.
 *
 * The executor (exec.c) looks the command up, checks arity, login, memory and disk, enters the partitions of
 * its keys in ascending order, calls the handler, leaves (which appends the effects) and takes the reply back
 * if that failed. A handler finds the keyspace of a key with exec_kv and writes exactly one reply to x->r,
 * unless it sets x->outcome. */
#ifndef GM_RESP_EXEC_H
#define GM_RESP_EXEC_H

#include "base/check.h"
#include "protocols/resp/pop_replies.h"
#include "protocols/resp/session.h"

enum exec_outcome {
    EXEC_DONE,
    EXEC_PARKED,  /* run the same command again later: no reply was written, nothing changed that may not
                     change twice */
    EXEC_BLOCKED, /* the command is over, its reply comes later */
    EXEC_DEFERRED, /* only between a handler and exec_call (slow_command.h) */
};

struct exec {
    struct session *s;
    struct resp_worker *w;
    const struct command *cmd;
    const struct slice *argv;
    uint32_t argc;
    struct reply r;
    struct partition_guard *guards; /* those entered, ascending; NULL without keys */
    uint32_t guards_count;
    bool in_exec; /* one of EXEC's commands: may neither park nor block */
    bool in_script;
    bool joined;  /* with others under one acquisition: it may not park, and its key is no topic */
    bool pushed;  /* what it answers are pushes, as those of SUBSCRIBE: CLIENT REPLY holds none of them back */
    bool unknown; /* set by leaving: something is in the log that cannot be answered for */
    bool error_counted; /* a script answers the error of one of its commands, which errorstats has already */
    enum exec_outcome outcome;
    size_t error_at; /* exec_each_partition: where its error begins */
    uint32_t slot;   /* in a cluster: of its keys */
    uint32_t ran;    /* the flags of all commands so far: several may share one acquisition */
    const struct outbox_scope *outbox; /* of a CMD_OUTBOX within EXEC or a script (cmd_outbox.h) */
    struct slice shared; /* the reply that is added after the partition is left (exec_reply_value) */
    void *shared_ref;    /* counted: keeps `shared` valid; NULL: there is no such reply */
    struct pop_ticket pop; /* for the handler of a CMD_POP */
    struct config_change *config_change; /* borrowed: collects the options that parameters set; may be NULL */
};

/* Writes a whole result of kv_string_get as the command's whole reply, without a copy if possible. */
void exec_reply_value(struct exec *x, struct slice value);
bool exec_may_share_reply(const struct exec *x); /* exec_reply_value would not copy a long value */

/* The keyspace of a key whose partition was entered, with the session's database: of any key that the command's row names. */
struct kv_ctx *exec_kv(struct exec *x, struct slice key);
/* For a command that runs within another one, whose partitions were entered before its keys were known: false when one of its keys is
 * elsewhere; an error was written. */
bool exec_holds_keys(struct exec *x);
static inline int64_t exec_now_ms(const struct exec *x)
{
    /* The worker's time is its own; a handler may run on another thread (large_command_offload.h). */
    return x->guards_count != 0 ? x->guards[0].kv.now_ms : worker_wall_ms(x->w->worker);
}
/* Whether the handler runs on a background thread, where its session is a stand-in and x->w only leads to the front. */
static inline bool exec_is_offloaded(const struct exec *x)
{
    return x->s->c == NULL;
}
/* As exec_kv, for commands that choose random elements. */
static inline struct kv_ctx *exec_kv_with_rand(struct exec *x, struct slice key)
{
    struct kv_ctx *kv = exec_kv(x, key);

    if (!exec_is_offloaded(x))
        kv->rand = &x->w->rand;
    return kv;
}
/* Visits partitions one after another (P2), inside EXEC, or when all were entered, those that are held: fn under each; a fn that returns
 * false ends the walk. `from` is where to begin. False: the command must stop, an error was written or it is
 * parked; what fn wrote stays in front of it. */
bool exec_each_partition(struct exec *x, uint32_t from,
                         bool (*fn)(struct exec *x, struct kv_ctx *kv, uint32_t index, void *arg), void *arg);

/* The error that was written since `mark` becomes EXEC's EXECABORT. */
void exec_reply_abort(struct exec *x, size_t mark);

/* After a walk that failed half way: drops what was written since `at` except the error at the end. */
void exec_keep_last_error(struct exec *x, size_t at);

/* Enters the partitions of keys; EXEC_DONE with guards set in x, or an outcome or error written (false). */
bool exec_enter_indexes(struct exec *x, uint32_t n); /* w->indexes[0..n), sorted, unique */
bool exec_enter_keys(struct exec *x, const struct command_keys *keys);
bool exec_enter_all(struct exec *x); /* in a cluster all that are led here, which may be none */
/* Level quorum is asked for by the configuration and cannot be had in this partition, or it has fewer followers
 * in sync than min-replicas-to-write: a write is refused before anything is done (rule 13). */
bool exec_lacks_replicas(const struct exec *x, uint32_t index);
/* No partition that is led here has as many as min-replicas-to-write. */
bool exec_all_lack_followers(const struct exec *x);
/* Leaves what was entered; the error of the append. */
int exec_leave(struct exec *x);
/* Before a handler, if the worker's hold has begun. A read of known keys adds the writes to them to the hold. */
void exec_hold_for_keys(struct exec *x);
/* Adds a partition that the command has left to the worker's hold, which has begun. */
void exec_hold_for(const struct exec *x, const struct partition_guard *g);
/* Adds the partition of a key to w->indexes[0..n) when it is missing, keeping order; the new n. Room for all
 * partitions is made. */
uint32_t exec_index_add(struct exec *x, uint32_t n, uint32_t index);
uint32_t exec_index_of_key(struct exec *x, struct slice key);
/* NULL: that partition was not entered. */
struct partition_guard *exec_held(const struct exec *x, uint32_t index);
/* The same by a key; where only one partition was entered, the key is taken to lie there. */
static inline struct partition_guard *exec_guard(struct exec *x, struct slice key)
{
    return x->guards_count == 1 ? x->guards : exec_held(x, exec_index_of_key(x, key));
}

/* What a command within a script would add is more than its partitions' logs take at once; true: an error was written. */
bool exec_refuse_large(struct exec *x);
/* Before the handler: hits and misses of a command that only reads. GET tells its own, without a second look. */
void exec_note_reads(struct exec *x);
/* Runs the handler and counts; EXEC uses it for its commands. `began`: clock_ticks() of when the command was begun; returns that of when it ended. */
uint64_t exec_call(struct exec *x, uint64_t began);
/* Counts a command that ran for ns; its reply begins at `mark`. */
void exec_count(struct exec *x, uint64_t ns, size_t mark);

/* ---- what many handlers need ---- */
/* argv[i] as an integer; false: "ERR value is not an integer or out of range" was written. */
bool exec_arg_int(struct exec *x, uint32_t i, int64_t *ret);
bool exec_arg_i32(struct exec *x, uint32_t i, int64_t *ret);
/* argv[i], if it is there, as how many elements are asked for; false: an error was written. */
bool exec_arg_count(struct exec *x, uint32_t i, int64_t *ret);
void exec_syntax_error(struct exec *x);
/* argv[at] counts the keys behind it; false: an error was written. */
bool exec_numkeys(struct exec *x, uint32_t at, struct command_keys *ret);
/* The arguments of SINTERCARD and ZINTERCARD: numkeys, keys and LIMIT (0: none). */
bool exec_card_options(struct exec *x, struct command_keys *ret_keys, int64_t *ret_limit);
/* Nothing from argv[i] on, or "count" and a number above 0; false: an error was written. */
bool exec_count_option(struct exec *x, uint32_t i, const char *word, uint64_t *ret);
/* FIELDS, their number and so many fields from argv[2] to the last; false: an error was written. */
bool exec_fields(struct exec *x);
/* A command that only reads may write something small beside a key that it can do without. */
bool exec_may_note(struct exec *x, struct slice key);
/* Adds to the sorted set argv[1] and answers, as ZADD with KV_ZADD_… and, for CH, EXEC_ADD_CHANGED. */
enum { EXEC_ADD_CHANGED = 1 << 8 };
void exec_add_scored(struct exec *x, const struct kv_scored *items, uint32_t n, unsigned flags);
/* A key becomes a sorted set that was computed, or none; as kv_scores_store. */
int exec_store_scores(struct exec *x, struct slice key, const char *event, struct kv_scores *s);
/* The lslices of a buffer as an array, which the caller frees; they borrow from it. */
struct slice *exec_gathered(const struct buf *b, uint64_t *ret_n);
/* The length up to which a command may make a string grow: resp.max_bulk_bytes, or what the keyspace takes. */
uint64_t exec_string_max(const struct exec *x);
/* For commands that write more than they are given: what may still be written in the partition of a key, and the answer to ERR_TOO_LARGE. */
size_t exec_room(struct exec *x, struct slice key);
/* The same for memory: so many bytes are about to be allocated, or a string grows; a command that only reads may take them from
 * what is kept for replies. False: there is no room, and an error was written. */
bool exec_claim(struct exec *x, uint64_t bytes);
bool exec_claim_length(struct exec *x, uint64_t from, uint64_t to);
/* The same for what is made of n of the `len` elements of a key: `copies` of them, each with a place of its own. */
bool exec_claim_elements(struct exec *x, struct slice key, uint64_t n, uint64_t len, unsigned copies);
/* The same for elements that are taken away and answered, of which there are `copies` at the time: once some
 * have gone the reply cannot be refused any more. */
bool exec_may_take(struct reply *r, struct kv_ctx *kv, struct slice key, uint64_t n, uint64_t len, unsigned copies);
enum { EXEC_COPIES_STORED = 3 }; /* the result, the value, and its way into the log */
void exec_reply_large(struct exec *x, int err);
static inline bool exec_arg_is(const struct exec *x, uint32_t i, const char *word)
{
    return slice_ieq(x->argv[i], word);
}

#define REPLY_VIEW_OUTDATED "CLUSTERDOWN " VIEW_OUTDATED
/* For replies that list objects of the topology or say that one is missing. False: it has written that error. */
bool exec_view_is_current(struct exec *x);

#endif
