/* Snapshots of all partitions, as clients and operators ask for them: SAVE, BGSAVE, BGREWRITEAOF, gomsgctl
 * snapshot. Those that the node takes by itself, as its logs grow, are not counted. Any thread. */
#ifndef GM_RESP_ADMIN_SAVES_H
#define GM_RESP_ADMIN_SAVES_H

#include <stdbool.h>
#include <stdint.h>

struct partitions;
struct saves;

enum save_kind {
    SAVE_SNAPSHOT, /* what Redis has an RDB file for */
    SAVE_REWRITE,  /* the same work, asked for so that logs become shorter */
    SAVE_KINDS,
};

struct save_info {
    bool running, scheduled;        /* scheduled: behind one of the other kind */
    bool failed;                    /* the last one */
    uint64_t done;                  /* since the start, whole ones */
    int64_t last_took_s, running_s; /* -1: none */
};

struct saves *saves_new(struct partitions *ps);
void saves_free(struct saves *s); /* those under way go on */
/* One after another; done(arg, err) on a background thread, NULL: nobody waits. */
void saves_start(struct saves *s, enum save_kind kind, void (*done)(void *arg, int err), void *arg);
void saves_look(struct saves *s, enum save_kind kind, struct save_info *ret);
/* When the last whole one ended, of either kind, in seconds since 1970; before that when the node started. */
int64_t saves_last(struct saves *s);

/* A client waits for background work: saves_start's `done` or another thread says when it is over, and how it
 * ended. The client's worker begins. */
struct exec;
struct save_wait;
struct save_wait *save_wait_begin(struct exec *x);
void save_wait_over(struct save_wait *w, int err);

/* True: an error was written. */
bool save_refused_in_cache_mode(struct exec *x);

#endif
