/* Parses gomsgctl's global options, which may appear anywhere. A subcommand's own options are left for it.
 * Single-threaded. */
#ifndef GM_CTL_COMMAND_LINE_H
#define GM_CTL_COMMAND_LINE_H

#include <stdbool.h>
#include <stdio.h>

#include "ctl/render.h"

enum { EXIT_DONE = 0, EXIT_REFUSED = 1, EXIT_USAGE = 2, EXIT_UNREACHABLE = 3 };

struct ctl_options {
    const char *server;   /* HOST[:PORT]; NULL: a control socket */
    const char *data_dir; /* of the control socket; NULL: search for it */
    const char *user;
    const char *password;            /* of `user`; NULL: client_password finds it */
    const char *password_file;       /* "-": standard input */
    int timeout_ms;                  /* 0: not given */
    const char *cacert, *cert, *key; /* files */
    bool tls;                        /* to `server` */
    bool is_peer;                    /* for the other server of a migration: --peer-cacert and so on */
    bool json, help, version;
    struct render_style style; /* of tables */
};

struct ctl_line {
    struct ctl_options options;
    int argc;    /* arguments other than global options */
    char **argv; /* owned, not its strings */
    int literal; /* index of the first argument after "--" */
};

/* Returns false after printing a usage error. */
bool line_read(int argc, char **argv, struct ctl_line *ret);
/* The options as help shows them. */
void line_print_options(FILE *out);
void line_each_option(void (*fn)(void *arg, const char *name, const char *help), void *arg);
/* "30" (seconds), "1.5s", "500ms", "2m", "1h". */
bool line_read_time(const char *text, int *ret_ms);

#endif
