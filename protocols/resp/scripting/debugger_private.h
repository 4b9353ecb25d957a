/* State and functions shared by the Lua debugger's files. A Lua error can unwind any of them, so the struct
 * owns all memory. */
#ifndef GM_RESP_SCRIPTING_DEBUGGER_PRIVATE_H
#define GM_RESP_SCRIPTING_DEBUGGER_PRIVATE_H

#include "protocols/resp/scripting/debugger.h"

enum {
    DEBUGGER_BREAKPOINTS_MAX = 64,
    DEBUGGER_LINE_MAX = 1 << 20,   /* bytes per command and per reply line */
    DEBUGGER_REPLY_MAX = 16 << 20, /* further lines are left out */
};

struct debugger {
    struct lua_vm *h; /* borrowed */
    struct conn *c;   /* borrowed */
    lua_Hook usual_hook;
    bool forked;
    bool detached; /* the client disconnected; the script continues */
    bool aborted;
    bool stepping;
    bool break_next;     /* redis.breakpoint was called */
    bool evaluating;     /* running Lua for a debugger command */
    bool shows_calls;    /* the same, for the command `redis` */
    bool overdue;        /* Lua has run too long since the client's last command */
    uint64_t command_ns; /* time of that command */
    size_t reply_at;     /* where the script's reply begins */
    size_t maxlen;       /* of a value that is shown */
    /* the script */
    struct slice text; /* borrowed */
    int lines, line;   /* line count and current line, from 1 */
    int breakpoints[DEBUGGER_BREAKPOINTS_MAX];
    unsigned breakpoints_count;
    /* the client's commands */
    struct request_parser *parser; /* owned */
    struct buf in;                 /* owned */
    size_t in_used;
    /* the next reply */
    struct buf draft; /* owned: the line being written */
    struct buf reply; /* owned: the finished lines, encoded */
    size_t reply_lines;
};

/* ---- debugger_wire.c ---- */
/* Appends the draft to the reply as one line. */
void debugger_end_line(struct debugger *d);
void debugger_puts(struct debugger *d, const char *text);
/* Inserts the reply into `out` at offset `at` and starts a new one. */
void debugger_insert_reply(struct debugger *d, struct buf *out, size_t at);
/* Both block. They return 0, ERR_CANCELLED if the script was killed, or the error that ends the connection. A
 * request is valid until the next one. */
int debugger_send(struct debugger *d, struct slice bytes);
int debugger_prompt(struct debugger *d, struct request *ret);

/* ---- debugger_print.c ---- */
/* These add to the draft. */
void debugger_show_value(struct debugger *d, lua_State *L, int at);
void debugger_show_reply(struct debugger *d, struct slice reply);
/* Finishes a line of values, truncated at maxlen. */
void debugger_end_values(struct debugger *d);
/* Prints the source lines in the range that exist. */
void debugger_show_source(struct debugger *d, int64_t first, int64_t last);

/* ---- debugger_commands.c ---- */
bool debugger_has_breakpoint(const struct debugger *d, int line);
bool debugger_is_script(const lua_Debug *frame);
/* Runs a debugger command. Returns true if the script resumes. */
bool debugger_dispatch(struct debugger *d, lua_State *L, const struct request *q);

/* ---- debugger_fork.c ---- */
/* Returns true in the child. The parent has passed the connection to the child or written an error. */
bool debugger_fork(struct exec *x);
/* A child that does not call this for a minute is killed. */
void debugger_still_alive(void);
_Noreturn void debugger_exit(struct debugger *d);

#endif
