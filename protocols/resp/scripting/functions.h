/* Libraries of functions, which FCALL runs: https://redis.io/docs/manual/programmability/functions-intro
 *
 * The cluster keeps them, all nodes alike: a library is a setting of the topology, named "function:" and its
 * name, whose value is its text. Each worker has an interpreter of its own that runs their texts when it
 * first needs one, and again when the topology has other ones; what the texts register can be called. Who
 * loads a library tries it in an interpreter that is thrown away. On the worker. */
#ifndef GM_RESP_SCRIPTING_FUNCTIONS_H
#define GM_RESP_SCRIPTING_FUNCTIONS_H

#include "protocols/resp/scripting/lua_state.h"
#include "protocols/resp/strmap.h"

#define FUNCTION_SETTING "function:"
/* Bytes of a text: with its name it is one proposal (RAFT_PROPOSAL_MAX). */
#define LIBRARY_MAX (1019u << 10)

struct function {
    struct strnode node; /* by name, in small letters: names are told apart without regard to case */
    struct list list;    /* of its library, as registered */
    uint32_t flags;      /* script.h */
    int ref;
    char *description; /* owned; NULL: none */
    char name[];       /* as written; the key behind it */
};

struct library {
    struct list node;        /* by name */
    struct slice name, code; /* in the same allocation */
    struct list functions;
    uint32_t count;
    bool posts; /* SCRIPT_POSTS */
};

struct functions {
    struct lua_home *home;
    struct list libraries; /* in order of their names */
    struct strmap by_name; /* struct function */
    uint32_t libraries_count;
    uint64_t index;          /* of the topology that it was compared with */
    struct library *loading; /* whose text runs now; NULL mostly */
    uint64_t loading_until_ns;
    char clash[257]; /* a function that it registers and another library has; "": none */
};

/* An empty set with an interpreter. */
struct functions *functions_new(struct resp_worker *w);
void functions_free(struct functions *fs);
/* What the cluster has now. */
struct functions *functions_now(struct resp_worker *w);
/* After an interpreter ran out of memory or was stopped. */
void functions_drop(struct resp_worker *w);

/* Appends all libraries as they stand in RDB files. */
void functions_dump(struct resp_worker *w, struct buf *out);

/* The name that the first line of a text gives; false: why not stands in `why`, without "ERR ". */
bool library_name(struct slice code, struct slice *ret, struct buf *why);
struct function *function_find(const struct functions *fs, struct slice name);
struct library *library_find(const struct functions *fs, struct slice name);
/* Runs a text, which registers its functions; `patient`: it was loaded before, so that it need not be quick.
 * NULL: why not stands in `why`. */
struct library *library_load(struct functions *fs, struct slice code, bool patient, struct buf *why);

/* redis.register_function, and the part of an interpreter's hook that ends a text which runs too long. */
int lua_register_function(lua_State *L);
bool functions_overdue(const struct functions *fs);

#endif
