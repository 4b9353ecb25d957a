#include "protocols/resp/scripting/library_load.h"

#include <lauxlib.h>
#include <strings.h>

#include "base/clock.h"
#include "base/mem.h"
#include "protocols/resp/cmd_outbox.h"
#include "protocols/resp/scripting/functions.h"
#include "protocols/resp/scripting/script.h"

#define LOAD_NS 500000000ull /* loading only registers functions (function_lua.c, LOAD_TIMEOUT_MS) */

struct library_loading {
    struct library *library; /* borrowed */
    struct strmap by_name;   /* its functions */
    uint64_t until_ns;
};

void library_unref(struct lua_vm *h, const struct library *l)
{
    LIST_FOREACH (n, &l->functions)
        luaL_unref(h->L, LUA_REGISTRYINDEX, LIST_ENTRY(n, struct function, list)->ref);
}

void library_free(struct library *l)
{
    struct list *n;

    if (l == NULL)
        return;
    while ((n = list_pop_front(&l->functions)) != NULL)
        mem_free(LIST_ENTRY(n, struct function, list));
    buf_fini(&l->encoded);
    mem_free(l);
}

/* ---- loading a library ---- */

static bool refuse(struct buf *why, const char *text)
{
    buf_put_str(why, text);
    return false;
}

static bool name_ok(struct slice name)
{
    for (size_t i = 0; i < name.len; i++) {
        uint8_t c = name.data[i];

        if (!((c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '_'))
            return false;
    }
    return name.len != 0 && name.len <= LIBRARY_NAME_MAX;
}

#define BAD_NAME                                                                                             \
    "Library names can only contain letters, numbers, or underscores(_) and must be at least one character " \
    "long"

static struct slice unquoted(struct slice s)
{
    uint8_t first = s.len < 2 ? 0 : s.data[0];

    return (first == '"' || first == '\'') && s.data[s.len - 1] == first ? slice_of(s.data + 1, s.len - 2)
                                                                         : s;
}

/* Parses "#!lua name=mylib". *ret_line is the line's length. */
static bool read_head(struct slice code, struct slice *ret_name, size_t *ret_line, struct buf *why)
{
    const uint8_t *end = code.len == 0 ? NULL : memchr(code.data, '\n', code.len), *at;
    bool named = false;

    if (code.len < 2 || memcmp(code.data, "#!", 2) != 0)
        return refuse(why, "Missing library metadata");
    if (end == NULL)
        return refuse(why, "Invalid library metadata");
    at = code.data + 2;
    while (at < end && *at != ' ' && *at != '\r')
        at++;
    if (!slice_ieq(slice_of(code.data + 2, (size_t)(at - code.data) - 2), "lua")) {
        buf_printf(why, "Engine '%.*s' not found", (int)MIN_OF(at - code.data - 2, 100),
                   (const char *)code.data + 2);
        return false;
    }
    while (at < end) {
        const uint8_t *from = at;

        while (at < end && *at != ' ' && *at != '\r')
            at++;
        if (at == from) {
            at++;
            continue;
        }
        if (at - from < 5 || memcmp(from, "name=", 5) != 0) {
            buf_printf(why, "Invalid metadata value given: %.*s", (int)MIN_OF(at - from, 100),
                       (const char *)from);
            return false;
        }
        if (named)
            return refuse(why, "Invalid metadata value, name argument was given multiple times");
        named = true;
        *ret_name = unquoted(slice_of(from + 5, (size_t)(at - from) - 5));
    }
    if (!named)
        return refuse(why, "Library name was not given");
    if (!name_ok(*ret_name))
        return refuse(why, BAD_NAME);
    *ret_line = (size_t)(end - code.data);
    return true;
}

bool library_name(struct slice code, struct slice *ret, struct buf *why)
{
    size_t line;

    return read_head(code, ret, &line, why);
}

static struct library *library_new(struct slice name, struct slice code)
{
    struct library *l = mem_zalloc(sizeof(*l) + name.len + code.len);
    uint8_t *p = (uint8_t *)(l + 1);
    struct library_key key;

    memcpy(p, library_key(&key, "", name).data, name.len);
    memcpy(p + name.len, code.data, code.len);
    l->node.key = slice_of(p, name.len);
    l->code = slice_of(p + name.len, code.len);
    list_init(&l->functions);
    return l;
}

/* Pops the raised error and appends it to `why`. */
static void take_error(lua_State *L, struct buf *why)
{
    const char *text;

    if (lua_istable(L, -1)) {
        lua_pushliteral(L, "err");
        lua_rawget(L, -2); /* nothing would catch the error of a metamethod */
        lua_remove(L, -2);
    }
    text = lua_tostring(L, -1);
    if (text == NULL)
        text = "ERR unknown error";
    buf_printf(why, "Error registering functions: %s%s", strncmp(text, "ERR ", 4) == 0 ? "" : "ERR ", text);
    lua_pop(L, 1);
}

static bool run_text(struct lua_vm *h, struct slice text, bool patient, struct buf *why)
{
    int err;

    if (luaL_loadbuffer(h->L, (const char *)text.data, text.len, "@user_function") != 0) {
        buf_printf(why, "Error compiling function: %s", lua_tostring(h->L, -1));
        lua_pop(h->L, 1);
        return false;
    }
    h->functions->loading->until_ns = patient ? UINT64_MAX : clock_mono_ns() + LOAD_NS;
    lua_vm_set_loading(h, true);
    h->limited = true;
    err = lua_pcall(h->L, 0, 0, 0);
    h->limited = false;
    lua_vm_set_loading(h, false);
    if (err == 0)
        return true;
    take_error(h->L, why);
    return false;
}

struct library *library_load(struct lua_vm *h, struct slice code, bool patient, struct buf *why)
{
    struct library_loading loading = {0};
    struct slice name;
    struct library *l;
    size_t line;
    bool ok;

    if (!read_head(code, &name, &line, why))
        return NULL;
    l = loading.library = library_new(name, code);
    l->uses_outbox = outbox_is_named(code);
    h->functions->loading = &loading;
    ok = run_text(h, slice_of(l->code.data + line, l->code.len - line), patient, why);
    h->functions->loading = NULL;
    strmap_fini(&loading.by_name);
    if (ok && l->count == 0)
        ok = refuse(why, "No functions registered");
    if (!ok) {
        library_unref(h, l);
        library_free(l);
        return NULL;
    }
    return l;
}

bool functions_timed_out(const struct functions *fs)
{
    return fs->loading != NULL && clock_mono_ns() > fs->loading->until_ns;
}

/* ---- redis.register_function ---- */

static int fail(lua_State *L, const char *text)
{
    lua_push_error(L, text, strlen(text));
    return lua_error(L);
}

/* Parses the flag names in the table on top of the stack. */
static bool read_flags(lua_State *L, uint32_t *ret)
{
    *ret = 0;
    for (int i = 1;; i++) {
        uint32_t flag = 0;

        lua_rawgeti(L, -1, i);
        if (lua_isnil(L, -1)) {
            lua_pop(L, 1);
            return true;
        }
        if (lua_isstring(L, -1))
            flag = script_flag(slice_str(lua_tostring(L, -1)));
        lua_pop(L, 1);
        if (flag == 0)
            return false;
        *ret |= flag;
    }
}

/* Unpacks the table of named arguments into arguments 1 to 3: name, function and description (or nil). */
static void read_named(lua_State *L, uint32_t *ret_flags)
{
    if (!lua_istable(L, 1))
        fail(L, "calling redis.register_function with a single argument is only applicable to Lua table "
                "(representing named arguments).");
    lua_settop(L, 1);
    lua_pushnil(L); /* 2: the name, 3: the function, 4: the description */
    lua_pushnil(L);
    lua_pushnil(L);
    lua_pushnil(L);
    while (lua_next(L, 1) != 0) {
        const char *key = lua_type(L, -2) == LUA_TSTRING ? lua_tostring(L, -2) : NULL;

        if (key == NULL) {
            fail(L, "named argument key given to redis.register_function is not a string");
        } else if (strcasecmp(key, "function_name") == 0) {
            if (lua_type(L, -1) != LUA_TSTRING)
                fail(L, "function_name argument given to redis.register_function must be a string");
            lua_pushvalue(L, -1);
            lua_replace(L, 2);
        } else if (strcasecmp(key, "description") == 0) {
            if (lua_type(L, -1) != LUA_TSTRING)
                fail(L, "description argument given to redis.register_function must be a string");
            lua_pushvalue(L, -1);
            lua_replace(L, 4);
        } else if (strcasecmp(key, "callback") == 0) {
            if (!lua_isfunction(L, -1))
                fail(L, "callback argument given to redis.register_function must be a function");
            lua_pushvalue(L, -1);
            lua_replace(L, 3);
        } else if (strcasecmp(key, "flags") == 0) {
            if (!lua_istable(L, -1))
                fail(L,
                     "flags argument to redis.register_function must be a table representing function flags");
            if (!read_flags(L, ret_flags))
                fail(L, "unknown flag given");
        } else {
            fail(L, "unknown argument given to redis.register_function");
        }
        lua_pop(L, 1);
    }
    if (lua_isnil(L, 2))
        fail(L, "redis.register_function must get a function name argument");
    if (lua_isnil(L, 3))
        fail(L, "redis.register_function must get a callback argument");
    lua_remove(L, 1);
}

static void add_function(struct library_loading *loading, const struct topo_function *described,
                         struct slice lowercase, int ref)
{
    struct library *l = loading->library;
    size_t len = lowercase.len;
    struct function *f = mem_zalloc(sizeof(*f) + 2 * (len + 1));

    memcpy(f->name, described->name.data, len);
    f->node.key = slice_of(memcpy(f->name + len + 1, lowercase.data, len), len);
    f->library = l;
    f->flags = described->flags | (l->uses_outbox ? SCRIPT_OUTBOX : 0);
    f->ref = ref;
    strmap_add(&loading->by_name, &f->node);
    list_push_back(&l->functions, &f->list);
    topo_function_put(&l->encoded, described);
    l->count++;
}

int lua_register_function(lua_State *L)
{
    struct functions *fs = lua_vm_of(L)->functions;
    struct topo_function described = {0};
    struct library_key key;
    struct slice lowercase;
    size_t len;
    const char *name;

    if (fs->loading == NULL)
        return fail(L, "redis.register_function can only be called on FUNCTION LOAD command");
    if (lua_gettop(L) < 1 || lua_gettop(L) > 2)
        return fail(L, "wrong number of arguments to redis.register_function");
    if (lua_gettop(L) == 1) {
        read_named(L, &described.flags);
    } else {
        if (lua_type(L, 1) != LUA_TSTRING)
            return fail(L, "first argument to redis.register_function must be a string");
        if (!lua_isfunction(L, 2))
            return fail(L, "second argument to redis.register_function must be a function");
        lua_pushnil(L);
    }
    name = lua_tolstring(L, 1, &len);
    if (!name_ok(slice_of(name, len)))
        return fail(L, BAD_NAME);
    lowercase = library_key(&key, "", slice_of(name, len));
    if (strmap_find(&fs->loading->by_name, lowercase) != NULL)
        return fail(L, "Function already exists in the library");
    if (!lua_isnil(L, 3))
        described.description = slice_str(lua_tostring(L, 3));
    described.name = slice_of(name, len);
    lua_claim(L, sizeof(struct function) + 3 * len + described.description.len);
    lua_pushvalue(L, 2);
    add_function(fs->loading, &described, lowercase, luaL_ref(L, LUA_REGISTRYINDEX));
    return 0;
}
