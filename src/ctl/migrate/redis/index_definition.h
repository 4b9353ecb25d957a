/* Converts a RESP2 reply of FT.INFO to the arguments of FT.CREATE. Pure. */
#ifndef GM_CTL_MIGRATE_REDIS_INDEX_DEFINITION_H
#define GM_CTL_MIGRATE_REDIS_INDEX_DEFINITION_H

#include "base/buf.h"

struct redisReply;

/* Returns the value in a list of names and values, or an empty reply. Never NULL. */
const struct redisReply *index_info_member(const struct redisReply *pairs, const char *name);
/* Appends the arguments after the index name as lslices. Their order and number format do not depend on the
 * server, so definitions can be compared. On failure, appends the reason to `why`.
 * `with_tuning` includes EF_RUNTIME and EPSILON, which only some servers show. */
bool index_definition_from_info(const struct redisReply *info, bool with_tuning, struct buf *out,
                                struct buf *why);

#endif
