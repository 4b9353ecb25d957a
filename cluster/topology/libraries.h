/* Redis function libraries in the topology. Pure; any thread. Names are case-insensitive.
 *
 * They are stored as settings, with lowercase names:
 *
 *   library:LIBRARY         be64 version | lslice source | functions
 *   library-of:FUNCTION     the name of its library
 *   library-totals          struct topo_library_totals, as be64 each
 *   function:LIBRARY        the source of an unindexed library
 *
 *   functions               each: lslice name | be32 flags | u8 has a description | lslice description
 *
 * The index of function names lets the state machine refuse a clash without running Lua, so changes of
 * different libraries do not conflict. A library is unindexed if it was stored below level 14, or if its
 * functions do not fit the command. Only its source tells its functions, so the proposer checks those. */
#ifndef GM_CLUSTER_TOPOLOGY_LIBRARIES_H
#define GM_CLUSTER_TOPOLOGY_LIBRARIES_H

#include "cluster/topology/topology.h"

#define LIBRARY_SETTING "library:"
#define LIBRARY_OF_SETTING "library-of:"
#define LIBRARY_TOTALS_SETTING "library-totals"
#define UNINDEXED_LIBRARY_SETTING "function:"

enum { LIBRARY_NAME_MAX = 256 }; /* also of a function */

struct topo_function {
    struct slice name;
    struct slice description; /* data NULL: none */
    uint32_t flags;
};
void topo_function_put(struct buf *out, const struct topo_function *f);
bool topo_function_next(struct reader *r, struct topo_function *ret);

struct topo_library {
    struct slice name; /* lowercase */
    struct slice source;
    struct slice functions; /* empty: unindexed */
    uint64_t version;       /* of the totals when it was stored; 0: unindexed */
};

struct topo_library_totals {
    uint64_t version;                            /* the number of applied LIBRARIES_CHANGE commands */
    uint64_t libraries, functions, source_bytes; /* of indexed libraries */
    uint64_t unindexed_digest;                   /* topo_settings_digest of the others */
    uint64_t unindexed_added;                    /* the same, but deletions do not change it */
};
/* All zero while the version is 0. */
struct topo_library_totals topo_indexed_totals(const struct topology *v);
/* The same, but it then computes the digests from the sources. */
struct topo_library_totals topo_library_totals(const struct topology *v);

struct library_key {
    uint8_t bytes[sizeof(LIBRARY_OF_SETTING) + LIBRARY_NAME_MAX];
};
/* The prefix and the lowercase name. An overlong name gives a key that no library or function has. */
struct slice library_key(struct library_key *space, const char *prefix, struct slice name);

bool topo_library_find(const struct topology *v, struct slice name, struct topo_library *ret);
/* Finds only indexed libraries. */
bool topo_library_of(const struct topology *v, struct slice function, struct topo_library *ret);
/* The next library by name. An empty name gives the first. `name` may be ret->name. */
bool topo_library_after(const struct topology *v, struct slice name, struct topo_library *ret);
/* Visits the unindexed libraries, then the others, each in order of name. */
void topo_each_library(const struct topology *v, void (*fn)(const struct topo_library *l, void *arg),
                       void *arg);
/* After the first LIBRARIES_CHANGE, CONFIG_PUT and CONFIG_DELETE of a library fail with ERR_MISMATCH. They
 * were built before the level rose, and would bypass the index. */
bool topo_setting_bypasses_index(const struct topology *v, struct slice setting);

/* The numbers are in the Raft log. */
enum library_edit {
    LIBRARY_ADD = 1, /* the library must be absent or have the same source */
    LIBRARY_REPLACE = 2,
    LIBRARY_DELETE = 3, /* the library may be absent */
};
void topo_library_edit_put(struct buf *edits, enum library_edit edit, const struct topo_library *l);
/* Applies all edits or none; deletions come first. ERR_MISMATCH: a name is taken, or what the proposer has
 * checked in `v` about unindexed libraries may no longer hold.
 *
 *   LIBRARIES_CHANGE   be64 version | be64 unindexed_added | lslice edits
 *   edits              each: u8 library_edit | lslice name | lslice source | lslice functions */
void topo_cmd_libraries_change(struct buf *out, const struct topology *v, struct slice edits);

struct topo_libraries_change {
    uint64_t version, unindexed_added;
    struct slice edits;
};
struct topo_libraries_change topo_libraries_change_read(struct reader *r);
bool topo_library_edit_next(struct reader *edits, enum library_edit *ret_edit, struct topo_library *ret);

#endif
