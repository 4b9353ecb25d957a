/* Bounds how far one writer runs ahead of the in-sync replicas, even if it asks for no acknowledgement.
 *
 * A writer's appends are divided into windows. The last append of a window is its marker, and the writer must
 * not complete the next window before that marker is committed. Followers are served log by log in turn, so
 * one marker stands for all the logs of a writer. A marker whose log commits nothing delays nobody for long,
 * because a dead replica must not block writes at ack level leader.
 *
 * Functions that take a window run on the writer's worker. */
#ifndef GM_LOG_REPLICATION_WINDOW_H
#define GM_LOG_REPLICATION_WINDOW_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct conn;
struct log;
struct worker;

/* A zeroed struct is an empty window. */
struct replication_window {
    size_t bytes;
    struct window_marker *marker; /* owned; NULL: committed */
};

/* How long writers wait for a log that commits nothing. Any thread. */
void replication_window_set_stall(uint32_t ms);
/* Counts an append to `l`. True: the writer should wait. */
bool replication_window_add(struct replication_window *w, struct worker *worker, struct log *l, size_t bytes);
/* The same for a client, whose input is paused while it should wait. True: a pause has begun. */
bool replication_window_throttle(struct replication_window *w, struct conn *c, struct log *l, size_t bytes);
bool replication_window_is_paused(const struct replication_window *w);
/* Call when the connection closes. It is not resumed. */
void replication_window_fini(struct replication_window *w);

#endif
