/* An index over the documents of all partitions that a node has a replica of.
 *
 * Documents are immutable. A change adds a new version and retires the old one, which stays until no snapshot
 * can see it. A query therefore reads one state of the index although it releases the lock now and then.
 *
 * Any thread. The lock is granted in order of arrival, and is never held together with a partition's. */
#ifndef GM_SEARCH_INDEX_H
#define GM_SEARCH_INDEX_H

#include "search/schema.h"

struct search_index;

struct search_index *search_index_new(const struct search_schema *schema); /* borrows it */
void search_index_free(struct search_index *x);

struct search_change {
    uint32_t partition, slot;
    struct slice key;
    struct slice content; /* extract.h; empty: the document is removed */
    int64_t expire_ms;    /* 0: never */
    int64_t stale_ms;     /* when a hash field expires, so that the key must be read again; 0: never */
    uint64_t stamp;       /* orders documents that rank equally */
};

void search_index_lock(struct search_index *x); /* exclusively, for the functions up to the unlock */
/* The memory that applying the change needs if all its terms are new. */
uint64_t search_index_cost(struct search_index *x, const struct search_change *c);
/* Returns by how many bytes the index has grown, as an estimate. */
int64_t search_index_apply(struct search_index *x, const struct search_change *c);
/* Removes some documents of a partition, and returns their bytes. *cursor is 0 at the start and at the end. */
uint64_t search_index_purge(struct search_index *x, uint32_t partition, uint32_t *cursor);
void search_index_unlock(struct search_index *x);

/* One short step of freeing retired documents and updating vector graphs. False: nothing can be done now. */
bool search_index_maintain(struct search_index *x);
bool search_index_has_backlog(const struct search_index *x); /* for that function, now or after a query */

/* Reports a limited number of each partition's documents whose stale_ms has passed, under the shared lock.
 * fn returns false to skip a partition. The result is whether it returned true for any document. */
bool search_index_each_stale(struct search_index *x, int64_t now_ms,
                             bool (*fn)(void *arg, uint32_t partition, struct slice key), void *arg);

/* Of all partitions. */
struct search_index_stats {
    uint64_t documents, added, terms, postings, words, key_bytes, vector_bytes, unlinked_vectors, bytes;
};
struct search_index_stats search_index_stats(struct search_index *x);

#endif
