/* Writes migrated keys to their leaders and counts the outcomes.
 *
 * A value is sent in its RDB encoding in one RESTORE; a large collection is sent in parts (large_keys.h).
 * Single-threaded. */
#ifndef GM_CTL_MIGRATE_REDIS_KEY_WRITER_H
#define GM_CTL_MIGRATE_REDIS_KEY_WRITER_H

#include <jansson.h>

#include "ctl/migrate/redis/database_map.h"
#include "ctl/migrate/redis/name_set.h"
#include "ctl/migrate/redis/large_keys.h"
#include "ctl/migrate/redis/key_counts.h"

enum { LOADER_REASONS = 32 };

/* How hash field TTLs are handled. */
enum loader_ttls {
    LOADER_TTLS_SEND,
    LOADER_TTLS_PROBE, /* the first hash with field TTLs tests target support */
    LOADER_TTLS_DROP,  /* the target does not support them */
};

struct loader {
    struct nodes *nodes;   /* owned */
    bool replace;          /* overwrite existing keys */
    struct transfer *pace; /* borrowed; the rate limit, or NULL */
    struct database_map databases;
    bool has_collision;     /* of two source databases; it stops the load */
    struct names libraries; /* those sent beside another server's */
    struct tally loaded;
    uint64_t expired, existing;
    struct names skipped;  /* keys */
    struct loader_reason { /* why keys were skipped */
        char *text;        /* owned */
        uint64_t keys;
        json_t *names; /* owned array: the first key names */
    } reasons[LOADER_REASONS];
    unsigned reasons_count;
    char *fatal; /* owned; an error that stops the load */
    enum loader_ttls ttls;
    struct names ttls_dropped;  /* hashes sent without their field TTLs */
    struct names *search_names; /* borrowed, or NULL; see module_data.h */
    struct parts parts;
    struct buf payload;
};

/* On failure, prints the error and stores the exit code in *ret_code. */
bool loader_open(struct loader *m, const struct ctl_options *o, bool replace, int *ret_code);
/* Limits the load to one database. Prints an error and returns false if the target lacks it. */
bool loader_map_database(struct loader *m, struct database_map map);
void loader_close(struct loader *m);
/* These three print an error and return false if no more keys can be sent. nodes_finish waits for the
 * replies. They take the source's database index. */
bool loader_key(struct loader *m, const struct rdb_item *item);
bool loader_delete(struct loader *m, uint32_t db, struct slice key);
bool loader_library(struct loader *m, struct slice code); /* a function library */
/* Waits until a leader answers for the key, which updates nodes_leader_of. Prints an error if it gives up. */
bool loader_find(struct loader *m, uint32_t db, struct slice key);
void loader_skip(struct loader *m, uint32_t db, struct slice key, const char *why);
/* Prints the summary to stdout and the skipped keys to stderr. */
void loader_report(const struct loader *m, const struct ctl_options *o);
void loader_report_skipped(const struct loader *m); /* the latter only */

#endif
