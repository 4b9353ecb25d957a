/* The `cmsgpack` library of Lua scripts: converts Lua values to and from MessagePack
 * (https://github.com/msgpack/msgpack/blob/master/spec.md). */
#include <lauxlib.h>
#include <limits.h>

#include "protocols/resp/scripting/lua_sandbox.h"

#define NESTED_MAX 16 /* deeper tables are written as nil */
#define HEAD_MAX 9    /* size of a number, or of a string or table header */

/* ---- packing ---- */

static void put_head(struct buf *b, uint8_t mark, uint64_t v, unsigned bytes)
{
    buf_put_u8(b, mark);
    while (bytes-- > 0)
        buf_put_u8(b, (uint8_t)(v >> bytes * 8));
}

static void pack_integer(struct buf *b, int64_t v)
{
    if (v >= 0) {
        if (v <= 127)
            buf_put_u8(b, (uint8_t)v);
        else if (v <= UINT8_MAX)
            put_head(b, 0xcc, (uint64_t)v, 1);
        else if (v <= UINT16_MAX)
            put_head(b, 0xcd, (uint64_t)v, 2);
        else if (v <= UINT32_MAX)
            put_head(b, 0xce, (uint64_t)v, 4);
        else
            put_head(b, 0xcf, (uint64_t)v, 8);
    } else if (v >= -32) {
        buf_put_u8(b, (uint8_t)v);
    } else if (v >= INT8_MIN) {
        put_head(b, 0xd0, (uint64_t)v, 1);
    } else if (v >= INT16_MIN) {
        put_head(b, 0xd1, (uint64_t)v, 2);
    } else if (v >= INT32_MIN) {
        put_head(b, 0xd2, (uint64_t)v, 4);
    } else {
        put_head(b, 0xd3, (uint64_t)v, 8);
    }
}

static void pack_number(struct buf *b, double v)
{
    float less = (float)v;
    uint64_t bits;
    uint32_t bits32;

    if (v > -9.2e18 && v < 9.2e18 && v == (double)(int64_t)v) {
        pack_integer(b, (int64_t)v);
    } else if ((double)less == v) {
        memcpy(&bits32, &less, sizeof(bits32));
        put_head(b, 0xca, bits32, 4);
    } else {
        memcpy(&bits, &v, sizeof(bits));
        put_head(b, 0xcb, bits, 8);
    }
}

static void pack_string(struct buf *b, struct slice s)
{
    if (s.len < 32)
        buf_put_u8(b, (uint8_t)(0xa0 | s.len));
    else if (s.len <= UINT8_MAX)
        put_head(b, 0xd9, s.len, 1);
    else if (s.len <= UINT16_MAX)
        put_head(b, 0xda, s.len, 2);
    else
        put_head(b, 0xdb, s.len, 4);
    buf_put_slice(b, s);
}

/* `small` is the type byte for up to 15 elements, `mark` for a 16-bit count, and mark + 1 for a 32-bit
 * count. */
static void pack_count(struct buf *b, uint8_t small, uint8_t mark, size_t n)
{
    if (n < 16)
        buf_put_u8(b, (uint8_t)(small | n));
    else if (n <= UINT16_MAX)
        put_head(b, mark, n, 2);
    else
        put_head(b, mark + 1, n, 4);
}

static void pack_value(lua_State *L, struct buf *b, int depth);

static void pack_table(lua_State *L, struct buf *b, int depth)
{
    size_t n = 0, highest = 0;
    bool array = true;

    for (lua_pushnil(L); lua_next(L, -2); lua_pop(L, 1), n++) {
        double key = lua_type(L, -2) == LUA_TNUMBER ? lua_tonumber(L, -2) : 0;

        array = array && key >= 1 && key < INT_MAX && key == (int)key;
        if (array && (size_t)key > highest)
            highest = (size_t)key;
    }
    if (array && highest == n) {
        pack_count(b, 0x90, 0xdc, n);
        for (size_t i = 1; i <= n; i++) {
            lua_rawgeti(L, -1, (int)i);
            pack_value(L, b, depth + 1);
        }
        return;
    }
    pack_count(b, 0x80, 0xde, n);
    for (lua_pushnil(L); lua_next(L, -2);) {
        lua_pushvalue(L, -2);
        pack_value(L, b, depth + 1);
        pack_value(L, b, depth + 1);
    }
}

/* Packs and pops the value on top of the stack. */
static void pack_value(lua_State *L, struct buf *b, int depth)
{
    size_t len, room = HEAD_MAX + (lua_type(L, -1) == LUA_TSTRING ? lua_objlen(L, -1) : 0);
    const char *s;

    luaL_checkstack(L, 6, "in function mp_encode_lua_type");
    if (b->cap - b->len < room) /* a table may be referenced many times */
        lua_claim(L, 2 * b->len + room);
    switch (lua_type(L, -1)) {
    case LUA_TSTRING:
        s = lua_tolstring(L, -1, &len);
        pack_string(b, slice_of(s, len));
        break;
    case LUA_TBOOLEAN:
        buf_put_u8(b, lua_toboolean(L, -1) ? 0xc3 : 0xc2);
        break;
    case LUA_TNUMBER:
        pack_number(b, lua_tonumber(L, -1));
        break;
    case LUA_TTABLE:
        if (depth < NESTED_MAX) {
            pack_table(L, b, depth);
            break;
        }
        /* fall through */
    default:
        buf_put_u8(b, 0xc0);
    }
    lua_pop(L, 1);
}

static int pack(lua_State *L)
{
    struct buf *b = &lua_vm_of(L)->out;
    int n = lua_gettop(L);

    if (n == 0)
        return luaL_argerror(L, 0, "MessagePack pack needs input.");
    buf_clear(b);
    for (int i = 1; i <= n; i++) {
        luaL_checkstack(L, 1, "in function mp_check");
        lua_pushvalue(L, i);
        pack_value(L, b, 0);
    }
    lua_pushlstring(L, (const char *)b->data, b->len);
    return 1;
}

/* ---- unpacking ---- */

struct input {
    const uint8_t *at;
    size_t left;
};

static const uint8_t *take(lua_State *L, struct input *in, size_t n)
{
    const uint8_t *p = in->at;

    if (n > in->left)
        luaL_error(L, "Missing bytes in input.");
    in->at += n;
    in->left -= n;
    return p;
}

static uint64_t take_uint(lua_State *L, struct input *in, unsigned bytes)
{
    const uint8_t *p = take(L, in, bytes);
    uint64_t v = 0;

    for (unsigned i = 0; i < bytes; i++)
        v = v << 8 | p[i];
    return v;
}

static void unpack_value(lua_State *L, struct input *in);

static void unpack_string(lua_State *L, struct input *in, uint64_t n)
{
    lua_pushlstring(L, (const char *)take(L, in, n), n);
}

static void unpack_array(lua_State *L, struct input *in, uint64_t n)
{
    lua_newtable(L); /* not preallocated from the declared length */
    for (uint64_t i = 1; i <= n; i++) {
        unpack_value(L, in);
        lua_rawseti(L, -2, (int)i);
    }
}

static void unpack_map(lua_State *L, struct input *in, uint64_t n)
{
    lua_newtable(L);
    for (; n > 0; n--) {
        unpack_value(L, in);
        unpack_value(L, in);
        lua_settable(L, -3);
    }
}

static void unpack_value(lua_State *L, struct input *in)
{
    uint8_t mark = *take(L, in, 1);
    uint64_t bits;
    uint32_t bits32;
    double d;
    float f;

    luaL_checkstack(L, 5, "too many return values at once; use unpack_one or unpack_limit instead.");
    switch (mark) {
    case 0xc0:
        lua_pushnil(L);
        return;
    case 0xc2:
    case 0xc3:
        lua_pushboolean(L, mark == 0xc3);
        return;
    case 0xca:
        bits32 = (uint32_t)take_uint(L, in, 4);
        memcpy(&f, &bits32, sizeof(f));
        lua_pushnumber(L, f);
        return;
    case 0xcb:
        bits = take_uint(L, in, 8);
        memcpy(&d, &bits, sizeof(d));
        lua_pushnumber(L, d);
        return;
    case 0xcc:
    case 0xcd:
    case 0xce:
    case 0xcf:
        lua_pushnumber(L, (lua_Number)take_uint(L, in, 1u << (mark - 0xcc)));
        return;
    case 0xd0:
        lua_pushnumber(L, (int8_t)take_uint(L, in, 1));
        return;
    case 0xd1:
        lua_pushnumber(L, (int16_t)take_uint(L, in, 2));
        return;
    case 0xd2:
        lua_pushnumber(L, (int32_t)take_uint(L, in, 4));
        return;
    case 0xd3:
        lua_pushnumber(L, (lua_Number)(int64_t)take_uint(L, in, 8));
        return;
    case 0xc4:
    case 0xc5:
    case 0xc6:
        unpack_string(L, in, take_uint(L, in, 1u << (mark - 0xc4)));
        return;
    case 0xd9:
    case 0xda:
    case 0xdb:
        unpack_string(L, in, take_uint(L, in, 1u << (mark - 0xd9)));
        return;
    case 0xdc:
    case 0xdd:
        unpack_array(L, in, take_uint(L, in, mark == 0xdc ? 2 : 4));
        return;
    case 0xde:
    case 0xdf:
        unpack_map(L, in, take_uint(L, in, mark == 0xde ? 2 : 4));
        return;
    default:
        break;
    }
    if (mark < 0x80)
        lua_pushnumber(L, mark);
    else if (mark >= 0xe0)
        lua_pushnumber(L, (int8_t)mark);
    else if (mark < 0x90)
        unpack_map(L, in, mark & 15);
    else if (mark < 0xa0)
        unpack_array(L, in, mark & 15);
    else if (mark < 0xc0)
        unpack_string(L, in, mark & 31);
    else
        luaL_error(L, "Bad data format in input.");
}

/* Returns the next offset and up to `limit` values from byte `offset`. Limit 0 returns all values and no
 * offset. */
static int unpack_some(lua_State *L, lua_Integer limit, lua_Integer offset)
{
    size_t len;
    const char *s = luaL_checklstring(L, 1, &len);
    struct input in;
    int n = 0;

    if (offset < 0 || limit < 0)
        return luaL_error(L, "Invalid request to unpack with offset of %d and limit of %d.", (int)offset,
                          (int)len);
    if ((size_t)offset > len)
        return luaL_error(L, "Start offset %d greater than input length %d.", (int)offset, (int)len);
    lua_settop(L, 1);
    in = (struct input){(const uint8_t *)s + offset, len - (size_t)offset};
    for (; in.left > 0 && (limit == 0 || n < limit); n++)
        unpack_value(L, &in);
    if (limit == 0)
        return n;
    luaL_checkstack(L, 1, "in function mp_unpack_full");
    lua_pushinteger(L, in.left == 0 ? -1 : (lua_Integer)(len - in.left));
    lua_insert(L, 2);
    return n + 1;
}

static int unpack(lua_State *L)
{
    return unpack_some(L, 0, 0);
}

static int unpack_one(lua_State *L)
{
    return unpack_some(L, 1, luaL_optinteger(L, 2, 0));
}

static int unpack_limit(lua_State *L)
{
    return unpack_some(L, luaL_checkinteger(L, 2), luaL_optinteger(L, 3, 0));
}

int luaopen_cmsgpack(lua_State *L)
{
    static const luaL_Reg functions[] = {
        {"pack", pack}, {"unpack", unpack}, {"unpack_one", unpack_one}, {"unpack_limit", unpack_limit}};

    lua_createtable(L, 0, 4);
    for (size_t i = 0; i < ARRAY_LEN(functions); i++) {
        lua_pushcfunction(L, functions[i].func);
        lua_setfield(L, -2, functions[i].name);
    }
    return 1;
}
