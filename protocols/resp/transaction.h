/* MULTI, EXEC and WATCH: what a session holds between them. On the session's worker.
 *
 * EXEC locks the ascending set of all partitions its commands and its watched keys need once, asks the
 * watches under those locks, runs, and each partition appends one batch naming all participants (rule 5): all
 * of it or nothing, also across kill -9.
 *
 * A watch is linked into its partition's keyspace and may only be let go under that partition's lock, which
 * may be busy: what a session drops goes to a reaper that enters one partition after another, parked where it
 * must be, and outlives the session. */
#ifndef GM_RESP_TRANSACTION_H
#define GM_RESP_TRANSACTION_H

#include "protocols/resp/exec.h"

/* The session goes away or is reset: the queue is freed, the watches are let go. */
void transaction_drop(struct session *s);
/* Of all commands that are queued, CMD_…. */
uint32_t transaction_flags(const struct session *s);
bool transaction_only_pops(const struct session *s); /* it has no other writes and no scripts */
/* SWAPDB has given the index of each database to its heir: watches go along, or count as changed. */
void transaction_swapped(struct session *s, const uint8_t next_owners[KV_DATABASES]);
/* EXEC runs in pieces: some command of it waits for others than partitions, and it comes again. */
static inline bool transaction_in_pieces(const struct session *s)
{
    return s->exec_reply != NULL;
}
/* Such an EXEC has entered partitions: they get the time of its first piece. */
void transaction_keep_time(struct exec *x);
/* Where the EXEC that runs keeps what TIME has said, 0 until then; NULL: nowhere. */
int64_t *transaction_time_us(struct session *s);
/* The cluster did not answer one of its commands in time: the others do not wait for it again. */
void transaction_give_up(struct session *s);
bool transaction_gave_up(const struct session *s);
/* If one CONFIG SET of an EXEC needs the cluster, the first commits them all (admin/config_commit.h). */
enum transaction_config { TX_CONFIG_UNDECIDED, TX_CONFIG_ONE_BY_ONE, TX_CONFIG_COMMITTED, TX_CONFIG_FAILED };
enum transaction_config *transaction_config(struct session *s); /* NULL outside an EXEC in pieces */
/* Within such an EXEC: puts the command that follows the running one by `ahead` into *ret. False: there is none. */
bool transaction_peek(struct exec *ret, uint32_t ahead);
/* How many there are; -1: no transaction. */
int transaction_count(const struct session *s);
uint64_t transaction_bytes(const struct session *s); /* of the queued commands */
uint32_t transaction_watch_count(const struct session *s);
/* The index of the database that will be selected after the queued commands. */
uint32_t transaction_database(const struct session *s);
/* Appends each queued command as be32 count | lslice argument... */
void transaction_encode_queue(const struct session *s, struct buf *out);
/* A command could not be queued: EXEC will answer EXECABORT. */
void transaction_fail(struct session *s);
/* Whether a command is queued after MULTI rather than run. */
bool transaction_queues(const struct command *c);
/* Copies the command behind the others and answers QUEUED. */
void transaction_queue(struct exec *x);

/* An EXEC that runs beside the worker (large_command_offload.h). On any thread, in the partitions that it needs: checks the watches. False: it has replied. */
bool transaction_begin_beside(struct exec *x, struct transaction *tx);
/* As offload_list_keys, for all of its commands. */
bool transaction_list_keys(const struct exec *x, const struct transaction *tx, struct buf *keys);
/* Runs the commands and replies. */
void transaction_run_beside(struct exec *x, struct transaction *tx);
/* Then on the worker: its commands are counted. */
void transaction_count_beside(struct exec *x, const struct transaction *tx);
/* What it watches has changed: it runs nothing. */
void transaction_taint_beside(struct transaction *tx);
/* As slow_command_admits, for x's EXEC and its watches. */
bool transaction_keys_are_free(const struct exec *x, const struct partition *p);
void transaction_free(struct resp_worker *w, struct transaction *tx);
/* Puts the partitions of everything EXEC may touch into w->indexes, and returns their number. */
uint32_t transaction_collect_indexes(struct exec *x, struct transaction *tx);

#endif
