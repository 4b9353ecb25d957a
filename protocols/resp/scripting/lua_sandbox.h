/* A worker's Lua interpreter and its sandbox.
 *
 * The interpreter normally lives as long as its worker. It is discarded after a script is killed or runs out
 * of memory, and the next script creates a new one. Scripts access the libraries through read-only proxy
 * tables, so they cannot affect later scripts. Runs on the worker; SCRIPT KILL on another worker uses its
 * script_phase. */
#ifndef GM_RESP_SCRIPTING_LUA_SANDBOX_H
#define GM_RESP_SCRIPTING_LUA_SANDBOX_H

#include <lua.h>
#include <stdlib.h>

#include "base/map.h"
#include "protocols/resp/exec.h"

/* resp_worker.script_phase */
enum lua_phase {
    LUA_IDLE,
    LUA_RUNS,  /* has changed nothing: may be killed */
    LUA_WROTE, /* has written: must run to completion */
    LUA_KILLED,
};

struct lua_compiled {
    struct map_slot slot;
    char sha[41];
    uint32_t flags;   /* script.c */
    int ref;          /* of the function, in the registry; never 0 */
    uint64_t used_at; /* scripts.additions (script.c) at its last recorded use */
};

struct lua_vm {
    lua_State *L;
    struct resp_worker *w;
    struct exec *x;              /* of the script that runs */
    struct functions *functions; /* borrowed: its owner; NULL for the EVAL interpreter */
    const char *name;            /* of the running script or function */
    struct buf out;              /* owned: the reply of one of its commands */
    struct slice *argv;          /* owned: the arguments of one of its commands */
    struct slice home_key;       /* borrowed: its first key (cmd_outbox.h); data NULL: none */
    uint32_t argv_cap;
    uint32_t wrote_to; /* in a cluster: the one partition that it changes */
    uint32_t held;     /* partitions it holds */
    uint32_t calls;    /* commands it has called */
    uint8_t proto;     /* redis.setresp */
    bool readonly, allows_oom;
    bool over_memory; /* first_db was full when it began */
    uint32_t first_db;
    bool limited;              /* memory beyond LUA_MEMORY_MAX is refused */
    bool spent;                /* must not be reused */
    bool too_deep;             /* the current reply hit the stack limit */
    struct long_run *long_run; /* owned: for a long-running script (busy_script.c), else NULL */
    struct debugger *debugger; /* borrowed: set while debugging, else NULL */

    struct script_watchdog *watchdog; /* owned; NULL before the first script */
    size_t memory;
    size_t kept;                /* memory after the last collection */
    size_t claimed;             /* growth since the last budget check */
    size_t reported;            /* memory as last reported to lua_memory_used */
    struct drand48_data random; /* the state of math.random */
    uint64_t began_ns;
    struct map compiled; /* lua_compiled by SHA1 */
    uint64_t flushes;    /* scripts.flushes (script.c) at its creation */
};

#define LUA_MEMORY_MAX (1ull << 30) /* of one worker's scripts */

enum { LUA_AT_GLOBALS = 1, LUA_AT_HANDLER }; /* permanent stack slots */

/* `functions` is NULL for the EVAL interpreter. */
struct lua_vm *lua_vm_new(struct resp_worker *w, struct functions *functions);
void lua_vm_free(struct lua_vm *h);
/* Runs the collector if there is much garbage, while the script's result is still on the stack. */
void lua_vm_collect(struct lua_vm *h);
/* Call after a script. Frees large garbage and the arguments now, because no further script may run here. */
void lua_vm_cleanup(struct lua_vm *h);
/* While a library loads, restricts the globals to the API for registering functions. */
void lua_vm_set_loading(struct lua_vm *h, bool loads);
/* Approximate idle memory of all workers' function or EVAL interpreters. Any thread. */
size_t lua_memory_used(bool functions);
/* The owner of a Lua state or coroutine. */
struct lua_vm *lua_vm_of(lua_State *L);
/* Reserves memory that a library allocates outside the interpreter. Raises an error if over the limit. */
void lua_claim(lua_State *L, size_t bytes);

/* Pushes the `redis` table, with redis.call, redis.pcall and the rest. */
void lua_push_redis(lua_State *L);
/* Pushes a table with the field `err`. Text that starts with a dash has its own error code; other text gets
 * ERR. */
void lua_push_error(lua_State *L, const char *text, size_t len);

/* Whether the value on top is a called command's error, which errorstats has already counted. */
bool lua_error_is_counted(lua_State *L);

/* Pushes the value of one reply. */
void lua_push_reply(lua_State *L, const struct buf *reply);
/* Writes the value on top of the stack as a reply and pops it. */
void lua_write_reply(lua_State *L, struct reply *r);

/* The libraries that Debian does not have. */
int luaopen_cmsgpack(lua_State *L);
int luaopen_struct(lua_State *L);

#endif
