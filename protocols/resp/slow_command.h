/* Keeps Redis commands whose work grows with stored values off the workers and out of the partition locks.
 *
 * A command's work is estimated before it changes anything: from its row in commands.def and the sizes of its
 * keys, or by its handler if the arguments decide (CMD_DECLARES_WORK). From SLOW_WORK on, the handler runs on a
 * background thread that has reserved the keys and holds no lock (partition/suspend_with_locked_keys.h):
 *
 *   offloaded   The session waits like a blocked one (large_command_offload.h). Other Redis commands wait only
 *               for the reserved keys.
 *   in place    The session cannot wait like that: it is in a script or in an EXEC that cannot be offloaded, it
 *               uses client tracking, or the command may block. The worker then serves Kafka and AMQP clients in
 *               a nested loop, and its Redis clients wait, as for a long script (scripting/nested_loop.h).
 *
 * Call on the session's worker, under the locks of the command. */
#ifndef GM_RESP_SLOW_COMMAND_H
#define GM_RESP_SLOW_COMMAND_H

#include "protocols/resp/exec.h"

/* Work is counted in bytes to copy. This much takes about a millisecond. */
#define SLOW_WORK (UINT64_C(2) << 20)
enum {
    WORK_PER_VISIT = 64,   /* of an element or argument */
    WORK_PER_LOOKUP = 512, /* of an element that is sorted, looked up, stored or removed */
    SLOW_ELEMENTS_MIN = 32,
    CMD_SIZED_BY_KEYS = CMD_READS_VALUES | CMD_COMBINES_VALUES | CMD_INTERSECTS,
};

/* ---- for handlers, before any change. If these return true, the handler returns, and is called again. ---- */

bool slow_command_may_defer(const struct exec *x);
bool slow_command_defers(struct exec *x, uint64_t work);
bool slow_command_defers_part(struct exec *x, struct slice key, uint64_t elements);
/* For an edit that makes the string of `len` bytes at argv[1] `new_len` bytes long. */
bool slow_command_defers_edit(struct exec *x, uint64_t len, uint64_t new_len);
/* For so many elements of a key. */
static inline bool slow_command_defers_elements(struct exec *x, struct slice key, uint64_t elements)
{
    return GM_UNLIKELY(elements >= SLOW_ELEMENTS_MIN) && slow_command_defers_part(x, key, elements);
}

/* ---- the work of a queued range, from the files of its handler. They may write an error. ---- */

uint64_t slow_command_part_work(struct exec *x, struct slice key, uint64_t elements);
uint64_t lrange_work(struct exec *x);
uint64_t zrange_work(struct exec *x);

/* ---- for the dispatcher ---- */

/* The work of a command that x has queued. 0 if only its handler can tell, and may still defer it then. */
uint64_t slow_command_work(struct exec *x, const struct command *c, const struct slice *argv, uint32_t argc);
/* slow_command_defers for x's own such command. Its look-ups also replace exec_note_reads. */
bool slow_command_defers_by_keys(struct exec *x);
/* Runs or offloads a deferred command. What it wrote from `mark` on is discarded. */
void slow_command_run(struct exec *x, size_t mark);
static inline bool command_names_database(const struct command *c, uint32_t argc)
{
    return c->id == COMMAND_MOVE || (c->id == COMMAND_COPY && argc > 4);
}
/* Whether a command uses no keys but those that it names, and only in its session's database. */
bool command_is_confined(const struct command *c, const struct slice *argv, uint32_t argc);
/* Whether such a command may enter a partition beside the slow command that has reserved it. `tx_offloads`: it
 * is queued in a transaction that is offloaded if slow_command_work finds it slow. */
bool slow_command_admits(const struct exec *x, const struct command *c, const struct slice *argv,
                         uint32_t argc, bool tx_offloads, const struct partition *p);
/* A session that gives a handler on another thread the database and the rights of x's. */
void slow_command_stand_in(const struct exec *x, struct session *ret);
/* For tests: holds an unlocked command until the FIFO named by GOMSG_FAILPOINT_SLOW_COMMAND, if it exists, has
 * been opened and closed. */
void slow_command_failpoint(void);

#endif
