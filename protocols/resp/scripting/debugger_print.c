/* Formats values, replies and source lines for the Lua debugger. It calls no metamethods and stops at maxlen,
 * so cyclic tables are safe. */
#include "protocols/resp/scripting/debugger_private.h"

enum { DEPTH_MAX = 16 };

static bool is_full(const struct debugger *d)
{
    return d->draft.len > d->maxlen;
}

void debugger_end_values(struct debugger *d)
{
    if (is_full(d)) {
        d->draft.len = d->maxlen;
        buf_put_str(&d->draft, " ...");
    }
    debugger_end_line(d);
}

static void show_string(struct debugger *d, struct slice s)
{
    static const char special[] = "\\\"\n\r\t\a\b", letters[] = "\\\"nrtab";

    buf_put_u8(&d->draft, '"');
    for (size_t i = 0; i < s.len && !is_full(d); i++) {
        const char *found = memchr(special, s.data[i], sizeof(special) - 1);

        if (found != NULL)
            buf_printf(&d->draft, "\\%c", letters[found - special]);
        else if (s.data[i] < ' ' || s.data[i] > '~')
            buf_printf(&d->draft, "\\x%02x", s.data[i]);
        else
            buf_put_u8(&d->draft, s.data[i]);
    }
    buf_put_u8(&d->draft, '"');
}

/* ---- Lua values ---- */

static void show_value(struct debugger *d, lua_State *L, int at, int depth);

static void show_table(struct debugger *d, lua_State *L, int at, int depth)
{
    int top = lua_gettop(L), shown = 0;
    bool in_order = true;

    if (depth >= DEPTH_MAX || !lua_checkstack(L, 3)) {
        buf_put_str(&d->draft, "{...}");
        return;
    }
    buf_put_u8(&d->draft, '{');
    for (lua_pushnil(L); !is_full(d) && lua_next(L, at); lua_pop(L, 1)) {
        buf_put_str(&d->draft, shown++ > 0 ? "; " : "");
        in_order = in_order && lua_type(L, top + 1) == LUA_TNUMBER && lua_tonumber(L, top + 1) == shown;
        if (!in_order) {
            buf_put_u8(&d->draft, '[');
            show_value(d, L, top + 1, depth + 1);
            buf_put_str(&d->draft, "]=");
        }
        show_value(d, L, top + 2, depth + 1);
    }
    lua_settop(L, top);
    buf_put_u8(&d->draft, '}');
}

static void show_value(struct debugger *d, lua_State *L, int at, int depth)
{
    switch (lua_type(L, at)) {
    case LUA_TNIL:
        buf_put_str(&d->draft, "nil");
        break;
    case LUA_TBOOLEAN:
        buf_put_str(&d->draft, lua_toboolean(L, at) ? "true" : "false");
        break;
    case LUA_TNUMBER:
        buf_printf(&d->draft, "%.14g", lua_tonumber(L, at));
        break;
    case LUA_TSTRING:
        show_string(d, slice_of(lua_tostring(L, at), lua_objlen(L, at)));
        break;
    case LUA_TTABLE:
        show_table(d, L, at, depth);
        break;
    default:
        buf_printf(&d->draft, "\"%s@%p\"", lua_typename(L, lua_type(L, at)), lua_topointer(L, at));
    }
}

void debugger_show_value(struct debugger *d, lua_State *L, int at)
{
    show_value(d, L, at > 0 ? at : lua_gettop(L) + 1 + at, 0);
}

/* ---- replies of commands ---- */

static void show_reply(struct debugger *d, struct reader *rd);

static void show_elements(struct debugger *d, struct reader *rd, int64_t n, uint8_t mark)
{
    buf_put_str(&d->draft, mark == '%' ? "{" : mark == '~' ? "~(" : "[");
    for (int64_t i = 0; i < n && !is_full(d); i++) {
        buf_put_str(&d->draft, i > 0 ? "," : "");
        show_reply(d, rd);
        if (mark == '%') {
            buf_put_str(&d->draft, " => ");
            show_reply(d, rd);
        }
    }
    buf_put_str(&d->draft, mark == '%' ? "}" : mark == '~' ? ")" : "]");
}

static struct slice take_line(struct reader *rd)
{
    const uint8_t *from = reader_take(rd, 0), *end = memchr(from, '\r', reader_left(rd));
    struct slice line = reader_slice(rd, end != NULL ? (size_t)(end - from) : 0);

    reader_take(rd, 2);
    return line;
}

static void show_reply(struct debugger *d, struct reader *rd)
{
    struct slice line = is_full(d) || reader_left(rd) == 0 ? SLICE_NONE : take_line(rd), rest;
    uint8_t mark;
    int64_t n = 0;

    if (line.len == 0)
        return;
    mark = line.data[0];
    rest = slice_of(line.data + 1, line.len - 1);
    (void)slice_to_i64(rest, &n);
    if (mark == '_' || ((mark == '$' || mark == '*') && n < 0)) {
        buf_put_str(&d->draft, "NULL");
    } else if (mark == '$' || mark == '=') {
        show_string(d, reader_slice(rd, (size_t)n));
        reader_take(rd, 2);
    } else if (mark == '*' || mark == '~' || mark == '%') {
        show_elements(d, rd, n, mark);
    } else if (mark == '+' || mark == '-') {
        show_string(d, line);
    } else if (mark == '#') {
        buf_put_str(&d->draft, slice_eq(rest, SLICE_LIT("t")) ? "#true" : "#false");
    } else {
        buf_put_str(&d->draft, mark == ',' ? "(double) " : "");
        buf_put_slice(&d->draft, rest);
    }
}

void debugger_show_reply(struct debugger *d, struct slice reply)
{
    struct reader rd = reader_of(reply);

    show_reply(d, &rd);
}

/* ---- the script ---- */

void debugger_show_source(struct debugger *d, int64_t first, int64_t last)
{
    size_t at = 0;

    for (int line = 1; line <= MIN_OF(last, (int64_t)d->lines); line++) {
        const uint8_t *from = d->text.data + at, *end = memchr(from, '\n', d->text.len - at);
        size_t len = end != NULL ? (size_t)(end - from) : d->text.len - at;

        at += len + 1;
        if (line < first)
            continue;
        buf_printf(&d->draft, "%s%c%-3d ", line == d->line ? "->" : "  ",
                   debugger_has_breakpoint(d, line) ? '#' : ' ', line);
        buf_put(&d->draft, from, MIN_OF(len, (size_t)DEBUGGER_LINE_MAX));
        debugger_end_line(d);
    }
}
