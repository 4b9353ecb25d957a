/* What the debugger's files share. A Lua error may leave any of their functions, so all memory
 * belongs to the struct. */
#ifndef GM_RESP_SCRIPTING_DEBUGGER_PRIVATE_H
#define GM_RESP_SCRIPTING_DEBUGGER_PRIVATE_H

#include "protocols/resp/scripting/debugger.h"

enum {
    DEBUGGER_BREAKPOINTS_MAX = 64,
    DEBUGGER_LINE_MAX = 1 << 20,    /* bytes of a command, and of a line of an answer */
    DEBUGGER_ANSWER_MAX = 16 << 20, /* further lines are left out */
};

struct debugger {
    struct lua_home *h; /* borrowed */
    struct conn *c;     /* borrowed */
    lua_Hook usual_hook;
    bool forked;
    bool detached; /* the client is gone, and the script runs on */
    bool aborted;
    bool stepping;
    bool asked;        /* by redis.breakpoint */
    bool evaluating;   /* Lua runs for a command of the client */
    bool shows_calls;  /* the same, for the command `redis` */
    bool overdue;      /* Lua has run for long since the client's last command */
    uint64_t heard_ns; /* when that command came */
    size_t reply_at;   /* where the script's reply begins */
    size_t maxlen;     /* of a value that is shown */
    /* the script */
    struct slice text; /* borrowed */
    int lines, line;   /* how many it has, and where it stands; from 1 */
    int breakpoints[DEBUGGER_BREAKPOINTS_MAX];
    unsigned breakpoints_count;
    /* the client's commands */
    struct request_parser *parser; /* owned */
    struct buf in;                 /* owned */
    size_t in_used;
    /* the next answer */
    struct buf draft;  /* owned: the line being written */
    struct buf answer; /* owned: the finished lines, encoded */
    size_t answer_lines;
};

/* ---- debugger_wire.c ---- */
/* Makes the draft a line of the answer. */
void debugger_end_line(struct debugger *d);
void debugger_say(struct debugger *d, const char *text);
/* Puts the answer at `at` of a buffer, and begins the next one. */
void debugger_insert_answer(struct debugger *d, struct buf *out, size_t at);
/* Both wait. They return 0, ERR_CANCELLED when the script was killed, or why the client is given up.
 * A request is valid until the next one. */
int debugger_send(struct debugger *d, struct slice bytes);
int debugger_ask(struct debugger *d, struct request *ret);

/* ---- debugger_print.c ---- */
/* These add to the draft. */
void debugger_show_value(struct debugger *d, lua_State *L, int at);
void debugger_show_reply(struct debugger *d, struct slice reply);
/* Finishes a draft of values, cut at maxlen. */
void debugger_end_values(struct debugger *d);
/* Lines of the script, as far as it has them. */
void debugger_show_source(struct debugger *d, int64_t first, int64_t last);

/* ---- debugger_commands.c ---- */
bool debugger_has_breakpoint(const struct debugger *d, int line);
bool debugger_is_script(const lua_Debug *frame);
/* True: the script goes on. */
bool debugger_obey(struct debugger *d, lua_State *L, const struct request *q);

/* ---- debugger_fork.c ---- */
/* True in the child. The parent has given the connection away, or written an error. */
bool debugger_fork(struct exec *x);
/* A child that does not say this for a minute is ended. */
void debugger_still_alive(void);
_Noreturn void debugger_exit(struct debugger *d);

#endif
