/* The history and checker of the primary mode workloads (primary_mode_workload.c).
 *
 * Every write has a unique id, starting at 1. A transaction or script appends its id to one list in each of
 * PRIMARY_LISTS databases. An MSET stores its id in two shared keys and creates two keys of its own.
 * Any thread: the simulator runs one at a time. */
#ifndef GM_TESTS_SIM_PRIMARY_MODE_HISTORY_CHECKER_H
#define GM_TESTS_SIM_PRIMARY_MODE_HISTORY_CHECKER_H

#include <hiredis/hiredis.h>
#include <stdbool.h>

#include "history.h"

enum { PRIMARY_LISTS = 3 };

/* The result of an atomic read. An id of 0 means none. */
struct primary_view {
    unsigned length, last_append, last_mset;
};

struct primary_write {
    unsigned id;
    bool is_mset;
    enum outcome outcome;
    unsigned previous;        /* the last acknowledged write on the same connection; 0: none */
    struct primary_view seen; /* the state before an acknowledged append */
};

/* Adds a write to the history, which owns it. */
struct primary_write *primary_add_write(void);
unsigned primary_write_count(void);
/* Fails the run if the reply shows part of a write. Apart from status replies, it begins with each list's
 * length and last element, followed by the two shared keys. */
struct primary_view primary_check_view(const redisReply *reply, unsigned host);
/* Checks the history against the final state: the lists, then an array that has for each write the number of
 * its own keys that exist. */
void primary_check_final(const redisReply *state, bool may_lose);

#endif
