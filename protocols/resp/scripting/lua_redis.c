/* The `redis` API of Lua scripts: redis.call, redis.pcall and their helpers. */
#include <lauxlib.h>
#include <stdio.h>

#include "base/clock.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "protocols/resp/acl/acl.h"
#include "protocols/resp/missing_commands.h"
#include "protocols/resp/scripting/busy_script.h"
#include "protocols/resp/cdc_write_precheck.h"
#include "protocols/resp/cluster.h"
#include "protocols/resp/cmd_outbox.h"
#include "protocols/resp/primary/primary.h"
#include "protocols/resp/scripting/debugger.h"
#include "protocols/resp/scripting/script.h"
#include "protocols/resp/scripting/script_watchdog.h"
#include "protocols/resp/admin/write_blockers.h"
#include "protocols/resp/swapdb.h"

void lua_push_error(lua_State *L, const char *text, size_t len)
{
    lua_createtable(L, 0, 1);
    if (len > 0 && text[0] == '-') {
        lua_pushlstring(L, text + 1, len - 1);
    } else {
        lua_pushliteral(L, "ERR ");
        lua_pushlstring(L, text, len);
        lua_concat(L, 2);
    }
    lua_setfield(L, -2, "err");
}

/* redis.call raises the error, redis.pcall returns it. */
static int fail(lua_State *L, bool raise, const char *text)
{
    lua_push_error(L, text, strlen(text));
    return raise ? lua_error(L) : 1;
}

/* ---- commands ---- */

#define COUNTED "ignore_error_stats_update" /* a field of errors, as Redis names it */

/* Returns or raises a command's error reply, which is on top of the stack. */
static int pass_on(lua_State *L, bool raise)
{
    lua_pushboolean(L, true);
    lua_setfield(L, -2, COUNTED);
    return raise ? lua_error(L) : 1;
}

bool lua_error_is_counted(lua_State *L)
{
    bool counted;

    if (!lua_istable(L, -1))
        return false;
    lua_pushliteral(L, "err");
    lua_rawget(L, -2);
    counted = lua_isstring(L, -1);
    if (counted) {
        lua_pushliteral(L, COUNTED);
        lua_rawget(L, -3);
        counted = lua_toboolean(L, -1);
        lua_pop(L, 1);
    }
    lua_pop(L, 1);
    return counted;
}

/* Fills h->argv from the arguments on the stack, which keeps them alive. */
static bool take_arguments(struct lua_vm *h, lua_State *L, uint32_t n)
{
    if (n > h->argv_cap) {
        h->argv_cap = MAX_OF(n, 16u);
        h->argv = mem_realloc(h->argv, sizeof(h->argv[0]) * h->argv_cap);
    }
    for (uint32_t i = 0; i < n; i++) {
        int at = (int)i + 1;
        size_t len;
        const char *s;

        if (lua_type(L, at) == LUA_TNUMBER) { /* lua_tolstring would round it */
            char text[40];

            lua_pushlstring(L, text, (size_t)reply_double_text(text, sizeof(text), lua_tonumber(L, at)));
            lua_replace(L, at);
        } else if (lua_type(L, at) != LUA_TSTRING) {
            return false;
        }
        s = lua_tolstring(L, at, &len);
        h->argv[i] = slice_of(s, len);
    }
    return true;
}

/* In a cluster, a script may write to only one partition, on this node. */
static const char *refuse_keys(struct lua_vm *h, struct exec *x)
{
    struct command_keys keys;
    uint32_t index;

    if (!cluster_on(h->w->front) && (x->cmd->flags & CMD_SPAN) &&
        h->held < partitions_key_count(h->w->front->o.partitions))
        return "This Redis command is not allowed from script"; /* script_keys_used should prevent this */
    if (primary_mode(h->w->front) && (x->cmd->flags & CMD_WRITE) &&
        __atomic_load_n(&h->w->script_phase, __ATOMIC_RELAXED) != LUA_WROTE &&
        exec_lacks_replicas(x, PRIMARY_PARTITION))
        return "-NOREPLICAS Not enough good replicas to write.";
    if (!command_keys(x->cmd, x->argv, x->argc, &keys))
        return NULL;
    if (h->held == partitions_key_count(h->w->front->o.partitions))
        return NULL;
    if (!exec_holds_keys(x)) {
        buf_clear(&h->out);
        return "Script attempted to access a non local key in a cluster node";
    }
    if (!(x->cmd->flags & CMD_WRITE) || !cluster_on(h->w->front))
        return NULL;
    EACH_KEY(i, &keys)
    {
        index = exec_index_of_key(x, x->argv[i]);
        if (h->wrote_to != UINT32_MAX && h->wrote_to != index)
            return "Script attempted to access keys that do not hash to the same slot";
        h->wrote_to = index;
    }
    return exec_lacks_replicas(x, h->wrote_to) ? "-NOREPLICAS Not enough good replicas to write." : NULL;
}

/* The outbox is in the partition of the script's first key or, without keys, in the one that it writes. */
static const char *refuse_outbox(struct lua_vm *h, struct exec *x, struct outbox_scope *v)
{
    uint32_t home = h->home_key.data != NULL ? exec_index_of_key(x, h->home_key) : h->wrote_to;

    v->home = home != OUTBOX_NO_HOME ? exec_held(x, home) : outbox_any_held(x);
    v->must_accept = __atomic_load_n(&h->w->script_phase, __ATOMIC_RELAXED) == LUA_WROTE;
    if (v->home == NULL || v->home->stale)
        return "-CLUSTERDOWN Hash slot not served";
    home = partition_index(v->home->p);
    if (!cluster_on(h->w->front))
        return NULL;
    if (h->wrote_to != UINT32_MAX && h->wrote_to != home)
        return "Script attempted to access keys that do not hash to the same slot";
    h->wrote_to = home;
    return exec_lacks_replicas(x, home) ? "-NOREPLICAS Not enough good replicas to write." : NULL;
}

/* A script that has written runs to completion, even if memory or disk is short. */
static const char *refuse_growth(struct lua_vm *h)
{
    const struct log_store *store = h->w->front->o.store;
    uint32_t db = h->x->s->db;

    if (__atomic_load_n(&h->w->script_phase, __ATOMIC_RELAXED) == LUA_WROTE)
        return NULL;
    if (GM_UNLIKELY(db == h->first_db ? h->over_memory
                                      : !h->allows_oom && resp_is_out_of_memory(h->w->front, db)))
        return "-OOM command not allowed when used memory > 'maxmemory'.";
    if (GM_LIKELY(store == NULL || log_store_engine_may_grow(store, ENGINE_KEYS)))
        return NULL;
    buf_printf(&h->out, "-%s", reply_err_text(ERR_NOSPACE));
    buf_put_u8(&h->out, 0);
    return (const char *)h->out.data;
}

/* Checks all declared keys before the first write, so that the script is not rejected halfway. */
static const char *refuse_captured(struct lua_vm *h, struct exec *x)
{
    static __thread char text[512];
    bool first = __atomic_load_n(&h->w->script_phase, __ATOMIC_RELAXED) != LUA_WROTE;
    struct buf why = {0};
    bool refused = (first && cdc_error(x, h->x->cmd, h->x->argv, h->x->argc, &why)) ||
                   cdc_error(x, x->cmd, x->argv, x->argc, &why);

    if (refused)
        snprintf(text, sizeof(text), "%.*s", (int)why.len, (const char *)why.data);
    buf_fini(&why);
    return refused ? text : NULL;
}

static const char *refuse(struct lua_vm *h, struct exec *x, struct outbox_scope *scope)
{
    const struct command *c = x->cmd;
    const char *why;
    uint32_t runs = LUA_RUNS;

    if (c == NULL || c->handler == NULL)
        return missing_command_explain("Unknown Redis command called from script", x->argv, x->argc);
    if (!command_arity_ok(c, x->argc))
        return "Wrong number of args calling Redis command from script";
    if ((c->flags & (CMD_NOSCRIPT | CMD_WALKS)) &&
        !(c->id == COMMAND_DEBUG && __atomic_load_n(&h->w->front->debug_in_scripts, __ATOMIC_RELAXED)))
        return "This Redis command is not allowed from script";
    if (GM_UNLIKELY(x->s->restricted) && (why = acl_script_error(x)) != NULL)
        return why;
    if ((c->flags & (CMD_WRITE | CMD_MAY_REPLICATE)) && h->readonly)
        return "Write commands are not allowed from read-only scripts.";
    if ((c->flags & (CMD_WRITE | CMD_OUTBOX)) &&
        (x->s->replica_port || (x->guards_count != 0 && x->guards->stale))) {
        x->s->got_readonly = true;
        return "-" PRIMARY_READONLY_ERROR;
    }
    if ((c->flags & CMD_DENYOOM) && (why = refuse_growth(h)) != NULL)
        return why;
    if ((c->flags & CMD_WRITE) && __atomic_load_n(&h->w->script_phase, __ATOMIC_RELAXED) != LUA_WROTE &&
        exec_all_lack_followers(x))
        return "-NOREPLICAS Not enough good replicas to write.";
    why = GM_UNLIKELY(c->flags & CMD_OUTBOX) ? refuse_outbox(h, x, scope) : refuse_keys(h, x);
    if (why != NULL || !(c->flags & CMD_WRITE))
        return why;
    if (kv_taps_exist() && (why = refuse_captured(h, x)) != NULL)
        return why;
    if (!__atomic_compare_exchange_n(&h->w->script_phase, &runs, LUA_WROTE, false, __ATOMIC_ACQ_REL,
                                     __ATOMIC_ACQUIRE) &&
        runs == LUA_KILLED)
        return busy_why_killed(h);
    return NULL;
}

static int call(lua_State *L, bool raise)
{
    struct lua_vm *h = lua_vm_of(L);
    uint32_t n = (uint32_t)lua_gettop(L);
    struct outbox_scope scope = {0};
    struct exec x;
    const char *why;

    if (h->x == NULL)
        return fail(L, raise, "redis.call/pcall can only be called inside a script invocation");
    if (n == 0)
        return fail(L, raise, "Please specify at least one argument for this redis lib call");
    if (!take_arguments(h, L, n))
        return fail(L, raise, "Lua redis lib command arguments must be strings or integers");
    script_acquire_worker(h);
    if (h->calls++ != 0) /* slow commands use few instructions, so the hook would fire late */
        busy_poll(h);
    if (GM_UNLIKELY(h->long_run != NULL) && !busy_reacquire(h))
        return fail(L, true, busy_why_killed(h));
    buf_clear(&h->out);
    x = (struct exec){.s = h->x->s,
                      .w = h->w,
                      .cmd = command_resolve(h->argv, n),
                      .argv = h->argv,
                      .argc = n,
                      .r = {.out = &h->out, .proto = h->proto},
                      .guards = h->x->guards,
                      .guards_count = h->x->guards_count,
                      .slot = h->x->slot,
                      .outbox = &scope,
                      .in_exec = true,
                      .in_script = true};
    if (GM_UNLIKELY(h->debugger != NULL))
        debugger_log_command(h->debugger, h->argv, n);
    why = refuse(h, &x, &scope);
    if (why != NULL) {
        if (h->debugger != NULL)
            debugger_log_error(h->debugger, why);
        if (x.cmd != NULL)
            metrics_count(h->w->front->rejected, x.cmd->id, 1);
        lua_push_error(L, why, strlen(why));
        why = why[0] == '-' ? why + 1 : "ERR ";
        session_count_error(h->w, (const uint8_t *)why, strlen(why));
        script_release_worker(h);
        return pass_on(L, raise);
    }
    if (!exec_refuse_large(&x) && (GM_LIKELY(h->debugger == NULL) || !debugger_intercept(h->debugger, &x)))
        exec_call(&x, clock_ticks());
    CHECK(x.outcome == EXEC_DONE);
    if (GM_UNLIKELY(h->debugger != NULL))
        debugger_log_reply(h->debugger, buf_slice(&h->out));
    script_release_worker(h);
    if (h->out.len == 0)
        return 0;
    lua_settop(L, 0); /* the arguments could fill the stack and leave no room for the reply */
    lua_push_reply(L, &h->out);
    return h->out.data[0] == '-' ? pass_on(L, raise) : 1;
}

static int redis_call(lua_State *L)
{
    return call(L, true);
}

static int redis_pcall(lua_State *L)
{
    return call(L, false);
}

/* ---- helper functions ---- */

static int redis_error_reply(lua_State *L)
{
    size_t len;
    const char *s;

    if (lua_gettop(L) != 1 || lua_type(L, 1) != LUA_TSTRING)
        return fail(L, false, "wrong number or type of arguments");
    s = lua_tolstring(L, 1, &len);
    /* If the text contains a space, its first word is the error code. */
    if (s[0] != '-' && memchr(s, ' ', len) != NULL) {
        lua_createtable(L, 0, 1);
        lua_pushvalue(L, 1);
        lua_setfield(L, -2, "err");
    } else {
        lua_push_error(L, s, len);
    }
    return 1;
}

static int redis_status_reply(lua_State *L)
{
    if (lua_gettop(L) != 1 || lua_type(L, 1) != LUA_TSTRING)
        return fail(L, false, "wrong number or type of arguments");
    lua_createtable(L, 0, 1);
    lua_pushvalue(L, 1);
    lua_setfield(L, -2, "ok");
    return 1;
}

static int redis_sha1hex(lua_State *L)
{
    char hex[SHA1_HEX + 1];
    size_t len;
    const char *s;

    if (lua_gettop(L) != 1)
        return fail(L, true, "wrong number of arguments");
    s = lua_tolstring(L, 1, &len);
    sha1_hex(s != NULL ? slice_of(s, len) : SLICE_LIT(""), hex);
    lua_pushstring(L, hex);
    return 1;
}

static int redis_log(lua_State *L)
{
    static const enum diag_level levels[] = {DIAG_DEBUG, DIAG_DEBUG, DIAG_INFO, DIAG_WARN};
    int n = lua_gettop(L), level;
    luaL_Buffer b;

    if (n < 2)
        return fail(L, true, "redis.log() requires two arguments or more.");
    if (!lua_isnumber(L, 1))
        return fail(L, true, "First argument must be a number (log level).");
    level = (int)lua_tointeger(L, 1);
    if (level < 0 || level >= (int)ARRAY_LEN(levels))
        return fail(L, true, "Invalid debug level.");
    luaL_buffinit(L, &b);
    for (int i = 2; i <= n; i++) {
        size_t len;
        const char *s = lua_tolstring(L, i, &len);

        if (s == NULL)
            continue;
        if (i > 2)
            luaL_addchar(&b, ' ');
        luaL_addlstring(&b, s, len);
    }
    luaL_pushresult(&b);
    diag(levels[level], "script", "text=\"%s\"", lua_tostring(L, -1));
    return 0;
}

static int redis_setresp(lua_State *L)
{
    int v = (int)lua_tointeger(L, 1);

    if (lua_gettop(L) != 1)
        return fail(L, true, "redis.setresp() requires one argument.");
    if (v != 2 && v != 3)
        return fail(L, true, "RESP version must be 2 or 3.");
    lua_vm_of(L)->proto = (uint8_t)v;
    return 0;
}

/* Scripts are always replicated as effects. */
static int redis_replicate_commands(lua_State *L)
{
    lua_pushboolean(L, true);
    return 1;
}

/* A script's changes are logged for all replicas; otherwise they would diverge. */
/* So redis.set_repl, an optimization in Redis, only validates its argument. */
static int redis_set_repl(lua_State *L)
{
    if (lua_gettop(L) != 1)
        return fail(L, true, "redis.set_repl() requires two arguments.");
    if ((lua_tointeger(L, 1) & ~3) != 0)
        return fail(L, true, "Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.");
    return 0;
}

static int redis_breakpoint(lua_State *L)
{
    struct debugger *d = lua_vm_of(L)->debugger;

    if (d != NULL)
        debugger_break(d);
    lua_pushboolean(L, d != NULL);
    return 1;
}

static int redis_debug(lua_State *L)
{
    struct debugger *d = lua_vm_of(L)->debugger;

    if (d != NULL)
        debugger_log_values(d, L);
    return 0;
}

static int redis_acl_check_cmd(lua_State *L)
{
    struct lua_vm *h = lua_vm_of(L);
    uint32_t n = (uint32_t)lua_gettop(L), at;
    const struct command *c;

    if (n == 0)
        return fail(L, true, "Please specify at least one argument for this redis.acl_check_cmd() call");
    if (!take_arguments(h, L, n))
        return fail(L, true, "redis.acl_check_cmd() command arguments must be strings or integers");
    c = command_resolve(h->argv, n);
    if (c == NULL || c->handler == NULL)
        return fail(L, true, "Invalid command passed to redis.acl_check_cmd()");
    if (h->x == NULL) {
        lua_pushboolean(L, true);
        return 1;
    }
    script_acquire_worker(h);
    lua_pushboolean(L, h->x->s->acl == NULL ||
                           acl_rules_check_in(h->x->s->acl, h->x->s->host, session_database(h->x->s), c,
                                              h->argv, n, &at) == ACL_ALLOWED);
    script_release_worker(h);
    return 1;
}

void lua_push_redis(lua_State *L)
{
    static const luaL_Reg functions[] = {{"call", redis_call},
                                         {"pcall", redis_pcall},
                                         {"error_reply", redis_error_reply},
                                         {"status_reply", redis_status_reply},
                                         {"sha1hex", redis_sha1hex},
                                         {"log", redis_log},
                                         {"setresp", redis_setresp},
                                         {"replicate_commands", redis_replicate_commands},
                                         {"set_repl", redis_set_repl},
                                         {"breakpoint", redis_breakpoint},
                                         {"debug", redis_debug},
                                         {"acl_check_cmd", redis_acl_check_cmd}};
    static const struct {
        const char *name;
        int value;
    } numbers[] = {{"LOG_DEBUG", 0},   {"LOG_VERBOSE", 1},  {"LOG_NOTICE", 2},
                   {"LOG_WARNING", 3}, {"REPL_NONE", 0},    {"REPL_AOF", 1},
                   {"REPL_SLAVE", 2},  {"REPL_REPLICA", 2}, {"REPL_ALL", 3}};
    unsigned major = 0, minor = 0, patch = 0;

    lua_createtable(L, 0, 32);
    for (size_t i = 0; i < ARRAY_LEN(functions); i++) {
        lua_pushcfunction(L, functions[i].func);
        lua_setfield(L, -2, functions[i].name);
    }
    for (size_t i = 0; i < ARRAY_LEN(numbers); i++) {
        lua_pushinteger(L, numbers[i].value);
        lua_setfield(L, -2, numbers[i].name);
    }
    sscanf(RESP_REDIS_VERSION, "%u.%u.%u", &major, &minor, &patch);
    lua_pushliteral(L, "redis"); /* as in HELLO */
    lua_setfield(L, -2, "SERVER_NAME");
    lua_pushliteral(L, RESP_REDIS_VERSION);
    lua_setfield(L, -2, "REDIS_VERSION");
    lua_pushinteger(L, (int)(major << 16 | minor << 8 | patch));
    lua_setfield(L, -2, "REDIS_VERSION_NUM");
}
