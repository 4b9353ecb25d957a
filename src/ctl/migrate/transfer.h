/* What the verbs share that move data between GoMsg and another running server, the peer: their options, the
 * throttle and the cut-over by Ctrl-C. One thread. */
#ifndef GM_CTL_MIGRATE_TRANSFER_H
#define GM_CTL_MIGRATE_TRANSFER_H

#include <stdint.h>

#include "ctl/flags.h"

#define TRANSFER_PASSWORD "GOMSG_PEER_PASSWORD" /* in the environment */

struct transfer {            /* zero-initialised */
    struct ctl_options peer; /* `server` is the ADDRESS; user, TLS and timeout are those for the peer */
    const char *password;    /* of peer.user; NULL: the environment has none */
    bool once;
    int64_t rate;    /* bytes a second; 0: no limit */
    uint64_t due_us; /* when what was moved so far is paid for */
};

/* Reads ADDRESS behind the verb's two words, the verb's `own` options (at most 8), and of --once, --rate,
 * --peer-user, --peer-tls, --peer-cacert, --peer-cert and --peer-key those that its row in verbs.def names.
 * False: wrong usage, which was said. */
bool transfer_read(struct transfer *t, const struct ctl_line *l, const struct verb *v,
                   const struct flag *own);

/* `bytes` were moved. */
void transfer_count(struct transfer *t, uint64_t bytes);
/* Counts, and sleeps until more may be moved. */
void transfer_pace(struct transfer *t, uint64_t bytes);

/* From now on the first SIGINT or SIGTERM asks for the cut-over, and the next of its kind ends the program. */
void transfer_catch_stop(void);
bool transfer_is_stopping(void);
void transfer_release_stop(void); /* the signals end the program again */

#endif
