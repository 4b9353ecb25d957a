/* What a node remembers about the replies to its recorded pops (kv/pop_records.h). Only the node that ran a pop
 * knows whether the reply left.
 *
 * The table is the mapped file `pop-outcomes`, so it survives kill -9 without a system call per pop. It lists only
 * the pops whose reply has *not* left; any other number that it has issued was answered. Its *origin* is a
 * random identity that changes whenever the table may be incomplete, as after a power failure. The outcomes of
 * another origin's pops are unknown.
 *
 *   POP_WAITING <-> POP_SENDING -> POP_SENT
 *        |               |             (the connection closes, or the process ends)
 *   POP_UNSENT      POP_UNKNOWN
 *
 * The file is in the machine's byte order, as u64 words:
 *
 *   magic | origin | next sequence | forgotten | slots ever used | 3 x zero | slots
 *
 * A pop's number is sequence * POP_OUTCOMES_MAX + slot, and its slot holds number * 8 + outcome, or zero. Final
 * outcomes stay until the table is full. The older ones are then dropped, and every number up to `forgotten`
 * that is not in its slot is unknown.
 *
 * Any thread. */
#ifndef GM_LOG_POP_OUTCOMES_H
#define GM_LOG_POP_OUTCOMES_H

#include <stdbool.h>
#include <stdint.h>

enum { POP_OUTCOMES_MAX = 1 << 17 };

/* Stored, and sent to other nodes. */
enum pop_outcome { POP_SENT, POP_WAITING, POP_SENDING, POP_UNSENT, POP_UNKNOWN };

static inline bool pop_outcome_is_final(enum pop_outcome outcome)
{
    return outcome != POP_WAITING && outcome != POP_SENDING;
}

struct pop_outcomes;

/* `is_intact`: nothing that was written to the directory has been lost since the last close. If the file cannot
 * be used, this logs a warning and keeps the table in memory. */
struct pop_outcomes *pop_outcomes_open(const char *data_dir, bool is_intact);
/* Fsyncs the file. Call it before the log store records a clean shutdown. NULL is fine. */
void pop_outcomes_close(struct pop_outcomes *o);

uint64_t pop_outcomes_origin(const struct pop_outcomes *o); /* never 0 */
/* Returns the number of a new pop, which is POP_WAITING. Numbers ascend. 0: too many pops are waiting. */
uint64_t pop_outcomes_begin(struct pop_outcomes *o);
/* For a pop whose outcome is not final yet. One thread at a time for each pop. */
void pop_outcomes_set(struct pop_outcomes *o, uint64_t number, enum pop_outcome outcome);
enum pop_outcome pop_outcomes_get(struct pop_outcomes *o, uint64_t origin, uint64_t number);

#endif
