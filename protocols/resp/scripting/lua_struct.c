/* The `struct` library of Lua scripts: pack, unpack and size of binary records. A format is a sequence of
 * fields (the table `field_types`) and directives: `>` big-endian, `<` little-endian (the default), `!n`
 * maximum alignment, and spaces. See https://redis.io/docs/latest/develop/programmability/lua-api/.
 *
 * Scripts can observe error texts and the results for unusual widths, so both match Redis. */
#include <ctype.h>
#include <lauxlib.h>
#include <limits.h>
#include <stdlib.h>

#include "base/check.h"
#include "kv/number.h"
#include "protocols/resp/scripting/lua_sandbox.h"

enum { ARG_FORMAT = 1, ARG_DATA, ARG_POSITION };
enum { INTEGER_WIDTH_MAX = 32, DEFAULT_ALIGNMENT = 8 };

/* The state of one call. */
struct codec {
    lua_State *L;
    const char *format; /* the unread part */
    bool big_endian;
    size_t max_alignment;
    size_t offset;      /* in the record */
    int last_argument;  /* pack: the last one consumed; unpack: results are above it */
    luaL_Buffer *out;   /* pack only */
    struct slice input; /* unpack only */
};

/* ---- bytes ---- */

static void emit(struct codec *c, const void *bytes, size_t count)
{
    luaL_addlstring(c->out, bytes, count);
    c->offset += count;
}

static const char *consume(struct codec *c, size_t count)
{
    size_t start = c->offset;

    if (__builtin_add_overflow(start, count, &c->offset) || c->offset > c->input.len)
        luaL_argerror(c->L, ARG_DATA, "data string too short");
    return (const char *)c->input.data + start;
}

/* Copies between the host's byte order, which is little-endian, and the record's. */
static void copy_ordered(const struct codec *c, void *to, const void *from, size_t width)
{
    for (size_t i = 0; i < width; i++)
        ((char *)to)[i] = ((const char *)from)[c->big_endian ? width - 1 - i : i];
}

/* ---- numbers ---- */

union scalar {
    char bytes[INTEGER_WIDTH_MAX]; /* those beyond `integer` are written as zeros and ignored when read */
    uint64_t integer;
    float binary32;
    double binary64;
};

static void emit_scalar(struct codec *c, const void *value, size_t value_size, size_t width)
{
    union scalar host = {{0}}, ordered = {{0}};

    memcpy(host.bytes, value, value_size);
    copy_ordered(c, ordered.bytes, host.bytes, width);
    emit(c, ordered.bytes, width);
}

static union scalar consume_scalar(struct codec *c, size_t width)
{
    union scalar host = {{0}};

    copy_ordered(c, host.bytes, consume(c, width), width);
    return host;
}

static void encode_integer(struct codec *c, size_t width)
{
    uint64_t value = number_to_u64(luaL_checknumber(c->L, ++c->last_argument));

    emit_scalar(c, &value, sizeof(value), width);
}

static void decode_unsigned(struct codec *c, size_t width)
{
    lua_pushnumber(c->L, (lua_Number)consume_scalar(c, width).integer);
}

static void decode_signed(struct codec *c, size_t width)
{
    uint64_t value = consume_scalar(c, width).integer;
    uint64_t sign = UINT64_C(0x80) << (width + 7) % 8 * 8; /* wraps around for widths above 8 */

    lua_pushnumber(c->L, (lua_Number)(int64_t)(value < sign ? value : value % sign - sign));
}

static void encode_float(struct codec *c, size_t width)
{
    double binary64 = luaL_checknumber(c->L, ++c->last_argument);
    float binary32 = (float)binary64;

    emit_scalar(c, width == sizeof(float) ? (void *)&binary32 : (void *)&binary64, width, width);
}

static void decode_float(struct codec *c, size_t width)
{
    union scalar value = consume_scalar(c, width);

    lua_pushnumber(c->L, width == sizeof(float) ? value.binary32 : value.binary64);
}

/* ---- padding and strings ---- */

static void encode_padding(struct codec *c, size_t width)
{
    static const char zeros[INTEGER_WIDTH_MAX];

    emit(c, zeros, width);
}

static void decode_padding(struct codec *c, size_t width)
{
    consume(c, width);
}

/* Width 0 takes the whole string. */
static void encode_chars(struct codec *c, size_t width)
{
    size_t len;
    const char *text = luaL_checklstring(c->L, ++c->last_argument, &len);

    if (width > len)
        luaL_argerror(c->L, c->last_argument + 1, "string too short"); /* Redis names the next argument */
    emit(c, text, width != 0 ? width : len);
}

/* Removes the latest result and returns it as a length. */
static size_t pop_length(struct codec *c)
{
    size_t length;

    if (lua_gettop(c->L) == c->last_argument || !lua_isnumber(c->L, -1))
        luaL_error(c->L, "format 'c0' needs a previous size");
    length = number_to_u64(lua_tonumber(c->L, -1));
    lua_pop(c->L, 1);
    return length;
}

static void decode_chars(struct codec *c, size_t width)
{
    size_t len = width != 0 ? width : pop_length(c);

    lua_pushlstring(c->L, consume(c, len), len);
}

static void encode_terminated(struct codec *c, size_t width)
{
    encode_chars(c, width);
    encode_padding(c, 1);
}

static void decode_terminated(struct codec *c, size_t width)
{
    const char *text = consume(c, width);
    size_t left = c->input.len - c->offset, len = strnlen(text, left);

    if (len == left)
        luaL_error(c->L, "unfinished string in data");
    lua_pushlstring(c->L, consume(c, len + 1), len);
}

/* ---- formats ---- */

static const struct field_type {
    void (*encode)(struct codec *c, size_t width);
    void (*decode)(struct codec *c, size_t width);
    int width;
    int max_width;           /* not 0: a number after the letter replaces `width` */
    const char *string_name; /* of a string type at width 0; strings are not aligned */
} field_types[UCHAR_MAX + 1] = {
    ['b'] = {encode_integer, decode_signed, 1, 0, NULL},
    ['B'] = {encode_integer, decode_unsigned, 1, 0, NULL},
    ['h'] = {encode_integer, decode_signed, 2, 0, NULL},
    ['H'] = {encode_integer, decode_unsigned, 2, 0, NULL},
    ['i'] = {encode_integer, decode_signed, 4, INTEGER_WIDTH_MAX, NULL},
    ['I'] = {encode_integer, decode_unsigned, 4, INTEGER_WIDTH_MAX, NULL},
    ['l'] = {encode_integer, decode_signed, 8, 0, NULL},
    ['L'] = {encode_integer, decode_unsigned, 8, 0, NULL},
    ['T'] = {encode_integer, decode_unsigned, 8, 0, NULL},
    ['f'] = {encode_float, decode_float, 4, 0, NULL},
    ['d'] = {encode_float, decode_float, 8, 0, NULL},
    ['x'] = {encode_padding, decode_padding, 1, 0, NULL},
    ['c'] = {encode_chars, decode_chars, 1, INT_MAX, "c0"},
    ['s'] = {encode_terminated, decode_terminated, 0, 0, "s"},
};

struct token {
    unsigned char letter;
    const struct field_type *type; /* NULL: a directive */
    size_t width, padding;
};

static int parse_count(struct codec *c, int absent)
{
    size_t digits = strspn(c->format, "0123456789");
    long long count = digits != 0 ? strtoll(c->format, NULL, 10) : absent;

    if (count > INT_MAX)
        luaL_error(c->L, "integral size overflow");
    c->format += digits;
    return (int)count;
}

static struct token parse_token(struct codec *c)
{
    unsigned char letter = (unsigned char)*c->format++;
    const struct field_type *type = &field_types[letter];
    struct token t = {letter, type->encode != NULL ? type : NULL, (size_t)type->width, 0};

    if (type->max_width != 0) {
        t.width = (size_t)parse_count(c, type->width);
        if (t.width > (size_t)type->max_width)
            luaL_error(c->L, "integral size %d is larger than limit of %d", (int)t.width, type->max_width);
    }
    if (t.width != 0 && type->string_name == NULL) {
        size_t mask = MIN_OF(t.width, c->max_alignment) - 1;

        t.padding = ((~c->offset & mask) + 1) & mask;
    }
    return t;
}

static void apply_directive(struct codec *c, unsigned char letter)
{
    if (strchr("<>! ", letter) == NULL)
        luaL_argerror(c->L, ARG_FORMAT, lua_pushfstring(c->L, "invalid format option '%c'", letter));
    if (letter == '!') {
        c->max_alignment = (size_t)parse_count(c, DEFAULT_ALIGNMENT);
        if (__builtin_popcountll(c->max_alignment) != 1)
            luaL_error(c->L, "alignment %d is not a power of 2", (int)c->max_alignment);
    } else if (letter != ' ') {
        c->big_endian = letter == '>';
    }
}

static struct codec codec_of(lua_State *L)
{
    return (struct codec){.L = L, .format = luaL_checkstring(L, ARG_FORMAT), .max_alignment = 1};
}

/* ---- the library ---- */

/* pack(format, values...) returns the record. */
static int struct_pack(lua_State *L)
{
    struct codec c = codec_of(L);
    luaL_Buffer out;

    lua_pushnil(L); /* the buffer uses the stack, and must not be taken for a missing argument */
    luaL_buffinit(L, &out);
    c.out = &out;
    c.last_argument = ARG_FORMAT;
    while (*c.format != '\0') {
        struct token t = parse_token(&c);

        encode_padding(&c, t.padding);
        if (t.type != NULL)
            t.type->encode(&c, t.width);
        else
            apply_directive(&c, t.letter);
    }
    luaL_pushresult(&out);
    return 1;
}

/* unpack(format, data [, position]) returns the values and the position after them. */
static int struct_unpack(lua_State *L)
{
    struct codec c = codec_of(L);

    c.input.data = (const uint8_t *)luaL_checklstring(L, ARG_DATA, &c.input.len);
    c.offset = (size_t)luaL_optinteger(L, ARG_POSITION, 1) - 1;
    if (c.offset == SIZE_MAX)
        luaL_argerror(L, ARG_POSITION, "offset must be 1 or greater");
    c.last_argument = lua_gettop(L);
    while (*c.format != '\0') {
        struct token t = parse_token(&c);

        c.offset += t.padding;
        consume(&c, 0); /* a position outside the data is an error for directives too */
        luaL_checkstack(L, 2, "too many results");
        if (t.type != NULL)
            t.type->decode(&c, t.width);
        else
            apply_directive(&c, t.letter);
    }
    lua_pushinteger(L, (lua_Integer)(c.offset + 1));
    return lua_gettop(L) - c.last_argument;
}

/* size(format) returns the length of a record. It ignores unknown letters and digits. */
static int struct_size(lua_State *L)
{
    struct codec c = codec_of(L);

    while (*c.format != '\0') {
        struct token t = parse_token(&c);

        if (!isalnum(t.letter))
            apply_directive(&c, t.letter);
        else if (t.type != NULL && t.type->string_name != NULL && t.width == 0)
            luaL_argerror(L, ARG_FORMAT,
                          lua_pushfstring(L, "option '%s' has no fixed size", t.type->string_name));
        c.offset += t.padding + t.width;
    }
    lua_pushinteger(L, (lua_Integer)c.offset);
    return 1;
}

int luaopen_struct(lua_State *L)
{
    static const luaL_Reg functions[] = {
        {"pack", struct_pack}, {"unpack", struct_unpack}, {"size", struct_size}, {NULL, NULL}};

    lua_createtable(L, 0, ARRAY_LEN(functions) - 1);
    luaL_register(L, NULL, functions);
    return 1;
}
