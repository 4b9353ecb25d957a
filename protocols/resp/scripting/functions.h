/* Function libraries for FCALL: https://redis.io/docs/manual/programmability/functions-intro
 *
 * Each library is a topology setting named "function:" plus the library's name, with the source as its value,
 * so all nodes have the same ones. Each worker runs the sources in its own interpreter on first use and after
 * they change, which registers the functions. A new library is first validated in a temporary interpreter.
 * Call on the worker. */
#ifndef GM_RESP_SCRIPTING_FUNCTIONS_H
#define GM_RESP_SCRIPTING_FUNCTIONS_H

#include "protocols/resp/scripting/lua_sandbox.h"
#include "protocols/resp/strmap.h"

#define FUNCTION_SETTING "function:"
/* Maximum source size. With its name it must fit one proposal (RAFT_PROPOSAL_MAX). */
#define LIBRARY_MAX (1019u << 10)

struct function {
    struct strnode node; /* keyed by the lowercase name: names are case-insensitive */
    struct list list;    /* in its library, in registration order */
    uint32_t flags;      /* script.h */
    int ref;
    char *description; /* owned; NULL: none */
    char name[];       /* as registered, followed by the lowercase key */
};

struct library {
    struct list node;        /* by name */
    struct slice name, code; /* in the same allocation */
    struct list functions;
    uint32_t count;
    bool uses_outbox; /* SCRIPT_OUTBOX */
};

struct functions {
    struct lua_vm *home;
    struct list libraries; /* in order of their names */
    struct strmap by_name; /* struct function */
    uint32_t libraries_count;
    uint64_t index;          /* topology index at the last comparison */
    struct library *loading; /* the library being loaded, or NULL */
    uint64_t loading_until_ns;
    char clash[257]; /* a function name that another library already has, or "" */
};

/* An empty set with an interpreter. */
struct functions *functions_new(struct resp_worker *w);
void functions_free(struct functions *fs);
/* The worker's libraries, synchronized with the topology. */
struct functions *functions_now(struct resp_worker *w);
/* Discards the interpreter after it ran out of memory or was killed. */
void functions_drop(struct resp_worker *w);

/* Appends all libraries in RDB format. */
void functions_dump(struct resp_worker *w, struct buf *out);

/* Parses the library name from the first line. On failure, `why` has the reason, without "ERR ". */
bool library_name(struct slice code, struct slice *ret, struct buf *why);
struct function *function_find(const struct functions *fs, struct slice name);
struct library *library_find(const struct functions *fs, struct slice name);
/* Runs a library's source, which registers its functions. `patient` disables the timeout, for a library that
 * was loaded before. Returns NULL with the reason in `why`. */
struct library *library_load(struct functions *fs, struct slice code, bool patient, struct buf *why);

/* redis.register_function, and the hook's check for the load timeout. */
int lua_register_function(lua_State *L);
bool functions_timed_out(const struct functions *fs);

#endif
