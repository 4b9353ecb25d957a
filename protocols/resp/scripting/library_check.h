/* Validates function libraries together with the cluster's existing ones before they are proposed: no two may
 * register the same name. The check repeats if another library is added or removed before they are stored.
 * Call on the worker. */
#ifndef GM_RESP_SCRIPTING_LIBRARY_CHECK_H
#define GM_RESP_SCRIPTING_LIBRARY_CHECK_H

#include "protocols/resp/topology_propose.h"

/* The policies of FUNCTION RESTORE. */
enum library_policy { LIBRARIES_APPEND, LIBRARIES_REPLACE, LIBRARIES_FLUSH };

/* Returns the guard for a change whose first commands store `codes` in order, or NULL with the reason in
 * `why`. Copies the sources, which must all have passed library_name. */
struct change_guard *library_check(struct resp_worker *w, const struct slice *codes, uint32_t count,
                                   enum library_policy policy, struct buf *why);

/* Appends the name of its setting in the topology. */
void library_setting(struct buf *out, struct slice library);
bool library_is_among(const struct slice *names, uint32_t count, struct slice name);

#endif
