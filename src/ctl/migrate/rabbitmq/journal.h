/* The journal of a move between two AMQP servers: for each queue what was moved, and which messages are
 * in flight. A later run reads it to know the messages that the source delivers again. One thread. */
#ifndef GM_CTL_MIGRATE_RABBITMQ_JOURNAL_H
#define GM_CTL_MIGRATE_RABBITMQ_JOURNAL_H

#include <jansson.h>

#include "base/buf.h"

enum { JOURNAL_FLIGHT_MAX = 1000 };

struct journal_entry {
    uint64_t hash;  /* of the message */
    uint64_t id;    /* that it carries to the target */
    bool confirmed; /* by the target, and counted */
};

/* One queue. Zero: nothing was moved yet. */
struct journal_page {
    uint64_t mark; /* random; tells this move's messages from others at the target */
    uint64_t moved, bytes, sum, maybe_twice;
    uint64_t next_offset;         /* of a stream: the first one that is not wholly done */
    uint64_t target_depth;        /* before the flight */
    bool acking;                  /* the source may have been told to drop the flight */
    bool target_had;              /* messages, before the first was moved */
    struct journal_entry *flight; /* owned array */
    size_t n;
};

/* `whose` names the two servers; the journal of others is refused. NULL: it was said why. */
struct journal *journal_open(const char *path, const char *whose);
/* The page of that name, a new one if need be; borrowed until journal_close. */
struct journal_page *journal_page(struct journal *j, const char *name);
/* Writes the page; with `sync` it outlives the machine, else the process. False: it was said why. */
bool journal_write(struct journal *j, const char *name, bool sync);
/* `done`: the move has ended well, so only the places in streams are kept; without any the file goes. */
void journal_close(struct journal *j, bool done);

#endif
