/* gomsgctl's admin connection: finds a node, authenticates and sends `GOMSG` commands. Single-threaded. */
#ifndef GM_CTL_CLIENT_ADMIN_CLIENT_H
#define GM_CTL_CLIENT_ADMIN_CLIENT_H

#include <stdbool.h>

#include "ctl/command_line.h"

enum { ANSWER_MS = 60000 }; /* default for --timeout */

struct redisContext;

/* Connects to the node that the options name, and authenticates if they ask for it. The caller owns the
 * result. On failure, prints the reason unless `quiet`, stores the exit code in *ret_code and returns
 * NULL. */
struct redisContext *client_connect(const struct ctl_options *o, bool quiet, int *ret_code);
/* Sends `GOMSG argv…` on a new connection. Returns the JSON reply (owned) and sets *ret_code to EXIT_DONE. On
 * failure, prints the reason unless `quiet` and returns NULL. */
char *client_call(const struct ctl_options *o, int argc, char *const *argv, bool quiet, int *ret_code);
/* The same, parsed. Owned, or NULL. */
json_t *client_ask_json(const struct ctl_options *o, int argc, char *const *argv, bool quiet, int *ret_code);
json_t *client_status(const struct ctl_options *o, int *ret_code);
/* If a quiet login failed on its user name or password, prints that error and returns true. Retrying cannot
 * help. */
bool client_report_wrong_password(void);
/* Returns the address (owned) of the protocol's first listener in a `status` reply, or NULL. It uses the host
 * through which the node was reached. */
char *client_listener(const json_t *status, const char *protocol, const struct ctl_options *o);
/* Returns the password for --user, or exits if there is none. It is cached, because some subcommands connect
 * several times. */
const char *client_password(const struct ctl_options *o);
const char *client_peer_password(void); /* for a Redis peer; NULL: none */
/* Reads a new password (owned): twice from a terminal, or else the first line of stdin. On failure, prints an
 * error and returns NULL. */
char *client_new_password(const char *user);
/* Formats a server error for display. The caller owns the result. */
char *client_format_error(const char *error);

#endif
