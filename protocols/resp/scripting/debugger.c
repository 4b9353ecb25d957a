/* Starts and ends a Lua debugging session, and decides where the script stops. */
#include "base/clock.h"
#include "base/err.h"
#include "base/mem.h"
#include "protocols/resp/scripting/debugger_private.h"
#include "protocols/resp/handlers.h"

#define RUN_MAX_NS 5000000000ull /* then the script stops and prompts the client */
#define MAXLEN_DEFAULT 256

void cmd_script_debug(struct exec *x)
{
    if (exec_arg_is(x, 2, "no")) {
        x->s->debug = DEBUG_OFF;
    } else if (exec_arg_is(x, 2, "yes")) {
        x->s->debug = DEBUG_FORKED;
    } else if (exec_arg_is(x, 2, "sync")) {
        x->s->debug = DEBUG_SYNC;
    } else {
        reply_error(&x->r, "ERR Use SCRIPT DEBUG YES/SYNC/NO");
        return;
    }
    reply_ok(&x->r);
}

void debugger_refused(struct exec *x)
{
    if (x->s->debug != DEBUG_FORKED && x->argc == 3 &&
        (exec_arg_is(x, 2, "yes") || exec_arg_is(x, 2, "sync")))
        x->s->debug = DEBUG_REFUSED;
}

/* ---- stopping ---- */

bool debugger_is_forked(const struct debugger *d)
{
    return d->forked;
}

bool debugger_is_raising(const struct debugger *d)
{
    return d->aborted || (d->evaluating && d->overdue);
}

void debugger_break(struct debugger *d)
{
    d->break_next = !d->evaluating;
}

/* Returns NULL if the script should continue. */
static const char *reason_to_stop(const struct debugger *d)
{
    if (d->break_next)
        return "redis.breakpoint() called";
    if (debugger_has_breakpoint(d, d->line))
        return "break point";
    if (d->overdue)
        return "timeout reached, infinite loop?";
    return d->stepping ? "step over" : NULL;
}

/* In SYNC mode the changes persist, so the script runs to completion after its client disconnects. */
static void detach(struct debugger *d, int why)
{
    if (d->forked)
        debugger_exit(d);
    d->detached = true;
    if (why != ERR_CANCELLED)
        conn_abort(d->c, why);
}

static void stop(struct debugger *d, lua_State *L, const char *reason)
{
    struct request q;

    buf_printf(&d->draft, "* Stopped at %d, stop reason = %s", d->line, reason);
    debugger_end_line(d);
    debugger_show_source(d, d->line, d->line);
    d->stepping = d->break_next = false;
    do {
        int err = debugger_prompt(d, &q);

        if (err != 0) {
            detach(d, err);
            return;
        }
        d->command_ns = clock_mono_ns();
        d->overdue = false;
    } while (!debugger_dispatch(d, L, &q));
}

static void at_line(struct debugger *d, lua_State *L, lua_Debug *frame)
{
    const char *reason;

    if (!d->aborted && !d->evaluating && !d->detached && lua_getinfo(L, "S", frame) &&
        debugger_is_script(frame)) {
        d->line = frame->currentline;
        reason = reason_to_stop(d);
        if (reason != NULL)
            stop(d, L, reason);
    }
    if (debugger_is_raising(d)) { /* at every line, or a pcall would catch it and continue */
        lua_pushstring(L, d->aborted ? "script aborted for user request" : "the code has run for too long");
        lua_error(L);
    }
}

static void hook(lua_State *L, lua_Debug *frame)
{
    struct debugger *d = lua_vm_of(L)->debugger;

    if (frame->event == LUA_HOOKLINE)
        at_line(d, L, frame);
    else
        d->overdue = clock_mono_ns() - d->command_ns >= RUN_MAX_NS;
    d->usual_hook(L, frame);
}

/* ---- logging the script's calls ---- */

/* Half of the reply is reserved for the line where the script stops. */
static bool has_room(const struct debugger *d)
{
    return !d->detached && d->reply.len < DEBUGGER_REPLY_MAX / 2;
}

static bool shows_calls(const struct debugger *d)
{
    return (d->stepping || d->shows_calls) && has_room(d);
}

void debugger_log_command(struct debugger *d, const struct slice *argv, uint32_t argc)
{
    if (!shows_calls(d))
        return;
    buf_put_str(&d->draft, "<redis>");
    for (uint32_t i = 0; i < argc && d->draft.len <= d->maxlen; i++) {
        buf_put_u8(&d->draft, ' ');
        buf_put(&d->draft, argv[i].data, MIN_OF(argv[i].len, d->maxlen));
    }
    debugger_end_values(d);
}

void debugger_log_error(struct debugger *d, const char *why)
{
    if (!shows_calls(d))
        return;
    buf_printf(&d->draft, "<error> %s", why);
    debugger_end_line(d);
}

void debugger_log_reply(struct debugger *d, struct slice reply)
{
    if (!shows_calls(d))
        return;
    buf_put_str(&d->draft, "<reply> ");
    debugger_show_reply(d, reply);
    debugger_end_values(d);
}

void debugger_log_values(struct debugger *d, lua_State *L)
{
    if (!has_room(d))
        return;
    buf_printf(&d->draft, "<debug> line %d: ", d->line);
    for (int i = 1; i <= lua_gettop(L); i++) {
        buf_put_str(&d->draft, i > 1 ? ", " : "");
        debugger_show_value(d, L, i);
    }
    debugger_end_values(d);
}

/* ---- the session ---- */

static void release(struct debugger *d)
{
    if (d->parser != NULL)
        request_parser_free(d->parser);
    buf_fini(&d->in);
    buf_fini(&d->draft);
    buf_fini(&d->reply);
}

static void write_endsession(struct debugger *d, struct exec *x)
{
    if (d->reply.len >= DEBUGGER_REPLY_MAX)
        d->reply.len = d->reply_lines = 0;
    debugger_puts(d, "<endsession>");
    debugger_insert_reply(d, x->r.out, d->reply_at);
}

/* redis-cli would follow a redirect with the EVAL alone, which then runs for real. */
static void disarm_redirect(struct exec *x, size_t at)
{
    struct buf *out = x->r.out;
    char text[512];

    if (out->len < at + 9 || out->len - at > sizeof(text) || memcmp(out->data + at, "-MOVED ", 7) != 0)
        return;
    memcpy(text, out->data + at + 1, out->len - at - 3);
    text[out->len - at - 3] = '\0';
    out->len = at;
    reply_errorf(&x->r, "ERR debug this script on the node that has its keys: %s", text);
}

void debugger_eval(struct exec *x, void (*eval)(struct exec *x))
{
    struct debugger refused = {.reply_at = x->r.out->len};

    if (x->s->debug == DEBUG_REFUSED) {
        x->s->debug = DEBUG_OFF;
        reply_error(&x->r, "ERR the script was not run, because SCRIPT DEBUG was refused before it");
        return;
    }
    if (x->cmd->id == COMMAND_EVALSHA || x->cmd->id == COMMAND_EVALSHA_RO) {
        reply_error(&x->r, "ERR Please use EVAL instead of EVALSHA for debugging");
        return;
    }
    if (x->in_exec || conn_output_pending(x->s->c) != 0) {
        reply_error(&x->r, "ERR a script cannot be debugged within MULTI or a pipeline");
        return;
    }
    eval(x);
    if (x->outcome != EXEC_DONE || conn_closing(x->s->c))
        return;
    disarm_redirect(x, refused.reply_at);
    write_endsession(&refused, x);
    release(&refused);
    conn_close_soon(x->s->c, ERR_CLOSED);
}

static int count_lines(struct slice text)
{
    int n = 1;

    for (size_t i = 0; i + 1 < text.len; i++)
        n += text.data[i] == '\n';
    return n;
}

bool debugger_begin(struct exec *x, struct lua_vm *h)
{
    bool forked = x->s->debug == DEBUG_FORKED;

    if (forked && !debugger_fork(x))
        return false;
    h->debugger = mem_alloc(sizeof(*h->debugger));
    *h->debugger = (struct debugger){.h = h,
                                     .c = x->s->c,
                                     .usual_hook = lua_gethook(h->L),
                                     .forked = forked,
                                     .stepping = true,
                                     .command_ns = clock_mono_ns(),
                                     .reply_at = x->r.out->len,
                                     .maxlen = MAXLEN_DEFAULT,
                                     .text = x->argv[1],
                                     .lines = count_lines(x->argv[1]),
                                     .parser = request_parser_new()};
    h->spent = true; /* the hook is discarded with the interpreter */
    lua_sethook(h->L, hook, LUA_MASKLINE | LUA_MASKCOUNT, lua_gethookcount(h->L));
    return true;
}

void debugger_end(struct exec *x, struct lua_vm *h)
{
    struct debugger *d = h->debugger;

    write_endsession(d, x);
    if (d->forked) {
        (void)debugger_send(d, slice_of(x->r.out->data + d->reply_at, x->r.out->len - d->reply_at));
        debugger_exit(d);
    }
    conn_close_soon(d->c, ERR_CLOSED);
    h->debugger = NULL;
    release(d);
    mem_free(d);
}
