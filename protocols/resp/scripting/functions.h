/* Function libraries for FCALL: https://redis.io/docs/manual/programmability/functions-intro
 *
 * The topology has the libraries (cluster/topology/libraries.h). Each worker caches those that its clients
 * call: it runs a source in its own interpreter on first use, and again after that library changes. Only
 * unindexed libraries are loaded all together, to learn their functions. Call on the worker. */
#ifndef GM_RESP_SCRIPTING_FUNCTIONS_H
#define GM_RESP_SCRIPTING_FUNCTIONS_H

#include "cluster/topology/libraries.h"
#include "protocols/resp/scripting/library_load.h"

/* Maximum source size. With its name it must fit one proposal (RAFT_PROPOSAL_MAX). */
#define LIBRARY_MAX (1019u << 10)

struct functions_totals {
    uint64_t libraries, functions, source_bytes;
};

struct functions {
    struct lua_vm *home;               /* owned: runs the cached libraries */
    struct lua_vm *trial;              /* owned: validates new libraries; may be NULL */
    struct library_loading *loading;   /* borrowed during library_load, else NULL */
    struct list libraries;             /* owned; the next one to check for eviction is first */
    struct strmap by_library, by_name; /* struct library; struct function */
    struct functions_totals unindexed; /* of the unindexed libraries */
    uint64_t unindexed_digest;         /* at the last synchronization */
    uint64_t index;                    /* the topology index then */
    bool incomplete;                   /* an unindexed library may be missing */
};

void functions_free(struct functions *fs);
/* Discards the interpreter after it ran out of memory or was killed. */
void functions_drop(struct resp_worker *w);
/* Empty on a server without a topology. */
const struct topology *functions_view(const struct resp_worker *w);

/* Loads its library into w->functions->home if necessary. Valid until the next call into this file. */
const struct function *function_find(struct resp_worker *w, struct slice name);
struct functions_totals functions_totals(struct resp_worker *w);
/* Changes whenever a library does. */
uint64_t functions_version(const struct resp_worker *w);
/* Appends all libraries in RDB format. */
void functions_dump(struct resp_worker *w, struct buf *out);

/* Runs a new library in a separate interpreter. The caller owns the result, whose functions cannot be called.
 * Returns NULL with the reason in `why`. */
struct library *functions_validate(struct resp_worker *w, struct slice code, struct buf *why);

/* Loads the unindexed libraries of `v`, for the two lookups below. Returns false and changes nothing while a
 * function is running. */
bool functions_sync(struct resp_worker *w, const struct topology *v);
bool functions_find_owner(const struct resp_worker *w, const struct topology *v, struct slice function,
                          struct topo_library *ret);
/* l->functions, also if it is unindexed. */
struct slice functions_of_library(const struct resp_worker *w, const struct topo_library *l);

#endif
