#include "protocols/resp/scripting/functions.h"

#include <ctype.h>
#include <lauxlib.h>
#include <stdio.h>
#include <strings.h>

#include "base/clock.h"
#include "base/diag.h"
#include "base/mem.h"
#include "cluster/topology/topology.h"
#include "protocols/resp/cmd_outbox.h"
#include "protocols/resp/scripting/script.h"

#define LOAD_NS 500000000ull /* loading only registers functions (function_lua.c, LOAD_TIMEOUT_MS) */

/* ---- a set of libraries ---- */

struct functions *functions_new(struct resp_worker *w)
{
    struct functions *fs = mem_zalloc(sizeof(*fs));

    list_init(&fs->libraries);
    fs->home = lua_vm_new(w, fs);
    return fs;
}

static void library_free(struct functions *fs, struct library *l)
{
    struct list *n;

    while ((n = list_pop_front(&l->functions)) != NULL) {
        struct function *f = LIST_ENTRY(n, struct function, list);

        if (strmap_find(&fs->by_name, f->node.key) == &f->node)
            strmap_remove(&fs->by_name, &f->node);
        mem_free(f->description);
        mem_free(f);
    }
    if (list_linked(&l->node))
        fs->libraries_count--;
    list_remove(&l->node);
    mem_free(l);
}

void functions_free(struct functions *fs)
{
    if (fs == NULL)
        return;
    while (!list_empty(&fs->libraries))
        library_free(fs, LIST_ENTRY(fs->libraries.next, struct library, node));
    strmap_fini(&fs->by_name);
    lua_vm_free(fs->home);
    mem_free(fs);
}

void functions_drop(struct resp_worker *w)
{
    functions_free(w->functions);
    w->functions = NULL;
}

struct library *library_find(const struct functions *fs, struct slice name)
{
    LIST_FOREACH (n, &fs->libraries) {
        struct library *l = LIST_ENTRY(n, struct library, node);

        if (l->name.len == name.len &&
            strncasecmp((const char *)l->name.data, (const char *)name.data, name.len) == 0)
            return l;
    }
    return NULL;
}

struct function *function_find(const struct functions *fs, struct slice name)
{
    char folded[256];
    struct strnode *n;

    if (name.len > sizeof(folded))
        return NULL;
    for (size_t i = 0; i < name.len; i++)
        folded[i] = (char)tolower(name.data[i]);
    n = strmap_find(&fs->by_name, slice_of(folded, name.len));
    return n == NULL ? NULL : CONTAINER_OF(n, struct function, node);
}

/* ---- synchronizing with the topology ---- */

struct comparison {
    const struct functions *fs;
    const struct list *at; /* the library that comes next */
    bool same;
};

static bool compare(struct slice name, struct slice value, void *arg)
{
    struct comparison *c = arg;
    const struct library *l =
        c->at == &c->fs->libraries ? NULL : LIST_ENTRY(c->at, const struct library, node);

    (void)name; /* the source contains it */
    c->same = l != NULL && slice_eq(l->code, value);
    if (c->same)
        c->at = c->at->next;
    return c->same;
}

static bool load(struct slice name, struct slice value, void *arg)
{
    struct buf why = {0};

    /* Some node validated the library when it was added. */
    if (library_load(arg, value, true, &why) == NULL)
        DIAG_EVERY(DIAG_ERROR, "a function library cannot be used", "name=%.*s error=\"%.*s\"", (int)name.len,
                   (const char *)name.data, (int)MIN_OF(why.len, (size_t)400), (const char *)why.data);
    buf_fini(&why);
    return true;
}

struct functions *functions_now(struct resp_worker *w)
{
    struct topology_store *t = w->front->o.topology;
    const struct topology *v = t == NULL ? NULL : topology_view(t);

    if (w->functions == NULL) {
        w->functions = functions_new(w);
    } else if (w->functions->home->x != NULL) {
        return w->functions; /* a function is running */
    } else if (v != NULL && v->index != w->functions->index) {
        struct comparison c = {w->functions, w->functions->libraries.next, true};

        topo_each_config(v, SLICE_LIT(FUNCTION_SETTING), compare, &c);
        if (!c.same || c.at != &w->functions->libraries) {
            functions_drop(w);
            w->functions = functions_new(w);
        }
    }
    if (v == NULL || v->index == w->functions->index)
        return w->functions;
    if (w->functions->libraries_count == 0)
        topo_each_config(v, SLICE_LIT(FUNCTION_SETTING), load, w->functions);
    w->functions->index = v->index;
    return w->functions;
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
    return name.len != 0 && name.len <= 256;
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

    memcpy(p, name.data, name.len);
    memcpy(p + name.len, code.data, code.len);
    l->name = slice_of(p, name.len);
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

static bool run_text(struct functions *fs, struct slice text, bool patient, struct buf *why)
{
    struct lua_vm *h = fs->home;
    int err;

    if (luaL_loadbuffer(h->L, (const char *)text.data, text.len, "@user_function") != 0) {
        buf_printf(why, "Error compiling function: %s", lua_tostring(h->L, -1));
        lua_pop(h->L, 1);
        return false;
    }
    fs->loading_until_ns = patient ? UINT64_MAX : clock_mono_ns() + LOAD_NS;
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

struct library *library_load(struct functions *fs, struct slice code, bool patient, struct buf *why)
{
    struct slice name;
    struct library *l;
    size_t line;
    bool ok;

    if (!read_head(code, &name, &line, why))
        return NULL;
    l = fs->loading = library_new(name, code);
    l->uses_outbox = outbox_is_named(code);
    ok = run_text(fs, slice_of(l->code.data + line, l->code.len - line), patient, why);
    fs->loading = NULL;
    if (ok && fs->clash[0] != '\0') {
        buf_printf(why, "Function %s already exists", fs->clash);
        ok = false;
    }
    fs->clash[0] = '\0';
    if (ok && l->count == 0)
        ok = refuse(why, "No functions registered");
    if (!ok) {
        library_free(fs, l);
        return NULL;
    }
    list_push_back(&fs->libraries, &l->node);
    fs->libraries_count++;
    return l;
}

bool functions_timed_out(const struct functions *fs)
{
    return fs->loading != NULL && clock_mono_ns() > fs->loading_until_ns;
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

int lua_register_function(lua_State *L)
{
    struct functions *fs = lua_vm_of(L)->functions;
    struct function *f, *existing;
    uint32_t flags = 0;
    size_t len;
    const char *name;

    if (fs->loading == NULL)
        return fail(L, "redis.register_function can only be called on FUNCTION LOAD command");
    if (lua_gettop(L) < 1 || lua_gettop(L) > 2)
        return fail(L, "wrong number of arguments to redis.register_function");
    if (lua_gettop(L) == 1) {
        read_named(L, &flags);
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
    existing = function_find(fs, slice_of(name, len));
    LIST_FOREACH (n, &fs->loading->functions)
        if (strcasecmp(LIST_ENTRY(n, struct function, list)->name, name) == 0)
            return fail(L, "Function already exists in the library");
    if (existing != NULL) /* reported after loading, as in Redis */
        snprintf(fs->clash, sizeof(fs->clash), "%s", name);
    f = mem_zalloc(sizeof(*f) + 2 * (len + 1));
    memcpy(f->name, name, len);
    for (size_t i = 0; i < len; i++)
        f->name[len + 1 + i] = (char)tolower((unsigned char)name[i]);
    f->node.key = slice_of(f->name + len + 1, len);
    f->flags = flags | (fs->loading->uses_outbox ? SCRIPT_OUTBOX : 0);
    f->description = lua_isnil(L, 3) ? NULL : mem_strdup(lua_tostring(L, 3));
    lua_settop(L, 2);
    f->ref = luaL_ref(L, LUA_REGISTRYINDEX);
    if (existing == NULL)
        strmap_add(&fs->by_name, &f->node);
    list_push_back(&fs->loading->functions, &f->list);
    fs->loading->count++;
    return 0;
}
