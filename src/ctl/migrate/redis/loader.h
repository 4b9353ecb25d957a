/* Keys that are taken over from a Redis: they go to the nodes that lead them, and what became of them is
 * counted.
 *
 * A value goes as Redis wrote it, in one RESTORE, and the server reads it; a large collection in parts
 * (large_keys.h). One thread. */
#ifndef GM_CTL_MIGRATE_REDIS_LOADER_H
#define GM_CTL_MIGRATE_REDIS_LOADER_H

#include <jansson.h>

#include "ctl/migrate/redis/name_set.h"
#include "ctl/migrate/redis/large_keys.h"
#include "ctl/migrate/redis/key_counts.h"

enum { LOADER_REASONS = 32 };

/* What becomes of the times to live of hash fields. */
enum loader_times {
    LOADER_TIMES_SENT,
    LOADER_TIMES_TRIED,   /* the first hash that has some shows whether the target reads them */
    LOADER_TIMES_DROPPED, /* it does not */
};

struct loader {
    struct nodes *nodes;   /* owned */
    bool replace;          /* keys that are here already, too */
    struct transfer *pace; /* borrowed: its rate holds; NULL: none */
    struct tally taken;
    uint64_t expired, existing;
    struct names left_out; /* of keys */
    struct loader_reason { /* why they were */
        char *text;        /* owned */
        uint64_t keys;
        json_t *names; /* owned array: the first of them */
    } reasons[LOADER_REASONS];
    unsigned reasons_count;
    char *fatal; /* owned: no further key can be taken */
    enum loader_times times;
    struct names untimed; /* of hashes that went without them */
    struct parts parts;
    struct buf payload;
};

/* False: it was said why, and *ret_code is the exit code. */
bool loader_open(struct loader *m, const struct ctl_options *o, bool replace, int *ret_code);
void loader_close(struct loader *m);
/* False, of these three: no further key can be sent, which was said. Answers may come later: nodes_finish. */
bool loader_key(struct loader *m, const struct rdb_item *item);
bool loader_delete(struct loader *m, uint32_t db, struct slice key);
bool loader_library(struct loader *m, struct slice code); /* of functions */
/* Waits until a leader answers for the key, which nodes_leader_of knows then. False: given up, as was said. */
bool loader_find(struct loader *m, uint32_t db, struct slice key);
void loader_leave_out(struct loader *m, uint32_t db, struct slice key, const char *why);
/* Facts on standard output, and what was left out on standard error. */
void loader_tell(const struct loader *m, const struct ctl_options *o);
void loader_tell_left_out(const struct loader *m); /* the latter only */

#endif
