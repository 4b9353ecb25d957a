#include "protocols/resp/scripting/lua_state.h"

#include <lauxlib.h>
#include <lualib.h>

#include "base/budget.h"
#include "base/mem.h"
#include "protocols/resp/scripting/busy.h"
#include "protocols/resp/scripting/debugger.h"
#include "protocols/resp/scripting/functions.h"
#include "protocols/resp/scripting/script.h"
#include "protocols/resp/scripting/script_watchdog.h"

#define HOOK_EVERY 1000 /* instructions */
#define GARBAGE_MAX (16u << 20)
#define CLAIM_EVERY (1u << 20)
#define TELL_EVERY (16u << 10) /* bytes; all workers write the one sum */
#define PATTERN_DEPTH_MAX 5000
#define JSON_BYTES_MAX (256u << 20) /* escapes make at most six times as many, which cjson counts in an int */
#define JSON_USUAL_MAX 1000         /* up to this depth, and so many holes in an array, no setting is asked */

int luaopen_cjson(lua_State *L); /* Debian's packages have no headers */
int luaopen_bit(lua_State *L);

/* ---- memory and time ---- */

static size_t memory_of_all[2]; /* atomic; of scripts, and of functions */

static void tell_memory(struct lua_home *h)
{
    __atomic_add_fetch(&memory_of_all[h->functions != NULL], h->memory - h->told, __ATOMIC_RELAXED);
    h->told = h->memory;
}

size_t lua_memory_used(bool functions)
{
    return __atomic_load_n(&memory_of_all[functions], __ATOMIC_RELAXED);
}

/* A script may grow by so much: neither beyond its own bound nor beyond the node's budget. */
static bool may_grow(struct lua_home *h, size_t by)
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
    struct lua_home *h = arg;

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

struct lua_home *lua_home_of(lua_State *L)
{
    void *home;

    lua_getallocf(L, &home);
    return home;
}

void lua_claim(lua_State *L, size_t bytes)
{
    struct lua_home *h = lua_home_of(L);

    if (may_grow(h, bytes))
        return;
    h->spent = true;
    luaL_error(L, "not enough memory");
}

static bool is_killed(const struct lua_home *h)
{
    return h->x != NULL && __atomic_load_n(&h->w->script_phase, __ATOMIC_ACQUIRE) == LUA_KILLED;
}

static void hook(lua_State *L, lua_Debug *ar)
{
    struct lua_home *h = lua_home_of(L);

    (void)ar;
    if (h->x == NULL) {
        if (h->functions != NULL && functions_overdue(h->functions))
            luaL_error(L, "FUNCTION LOAD timeout");
        return;
    }
    script_acquire_worker(h);
    busy_look(h);
    if (is_killed(h)) {
        /* Behind a pcall it would go on: from now on every line fails. */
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

/* What getmetatable answers for a protected table: an empty one that cannot be written either. */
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

/* Replaces the table on top by an empty one that reads from it and cannot be written. */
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

/* Of the first argument; raises an error if that is no table. */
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

/* Raises an error if the first argument is no table, or a protected one. */
static void check_writable(lua_State *L)
{
    if (is_protected(L)) {
        lua_pushliteral(L, "Attempt to modify a readonly table");
        lua_error(L);
    }
}

/* Replaces a protected first argument by the table that it reads from, which no script may get. */
static void look_behind(lua_State *L)
{
    if (is_protected(L) && luaL_getmetafield(L, 1, "__index"))
        lua_replace(L, 1);
}

static int safe_rawget(lua_State *L)
{
    look_behind(L);
    luaL_checkany(L, 2);
    lua_settop(L, 2);
    lua_rawget(L, 1);
    return 1;
}

static int safe_next(lua_State *L)
{
    look_behind(L);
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

/* Compiled code could do anything to the interpreter: only text is loaded. */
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

/* A script's pcall gets the words of an error reply, not the table it is raised as. */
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

/* In front of a script's handler of errors (upvalue 1). The error of a script that is killed comes from
 * within the hook, where Lua calls no hook: nothing could end a handler that ran there. */
static int handle_unless_killed(lua_State *L)
{
    const struct lua_home *h = lua_home_of(L);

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

/* bit.tohex(x, digits) of the library (upvalue 1) writes far behind its text for the one number of digits
 * that has no opposite, -2^31. Upvalue 2 is bit.tobit, by which it reads numbers. */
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
    srand48_r((uint32_t)luaL_checkinteger(L, 1), &lua_home_of(L)->random);
    return 0;
}

static int math_random(lua_State *L)
{
    struct lua_home *h = lua_home_of(L);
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

/* ---- guards in front of functions of the libraries ---- */

/* Puts `fn` in the place of a function of the table on top. Upvalue 1 is that function's own, if it has one;
 * 2 is the function, 3 the table. */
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

/* In the guard's own frame, so that its errors name the function and the line as ever. */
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

/* It writes past __newindex, as rawset does. */
static int safe_insert(lua_State *L)
{
    check_writable(L);
    return call_guarded(L);
}

/* The matcher calls itself for each repetition and capture of a pattern, without a bound. */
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
    return lua_toboolean(L, 4) ? call_guarded(L) : safe_match(L); /* 4: the text is no pattern */
}

/* The nth of the values that a setting of cjson has. */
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

/* Adds to *bytes about what the text of the value at `at` takes. One table may stand in many places. */
static void json_weigh(lua_State *L, int at, int depth, size_t *bytes)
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
            json_weigh(L, key + 1, depth + 1, bytes);
        }
        *bytes += json_holes(L, n, highest) * strlen("null,");
    }
    if (*bytes > JSON_BYTES_MAX)
        luaL_error(L, "Cannot serialise, the text would be longer than %d bytes", JSON_BYTES_MAX);
}

/* cjson takes its memory behind the interpreter's back, and exits when it gets none. */
static int safe_encode(lua_State *L)
{
    size_t bytes = 0;

    if (lua_gettop(L) == 1)
        json_weigh(L, 1, 1, &bytes);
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

/* What a script's error becomes: a table that also says where it happened. */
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
    /* ("x"):upper() finds its method behind the protected table, too. */
    lua_pushliteral(L, "");
    lua_getmetatable(L, -1);
    lua_getglobal(L, "string");
    lua_setfield(L, -2, "__index");
    lua_pushboolean(L, false);
    lua_setfield(L, -2, "__metatable");
    lua_pop(L, 2);
}

struct lua_home *lua_home_new(struct resp_worker *w, struct functions *functions)
{
    struct lua_home *h = mem_zalloc(sizeof(*h));
    lua_State *L;

    h->w = w;
    h->functions = functions;
    srand48_r((uint32_t)rand_u64(&w->rand), &h->random); /* no two workers or nodes draw alike */
    h->L = L = lua_newstate(allocate, h);
    CHECK(L != NULL);
    open_all(L);
    /* The real globals stay at the bottom of the stack; scripts get a table in front of them. */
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
    tell_memory(h);
    return h;
}

void lua_home_collect(struct lua_home *h)
{
    if (GM_UNLIKELY(h->memory >= h->kept + GARBAGE_MAX))
        lua_gc(h->L, LUA_GCCOLLECT, 0);
}

void lua_home_tidy(struct lua_home *h)
{
    static const char *const arguments[] = {"KEYS", "ARGV"};

    if (h->memory > h->told + TELL_EVERY || h->told > h->memory + TELL_EVERY)
        tell_memory(h);
    h->kept = MIN_OF(h->kept, h->memory);
    if (GM_LIKELY(h->memory - h->kept < GARBAGE_MAX))
        return;
    for (size_t i = 0; i < ARRAY_LEN(arguments); i++) {
        lua_pushstring(h->L, arguments[i]);
        lua_pushnil(h->L);
        lua_rawset(h->L, LUA_AT_GLOBALS);
    }
    lua_home_collect(h);
    h->kept = h->memory;
    tell_memory(h);
}

/* In front of the table on top: what is not in it is an error. */
static void miss_nothing(lua_State *L)
{
    lua_createtable(L, 0, 1);
    lua_pushcfunction(L, no_such_global);
    lua_setfield(L, -2, "__index");
    lua_setmetatable(L, -2);
}

/* The globals of a library's text (function_lua.c, luaEngineInitEngine). */
static void push_load_globals(lua_State *L)
{
    static const char *const kept[] = {"log",         "LOG_DEBUG",     "LOG_VERBOSE",      "LOG_NOTICE",
                                       "LOG_WARNING", "REDIS_VERSION", "REDIS_VERSION_NUM"};

    lua_createtable(L, 0, 1);
    lua_push_redis(L);
    lua_createtable(L, 0, 8);
    for (size_t i = 0; i < ARRAY_LEN(kept); i++) {
        lua_getfield(L, -2, kept[i]);
        lua_setfield(L, -2, kept[i]);
    }
    lua_pushcfunction(L, lua_register_function);
    lua_setfield(L, -2, "register_function");
    miss_nothing(L);
    protect(L);
    lua_setfield(L, -3, "redis");
    lua_pop(L, 1);
    miss_nothing(L);
}

void lua_home_loads(struct lua_home *h, bool loads)
{
    lua_State *L = h->L;

    CHECK(lua_getmetatable(L, LUA_GLOBALSINDEX));
    if (loads)
        push_load_globals(L);
    else
        lua_pushvalue(L, LUA_AT_GLOBALS);
    lua_setfield(L, -2, "__index");
    lua_pop(L, 1);
    tell_memory(h);
}

void lua_home_free(struct lua_home *h)
{
    if (h == NULL)
        return;
    script_watchdog_free(h->watchdog);
    h->limited = false;
    lua_close(h->L);
    tell_memory(h);
    buf_fini(&h->out);
    mem_free(h->argv);
    map_fini(&h->compiled);
    mem_free(h);
}
