/* Redis commands to the nodes that lead their keys, many at once.
 *
 * A standalone node takes them all, of a cluster each its own. Commands gather by node, and a node is sent a share
 * while it answers the one before. What a node refuses since it does not lead the key any more, or what was
 * under way on a connection that broke, goes to the leader of now, until nothing was answered for a minute.
 * One thread. */
#ifndef GM_CTL_CLIENT_REDIS_CLUSTER_H
#define GM_CTL_CLIENT_REDIS_CLUSTER_H

#include "base/slice.h"
#include "ctl/command_line.h"

struct nodes;

struct nodes_answer {
    unsigned tag; /* as it was given */
    uint32_t db;
    struct slice key;  /* of the command: argument 1 */
    const char *error; /* without its line end; NULL: done */
    bool repeated;     /* it was sent twice, and may have been done the first time */
    bool lost;         /* with nodes_hold_order: it was not done, or nobody knows */
};
/* `answer` may not send. */
typedef void nodes_answer_fn(void *arg, const struct nodes_answer *answer);

/* NULL: it was said why, and *ret_code is the exit code. The options are borrowed. */
struct nodes *nodes_open(const struct ctl_options *o, nodes_answer_fn *fn, void *arg, int *ret_code);
void nodes_free(struct nodes *n);
bool nodes_are_cluster(const struct nodes *n);
/* Commands depend on those before them: none is sent again, and `lost` is told instead. Nothing is under way.
 */
void nodes_hold_order(struct nodes *n, bool hold);
/* argv[1] is the key. False, from this and nodes_finish: given up, which was said. */
bool nodes_send(struct nodes *n, uint32_t db, unsigned tag, const struct slice *argv, size_t argc);
/* Waits until everything was answered. */
bool nodes_finish(struct nodes *n);

/* Where to find the leaders: calls fn with options that lead to each of them, until it returns false. */
bool nodes_each_leader(struct nodes *n, bool (*fn)(void *arg, const struct ctl_options *o), void *arg);
/* Options that lead to the leader of a key, as far as it is known; borrowed. */
const struct ctl_options *nodes_leader_of(struct nodes *n, struct slice key);

#endif
