/* Code shared by the subcommands that migrate data between GoMsg and another running server (the peer):
 * options, throttling and cut-over on Ctrl-C. Single-threaded. */
#ifndef GM_CTL_MIGRATE_MIGRATE_COMMON_H
#define GM_CTL_MIGRATE_MIGRATE_COMMON_H

#include <stdint.h>

#include "ctl/migrate/target_users.h"
#include "ctl/subcommand_options.h"

#define TRANSFER_PASSWORD "GOMSG_PEER_PASSWORD" /* in the environment */

struct transfer {            /* zero-initialised */
    struct ctl_options peer; /* `server` is the ADDRESS; user, TLS and timeout are those for the peer */
    const char *password;    /* of peer.user; NULL: the environment has none */
    bool once;
    int64_t rate;    /* bytes per second; 0: no limit */
    uint64_t due_us; /* when the rate limit next allows a transfer */
    /* Of an import; the caller finishes both. */
    struct access_report access;
    struct import_account account;
};

/* Parses ADDRESS after the subcommand's two words, its `own` options (at most 8), and whichever of --once,
 * --rate, the --peer options and the options of struct access_report its row in verbs.def lists.
 * Prints a usage error and returns false on failure. */
bool transfer_parse(struct transfer *t, const struct ctl_line *l, const struct verb *v,
                    const struct flag *own);

/* Returns the address (owned) of the node's listener for "kafka" or "amqp", or prints an error and returns
 * NULL. */
char *transfer_own_address(const struct ctl_options *o, const char *protocol, int *ret_code);

/* Charges `bytes` against the rate limit. */
void transfer_count(struct transfer *t, uint64_t bytes);
/* Charges `bytes` and sleeps until the rate limit allows more. */
void transfer_throttle(struct transfer *t, uint64_t bytes);

/* After this call, the first SIGINT or SIGTERM requests the cut-over, and a repeat of that signal ends the
 * program. */
void transfer_catch_stop(void);
bool transfer_is_stopping(void);
void transfer_release_stop(void); /* restores the default handlers */

#endif
