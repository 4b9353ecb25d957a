/* A set of files and directories that need an fsync. Paths are relative to the data directory. A
 * zero-initialized set is empty. Not synchronized. Private to src/log. */
#ifndef GM_LOG_SYNC_SET_H
#define GM_LOG_SYNC_SET_H

#include "base/buf.h"
#include "base/map.h"

/* Above this, one syncfs is faster than an fsync for each, unless other programs have unwritten data. */
enum { SYNC_SET_FSYNCS_MAX = 1024 };

struct sync_set {
    struct buf paths; /* each with its terminator, in the order of insertion */
    struct map index;
};

static inline size_t sync_set_count(const struct sync_set *set)
{
    return set->index.count;
}

void sync_set_add(struct sync_set *set, const char *path);
/* Adds the directories that lead to `path`, which makes its creation or removal durable. */
void sync_set_add_parents(struct sync_set *set, const char *path);
bool sync_set_contains(const struct sync_set *set, const char *path);
/* Whether the text of /proc/meminfo shows so little unwritten data that syncfs is faster than `count` fsyncs. */
bool sync_set_prefers_syncfs(size_t count, const char *meminfo);
/* For a path that no longer exists, this makes the removal durable. */
int sync_set_flush(const struct sync_set *set, int dirfd);
/* The same for one of many batches. It uses syncfs for far fewer paths, because their fsyncs add up. */
int sync_set_flush_batch(const struct sync_set *set, int dirfd);
void sync_set_fini(struct sync_set *set); /* leaves it empty */

#endif
