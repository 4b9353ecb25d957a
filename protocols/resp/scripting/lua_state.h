/* A worker's Lua interpreter, and what a script that runs there may do.
 *
 * The interpreter lives as long as its worker; it is thrown away after a script that was killed or ran out of
 * memory, and the next one makes it anew. Scripts see the libraries through empty tables in front of them, so
 * that none can change what the next one finds. On the worker; SCRIPT KILL on another one looks at its
 * script_phase. */
#ifndef GM_RESP_SCRIPTING_LUA_STATE_H
#define GM_RESP_SCRIPTING_LUA_STATE_H

#include <lua.h>
#include <stdlib.h>

#include "base/map.h"
#include "protocols/resp/exec.h"

/* resp_worker.script_phase */
enum lua_phase {
    LUA_IDLE,
    LUA_RUNS,  /* has changed nothing: may be killed */
    LUA_WROTE, /* what it did stays: it has to come to its end */
    LUA_KILLED,
};

struct lua_compiled {
    struct map_slot slot;
    char sha[41];
    uint32_t flags;   /* script.c */
    int ref;          /* of the function, in the registry; never 0 */
    uint64_t used_at; /* script.c: how many scripts EVAL had added when its last use was noted */
};

struct lua_home {
    lua_State *L;
    struct resp_worker *w;
    struct exec *x;              /* of the script that runs */
    struct functions *functions; /* borrowed: whose interpreter it is; NULL: scripts' */
    const char *name;            /* of what runs */
    struct buf out;              /* owned: the reply of one of its commands */
    struct slice *argv;          /* owned: the arguments of one of its commands */
    struct slice home_key;       /* borrowed: the first that it was given (cmd_outbox.h); data NULL: none */
    uint32_t argv_cap;
    uint32_t wrote_to; /* in a cluster: the one partition that it changes */
    uint32_t held;     /* partitions it holds */
    uint32_t calls;    /* commands it has called */
    uint8_t proto;     /* redis.setresp */
    bool readonly, over_memory;
    bool limited;              /* memory beyond LUA_MEMORY_MAX is refused */
    bool spent;                /* not to be used again */
    bool too_deep;             /* the reply that is being written has met the end of the stack */
    struct long_run *long_run; /* owned: of a script that runs long (busy.c); NULL mostly */
    struct debugger *debugger; /* borrowed: of the script that runs; NULL mostly */

    struct script_watchdog *watchdog; /* owned; NULL before the first script */
    size_t memory;
    size_t kept;                /* of it, what the last collection left */
    size_t claimed;             /* grown by since the budget was asked */
    size_t told;                /* of it, what lua_memory_used counts */
    struct drand48_data random; /* the state of math.random */
    uint64_t began_ns;
    struct map compiled; /* lua_compiled by SHA1 */
    uint64_t flushes;    /* those of the scripts (script.c) when it was made */
};

#define LUA_MEMORY_MAX (1ull << 30) /* of one worker's scripts */

enum { LUA_AT_GLOBALS = 1, LUA_AT_HANDLER }; /* what always stands on the stack */

/* `functions` NULL: for scripts. */
struct lua_home *lua_home_new(struct resp_worker *w, struct functions *functions);
void lua_home_free(struct lua_home *h);
/* Collects much garbage while the script's result is still on the stack. */
void lua_home_collect(struct lua_home *h);
/* Behind a script: much garbage goes now, its arguments too, as no other script may ever run here. */
void lua_home_tidy(struct lua_home *h);
/* While the text of a library runs it sees only what registers functions. */
void lua_home_loads(struct lua_home *h, bool loads);
/* About the bytes that all workers' interpreters of functions, or of scripts, have at rest. Any thread. */
size_t lua_memory_used(bool functions);
/* The one that a state belongs to, its coroutines too. */
struct lua_home *lua_home_of(lua_State *L);
/* A library is about to take so much beside the interpreter's memory; raises an error if it may not. */
void lua_claim(lua_State *L, size_t bytes);

/* redis.call, redis.pcall and the rest of the table `redis`: pushes it. */
void lua_push_redis(lua_State *L);
/* A table with the field `err`: "CODE words", or words that get the code ERR; a dash in front says that there
 * is a code. */
void lua_push_error(lua_State *L, const char *text, size_t len);

/* Whether the value on top is the error of a command that the script called: errorstats has that already. */
bool lua_error_is_counted(lua_State *L);

/* Pushes the value of one reply. */
void lua_push_reply(lua_State *L, const struct buf *reply);
/* Writes what stands on top of the stack as a reply and takes it off. */
void lua_write_reply(lua_State *L, struct reply *r);

/* The libraries that Debian does not have. */
int luaopen_cmsgpack(lua_State *L);
int luaopen_struct(lua_State *L);

#endif
