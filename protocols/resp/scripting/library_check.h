/* Libraries are tried beside those that the cluster has before they are proposed: no two may register one
 * name. When another library comes or goes before they are stored, they are tried again. On the worker. */
#ifndef GM_RESP_SCRIPTING_LIBRARY_CHECK_H
#define GM_RESP_SCRIPTING_LIBRARY_CHECK_H

#include "protocols/resp/topology_change.h"

/* Those of FUNCTION RESTORE. */
enum library_policy { LIBRARIES_APPEND, LIBRARIES_REPLACE, LIBRARIES_FLUSH };

/* The guard of a change whose first commands store these texts, in their order. They are copied, and
 * library_name has taken each. NULL: why not stands in `why`. */
struct change_guard *library_trial(struct resp_worker *w, const struct slice *codes, uint32_t count,
                                   enum library_policy policy, struct buf *why);

/* Appends the name of its setting in the topology. */
void library_setting(struct buf *out, struct slice library);
bool library_is_among(const struct slice *names, uint32_t count, struct slice name);

#endif
