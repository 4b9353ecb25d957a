/* Runs the source of a function library, which registers its functions. Call on the worker. */
#ifndef GM_RESP_SCRIPTING_LIBRARY_LOAD_H
#define GM_RESP_SCRIPTING_LIBRARY_LOAD_H

#include "protocols/resp/scripting/lua_sandbox.h"
#include "protocols/resp/strmap.h"

struct function {
    struct strnode node;     /* keyed by the lowercase name: names are case-insensitive */
    struct list list;        /* in its library, in registration order */
    struct library *library; /* borrowed: its owner */
    uint32_t flags;          /* script.h */
    int ref;
    char name[]; /* as registered, followed by the lowercase key */
};

struct library {
    struct strnode node; /* keyed by the lowercase name */
    struct slice code;   /* in the same allocation, like the key */
    struct list functions;
    struct buf encoded; /* the functions, as in topo_library */
    uint32_t count;
    bool uses_outbox; /* SCRIPT_OUTBOX */
    /* in a worker's cache */
    struct list list;
    uint64_t version;       /* as in topo_library */
    uint64_t checked_index; /* the last view that was seen to have it */
};

/* Parses the library name from the first line. On failure, `why` has the reason, without "ERR ". */
bool library_name(struct slice code, struct slice *ret, struct buf *why);
/* `patient` disables the timeout, for a library that was validated before. Returns NULL with the reason in
 * `why`. */
struct library *library_load(struct lua_vm *h, struct slice code, bool patient, struct buf *why);
/* Releases its functions in the interpreter that loaded it. */
void library_unref(struct lua_vm *h, const struct library *l);
void library_free(struct library *l);

/* redis.register_function, and the hook's check for the load timeout. */
int lua_register_function(lua_State *L);
bool functions_timed_out(const struct functions *fs);

#endif
