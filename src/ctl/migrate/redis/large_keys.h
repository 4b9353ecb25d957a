/* A large collection goes to its node in parts, so that nobody waits for long: the first by RESTORE, which
 * finds out whether the key is there already, the others by the command that adds elements; its time to live
 * comes last. One thread. */
#ifndef GM_CTL_MIGRATE_REDIS_LARGE_KEYS_H
#define GM_CTL_MIGRATE_REDIS_LARGE_KEYS_H

#include "ctl/client/redis_cluster.h"
#include "rdb/rdb.h"

enum { PARTS_LEAST = 1 << 20 }; /* bytes of a collection that is worth it */

struct parts {
    struct nodes *nodes; /* borrowed */
    unsigned tag;        /* of its commands: their answers are for parts_answer */
    /* private: the collection that is sent now */
    const struct rdb_item *item;
    enum rdb_kind kind;
    struct buf part; /* lslices: names, and values or the bytes of scores */
    uint64_t elements;
    bool replace, begun, ours, there, lost;
    char *error; /* owned: the first one */
};

enum parts_end {
    PARTS_TAKEN,
    PARTS_THERE,    /* the key exists, and was not to be replaced */
    PARTS_LEFT_OUT, /* *ret_why, owned by the caller: why; the key may be there in part */
    PARTS_GIVEN_UP, /* which was said: no node takes anything */
};

bool parts_are_for(const struct rdb_item *item);
enum parts_end parts_send(struct parts *p, const struct rdb_item *item, bool replace, char **ret_why);
void parts_answer(struct parts *p, const struct nodes_answer *a);
void parts_fini(struct parts *p);

#endif
