#include "protocols/resp/scripting/lua_sandbox.h"

#include <lauxlib.h>
#include <lualib.h>

#include "base/memory_budget.h"
#include "base/mem.h"
#include "protocols/resp/scripting/busy_script.h"
#include "protocols/resp/scripting/debugger.h"
#include "protocols/resp/scripting/functions.h"
#include "protocols/resp/scripting/script.h"
#include "protocols/resp/scripting/script_watchdog.h"

#define HOOK_EVERY 1000 /* instructions */
#define GARBAGE_MAX (16u << 20)
#define CLAIM_EVERY (1u << 20)
#define REPORT_EVERY (16u << 10) /* bytes; limits writes to the shared counter */
#define PATTERN_DEPTH_MAX 5000
#define JSON_BYTES_MAX (256u << 20) /* escaping can multiply this by six, and cjson counts in an int */
#define JSON_USUAL_MAX 1000         /* depth and array holes that need no lookup of settings */

int luaopen_cjson(lua_State *L); /* Debian's packages have no headers */
int luaopen_bit(lua_State *L);

/* ---- memory and time ---- */

static size_t memory_of_all[2]; /* atomic; of scripts, and of functions */

static void report_memory(struct lua_vm *h)
{
    __atomic_add_fetch(&memory_of_all[h->functions != NULL], h->memory - h->reported, __ATOMIC_RELAXED);
    h->reported = h->memory;
}

size_t lua_memory_used(bool functions)
{
    return __atomic_load_n(&memory_of_all[functions], __ATOMIC_RELAXED);
}

/* Whether `by` more bytes fit both the interpreter's limit and the node's budget. */
static bool may_grow(struct lua_vm *h, size_t by)
{
    if (h->memory + by > LUA_MEMORY_MAX)
        return false;
    h->claimed += by;
    if (GM_LIKELY(h->claimed < CLAIM_EVERY))
        return true;
    by = h->claimed;
    h->claimed = 0;
    return budget_claim(by);
}

static void *allocate(void *arg, void *p, size_t old, size_t size)
{
    struct lua_vm *h = arg;

    if (size == 0) {
        mem_free(p);
        h->memory -= old;
        return NULL;
    }
    if (h->limited && size > old && GM_UNLIKELY(!may_grow(h, size - old))) {
        h->spent = true;
        return NULL;
    }
    h->memory += size - old;
    return mem_realloc(p, size);
}

struct lua_vm *lua_vm_of(lua_State *L)
{
    void *vm;

    lua_getallocf(L, &vm);
    return vm;
}

void lua_claim(lua_State *L, size_t bytes)
{
    struct lua_vm *h = lua_vm_of(L);

    if (may_grow(h, bytes))
        return;
    h->spent = true;
    luaL_error(L, "not enough memory");
}

static bool is_killed(const struct lua_vm *h)
{
    return h->x != NULL && __atomic_load_n(&h->w->script_phase, __ATOMIC_ACQUIRE) == LUA_KILLED;
}

static void hook(lua_State *L, lua_Debug *ar)
{
    struct lua_vm *h = lua_vm_of(L);

    (void)ar;
    if (h->x == NULL) {
        if (h->functions != NULL && functions_timed_out(h->functions))
            luaL_error(L, "FUNCTION LOAD timeout");
        return;
    }
    script_acquire_worker(h);
    busy_poll(h);
    if (is_killed(h)) {
        /* A pcall could catch the error, so raise it at every line from now on. */
        lua_sethook(L, hook, LUA_MASKLINE | LUA_MASKCOUNT, 1);
        h->spent = true;
        luaL_error(L, "%s", busy_why_killed(h));
    }
    script_release_worker(h);
}

/* ---- the sandbox ---- */

static int no_such_global(lua_State *L)
{
    const char *name = lua_tostring(L, 2);

    return luaL_error(L, "Script attempted to access nonexistent global variable '%s'",
                      name != NULL ? name : "?");
}

static int is_readonly(lua_State *L)
{
    return luaL_error(L, "Attempt to modify a readonly table");
}

/* Pushes getmetatable's result for a protected table: an empty, read-only table. */
static void push_sealed(lua_State *L)
{
    lua_newtable(L);
    lua_createtable(L, 0, 2);
    lua_pushcfunction(L, is_readonly);
    lua_setfield(L, -2, "__newindex");
    lua_pushboolean(L, false);
    lua_setfield(L, -2, "__metatable");
    lua_setmetatable(L, -2);
}

/* Replaces the table on top with a read-only proxy. */
static void protect(lua_State *L)
{
    lua_newtable(L);
    lua_createtable(L, 0, 3);
    lua_pushvalue(L, -3);
    lua_setfield(L, -2, "__index");
    lua_pushcfunction(L, is_readonly);
    lua_setfield(L, -2, "__newindex");
    push_sealed(L);
    lua_setfield(L, -2, "__metatable");
    lua_setmetatable(L, -2);
    lua_remove(L, -2);
}

/* Tests the first argument. Raises an error if it is not a table. */
static bool is_protected(lua_State *L)
{
    bool is;

    luaL_checktype(L, 1, LUA_TTABLE);
    if (!luaL_getmetafield(L, 1, "__newindex"))
        return false;
    is = lua_tocfunction(L, -1) == is_readonly;
    lua_pop(L, 1);
    return is;
}

/* Raises an error unless the first argument is a writable table. */
static void check_writable(lua_State *L)
{
    if (is_protected(L)) {
        lua_pushliteral(L, "Attempt to modify a readonly table");
        lua_error(L);
    }
}

/* Replaces a proxy in the first argument with its target, which must never reach the script. */
static void unwrap_proxy(lua_State *L)
{
    if (is_protected(L) && luaL_getmetafield(L, 1, "__index"))
        lua_replace(L, 1);
}

static int safe_rawget(lua_State *L)
{
    unwrap_proxy(L);
    luaL_checkany(L, 2);
    lua_settop(L, 2);
    lua_rawget(L, 1);
    return 1;
}

static int safe_next(lua_State *L)
{
    unwrap_proxy(L);
    lua_settop(L, 2);
    if (lua_next(L, 1))
        return 2;
    lua_pushnil(L);
    return 1;
}

static int safe_setmetatable(lua_State *L)
{
    check_writable(L);
    luaL_argcheck(L, lua_type(L, 2) == LUA_TNIL || lua_istable(L, 2), 2, "nil or table expected");
    if (luaL_getmetafield(L, 1, "__metatable"))
        return luaL_error(L, "cannot change a protected metatable");
    lua_settop(L, 2);
    lua_setmetatable(L, 1);
    return 1;
}

static int safe_rawset(lua_State *L)
{
    check_writable(L);
    luaL_checkany(L, 3);
    lua_settop(L, 3);
    lua_rawset(L, 1);
    return 1;
}

/* Loads only source text, because bytecode could corrupt the interpreter. */
static int safe_loadstring(lua_State *L)
{
    size_t len;
    const char *text = luaL_checklstring(L, 1, &len);

    if (len > 0 && text[0] == LUA_SIGNATURE[0]) {
        lua_pushnil(L);
        lua_pushliteral(L, "compiled code is not loaded");
        return 2;
    }
    if (luaL_loadbuffer(L, text, len, luaL_optstring(L, 2, text)) == 0)
        return 1;
    lua_pushnil(L);
    lua_insert(L, -2);
    return 2;
}

/* load(function): the pieces are joined first. */
static int safe_load(lua_State *L)
{
    luaL_Buffer b;

    luaL_checktype(L, 1, LUA_TFUNCTION);
    lua_settop(L, 2);
    luaL_buffinit(L, &b);
    for (;;) {
        lua_pushvalue(L, 1);
        lua_call(L, 0, 1);
        if (lua_isnil(L, -1) || (lua_isstring(L, -1) && lua_objlen(L, -1) == 0))
            break;
        if (!lua_isstring(L, -1))
            return luaL_error(L, "reader function must return a string");
        luaL_addvalue(&b);
    }
    lua_pop(L, 1);
    luaL_pushresult(&b);
    lua_replace(L, 1);
    if (lua_isnil(L, 2)) {
        lua_pushliteral(L, "=(load)");
        lua_replace(L, 2);
    }
    lua_settop(L, 2);
    return safe_loadstring(L);
}

/* A script's pcall gets the text of an error reply, not the raised table. */
static int safe_pcall(lua_State *L)
{
    luaL_checkany(L, 1);
    lua_pushboolean(L, true);
    lua_insert(L, 1);
    if (lua_pcall(L, lua_gettop(L) - 2, LUA_MULTRET, 0) == 0)
        return lua_gettop(L);
    if (lua_istable(L, -1)) {
        lua_getfield(L, -1, "err");
        lua_remove(L, lua_isstring(L, -1) ? -2 : -1);
    }
    lua_pushboolean(L, false);
    lua_insert(L, -2);
    return 2;
}

/* Wraps a script's error handler (upvalue 1). A kill raises its error inside the hook, where Lua calls no
 * hooks, so nothing could interrupt a handler there. */
static int handle_unless_killed(lua_State *L)
{
    const struct lua_vm *h = lua_vm_of(L);

    lua_settop(L, 1);
    if (is_killed(h) || (h->debugger != NULL && debugger_is_raising(h->debugger)))
        return 1;
    lua_pushvalue(L, lua_upvalueindex(1));
    lua_insert(L, 1);
    lua_call(L, 1, 1);
    return 1;
}

static int safe_xpcall(lua_State *L)
{
    int err;

    luaL_checkany(L, 2);
    lua_settop(L, 2);
    if (lua_isfunction(L, 2))
        lua_pushcclosure(L, handle_unless_killed, 1);
    lua_insert(L, 1);
    err = lua_pcall(L, 0, LUA_MULTRET, 1);
    luaL_checkstack(L, 1, "too many results");
    lua_pushboolean(L, err == 0);
    lua_replace(L, 1);
    return lua_gettop(L);
}

/* The library's bit.tohex(x, digits) (upvalue 1) overflows its buffer if digits is -2^31, which cannot be
 * negated. Upvalue 2 is bit.tobit, the conversion that it applies to numbers. */
static int safe_tohex(lua_State *L)
{
    if (lua_gettop(L) >= 2) {
        lua_pushvalue(L, lua_upvalueindex(2));
        lua_pushvalue(L, 2);
        lua_call(L, 1, 1);
        if (lua_tonumber(L, -1) <= INT32_MIN) {
            lua_pushinteger(L, -8);
            lua_replace(L, 2);
        }
        lua_settop(L, 2);
    }
    lua_pushvalue(L, lua_upvalueindex(1));
    lua_insert(L, 1);
    lua_call(L, lua_gettop(L) - 1, 1);
    return 1;
}

/* ---- math.random: POSIX's lrand48, so that a seed gives the numbers that it gives in Redis ---- */

static int math_randomseed(lua_State *L)
{
    srand48_r((uint32_t)luaL_checkinteger(L, 1), &lua_vm_of(L)->random);
    return 0;
}

static int math_random(lua_State *L)
{
    struct lua_vm *h = lua_vm_of(L);
    int argc = lua_gettop(L);
    double fraction, least, most;
    long number;

    lrand48_r(&h->random, &number);
    fraction = (double)(number % INT32_MAX) / INT32_MAX;
    if (argc == 0) {
        lua_pushnumber(L, fraction);
        return 1;
    }
    if (argc > 2)
        return luaL_error(L, "wrong number of arguments");
    least = argc == 1 ? 1 : luaL_checkint(L, 1);
    most = luaL_checkint(L, argc);
    luaL_argcheck(L, least <= most, argc, "interval is empty");
    lua_pushnumber(L, least + (double)(int64_t)(fraction * (most - least + 1)));
    return 1;
}

/* ---- checking wrappers for library functions ---- */

/* Replaces a function of the table on top with `fn`. Upvalue 1 is the original's first upvalue, if any; 2 is
 * the original function, 3 the table. */
static void guard(lua_State *L, const char *name, lua_CFunction fn)
{
    lua_getfield(L, -1, name);
    if (lua_getupvalue(L, -1, 1) == NULL)
        lua_pushnil(L);
    lua_insert(L, -2);
    lua_pushvalue(L, -3);
    lua_pushcclosure(L, fn, 3);
    lua_setfield(L, -2, name);
}

/* Calls the original in the wrapper's frame, so that errors still name the right function and line. */
static int call_guarded(lua_State *L)
{
    return lua_tocfunction(L, lua_upvalueindex(2))(L);
}

/* The library counts the results in an int. */
static int safe_unpack(lua_State *L)
{
    int64_t first, last;

    luaL_checktype(L, 1, LUA_TTABLE);
    first = luaL_optint(L, 2, 1);
    last = luaL_optint(L, 3, (int)lua_objlen(L, 1));
    if (last - first >= LUAI_MAXCSTACK)
        return luaL_error(L, "too many results to unpack");
    return call_guarded(L);
}

static int safe_pairs(lua_State *L)
{
    if (!is_protected(L))
        return call_guarded(L);
    lua_pushcfunction(L, safe_next);
    lua_pushvalue(L, 1);
    lua_pushnil(L);
    return 3;
}

/* table.insert bypasses __newindex, like rawset. */
static int safe_insert(lua_State *L)
{
    check_writable(L);
    return call_guarded(L);
}

/* The matcher recurses without limit, once for each repetition and capture in a pattern. */
static int safe_match(lua_State *L)
{
    size_t len = 0, depth = 0;
    const char *pattern = lua_type(L, 2) == LUA_TSTRING ? lua_tolstring(L, 2, &len) : NULL;

    for (size_t i = 0; len > PATTERN_DEPTH_MAX && i < len && pattern[i] != '\0'; i++)
        depth += strchr("?*+-()", pattern[i]) != NULL;
    if (depth > PATTERN_DEPTH_MAX)
        return luaL_error(L, "pattern too complex");
    return call_guarded(L);
}

static int safe_find(lua_State *L)
{
    return lua_toboolean(L, 4) ? call_guarded(L) : safe_match(L); /* argument 4: plain search */
}

/* The nth value of a cjson setting. */
static int64_t json_setting(lua_State *L, const char *name, int nth)
{
    int64_t value;

    lua_getfield(L, lua_upvalueindex(3), name);
    lua_call(L, 0, nth);
    value = lua_tointeger(L, -1);
    lua_pop(L, nth);
    return value;
}

/* How many nulls cjson writes at most for a table of n members whose highest index is given. */
static size_t json_holes(lua_State *L, int64_t n, int64_t highest)
{
    int64_t ratio;

    if (highest - n <= JSON_USUAL_MAX)
        return 0;
    ratio = json_setting(L, "encode_sparse_array", 2);
    if (ratio > 0 && highest > n * ratio && highest > json_setting(L, "encode_sparse_array", 3))
        return 0;
    return (size_t)(highest - n);
}

/* Adds the estimated JSON size of the value at `at` to *bytes. A table may be referenced many times. */
static void json_estimate(lua_State *L, int at, int depth, size_t *bytes)
{
    int type = lua_type(L, at), key = lua_gettop(L) + 1;
    int64_t n = 0, highest = 0;

    *bytes += 8 + (type == LUA_TSTRING ? lua_objlen(L, at) : 0);
    if (type == LUA_TTABLE) {
        if (!lua_checkstack(L, 6))
            luaL_error(L, "Cannot serialise, excessive nesting (%d)", depth);
        if (depth > JSON_USUAL_MAX && depth > json_setting(L, "encode_max_depth", 1))
            luaL_error(L, "Cannot serialise, excessive nesting (%d)",
                       (int)json_setting(L, "encode_max_depth", 1) + 1);
        for (lua_pushnil(L); lua_next(L, at); lua_pop(L, 1), n++) {
            if (lua_type(L, key) == LUA_TSTRING)
                *bytes += lua_objlen(L, key);
            else if (lua_tonumber(L, key) > (double)highest)
                highest = (int64_t)MIN_OF(lua_tonumber(L, key), (double)INT32_MAX);
            json_estimate(L, key + 1, depth + 1, bytes);
        }
        *bytes += json_holes(L, n, highest) * strlen("null,");
    }
    if (*bytes > JSON_BYTES_MAX)
        luaL_error(L, "Cannot serialise, the text would be longer than %d bytes", JSON_BYTES_MAX);
}

/* cjson allocates outside the interpreter's allocator, and exits the process if that fails. */
static int safe_encode(lua_State *L)
{
    size_t bytes = 0;

    if (lua_gettop(L) == 1)
        json_estimate(L, 1, 1, &bytes);
    if (bytes >= BUDGET_LARGE)
        lua_claim(L, 2 * bytes); /* its buffer doubles */
    return call_guarded(L);
}

/* Also cjson.new. */
static int open_cjson(lua_State *L)
{
    luaopen_cjson(L);
    guard(L, "encode", safe_encode);
    lua_pushcfunction(L, open_cjson);
    lua_setfield(L, -2, "new");
    return 1;
}

static void guard_libraries(lua_State *L)
{
    static const char *const matchers[] = {"match", "gmatch", "gfind", "gsub"};

    lua_pushvalue(L, LUA_GLOBALSINDEX);
    guard(L, "unpack", safe_unpack);
    guard(L, "pairs", safe_pairs);
    lua_getglobal(L, "string");
    guard(L, "find", safe_find);
    for (size_t i = 0; i < ARRAY_LEN(matchers); i++)
        guard(L, matchers[i], safe_match);
    lua_getglobal(L, "table");
    guard(L, "insert", safe_insert);
    lua_pop(L, 3);
}

/* ---- the interpreter ---- */

/* Converts a script's error to a table that includes the source location. */
static int error_handler(lua_State *L)
{
    lua_Debug where;
    bool found = lua_getstack(L, 1, &where) && lua_getinfo(L, "Sl", &where);

    if (found && where.what[0] == 'C')
        found = lua_getstack(L, 2, &where) && lua_getinfo(L, "Sl", &where);
    if (!lua_istable(L, 1)) {
        lua_settop(L, 1);
        lua_getglobal(L, "tostring");
        lua_insert(L, 1);
        lua_call(L, 1, 1);
        lua_createtable(L, 0, 3);
        lua_pushliteral(L, "ERR ");
        lua_pushvalue(L, 1);
        lua_concat(L, 2);
        lua_setfield(L, -2, "err");
        lua_replace(L, 1);
    }
    lua_settop(L, 1);
    if (found) {
        lua_pushliteral(L, "source");
        lua_pushstring(L, where.source);
        lua_rawset(L, 1);
        lua_pushliteral(L, "line");
        lua_pushinteger(L, where.currentline);
        lua_rawset(L, 1);
    }
    return 1;
}

static void open_library(lua_State *L, const char *name, lua_CFunction open)
{
    lua_pushcfunction(L, open);
    lua_pushstring(L, name);
    lua_call(L, 1, 0);
}

static void keep_clock_only(lua_State *L)
{
    lua_getglobal(L, "os");
    lua_createtable(L, 0, 1);
    lua_getfield(L, -2, "clock");
    lua_setfield(L, -2, "clock");
    lua_setglobal(L, "os");
    lua_pop(L, 1);
}

static void open_all(lua_State *L)
{
    static const char *const gone[] = {"dofile",   "loadfile", "print",   "getfenv", "setfenv",
                                       "newproxy", "module",   "require", "package"};
    static const char *const libraries[] = {"string", "table", "math",     "os",     "coroutine",
                                            "cjson",  "bit",   "cmsgpack", "struct", "redis"};

    open_library(L, "", luaopen_base);
    open_library(L, LUA_TABLIBNAME, luaopen_table);
    open_library(L, LUA_STRLIBNAME, luaopen_string);
    open_library(L, LUA_MATHLIBNAME, luaopen_math);
    lua_getglobal(L, "math");
    lua_pushcfunction(L, math_random);
    lua_setfield(L, -2, "random");
    lua_pushcfunction(L, math_randomseed);
    lua_setfield(L, -2, "randomseed");
    lua_pop(L, 1);
    open_library(L, LUA_OSLIBNAME, luaopen_os);
    keep_clock_only(L);
    guard_libraries(L);
    lua_pushcfunction(L, open_cjson);
    lua_call(L, 0, 1);
    lua_setglobal(L, "cjson");
    open_library(L, "bit", luaopen_bit);
    lua_getglobal(L, "bit");
    lua_getfield(L, -1, "tohex");
    lua_getfield(L, -2, "tobit");
    lua_pushcclosure(L, safe_tohex, 2);
    lua_setfield(L, -2, "tohex");
    lua_pop(L, 1);
    lua_pushcfunction(L, luaopen_cmsgpack);
    lua_call(L, 0, 1);
    lua_setglobal(L, "cmsgpack");
    lua_pushcfunction(L, luaopen_struct);
    lua_call(L, 0, 1);
    lua_setglobal(L, "struct");
    lua_push_redis(L);
    lua_setglobal(L, "redis");
    for (size_t i = 0; i < ARRAY_LEN(gone); i++) {
        lua_pushnil(L);
        lua_setglobal(L, gone[i]);
    }
    lua_register(L, "next", safe_next);
    lua_register(L, "rawget", safe_rawget);
    lua_register(L, "rawset", safe_rawset);
    lua_register(L, "setmetatable", safe_setmetatable);
    lua_register(L, "loadstring", safe_loadstring);
    lua_register(L, "load", safe_load);
    lua_register(L, "pcall", safe_pcall);
    lua_register(L, "xpcall", safe_xpcall);
    for (size_t i = 0; i < ARRAY_LEN(libraries); i++) {
        lua_getglobal(L, libraries[i]);
        protect(L);
        lua_setglobal(L, libraries[i]);
    }
    lua_getglobal(L, "redis");
    lua_setglobal(L, "server"); /* Valkey's name */
    /* String methods such as ("x"):upper() also go through the proxy. */
    lua_pushliteral(L, "");
    lua_getmetatable(L, -1);
    lua_getglobal(L, "string");
    lua_setfield(L, -2, "__index");
    lua_pushboolean(L, false);
    lua_setfield(L, -2, "__metatable");
    lua_pop(L, 2);
}

struct lua_vm *lua_vm_new(struct resp_worker *w, struct functions *functions)
{
    struct lua_vm *h = mem_zalloc(sizeof(*h));
    lua_State *L;

    h->w = w;
    h->functions = functions;
    srand48_r((uint32_t)rand_u64(&w->rand), &h->random); /* differs for each worker and node */
    h->L = L = lua_newstate(allocate, h);
    CHECK(L != NULL);
    open_all(L);
    /* The real globals stay at the bottom of the stack; scripts get a proxy. */
    lua_pushvalue(L, LUA_GLOBALSINDEX);
    lua_createtable(L, 0, 1);
    lua_pushcfunction(L, no_such_global);
    lua_setfield(L, -2, "__index");
    lua_setmetatable(L, LUA_AT_GLOBALS);
    lua_pushcfunction(L, error_handler);
    lua_pushvalue(L, LUA_AT_GLOBALS);
    protect(L);
    lua_pushvalue(L, -1);
    lua_pushliteral(L, "_G");
    lua_insert(L, -2);
    lua_rawset(L, LUA_AT_GLOBALS);
    lua_replace(L, LUA_GLOBALSINDEX);
    CHECK(lua_gettop(L) == LUA_AT_HANDLER);
    lua_sethook(L, hook, LUA_MASKCOUNT, HOOK_EVERY);
    report_memory(h);
    return h;
}

void lua_vm_collect(struct lua_vm *h)
{
    if (GM_UNLIKELY(h->memory >= h->kept + GARBAGE_MAX))
        lua_gc(h->L, LUA_GCCOLLECT, 0);
}

void lua_vm_cleanup(struct lua_vm *h)
{
    static const char *const arguments[] = {"KEYS", "ARGV"};

    if (h->memory > h->reported + REPORT_EVERY || h->reported > h->memory + REPORT_EVERY)
        report_memory(h);
    h->kept = MIN_OF(h->kept, h->memory);
    if (GM_LIKELY(h->memory - h->kept < GARBAGE_MAX))
        return;
    for (size_t i = 0; i < ARRAY_LEN(arguments); i++) {
        lua_pushstring(h->L, arguments[i]);
        lua_pushnil(h->L);
        lua_rawset(h->L, LUA_AT_GLOBALS);
    }
    lua_vm_collect(h);
    h->kept = h->memory;
    report_memory(h);
}

/* Makes reading a missing key of the table on top an error. */
static void make_strict(lua_State *L)
{
    lua_createtable(L, 0, 1);
    lua_pushcfunction(L, no_such_global);
    lua_setfield(L, -2, "__index");
    lua_setmetatable(L, -2);
}

/* The globals visible while a library loads (function_lua.c, luaEngineInitEngine). */
static void push_load_globals(lua_State *L)
{
    static const char *const kept[] = {"log",         "LOG_DEBUG",     "LOG_VERBOSE",       "LOG_NOTICE",
                                       "LOG_WARNING", "REDIS_VERSION", "REDIS_VERSION_NUM", "SERVER_NAME"};

    lua_createtable(L, 0, 1);
    lua_push_redis(L);
    lua_createtable(L, 0, 8);
    for (size_t i = 0; i < ARRAY_LEN(kept); i++) {
        lua_getfield(L, -2, kept[i]);
        lua_setfield(L, -2, kept[i]);
    }
    lua_pushcfunction(L, lua_register_function);
    lua_setfield(L, -2, "register_function");
    make_strict(L);
    protect(L);
    lua_pushvalue(L, -1);
    lua_setfield(L, -4, "server");
    lua_setfield(L, -3, "redis");
    lua_pop(L, 1);
    make_strict(L);
}

void lua_vm_set_loading(struct lua_vm *h, bool loads)
{
    lua_State *L = h->L;

    CHECK(lua_getmetatable(L, LUA_GLOBALSINDEX));
    if (loads)
        push_load_globals(L);
    else
        lua_pushvalue(L, LUA_AT_GLOBALS);
    lua_setfield(L, -2, "__index");
    lua_pop(L, 1);
    report_memory(h);
}

void lua_vm_free(struct lua_vm *h)
{
    if (h == NULL)
        return;
    script_watchdog_free(h->watchdog);
    h->limited = false;
    lua_close(h->L);
    report_memory(h);
    buf_fini(&h->out);
    mem_free(h->argv);
    map_fini(&h->compiled);
    mem_free(h);
}
