/* A minimal replica of a Redis server or GoMsg node, for migration. It receives the RDB file and then tracks
 * which keys change. The caller fetches new values with DUMP, so no command is interpreted here.
 *
 * Call order: replica_open (downloads the file), replica_follow (starts a thread that reads the stream),
 * replica_take periodically, replica_mark, replica_take until the mark is reached, replica_free. */
#ifndef GM_CTL_MIGRATE_REDIS_REPLICATION_CLIENT_H
#define GM_CTL_MIGRATE_REDIS_REPLICATION_CLIENT_H

#include "ctl/command_line.h"
#include "ctl/migrate/redis/name_set.h"

struct replica;
struct redisContext;

/* Returns the server's name for messages. */
const char *replica_name(const struct ctl_options *o);
/* Returns an authenticated, responsive connection (owned). On failure, prints the error unless `quiet` and
 * returns NULL. */
struct redisContext *replica_connect(const struct ctl_options *o, bool quiet);

/* Replaces an idle connection that Redis has closed because of its `timeout`. Returns 1 if it reconnected, 0
 * if there was no need, or a negative value after printing the error. */
int replica_reconnect(const struct ctl_options *o, struct redisContext **c);

/* The options are borrowed; peer options select a Redis server, others a GoMsg node. *ret_file (owned) is an
 * unnamed temporary RDB file. On failure, prints the error and returns NULL; *ret_forbidden then tells whether the server refused PSYNC, INFO or COMMAND. */
struct replica *replica_open(const struct ctl_options *o, int *ret_file, bool *ret_forbidden);
bool replica_follow(struct replica *r); /* prints the error on failure */
/* Marks the current position of the stream, using `c`. A GoMsg node has no replication offsets, so `key` is
 * set and deleted instead; it must be an unused key that the node leads. Prints the error on failure. */
bool replica_mark(struct replica *r, struct redisContext *c, const char *key);
/* Moves the keys changed since the last call into *changed, which must be empty. Returns whether the mark was
 * reached. */
bool replica_take(struct replica *r, struct names *changed);
/* Returns whether search indexes or aliases changed since the last call. Adds the names of those aliases, and
 * of all other FT.* commands, to the sets. */
bool replica_take_search(struct replica *r, struct names *aliases, struct names *ignored);
const char *replica_error(struct replica *r);      /* the error that stopped it, or NULL */
bool replica_was_emptied(struct replica *r);       /* the error was a flush or SWAPDB */
bool replica_functions_changed(struct replica *r); /* since replica_open */
void replica_free(struct replica *r);

#endif
