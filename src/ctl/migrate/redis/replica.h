/* A replica of a running Redis or of a node, as far as moving its keys needs one: it gets their file, and then
 * hears which of them change. What a key becomes is asked by DUMP, so no command has to be known here.
 *
 * Life: replica_open (the file is there), replica_follow (a thread of its own reads the stream), replica_take
 * now and then, replica_mark and replica_take until that is reached, replica_free. */
#ifndef GM_CTL_MIGRATE_REDIS_REPLICA_H
#define GM_CTL_MIGRATE_REDIS_REPLICA_H

#include "ctl/command_line.h"
#include "ctl/migrate/redis/name_set.h"

struct replica;
struct redisContext;

/* What the server of these options is called in messages. */
const char *replica_name(const struct ctl_options *o);
/* A connection that is logged in and answers; owned. NULL: it was said why, unless `quiet`. */
struct redisContext *replica_connect(const struct ctl_options *o, bool quiet);

/* Before it is used after a while: makes a new one in its place when the Redis has closed it, as its
 * `timeout` wants. 1: it did; 0: there was no need; below: it was said why not. */
int replica_renew(const struct ctl_options *o, struct redisContext **c);

/* The options are borrowed; those of a peer lead to a Redis, others to a node. *ret_file: what it holds, an
 * RDB file without a name; owned. NULL: it was said why. */
struct replica *replica_open(const struct ctl_options *o, int *ret_file);
bool replica_follow(struct replica *r); /* false: it was said why */
/* Marks the present in the stream, by `c`. A node has no offsets: there `key`, which it leads and which does
 * not exist, is set and deleted. False: it was said why. */
bool replica_mark(struct replica *r, struct redisContext *c, const char *key);
/* Moves the keys that changed since the last call into *changed, which is empty. Returns whether that is all
 * up to the mark. */
bool replica_take(struct replica *r, struct names *changed);
const char *replica_trouble(struct replica *r); /* NULL: none; it does not go on */
bool replica_was_emptied(struct replica *r);    /* that is the trouble */
bool replica_has_news(struct replica *r); /* functions were loaded or deleted there since it was opened */
void replica_free(struct replica *r);

#endif
