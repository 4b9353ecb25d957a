/* KEYS that goes on over several turns, and what SCAN shares with HSCAN and its like (cmd_keys.c). On the session's worker. */
#ifndef GM_RESP_KEYS_H
#define GM_RESP_KEYS_H

#include "protocols/resp/exec.h"

/* The session goes away: its KEYS ends. */
void keys_abandon(struct session *s);

struct scan_options {
    uint32_t count;
    bool names_only;      /* NOVALUES, NOSCORES */
    struct slice pattern; /* NULL data: all */
    struct slice type;    /* a name; NULL data: all */
};
/* False: an error was written. */
bool scan_cursor(struct exec *x, struct slice text, uint64_t *ret);
/* MATCH and COUNT, of SCAN itself also TYPE, from argv[at] on. False: an error was written. */
bool scan_options(struct exec *x, uint32_t at, struct scan_options *ret);
/* Puts the cursor and the number of what stands from `at` on in front of that. */
void scan_reply_head(struct reply *r, size_t at, uint64_t cursor, uint64_t n);

#endif
