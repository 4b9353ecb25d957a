/* Converts RESP replies to Lua values and back (https://redis.io/docs/interact/programmability/lua-api). */
#include <lauxlib.h>
#include <stdlib.h>

#include "protocols/resp/scripting/lua_sandbox.h"

struct cursor {
    const uint8_t *at, *end;
};

/* The rest of the line after its type byte. */
static struct slice take_line(struct cursor *c)
{
    const uint8_t *from = c->at, *cr = memchr(from, '\r', (size_t)(c->end - from));

    CHECK(cr != NULL);
    c->at = cr + 2;
    return slice_of(from, (size_t)(cr - from));
}

static int64_t take_number(struct cursor *c)
{
    int64_t n = 0;

    CHECK(slice_to_i64(take_line(c), &n));
    return n;
}

static struct slice take_bytes(struct cursor *c, size_t n)
{
    struct slice s = slice_of(c->at, n);

    c->at += n + 2;
    return s;
}

static void push_slice(lua_State *L, struct slice s)
{
    lua_pushlstring(L, (const char *)s.data, s.len);
}

/* Wraps the value on top of the stack in a table with one field. */
static void wrap(lua_State *L, const char *field)
{
    lua_createtable(L, 0, 1);
    lua_insert(L, -2);
    lua_setfield(L, -2, field);
}

static void push_value(lua_State *L, struct cursor *c);

static void push_pairs(lua_State *L, struct cursor *c, int64_t n, bool values)
{
    lua_createtable(L, 0, (int)n);
    while (n-- > 0) {
        push_value(L, c);
        if (values)
            push_value(L, c);
        else
            lua_pushboolean(L, true);
        if (lua_isnil(L, -2)) /* nil cannot be a table key */
            lua_pop(L, 2);
        else
            lua_rawset(L, -3);
    }
}

static void push_value(lua_State *L, struct cursor *c)
{
    uint8_t mark = *c->at++;
    struct slice s;
    int64_t n;

    luaL_checkstack(L, 6, "the reply is nested too deeply");
    switch (mark) {
    case ':':
        lua_pushnumber(L, (lua_Number)take_number(c));
        break;
    case '$':
        n = take_number(c);
        if (n < 0)
            lua_pushboolean(L, false);
        else
            push_slice(L, take_bytes(c, (size_t)n));
        break;
    case '+':
        push_slice(L, take_line(c));
        wrap(L, "ok");
        break;
    case '-':
        push_slice(L, take_line(c));
        wrap(L, "err");
        break;
    case '*':
        n = take_number(c);
        if (n < 0) {
            lua_pushboolean(L, false);
            break;
        }
        lua_createtable(L, (int)n, 0);
        for (int64_t i = 1; i <= n; i++) {
            push_value(L, c);
            lua_rawseti(L, -2, (int)i);
        }
        break;
    case '%':
        push_pairs(L, c, take_number(c), true);
        wrap(L, "map");
        break;
    case '~':
        push_pairs(L, c, take_number(c), false);
        wrap(L, "set");
        break;
    case '_':
        take_line(c);
        lua_pushnil(L);
        break;
    case '#':
        lua_pushboolean(L, take_line(c).data[0] == 't');
        break;
    case ',':
        s = take_line(c);
        lua_pushnumber(L, strtod((const char *)s.data, NULL)); /* stops at the CR */
        wrap(L, "double");
        break;
    case '=':
        n = take_number(c);
        s = take_bytes(c, (size_t)n);
        lua_createtable(L, 0, 2);
        push_slice(L, slice_of(s.data, 3));
        lua_setfield(L, -2, "format");
        push_slice(L, slice_of(s.data + 4, s.len - 4));
        lua_setfield(L, -2, "string");
        wrap(L, "verbatim_string");
        break;
    case '(':
        push_slice(L, take_line(c));
        wrap(L, "big_number");
        break;
    case '|': /* scripts do not see attributes */
        for (n = take_number(c) * 2; n > 0; n--) {
            push_value(L, c);
            lua_pop(L, 1);
        }
        push_value(L, c);
        break;
    default:
        luaL_error(L, "a reply of an unknown kind");
    }
}

void lua_push_reply(lua_State *L, const struct buf *reply)
{
    push_value(L, &(struct cursor){reply->data, reply->data + reply->len});
}

/* ---- Lua to RESP ---- */

static void write_value(lua_State *L, struct reply *r);

static bool has_field(lua_State *L, const char *name, int type)
{
    lua_pushstring(L, name);
    lua_rawget(L, -2);
    if (lua_type(L, -1) == type)
        return true;
    lua_pop(L, 1);
    return false;
}

static struct slice to_slice(lua_State *L)
{
    size_t len;
    const char *s = lua_tolstring(L, -1, &len);

    return slice_of(s, len);
}

/* Writes a simple string or an error. CR and LF become spaces. */
static void write_line(struct reply *r, char mark, struct slice s)
{
    uint8_t *p;

    if (GM_UNLIKELY(reply_starves(r, s.len)))
        return;
    p = buf_reserve(r->out, s.len + 3);
    p[0] = (uint8_t)mark;
    for (size_t i = 0; i < s.len; i++)
        p[1 + i] = s.data[i] == '\r' || s.data[i] == '\n' ? ' ' : s.data[i];
    memcpy(p + 1 + s.len, "\r\n", 2);
    buf_advance(r->out, s.len + 3);
}

/* Writes and pops the value of the `map` or `set` field, which is on top of the stack. */
static void write_members(lua_State *L, struct reply *r, bool map)
{
    size_t at = reply_deferred_begin(r), n = 0;

    lua_pushnil(L);
    while (lua_next(L, -2)) {
        lua_pushvalue(L, -2);
        write_value(L, r);
        if (map)
            write_value(L, r);
        else
            lua_pop(L, 1);
        n++;
    }
    if (map)
        reply_deferred_map(r, at, n);
    else
        reply_deferred_set(r, at, n);
    lua_pop(L, 1);
}

static void write_verbatim(lua_State *L, struct reply *r)
{
    struct slice text = SLICE_LIT(""), format = SLICE_LIT("txt");

    if (has_field(L, "string", LUA_TSTRING)) {
        text = to_slice(L); /* the table keeps it alive */
        lua_pop(L, 1);
    }
    if (has_field(L, "format", LUA_TSTRING)) {
        if (lua_objlen(L, -1) == 3)
            format = to_slice(L);
        lua_pop(L, 1);
    }
    reply_verbatim(r, (const char *)format.data, text);
    lua_pop(L, 1);
}

static void write_big_number(lua_State *L, struct reply *r)
{
    struct slice digits = to_slice(L);
    struct buf one_line = {0};

    if (r->proto == 3) {
        write_line(r, '(', digits);
    } else {
        buf_put_slice(&one_line, digits);
        for (size_t i = 0; i < one_line.len; i++) {
            if (one_line.data[i] == '\r' || one_line.data[i] == '\n')
                one_line.data[i] = ' ';
        }
        reply_bulk(r, buf_slice(&one_line));
        buf_fini(&one_line);
    }
    lua_pop(L, 1);
}

static void write_array(lua_State *L, struct reply *r)
{
    size_t at = reply_deferred_begin(r);
    int n = 0;

    for (;; n++) {
        lua_rawgeti(L, -1, n + 1);
        if (lua_isnil(L, -1))
            break;
        write_value(L, r);
    }
    lua_pop(L, 1);
    reply_deferred_array(r, at, (size_t)n);
}

static void write_table(lua_State *L, struct reply *r)
{
    if (has_field(L, "err", LUA_TSTRING)) {
        struct slice s = to_slice(L);

        write_line(r, '-', s.len > 0 && s.data[0] == '-' ? slice_of(s.data + 1, s.len - 1) : s);
        lua_pop(L, 1);
    } else if (has_field(L, "ok", LUA_TSTRING)) {
        write_line(r, '+', to_slice(L));
        lua_pop(L, 1);
    } else if (has_field(L, "double", LUA_TNUMBER)) {
        reply_double(r, lua_tonumber(L, -1));
        lua_pop(L, 1);
    } else if (has_field(L, "map", LUA_TTABLE)) {
        write_members(L, r, true);
    } else if (has_field(L, "set", LUA_TTABLE)) {
        write_members(L, r, false);
    } else if (has_field(L, "big_number", LUA_TSTRING)) {
        write_big_number(L, r);
    } else if (has_field(L, "verbatim_string", LUA_TTABLE)) {
        write_verbatim(L, r);
    } else {
        write_array(L, r);
    }
}

/* Tables can be shared or cyclic, so no table is entered once the stack or memory has run out. */
static void write_value(lua_State *L, struct reply *r)
{
    struct lua_vm *h = lua_vm_of(L);

    if (GM_UNLIKELY(reply_starves(r, 0))) {
        lua_pop(L, 1);
        return;
    }
    if (!lua_checkstack(L, 6) || (h->too_deep && lua_istable(L, -1))) {
        h->too_deep = true;
        reply_error(r, "ERR reached lua stack limit");
        lua_pop(L, 1);
        return;
    }
    switch (lua_type(L, -1)) {
    case LUA_TSTRING:
        reply_bulk(r, to_slice(L));
        break;
    case LUA_TNUMBER:
        reply_int(r, (int64_t)lua_tonumber(L, -1));
        break;
    case LUA_TBOOLEAN:
        if (h->proto == 3)
            reply_bool(r, lua_toboolean(L, -1));
        else if (lua_toboolean(L, -1))
            reply_int(r, 1);
        else
            reply_null(r);
        break;
    case LUA_TTABLE:
        write_table(L, r);
        break;
    default:
        reply_null(r);
    }
    lua_pop(L, 1);
}

void lua_write_reply(lua_State *L, struct reply *r)
{
    lua_vm_of(L)->too_deep = false;
    write_value(L, r);
}
