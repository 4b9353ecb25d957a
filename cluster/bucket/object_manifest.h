/* The manifests of a tiered topic partition say which objects it has, also when some are missing.
 *
 * Each upload writes one, named by the object's id, and the two are deleted together. It has that object's row
 * and those before it, until it has fewer than the manifest of the next older one. The sizes thus follow a binary
 * counter: n objects cost O(n log n) rows, and O(log n) requests read them all. No manifest is ever replaced.
 *
 *     key        tiering/manifests/GENERATION/ID
 *     manifest   "GMM1" | lslice rows, oldest first | lslice producer state at the last one's end | be32 CRC32C
 *     row        be64 sequence, id, previous, base, next, maximum timestamp | be32 bytes, CRC32C | u8 blocks, owner
 *
 * The requests block. Errors are described in `why`. */
#ifndef GM_CLUSTER_BUCKET_OBJECT_MANIFEST_H
#define GM_CLUSTER_BUCKET_OBJECT_MANIFEST_H

#include "cluster/bucket/catalog.h"
#include "s3/s3.h"

void object_rows_encode(const struct tier_object *items, size_t count, struct buf *out);
bool object_rows_decode(struct slice rows, struct tier_objects *out); /* appends them */

/* Returns a text in `out`. An id of 0 gives the directory. */
const char *object_manifest_key(uint64_t generation, uint64_t id, struct buf *out);
/* For the successor of state->last_object. `earlier` supplies the rows that no manifest has. */
int object_manifest_write(struct s3 *s3, const struct tier_state *state, const struct tier_object *o,
                          void (*earlier)(struct tier_objects *out, void *arg), void *arg,
                          struct slice producers, struct buf *why);
/* Leaves `ret` empty if the last object has no manifest. */
int object_manifest_producers(struct s3 *s3, const struct tier_state *state, struct buf *ret,
                              struct buf *why);

/* Lists the directories of all owners. */
int objects_list(struct s3 *s3, const struct tier_place *p, struct tier_objects *ret, struct buf *why);
/* Compares the listing with the manifests. Call catalog_fini only after a success. */
int catalog_load(struct s3 *s3, const struct tier_place *p, struct catalog *ret, struct buf *why);
/* ERR_NOT_FOUND: it lacks some of the records from `from` up to `to`. */
int catalog_check(const struct catalog *c, const struct tier_place *p, int64_t from, int64_t to,
                  struct buf *why);

#endif
