/* Clients that wait: BLPOP and its like for an element, WAIT for replicas.
 *
 * A waiting client is registered under the partition's lock in the keyspace's list of each of its keys (P9).
 * The command that brings an element hands it over under the same lock: `serve` pops it into the waiter and
 * mails the waiter's worker. There the waiter enters each of its partitions once, which (a) takes it out of
 * the other lists and (b) means that the command that served it has left, so its effects, our pop among them,
 * are in the log; then the reply is written. An element that goes on into a list of another partition cannot be
 * handed over so: the waiter is taken out of the list and comes for it with both partitions held (COMES); if somebody
 * was quicker it waits again, else it offers what is left to those behind it.
 *
 * One word decides who ends the wait: WAITING is left once, by compare-and-swap, to SERVED (any thread, under
 * a partition's lock) or COMES, or on the own worker to MOVES (SWAPDB; it waits again) or ENDED (timeout, CLIENT UNBLOCK, the connection is gone). A
 * waiter whose session is gone frees itself when it is out of all lists.
 *
 * On the session's worker, but for `serve`. */
#ifndef GM_RESP_BLOCKED_H
#define GM_RESP_BLOCKED_H

#include "protocols/resp/exec.h"

/* "ERR timeout is …" was written: false. 0: for ever. */
bool blocked_parse_timeout(struct exec *x, uint32_t i, uint64_t *ret_ms);
bool blocked_parse_timeout_ms(struct exec *x, uint32_t i, uint64_t *ret_ms); /* the argument has no decimals */
/* What a command takes from the first of its keys that has something. */
struct blocked_pop {
    enum kv_type type;
    /* Takes it and writes the whole reply, perhaps an error; false: there is nothing. Under the lock of the key's partition, and
     * of that of `to` (`to_kv`, else NULL). Any worker. */
    bool (*take)(const struct blocked_pop *p, struct kv_ctx *kv, struct slice key, struct kv_ctx *to_kv, struct reply *r);
    /* Whether it would take something now; NULL: whatever is there. As `take`. */
    bool (*wants)(const struct blocked_pop *p, struct kv_ctx *kv, struct slice key);
    /* The time at which to ask `wants` again though nothing came; NULL: never. As `take`. */
    int64_t (*due)(const struct blocked_pop *p, struct kv_ctx *kv, struct slice key);
    /* Writes the command that would wait for the same, for so long; NULL: there is none. On its worker. */
    void (*reword)(const struct blocked_pop *p, uint64_t timeout_ms, struct reply *r);
    void *request;  /* of those four; owned once it waits */
    bool when_gone; /* kv_blocked.when_gone */
    uint64_t count; /* elements at most; 0: one, told without an array */
    enum kv_end end, to_end;
    struct resp_front *front; /* set by blocked_pop */
    struct pop_ticket *ticket; /* the same; borrowed */
    struct slice to; /* the list that the element goes to; NULL data: none */
};
/* Takes it now, or waits: x->outcome becomes EXEC_BLOCKED. Where nobody may wait, and with BLOCKED_NEVER, the answer is null. The
 * partitions of the keys and of pop->to are entered. */
#define BLOCKED_NEVER UINT64_MAX
void blocked_pop(struct exec *x, const struct command_keys *keys, struct blocked_pop *pop, uint64_t timeout_ms);
/* The whole of BLPOP and its like: keys, and a timeout behind them. */
void blocked_pop_one(struct exec *x, struct blocked_pop *pop);
/* Waits for what pop->wants asks for; where nobody may wait the caller has answered. */
void blocked_wait(struct exec *x, const struct command_keys *keys, const struct blocked_pop *pop, uint64_t timeout_ms);
/* The database of the keys that it waits for is another's now: it waits in the one that its session has. */
void blocked_change_database(struct session *s);
/* The user's rules changed: a command that they refuse now ends with their error, and takes nothing. */
void blocked_ask_rules(struct session *s);
/* After a split: a command that waits for a moved key runs again. */
void blocked_follow_slots(struct session *s);
/* The key means something else now: a command that waits for it and can be reworded runs again. */
void blocked_run_again(struct session *s, struct slice key);
/* This node no longer leads the partition: who waits there is told who does. */
void blocked_redirect(struct session *s, uint32_t partition);
/* Waits for a condition; who made it ends the wait by blocked_end(c->session, false) when it is met. At the end, also
 * by time, `reply` writes the answer; `release` runs in any case and may free it. */
struct blocked_condition {
    struct session *session; /* NULL: the wait is over */
    void (*reply)(struct blocked_condition *c, struct reply *r);
    void (*release)(struct blocked_condition *c);
    void (*interrupt)(struct blocked_condition *c); /* in place of the error UNBLOCKED; may be NULL */
    bool certain;                                   /* it is the end of the server's own work, which always comes */
};
void blocked_on_condition(struct exec *x, uint64_t timeout_ms, struct blocked_condition *c);
/* It waits for something that may never come. */
bool blocked_may_last(const struct session *s);
/* It has what it waited for, and its reply is still to be written. */
bool blocked_is_served(const struct session *s);
/* What the slow log gets when the waiting ends; it owns it now. */
struct slow;
void blocked_was_slow(struct session *s, struct slow *slow);
/* The session goes away or is reset. */
void blocked_abandon(struct session *s);
#define BLOCKED_INTERRUPTED "UNBLOCKED client unblocked via CLIENT UNBLOCK"
/* CLIENT UNBLOCK: as if timed out, or with the error UNBLOCKED. False: it does not wait, or was served just
 * now. */
bool blocked_end(struct session *s, bool with_error);

#endif
