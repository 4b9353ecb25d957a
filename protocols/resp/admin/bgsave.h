/* Runs and tracks requested snapshots of all partitions: SAVE, BGSAVE, BGREWRITEAOF and gomsgctl snapshot.
 * Automatic snapshots, which log growth triggers, are not counted. Any thread. */
#ifndef GM_RESP_ADMIN_BGSAVE_H
#define GM_RESP_ADMIN_BGSAVE_H

#include <stdbool.h>
#include <stdint.h>

struct exec;
struct partitions;
struct save_wait;
struct saves;

enum save_kind {
    SAVE_SNAPSHOT, /* the equivalent of an RDB save */
    SAVE_REWRITE,  /* the same work, requested to shorten the logs */
    SAVE_KINDS,
};

struct save_info {
    bool running, scheduled;        /* scheduled: queued after one of the other kind */
    bool failed;                    /* the last one */
    uint64_t done;                  /* successful saves since startup */
    int64_t last_took_s, running_s; /* -1: none */
};

struct saves *saves_new(struct partitions *ps);
void saves_free(struct saves *s); /* running saves continue */
/* Saves run one at a time. Calls done(arg, err), unless NULL, on a background thread. */
void saves_start(struct saves *s, enum save_kind kind, void (*done)(void *arg, int err), void *arg);
void saves_info(struct saves *s, enum save_kind kind, struct save_info *ret);
/* When the last successful save of either kind ended, or else the node started, in seconds since 1970. */
int64_t saves_last(struct saves *s);

/* Blocks a client on background work. The client's worker calls save_wait_begin. saves_start's `done` or
 * another thread reports the result with save_wait_done. */
struct save_wait *save_wait_begin(struct exec *x);
void save_wait_done(struct save_wait *w, int err);

/* True: an error was written. */
bool save_refused_in_cache_mode(struct exec *x);

#endif
