/* Asking a node: finding it, logging in, `GOMSG` and its answer. One thread. */
#ifndef GM_CTL_CLIENT_CLIENT_H
#define GM_CTL_CLIENT_CLIENT_H

#include <stdbool.h>

#include "ctl/command_line.h"

enum { ANSWER_MS = 60000 }; /* how long is waited for an answer, unless --timeout says otherwise */

struct redisContext;

/* A new connection to the node that the options name, logged in if they say so; owned. NULL: the reason was
 * said unless `quiet`, and *ret_code is the exit code. */
struct redisContext *client_connect(const struct ctl_options *o, bool quiet, int *ret_code);
/* Sends `GOMSG words…` on a new connection. The JSON text (owned), with EXIT_DONE in *ret_code; else NULL,
 * and why was said unless `quiet`. */
char *client_ask(const struct ctl_options *o, int argc, char *const *argv, bool quiet, int *ret_code);
/* The same, parsed. Owned, or NULL. */
json_t *client_ask_json(const struct ctl_options *o, int argc, char *const *argv, bool quiet, int *ret_code);
json_t *client_status(const struct ctl_options *o, int *ret_code);
/* Whether a quiet login was refused for its name or password, which is said now. Waiting does not mend that. */
bool client_tell_wrong_password(void);
/* Of an answer to `status`, the first listener for the protocol, on the host by which the node was reached.
 * Owned; NULL: it has none. */
char *client_listener(const json_t *status, const char *protocol, const struct ctl_options *o);
/* Of --user; found once and kept, since some verbs ask several times. Without one the program ends. */
const char *client_password(const struct ctl_options *o);
/* A new password (owned): typed twice on a terminal, else the first line of standard input. NULL: none, which
 * was said. */
char *client_new_password(const char *user);
/* A server's error as it is shown to people. Owned. */
char *client_refusal(const char *error);

#endif
