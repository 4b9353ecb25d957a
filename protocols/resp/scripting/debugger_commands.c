/* The commands that the Lua debugger accepts while the script is stopped. */
#include <lauxlib.h>

#include "protocols/resp/scripting/debugger_private.h"

enum { LIST_AROUND = 5, MAXLEN_LEAST = 60, TRACE_MAX = 100 };

/* A debugger command and the stopped Lua thread. */
struct ldb_cmd {
    struct debugger *d;
    lua_State *L;
    const struct slice *argv;
    uint32_t argc;
};

/* argv[i] as a number small enough to add without overflow, or `otherwise` if it is missing or invalid. */
static int64_t number_at(const struct ldb_cmd *o, uint32_t i, int64_t otherwise)
{
    int64_t n;

    return i < o->argc && slice_to_i64(o->argv[i], &n) && n >= -INT32_MAX && n <= INT32_MAX ? n : otherwise;
}

bool debugger_is_script(const lua_Debug *frame)
{
    return strcmp(frame->source, "@user_script") == 0;
}

/* ---- resuming ---- */

static void do_step(const struct ldb_cmd *o)
{
    o->d->stepping = true;
}

static void do_abort(const struct ldb_cmd *o)
{
    o->d->aborted = true;
}

/* ---- inspecting ---- */

static void do_list(const struct ldb_cmd *o)
{
    int64_t line = number_at(o, 1, 0), around = number_at(o, 2, LIST_AROUND);

    if (line <= 0)
        line = o->d->line;
    debugger_show_source(o->d, line - around, line + around);
}

static void do_whole(const struct ldb_cmd *o)
{
    debugger_show_source(o->d, 1, o->d->lines);
}

/* Prints and pops the value on top of the stack. */
static void print_top(const struct ldb_cmd *o, const char *label)
{
    buf_put_str(&o->d->draft, label);
    debugger_show_value(o->d, o->L, -1);
    debugger_end_values(o->d);
    lua_pop(o->L, 1);
}

static void print_locals(const struct ldb_cmd *o)
{
    lua_Debug frame;
    const char *name;

    CHECK(lua_getstack(o->L, 0, &frame));
    for (int i = 1; (name = lua_getlocal(o->L, &frame, i)) != NULL; i++) {
        if (strcmp(name, "(*temporary)") == 0) {
            lua_pop(o->L, 1);
            continue;
        }
        buf_printf(&o->d->draft, "<value> %s", name);
        print_top(o, " = ");
    }
    if (o->d->reply_lines == 0)
        debugger_puts(o->d, "No local variables in the current context.");
}

/* Pushes the innermost local variable with that name. */
static bool push_local(lua_State *L, struct slice wanted)
{
    lua_Debug frame;

    for (int level = 0; level < TRACE_MAX && lua_getstack(L, level, &frame); level++) {
        const char *name;
        int found = 0;

        for (int i = 1; (name = lua_getlocal(L, &frame, i)) != NULL; i++) {
            lua_pop(L, 1);
            if (name[0] != '(' && slice_eq(wanted, slice_str(name)))
                found = i;
        }
        if (found != 0)
            return lua_getlocal(L, &frame, found) != NULL;
    }
    return false;
}

static void do_print(const struct ldb_cmd *o)
{
    if (o->argc == 1) {
        print_locals(o);
    } else if (push_local(o->L, o->argv[1])) {
        print_top(o, "<value> ");
    } else if (slice_eq(o->argv[1], SLICE_LIT("KEYS")) || slice_eq(o->argv[1], SLICE_LIT("ARGV"))) {
        lua_getglobal(o->L, o->argv[1].data[0] == 'K' ? "KEYS" : "ARGV");
        print_top(o, "<value> ");
    } else {
        debugger_puts(o->d, "No such variable.");
    }
}

static void do_trace(const struct ldb_cmd *o)
{
    lua_Debug frame;

    for (int level = 0; level < TRACE_MAX && lua_getstack(o->L, level, &frame); level++) {
        if (!lua_getinfo(o->L, "Snl", &frame) || !debugger_is_script(&frame))
            continue;
        buf_printf(&o->d->draft, "%s %s:", level == 0 ? "In" : "From",
                   frame.name != NULL ? frame.name : "top level");
        debugger_end_line(o->d);
        debugger_show_source(o->d, frame.currentline, frame.currentline);
    }
}

static void do_maxlen(const struct ldb_cmd *o)
{
    struct debugger *d = o->d;
    int64_t n = number_at(o, 1, (int64_t)d->maxlen);

    d->maxlen =
        n == 0 || n > DEBUGGER_LINE_MAX ? DEBUGGER_LINE_MAX : (size_t)MAX_OF(n, (int64_t)MAXLEN_LEAST);
    buf_printf(&d->draft, "<value> replies are truncated at %zu bytes.", d->maxlen);
    debugger_end_line(d);
}

/* ---- breakpoints ---- */

static unsigned find_breakpoint(const struct debugger *d, int line)
{
    unsigned i = 0;

    while (i < d->breakpoints_count && d->breakpoints[i] != line)
        i++;
    return i;
}

bool debugger_has_breakpoint(const struct debugger *d, int line)
{
    return find_breakpoint(d, line) < d->breakpoints_count;
}

static void add_breakpoint(struct debugger *d, int line)
{
    if (line > d->lines) {
        debugger_puts(d, "Wrong line number.");
        return;
    }
    if (!debugger_has_breakpoint(d, line)) {
        if (d->breakpoints_count == DEBUGGER_BREAKPOINTS_MAX) {
            debugger_puts(d, "Too many breakpoints set.");
            return;
        }
        d->breakpoints[d->breakpoints_count++] = line;
    }
    debugger_show_source(d, line - 1, line + 1);
}

static void remove_breakpoint(struct debugger *d, int line)
{
    unsigned i = find_breakpoint(d, line);

    if (i == d->breakpoints_count) {
        debugger_puts(d, "No breakpoint in the specified line.");
        return;
    }
    d->breakpoints[i] = d->breakpoints[--d->breakpoints_count];
    debugger_puts(d, "Breakpoint removed.");
}

static void do_break(const struct ldb_cmd *o)
{
    struct debugger *d = o->d;

    if (o->argc == 1) {
        buf_printf(&d->draft, "%u breakpoints set:", d->breakpoints_count);
        debugger_end_line(d);
        for (unsigned i = 0; i < d->breakpoints_count; i++)
            debugger_show_source(d, d->breakpoints[i], d->breakpoints[i]);
    }
    for (uint32_t i = 1; i < MIN_OF(o->argc, 2u * DEBUGGER_BREAKPOINTS_MAX); i++) {
        int line = (int)number_at(o, i, INT32_MAX);

        if (line > 0) {
            add_breakpoint(d, line);
        } else if (line < 0) {
            remove_breakpoint(d, -line);
        } else {
            d->breakpoints_count = 0;
            debugger_puts(d, "All breakpoints removed.");
        }
    }
}

/* ---- running code ---- */

/* Calls a function with n arguments. Returns false after printing an error. */
static bool call(struct debugger *d, lua_State *L, int n)
{
    int err;

    d->evaluating = true;
    err = lua_pcall(L, n, 1, 0);
    d->evaluating = false;
    if (err == 0)
        return true;
    buf_put_str(&d->draft, "<error> ");
    if (lua_type(L, -1) == LUA_TSTRING)
        buf_printf(&d->draft, "%.*s", (int)d->maxlen, lua_tostring(L, -1));
    else
        debugger_show_value(d, L, -1);
    debugger_end_values(d);
    return false;
}

/* Compiles the arguments and pushes the function or the error message. The leading space keeps Lua from
 * treating the text as bytecode. */
static bool compile(const struct ldb_cmd *o, lua_State *L, const char *front)
{
    struct buf *text = &o->d->draft;
    int err;

    buf_put_str(text, front);
    for (uint32_t i = 1; i < o->argc; i++) {
        buf_put_u8(text, ' ');
        buf_put_slice(text, o->argv[i]);
    }
    err = luaL_loadbuffer(L, (const char *)text->data, text->len, "@ldb_eval");
    buf_clear(text);
    return err == 0;
}

/* Uses a new Lua thread: the stopped one is inside its hook, where nothing could interrupt a loop. */
static void do_eval(const struct ldb_cmd *o)
{
    lua_State *L = lua_newthread(o->L);

    if (!compile(o, L, "return") && !compile(o, L, "")) {
        buf_printf(&o->d->draft, "<error> %s", lua_tostring(L, -1));
        debugger_end_line(o->d);
    } else if (call(o->d, L, 0)) {
        lua_xmove(L, o->L, 1);
        print_top(o, "<retval> ");
    }
}

static void do_redis(const struct ldb_cmd *o)
{
    if (!lua_checkstack(o->L, (int)o->argc + 2)) {
        debugger_puts(o->d, "<error> Too many arguments.");
        return;
    }
    lua_getglobal(o->L, "redis");
    lua_getfield(o->L, -1, "pcall");
    for (uint32_t i = 1; i < o->argc; i++)
        lua_pushlstring(o->L, (const char *)o->argv[i].data, o->argv[i].len);
    o->d->shows_calls = true;
    (void)call(o->d, o->L, (int)o->argc - 1);
    o->d->shows_calls = false;
}

/* ---- the table ---- */

static void do_help(const struct ldb_cmd *o);

/* Each command can be abbreviated to its first letter. */
static const struct {
    const char *name;
    void (*run)(const struct ldb_cmd *o);
    uint32_t argc_least;
    bool resumes;
    const char *arguments, *help;
} commands[] = {
    {"help", do_help, 1, false, "", "Lists the commands."},
    {"step", do_step, 1, true, "", "Runs this line and stops at the next one."},
    {"next", do_step, 1, true, "", "The same as step."},
    {"continue", NULL, 1, true, "", "Runs up to a breakpoint."},
    {"list", do_list, 1, false, "[line [n]]", "Shows n lines around a line; 0 is the current one."},
    {"whole", do_whole, 1, false, "", "Shows the whole script."},
    {"print", do_print, 1, false, "[name]", "Shows a variable, KEYS or ARGV; without a name, all locals."},
    {"break", do_break, 1, false, "[line ...]", "Lists or sets breakpoints; -line removes one, 0 all."},
    {"trace", do_trace, 1, false, "", "Shows the calls that led here."},
    {"eval", do_eval, 2, false, "code", "Runs Lua code, which does not see the script's locals."},
    {"redis", do_redis, 2, false, "command", "Runs a command as the script would."},
    {"maxlen", do_maxlen, 1, false, "[bytes]",
     "Sets the length at which values are truncated; 0 is the maximum."},
    {"abort", do_abort, 1, true, "", "Ends the script. In sync mode its changes so far stay."},
};

static void do_help(const struct ldb_cmd *o)
{
    for (size_t i = 0; i < ARRAY_LEN(commands); i++) {
        buf_printf(&o->d->draft, "[%c]%-8s %-11s %s", commands[i].name[0], commands[i].name + 1,
                   commands[i].arguments, commands[i].help);
        debugger_end_line(o->d);
    }
    debugger_puts(
        o->d, "In a script, redis.debug(...) shows values and redis.breakpoint() stops at the next line.");
}

bool debugger_dispatch(struct debugger *d, lua_State *L, const struct request *q)
{
    int top = lua_gettop(L);

    for (size_t i = 0; i < ARRAY_LEN(commands); i++) {
        const char letter[] = {commands[i].name[0], '\0'};

        if (q->argc < commands[i].argc_least ||
            !(slice_ieq(q->argv[0], commands[i].name) || slice_ieq(q->argv[0], letter)))
            continue;
        if (commands[i].run != NULL)
            commands[i].run(&(struct ldb_cmd){d, L, q->argv, q->argc});
        lua_settop(L, top);
        return commands[i].resumes;
    }
    debugger_puts(d, "<error> Unknown Redis Lua debugger command or wrong number of arguments.");
    return false;
}
