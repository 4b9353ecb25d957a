/* Turns FUNCTION LOAD, RESTORE, DELETE and FLUSH into topology commands. Call on the worker.
 *
 *   1. Validate: run each new library and check its names. An error here changes nothing.
 *   2. Store them in batches. Each batch is checked again against the current view.
 *   3. For a flush, delete the other libraries in batches. This is last, so that a crash leaves old or new
 *      libraries, never none.
 *
 * Each step does bounded work. */
#ifndef GM_RESP_SCRIPTING_LIBRARY_CHANGE_H
#define GM_RESP_SCRIPTING_LIBRARY_CHANGE_H

#include "protocols/resp/topology_propose.h"

/* The policies of FUNCTION RESTORE. */
enum library_policy { LIBRARIES_APPEND, LIBRARIES_REPLACE, LIBRARIES_FLUSH };

/* These return NULL with the reason in `why` if the first step of validation fails. */
struct change_source *library_change_load(struct resp_worker *w, struct slice code, bool replace,
                                          struct buf *why);
/* Takes the contents of `codes`, which are lslices. */
struct change_source *library_change_restore(struct resp_worker *w, struct buf *codes,
                                             enum library_policy policy, struct buf *why);
struct change_source *library_change_flush(struct resp_worker *w);
struct change_source *library_change_delete(struct resp_worker *w, struct slice name);

#endif
