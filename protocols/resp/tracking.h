/* CLIENT TRACKING: clients that keep what they read are told when it changes.
 * https://redis.io/docs/manual/client-side-caching
 *
 * The *table*, shared by all workers, has for each key the connections that read it: 64 stripes with a mutex
 * each, by the key's hash. A key is noted under its partition's lock by the command that reads it, and taken
 * out under the same lock by whatever changes it, be it a command, a script, its expiry or a record of
 * another node (kv_options.changed); so no change is missed. Databases are not told apart, as in Redis. With
 * BCAST nothing is noted: every change goes to those who asked for its prefix.
 *
 * What a worker's connections are to be told gathers in its *box*, with one mail for all of it: it comes
 * behind the replies that are written by then. A box that grows too long becomes the news that everything has
 * changed. A connection that redirects has its news sent on to the other one's box.
 *
 * Where nobody tracks, a command costs nothing (resp_front.look_ns) and a change one look at a counter. */
#ifndef GM_RESP_TRACKING_H
#define GM_RESP_TRACKING_H

#include "protocols/resp/exec.h"

enum {
    TRACK_BCAST = 1 << 0,
    TRACK_OPTIN = 1 << 1,
    TRACK_OPTOUT = 1 << 2,
    TRACK_NOLOOP = 1 << 3,
};

/* What a session that tracks has; its own worker's. */
struct track {
    struct session *s;
    struct list node; /* in its worker's */
    unsigned options;
    bool caching;      /* CLIENT CACHING: the next command is an exception */
    bool broken;       /* the connection it redirects to has gone */
    uint64_t redirect; /* 0: to itself */
    unsigned redirect_worker;
    struct buf late; /* lslices of keys: news that came between a blocked command's end and its reply */
    struct slice *prefixes; /* owned, each too; in ascending order */
    uint32_t prefixes_count;
};

struct tracking *tracking_new(struct resp_front *f);
void tracking_free(struct tracking *t);

/* Begins, or changes the options of who tracks already. `prefixes` are copied, and added to those it has. On
 * its worker, as are the next two. */
void tracking_begin(struct session *s, unsigned options, uint64_t redirect, unsigned redirect_worker,
                    const struct slice *prefixes, uint32_t n);
void tracking_end(struct session *s); /* nothing happens to who does not track */
/* Before its commands run: it is told of all changes that others may have been answered for. */
void tracking_catch_up(struct session *s);
/* It waits no more, and has its reply. */
void tracking_go_on(struct session *s);
/* A command of a session that tracks ran; its partitions are still held. */
void tracking_note(struct exec *x);
/* A command was refused or redirected: it has used up CLIENT CACHING all the same. */
void tracking_end_caching(struct exec *x);

/* A key changed, or with data NULL a whole database. Under the lock of its partition. Any thread. */
void tracking_changed(struct resp_front *f, uint32_t db, struct slice key, bool lapsed);
/* From true to false this thread changes keys for a client that waited, so NOLOOP hides none of it from the
 * client whose command runs. */
void tracking_for_another(bool on);
/* Databases were emptied by a command. Any worker. */
void tracking_flushed(struct resp_front *f);

struct tracking_totals {
    uint64_t clients, keys, items, prefixes; /* items: a key counts for each connection that read it */
};
void tracking_totals(const struct resp_front *f, struct tracking_totals *ret);
/* tracking-table-max-keys; 0: as many as come. */
uint64_t tracking_max(const struct resp_front *f);
void tracking_set_max(struct resp_front *f, uint64_t max);
uint64_t tracking_bytes(const struct resp_front *f); /* of the table of keys; any thread */

#endif
