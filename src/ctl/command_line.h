/* gomsgctl's command line: options of its own may stand anywhere, a verb's own stay with the verb. One
 * thread. */
#ifndef GM_CTL_COMMAND_LINE_H
#define GM_CTL_COMMAND_LINE_H

#include <stdbool.h>
#include <stdio.h>

#include "ctl/render.h"

enum { EXIT_DONE = 0, EXIT_REFUSED = 1, EXIT_USAGE = 2, EXIT_UNREACHABLE = 3 };

struct ctl_options {
    const char *server;   /* HOST[:PORT]; NULL: a control socket */
    const char *data_dir; /* whose; NULL: looked for */
    const char *user;
    const char *password_file;       /* "-": standard input */
    int timeout_ms;                  /* 0: not given */
    const char *cacert, *cert, *key; /* files */
    bool tls;                        /* to `server` */
    bool is_peer;                    /* of the other server of a transfer: --peer-cacert and so on */
    bool json, help, version;
    struct render_style style; /* of tables */
};

struct ctl_line {
    struct ctl_options options;
    int argc;    /* words that are no options of gomsgctl itself */
    char **argv; /* owned, not its strings */
    int literal; /* argv from here on stood behind "--" */
};

/* False: wrong usage, which was said. */
bool line_read(int argc, char **argv, struct ctl_line *ret);
/* The options as help shows them. */
void line_print_options(FILE *out);
void line_each_option(void (*fn)(void *arg, const char *name, const char *help), void *arg);
/* "30" (seconds), "1.5s", "500ms", "2m", "1h". */
bool line_read_time(const char *text, int *ret_ms);

#endif
