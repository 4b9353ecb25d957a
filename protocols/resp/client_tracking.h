/* CLIENT TRACKING: sends invalidations to clients that cache the keys they read
 * (https://redis.io/docs/manual/client-side-caching).
 *
 * A table shared by all workers maps each key to the connections that read it. It has 64 stripes by key hash,
 * each with a mutex. A read adds the key under its partition's lock. Every change removes it under the same
 * lock, whether by a command, script, expiry or replicated record (kv_options.changed), so none is missed. As
 * in Redis, databases are not distinguished. BCAST does not use the table: every change is sent to the
 * clients with a matching prefix. The changes of one command, script or transaction enter the inboxes
 * together (tracking_batch_begin), so that a client gets one message per prefix.
 *
 * Invalidations collect in one inbox per worker, with a single wakeup mail, and are sent after the replies
 * written by then, within a budget for each loop iteration (push_budget.h).
 * An inbox that overflows is replaced by an invalidation of all keys. REDIRECT forwards
 * invalidations to the inbox of the target's worker.
 *
 * Without tracking clients, a command costs nothing (resp_front.look_ns) and a change costs one counter
 * read. */
#ifndef GM_RESP_CLIENT_TRACKING_H
#define GM_RESP_CLIENT_TRACKING_H

#include "protocols/resp/exec.h"

enum {
    TRACK_BCAST = 1 << 0,
    TRACK_OPTIN = 1 << 1,
    TRACK_OPTOUT = 1 << 2,
    TRACK_NOLOOP = 1 << 3,
};

/* A session's tracking state. Only its worker uses it. */
struct track {
    struct session *s;
    struct list node; /* in its worker's `tracks` */
    unsigned options;
    bool caching;      /* CLIENT CACHING: the next command is an exception */
    bool broken;       /* the redirect target has closed */
    uint64_t redirect; /* 0: no redirect */
    unsigned redirect_worker;
    uint64_t eviction; /* that its write has started; 0: none, or its invalidations were sent */
    struct buf late;   /* lslices of keys: invalidations deferred until a served blocking command replies */
    struct slice *prefixes; /* owned, as is each prefix; ascending */
    uint32_t prefixes_count;
    struct list waiting;    /* linked while tracking_catch_up has paused its input */
    uint64_t awaited_round; /* of the inbox; 0: none */
    uint64_t awaited_input; /* conn.bytes_in at that time */
};

struct tracking *tracking_new(struct resp_front *f);
void tracking_free(struct tracking *t);

/* Enables tracking or changes its options. Copies `prefixes` and adds them to the existing ones. Call this
 * and the next two on the session's worker. */
void tracking_begin(struct session *s, unsigned options, uint64_t redirect, unsigned redirect_worker,
                    const struct slice *prefixes, uint32_t n);
void tracking_end(struct session *s); /* no-op if tracking is off */
/* Before a session's commands run, sends invalidations for all writes that may have been acknowledged.
 * False: there are too many for one loop iteration, and its input is paused until they are sent. */
bool tracking_catch_up(struct session *s);
/* Call after a tracking session's input was executed. */
void tracking_note_eviction(struct session *s);
/* Redis evicts before the command that follows a write, so the invalidations precede that command's reply.
 * True: the command is parked until then. */
bool tracking_await_eviction(struct exec *x);
/* Sends the deferred invalidations once a blocked session has its reply. */
void tracking_unblocked(struct session *s);
/* Records the keys that a tracking session's command read. Its partitions must still be locked. */
void tracking_record(struct exec *x);
/* A rejected or redirected command still consumes CLIENT CACHING. */
void tracking_end_caching(struct exec *x);

/* Invalidates a key, or a whole database if key.data is NULL. Any thread, under the partition's lock. */
void tracking_changed(struct resp_front *f, uint32_t db, struct slice key, bool lapsed);
/* While on, this thread changes keys for a blocked client, so NOLOOP does not hide those changes from the
 * client whose command is running. */
void tracking_on_behalf(bool on);

/* The BCAST invalidations that a running command has caused so far. */
struct tracking_batch {
    struct buf changes;
    struct tracking_batch *outer; /* borrowed: the thread's previous batch, or NULL */
};

static inline bool tracking_is_used(const struct resp_front *f)
{
    return __atomic_load_n(f->o.heeded, __ATOMIC_RELAXED) != 0;
}

/* Collects this thread's changes in `b` until tracking_batch_end, which must precede the command's reply. */
void tracking_batch_begin(struct tracking_batch *b);
void tracking_batch_end(struct resp_front *f, struct tracking_batch *b);
/* Replaces this thread's batch and returns the previous one; either may be NULL. For work that runs inside a
 * command but is not part of it. */
struct tracking_batch *tracking_batch_swap(struct tracking_batch *b);

/* Tells one session at once to drop its whole cache. No-op if tracking is off or redirected. */
void tracking_invalidate_session(struct session *s);
/* Databases were emptied by a command. Any worker. */
void tracking_flushed(struct resp_front *f);

struct tracking_totals {
    uint64_t clients, keys, items, prefixes; /* items: a key counts for each connection that read it */
};
void tracking_totals(const struct resp_front *f, struct tracking_totals *ret);
/* tracking-table-max-keys; 0: unlimited. */
uint64_t tracking_max(const struct resp_front *f);
void tracking_set_max(struct resp_front *f, uint64_t max);
uint64_t tracking_bytes(const struct resp_front *f); /* size of the table; any thread */

#endif
